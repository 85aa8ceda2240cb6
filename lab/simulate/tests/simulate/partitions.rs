//! Raft with partitions of all eight shapes, with three, five and seven replicas.

use std::time::Duration;

use synod_core::NodeId;
use synod_sim::faults::FaultSet;
use synod_sim::partition::Shape;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{RAFT, World};

/// If a partition leaves a fully connected majority, it must decide within this.
const ELECTIONS_MAX: u32 = 10;

/// A flapping replica is cut off for half of this many phases.
const FLAPPING_PHASES: u32 = 8;

/// Whether some majority is still fully connected, in both directions.
fn leaves_a_quorum(nodes: u64, cuts: &[(NodeId, NodeId)]) -> bool {
    let reach = |a: u64, b: u64| {
        !cuts.contains(&(NodeId(a), NodeId(b))) && !cuts.contains(&(NodeId(b), NodeId(a)))
    };
    (0u64..1 << nodes).any(|set| {
        let members: Vec<u64> =
            (0..nodes).filter(|bit| set >> bit & 1 == 1).map(|bit| bit + 1).collect();
        members.len() as u64 > nodes / 2
            && members.iter().all(|a| members.iter().all(|b| a == b || reach(*a, *b)))
    })
}

/// The time from the partition to a new decision, in election timeouts; `None` if more than thirty.
fn recovery(shape: Shape, nodes: u64, seed: u64) -> (bool, Option<f64>) {
    let options = [("election_timeout", "1s"), ("election_jitter", "1s"), ("heartbeat", "100ms")];
    let options =
        options.iter().chain(&[("pre_vote", "on"), ("check_quorum", "on"), ("lease_reads", "off")]);
    let options = options.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let wishes =
        RunOptions { nodes: Some(nodes), faults: FaultSet::NONE, options, ..RunOptions::default() };
    let mut plan = RAFT.draw(seed, &wishes).expect("these are possible");
    let election = plan.election;
    (plan.clients, plan.watchers) = (0, 0);
    let mut world = RAFT.world(seed, plan, Recorder::default());
    world.run_for(Duration::from_secs(10));
    let cuts = world.fall_apart(shape, seed);
    assert!(!cuts.is_empty(), "{} of {nodes} cuts nothing", shape.name());
    let quorum = leaves_a_quorum(nodes, &cuts);
    if shape == Shape::Flapping {
        // From well below the election timeout to above it.
        let phase = election * (1 + seed as u32 % 8) / 6;
        let stall = longest_stall_while_flapping(&mut world, nodes, &cuts, phase);
        return (quorum, Some(stall.as_secs_f64() / election.as_secs_f64()));
    }
    // Isolated replicas may still decide what was in flight; only later decisions count.
    world.run_for(Duration::from_millis(500));
    let (began, before) = (world.now(), world.decided());
    while world.now() < began + election * 30 {
        (1..=nodes).for_each(|id| world.submit(NodeId(id)));
        world.run_for(Duration::from_millis(50));
        if world.decided() > before {
            assert_eq!(world.violation(), None);
            let took = world.now().since(began) + Duration::from_millis(500);
            return (quorum, Some(took.as_secs_f64() / election.as_secs_f64()));
        }
    }
    assert_eq!(world.violation(), None);
    (quorum, None)
}

/// Heals and cuts these links in turn, each time for `phase`; they are cut at first. Returns the
/// longest time without a decision.
fn longest_stall_while_flapping(
    world: &mut World,
    nodes: u64,
    cuts: &[(NodeId, NodeId)],
    phase: Duration,
) -> Duration {
    let mut decided_at = world.now();
    let mut longest = Duration::ZERO;
    for number in 0..FLAPPING_PHASES {
        let end = world.now() + phase;
        while world.now() < end {
            let before = world.decided();
            (1..=nodes).for_each(|id| world.submit(NodeId(id)));
            world.run_for(Duration::from_millis(50));
            longest = longest.max(world.now().since(decided_at));
            if world.decided() > before {
                decided_at = world.now();
            }
        }
        for &(from, to) in cuts {
            if number % 2 == 0 {
                world.heal_one_way(from, to);
            } else {
                world.part_one_way(from, to);
            }
        }
    }
    assert_eq!(world.violation(), None);
    assert!(longest < phase * FLAPPING_PHASES, "nothing was decided");
    longest
}

/// Every shape and size: a fully connected majority decides again within ten election timeouts.
#[test]
fn every_shape_that_leaves_a_quorum_recovers() {
    println!("{:<20}{:>6}{:>10}{:>10}{:>10}", "shape", "nodes", "quorum", "worst", "stuck");
    let seeds = crate::seeds(20);
    for shape in Shape::ALL {
        for nodes in [3, 5, 7] {
            let (mut worst, mut stuck, mut quorums) = (0.0f64, 0, 0);
            for seed in 1..=seeds {
                let (quorum, took) = recovery(shape, nodes, seed);
                quorums += u64::from(quorum);
                match took {
                    Some(took) => worst = worst.max(took),
                    None => stuck += 1,
                }
                if quorum {
                    let took = took.unwrap_or(f64::INFINITY);
                    assert!(
                        took <= f64::from(ELECTIONS_MAX),
                        "{} of {nodes}, seed {seed}: {took:.1} election timeouts",
                        shape.name()
                    );
                }
            }
            println!(
                "{:<20}{nodes:>6}{quorums:>7}/{seeds}{worst:>10.2}{stuck:>7}/{seeds}",
                shape.name()
            );
        }
    }
}
