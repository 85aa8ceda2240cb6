//! The mutants that CI has time for. `synod simulate mutants` searches for all of them in the same
//! way.

use synod_sim::mutants::Mutant;
use synod_sim::trace::Recorder;
use synod_simulate::hunt::{self, Evidence, Finding, Hunt};
use synod_store_sim::protocols::{ALL, RAFT, Simulator};

/// The number of shares, each of which takes at most about 25 CPU seconds.
const SHARES: usize = 20;

fn mutants() -> impl Iterator<Item = (&'static Simulator, Mutant)> {
    ALL.iter()
        .flat_map(|simulator| simulator.mutants().into_iter().map(|mutant| (*simulator, mutant)))
}

fn named(part: &str, name: &str) -> Mutant {
    let found = mutants().find(|(_, mutant)| mutant.part == part && mutant.name == name);
    found.expect("the mutant exists").1
}

/// Searches for all these mutants, and then reports every one that was not found.
fn assert_found(mutants: impl Iterator<Item = (&'static Simulator, Mutant)>) {
    let hunt = Hunt::new(hunt::RUNS, hunt::SECONDS);
    let mut count = 0;
    let mut failures = Vec::new();
    for (simulator, mutant) in mutants {
        let command = format!(
            "synod simulate mutants --protocol {} --only {}",
            simulator.name(),
            mutant.name
        );
        match hunt.find(simulator, mutant) {
            Ok(finding) if finding.is_found() => println!("{command}: {finding}"),
            Ok(finding) => failures.push(format!("{command}: {finding}")),
            Err(error) => failures.push(format!("{command}: {error:#}")),
        }
        count += 1;
    }
    assert!(count > 0, "this build has no mutants");
    assert!(
        failures.is_empty(),
        "{} of {count} were not found:\n{}",
        failures.len(),
        failures.join("\n")
    );
}

/// The share in `SYNOD_SHARE`, or else the first. The default is fixed, so that one tree always
/// gives one result.
fn share() -> usize {
    match std::env::var("SYNOD_SHARE") {
        Ok(share) => share.parse().expect("SYNOD_SHARE is a number"),
        Err(_) => 0,
    }
}

/// Every script finds its mutant, and passes without it.
#[test]
fn scripts_find_their_mutants() {
    assert_found(mutants().filter(|(_, mutant)| hunt::is_scripted(*mutant)));
}

/// Searches and scenarios find one share of the other mutants. `just prove` searches for all of
/// them.
#[test]
fn searches_find_a_share_of_the_mutants() {
    let share = share() % SHARES;
    println!("SYNOD_SHARE={share}");
    assert_found(
        mutants().filter(|(_, mutant)| !hunt::is_scripted(*mutant)).skip(share).step_by(SHARES),
    );
}

/// `tests/loop` catches at least 25 mutants of Raft, by a script or by the seeds of `all_faults`.
#[test]
#[ignore = "long run: just prove"]
fn the_loop_catches_most_mutants_of_raft() {
    let fails_a_seed = |mutant: Mutant| {
        let mut options = crate::run_options("all", 15);
        options.options.push(("mutant".to_owned(), mutant.name.to_string()));
        (0..200).any(|seed| {
            RAFT.run(seed, &options, Recorder::default()).expect("it runs").violation.is_some()
        })
    };
    let own = RAFT.mutants().into_iter().filter(|mutant| mutant.part == "raft");
    let (caught, missed): (Vec<Mutant>, Vec<Mutant>) =
        own.partition(|mutant| hunt::is_scripted(*mutant) || fails_a_seed(*mutant));
    println!("the loop catches {} of {}", caught.len(), caught.len() + missed.len());
    for mutant in missed {
        println!("missed: {}", mutant.name);
    }
    assert!(caught.len() >= 25);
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

/// A changed trace finds a mutant that cannot break safety, and the page gives the reason. Any
/// other mutant survives it.
#[test]
fn a_changed_trace_does_not_find_a_safety_mutant() {
    let changed = |name| Finding {
        mutant: named("raft", name),
        method: "a script".to_owned(),
        method_kind: "scripts",
        evidence: Evidence::ChangedTrace,
    };
    let findings = [changed("commit-old-term"), changed("keeps-slow-timeout")];
    assert!(!findings[0].is_found());
    assert!(findings[1].is_found());
    let page = Hunt::new(1, hunt::SECONDS).page("raft", &findings);
    assert!(
        page.contains("**found 1 of 2**, 0 by a violated property and 1 by a changed trace"),
        "{page}"
    );
    assert!(
        page.contains("**survives**: the trace changes, but no property is violated"),
        "{page}"
    );
    assert!(page.contains("- `keeps-slow-timeout`: Liveness only."), "{page}");
}

/// The page groups the mutants by method and property, and only the report describes them.
#[test]
fn the_page_names_each_mutant_once() {
    let scripted = |name| Finding {
        mutant: named("raft", name),
        method: "a script".to_owned(),
        method_kind: "scripts",
        evidence: Evidence::Violation("agreement"),
    };
    let findings = [scripted("commit-old-term"), scripted("change-too-early")];
    let hunt = Hunt::new(1, hunt::SECONDS);
    let page = hunt.page("raft", &findings);
    let list = "## Found by scripts\n\n- agreement: `commit-old-term`, `change-too-early`\n";
    assert!(page.ends_with(list), "{page}");

    let description = findings[0].mutant.story.trim();
    assert!(!page.contains(description), "{page}");
    assert!(hunt.report("raft", &findings).contains(description));
}
