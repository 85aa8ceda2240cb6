//! Scenarios of single protocols that a script cannot express: load, slow links, and the lies that
//! a seed draws.

use std::collections::BTreeMap;

use synod_core::{NodeId, Rng};
use synod_sim::faults::{Fault, FaultKind, Target};
use synod_sim::swarm::Detection;
use synod_sim::world::ReadLevel;
use synod_store_sim::protocols::{CAUSAL, PAXOS, PBFT, World};
use synod_store_sim::store::{Ask, Ended};

use super::RunResult;
use super::cluster::{MILLISECOND, TIMEOUT, conclude, plan, schedule, start, verdict, write};

const LIAR: NodeId = NodeId(4);

/// A packet takes many times as long as the replicas of Paxos wait for an open slot.
pub(crate) fn slow_rounds(seed: u64, mutant: Option<&str>) -> RunResult {
    let options =
        [("retry", "20ms"), ("patience", "20ms"), ("gossip", "1s"), ("backoff_max", "10s")];
    let mut plan = plan(PAXOS, seed, mutant, &options);
    plan.rates.delay_min = MILLISECOND * 300;
    let (mut world, [proposer, ..]) = start(PAXOS, seed, plan);
    for _ in 0..40 {
        world.submit(proposer);
        world.run_for(TIMEOUT);
        if world.decided() > 3 {
            return verdict(&world);
        }
    }
    Err("slow links are not dead")
}

/// A busy causal replica merges a peer's snapshot, and restarts soon after it has adopted the
/// result.
pub(crate) fn merge_under_load(seed: u64, mutant: Option<&str>) -> RunResult {
    let options = [
        ("gossip", "50ms"),
        ("resend", "100ms"),
        ("retain_bytes_max", "1"),
        ("inflight_max", "64"),
    ];
    let mut plan = plan(CAUSAL, seed, mutant, &options);
    (plan.nodes, plan.snapshot_every, plan.disk) = (2, 1, (MILLISECOND * 30, MILLISECOND * 40));
    let (mut world, [busy, peer, _]) = start(CAUSAL, seed, plan);
    world.part(busy, peer);
    write(&mut world, peer, 1);
    write(&mut world, busy, 30);
    world.heal_links();
    for _ in 0..200 {
        if world.vector(busy).is_some_and(|vector| vector.get(peer) > 0) {
            break;
        }
        write(&mut world, busy, 1);
    }
    world.run_for(Rng::new(seed).span(MILLISECOND * 30, MILLISECOND * 150));
    world.restart(busy, MILLISECOND);
    conclude(world)
}

/// A replica of PBFT misses decisions just before a view change, in which the next primary lies.
pub(crate) fn lies_in_view_change(seed: u64, mutant: Option<&str>) -> RunResult {
    let options = [("checkpoint_every", "40"), ("window", "80"), ("heartbeat", "250ms")];
    let mut plan = plan(PBFT, seed, mutant, &options);
    // Liars cooperate only in some views.
    let view = 1 + seed % 4;
    let primary_of = |view: u64| NodeId(view % 4 + 1);
    let lagging = primary_of(view + 2);
    plan.liars = vec![primary_of(view)];
    for next in 1..=view {
        schedule(
            &mut plan,
            TIMEOUT * next as u32,
            FaultKind::Transfer,
            Fault::Transfer { draw: next },
        );
    }
    let (mut world, _) = start(PBFT, seed, plan);
    world.run_for(TIMEOUT * view as u32 - MILLISECOND * 50);
    (1..=4).map(NodeId).for_each(|id| world.part(id, lagging));
    write(&mut world, primary_of(view - 1), 4);
    world.heal_links();
    world.run_for(TIMEOUT / 10);
    write(&mut world, lagging, 1);
    conclude(world)
}

/// A liar sends requests of its own, some of them in the name of the primary.
pub(crate) fn forged_requests(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(PBFT, seed, mutant, &[]);
    plan.liars = vec![LIAR];
    let (mut world, [primary, ..]) = start(PBFT, seed, plan);
    write(&mut world, LIAR, 30);
    world.run_for(TIMEOUT * 3);
    let client = world.invite();
    for value in 1..=30 {
        // Above the values that the simulator's own clients write.
        let put = Ask::Put { key: 0, value: value << 32, lease: 0 };
        world.visit(client, primary, put, ReadLevel::Linearizable);
        let reply = world.listen(world.now() + TIMEOUT * 10);
        if !reply.is_some_and(|(_, record)| matches!(record.ended, Ended::Said(_))) {
            return verdict(&world).and(Err("termination"));
        }
    }
    conclude(world)
}

/// On slow links a liar's false state arrives when the members have a snapshot at its index. Then
/// they restart.
pub(crate) fn false_snapshot(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(
        PBFT,
        seed,
        mutant,
        &[("snapshot_every", "1"), ("heartbeat", "50ms"), ("view_timeout", "2s")],
    );
    (plan.liars, plan.rates.delay_min) = (vec![LIAR], TIMEOUT / 4);
    let (mut world, honest) = start(PBFT, seed, plan);
    for _ in 0..5 {
        world.submit(honest[0]);
        world.run_for(TIMEOUT * 2);
        honest.into_iter().for_each(|id| world.restart(id, MILLISECOND));
        world.run_for(TIMEOUT * 3);
    }
    verdict(&world)
}

/// A member is killed right after it has restored a peer's snapshot, and starts again without any
/// peer.
pub(crate) fn kill_after_restore(seed: u64, mutant: Option<&str>) -> RunResult {
    let options = [("snapshot_every", "10"), ("log_bytes_max", "200")];
    let (mut world, others) = start(PBFT, seed, plan(PBFT, seed, mutant, &options));
    let late = NodeId(4);
    others.into_iter().for_each(|id| world.part(id, late));
    write(&mut world, others[0], 40);
    world.run_for(TIMEOUT);
    world.heal_links();
    let (before, end) = (world.contents(late), world.now() + TIMEOUT * 3);
    while world.contents(late) == before && world.now() < end {
        world.run_for(MILLISECOND / 4);
    }
    others.into_iter().for_each(|id| world.part(id, late));
    world.restart(late, MILLISECOND);
    conclude(world)
}

/// Snapshots fall due faster than the disks write them, while one replica of PBFT is down. It
/// returns to an idle cluster, which has dropped the decisions that it lacks.
pub(crate) fn burst_of_snapshots(seed: u64, mutant: Option<&str>) -> RunResult {
    let options = [
        ("snapshot_every", "3"),
        ("log_bytes_max", "1"),
        ("inflight_max", "16"),
        ("requests_max", "16"),
        // Above the last checkpoint, a replica could catch up from repeated votes.
        ("checkpoint_every", "2"),
        ("window", "40"),
    ];
    let mut plan = plan(PBFT, seed, mutant, &options);
    // Each replica then executes the decisions in other groups.
    plan.rates.delay_step = MILLISECOND * 5;
    let (mut world, others) = start(PBFT, seed, plan);
    let late = NodeId(4);
    world.take_down(late);
    for _ in 0..15 {
        world.submit(others[0]);
        world.run_for(MILLISECOND / 4);
    }
    world.run_for(TIMEOUT);
    world.bring_up(late);
    world.run_for(TIMEOUT * 5);
    let has_caught_up = world.contents(late) == world.contents(others[0]);
    verdict(&world).and(if has_caught_up { Ok(()) } else { Err("termination") })
}

/// Packets overtake each other, so a replica of Paxos asks for decisions that are on their way. It
/// gets a snapshot that is older than its own, and has no room for a third one.
pub(crate) fn late_snapshot(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(PAXOS, seed, mutant, &[("log_bytes_max", "1")]);
    plan.snapshot_every = 1;
    plan.rates.doublings_max = 6;
    plan.rates.delay_step = MILLISECOND * 10;
    let (mut world, [proposer, _, member]) = start(PAXOS, seed, plan);
    let snapshots = |world: &World| {
        let files = world.disk(member).files().into_iter();
        files.filter(|(name, _)| name.starts_with("snapshot-")).collect::<BTreeMap<_, _>>()
    };
    for _ in 0..100 {
        write(&mut world, proposer, 4);
        world.run_for(TIMEOUT);
        let before = snapshots(&world);
        if before.len() > 1 {
            let bytes = before.values().min().expect("there are two");
            world.disk(member).limit_data_volume(*bytes as u64 / 2);
            write(&mut world, proposer, 1);
            world.run_for(TIMEOUT * 5);
            if snapshots(&world).keys().last() == before.keys().last() {
                return Err("an ignored snapshot takes no room from the next one");
            }
            break;
        }
    }
    verdict(&world)
}

/// The next primary is gone, and the last write of another member hangs for long before its disk
/// recovers.
pub(crate) fn election_after_hang(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(PBFT, seed, mutant, &[]);
    plan.detection = Detection::Fixed;
    let hang = Fault::StuckDisk { target: Target::Node(NodeId(4)), lasts: TIMEOUT * 15 };
    schedule(&mut plan, MILLISECOND, FaultKind::StuckDisk, hang);
    let (mut world, [primary, next, third]) = start(PBFT, seed, plan);
    world.run_for(MILLISECOND * 10);
    world.hand_over(primary);
    world.take_down(next);
    world.run_for(TIMEOUT * 50);
    verdict(&world).and(if world.leader() == Some(third) { Ok(()) } else { Err("termination") })
}

/// The primary of PBFT is gone. One member asks for the next view before the other two have heard
/// that it suspects the primary.
pub(crate) fn early_view_change(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(PBFT, seed, mutant, &[]);
    plan.detection = Detection::Fixed;
    let (mut world, [primary, next, third]) = start(PBFT, seed, plan);
    let early = NodeId(4);
    world.part_one_way(early, next);
    world.part_one_way(early, third);
    world.take_down(primary);
    let end = world.now() + TIMEOUT * 3;
    while world.role_and_term(early).is_some_and(|(_, view)| view == 0) && world.now() < end {
        world.run_for(MILLISECOND);
    }
    world.run_for(MILLISECOND * 20);
    world.heal_links();
    world.run_for(TIMEOUT * 10);
    verdict(&world).and(if world.leader().is_some() { Ok(()) } else { Err("termination") })
}
