//! Operators' accidents with data directories.

use std::collections::BTreeSet;

use synod_core::{Index, NodeId};
use synod_sim::disk::{Effect, Trap};
use synod_sim::family::Finality;
use synod_sim::faults::FaultKind;
use synod_sim::sweep::Proceed;
use synod_sim::trace::{self, Filter, Recorder};
use synod_store_sim::protocols::{ALL, MULTIPAXOS, RAFT, Simulator, World};

use crate::{is_enough, run_options, seeds};

/// Every accident happens, among crashes, partitions and growth, and none splits a cluster or
/// stalls it.
#[test]
fn a_cluster_keeps_one_history() {
    let accidents = "rollback,late-mount,clone,missed-restore,revert,volume-snapshots";
    let options = run_options(&format!("{accidents},growth,kill,power,partition,snapshots"), 8);
    let mut missing: BTreeSet<_> =
        FaultKind::ALL.iter().copied().filter(|kind| kind.is_accident()).collect();
    for simulator in ALL {
        let report =
            simulator.campaign(&mut (0..seeds(40).max(40)), &options, &mut |seed, outcome| {
                missing.retain(|kind| !outcome.counts.faults.contains_key(kind));
                if is_enough(seed + 1, 40, missing.is_empty()) { Proceed::No } else { Proceed::Yes }
            });
        let report = report.expect("it runs");
        assert!(report.failures.is_empty(), "{}", report.table());
    }
    assert!(missing.is_empty(), "these never happened: {missing:?}");
}

/// In this run, a reverted leader refuses a peer that has restarted since the snapshot. An
/// acknowledgement from before the revert is still in flight, and no connection is left to carry it.
#[test]
fn a_reverted_member_gets_nothing_from_a_peer_that_it_refuses() {
    let options = run_options("all", 15);
    let outcome = MULTIPAXOS.run(50_006_333, &options, Recorder::recording()).expect("it runs");
    assert_eq!(outcome.violation, None);

    let trace = trace::text(&outcome.happenings, &Filter::default());
    let (_, after_revert) = trace.split_once("n3 is reverted").expect("the leader is reverted");
    let (until_stop, _) = after_revert.split_once("n3 stops").expect("it notices the revert");
    assert!(until_stop.contains("n3 refuses a connection"), "{until_stop}");
    assert!(!until_stop.contains("n3 <= n1"), "{until_stop}");
}

/// The last entry in a machine's log files.
fn last_stored_entry(world: &World, id: NodeId) -> Option<Index> {
    let batches = world.stored_batches(id);
    batches.iter().flat_map(|batch| &batch.entries).map(|(at, _)| *at).max()
}

/// Rolls a follower back, and cuts its power after `calls` disk calls of its next run. Returns
/// whether the repaired log was on the disk by then, or `None` if the run needs fewer calls.
fn cut_power_in_repair(simulator: &Simulator, calls: u64) -> Option<bool> {
    let mut options = run_options("none", 8);
    options.nodes = Some(3);
    let mut plans = (1..).map(|seed| simulator.draw(seed, &options).expect("a plan"));
    let mut plan = plans.find(|plan| plan.finality() == Finality::Certain).expect("a plan");
    (plan.watchers, plan.passers, plan.preferred) = (0, false, Vec::new());
    plan.snapshot_every = 1000;
    let election = plan.election;
    let mut world = simulator.world(1, plan, Recorder::default());
    world.compare_histories();
    world.hush();
    world.run_for(election * 5);
    let leader = world.leader().expect("nothing has failed");
    world.submit(leader);
    world.run_for(election * 5);
    let follower = if leader == NodeId(1) { NodeId(2) } else { NodeId(1) };
    let end_of_copy = last_stored_entry(&world, follower);
    // This write reaches the follower after the copy is taken.
    world.submit(leader);
    assert!(world.roll_back(follower, election * 5), "{}", simulator.name());
    world.disk(follower).arm(Trap { skip: calls, only: None, effect: Effect::CutAfter });

    // The member restarts one election timeout after the power failure.
    let case = format!("{}, after {calls} disk calls", simulator.name());
    world.run_for(election / 5);
    let has_failed = (0..40).any(|_| {
        world.run_for(election / 4);
        world.stands_behind(follower).is_none()
    });
    assert_eq!(world.violation(), None, "{case}");
    if !has_failed {
        return None;
    }
    let is_repaired = last_stored_entry(&world, follower) > end_of_copy;
    for peer in (1..=3).map(NodeId).filter(|peer| *peer != follower) {
        world.part(follower, peer);
    }
    world.run_for(election * 2);
    assert_eq!(world.violation(), None, "{case}");
    assert_eq!(world.has_own_volume(follower), is_repaired, "{case}");
    world.heal_links();
    assert_eq!(world.judge().violation, None, "{case}");
    Some(is_repaired)
}

/// The power may fail at any disk call of a rolled-back member's repair. The simulator treats the
/// directory as an older copy exactly until the repaired log is on the disk.
#[test]
fn a_repair_ends_when_its_log_is_on_disk() {
    for simulator in [RAFT, MULTIPAXOS] {
        let outcomes: BTreeSet<bool> =
            (0..200).map_while(|calls| cut_power_in_repair(simulator, calls)).collect();
        assert_eq!(outcomes, BTreeSet::from([false, true]), "{}", simulator.name());
    }
}
