//! A pair with a witness violates no property within the bounds, and does with each mutant.

use synod_node::mutants::Mutant;
use synod_search::{PairBudget, search_pair};

/// A leader never steps down by itself, and a candidate always raises its term.
const PLAIN: &str = "pre_vote=off check_quorum=off";
const LEASES: &str = "lease_reads=on";

fn none() -> PairBudget {
    PairBudget::default()
}

/// Runs the searches, and prints a table row for each.
fn assert_pass(searches: &[(&str, &'static str, PairBudget)]) {
    println!("| a pair with a witness | bounds | states |\n|---|---|--:|");
    for &(subject, options, budget) in searches {
        let report = search_pair(options, budget);
        assert!(report.counter_example.is_none(), "{subject}: {:#?}", report.counter_example);
        println!("| {subject} | {budget} | {} |", report.states);
    }
}

/// The rules pass three small searches.
#[test]
fn the_rules_pass_small_searches() {
    assert_pass(&[
        ("late swaps", PLAIN, PairBudget { swaps: 3, delays: 1, writes: 1, ..none() }),
        ("renewals", PLAIN, PairBudget { swaps: 2, renewals: 1, writes: 1, ..none() }),
        ("changes", PLAIN, PairBudget { swaps: 1, writes: 1, changes: 2, ..none() }),
    ]);
}

/// The rules pass all searches.
#[test]
#[ignore = "long run: just prove"]
fn the_rules_pass_all_searches() {
    let base = PairBudget { swaps: 2, writes: 1, ..none() };
    assert_pass(&[
        ("leader leases", LEASES, PairBudget { reads: 1, ..base }),
        ("leases and changes", LEASES, PairBudget { swaps: 1, changes: 2, ..base }),
        ("reads and deletion", PLAIN, PairBudget { swaps: 3, reads: 1, deletions: 1, ..base }),
        ("unsynced entries", PLAIN, PairBudget { stalls: 1, restarts: 1, ..base }),
        ("changes of the voters", PLAIN, PairBudget { swaps: 1, elections: 1, changes: 2, ..base }),
        ("late claims and changes", PLAIN, PairBudget { swaps: 1, changes: 2, delays: 1, ..base }),
        ("elections", PLAIN, PairBudget { swaps: 3, elections: 1, ..base }),
        ("late swaps", PLAIN, PairBudget { swaps: 4, delays: 1, ..base }),
        ("late renewals", PLAIN, PairBudget { swaps: 3, renewals: 1, delays: 1, ..base }),
    ]);
}

/// Each mistake in the rules leads to two leaders of a term, or to two values at one position.
#[test]
fn each_mistake_violates_a_property() {
    let base = PairBudget { swaps: 3, writes: 1, ..none() };
    let changing = PairBudget { swaps: 1, changes: 1, ..base };
    for (mutant, budget) in [
        (Mutant::WitnessGrantsOnRead, PairBudget { delays: 1, ..base }),
        (Mutant::WitnessReleasesWithGrant, base),
        (Mutant::WitnessReleasesEarly, base),
        (Mutant::WitnessTakesLateAnswer, PairBudget { delays: 1, ..base }),
        (Mutant::WitnessRepeatsBytes, PairBudget { swaps: 4, delays: 1, ..base }),
        (Mutant::WitnessAllowsAnyRemoval, changing),
        (Mutant::WitnessAllowsThirdVoter, changing),
        (Mutant::WitnessIgnoresRetirement, PairBudget { changes: 2, ..changing }),
    ] {
        Mutant::activate(Some(mutant));
        let report = search_pair(PLAIN, budget);
        Mutant::activate(None);
        let found = report.counter_example.unwrap_or_else(|| panic!("{mutant:?} survives"));
        println!("{}: {:?}\n{}\n", mutant.name(), found.violation, found.script);
    }
}
