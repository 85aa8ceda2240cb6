//! The flags that etcdctl takes with every command and `synod` does not have. Scripts for etcdctl
//! set them.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{ArgAction, ArgMatches, Args, Command};

use super::limits::Limits;
use super::login::Login;
use super::print;
use super::target::{Target, seconds};
use crate::srv;

/// How long refused connections are retried if `--command-timeout` is not given. It is etcdctl's
/// default for that flag.
const LISTENER_WAIT: Duration = Duration::from_secs(5);

/// The flags.
#[derive(Args, Debug)]
pub(super) struct Options {
    /// Send this token instead of logging in with --user
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_AUTH_JWT_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    auth_jwt_token: Option<String>,
    /// Print the flags, and every attempt to connect, to standard error
    #[arg(long, global = true, env = "ETCDCTL_DEBUG")]
    debug: bool,
    /// Domain whose SRV records are the endpoints
    #[arg(short, long, global = true, env = "ETCDCTL_DISCOVERY_SRV", value_name = "DOMAIN")]
    discovery_srv: Option<String>,
    /// Suffix of the service name in the SRV records
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_DISCOVERY_SRV_NAME",
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    discovery_srv_name: String,
    /// Use endpoints in plain text from these records, too
    #[arg(long, global = true, env = "ETCDCTL_INSECURE_DISCOVERY", num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set)]
    insecure_discovery: bool,
    /// Plain text, unless another flag or https:// asks for TLS
    #[arg(long, global = true, env = "ETCDCTL_INSECURE_TRANSPORT", num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set)]
    insecure_transport: bool,
    /// Probe a connection after this time without traffic
    #[arg(long, global = true, env = "ETCDCTL_KEEPALIVE_TIME", value_name = "DURATION", default_value = "2s", value_parser = seconds)]
    keepalive_time: f64,
    /// Close a connection that does not answer probes for this time
    #[arg(long, global = true, env = "ETCDCTL_KEEPALIVE_TIMEOUT", value_name = "DURATION", default_value = "6s", value_parser = seconds)]
    keepalive_timeout: f64,
    /// Largest response to accept, in bytes; 0: any
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_MAX_RECV_BYTES",
        value_name = "BYTES",
        default_value_t = 0
    )]
    max_recv_bytes: usize,
    /// Largest request to send, in bytes; 0: any that the server accepts
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_MAX_REQUEST_BYTES",
        value_name = "BYTES",
        default_value_t = 0
    )]
    max_request_bytes: usize,
}

impl Options {
    /// Applies the flags to this process and to `target`. `has_timeout` says whether the user has
    /// set `--command-timeout`.
    ///
    /// # Errors
    /// If the SRV lookup fails, or finds no acceptable endpoint.
    pub(super) fn apply(self, target: &mut Target, has_timeout: bool) -> Result<()> {
        let span = |seconds: f64| Duration::from_secs_f64(seconds.clamp(0.0, 86_400.0));
        synod_client::set_keep_alive(span(self.keepalive_time), span(self.keepalive_timeout));
        if let Some(token) = self.auth_jwt_token.filter(|token| !token.is_empty()) {
            target.login = Login::default();
            synod_client::login::register_token(token);
        }
        target.security.is_forced = !self.insecure_transport;
        target.limits = Limits {
            is_debugging: self.debug,
            listener_wait: if has_timeout { span(target.command_timeout) } else { LISTENER_WAIT },
            request_bytes_max: self.max_request_bytes,
            answer_bytes_max: self.max_recv_bytes,
        };
        if let Some(domain) = self.discovery_srv.filter(|domain| !domain.is_empty()) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let mut found = runtime.block_on(srv::endpoints(&domain, &self.discovery_srv_name))?;
            runtime.shutdown_background();
            found.retain(|url| self.insecure_discovery || url.starts_with("https://"));
            ensure!(!found.is_empty(), "--discovery-srv={domain}: none of the endpoints has TLS");
            target.endpoints = found;
        }
        Ok(())
    }

    pub(super) fn is_debugging(&self) -> bool {
        self.debug
    }
}

/// Prints each global flag as `ETCDCTL_NAME=value`, for `--debug`. Secrets are shown as `***`.
pub(super) fn print_values(command: &Command, matches: &ArgMatches) {
    for flag in command.get_arguments() {
        let Some(name) = flag.get_long() else { continue };
        let values = matches.get_raw(flag.get_id().as_str()).into_iter().flatten();
        let values: Vec<_> = values.map(|value| value.to_string_lossy()).collect();
        let shown = if flag.is_hide_env_values_set() && !values.is_empty() {
            "***"
        } else {
            &values.join(",")
        };
        eprintln!("ETCDCTL_{}={shown}", name.to_uppercase().replace('-', "_"));
    }
}

/// Prints the flags that every command takes.
pub(super) fn list(command: &Command) {
    print::say("The following options can be passed to any command:\n");
    for flag in command.get_arguments() {
        let Some(name) = flag.get_long() else { continue };
        let short = flag.get_short().map_or("    ".to_owned(), |short| format!("-{short}, "));
        let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
        print::say(&format!("  {short}--{name:<26} {help}"));
    }
}
