//! Checks the watches and leases in a recorded history of etcd.
//!
//! A *watch* streams the changes of a range of keys to a client, as events with revisions. The
//! *revision* is etcd's counter of changes. A *lease* is a timer, at whose end the keys that are
//! attached to it are deleted.
//!
//! The first six of the nine watch guarantees are from etcd's "API guarantees", and the other three
//! from its robustness suite:
//!
//! - `ordered`: events come in the order of their revisions.
//! - `unique`: no change is delivered twice.
//! - `atomic`: the events of one revision come in one response.
//! - `reliable`: no change between the first and the last event is missing.
//! - `resumable`: a stream that starts at a revision begins with the first change from there on.
//! - `bookmarkable`: a progress notification comes after all changes up to its revision.
//! - `filter`: every event is about a watched key, and none is older than the requested start.
//! - `previous`: an event has the right previous value, if the watch asked for that.
//! - `created`: the event of a put says "created" exactly if the key did not exist.
//!
//! The modules divide the work as follows:
//!
//! - `record` collects every change that any stream or reply reported.
//! - `streams` checks each stream by itself, and against that record. A missing event is only
//!   detected if its change was recorded elsewhere, so "holds" is relative to the record.
//! - `leases` checks that no lease ends early, and that none is renewed after it was revoked.

mod leases;
mod record;
mod streams;

use self::record::Record;
use crate::history::History;
pub use crate::verdict::WatchFinding;
use crate::verdict::{Evidence, Verdict};

/// The guarantees' names, in the order of the findings. The function of the same name in `streams`
/// states each guarantee. If leases were recorded, a finding on `lease-timing` follows these.
pub const GUARANTEES: [&str; 9] = [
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

/// A finding on each of [`GUARANTEES`] if the history has watch streams, and one on `lease-timing`
/// if it has a request for a lease.
pub fn check(history: &History) -> Vec<WatchFinding> {
    let mut findings = Vec::new();
    if !history.watches.is_empty() {
        let record = Record::of(history);
        for guarantee in GUARANTEES {
            let verdict = judge_streams(history, &record, guarantee);
            findings.push(WatchFinding { guarantee, verdict });
        }
    }
    // This does not depend on watches: replies alone can show a renewal after a revocation.
    if history.operations.iter().any(leases::is_grant) {
        findings.push(WatchFinding { guarantee: "lease-timing", verdict: leases::check(history) });
    }
    findings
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
