//! Times the check of a bank whose transfers time out, parsing included.
//!
//! ```text
//! cargo run --release -p synod-check --example bank -- \
//!     [OPERATIONS [TIMEOUT_PERCENT [CLIENTS [SEED]]]]
//! ```
//!
//! It checks a correct run, which `teller` simulates, and the same run with one wrong balance in
//! the middle. The bank's *invariants* are that every read shows the same total, and no negative
//! balance. The exit status is 1 if a verdict on them is wrong or unknown, so that a wrong answer
//! cannot pass for a fast one.

#[path = "../tests/check/referees/mod.rs"]
mod referees;

mod teller;

use std::error::Error;
use std::num::ParseIntError;
use std::time::Instant;

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::Property;
use synod_check::{Wanted, check, explain};

fn main() -> Result<(), Box<dyn Error>> {
    let run = teller::Run {
        operations: argument_or(1, 100_000)?,
        timeout_percent: argument_or(2, 3)?,
        clients: argument_or(3, 10)?.max(1),
        seed: argument_or(4, 1)? as u64,
        accounts: 8,
    };
    let correct = run.edn();
    let broken = with_one_wrong_balance(&correct);
    let cases = [("correct", &correct, true), ("one wrong balance", &broken, false)];
    for (name, history, should_hold) in cases {
        let holds = check_and_report(name, history)?;
        if holds != Some(should_hold) {
            return Err("wrong verdict on the invariants".into());
        }
    }
    Ok(())
}

/// Parses the command-line argument at a position, counted from 1, if there is one.
fn argument_or(position: usize, default: usize) -> Result<usize, ParseIntError> {
    match std::env::args().nth(position) {
        Some(text) => text.parse(),
        None => Ok(default),
    }
}

/// Falsifies the first read in the second half of a history, by putting the digit 1 before its
/// balance of account 0. So `{0 95, 1 105}` becomes `{0 195, 1 105}`, whose total is wrong.
fn with_one_wrong_balance(history: &str) -> String {
    let (first_half, second_half) = history.split_at(history.len() / 2);
    format!("{first_half}{}", second_half.replacen("{0 ", "{0 1", 1))
}

/// Parses and checks a history, and prints the time and the verdict. Returns whether the bank's
/// invariants hold, or `None` if the checker could not decide that.
fn check_and_report(name: &str, history: &str) -> Result<Option<bool>, Box<dyn Error>> {
    let start = Instant::now();
    let recording = Reader::default().read_all(history.as_bytes(), name)?.remove(0);
    let report = check(&recording, Wanted::All, &Budget::default());
    let seconds = start.elapsed().as_secs_f64();

    let operations = report.operations;
    let timeouts = recording.unanswered();
    println!("{name}: {operations} operations, {timeouts} timeouts, {seconds:.2} s");

    let holds = report.decided(Property::Bank);
    let verdict = match holds {
        Some(true) => "hold",
        Some(false) => "are violated",
        None => "unknown",
    };
    println!("  the invariants {verdict}; {}", explain::in_brief(&recording, &report));
    Ok(holds)
}
