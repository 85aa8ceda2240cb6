//! The flags that name the target cluster of a command, and its output format.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};

pub use super::address::{Endpoint, address, addresses, addresses_and_host};
use super::limits::Limits;
use super::login::Login;
use super::security::Security;
use super::style::Format;

/// The options for cluster and output.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// Endpoints of the cluster; the first reachable one is used
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379",
        env = "ETCDCTL_ENDPOINTS",
        help_heading = "Cluster"
    )]
    pub endpoints: Vec<String>,
    /// Timeout of a request: 10, 10s or 500ms
    #[arg(
        long,
        global = true,
        value_parser = seconds,
        default_value = "10",
        env = "ETCDCTL_COMMAND_TIMEOUT",
        value_name = "SECONDS",
        allow_negative_numbers = true,
        help_heading = "Cluster"
    )]
    pub command_timeout: f64,
    /// Output format
    #[arg(
        short = 'w',
        long,
        global = true,
        value_enum,
        default_value = "simple",
        env = "ETCDCTL_WRITE_OUT",
        help_heading = "Cluster"
    )]
    pub write_out: Format,
    /// Print bytes and IDs in hexadecimal
    #[arg(long, global = true, env = "ETCDCTL_HEX", help_heading = "Cluster")]
    pub hex: bool,
    /// Timeout for each step of connecting to an endpoint, without the lookup of its name [default: an equal share of --command-timeout, and all of it for the login]
    #[arg(long, global = true, value_parser = seconds, env = "ETCDCTL_DIAL_TIMEOUT", value_name = "SECONDS", help_heading = "Cluster")]
    pub dial_timeout: Option<f64>,
    /// The TLS flags.
    #[command(flatten)]
    pub security: Security,
    /// The flags for the user.
    #[command(flatten)]
    pub login: Login,
    #[arg(skip)]
    pub(super) limits: Limits,
    #[arg(skip)]
    pub(super) defaults: Defaults,
}

/// Which flags the user has left at their defaults. If the cluster is a `synod demo`, a command may
/// choose better values for them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Defaults {
    /// True if `--endpoints` was not given.
    pub(super) has_endpoints: bool,
    /// True if `--command-timeout` was not given.
    pub(super) has_timeout: bool,
}

impl Target {
    /// Notes which flags were set neither on this command line nor by a variable.
    pub fn note_defaults(&mut self, matches: &ArgMatches) {
        let is_default = |flag| matches.value_source(flag) == Some(ValueSource::DefaultValue);
        self.defaults = Defaults {
            has_endpoints: is_default("endpoints"),
            has_timeout: is_default("command_timeout"),
        };
    }
}

/// Parses a time to live: whole seconds, or a duration with a unit.
pub(super) fn ttl(word: &str) -> Result<i64, String> {
    synod_front::flag_values::time_in(std::time::Duration::from_secs(1), "", word, 1, i64::MAX)
        .map_err(|_| "expected whole seconds from 1 on, such as 60, 5m or 1d".to_owned())
}

/// Parses seconds, or a duration with a unit as etcdctl accepts it.
pub(super) fn seconds(word: &str) -> Result<f64, String> {
    let plain = word.parse().ok().filter(|seconds: &f64| seconds.is_finite());
    let seconds =
        plain.or_else(|| Some(synod_front::flag_values::duration("", word).ok()?.as_secs_f64()));
    seconds.ok_or_else(|| "expected a duration such as 10, 10s, 500ms or 1m".to_owned())
}
