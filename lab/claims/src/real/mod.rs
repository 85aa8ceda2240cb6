//! The same experiments with real members, on the cluster rig: processes, disks, sockets,
//! `kill -9`, and partitions.
//!
//! Operations are recorded in the simulator's format, so the same code measures both.

pub mod histories;
mod http;
mod members;
pub mod partition;
pub mod window;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use synod_core::{NodeId, Rng, Time};
use synod_rig::{Cluster, Program, interrupted};
use synod_store_sim::store::{Answer as StoreAnswer, Ask, Pair, Said};
use synod_store_sim::store::{Ended, Record};

use crate::lab::Reading;
use crate::reads;
use http::{Answer, Client};

/// The role of one client in an experiment.
#[derive(Clone, Debug)]
pub struct Part {
    /// The key that it alone writes, counting up; a reader has none.
    pub writes: Option<u64>,
    /// At which level it reads.
    pub reading: Reading,
    /// The members that it asks, numbered from 0.
    pub near: Vec<usize>,
    /// The longest pause between two of its requests.
    pub think: Duration,
}

/// The clock, the limits and the stop signal that the clients of an experiment share.
pub struct Stage {
    began: Instant,
    over: AtomicBool,
    asked: AtomicU64,
    /// The number of operations after which the clients stop.
    limit: u64,
    keys: u64,
    /// The timeout of a request.
    patience: Duration,
    seed: u64,
}

impl Stage {
    /// Starts the clock of an experiment with `limit` operations on `keys` keys.
    #[must_use]
    pub fn new(keys: u64, limit: u64, patience: Duration, seed: u64) -> Stage {
        let over = AtomicBool::new(false);
        let asked = AtomicU64::new(0);
        Stage { began: Instant::now(), over, asked, limit, keys, patience, seed }
    }

    /// The time since the experiment began.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// How many operations were begun.
    #[must_use]
    pub fn asked(&self) -> u64 {
        self.asked.load(Relaxed)
    }

    /// Whether clients are to stop.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.over.load(Relaxed) || interrupted() || self.asked() >= self.limit
    }

    /// Sleeps for `duration`, or until the experiment is over.
    pub fn wait(&self, duration: Duration) {
        let end = Instant::now() + duration;
        while Instant::now() < end && !self.is_over() {
            thread::sleep(
                Duration::from_millis(5).min(end.saturating_duration_since(Instant::now())),
            );
        }
    }
}

/// Runs a client for each of the `parts` until `nemesis`, which injects the faults, returns.
/// Returns all operations, each with the position of its client in `parts`.
///
/// # Errors
/// When the nemesis fails, or the user interrupts the run.
pub fn play(
    program: &Program,
    cluster: &Cluster,
    stage: &Stage,
    parts: &[Part],
    nemesis: impl FnOnce(&Stage) -> Result<()>,
) -> Result<Vec<(usize, Record)>> {
    let processes = AtomicU64::new(0);
    let records = thread::scope(|scope| {
        let clients: Vec<_> = parts
            .iter()
            .enumerate()
            .map(|(place, part)| {
                let processes = &processes;
                scope.spawn(move || perform(place, part, stage, program, cluster, processes))
            })
            .collect();
        // The clients must be stopped even if the nemesis fails, or the scope would wait for them.
        let done = nemesis(stage);
        stage.over.store(true, Relaxed);
        let mut all = Vec::new();
        for (place, client) in clients.into_iter().enumerate() {
            let Ok(records) = client.join() else { bail!("a client panicked") };
            all.extend(records.into_iter().map(|record| (place, record)));
        }
        done.map(|()| all)
    })?;
    if interrupted() {
        bail!("interrupted; all members were stopped");
    }
    Ok(records)
}

/// A key's name in the store.
fn name(key: u64) -> String {
    format!("k{key}")
}

/// Runs one client until the experiment is over, and returns its operations.
fn perform(
    place: usize,
    part: &Part,
    stage: &Stage,
    program: &Program,
    cluster: &Cluster,
    processes: &AtomicU64,
) -> Vec<Record> {
    let mut rng = Rng::new(stage.seed ^ (place as u64 + 1) << 32);
    let mut client = Client::new(program, stage.patience);
    let mut process = processes.fetch_add(1, Relaxed);
    let mut records = Vec::new();
    let mut number = 0;
    while !stage.is_over() {
        stage.asked.fetch_add(1, Relaxed);
        let member = part.near[rng.below(part.near.len() as u64) as usize];
        let at = cluster.member(member).client;
        let invoked = stage.now();
        let (ask, answer) = match part.writes {
            Some(key) => {
                number += 1;
                let value = reads::value(key, number);
                (Ask::Put { key, value, lease: 0 }, client.put(at, &name(key), value, part.reading))
            }
            None => {
                let key = rng.below(stage.keys);
                (Ask::Get { key }, client.get(at, &name(key), part.reading))
            }
        };
        let completed = stage.now();
        let said = |answer| Ended::Said(Said { revision: 0, answer });
        let ended = match (answer, ask) {
            (Answer::Said(_), Ask::Put { .. }) => said(StoreAnswer::Done),
            (Answer::Said(0), _) => said(StoreAnswer::Read(None)),
            (Answer::Said(value), _) => said(StoreAnswer::Read(Some(Pair {
                value,
                create: 0,
                modified: 0,
                version: 0,
                lease: 0,
            }))),
            (Answer::Refused, _) => Ended::Refused,
            (Answer::Unknown, _) => Ended::Unknown,
        };
        let node = NodeId(1 + member as u64);
        records.push(Record {
            process: process as u32,
            node,
            ask,
            ended,
            invoked,
            completed,
            floor: 0,
        });
        if ended == Ended::Unknown {
            // The client continues as a new process: the old request may still take effect.
            process = processes.fetch_add(1, Relaxed);
        }
        // A member that is down refuses at once, and must not use up the experiment's operations.
        let think = if matches!(ended, Ended::Said(_)) {
            part.think
        } else {
            part.think.max(Duration::from_millis(5))
        };
        thread::sleep(rng.span(Duration::ZERO, think));
    }
    records
}
