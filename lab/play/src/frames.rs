//! The frames of a game: after each command of its script, what every replica has and what is in
//! progress.

use std::collections::BTreeMap;

use serde::Serialize;
use synod_core::{AnyRecord, Machine, NodeId, Order, Role, Time};
use synod_protocols::ElectionTimer;
use synod_replica::Replica;
use synod_sim::packet::{kind_of, show_packet};
use synod_sim::script::{Cluster, Flight, Runner, ScriptError, ToldLie, plain};

use super::clients::{Clients, Request};
use super::excerpt::short;
use super::picture::{Cell, Picture, Shown, State};
use super::whys::{Why, Whys};

/// The inputs that a game's replicas may get altogether: a page must not keep its server busy for
/// long.
pub(crate) const INPUTS_MAX: u64 = 300_000;

/// The commands of a game's script.
pub(crate) const COMMANDS_MAX: usize = 5_000;

/// The bytes of one command: what a client writes is copied into every log and message.
pub(crate) const COMMAND_MAX: usize = 1_000;

/// The latest frames of a game that are answered at once.
pub(crate) const FRAMES_MAX: usize = 150;

/// The cells of a log in a frame: the latest ones.
const CELLS_MAX: usize = 24;

/// The packets in a frame: the oldest ones.
pub(super) const FLIGHTS_MAX: usize = 400;

/// The effects of a command in a frame: the first ones.
pub(super) const EFFECTS_MAX: usize = 60;

/// The answer to a script.
#[derive(Debug, Serialize)]
pub(crate) struct ScriptResult {
    /// The number of the first frame here, which is the number of commands before it, plus one.
    pub(crate) first: usize,
    /// The latest frames, one for each command.
    pub(crate) frames: Vec<Frame>,
    /// Why the script goes no further.
    pub(crate) error: Option<ScriptFailure>,
}

/// A script's error.
#[derive(Debug, Serialize)]
pub(crate) struct ScriptFailure {
    /// The number of the command, from 1.
    pub(crate) command: usize,
    /// What is wrong with it.
    pub(crate) problem: String,
    /// Whether the command ran and violated a property. It then has a frame, unlike a command that
    /// was refused.
    pub(crate) is_violation: bool,
}

/// The cluster after a command.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Frame {
    /// The time, in microseconds.
    pub(crate) time: u64,
    /// The digest of all effects so far.
    pub(crate) hash: String,
    /// What the command did.
    #[serde(flatten)]
    pub(crate) step: Explanation,
    /// The replicas.
    pub(crate) nodes: Vec<ReplicaView>,
    /// The network between them.
    #[serde(flatten)]
    pub(crate) network: Network,
    /// The latest lies.
    pub(crate) told: Vec<Lie>,
    /// The latest requests of clients.
    pub(crate) requests: Vec<Request>,
}

/// What a command did, and why.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Explanation {
    /// One line for each effect.
    pub(crate) effects: Vec<String>,
    /// Why it happened.
    pub(crate) whys: Vec<Why>,
}

/// The network after a command.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Network {
    /// The packets in flight.
    pub(crate) flights: Vec<Packet>,
    /// The number of packets in flight, also of those that are left out here.
    pub(crate) under_way: usize,
    /// The numbers of the packets that the command lost.
    pub(crate) lost: Vec<u64>,
    /// Cut links: from, to.
    pub(crate) cut: Vec<(String, String)>,
}

impl Network {
    /// With these packets, of which there are so many, and these cut links.
    pub(super) fn new(
        flights: impl ExactSizeIterator<Item = Packet>,
        lost: Vec<u64>,
        cut: impl IntoIterator<Item = (NodeId, NodeId)>,
    ) -> Network {
        Network {
            under_way: flights.len(),
            flights: flights.take(FLIGHTS_MAX).collect(),
            lost,
            cut: cut
                .into_iter()
                .map(|(from, to)| (format!("{from:?}"), format!("{to:?}")))
                .collect(),
        }
    }
}

/// What a liar told, and to whom.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Lie {
    /// The liar.
    pub(crate) from: String,
    /// The receiver.
    pub(crate) to: String,
    /// What it said.
    pub(crate) said: String,
    /// What it should have said.
    pub(crate) truth: String,
}

/// A replica in a frame.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ReplicaView {
    /// Its name.
    pub(crate) id: String,
    /// `up`, `down` or `paused`.
    pub(crate) is: &'static str,
    /// Whether it lies.
    pub(crate) lies: bool,
    /// Whether its disk is stuck.
    pub(crate) stuck: bool,
    /// What it is to the others.
    #[serde(flatten)]
    pub(crate) standing: ReplicaStatus,
    /// Its log.
    #[serde(flatten)]
    pub(crate) log: Log,
    /// The number of commands that it has applied.
    pub(crate) applied: usize,
    /// Its election timer, if one is running.
    pub(crate) timer: Option<Timer>,
}

/// A running election timer, in microseconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Timer {
    /// The time until the replica gives up on its leader.
    pub(crate) left: u64,
    /// The time that a full ring stands for.
    pub(crate) longest: u64,
}

impl Timer {
    fn new(timer: ElectionTimer, now: Time) -> Timer {
        let left = timer.due.since(now);
        Timer { left: left.as_micros() as u64, longest: timer.longest.max(left).as_micros() as u64 }
    }
}

/// What a replica is to the others.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ReplicaStatus {
    /// Its role, in the paper's word.
    pub(crate) role: String,
    /// Its term, ballot or view.
    pub(crate) term: String,
    /// The leader that it follows.
    pub(crate) leader: Option<String>,
    /// Its latest promise to others.
    pub(crate) promise: String,
}

/// A replica's log.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Log {
    /// The last position that a snapshot covers.
    pub(crate) base: u64,
    /// The number of cells that are left out behind the snapshot.
    pub(crate) hidden: usize,
    /// The others.
    #[serde(rename = "log")]
    pub(crate) cells: Vec<Cell>,
}

/// A packet in flight.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Packet {
    /// Its number.
    pub(crate) n: u64,
    /// The sender.
    pub(crate) from: String,
    /// The receiver.
    pub(crate) to: String,
    /// Its kind.
    pub(crate) kind: String,
    /// All of it.
    pub(crate) text: String,
    /// Until when it is delayed, in microseconds; 0 if it is not.
    pub(crate) until: u64,
    /// What its sender should have said, if it lies.
    pub(crate) truth: Option<String>,
}

impl Packet {
    /// One that is not delayed, and whose sender does not lie.
    pub(super) fn new(number: u64, [from, to]: [NodeId; 2], text: &str) -> Packet {
        Packet {
            n: number,
            from: format!("{from:?}"),
            to: format!("{to:?}"),
            kind: kind_of(text).to_owned(),
            text: short(text),
            until: 0,
            truth: None,
        }
    }
}

/// Plays a script, and shows the frames after its first `known` commands.
#[must_use]
pub(crate) fn play<S: Shown>(text: &str, known: usize, whys: &Whys) -> ScriptResult {
    let text = plain(text);
    let is_command = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let commands: Vec<&str> = text.lines().map(str::trim).filter(is_command).collect();
    let mut played = ScriptResult { first: known + 1, frames: Vec::new(), error: None };
    if commands.len() > COMMANDS_MAX {
        let problem = format!("a game has at most {COMMANDS_MAX} commands");
        played.error =
            Some(ScriptFailure { command: COMMANDS_MAX + 1, problem, is_violation: false });
        return played;
    }
    if let Some(place) = commands.iter().position(|command| command.len() > COMMAND_MAX) {
        let problem = format!("a command has at most {COMMAND_MAX} bytes");
        played.error = Some(ScriptFailure { command: place + 1, problem, is_violation: false });
        return played;
    }
    played.first = (known + 1).max((commands.len() + 1).saturating_sub(FRAMES_MAX));
    let mut runner = Runner::of::<S>().with_inputs_max(INPUTS_MAX);
    let mut clients = Clients::default();
    for (place, command) in commands.iter().enumerate() {
        let mut effects = String::new();
        let line = command.strip_prefix("quietly ").unwrap_or(command).trim_start();
        let result = runner.line(place + 1, line, &mut effects);
        let is_violation = result.as_ref().is_err_and(|error| error.violated_property().is_some());
        // A command that violates a property has run, and its frame shows the violation.
        let has_run = result.is_ok() || is_violation;
        if has_run && let Some(cluster) = runner.cluster() {
            clients.observe(line, &effects, cluster, S::SCRIPTS);
            if place + 1 >= played.first {
                let whys = whys.of_step(S::NAME, line, &effects);
                played.frames.push(frame::<S>(cluster, &clients, &effects, whys, runner.hash()));
            }
        }
        if let Err(ScriptError { problem, .. }) = result {
            played.error = Some(ScriptFailure { command: place + 1, problem, is_violation });
            break;
        }
    }
    played
}

/// Draws the cluster after a command that had these `effects`.
fn frame<S: Shown>(
    cluster: &Cluster,
    clients: &Clients,
    effects: &str,
    whys: Vec<Why>,
    hash: u64,
) -> Frame {
    let nodes = compared::<S>(cluster.nodes.keys().map(|id| node::<S>(cluster, *id)).collect());
    Frame {
        time: cluster.now.0 / 1_000,
        hash: format!("{hash:016x}"),
        step: Explanation { effects: effects.lines().take(EFFECTS_MAX).map(short).collect(), whys },
        nodes,
        network: Network::new(
            cluster.flights.iter().map(packet),
            cluster.lost.clone(),
            cluster.cut.iter().copied(),
        ),
        told: cluster.liars.told.iter().rev().map(lie).collect(),
        requests: clients.requests.clone(),
    }
}

/// Marks what will be lost, and keeps the latest cells of each log.
pub(super) fn compared<S: Shown>(mut nodes: Vec<ReplicaView>) -> Vec<ReplicaView> {
    if S::SCRIPTS == Order::Total {
        doom(&mut nodes, S::TERMS_TELL_APART);
    }
    for node in &mut nodes {
        let Log { hidden, cells, .. } = &mut node.log;
        *hidden = cells.len().saturating_sub(CELLS_MAX);
        cells.drain(..*hidden);
    }
    nodes
}

fn lie(told: &ToldLie) -> Lie {
    let ToldLie { from, to, said, truth } = told;
    Lie { from: format!("{from:?}"), to: format!("{to:?}"), said: short(said), truth: short(truth) }
}

fn node<S: Shown>(cluster: &Cluster, id: NodeId) -> ReplicaView {
    let node = &cluster.nodes[&id];
    let replica = node.replica.as_ref();
    let drawn = draw::<S, _>(id, replica, &node.disk.records, node.disk.pending());
    let timer = replica.and_then(|replica| S::election_timer(replica.protocol().typed()));
    ReplicaView {
        is: if replica.is_some() && node.paused { "paused" } else { drawn.is },
        lies: cluster.liars.nodes.contains(&id),
        stuck: node.disk.stuck,
        applied: replica.map_or(0, |replica| replica.machine().applied.len()),
        timer: timer.map(|timer| Timer::new(timer, cluster.now)),
        ..drawn
    }
}

/// Draws a replica from what it says of itself, the records on its disk, and those that a crash
/// would lose.
pub(super) fn draw<'a, S: Shown, M: Machine>(
    id: NodeId,
    replica: Option<&Replica<M>>,
    written: impl IntoIterator<Item = &'a AnyRecord>,
    pending: impl IntoIterator<Item = &'a AnyRecord>,
) -> ReplicaView {
    let mut picture = Picture { is_written: true, ..Picture::default() };
    written.into_iter().for_each(|record| S::draw(record.typed(), &mut picture));
    picture.is_written = false;
    pending.into_iter().for_each(|record| S::draw(record.typed(), &mut picture));
    let status = replica.map(|replica| replica.status());
    let decided = status.as_ref().map_or(0, |status| status.decided.0);
    S::finish(replica.map(|replica| replica.protocol().typed()), &mut picture);
    for cell in picture.cells.values_mut().filter(|cell| cell.branch == 0 && cell.at <= decided) {
        cell.state = State::Decided;
    }
    ReplicaView {
        id: format!("{id:?}"),
        is: if replica.is_some() { "up" } else { "down" },
        lies: false,
        stuck: false,
        standing: ReplicaStatus {
            role: status.as_ref().map_or_else(String::new, |status| role(status.role)),
            term: match &status {
                Some(status) if !S::TERM.is_empty() => format!("{} {}", S::TERM, status.term),
                _ => String::new(),
            },
            leader: status.and_then(|status| status.leader).map(|leader| format!("{leader:?}")),
            promise: picture.promise,
        },
        log: Log {
            base: picture.base,
            hidden: 0,
            cells: picture
                .cells
                .into_values()
                .map(|cell| Cell { text: short(&cell.text), ..cell })
                .collect(),
        },
        applied: 0,
        timer: None,
    }
}

/// `PreCandidate` is `pre-candidate` for people.
fn role(role: Role) -> String {
    let mut words = String::new();
    for letter in format!("{role:?}").chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push('-');
        }
        words.extend(letter.to_lowercase());
    }
    words
}

/// Marks entries that will be overwritten: another one was decided at that position.
fn doom(nodes: &mut [ReplicaView], by_term: bool) {
    let name =
        |cell: &Cell| (if by_term { cell.mark.clone() } else { String::new() }, cell.text.clone());
    let decided: BTreeMap<u64, (String, String)> = nodes
        .iter()
        .flat_map(|node| &node.log.cells)
        .filter(|cell| cell.state == State::Decided && cell.branch == 0)
        .map(|cell| (cell.at, name(cell)))
        .collect();
    for cell in nodes.iter_mut().flat_map(|node| &mut node.log.cells) {
        let other = decided.get(&cell.at).is_some_and(|other| *other != name(cell));
        if cell.state != State::Decided && cell.branch == 0 && other {
            cell.state = State::Doomed;
        }
    }
}

fn packet(flight: &Flight) -> Packet {
    Packet {
        until: flight.not_before.0 / 1_000,
        truth: flight.truth.as_deref().map(short),
        ..Packet::new(flight.number, [flight.from, flight.to], &show_packet(&flight.packet))
    }
}

#[cfg(test)]
mod tests {
    use synod_sim::families::RaftFamily;

    use super::*;
    use crate::protocols::{ROWS, WHYS};

    /// The page shows the step that violates a property. It does not show a command that was
    /// refused.
    #[test]
    fn a_violation_has_a_frame() {
        let start = "cluster 3\nrun 5s\npartition n1 / n2 n3\nrun 5s\nsubmit n2 x\nsettle";
        let violating = play::<RaftFamily>(&format!("{start}\nconverged\nstatus"), 0, &WHYS);
        let error = violating.error.expect("n1 lacks the command");
        assert!(
            error.is_violation && error.problem.starts_with("convergence is violated: "),
            "{error:?}"
        );
        assert_eq!((error.command, violating.frames.len()), (7, 7));

        let refused = play::<RaftFamily>(&format!("{start}\ncrash n9"), 0, &WHYS);
        let error = refused.error.expect("there is no such node");
        assert!(!error.is_violation);
        assert_eq!((error.command, refused.frames.len()), (7, 6));
    }

    /// The frame after the last command of a script that runs without an error.
    fn last_frame(protocol: &str, script: &str) -> Frame {
        let row = ROWS.iter().find(|row| row.name == protocol).expect("a protocol");
        let mut played = (row.play)(script, 0, &WHYS);
        assert!(played.error.is_none(), "{:?}", played.error);
        played.frames.pop().expect("a frame")
    }

    /// A replica sends nothing until its timer is at zero, and starts an election at that very
    /// moment.
    #[test]
    fn a_timer_shows_when_the_election_starts() {
        for protocol in ["raft", "multipaxos", "primary-backup"] {
            let start = "cluster 3\ntimeout n1\nrun 500ms\ncrash n1\ncrash n2\nsettle";
            let frame = last_frame(protocol, start);
            assert!(
                frame.nodes[0].timer.is_none(),
                "{protocol}: a replica that is down has no timer"
            );
            let left = frame.nodes[2].timer.expect("a follower has a timer").left;

            let before = last_frame(protocol, &format!("{start}\ntick {}us", left - 1));
            assert_eq!(before.nodes[2].timer.map(|timer| timer.left), Some(1), "{protocol}");
            assert_eq!(before.network.under_way, 0, "{protocol}");
            // The frame rounds the time down to microseconds.
            let after = last_frame(protocol, &format!("{start}\ntick {}us\nsync all", left + 1));
            assert!(after.network.under_way > 0, "{protocol}");
        }
    }

    #[test]
    fn a_leader_has_no_timer_and_an_idle_pbft_backup_has_none() {
        assert!(last_frame("raft", "cluster 3\ntimeout n1\nsettle").nodes[0].timer.is_none());
        assert!(last_frame("pbft", "cluster 4\nrun 50ms").nodes[1].timer.is_none());
        let waiting = last_frame("pbft", "cluster 4\nrun 50ms\ncrash n1\nsubmit n2 x\nsettle");
        assert!(waiting.nodes[1].timer.is_some());
    }

    #[test]
    fn forging_needs_a_message_that_a_safety_rule_reads() {
        let played =
            play::<RaftFamily>("cluster 3\ntimeout n1\nsettle\nsubmit n1 x\nforge", 0, &WHYS);
        assert!(
            played
                .error
                .expect("only appends are in flight")
                .problem
                .starts_with("nothing to forge")
        );
    }
}
