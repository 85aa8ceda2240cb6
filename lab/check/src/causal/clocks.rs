//! Vector clocks for the operations of a history (Mattern and Fidge, 1988).
//!
//! If an operation is in the past of another, so are all earlier operations of its session. A past
//! is therefore described by a *clock*: for each session, the length of the prefix that is in that
//! past. For example, `[2, 0, 5]` holds the first two operations of session 0 and the first five of
//! session 2. "Is a before b?" then takes one lookup. [`order`](super::order) and
//! [`saturate`](super::saturate) decide which clocks are joined.
//!
//! Most operations learn nothing beyond their predecessor in the session, except for their own
//! index in it. So they share its stored clock. The count for an operation's own session follows
//! from its index, and is never read from the stored clock.

use smallvec::SmallVec;

use crate::causal::indexes::Group;
use crate::reads_from::{Op, ReadsFrom};
use crate::vector_clock::{ClockStore, VectorClock};

/// For each operation, the length of each session's prefix in its past, itself included.
#[derive(Clone, Debug)]
pub(crate) struct Clocks {
    pub(super) store: ClockStore,
    /// The stored clock of each operation.
    pub(super) stored: Vec<VectorClock>,
}

impl Clocks {
    /// Clocks in which each operation knows only its own session. The caller must watch `bytes`.
    pub(crate) fn zero(reads_from: &ReadsFrom) -> Clocks {
        Clocks {
            store: ClockStore::new(reads_from.sessions()),
            stored: vec![VectorClock::ZERO; reads_from.len()],
        }
    }

    /// How many operations of `session` are in the past of `op`, including `op` itself.
    pub(crate) fn seen(&self, reads_from: &ReadsFrom, op: Op, session: usize) -> u32 {
        self.seen_before(reads_from, op, session) + u32::from(reads_from.session_of(op) == session)
    }

    /// How many operations of `session` are in the past of `op`, excluding `op` itself. A
    /// compare-and-set would otherwise find its own write before its read.
    pub(super) fn seen_before(&self, reads_from: &ReadsFrom, op: Op, session: usize) -> u32 {
        if reads_from.session_of(op) == session {
            reads_from.position(op)
        } else {
            self.store.count(self.stored[op as usize], session)
        }
    }

    /// The whole clock of an operation: [`seen`](Self::seen) for each session.
    pub(crate) fn all(&self, reads_from: &ReadsFrom, op: Op) -> Vec<u32> {
        (0..reads_from.sessions()).map(|session| self.seen(reads_from, op, session)).collect()
    }

    /// Whether `a` is in the past of `b`, or is `b`.
    pub(crate) fn at_or_before(&self, reads_from: &ReadsFrom, a: Op, b: Op) -> bool {
        self.seen(reads_from, b, reads_from.session_of(a)) > reads_from.position(a)
    }

    /// Those of a key's `groups` of whose session `read` has seen more than its source has, each
    /// with the length of the prefix that is before the read. Only these groups can have a write
    /// that is before the read, but not before its source.
    pub(super) fn groups_beyond_source(
        &self,
        reads_from: &ReadsFrom,
        read: Op,
        groups: &[Group],
    ) -> SmallVec<(Group, u32), 16> {
        let source = reads_from.source_write(read);
        let of_source = source.map_or(VectorClock::ZERO, |source| self.stored[source as usize]);
        let own = reads_from.session_of(read);
        let session_of = |group: &Group| group.session as usize;
        let mut found = SmallVec::new();
        let mut add = |group: &Group, [prefix, _]: [u32; 2]| {
            if session_of(group) != own {
                found.push((*group, prefix));
            }
        };
        let pair = [self.stored[read as usize], of_source];
        self.store.visit_greater(pair, groups, session_of, &mut add);
        // The stored clocks lack the sessions of the read and of its source.
        if let Ok(index) = groups.binary_search_by_key(&own, session_of) {
            let at = found.partition_point(|(group, _)| session_of(group) < own);
            found.insert(at, (groups[index], reads_from.position(read)));
        }
        if let Some(source) = source {
            found.retain(|(group, prefix)| {
                let is_exact = ![own, reads_from.session_of(source)].contains(&session_of(group));
                is_exact || *prefix > self.seen(reads_from, source, session_of(group))
            });
        }
        found
    }

    /// Adds `a` and its past to the past of `b`. Returns false only if the clock of `b` did not
    /// grow.
    pub(crate) fn join(&mut self, reads_from: &ReadsFrom, a: Op, b: Op) -> bool {
        let session = reads_from.session_of(a);
        let is_same_session = session == reads_from.session_of(b);
        // An edge that leads backwards in a session closes a cycle. Clocks cannot express that, so
        // it is ignored here. The caller finds it when it sorts the graph topologically.
        if is_same_session && a >= b {
            return false;
        }
        let entry = (!is_same_session).then(|| (session, reads_from.position(a) + 1));
        let before = self.stored[b as usize];
        self.stored[b as usize] = self.store.join([before, self.stored[a as usize]], entry);
        self.stored[b as usize] != before
    }

    /// Adds the past of the previous operation in the session to the past of `op`. The result is as
    /// for [`join`](Self::join).
    pub(crate) fn follow(&mut self, reads_from: &ReadsFrom, op: Op) -> bool {
        reads_from.previous(op).is_some_and(|previous| self.join(reads_from, previous, op))
    }

    /// Frees what the clocks no longer use, and returns the memory that remains, in bytes.
    pub(crate) fn bytes(&mut self) -> usize {
        self.store.collect_garbage(&mut self.stored);
        self.store.bytes()
    }
}
