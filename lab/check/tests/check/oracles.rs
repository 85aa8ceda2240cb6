//! The checker is right about histories whose linearizability is known: by construction, or from a
//! published verdict. Such a source of the right answer is called an *oracle*.

use std::path::Path;

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::history::History;

use crate::common::{jepsen, oracles};

fn load(path: &Path) -> Vec<History> {
    let file =
        std::fs::File::open(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Reader::default()
        .read_all(std::io::BufReader::new(file), &name)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn is_linearizable(history: &History) -> Option<bool> {
    crate::common::linearizability(history, &Budget::default()).verdict.decided()
}

/// Logs that are linearizable by construction are found to be so, despite their timeouts.
#[test]
fn logs_of_an_atomic_register_are_linearizable() {
    for seed in 0..200 {
        // A log has 100 operations, and 0 % of its reads are stale.
        assert_eq!(is_linearizable(&jepsen::generated(seed, 100, 0)), Some(true), "seed {seed}");
    }
}

/// The test files of two other checkers, Porcupine and Knossos, get their published verdicts.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn published_linearizability_verdicts() {
    let directory = oracles();
    let manifest = std::fs::read_to_string(directory.join("MANIFEST.tsv")).expect("MANIFEST.tsv");
    let mut wrong = Vec::new();
    let mut judged = 0;
    for line in manifest.lines() {
        // A row has the path of a file, the property that it tests, and the published verdict.
        let fields: Vec<&str> = line.split('\t').collect();
        if fields.get(1) != Some(&"linearizability") {
            continue;
        }
        judged += 1;
        let expected = Some(fields[2] == "linearizable");
        for history in load(&directory.join(fields[0])) {
            let found = is_linearizable(&history);
            if found != expected {
                wrong.push(format!("{}: expected {expected:?}, found {found:?}", fields[0]));
            }
        }
    }
    // An empty or truncated manifest must not pass.
    assert!(judged > 50, "only {judged} cases in the manifest");
    assert!(wrong.is_empty(), "{} of {judged} wrong:\n{}", wrong.len(), wrong.join("\n"));
}
