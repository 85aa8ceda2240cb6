//! CAP: during a partition, a cluster gives up consistency or availability.
//!
//! Gilbert and Lynch (2002) proved Brewer's conjecture: if the network can be partitioned, no
//! register is both linearizable and available at every running member. This experiment splits a
//! cluster into three sides: a majority, a minority with the old leader, and one member alone.
//! Clients keep sending requests within their side, and then the network heals. It measures which
//! clients were answered and how fast, which level the checker finds in the answers, and how many
//! acknowledged writes were lost.

mod switching;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use synod_core::{NodeId, Rng, Time};
use synod_store_sim::store::Record;
use synod_store_sim::store::{Ask, SCRAP_KEYS};

use crate::crossings;
use crate::lab::{
    self, Agenda, Consistency, Reading, RunOptionsError, Simulator, World, is_answered, quantile,
    took,
};
use switching::Switching;

/// Where a client is while the network is apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    /// With more than half of the members.
    Majority,
    /// With fewer, the old leader among them.
    Minority,
    /// With a single member.
    Alone,
}

impl Side {
    /// All of them.
    pub const ALL: [Side; 3] = [Side::Majority, Side::Minority, Side::Alone];

    /// In words.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Side::Majority => "majority",
            Side::Minority => "minority",
            Side::Alone => "alone",
        }
    }
}

/// The results of the reads, or of the writes, on one side during the partition.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RequestFigures {
    /// How many were asked.
    pub asked: u64,
    /// How many were answered.
    pub answered: u64,
    /// The median latency of the answers, in milliseconds.
    pub median_ms: Option<f64>,
    /// Their 99th percentile, in milliseconds.
    pub most_ms: Option<f64>,
}

impl RequestFigures {
    fn of<'a>(records: impl Iterator<Item = &'a Record>) -> RequestFigures {
        let mut asked = 0;
        let mut times = Vec::new();
        for record in records {
            asked += 1;
            if is_answered(record) {
                times.push(took(record));
            }
        }
        times.sort_unstable();
        let ms = |share| quantile(&times, share).map(|took: Duration| took.as_secs_f64() * 1e3);
        RequestFigures {
            asked,
            answered: times.len() as u64,
            median_ms: ms(0.5),
            most_ms: ms(0.99),
        }
    }

    /// The share that was answered.
    #[must_use]
    pub fn share(&self) -> f64 {
        if self.asked == 0 { 1.0 } else { self.answered as f64 / self.asked as f64 }
    }
}

/// The results of one side of the partition.
#[derive(Clone, Debug, Serialize)]
pub struct OnSide {
    /// The side.
    pub side: Side,
    /// How many members it had.
    pub members: usize,
    /// Reads while the network was apart.
    pub reads: RequestFigures,
    /// Writes while the network was apart.
    pub writes: RequestFigures,
    /// Of each slice of the whole run: how many were asked, and how many answered.
    pub slices: Vec<(u32, u32)>,
}

/// The property that a cluster gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Weakened {
    /// Some clients of members that were up got no answer.
    Availability,
    /// All got answers, and these are not linearizable.
    Consistency,
    /// Neither, because the members switched to a second network, so the partition did not separate
    /// them.
    Partition,
    /// Neither, although the network fell apart: the claim is wrong.
    Nothing,
}

/// The results of one protocol at one level of reads.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// Which protocol, and how.
    pub protocol: String,
    /// At which level clients read.
    pub reading: Reading,
    /// The three sides.
    pub sides: Vec<OnSide>,
    /// How long after the healing every client had been answered again, in milliseconds; none: not
    /// in time.
    pub healed_ms: Option<f64>,
    /// What the checker finds the answers to be.
    #[serde(flatten)]
    pub consistency: Consistency,
    /// What became of acknowledged writes.
    #[serde(flatten)]
    pub receipts: Receipts,
    /// What gave way.
    pub weakened: Weakened,
    /// When the network fell apart, when it healed and when all was over, in milliseconds.
    pub times_ms: [f64; 3],
    /// A property of the protocol that broke, if one did.
    pub violation: Option<String>,
    /// How many connections between members moved to the second network.
    pub switches: u64,
    /// Why the run does not show what the row is meant to show, if it does not.
    pub flaw: Option<String>,
}

/// What became of writes that were acknowledged, each of a key of its own.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Receipts {
    /// How many there were.
    pub acknowledged: usize,
    /// How many of them no member has in the end.
    pub lost: usize,
}

impl Row {
    /// Whether it was neither available nor linearizable.
    #[must_use]
    pub fn gives_up_both(&self) -> bool {
        self.weakened == Weakened::Availability && self.consistency.linearizable == Some(false)
    }

    /// Whether the claim stands, and the protocol kept its own promises.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.weakened != Weakened::Nothing && self.violation.is_none() && self.flaw.is_none()
    }
}

/// The settings of one row.
#[derive(Clone, Copy, Debug)]
pub struct Trial<'a> {
    /// What the row is called.
    pub name: &'a str,
    /// The seed.
    pub seed: u64,
    /// How many members.
    pub nodes: u64,
    /// The protocol's options, over the usual ones.
    pub set: &'a [(&'a str, &'a str)],
    /// At which level clients read.
    pub reading: Reading,
    /// How many networks there are; one of them falls apart.
    pub networks: Networks,
}

/// How many networks connect the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Networks {
    /// One.
    One,
    /// Two, and the members switch to the one that is intact.
    Two,
    /// Two, but the members do not probe them. This is the control for [`Networks::Two`].
    TwoWithoutSwitching,
}

impl Networks {
    /// The name of a protocol's row with these networks.
    #[must_use]
    pub fn row_name(self, protocol: &str) -> String {
        match self {
            Networks::One => protocol.to_owned(),
            Networks::Two => format!("{protocol}, two networks"),
            Networks::TwoWithoutSwitching => format!("{protocol}, two networks, no switching"),
        }
    }
}

/// Clients for each member.
const CLIENTS: usize = 2;
/// Ordinary keys.
const KEYS: u64 = 12;
/// The first of the keys that are written once, and read when all is over.
const RECEIPTS: u64 = SCRAP_KEYS + 1000;
/// The number of time slices for which a run reports its availability.
pub const SLICES: usize = 80;
/// The durations before, during and after the partition, as multiples of the plan's `answer` time.
const PHASES: [u32; 3] = [4, 12, 8];

struct Client {
    /// The member that gets most of its requests.
    home: NodeId,
    side: Side,
    /// The number of its requests so far.
    number: u64,
}

impl Client {
    /// Draws the member for a request. Some requests go to any member within reach, so that one
    /// client can see the differences between replicas.
    fn choose_member(&self, sides: &[(NodeId, Side)], is_apart: bool, rng: &mut Rng) -> NodeId {
        let roams = rng.chance(0.3);
        let candidates: Vec<NodeId> = if roams {
            let reachable = sides.iter().filter(|(_, side)| !is_apart || *side == self.side);
            reachable.map(|(id, _)| *id).collect()
        } else {
            vec![self.home]
        };
        candidates[rng.below(candidates.len() as u64) as usize]
    }
}

/// Runs one row.
///
/// # Errors
/// If the protocol refuses the options or the number of members.
pub fn run(simulator: &Simulator, trial: &Trial<'_>) -> Result<Row, RunOptionsError> {
    let plan = lab::plan(simulator, trial.seed, trial.nodes, trial.set)?;
    let unit = plan.answer;
    let patience = plan.patience;
    let mut world = simulator.world(trial.seed, plan, Default::default());
    world.hush();
    let mut rng = Rng::new(trial.seed ^ 0xcab);
    // Wait until there is a leader, and all members know it.
    world.run_for(unit * 4);
    let start = world.now();
    let [cut, heal, end] =
        [PHASES[0], PHASES[0] + PHASES[1], PHASES.iter().sum()].map(|n| start + unit * n);

    let sides = sides(&world, trial.nodes);
    let mut clients = Vec::new();
    let mut agenda = Agenda::default();
    for (home, side) in &sides {
        for _ in 0..CLIENTS {
            let visitor = world.invite();
            assert_eq!(
                visitor,
                clients.len(),
                "visitors are numbered from nought where there is nobody else"
            );
            clients.push(Client { home: *home, side: *side, number: 0 });
            agenda.add(start + rng.span(Duration::ZERO, unit / 10), visitor);
        }
    }
    let mut values = 1u64 << 40;
    let mut receipts = 0u64;
    // For each request, its client and its position among the simulator's records.
    let mut asked: Vec<(usize, usize)> = Vec::new();
    let mut is_apart = false;
    let mut switching: Option<Switching> = None;
    loop {
        let phase_end = if world.now() < cut {
            cut
        } else if world.now() < heal {
            heal
        } else {
            end
        };
        let probes =
            switching.as_ref().and_then(Switching::next_round).filter(|at| *at < phase_end);
        let stop = probes.unwrap_or(phase_end);
        let think = |rng: &mut Rng| rng.span(unit / 40, unit / 8);
        let due =
            agenda.next(&mut world, stop, |_, record| Some(record.completed + think(&mut rng)));
        let Some(client) = due else {
            // No client is due before `stop`: the run ends, the members probe, or the next phase
            // begins.
            if world.violation().is_some() || world.now() >= end {
                break;
            }
            if let Some(switching) = &mut switching
                && probes.is_some()
            {
                switching.run_round(&mut world);
                continue;
            }
            is_apart = world.now() < heal;
            if is_apart {
                let cuts = part(&mut world, &sides);
                if trial.networks == Networks::Two {
                    switching = Some(Switching::new(&cuts, lab::HEARTBEAT, cut));
                }
            } else {
                world.heal_links();
            }
            continue;
        };
        clients[client].number += 1;
        let at = clients[client].choose_member(&sides, is_apart, &mut rng);
        // Values are unique, so that the checker knows which write a read has seen.
        values += 1;
        let ask = match clients[client].number % 4 {
            // A receipt is never overwritten. If it is missing in the end, it was lost.
            0 => {
                receipts += 1;
                Ask::Put { key: RECEIPTS + receipts, value: values, lease: 0 }
            }
            1 => Ask::Put { key: rng.below(KEYS), value: values, lease: 0 },
            _ => Ask::Get { key: rng.below(KEYS) },
        };
        let place = world.records().len();
        let was_sent = world.visit(client, at, ask, trial.reading.sees());
        if was_sent {
            asked.push((client, place));
        } else {
            agenda.add(world.now() + think(&mut rng), client);
        }
    }
    let at_end = world.records().to_vec();
    let receipts = look_for_receipts(&mut world, trial.nodes, unit);
    let played = PartitionRun {
        name: trial.name.to_owned(),
        reading: trial.reading,
        networks: trial.networks,
        switches: switching.map_or(0, |switching| switching.switches),
        sides: (
            sides.iter().copied().collect::<BTreeMap<_, _>>().into_values().collect(),
            clients.iter().map(|client| client.side).collect(),
        ),
        asked: asked.iter().map(|(client, place)| (*client, at_end[*place])).collect(),
        records: world.records().to_vec(),
        patience,
        times: [start, cut, heal, end],
        receipts,
        violation: world.violation().map(ToString::to_string),
    };
    Ok(played.row())
}

/// The observations of one run with a partition, simulated or real.
pub(crate) struct PartitionRun {
    pub(crate) name: String,
    pub(crate) reading: Reading,
    pub(crate) networks: Networks,
    /// How many connections moved to the second network.
    pub(crate) switches: u64,
    /// Each member's side in the order of their IDs, and each client's.
    pub(crate) sides: (Vec<Side>, Vec<Side>),
    /// The requests, each with the number of its client, in the order in which that client sent
    /// them.
    pub(crate) asked: Vec<(usize, Record)>,
    /// Everything that the checker is to judge, including the final reads.
    pub(crate) records: Vec<Record>,
    pub(crate) patience: Duration,
    /// The start of the run, the start and end of the partition, and the end of the run.
    pub(crate) times: [Time; 4],
    pub(crate) receipts: Receipts,
    pub(crate) violation: Option<String>,
}

impl PartitionRun {
    /// Checks the history, and decides which property the cluster gave up.
    pub(crate) fn row(self) -> Row {
        let [start, cut, heal, end] = self.times;
        let (asked, (members, clients)) = (&self.asked, &self.sides);
        let told = |side: Side| {
            asked
                .iter()
                .filter(move |(client, _)| clients[*client] == side)
                .map(|(_, record)| record)
        };
        // A request counts only if it would time out before the healing. The healed cluster may
        // rightly answer a later one.
        let within =
            |record: &&Record| record.invoked >= cut && record.invoked + self.patience < heal;
        let reads = |record: &&Record| matches!(record.ask, Ask::Get { .. });
        let on_side = |side: Side| OnSide {
            side,
            members: members.iter().filter(|other| **other == side).count(),
            reads: RequestFigures::of(told(side).filter(within).filter(reads)),
            writes: RequestFigures::of(told(side).filter(within).filter(|record| !reads(record))),
            slices: slices(told(side), start, end),
        };
        let sides: Vec<OnSide> = Side::ALL.into_iter().map(on_side).collect();
        let report = lab::judge(&self.name, &self.records);
        let consistency = Consistency::of(&report);
        let is_available =
            sides.iter().all(|side| side.reads.share() >= SERVED && side.writes.share() >= SERVED);
        let weakened = match (self.networks, is_available, consistency.linearizable) {
            (Networks::Two, true, Some(true)) => Weakened::Partition,
            (_, false, _) => Weakened::Availability,
            (_, true, Some(false)) => Weakened::Consistency,
            (_, true, _) => Weakened::Nothing,
        };
        // A client is back when all that it asks for is answered: reads, writes, or both.
        let first = |(client, is_read): (usize, bool)| {
            let own = self.asked.iter().filter(|(who, _)| *who == client).map(|(_, record)| record);
            let own: Vec<&Record> = own.filter(|record| reads(record) == is_read).collect();
            let again = own.iter().filter(|record| record.invoked >= heal && is_answered(record));
            match again.map(|record| record.completed).min() {
                None if own.is_empty() => Some(heal),
                first => first,
            }
        };
        let both = (0..clients.len()).flat_map(|client| [(client, true), (client, false)]);
        let back = both.map(first).collect::<Option<Vec<Time>>>();
        let ms = |at: Time| at.since(start).as_secs_f64() * 1e3;
        Row {
            protocol: self.name.clone(),
            reading: self.reading,
            healed_ms: back
                .and_then(|all| all.into_iter().max())
                .map(|at| at.since(heal).as_secs_f64() * 1e3),
            consistency,
            receipts: self.receipts,
            weakened,
            times_ms: [ms(cut), ms(heal), ms(end)],
            violation: self.violation.clone(),
            switches: self.switches,
            flaw: self.flaw(&sides),
            sides,
        }
    }

    /// Why the run proves nothing. A cluster that never worked would "give up availability", and
    /// one whose links were never cut would keep everything.
    fn flaw(&self, sides: &[OnSide]) -> Option<String> {
        let [_, cut, heal, _] = self.times;
        let was_written = |(_, record): &(usize, Record)| {
            matches!(record.ask, Ask::Put { .. }) && record.invoked < cut && is_answered(record)
        };
        if !self.asked.iter().any(was_written) {
            return Some("no write succeeded before the partition".to_owned());
        }
        if let Some(idle) =
            sides.iter().find(|side| side.reads.asked == 0 || side.writes.asked == 0)
        {
            let side = idle.side.name();
            return Some(format!(
                "the side \"{side}\" got no read or no write during the partition"
            ));
        }
        if self.networks == Networks::Two {
            if self.switches == 0 {
                return Some("no member switched to the second network".to_owned());
            }
            // Requests in flight are lost with the first network, and not every protocol can retry
            // them.
            let switched = cut + SWITCH_MAX..heal - self.patience;
            let has_failed = |(_, record): &(usize, Record)| {
                switched.contains(&record.invoked) && !is_answered(record)
            };
            return self
                .asked
                .iter()
                .any(has_failed)
                .then(|| "requests failed although the second network worked".to_owned());
        }
        let (members, _) = &self.sides;
        let crossed =
            crossings::count(&self.records, &(cut..heal), |id| members[id.0 as usize - 1]);
        (crossed > 0).then(|| {
            format!("the partition did not hold: {crossed} reads saw writes of another side")
        })
    }
}

/// With two networks, every request that begins this long after the partition must succeed. It is
/// the server's shortest failure timeout.
const SWITCH_MAX: Duration = Duration::from_millis(300);

/// A side is available if it answers at least this share of its reads and of its writes.
const SERVED: f64 = 0.999;

/// The members of each side: the majority, the minority with the leader, and one alone.
fn sides(world: &World, nodes: u64) -> Vec<(NodeId, Side)> {
    let mut all = lab::everybody(nodes);
    if let Some(leader) = world.leader() {
        all.retain(|id| *id != leader);
        all.insert(0, leader);
    }
    let minority = all.len() - (all.len() / 2 + 1) - 1;
    let side = |place| match place {
        place if place < minority => Side::Minority,
        place if place == minority => Side::Alone,
        _ => Side::Majority,
    };
    all.into_iter().enumerate().map(|(place, id)| (id, side(place))).collect()
}

/// Cuts all links between different sides, and returns them.
fn part(world: &mut World, sides: &[(NodeId, Side)]) -> Vec<(NodeId, NodeId)> {
    let mut cuts = Vec::new();
    for (from, here) in sides {
        for (to, _) in sides.iter().filter(|(_, there)| there != here) {
            world.part_one_way(*from, *to);
            cuts.push((*from, *to));
        }
    }
    cuts
}

/// What was in progress in each slice of the run, and how much of that was answered.
fn slices<'a>(
    records: impl Iterator<Item = &'a Record>,
    start: Time,
    end: Time,
) -> Vec<(u32, u32)> {
    let mut slices = vec![(0, 0); SLICES];
    let whole = end.since(start).as_nanos();
    let place =
        |at: Time| ((at.since(start).as_nanos() * SLICES as u128 / whole) as usize).min(SLICES - 1);
    for record in records {
        for slice in
            &mut slices[place(record.invoked)..=place(record.completed.max(record.invoked))]
        {
            slice.0 += 1;
            slice.1 += u32::from(is_answered(record));
        }
    }
    slices
}

/// Reads every acknowledged write that has a key of its own, once all is quiet. These reads are
/// local, because a member that knows of a loss refuses linearizable ones.
fn look_for_receipts(world: &mut World, nodes: u64, unit: Duration) -> Receipts {
    world.run_for(unit * 8);
    // Late replies to the other clients must not be taken for the reader's.
    while world.listen(world.now()).is_some() {}
    let acknowledged = world.records().iter().filter(|record| is_answered(record));
    let receipts = acknowledged.filter_map(|record| match record.ask {
        Ask::Put { key, .. } if key >= RECEIPTS => Some(key),
        _ => None,
    });
    // Newest first: a reader that has seen a client's later writes must see its earlier ones at the
    // weaker levels, too.
    let receipts: Vec<u64> = receipts.rev().collect();
    let reader = world.invite();
    let mut is_there = |key: u64| {
        lab::everybody(nodes).into_iter().any(|id| {
            world.visit(reader, id, Ask::Get { key }, lab::ReadLevel::Local)
                && world
                    .listen(world.now() + unit)
                    .is_some_and(|(_, record)| holds_something(&record))
        })
    };
    let lost = receipts.iter().filter(|key| !is_there(**key)).count();
    Receipts { acknowledged: receipts.len(), lost }
}

fn holds_something(record: &Record) -> bool {
    use synod_store_sim::store::Ended;
    use synod_store_sim::store::{Answer, Said};
    matches!(record.ended, Ended::Said(Said { answer: Answer::Read(Some(_)), .. }))
}
