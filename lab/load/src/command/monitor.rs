//! The terminal side of a run: a progress bar, Ctrl-C, and the servers' resource usage since the
//! end of the warm-up.

use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use synod_chart::progress;
use synod_rig::usage::{Usage, usage};
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) struct Monitor {
    start: Instant,
    whole: Duration,
    pids: Vec<u32>,
    before: Option<Usage>,
    /// Installed by the first call of `look`: until then Ctrl-C ends the program as usual.
    interrupt: Option<Signal>,
    is_interrupted: bool,
}

impl Drop for Monitor {
    fn drop(&mut self) {
        progress::clear();
    }
}

impl Monitor {
    /// For a run of this duration. Fails if a process cannot be observed.
    pub(super) fn new(pids: &[u32], whole: Duration) -> Result<Monitor> {
        let mut pids = pids.to_vec();
        pids.sort_unstable();
        pids.dedup();
        usage(&pids).map_err(|why| anyhow!("--pids: {why}"))?;
        Ok(Monitor {
            start: Instant::now(),
            whole,
            pids,
            before: None,
            interrupt: None,
            is_interrupted: false,
        })
    }

    /// Shows the progress: `done` from 0 to 1, or the elapsed time if that is further. Returns
    /// whether to continue.
    pub(super) fn look(&mut self, has_begun: bool, done: f64, message: String) -> bool {
        if has_begun && self.before.is_none() && !self.pids.is_empty() {
            self.before = usage(&self.pids).ok();
        }
        let share = done.max(self.start.elapsed().div_duration_f64(self.whole));
        progress::step((share * 100.0).min(99.0) as usize, 100, &format!("of the run; {message}"));
        if self.interrupt.is_none() {
            self.interrupt = signal(SignalKind::interrupt()).ok();
        }
        let mut context = Context::from_waker(Waker::noop());
        let heard =
            self.interrupt.as_mut().is_some_and(|signal| signal.poll_recv(&mut context).is_ready());
        self.is_interrupted |= heard;
        !self.is_interrupted
    }

    /// Whether Ctrl-C was pressed.
    pub(super) fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    /// The servers' usage since the warm-up; `None`, with a warning, if one of them has ended.
    pub(super) fn used(&self) -> Option<Usage> {
        let before = self.before?;
        match usage(&self.pids) {
            Ok(mut after) => {
                after.cpu = after.cpu.saturating_sub(before.cpu);
                Some(after)
            }
            Err(why) => {
                progress::clear();
                eprintln!("synod bench: --pids: {why}; the servers' resource usage is unknown");
                None
            }
        }
    }
}
