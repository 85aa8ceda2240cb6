//! Scripted failures of primary-backup that few seeds reach.

use std::time::Duration;

use synod_core::{NodeId, Time};
use synod_sim::faults::{Cue, Fault, FaultKind, Planned};
use synod_sim::swarm::{Changes, RunOptions};
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{BACKUP, World};

const MILLISECOND: Duration = Duration::from_millis(1);
/// When a cluster has settled, and its script begins.
const START: Duration = Duration::from_secs(5);

/// An idle cluster with a fast network and fast disks, at [`START`].
fn idle(nodes: u64, options: &[(&str, &str)], planned: Vec<Planned>) -> World {
    let timing =
        [("heartbeat", "100ms"), ("election_timeout", "1000ms"), ("backup_timeout", "1000ms")];
    let options = timing
        .iter()
        .chain(options)
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let options = RunOptions { nodes: Some(nodes), options, ..crate::run_options("none", 40) };
    let mut plan = BACKUP.draw(1, &options).expect("the options exist");
    (plan.watchers, plan.passers, plan.preferred) = (0, false, Vec::new());
    (plan.rates.delay_min, plan.rates.delay_step, plan.rates.doublings_max) =
        (MILLISECOND, MILLISECOND, 0);
    (plan.disk, plan.snapshot_every) = ((MILLISECOND / 10, MILLISECOND), 8);
    (plan.changes, plan.planned, plan.detection) =
        (Changes::Direct, planned, synod_node::Detection::Off);
    let mut world = BACKUP.world(1, plan, Recorder::default());
    world.hush();
    world.run_for(START);
    world
}

/// An asynchronous primary saves writes in a snapshot that no backup gets, and its files with this
/// prefix are truncated. Returns what its repair still waits for after the takeover.
fn repair_after_loss(prefix: &str, options: &[(&str, &str)]) -> Option<String> {
    let mut world = idle(3, &[options, &[("replication", "async")]].concat(), Vec::new());
    let old = world.leader().expect("nothing has failed");
    (1..=3).map(NodeId).filter(|id| *id != old).for_each(|id| world.part(old, id));
    for _ in 0..40 {
        world.submit(old);
        world.run_for(MILLISECOND * 10);
    }
    world.stop_for_damage(old, START);
    for (name, _) in world.disk(old).files().iter().filter(|(name, _)| name.starts_with(prefix)) {
        world.disk(old).truncate(name, 20);
    }
    world.run_for(START * 2);
    assert!(world.repair_status(old).is_some(), "{prefix}");
    world.heal_links();
    world.run_for(START * 4);
    let obstacle = world.repair_status(old).map(str::to_owned);
    if obstacle.is_none() {
        assert_eq!(
            world.contents(old),
            world.contents(world.leader().expect("a backup has taken over"))
        );
        assert_eq!(world.judge().violation, None, "{prefix}");
    }
    obstacle
}

/// A damaged member whose state is ahead of the new primary's log is repaired, although no client
/// writes.
#[test]
fn a_state_of_a_lost_history_is_repaired_in_an_idle_cluster() {
    for prefix in ["snapshot-", "log-"] {
        assert_eq!(repair_after_loss(prefix, &[]), None, "{prefix}");
        if cfg!(feature = "mutants") {
            assert!(
                repair_after_loss(prefix, &[("mutant", "repair-awaits-writes")]).is_some(),
                "{prefix}"
            );
        }
    }
}

/// Views change while no entry is decided. The operator does not take a member that came and left
/// meanwhile for an unused machine.
#[test]
fn the_operator_never_adds_a_removed_member_again() {
    // The draws that add a voter, and remove the sixth. The highest bit rules out a further request
    // in the next view.
    let (add, remove) = (1 << 63 | 2, 1 << 63 | 3 << 8 | 7);
    let request = |(step, draw)| Planned {
        at: Time::ZERO + START + MILLISECOND * 100 * step,
        cue: Cue::Clock,
        after: Duration::ZERO,
        kind: FaultKind::Members,
        fault: Fault::Members { draw },
    };
    let mut world =
        idle(5, &[("replication", "sync")], (1..).zip([add, remove, add]).map(request).collect());
    let primary = world.leader().expect("nothing has failed");
    let view = |world: &World, id| world.role_and_term(id).map(|(_, view)| view);
    let before = view(&world, primary).expect("it runs");
    world.stand_still(NodeId(primary.0 % 5 + 1), MILLISECOND * 500);
    let decided = world.decided();
    world.submit(primary);
    world.run_for(MILLISECOND * 400);
    assert!(
        view(&world, primary) >= Some(before + 3),
        "{:?} after {before}",
        view(&world, primary)
    );
    assert_eq!(world.decided(), decided);
    world.run_for(START);
    assert_eq!(view(&world, NodeId(7)), view(&world, primary));
    assert_eq!(world.judge().violation, None);
}

/// A client misses a lost write, which returns when its primary takes over again.
#[test]
fn a_lost_write_may_return() {
    crate::assert_seed_passes(BACKUP, 70_008_390, "all", 15);
}
