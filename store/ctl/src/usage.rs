//! Exit statuses. `synod` has 2 for wrong usage and 1 for any other failure; etcdctl has several
//! more.

use std::process::ExitCode;

use synod_front::flag_values::ConfigError;

use super::errors::Refusal;
use super::style::Style;

/// A mistake on the command line that clap cannot detect. It gives the exit status for wrong usage.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Usage(pub(crate) String);

/// etcdctl's exit statuses for failures.
pub(super) mod etcdctl_status {
    pub(crate) const ERROR: u8 = 1;
    pub(crate) const BAD_CONNECTION: u8 = 2;
    pub(crate) const INVALID_INPUT: u8 = 3;
    pub(crate) const BAD_FEATURE: u8 = 4;
    pub(crate) const INTERRUPTED: u8 = 5;
    pub(crate) const BAD_ARGUMENTS: u8 = 128;
    /// The command under a lock was killed by a signal.
    pub(crate) const SIGNALLED: u8 = 255;
}

/// A failure with one of [`etcdctl_status`].
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct EtcdctlFailure {
    status: u8,
    message: String,
}

/// Gives an error this exit status, under the name etcdctl only.
pub(super) fn with_status(status: u8, error: anyhow::Error) -> anyhow::Error {
    if Style::get().is_etcdctl {
        EtcdctlFailure { status, message: format!("{error:#}") }.into()
    } else {
        error
    }
}

/// The exit status after an error.
pub(super) fn exit_code(error: &anyhow::Error) -> ExitCode {
    let is_usage = error.chain().any(|cause| cause.is::<Usage>() || cause.is::<ConfigError>());
    let is_login = error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.is_of_login);
    ExitCode::from(match error.downcast_ref::<EtcdctlFailure>() {
        Some(failure) => failure.status,
        None if is_login && Style::get().is_etcdctl => etcdctl_status::BAD_CONNECTION,
        None if is_usage && Style::get().is_etcdctl => etcdctl_status::BAD_ARGUMENTS,
        None if is_usage => 2,
        None => 1,
    })
}
