//! Chooses the keys and values of registers, lists and logs.
//!
//! The writes of each key have the values 1, 2, 3 and so on, so a read shows which write it saw.
//! Writes go to a fixed number of *active keys*. A key that has had its share of writes is
//! *retired* and replaced by a new one, which keeps each key's history short for the checker.

use std::collections::HashMap;

use synod_core::Rng;

/// The share of reads that go to any key, even a retired one. A retired key gets no more writes, so
/// if its data was lost, no later write hides that. The other reads go to the active keys, where
/// they can conflict with writes. The exact share is arbitrary.
const ANY_KEY_CHANCE: f64 = 0.25;

struct ActiveKey {
    key: u64,
    /// How many writes the key has had, which is also the value of the last one.
    writes: u64,
}

/// The keys of one run. They are numbered from 0, in the order in which they became active.
pub(super) struct KeyPool {
    /// At first, each position has the key with the same number.
    active: Vec<ActiveKey>,
    writes_per_key: u64,
    /// The lowest key that has never been active.
    next_key: u64,
    /// The key of the last write that succeeded, for `recent_key_to_read`. The pool sees no
    /// replies, so the workload sets it.
    pub(super) last_written: Option<u64>,
    /// For each client of the final reads, the key that it read last. All lower keys are unread.
    final_read_positions: HashMap<usize, u64>,
}

impl KeyPool {
    /// A pool with `count` active keys.
    pub(super) fn new(count: usize, writes_per_key: usize) -> KeyPool {
        let count = count as u64;
        KeyPool {
            active: (0..count).map(|key| ActiveKey { key, writes: 0 }).collect(),
            writes_per_key: writes_per_key as u64,
            next_key: count,
            last_written: None,
            final_read_positions: HashMap::new(),
        }
    }

    /// Draws a position in `active`. The smaller of two draws favors the first positions, and
    /// popular keys cause conflicts.
    fn draw_position(&self, rng: &mut Rng) -> usize {
        let count = self.active.len() as u64;
        rng.below(count).min(rng.below(count)) as usize
    }

    /// Draws a key to write, and returns it with its next value.
    pub(super) fn next_write(&mut self, rng: &mut Rng) -> (u64, u64) {
        let position = self.draw_position(rng);
        let active = &mut self.active[position];
        // A key is not retired right after its last write, but only when the next write needs its
        // position. Until then it stays active, so that reads are likely to see that last write.
        if active.writes == self.writes_per_key {
            *active = ActiveKey { key: self.next_key, writes: 0 };
            self.next_key += 1;
        }
        active.writes += 1;
        (active.key, active.writes)
    }

    /// Draws a key to read. All keys below `next_key` are active or retired.
    pub(super) fn key_to_read(&self, rng: &mut Rng) -> u64 {
        if rng.chance(ANY_KEY_CHANCE) {
            rng.below(self.next_key)
        } else {
            self.active[self.draw_position(rng)].key
        }
    }

    /// Draws a key for a client that looks for stale reads, which needs a key that has just
    /// changed. The active keys are not enough: failed writes also count towards a key's
    /// retirement, so during a fault all active keys may be without a value. Half of these reads
    /// therefore go to the key of the last successful write.
    pub(super) fn recent_key_to_read(&self, rng: &mut Rng) -> u64 {
        match self.last_written {
            Some(key) if rng.chance(0.5) => key,
            _ => self.key_to_read(rng),
        }
    }

    /// The key of a client's next final read; `None` when it is done. Each client reads all keys
    /// that got a write, the newest first.
    ///
    /// The order matters where reads may be stale. A missing write then counts as lost if the final
    /// reads show a later write of any key. Suppose that 5 was written to key 0, and later 1 to key
    /// 9, and that a replica gets both during the final reads. Reading key 0 first could miss the 5
    /// and then find the 1, which looks like a loss. Reading key 9 first cannot: if it finds the 1,
    /// the replica has the 5 by the time that key 0 is read.
    pub(super) fn next_final_key(&mut self, client: usize) -> Option<u64> {
        let position = self.final_read_positions.entry(client).or_insert(self.next_key);
        while *position > 0 {
            *position -= 1;
            let key = *position;
            // With a large `--key-count`, most keys are never written, and reading them would waste
            // time.
            if !is_unwritten(&self.active, key) {
                return Some(key);
            }
        }
        None
    }

    /// Lets every client start its final reads again at the newest key. The run repeats the reads
    /// if they may be stale and lack an acknowledged write, because that write may still appear.
    pub(super) fn repeat_final_reads(&mut self) {
        self.final_read_positions.clear();
    }
}

/// Whether a key has had no write. A key that replaces a retired one is written at once, so only an
/// initial key can be unwritten. Such a key is still at the position that equals its number.
fn is_unwritten(active: &[ActiveKey], key: u64) -> bool {
    active.get(key as usize).is_some_and(|initial| initial.key == key && initial.writes == 0)
}
