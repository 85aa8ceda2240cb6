//! What readers see of replicas that agree perfectly, and how late: "consistency is not consensus",
//! and the window of eventual consistency.
//!
//! One writer for each key counts up, and its next number begins when the last was acknowledged, so
//! it is plain which of two values is the newer one. Readers of each level ask any replica for any
//! key, all at the same time, of the same log. A read is *stale* when a newer number had been
//! acknowledged before it was asked, and by so much as that was ago; it goes *backward* when its
//! reader had seen a newer one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use synod_check::verdict::Property;
use synod_core::{NodeId, Rng, Time};
use synod_store_sim::store::{Answer, Ask, Said};
use synod_store_sim::store::{Ended, Record};

use crate::crossings::{self, Isolation};
use crate::lab::{
    self, Agenda, Consistency, Reading, RunOptionsError, Simulator, World, is_answered, quantile,
};

/// A write of a number that was acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    /// Which key.
    pub key: u64,
    /// The writer's count.
    pub number: u64,
    /// When its writer knew.
    pub acknowledged: Duration,
}

/// A read that was answered.
#[derive(Clone, Copy, Debug)]
pub struct Glance {
    /// Who read.
    pub reader: usize,
    /// Which key.
    pub key: u64,
    /// The number there; 0: nothing yet.
    pub number: u64,
    /// When it was asked.
    pub asked: Duration,
}

/// How old what readers saw was.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Staleness {
    /// Reads that were answered.
    pub reads: usize,
    /// How many showed what had been overwritten before they were asked.
    pub stale: usize,
    /// How many showed less than their reader had seen before.
    pub backward: usize,
    /// How long ago what they missed had been acknowledged: for 50, 90, 99 and 100 of a hundred
    /// reads, in milliseconds.
    pub behind_ms: [f64; 4],
    /// The whole distribution: the share of reads that lag at least so many milliseconds behind,
    /// for [`STEPS_MS`].
    pub shares: Vec<f64>,
}

/// The steps of the distribution, in milliseconds.
pub const STEPS_MS: [f64; 15] =
    [0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0, 1000.0, 2000.0, 5000.0];

impl Staleness {
    /// Measures reads against writes. Each key has one writer, and `reads` are in the order in
    /// which each reader asked.
    #[must_use]
    pub fn of(writes: &[Written], reads: &[Glance]) -> Staleness {
        let mut keys: BTreeMap<u64, BTreeMap<u64, Duration>> = BTreeMap::new();
        for write in writes {
            keys.entry(write.key).or_default().insert(write.number, write.acknowledged);
        }
        let mut seen: BTreeMap<(usize, u64), u64> = BTreeMap::new();
        let mut backward = 0;
        let mut behind = Vec::with_capacity(reads.len());
        for read in reads {
            let newest = seen.entry((read.reader, read.key)).or_default();
            backward += usize::from(read.number < *newest);
            *newest = read.number.max(*newest);
            let acknowledged = keys.get(&read.key);
            // A write that was never answered may take effect late, behind newer ones: then what it
            // wrote is the newest.
            let is_known =
                read.number == 0 || acknowledged.is_some_and(|key| key.contains_key(&read.number));
            let newer = acknowledged
                .filter(|_| is_known)
                .and_then(|key| key.range(read.number + 1..).next());
            behind.push(newer.map_or(Duration::ZERO, |(_, at)| read.asked.saturating_sub(*at)));
        }
        behind.sort_unstable();
        let ms = |share| {
            quantile(&behind, share).map_or(0.0, |behind: Duration| behind.as_secs_f64() * 1e3)
        };
        let beyond = |step: &f64| {
            let few = behind.partition_point(|behind| behind.as_secs_f64() * 1e3 < *step);
            (behind.len() - few) as f64 / behind.len().max(1) as f64
        };
        Staleness {
            reads: reads.len(),
            stale: behind.iter().filter(|behind| !behind.is_zero()).count(),
            backward,
            behind_ms: [ms(0.5), ms(0.9), ms(0.99), ms(1.0)],
            shares: STEPS_MS.iter().map(beyond).collect(),
        }
    }
}

/// One level's readers.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// At which level they read.
    pub reading: Reading,
    /// What they saw.
    pub staleness: Staleness,
    /// Reads that were not answered.
    pub unanswered: usize,
    /// What the checker finds their reads and all writes to be.
    #[serde(flatten)]
    pub consistency: Consistency,
    /// Two sentences of the checker's on why not, if not.
    pub why: Option<String>,
}

/// What became of one log and its readers.
#[derive(Clone, Debug, Serialize)]
pub struct Seen {
    /// Which protocol.
    pub protocol: String,
    /// How the network was.
    pub weather: Weather,
    /// The readers, by level.
    pub rows: Vec<Row>,
    /// Writes that were acknowledged.
    pub writes: usize,
    /// How often a replica was cut off.
    pub cuts: usize,
    /// Reads that saw a write from across a cut while it lasted. There are none if the cuts took
    /// effect.
    pub crossings: usize,
    /// How the replicas stood to one another when all was over.
    #[serde(flatten)]
    pub end: Settled,
}

/// What became of the differences between replicas.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Settled {
    /// Whether all replicas hold the same in the end, and none ever differed from the others.
    pub agree: bool,
    /// How long after the last write all replicas held the same data, in milliseconds. Earlier
    /// writes may have taken longer.
    pub settled_ms: Option<f64>,
}

impl Settled {
    pub(crate) fn new(agree: bool, took: Option<Duration>) -> Settled {
        Settled { agree, settled_ms: took.map(|took| took.as_secs_f64() * 1e3) }
    }
}

/// What happens while they read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Weather {
    /// Nothing.
    Quiet,
    /// Four times a random replica is cut off, for a twelfth of the run each time.
    Rough,
}

/// Keys, and writers.
pub(crate) const KEYS: u64 = 4;
/// Readers of each level.
pub(crate) const READERS: usize = 4;

/// Lets readers of every level that the protocol gives look at one log.
///
/// # Errors
/// When the protocol cannot run so.
pub fn run(
    simulator: &Simulator,
    name: &str,
    seed: u64,
    weather: Weather,
    lasts: Duration,
    set: &[(&str, &str)],
) -> Result<Seen, RunOptionsError> {
    let nodes = (*simulator.nodes().start()).max(3);
    let plan = lab::plan(simulator, seed, nodes, set)?;
    let unit = plan.answer;
    let mut world = simulator.world(seed, plan, Default::default());
    world.hush();
    world.run_for(unit * 4);
    let mut rng = Rng::new(seed ^ 0x3ead);
    let start = world.now();
    let readings = Reading::given_by(simulator);
    let end = start + lasts;
    let mut agenda = Agenda::default();
    let readers = readings.len() * READERS;
    for client in 0..KEYS as usize + readers {
        let visitor = world.invite();
        assert_eq!(visitor, client, "visitors are numbered from nought where there is nobody else");
        agenda.add(start + rng.span(Duration::ZERO, Duration::from_millis(5)), client);
    }
    let mut numbers = vec![0u64; KEYS as usize];
    let mut places: Vec<(usize, usize)> = Vec::new();
    // Four times a random replica is cut off, for a third of the time in all. The last cut lasts
    // until the last write, so that the time to converge includes catching up.
    let spell = lasts / 12;
    let mut next_spell = start + spell * 2;
    let mut away = None;
    let mut isolations = Vec::new();
    loop {
        let stop = if weather == Weather::Rough { next_spell.min(end) } else { end };
        let due = agenda.next(&mut world, stop, |client, record| {
            let think = if client < KEYS as usize { 8_000 } else { 3_000 };
            Some(
                record.completed
                    + rng.span(Duration::from_micros(think / 2), Duration::from_micros(think)),
            )
        });
        let Some(client) = due else {
            if world.violation().is_some() || world.now() >= end {
                break;
            }
            next_spell = next_spell + if away.is_some() { spell * 2 } else { spell };
            if away.take().is_some() {
                world.heal_links();
            } else {
                let alone = NodeId(1 + rng.below(nodes));
                lab::everybody(nodes)
                    .into_iter()
                    .filter(|id| *id != alone)
                    .for_each(|id| world.part(alone, id));
                away = Some(alone);
                isolations.push(Isolation { alone, during: world.now()..next_spell });
            }
            continue;
        };
        let at = NodeId(1 + rng.below(nodes));
        let (ask, sees) = match numbers.get_mut(client) {
            Some(number) => {
                *number += 1;
                let key = client as u64;
                (
                    Ask::Put { key, value: value(key, *number), lease: 0 },
                    lab::ReadLevel::Linearizable,
                )
            }
            None => {
                let reading = readings[(client - KEYS as usize) / READERS];
                (Ask::Get { key: rng.below(KEYS) }, reading.sees())
            }
        };
        let place = world.records().len();
        if world.visit(client, at, ask, sees) {
            places.push((client, place));
        } else {
            agenda.add(world.now() + Duration::from_millis(2), client);
        }
    }
    world.heal_links();
    let records = world.records().to_vec();
    let settled = settle(&mut world, nodes, &records, unit);
    let digests: Vec<Option<u64>> =
        lab::everybody(nodes).into_iter().map(|id| world.contents(id)).collect();
    let agree = world.violation().is_none()
        && digests.iter().all(|one| one.is_some() && *one == digests[0]);
    let told: Vec<(usize, Record)> =
        places.iter().map(|(client, place)| (*client, records[*place])).collect();
    Ok(Seen {
        protocol: name.to_owned(),
        weather,
        rows: rows(name, readings, &told),
        writes: written(&records).len(),
        cuts: isolations.len(),
        crossings: crossings::count_all(&records, &isolations),
        end: Settled::new(agree, settled),
    })
}

/// What each level's readers saw. The first clients write a key each; then come the readers, level
/// by level.
pub(crate) fn rows(name: &str, readings: &[Reading], told: &[(usize, Record)]) -> Vec<Row> {
    let is_writer = |client: usize| client < KEYS as usize;
    let all: Vec<Record> = told.iter().map(|(_, record)| *record).collect();
    let writes = written(&all);
    let row = |(group, reading): (usize, &Reading)| {
        let is_reader =
            |client: usize| !is_writer(client) && (client - KEYS as usize) / READERS == group;
        let reads = told.iter().filter(|(client, _)| is_reader(*client));
        let glances: Vec<Glance> =
            reads.clone().filter_map(|(client, record)| glance(*client, record)).collect();
        let theirs = told.iter().filter(|(client, _)| is_writer(*client) || is_reader(*client));
        let report = lab::judge(name, &theirs.map(|(_, record)| *record).collect::<Vec<_>>());
        Row {
            reading: *reading,
            unanswered: reads.count() - glances.len(),
            staleness: Staleness::of(&writes, &glances),
            consistency: Consistency::of(&report),
            why: lab::why(&report, Property::Linearizable),
        }
    };
    readings.iter().enumerate().map(row).collect()
}

/// The value of a writer's count: one of a kind over all keys, and people can read the count in it.
pub(crate) fn value(key: u64, number: u64) -> u64 {
    (key + 1) * NUMBERS_MAX + number
}

/// No writer counts further.
const NUMBERS_MAX: u64 = 100_000_000;

/// The writes of single keys that were acknowledged.
pub(crate) fn written(records: &[Record]) -> Vec<Written> {
    let writes =
        records.iter().filter(|record| is_answered(record)).filter_map(|record| match record.ask {
            Ask::Put { key, value, .. } => Some(Written {
                key,
                number: value % NUMBERS_MAX,
                acknowledged: record.completed.since(Time::ZERO),
            }),
            _ => None,
        });
    writes.collect()
}

/// A read that was answered, as far as staleness is concerned.
pub(crate) fn glance(reader: usize, record: &Record) -> Option<Glance> {
    let (Ask::Get { key }, Ended::Said(Said { answer: Answer::Read(pair), .. })) =
        (record.ask, record.ended)
    else {
        return None;
    };
    let number = pair.map_or(0, |pair| pair.value % NUMBERS_MAX);
    Some(Glance { reader, key, number, asked: record.invoked.since(Time::ZERO) })
}

/// How long after the last write every replica shows what was written last; none when that takes
/// too long.
fn settle(world: &mut World, nodes: u64, records: &[Record], unit: Duration) -> Option<Duration> {
    let last = written(records).into_iter().map(|write| write.acknowledged).max()?;
    let end = world.now() + unit * 20;
    while world.now() < end {
        let digests: Vec<Option<u64>> =
            lab::everybody(nodes).into_iter().map(|id| world.contents(id)).collect();
        if digests.iter().all(|one| one.is_some() && *one == digests[0]) {
            return Some(world.now().since(Time::ZERO).saturating_sub(last));
        }
        world.run_for(Duration::from_micros(500));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A read lags as long as the first thing that it missed had been acknowledged; and who goes
    /// back is counted once for each time.
    #[test]
    fn staleness_counts_from_the_first_write_that_was_missed() {
        let ms = Duration::from_millis;
        let write = |number, at| Written { key: 1, number, acknowledged: ms(at) };
        let read = |number, at| Glance { reader: 7, key: 1, number, asked: ms(at) };
        let writes = [write(1, 10), write(2, 20), write(3, 30)];
        let seen = Staleness::of(
            &writes,
            &[read(0, 5), read(2, 25), read(1, 32), read(3, 40), read(2, 29)],
        );
        assert_eq!((seen.reads, seen.stale, seen.backward), (5, 1, 2));
        assert_eq!(seen.behind_ms[3], 12.0);
        assert_eq!(Staleness::of(&writes, &[]).behind_ms, [0.0; 4]);
        let late = Staleness::of(&[write(1, 10), write(3, 30)], &[read(2, 50)]);
        assert_eq!(late.stale, 0, "nobody knows when the second one took effect");
    }
}
