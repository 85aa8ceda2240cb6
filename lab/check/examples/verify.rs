//! Checks the checker's explanations of the histories in the given files.
//!
//! `cargo run --example verify -- FILE..`
//!
//! The checker explains each consistency level that a history violates. The tests have an
//! independent *verifier*, which compares such an explanation with the history. This program runs
//! it on your own files, and prints a line for each explanation:
//!
//! - `verified`: the history has the anomaly that the explanation names.
//! - `cannot be verified`: the verifier does not support this kind of explanation.
//! - `REJECTED`: the checker or the verifier has a bug. The exit status is then 1.

#[path = "../tests/check/referees/mod.rs"]
mod referees;
#[path = "../tests/check/planted/verifier/mod.rs"]
mod verifier;

use std::error::Error;
use std::fs::File;
use std::io::BufReader;
use std::process::ExitCode;

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::history::History;
use synod_check::{Wanted, check};
use verifier::{Explanation, Rejected};

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let mut rejections = 0;
    for path in std::env::args().skip(1) {
        let file = File::open(&path).map_err(|error| format!("cannot open {path}: {error}"))?;
        let histories = Reader::default()
            .read_all(BufReader::new(file), &path)
            .map_err(|error| format!("{path}: {error}"))?;
        for history in histories {
            rejections += verify_explanations(&path, &history);
        }
    }
    Ok(if rejections == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Checks a history, and prints the verifier's result for each explanation. Returns the number of
/// explanations that the verifier rejected.
fn verify_explanations(path: &str, history: &History) -> usize {
    let report = check(history, Wanted::All, &Budget::default());
    let mut rejections = 0;
    for finding in &report.findings {
        // Only a violated level has an explanation.
        let Some(explanation) = Explanation::of(history, finding) else { continue };
        let result = match verifier::verify(history, &explanation) {
            Ok(accepted) => format!("verified ({})", accepted.anomaly),
            Err(Rejected::Unsupported) => "cannot be verified".to_string(),
            Err(reason) => {
                rejections += 1;
                format!("REJECTED ({reason:?})")
            }
        };
        println!("{path}: {}: {result}: {}", explanation.level.name(), explanation.sentence);
    }
    rejections
}
