//! The simulator passes a correct state machine under every protocol, and reports incorrect ones.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};
use synod::protocol::{MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::sim::{FailureKind, Rng, Simulate, Simulation};
use synod::{BoxError, StateMachine};

/// Equal maps have different snapshots, because their orders differ.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Map {
    values: HashMap<u64, u64>,
    /// A bug: `restore` keeps the keys that the snapshot does not have.
    merges: bool,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Put(u64, u64),
    Delete(u64),
}

impl StateMachine for Map {
    type Command = Command;
    type Reply = Option<u64>;

    fn apply(&mut self, command: Command) -> Option<u64> {
        match command {
            Command::Put(key, value) => self.values.insert(key, value),
            Command::Delete(key) => self.values.remove(&key),
        }
    }

    fn snapshot(&self) -> Vec<u8> {
        synod::encode(&self.values)
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.values.retain(|_, _| self.merges);
        self.values.extend(synod::decode::<HashMap<u64, u64>>(snapshot)?);
        Ok(())
    }
}

fn command(rng: &mut Rng) -> Command {
    let key = rng.below(16);
    if rng.chance(0.6) { Command::Put(key, rng.below(1000)) } else { Command::Delete(key) }
}

fn passes<P: Simulate>() {
    // The gate of `just prove` sets this variable.
    let seeds = if std::env::var_os("SYNOD_FULL").is_some() { 20 } else { 11 };
    let summary = Simulation::new(Map::default, command)
        .seeds(1..=seeds)
        .invariant(|map| map.values.len() <= 16)
        .model(BTreeMap::new(), |map, command| match command {
            Command::Put(key, value) => map.insert(key, value),
            Command::Delete(key) => map.remove(&key),
        })
        .check_with::<P>();
    println!("{summary}");
    assert!(summary.commands > 1000 && summary.faults > 100 && summary.snapshots > 100);
}

#[test]
fn a_hash_map_passes_under_raft() {
    passes::<Raft>();
}

#[test]
fn a_hash_map_passes_under_multi_paxos() {
    passes::<MultiPaxos>();
}

#[test]
fn a_hash_map_passes_under_paxos() {
    passes::<Paxos>();
}

#[test]
fn a_hash_map_passes_under_primary_backup() {
    passes::<PrimaryBackup>();
}

#[test]
fn a_broken_invariant_is_reported_with_its_location_and_its_seed_repeats_it() {
    let simulation =
        || Simulation::new(Map::default, command).invariant(|map| map.values.len() < 12);
    let failure = simulation().run().expect_err("twelve keys are reached");
    println!("{failure}");
    assert_eq!(failure.kind, FailureKind::Invariant);
    assert!(failure.is_reproducible && failure.message.contains(file!()));
    let page = std::fs::read_to_string(failure.page.as_ref().expect("a page"))
        .expect("the page is readable");
    assert!(page.contains("the invariant at"));
    let again = simulation().seed(failure.seed).run().expect_err("the seed fails again");
    assert_eq!(again.schedule, failure.schedule);
}

/// Only a running node that installs a peer's snapshot shows this, so the schedule needs a fault.
#[test]
fn a_restore_that_keeps_old_state_is_reported() {
    let failure = Simulation::new(|| Map { merges: true, ..Map::default() }, command)
        .run()
        .expect_err("a bug");
    println!("{failure}");
    assert_eq!(failure.kind, FailureKind::SnapshotLosesState);
    assert!(failure.message.contains("restored: Map > values > "));
}

#[test]
fn a_failure_that_never_repeats_is_still_reported() {
    let is_first = AtomicBool::new(true);
    let holds = move |map: &Map| map.values.len() < 5 || !is_first.swap(false, Ordering::Relaxed);
    let failure =
        Simulation::new(Map::default, command).invariant(holds).run().expect_err("it fails once");
    assert_eq!(failure.kind, FailureKind::Invariant, "{failure}");
    assert!(
        !failure.is_reproducible && failure.page.as_ref().is_some_and(|page| page.is_file()),
        "{failure}"
    );
}

#[test]
#[should_panic(expected = "rerun: set SYNOD_SIM_SEED=7")]
fn check_panics_with_the_report() {
    Simulation::new(Map::default, command).invariant(|map| map.values.is_empty()).seed(7).check();
}
