//! Chores of the workspace, run as `cargo xtask <chore>`.
//!
//! `limits` writes the tables of `docs/reference/limits.md` from the limits in the sources.

mod limits;
mod source;
mod value;

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let chore = std::env::args().nth(1);
    let workspace =
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies inside the workspace");
    let done = match chore.as_deref() {
        Some("limits") => limits::write(workspace),
        _ => {
            eprintln!("usage: cargo xtask limits");
            return ExitCode::from(2);
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
