//! An index of watched ranges, in which a key's lookup does not pay for ranges that lack the key.
//!
//! A range's start and end have a common prefix, its *stem*, with which all its keys begin. The
//! stem and the end's next byte form its *fork*: the start is below the fork, and the end is at or
//! above it. For example, the range from `pod/ab` to `pod/kx` has the stem `pod/` and the fork
//! `pod/k`. So a key with that stem is in the range if it is below the fork and not below the
//! start, or if it is not below the fork and below the end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A group of watchers.
pub(super) type GroupId = u32;

/// The groups that watch a range with two ends.
#[derive(Debug, Default)]
pub(super) struct Ranges {
    /// The ranges by the length of their stem, their stem, and the last byte of their fork.
    stems: BTreeMap<usize, HashMap<Bytes, BTreeMap<u8, Fork>, FixedState>>,
}

/// The ranges with one fork, in two orders.
#[derive(Debug, Default)]
struct Fork {
    starts: BTreeSet<(Bytes, GroupId)>,
    ends: BTreeSet<(Bytes, GroupId)>,
}

/// Returns the stem of a range, which must not be empty, and the last byte of its fork.
fn stem_and_fork(start: &Bytes, end: &Bytes) -> (Bytes, u8) {
    let length = start.iter().zip(end).take_while(|(one, other)| one == other).count();
    (end.slice(..length), end[length])
}

impl Ranges {
    pub(super) fn insert(&mut self, start: &Bytes, end: &Bytes, id: GroupId) {
        let (stem, byte) = stem_and_fork(start, end);
        let forks = self.stems.entry(stem.len()).or_default().entry(stem).or_default();
        let fork = forks.entry(byte).or_default();
        fork.starts.insert((start.clone(), id));
        fork.ends.insert((end.clone(), id));
    }

    /// Removes a range, and the entries that only it has needed.
    pub(super) fn remove(&mut self, start: &Bytes, end: &Bytes, id: GroupId) {
        const INSERTED: &str = "what is removed was inserted";
        let (stem, byte) = stem_and_fork(start, end);
        let stems = self.stems.get_mut(&stem.len()).expect(INSERTED);
        let forks = stems.get_mut(&stem).expect(INSERTED);
        let fork = forks.get_mut(&byte).expect(INSERTED);
        fork.starts.remove(&(start.clone(), id));
        fork.ends.remove(&(end.clone(), id));
        if fork.starts.is_empty() {
            forks.remove(&byte);
        }
        if forks.is_empty() {
            stems.remove(&stem);
        }
        if stems.is_empty() {
            self.stems.remove(&stem.len());
        }
    }

    /// Calls `found` for each group whose range contains `key`.
    pub(super) fn matching(&self, key: &[u8], mut found: impl FnMut(GroupId)) {
        for (length, stems) in self.stems.range(..=key.len()) {
            let Some(forks) = stems.get(&key[..*length]) else { continue };
            for (byte, fork) in forks {
                let is_below_fork = key.get(*length).is_none_or(|next| next < byte);
                if is_below_fork {
                    let begun = fork.starts.iter().take_while(|(start, _)| **start <= *key);
                    begun.for_each(|(_, id)| found(*id));
                } else {
                    let open = fork.ends.iter().rev().take_while(|(end, _)| *key < **end);
                    open.for_each(|(_, id)| found(*id));
                }
            }
        }
    }
}
