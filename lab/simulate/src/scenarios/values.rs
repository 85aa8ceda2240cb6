//! Scenarios of the store's value files.

use std::io::ErrorKind;
use std::ops::Range;

use synod_core::NodeId;
use synod_sim::faults::{Fault, FaultKind};
use synod_store_sim::protocols::{RAFT, World};
use synod_store_sim::store::Ask;
use synod_wal::sim_disk::Call;

use super::RunResult;
use super::cluster::{MILLISECOND, TIMEOUT, ask, conclude, plan, schedule, start, verdict};

fn overwrite(world: &mut World, at: NodeId, values: Range<u64>) {
    for value in values {
        // Above the values that the simulator's own clients write.
        ask(world, at, Ask::Put { key: 0, value: (1 << 32) + value, lease: 0 });
        world.run_for(MILLISECOND * 5);
    }
}

/// A compaction removes damaged values during their repair, and a snapshot then replaces the log
/// that had them.
pub(crate) fn compaction_during_repair(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(RAFT, seed, mutant, &[]);
    plan.snapshot_every = 50;
    schedule(
        &mut plan,
        TIMEOUT,
        FaultKind::ReadError,
        Fault::ReadError { draw: seed, down: TIMEOUT },
    );
    let (mut world, [leader, ..]) = start(RAFT, seed, plan);
    overwrite(&mut world, leader, 0..30);
    world.run_for(TIMEOUT + MILLISECOND * 60);
    overwrite(&mut world, leader, 30..35);
    ask(&mut world, leader, Ask::Compact { revision: 35 });
    overwrite(&mut world, leader, 35..60);
    conclude(world)
}

/// A member has files that only its last snapshot needs, and cannot write the values of a new one.
pub(crate) fn failing_seals(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(RAFT, seed, mutant, &[]);
    plan.snapshot_every = 40;
    let (mut world, [leader, follower, _]) = start(RAFT, seed, plan);
    overwrite(&mut world, leader, 0..45);
    let (before, mut failures) = (world.decided(), 0..300);
    world.disk(follower).on_call(move |call, name| {
        let fails = call == Call::Write && name.starts_with("values-") && failures.next().is_some();
        if fails { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    });
    ask(&mut world, leader, Ask::Compact { revision: 45 });
    overwrite(&mut world, leader, 45..55);
    world.run_for(TIMEOUT / 10);
    // Each attempt proposes one empty command.
    if world.decided() > before + 30 {
        Err("snapshots that free nothing are rare")
    } else {
        verdict(&world)
    }
}
