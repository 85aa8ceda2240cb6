//! Reports which consistency levels each history in the given files satisfies, and explains a
//! violation. With `--json`, it prints one line of JSON for each history instead.
//!
//! `cargo run --example report -- [--json] FILE..`
//!
//! This is the shortest way through the library: a [`Reader`] detects the format and parses the
//! file, and an [`Assessment`] checks each history in it.

use std::error::Error;
use std::fs::File;
use std::io::BufReader;

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::history::History;
use synod_check::verdict::Report;
use synod_check::{Wanted, check, explain};

fn main() -> Result<(), Box<dyn Error>> {
    let wants_json = std::env::args().any(|argument| argument == "--json");
    let paths = std::env::args().skip(1).filter(|argument| argument != "--json");
    for path in paths {
        let input = BufReader::new(File::open(&path)?);
        // A file may hold several histories. A malformed file does not stop the other files.
        let recordings = match Reader::default().read_all(input, &path) {
            Ok(recordings) => recordings,
            Err(error) => {
                eprintln!("{path}: {error}");
                continue;
            }
        };
        for recording in recordings {
            // The budget bounds the search. A level that it cannot decide is reported as unknown.
            let report = check(&recording, Wanted::All, &Budget::default());
            if wants_json {
                println!("{}", synod_check::json::line(&recording, &report));
            } else {
                print_text(&recording, &report);
            }
        }
    }
    Ok(())
}

fn print_text(history: &History, report: &Report) {
    println!("{}: {} ({})", report.name, explain::in_brief(history, report), report.model);
    // `None` means that no particular level is required, so the report chooses which violation
    // to explain.
    if let Some(explanation) = explain::explanation(history, report, None, &Budget::default()) {
        println!("{explanation}");
    }
}
