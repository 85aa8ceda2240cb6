//! A slow or hanging disk for an unchanged process: `strace` attaches to it, and delays its syncs.
//!
//! The seccomp filter of [`disk`](crate::disk) can delay syncs too, but it must be installed when
//! the process starts, and then stops every write to a file. That would distort a measurement of
//! failover. `strace` costs nothing before and after the fault.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::process::{Process, log_tail};
use crate::wait::wait_for;

const SYNCS: &str = "fsync,fdatasync";

/// Delays each sync of a process. Dropping it ends the fault, also for a sync that is waiting.
pub struct SlowDisk {
    _tracer: Process,
    /// The file in which `strace` lists the syncs, each as soon as it begins.
    trace: PathBuf,
}

impl SlowDisk {
    /// Returns when the fault is in effect. `strace` writes its errors to `log`.
    pub(crate) fn attach(pid: u32, delay: Duration, log: &Path) -> Result<SlowDisk> {
        let trace = log.with_extension("syncs");
        let mut strace = Command::new("strace");
        strace
            .args(["-f", "-qq"])
            .arg(format!("--output={}", trace.display()))
            .arg(format!("--attach={pid}"))
            .arg(format!("--trace={SYNCS}"))
            .arg(format!("--inject={SYNCS}:delay_enter={}us", delay.as_micros()));
        let mut tracer = Process::spawn_logged(&mut strace, log)?;
        wait_for("strace to attach", || {
            (is_traced(pid) || tracer.exit_status().is_some()).then_some(())
        })?;
        ensure!(
            tracer.exit_status().is_none(),
            "strace cannot attach (see kernel.yama.ptrace_scope): {}",
            log_tail(log, 5)
        );
        Ok(SlowDisk { _tracer: tracer, trace })
    }

    /// Whether the process has begun a sync since the fault did. Otherwise the fault has had no
    /// effect.
    #[must_use]
    pub fn has_delayed_a_sync(&self) -> bool {
        fs::read_to_string(&self.trace).is_ok_and(|trace| trace.contains("sync("))
    }
}

/// Whether every thread of a process has a tracer.
fn is_traced(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    threads.flatten().all(|thread| {
        let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        !status.contains("TracerPid:\t0\n")
    })
}
