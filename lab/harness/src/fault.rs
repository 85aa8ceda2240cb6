//! One fault of a schedule: its kind, its time and its target, and its text for `--schedule`.
//!
//! The text is `KIND[:SHAPE]@START+DURATION[:TARGET]`, with times in seconds. For example,
//! `partition:halves@2+5:n1` splits the network from second 2 to second 7, with n1 on the smaller
//! side. A partition's *shape*, here `halves`, is the pattern of the links that it cuts.
//!
//! A fault usually names its target indirectly, by an [`Aim`] such as "the busiest node", because
//! that node is known only when the fault starts. This module only describes faults. `schedule`
//! draws them from a seed, and the code that runs the nodes injects them.
//!
//! Users record the seed of a failing run to repeat it. So the random choices that this file
//! derives from a seed must not change between versions.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use synod_core::{NodeId, Rng};
use synod_sim::partition::Shape;

use crate::parse::seconds;

/// How many random placements of a partition are compared. A *placement* assigns the nodes to the
/// positions of the partition's shape. More make it likelier that the target gets the worst
/// position. The number is arbitrary, but another one would change the cuts of recorded seeds.
const PLACEMENTS_TRIED: usize = 12;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// Links between nodes are cut.
    Partition,
    /// A node gets SIGKILL, and is restarted with its directory.
    Kill,
    /// A node gets SIGSTOP, and later SIGCONT.
    Pause,
    /// Messages between nodes are dropped at random.
    Loss,
    /// Messages between nodes are delivered twice.
    Duplicate,
    /// Messages between nodes overtake each other.
    Reorder,
    /// A member of a cluster is replaced.
    Members,
    /// The leader is cut off, and then each of its successors.
    Leader,
    /// A node is killed, and its directory loses what was not synced.
    Power,
    /// A node's syncs are delayed.
    SlowDisk,
    /// A node's syncs fail, and perhaps its writes.
    DiskError,
    /// A node is killed, and restarted with an empty directory.
    Wipe,
    /// A node is killed, and restarted with a damaged file.
    Corrupt,
    /// A node's disk has no free space.
    DiskFull,
    /// A node loses power during its first start.
    StartupPower,
    /// A node's wall clock is wrong.
    Clock,
    /// Shell commands run on a node. The user defines them under this name in the server file.
    Command(&'static str),
}

impl FaultKind {
    /// The built-in kinds. Add a new kind at the end: its position is its [salt](FaultKind::salt),
    /// so another order would give recorded seeds other schedules.
    pub(crate) const NAMES: [(FaultKind, &'static str); 16] = [
        (FaultKind::Partition, "partition"),
        (FaultKind::Kill, "kill"),
        (FaultKind::Pause, "pause"),
        (FaultKind::Loss, "loss"),
        (FaultKind::Duplicate, "duplicate"),
        (FaultKind::Reorder, "reorder"),
        (FaultKind::Members, "members"),
        (FaultKind::Leader, "leader"),
        (FaultKind::Power, "power"),
        (FaultKind::SlowDisk, "slow-disk"),
        (FaultKind::DiskError, "disk-error"),
        (FaultKind::Wipe, "wipe"),
        (FaultKind::Corrupt, "corrupt"),
        (FaultKind::DiskFull, "disk-full"),
        (FaultKind::StartupPower, "startup-power"),
        (FaultKind::Clock, "clock"),
    ];

    /// The error message for a name that is neither built in nor among the `defined` kinds.
    pub(crate) fn unknown(name: &str, defined: &[FaultKind]) -> String {
        let mut known = FaultKind::NAMES.map(|(kind, _)| kind).to_vec();
        // `defined` may have built-in kinds too, which must not be listed twice.
        known.extend(defined.iter().filter(|kind| matches!(kind, FaultKind::Command(_))));
        let known = FaultKind::list(&known);
        format!(
            "unknown fault `{name}`; use one of {known}, or define it under `faults` in the server file"
        )
    }

    /// A number to mix into a seed, so that each kind makes its own random choices.
    pub(crate) fn salt(self) -> u64 {
        if let Some(position) = FaultKind::NAMES.iter().position(|(kind, _)| *kind == self) {
            return position as u64;
        }
        // A kind from a server file has no position, so its name is hashed. The standard library's
        // hash is not used: it may change between Rust versions, and the schedules with it.
        let mut hash = 0;
        for byte in self.name().bytes() {
            hash = Rng::new(hash ^ u64::from(byte)).next_u64();
        }
        hash
    }

    /// The names of these kinds for a message: "kill, pause".
    pub fn list(kinds: &[FaultKind]) -> String {
        kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", ")
    }

    /// Whether it needs control of a node's files.
    pub fn is_of_disk(self) -> bool {
        use FaultKind::{Corrupt, DiskError, DiskFull, Power, SlowDisk, StartupPower, Wipe};
        matches!(self, Power | SlowDisk | DiskError | Wipe | Corrupt | DiskFull | StartupPower)
    }

    /// Whether it affects only the traffic between nodes.
    pub fn is_of_network(self) -> bool {
        use FaultKind::{Duplicate, Leader, Loss, Partition, Reorder};
        matches!(self, Partition | Loss | Duplicate | Reorder | Leader)
    }

    /// The name in `--nemesis` and `--schedule`.
    pub fn name(self) -> &'static str {
        if let FaultKind::Command(name) = self {
            return name;
        }
        let entry = FaultKind::NAMES.iter().find(|(kind, _)| *kind == self);
        let (_, name) = entry.expect("a built-in kind has a name");
        name
    }
}

impl FromStr for FaultKind {
    type Err = String;

    /// Any plain word that is not built in becomes a [`FaultKind::Command`]. Flags are parsed
    /// before the server file is read, so `campaign` checks later that the file defines it.
    fn from_str(name: &str) -> Result<FaultKind, String> {
        if let Some((kind, _)) = FaultKind::NAMES.iter().find(|(_, known)| *known == name) {
            return Ok(*kind);
        }
        // Punctuation such as `@` or `,` would make the text of a schedule ambiguous.
        let is_word =
            name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
        // In `--nemesis`, these words stand for all faults or for no fault.
        let is_reserved = matches!(name, "" | "all" | "none");
        if !is_word || is_reserved {
            return Err(FaultKind::unknown(name, &[]));
        }
        // Leaking the name keeps the type `Copy`. Names are parsed only at the start of the
        // program, and are needed until its end.
        Ok(FaultKind::Command(name.to_owned().leak()))
    }
}

/// How a fault chooses its target, and the moment to strike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Aim {
    /// The node that recently sent the most messages, which is usually the leader.
    Busiest,
    /// The next node to acknowledge an update. The fault waits for that acknowledgement, to catch a
    /// node that answers before it has replicated or synced the update.
    Ack,
    /// The next node to become the leader, as far as the traffic shows. The fault waits for that.
    NewLeader,
    /// The busiest node, when it has passed a write on to one peer and the others still lack it. A
    /// power loss waits instead until that node is in the middle of a sync.
    MidWrite,
    /// The node that the schedule's previous fault has hit. If that fault waits for its moment, this
    /// one is delayed as long, so the two keep their distance.
    Same,
    /// A node chosen by the seed.
    Random,
    /// All nodes at once.
    All,
    /// The node with this name.
    Node(String),
}

impl Aim {
    /// The aim with this name. Any other word is the name of a node.
    pub(crate) fn named(name: &str) -> Aim {
        match name {
            "busiest" => Aim::Busiest,
            "ack" => Aim::Ack,
            "new-leader" => Aim::NewLeader,
            "mid-write" => Aim::MidWrite,
            "same" => Aim::Same,
            "random" => Aim::Random,
            "all" => Aim::All,
            name => Aim::Node(name.to_owned()),
        }
    }

    fn name(&self) -> &str {
        match self {
            Aim::Busiest => "busiest",
            Aim::Ack => "ack",
            Aim::NewLeader => "new-leader",
            Aim::MidWrite => "mid-write",
            Aim::Same => "same",
            Aim::Random => "random",
            Aim::All => "all",
            Aim::Node(name) => name,
        }
    }
}

/// One fault of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What happens to the target.
    pub kind: FaultKind,
    /// Which links a partition cuts; `None` for all other kinds.
    pub shape: Option<Shape>,
    /// When the fault is due, counted from the start of the load. Some aims then wait for an event.
    pub at: Duration,
    /// How long the fault lasts. Every fault ends at the time limit at the latest.
    pub duration: Duration,
    /// How the target is chosen.
    pub aim: Aim,
}

impl Fault {
    /// The generator for this fault's random choices in the run with this seed.
    ///
    /// It depends on the fault's start and kind, but not on its position in the schedule. So when
    /// `--shrink` removes a fault from a failing schedule, the others still make the same choices.
    pub fn rng(&self, seed: u64) -> Rng {
        let of_run = Rng::new(seed).next_u64();
        // Without the shift, start and salt could cancel out: 1000 ms with salt 1 would give the
        // same generator as 1001 ms with salt 0. Three bits prevent that only for salts below 8.
        // The remaining collisions are harmless, and a wider shift would change recorded seeds.
        let of_start = (self.at.as_millis() as u64) << 3;
        Rng::new(of_run ^ of_start ^ self.kind.salt())
    }

    /// The directed links (from, to) that this fault cuts in a cluster of `nodes` nodes. The result
    /// is empty unless the kind is `partition` or `leader`.
    ///
    /// A `leader` fault cuts all links of `target`. For a partition, a [`Shape`] places the nodes
    /// at random, and may leave `target` well connected. So this draws several placements, and
    /// takes the one that hits `target` hardest.
    pub fn cuts(&self, nodes: usize, target: usize, rng: &mut Rng) -> Vec<(usize, usize)> {
        if self.kind == FaultKind::Leader {
            let others = (0..nodes).filter(|other| *other != target);
            return others.flat_map(|other| [(other, target), (target, other)]).collect();
        }
        let Some(shape) = self.shape else { return Vec::new() };
        let ids: Vec<NodeId> = (0..nodes as u64).map(NodeId).collect();
        let target = NodeId(target as u64);
        // Some shapes give the leader a special position, so the target is passed as the leader.
        let placements = (0..PLACEMENTS_TRIED).map(|_| shape.cuts(&ids, Some(target), rng));
        let hardest = placements.max_by_key(|cuts| harm(shape, cuts, nodes, target));
        let cuts = hardest.unwrap_or_default();
        cuts.into_iter().map(|(from, to)| (from.0 as usize, to.0 as usize)).collect()
    }

    /// Whether it is a `partition` that cuts all links between two groups of nodes, in both
    /// directions and without a break. Only such a partition forces a leader on the smaller side to
    /// be replaced. With other shapes, the leader may still reach a majority.
    pub(crate) fn is_complete_partition(&self) -> bool {
        matches!(self.shape, Some(Shape::OneAlone | Shape::Halves))
    }

    /// The kind and the shape, such as `partition:halves` or `kill`.
    pub fn title(&self) -> String {
        match self.shape {
            Some(shape) => format!("{}:{}", self.kind.name(), shape_name(shape)),
            None => self.kind.name().to_owned(),
        }
    }
}

/// Rates how hard one placement of a partition hits `target`. Higher is harder, and only ratings of
/// the same shape can be compared. For most shapes the rating is the target's *share*: how many of
/// every 1000 cut links start or end at the target. An isolated target has the share 1000.
fn harm(shape: Shape, cuts: &[(NodeId, NodeId)], nodes: usize, target: NodeId) -> usize {
    let cuts_of_target = cuts.iter().filter(|(from, to)| *from == target || *to == target).count();
    // A cluster of one node has no link to cut, and `max` then prevents a division by zero.
    let share_per_mille = cuts_of_target * 1000 / cuts.len().max(1);
    // These two shapes split the nodes into two groups of random sizes. The share is greatest if
    // the target is alone in its group, so rating by share would nearly always isolate it. To keep
    // the sizes random, every placement with the target in the smaller group gets 1, the others 0.
    if matches!(shape, Shape::Halves | Shape::OneWay) {
        return usize::from(is_in_smaller_group(share_per_mille, nodes));
    }
    share_per_mille
}

/// Whether a node with this share of the links between two groups is in the smaller group, or in
/// one of two equal groups.
///
/// Every such link has one end in each group, so the members of a group divide the share 1000 among
/// them. With groups of 2 and 3 nodes, for example, the shares are 500 and 333. A group therefore
/// has at most half of the nodes if `share * nodes >= 2000`.
fn is_in_smaller_group(share_per_mille: usize, nodes: usize) -> bool {
    // The bound is a little lower because the share was rounded down: with two groups of 3 nodes,
    // the product is 333 * 6 = 1998. That is exact for up to ten nodes. With more, groups of nearly
    // equal size may be misjudged, which only selects another placement.
    share_per_mille * nodes >= 1990
}

/// The name of a shape as one word, so that a schedule needs no quotes: `one-alone`.
fn shape_name(shape: Shape) -> String {
    shape.name().replace(' ', "-")
}

fn parse_shape(name: &str) -> Result<Shape, String> {
    if let Some(shape) = Shape::ALL.into_iter().find(|shape| shape_name(*shape) == name) {
        return Ok(shape);
    }
    let known = Shape::ALL.map(shape_name).join(", ");
    Err(format!("unknown shape `{name}`; use one of {known}"))
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at.as_millis() as f64 / 1e3;
        let duration = self.duration.as_millis() as f64 / 1e3;
        write!(f, "{}@{at}+{duration}:{}", self.title(), self.aim.name())
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Fault, String> {
        let malformed = || {
            format!("`{text}` is not KIND[:SHAPE]@START+DURATION[:TARGET], such as kill@2.5+1:ack")
        };
        let (title, times_and_aim) = text.split_once('@').ok_or_else(malformed)?;
        let (kind, shape) = split_at_colon(title);
        let (times, aim) = split_at_colon(times_and_aim);
        let (at, duration) = times.split_once('+').ok_or_else(malformed)?;

        let kind: FaultKind = kind.parse()?;
        let shape = match (kind, shape) {
            (FaultKind::Partition, None) => Some(Shape::Halves),
            (FaultKind::Partition, Some(name)) => Some(parse_shape(name)?),
            (_, None) => None,
            (_, Some(_)) => return Err(format!("`{text}`: only a partition has a shape")),
        };
        let cuts_links = matches!(kind, FaultKind::Partition | FaultKind::Leader);
        let aim = match aim {
            // The test cannot ask which node is the leader, but that is usually the busiest one.
            None if kind == FaultKind::Leader => Aim::Busiest,
            None => Aim::Random,
            Some("") => return Err(malformed()),
            // The links to cut are chosen around a single target.
            Some("all") if cuts_links => {
                return Err(format!("`{text}`: a partition is aimed at one node"));
            }
            Some(name) => Aim::named(name),
        };
        let parse_time = |time| seconds(time).map_err(|error| format!("`{text}`: {error}"));
        Ok(Fault { kind, shape, at: parse_time(at)?, duration: parse_time(duration)?, aim })
    }
}

/// Splits `FIRST[:SECOND]`.
fn split_at_colon(text: &str) -> (&str, Option<&str>) {
    match text.split_once(':') {
        Some((first, second)) => (first, Some(second)),
        None => (text, None),
    }
}
