//! A topological order that is maintained while edges are added.
//!
//! The incremental topological order of Pearce and Kelly (2006): a new edge that agrees with the
//! order costs nothing; another one moves only the nodes between its ends. An edge that would close
//! a cycle is refused, with a shortest cycle. Edges are removed in the reverse order of their
//! addition, which leaves the order valid.

use super::rows::Rows;

const NONE: u32 = u32::MAX;

/// An added edge.
struct AddedEdge {
    from: u32,
    to: u32,
    next_out: u32,
    next_into: u32,
}

/// All pairs: those that were there at first, and those added.
struct Pairs {
    out: Rows<u32>,
    into: Rows<u32>,
    added: Vec<AddedEdge>,
    added_out: Vec<u32>,
    added_into: Vec<u32>,
}

impl Pairs {
    fn add(&mut self, from: u32, to: u32) {
        let at = self.added.len() as u32;
        let next_out = std::mem::replace(&mut self.added_out[from as usize], at);
        let next_into = std::mem::replace(&mut self.added_into[to as usize], at);
        self.added.push(AddedEdge { from, to, next_out, next_into });
    }

    fn take_back(&mut self) {
        let Some(AddedEdge { from, to, next_out, next_into }) = self.added.pop() else { return };
        self.added_out[from as usize] = next_out;
        self.added_into[to as usize] = next_into;
    }

    /// What comes right after a moment, each with the added pair that says so, or `NONE`.
    fn after(&self, moment: u32) -> impl Iterator<Item = (u32, u32)> {
        let mut by = self.added_out[moment as usize];
        let added = std::iter::from_fn(move || {
            let pair = self.added.get(by as usize)?;
            Some((pair.to, std::mem::replace(&mut by, pair.next_out)))
        });
        self.out.row(moment).iter().map(|later| (*later, NONE)).chain(added)
    }

    /// What comes right before a moment.
    fn before(&self, moment: u32) -> impl Iterator<Item = u32> {
        let first = self.added.get(self.added_into[moment as usize] as usize);
        let added = std::iter::successors(first, |pair| self.added.get(pair.next_into as usize));
        self.into.row(moment).iter().copied().chain(added.map(|pair| pair.from))
    }
}

/// The order.
pub(super) struct Order {
    pairs: Pairs,
    place: Vec<u32>,
    /// The search that last met a moment, and from where: a moment, and the added pair or `NONE`.
    met: Vec<u32>,
    parent: Vec<(u32, u32)>,
    search: u32,
    /// Moments whose place changed since they were last taken.
    pub(super) moved: Vec<u32>,
    /// Moments looked at so far.
    pub(super) steps: u64,
}

/// A path that forbids an edge.
#[derive(Debug, Default)]
pub(super) struct BlockingPath {
    pub(super) moments: Vec<u32>,
    /// The added pairs on it.
    pub(super) added: Vec<u32>,
}

impl Order {
    /// An order along the pairs, as `schedule` makes it from what comes after and before each
    /// moment; or what lies on their cycles.
    pub(super) fn new(
        moments: u32,
        edges: &[(u32, u32)],
        schedule: impl FnOnce(&Rows<u32>, &Rows<u32>) -> Vec<u32>,
    ) -> Result<Order, Vec<u32>> {
        let count = moments as usize;
        let out = Rows::new(count, edges.iter().copied());
        let into = Rows::new(count, edges.iter().map(|&(from, to)| (to, from)));
        let place = schedule(&out, &into);
        if place.contains(&NONE) {
            return Err(on_cycles(&out, &into, &place));
        }
        let (added_out, added_into) = (vec![NONE; count], vec![NONE; count]);
        Ok(Order {
            pairs: Pairs { out, into, added: Vec::new(), added_out, added_into },
            met: vec![0; count],
            parent: vec![(NONE, NONE); count],
            search: 0,
            moved: Vec::new(),
            steps: 0,
            place,
        })
    }

    pub(super) fn place(&self, moment: u32) -> u32 {
        self.place[moment as usize]
    }

    /// How many pairs were added and not rolled back.
    pub(super) fn added(&self) -> u32 {
        self.pairs.added.len() as u32
    }

    /// Adds a pair; refused with the way back from `to` to `from` if there is one.
    pub(super) fn add(&mut self, from: u32, to: u32) -> Result<(), BlockingPath> {
        if from == to {
            return Err(BlockingPath { moments: vec![from], added: Vec::new() });
        }
        if self.place(from) > self.place(to) {
            let after = self.after(to, from)?;
            let before = self.before(from, to);
            self.exchange(before, after);
        }
        self.pairs.add(from, to);
        Ok(())
    }

    /// Takes back the latest pairs until so many are left.
    pub(super) fn back_to(&mut self, count: u32) {
        while self.added() > count {
            self.pairs.take_back();
        }
    }

    /// Begins a search, which has met its start.
    fn search(&mut self, start: u32) -> Vec<u32> {
        self.search += 1;
        self.met[start as usize] = self.search;
        vec![start]
    }

    /// Everything after `start` that lies before `end`; or the way from `start` to `end`.
    fn after(&mut self, start: u32, end: u32) -> Result<Vec<u32>, BlockingPath> {
        let (mut found, limit) = (self.search(start), self.place(end));
        let mut at = 0;
        while let Some(&moment) = found.get(at) {
            at += 1;
            self.steps += 1;
            for (later, by) in self.pairs.after(moment) {
                if self.place[later as usize] > limit || self.met[later as usize] == self.search {
                    continue;
                }
                self.met[later as usize] = self.search;
                self.parent[later as usize] = (moment, by);
                if later == end {
                    return Err(self.way(start, end));
                }
                found.push(later);
            }
        }
        Ok(found)
    }

    fn way(&self, start: u32, end: u32) -> BlockingPath {
        let mut way = BlockingPath { moments: vec![end], added: Vec::new() };
        let mut at = end;
        while at != start {
            let (before, by) = self.parent[at as usize];
            way.added.extend((by != NONE).then_some(by));
            way.moments.push(before);
            at = before;
        }
        way.moments.reverse();
        way
    }

    /// Everything before `start` that lies after `end`.
    fn before(&mut self, start: u32, end: u32) -> Vec<u32> {
        let (mut found, limit) = (self.search(start), self.place(end));
        let mut at = 0;
        while let Some(&moment) = found.get(at) {
            at += 1;
            self.steps += 1;
            for earlier in self.pairs.before(moment) {
                if self.place[earlier as usize] >= limit
                    && self.met[earlier as usize] != self.search
                {
                    self.met[earlier as usize] = self.search;
                    found.push(earlier);
                }
            }
        }
        found
    }

    /// Puts everything of `before` in front of everything of `after`, in the places that they have
    /// together.
    fn exchange(&mut self, mut before: Vec<u32>, mut after: Vec<u32>) {
        before.sort_unstable_by_key(|moment| self.place[*moment as usize]);
        after.sort_unstable_by_key(|moment| self.place[*moment as usize]);
        let mut places: Vec<u32> =
            before.iter().chain(&after).map(|moment| self.place(*moment)).collect();
        places.sort_unstable();
        for (moment, place) in before.into_iter().chain(after).zip(places) {
            self.place[moment as usize] = place;
            self.moved.push(moment);
        }
    }
}

/// The place of each moment in some order; `NONE` for those on or behind a cycle.
pub(super) fn any_order(out: &Rows<u32>, into: &Rows<u32>) -> Vec<u32> {
    let moments = out.len() as u32;
    let mut waiting: Vec<u32> = (0..moments).map(|moment| into.row(moment).len() as u32).collect();
    let mut ready: Vec<u32> =
        (0..moments).filter(|&moment| waiting[moment as usize] == 0).collect();
    let mut place = vec![NONE; moments as usize];
    let mut next = 0;
    while let Some(&moment) = ready.get(next) {
        place[moment as usize] = next as u32;
        next += 1;
        for &later in out.row(moment) {
            waiting[later as usize] -= 1;
            if waiting[later as usize] == 0 {
                ready.push(later);
            }
        }
    }
    place
}

/// The moments that were not placed, without those that only lie behind a cycle.
fn on_cycles(out: &Rows<u32>, into: &Rows<u32>, place: &[u32]) -> Vec<u32> {
    let mut left: Vec<bool> = place.iter().map(|place| *place == NONE).collect();
    let of = |moment: u32, left: &[bool]| {
        out.row(moment).iter().filter(|later| left[**later as usize]).count()
    };
    let mut waiting: Vec<u32> = (0..place.len() as u32)
        .map(|moment| if left[moment as usize] { of(moment, &left) as u32 } else { NONE })
        .collect();
    let mut ready: Vec<u32> =
        (0..place.len() as u32).filter(|&m| waiting[m as usize] == 0).collect();
    while let Some(moment) = ready.pop() {
        left[moment as usize] = false;
        for &earlier in into.row(moment).iter().filter(|earlier| left[**earlier as usize]) {
            waiting[earlier as usize] -= 1;
            if waiting[earlier as usize] == 0 {
                ready.push(earlier);
            }
        }
    }
    (0..place.len() as u32).filter(|&moment| left[moment as usize]).collect()
}
