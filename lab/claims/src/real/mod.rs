//! The same experiments with real members, on the cluster rig: processes, disks, sockets,
//! `kill -9`, and partitions.
//!
//! What clients do and hear is written down as the simulator does it, so the same code measures
//! both.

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
use synod_store_sim::store::{Answer as Told, Ask, Pair, Said};
use synod_store_sim::store::{Ended, Record};

use crate::lab::Reading;
use crate::reads;
use http::{Answer, Client};

/// What one client does.
#[derive(Clone, Debug)]
pub struct Part {
    /// The key that it alone writes, counting up; a reader has none.
    pub writes: Option<u64>,
    /// At which level it reads.
    pub reading: Reading,
    /// The members that it asks, numbered from 0.
    pub near: Vec<usize>,
    /// What it thinks between two questions, at most.
    pub think: Duration,
}

/// What all clients share.
pub struct Stage {
    began: Instant,
    over: AtomicBool,
    asked: AtomicU64,
    /// No more than this is asked.
    limit: u64,
    keys: u64,
    patience: Duration,
    seed: u64,
}

impl Stage {
    /// A stage on which so many operations on so many keys take place.
    #[must_use]
    pub fn new(keys: u64, limit: u64, patience: Duration, seed: u64) -> Stage {
        let (over, asked) = (AtomicBool::new(false), AtomicU64::new(0));
        Stage { began: Instant::now(), over, asked, limit, keys, patience, seed }
    }

    /// The time since it began.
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

    /// Sleeps; less, when it is over before.
    pub fn wait(&self, span: Duration) {
        let end = Instant::now() + span;
        while Instant::now() < end && !self.is_over() {
            thread::sleep(
                Duration::from_millis(5).min(end.saturating_duration_since(Instant::now())),
            );
        }
    }
}

/// Clients play their parts while `nemesis` does what it likes to the members; what each heard, by
/// its place among the parts.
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
    let told = thread::scope(|scope| {
        let clients: Vec<_> = parts
            .iter()
            .enumerate()
            .map(|(place, part)| {
                let processes = &processes;
                scope.spawn(move || perform(place, part, stage, program, cluster, processes))
            })
            .collect();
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
    Ok(told)
}

/// A key's name in the store.
fn name(key: u64) -> String {
    format!("k{key}")
}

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
    let (mut records, mut number) = (Vec::new(), 0);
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
            (Answer::Said(_), Ask::Put { .. }) => said(Told::Done),
            (Answer::Said(0), _) => said(Told::Read(None)),
            (Answer::Said(value), _) => {
                said(Told::Read(Some(Pair { value, create: 0, modified: 0, version: 0, lease: 0 })))
            }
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
            // The client goes on as a new process: the old request may still take effect.
            process = processes.fetch_add(1, Relaxed);
        }
        let think = if matches!(ended, Ended::Said(_)) {
            part.think
        } else {
            part.think.max(Duration::from_millis(5))
        };
        thread::sleep(rng.span(Duration::ZERO, think));
    }
    records
}
