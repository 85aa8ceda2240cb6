//! PBFT with colluding Byzantine replicas: as many as it tolerates, and one more.

use std::time::Duration;

use synod_core::NodeId;
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{PBFT, World};

fn wishes(liars: usize) -> RunOptions {
    RunOptions {
        nodes: Some(4),
        faults: FaultSet::NONE,
        safety: Duration::from_secs(15),
        liars: Some(liars),
        ..RunOptions::default()
    }
}

/// With one liar of four no property is violated; with two some seed finds a violation, which shows
/// that the test works.
#[test]
fn one_liar_more_than_it_bears_is_noticed() {
    for seed in 1..=crate::seeds(25) {
        let outcome = PBFT.run(seed, &wishes(1), Recorder::default()).expect("it runs");
        assert_eq!(
            outcome.violation, None,
            "synod simulate --protocol pbft --nodes 4 --faults none --liars 1 --seed {seed}"
        );
    }
    let broken = (1..=2000).find_map(|seed| {
        let outcome = PBFT.run(seed, &wishes(2), Recorder::default()).expect("it runs");
        outcome.violation.map(|violation| (seed, violation))
    });
    let (seed, violation) = broken.expect("two liars of four break something");
    println!("seed {seed}: {violation}");
}

/// A liar may be the first to learn of a decision, and restart from a snapshot after it before the
/// others have learned of it. That is no violation: the ledger holds what correct replicas have
/// applied, and once they are back they decide the same.
#[test]
fn a_liar_that_is_the_first_to_know_breaks_nothing() {
    let mut first_to_know = 0;
    for seed in 1..=6 {
        let mut wishes = wishes(1);
        wishes.options = vec![("snapshot_every".to_owned(), "1".to_owned())];
        let plan = PBFT.draw(seed, &wishes).expect("four members are enough");
        let liar = plan.liars[0];
        let others: Vec<NodeId> = (1..=4).map(NodeId).filter(|id| *id != liar).collect();
        let mut world = PBFT.world(seed, plan, Recorder::default());
        let is_ahead = |world: &World| {
            world.stands_behind(liar).is_some_and(|known| known > world.decided() as u64)
        };
        let found = (0..20_000).any(|_| {
            world.run_for(Duration::from_micros(100));
            is_ahead(&world)
        });
        if !found {
            continue;
        }
        others.iter().for_each(|id| world.take_down(*id));
        // Long enough for a snapshot and its checkpoint.
        world.run_for(Duration::from_millis(200));
        world.take_down(liar);
        world.bring_up(liar);
        world.run_for(Duration::from_millis(1));
        let known = world.stands_behind(liar).expect("its disk is whole");
        first_to_know += u32::from(is_ahead(&world));
        assert_eq!(world.violation(), None, "seed {seed}");
        others.iter().for_each(|id| world.bring_up(*id));
        world.run_for(Duration::from_secs(10));
        assert_eq!(world.violation(), None, "seed {seed}");
        assert!(world.decided() as u64 >= known, "seed {seed}: what {liar:?} knew is decided");
    }
    assert!(first_to_know > 0, "no liar stood on what nobody else knew");
}

/// In this run, snapshots fall due while others are being written. A lagging replica needs one that
/// two others have saved alike.
#[test]
fn a_lagging_replica_catches_up_after_a_burst_of_snapshots() {
    let options = crate::run_options("delay,duplicate,revert", 15);
    let options = RunOptions { keep: Some(Vec::new()), ..options };
    let outcome = PBFT.run(50_000_198, &options, Recorder::default()).expect("it runs");
    assert_eq!(outcome.violation, None);
}
