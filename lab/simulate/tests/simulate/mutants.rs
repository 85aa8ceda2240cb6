//! The mutants that CI has time for. `synod simulate mutants` searches for all of them in the same way.

use std::process::Command;

use synod_sim::mutants::Mutant;
use synod_simulate::hunt::{self, Hunt};
use synod_store_sim::protocols::{ALL, Simulator};

/// The number of shares, each of which takes at most about 25 CPU seconds.
const SHARES: usize = 20;

fn mutants() -> impl Iterator<Item = (&'static dyn Simulator, Mutant)> {
    ALL.iter().flat_map(|simulator| simulator.mutants().into_iter().map(|mutant| (*simulator, mutant)))
}

fn assert_found(mutants: impl Iterator<Item = (&'static dyn Simulator, Mutant)>) {
    let (hunt, mut count) = (Hunt::new(hunt::RUNS, hunt::SECONDS), 0);
    for (simulator, mutant) in mutants {
        let command =
            format!("synod simulate mutants --protocol {} --only {}", simulator.name(), mutant.name);
        let finding = hunt.find(simulator, mutant).unwrap_or_else(|error| panic!("{command}: {error:#}"));
        assert!(finding.is_found(), "{command}: {finding}");
        count += 1;
    }
    assert!(count > 0, "this build has no mutants");
}

/// `SYNOD_SHARE`, or else a number from the commit's hash. A source archive has neither.
fn share() -> Option<usize> {
    if let Ok(share) = std::env::var("SYNOD_SHARE") {
        return Some(share.parse().expect("SYNOD_SHARE is a number"));
    }
    let hash = Command::new("git").args(["rev-parse", "HEAD"]).output().ok()?.stdout;
    usize::from_str_radix(std::str::from_utf8(hash.get(..7)?).ok()?, 16).ok()
}

/// Every script finds its mutant, and passes without it.
#[test]
fn scripts_find_their_mutants() {
    assert_found(mutants().filter(|(_, mutant)| hunt::is_scripted(*mutant)));
}

/// Searches and scenarios find this commit's share of the other mutants.
#[test]
fn searches_find_a_share_of_the_mutants() {
    let share = share().unwrap_or(0) % SHARES;
    println!("SYNOD_SHARE={share}");
    assert_found(mutants().filter(|(_, mutant)| !hunt::is_scripted(*mutant)).skip(share).step_by(SHARES));
}

/// A single failing seed is not enough, and the page says so.
#[test]
fn one_seed_may_be_luck() {
    let (simulator, mutant) =
        mutants().find(|(_, it)| it.name == "repair-trusts-one-peer").expect("it exists");
    let hunt = Hunt::new(1, hunt::SECONDS);
    let page = hunt.page("raft", &[hunt.find(simulator, mutant).expect("the scenario is sound")]);
    assert!(page.contains("**found 0 of 1**") && page.contains("**survives**: 1 of 1"), "{page}");
}
