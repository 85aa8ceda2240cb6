//! Signals, for commands that must clean up before they end.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

/// SIGINT, SIGTERM and SIGHUP.
pub(super) struct StopSignals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hang_up: unix::Signal,
}

impl StopSignals {
    pub(super) fn new() -> std::io::Result<StopSignals> {
        Ok(StopSignals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for a signal.
    pub(super) async fn recv(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            _ = self.hang_up.recv() => Signal::HUP,
        }
    }
}

/// The exit status that shells use for a program ended by a signal.
pub(super) fn ended_by(signal: i32) -> ExitCode {
    ExitCode::from(128 + signal.clamp(0, 127) as u8)
}

/// How a child process has failed, in etcdctl's words.
pub(super) fn describe_exit(status: ExitStatus) -> String {
    match status.signal().map(|number| (number, Signal::from_named_raw(number))) {
        None => format!("exit status {}", status.code().unwrap_or_default()),
        Some((_, Some(Signal::HUP))) => "signal: hangup".to_owned(),
        Some((_, Some(Signal::INT))) => "signal: interrupt".to_owned(),
        Some((_, Some(Signal::KILL))) => "signal: killed".to_owned(),
        Some((_, Some(Signal::TERM))) => "signal: terminated".to_owned(),
        Some((number, _)) => format!("signal: {number}"),
    }
}
