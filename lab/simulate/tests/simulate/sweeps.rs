//! The sweeps of every protocol: the same tests for each of them.

use std::collections::BTreeSet;

use synod_sim::disk::Call;
use synod_sim::sweep::Proceed;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{self, BACKUP, MULTIPAXOS, RAFT, Simulator};

use crate::{is_enough, run_options};

fn sweep(sim: &Simulator, faults: &str, mut seeds: std::ops::Range<u64>, seconds: u64) {
    let report = sim.campaign(&mut seeds, &run_options(faults, seconds), &mut |_, _| Proceed::Yes);
    let report = report.expect("every protocol runs on the usual numbers of replicas");
    assert!(report.failures.is_empty(), "{}", report.table());
}

/// Runs a few seeds twice, once recorded, and compares their hashes with the committed ones.
fn happens_alike(sim: &Simulator) {
    let options = run_options("all", 10);
    let mut hashes = String::new();
    for seed in [1, 7, 23, 42] {
        let once = sim.run(seed, &options, Recorder::default()).expect("it runs");
        let again = sim.run(seed, &options, Recorder::recording()).expect("it runs");
        assert_eq!(once.hash, again.hash, "seed {seed}");
        assert!(!again.happenings.is_empty());
        hashes += &format!("{seed}: {:016x}\n", once.hash);
    }
    // A change in the behaviour of the protocol, the log, the store or the simulator changes these.
    // Find out why, then update them with SYNOD_UPDATE=1.
    let path = format!("{}/tests/hashes/{}.txt", env!("CARGO_MANIFEST_DIR"), sim.name());
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        #[allow(
            clippy::disallowed_methods,
            reason = "a test's own file, and only when somebody asks for it"
        )]
        std::fs::write(&path, &hashes).expect("the folder of hashes can be written");
    }
    let committed =
        std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert_eq!(hashes, committed, "{path}");
}

macro_rules! stories {
    ($($name:ident: $protocol:ident,)*) => { $(
        mod $name {
            fn simulator() -> &'static super::Simulator {
                let name = <synod_protocols::$name::$protocol as synod_core::Described>::NAME;
                super::protocols::find(name).expect("every protocol is simulated")
            }

            /// With all faults, no property is violated, and every healed core
            /// decides again. `tests/loop` waits for this test, so it uses two threads.
            #[test]
            fn all_faults() {
                let end = crate::seeds(100);
                std::thread::scope(|scope| {
                    scope.spawn(|| super::sweep(simulator(), "all", 0..end / 2, 15));
                    super::sweep(simulator(), "all", end / 2..end, 15);
                });
            }

            /// All machines lose power at once, repeatedly, with every kind of loss: nothing
            /// acknowledged is lost.
            #[test]
            fn unsynced_data_lost_everywhere_at_once() {
                super::sweep(simulator(), "blackout,power,crash-point", 1000..1000 + crate::seeds(20), 15);
            }

            /// A seed always gives the same run, recorded or not, after any earlier runs, and on
            /// every machine.
            #[test]
            fn the_same_seed_happens_alike() {
                super::happens_alike(simulator());
            }
        }
    )* };
}

synod_protocols::each_protocol!(stories);

/// The view changed during a slow transfer, and the oracle did not wait for the second one. A false
/// alarm can have no mutant, so a change of what seeds draw makes this an ordinary seed.
#[test]
fn a_second_slow_transfer_is_no_violation() {
    sweep(BACKUP, "all", 554..555, 40);
}

/// Wiped members get their votes back by themselves, through crashes, partitions and further wipes.
#[test]
fn wiped_members_replace_themselves() {
    fn admitted(sim: &Simulator) -> u64 {
        let options = run_options("wipe,kill,partition,snapshots", 10);
        let replaces = |seed: &u64| sim.draw(*seed, &options).is_ok_and(|it| it.replaces_wiped());
        let run = |seed| {
            let outcome = sim.run(seed, &options, Recorder::default()).expect("it runs");
            assert!(
                outcome.violation.is_none(),
                "{} seed {seed}: {:?}",
                sim.name(),
                outcome.violation
            );
            outcome.counts.admitted
        };
        let mut admitted = 0;
        for (done, seed) in (1..).zip((0..1000).filter(replaces)) {
            admitted += run(seed);
            if is_enough(done, 12, admitted > 0) {
                break;
            }
        }
        admitted
    }
    let admitted = [RAFT, MULTIPAXOS, BACKUP].map(admitted);
    assert!(!admitted.contains(&0), "{admitted:?}");
}

/// The power fails while files of values are created, written, synced and deleted, and nothing
/// acknowledged is lost.
#[test]
fn the_power_fails_in_files_of_values() {
    let wanted = BTreeSet::from([Call::Create, Call::Write, Call::SyncData, Call::Remove]);
    let mut cut = BTreeSet::new();
    let options = run_options("power,crash-point", 15);
    let report = RAFT.campaign(&mut (0..150), &options, &mut |seed, outcome| {
        let sites = outcome.coverage.sites.iter();
        let hit = sites.filter(|(site, _, cuts)| site.file == "file of values" && *cuts > 0);
        cut.extend(hit.map(|(site, ..)| site.call));
        if is_enough(seed + 1, 150, cut.is_superset(&wanted)) { Proceed::No } else { Proceed::Yes }
    });
    let report = report.expect("it runs");
    assert!(report.failures.is_empty(), "{}", report.table());
    assert!(cut.is_superset(&wanted), "{cut:?}");
}

/// The slow heartbeat of a long run suits every protocol's other timeouts.
#[test]
fn every_protocol_starts_a_long_run() {
    let day = std::time::Duration::from_secs(86_400);
    for simulator in synod_store_sim::protocols::ALL {
        let plan = simulator.draw_long(1, day, day).expect("the options exist");
        let mut world = simulator.world(1, plan, Recorder::default());
        world.run_for(day / 1440);
        assert!(world.events_handled() > 0);
        assert_eq!(world.violation(), None, "{}", simulator.name());
    }
}
