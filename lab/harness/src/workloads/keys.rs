//! Chooses keys and values. Each write of a key has its own value, so that a read shows which write
//! it saw.

use std::collections::HashMap;

use synod_core::Rng;

/// The keys in use. A key that has had its share of writes is replaced, which keeps the checker's
/// work small.
pub(super) struct KeyPool {
    /// Each key with its number of writes.
    active: Vec<(u64, u64)>,
    writes_max: u64,
    next_key: u64,
    /// The key of the last write that succeeded.
    pub(super) last_written: Option<u64>,
    /// For each client of the final reads, how many keys it has yet to read.
    unread: HashMap<usize, u64>,
}

impl KeyPool {
    pub(super) fn new(count: usize, writes_max: usize) -> KeyPool {
        let count = count as u64;
        KeyPool {
            active: (0..count).map(|key| (key, 0)).collect(),
            writes_max: writes_max as u64,
            next_key: count,
            last_written: None,
            unread: HashMap::new(),
        }
    }

    /// The key of a client's next final read. Each client reads all keys, the newest first.
    pub(super) fn final_read(&mut self, client: usize) -> Option<u64> {
        let unread = self.unread.entry(client).or_insert(self.next_key);
        loop {
            *unread = unread.checked_sub(1)?;
            // With a large `--key-count`, most keys are never written.
            if self.active.get(*unread as usize) != Some(&(*unread, 0)) {
                return Some(*unread);
            }
        }
    }

    pub(super) fn repeat_final_reads(&mut self) {
        self.unread.clear();
    }

    /// Some keys are more popular than others, which causes conflicts.
    fn pick(&self, rng: &mut Rng) -> usize {
        let count = self.active.len() as u64;
        rng.below(count).min(rng.below(count)) as usize
    }

    /// Some reads go to keys that are no longer written, where no later write can hide lost data.
    pub(super) fn read(&self, rng: &mut Rng) -> u64 {
        if rng.chance(0.25) { rng.below(self.next_key) } else { self.active[self.pick(rng)].0 }
    }

    /// A key for a client that looks for stale reads. Failed writes use up keys too, so during a
    /// fault the active keys may have no new value.
    pub(super) fn read_recent(&self, rng: &mut Rng) -> u64 {
        match self.last_written {
            Some(key) if rng.chance(0.5) => key,
            _ => self.read(rng),
        }
    }

    /// A key and its next value, from 1.
    pub(super) fn write(&mut self, rng: &mut Rng) -> (u64, u64) {
        let place = self.pick(rng);
        let entry = &mut self.active[place];
        if entry.1 == self.writes_max {
            *entry = (self.next_key, 0);
            self.next_key += 1;
        }
        entry.1 += 1;
        *entry
    }
}
