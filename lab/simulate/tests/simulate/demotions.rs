//! Voters are demoted and promoted again under faults.

use synod_sim::faults::{Fault, Planned};
use synod_sim::swarm::Changes;
use synod_sim::trace::{self, Filter, Recorder};
use synod_store_sim::protocols::{BACKUP, MULTIPAXOS, PAXOS, RAFT};

/// Whether the operator will pick a voter. Runs without such a fault are not worth their time.
fn takes_a_vote(planned: &Planned) -> bool {
    matches!(planned.fault, Fault::Members { draw } if draw % 8 >= 5)
}

#[test]
fn demotions_are_safe() {
    let options = crate::run_options("members,kill,power,partition,reorder,snapshots", 4);
    let faults = Filter { kinds: vec!["fault".to_owned()], ..Filter::default() };
    for simulator in [RAFT, MULTIPAXOS, BACKUP, PAXOS] {
        let mut runs_with_demotions = 0;
        for seed in 1..2_000 {
            let mut plan = simulator.draw(seed, &options).expect("the options are valid");
            if !plan.planned.iter().any(takes_a_vote)
                || plan.nodes < 3
                || plan.changes != Changes::Requested
            {
                continue;
            }
            plan.changes = Changes::Demotions;
            let mut world = simulator.world(seed, plan, Recorder::recording());
            world.run_for(options.safety);
            let outcome = world.judge();
            assert_eq!(outcome.violation, None, "{}, seed {seed}", simulator.name());
            runs_with_demotions +=
                u64::from(trace::text(&outcome.happenings, &faults).contains("Demote"));
            if runs_with_demotions == crate::seeds(20) {
                break;
            }
        }
        assert_eq!(runs_with_demotions, crate::seeds(20), "{}", simulator.name());
    }
}
