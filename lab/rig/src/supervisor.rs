//! Ctrl-C, and descendants that have left their process group: on Linux they are adopted, and
//! killed at the end.
//!
//! Both concern the whole process, so a command installs the [`Supervisor`], and a test does not.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use anyhow::Context;
use rustix::process::{Pid, Signal, WaitOptions, kill_process};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Whether the user has asked to stop. A run checks this several times a second, and returns an
/// error if so.
pub fn interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// Turns Ctrl-C into [`interrupted`], and kills all adopted descendants when it is dropped.
pub struct Supervisor {
    /// Children that a shell left to this process with `exec`. They are not ours to stop.
    inherited: Vec<Pid>,
}

impl Supervisor {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// If the system refuses them.
    pub fn install() -> anyhow::Result<Supervisor> {
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            signal_hook::flag::register(signal, Arc::clone(&INTERRUPTED))
                .context("cannot handle signals")?;
        }
        // If this fails, process groups still cover all but daemons.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        Ok(Supervisor { inherited: children() })
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // The children of a killed process are adopted in turn.
        loop {
            let mut killed = Vec::new();
            for pid in children().into_iter().filter(|pid| !self.inherited.contains(pid)) {
                // Waiting for a process that cannot be killed would hang.
                let signalled = kill_process(pid, Signal::KILL);
                if signalled.is_ok() {
                    killed.push(pid);
                }
            }
            if killed.is_empty() {
                return;
            }
            for pid in killed {
                _ = rustix::process::waitpid(Some(pid), WaitOptions::empty());
            }
        }
    }
}

/// The children of this process; none where there is no `/proc`.
fn children() -> Vec<Pid> {
    let own = std::process::id().to_string();
    let child = |entry: std::fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let stat = std::fs::read(entry.path().join("stat")).ok()?;
        // The state and the parent follow the name, which is in parentheses.
        let stat = String::from_utf8_lossy(&stat);
        let (_, after_name) = stat.rsplit_once(')')?;
        let parent = after_name.split_whitespace().nth(1)?;
        (parent == own).then_some(pid)
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}
