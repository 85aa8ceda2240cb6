//! Causal broadcast with the production log and store: availability that no total order allows.
//! (The sweeps of all protocols are in `sweeps.rs`.)

use std::time::Duration;

use synod_core::{NodeId, Vector};
use synod_protocols::causal;
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{CAUSAL, World};

fn quiet_world(nodes: u64) -> World {
    let wishes = RunOptions {
        nodes: Some(nodes),
        faults: FaultSet::NONE,
        safety: Duration::from_secs(600),
        options: vec![
            ("gossip".to_owned(), "50ms".to_owned()),
            ("resend".to_owned(), "100ms".to_owned()),
        ],
        ..RunOptions::default()
    };
    let mut plan = CAUSAL.draw(1, &wishes).expect("so many replicas are possible");
    plan.snapshot_every = 10;
    plan.options.typed_mut::<causal::Options>().retain_bytes_max = 2_000;
    let mut world = CAUSAL.world(1, plan, Recorder::default());
    world.hush();
    world.run_for(Duration::from_secs(1));
    world
}

fn vector(world: &World, id: u64) -> Vector {
    world.vector(NodeId(id)).cloned().expect("the replica is up")
}

fn everything_parted(world: &mut World, nodes: u64) {
    for one in 1..=nodes {
        for other in one + 1..=nodes {
            world.part(NodeId(one), NodeId(other));
        }
    }
}

/// Five isolated replicas: each applies its writes within one write of its disk, for the whole
/// partition. That is so long that all of them discard messages which the others lack; after it all
/// have everything, by merging.
#[test]
fn each_alone_in_a_partition_takes_writes() {
    let mut world = quiet_world(5);
    everything_parted(&mut world, 5);
    for round in 1..=60 {
        for id in 1..=5 {
            world.submit(NodeId(id));
        }
        world.run_for(Duration::from_millis(50));
        for id in 1..=5 {
            assert_eq!(
                vector(&world, id),
                Vector::from_iter([(NodeId(id), round)]),
                "alone, n{id} goes on"
            );
        }
    }
    assert_eq!(world.decided(), 300);
    world.heal_links();
    world.run_for(Duration::from_secs(60));
    assert_eq!(world.violation(), None);
    let all = Vector::from_iter((1..=5).map(|id| (NodeId(id), 60)));
    // If two replicas had snapshots of different states at one position, one of them moved on with
    // an empty broadcast.
    let first = vector(&world, 1);
    assert!(first.dominates(&all), "n1 has everything: {first:?}");
    for id in 2..=5 {
        assert_eq!(vector(&world, id), first, "n{id} has what n1 has");
    }
    let contents: Vec<u64> = (1..=5).filter_map(|id| world.contents(NodeId(id))).collect();
    assert_eq!(contents, [contents[0]; 5], "all hold the same");
}

/// Two of three replicas are lost for good: the third continues, and none of its acknowledged
/// writes is lost in a power failure.
#[test]
fn one_left_of_three_goes_on() {
    let mut world = quiet_world(3);
    world.take_down(NodeId(2));
    world.take_down(NodeId(3));
    for _ in 0..10 {
        world.submit(NodeId(1));
        world.run_for(Duration::from_millis(50));
    }
    assert_eq!(vector(&world, 1), Vector::from_iter([(NodeId(1), 10)]));
    assert_eq!(world.violation(), None);
}
