//! The checker's explanations of violations are true.
//!
//! An *explanation* is one sentence and the operations that it cites. `plant` generates histories
//! of a correct store, and *plants* one anomaly of a known kind in each. The sentence must name
//! that anomaly and blame its *culprit*, the operation that went wrong. An independent `verifier`
//! must also accept the explanation of every violated level.
//!
//! A *setting* is what surrounds the anomaly: one of five models, with or without preloaded data,
//! and with or without timeouts.
//!
//! `just prove checker-cases` runs 10,000 histories; `SYNOD_PLANTED` sets their number.

mod corrupted;
mod own_models;
mod plant;
mod rejections;
mod sentences;
pub(crate) mod verifier;

use std::collections::BTreeMap;

use plant::Setting;
use synod_check::budget::Budget;
use synod_check::explain::words;
use synod_check::history::{History, Operation, is_transactional};
use synod_check::verdict::Property;
use synod_check::{Wanted, check};
use verifier::{Explanation, verify};

/// How many histories a test generates. There are 20 settings and up to 16 anomalies of a model, so
/// 320 histories have every anomaly in every setting.
fn histories() -> u64 {
    let default = if cfg!(debug_assertions) { 320 } else { 2_000 };
    std::env::var("SYNOD_PLANTED")
        .map_or(default, |count| count.parse().expect("SYNOD_PLANTED is a number"))
}

/// The explanation of each violated level, strong to weak.
fn explanations(history: &History) -> Vec<Explanation> {
    let report = check(history, Wanted::All, &Budget::default());
    report.findings.iter().filter_map(|finding| Explanation::of(history, finding)).collect()
}

/// An explanation with its operations, for the message of a failed test.
fn shown(history: &History, explanation: &Explanation) -> String {
    let line = |&i: &u32| {
        let operation = &history.operations[i as usize];
        let (who, did) = (words::who(history, operation), words::did(history, operation));
        format!("\n    {i}: {who} {did} [{}, {}]", operation.invoked, operation.completed)
    };
    let cited: String = explanation.evidence.operations.iter().map(line).collect();
    format!("{}: {}{cited}", explanation.level.name(), explanation.sentence)
}

/// Fails with the first few problems.
fn assert_none(problems: &[String]) {
    let first = &problems[..problems.len().min(25)];
    assert!(problems.is_empty(), "{} problems, among them:\n{}", problems.len(), first.join("\n"));
}

/// Each planted anomaly gets its name and its culprit in every setting, and the explanations of all
/// violated levels are true.
#[test]
fn every_planted_anomaly_is_named_and_every_explanation_is_verified() {
    let mut problems = Vec::new();
    let mut verified = 0;
    let mut planted: BTreeMap<(&str, &str), Vec<Setting>> = BTreeMap::new();
    for seed in 0..histories() {
        let plant::Planted { history, anomaly, culprit } = plant::history(seed);
        planted.entry((history.model.name(), anomaly)).or_default().push(Setting::of(seed));
        let explanations = explanations(&history);
        assert_eq!(
            explanations.first().map(|first| first.level),
            Some(Property::Linearizable),
            "seed {seed}: {anomaly}"
        );
        for explanation in &explanations {
            // The anomalies of single objects are named for linearizability. At a weaker level the
            // sentence may describe another pattern, so there it need only be true.
            let must_name_it =
                explanation.level == Property::Linearizable || is_transactional(history.model);
            let found = verify(&history, explanation);
            let is_right = found.as_ref().is_ok_and(|found| {
                !must_name_it || (found.anomaly == anomaly && found.accused.contains(&culprit))
            });
            if !is_right {
                let shown = shown(&history, explanation);
                problems
                    .push(format!("seed {seed}: {anomaly} by {culprit}, but {found:?}\n  {shown}"));
                break;
            }
            verified += 1;
        }
    }
    assert_none(&problems);
    for ((model, anomaly), settings) in &mut planted {
        println!("{model:<13} {anomaly:<40} {:>5}", settings.len());
        settings.sort_unstable();
        settings.dedup();
        assert_eq!(
            settings.len(),
            4,
            "{model}, {anomaly}: with and without preloaded rows and timeouts"
        );
    }
    println!(
        "{} histories, {} kinds, {verified} explanations verified",
        histories(),
        planted.len()
    );
}

/// The planted anomaly is the only one: without it the same workloads are linearizable.
#[test]
fn the_generated_stores_are_correct() {
    for seed in 0..histories() / 4 {
        let history = plant::correct(seed);
        let report = check(&history, Wanted::All, &Budget::default());
        // A history in which nothing succeeded proves nothing, so it gets no verdict.
        let expected = history.operations.iter().any(Operation::is_ok).then_some(true);
        assert_eq!(report.decided(Property::Linearizable), expected, "seed {seed}");
    }
}
