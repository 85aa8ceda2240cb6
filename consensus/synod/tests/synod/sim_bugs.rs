//! The simulator finds bugs that need a wrong clock, many commands, a crash or a second version;
//! and the node's mutants.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use synod::StateMachine;
use synod::protocol::{MultiPaxos, Paxos, PrimaryBackup};
use synod::sim::{Failure, FailureKind, Mutant, Simulation, Summary};
use synod_node::machine_mutants::Mutant as LeadershipMutant;

use crate::ledger::{Bug, Ledger};
use crate::versions::{New, NewCommand, Old, OldCommand};

/// The time with faults in runs that test the founding, or a trial after the faults.
const BRIEF: Duration = Duration::from_millis(500);

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Planted(u16);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    HasExpired(u64),
    IsWeekend,
    Add(u16),
}

impl StateMachine for Planted {
    type Command = Command;
    type Reply = bool;

    fn apply(&mut self, command: Command) -> bool {
        match command {
            Command::HasExpired(end) => return end <= now(),
            Command::IsWeekend => return (now() / 86_400 + 3) % 7 >= 5,
            Command::Add(amount) => self.0 = self.0.strict_add(amount),
        }
        true
    }
}

#[track_caller]
fn finds(outcome: Result<Summary, Failure>, kind: FailureKind, words: &str) {
    let failure = outcome.expect_err("a bug");
    println!("{failure}\n");
    assert!(failure.kind == kind && failure.message.contains(words));
}

fn planted(command: Command) -> Result<Summary, Failure> {
    Simulation::new(Planted::default, move |_| command.clone()).run()
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "the clock moves only with glibc")]
fn the_system_clock_and_the_date() {
    finds(planted(Command::HasExpired(now() + 600)), FailureKind::Divergence, "system clock");
    finds(planted(Command::IsWeekend), FailureKind::Divergence, "IsWeekend");
}

#[test]
fn an_overflow_after_three_thousand_commands() {
    finds(planted(Command::Add(20)), FailureKind::Panic, "while it applied:\n  Add(20)");
}

fn ledger(bug: Bug) -> Simulation<Ledger> {
    Simulation::on_disk(
        move |directory| Ledger::open(directory, bug),
        |it| it.sum,
        |rng| rng.between(1, 9),
    )
}

/// `SYNOD_SEEDS` sets the number of seeds.
#[test]
fn correct_files_pass_under_every_protocol() {
    let seeds = std::env::var("SYNOD_SEEDS").map_or(5, |seeds| seeds.parse().unwrap());
    let simulation = ledger(Bug::None).seeds(1..=seeds);
    let summaries = [
        simulation.check(),
        simulation.check_with::<MultiPaxos>(),
        simulation.check_with::<Paxos>(),
        simulation.check_with::<PrimaryBackup>(),
        upgrade(0).seeds(1..=seeds).check(),
    ];
    assert!(summaries.iter().all(|it| it.commands > 1000 && it.faults > 10), "{summaries:?}");
    assert!(summaries.iter().any(|it| it.slow_installs > 0), "{summaries:?}");
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "writes are crash points only with glibc")]
fn files_that_do_not_survive_a_crash() {
    finds(ledger(Bug::PositionApart).run(), FailureKind::NotCrashSafe, "but another state");
    finds(ledger(Bug::WritesInPlace).run(), FailureKind::NotCrashSafe, "do not open");
}

/// A node whose installation has failed restarts, and gets the right state.
#[test]
fn a_failed_install_harms_nothing() {
    let has_failure = |seed| ledger(Bug::None).seed(seed).check().failed_installs > 0;
    assert!((10..=400).any(has_failure));
}

#[test]
fn a_dependence_on_the_batches() {
    finds(ledger(Bug::CountsBatches).run(), FailureKind::Divergence, "differ");
}

fn sum() -> Simulation<Old> {
    Simulation::new(Old::default, |rng| OldCommand::Add { amount: rng.below(9) as i64 })
}

fn upgrade(fee: i64) -> Simulation<New> {
    let new = Simulation::new(New::default, move |rng| {
        if rng.chance(0.2) { NewCommand::Negate } else { NewCommand::Add { amount: 3, fee } }
    });
    new.upgrade_from(sum())
}

#[test]
fn a_new_field_without_a_feature_level() {
    finds(upgrade(1).run(), FailureKind::Upgrade, "`fee`");
}

#[test]
fn every_mutant_of_the_applier() {
    for mutant in Mutant::ALL {
        Mutant::activate(Some(*mutant));
        let outcome = match mutant {
            Mutant::IgnoresFeatureLevels => upgrade(0).run(),
            // Few seeds find these, so each search begins at the first that is known to.
            Mutant::NewMemberReplaysLog => ledger(Bug::None).seeds(37..=200).run(),
            Mutant::ReportsLogAsProgress => ledger(Bug::None).seeds(27..=400).run(),
            Mutant::LeaderFounds => sum().duration(BRIEF * 4).seeds(17..=400).run(),
            Mutant::KeepsOwnInitialState => sum().seeds(22..=200).run(),
            Mutant::SnapshotDropsParts => sum().duration(BRIEF).seeds(482..=2000).run(),
            _ => ledger(Bug::None).seeds(1..=200).run(),
        };
        let failure = outcome.expect_err(mutant.name());
        println!("{}: seed {}, {}", mutant.name(), failure.seed, failure.message);
    }
}

/// The simulator finds each rule of leadership missing, and the same seed passes with the rule.
#[test]
fn every_mutant_of_the_leadership() {
    for mutant in LeadershipMutant::ALL {
        // Few seeds run the right trial, so each search begins at the first that is known to.
        let (first_seed, property) = match mutant {
            LeadershipMutant::HungLeaderStays => (97, "the leader's state machine works"),
            LeadershipMutant::PrefersLaggingMember => (197, "a successor's state machine works"),
            LeadershipMutant::SuccessorByLogAlone => (17, "a successor's state machine works"),
            LeadershipMutant::IgnoresBatchInProgress => (132, "leadership does not cycle"),
        };
        LeadershipMutant::activate(Some(*mutant));
        let simulation = || sum().duration(BRIEF);
        let failure = simulation().seeds(first_seed..=2000).run().expect_err(mutant.name());
        println!("{}: seed {}, {}", mutant.name(), failure.seed, failure.message);
        assert!(failure.message.contains(property));
        LeadershipMutant::activate(None);
        simulation().seed(failure.seed).check();
    }
}
