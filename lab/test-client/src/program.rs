//! Starts the tested program and its setup command.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use synod_rig::{Process, log_tail};

/// How long the `--setup` command of `synod test-client` may take.
const SETUP_TIME_MAX: Duration = Duration::from_secs(120);

/// After this time, the user is notified that the test waits for the setup command.
const SLOW_SETUP: Duration = Duration::from_secs(10);

/// The file with the program's standard output and error, in the directory of a run.
pub(crate) const LOG: &str = "program.log";

/// The lines of a command's output that a report quotes.
pub(crate) const QUOTED_LINES: usize = 5;

/// Starts a command that knows the store's address, with its output in `log`.
pub(crate) fn start(words: &[String], endpoint: SocketAddr, log: &Path) -> Result<Process> {
    let endpoint = endpoint.to_string();
    let (program, arguments) = words.split_first().expect("the flags require a program");
    let mut command = Command::new(program);
    command.args(arguments.iter().map(|word| word.replace("{endpoint}", &endpoint)));
    command.env("ETCD_ENDPOINTS", &endpoint).env("ETCDCTL_ENDPOINTS", &endpoint);
    // etcdctl refuses to start if it gets both the flag and the variable.
    if words.iter().any(|word| word.contains("etcdctl"))
        && words.iter().any(|word| word.contains("--endpoints"))
    {
        command.env_remove("ETCDCTL_ENDPOINTS");
    }
    Process::spawn_logged(&mut command, log)
}

/// Runs the setup command to its end.
pub(crate) async fn set_up(script: &str, endpoint: SocketAddr, directory: &Path) -> Result<()> {
    let log = directory.join("setup.log");
    let mut shell = start(&["/bin/sh", "-c", script].map(str::to_owned), endpoint, &log)?;
    let started = Instant::now();
    let mut is_reported = false;
    while started.elapsed() < SETUP_TIME_MAX {
        if !is_reported && started.elapsed() > SLOW_SETUP {
            eprintln!("--setup is still running; its output is in {}", log.display());
            is_reported = true;
        }
        ensure!(!synod_rig::interrupted(), "interrupted");
        match shell.exit_status() {
            Some(status) if status.success() => return Ok(()),
            Some(status) => bail!("--setup failed ({status})\n{}", log_tail(&log, QUOTED_LINES)),
            None => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
    bail!("--setup did not exit in {} s; see {}", SETUP_TIME_MAX.as_secs(), log.display())
}
