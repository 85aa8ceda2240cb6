//! A member's flags, which `serve` takes, and the commands that create a data directory take, too.

use std::env::VarError;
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
    for name in ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"] {
        if let Err(VarError::NotUnicode(_)) = std::env::var(name) {
            return Err(ConfigError::new(format!("{name} is not UTF-8")));
        }
    }
    config::parse(arguments, std::env::vars_os().filter_map(text))
}

/// Converts an environment variable to text; `None` if its name or value is not UTF-8.
fn text((name, value): (OsString, OsString)) -> Option<(String, String)> {
    Some((name.into_string().ok()?, value.into_string().ok()?))
}
