//! Raft with the production log and store: recorded runs, and exhaustive corruption. Sweeps:
//! `sweeps.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_core::NodeId;
use synod_sim::disk::{Call, Effect, SimDisk, Trap};
use synod_sim::swarm::{RunOptions, RunOptionsError};
use synod_sim::trace::{self, Filter, Recorder};
use synod_sim::world::CLUSTER;
use synod_store_sim::protocols::{RAFT, World};
use synod_wal::{Identity, Log, LogError, LogOptions};

use crate::run_options;

/// A recorded run has a line of text for each event, and filters work; ShiViz gets a clock for
/// each.
#[test]
fn a_recorded_run_can_be_read() {
    let outcome = RAFT.run(3, &run_options("none", 3), Recorder::recording()).expect("it runs");
    let all = trace::text(&outcome.happenings, &Filter::default());
    assert_eq!(all.lines().count(), outcome.happenings.len());
    let filter = Filter { kinds: vec!["stands".to_owned()], ..Filter::default() };
    let roles = trace::text(&outcome.happenings, &filter);
    assert!(roles.lines().all(|line| line.contains(" is ")) && roles.contains("Leader"));
    let shiviz = trace::shiviz(&outcome.happenings, &Filter::default());
    assert!(shiviz.contains("n1 {\"n1\": 1}"));
}

/// Invalid options are refused with the allowed values.
#[test]
fn impossible_options_are_refused() {
    let ten = RunOptions { nodes: Some(10), ..RunOptions::default() };
    let refused = RAFT.draw(1, &ten).expect_err("ten replicas are too many");
    assert_eq!(refused.to_string(), "raft cannot run on 10 replicas: 1 to 9 are possible");
    let odd = RunOptions {
        options: vec![("colour".to_owned(), "red".to_owned())],
        ..RunOptions::default()
    };
    assert!(matches!(RAFT.draw(1, &odd), Err(RunOptionsError::Option { .. })));
    let slow =
        RunOptions { options: vec![("heartbeat".into(), "100s".into())], ..RunOptions::default() };
    assert!(matches!(RAFT.draw(1, &slow), Err(RunOptionsError::Conflict { seed: 1, .. })));
}

/// A disk with a trap for a permanent failure counts as lost: otherwise another one could be wiped,
/// and two of three would be gone for good.
#[test]
fn a_disk_that_is_to_fail_counts_as_lost_before_it_does() {
    let day = Duration::from_secs(86_400);
    let plan = RAFT.draw_long(1, day, day).expect("raft lives long");
    let mut world = RAFT.world(1, plan, Recorder::default());
    world.employ();
    world.live_for(Duration::from_secs(600));
    assert!(world.may_be_harmed(), "nothing has happened yet");
    let disk = world.disk(NodeId(1)).clone();
    let trap = |effect| Trap { skip: 0, only: Some(Call::Settle), effect };
    disk.arm(trap(Effect::FailOnce));
    assert!(world.may_be_harmed(), "whoever fails once starts again");
    disk.arm(trap(Effect::FailForEver));
    assert!(!world.may_be_harmed(), "one disk waits to fail");
    assert_eq!(world.books().map(|books| books.spared), Some(1));
}

/// A snapshot that failed on a full disk is written again when there is room, even if the memory is
/// full of entries that it would free and so no command is decided before: waiting for more
/// commands would take for ever.
#[test]
fn a_snapshot_that_found_no_room_is_tried_again() {
    let small =
        [("log_bytes_max", "100"), ("backlog_bytes_max", "300"), ("election_timeout", "150ms")];
    let options = small.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    let options = RunOptions { nodes: Some(1), options, ..run_options("none", 600) };
    let mut plan = RAFT.draw(5, &options).expect("one replica is possible");
    (plan.snapshot_every, plan.clients, plan.operations_max) = (4, 4, usize::MAX);
    let mut world = RAFT.world(5, plan, Recorder::default());
    world.run_for(Duration::from_secs(5));
    let disk = world.disk(NodeId(1)).clone();
    disk.set_capacity(disk.used());
    world.run_for(Duration::from_secs(20));
    disk.set_capacity(u64::MAX);
    let before = world.decided();
    world.run_for(Duration::from_secs(10));
    assert!(world.decided() > before + 20, "{} decided since", world.decided() - before);
}

// Exhaustive damage to one replica's log.

/// The records of a log, or why it cannot be opened.
fn open(disk: &SimDisk) -> Result<Vec<bytes::Bytes>, LogError> {
    let identity = Identity { cluster: CLUSTER, node: NodeId(1) };
    let options = LogOptions {
        segment_bytes_first: 16 << 10,
        segment_bytes_max: 64 << 10,
        ..LogOptions::default()
    };
    Log::open(Arc::new(disk.clone()), identity, options).map(|(_, recovery)| recovery.records)
}

/// The log of one of three replicas after a while: idle at the end, or in the middle of a write.
fn log_of_n1(end: End) -> SimDisk {
    let mut world = cluster_with_a_log();
    if end == End::Written {
        // In the middle of a write: some file has unsynced bytes.
        loop {
            world.run_for(Duration::from_micros(50));
            let disk = world.disk(NodeId(1));
            if disk
                .files()
                .iter()
                .any(|(name, _)| name.starts_with("log-") && disk.unsynced(name) > 0)
            {
                return disk.copy(1);
            }
        }
    }
    world.hush();
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.violation(), None);
    world.disk(NodeId(1)).copy(1)
}

/// Three replicas, the first with a log of 64 KiB.
fn cluster_with_a_log() -> World {
    let options = RunOptions { nodes: Some(3), ..run_options("none", 600) };
    let mut plan = RAFT.draw(5, &options).expect("three replicas are possible");
    plan.snapshot_every = u64::MAX;
    plan.operations_max = usize::MAX;
    plan.clients = 6;
    plan.think = Duration::from_millis(10);
    let mut world = RAFT.world(5, plan, Recorder::default());
    while world.disk(NodeId(1)).written() < 64 << 10 {
        world.run_for(Duration::from_millis(100));
    }
    world
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Quiet,
    Written,
}

/// Flips every `step`-th bit of the first 64 KiB of the log, one at a time: recovery must return
/// every acknowledged record, or refuse to open with a specific error.
fn flip_bits(step: usize) -> (usize, usize) {
    let disk = log_of_n1(End::Quiet);
    let whole = open(&disk.copy(2)).expect("the log is whole");
    let (mut refused, mut harmless, mut place) = (0, 0, 0);
    for (name, length) in disk.files() {
        for bit in (0..length * 8).step_by(step) {
            place += step;
            if place > (64 << 10) * 8 {
                return (refused, harmless);
            }
            let copy = disk.copy(3);
            copy.flip(&name, bit);
            match open(&copy) {
                Err(_) => refused += 1,
                Ok(records) => {
                    assert_eq!(
                        records, whole,
                        "bit {bit} of {name}: records are missing, and nobody says so"
                    );
                    harmless += 1;
                }
            }
        }
    }
    (refused, harmless)
}

/// A sample of all single-bit flips of a 64 KiB log: each is harmless or refused with a specific
/// error.
#[test]
fn flipped_bits_are_noticed() {
    let (refused, _) = flip_bits(1009);
    // Each sync fills a block of 4 KiB, and a simulated one has few records: most bits are zeros in
    // between.
    assert!(refused > 10, "only {refused} flips were noticed");
}

/// All 524,288 single-bit flips of a 64 KiB log.
#[test]
#[ignore = "long run: just prove"]
fn every_flipped_bit_is_noticed() {
    let (refused, harmless) = flip_bits(1);
    println!("{refused} flips refused by name, {harmless} harmless");
    assert!(refused + harmless >= (64 << 10) * 8);
}

/// Every `step`-th bit of the first 64 KiB of the log of a cluster's first replica, with its file.
fn bits_of_the_log(step: usize) -> Vec<(String, usize)> {
    let files = cluster_with_a_log().disk(NodeId(1)).files();
    let bits = files
        .into_iter()
        .flat_map(|(name, length)| (0..length * 8).map(move |bit| (name.clone(), bit)));
    bits.take((64 << 10) * 8).step_by(step).collect()
}

/// Flips bits of one replica's log, each in a new cluster under load: the replica comes back, with
/// a repair or without; nothing acknowledged is lost, and the others keep deciding.
fn flip_in_clusters(bits: &[(String, usize)]) -> (usize, usize) {
    let (mut repaired, mut back) = (0, 0);
    for (name, bit) in bits {
        let mut world = cluster_with_a_log();
        world.rot(NodeId(1), name, *bit);
        world.run_for(Duration::from_secs(4));
        assert_eq!(
            (world.stopped(NodeId(1)), world.repair_status(NodeId(1))),
            (None, None),
            "bit {bit} of {name}"
        );
        let outcome = world.judge();
        assert_eq!(outcome.violation, None, "bit {bit} of {name}");
        *(if outcome.counts.repaired > 0 { &mut repaired } else { &mut back }) += 1;
    }
    (repaired, back)
}

/// A sample of flipped bits in running clusters.
#[test]
fn a_flipped_bit_costs_a_cluster_nothing() {
    let (repaired, back) = flip_in_clusters(&bits_of_the_log(16_001));
    assert!(repaired > 0 && back > 0, "{repaired} repaired, {back} came back");
}

/// Five hundred and twenty flipped bits in running clusters.
#[test]
#[ignore = "long run: just prove"]
fn many_flipped_bits_cost_a_cluster_nothing() {
    let (repaired, back) = flip_in_clusters(&bits_of_the_log(1009));
    println!(
        "{repaired} replicas were repaired, {back} came back whole; nothing acknowledged was lost"
    );
}

/// Every bit. A cluster's behaviour depends on what its replica reads after the flip: so each of
/// the 524,288 is read, and for each distinct result (the same records, or the same error except
/// for its numbers) the first and the last flip are tried in a cluster.
#[test]
#[ignore = "long run: just prove"]
fn every_bit_costs_a_cluster_nothing() {
    let disk = cluster_with_a_log().disk(NodeId(1)).copy(1);
    let bits = bits_of_the_log(1);
    let mut alike: BTreeMap<String, Vec<&(String, usize)>> = BTreeMap::new();
    for place in &bits {
        let copy = disk.copy(3);
        copy.flip(&place.0, place.1);
        let outcome = match open(&copy) {
            Ok(records) => {
                format!("{} records, {:08x}", records.len(), crc32c::crc32c(&records.concat()))
            }
            Err(error) => error.to_string().replace(|letter: char| letter.is_ascii_digit(), ""),
        };
        alike.entry(format!("{}: {outcome}", place.0)).or_default().push(place);
    }
    let mut tried: Vec<(String, usize)> = Vec::new();
    for (outcome, places) in &alike {
        println!("{:7} bits: {outcome}", places.len());
        tried.extend(
            [places.first(), places.last()].into_iter().flatten().map(|place| (*place).clone()),
        );
    }
    tried.dedup();
    let (repaired, back) = flip_in_clusters(&tried);
    println!(
        "{} bits read in {} ways; of those tried, {repaired} repaired and {back} came back",
        bits.len(),
        alike.len()
    );
    assert!(bits.len() == (64 << 10) * 8 && repaired > 0 && back > 0);
}

/// The power fails within the last write, at every byte of it: every earlier acknowledged record is
/// recovered.
#[test]
fn a_write_torn_at_every_byte_loses_nothing_acknowledged() {
    let disk = log_of_n1(End::Written);
    let (name, _) = disk
        .files()
        .into_iter()
        .rfind(|(name, _)| name.starts_with("log-") && disk.unsynced(name) > 0)
        .expect("something is unsynced");
    let total = disk.unsynced(&name);
    let before = disk.copy(2);
    before.tear(&name, 0);
    let acknowledged = open(&before).expect("without the last write the log is whole");
    let mut whole = 0;
    for keep in 0..=total {
        let copy = disk.copy(3);
        copy.tear(&name, keep);
        let records = open(&copy)
            .unwrap_or_else(|error| panic!("torn after {keep} of {total} bytes: {error}"));
        assert!(records.starts_with(&acknowledged), "torn after {keep} of {total} bytes");
        whole += usize::from(records.len() > acknowledged.len());
    }
    assert!(whole >= 1, "the whole write is recovered as a whole");
}
