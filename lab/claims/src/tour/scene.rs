//! A simulated store of three replicas, with clients that take turns. Their history is judged by the checker.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use synod_check::budget::Budget;
use synod_check::verdict::Report;
use synod_check::{formats, ladder};
use synod_core::{NodeId, Time};
use synod_store_sim::store::{Answer, Ask, Ended, Record, Said};

use crate::lab::{self, ReadLevel, Simulator, World};

/// The clients of a scene.
pub(super) const CLIENTS: [&str; 3] = ["P1", "P2", "P3"];
/// The time after an operation, so that the next one starts in a later millisecond.
const PAUSE: Duration = Duration::from_millis(2);
/// The time for an election, or for a client's request.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// An answered operation.
pub(super) struct Step {
    pub(super) client: usize,
    pub(super) is_write: bool,
    pub(super) key: char,
    /// 0 for a key that does not exist.
    pub(super) value: u64,
    /// Start and end, since the start of the scene.
    pub(super) ms: [u64; 2],
}

pub(super) struct Scene {
    pub(super) world: World,
    /// The leader comes first, if there is one.
    pub(super) replicas: [NodeId; 3],
    start: Time,
    steps: Vec<Step>,
}

/// The history of a scene, with the checker's verdicts.
pub(super) struct Judged {
    pub(super) steps: Vec<Step>,
    /// In textbook notation.
    pub(super) text: String,
    pub(super) report: Report,
}

impl Scene {
    pub(super) fn new(simulator: &dyn Simulator, seed: u64, options: &[(&str, &str)]) -> Result<Scene> {
        let mut world = simulator.world(seed, lab::plan(simulator, seed, 3, options)?, Default::default());
        world.hush();
        world.run_for(PATIENCE);
        for client in 0..CLIENTS.len() {
            assert_eq!(world.invite(), client, "there are no other clients");
        }
        let mut replicas = [1, 2, 3].map(NodeId);
        replicas.sort_by_key(|id| Some(*id) != world.leader());
        Ok(Scene { start: world.now(), world, replicas, steps: Vec::new() })
    }

    /// Cuts the links between a replica and the others; clients still reach it.
    pub(super) fn isolate(&mut self, alone: NodeId) {
        self.replicas.into_iter().filter(|id| *id != alone).for_each(|id| self.world.part(alone, id));
    }

    /// Returns the latency; an error if the write is not acknowledged.
    pub(super) fn write(&mut self, client: usize, at: NodeId, key: char, value: u64) -> Result<Duration> {
        let record =
            self.ask(client, at, Ask::Put { key: key.into(), value, lease: 0 }, ReadLevel::Linearizable)?;
        self.steps.push(Step { client, is_write: true, key, value, ms: self.interval(&record) });
        Ok(lab::took(&record))
    }

    pub(super) fn read(&mut self, client: usize, at: NodeId, key: char, level: ReadLevel) -> Result<u64> {
        let record = self.ask(client, at, Ask::Get { key: key.into() }, level)?;
        let Ended::Said(Said { answer: Answer::Read(pair), .. }) = record.ended else {
            bail!("a read ended with {:?}", record.ended);
        };
        let value = pair.map_or(0, |pair| pair.value);
        self.steps.push(Step { client, is_write: false, key, value, ms: self.interval(&record) });
        Ok(value)
    }

    fn ask(&mut self, client: usize, at: NodeId, ask: Ask, level: ReadLevel) -> Result<Record> {
        let is_sent = self.world.visit(client, at, ask, level);
        let reply = is_sent.then(|| self.world.listen(self.world.now() + PATIENCE)).flatten();
        self.world.run_for(PAUSE);
        reply
            .map(|(_, record)| record)
            .filter(lab::is_answered)
            .with_context(|| format!("{at:?} did not answer {ask:?}"))
    }

    fn interval(&self, record: &Record) -> [u64; 2] {
        [record.invoked, record.completed].map(|at| at.since(self.start).as_millis() as u64)
    }

    /// The checker reads the text that is shown, so `synod check` gives a reader the same verdicts.
    pub(super) fn judge(self) -> Result<Judged> {
        let mut text = String::new();
        for (client, name) in CLIENTS.iter().enumerate() {
            let notation = |Step { is_write, key, value, ms: [start, end], .. }: &Step| {
                format!("{}({key},{value})[{start},{end}]", if *is_write { "write" } else { "read" })
            };
            let own: Vec<String> =
                self.steps.iter().filter(|step| step.client == client).map(notation).collect();
            if !own.is_empty() {
                writeln!(text, "{name}: {}", own.join(" -> "))?;
            }
        }
        let history = formats::read_all(text.as_bytes(), "tour", &Default::default())?.remove(0);
        Ok(Judged { steps: self.steps, text, report: ladder::check(&history, &Budget::default()) })
    }
}
