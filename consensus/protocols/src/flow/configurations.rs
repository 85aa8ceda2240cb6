//! An index of the membership configurations in a log, so that finding the members at a position
//! needs no scan. The log's *base* is the last position that was dropped from memory.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{Index, Members};

/// Configurations, each with the position of its entry, or of the snapshot that it came with.
///
/// Invariant: never empty, ascending, and the first one is in force at the base of the log.
#[derive(Clone, Hash)]
pub(crate) struct Configurations(VecDeque<(Index, Arc<Members>)>);

impl Configurations {
    /// Starts with the configuration that is in force at the log's base.
    pub(crate) fn new(base: Index, members: Arc<Members>) -> Configurations {
        Configurations(VecDeque::from([(base, members)]))
    }

    /// Adds a configuration after all others.
    pub(crate) fn push(&mut self, at: Index, members: Arc<Members>) {
        assert!(at > self.newest_at(), "configurations come in order: {at:?}");
        self.0.push_back((at, members));
    }

    fn last(&self) -> &(Index, Arc<Members>) {
        self.0.back().expect("there is always a configuration")
    }

    /// The latest configuration.
    pub(crate) fn newest(&self) -> &Arc<Members> {
        &self.last().1
    }

    /// The position of the latest configuration.
    pub(crate) fn newest_at(&self) -> Index {
        self.last().0
    }

    /// The configuration in force at `index`, which must not lie before the base.
    pub(crate) fn at(&self, index: Index) -> &Arc<Members> {
        let found = self.0.iter().rev().find(|(at, _)| *at <= index);
        &found.or(self.0.front()).expect("there is always a configuration").1
    }

    /// The configuration in force at `index`, and all later ones.
    pub(crate) fn since(&self, index: Index) -> impl Iterator<Item = &Arc<Members>> {
        let later = self.0.iter().skip_while(move |(at, _)| *at <= index);
        std::iter::once(self.at(index)).chain(later.map(|(_, members)| members))
    }

    /// Removes the configurations at `from` and later, so the previous one is in force again.
    pub(crate) fn truncate(&mut self, from: Index) {
        while self.0.len() > 1 && self.newest_at() >= from {
            self.0.pop_back();
        }
    }

    /// Drops the configurations that were replaced at or before the log's new `base`.
    pub(crate) fn drop_through(&mut self, base: Index) {
        while self.0.get(1).is_some_and(|(at, _)| *at <= base) {
            self.0.pop_front();
        }
    }

    /// Replaces the configurations up to `base` by the `members` of a snapshot that ends there.
    pub(crate) fn rebase(&mut self, base: Index, members: Arc<Members>) {
        while self.0.pop_front_if(|(at, _)| *at <= base).is_some() {}
        self.0.push_front((base, members));
    }
}
