//! The window of eventual consistency on real members: readers of each level look at one cluster at
//! the same time.

use std::time::Duration;

use anyhow::Result;
use synod_core::{NodeId, Rng, Time};
use synod_rig::{Cluster, Program};
use synod_store_sim::store::Record;

use super::http::{Answer, Client};
use super::{Part, Stage, histories, members, name, play};
use crate::crossings::{self, Isolation};
use crate::lab::Reading;
use crate::reads::{self, KEYS, READERS, Seen, Settled, Weather};

const MEMBERS: usize = 3;

/// How long replicas may take to show the same.
const PATIENCE: Duration = Duration::from_secs(30);

/// Lets readers of these levels look at real members for so long.
///
/// # Errors
/// When members cannot run, or the user wants to stop.
pub fn run(
    program: &Program,
    readings: &[Reading],
    weather: Weather,
    lasts: Duration,
    seed: u64,
) -> Result<Seen> {
    let cluster = members::start(program, MEMBERS)?;
    let part = |writes, reading, think| Part {
        writes,
        reading,
        near: (0..MEMBERS).collect(),
        think: Duration::from_millis(think),
    };
    let mut parts: Vec<Part> = (0..KEYS).map(|key| part(Some(key), Reading::Eventual, 8)).collect();
    parts.extend(readings.iter().flat_map(|reading| vec![part(None, *reading, 3); READERS]));
    histories::warm_up(program, &cluster, &parts, seed)?;
    let stage = Stage::new(KEYS, u64::MAX, Duration::from_secs(2), seed);
    let mut isolations = Vec::new();
    let mut told = play(program, &cluster, &stage, &parts, |stage| {
        // Four times a random member is cut off, for a third of the time in all.
        let (mut rng, spell) = (Rng::new(seed), lasts / 12);
        while stage.now() < Time::ZERO + lasts && !stage.is_over() {
            stage.wait(spell * 2);
            members::check_running(&cluster)?;
            if weather == Weather::Rough {
                let alone = rng.below(MEMBERS as u64) as usize;
                cluster.isolate(alone);
                let cut = stage.now();
                stage.wait(spell);
                isolations
                    .push(Isolation { alone: NodeId(1 + alone as u64), during: cut..stage.now() });
                cluster.heal();
            }
        }
        Ok(())
    })?;
    told.sort_by_key(|(_, record)| record.invoked);
    let settled = settle(program, &cluster, &stage, &told);
    let records: Vec<Record> = told.iter().map(|(_, record)| *record).collect();
    Ok(Seen {
        protocol: program.name.clone(),
        weather,
        rows: reads::rows(&program.name, readings, &told),
        writes: reads::written(&records).len(),
        cuts: isolations.len(),
        crossings: crossings::count_all(&records, &isolations),
        end: Settled::new(settled.is_some(), settled),
    })
}

/// How long after the last acknowledged write all members show the same, to within one round of
/// questions; none when that takes too long.
fn settle(
    program: &Program,
    cluster: &Cluster,
    stage: &Stage,
    told: &[(usize, Record)],
) -> Option<Duration> {
    let writes = reads::written(&told.iter().map(|(_, record)| *record).collect::<Vec<_>>());
    let last = writes.iter().map(|write| write.acknowledged).max().unwrap_or_default();
    let mut clients: Vec<Client> =
        (0..MEMBERS).map(|_| Client::new(program, Duration::from_secs(1))).collect();
    let end = stage.now() + PATIENCE;
    while stage.now() < end {
        let mut shown = clients.iter_mut().enumerate().map(|(place, client)| {
            let at = cluster.member(place).client;
            let ask = |key| client.get(at, &name(key), Reading::Eventual);
            (0..KEYS).map(ask).collect::<Vec<Answer>>()
        });
        let first = shown.next().unwrap_or_default();
        if first.iter().all(|answer| matches!(answer, Answer::Said(_)))
            && shown.all(|other| other == first)
        {
            return Some(stage.now().since(Time::ZERO).saturating_sub(last));
        }
    }
    None
}
