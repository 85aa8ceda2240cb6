//! Chores of the workspace, run as `cargo xtask <chore>`.
//!
//! `limits` writes the tables of `docs/reference/limits.md` from the limits in the sources.
//! `protobuf`, with the feature of that name, generates the messages of `synod-api`.

mod limits;
#[cfg(any(test, feature = "protobuf"))]
mod protobuf;
mod source;
mod value;

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let chore = std::env::args().nth(1);
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("xtask lies inside the workspace");
    let done = match chore.as_deref() {
        Some("limits") => limits::write(workspace),
        #[cfg(feature = "protobuf")]
        Some("protobuf") => protobuf::write(workspace),
        _ => {
            eprintln!("usage: cargo xtask limits, or just protobuf");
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
