//! The oracle sees what every member does, and checks election safety, agreement and linearizable
//! reads.
//!
//! It trusts nothing that a protocol says about itself, except which member leads in which term.

use std::fmt;
use std::hash::{Hash as _, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use synod_core::{Answer, Delivery, Index, NodeId, ReadId, Value};

use crate::protocol::Searchable;

/// A property that must hold in every schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// No term has two leaders.
    ElectionSafety,
    /// No two members ever apply different values at one position.
    Agreement,
    /// If all members lose power, any quorum that elects a leader still has every committed value.
    Durability,
    /// A read sees every write that some member had applied before the read began.
    LinearizableReads,
    /// None of the protocol's own assertions fails.
    NoPanic,
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Property::ElectionSafety => "election safety",
            Property::Agreement => "agreement",
            Property::Durability => "durability",
            Property::LinearizableReads => "linearizable reads",
            Property::NoPanic => "no panic",
        })
    }
}

/// A property that does not hold.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The property.
    pub property: Property,
    /// What happened, as a sentence.
    pub detail: String,
}

/// What the oracle remembers of a schedule.
#[derive(Clone)]
pub(crate) struct Oracle<P: Searchable> {
    /// The leader of each term that had one, by ascending term.
    leaders: Rc<Vec<(P::Term, NodeId)>>,
    /// The value that was first applied at each position, starting at position 1.
    committed: Rc<Vec<Value>>,
    /// The reads that have been neither served nor refused.
    reads: Vec<PendingRead>,
    /// The first violation. A schedule ends there.
    pub(crate) violation: Option<Violation>,
}

#[derive(Clone, Hash)]
struct PendingRead {
    member: NodeId,
    id: ReadId,
    /// The position of the last write that was committed when the read began.
    must_see: Index,
    /// The read index, once the protocol has given one. The member serves the read when it has
    /// applied that far.
    read_index: Option<Index>,
}

impl<P: Searchable> Oracle<P> {
    pub(crate) fn new() -> Oracle<P> {
        Oracle {
            leaders: Rc::default(),
            committed: Rc::default(),
            reads: Vec::new(),
            violation: None,
        }
    }

    pub(crate) fn report(&mut self, property: Property, detail: String) {
        self.violation.get_or_insert(Violation { property, detail });
    }

    /// The committed values, starting at position 1.
    pub(crate) fn committed(&self) -> &[Value] {
        &self.committed
    }

    /// Checks that nobody else was the leader of `term`.
    pub(crate) fn on_leader(&mut self, member: NodeId, term: P::Term) {
        match self.leaders.binary_search_by_key(&term, |(known, _)| *known) {
            Err(place) => Rc::make_mut(&mut self.leaders).insert(place, (term, member)),
            Ok(place) => {
                let (_, first) = self.leaders[place];
                if first != member {
                    let detail = format!("Both {first:?} and {member:?} have led term {term:?}.");
                    self.report(Property::ElectionSafety, detail);
                }
            }
        }
    }

    /// Checks that nobody has applied another value at the position of this delivery. Returns that
    /// position.
    pub(crate) fn on_delivery(
        &mut self,
        member: NodeId,
        applied: Index,
        delivery: Delivery,
    ) -> Index {
        let (at, value) = match delivery {
            Delivery::Batch { at, batch } => (at, Value::Batch(batch)),
            Delivery::Members { at, members } => (at, Value::Members(Arc::new(members))),
            other => unreachable!("no member of a search takes a snapshot: {other:?}"),
        };
        assert_eq!(
            at,
            applied.next(),
            "a protocol delivers in order and without gaps, as a server asserts too"
        );
        match self.committed.get(applied.0 as usize) {
            None => Rc::make_mut(&mut self.committed).push(value),
            Some(committed) if *committed == value => {}
            Some(committed) => {
                let new = in_words(&value);
                let old = in_words(committed);
                let detail = format!(
                    "{member:?} applies {new} at position {at}, where {old} was committed."
                );
                self.report(Property::Agreement, detail);
            }
        }
        at
    }

    /// Notes what a read that begins now must see.
    pub(crate) fn on_read(&mut self, member: NodeId, id: ReadId) {
        let is_write = |value: &Value| matches!(value, Value::Batch(batch) if !batch.is_empty());
        let must_see = match self.committed.iter().rposition(is_write) {
            Some(place) => Index(place as u64 + 1),
            None => Index::ZERO,
        };
        self.reads.push(PendingRead { member, id, must_see, read_index: None });
    }

    pub(crate) fn on_answer(&mut self, member: NodeId, answer: &Answer) {
        match *answer {
            Answer::Read { read: id, at } => {
                for read in &mut self.reads {
                    if read.member == member && read.id == id {
                        read.read_index = Some(at);
                    }
                }
            }
            Answer::ReadRefused { read: id, .. } => {
                self.reads.retain(|read| read.member != member || read.id != id);
            }
            _ => {}
        }
    }

    /// Checks the reads that `member` serves, now that it has applied everything up to `applied`.
    pub(crate) fn serve_reads(&mut self, member: NodeId, applied: Index) {
        let is_served = |read: &mut PendingRead| {
            read.member == member && read.read_index.is_some_and(|read_index| read_index <= applied)
        };
        let must_see = self.reads.extract_if(.., is_served).map(|read| read.must_see).max();
        if let Some(must_see) = must_see
            && applied < must_see
        {
            let detail = format!(
                "{member:?} serves a read at position {applied}, but the write at position {must_see} was \
                 committed before the read began."
            );
            self.report(Property::LinearizableReads, detail);
        }
    }

    /// A crash ends the reads of that member's clients.
    pub(crate) fn on_crash(&mut self, member: NodeId) {
        self.reads.retain(|read| read.member != member);
    }

    pub(crate) fn hash_state(&self, hasher: &mut impl Hasher) {
        self.leaders.hash(hasher);
        self.committed.hash(hasher);
        self.reads.hash(hasher);
    }
}

fn in_words(value: &Value) -> String {
    match value {
        Value::Batch(batch) => match batch.first() {
            Some(command) => format!("the write {}", String::from_utf8_lossy(&command.payload)),
            None => "an empty entry".to_owned(),
        },
        Value::Members(members) => format!("a change to the voters {:?}", members.voters),
    }
}
