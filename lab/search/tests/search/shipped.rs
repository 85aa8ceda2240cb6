//! Raft and Multi-Paxos as they ship violate no property within the bounds of any search.

use synod_protocols::multipaxos::MultiPaxos;
use synod_protocols::raft::Raft;
use synod_search::{Searchable, search};

use crate::replay;
use crate::searches::Search;

/// Runs the searches, and prints a table row for each.
fn assert_passes<P: Searchable>(searches: &[Search]) {
    let protocol = P::NAME;
    println!("| {protocol} | bounds | states |\n|---|---|--:|");
    for &chosen in searches {
        let bounds = chosen.bounds::<P>();
        let report = search::<P>(&bounds, None);
        if let Some(counter_example) = &report.counter_example {
            let path = replay::save::<P>(&format!("{chosen:?}"), counter_example);
            panic!(
                "{}\nTo play this schedule, open {path} in `synod play`, or run:\n\
                 synod simulate script --protocol {protocol} {path}",
                counter_example.script,
                path = path.display(),
            );
        }
        println!("| {} | {bounds} | {} |", chosen.subject(), report.states);
    }
}

/// Three of the smallest searches, which take seconds.
#[test]
fn both_protocols_pass_small_searches() {
    assert_passes::<Raft>(&[Search::EarlyElection, Search::Growth, Search::ReadOfFive]);
    assert_passes::<MultiPaxos>(&[Search::EarlyElection, Search::Growth, Search::ReadOfFive]);
}

/// Raft passes all searches.
#[test]
#[ignore = "long run: just prove"]
fn raft() {
    assert_passes::<Raft>(&Search::ALL);
}

/// Multi-Paxos passes all searches.
#[test]
#[ignore = "long run: just prove"]
fn multipaxos() {
    assert_passes::<MultiPaxos>(&Search::ALL);
}
