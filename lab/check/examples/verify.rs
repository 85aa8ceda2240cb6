//! Verifies the explanation of every violated level of the histories in some files, with the
//! independent verifier of the tests: `cargo run --example verify -- FILE..`

#[path = "../tests/check/planted/verifier/mod.rs"]
mod verifier;

use std::error::Error;
use std::fs::File;
use std::io::BufReader;
use std::process::ExitCode;

use synod_check::budget::Budget;
use synod_check::formats::{self, Options};
use synod_check::ladder;
use verifier::{Explanation, Rejected};

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let mut status = ExitCode::SUCCESS;
    for path in std::env::args().skip(1) {
        let file = File::open(&path).map_err(|error| format!("cannot open {path}: {error}"))?;
        let histories = formats::read_all(BufReader::new(file), &path, &Options::default());
        for history in histories.map_err(|error| format!("{path}: {error}"))? {
            let report = ladder::check(&history, &Budget::default());
            for explanation in
                report.findings.iter().filter_map(|finding| Explanation::of(&history, finding))
            {
                let result = match verifier::verify(&history, &explanation) {
                    Ok(accepted) => format!("verified ({})", accepted.anomaly),
                    Err(Rejected::Unsupported) => "cannot be verified".to_string(),
                    Err(why) => {
                        status = ExitCode::FAILURE;
                        format!("REJECTED ({why:?})")
                    }
                };
                println!(
                    "{path}: {}: {result}: {}",
                    explanation.level.name(),
                    explanation.sentence
                );
            }
        }
    }
    Ok(status)
}
