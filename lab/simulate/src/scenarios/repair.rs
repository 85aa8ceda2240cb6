//! Scenarios of damaged files, in which a hasty repair loses a committed entry.

use synod_core::NodeId;
use synod_sim::faults::FaultKind;
use synod_store_sim::protocols::{BACKUP, RAFT, World};

use super::RunResult;
use super::cluster::{MILLISECOND, TIMEOUT, conclude, plan, plan_for, start, write};

/// Cuts off the files with this prefix within their headers.
fn truncate(world: &World, id: NodeId, prefix: &str) {
    let disk = world.disk(id);
    disk.names()
        .iter()
        .filter(|name| name.starts_with(prefix))
        .for_each(|name| disk.truncate(name, 20));
}

/// Stops a member for a moment, and damages the last entry of its log.
fn damage_last_entry(world: &mut World, id: NodeId) {
    world.stop_for_damage(id, TIMEOUT / 10);
    if let Some(batch) = world.stored_batches(id).iter().rfind(|batch| !batch.entries.is_empty()) {
        world.disk(id).flip(&batch.file, batch.range.start * 8);
    }
}

/// A follower's entry is damaged, and it reaches only an old leader, which has another one at that
/// index.
pub(crate) fn damaged_entry_was_replaced(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [old, second, third]) = start(RAFT, seed, plan(RAFT, seed, mutant, &[]));
    world.part(old, second);
    world.part(old, third);
    write(&mut world, old, 2);
    world.run_for(TIMEOUT * 5);
    let (leader, follower) =
        if world.leader() == Some(second) { (second, third) } else { (third, second) };
    write(&mut world, leader, 1);
    world.run_for(TIMEOUT * 2);
    damage_last_entry(&mut world, follower);
    world.heal_links();
    world.part(leader, old);
    world.part(leader, follower);
    conclude(world)
}

/// The leader commits an entry with one follower, and is isolated before it can report that.
/// Returns both.
fn commit_on_two(seed: u64, mutant: Option<&str>) -> (World, [NodeId; 2]) {
    let (mut world, [leader, follower, lagging]) = start(RAFT, seed, plan(RAFT, seed, mutant, &[]));
    world.part(leader, lagging);
    world.submit(leader);
    world.run_for(MILLISECOND * 2);
    world.part_one_way(leader, follower);
    world.run_for(TIMEOUT / 2);
    (world, [leader, follower])
}

fn lose_log(world: &mut World, id: NodeId) {
    world.stop_for_damage(id, TIMEOUT / 10);
    truncate(world, id, "log-");
    truncate(world, id, "outline");
}

/// A committed entry is damaged on a follower that reaches only a member without it.
pub(crate) fn damaged_entry_beside_lagging_peer(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [_, follower]) = commit_on_two(seed, mutant);
    damage_last_entry(&mut world, follower);
    conclude(world)
}

/// That follower loses its whole log instead.
pub(crate) fn lost_log_beside_lagging_peer(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [_, follower]) = commit_on_two(seed, mutant);
    lose_log(&mut world, follower);
    conclude(world)
}

/// The same, but it reaches both peers.
pub(crate) fn lost_log_between_unequal_peers(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [leader, follower]) = commit_on_two(seed, mutant);
    lose_log(&mut world, follower);
    world.heal_one_way(leader, follower);
    conclude(world)
}

/// An asynchronous primary saves writes in a snapshot that no backup gets. After the takeover that
/// snapshot is damaged.
pub(crate) fn damaged_state_of_lost_history(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan =
        plan(BACKUP, seed, mutant, &[("replication", "async"), ("backup_timeout", "1s")]);
    plan.snapshot_every = 8;
    let (mut world, [old, second, third]) = start(BACKUP, seed, plan);
    world.part(old, second);
    world.part(old, third);
    write(&mut world, old, 40);
    world.stop_for_damage(old, TIMEOUT * 5);
    truncate(&world, old, "snapshot-");
    world.run_for(TIMEOUT * 10);
    world.heal_links();
    world.run_for(TIMEOUT * 20);
    match world.repair_status(old) {
        Some(_) => Err("a repair needs no writes"),
        None => conclude(world),
    }
}

/// The primary of an asynchronous pair loses its log. In every other run, it has just saved writes
/// in a snapshot that its backup lacks.
pub(crate) fn cut_log_in_asynchronous_pair(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan =
        plan_for(2, BACKUP, seed, mutant, &[("replication", "async"), ("backup_timeout", "1s")]);
    plan.snapshot_every = 8;
    plan.faults = plan.faults.with(FaultKind::Decay);
    let (mut world, [primary, backup, _]) = start(BACKUP, seed, plan);
    write(&mut world, primary, 5);
    if seed.is_multiple_of(2) {
        world.part(primary, backup);
        write(&mut world, primary, 20);
    }
    world.stop_for_damage(primary, TIMEOUT / 10);
    truncate(&world, primary, "log-");
    if seed % 4 == 1 {
        truncate(&world, primary, "outline");
    }
    world.heal_links();
    world.run_for(TIMEOUT * 20);
    match world.repair_status(primary) {
        Some(_) => Err("a pair repairs itself"),
        None => conclude(world),
    }
}
