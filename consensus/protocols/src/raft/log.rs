//! The in-memory log, and the configurations among its entries.

use std::sync::Arc;

use synod_core::{Index, Members};

use super::message::{Body, Entry, Position};
use crate::flow::{Configurations, reads_as};

/// A log with an index of its configuration entries. It is read like a plain log, but changed only
/// through the methods here, which keep that index in step with the entries.
#[derive(Clone, Hash)]
pub(super) struct Log {
    entries: crate::flow::Log<Entry>,
    configurations: Configurations,
}

reads_as!(Log, entries: crate::flow::Log<Entry>);

impl Log {
    /// An empty log after `base`, where `members` were in force.
    pub(super) fn new(base: Position, members: Arc<Members>) -> Log {
        let configurations = Configurations::new(base.index, members);
        Log { entries: crate::flow::Log::new(base), configurations }
    }

    /// The configurations in the log. The latest is in force, committed or not (Raft section 6).
    pub(super) fn configurations(&self) -> &Configurations {
        &self.configurations
    }

    /// The configuration in force.
    pub(super) fn members(&self) -> &Arc<Members> {
        self.configurations.newest()
    }

    /// Appends an entry, and returns its index.
    pub(super) fn append(&mut self, entry: Entry) -> Index {
        if let Body::Members(members) = &entry.body {
            self.configurations.push(self.last().index.next(), members.clone());
        }
        self.entries.append(entry)
    }

    /// Removes the entry at `from` and all later ones, including configurations, which are then no
    /// longer in force.
    pub(super) fn truncate(&mut self, from: Index) {
        self.entries.truncate(from);
        self.configurations.truncate(from);
    }

    /// Drops everything up to `index` from memory, which becomes the base.
    pub(super) fn drop_through(&mut self, index: Index) {
        self.entries.drop_through(index);
        self.configurations.drop_through(self.base().index);
    }

    /// Makes the last position of a snapshot the base, with the snapshot's `members`. Later entries
    /// stay if the log has the same entry at that position; otherwise the whole log is discarded.
    pub(super) fn rebase(&mut self, base: Position, members: Arc<Members>) {
        if self.term_at(base.index) != Some(base.term) {
            *self = Log::new(base, members);
            return;
        }
        self.drop_through(base.index);
        self.configurations.rebase(base.index, members);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use synod_core::{NodeId, empty_batch};

    use crate::raft::Term;

    /// The log without memory limits: every entry from 1 on, and the initial members.
    struct Model {
        entries: Vec<Entry>,
        base: usize,
    }

    fn members(number: u64) -> Arc<Members> {
        Arc::new(Members::of([NodeId(number)]))
    }

    fn entry(term: u64, index: usize, changes_members: bool) -> Entry {
        let body = if changes_members {
            Body::Members(members(index as u64))
        } else {
            Body::Batch(empty_batch())
        };
        Entry { term: Term(term), body }
    }

    impl Model {
        fn agrees(&self, log: &Log) {
            assert_eq!(log.last().index.0 as usize, self.entries.len());
            assert_eq!(log.base().index.0 as usize, self.base);
            for index in self.base..=self.entries.len() {
                let term = index.checked_sub(1).map_or(Term(0), |place| self.entries[place].term);
                assert_eq!(log.term_at(Index(index as u64)), Some(term));
                let newest = self.entries[..index].iter().enumerate().rev();
                let mut configurations = newest.filter_map(|(place, entry)| match &entry.body {
                    Body::Members(members) => Some((place + 1, members.clone())),
                    Body::Batch(_) => None,
                });
                let (at, expected) = configurations.next().unwrap_or((0, members(0)));
                assert_eq!(*log.configurations().at(Index(index as u64)), expected);
                if index == self.entries.len() {
                    assert_eq!(*log.members(), expected);
                    assert_eq!(log.configurations().newest_at().0 as usize, at);
                }
                for term in 0..6 {
                    let fits = |place: &usize| self.entries[*place - 1].term <= Term(term);
                    let expected = (self.base + 1..=index).rev().find(fits).unwrap_or(self.base);
                    assert_eq!(
                        log.last_of_term(Index(index as u64), Term(term)).index.0 as usize,
                        expected
                    );
                }
            }
            let bytes: usize =
                self.entries[self.base..].iter().map(|entry| entry.body.bytes()).sum();
            assert_eq!(log.bytes(), bytes);
            assert_eq!(log.term_at(Index(self.entries.len() as u64 + 1)), None);
        }
    }

    proptest! {
        /// After any sequence of appends, truncations and drops, the log agrees with a plain list
        /// of entries.
        #[test]
        fn a_log_is_a_list(steps in proptest::collection::vec((0u8..5, 0usize..8), 1..40)) {
            let mut log = Log::new(Position::default(), members(0));
            let mut model = Model { entries: Vec::new(), base: 0 };
            let mut term = 1;
            for (kind, number) in steps {
                match kind {
                    0..=2 => {
                        term = (term + u64::from(number == 0)).min(5);
                        let entry = entry(term, model.entries.len() + 1, number == 1);
                        log.append(entry.clone());
                        model.entries.push(entry);
                    }
                    3 => {
                        let kept = model.entries.len().saturating_sub(number).max(model.base);
                        log.truncate(Index(kept as u64 + 1));
                        model.entries.truncate(kept);
                    }
                    _ => {
                        let upto = (model.base + number).min(model.entries.len());
                        log.drop_through(Index(upto as u64));
                        model.base = upto;
                    }
                }
                model.agrees(&log);
            }
        }
    }
}
