//! Judges the operations of one key by the cheapest algorithm that applies, and turns a
//! contradiction into evidence.

use std::fmt;

use super::any_model::{key_of, search_part};
use super::blocks::{Conflict, Placement};
use super::dependencies::Ordered;
use super::{append, blocks, dependencies, elements, growing, revisions, sets, unique, versions};
use crate::budget::Budget;
use crate::containers::{self, Checked};
use crate::explain::sentence;
use crate::history::{Call, History, ModelKind, Reply, Value};
use crate::verdict::{Edge, Evidence, Verdict, Why, Witness};

/// An algorithm, and why it was not a cheaper one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Algorithm {
    /// Its name.
    pub name: &'static str,
    /// Why the cheaper one did not fit.
    pub because: Option<&'static str>,
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.because {
            Some(because) => write!(f, "{} ({because})", self.name),
            None => f.write_str(self.name),
        }
    }
}

/// The verdict on the operations `part` of one key, or on all operations for models that span keys.
pub fn check_part(history: &History, part: &[u32], budget: &Budget<'_>) -> (Verdict, Algorithm) {
    let named = |name| Algorithm { name, because: None };
    // The model's shortcut either decides, or groups the operations into blocks that remain to be
    // ordered, or declines. Only in the last case is the exponential search needed.
    let (placement, algorithm) = match history.model {
        ModelKind::Register => (unique::place(history, part), "unique-values"),
        ModelKind::Versioned => (versions::place(history, part), "version-order"),
        ModelKind::KeyValue => (append::place(history, part), "append-order"),
        ModelKind::Set => match growing::place(history, part) {
            Placement::Declined(_) => {
                if let Some(verdict) = elements::judge(history, part, budget) {
                    return (verdict, named("element-by-element"));
                }
                match sets::judge(history, part) {
                    Checked::Order(order) => {
                        return (Verdict::Holds(Witness { order }), named("distinct-elements"));
                    }
                    Checked::Impossible(impossible) => {
                        (Placement::Impossible(impossible), "distinct-elements")
                    }
                    Checked::Declined(why) => (Placement::Declined(why), "none"),
                }
            }
            placement => (placement, "growing-set"),
        },
        ModelKind::Etcd => {
            if let Some(verdict) =
                revisions::check(history, part, revisions::Binds::RealTime, budget)
            {
                return (verdict, named("revision-order"));
            }
            (Placement::Declined("replies carry no revisions"), "revision-order")
        }
        ModelKind::ListAppend | ModelKind::TxnRegister => {
            match dependencies::order(history, part) {
                Ordered::Order(order) => {
                    return (Verdict::Holds(Witness { order }), named("dependencies"));
                }
                Ordered::Cycle(evidence) => {
                    return (Verdict::Violated(evidence), named("dependencies"));
                }
                Ordered::Other(placement) => (placement, "dependencies"),
            }
        }
        ModelKind::Queue | ModelKind::Bag | ModelKind::Stack | ModelKind::PriorityQueue => {
            let placement = match containers::judge(history, part) {
                Checked::Order(order) => {
                    return (Verdict::Holds(Witness { order }), named("distinct-elements"));
                }
                Checked::Impossible(impossible) => Placement::Impossible(impossible),
                Checked::Declined(why) => Placement::Declined(why),
            };
            (placement, "distinct-elements")
        }
        _ => (Placement::Declined("no shortcut for this model"), "none"),
    };
    match placement {
        Placement::Blocks { members, blocks } => {
            let verdict = match blocks::order(&history.operations, members, blocks) {
                Ok(order) => Verdict::Holds(Witness { order }),
                Err(conflict) => Verdict::Violated(explain(history, part, &conflict)),
            };
            (verdict, named(algorithm))
        }
        Placement::Impossible(impossible) => (
            Verdict::Violated(evidence_of(history, part, impossible.operations, impossible.reason)),
            named(algorithm),
        ),
        Placement::Declined(why) => {
            let algorithm = Algorithm { name: "wing-gong-lowe", because: Some(why) };
            let mut verdict = search_part(history, part, budget);
            if let Verdict::Violated(evidence) = &mut verdict
                && let Some(described) = sentence::describe(history, &evidence.operations, part)
            {
                *evidence = described;
            }
            (verdict, algorithm)
        }
    }
}

/// With so many operations it is tried whether they show the contradiction by themselves.
const SHOWN_ALONE_MAX: usize = 24;

/// Adds the writers of what the operations of a register saw. Returns whether that added any.
fn add_writers(history: &History, part: &[u32], operations: &mut Vec<u32>) -> bool {
    let of = |i: u32| &history.operations[i as usize];
    let seen = operations.iter().filter_map(|&i| match &of(i).call {
        Call::Cas { expected, .. } => Some(*expected),
        _ => of(i).value_read(),
    });
    let seen: Vec<Value> = seen.collect();
    let before = operations.len();
    operations.extend(
        part.iter().filter(|&&i| of(i).value_written().is_some_and(|value| seen.contains(&value))),
    );
    operations.sort_unstable();
    operations.dedup();
    operations.len() > before
}

/// Converts contradicting operations to evidence. For registers and sets the sentence is made here.
fn evidence_of(
    history: &History,
    part: &[u32],
    mut operations: Vec<u32>,
    mut reason: String,
) -> Evidence {
    operations.sort_unstable();
    operations.dedup();
    if let Some(described) = sentence::describe(history, &operations, part) {
        return described;
    }
    if history.model == ModelKind::Register {
        // A writer may be a compare-and-set, which has seen a value itself.
        while operations.len() <= SHOWN_ALONE_MAX {
            let has_grown = add_writers(history, part, &mut operations);
            if !has_grown {
                break;
            }
        }
    }
    if reason.is_empty() || matches!(history.model, ModelKind::Register | ModelKind::Set) {
        reason = sentence::no_order(history, &operations);
    }
    // A read of a set is impossible without the additions of all its members, which would prove
    // nothing.
    let sufficient = history.model != ModelKind::Set && operations.len() <= SHOWN_ALONE_MAX && {
        let budget = Budget { steps_max: 100_000, ..Budget::default() };
        search_part(history, &operations, &budget).decided() == Some(false)
    };
    Evidence { operations, reason, key: key_of(history, part), sufficient, cycle: Vec::new() }
}

/// A read of a set that shows the element of one add and not that of the other.
fn shows_one(history: &History, part: &[u32], shown: u32, missing: u32) -> Option<u32> {
    let of = |i: u32| &history.operations[i as usize];
    let (Call::Add(shown), Call::Add(missing)) = (&of(shown).call, &of(missing).call) else {
        return None;
    };
    part.iter().copied().find(|&i| match of(i).reply() {
        Some(Reply::Values(members)) => members.contains(shown) && !members.contains(missing),
        _ => false,
    })
}

/// A conflict of blocks as evidence.
fn explain(history: &History, part: &[u32], conflict: &Conflict) -> Evidence {
    let edge = |before: u32, after: u32, why: Why| Edge { before, after, why };
    let (operations, cycle, reason) = match *conflict {
        // A read with only one of two added elements shows how they are related.
        Conflict::Within { earlier, later }
            if let Some(read) = shows_one(history, part, earlier, later) =>
        {
            (vec![earlier, later, read], Vec::new(), String::new())
        }
        Conflict::Within { earlier, later } => (
            vec![earlier, later],
            vec![edge(earlier, later, Why::WriteOrder), edge(later, earlier, Why::RealTime)],
            sentence::of_order(history, earlier, later),
        ),
        Conflict::Between { one: (None, stale), other: (first, _) } => (
            vec![stale, first],
            vec![edge(stale, first, Why::Overwrites), edge(first, stale, Why::RealTime)],
            sentence::of_order(history, stale, first),
        ),
        Conflict::Between { one: (Some(first), last), other: (other_first, other_last) } => {
            let mut cycle = vec![
                edge(first, other_last, Why::RealTime),
                edge(other_last, other_first, Why::WriteOrder),
                edge(other_first, last, Why::RealTime),
                edge(last, first, Why::WriteOrder),
            ];
            cycle.retain(|edge| edge.before != edge.after);
            (vec![first, last, other_first, other_last], cycle, String::new())
        }
    };
    let evidence = evidence_of(history, part, operations, reason);
    let cited =
        |edge: &Edge| [edge.before, edge.after].iter().all(|i| evidence.operations.contains(i));
    if evidence.cycle.is_empty() && cycle.iter().all(cited) {
        Evidence { cycle, ..evidence }
    } else {
        evidence
    }
}
