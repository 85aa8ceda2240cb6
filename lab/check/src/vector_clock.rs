//! Vector clocks whose cost does not grow with the number of sessions that have ended.
//!
//! A vector clock has a count for each session. A test starts a new process after each timeout, so
//! a long history has many thousands of sessions, of which only a few are active at a time. Clocks
//! of about the same time agree on all the others.
//!
//! So a clock is a tree of blocks with the counts in its leaves, and clocks share their equal
//! blocks. Joining or comparing two clocks visits only the blocks in which they differ. With up to
//! 32 sessions, the tree is a single block.

const BITS: u32 = 5;
const WIDTH: usize = 1 << BITS;

/// Blocks are allocated in chunks of this many, so that adding one never moves the others.
const CHUNK_BLOCKS: usize = 1024;

/// Counts in a leaf, and otherwise the numbers of the blocks below.
type Block = [u32; WIDTH];

/// A clock in a [`ClockStore`]. It never changes. Equal clocks may have different numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct VectorClock(u32);

impl VectorClock {
    /// The clock whose counts are all 0. Its block is all zeros, and so serves at any height.
    pub(crate) const ZERO: VectorClock = VectorClock(0);
}

/// The blocks of all clocks for one number of sessions.
#[derive(Clone, Debug)]
pub(crate) struct ClockStore {
    chunks: Vec<Vec<Block>>,
    len: u32,
    /// The number of levels above the leaves.
    height: u32,
    /// The blocks from here on belong to the clock that is being built, and may still change.
    unshared_from: u32,
    /// The number of blocks after the last collection of garbage.
    live: u32,
}

impl ClockStore {
    pub(crate) fn new(sessions: usize) -> ClockStore {
        ClockStore::with_height(sessions.saturating_sub(1).max(1).ilog2() / BITS)
    }

    fn with_height(height: u32) -> ClockStore {
        let chunks = vec![vec![[0; WIDTH]]];
        ClockStore { chunks, len: 1, height, unshared_from: 1, live: 1 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.len as usize * size_of::<Block>()
    }

    /// The number of blocks, for [`ClockStore::truncate`].
    pub(crate) fn len(&self) -> u32 {
        self.len
    }

    /// Deletes the clocks that were built since the store had `len` blocks.
    pub(crate) fn truncate(&mut self, len: u32) {
        let last = len as usize - 1;
        self.chunks.truncate(last / CHUNK_BLOCKS + 1);
        self.chunks[last / CHUNK_BLOCKS].truncate(last % CHUNK_BLOCKS + 1);
        self.len = len;
    }

    pub(crate) fn count(&self, clock: VectorClock, session: usize) -> u32 {
        let levels = (0..=self.height).rev();
        levels.fold(clock.0, |block, height| self.block(block)[index_at(session, height)])
    }

    /// The least clock that is at least each of `clocks`, and has at least the count of `entry` for
    /// its session.
    pub(crate) fn join(
        &mut self,
        clocks: impl IntoIterator<Item = VectorClock>,
        entry: Option<(usize, u32)>,
    ) -> VectorClock {
        self.unshared_from = self.len;
        let mut joined = 0;
        for clock in clocks {
            joined = self.join_blocks(joined, clock.0, self.height);
        }
        if let Some((session, count)) = entry
            && self.count(VectorClock(joined), session) < count
        {
            joined = self.set(joined, self.height, session, count);
        }
        VectorClock(joined)
    }

    /// Calls `visit` for each of `items` in whose session `clock` has a greater count than `other`,
    /// with these two counts. The items must be sorted by session.
    pub(crate) fn visit_greater<T>(
        &self,
        [clock, other]: [VectorClock; 2],
        items: &[T],
        session_of: impl Fn(&T) -> usize + Copy,
        visit: &mut impl FnMut(&T, [u32; 2]),
    ) {
        self.visit_below([clock.0, other.0], self.height, items, session_of, visit);
    }

    /// Frees the blocks that none of `clocks` uses, if there may be many. All other clocks become
    /// invalid.
    pub(crate) fn collect_garbage(&mut self, clocks: &mut [VectorClock]) {
        // Each collection takes a pass over the clocks, so there must be enough to gain.
        if (self.len as usize) < 2 * self.live as usize + clocks.len() / 8 + CHUNK_BLOCKS {
            return;
        }
        let mut compact = ClockStore::with_height(self.height);
        let mut copies = vec![0; self.len as usize];
        for clock in clocks {
            clock.0 = compact.copy(self, clock.0, self.height, &mut copies);
        }
        *self = ClockStore { live: compact.len, ..compact };
    }

    fn block(&self, number: u32) -> &Block {
        &self.chunks[number as usize / CHUNK_BLOCKS][number as usize % CHUNK_BLOCKS]
    }

    fn add(&mut self, block: Block) -> u32 {
        match self.chunks.last_mut() {
            Some(chunk) if chunk.len() < CHUNK_BLOCKS => chunk.push(block),
            _ => self.chunks.push_mut(Vec::with_capacity(CHUNK_BLOCKS)).push(block),
        }
        self.len += 1;
        self.len - 1
    }

    /// Stores the new content of a block, in a copy unless the block is unshared.
    fn replace(&mut self, number: u32, block: Block) -> u32 {
        if number < self.unshared_from {
            return self.add(block);
        }
        self.chunks[number as usize / CHUNK_BLOCKS][number as usize % CHUNK_BLOCKS] = block;
        number
    }

    fn join_blocks(&mut self, one: u32, other: u32, height: u32) -> u32 {
        if one == other || one == 0 || other == 0 {
            return one.max(other);
        }
        let mut joined = *self.block(one);
        if height == 0 {
            for (count, &known) in joined.iter_mut().zip(self.block(other)) {
                *count = known.max(*count);
            }
        } else {
            for (below, known) in joined.iter_mut().zip(*self.block(other)) {
                if *below != known {
                    *below = self.join_blocks(*below, known, height - 1);
                }
            }
        }
        // Of two equal blocks the older one is kept, so that all clocks come to share it.
        let candidates = [one.min(other), one.max(other)];
        match candidates.into_iter().find(|&number| *self.block(number) == joined) {
            Some(number) => number,
            None => self.replace(one, joined),
        }
    }

    fn set(&mut self, number: u32, height: u32, session: usize, count: u32) -> u32 {
        let mut block = *self.block(number);
        let item = &mut block[index_at(session, height)];
        *item = if height == 0 { count } else { self.set(*item, height - 1, session, count) };
        self.replace(number, block)
    }

    fn visit_below<T>(
        &self,
        numbers: [u32; 2],
        height: u32,
        mut items: &[T],
        session_of: impl Fn(&T) -> usize + Copy,
        visit: &mut impl FnMut(&T, [u32; 2]),
    ) {
        let [block, other] = numbers.map(|number| self.block(number));
        let index_of = |item: &T| index_at(session_of(item), height);
        if height == 0 {
            for item in items {
                let counts = [block[index_of(item)], other[index_of(item)]];
                if counts[0] > counts[1] {
                    visit(item, counts);
                }
            }
            return;
        }
        while let Some(first) = items.first().map(index_of) {
            let differs = |&index: &usize| block[index] != other[index] && block[index] != 0;
            let Some(index) = (first..WIDTH).find(differs) else { return };
            if index > first {
                items = &items[items.partition_point(|item| index_of(item) < index)..];
            }
            let (below, rest) = items.split_at(items.partition_point(|it| index_of(it) == index));
            self.visit_below([block[index], other[index]], height - 1, below, session_of, visit);
            items = rest;
        }
    }

    /// Copies a block of another store, and those below it. `copies` has the number of each block's
    /// copy, or 0.
    fn copy(&mut self, from: &ClockStore, number: u32, height: u32, copies: &mut [u32]) -> u32 {
        if number != 0 && copies[number as usize] == 0 {
            let mut block = *from.block(number);
            if height > 0 {
                block = block.map(|below| self.copy(from, below, height - 1, copies));
            }
            copies[number as usize] = self.add(block);
        }
        copies[number as usize]
    }
}

/// The index that leads to a session in a block of this height.
fn index_at(session: usize, height: u32) -> usize {
    (session >> (BITS * height)) % WIDTH
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::referees::generate::Random;

    /// Trees of each height behave like plain vectors, also after their garbage is collected.
    #[test]
    fn clocks_agree_with_vectors() {
        for sessions in [1, 32, 33, 1_025] {
            let mut random = Random::new(sessions as u64);
            let mut store = ClockStore::new(sessions);
            let mut clocks = [VectorClock::ZERO; 8];
            let mut vectors = vec![vec![0; sessions]; 8];
            let all: Vec<usize> = (0..sessions).collect();
            for step in 0..3_000 {
                let parts = [(); 3].map(|()| random.below(8));
                let (session, count) = (random.below(sessions), random.below(step + 1) as u32);
                let joined = store.join(parts.map(|part| clocks[part]), Some((session, count)));
                let maximum = |at: usize| parts.iter().fold(0, |max, &i| vectors[i][at].max(max));
                let mut vector: Vec<u32> = (0..sessions).map(maximum).collect();
                vector[session] = vector[session].max(count);

                let target = random.below(8);
                let mut greater = Vec::new();
                let mut visit = |&at: &usize, counts| greater.push((at, counts));
                store.visit_greater([joined, clocks[target]], &all, |&at| at, &mut visit);
                let pairs = all.iter().map(|&at| (at, [vector[at], vectors[target][at]]));
                assert!(pairs.filter(|(_, [new, old])| new > old).eq(greater));

                (clocks[target], vectors[target]) = (joined, vector);
                store.collect_garbage(&mut clocks);
                let at = random.below(sessions);
                assert!((0..8).all(|one| store.count(clocks[one], at) == vectors[one][at]));
            }
        }
    }
}
