//! The search finds mutants by a violated property. It is told which bounds to use, but never the
//! schedule.
//!
//! Every mutant of the two protocols is listed here: with the search that finds it, or with the
//! reason why none can. The simulator finds those of the second kind (`synod simulate mutants`).

use std::time::Instant;

use synod_protocols::multipaxos::MultiPaxos;
use synod_protocols::raft::Raft;
use synod_search::{Property, Searchable, search};
use synod_sim::families::Simulated;
use synod_sim::family::Family;
use synod_sim::script::Runner;

use crate::replay;
use crate::searches::Search;

/// Whether the search reaches a mutant.
#[derive(Clone, Copy)]
enum Reach {
    /// This search finds it.
    By(Search),
    /// No search finds it, for this reason.
    Never(&'static str),
}

use Reach::{By, Never};

const LIVENESS: Reach =
    Never("It only delays or stops progress, and the search checks safety alone.");
const SNAPSHOTS: Reach = Never("It needs a snapshot, and the search takes none.");
const FORWARDING: Reach =
    Never("It needs a write at a follower and a duplicated message; the search has neither.");
const TWO_SPARES: Reach = Never(
    "Its known counter-example adds two voters and has two writes, which is beyond the bounds.",
);
const ASSERTION: Reach =
    Never("An assertion stops the member before any property can be violated.");

const RAFT: &[(&str, Reach)] = &[
    ("commit-old-term", By(Search::Replication)),
    ("change-too-early", By(Search::SingleChanges)),
    ("leaves-joint-early", By(Search::DoubleChange)),
    ("members-when-committed", By(Search::SingleChanges)),
    ("read-across-terms", By(Search::Reads)),
    ("read-joins-sent-request", By(Search::TwoFollowerReads)),
    ("asks-every-member", By(Search::FollowerReads)),
    ("request-confirms-all-reads", By(Search::MixedReads)),
    ("any-asker-is-quorum", By(Search::ReadOfFive)),
    ("read-ignores-outgoing", By(Search::ReadInChange)),
    ("read-too-early", By(Search::Reads)),
    ("lease-by-old-clock", By(Search::Leases)),
    ("lease-survives-transfer", By(Search::Transfer)),
    ("hint-ends-lease", By(Search::EarlyElection)),
    ("vote-before-disk", By(Search::Disks)),
    ("ack-before-disk", By(Search::Disks)),
    ("counts-itself-early", By(Search::Disks)),
    ("counts-old-writes", By(Search::SlowDisk)),
    ("commit-unverified", By(Search::FollowerReads)),
    ("vote-ignores-log", By(Search::Elections)),
    ("delivery-skips", ASSERTION),
    ("forward-twice", FORWARDING),
    ("snapshot-forgets-joint", SNAPSHOTS),
    ("sends-snapshot-without-members", SNAPSHOTS),
    ("forgets-its-disk", LIVENESS),
    ("silent-to-old-terms", LIVENESS),
    ("never-looks-back", LIVENESS),
    ("longer-log-waits", LIVENESS),
    ("keeps-slow-timeout", LIVENESS),
    ("gives-way-forever", LIVENESS),
    ("repeats-hopeless-election", LIVENESS),
    ("deposes-distant-winner", LIVENESS),
];

const MULTIPAXOS: &[(&str, Reach)] = &[
    ("takes-any-ballot", By(Search::Reordering)),
    ("leaves-gaps", By(Search::Reordering)),
    ("accepts-below-promise", By(Search::Reordering)),
    ("acks-over-gaps", By(Search::Reordering)),
    ("learns-old-ballot", By(Search::Reordering)),
    ("promise-leaves-out", By(Search::Reordering)),
    ("forgets-promise", By(Search::Disks)),
    ("promise-before-disk", By(Search::Disks)),
    ("ballot-before-disk", By(Search::Disks)),
    ("ack-before-disk", By(Search::Disks)),
    ("counts-itself-early", By(Search::Disks)),
    ("counts-old-writes", By(Search::SlowDisk)),
    ("counts-old-members", By(Search::DoubleChange)),
    ("leads-unprepared", TWO_SPARES),
    ("no-barrier", TWO_SPARES),
    ("read-too-early", By(Search::FollowerReads)),
    ("read-across-ballots", By(Search::Reads)),
    ("read-joins-sent-request", By(Search::TwoFollowerReads)),
    ("asks-every-member", By(Search::FollowerReads)),
    ("request-confirms-all-reads", By(Search::MixedReads)),
    ("any-asker-is-quorum", By(Search::ReadOfFive)),
    ("lease-by-old-clock", By(Search::Leases)),
    ("promises-despite-lease", By(Search::Leases)),
    ("lease-survives-transfer", By(Search::Transfer)),
    ("hint-ends-lease", By(Search::EarlyElection)),
    ("delivery-skips", ASSERTION),
    (
        "fills-gap-with-command",
        Never(
            "All members apply the same write twice, which violates none of the four properties.",
        ),
    ),
    ("forward-twice", FORWARDING),
    ("snapshot-forgets-members", SNAPSHOTS),
    ("checkpoint-forgets", SNAPSHOTS),
    ("forgets-snapshot-need", LIVENESS),
    ("retention-fills-memory", LIVENESS),
    ("silent-to-old-ballots", LIVENESS),
];

/// Searches for each mutant that is within reach, replays its counter-example, and prints a table
/// row for every mutant.
fn assert_found<P: Searchable>(mutants: &[(&str, Reach)])
where
    Simulated<P>: Family<Protocol = P>,
{
    println!("| mutant of {} | result | search | seconds |\n|---|---|---|--:|", P::NAME);
    let mut survivors = Vec::new();
    for &(mutant, reach) in mutants {
        let chosen = match reach {
            By(chosen) => chosen,
            Never(reason) => {
                println!("| `{mutant}` | out of reach. {reason} | | |");
                continue;
            }
        };
        let began = Instant::now();
        let report = search::<P>(&chosen.bounds::<P>(), Some(mutant));
        let seconds = began.elapsed().as_secs_f64();
        let Some(counter_example) = report.counter_example else {
            survivors.push(mutant);
            continue;
        };
        let path = replay::save::<P>(mutant, &counter_example);
        let property = counter_example.violation.property;
        assert_ne!(property, Property::NoPanic, "{} shows only a failed assertion", path.display());
        replay::assert_fails_as_script(&counter_example, Runner::of::<Simulated<P>>());
        println!("| `{mutant}` | violates {property} | {} | {seconds:.1} |", chosen.subject());
    }
    assert!(survivors.is_empty(), "these mutants pass their search: {survivors:?}");
    let found = mutants.iter().filter(|(_, reach)| matches!(reach, By(_))).count();
    println!("{}: found {found} of {} mutants", P::NAME, mutants.len());
}

/// Returns the rows of the table with these names.
fn select(table: &[(&'static str, Reach)], names: &[&str]) -> Vec<(&'static str, Reach)> {
    let rows: Vec<_> = table.iter().copied().filter(|(name, _)| names.contains(name)).collect();
    assert_eq!(rows.len(), names.len(), "one of {names:?} is not in the table");
    rows
}

fn assert_all_listed<P: Searchable>(table: &[(&str, Reach)]) {
    let mut listed: Vec<&str> = table.iter().map(|(name, _)| *name).collect();
    let mut declared: Vec<&str> = P::mutants().into_iter().map(|(name, _)| name).collect();
    listed.sort_unstable();
    declared.sort_unstable();
    assert_eq!(listed, declared);
}

/// A new mutant must get a search, or a reason why it has none.
#[test]
fn every_mutant_is_listed() {
    assert_all_listed::<Raft>(RAFT);
    assert_all_listed::<MultiPaxos>(MULTIPAXOS);
}

/// Each of the four properties can fail, and the script runner confirms it.
#[test]
fn each_property_finds_a_mutant() {
    assert_found::<Raft>(&select(
        RAFT,
        &["vote-before-disk", "leaves-joint-early", "hint-ends-lease"],
    ));
    assert_found::<MultiPaxos>(&select(MULTIPAXOS, &["accepts-below-promise"]));
}

/// Runs one search on one mutant of Raft or Multi-Paxos, to try bounds. Without the variable it
/// tries a quick example.
///
/// `SYNOD_SEARCH="raft commit-old-term Replication" cargo test --workspace --test search one_mutant
/// -- --nocapture`
#[test]
fn one_mutant() {
    let choice =
        std::env::var("SYNOD_SEARCH").unwrap_or("raft vote-ignores-log Elections".to_owned());
    let words: Vec<&str> = choice.split_whitespace().collect();
    let [protocol, mutant, name] = words[..] else {
        panic!("SYNOD_SEARCH must be `PROTOCOL MUTANT SEARCH`")
    };
    let Some(chosen) = Search::ALL.into_iter().find(|chosen| format!("{chosen:?}") == name) else {
        panic!("there is no search {name}; the searches are {:?}", Search::ALL);
    };
    match protocol {
        "raft" => assert_found::<Raft>(&[(mutant, By(chosen))]),
        "multipaxos" => assert_found::<MultiPaxos>(&[(mutant, By(chosen))]),
        _ => panic!("the search knows the protocols raft and multipaxos, but not {protocol}"),
    }
}

/// The search finds all mutants of Raft that are within its reach.
#[test]
#[ignore = "long run: just prove"]
fn raft() {
    assert_found::<Raft>(RAFT);
}

/// The search finds all mutants of Multi-Paxos that are within its reach.
#[test]
#[ignore = "long run: just prove"]
fn multipaxos() {
    assert_found::<MultiPaxos>(MULTIPAXOS);
}
