//! Fingerprints: states with the same fingerprint count as one state, which the search explores
//! once.
//!
//! Two schedules often lead to the same logs, terms and votes, but at different times, and after a
//! different number of writes to the disk. Only differences of those numbers matter to a protocol,
//! so the fingerprint holds ages instead of times, and counts log records from the last durable
//! one.

use std::hash::{BuildHasher as _, Hasher};
use std::time::Duration;

use foldhash::quality::{FixedState, FoldHasher};
use synod_core::{Lsn, Time};

/// The election timeout of every search. It is also the longest time that a lease or a voter's
/// promise can last.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// A hasher that makes times and log sequence numbers relative.
pub(crate) struct Fingerprint {
    hasher: FoldHasher<'static>,
    now: Time,
    durable: Lsn,
}

impl Fingerprint {
    /// Starts the fingerprint of something at the time `now`, on a disk whose last durable record
    /// is `durable`.
    pub(crate) fn new(now: Time, durable: Lsn) -> Fingerprint {
        Fingerprint { hasher: FixedState::default().build_hasher(), now, durable }
    }
}

impl Hasher for Fingerprint {
    /// Receives a [`Time`]. All times that are an election timeout old, or older, count as the
    /// same.
    fn write_i64(&mut self, time: i64) {
        let oldest = -(ELECTION_TIMEOUT.as_nanos() as i64);
        let from_now = time - self.now.0.cast_signed();
        self.hasher.write_i64(from_now.max(oldest));
    }

    /// Receives an [`Lsn`]. All durable records count as the same.
    fn write_i128(&mut self, lsn: i128) {
        let beyond_durable = (lsn as u64).saturating_sub(self.durable.0);
        self.hasher.write_u64(beyond_durable);
    }

    fn write(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
    }

    // The default methods would pass each number through `write`, which is several times slower.

    fn write_u8(&mut self, number: u8) {
        self.hasher.write_u8(number);
    }

    fn write_u64(&mut self, number: u64) {
        self.hasher.write_u64(number);
    }

    fn write_usize(&mut self, number: usize) {
        self.hasher.write_usize(number);
    }

    fn finish(&self) -> u64 {
        self.hasher.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::hash::Hash;

    use super::*;

    fn fingerprint(value: impl Hash, now: Time, durable: Lsn) -> u64 {
        let mut fingerprint = Fingerprint::new(now, durable);
        value.hash(&mut fingerprint);
        fingerprint.finish()
    }

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    /// A time counts by its age, up to an election timeout.
    #[test]
    fn times_are_relative() {
        let of = |time, now| fingerprint(at(time), at(now), Lsn::ZERO);
        assert_eq!(of(500, 1000), of(4500, 5000));
        assert_ne!(of(500, 1000), of(1000, 1000));
        assert_ne!(of(4001, 5000), of(4000, 5000));
        assert_eq!(of(0, 5000), of(4000, 5000));
        assert_ne!(of(7000, 5000), of(8000, 5000), "deadlines in the future all differ");
    }

    /// A record counts by its distance from the last durable one.
    #[test]
    fn records_are_relative() {
        let of = |lsn, durable| fingerprint(Lsn(lsn), Time::ZERO, Lsn(durable));
        assert_eq!(of(1, 3), of(7, 7));
        assert_eq!(of(4, 3), of(8, 7));
        assert_ne!(of(3, 3), of(4, 3));
    }

    /// Other numbers, such as terms and indices, count as they are.
    #[test]
    fn other_numbers_are_absolute() {
        assert_ne!(fingerprint(1u64, at(5000), Lsn(9)), fingerprint(2u64, at(5000), Lsn(9)));
    }
}
