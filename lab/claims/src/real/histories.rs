//! Histories of real members at each level, under kills, pauses and partitions: the level that was
//! asked for holds, and the next stronger one does not.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Serialize;
use synod_check::verdict::Property;
use synod_core::{Rng, Time};
use synod_rig::{Cluster, Program};
use synod_store_sim::store::Ask;
use synod_store_sim::store::Record;

use super::{Part, Stage, members, play};
use crate::lab::{self, Reading, is_answered};
use crate::reads::{self, Glance, Staleness};

/// What a level promises, and the next stronger one.
#[must_use]
pub fn promised(reading: Reading) -> (Property, Option<Property>) {
    match reading {
        Reading::Linearizable => (Property::Linearizable, None),
        Reading::Sequential => (Property::Sequential, Some(Property::Linearizable)),
        Reading::Causal => (Property::CausalConvergence, Some(Property::Sequential)),
        Reading::Eventual => (Property::Eventual, Some(Property::Causal)),
    }
}

/// What became of one level.
#[derive(Clone, Debug, Serialize)]
pub struct Judged {
    /// Who served.
    pub program: String,
    /// What was asked for.
    pub reading: Reading,
    /// Operations, and how many of them were answered.
    pub operations: [usize; 2],
    /// Kills, pauses and cuts.
    pub faults: [u32; 3],
    /// What the checker says.
    #[serde(flatten)]
    pub verdict: Tight,
    /// How late reads were.
    pub staleness: Staleness,
    /// How long it took, in seconds.
    pub seconds: f64,
}

/// Whether a level holds, and no more than that.
#[derive(Clone, Debug, Serialize)]
pub struct Tight {
    /// Whether the level that was asked for holds; none: the checker cannot say.
    pub holds: Option<bool>,
    /// Whether the next stronger one holds, where there is one.
    pub stronger: Option<bool>,
    /// Why it does not, in the checker's words.
    pub why: Option<String>,
}

impl Judged {
    /// Whether the run was long enough for a kill, a pause and a cut.
    #[must_use]
    pub fn had_every_fault(&self) -> bool {
        self.faults.iter().all(|count| *count > 0)
    }

    /// Whether the level is just what it promises to be.
    #[must_use]
    pub fn is_as_promised(&self) -> bool {
        let Tight { holds, stronger, .. } = self.verdict;
        holds == Some(true) && (self.reading == Reading::Linearizable || stronger == Some(false))
    }
}

const KEYS: u64 = 6;
const READERS: usize = 10;
const MEMBERS: usize = 3;

/// Runs one level until so many operations were asked.
///
/// # Errors
/// When members cannot run, or somebody wants to stop.
pub fn run(program: &Program, reading: Reading, operations: u64, seed: u64) -> Result<Judged> {
    let cluster = members::start(program, MEMBERS)?;
    let all: Vec<usize> = (0..MEMBERS).collect();
    let mut parts: Vec<Part> = (0..KEYS)
        .map(|key| Part {
            writes: Some(key),
            reading,
            near: all.clone(),
            think: Duration::from_millis(2),
        })
        .collect();
    parts.extend((0..READERS).map(|_| Part {
        writes: None,
        reading,
        near: all.clone(),
        think: Duration::from_micros(300),
    }));
    warm_up(program, &cluster, &parts, seed)?;
    let stage = Stage::new(KEYS, operations, Duration::from_secs(2), seed);
    let mut faults = [0; 3];
    let told = play(program, &cluster, &stage, &parts, |stage| {
        let mut rng = Rng::new(seed);
        while !stage.is_over() {
            stage.wait(rng.span(Duration::from_millis(300), Duration::from_millis(1500)));
            if stage.is_over() {
                break;
            }
            members::check_running(&cluster)?;
            let member = rng.below(MEMBERS as u64) as usize;
            let lasts = rng.span(Duration::from_millis(100), Duration::from_millis(2500));
            let kind = rng.below(3) as usize;
            faults[kind] += 1;
            match kind {
                0 => {
                    ensure!(cluster.member(member).kill(), "the member to kill was not running");
                    stage.wait(lasts / 4);
                    cluster.member(member).start()?;
                }
                1 => {
                    ensure!(cluster.member(member).pause(), "the member to pause was not running");
                    stage.wait(lasts);
                    cluster.member(member).resume();
                }
                _ => {
                    let stalls = cluster.stalls();
                    cluster.isolate(member);
                    stage.wait(lasts);
                    cluster.heal();
                    // A cut that held nothing back, as at the very end of the run, was no fault.
                    if cluster.stalls() == stalls {
                        faults[kind] -= 1;
                    }
                }
            }
        }
        Ok(())
    })?;
    let seconds = stage.now().since(Time::ZERO).as_secs_f64();
    let mut records: Vec<(usize, Record)> = told;
    // Once all is quiet, every reader looks at every key once more.
    let last = rest(program, &cluster, KEYS, seed, stage.now())?;
    let last_reads: Vec<Glance> =
        last.iter().filter_map(|record| reads::glance(record.process as usize, record)).collect();
    let writes = reads::written(&records.iter().map(|(_, record)| *record).collect::<Vec<_>>());
    let glances: Vec<_> =
        records.iter().filter_map(|(client, record)| reads::glance(*client, record)).collect();
    let staleness = Staleness::of(&writes, &glances);
    let answered = records.iter().filter(|(_, record)| is_answered(record)).count();
    let operations = [records.len(), answered];
    records.extend(last.into_iter().map(|record| (0, record)));
    records.sort_by_key(|(_, record)| record.invoked);
    let records: Vec<Record> = records.into_iter().map(|(_, record)| record).collect();
    let (own, next) = promised(reading);
    let report = lab::judge(reading.name(), &records);
    let decided = |level| lab::decided(&report, level);
    let mut holds = decided(own);
    // For the checker, a write that a fault left without an answer may take effect at any later
    // time, so it cannot judge convergence. This run knows that the members have come to rest.
    if own == Property::Eventual && holds.is_none() {
        holds = have_converged(&last_reads);
    }
    Ok(Judged {
        program: program.name.clone(),
        reading,
        operations,
        faults,
        verdict: Tight {
            holds,
            stronger: next.and_then(decided),
            why: next.and_then(|next| lab::why(&report, next)),
        },
        staleness,
        seconds,
    })
}

/// Whether all reads of each key returned one value. It is `None` unless every member has answered
/// for every key.
fn have_converged(last_reads: &[Glance]) -> Option<bool> {
    let answered: BTreeSet<_> = last_reads.iter().map(|read| (read.reader, read.key)).collect();
    let values: BTreeSet<_> = last_reads.iter().map(|read| (read.key, read.number)).collect();
    let keys = KEYS as usize;
    (answered.len() == MEMBERS * keys).then_some(values.len() == keys)
}

/// Waits until every member answers writes.
pub(super) fn warm_up(
    program: &Program,
    cluster: &Cluster,
    parts: &[Part],
    seed: u64,
) -> Result<()> {
    for _ in 0..60 {
        members::check_running(cluster)?;
        let stage = Stage::new(1, u64::MAX, Duration::from_secs(1), seed);
        let reading = parts.first().map_or(Reading::Eventual, |part| part.reading);
        let probes: Vec<Part> = (0..cluster.size())
            .map(|member| Part {
                writes: Some(WARM_KEY + member as u64),
                reading,
                near: vec![member],
                think: Duration::from_millis(50),
            })
            .collect();
        let told = play(program, cluster, &stage, &probes, |stage| {
            stage.wait(Duration::from_millis(300));
            Ok(())
        })?;
        let served = |member: usize| {
            told.iter().any(|(client, record)| *client == member && is_answered(record))
        };
        if (0..cluster.size()).all(served) {
            return Ok(());
        }
    }
    anyhow::bail!("the members were not ready within 30 seconds")
}

/// Keys that belong to no experiment.
const WARM_KEY: u64 = 1 << 20;

/// When everything has calmed down, each member is asked for every key, after all else.
pub(super) fn rest(
    program: &Program,
    cluster: &Cluster,
    keys: u64,
    seed: u64,
    after: Time,
) -> Result<Vec<Record>> {
    let count = cluster.size();
    let all: Vec<Part> = (0..count)
        .map(|member| Part {
            writes: None,
            reading: Reading::Eventual,
            near: vec![member],
            think: Duration::from_millis(1),
        })
        .collect();
    std::thread::sleep(Duration::from_secs(4));
    let stage = Stage::new(keys, 40 * keys * count as u64, Duration::from_secs(2), seed ^ 1);
    let told = play(program, cluster, &stage, &all, |stage| {
        stage.wait(Duration::from_secs(5));
        Ok(())
    })?;
    let shift = after.since(Time::ZERO) + Duration::from_secs(4);
    let late = told.into_iter().map(|(client, mut record)| {
        record.invoked = record.invoked + shift;
        record.completed = record.completed + shift;
        // Somebody new, who has seen nothing.
        record.process = 1 << 24 | client as u32;
        record
    });
    Ok(late.filter(|record| matches!(record.ask, Ask::Get { .. })).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members have converged if they all answer alike. A member without an answer proves nothing.
    #[test]
    fn convergence_needs_the_same_answer_from_every_member() {
        let read = |reader, key| Glance { reader, key, number: key, asked: Duration::ZERO };
        let mut reads: Vec<Glance> =
            (0..MEMBERS).flat_map(|reader| (0..KEYS).map(move |key| read(reader, key))).collect();
        assert_eq!(have_converged(&reads), Some(true));
        assert_eq!(have_converged(&reads[1..]), None);
        reads[0].number += 1;
        assert_eq!(have_converged(&reads), Some(false));
    }
}
