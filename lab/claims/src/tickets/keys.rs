//! What the store holds for the sellers: two keys, and how their values are read.

use synod_store_sim::store::{Answer, Said};
use synod_store_sim::store::{Ended, Record};

/// The key that holds how many seats are left, and the one that holds the lock.
pub(super) const SEATS_KEY: u64 = 0;
pub(super) const LOCK_KEY: u64 = 1;

/// A value is one of a kind, and holds a small number.
pub(super) fn pack(serial: u64, number: u64) -> u64 {
    serial << 20 | number
}

pub(super) fn number(value: u64) -> u64 {
    value & 0xf_ffff
}

/// More seats than that are not possible.
pub const SEATS_MAX: u64 = 0xf_ffff;

/// What a read or a comparison says that a key holds.
pub(super) fn held(record: &Record) -> Option<u64> {
    match record.ended {
        Ended::Said(Said { answer: Answer::Read(pair) | Answer::Swapped(Err(pair)), .. }) => {
            pair.map(|pair| pair.value)
        }
        _ => None,
    }
}
