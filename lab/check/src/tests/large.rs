//! Violations planted into histories of a hundred thousand operations are found, and explained with
//! at most ten operations.

use crate::budget::Budget;
use crate::causal::shrink::READABLE_MAX;
use crate::history::{Clock, History};
use crate::referees::workload::{Plant, Store, Workload};
use crate::verdict::{Evidence, Property, Verdict};
use crate::{causal, sequential};

/// Debug builds are slow, and take shorter histories.
const OPERATIONS: usize = if cfg!(debug_assertions) { 5_000 } else { 100_000 };

/// The violated levels among the sequential and the causal ones. All must be decided.
fn violated(history: &History) -> Vec<(Property, Evidence)> {
    let budget = Budget::default();
    let (sequential, _) = sequential::check(history, &budget);
    let mut verdicts = vec![(Property::Sequential, sequential)];
    for (level, verdict, _) in causal::check(history, &causal::LEVELS, &budget) {
        verdicts.push((level, verdict));
    }
    let mut out = Vec::new();
    for (level, verdict) in verdicts {
        match verdict {
            Verdict::Violated(evidence) => out.push((level, evidence)),
            Verdict::Holds(_) => {}
            Verdict::Unknown(reason) => panic!("{}: {reason:?}", level.name()),
        }
    }
    out
}

/// Asserts that a planted anomaly violates these `levels`, and that every violation is shown by a
/// few operations that suffice by themselves.
fn assert_found(plant: Plant, levels: &[Property]) {
    for seed in 1..3 {
        let history = Workload::new(Store::Linearizable, OPERATIONS, seed).with(plant).history();
        let found = violated(&history);
        for level in levels {
            assert!(
                found.iter().any(|(found, _)| found == level),
                "{plant:?}, seed {seed}: {}",
                level.name()
            );
        }
        for (level, evidence) in &found {
            let size = evidence.operations.len();
            assert!(evidence.sufficient, "{plant:?}, seed {seed}: {} shows itself", level.name());
            assert!(size <= READABLE_MAX, "{plant:?}, seed {seed}: {} needs {size}", level.name());
            // Confirm what `sufficient` claims: the cited operations violate the level by
            // themselves.
            let piece = history.restricted(&evidence.operations);
            assert!(
                violated(&piece).iter().any(|(again, _)| again == level),
                "{plant:?}: {}",
                level.name()
            );
        }
    }
}

/// Each plant violates sequential consistency. Two of them also violate a session guarantee, and
/// the levels above it.
#[test]
fn each_plant_is_found() {
    let above = [Property::Sequential, Property::Causal, Property::Pram];
    assert_found(Plant::StaleRead, &[&above[..], &[Property::MonotonicReads]].concat());
    assert_found(Plant::ReorderedSession, &[&above[..], &[Property::MonotonicWrites]].concat());
    assert_found(Plant::LostUpdate, &[Property::Sequential]);
    assert_found(Plant::SplitBrain, &[Property::Sequential]);
}

/// The history of each simulated store has the levels that the store guarantees, and violates the
/// stronger ones. Linearizability is not checked here, so the first two stores violate nothing.
#[test]
fn stores_have_their_levels() {
    for (store, holds, fails) in [
        (
            Store::Linearizable,
            vec![Property::Sequential, Property::CausalConvergence, Property::CausalMemory],
            vec![],
        ),
        (
            Store::Sequential,
            vec![Property::Sequential, Property::CausalConvergence, Property::CausalMemory],
            vec![],
        ),
        (Store::Convergent, vec![Property::CausalConvergence], vec![Property::Sequential]),
        (
            Store::CausalMemory,
            vec![Property::CausalMemory],
            vec![Property::Sequential, Property::CausalConvergence],
        ),
    ] {
        let mut history = Workload::new(store, OPERATIONS, 9).history();
        history.clock = Clock::PerProcess;
        let found = violated(&history);
        for level in holds {
            assert!(
                found.iter().all(|(found, _)| *found != level),
                "{store:?} is {}",
                level.name()
            );
        }
        for level in fails {
            assert!(
                found.iter().any(|(found, _)| *found == level),
                "{store:?} is not {}",
                level.name()
            );
        }
    }
}
