//! The checker's verdict on the history of a cluster, and the figures of the report.

use std::path::Path;

use anyhow::Result;
use serde_json::json;
use synod_check::assessment::Requirement;
use synod_check::formats::Reader;
use synod_check::verdict::{Level, Verdict as Finding};
use synod_check::watch;

use super::history::Totals;
use super::settings::{ClusterTest, Workload};
use crate::judge;
use crate::outcome::{Figure, TrialVerdict, Validity, counted};

/// Checks the watch streams and the timing of leases, and then that all operations are
/// linearizable.
pub(super) fn check(
    history: &Path,
    directory: &Path,
    workloads: &[Workload],
) -> Result<TrialVerdict> {
    let recording = judge::read(&Reader::default(), history)?;
    // First, because the search for a linearization relies on the events.
    for finding in watch::check(&recording.history) {
        let Finding::Violated(evidence) = finding.verdict else { continue };
        let (workload, promise) = match finding.guarantee {
            "lease-timing" => (Workload::Lease, "lease timing".to_owned()),
            guarantee => (Workload::Watch, format!("the watch guarantee \"{guarantee}\"")),
        };
        return Ok(TrialVerdict::new(
            Validity::Invalid(workload.name()),
            format!("violates {promise}: {}", evidence.reason),
        ));
    }
    let mut verdict = judge::judge(&recording, Requirement::Level(Level::Linearizable), directory)?;
    if verdict.validity == Validity::Valid {
        let promises = workloads.iter().filter_map(|workload| match workload {
            Workload::Register => None,
            Workload::Watch => Some("; watches were complete and in order"),
            Workload::Lease => Some("; no lease ended early"),
            Workload::Lock => Some("; the lock never had two holders"),
        });
        verdict.sentence.extend(promises);
    }
    Ok(verdict)
}

/// `completed` has a count for each of [`Workload::ALL`].
pub(super) fn figures(
    test: &ClusterTest,
    totals: &Totals,
    workloads: &[Workload],
    completed: [u64; 4],
) -> Vec<Figure> {
    let Totals { ok, failed, unknown, latencies } = totals;
    let count = |workload: &Workload| completed[*workload as usize];
    let nouns = ["register operation", "watch event", "lease", "lock acquisition"];
    let counts: Vec<String> = workloads
        .iter()
        .map(|workload| counted(count(workload), nouns[*workload as usize]))
        .collect();
    let figure = |name, line, json| Figure { name, lines: vec![line], json };
    vec![
        figure("program", test.program.name.clone(), json!(test.program.name)),
        figure(
            "operations",
            format!("{ok} ok, {failed} failed, {unknown} unknown"),
            json!({ "ok": ok, "failed": failed, "unknown": unknown }),
        ),
        figure(
            "workloads",
            counts.join(", "),
            workloads.iter().map(|workload| (workload.name(), count(workload))).collect(),
        ),
        figure("latency", latencies.text(), latencies.json()),
    ]
}
