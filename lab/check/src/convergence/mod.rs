//! Eventual consistency of sets and counters: whether the final reads show all acknowledged
//! updates.
//!
//! A test of such a store stops its updates, waits, and then reads on every node. Those final reads
//! must reflect every update that succeeded, and may reflect those of unknown outcome. For example,
//! a counter gets +1 and +2, and a +4 times out: a final read may return 3 or 7.
//!
//! This is the verdict of the broadcast, g-set, g-counter and pn-counter workloads of Maelstrom,
//! Jepsen's workbench for distributed systems. Each key is judged alone. `object` defines which
//! reads are final, and `sets` and `counters` have the rules and their costs.

mod counters;
mod object;
mod sets;

use self::object::Object;
use crate::describe::words::quoted;
use crate::history::{Clock, History, Key, ModelKind, Time};
use crate::verdict::{Evidence, Exhausted, Limit, Property, Report, Verdict};

/// The name under which a report lists this check.
pub(crate) const ALGORITHM: &str = "final reads";

const NO_FINAL_READ: &str =
    "no read succeeded after the last update; end the test with a read on each node";

/// Checks a history of sets or counters. `marked` has the invocation times of the reads that are
/// marked as final.
pub(crate) fn check(history: &History, marked: &[Time]) -> Verdict {
    // A duplicate is wrong in any read, so it is reported even without a shared clock or a final
    // read. The reads of a counter have no members, and pass.
    if let Some(evidence) = sets::duplicate_member(history) {
        return Verdict::Violated(evidence);
    }
    judge_each_key(history, NO_FINAL_READ, |object| {
        let final_reads = object.final_reads(marked);
        match history.model {
            ModelKind::Counter => counters::check(object, &final_reads),
            _ => sets::check(object, &final_reads),
        }
    })
}

/// An unknown verdict, if some set or counter has no final read; otherwise `None`.
///
/// The caller infers convergence from linearizability, and uses this to withdraw that verdict. A
/// store that loses every update after the last read has a linearizable history too, so only a
/// final read shows convergence.
pub(crate) fn without_final_read(history: &History, marked: &[Time]) -> Option<Verdict> {
    // Without a shared clock, linearizability is unknown, so there is nothing to withdraw.
    let applies = matches!(history.model, ModelKind::Set | ModelKind::Counter)
        && history.clock == Clock::Shared;
    if !applies {
        return None;
    }
    // The values of the reads need no check, so any final read counts as "holds" here.
    let verdict = judge_each_key(history, NO_FINAL_READ, |object| {
        if object.final_reads(marked).is_empty() { None } else { Some(Verdict::holds()) }
    });
    match verdict {
        Verdict::Unknown(_) => Some(verdict),
        Verdict::Holds(_) | Verdict::Violated(_) => None,
    }
}

/// Checks that a set has lost no adds, like Jepsen's `set-full`. The read that was invoked last
/// must have every element whose add was acknowledged, or that some read had returned, before that
/// read began. Elements that were removed are exempt. Unlike [`check`], this also applies if adds
/// continue to the end of the test. As in Jepsen, a read that contains an element twice is a
/// violation too.
///
/// `report` has the verdicts on the consistency levels, which may save most of the work.
pub(crate) fn no_lost_adds(history: &History, report: &Report) -> Verdict {
    const NO_READ: &str = "no read succeeded after an add";
    // A linearizable set loses nothing. But an empty last read would not show that the set keeps
    // anything, so that still makes the verdict unknown.
    if report.implied(Property::Linearizable) == Some(true) {
        return judge_each_key(history, NO_READ, sets::check_last_read_is_not_empty);
    }
    if let Some(evidence) = sets::duplicate_member(history) {
        return Verdict::Violated(evidence);
    }
    judge_each_key(history, NO_READ, sets::check_last_read)
}

/// The worst verdict of all keys: the first violation, or else the last unknown verdict. An unknown
/// key does not end the loop, because a later key may still have a violation.
///
/// `judge` returns `None` for a key whose reads show nothing. Such a key must not pass, so it is
/// unknown, with `why_unknown` as the reason.
fn judge_each_key(
    history: &History,
    why_unknown: &str,
    judge: impl Fn(&Object<'_>) -> Option<Verdict>,
) -> Verdict {
    // Every check here asks whether a read came after the updates of other processes.
    if history.clock == Clock::PerProcess {
        let progress = "without real time it is not known which reads are final".into();
        return Verdict::Unknown(Exhausted { limit: Limit::NoSharedClock, progress });
    }
    let mut worst = Verdict::holds();
    for (key, positions) in (0..).map(Key).zip(history.by_key()) {
        // A key that has a name but no operations has nothing to converge, and must not make the
        // verdict unknown for lack of a read.
        if positions.is_empty() {
            continue;
        }
        match judge(&Object { history, key, positions }) {
            Some(Verdict::Violated(evidence)) => {
                return Verdict::Violated(Evidence { key: Some(key), ..evidence });
            }
            Some(Verdict::Holds(_)) => {}
            Some(unknown @ Verdict::Unknown(_)) => worst = unknown,
            None => {
                let progress = if history.is_single_object() {
                    why_unknown.into()
                } else {
                    format!("key {}: {why_unknown}", quoted(history.key(key)))
                };
                worst = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
            }
        }
    }
    worst
}
