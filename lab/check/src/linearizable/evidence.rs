//! Turns a contradiction that a fast algorithm found into [`Evidence`] for the reader.
//!
//! The algorithms name only the operations at which they failed. This file adds the operations that
//! the reader needs to follow the contradiction, a sentence, and if possible a cycle of orders. It
//! never changes a verdict. In all functions, `part` has the positions of the key's operations.
//!
//! For common violations, such as a stale read, `sentence::describe` has a pattern with complete
//! evidence, which is preferred.

use super::any_model::{key_of, search_part};
use super::blocks::Conflict;
use crate::budget::Budget;
use crate::containers::Impossible;
use crate::describe::sentence;
use crate::history::{Call, Datum, History, ModelKind, Reply, Value};
use crate::verdict::{Edge, Evidence, Why};

/// Evidence with up to this many operations is searched, to see whether it shows the violation by
/// itself. The search is exponential, and longer evidence is of little use to a reader.
const SHOWN_ALONE_MAX: usize = 24;

/// The budget of that search. The verdict is known already, so it is not worth a long wait.
const SHOWN_ALONE_STEPS: u64 = 100_000;

/// The evidence for operations that contradict one another. `found` has those operations, and the
/// algorithm's sentence about them, which is empty if the algorithm gave none.
pub(super) fn of_contradiction(history: &History, part: &[u32], found: Impossible) -> Evidence {
    let Impossible { mut operations, mut reason } = found;
    operations.sort_unstable();
    operations.dedup();
    if let Some(described) = sentence::describe(history, &operations, part) {
        return described;
    }
    if history.model == ModelKind::Register {
        add_writers_transitively(history, part, &mut operations);
    }
    let has_writers =
        history.model != ModelKind::KeyValue || complete_texts(history, part, &mut operations);
    // An algorithm knows which operations take part in a contradiction, but not which of them is
    // wrong, so its sentence may blame a correct read. For registers and sets only a known pattern
    // may name the wrong operation. None fits here, so the sentence merely lists the operations.
    let only_patterns_may_blame = matches!(history.model, ModelKind::Register | ModelKind::Set);
    if reason.is_empty() || only_patterns_may_blame {
        reason = sentence::no_order(history, &operations);
    }
    let sufficient = has_writers && is_violation_alone(history, &operations);
    Evidence { operations, reason, key: key_of(history, part), sufficient, cycle: Vec::new() }
}

/// Adds the writes that explain the values which `operations` saw. Without its write, any read
/// would look impossible. This works only for registers, where a read returns exactly the value
/// that one write wrote.
///
/// An added write may be a compare-and-set, which has seen a value itself. So this repeats until it
/// finds nothing new, or until the evidence is too long for `is_violation_alone` to search.
fn add_writers_transitively(history: &History, part: &[u32], operations: &mut Vec<u32>) {
    while operations.len() <= SHOWN_ALONE_MAX {
        let before = operations.len();
        add_writers(history, part, operations);
        if operations.len() == before {
            break;
        }
    }
}

/// Adds the writes of all values that `operations` read or compared with.
fn add_writers(history: &History, part: &[u32], operations: &mut Vec<u32>) {
    let mut seen: Vec<Value> = Vec::new();
    for &i in operations.iter() {
        let operation = &history.operations[i as usize];
        match operation.call {
            Call::Cas { expected, .. } => seen.push(expected),
            _ => seen.extend(operation.value_read()),
        }
    }
    for &i in part {
        let written = history.operations[i as usize].value_written();
        if written.is_some_and(|value| seen.contains(&value)) {
            operations.push(i);
        }
    }
    operations.sort_unstable();
    operations.dedup();
}

/// Adds what the evidence about puts and appends needs to stand alone: the writes of the cited texts,
/// and if those do not suffice, the gets that show the order of the cited writes. Returns `false` if
/// the writes are too many to cite.
fn complete_texts(history: &History, part: &[u32], operations: &mut Vec<u32>) -> bool {
    if !add_fragment_writers(history, part, operations) {
        return false;
    }
    if is_violation_alone(history, operations) {
        return true;
    }
    let at = |i: u32| &history.operations[i as usize];
    let shortest_get = |&write: &u32| {
        let (Call::Write(value) | Call::Append(value)) = at(write).call else { return None };
        let fragment = history.value(value).to_string();
        let texts = part.iter().filter_map(|&i| Some((history.value(at(i).value_read()?), i)));
        let gets = texts.filter_map(|(text, i)| match text {
            Datum::Text(text) if text.contains(&fragment) => Some((text.len(), i)),
            _ => None,
        });
        gets.min().map(|(_, get)| get)
    };
    let mut with_gets: Vec<u32> = operations.iter().filter_map(shortest_get).collect();
    with_gets.extend(operations.iter());
    if add_fragment_writers(history, part, &mut with_gets)
        && is_violation_alone(history, &with_gets)
    {
        *operations = with_gets;
    }
    true
}

/// Adds the puts and appends whose texts the gets among `operations` show. Without them, any get
/// would look impossible. Returns `false`, and adds nothing, if they are too many to cite.
fn add_fragment_writers(history: &History, part: &[u32], operations: &mut Vec<u32>) -> bool {
    let at = |i: u32| &history.operations[i as usize];
    let text = |value: Value| history.value(value).to_string();
    let gets: Vec<String> =
        operations.iter().filter_map(|&i| at(i).value_read()).map(text).collect();
    let is_shown = |&i: &u32| match at(i).call {
        Call::Write(value) | Call::Append(value) => {
            let fragment = text(value);
            gets.iter().any(|get| get.contains(&fragment))
        }
        _ => false,
    };
    let mut cited: Vec<u32> = part.iter().copied().filter(is_shown).collect();
    cited.extend(operations.iter());
    cited.sort_unstable();
    cited.dedup();
    let is_short = cited.len() <= SHOWN_ALONE_MAX;
    if is_short {
        *operations = cited;
    }
    is_short
}

/// Whether these operations are known not to be linearizable when they are cut out of the history.
fn is_violation_alone(history: &History, operations: &[u32]) -> bool {
    // The evidence about a set need not have the adds of all members that a read shows. Without
    // those adds even a correct read is impossible, so a failed search would prove nothing.
    if history.model == ModelKind::Set || operations.len() > SHOWN_ALONE_MAX {
        return false;
    }
    let budget = Budget { steps_max: SHOWN_ALONE_STEPS, ..Budget::default() };
    search_part(history, operations, &budget).decided() == Some(false)
}

/// The evidence for a conflict that [`blocks::order`](super::blocks::order) found.
pub(super) fn of_conflict(history: &History, part: &[u32], conflict: &Conflict) -> Evidence {
    let (contradiction, cycle) = match *conflict {
        // Two adds to a set have no order of their own. Cite the read that gives them one.
        Conflict::Within { earlier, later }
            if let Some(read) = read_between_adds(history, part, earlier, later) =>
        {
            (Impossible::among(vec![earlier, later, read]), Vec::new())
        }
        // The replies put `earlier` before `later` in their block, and real time says the opposite.
        Conflict::Within { earlier, later } => {
            against_real_time(history, earlier, later, Why::WriteOrder)
        }
        // `None` marks the block of the initial value, which precedes all other blocks. But its
        // operation `stale` was invoked after `first`, of another block, had completed. So the
        // initial value had been overwritten by then.
        Conflict::Between { one: (None, stale), other: (first, _) } => {
            against_real_time(history, stale, first, Why::Overwrites)
        }
        Conflict::Between { one: (Some(first), last), other: (other_first, other_last) } => {
            // Real time puts each block before the other. `first` is the first operation of a block
            // to complete, and `last` the last to be invoked.
            //
            // `first` completed before `other_last` was invoked. Nothing can come between the
            // operations of a block, so the whole block precedes the other one. The cycle shows
            // this result, because no order holds from a block's last operation back to its first.
            let cycle = vec![
                Edge { before: other_first, after: last, why: Why::RealTime },
                Edge { before: last, after: other_first, why: Why::WriteOrder },
            ];
            (Impossible::among(vec![first, last, other_first, other_last]), cycle)
        }
    };
    let mut evidence = of_contradiction(history, part, contradiction);
    // If a known pattern matched, keep the pattern's own cycle. The pattern may also cite other
    // operations than the conflict, and the cycle must not name an operation that is not cited.
    let cited = &evidence.operations;
    let is_cited = |edge: &Edge| cited.contains(&edge.before) && cited.contains(&edge.after);
    if evidence.cycle.is_empty() && cycle.iter().all(is_cited) {
        evidence.cycle = cycle;
    }
    evidence
}

/// The contradiction and its cycle, if `earlier` must precede `later` for the reason `why`, but was
/// invoked after `later` had completed.
fn against_real_time(
    history: &History,
    earlier: u32,
    later: u32,
    why: Why,
) -> (Impossible, Vec<Edge>) {
    let reason = sentence::of_order(history, earlier, later);
    let cycle = vec![
        Edge { before: earlier, after: later, why },
        Edge { before: later, after: earlier, why: Why::RealTime },
    ];
    (Impossible::new(vec![earlier, later], reason), cycle)
}

/// If both operations add to a set: a read that shows the element of `earlier`, but not the element
/// of `later`.
fn read_between_adds(history: &History, part: &[u32], earlier: u32, later: u32) -> Option<u32> {
    let Call::Add(shown) = &history.operations[earlier as usize].call else { return None };
    let Call::Add(missing) = &history.operations[later as usize].call else { return None };
    part.iter().copied().find(|&i| match history.operations[i as usize].reply() {
        Some(Reply::Values(members)) => members.contains(shown) && !members.contains(missing),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::check::{self, Wanted};
    use crate::formats::Reader;
    use crate::verdict::{Edge, Property, Verdict, Why};

    /// The chain 1, 2, 4 begins before the chain 3, 5, so it must also end before it.
    #[test]
    fn a_cycle_of_two_chains_keeps_the_order_within_each() {
        let calls = ["write 1", "cas [1 2]", "write 3", "cas [3 5]", "cas [2 4]", "read 4"];
        let mut text = String::new();
        for (process, call) in calls.iter().enumerate() {
            let (f, value) = call.split_once(' ').unwrap();
            for kind in ["invoke", "ok"] {
                text += &format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n");
            }
        }
        let history = Reader::default().read_all(text.as_bytes(), "edn").unwrap().remove(0);
        let report = check::check(&history, Wanted::All, &Budget::default());
        let finding =
            report.findings.iter().find(|finding| finding.property == Property::Linearizable);
        let Verdict::Violated(evidence) = &finding.unwrap().verdict else { panic!("it holds") };
        let expected = [
            Edge { before: 2, after: 5, why: Why::RealTime },
            Edge { before: 5, after: 2, why: Why::WriteOrder },
        ];
        assert_eq!(evidence.cycle, expected);
    }
}
