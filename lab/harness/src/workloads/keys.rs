//! Chooses keys and values. Each write of a key has its own value, so that a read shows which write
//! it saw.

use synod_core::Rng;

/// The keys in use. A key that has had its share of writes is replaced, which keeps the checker's
/// work small.
pub(super) struct KeyPool {
    /// Each key with its number of writes.
    active: Vec<(u64, u64)>,
    writes_max: u64,
    next_key: u64,
}

impl KeyPool {
    pub(super) fn new(count: usize, writes_max: usize) -> KeyPool {
        let count = count as u64;
        KeyPool {
            active: (0..count).map(|key| (key, 0)).collect(),
            writes_max: writes_max as u64,
            next_key: count,
        }
    }

    /// How many keys there have been. They are numbered from 0.
    pub(super) fn count(&self) -> u64 {
        self.next_key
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
