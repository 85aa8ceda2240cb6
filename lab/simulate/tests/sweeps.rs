//! The sweeps of every protocol: the same tests for each of them.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_sim::disk::Call;
use synod_sim::family::Family;
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::sweep::GoOn;
use synod_sim::trace::Recorder;
use synod_simulate::store;

fn wishes(faults: &str, seconds: u64) -> RunOptions {
    let faults = FaultSet::parse(faults).expect("the faults exist");
    RunOptions { faults, safety: Duration::from_secs(seconds), ..RunOptions::default() }
}

fn sweep<F: Family>(faults: &str, seeds: std::ops::Range<u64>, seconds: u64) {
    let report = store::campaign::<F>(seeds, &wishes(faults, seconds), |_, _| GoOn::Yes);
    let report = report.expect("every protocol runs on the usual numbers of replicas");
    assert!(report.failures.is_empty(), "{}", report.table());
}

/// Runs a few seeds twice, once recorded, and compares their hashes with the committed ones.
fn happens_alike<F: Family>() {
    let wishes = wishes("all", 10);
    let mut hashes = String::new();
    for seed in [1, 7, 23, 42] {
        let once = store::run::<F>(seed, &wishes, Recorder::default()).expect("it runs");
        let again = store::run::<F>(seed, &wishes, Recorder::recording()).expect("it runs");
        assert_eq!(once.hash, again.hash, "seed {seed}");
        assert!(!again.happenings.is_empty());
        hashes += &format!("{seed}: {:016x}\n", once.hash);
    }
    // A change in the behaviour of the protocol, the log, the store or the simulator changes these. Find out
    // why, then update them with SYNOD_UPDATE=1.
    let path = format!("{}/tests/hashes/{}.txt", env!("CARGO_MANIFEST_DIR"), F::NAME);
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        #[allow(
            clippy::disallowed_methods,
            reason = "a test's own file, and only when somebody asks for it"
        )]
        std::fs::write(&path, &hashes).expect("the folder of hashes can be written");
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert_eq!(hashes, committed, "{path}");
}

macro_rules! stories {
    ($($name:ident: $protocol:ident,)*) => { $(
        mod $name {
            type Family = synod_sim::families::Simulated<synod_protocols::$name::$protocol>;

            /// A hundred seeds with all faults: no property is violated, and every healed core decides again.
            #[test]
            fn a_hundred_seeds_of_everything() {
                super::sweep::<Family>("all", 0..100, 15);
            }

            /// All machines lose power at once, repeatedly, with every kind of loss: nothing acknowledged is
            /// lost.
            #[test]
            fn unsynced_data_lost_everywhere_at_once() {
                super::sweep::<Family>("blackout,power,crash-point", 1000..1020, 15);
            }

            /// A seed always gives the same run, recorded or not, after any earlier runs, and on every machine.
            #[test]
            fn the_same_seed_happens_alike() {
                super::happens_alike::<Family>();
            }
        }
    )* };
}

synod_protocols::each_protocol!(stories);

/// Seeds that once failed. A change of what seeds draw makes them ordinary ones.
#[test]
fn what_broke_once_stays_whole() {
    // Duplicated refusals multiplied the retries of a request.
    sweep::<synod_sim::families::RaftFamily>("all", 233..234, 15);
    // A new leader renewed a lease whose revocation it had inherited, and not yet applied.
    sweep::<synod_sim::families::RaftFamily>("all", 3899..3900, 40);
    // The snapshot that a follower needed was outdated again before the leader noticed the need.
    sweep::<synod_sim::families::MultiPaxosFamily>("all", 1560..1561, 15);
    // The view changed during a slow transfer, and the oracle did not wait for the second one.
    sweep::<synod_sim::families::BackupFamily>("all", 554..555, 40);
    // Only the sender of a snapshot could confirm the decisions after it.
    sweep::<synod_sim::families::PbftFamily>("all", 6..7, 15);
}

/// Wiped members get their votes back by themselves, through crashes, partitions and further wipes.
#[test]
fn wiped_members_replace_themselves() {
    fn admitted<F: Family>() -> u64 {
        let options = wishes("wipe,kill,partition,snapshots", 10);
        let replaces = |seed: &u64| store::draw::<F>(*seed, &options).is_ok_and(|it| it.replaces_wiped());
        let run = |seed| {
            let outcome = store::run::<F>(seed, &options, Recorder::default()).expect("it runs");
            assert!(outcome.violation.is_none(), "{} seed {seed}: {:?}", F::NAME, outcome.violation);
            outcome.counts.admitted
        };
        (0..1000).filter(replaces).take(12).map(run).sum()
    }
    use synod_sim::families::{BackupFamily, MultiPaxosFamily, RaftFamily};
    let admitted = [admitted::<RaftFamily>(), admitted::<MultiPaxosFamily>(), admitted::<BackupFamily>()];
    assert!(!admitted.contains(&0), "{admitted:?}");
}

/// The power fails while files of values are created, written, synced and deleted, and nothing acknowledged is lost.
#[test]
fn the_power_fails_in_files_of_values() {
    let mut cut = BTreeSet::new();
    let options = wishes("power,crash-point", 15);
    let report = store::campaign::<synod_sim::families::RaftFamily>(0..150, &options, |_, outcome| {
        let sites = outcome.coverage.sites.iter();
        let hit = sites.filter(|(site, _, cuts)| site.file == "file of values" && *cuts > 0);
        cut.extend(hit.map(|(site, ..)| site.call));
        GoOn::Yes
    });
    let report = report.expect("it runs");
    assert!(report.failures.is_empty(), "{}", report.table());
    let wanted = [Call::Create, Call::Write, Call::SyncData, Call::Remove];
    assert!(cut.is_superset(&wanted.into()), "{cut:?}");
}
