//! The clock of a run, and the one place where its events are logged and passed to the rules.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use synod_rig::CpuWait;

use crate::event::{Event, Record};
use crate::rules::{Assessment, Judge, Policy};

/// The lines in the message log of one run of `synod test-client`. Later messages are still judged.
const LOGGED_MESSAGES_MAX: usize = 500_000;

pub(crate) struct Recorder {
    pub(crate) judge: Judge,
    pub(crate) faults: Vec<Record>,
    /// A problem that makes the run worthless.
    pub(crate) error: Option<anyhow::Error>,
    policy: Policy,
    log: BufWriter<File>,
    logged: usize,
    started: Instant,
    cpu_wait: CpuWait,
    last_time: Duration,
}

impl Recorder {
    /// Starts the clock, and an empty message log in `directory`.
    pub(crate) fn create(directory: &Path, policy: Policy) -> Result<Recorder> {
        let path = directory.join("messages.log");
        let log =
            File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Recorder {
            judge: Judge::default(),
            faults: Vec::new(),
            error: None,
            policy,
            log: BufWriter::new(log),
            logged: 0,
            started: Instant::now(),
            cpu_wait: CpuWait::default(),
            last_time: Duration::ZERO,
        })
    }

    /// The time since the start, without the time for which the program has waited for a CPU. A busy
    /// machine must not make a correct program miss a deadline.
    pub(crate) fn now(&mut self) -> Duration {
        let time = self.started.elapsed().saturating_sub(self.cpu_wait.total());
        self.last_time = self.last_time.max(time);
        self.last_time
    }

    /// Updates the time for which a process and its descendants have waited for a CPU.
    pub(crate) fn sample_cpu_wait(&mut self, process: u32) {
        self.cpu_wait.sample(self.started.elapsed(), std::iter::once(process));
    }

    pub(crate) fn record(&mut self, event: Event) {
        let record = Record { at: self.now(), event };
        self.judge.observe(&record);
        if self.logged < LOGGED_MESSAGES_MAX {
            self.logged += 1;
            if let Err(error) = writeln!(self.log, "{record}") {
                self.error = Some(anyhow::Error::new(error).context("cannot write messages.log"));
            }
        }
        if record.event.is_fault() {
            self.faults.push(record);
        }
    }

    pub(crate) fn assess(&mut self) -> Assessment {
        let now = self.now();
        self.judge.assess(now, &self.policy)
    }

    /// Writes the buffered lines of the log. Fails if the run cannot continue.
    pub(crate) fn flush(&mut self) -> Result<()> {
        match self.error.take() {
            Some(error) => Err(error),
            None => self.log.flush().context("cannot write messages.log"),
        }
    }
}
