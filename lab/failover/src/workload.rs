//! Runs the Go program of `bench/failover`, which calls the store through etcd's client, and
//! collects its output.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use synod_rig::{Cluster, Member, Process, wait_for};

use crate::history::{Event, KeyHistory};
use crate::store::tls_flags;
use crate::time::sleep;
use crate::waits::{Request, Waits};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A line of the program's output.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    /// The watch exists, and the callers start.
    Started {
        callers: usize,
    },
    Request(Request),
    /// The attempts of a writer's request, as in [`KeyHistory::puts`].
    Puts {
        key: String,
        revisions: Vec<i64>,
    },
    Event {
        key: String,
        value: String,
        version: usize,
        revision: i64,
    },
    WatchError(String),
    /// A key as it is after the last request.
    Stored {
        key: String,
        version: usize,
    },
}

#[derive(Default, Serialize)]
pub(crate) struct Outcome {
    #[serde(flatten)]
    pub(crate) waits: Waits,
    /// Writes that were lost or applied twice, and events that the watch missed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) violations: Vec<String>,
}

/// What the lines so far have reported.
#[derive(Default)]
struct Progress {
    outcome: Outcome,
    keys: BTreeMap<String, KeyHistory>,
    /// For each caller, [`Request::served_us`] of its last request.
    served_us: Vec<Option<i64>>,
}

impl Progress {
    fn add(&mut self, line: Line) {
        match line {
            Line::Started { callers } => self.served_us = vec![None; callers],
            Line::Request(request) => {
                self.served_us[request.caller] = request.served_us;
                self.outcome.waits.add(request);
            }
            Line::Puts { key, revisions } => {
                self.keys.entry(key).or_default().puts.extend(revisions)
            }
            Line::Event { key, value, version, revision } => {
                self.keys.entry(key).or_default().events.push(Event { value, version, revision });
            }
            Line::WatchError(error) => {
                self.outcome.violations.push(format!("the watch ended: {error}"))
            }
            Line::Stored { key, version } => {
                self.keys.entry(key).or_default().final_version = version
            }
        }
    }
}

fn read_lines(output: ChildStdout, progress: &Mutex<Progress>) -> Result<()> {
    for line in BufReader::new(output).lines() {
        let line = serde_json::from_str(&line?).context("the Go client printed an unknown line")?;
        progress.lock().add(line);
    }
    Ok(())
}

/// Three writers and one reader on each client, and a watch of all writes on the first client.
pub(crate) struct Workload {
    program: PathBuf,
    /// The TLS files and the prefix of the keys.
    flags: Vec<String>,
    process: Process,
    progress: Arc<Mutex<Progress>>,
    reader: JoinHandle<Result<()>>,
}

impl Workload {
    /// Starts one client for each list of endpoints.
    pub(crate) fn start(
        program: &Path,
        cluster: &Cluster,
        endpoints: &[String],
    ) -> Result<Workload> {
        let mut flags = tls_flags(cluster).to_vec();
        flags.push(format!("--prefix=failover/{:08x}/", fastrand::u32(..)));
        let mut command = Command::new(program);
        command
            .args(&flags)
            .arg("workload")
            .args(endpoints)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = Process::spawn(&mut command).with_context(|| {
            format!(
                "cannot run {}: build bench/failover, and name it with --client",
                program.display()
            )
        })?;

        let output = process.child.stdout.take().expect("the output is piped");
        let progress = Arc::new(Mutex::new(Progress::default()));
        let shared = Arc::clone(&progress);
        let reader = thread::spawn(move || read_lines(output, &shared));
        let has_started = || !progress.lock().served_us.is_empty();
        wait_for("the Go client's watch", || {
            (has_started() || reader.is_finished()).then_some(())
        })?;
        ensure!(has_started(), "{} did not start its workload", program.display());
        Ok(Workload { program: program.to_owned(), flags, process, progress, reader })
    }

    pub(crate) fn end_warm_up(&self) {
        self.progress.lock().outcome.waits.end_warm_up();
    }

    /// Whether every caller has succeeded with an attempt that began at this time or later.
    pub(crate) fn is_served_since(&self, time_us: i64) -> bool {
        self.progress.lock().served_us.iter().all(|served| *served >= Some(time_us))
    }

    /// From now on the first client compacts behind the watch, which keeps the store below its
    /// quota.
    pub(crate) fn start_compactions(&mut self) -> Result<()> {
        let input = self.process.child.stdin.as_mut().expect("the workload is not stopped");
        writeln!(input, "compact").context("the Go client has exited")
    }

    /// Runs another command of the program at one member, with a new client.
    pub(crate) fn probe(&self, name: &str, member: &Member, deadline: Instant) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(&self.flags).args([name, &member.client_url]).stderr(Stdio::piped());
        let mut process = Process::spawn(&mut command)?;
        while process.exit_status().is_none() {
            ensure!(Instant::now() < deadline, "no answer before the cut ended");
            sleep(POLL_INTERVAL)?;
        }
        let error =
            std::io::read_to_string(process.child.stderr.take().expect("the errors are piped"))?;
        ensure!(process.await_exit()?.success(), "{}", error.trim());
        Ok(())
    }

    /// Starts no further request; those in flight continue.
    pub(crate) fn stop(&mut self) {
        self.process.child.stdin = None;
    }

    /// Waits for the requests in flight, and compares the writes with the store and the watch.
    pub(crate) fn verify(mut self) -> Result<Outcome> {
        self.stop();
        while !self.reader.is_finished() {
            sleep(POLL_INTERVAL)?;
        }
        self.reader.join().expect("the reader does not panic")?;
        let status = self.process.await_exit()?;
        ensure!(status.success(), "the Go client failed: {status}");

        let Progress { mut outcome, keys, .. } = std::mem::take(&mut *self.progress.lock());
        for (key, history) in keys {
            if let Err(violation) = history.check() {
                outcome.violations.push(format!("{key}: {violation}"));
            }
        }
        Ok(outcome)
    }
}
