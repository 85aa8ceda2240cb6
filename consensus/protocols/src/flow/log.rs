//! The in-memory log of a protocol whose leader appends: the entries after a base.
//!
//! Everything up to the base has been delivered and dropped. Commitment is tracked elsewhere.

use std::collections::VecDeque;
use std::fmt::Debug;

use synod_core::wire::NUMBER_MAX;
use synod_core::{Index, Time};

use super::{Flow, Progress, Value};

/// An entry, as far as the log is concerned.
pub(crate) trait LogEntry: Clone {
    /// An index, and the term of the entry there.
    type Position: LogPosition;

    /// The term (or view) of the leader that created it.
    fn term(&self) -> <Self::Position as LogPosition>::Term;

    /// Its content.
    fn value(&self) -> &Value;
}

/// A position in a log. By the Log Matching property, it identifies an entry and all before it.
pub(crate) trait LogPosition: Copy + Debug {
    /// The number of a leader's epoch: a term or a view.
    type Term: Copy + Ord + Debug;

    /// The position of an entry.
    fn new(index: Index, term: Self::Term) -> Self;

    /// The index.
    fn index(self) -> Index;

    /// The term.
    fn term(self) -> Self::Term;
}

type Term<E> = <<E as LogEntry>::Position as LogPosition>::Term;

/// An entry with its size in bytes, which is computed once.
#[derive(Clone, Hash)]
struct StoredEntry<E> {
    entry: E,
    bytes: usize,
}

/// Entries at `base.index + 1 ..= last().index`, without gaps.
///
/// Invariant: terms never decrease along the log, because a leader appends after what it has.
#[derive(Clone, Hash)]
pub(crate) struct Log<E: LogEntry> {
    base: E::Position,
    entries: VecDeque<StoredEntry<E>>,
    bytes: usize,
}

impl<E: LogEntry> Log<E> {
    /// An empty log after `base`.
    pub(crate) fn new(base: E::Position) -> Log<E> {
        Log { base, entries: VecDeque::new(), bytes: 0 }
    }

    /// The position before the first kept entry.
    pub(crate) fn base(&self) -> E::Position {
        self.base
    }

    /// The index of the first kept entry, or where it would be.
    pub(crate) fn first(&self) -> Index {
        self.base.index().next()
    }

    /// The end of the log; the base if it is empty.
    pub(crate) fn last(&self) -> E::Position {
        self.position(self.entries.len())
    }

    /// The position at which the first `count` kept entries end; the base if `count` is zero.
    fn position(&self, count: usize) -> E::Position {
        match count.checked_sub(1) {
            Some(place) => E::Position::new(
                Index(self.base.index().0 + count as u64),
                self.entries[place].entry.term(),
            ),
            None => self.base,
        }
    }

    /// The size of the kept entries, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The entry at `index`, if it is kept.
    pub(crate) fn entry(&self, index: Index) -> Option<&E> {
        let offset = index.0.checked_sub(self.base.index().0 + 1)?;
        Some(&self.entries.get(usize::try_from(offset).ok()?)?.entry)
    }

    /// The term of the entry at `index`, for kept entries and the base.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term<E>> {
        if index == self.base.index() {
            return Some(self.base.term());
        }
        self.entry(index).map(LogEntry::term)
    }

    /// The entries after `index`, in ascending order. Yields nothing if `index` lies before the
    /// base.
    pub(crate) fn after(&self, index: Index) -> impl Iterator<Item = (Index, &E)> {
        (index.0 + 1..).map(Index).map_while(|at| Some((at, self.entry(at)?)))
    }

    /// Whether a replayed record of an entry at `at` belongs in this log. If not, a snapshot covers
    /// the entry. Panics if the record would leave a gap.
    pub(crate) fn wants_record(&self, at: Index) -> bool {
        assert!(
            at <= self.last().index().next(),
            "the log on disk has a gap before {at:?}: records must come back in order and complete"
        );
        at > self.base.index()
    }

    /// Appends an entry and returns its index. Its term must not be below the last entry's term.
    pub(crate) fn append(&mut self, entry: E) -> Index {
        assert!(
            entry.term() >= self.last().term(),
            "terms never decrease along a log: {:?} after {:?}",
            entry.term(),
            self.last()
        );
        let bytes = entry.value().bytes();
        self.bytes += bytes;
        self.entries.push_back(StoredEntry { entry, bytes });
        self.last().index()
    }

    /// Removes the entry at `from` and all later ones.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(
            from > self.base.index(),
            "what was delivered and dropped cannot be taken back: {from:?}"
        );
        while self.last().index() >= from {
            let Some(kept) = self.entries.pop_back() else { break };
            self.bytes -= kept.bytes;
        }
    }

    /// Drops everything up to `index` from memory, which becomes the base.
    pub(crate) fn drop_through(&mut self, index: Index) {
        while self.base.index() < index {
            let Some(kept) = self.entries.pop_front() else { break };
            self.bytes -= kept.bytes;
            self.base = E::Position::new(self.base.index().next(), kept.entry.term());
        }
    }

    /// Makes the last position of a snapshot the base. Later entries stay if the log has the same
    /// entry at that position; otherwise the whole log is discarded.
    pub(crate) fn rebase(&mut self, base: E::Position) {
        if self.term_at(base.index()) == Some(base.term()) {
            self.drop_through(base.index());
        } else {
            *self = Log::new(base);
        }
    }

    /// The last position at or before `index` with a term of at most `term`: the next candidate for
    /// a match with a log that has that term there. The base if there is none.
    pub(crate) fn last_of_term(&self, index: Index, term: Term<E>) -> E::Position {
        let length = index.0.saturating_sub(self.base.index().0);
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        // Terms never decrease along the log, so a binary search finds the end of `term`.
        self.position(self.entries.partition_point(|kept| kept.entry.term() <= term).min(length))
    }

    /// The last index at which this log may match the log of a peer, which has rejected `probe` and
    /// can match at most up to `hint`.
    pub(crate) fn agreement(&self, probe: Index, hint: E::Position) -> Index {
        // Up to the hint the peer has no later term, so this log's entries of later terms differ.
        let candidate = self.last_of_term(hint.index(), hint.term()).index();
        // The hint may lie before this log's base: the peer then needs a snapshot. And each
        // rejection must move the search back, or it would never end.
        candidate.min(hint.index()).min(probe.previous())
    }

    /// Returns the next entries for a peer and the position before them, and counts them as sent.
    /// Returns `None` if the peer has been sent everything and its log is known to match. The
    /// caller must send a snapshot instead if the peer's next entry is no longer kept.
    pub(crate) fn next_append(
        &self,
        peer: &mut Progress,
        bytes_max: usize,
        now: Time,
    ) -> Option<(E::Position, Vec<E>)> {
        let index = peer.next.previous();
        let term = self.term_at(index).expect("a peer is never sent more than there is");
        let entries = self.entries_from(peer.next, bytes_max);
        // A probe is useful even without entries, because it checks the position.
        if entries.is_empty() && peer.flow == Flow::Replicate {
            return None;
        }
        peer.sent(Index(index.0 + entries.len() as u64), now);
        Some((E::Position::new(index, term), entries))
    }

    /// The entries from `from` on that fit into `bytes_max`. The first is included whatever its
    /// size, or it could never be sent. `from` must lie after the base.
    pub(crate) fn entries_from(&self, from: Index, bytes_max: usize) -> Vec<E> {
        debug_assert!(from > self.base.index(), "only what is kept can be sent");
        let offset = usize::try_from(from.0 - self.base.index().0 - 1).unwrap_or(usize::MAX);
        if offset >= self.entries.len() {
            return Vec::new();
        }
        let mut bytes = 0;
        let mut count = 0;
        for kept in self.entries.range(offset..) {
            if count > 0 && bytes + kept.bytes > bytes_max {
                break;
            }
            bytes += kept.bytes;
            count += 1;
        }
        self.entries.range(offset..offset + count).map(|kept| kept.entry.clone()).collect()
    }

    /// The last entry to drop, up to `limit`, for the rest to fit into `bytes_max`.
    pub(crate) fn surplus(&self, bytes_max: usize, limit: Index) -> Index {
        let mut bytes = self.bytes;
        let mut index = self.base.index();
        for kept in &self.entries {
            if bytes <= bytes_max || index >= limit {
                break;
            }
            bytes -= kept.bytes;
            index = index.next();
        }
        index
    }
}

/// The contents of a leader's append message.
pub(crate) struct Sent<E: LogEntry> {
    /// The position before the entries.
    pub(crate) previous: E::Position,
    pub(crate) entries: Vec<E>,
    /// The last position that the leader knows to be decided.
    pub(crate) decided: Index,
}

impl<E: LogEntry> Sent<E> {
    /// Whether a correct leader of `term` could have sent this message: the entries are well
    /// formed, their terms neither decrease nor exceed `term`, and the indices cannot overflow.
    pub(crate) fn could_be_of(&self, term: Term<E>) -> bool {
        let mut last_term = self.previous.term();
        for entry in &self.entries {
            if entry.term() < last_term || !entry.value().is_sound() {
                return false;
            }
            last_term = entry.term();
        }
        let is_bounded =
            self.previous.index().0 <= NUMBER_MAX && self.entries.len() as u64 <= NUMBER_MAX;
        last_term <= term && is_bounded
    }

    /// The index of the last entry, or of `previous` if there are no entries.
    pub(crate) fn end(&self) -> Index {
        Index(self.previous.index().0 + self.entries.len() as u64)
    }

    /// Leaves out the entries after `end`.
    pub(crate) fn truncate(&mut self, end: Index) {
        let count = end.0.saturating_sub(self.previous.index().0);
        self.entries.truncate(usize::try_from(count).unwrap_or(usize::MAX));
    }
}

/// Declares the number of a leader's epoch, such as a term or a view, and how traces show it.
macro_rules! epoch {
    ($(#[$about:meta])* $name:ident = $short:literal) => {
        $(#[$about])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);

        impl $name {
            /// The one after this.
            pub(super) fn next(self) -> $name {
                $name(self.0 + 1)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, concat!($short, "{}"), self.0)
            }
        }

        synod_core::wire_number!($name);
    };
}

/// Declares a protocol's log entries and their positions; `$term` is the epoch of the leader that
/// created an entry.
macro_rules! log_entries {
    ($term:ident: $type:ident) => {
        /// A position in the log. Index and epoch identify an entry and all before it, because an
        /// epoch has one leader.
        #[derive(Clone, Copy, PartialEq, Eq, Default, Hash)]
        pub struct Position {
            /// The index.
            pub index: Index,
            /// The epoch in which the entry was created.
            pub $term: $type,
        }

        impl std::fmt::Debug for Position {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{:?}{:?}", self.index, self.$term)
            }
        }

        /// A log entry; its position gives its index.
        #[derive(Clone, PartialEq, Eq, Hash)]
        pub struct Entry {
            /// The epoch of the leader that created it.
            pub $term: $type,
            /// Its content.
            pub body: Value,
        }

        synod_core::wire_struct!(Position { index, $term });
        synod_core::wire_struct!(Entry { $term, body });

        impl $crate::flow::LogEntry for Entry {
            type Position = Position;

            fn term(&self) -> $type {
                self.$term
            }

            fn value(&self) -> &Value {
                &self.body
            }
        }

        impl $crate::flow::LogPosition for Position {
            type Term = $type;

            fn new(index: Index, $term: $type) -> Position {
                Position { index, $term }
            }

            fn index(self) -> Index {
                self.index
            }

            fn term(self) -> $type {
                self.$term
            }
        }
    };
}

pub(crate) use {epoch, log_entries};

#[cfg(test)]
#[allow(dead_code, unreachable_pub, reason = "the macros declare what a protocol needs")]
mod tests {
    use super::*;

    epoch! {
        /// A term.
        Term = "t"
    }
    log_entries!(term: Term);

    fn at(index: u64, term: u64) -> Position {
        Position { index: Index(index), term: Term(term) }
    }

    /// A log with entries of these terms, of about 50 bytes each.
    fn log(terms: &[u64]) -> Log<Entry> {
        let mut log = Log::new(Position::default());
        for term in terms {
            log.append(Entry { term: Term(*term), body: Value::Batch(synod_core::empty_batch()) });
        }
        log
    }

    /// Lookups work after truncation at the end and drops at the front.
    #[test]
    fn a_log_is_a_list() {
        let mut log = log(&[1, 1, 2, 4]);
        assert_eq!(log.last(), at(4, 4));
        assert_eq!(log.last_of_term(Index(4), Term(3)), at(3, 2));
        assert_eq!(log.last_of_term(Index(2), Term(9)), at(2, 1));
        log.drop_through(Index(2));
        assert_eq!((log.term_at(Index(2)), log.term_at(Index(1))), (Some(Term(1)), None));
        log.truncate(Index(4));
        assert_eq!(log.last(), at(3, 2));
        assert_eq!(log.last_of_term(Index(3), Term(0)), log.base());
    }

    /// A snapshot keeps later entries if the log matches it, and none otherwise.
    #[test]
    fn a_snapshot_keeps_what_agrees() {
        let mut agrees = log(&[1, 1, 2]);
        agrees.rebase(at(2, 1));
        assert_eq!(agrees.last(), at(3, 2));
        let mut differs = log(&[1, 1, 2]);
        differs.rebase(at(2, 3));
        assert_eq!(differs.last(), at(2, 3));
    }

    /// A message respects the size limit, but always has at least one entry if there is any.
    #[test]
    fn a_message_holds_at_least_one_entry() {
        let log = log(&[1; 5]);
        assert_eq!(log.entries_from(Index(1), 0).len(), 1);
        assert_eq!(log.entries_from(Index(2), 144).len(), 3);
        assert_eq!(log.entries_from(Index(6), usize::MAX).len(), 0);
        assert_eq!(log.surplus(96, Index(5)), Index(3));
        assert_eq!(log.surplus(96, Index(1)), Index(1));
    }
}
