//! What etcdctl's flags set for all requests of a command: how large messages may be, and whether
//! connecting is reported.

use std::time::Duration;

use anyhow::{Result, ensure};

/// The start of etcdctl's error for a message that is too large.
const TOO_LARGE: &str = "rpc error: code = ResourceExhausted desc = ";

/// The settings for all requests to one cluster. Under the name `synod` they keep their defaults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    /// Whether connection attempts are printed (`--debug`).
    pub(super) is_debugging: bool,
    /// How long refused connections are tried again: scripts run etcdctl right after starting a
    /// member.
    pub(super) listener_wait: Duration,
    /// The largest request in bytes (`--max-request-bytes`); 0 means no limit.
    pub(super) request_bytes_max: usize,
    /// The largest response in bytes (`--max-recv-bytes`); 0 means no limit.
    pub(super) answer_bytes_max: usize,
}

impl Limits {
    /// Prints a message to standard error, if `--debug` is set.
    pub(super) fn debug(self, what: impl FnOnce() -> String) {
        if self.is_debugging {
            eprintln!("{}", what());
        }
    }

    /// Refuses a request larger than --max-request-bytes.
    pub(super) fn check_request(self, bytes: usize) -> Result<()> {
        let max = self.request_bytes_max;
        ensure!(
            max == 0 || bytes <= max,
            "{TOO_LARGE}trying to send message larger than max ({bytes} vs. {max})"
        );
        Ok(())
    }

    /// Refuses a response larger than --max-recv-bytes.
    pub(super) fn check_answer(self, bytes: usize) -> Result<()> {
        let max = self.answer_bytes_max;
        ensure!(
            max == 0 || bytes <= max,
            "{TOO_LARGE}grpc: received message larger than max ({bytes} vs. {max})"
        );
        Ok(())
    }
}
