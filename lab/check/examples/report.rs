//! Reports the consistency levels of each history in the given files, and why the others fail:
//! `cargo run --example report -- [--json] FILE..`

use std::error::Error;
use std::fs::File;
use std::io::BufReader;

use synod_check::assessment::Assessment;
use synod_check::budget::Budget;
use synod_check::formats::Reader;

fn main() -> Result<(), Box<dyn Error>> {
    let json = std::env::args().any(|argument| argument == "--json");
    for path in std::env::args().skip(1).filter(|argument| argument != "--json") {
        let input = BufReader::new(File::open(&path)?);
        let recordings = match Reader::default().read_all(input, &path) {
            Ok(recordings) => recordings,
            Err(error) => {
                eprintln!("{path}: {error}");
                continue;
            }
        };
        for recording in recordings {
            let assessment = Assessment::of(&recording, &Budget::default());
            if json {
                println!("{}", synod_check::json::assessment_line(&assessment));
                continue;
            }
            println!(
                "{}: {} ({})",
                assessment.report.name,
                assessment.summary(),
                assessment.report.model
            );
            if let Some(explanation) = assessment.explanation(None) {
                println!("{explanation}");
            }
        }
    }
    Ok(())
}
