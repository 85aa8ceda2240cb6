//! Reduces a history to a *piece*: a small part that is not linearizable by itself.
//!
//! If a value was written twice, only a search can decide linearizability, and a search reports
//! only how far it got. [`shrink`](crate::causal::shrink) cannot help, because it must know which
//! write each read saw. So this module removes chunks of operations (`reduce`), and keeps a removal
//! if the rest still violates. Of a long history, `write 1`, `write 2` and a later `read 1` may
//! remain. That takes some hundred checks of ever shorter histories, so it is done only when a
//! violation is explained.
//!
//! A piece proves that the whole history violates only if no removal can create a violation. For
//! registers, `needed_writes` says which writes must stay. For other models, `units` groups the
//! operations into units that are safe to remove.

use crate::budget::Budget;
use crate::history::{Call, History, ModelKind, NEVER, Operation, Outcome, Reply, Time};
use crate::verdict::{Evidence, Property, Verdict};
use crate::{linearizable, sort};

use super::needed_writes::{needed_value, with_needed_writes};
use super::units::Units;
use crate::describe::sentence;
use crate::reduce::{WorkLimit, remove_chunks, without};

/// Search steps for each trial; a piece that needs more is not tried further. Such a trial counts
/// as not violating, so the operations that it left out stay in the piece.
const STEPS_MAX: u64 = 200_000;

/// Up to this number of operations, a register's operations are first compared with one another,
/// which takes quadratic time.
const PAIRS_MAX: usize = 2000;

/// Histories with more operations are not cut down: a trial is a whole check.
const OPERATIONS_MAX: usize = 20_000;

/// How many operations all the trial checks together may look at. It trades the time that an
/// explanation takes against the size of its piece.
const WORK_MAX: usize = 4_000_000;

/// Cuts evidence against linearizability down to a piece that shows the violation by itself.
/// Returns `None` for other levels, if the evidence suffices already, or if no piece was found.
///
/// This costs some hundred checks of ever shorter histories, so it is done only for explanations.
/// It stops at the deadline of `budget`.
pub fn narrowed(
    history: &History,
    level: Property,
    evidence: &Evidence,
    budget: &Budget<'_>,
) -> Option<Evidence> {
    if level != Property::Linearizable || evidence.sufficient || budget.has_expired() {
        return None;
    }
    // If the keys were judged separately, only the key that failed matters.
    let part: Vec<u32> = match evidence.key {
        Some(key) => positions_where(history, |operation| operation.key == key),
        None => (0..history.operations.len() as u32).collect(),
    };
    // The usual violation is a stale read, which can be described without any trial. `describe`
    // takes the operations that it may accuse, here all of them, and then the key's operations.
    // This is only a shortcut: the patterns of every model are tried on the piece below.
    if history.model == ModelKind::Register
        && part.len() <= PAIRS_MAX
        && let Some(described) = sentence::describe(history, &part, &part)
    {
        return Some(described);
    }

    let budget = Budget { steps_max: STEPS_MAX, threads: 1, ..*budget };
    let work = WorkLimit::new(WORK_MAX, &budget);
    let mut violates =
        |history: &History| linearizable::check(history, &budget).0.decided() == Some(false);
    let part_history = history.restricted(&part);
    let end = last_completion(history, evidence);
    let piece = smallest_of_registers(&part_history, end, &work, &mut violates)
        .or_else(|| smallest_of_units(&part_history, &work, &mut violates))?;
    let operations = translate(&piece, &part);
    if let Some(described) = sentence::describe(history, &operations, &part) {
        return Some(described);
    }

    // No pattern fits. But the piece may be simple enough for a checker that needs no search, and
    // such a checker gives a reason.
    let alone = history.restricted(&operations);
    // A register's reason would be a claim about the writes in the piece, and the whole history may
    // have further writes that make the claim false.
    let is_reason_reliable = history.model != ModelKind::Register;
    let (operations, reason) = match linearizable::check(&alone, &budget).0 {
        // The result claims to be `sufficient`: its operations show the violation by themselves. So
        // the checker's operations can replace the piece only if they are sufficient too.
        Verdict::Violated(found) if found.sufficient && is_reason_reliable => {
            (translate(&found.operations, &operations), found.reason)
        }
        // Otherwise cite the whole piece, and accuse its first impossible reply.
        _ => {
            let accused = operations[first_impossible(&alone, &mut violates)? as usize];
            // A trial that was cut short counts as possible, and would shift the blame.
            if budget.has_expired() {
                return None;
            }
            (operations, sentence::first_impossible(history, accused))
        }
    };
    Some(Evidence { operations, cycle: Vec::new(), reason, sufficient: true, ..evidence.clone() })
}

fn positions_where(history: &History, is_wanted: impl Fn(&Operation) -> bool) -> Vec<u32> {
    let all = 0..history.operations.len() as u32;
    all.filter(|&i| is_wanted(&history.operations[i as usize])).collect()
}

/// Turns positions in `history.restricted(kept)` into positions in `history`.
fn translate(positions: &[u32], kept: &[u32]) -> Vec<u32> {
    positions.iter().map(|&i| kept[i as usize]).collect()
}

/// When the last of the operations at which the search stopped completed. Operations that were
/// called later are most likely not needed. If none of them was answered, the result is
/// `Time::MAX`, which excludes no operation.
fn last_completion(history: &History, evidence: &Evidence) -> Time {
    // The checkers cite only operations of the history, but a user of the library can pass any
    // evidence. An operation of unknown outcome is left out because it never completes.
    let cited = evidence.operations.iter().filter_map(|&i| history.operations.get(i as usize));
    let answered = cited.filter(|operation| operation.is_ok());
    answered.map(|operation| operation.completed).max().unwrap_or(Time::MAX)
}

/// The position of the first reply that makes a violating history impossible.
fn first_impossible(history: &History, violates: &mut dyn FnMut(&History) -> bool) -> Option<u32> {
    let mut replies = positions_where(history, Operation::is_ok);
    sort::by_key(&mut replies, |&i| history.operations[i as usize].completed);
    // A further reply never repairs a violation, so a binary search finds how many are possible.
    // If the first two are possible and the first three are not, `possible` is 2, the index of the
    // third. `counts` omits the count of all replies, which are known to violate.
    let counts: Vec<usize> = (1..replies.len()).collect();
    let possible =
        counts.partition_point(|&count| !violates(&as_of_reply(history, &replies, count)));
    replies.get(possible).copied()
}

/// The history as it stood when the first `count` of its `replies` had arrived.
fn as_of_reply(history: &History, replies: &[u32], count: usize) -> History {
    let now = history.operations[replies[count - 1] as usize].completed;
    // A call whose reply came later was in flight then, and may have taken effect already. Removing
    // it could make a correct read of its value look wrong, so only its reply is removed.
    let mut earlier = history.clone();
    for &i in &replies[count..] {
        let in_flight = &mut earlier.operations[i as usize];
        in_flight.outcome = Outcome::Unknown;
        in_flight.completed = NEVER;
    }
    earlier.operations.retain(|operation| operation.invoked <= now);
    earlier
}

/// Does the job of [`smallest_of_registers`] for the models that have [`Units`], such as queues and
/// sets.
fn smallest_of_units(
    history: &History,
    work: &WorkLimit<'_>,
    violates: &mut dyn FnMut(&History) -> bool,
) -> Option<Vec<u32>> {
    // A failed operation had no effect, so it is never needed.
    let mut kept = positions_where(history, |operation| operation.outcome != Outcome::Failed);
    // The history is known to violate, but a trial has a small budget, and may not confirm that. A
    // piece is returned only if some check has confirmed it.
    if kept.len() > OPERATIONS_MAX || !violates(&history.restricted(&kept)) {
        return None;
    }
    let mut trial = |ops: &[u32]| work.admit(ops.len()) && violates(&history.restricted(ops));
    // `shrink` returns whether it removed a unit. The units are computed again for each round,
    // because an element can be removed only after the reads that returned it. `Units::of` returns
    // `None` for a model without units, such as a mutex, which therefore gets no piece.
    while Units::of(history, &kept)?.shrink(&mut kept, work, &mut trial) {}
    Some(kept)
}

/// The positions of a smallest violating piece of a history of registers, ascending. Returns `None`
/// if the history has other operations, is too long, or does not violate.
///
/// `end` is a time by which the violation has most likely happened. Shrinking starts from the
/// operations that were called until then, if those violate.
fn smallest_of_registers(
    history: &History,
    end: Time,
    work: &WorkLimit<'_>,
    violates: &mut dyn FnMut(&History) -> bool,
) -> Option<Vec<u32>> {
    if !is_of_registers(history) || history.operations.len() > OPERATIONS_MAX || !violates(history)
    {
        return None;
    }
    let mut trial = |ops: &[u32]| work.admit(ops.len()) && violates(&history.restricted(ops));

    let all: Vec<u32> = (0..history.operations.len() as u32).collect();
    // Start from the answered operations until `end`, and the writes that they need. That leaves
    // out at once the writes of unknown outcome that nobody can have seen. This start is only a
    // guess, so if it does not violate, start from all operations.
    let early = positions_where(history, |operation| operation.is_ok() && operation.invoked <= end);
    let mut kept = with_needed_writes(history, &all, early);
    if !trial(&kept) {
        kept = all;
    }
    // The removal of a read frees the writes that only it needed, so repeat until nothing changes.
    loop {
        let len_before = kept.len();
        remove_chunks(&mut kept, |kept, chunk| {
            if work.is_reached() {
                return false;
            }
            // `with_needed_writes` puts back each write that a remaining read needs, so the rest
            // may be no shorter than before.
            let rest = with_needed_writes(history, kept, without(kept, chunk));
            if rest.len() >= kept.len() || !trial(&rest) {
                return false;
            }
            *kept = rest;
            true
        });
        if !work.is_reached()
            && let Some(prefix) = violating_prefix(history, &kept, &mut trial)
        {
            kept = prefix;
        }
        if kept.len() == len_before {
            return Some(kept);
        }
    }
}

/// Whether every write replaces the whole value, as `needed_writes` assumes. An append does not.
fn is_of_registers(history: &History) -> bool {
    matches!(history.model, ModelKind::Register | ModelKind::KeyValue)
        && history.operations.iter().all(|operation| {
            matches!(operation.call, Call::Read | Call::Write(_) | Call::Cas { .. } | Call::Delete)
        })
}

/// Tries to cut `kept` off at the completion of each read, from the earliest on, and returns the
/// first such prefix that still violates. A successful compare-and-set counts as a read. Operations
/// that were called after the contradiction add nothing to it.
fn violating_prefix(
    history: &History,
    kept: &[u32],
    trial: &mut dyn FnMut(&[u32]) -> bool,
) -> Option<Vec<u32>> {
    let at = |i: u32| &history.operations[i as usize];
    let saw_value = |i: u32| at(i).is_ok() && needed_value(at(i)).is_some();
    let is_failed_comparison = |i: u32| matches!(at(i).outcome, Outcome::Ok(Reply::Flag(false)));
    let saw_state = |i: u32| saw_value(i) || is_failed_comparison(i);
    let mut ends: Vec<Time> =
        kept.iter().filter(|&&i| saw_value(i)).map(|&i| at(i).completed).collect();
    ends.sort_unstable();
    ends.dedup();
    for end in ends {
        let prefix: Vec<u32> = kept.iter().copied().filter(|&i| at(i).invoked <= end).collect();
        // A read that is still in flight at `end` may have seen a write that is cut off. The read
        // would then look wrong, and the prefix would prove nothing. A failed comparison has read
        // the register too, although its reply does not say which value it found.
        let has_open_read = prefix.iter().any(|&i| at(i).completed > end && saw_state(i));
        let removes_something = prefix.len() < kept.len();
        if removes_something && !has_open_read && trial(&prefix) {
            return Some(prefix);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::referees::generate::Script;

    /// The comparison may have failed because of the write of 2, which a cut at time 4 would drop.
    #[test]
    fn a_prefix_does_not_cut_through_a_failed_comparison() {
        let script = Script::new().write("a", "x", 1).at(0, 1);
        let script = script.cas("b", "x", 1, 3).at(2, 10).cas("c", "x", 1, 1).at(3, 4);
        let mut history =
            script.write("d", "x", 2).at(5, 30).read("e", "x", 1).at(11, 12).history();
        history.operations[1].outcome = Outcome::Ok(Reply::Flag(false));
        assert_eq!(violating_prefix(&history, &[0, 1, 2, 3, 4], &mut |_: &[u32]| true), None);
    }
}
