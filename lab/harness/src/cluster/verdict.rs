//! The result of a run of `synod test --cluster`: the checker's verdict on its history, and the
//! figures.
//!
//! Crashes, a failure to recover, and violations that a client finds by itself are not in the
//! history. The module `run` decides whether one of those takes precedence over this verdict.

use std::path::Path;

use anyhow::Result;
use serde_json::json;
use synod_check::Wanted;
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::{Property, Verdict as Finding};

use super::history::Totals;
use super::settings::{ClusterTest, Workload};
use crate::judge;
use crate::outcome::{Figure, TrialVerdict, Validity, counted};

/// Checks the watch streams and the timing of leases, and then that all operations are
/// linearizable. The checker's page on a violation is written into `directory`.
pub(super) fn check(
    history: &Path,
    directory: &Path,
    workloads: &[Workload],
) -> Result<TrialVerdict> {
    let recording = judge::read(&Reader::default(), history)?;
    // The watches come first. The check of linearizability trusts their events, from which it
    // learns which timed-out writes took effect. If it ran first, it would blame a wrong event on
    // the operations.
    let mut undecided = None;
    let report =
        synod_check::check(&recording, Wanted::Only(&Property::WATCHES), &Budget::default());
    for finding in report.watch {
        match finding.verdict {
            Finding::Holds(_) => {}
            Finding::Violated(evidence) => {
                return Ok(violation(finding.property, &evidence.reason));
            }
            Finding::Unknown(why) => undecided = Some((finding.property, why.progress)),
        }
    }
    let mut verdict = judge::judge(&recording, Property::Linearizable, directory)?;
    if let Some((guarantee, why)) = undecided
        && verdict.validity == Validity::Valid
    {
        let sentence = format!("cannot decide {}: {why}", guarantee.title());
        return Ok(TrialVerdict::new(Validity::Unknown, sentence));
    }
    if verdict.validity == Validity::Valid {
        // The sentence so far says only that the history is linearizable, so each workload adds
        // what it has shown. The checker has verified watches and leases. The lock clients check
        // mutual exclusion themselves, and this function is not called if one found a violation.
        for workload in workloads {
            verdict.sentence += match workload {
                // Linearizability is all that registers promise.
                Workload::Register => "",
                Workload::Watch => "; watches were complete and in order",
                Workload::Lease => "; no lease ended early",
                Workload::Lock => "; the lock never had two holders",
            };
        }
    }
    Ok(verdict)
}

/// The verdict on a guarantee that the checker has found violated.
/// It is classed by its workload.
fn violation(guarantee: Property, reason: &str) -> TrialVerdict {
    let workload =
        if guarantee == Property::LeaseTiming { Workload::Lease } else { Workload::Watch };
    let sentence = format!("violates {}: {reason}", guarantee.title());
    TrialVerdict::new(Validity::Invalid(workload.name()), sentence)
}

/// The figures of the report, each with its lines for the terminal and its value for
/// `results.json`. `completed` has the successes of each of [`Workload::ALL`], in that order.
pub(super) fn figures(
    test: &ClusterTest,
    totals: &Totals,
    workloads: &[Workload],
    completed: [u64; 4],
) -> Vec<Figure> {
    let Totals { ok, failed, unknown, latencies } = totals;
    let program = &test.program.name;
    vec![
        Figure { name: "program", lines: vec![program.clone()], json: json!(program) },
        Figure {
            name: "operations",
            lines: vec![format!("{ok} ok, {failed} failed, {unknown} unknown")],
            json: json!({ "ok": ok, "failed": failed, "unknown": unknown }),
        },
        workloads_figure(workloads, completed),
        Figure { name: "latency", lines: vec![latencies.text()], json: latencies.json() },
    ]
}

/// How much each workload has achieved. A valid verdict says little about one with a low count.
fn workloads_figure(workloads: &[Workload], completed: [u64; 4]) -> Figure {
    let mut texts = Vec::new();
    let mut json = json!({});
    for &workload in workloads {
        let count = completed[workload as usize];
        let noun = match workload {
            Workload::Register => "register operation",
            Workload::Watch => "watch event",
            Workload::Lease => "lease",
            Workload::Lock => "lock acquisition",
        };
        texts.push(counted(count, noun));
        json[workload.name()] = count.into();
    }
    Figure { name: "workloads", lines: vec![texts.join(", ")], json }
}
