//! Members that write files of values with dictionaries, beside members and files without them.

use synod_core::NodeId;
use synod_sim::trace::Recorder;
use synod_sim::world::World;
use synod_store_sim::protocols::RAFT;
use synod_store_sim::store::{StoreSubject, ValueFormats};

use crate::{is_enough, run_options};

fn has_dictionary(world: &World<StoreSubject>) -> bool {
    let disk = world.disk(NodeId(1));
    let files = disk.names().into_iter().filter(|name| name.starts_with("values-"));
    files.filter_map(|name| disk.contents(&name)).any(|bytes| bytes.starts_with(b"SYNODVAL\x02"))
}

/// No fault loses a value, and members with a dictionary take part in repairs.
#[test]
fn both_formats_survive_faults() {
    for faults in ["all", "decay,read-error,power,snapshots"] {
        let options = run_options(faults, 10);
        let mut is_covered = false;
        for seed in 1.. {
            let plan = RAFT.draw(seed, &options).expect("Raft runs with these faults");
            let mut world = World::<StoreSubject>::with_config(
                &ValueFormats::Both,
                seed,
                plan,
                Recorder::default(),
            );
            world.compare_histories();
            world.run_for(options.safety);
            let has_dictionary = has_dictionary(&world);
            let outcome = world.run();
            assert_eq!(outcome.violation, None, "seed {seed} with {faults}");
            is_covered |= has_dictionary && outcome.counts.repaired > 0;
            if is_enough(seed, 100, is_covered) {
                break;
            }
        }
        assert!(is_covered, "{faults}");
    }
}
