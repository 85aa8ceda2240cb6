//! The ladder, each algorithm by itself, and brute force all give the recorded verdicts of
//! `tests/data/causal`.
//!
//! The files have the five examples of Bouajjani et al. (POPL'17), a thousand small histories, and
//! four further examples. They also record whether the last reads of all processes agree on each
//! key, which is a test of convergence that ignores times.

use crate::budget::Budget;
use crate::check::{self, Wanted};
use crate::formats::Reader;
use crate::history::History;
use crate::reads_from::ReadsFrom;
use crate::referees::brute;
use crate::verdict::{Property, Report};
use crate::{causal, eventual, sequential};
use std::path::Path;

use serde_json::Value as Json;

fn read(text: &str) -> History {
    Reader::default().read_all(text.as_bytes(), "test").expect(text).remove(0)
}

fn file(name: &str) -> String {
    std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/causal").join(name),
    )
    .expect(name)
}

/// Asserts the recorded `verdicts` of one history, and that no two verdicts contradict each other.
fn assert_verdicts(text: &str, verdicts: &Json) -> Report {
    let history = read(text);
    let budget = Budget::default();
    let report = check::check(&history, Wanted::All, &budget);
    let found = |level| report.finding(level)?.verdict.decided();
    // The ladder skips an algorithm whose verdict is implied, so each is also run by itself.
    let reads_from = ReadsFrom::of(&history).expect("values are unique");
    for name in ["sequential", "causal_CM", "causal_CC", "causal_CCv", "pram"] {
        let level = Property::by_name(name).expect("a level");
        let violates = match level {
            Property::Sequential => sequential::violates(&reads_from, &budget),
            _ => causal::violates(&reads_from, level, &budget),
        };
        let all = [found(level), Some(!violates.expect("small")), brute::holds(&history, level)];
        assert_eq!(all, [verdicts[name].as_bool(); 3], "{name}: {text}");
    }
    // A file without real time has no verdict on linearizability.
    if let Some(recorded) = verdicts["linearizable"].as_bool() {
        let all = [found(Property::Linearizable), brute::holds(&history, Property::Linearizable)];
        assert_eq!(all, [Some(recorded); 2], "linearizable: {text}");
    }
    let agree = [Some(eventual::last_reads_agree(&history)), brute::last_reads_agree(&history)];
    assert_eq!(agree, [verdicts["last_reads_agree"].as_bool(); 2], "last reads: {text}");
    for strong in Property::OPERATIONS.into_iter().filter(|&level| found(level) == Some(true)) {
        for weak in Property::OPERATIONS.into_iter().filter(|&weak| strong.implies(weak)) {
            assert_eq!(found(weak), Some(true), "{strong:?} but not {weak:?}: {text}");
        }
    }
    report
}

/// Like [`assert_verdicts`], for a history in JSON that has its own verdicts.
fn assert_own_verdicts(text: &str) -> Report {
    assert_verdicts(text, &serde_json::from_str::<Json>(text).expect("JSON")["verdicts"])
}

/// The paper's examples, which separate the causal levels, get the paper's verdicts. They have no
/// real time, so nothing can prove them linearizable.
#[test]
fn the_five_histories_of_the_paper_get_their_verdicts() {
    let table = file("popl17/verdicts.tsv");
    assert_eq!(table.lines().count(), 5);
    for line in table.lines() {
        let (name, verdicts) = line.split_once('\t').expect("two columns");
        let verdicts = serde_json::from_str(verdicts).expect("JSON");
        let report = assert_verdicts(&file(&format!("popl17/{name}")), &verdicts);
        assert_ne!(report.implied(Property::Linearizable), Some(true));
    }
}

#[test]
fn the_thousand_small_histories_get_their_verdicts() {
    let text = file("small_histories.jsonl");
    assert_eq!(text.lines().count(), 1000);
    for line in text.lines() {
        assert_own_verdicts(line);
    }
}

#[test]
fn the_examples_get_their_verdicts_and_their_strongest_level() {
    for (name, strongest) in [
        ("linearizable", Property::Linearizable),
        ("sequential", Property::Sequential),
        ("not-sequential", Property::CausalConvergence),
        ("not-convergent", Property::CausalMemory),
    ] {
        let report = assert_own_verdicts(&file(&format!("examples/{name}.json")));
        assert_eq!(report.strongest(), Some(strongest), "{name}");
    }
}

#[test]
fn a_write_that_timed_out_precedes_what_its_process_does_after_reading_it() {
    let text = "0 :invoke :write 1\n0 :info :write 1\n0 :invoke :read nil\n0 :ok :read 1
        0 :invoke :write 2\n0 :ok :write 2\n0 :invoke :read nil\n0 :ok :read 1\n";
    assert_eq!(brute::holds(&read(text), Property::ReadYourWrites), Some(false));
}
