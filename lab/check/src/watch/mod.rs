//! Checks the watches and leases in a recorded history of etcd.
//!
//! The first six of the nine watch guarantees are from etcd's "API guarantees", and the other three
//! from its robustness suite. [`Property`] defines each.
//!
//! - `record` collects every change that any stream or reply reported.
//! - `streams` checks each stream by itself, and against that record. This can refute a guarantee
//!   even if the history is incomplete, or its replies are wrong too.
//! - `log` confirms a guarantee, by comparing the streams with the log of the replayed store.
//! - `leases` checks that no lease ends early, and that none is renewed after it was revoked.
//!   `absences` finds the replies that show the end of a lease.
//! - `arrivals` compares the arrival of each event with the requests that began later.

mod absences;
mod arrivals;
mod leases;
mod log;
mod record;
mod streams;

use std::time::Duration;

use self::record::Record;
use crate::budget::Budget;
use crate::doubts::{self, is_grant};
use crate::etcd::{DeleteRange, RangeEnd, Request, TxnOp};
use crate::history::{Call, Datum, History, Outcome, Withholds};
use crate::verdict::{Evidence, Exhausted, Finding, Limit, Property, Verdict};

/// The guarantees' names, in the order of the findings. The function of the same name in `streams`
/// states each guarantee. If leases were recorded, a finding on `lease-timing` follows these.
pub(crate) const GUARANTEES: [&str; 9] = [
    "ordered",
    "unique",
    "atomic",
    "reliable",
    "resumable",
    "bookmarkable",
    "filter",
    "previous",
    "created",
];

/// The verdict on one of [`GUARANTEES`], or on "lease-timing".
struct StreamFinding {
    guarantee: &'static str,
    verdict: Verdict,
}

/// A finding on each of [`GUARANTEES`] if the history has watch streams, and one on the timing of
/// leases if it has a request for a lease.
pub(crate) fn check(history: &History, budget: &Budget<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !history.watches.is_empty() {
        let record = Record::of(history);
        for guarantee in GUARANTEES {
            let verdict = judge_streams(history, &record, guarantee);
            findings.push(StreamFinding { guarantee, verdict });
        }
        // A history of streams alone has no log, which the report says.
        if !history.operations.is_empty() {
            confirm_by_log(history, &record, &mut findings, budget);
        }
        withhold_for_double_changes(history, &mut findings);
    }
    // This does not depend on watches: replies alone can show a renewal after a revocation.
    if history.operations.iter().any(is_grant) {
        findings.push(StreamFinding { guarantee: "lease-timing", verdict: leases::check(history) });
    }
    let kinds = [Withholds::AllVerdicts, Withholds::WatchVerdicts];
    if let Some(unknown) = kinds.into_iter().find_map(|kind| doubts::withheld(history, kind)) {
        findings.iter_mut().for_each(|finding| finding.verdict = unknown.clone());
    }
    let named = |StreamFinding { guarantee, verdict }| Finding {
        property: Property::by_name(guarantee).expect("each guarantee is a property"),
        verdict,
        algorithm: "watches".into(),
        elapsed: Duration::ZERO,
    };
    findings.into_iter().map(named).collect()
}

/// Corrects the verdict that the replies of a history are linearizable, if a request has missed a
/// change that a watch had already received. `findings` gives the findings on the watches.
pub(crate) fn with_arrivals(
    history: &History,
    of_replies: Verdict,
    findings: impl FnOnce() -> Vec<Finding>,
) -> Verdict {
    if of_replies.decided() == Some(false) {
        return of_replies;
    }
    let Some(evidence) = arrivals::missed_event(history) else { return of_replies };
    let reliable = findings().into_iter().find(|finding| finding.property == Property::Reliable);
    match reliable.and_then(|finding| finding.verdict.decided()) {
        Some(true) => Verdict::Violated(evidence),
        // The watch may have invented the event, and is reported for that.
        Some(false) => of_replies,
        None => {
            let progress = format!("{}, but that event could not be confirmed", evidence.reason);
            Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress })
        }
    }
}

/// etcd refuses a transaction that puts a key and deletes it, except if the deleted range has no
/// end. The key then has two events in one revision, which these guarantees cannot judge.
fn withhold_for_double_changes(history: &History, findings: &mut [StreamFinding]) {
    let is_affected = |finding: &&mut StreamFinding| {
        ["unique", "reliable", "previous", "created"].contains(&finding.guarantee)
            && finding.verdict.decided() == Some(false)
    };
    for finding in findings.iter_mut().filter(is_affected) {
        let Some(line) = line_of_double_change(history) else { return };
        let progress = format!("the transaction in line {line} may put a key and delete it");
        finding.verdict = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
    }
}

fn line_of_double_change(history: &History) -> Option<u32> {
    let name = |key| match history.key(key) {
        Datum::Text(text) => &text[..],
        _ => "",
    };
    let changes_twice = |steps: &[TxnOp]| {
        let is_put_from = |first| {
            steps.iter().any(|step| matches!(step, TxnOp::Put(put) if name(put.key) >= name(first)))
        };
        steps.iter().any(|step| {
            matches!(step, TxnOp::Delete(DeleteRange { key, end: RangeEnd::Open }) if is_put_from(*key))
        })
    };
    let operation = history.operations.iter().find(|operation| {
        let Call::Etcd(request) = &operation.call else { return false };
        let Request::Txn(txn) = &**request else { return false };
        operation.outcome != Outcome::Failed
            && (changes_twice(&txn.then) || changes_twice(&txn.otherwise))
    });
    operation.map(|operation| operation.line)
}

/// Judges the guarantees that need the store's log, unless the record has refuted them.
fn confirm_by_log(
    history: &History,
    record: &Record<'_>,
    findings: &mut [StreamFinding],
    budget: &Budget<'_>,
) {
    let is_open = |finding: &&mut StreamFinding| {
        log::GUARANTEES.contains(&finding.guarantee) && finding.verdict.decided() == Some(true)
    };
    let open: Vec<&mut StreamFinding> = findings.iter_mut().filter(is_open).collect();
    let guarantees: Vec<&str> = open.iter().map(|finding| finding.guarantee).collect();
    for (finding, verdict) in open.into_iter().zip(log::check(history, record, &guarantees, budget))
    {
        // The order of the replay is no proof of a guarantee.
        finding.verdict = if verdict.decided() == Some(true) { Verdict::holds() } else { verdict };
    }
}

/// The verdict on one guarantee. It names the first stream that violates it.
fn judge_streams(history: &History, record: &Record<'_>, guarantee: &str) -> Verdict {
    for stream in &history.watches {
        if let Some(violation) = streams::violation(guarantee, stream, record) {
            // Evidence can list only operations, and an event is not one. So the sentence names the
            // stream, by its client and its line in the input.
            let reason =
                format!("stream of client {}, line {}: {violation}", stream.client, stream.line);
            return Verdict::Violated(Evidence { reason, ..Evidence::default() });
        }
    }
    Verdict::holds()
}
