//! The causal algorithms and brute force both give the recorded verdicts of `testdata/causal`.
//!
//! The files have the five examples of Bouajjani et al. (POPL'17), a thousand small histories, and
//! four further examples. They call a level a *class*.
//!
//! The causal levels are weak causal consistency (CC), causal memory (CM) and causal convergence
//! (CCv). The files also record whether the last reads of all processes agree on each key, which is
//! a test of convergence that ignores times.

use serde_json::Value as Json;
use synod_check::budget::Budget;
use synod_check::history::History;
use synod_check::reads_from::ReadsFrom;
use synod_check::verdict::Level;
use synod_check::{brute, causal, eventual, sequential};

use crate::common;

/// The published name of each class, and our level.
const CLASSES: [(&str, Level); 4] = [
    ("causal_CM", Level::CausalMemory),
    ("causal_CC", Level::Causal),
    ("causal_CCv", Level::CausalConvergence),
    ("pram", Level::Pram),
];

/// Compares the algorithms and brute force with the recorded `verdicts` of one history.
fn assert_verdicts(name: &str, history: &History, verdicts: &Json) {
    // The algorithms need the write that each read saw, which unique values determine.
    let reads_from = ReadsFrom::of(history).expect("values are unique");
    for (class, level) in CLASSES {
        let published = verdicts[class].as_bool();
        assert!(published.is_some(), "{name} has no {class}");
        assert_eq!(brute::holds(history, level), published, "brute force, {name}, {class}");
        let violates = causal::violates(&reads_from, level, &Budget::default()).expect("small");
        assert_eq!(Some(!violates), published, "algorithm, {name}, {class}");
    }
    let violates = sequential::violates(&reads_from, &Budget::default()).expect("small");
    assert_eq!(Some(!violates), verdicts["sequential"].as_bool(), "algorithm, {name}, sequential");
    // A file without real time has no verdict on linearizability, so compare only where both the
    // file and brute force have one.
    for (class, level) in [("linearizable", Level::Linearizable), ("sequential", Level::Sequential)]
    {
        if let (Some(published), Some(found)) =
            (verdicts[class].as_bool(), brute::holds(history, level))
        {
            assert_eq!(found, published, "brute force, {name}, {class}");
        }
    }
    assert_eq!(
        Some(eventual::last_reads_agree(history)),
        verdicts["last_reads_agree"].as_bool(),
        "{name}"
    );
    assert_eq!(
        brute::last_reads_agree(history),
        verdicts["last_reads_agree"].as_bool(),
        "{name}, last reads"
    );
}

/// The paper's examples, which separate the causal levels, get the paper's verdicts.
#[test]
fn the_five_histories_of_the_paper_get_their_verdicts() {
    for (name, text, verdicts) in common::popl17_cases() {
        assert_verdicts(&name, &common::popl17(&text), &verdicts);
    }
}

/// Each of the thousand small histories gets its recorded verdict at every level.
#[test]
fn the_thousand_small_histories_get_their_verdicts_in_every_class() {
    let directory = common::testdata();
    let text =
        std::fs::read_to_string(directory.join("causal/small_histories.jsonl")).expect("histories");
    let mut seen = 0;
    for line in text.lines() {
        let json: Json = serde_json::from_str(line).expect("json");
        assert_verdicts(
            &format!("small history {}", json["id"]),
            &common::history(&json),
            &json["verdicts"],
        );
        seen += 1;
    }
    assert_eq!(seen, 1000);
}

/// The four examples in `testdata/causal/examples` get their recorded verdicts.
#[test]
fn the_examples_get_their_verdicts() {
    let directory = common::testdata();
    for name in ["sequential", "linearizable", "not-sequential", "not-convergent"] {
        let text = std::fs::read_to_string(directory.join(format!("causal/examples/{name}.json")))
            .expect("an example");
        let json: Json = serde_json::from_str(&text).expect("json");
        assert_verdicts(name, &common::history(&json), &json["verdicts"]);
    }
}
