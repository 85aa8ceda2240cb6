//! The commands that run a server, or prepare one. Each has a `run` that returns the exit status.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

pub mod contract;
pub mod demo;
pub mod descriptors;
mod discovery;
pub mod keygen;
mod log_fields;
mod log_file;
mod log_queue;
mod logging;
mod notify;
pub mod proxy;
pub mod recover;
pub mod scale;
pub mod serve;
mod signals;
pub mod witness;

use std::process::ExitCode;

use synod_member::protocol::{PROTOCOLS, is_spelling_of};

/// The warning that a development build gives before it serves or measures anything.
///
/// The README's first command compiles quickly because it optimizes little. Without the warning, a
/// newcomer could take its speed for Synod's.
pub const BUILD_WARNING: Option<&str> = if cfg!(debug_assertions) {
    Some(
        "this is a slow development build, not for production or measurements; for those, use `cargo build --release`",
    )
} else {
    None
};

/// The usual name of the protocol, or of the variant of a protocol, that a user means by `typed`.
#[must_use]
pub fn protocol_name(typed: &str) -> Option<String> {
    let mut names = Vec::new();
    for protocol in PROTOCOLS {
        names.push(protocol.row.name.to_owned());
        names.extend(
            protocol
                .row
                .variants
                .iter()
                .map(|variant| format!("{}-{}", protocol.row.name, variant.name)),
        );
    }
    names.into_iter().find(|name| is_spelling_of(typed, name))
}

/// The exit status of a command. Prints its error to standard error, and flushes the log.
fn exit_status(command: &str, outcome: anyhow::Result<()>) -> ExitCode {
    if let Err(error) = &outcome {
        logging::print_error(&format!("synod {command}: {error:#}"));
    }
    logging::flush();
    if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
