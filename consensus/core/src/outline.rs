//! The outline of a log: everything that its records say, except for the commands.
//!
//! It is stored apart from the log, so a replica with unreadable records still knows its votes, and
//! which entries it has lost (Alagappan et al., *Protocol-Aware Recovery for Consensus-Based
//! Storage*, FAST 2018).

use std::sync::Arc;

use bytes::Bytes;

use crate::wire::bounded;
use crate::{Index, Members, NodeId, Value, wire_struct};

/// Entries after the snapshot in a peer's outline; one with more is ignored.
const OUTLINE_ENTRIES_MAX: u64 = 1 << 24;

/// A term, a view or a ballot. With an index, it identifies an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    /// The term, the view, or the ballot's round.
    pub number: u64,
    /// The owner of a ballot; `NodeId(0)` for a term or a view, which has no owner.
    pub node: NodeId,
}

impl From<u64> for Epoch {
    fn from(number: u64) -> Epoch {
        Epoch { number, node: NodeId(0) }
    }
}

/// How the entries of a log relate to one another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// As in Raft: two logs that share an entry also share all earlier entries, and overwriting an
    /// entry deletes all later entries.
    Chain,
    /// Each slot is an instance of Paxos, and there may be gaps.
    Slots,
}

/// The position after which a log begins: the end of its snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base {
    /// The last index that the snapshot covers; zero without a snapshot.
    pub at: Index,
    /// The epoch of the entry at `at`. It has a meaning only in a chain.
    pub epoch: Epoch,
    /// The configuration in force at `at`, if the protocol records it.
    pub members: Option<Arc<Members>>,
}

/// An entry with its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's index in the log.
    pub at: Index,
    /// The epoch in which it was proposed.
    pub epoch: Epoch,
    /// The commands or the configuration.
    pub value: Value,
}

/// Consecutive entries of one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first index.
    pub first: Index,
    /// The last index.
    pub last: Index,
    /// The epoch of all entries from `first` to `last`.
    pub epoch: Epoch,
}

/// The meaning of a log record, in terms that all protocols with a leader share.
#[derive(Clone, Debug)]
pub enum Fact {
    /// The number of an incarnation, which lasts from one start of the replica to its stop.
    Life(u64),
    /// All present votes and promises, in the protocol's encoding.
    Promises(Bytes),
    /// The log begins after a snapshot.
    Base(Base),
    /// An entry.
    Entry(Entry),
    /// Everything up to here is decided.
    Decided(Index),
}

/// The outline of a log.
///
/// Invariant: spans ascend without overlap, above the base; in a chain they have no gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// The number of the last incarnation.
    pub life: u64,
    /// The replica's votes and promises, as in [`Fact::Promises`]; empty if it has recorded none.
    pub promises: Bytes,
    /// Where the log begins.
    pub base: Base,
    /// The indexes and epochs of the log's entries.
    pub spans: Vec<Span>,
    /// The entries that are configurations.
    pub configurations: Vec<(Index, Arc<Members>)>,
    /// The entries up to here are decided.
    pub decided: Index,
}

wire_struct!(Epoch { number in bounded, node });
wire_struct!(Base { at, epoch, members });
wire_struct!(Entry { at, epoch, value });
wire_struct!(Span { first, last, epoch });
wire_struct!(Outline { life in bounded, promises, base, spans, configurations, decided });

impl Span {
    /// The epoch of the entry at `at`; `None` if no span has it. The spans must ascend.
    #[must_use]
    pub fn find(spans: &[Span], at: Index) -> Option<Epoch> {
        let span = spans.get(spans.partition_point(|span| span.last < at))?;
        (span.first <= at).then_some(span.epoch)
    }

    /// Appends an index that lies after all of `spans`.
    pub fn push(spans: &mut Vec<Span>, at: Index, epoch: Epoch) {
        match spans.last_mut() {
            Some(span) if span.epoch == epoch && span.last.next() == at => span.last = at,
            _ => spans.push(Span { first: at, last: at, epoch }),
        }
    }
}

impl Outline {
    /// Updates the outline with the meaning of the log's next record.
    pub fn apply(&mut self, layout: Layout, fact: &Fact) {
        match fact {
            Fact::Life(life) => self.life = *life,
            Fact::Promises(promises) => self.promises = promises.clone(),
            Fact::Base(base) => self.rebase(layout, base.clone()),
            Fact::Decided(upto) => self.decided = self.decided.max((*upto).min(self.last().1)),
            Fact::Entry(entry) if entry.at <= self.base.at => {}
            Fact::Entry(Entry { at, epoch, value }) => {
                self.set(layout, *at, *epoch);
                if let Value::Members(members) = value {
                    self.configurations.push((*at, members.clone()));
                    self.configurations.sort_by_key(|(at, _)| *at);
                }
            }
        }
    }

    /// The epoch and the index of the last entry, or of the base.
    #[must_use]
    pub fn last(&self) -> (Epoch, Index) {
        self.spans.last().map_or((self.base.epoch, self.base.at), |span| (span.epoch, span.last))
    }

    /// The epoch of the entry at `at`, or of the base.
    #[must_use]
    pub fn epoch_at(&self, at: Index) -> Option<Epoch> {
        if at == self.base.at { Some(self.base.epoch) } else { Span::find(&self.spans, at) }
    }

    /// The identities of all entries, in order.
    pub fn entries(&self) -> impl Iterator<Item = (Index, Epoch)> {
        self.spans
            .iter()
            .flat_map(|span| (span.first.0..=span.last.0).map(|at| (Index(at), span.epoch)))
    }

    /// The base of a snapshot at `at`, if the log reaches it.
    #[must_use]
    pub fn base_at(&self, at: Index) -> Option<Base> {
        let newest =
            self.configurations.iter().rfind(|(since, _)| *since <= at).map(|(_, members)| members);
        Some(Base {
            at,
            epoch: self.epoch_at(at)?,
            members: newest.or(self.base.members.as_ref()).cloned(),
        })
    }

    /// Sets the entry at `at`, which lies above the base.
    pub fn set(&mut self, layout: Layout, at: Index, epoch: Epoch) {
        if at <= self.last().1 {
            self.remove(layout, at);
        }
        let later = self.spans.split_off(self.spans.partition_point(|span| span.last < at));
        Span::push(&mut self.spans, at, epoch);
        self.spans.extend(later);
    }

    /// Removes the entry at `at`; in a chain also all later ones.
    pub fn remove(&mut self, layout: Layout, at: Index) {
        match layout {
            Layout::Slots => self.clear(at, at),
            Layout::Chain => {
                self.clear(at, self.last().1.max(at));
                self.decided = self.decided.min(at.previous());
            }
        }
    }

    /// Makes the log begin after a snapshot, and drops the entries that the snapshot covers. In a
    /// chain, later entries stay only if the log has the snapshot's last entry: otherwise they
    /// belong to another branch.
    pub fn rebase(&mut self, layout: Layout, base: Base) {
        match layout {
            Layout::Slots if base.at < self.base.at => return,
            Layout::Chain if self.epoch_at(base.at) != Some(base.epoch) => {
                self.remove(layout, Index(1))
            }
            _ => self.clear(Index::ZERO, base.at),
        }
        self.decided = self.decided.max(base.at);
        self.base = base;
    }

    /// Removes the entries from `first` to `last`, inclusive. That may split a span in two.
    fn clear(&mut self, first: Index, last: Index) {
        let mut kept = Vec::new();
        for span in &self.spans {
            if span.first < first {
                kept.push(Span { last: span.last.min(first.previous()), ..*span });
            }
            if span.last > last {
                kept.push(Span { first: span.first.max(last.next()), ..*span });
            }
        }
        self.spans = kept;
        self.configurations.retain(|(at, _)| !(first..=last).contains(at));
    }

    /// Whether a correct replica could have this outline. Every outline from a peer is checked.
    #[must_use]
    pub fn is_sound(&self, layout: Layout) -> bool {
        let mut previous_epoch = self.base.epoch;
        let mut previous_end = self.base.at;
        let mut count = 0;
        for span in &self.spans {
            let is_adjacent = span.first == previous_end.next();
            let follows = match layout {
                Layout::Chain => is_adjacent && span.epoch >= previous_epoch,
                Layout::Slots if is_adjacent => true,
                // Slots may be empty, but only after the decided ones.
                Layout::Slots => span.first > previous_end && previous_end >= self.decided,
            };
            if !follows || span.first > span.last {
                return false;
            }
            count += span.last.0 - span.first.0 + 1;
            previous_epoch = span.epoch;
            previous_end = span.last;
        }
        count <= OUTLINE_ENTRIES_MAX && (self.base.at..=self.last().1).contains(&self.decided)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Rng, Wire};

    /// After any writes, removals and snapshots, an outline lists what a map of the entries does,
    /// and survives encoding.
    #[test]
    fn an_outline_is_a_map() {
        for (seed, layout) in (0..200).zip([Layout::Chain, Layout::Slots].into_iter().cycle()) {
            let (mut rng, mut outline, mut map) =
                (Rng::new(seed), Outline::default(), BTreeMap::new());
            for step in 0..60 {
                let end = outline.last().1.0 + if layout == Layout::Chain { 1 } else { 3 };
                let at = Index(end.saturating_sub(rng.below(3)).max(outline.base.at.0 + 1));
                if let Some(base) = outline.base_at(at).filter(|_| rng.chance(0.1)) {
                    outline.rebase(layout, base);
                    map.retain(|other, _| *other > at);
                    continue;
                }
                map.retain(|other, _| *other < at || *other > at && layout == Layout::Slots);
                if rng.chance(0.1) {
                    outline.remove(layout, at);
                } else {
                    outline.set(layout, at, Epoch::from(step / 7));
                    map.insert(at, Epoch::from(step / 7));
                }
                assert!(
                    outline.entries().eq(map.clone()) && outline.is_sound(layout),
                    "{seed}: {outline:?}"
                );
            }
            assert_eq!(Outline::decode_all(outline.to_bytes()), Ok(outline));
        }
    }
}
