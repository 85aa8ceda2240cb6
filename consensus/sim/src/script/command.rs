//! The commands of scripts.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{
    Change, Command, Hint, Index, Members, NodeId, Order, ProtocolType, Status, Time,
};
use synod_protocols::raft::Raft;

use super::cluster::Cluster;
use super::guarantees::Guarantees;

use super::line::{CommandLine, ScriptError, parse_node};
use super::oracle::{Oracle, check_convergence};
use super::packets::{deliver_due, sync_all};
use crate::any_family::{AnyFamily, erase};
use crate::family::Family;
use crate::packet::show_members;

/// A running script, with its cluster once that was started.
pub struct Runner {
    cluster: Option<Cluster>,
    order: Order,
    protocol: &'static ProtocolType,
    /// `None` if only the order of the protocol is known.
    family: Option<&'static dyn AnyFamily>,
    inputs_max: u64,
    hash: u64,
}

// FNV-1a with 64 bits.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// The number of rounds of `settle`, after which it fails instead of running for ever.
const SETTLE_ROUNDS_MAX: usize = 10_000;

impl Runner {
    /// Creates a runner without a cluster: the script's first command starts it.
    pub fn new(protocol: &'static ProtocolType, order: Order) -> Self {
        Runner {
            cluster: None,
            order,
            protocol,
            family: None,
            inputs_max: u64::MAX,
            hash: FNV_OFFSET,
        }
    }

    /// Creates a runner for a protocol as the simulator knows it; where the protocol tolerates
    /// liars, a script may have some.
    pub fn of<F: Family>() -> Self {
        Runner::of_family(erase::<F>())
    }

    /// As [`Runner::of`], for a protocol that is chosen at run time.
    pub fn of_family(family: &'static dyn AnyFamily) -> Self {
        Runner { family: Some(family), ..Runner::new(family.protocol(), family.script_order()) }
    }

    /// Limits the work of a script: `settle`, `run` and `step` fail after this many inputs to
    /// replicas.
    #[must_use]
    pub fn with_inputs_max(self, inputs_max: u64) -> Self {
        Runner { inputs_max, ..self }
    }

    /// The cluster, once there is one.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// Returns a digest of all effects so far, including those hidden by `quietly`. It identifies
    /// the run.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Executes one line and appends its effects. `number` is the line number for error messages.
    ///
    /// # Errors
    /// [`ScriptError`] with line and column if the line is malformed or refers to something that
    /// does not exist, or if the run violates a property. The effects that led to a violation are
    /// appended too.
    pub fn line(
        &mut self,
        number: usize,
        text: &str,
        effects: &mut String,
    ) -> Result<(), ScriptError> {
        let quiet = text.starts_with("quietly ");
        let mut line = CommandLine::new(number, text);
        if quiet {
            // The other words keep their columns in the whole line.
            line.words.remove(0);
        }
        if let Some(cluster) = &mut self.cluster {
            cluster.lost.clear();
        }
        if line.words.first().is_some_and(|(_, word)| *word == "cluster") {
            let mut cluster = line.cluster(self)?;
            cluster.liars.family = self.family;
            cluster.inputs_max = self.inputs_max;
            self.cluster = Some(cluster);
        } else {
            let Some(cluster) = &mut self.cluster else {
                return Err(line.error_at(0, "no cluster yet: a script begins with `cluster N`"));
            };
            line.run(cluster)?;
        }
        let Some(cluster) = &mut self.cluster else { return Ok(()) };
        let happened = std::mem::take(&mut cluster.effects);
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        self.hash = happened.bytes().fold(self.hash, mix);
        if !quiet {
            effects.push_str(&happened);
        }
        cluster.check().map_err(|violation| line.error_at(0, &violation.to_string()))
    }
}

impl CommandLine<'_> {
    /// Runs `cluster N [key=value ...]`, and returns the started cluster.
    fn cluster(&self, runner: &Runner) -> Result<Cluster, ScriptError> {
        let text = self.word(1, "the number of replicas")?;
        let voters: u64 = text.parse().ok().filter(|n| (1..=9).contains(n)).ok_or_else(|| {
            self.error_at(1, &format!("`{text}` replicas are not possible: 1 to 9 expected"))
        })?;
        let mut members = Members::of((1..=voters).map(NodeId));
        let mut options = runner.protocol.default_options();
        let mut seed = 1;
        let mut snapshot_every = u64::MAX;
        let mut transfer = synod_replica::TransferLimits::default();
        for (word, (_, text)) in self.words.iter().enumerate().skip(2) {
            let (key, value) =
                text.split_once('=').ok_or_else(|| self.error_at(word, "key=value expected"))?;
            let number = || {
                value
                    .parse::<u64>()
                    .map_err(|_| self.error_at(word, &format!("`{value}` is not a number")))
            };
            match key {
                "seed" => seed = number()?,
                "snapshot-every" => snapshot_every = number()?,
                "chunk-bytes" => transfer.chunk_bytes = number()?.clamp(1, 1 << 20) as usize,
                "learners" => {
                    members.learners =
                        (voters + 1..=voters + number()?.min(9)).map(NodeId).collect()
                }
                _ => {
                    let is_accepted = runner.protocol.set_option(&mut options, key, value);
                    if !is_accepted {
                        let problem = format!("`{text}`: no such option, or not such a value");
                        return Err(self.error_at(word, &problem));
                    }
                }
            }
        }
        if runner.family.is_some()
            && let Some(cause) = runner.protocol.conflict_of(&options)
        {
            return Err(self.error_at(0, &cause));
        }
        let everybody: Vec<NodeId> = members.all().collect();
        let guarantees = match runner.family {
            Some(family) => Guarantees::of_family(family, &options, members.voters.len()),
            None => Guarantees::of_order(runner.order),
        };
        let mut cluster = Cluster::new(runner.protocol, options, members, seed, snapshot_every);
        cluster.oracle = Some(Oracle::new(guarantees));
        cluster.transfer = transfer;
        cluster.is_rule_broken = self.words.iter().any(|(_, word)| word.starts_with("mutant="));
        for id in everybody {
            cluster.start(id);
        }
        Ok(cluster)
    }

    /// Runs any command but `cluster`. The [module's documentation](super) describes them.
    fn run(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        match self.word(0, "a command")? {
            "add" => cluster.start(self.name(1)?),
            "submit" => self.submit(cluster)?,
            "read" => {
                let id = self.node(1, cluster)?;
                let read =
                    cluster.read_id(id).ok_or_else(|| self.error_at(1, "there is no such node"))?;
                if let Some(oracle) = &mut cluster.oracle {
                    oracle.read_requested(id, read);
                }
                cluster.with(id, |replica, _| replica.read(read));
            }
            "tick" => {
                let duration = self.duration(1)?;
                advance_time(cluster, cluster.now + duration);
            }
            "timeout" => {
                let id = self.node(1, cluster)?;
                let deadline =
                    cluster.nodes[&id].replica.as_ref().and_then(|replica| replica.deadline());
                let deadline =
                    deadline.ok_or_else(|| self.error_at(1, "the node waits for nothing"))?;
                cluster.now = cluster.now.max(deadline);
                cluster.with(id, |replica, now| replica.tick(now));
            }
            "deliver" | "drop" | "double" | "delay" | "flights" => self.packets(cluster)?,
            "forge" => self.forge(cluster)?,
            "count-copies" => self.count_copies(cluster)?,
            "sync" => {
                for id in self.nodes(1, cluster)? {
                    cluster.sync(id);
                }
            }
            "sync-snapshots" => cluster.sync_snapshots(self.node(1, cluster)?),
            "converged" => self.converged(cluster)?,
            "stick" | "unstick" => {
                let id = self.node(1, cluster)?;
                if let Some(node) = cluster.nodes.get_mut(&id) {
                    node.disk.stuck = self.words[0].1 == "stick";
                }
            }
            "settle" => self.settle(cluster)?,
            "run" => self.run_for(cluster)?,
            "step" => self.step(cluster)?,
            "liar" | "honest" => {
                let id = self.node(1, cluster)?;
                if !cluster.liars.are_possible() {
                    return Err(self.error_at(
                        0,
                        "this protocol tolerates no liars: its replicas trust one another",
                    ));
                }
                if self.words[0].1 == "liar" {
                    cluster.liars.nodes.insert(id);
                    cluster.mark_faulty(id);
                } else {
                    cluster.liars.nodes.remove(&id);
                }
            }
            "pause" | "resume" => {
                let id = self.node(1, cluster)?;
                if let Some(node) = cluster.nodes.get_mut(&id) {
                    node.paused = self.words[0].1 == "pause";
                }
            }
            "crash" => cluster.crash(self.node(1, cluster)?),
            "restart" => {
                let id = self.node(1, cluster)?;
                cluster.crash(id);
                cluster.start(id);
            }
            "wipe" => {
                let id = self.node(1, cluster)?;
                cluster.crash(id);
                cluster.mark_faulty(id);
                if let Some(node) = cluster.nodes.get_mut(&id) {
                    node.disk = super::cluster::Disk::default();
                }
            }
            "partition" => self.partition(cluster)?,
            "cut" => {
                let from = self.node(1, cluster)?;
                let to = self.node(3, cluster)?;
                if self.word(2, "`->`")? != "->" {
                    return Err(self.error_at(2, "`->` expected"));
                }
                cluster.cut.insert((from, to));
            }
            "heal" if self.words.len() > 1 => {
                let a = self.node(1, cluster)?;
                let b = self.node(2, cluster)?;
                cluster.cut.retain(|link| *link != (a, b) && *link != (b, a));
            }
            "heal" => cluster.cut.clear(),
            "suspect" | "campaign" => {
                let id = self.node(1, cluster)?;
                let status = cluster.nodes[&id].replica.as_ref().map(|replica| replica.status());
                let Some(Status { leader: Some(leader), term, .. }) = status else {
                    return Err(self.error_at(1, "the node knows no leader"));
                };
                let hints = match self.words[0].1 {
                    "suspect" => vec![Hint::Unreachable(leader), Hint::LeaderLost { leader, term }],
                    _ => vec![Hint::Campaign { term }],
                };
                cluster.with(id, |replica, now| {
                    for hint in hints {
                        replica.hint(now, hint);
                    }
                });
            }
            "pace" => {
                let id = self.node(1, cluster)?;
                let delay = self.duration(2)?.min(std::time::Duration::from_secs(3600));
                let pace = synod_core::Pace { quorum: delay, others: delay };
                cluster.with(id, |replica, now| replica.hint(now, Hint::Pace(pace)));
            }
            "transfer" => {
                let id = self.node(1, cluster)?;
                let to = self.name(2)?;
                cluster.with(id, |replica, now| replica.transfer_leadership(now, to));
            }
            "reconfigure" => self.reconfigure(cluster)?,
            "status" => {
                for id in self.nodes(1, cluster)? {
                    show_status(cluster, id);
                }
            }
            "log" => {
                let id = self.node(1, cluster)?;
                for record in &cluster.nodes[&id].disk.records {
                    let _ = writeln!(cluster.effects, "{id:?} holds {record:?}");
                }
            }
            "state" => {
                for id in self.nodes(1, cluster)? {
                    show_state(cluster, id);
                }
            }
            other => {
                let problem = format!(
                    "`{other}` is not a command (the playground's manual lists the commands)"
                );
                return Err(self.error_at(0, &problem));
            }
        }
        Ok(())
    }

    /// Runs `count-copies NODE`. The leader does not count as faulty, so the oracle reports the
    /// harm that its mistake does.
    fn count_copies(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let id = self.node(1, cluster)?;
        let mut has_committed = false;
        cluster.with(id, |replica, _| {
            let raft = replica.protocol_mut().as_any_mut().downcast_mut::<Raft>();
            has_committed = raft.is_some_and(Raft::commit_by_counting_copies);
        });
        if !has_committed {
            let problem = "nothing to count: expected a leader of Raft, which knows that a majority \
                           stores an undecided entry of an earlier term";
            return Err(self.error_at(1, problem));
        }
        cluster.is_rule_broken = true;
        Ok(())
    }

    /// Runs `submit NODE WORD ...`. Each word is the payload of one command, and all are submitted
    /// before one flush.
    fn submit(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let id = self.node(1, cluster)?;
        self.word(2, "what to submit")?;
        let mut commands = Vec::new();
        for (_, word) in &self.words[2..] {
            let name =
                cluster.command_id(id).ok_or_else(|| self.error_at(1, "there is no such node"))?;
            commands.push(Command { id: name, payload: Bytes::copy_from_slice(word.as_bytes()) });
        }
        let mut refused = None;
        cluster.with(id, |replica, _| {
            refused = commands.into_iter().find_map(|command| replica.submit(command).err());
        });
        match refused {
            Some(reason) => {
                Err(self.error_at(1, &format!("the replica takes no more: {reason:?}")))
            }
            None => Ok(()),
        }
    }

    /// Fails unless the named replicas that are running have applied the same commands.
    fn converged(&self, cluster: &Cluster) -> Result<(), ScriptError> {
        let ids = self.nodes(1, cluster)?;
        let running: Vec<_> =
            ids.iter().filter_map(|id| cluster.nodes[id].replica.as_ref()).collect();
        check_convergence(&running).map_err(|violation| self.error_at(0, &violation.to_string()))
    }

    /// Completes writes and delivers packets until nothing more happens. No time passes.
    fn settle(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        for _ in 0..SETTLE_ROUNDS_MAX {
            let written = sync_all(cluster);
            let arrived = deliver_due(cluster);
            if !arrived && !written {
                return Ok(());
            }
            self.check_budget(cluster)?;
        }
        Err(self.error_at(0, "the cluster does not settle: messages never stop"))
    }

    /// Runs `run DURATION`: time jumps from event to event, and the cluster settles after each.
    fn run_for(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let end = cluster.now + self.duration(1)?;
        self.settle(cluster)?;
        while let Some(next) = next_event(cluster).filter(|next| *next < end) {
            advance_time(cluster, later(cluster, next));
            self.check_budget(cluster)?;
            self.settle(cluster)?;
        }
        advance_time(cluster, end);
        self.settle(cluster)
    }

    /// Runs `step [N]`. In each round the packets in flight arrive, and disks complete their
    /// writes. If there are neither packets nor writes, time advances to the next event.
    fn step(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let count = match self.words.get(1) {
            None => 1,
            Some((_, text)) => {
                text.parse().map_err(|_| self.error_at(1, "a number of steps expected"))?
            }
        };
        for _ in 0..count {
            // Packets are delivered first, so that those which a completed write releases wait for
            // the next round.
            let arrived = deliver_due(cluster);
            let written = sync_all(cluster);
            if !arrived && !written {
                let next = next_event(cluster)
                    .ok_or_else(|| self.error_at(0, "nothing more will happen"))?;
                advance_time(cluster, later(cluster, next));
            }
            self.check_budget(cluster)?;
        }
        Ok(())
    }

    /// Fails once the replicas have got more inputs than `Runner::with_inputs_max` allows.
    fn check_budget(&self, cluster: &Cluster) -> Result<(), ScriptError> {
        if cluster.inputs <= cluster.inputs_max {
            return Ok(());
        }
        let most = cluster.inputs_max;
        Err(self
            .error_at(0, &format!("the script is too long: more than {most} inputs to replicas")))
    }

    /// Runs `partition A B / C D`. A replica that is in no group keeps all its links.
    fn partition(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let mut group = 0;
        let mut groups = Vec::new();
        for (word, (_, text)) in self.words.iter().enumerate().skip(1) {
            if *text == "/" {
                group += 1;
            } else {
                groups.push((self.node(word, cluster)?, group));
            }
        }
        for (a, group_a) in &groups {
            for (b, group_b) in &groups {
                if group_a != group_b {
                    cluster.cut.insert((*a, *b));
                }
            }
        }
        Ok(())
    }

    fn reconfigure(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let id = self.node(1, cluster)?;
        let mut changes = Vec::new();
        for (word, (_, text)) in self.words.iter().enumerate().skip(2) {
            let change = text.split_once('=').and_then(|(key, value)| {
                let node = parse_node(value)?;
                match key {
                    "add-learner" => Some(Change::AddLearner(node)),
                    "add-voter" => Some(Change::AddVoter(node)),
                    "remove" => Some(Change::Remove(node)),
                    _ => None,
                }
            });
            changes.push(change.ok_or_else(|| {
                self.error_at(word, "add-learner=NODE, add-voter=NODE or remove=NODE expected")
            })?);
        }
        cluster.with(id, |replica, now| replica.reconfigure(now, changes));
        Ok(())
    }
}

/// When the next replica acts or the next delayed packet is due.
fn next_event(cluster: &Cluster) -> Option<Time> {
    let awake = cluster.nodes.values().filter(|node| !node.paused);
    let deadlines = awake.filter_map(|node| node.replica.as_ref()?.deadline());
    let delayed =
        cluster.flights.iter().map(|flight| flight.not_before).filter(|due| *due > cluster.now);
    deadlines.chain(delayed).min()
}

/// Returns `next`, but at least 1 µs from now. Time must advance, or a deadline in the past would
/// cause an endless loop.
fn later(cluster: &Cluster, next: Time) -> Time {
    next.max(cluster.now + Duration::from_micros(1))
}

/// Advances the cluster's time, and ticks every running replica that is not paused.
fn advance_time(cluster: &mut Cluster, until: Time) {
    cluster.now = cluster.now.max(until);
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    for id in ids {
        cluster.with(id, |replica, now| replica.tick(now));
    }
}

fn show_status(cluster: &mut Cluster, id: NodeId) {
    let Some(replica) = &cluster.nodes[&id].replica else {
        let _ = writeln!(cluster.effects, "{id:?} is down");
        return;
    };
    let status = replica.status();
    let leader = status.leader.map_or("nobody".to_owned(), |leader| format!("{leader:?}"));
    let _ = writeln!(
        cluster.effects,
        "{id:?} is {:?}, term {}, follows {leader}, decided {:?}, last {:?}, applied {:?}, {}",
        status.role,
        status.term,
        status.decided,
        status.last,
        replica.applied(),
        show_members(&status.members)
    );
}

fn show_state(cluster: &mut Cluster, id: NodeId) {
    let Some(replica) = &cluster.nodes[&id].replica else {
        let _ = writeln!(cluster.effects, "{id:?} is down");
        return;
    };
    let applied: Vec<String> = replica
        .machine()
        .applied
        .iter()
        .map(|(at, _, payload)| show_applied(*at, payload))
        .collect();
    let _ = writeln!(cluster.effects, "{id:?} applied {}", applied.join(" "));
}

fn show_applied(at: Index, payload: &Bytes) -> String {
    format!("{at:?}={}", String::from_utf8_lossy(payload))
}
