//! Times the check of a bank whose transfers time out, parsing included:
//! `cargo run --release -p synod-check --example bank -- [OPERATIONS [TIMEOUT_PERCENT [CLIENTS
//! [SEED]]]]`.
//!
//! It checks a correct run, and the same run with one wrong balance in the middle. The exit status
//! is 1 if a verdict on the invariants is wrong.

mod teller;

use std::error::Error;
use std::time::Instant;

use synod_check::assessment::{Assessment, Requirement};
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::guarantees::Guarantee;

fn main() -> Result<(), Box<dyn Error>> {
    let argument =
        |n: usize, default: usize| std::env::args().nth(n).map_or(Ok(default), |text| text.parse());
    let run = teller::Run {
        operations: argument(1, 100_000)?,
        timeout_percent: argument(2, 3)?,
        clients: argument(3, 10)?.max(1),
        seed: argument(4, 1)? as u64,
        accounts: 8,
    };
    let correct = run.edn();
    let (front, back) = correct.split_at(correct.len() / 2);
    let broken = format!("{front}{}", back.replacen("{0 ", "{0 1", 1));
    for (name, text, expected) in
        [("correct", &correct, true), ("one wrong balance", &broken, false)]
    {
        let start = Instant::now();
        let recording = Reader::default().read_all(text.as_bytes(), name)?.remove(0);
        let assessment = Assessment::of(&recording, &Budget::default());
        let seconds = start.elapsed().as_secs_f64();
        let holds = assessment.decided(Requirement::Guarantee(Guarantee::Bank));
        let timeouts = synod_check::reading::unanswered(&recording.history);
        let invariants =
            holds.map_or("unknown", |holds| if holds { "hold" } else { "are violated" });
        println!(
            "{name}: {} operations, {timeouts} timeouts, {seconds:.2} s",
            assessment.report.operations
        );
        println!("  the invariants {invariants}; {}", assessment.summary());
        if holds != Some(expected) {
            return Err("wrong verdict on the invariants".into());
        }
    }
    Ok(())
}
