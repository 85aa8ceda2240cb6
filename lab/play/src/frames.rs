//! The data from which the playground's page draws a simulated cluster.
//!
//! A frame has the replicas, the packets in flight, and the effects of its step. Steps are of two
//! kinds:
//!
//! - In a game, a step is a command of the user, such as `crash n1`. The module `game` makes these
//!   frames.
//! - In a simulated run, which the user only watches, a step is an event of the simulator. The
//!   module `command::film` makes these frames. They lack the lies, the clients' requests, the
//!   timers, and the `delayed_until` and `truth` of a packet.
//!
//! Frames reach the page as JSON, so the JavaScript in `page/` depends on the serialized names of
//! these fields. Replicas are named as in scripts, such as `n1`. Long lists and texts are
//! shortened, so that a frame stays small however long the game is.

use serde::Serialize;
use synod_core::{NodeId, Time};
use synod_protocols::ElectionTimer;
use synod_sim::packet::kind_of;

use crate::clients::Request;
use crate::excerpt::shorten;
use crate::picture::Cell;
use crate::whys::Why;

/// The packets in a frame: the oldest ones.
const FLIGHTS_MAX: usize = 400;

/// The effects of a command in a frame: the first ones.
pub(crate) const EFFECTS_MAX: usize = 60;

/// The cluster after one step.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Frame {
    /// The simulated time, in microseconds.
    pub(crate) time: u64,
    /// The hash of the run so far, in hexadecimal. `synod simulate` computes the same hash for the
    /// same run, so the user can check that the page shows that very run.
    pub(crate) hash: String,
    #[serde(flatten)]
    pub(crate) explanation: Explanation,
    pub(crate) nodes: Vec<ReplicaView>,
    #[serde(flatten)]
    pub(crate) network: Network,
    /// The latest falsified messages, newest first. The page lists them in this order and does not
    /// scroll the list, so the newest must be at the top to be seen.
    #[serde(rename = "told")]
    pub(crate) lies: Vec<Lie>,
    /// The latest requests of clients, oldest first, so that a read appears below the writes before
    /// it. The page scrolls this list to its end, which keeps the newest request in view.
    pub(crate) requests: Vec<Request>,
}

/// Converts a time of the simulator, which counts nanoseconds, to the unit of frames.
pub(crate) fn to_micros(time: Time) -> u64 {
    time.0 / 1_000
}

/// What a step did, and why.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Explanation {
    /// One line for each effect, such as `n1 records Vote { .. }`.
    pub(crate) effects: Vec<String>,
    /// The sentences that explain the step's command and effects, each with its source in a paper.
    pub(crate) whys: Vec<Why>,
}

/// The network after a step.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Network {
    /// The packets in flight, up to [`FLIGHTS_MAX`].
    pub(crate) flights: Vec<Packet>,
    /// The number of all packets in flight, including those that `flights` leaves out.
    #[serde(rename = "under_way")]
    pub(crate) flight_count: usize,
    /// The [numbers](Packet::number) of the packets that were lost in this step.
    pub(crate) lost: Vec<u64>,
    /// The sender and the receiver of each link that is cut. A link has one direction.
    #[serde(rename = "cut")]
    pub(crate) cut_links: Vec<(String, String)>,
}

impl Network {
    /// Counts the packets in flight, and keeps the first `FLIGHTS_MAX` of them. `flights` is a lazy
    /// iterator, so the packets beyond that limit are never formatted.
    pub(crate) fn new(
        flights: impl ExactSizeIterator<Item = Packet>,
        lost: Vec<u64>,
        cut_links: impl IntoIterator<Item = (NodeId, NodeId)>,
    ) -> Network {
        let flight_count = flights.len();
        let link_names = |(from, to)| (format!("{from:?}"), format!("{to:?}"));
        Network {
            flights: flights.take(FLIGHTS_MAX).collect(),
            flight_count,
            lost,
            cut_links: cut_links.into_iter().map(link_names).collect(),
        }
    }
}

/// A packet in flight.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Packet {
    /// The packet's place among all packets of the run. A script selects it as `#N`.
    #[serde(rename = "n")]
    pub(crate) number: u64,
    pub(crate) from: String,
    pub(crate) to: String,
    /// The first word of `text`, such as `Append`.
    pub(crate) kind: String,
    /// The packet in words, shortened for the page.
    pub(crate) text: String,
    /// The simulated time until which the command `delay` holds the packet back, in microseconds.
    /// It is 0 if the packet was not delayed.
    #[serde(rename = "until")]
    pub(crate) delayed_until: u64,
    /// The packet that an honest sender would have sent, if this one was falsified: by a Byzantine
    /// replica, or by the user with the command `forge`.
    pub(crate) truth: Option<String>,
}

impl Packet {
    /// A packet that is neither delayed nor falsified.
    pub(crate) fn new(number: u64, from: NodeId, to: NodeId, text: &str) -> Packet {
        Packet {
            number,
            from: format!("{from:?}"),
            to: format!("{to:?}"),
            kind: kind_of(text).to_owned(),
            text: shorten(text),
            delayed_until: 0,
            truth: None,
        }
    }
}

/// A message that a Byzantine replica has falsified.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Lie {
    pub(crate) from: String,
    pub(crate) to: String,
    /// The message as it was sent.
    pub(crate) said: String,
    /// The message that an honest replica would have sent.
    pub(crate) truth: String,
}

/// A replica in a frame.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ReplicaView {
    pub(crate) id: String,
    /// The state of the replica's process: `up`, `down` or `paused`.
    #[serde(rename = "is")]
    pub(crate) process: &'static str,
    /// Whether the replica is Byzantine.
    #[serde(rename = "lies")]
    pub(crate) is_liar: bool,
    /// Whether the disk has stopped completing writes.
    #[serde(rename = "stuck")]
    pub(crate) is_disk_stuck: bool,
    #[serde(flatten)]
    pub(crate) status: ReplicaStatus,
    #[serde(flatten)]
    pub(crate) log: Log,
    /// The number of commands in the replica's state machine. It is 0 while the replica is down.
    pub(crate) applied: usize,
    /// The election timer, if one is running. Frames of a simulated run have no timers.
    pub(crate) timer: Option<Timer>,
}

/// A replica's place in the protocol. While the replica is down, all fields but `promise` are
/// empty: the promise is read from the disk, and the other fields from the running replica.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ReplicaStatus {
    /// The role, such as `leader` or `pre-candidate`.
    pub(crate) role: String,
    /// The term with the protocol's word for it, such as `term 2` or `view 2`. It is empty if the
    /// protocol has no terms.
    pub(crate) term: String,
    /// The replica that this one takes for the leader.
    pub(crate) leader: Option<String>,
    /// The latest promise to other replicas, such as `voted for n2 in term 2`.
    pub(crate) promise: String,
}

/// A replica's log: a snapshot, then entries that the frame leaves out, then the latest entries.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Log {
    /// The last position that the snapshot covers, or 0 without a snapshot.
    pub(crate) base: u64,
    /// The number of entries between the snapshot and `cells`, which are left out to keep the frame
    /// small.
    pub(crate) hidden: usize,
    /// The latest entries, in the order of their positions.
    #[serde(rename = "log")]
    pub(crate) cells: Vec<Cell>,
}

/// A running election timer. The page draws it as a ring that empties.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Timer {
    /// The time until the replica gives up on its leader, in microseconds.
    pub(crate) left: u64,
    /// The time that a full ring stands for, in microseconds.
    pub(crate) longest: u64,
}

impl Timer {
    pub(crate) fn new(timer: ElectionTimer, now: Time) -> Timer {
        let left = timer.due.since(now);
        // Slow disks lengthen a timeout beyond `timer.longest`, but a ring is at most full.
        let longest = timer.longest.max(left);
        Timer { left: left.as_micros() as u64, longest: longest.as_micros() as u64 }
    }
}
