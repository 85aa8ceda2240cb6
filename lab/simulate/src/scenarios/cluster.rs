//! The cluster that scenarios begin with, and their common steps.

use std::time::Duration;

use synod_core::{NodeId, Time};
use synod_sim::faults::{Cue, Fault, FaultKind, FaultSet, Planned};
use synod_sim::swarm::{Detection, RunOptions};
use synod_sim::trace::Recorder;
use synod_sim::world::ReadLevel;
use synod_store_sim::protocols::{Plan, Simulator, World};
use synod_store_sim::store::Ask;

use super::RunResult;

pub(super) const MILLISECOND: Duration = Duration::from_millis(1);
/// The election timeout.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);
/// When the cluster has settled, and the scenario begins.
pub(super) const START: Duration = Duration::from_secs(6);

/// Three members (four under PBFT) without faults, whose packets and syncs take about a
/// millisecond.
pub(super) fn plan(
    simulator: &Simulator,
    seed: u64,
    mutant: Option<&str>,
    options: &[(&str, &str)],
) -> Plan {
    plan_for(3.max(*simulator.nodes().start()), simulator, seed, mutant, options)
}

/// As [`plan`], for this number of members.
pub(super) fn plan_for(
    nodes: u64,
    simulator: &Simulator,
    seed: u64,
    mutant: Option<&str>,
    options: &[(&str, &str)],
) -> Plan {
    let fixed = [
        ("heartbeat", "100ms"),
        ("election_timeout", "1s"),
        ("election_jitter", "1s"),
        ("clock_drift_max", "100ms"),
        ("disk_stuck_after", "2s"),
        ("view_timeout", "1s"),
        ("lease_reads", "off"),
    ];
    let known = fixed.iter().filter(|(name, value)| simulator.has_option(name, value));
    let options = known.chain(options).copied().chain(mutant.map(|name| ("mutant", name)));
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let options =
        RunOptions { nodes: Some(nodes), faults: FaultSet::NONE, options, ..RunOptions::default() };
    let mut plan = simulator.draw(seed, &options).expect("the options exist");
    (plan.watchers, plan.passers, plan.preferred) = (0, false, Vec::new());
    (plan.rates.delay_min, plan.rates.delay_step, plan.rates.doublings_max) =
        (MILLISECOND, MILLISECOND / 10, 0);
    (plan.disk, plan.detection) = ((MILLISECOND / 2, MILLISECOND), Detection::Off);
    (plan.patience, plan.waits_for_leader) = (TIMEOUT * 10, true);
    plan
}

/// An idle cluster, and its first three members with the leader first.
pub(super) fn start(simulator: &Simulator, seed: u64, plan: Plan) -> (World, [NodeId; 3]) {
    let mut world = simulator.world(seed, plan, Recorder::default());
    world.hush();
    world.run_for(START);
    let mut members = [1, 2, 3].map(NodeId);
    members.sort_by_key(|id| Some(*id) != world.leader());
    (world, members)
}

pub(super) fn ask(world: &mut World, at: NodeId, request: Ask) {
    let client = world.invite();
    world.visit(client, at, request, ReadLevel::Linearizable);
}

pub(super) fn write(world: &mut World, at: NodeId, count: u64) {
    for _ in 0..count {
        world.submit(at);
        world.run_for(MILLISECOND * 10);
    }
}

/// What the oracles have found so far.
pub(super) fn verdict(world: &World) -> RunResult {
    world.violation().map_or(Ok(()), |violation| Err(violation.property))
}

/// Runs for some timeouts with the present partition, and then with none.
pub(super) fn conclude(mut world: World) -> RunResult {
    world.run_for(TIMEOUT * 6);
    world.heal_links();
    world.run_for(TIMEOUT * 3);
    world.judge().violation.map_or(Ok(()), |violation| Err(violation.property))
}

/// Plans a fault for this long after the scenario's beginning.
pub(super) fn schedule(plan: &mut Plan, after: Duration, kind: FaultKind, fault: Fault) {
    plan.faults = plan.faults.with(kind);
    plan.planned.push(Planned {
        at: Time::ZERO + START + after,
        cue: Cue::Clock,
        after: Duration::ZERO,
        kind,
        fault,
    });
}
