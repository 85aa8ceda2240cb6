//! The sweeps of every protocol: the same tests for each row of the command line's table.
//!
//! A protocol that is added to `crates/cli/src/simulate/families` is included automatically.

#[path = "../../cli/src/simulate/families/mod.rs"]
mod families;

use std::time::Duration;

use synod_sim::family::Family;
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::sweep::{self, GoOn};
use synod_sim::trace::Recorder;

fn wishes(faults: &str, seconds: u64) -> RunOptions {
    let faults = FaultSet::parse(faults).expect("the faults exist");
    RunOptions { faults, safety: Duration::from_secs(seconds), ..RunOptions::default() }
}

fn sweep<F: Family>(faults: &str, seeds: std::ops::Range<u64>, seconds: u64) {
    let report = sweep::campaign::<F>(seeds, &wishes(faults, seconds), |_, _| GoOn::Yes);
    let report = report.expect("every protocol runs on the usual numbers of replicas");
    assert!(report.failures.is_empty(), "{}", report.table());
}

/// Runs a few seeds twice, once recorded, and compares their hashes with the committed ones.
fn happens_alike<F: Family>() {
    let wishes = wishes("all", 10);
    let mut hashes = String::new();
    for seed in [1, 7, 23, 42] {
        let once = sweep::run::<F>(seed, &wishes, Recorder::default()).expect("it runs");
        let again = sweep::run::<F>(seed, &wishes, Recorder::recording()).expect("it runs");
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
            type Family = super::families::Simulated<synod_protocols::$name::$protocol>;

            /// Two hundred seeds with all faults: no property is violated, and every healed core decides again.
            #[test]
            fn two_hundred_seeds_of_everything() {
                super::sweep::<Family>("all", 0..200, 15);
            }

            /// All machines lose power at once, repeatedly, with every kind of loss: nothing acknowledged is
            /// lost.
            #[test]
            fn unsynced_data_lost_everywhere_at_once() {
                super::sweep::<Family>("blackout,power,crash-point", 1000..1040, 15);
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

/// Seeds that once failed in campaigns of ten thousand, each for a different reason.
#[test]
fn what_broke_once_stays_whole() {
    let wishes = wishes("all", 40);
    macro_rules! seeds {
        ($($family:ident: $($seed:literal)*,)*) => { $($({
            let outcome = sweep::run::<families::$family>($seed, &wishes, Recorder::default()).expect("it runs");
            assert!(outcome.violation.is_none(), "{} {}: {:?}", <families::$family as synod_sim::family::Family>::NAME, $seed, outcome.violation);
        })*)* };
    }
    seeds! {
        // The floor passed messages that an adopted snapshot lacks; an own snapshot replaced an adopted one at
        // the same position; a peer's replaced the one that the log stood on.
        CausalFamily: 1135 1778 5648 4618,
        // An isolated replica raised the view above the others'; an isolated primary followed itself; an
        // overloaded backup caught up step by step; a backup was sent a snapshot before its own state for ever;
        // a backup that had accepted the next view confirmed the old primary again.
        BackupFamily: 6685 7926 3733 152 2496 4725,
        // Choices that memory had discarded were missing from the checkpoint.
        PaxosFamily: 3921,
        // A mark that was never written; a misdirected one; a reply to an old term's round; a snapshot from
        // before its creator joined, which names no members; a snapshot that was begun twice.
        RaftFamily: 7827 4881 1724 2475,
        PowFamily: 655,
        // A liar's snapshot replaced an own one on the disk; replies caused requests until memory was full. The
        // revocation of an old primary expired a lease that its successor, or it itself after it adopted a
        // snapshot, had renewed. A liar that was the first to learn of a decision was checked at its restart.
        PbftFamily: 478 3516 1682 475 837 871 1114 1858 8091,
    }
}
