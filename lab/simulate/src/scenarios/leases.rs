//! Scenarios of lease renewals that race with an expiry or a failover.

use synod_core::{NodeId, Rng};
use synod_sim::swarm::Detection;
use synod_store_sim::protocols::{PBFT, RAFT, World};
use synod_store_sim::store::{Ask, Ended};

use super::RunResult;
use super::cluster::{MILLISECOND, TIMEOUT, ask, conclude, plan, start};

/// In seconds, and so in timeouts.
const TTL: u32 = 10;
const GRANT: Ask = Ask::Grant { id: 1, ttl: TTL as i64 };
const RENEWAL: Ask = Ask::KeepAlive { id: 1 };

fn reply(world: &mut World) -> Option<Ended> {
    world.listen(world.now() + TIMEOUT * 10).map(|(_, record)| record.ended)
}

/// Lets a renewal get as far as the seed says: its read barrier, the leader, or the leader's
/// notice.
fn begin_renewal(world: &mut World, at: NodeId, seed: u64) {
    ask(world, at, RENEWAL);
    world.run_for(Rng::new(seed).span(MILLISECOND * 2, MILLISECOND * 7));
}

/// The leader restarts during a follower's renewal, and refuses it until the next election. Packets
/// are duplicated.
pub(crate) fn duplicated_refusals(seed: u64, mutant: Option<&str>) -> RunResult {
    /// Far more than a tenth of a timeout takes with one retry at a time.
    const EVENTS: u64 = 1000;
    let mut plan = plan(RAFT, seed, mutant, &[]);
    plan.rates.duplication = 0.5;
    let (mut world, [leader, follower, _]) = start(RAFT, seed, plan);
    begin_renewal(&mut world, follower, seed);
    world.restart(leader, MILLISECOND);
    for _ in 0..20 {
        let before = world.events_handled();
        world.run_for(TIMEOUT / 10);
        if world.events_handled() - before > EVENTS {
            return Err("retries are bounded");
        }
    }
    conclude(world)
}

/// The leader fails during the first renewal of a lease. Its successor may not know that the grant
/// is committed.
pub(crate) fn renewal_of_inherited_grant(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(RAFT, seed, mutant, &[]);
    plan.disk = (MILLISECOND * 30, MILLISECOND * 40);
    let (mut world, [leader, follower, successor]) = start(RAFT, seed, plan);
    ask(&mut world, follower, GRANT);
    world.run_for(MILLISECOND * 10);
    world.part(leader, successor);
    let is_granted = matches!(reply(&mut world), Some(Ended::Said(_)));
    begin_renewal(&mut world, follower, seed);
    world.restart(leader, TIMEOUT * 5);
    match reply(&mut world) {
        Some(Ended::Refused) if is_granted => Err("a live lease can be renewed"),
        _ => conclude(world),
    }
}

/// A renewal arrives while the revocation of its lease waits for slow disks.
pub(crate) fn renewal_during_revocation(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(RAFT, seed, mutant, &[]);
    plan.disk = (TIMEOUT / 10, TIMEOUT / 5);
    let (mut world, [leader, ..]) = start(RAFT, seed, plan);
    ask(&mut world, leader, GRANT);
    reply(&mut world);
    world.run_for(TIMEOUT * TTL + Rng::new(seed).span(MILLISECOND, TIMEOUT / 3));
    ask(&mut world, leader, RENEWAL);
    conclude(world)
}

/// A follower misses a renewal, and may succeed the leader.
pub(crate) fn missed_renewal(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [leader, successor, _]) = start(RAFT, seed, plan(RAFT, seed, mutant, &[]));
    ask(&mut world, leader, GRANT);
    world.run_for(TIMEOUT * (TTL - 3));
    world.part(leader, successor);
    ask(&mut world, leader, RENEWAL);
    world.run_for(TIMEOUT / 20);
    world.restart(leader, TIMEOUT * 5);
    conclude(world)
}

/// An isolated primary of PBFT revokes a lease that its successor renews.
pub(crate) fn revocation_of_isolated_primary(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [primary, backup, _]) = start(PBFT, seed, plan(PBFT, seed, mutant, &[]));
    // A first expiry makes the primary confirm its log, which it could not do in isolation.
    ask(&mut world, primary, Ask::Grant { id: 2, ttl: 1 });
    ask(&mut world, primary, GRANT);
    world.run_for(TIMEOUT * (TTL - 4));
    (1..=4).map(NodeId).filter(|id| *id != primary).for_each(|id| world.part(primary, id));
    ask(&mut world, backup, RENEWAL);
    conclude(world)
}

/// A deposed leader's notice reaches a follower just after that has answered the successor's survey.
pub(crate) fn renewal_after_survey(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(RAFT, seed, mutant, &[]);
    // The followers then elect a successor before the leader gives up.
    plan.detection = Detection::Fixed;
    let (mut world, [deposed, one, other]) = start(RAFT, seed, plan);
    ask(&mut world, deposed, GRANT);
    world.run_for(TIMEOUT * (TTL - 4));
    world.part(deposed, one);
    world.part(deposed, other);
    let end = world.now() + TIMEOUT * 3;
    while world.now() < end && world.leader().is_none_or(|leader| leader == deposed) {
        world.run_for(MILLISECOND / 4);
    }
    let [successor, follower] =
        if world.leader() == Some(one) { [one, other] } else { [other, one] };
    world.run_for(Rng::new(seed).span(MILLISECOND, MILLISECOND * 4));
    world.part(successor, follower);
    world.heal_one_way(deposed, follower);
    world.heal_one_way(follower, deposed);
    ask(&mut world, deposed, RENEWAL);
    world.run_for(MILLISECOND * 10);
    world.heal_links();
    conclude(world)
}
