//! Reduces a history to the smallest part that is still not linearizable.
//!
//! [`shrink`](super::shrink) needs reads with a known source. Linearizability can also be decided
//! without (if a value was written twice), by a search, which by itself only reports how far it
//! got. A violating part proves that the whole history violates, too, if it keeps the writes that
//! its reads need: a read can always be removed; a write can be removed if no remaining operation
//! can have read it, because a linearization of the whole, without it, is one of the rest; and a
//! failed comparison depends on all writes of its key. A read cannot have seen a write that was
//! certainly overwritten before the read was called. For other models see `units`.

use hashbrown::{HashMap, HashSet};

use crate::budget::Budget;
use crate::history::{Call, History, ModelKind, NEVER, Operation, Outcome, Reply, Time, Value};
use crate::linearizable;
use crate::sort;
use crate::verdict::{Evidence, Level, Verdict};

use super::sentence;
use super::units::{Units, thin};

/// Search steps for each trial; a piece that needs more is not tried further.
const STEPS_MAX: u64 = 200_000;

/// Up to so many operations each is held against all others.
const PAIRS_MAX: usize = 2000;

/// Histories with more operations are not cut down: a trial is a whole check.
pub const OPERATIONS_MAX: usize = 20_000;

/// How many operations all the trial checks together may look at.
const WORK_MAX: usize = 4_000_000;

/// The evidence against linearizability cut down to a piece that shows it by itself; `None` where
/// it already is, or cannot be.
///
/// This costs some hundred checks of ever shorter histories, so it is done only for explanations.
pub fn narrowed(history: &History, level: Level, evidence: &Evidence) -> Option<Evidence> {
    if level != Level::Linearizable || evidence.sufficient {
        return None;
    }
    // Registers are judged key by key, and so is the piece.
    let part: Vec<u32> = match evidence.key {
        Some(key) => (0..history.operations.len() as u32)
            .filter(|&i| history.operations[i as usize].key == key)
            .collect(),
        None => (0..history.operations.len() as u32).collect(),
    };
    // Mostly it is a read of something that had been replaced, which needs no trial.
    if history.model == ModelKind::Register
        && part.len() <= PAIRS_MAX
        && let Some(described) = sentence::describe(history, &part, &part)
    {
        return Some(described);
    }
    let budget = Budget { steps_max: STEPS_MAX, ..Budget::default() };
    let mut violates =
        |history: &History| linearizable::check(history, &budget).0.decided() == Some(false);
    // The search stopped at some operation: what was called after it had completed is most likely
    // not needed.
    let completions =
        evidence.operations.iter().filter_map(|&i| history.operations.get(i as usize));
    let end = completions
        .filter(|operation| operation.is_ok())
        .map(|operation| operation.completed)
        .max();
    let whole = history.restricted(&part);
    let piece = smallest(&whole, end.unwrap_or(Time::MAX), &mut violates)
        .or_else(|| smallest_of_units(&whole, &mut violates))?;
    let operations: Vec<u32> = piece.iter().map(|&i| part[i as usize]).collect();
    if let Some(described) = sentence::describe(history, &operations, &part) {
        return Some(described);
    }
    // What is left may be simple enough for an algorithm that can say more. But what that says of
    // the writes of a register's piece need not be true of all its writes.
    let alone = history.restricted(&operations);
    let (operations, reason) = match linearizable::check(&alone, &budget).0 {
        Verdict::Violated(found) if found.sufficient && history.model != ModelKind::Register => {
            (found.operations.iter().map(|&i| operations[i as usize]).collect(), found.reason)
        }
        _ => {
            let accused = operations[first_impossible(&alone, &mut violates)? as usize];
            (operations, sentence::first_impossible(history, accused))
        }
    };
    Some(Evidence { operations, cycle: Vec::new(), reason, sufficient: true, ..evidence.clone() })
}

/// The operation whose reply is the first that makes a violating history impossible.
fn first_impossible(history: &History, violates: &mut dyn FnMut(&History) -> bool) -> Option<u32> {
    let of = |i: u32| &history.operations[i as usize];
    let mut replies: Vec<u32> =
        (0..history.operations.len() as u32).filter(|&i| of(i).is_ok()).collect();
    sort::by_key(&mut replies, |&i| of(i).completed);
    let counts: Vec<usize> = (1..replies.len()).collect();
    let possible = counts.partition_point(|&count| {
        let mut until = history.clone();
        for &i in &replies[count..] {
            let unanswered = &mut until.operations[i as usize];
            (unanswered.outcome, unanswered.completed) = (Outcome::Unknown, NEVER);
        }
        until.operations.retain(|operation| operation.invoked <= of(replies[count - 1]).completed);
        !violates(&until)
    });
    replies.get(possible).copied()
}

/// The same as [`smallest`] for containers, sets, counters and banks.
fn smallest_of_units(
    history: &History,
    violates: &mut dyn FnMut(&History) -> bool,
) -> Option<Vec<u32>> {
    let mut kept: Vec<u32> = (0..history.operations.len() as u32)
        .filter(|&i| history.operations[i as usize].outcome != Outcome::Failed)
        .collect();
    if kept.len() > OPERATIONS_MAX || !violates(&history.restricted(&kept)) {
        return None;
    }
    let mut work = 0;
    let mut trial = |keep: &[u32]| {
        work += keep.len() + 8;
        work <= WORK_MAX && violates(&history.restricted(keep))
    };
    // An element of a set may go once the reads that showed it have.
    while Units::of(history, &kept)?.shrink(&mut kept, &mut trial) {}
    Some(kept)
}

/// The positions of a smallest violating piece, ascending; `None` where the model is another, the
/// history too long, or the whole does not violate. `end` is a moment by which the violation has
/// most likely happened: the search begins with what was called until then, if that violates.
///
/// ```
/// use synod_check::{brute, explain::piece, generate::Script, history::History, verdict::Level};
///
/// let history = Script::new()
///     .write("p", "x", 1).at(0, 1)
///     .write("p", "x", 2).at(2, 3)
///     .read("q", "x", 2).at(4, 5)
///     .read("q", "x", 1).at(6, 7)
///     .history();
/// let mut violates = |part: &History| brute::holds(part, Level::Linearizable) == Some(false);
/// // That q read 2 in between is not needed.
/// assert_eq!(piece::smallest(&history, 8, &mut violates), Some(vec![0, 1, 3]));
/// ```
pub fn smallest(
    history: &History,
    end: Time,
    violates: &mut dyn FnMut(&History) -> bool,
) -> Option<Vec<u32>> {
    let registers = matches!(history.model, ModelKind::Register | ModelKind::KeyValue)
        && history.operations.iter().all(|operation| {
            matches!(operation.call, Call::Read | Call::Write(_) | Call::Cas { .. } | Call::Delete)
        });
    if !registers || history.operations.len() > OPERATIONS_MAX || !violates(history) {
        return None;
    }
    let mut work = 0;
    let mut trial = |keep: &[u32]| {
        work += keep.len() + 8;
        work <= WORK_MAX && violates(&history.restricted(keep))
    };
    let all: Vec<u32> = (0..history.operations.len() as u32).collect();
    let until_end = |i: &&u32| {
        let operation = &history.operations[**i as usize];
        operation.is_ok() && operation.invoked <= end
    };
    let mut keep =
        with_needed_writes(history, &all, all.iter().filter(until_end).copied().collect());
    if !trial(&keep) {
        keep = all;
    }
    loop {
        let before = keep.len();
        keep = thin(keep, |keep, some| {
            let rest: Vec<u32> =
                keep[..some.start].iter().chain(&keep[some.end..]).copied().collect();
            let rest = with_needed_writes(history, keep, rest);
            let is_enough = rest.len() < keep.len() && trial(&rest);
            if is_enough {
                *keep = rest;
            }
            is_enough
        });
        // What was called after the contradiction was complete says nothing about it.
        if let Some(until) = first_end(history, &keep, &mut trial) {
            keep = until;
        }
        if keep.len() == before {
            return Some(keep);
        }
    }
}

/// The operations called before some moment, if they violate: no answer that is kept may have come
/// after it, for it could depend on the rest.
fn first_end(
    history: &History,
    keep: &[u32],
    trial: &mut dyn FnMut(&[u32]) -> bool,
) -> Option<Vec<u32>> {
    let of = |i: u32| &history.operations[i as usize];
    let mut ends: Vec<Time> = keep
        .iter()
        .filter(|&&i| of(i).is_ok() && needs(of(i)).is_some())
        .map(|&i| of(i).completed)
        .collect();
    ends.sort_unstable();
    ends.dedup();
    ends.into_iter().find_map(|end| {
        let before: Vec<u32> = keep.iter().copied().filter(|&i| of(i).invoked <= end).collect();
        let open = before
            .iter()
            .any(|&i| of(i).is_ok() && of(i).completed > end && needs(of(i)).is_some());
        (before.len() < keep.len() && !open && trial(&before)).then_some(before)
    })
}

/// The wanted operations, and those writes among the present ones that they cannot do without.
fn with_needed_writes(history: &History, present: &[u32], wanted: Vec<u32>) -> Vec<u32> {
    let of = |i: u32| &history.operations[i as usize];
    let barriers = Barriers::of(present.iter().map(|&i| of(i)));
    let mut writers: HashMap<(u32, Value), Vec<u32>, foldhash::fast::FixedState> =
        HashMap::default();
    let mut of_key: HashMap<u32, Vec<u32>, foldhash::fast::FixedState> = HashMap::default();
    for &i in present {
        if let Some(written) = of(i).value_written() {
            writers.entry((of(i).key.0, written)).or_default().push(i);
            of_key.entry(of(i).key.0).or_default().push(i);
        }
    }
    let mut keep: HashSet<u32, foldhash::fast::FixedState> = wanted.iter().copied().collect();
    let mut pending = wanted;
    while let Some(i) = pending.pop() {
        let operation = of(i);
        let compared = matches!(operation.outcome, Outcome::Ok(Reply::Flag(false)));
        let needed: Vec<u32> = match needs(operation) {
            _ if compared => of_key.get(&operation.key.0).cloned().unwrap_or_default(),
            None => Vec::new(),
            Some(value) => {
                let barrier = barriers.before(operation);
                let known = writers.get(&(operation.key.0, value)).map_or(&[][..], Vec::as_slice);
                let readable = |&&write: &&u32| {
                    of(write).completed >= barrier && of(write).invoked <= operation.completed
                };
                let readable: Vec<u32> = known.iter().filter(readable).copied().collect();
                // Where all were overwritten the last of them stays, to show that.
                let earlier = |write: &u32| of(*write).invoked <= operation.completed;
                let last =
                    known.iter().copied().filter(earlier).max_by_key(|&write| of(write).completed);
                if readable.is_empty() { last.into_iter().collect() } else { readable }
            }
        };
        pending.extend(needed.into_iter().filter(|&write| keep.insert(write)));
    }
    let mut keep: Vec<u32> = keep.into_iter().collect();
    keep.sort_unstable();
    keep
}

/// The moments before which a write must not have completed to be read.
struct Barriers {
    /// For each key: the completions of writes that surely happened, ascending, with the latest
    /// call among them so far.
    by_key: HashMap<u32, Vec<(Time, Time)>, foldhash::fast::FixedState>,
}

impl Barriers {
    fn of<'a>(operations: impl Iterator<Item = &'a Operation>) -> Barriers {
        let mut by_key: HashMap<u32, Vec<(Time, Time)>, foldhash::fast::FixedState> =
            HashMap::default();
        for write in
            operations.filter(|operation| operation.is_ok() && operation.value_written().is_some())
        {
            by_key.entry(write.key.0).or_default().push((write.completed, write.invoked));
        }
        for writes in by_key.values_mut() {
            writes.sort_unstable();
            let mut latest = Time::MIN;
            for (_, invoked) in writes {
                latest = latest.max(*invoked);
                *invoked = latest;
            }
        }
        Barriers { by_key }
    }

    /// The latest call of a write that had completed before this operation was called: what
    /// completed before that was overwritten.
    fn before(&self, operation: &Operation) -> Time {
        let Some(writes) = self.by_key.get(&operation.key.0) else { return Time::MIN };
        let count = writes.partition_point(|&(completed, _)| completed < operation.invoked);
        count.checked_sub(1).map_or(Time::MIN, |i| writes[i].1)
    }
}

/// The value that an operation saw, or would have to see.
fn needs(operation: &Operation) -> Option<Value> {
    match &operation.call {
        Call::Read => operation.value_read(),
        Call::Cas { expected, .. } if operation.value_written().is_some() => Some(*expected),
        _ => None,
    }
}
