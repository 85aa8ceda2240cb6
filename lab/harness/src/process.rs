//! Child processes that cannot outlive the run, however it ends.
//!
//! Each child runs in its own process group, so that signals also reach what a wrapper script has started. The group's
//! leader is a shell that waits on a pipe and kills the group when the pipe closes. That covers even SIGKILL of this
//! process. On Linux, descendants that leave their group are adopted by this process and killed at the end.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use anyhow::Context;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, waitpgid};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Whether the user has asked to stop. A run checks this several times a second, and returns an error if so.
pub fn interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// A child process with all its descendants. Dropping it kills them and waits for them.
pub struct ProcessGroup {
    /// The child, with its pipes.
    pub child: Child,
    watchdog: Child,
}

impl ProcessGroup {
    /// Starts a command in a new process group.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn spawn(command: &mut Command) -> io::Result<ProcessGroup> {
        let mut watchdog = Command::new("/bin/sh")
            .args(["-c", "trap '' HUP INT TERM; read -r line; kill -s KILL 0"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        match command.process_group(watchdog.id() as i32).spawn() {
            Ok(child) => Ok(ProcessGroup { child, watchdog }),
            Err(error) => {
                // Waiting closes the pipe.
                _ = watchdog.wait();
                Err(error)
            }
        }
    }

    /// Stops the processes with SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        _ = kill_process(Pid::from_child(&self.watchdog), Signal::CONT);
    }

    /// Lets them continue.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        // The watchdog is reaped only on drop, so the group's ID cannot have been reused.
        _ = kill_process_group(Pid::from_child(&self.watchdog), signal);
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // The child may have left the group.
        _ = self.child.kill();
        _ = self.child.wait();
        while matches!(waitpgid(Pid::from_child(&self.watchdog), WaitOptions::empty()), Ok(Some(_))) {}
    }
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
            signal_hook::flag::register(signal, Arc::clone(&INTERRUPTED)).context("cannot handle signals")?;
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
            let mut orphans = children();
            orphans.retain(|pid| !self.inherited.contains(pid) && kill_process(*pid, Signal::KILL).is_ok());
            if orphans.is_empty() {
                return;
            }
            for pid in orphans {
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
        (stat.rsplit_once(')')?.1.split_whitespace().nth(1)? == own).then_some(pid)
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}
