//! A simulated store of three replicas, with clients that take turns. Their history is judged by
//! the checker.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use synod_check::verdict::Property;
use synod_core::{NodeId, Time};
use synod_store_sim::store::{Answer, Ask, Ended, Record, Said};

use super::history::{CLIENTS, Judged, Step};
use crate::lab::{self, ReadLevel, Simulator, World};

/// The time after an operation, so that the next one starts in a later millisecond.
const PAUSE: Duration = Duration::from_millis(2);
/// The time for an election, or for a client's request.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Scene {
    pub(super) world: World,
    /// The leader comes first, if there is one.
    pub(super) replicas: [NodeId; 3],
    start: Time,
    steps: Vec<Step>,
}

impl Scene {
    pub(super) fn new(simulator: &Simulator, seed: u64, options: &[(&str, &str)]) -> Result<Scene> {
        let mut world =
            simulator.world(seed, lab::plan(simulator, seed, 3, options)?, Default::default());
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
        self.replicas
            .into_iter()
            .filter(|id| *id != alone)
            .for_each(|id| self.world.part(alone, id));
    }

    /// Returns the latency; an error if the write is not acknowledged.
    pub(super) fn write(
        &mut self,
        client: usize,
        at: NodeId,
        key: char,
        value: u64,
    ) -> Result<Duration> {
        let record = self.ask(
            client,
            at,
            Ask::Put { key: key.into(), value, lease: 0 },
            ReadLevel::Linearizable,
        )?;
        self.steps.push(Step { client, is_write: true, key, value, ms: self.interval(&record) });
        Ok(lab::took(&record))
    }

    pub(super) fn read(
        &mut self,
        client: usize,
        at: NodeId,
        key: char,
        level: ReadLevel,
    ) -> Result<u64> {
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

    /// Ends the scene, and judges its history by these levels.
    pub(super) fn judge(self, levels: &[Property]) -> Result<Judged> {
        Judged::new(self.steps, levels)
    }
}
