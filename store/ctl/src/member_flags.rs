//! A member's flags, which `serve` takes, and the commands that create a data directory take, too.

use std::ffi::OsString;

use synod_front::flag_values::ConfigError;
use synod_member::config::{self, Invocation};

/// Without --data-dir, the data directory is the member's name with this extension.
pub const DIRECTORY_SUFFIX: &str = "synod";

/// Parses a member's flags and the environment variables.
///
/// # Errors
/// If a flag is unknown or lacks its value.
pub fn read(arguments: &[String]) -> Result<Invocation, ConfigError> {
    // Ignoring one of these like any other unreadable variable would leave the store open.
    for (name, value) in std::env::vars_os() {
        if value.to_str().is_none() && name.to_str().is_some_and(config::is_protecting_variable) {
            return Err(ConfigError::new(format!("{} is not UTF-8", name.display())));
        }
    }
    config::parse(arguments, std::env::vars_os().filter_map(text))
}

/// Converts an environment variable to text; `None` if its name or value is not UTF-8.
fn text((name, value): (OsString, OsString)) -> Option<(String, String)> {
    Some((name.into_string().ok()?, value.into_string().ok()?))
}
