//! Two members with a witness.

use std::time::Duration;

use synod_core::NodeId;
use synod_sim::faults::FaultKind;
use synod_sim::swarm::{Detection, RunOptions};
use synod_sim::sweep::Proceed;
use synod_sim::trace::Recorder;
use synod_sim::world::World;
use synod_store_sim::protocols::{MULTIPAXOS, RAFT};
use synod_store_sim::store::StoreSubject;

use crate::{is_enough, run_options, seeds};

fn pair_options(faults: &str, seconds: u64) -> RunOptions {
    RunOptions { has_witness: true, ..run_options(faults, seconds) }
}

/// Every fault of the witness happens among the other faults, and none splits or stalls a pair.
#[test]
fn all_faults() {
    let mut missing: Vec<_> = FaultKind::ALL.iter().filter(|kind| kind.needs_witness()).collect();
    let options = pair_options("all", 15);
    let report = RAFT.campaign(&mut (0..seeds(100).max(100)), &options, &mut |seed, outcome| {
        missing.retain(|kind| !outcome.counts.faults.contains_key(kind));
        if is_enough(seed + 1, 100, missing.is_empty()) { Proceed::No } else { Proceed::Yes }
    });
    let report = report.expect("it runs");
    assert!(report.failures.is_empty(), "{}", report.table());
    assert!(missing.is_empty(), "these never happened: {missing:?}");
}

/// Each of these seeds has a schedule that a hundred seeds seldom have.
#[test]
fn rare_schedules() {
    let mut seeds = [
        50_000_354, // An idle leader loses a cut.
        50_001_080, // A member is forced while it reaches a late learner.
        50_001_203, // The link is cut while the witness's successor is registered.
        50_005_459, // The leader restarts just after it has removed a voter that never ran.
        50_009_498, // The holder needs a snapshot for its peer, and a read has found damage.
    ]
    .into_iter();
    let report = RAFT.campaign(&mut seeds, &pair_options("all", 15), &mut |_, _| Proceed::Yes);
    let report = report.expect("it runs");
    assert!(report.failures.is_empty(), "{}", report.table());
}

/// Only two members of Raft can begin with a witness.
#[test]
fn other_clusters_are_refused() {
    assert!(MULTIPAXOS.draw(1, &pair_options("none", 1)).is_err());
    assert!(RAFT.draw(1, &RunOptions { nodes: Some(3), ..pair_options("none", 1) }).is_err());
}

/// An idle pair with a server's timing and 100 ms for a request to the witness, its leader first.
fn idle_pair(seed: u64) -> (World<StoreSubject>, [NodeId; 2]) {
    let timing = [
        ("heartbeat", "100ms"),
        ("election_timeout", "1s"),
        ("election_jitter", "1s"),
        ("clock_drift_max", "100ms"),
        ("disk_stuck_after", "2s"),
        ("lease_reads", "off"),
    ];
    let options = timing.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    let mut plan =
        RAFT.draw(seed, &RunOptions { options, ..pair_options("none", 1) }).expect("it is valid");
    plan.witness_delay = Some(Duration::from_millis(50));
    plan.detection = Detection::Adaptive;
    let mut world = World::new(seed, plan, Recorder::default());
    world.compare_histories();
    world.hush();
    world.run_for(Duration::from_millis(8000 + seed * 37));
    let mut pair = [NodeId(1), NodeId(2)];
    pair.sort_by_key(|id| Some(*id) != world.leader());
    for status in pair.map(|id| world.witness_status(id)) {
        assert!(status.can_lose_member && !status.delays_stop, "seed {seed}: {status:?}");
    }
    (world, pair)
}

#[track_caller]
fn assert_writes_within(world: &mut World<StoreSubject>, at: NodeId, millis: u64) {
    world.run_for(Duration::from_millis(millis - 30));
    let before = world.decided();
    world.submit(at);
    world.run_for(Duration::from_millis(30));
    let status = world.witness_status(at);
    assert!(
        world.decided() > before && status.decides_alone && !status.can_lose_member,
        "{status:?}"
    );
    assert_eq!(world.violation(), None);
}

/// In simulated time, writes resume within 0.5 s of either member's death, and within 1 s of a
/// pause, or of becoming deaf or mute. If only the link is cut, the leader continues.
#[test]
fn writes_resume_quickly() {
    for seed in 0..seeds(20) {
        for lost in [0, 1] {
            let (mut world, pair) = idle_pair(seed);
            world.take_down(pair[lost]);
            assert_writes_within(&mut world, pair[1 - lost], 500);

            let (mut world, pair) = idle_pair(seed);
            world.stand_still(pair[lost], Duration::from_secs(5));
            assert_writes_within(&mut world, pair[1 - lost], 1000);

            for (from, fault) in [(1 - lost, FaultKind::WitnessDeaf), (lost, FaultKind::WitnessCut)]
            {
                let (mut world, pair) = idle_pair(seed);
                world.part_one_way(pair[from], pair[1 - from]);
                world.break_witness(pair[lost], fault);
                assert_writes_within(&mut world, pair[1 - lost], 1000);
            }
        }
        let (mut world, [leader, follower]) = idle_pair(seed);
        world.part(leader, follower);
        assert_writes_within(&mut world, leader, 1000);
        assert!(!world.witness_status(follower).decides_alone);
    }
}

/// The renewals of a healthy pair never interrupt its `OK`.
#[test]
fn a_healthy_pair_stays_protected() {
    for seed in 0..seeds(3) {
        let (mut world, pair) = idle_pair(seed);
        for _ in 0..4000 {
            world.run_for(Duration::from_millis(20));
            for status in pair.map(|id| world.witness_status(id)) {
                assert!(status.can_lose_member && !status.delays_stop, "seed {seed}: {status:?}");
            }
        }
    }
}

/// In a rolling restart, the holder may stop as soon as its status no longer delays that.
#[test]
fn a_planned_stop_leaves_a_member_that_can_continue() {
    for seed in 0..seeds(20) {
        let (mut world, [first, second]) = idle_pair(seed);
        world.take_down(first);
        assert_writes_within(&mut world, second, 500);
        world.bring_up(first);
        for wanted in [true, false] {
            let limit = world.now() + Duration::from_secs(5);
            while world.witness_status(second).delays_stop != wanted {
                assert!(world.now() < limit, "seed {seed}: {:?}", world.witness_status(second));
                world.run_for(Duration::from_millis(1));
            }
        }
        world.take_down(second);
        assert_writes_within(&mut world, first, 500);
    }
}
