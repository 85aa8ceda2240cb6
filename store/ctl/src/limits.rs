//! What etcdctl's flags set for all requests of a command: how large messages may be, and whether
//! connecting is reported.

use std::time::Duration;

use anyhow::{Result, ensure};

const TOO_LARGE: &str = "rpc error: code = ResourceExhausted desc = ";

/// Of the requests to one target. No flag of `synod` sets them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    /// --debug
    pub(super) is_debugging: bool,
    /// How long refused connections are tried again: scripts run etcdctl right after starting a
    /// member.
    pub(super) listener_wait: Duration,
    /// --max-request-bytes; 0: any
    pub(super) request_bytes_max: usize,
    /// --max-recv-bytes; 0: any
    pub(super) answer_bytes_max: usize,
}

impl Limits {
    /// With --debug, prints what happens on the way.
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
