//! Scenarios of members that join or stop.

use synod_core::{NodeId, Rng};
use synod_sim::faults::{Fault, FaultKind, Target};
use synod_sim::swarm::Changes;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{Plan, RAFT, World};
use synod_wal::sim_disk::Loss;

use super::RunResult;
use super::cluster::{
    MILLISECOND, START, TIMEOUT, conclude, plan, schedule, start, verdict, write,
};

/// Plans the request to add a fourth voter, one timeout after the beginning.
fn plan_addition(seed: u64, mutant: Option<&str>, options: &[(&str, &str)]) -> Plan {
    let mut plan = plan(RAFT, seed, mutant, options);
    (plan.changes, plan.is_automatic) = (Changes::Requested, false);
    // The highest bit rules out a further request.
    schedule(&mut plan, TIMEOUT, FaultKind::Members, Fault::Members { draw: 1 << 63 | 3 });
    plan
}

/// A member is down while another is added, which may be the leader when it returns.
pub(crate) fn unknown_leader(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [leader, absent, _]) =
        start(RAFT, seed, plan_addition(seed, mutant, &[("pre_vote", "on")]));
    // The request is refused unless all voters are connected when it is checked.
    world.run_for(TIMEOUT + Rng::new(seed).span(MILLISECOND, MILLISECOND * 8));
    world.take_down(absent);
    world.run_for(TIMEOUT * 2);
    world.restart(leader, TIMEOUT / 2);
    world.run_for(TIMEOUT * 5);
    world.bring_up(absent);
    conclude(world)
}

/// All disks hang in the middle of an addition, until its request has timed out.
pub(crate) fn addition_times_out(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan_addition(seed, mutant, &[("disk_stuck_after", "60s")]);
    let (after, lasts) =
        (TIMEOUT + Rng::new(seed).span(MILLISECOND, MILLISECOND * 8), plan.patience * 2);
    for target in [1, 2, 3].map(NodeId).map(Target::Node) {
        schedule(&mut plan, after, FaultKind::StuckDisk, Fault::StuckDisk { target, lasts });
    }
    let (mut world, _) = start(RAFT, seed, plan);
    world.run_for(lasts);
    conclude(world)
}

/// The leader hands over just after a follower has stopped.
pub(crate) fn rolling_stop(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut world, [leader, running, stopped]) = start(RAFT, seed, plan(RAFT, seed, mutant, &[]));
    world.restart(stopped, TIMEOUT * 3);
    world.run_for(TIMEOUT / 4);
    world.hand_over(leader);
    world.run_for(TIMEOUT / 4);
    if world.leader() != Some(running) {
        return Err("a stopping leader hands over to a running member");
    }
    conclude(world)
}

/// A cluster that the first two founders have started alone.
fn start_without(seed: u64, plan: Plan, late: NodeId) -> World {
    let mut world = RAFT.world(seed, plan, Recorder::default());
    world.hush();
    world.run_for(MILLISECOND * 50);
    world.part(late, NodeId(1));
    world.part(late, NodeId(2));
    world.run_for(START);
    world.heal_links();
    world
}

/// A client sends a new kind of command while a late founder of an older release is barred.
pub(crate) fn new_command_beside_barred(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut plan, late) = (plan(RAFT, seed, mutant, &[]), NodeId(3));
    (plan.changes, plan.older) = (Changes::Requested, vec![late]);
    plan.faults = plan.faults.with(FaultKind::Members);
    schedule(&mut plan, TIMEOUT * 4, FaultKind::OlderRelease, Fault::NewCommand { draw: seed });
    let mut world = start_without(seed, plan, late);
    world.run_for(TIMEOUT * 3);
    let before = world.decided();
    world.run_for(TIMEOUT * 2);
    if world.decided() > before {
        Err("a new command waits for all members")
    } else {
        verdict(&world)
    }
}

/// A founder starts without its volume while it is cut off, and meets its peers only after a
/// blackout.
pub(crate) fn late_mount_before_blackout(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut plan, stray) = (plan(RAFT, seed, mutant, &[]), NodeId(1));
    // The founder waits for its silent peers before it starts.
    let start_alone = TIMEOUT * 35;
    let unmount = Fault::Accident { target: Target::Node(stray), lasts: TIMEOUT * 120, draw: 0 };
    schedule(&mut plan, MILLISECOND, FaultKind::LateMount, unmount);
    schedule(
        &mut plan,
        start_alone + TIMEOUT,
        FaultKind::Blackout,
        Fault::Blackout { loss: Loss::Suffix, down: TIMEOUT },
    );
    let mut world = RAFT.world(seed, plan, Recorder::default());
    world.compare_histories();
    world.hush();
    world.run_for(START);
    world.part(stray, NodeId(2));
    world.part(stray, NodeId(3));
    world.run_for(start_alone);
    write(&mut world, NodeId(2), 100);
    world.run_for(TIMEOUT * 5);
    world.heal_links();
    world.run_for(TIMEOUT * 5);
    verdict(&world)
}

/// A member restarts while the links to it are clogged, so its peers see no connection close.
pub(crate) fn unnoticed_restart(seed: u64, mutant: Option<&str>) -> RunResult {
    let (mut plan, restarted) = (plan(RAFT, seed, mutant, &[("heartbeat", "500ms")]), NodeId(1));
    // These draws name the links from members 2 and 3.
    for draw in [1 << 32, 2] {
        schedule(&mut plan, MILLISECOND, FaultKind::Clog, Fault::Clog { draw, lasts: TIMEOUT * 6 });
    }
    let mut world = RAFT.world(seed, plan, Recorder::default());
    world.compare_histories();
    world.hush();
    world.run_for(START + TIMEOUT / 10);
    world.part(restarted, NodeId(2));
    world.part(restarted, NodeId(3));
    world.restart(restarted, TIMEOUT / 10);
    world.run_for(TIMEOUT / 5);
    world.heal_links();
    conclude(world)
}
