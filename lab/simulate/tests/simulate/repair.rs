//! Clusters repair damaged files, as long as a copy exists, and refuse to run otherwise.

use std::time::Duration;

use synod_core::{Index, NodeId};
use synod_sim::disk::{Call, Effect, Trap};
use synod_sim::family::Finality;
use synod_sim::faults::{FaultKind, FaultSet};
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{BACKUP, MULTIPAXOS, PBFT, RAFT, Simulator, World};

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Three idle members whose last four entries are writes, each in a batch of its own; and their
/// election timeout.
fn with_four_entries(sim: &Simulator) -> (World, Duration) {
    let options = RunOptions { nodes: Some(3), faults: FaultSet::NONE, ..RunOptions::default() };
    let mut plans =
        (1..).map(|seed| sim.draw(seed, &options).expect("three replicas are possible"));
    let mut plan =
        plans.find(|plan| plan.finality() == Finality::Certain).expect("there is no end");
    (plan.watchers, plan.passers, plan.preferred) = (0, false, Vec::new());
    let election = plan.election;
    let mut world = sim.world(1, plan, Recorder::default());
    world.hush();
    world.run_for(election * 3);
    for _ in 0..4 {
        world.submit(world.leader().expect("nothing has failed"));
        world.run_for(election / 5);
    }
    assert_eq!(world.decided(), 4);
    (world, election)
}

/// Damages entry `e` of member `m` for each bit `4 * m + e` of `case`; returns whether the cluster
/// was repaired.
fn damage(sim: &Simulator, case: usize) -> bool {
    let (mut world, election) = with_four_entries(sim);
    let (before, mut indexes) = (world.contents(NodeId(1)), [Index::ZERO; 4]);
    for (member, id) in MEMBERS.into_iter().enumerate() {
        world.stop_for_damage(id, election / 10);
        let batches = world.stored_batches(id);
        for (entry, batch) in
            (0..4).rev().zip(batches.iter().rev().filter(|batch| !batch.entries.is_empty()))
        {
            assert_eq!(batch.entries.len(), 1);
            indexes[entry] = batch.entries[0].0;
            if case >> (4 * member + entry) & 1 == 1 {
                world
                    .disk(id)
                    .flip(&batch.file, batch.range.start * 8 + case % (batch.range.len() * 8));
            }
        }
    }
    world.run_for(election * 4);
    assert_eq!(world.violation(), None, "case {case:012b}");
    let lost: Vec<u64> = (0..4)
        .filter(|entry| case >> entry & 0x111 == 0x111)
        .map(|entry| indexes[entry].0)
        .collect();
    for id in MEMBERS {
        match world.repair_status(id) {
            None => {
                assert_eq!((world.contents(id), &lost[..]), (before, &[][..]), "case {case:012b}")
            }
            Some(status) => {
                assert_eq!(named(status), Some(lost.clone()), "case {case:012b}: {status}")
            }
        }
    }
    match lost.is_empty() {
        true => assert_eq!(world.judge().violation, None, "case {case:012b}"),
        false => assert_eq!(world.leader(), None, "case {case:012b}"),
    }
    lost.is_empty()
}

/// The entries that a member reports as lost.
fn named(status: &str) -> Option<Vec<u64>> {
    let (list, _) = status.strip_prefix("no member has an intact copy of ")?.split_once(';')?;
    let span = |text: &str| {
        let numbers: Vec<u64> = text.split(' ').filter_map(|word| word.parse().ok()).collect();
        numbers[0]..=numbers[numbers.len() - 1]
    };
    Some(list.split(", ").flat_map(span).collect())
}

/// Runs the first seeds that draw the fault `decay`, with whatever other faults they draw.
fn sweep(sim: &Simulator) {
    let count = crate::seeds(40);
    let options = RunOptions {
        faults: FaultSet::all(),
        safety: Duration::from_secs(15),
        ..RunOptions::default()
    };
    let decays =
        |seed: &u64| sim.draw(*seed, &options).is_ok_and(|plan| plan.faults.has(FaultKind::Decay));
    let (mut repaired, mut failures) = (0, 0);
    for (done, seed) in (1..).zip((0..).filter(decays)) {
        let outcome = sim.run(seed, &options, Recorder::default()).expect("it was drawn");
        repaired += outcome.counts.repaired;
        if let Some(violation) = outcome.violation {
            println!("{}, seed {seed}: {violation:?}", sim.name());
            failures += 1;
        }
        if crate::is_enough(done, 40, repaired > count / 2) {
            break;
        }
    }
    println!("{}: {repaired} repairs, {failures} failures", sim.name());
    assert!(failures == 0 && repaired > count / 2);
}

/// Runs the first seeds that draw the fault `read-error`, among crashes and snapshots.
fn read_errors(sim: &Simulator, nodes: u64) {
    let faults = FaultSet::parse("read-error,snapshots,kill,power,loss").expect("they exist");
    let options = RunOptions {
        nodes: Some(nodes),
        faults,
        safety: Duration::from_secs(10),
        ..RunOptions::default()
    };
    let draws = |seed: &u64| {
        sim.draw(*seed, &options).is_ok_and(|plan| plan.faults.has(FaultKind::ReadError))
    };
    let mut repaired = 0;
    for (done, seed) in (1..).zip((0..).filter(draws)) {
        let outcome = sim.run(seed, &options, Recorder::default()).expect("it was drawn");
        assert_eq!(outcome.violation, None, "seed {seed}, {nodes} members");
        repaired += outcome.counts.repaired;
        if crate::is_enough(done, 15, repaired > 0) {
            break;
        }
    }
    assert!(repaired > 0, "{nodes} members");
}

/// Runs the first seeds with the trial of combined damage.
fn combined_damage(sim: &Simulator, options: RunOptions) {
    let faults = FaultSet::parse("combined-damage,snapshots").expect("they exist");
    let options = RunOptions { faults, safety: Duration::from_secs(1), ..options };
    let mut healed = 0;
    for (done, seed) in (1..).zip(0..) {
        let outcome = sim.run(seed, &options, Recorder::default()).expect("it was drawn");
        assert_eq!(outcome.violation, None, "seed {seed}");
        healed += outcome.counts.repaired;
        if crate::is_enough(done, 30, healed > 0) {
            break;
        }
    }
    assert!(healed > 0);
}

/// A pair with a witness heals from damage on both members.
#[test]
fn a_pair_heals_from_combined_damage() {
    combined_damage(
        RAFT,
        RunOptions { has_witness: true, nodes: Some(2), ..RunOptions::default() },
    );
}

/// Each of these seeds has a full volume in a constellation that a hundred seeds seldom have. A
/// change of what seeds draw makes them ordinary seeds.
#[test]
fn rare_combinations_heal() {
    for (seed, has_witness, faults) in [
        (1217, false, "combined-damage,snapshots,kill,loss,members"), // The leader cannot send.
        (1245, false, "combined-damage,snapshots,kill,loss,members"), // A snapshot is refused.
        (75_003_016, false, "combined-damage,loss,members"),          // No snapshot can free files.
        (70_002_631, false, "combined-damage,snapshots,members"), // Peers have compacted the values.
        (1118, true, "combined-damage,snapshots,kill,loss"),      // Stale files have the room.
    ] {
        let faults = FaultSet::parse(faults).expect("they exist");
        let safety = Duration::from_secs(2);
        let nodes = has_witness.then_some(2);
        let options = RunOptions { faults, safety, has_witness, nodes, ..RunOptions::default() };
        let outcome = RAFT.run(seed, &options, Recorder::default()).expect("it was drawn");
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
}

/// A repair replaces the log as soon as the disk has room, and then fails to write the outline. The
/// next start finds the new, shorter log.
#[test]
fn a_failed_step_may_have_replaced_the_log() {
    crate::assert_seed_passes(MULTIPAXOS, 70_008_967, "all", 15);
}

/// On a nearly full volume, other files need room for their last copies before a snapshot can free
/// the first one.
#[test]
fn a_repair_keeps_the_reserve_for_the_last_copies() {
    crate::assert_seed_passes(BACKUP, 70_009_554, "combined-damage", 15);
}

/// A swap fails, and its reply needs a damaged value.
#[test]
fn a_damaged_reply_stops_no_member() {
    crate::assert_seed_passes(PBFT, 70_002_150, "all", 15);
}

/// A leader that cannot send its state keeps its entries for the peers that lag.
#[test]
fn a_damaged_leader_keeps_its_log() {
    crate::assert_seed_passes(MULTIPAXOS, 75_002_248, "combined-damage", 2);
}

/// After a long load, a full volume has no room to spare for the compacted versions in memory.
#[test]
fn compacted_versions_take_no_room_from_a_repair() {
    crate::assert_seed_passes(RAFT, 60_001_433, "combined-damage", 15);
}

/// A lone member does not stop if only the reply of a write needs a damaged value.
#[test]
fn an_unreadable_reply_stops_no_member() {
    let faults = FaultSet::parse("read-error").expect("it exists");
    let safety = Duration::from_secs(5);
    let options = RunOptions { faults, safety, nodes: Some(1), ..RunOptions::default() };
    let outcome = RAFT.run(424, &options, Recorder::default()).expect("it was drawn");
    assert_eq!(outcome.violation, None);
}

/// Makes a follower's values unreadable, and cuts its power after `syncs` syncs of its directory in
/// its next run. Returns whether the run needs that many syncs.
///
/// The log itself is intact, and the repair replaces it by a shorter one above the same snapshot.
fn cut_power_in_repair_of_values(sim: &Simulator, syncs: u64) -> bool {
    let options = RunOptions { nodes: Some(3), faults: FaultSet::NONE, ..RunOptions::default() };
    let mut plans = (1..).map(|seed| sim.draw(seed, &options).expect("a plan"));
    let mut plan = plans.find(|plan| plan.finality() == Finality::Certain).expect("a plan");
    (plan.watchers, plan.passers, plan.preferred) = (0, false, Vec::new());
    plan.snapshot_every = 20;
    let election = plan.election;
    let mut world = sim.world(1, plan, Recorder::default());
    world.hush();
    world.run_for(election * 3);
    let values = |world: &World, id| {
        world.disk(id).files().into_iter().find(|(name, _)| name.starts_with("values-"))
    };
    for _ in 0..100 {
        if MEMBERS.iter().all(|id| values(&world, *id).is_some()) {
            break;
        }
        world.submit(world.leader().expect("nothing has failed"));
        world.run_for(election / 5);
    }
    // Each election leaves records that a checkpoint does not repeat.
    for _ in 0..2 {
        world.hand_over(world.leader().expect("nothing has failed"));
        world.run_for(election * 2);
    }

    let follower = if world.leader() == Some(NodeId(1)) { NodeId(2) } else { NodeId(1) };
    world.stop_for_damage(follower, election / 10);
    let (name, _) = values(&world, follower).expect("a snapshot has stored values");
    // The first block follows a header of 12 bytes.
    world.disk(follower).make_unreadable(&name, 12);
    let trap = Trap { skip: syncs, only: Some(Call::SyncDir), effect: Effect::CutAfter };
    world.disk(follower).arm(trap);
    world.run_for(election * 8);
    let case = format!("{}, after {syncs} syncs", sim.name());
    assert_eq!(world.violation(), None, "{case}");
    assert_eq!(world.repair_status(follower), None, "{case}");
    assert_eq!(world.contents(follower), world.contents(NodeId(3)), "{case}");
    world.disk(follower).coverage().sites.iter().any(|(_, _, power_failures)| *power_failures > 0)
}

/// The power may fail whenever a repair has put a file in place. The next start finds the old log or the new
/// one, and the member has forgotten nothing.
#[test]
fn a_repair_of_values_survives_a_power_failure() {
    for sim in [RAFT, MULTIPAXOS] {
        let syncs = (0..50).take_while(|syncs| cut_power_in_repair_of_values(sim, *syncs)).count();
        assert!((3..50).contains(&syncs), "{}: {syncs} syncs", sim.name());
    }
}

macro_rules! tests {
    ($($name:ident: $simulator:ident,)*) => { $(
        mod $name {
            use synod_store_sim::protocols::$simulator;

            /// The experiment of Alagappan et al. (FAST 2018): four entries on three members,
            /// damaged in all 4,096 ways.
            #[test]
            #[ignore = "long run: just prove"]
            fn every_way_to_damage_four_entries() {
                assert_eq!((0..4096).filter(|case| super::damage($simulator, *case)).count(), 2401);
            }

            /// A sample of those ways.
            #[test]
            fn some_ways_to_damage_four_entries() {
                let (step, expected) = if crate::is_full_run() { (13, 150..250) } else { (67, 30..50) };
                let repaired = (0..4096).step_by(step).filter(|case| super::damage($simulator, *case)).count();
                assert!(expected.contains(&repaired), "{repaired} were repaired");
            }

            /// Unreadable sectors and damaged values lose nothing, with peers and without.
            #[test]
            fn read_errors_are_repaired() {
                super::read_errors($simulator, 1);
                super::read_errors($simulator, 3);
            }

            /// Damage on all members heals beside compactions, comparisons, transfers and a full
            /// volume.
            #[test]
            fn combined_damage_heals() {
                super::combined_damage($simulator, super::RunOptions { nodes: Some(3), ..Default::default() });
            }

            /// Damage on any number of replicas, among all other faults, loses nothing and is
            /// repaired.
            #[test]
            fn decay_is_repaired() {
                super::sweep($simulator);
            }
        }
    )* };
}

tests! {
    raft: RAFT,
    multipaxos: MULTIPAXOS,
    backup: BACKUP,
}
