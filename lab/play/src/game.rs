//! Plays the script of a game, and makes a [frame](crate::frames) after each of its commands.
//!
//! Nothing is kept between the page's requests, so every request runs the script from its first
//! command, and the cost of a click grows with the game. The limits here bound that cost.
//!
//! Only new frames are drawn. For example, after the user's eleventh click the page sends eleven
//! commands, and says that it knows ten frames. All commands run, and the answer has frame 11.

use serde::Serialize;
use synod_core::NodeId;
use synod_sim::packet::show_packet;
use synod_sim::script::{Cluster, Flight, Runner, ScriptError, ToldLie, plain};

use crate::clients::Clients;
use crate::excerpt::shorten;
use crate::frames::{
    EFFECTS_MAX, Explanation, Frame, Lie, Network, Packet, ReplicaView, Timer, to_micros,
};
use crate::picture::Shown;
use crate::replicas;
use crate::whys::{Why, Whys};

/// The inputs that a game's replicas may get altogether: a page must not keep its server busy for
/// long. An *input* is one thing that a replica handles, such as a message or a timer.
const INPUTS_MAX: u64 = 300_000;

/// The commands of a game's script.
pub(crate) const COMMANDS_MAX: usize = 5_000;

/// The bytes of one command: what a client writes is copied into every log and message.
const COMMAND_MAX: usize = 1_000;

/// The latest frames of a game that are answered at once. The page gets earlier frames by sending
/// only the beginning of its script.
pub(crate) const FRAMES_MAX: usize = 150;

/// The answer to a script. Commands are numbered from 1, and a frame has its command's number.
#[derive(Debug, Serialize)]
pub(crate) struct ScriptResult {
    /// The number of the first frame in `frames`.
    pub(crate) first: usize,
    /// One frame for each command from `first` on, as far as the script has run. It is empty if the
    /// script stopped before the command `first`.
    pub(crate) frames: Vec<Frame>,
    /// The reason why the script stopped, or `None` if all of its commands succeeded.
    pub(crate) error: Option<ScriptFailure>,
}

/// The failure of a command, which ends its script.
#[derive(Debug, Serialize)]
pub(crate) struct ScriptFailure {
    /// The number of the command, from 1.
    pub(crate) command: usize,
    /// The message for the user.
    pub(crate) problem: String,
    /// Whether the command ran and violated a property. It then has a frame, unlike a command that
    /// was refused.
    pub(crate) is_violation: bool,
}

/// Plays a script with the protocol `S`, and returns its frames, except for the first
/// `known_frames`, which the page does not need. `whys` has the explanations for the frames.
#[must_use]
pub(crate) fn play<S: Shown>(script: &str, known_frames: usize, whys: &Whys) -> ScriptResult {
    // The user may open a script from the protocols' tests, in which the expected effects follow
    // each command. `plain` removes those.
    let script = plain(script);
    let is_command = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let commands: Vec<&str> = script.lines().map(str::trim).filter(is_command).collect();

    let first_unknown = known_frames + 1;
    if let Err(failure) = check_size(&commands) {
        return ScriptResult { first: first_unknown, frames: Vec::new(), error: Some(failure) };
    }
    // Only the last `FRAMES_MAX` commands may get a frame. With 200 commands and a limit of 150,
    // those are the commands 51 to 200.
    let first_within_limit = (commands.len() + 1).saturating_sub(FRAMES_MAX);
    let first = first_unknown.max(first_within_limit);

    let mut runner = Runner::of::<S>().with_inputs_max(INPUTS_MAX);
    let mut clients = Clients::default();
    let mut frames = Vec::new();
    for (number, command) in (1..).zip(commands) {
        // The prefix `quietly` would hide the command's effects. It is dropped, because `clients`
        // reads the effects to learn which writes and reads have been answered.
        let command = command.strip_prefix("quietly ").unwrap_or(command).trim_start();
        let mut effects = String::new();
        let result = runner.line(number, command, &mut effects);

        // A command that violates a property has run, and its frame shows the violation.
        let is_violation = result.as_ref().is_err_and(|error| error.violated_property().is_some());
        let has_run = result.is_ok() || is_violation;
        // The runner refuses every command before the first `cluster`. So a command that has run
        // always has a cluster to draw, and the frames have no gaps.
        if has_run && let Some(cluster) = runner.cluster() {
            // The result of a read depends on whether all replicas apply writes in the same order.
            let write_order = S::SCRIPTS;
            // A frame lists the requests of earlier commands too, so `clients` must also see the
            // commands that get no frame.
            clients.observe(command, &effects, cluster, write_order);
            if number >= first {
                let whys = whys.of_step(S::NAME, command, &effects);
                frames.push(draw_frame::<S>(cluster, &clients, &effects, whys, runner.hash()));
            }
        }
        if let Err(ScriptError { problem, .. }) = result {
            let failure = ScriptFailure { command: number, problem, is_violation };
            return ScriptResult { first, frames, error: Some(failure) };
        }
    }
    ScriptResult { first, frames, error: None }
}

/// Refuses a script that has too many commands, or a command that is too long.
fn check_size(commands: &[&str]) -> Result<(), ScriptFailure> {
    if commands.len() > COMMANDS_MAX {
        let problem = format!("a game has at most {COMMANDS_MAX} commands");
        return Err(ScriptFailure { command: COMMANDS_MAX + 1, problem, is_violation: false });
    }
    if let Some(index) = commands.iter().position(|command| command.len() > COMMAND_MAX) {
        let problem = format!("a command has at most {COMMAND_MAX} bytes");
        return Err(ScriptFailure { command: index + 1, problem, is_violation: false });
    }
    Ok(())
}

/// Draws the cluster after a command that had these `effects`.
fn draw_frame<S: Shown>(
    cluster: &Cluster,
    clients: &Clients,
    effects: &str,
    whys: Vec<Why>,
    hash: u64,
) -> Frame {
    let mut nodes: Vec<ReplicaView> =
        cluster.nodes.keys().map(|id| draw_replica::<S>(cluster, *id)).collect();
    // Without agreement a decision dooms nothing: the rival entry may well win.
    if !cluster.is_agreement_void() {
        replicas::mark_doomed::<S>(&mut nodes);
    }
    replicas::shorten_logs(&mut nodes);
    let effects = effects.lines().take(EFFECTS_MAX).map(shorten).collect();
    let flights = cluster.flights.iter().map(draw_packet);
    Frame {
        time: to_micros(cluster.now),
        hash: format!("{hash:016x}"),
        explanation: Explanation { effects, whys },
        nodes,
        network: Network::new(flights, cluster.lost.clone(), cluster.cut.iter().copied()),
        // The cluster keeps its lies oldest first, and the page lists the newest first.
        lies: cluster.liars.told.iter().rev().map(draw_lie).collect(),
        requests: clients.requests.clone(),
    }
}

/// Draws a replica together with the faults that the script has given it.
fn draw_replica<S: Shown>(cluster: &Cluster, id: NodeId) -> ReplicaView {
    let node = &cluster.nodes[&id];
    let replica = node.replica.as_ref();
    let mut view = replicas::draw::<S, _>(id, replica, &node.disk.records, node.disk.pending());
    view.is_liar = cluster.liars.nodes.contains(&id);
    view.is_disk_stuck = node.disk.stuck;
    if let Some(replica) = replica {
        // `node.paused` stays set after a crash. It counts only here, while the replica exists, so
        // that a crashed replica is shown as down.
        if node.paused {
            view.process = "paused";
        }
        view.applied = replica.machine().applied.len();
        let timer = S::election_timer(replica.protocol().typed());
        view.timer = timer.map(|timer| Timer::new(timer, cluster.now));
    }
    view
}

fn draw_packet(flight: &Flight) -> Packet {
    let text = show_packet(&flight.packet);
    Packet {
        delayed_until: to_micros(flight.not_before),
        truth: flight.truth.as_deref().map(shorten),
        ..Packet::new(flight.number, flight.from, flight.to, &text)
    }
}

fn draw_lie(lie: &ToldLie) -> Lie {
    Lie {
        from: format!("{:?}", lie.from),
        to: format!("{:?}", lie.to),
        said: shorten(&lie.said),
        truth: shorten(&lie.truth),
    }
}

#[cfg(test)]
mod tests {
    use synod_sim::families::RaftFamily;

    use super::*;
    use crate::protocols;
    use crate::whys::WHYS;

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
        let protocol = protocols::find(protocol).expect("a protocol");
        let mut played = (protocol.play)(script, 0, &WHYS);
        assert!(played.error.is_none(), "{:?}", played.error);
        played.frames.pop().expect("a frame")
    }

    /// A replica sends nothing until its timer is at zero, and starts an election at that very
    /// moment.
    #[test]
    fn a_timer_shows_when_the_election_starts() {
        // With n1 and n2 down, n3 hears from no leader, and any packet in flight is its own.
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
            assert_eq!(before.network.flight_count, 0, "{protocol}");
            // The frame rounds the time down to microseconds, so the timer may need one more.
            // `sync all` completes any disk write that must precede the messages.
            let after = last_frame(protocol, &format!("{start}\ntick {}us\nsync all", left + 1));
            assert!(after.network.flight_count > 0, "{protocol}");
        }
    }

    /// A PBFT backup runs its timer only while it waits for a request to be executed.
    #[test]
    fn a_leader_has_no_timer_and_an_idle_pbft_backup_has_none() {
        assert!(last_frame("raft", "cluster 3\ntimeout n1\nsettle").nodes[0].timer.is_none());
        assert!(last_frame("pbft", "cluster 4\nrun 50ms").nodes[1].timer.is_none());
        let waiting = last_frame("pbft", "cluster 4\nrun 50ms\ncrash n1\nsubmit n2 x\nsettle");
        assert!(waiting.nodes[1].timer.is_some());
    }

    /// `count-copies` is refused where it would break no rule.
    #[test]
    fn counting_copies_needs_a_leader_with_an_old_entry() {
        for protocol in ["raft", "multipaxos"] {
            let play = protocols::find(protocol).expect("a protocol").play;
            for node in ["n1", "n2"] {
                let script = format!("cluster 3\ntimeout n1\nsettle\ncount-copies {node}");
                let error = play(&script, 0, &WHYS).error.expect("all entries are decided");
                assert!(error.problem.starts_with("nothing to count"), "{protocol}, {node}");
            }
        }
    }

    /// `forge` changes a message in flight so that a safety rule has no effect, such as the log
    /// position in a vote request. An ordinary append has nothing that `forge` changes.
    #[test]
    fn forging_needs_a_message_that_a_safety_rule_reads() {
        let played =
            play::<RaftFamily>("cluster 3\ntimeout n1\nsettle\nsubmit n1 x\nforge", 0, &WHYS);
        let error = played.error.expect("only appends are in flight");
        assert!(error.problem.starts_with("nothing to forge"));
    }
}
