//! The queue in simulated clusters, under crashes, partitions and disk faults.

mod common;

use jobs::Queue;
use synod::sim::Simulation;

#[test]
fn the_queue_survives_faults() {
    let summary = Simulation::new(Queue::default, common::commands())
        .invariant(|queue| queue.jobs.len() as u64 + queue.completed == queue.enqueued)
        .model(Vec::new(), common::model)
        .seeds(1..=30)
        .check();
    println!("{summary}");
}
