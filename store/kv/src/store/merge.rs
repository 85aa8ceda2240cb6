//! Merges the states of two replicas that have each discarded messages which the other one needs.
//! It is used only under causal broadcast; `convergent` explains *marks* and the *floor*.
//!
//! Usually a replica adopts another's snapshot and then delivers again what it had beyond it. After
//! a long partition both sides may have discarded broadcasts that the other one needs. No snapshot
//! holds everything then, and the two states are merged key by key, by the marks of the last
//! writes:
//!
//! - if both have a mark, the greater one wins;
//! - a state without a mark for a key has seen all writes up to its floor. So it wins against a
//!   mark at or below its floor, and loses against a greater one;
//! - if neither has a mark, the state with the higher floor wins.
//!
//! The history does not survive: the merged state has one revision, at which all keys were put.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use synod_core::Index;

use super::Store;
use crate::arena::Rev;
use crate::interval::NO_END;
use crate::marks::Convergent;
use crate::record::KeyValue;
use crate::snapshot::State;

impl Store {
    /// Merges this state with another one of the same cluster. The result belongs to no replica's
    /// history yet.
    pub(crate) fn merged(&self, other: State, at: Index) -> io::Result<Store> {
        let (Some(ours), Some(theirs)) = (&self.convergent, &other.convergent) else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let mut both = ours.clone();
        both.vector.join(&theirs.vector);
        both.commands.join(&theirs.commands);
        let mut merged = Store::convergent(ours.node);
        if let Some(files) = self.files() {
            merged.keep_values_in(files.clone());
        }
        // Each delivered command counts one revision. So this is the revision of a replica that has
        // delivered the commands of both states, and neither state's revision is higher.
        let revision = merged.revision() + both.commands.total() as i64;
        let mut keys: BTreeSet<Bytes> = BTreeSet::new();
        for view in [&self.mvcc.view, &other.mvcc.view] {
            keys.extend(
                view.live_span(&[], NO_END)
                    .map(|at| Bytes::copy_from_slice(view.arena.record(at).key())),
            );
        }
        for (sub, key) in (0u32..).zip(&keys) {
            let view =
                if ours.has_last_write(theirs, key) { &self.mvcc.view } else { &other.mvcc.view };
            // If the winning state lacks the key, its last write was a deletion.
            if let Some(record) = view.live(key) {
                let rev = Rev { main: revision, sub };
                let put = |value: &[u8]| {
                    merged.mvcc.put(rev, KeyValue { key, value, ..KeyValue::default() })
                };
                view.arena.with_value(&record, put)?;
            }
        }
        merged.mvcc.view.revision = revision;
        merged.mvcc.compact(revision);
        merged.applied = at;
        merged.quota = self.quota;
        both.take_marks(theirs);
        merged.merge_members(self, &other, &mut both);
        merged.convergent = Some(both);
        Ok(merged)
    }

    /// Takes each member's attributes, or their removal, from the state with the later write.
    fn merge_members(&mut self, ours: &Store, theirs: &State, both: &mut Convergent) {
        let (Some(our_marks), Some(their_marks)) = (&ours.convergent, &theirs.convergent) else {
            return;
        };
        let nodes: BTreeSet<u64> =
            our_marks.members.keys().chain(their_marks.members.keys()).copied().collect();
        for node in nodes {
            let our_mark = our_marks.members.get(&node);
            let their_mark = their_marks.members.get(&node);
            if let Some(mark) = our_mark.max(their_mark) {
                both.members.insert(node, *mark);
            }
            let winner = if our_mark >= their_mark { ours.members() } else { &theirs.members };
            if let Some(attributes) = winner.get(&node) {
                self.members_mut().insert(node, attributes.clone());
            }
        }
    }
}

impl Convergent {
    /// Whether this state's value of a key wins against the other's.
    fn has_last_write(&self, other: &Convergent, key: &[u8]) -> bool {
        match (self.mark(key), other.mark(key)) {
            (Some(ours), Some(theirs)) => ours >= theirs,
            (Some(ours), None) => ours.clock > other.floor,
            (None, Some(theirs)) => theirs.clock <= self.floor,
            (None, None) => self.floor >= other.floor,
        }
    }

    /// Adds the other state's marks, so that a write which would lose there also loses after the
    /// merge.
    fn take_marks(&mut self, other: &Convergent) {
        // Future writes are above both floors, because each state has seen everything at or below
        // its own.
        let floor = self.floor.max(other.floor);
        for (key, mark) in &other.keys {
            if self.keys.get(key).is_none_or(|known| mark > known) {
                self.mark_key(key.clone(), *mark);
            }
        }
        for range in &other.ranges {
            if !self.ranges.contains(range) {
                self.mark_range(range.clone());
            }
        }
        self.raise_floor(floor);
    }
}
