//! Voters are demoted and promoted again under faults.

use synod_sim::faults::FaultKind;
use synod_sim::swarm::Changes;
use synod_sim::trace::{self, Filter, Recorder};
use synod_store_sim::protocols::{BACKUP, MULTIPAXOS, PAXOS, RAFT};

#[test]
fn demotions_are_safe() {
    let options = crate::run_options("members,kill,power,partition,reorder,snapshots", 20);
    let faults = Filter { kinds: vec!["fault".to_owned()], ..Filter::default() };
    for simulator in [RAFT, MULTIPAXOS, BACKUP, PAXOS] {
        let mut runs_with_demotions = 0;
        for seed in 1..10_000 {
            let mut plan = simulator.draw(seed, &options).expect("the options are valid");
            if !plan.faults.has(FaultKind::Members) || plan.changes != Changes::Requested {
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
