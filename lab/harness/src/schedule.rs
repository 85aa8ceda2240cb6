//! The faults of a run: drawn from a seed before it starts, and written as text for `--schedule`.
//!
//! A fault names its target indirectly, by an [`Aim`], because the busiest node is known only when
//! the fault starts. Its random choices depend on the seed and on its own start time, so removing
//! one fault does not change the others.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use synod_core::{NodeId, Rng};
pub use synod_sim::partition::Shape;

use crate::parse::seconds;

/// The most faults of one kind in a drawn schedule of `synod test`.
const FAULTS_PER_KIND_MAX: usize = 500;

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
    /// The commands that a server file defines under this name run on a node.
    Command(&'static str),
}

impl FaultKind {
    const NAMES: [(FaultKind, &'static str); 16] = [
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

    /// The message for a name that is neither built in nor among these kinds.
    pub(crate) fn unknown(name: &str, defined: &[FaultKind]) -> String {
        let mut known = FaultKind::NAMES.map(|(kind, _)| kind).to_vec();
        known.extend(defined.iter().filter(|kind| matches!(kind, FaultKind::Command(_))));
        let known = FaultKind::list(&known);
        format!(
            "unknown fault `{name}`; use one of {known}, or define it under `faults` in the server file"
        )
    }

    /// A number that gives each kind its own random choices. Recorded seeds depend on the order of
    /// `NAMES`.
    fn salt(self) -> u64 {
        match FaultKind::NAMES.iter().position(|(kind, _)| *kind == self) {
            Some(position) => position as u64,
            None => self
                .name()
                .bytes()
                .fold(0, |hash, byte| Rng::new(hash ^ u64::from(byte)).next_u64()),
        }
    }

    /// "kill, pause".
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

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        if let FaultKind::Command(name) = self {
            return name;
        }
        FaultKind::NAMES
            .iter()
            .find(|(kind, _)| *kind == self)
            .expect("a built-in kind has a name")
            .1
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(name: &str) -> Result<FaultKind, String> {
        if let Some((kind, _)) = FaultKind::NAMES.iter().find(|(_, known)| *known == name) {
            return Ok(*kind);
        }
        let is_word =
            name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
        if !is_word || matches!(name, "" | "all" | "none") {
            return Err(FaultKind::unknown(name, &[]));
        }
        // Flags are parsed before the server file is read, so the name is checked later. It is
        // parsed only at the start of the program, and is needed until its end.
        Ok(FaultKind::Command(name.to_owned().leak()))
    }
}

/// How a fault chooses its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Aim {
    /// The node that recently sent the most messages, which is usually the leader.
    Busiest,
    /// The next node to acknowledge an update. The fault waits for that acknowledgement.
    Ack,
    /// The next node to become the leader, as far as the traffic shows. The fault waits for that.
    NewLeader,
    /// The busiest node, when it has passed a write on to one peer; for a power loss, during a
    /// sync.
    MidWrite,
    /// A node chosen by the seed.
    Random,
    /// All nodes at once.
    All,
    /// The node with this name.
    Node(String),
}

impl Aim {
    /// The target with this name. Any other word is the name of a node.
    pub(crate) fn named(name: &str) -> Aim {
        match name {
            "busiest" => Aim::Busiest,
            "ack" => Aim::Ack,
            "new-leader" => Aim::NewLeader,
            "mid-write" => Aim::MidWrite,
            "random" => Aim::Random,
            "all" => Aim::All,
            name => Aim::Node(name.to_owned()),
        }
    }
}

/// One fault of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Its kind.
    pub kind: FaultKind,
    /// For a partition, which links it cuts.
    pub shape: Option<Shape>,
    /// Its start, counted from the start of the load.
    pub at: Duration,
    /// How long it lasts. Every fault ends at the time limit at the latest.
    pub duration: Duration,
    /// Its target.
    pub aim: Aim,
}

impl Fault {
    /// The generator for this fault's random choices in the run with this seed.
    pub fn rng(&self, seed: u64) -> Rng {
        Rng::new(Rng::new(seed).next_u64() ^ ((self.at.as_millis() as u64) << 3) ^ self.kind.salt())
    }

    /// The links (from, to) that a partition cuts among so many nodes, placed so that `target`
    /// loses the most.
    pub fn cuts(&self, nodes: usize, target: usize, rng: &mut Rng) -> Vec<(usize, usize)> {
        if self.kind == FaultKind::Leader {
            return (0..nodes)
                .filter(|it| *it != target)
                .flat_map(|it| [(it, target), (target, it)])
                .collect();
        }
        let Some(shape) = self.shape else { return Vec::new() };
        let (ids, target): (Vec<NodeId>, _) =
            ((0..nodes as u64).map(NodeId).collect(), NodeId(target as u64));
        let share = |cuts: &Vec<(NodeId, NodeId)>| {
            cuts.iter().filter(|(from, to)| *from == target || *to == target).count() * 1000
                / cuts.len().max(1)
        };
        let lost = |cuts: &Vec<(NodeId, NodeId)>| match shape {
            // The size of the minority stays random.
            Shape::Halves | Shape::OneWay => usize::from(share(cuts) * nodes >= 1990),
            _ => share(cuts),
        };
        let best = (0..12).map(|_| shape.cuts(&ids, Some(target), rng)).max_by_key(lost);
        best.into_iter().flatten().map(|(from, to)| (from.0 as usize, to.0 as usize)).collect()
    }

    /// Whether it cuts all links between two groups of nodes.
    pub(crate) fn is_complete_partition(&self) -> bool {
        matches!(self.shape, Some(Shape::OneAlone | Shape::Halves))
    }

    /// Its kind and shape: `partition:halves`.
    pub fn title(&self) -> String {
        match self.shape {
            Some(shape) => format!("{}:{}", self.kind.name(), shape_name(shape)),
            None => self.kind.name().to_owned(),
        }
    }
}

fn shape_name(shape: Shape) -> String {
    shape.name().replace(' ', "-")
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let aim = match &self.aim {
            Aim::Busiest => "busiest",
            Aim::Ack => "ack",
            Aim::NewLeader => "new-leader",
            Aim::MidWrite => "mid-write",
            Aim::Random => "random",
            Aim::All => "all",
            Aim::Node(name) => name,
        };
        let seconds = |time: Duration| time.as_millis() as f64 / 1e3;
        write!(f, "{}@{}+{}:{aim}", self.title(), seconds(self.at), seconds(self.duration))
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Fault, String> {
        let malformed = || {
            format!("`{text}` is not KIND[:SHAPE]@START+DURATION[:TARGET], such as kill@2.5+1:ack")
        };
        let (what, rest) = text.split_once('@').ok_or_else(malformed)?;
        let (times, aim) = rest
            .split_once(':')
            .unwrap_or((rest, if what == "leader" { "busiest" } else { "random" }));
        let (at, duration) = times.split_once('+').ok_or_else(malformed)?;
        let (kind, shape) =
            what.split_once(':').map_or((what, None), |(kind, shape)| (kind, Some(shape)));
        let kind: FaultKind = kind.parse()?;
        let shape = match (kind, shape) {
            (FaultKind::Partition, None) => Some(Shape::Halves),
            (FaultKind::Partition, Some(name)) => {
                let known = Shape::ALL.map(shape_name).join(", ");
                let shape = Shape::ALL.into_iter().find(|shape| shape_name(*shape) == name);
                Some(shape.ok_or_else(|| format!("unknown shape `{name}`; use one of {known}"))?)
            }
            (_, None) => None,
            (_, Some(_)) => return Err(format!("`{text}`: only a partition has a shape")),
        };
        let aim = match aim {
            "" => return Err(malformed()),
            "all" if shape.is_some() || kind == FaultKind::Leader => {
                return Err(format!("`{text}`: a partition is aimed at one node"));
            }
            name => Aim::named(name),
        };
        let time = |time| seconds(time).map_err(|error| format!("`{text}`: {error}"));
        Ok(Fault { kind, shape, at: time(at)?, duration: time(duration)?, aim })
    }
}

/// The faults of one run, ordered by their start. Faults may overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule(pub Vec<Fault>);

impl Schedule {
    /// Draws faults of these kinds. Each kind is on and off in turn, for `interval` on average, and
    /// occurs at least once.
    pub fn draw(
        seed: u64,
        kinds: &[FaultKind],
        interval: Duration,
        time_limit: Duration,
    ) -> Schedule {
        let mut faults = Vec::new();
        for &kind in kinds {
            let mut rng = Rng::new(Rng::new(seed).next_u64() ^ kind.salt());
            let about = |rng: &mut Rng, mean: Duration| {
                let mean = mean.as_millis() as u64;
                Duration::from_millis(rng.between(mean / 2, mean + mean / 2).max(1))
            };
            let mut at = about(&mut rng, interval.min(time_limit / 4));
            let first_shape = rng.below(6) as usize;
            for number in 0..FAULTS_PER_KIND_MAX {
                if at >= time_limit {
                    break;
                }
                let slot = about(&mut rng, interval);
                // A node that is back at once finds other bugs than one that stays away.
                let duration =
                    if matches!(kind, FaultKind::Kill | FaultKind::Power) && rng.chance(0.5) {
                        about(&mut rng, slot / 20)
                    } else {
                        slot
                    };
                let shape = (kind == FaultKind::Partition)
                    .then(|| draw_shape(number, first_shape, &mut rng));
                faults.push(Fault {
                    kind,
                    shape,
                    at,
                    duration,
                    aim: draw_aim(kind, number, &mut rng),
                });
                at += slot + about(&mut rng, interval);
            }
        }
        faults.sort_by_key(|fault| fault.at);
        Schedule(faults)
    }

    /// Like [`Schedule::draw`], but the kinds take turns, and a fault overlaps at most the next
    /// one.
    ///
    /// Real servers need seconds to recover. Under many kinds at once they would never serve, and a
    /// run would show nothing.
    pub fn draw_in_turns(
        seed: u64,
        kinds: &[FaultKind],
        interval: Duration,
        time_limit: Duration,
    ) -> Schedule {
        let mut rng = Rng::new(seed);
        let turn = (interval * 2).min(time_limit / (kinds.len() as u32 + 1));
        let mut faults = Vec::new();
        let mut places: Vec<usize> = (0..kinds.len()).collect();
        for &kind in kinds {
            let place = places.swap_remove(rng.below(places.len() as u64) as usize);
            for (round, mut fault) in Schedule::draw(seed, &[kind], turn * 2 / 3, time_limit * 2)
                .0
                .into_iter()
                .enumerate()
            {
                let at =
                    turn.mul_f64((round * kinds.len() + place) as f64 + 0.4 + rng.unit() * 0.6);
                fault.at = Duration::from_millis(at.as_millis() as u64);
                faults.extend((at < time_limit).then_some(fault));
            }
        }
        faults.sort_by_key(|fault| fault.at);
        Schedule(faults)
    }
}

/// Every other partition splits the network completely, which exposes most bugs. The other six
/// shapes take turns.
fn draw_shape(number: usize, first: usize, rng: &mut Rng) -> Shape {
    let (complete, partial) = Shape::ALL.split_at(2);
    match number % 2 {
        0 => complete[rng.below(2) as usize],
        _ => partial[(first + number / 2) % partial.len()],
    }
}

fn draw_aim(kind: FaultKind, number: usize, rng: &mut Rng) -> Aim {
    let aims: &[Aim] = match kind {
        FaultKind::Partition | FaultKind::Pause => {
            &[Aim::Busiest, Aim::Busiest, Aim::Ack, Aim::Ack, Aim::Random]
        }
        FaultKind::Kill => &[Aim::Busiest, Aim::Ack, Aim::Ack, Aim::Random, Aim::All],
        FaultKind::Loss | FaultKind::Duplicate | FaultKind::Reorder => {
            &[Aim::All, Aim::All, Aim::Busiest]
        }
        FaultKind::Members | FaultKind::SlowDisk => &[Aim::Busiest, Aim::Random],
        FaultKind::Leader => &[Aim::MidWrite, Aim::Busiest],
        // Replication hides a missing sync unless all copies are lost at once.
        FaultKind::Power if number.is_multiple_of(2) => &[Aim::All],
        FaultKind::Power => &[Aim::MidWrite, Aim::MidWrite, Aim::Ack, Aim::NewLeader],
        FaultKind::DiskError | FaultKind::DiskFull => &[Aim::Busiest, Aim::Random, Aim::All],
        FaultKind::Clock => &[Aim::Busiest, Aim::Random],
        FaultKind::StartupPower => &[Aim::Random, Aim::All],
        FaultKind::Wipe | FaultKind::Corrupt | FaultKind::Command(_) => &[Aim::Random],
    };
    aims[rng.below(aims.len() as u64) as usize].clone()
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults: Vec<String> = self.0.iter().map(Fault::to_string).collect();
        f.write_str(&if faults.is_empty() { "none".to_owned() } else { faults.join(",") })
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Schedule, String> {
        let words = text.split(',').map(str::trim).filter(|word| !matches!(*word, "" | "none"));
        let mut faults = words.map(Fault::from_str).collect::<Result<Vec<_>, _>>()?;
        faults.sort_by_key(|fault| fault.at);
        Ok(Schedule(faults))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(seed: u64, interval: u64, time_limit: u64) -> Schedule {
        let kinds = FaultKind::NAMES.map(|(kind, _)| kind);
        Schedule::draw(seed, &kinds, Duration::from_secs(interval), Duration::from_secs(time_limit))
    }

    /// A schedule survives its text, and has every kind even if the interval exceeds the time
    /// limit.
    #[test]
    fn schedules_round_trip() {
        for seed in 0..200 {
            let kinds = FaultKind::NAMES.map(|(kind, _)| kind);
            let draw = if seed < 100 { Schedule::draw } else { Schedule::draw_in_turns };
            let schedule =
                draw(seed, &kinds, Duration::from_secs(1 + seed % 30), Duration::from_secs(5));
            assert_eq!(schedule.to_string().parse(), Ok(schedule.clone()));
            assert!(
                FaultKind::NAMES
                    .iter()
                    .all(|(kind, _)| schedule.0.iter().any(|fault| fault.kind == *kind))
            );
        }
        assert_eq!(" none ".parse(), Ok(Schedule::default()));
    }

    /// A seed draws the schedule that it drew in release 0.3, whatever kinds have been added since.
    #[test]
    fn seeds_keep_their_schedules() {
        let kinds = [FaultKind::Kill, FaultKind::DiskError];
        let schedule =
            Schedule::draw(1, &kinds, Duration::from_millis(200), Duration::from_millis(500));
        assert_eq!(
            schedule.to_string(),
            "disk-error@0.086+0.154:busiest,kill@0.129+0.197:busiest,disk-error@0.458+0.262:all"
        );
    }

    /// A long run has partitions of all eight shapes, and each of them cuts links of its target.
    #[test]
    fn partitions_have_all_shapes_and_hit_their_target() {
        let schedule = drawn(3, 1, 100);
        for shape in Shape::ALL {
            let fault =
                schedule.0.iter().find(|fault| fault.shape == Some(shape)).expect("every shape");
            let cuts = fault.cuts(5, 3, &mut fault.rng(3));
            let of_target = cuts.iter().filter(|(from, to)| *from == 3 || *to == 3).count();
            assert!(
                of_target >= if shape == Shape::OneAlone { 8 } else { 3 },
                "{shape:?}: {cuts:?}"
            );
        }
    }

    /// A malformed fault is refused with its cause.
    #[test]
    fn malformed_faults_are_refused() {
        for (text, cause) in [
            ("kill", "KIND[:SHAPE]@START"),
            ("ki/l@1+1", "unknown fault `ki/l`"),
            ("partition:star@1+1", "unknown shape `star`"),
            ("kill:halves@1+1", "only a partition"),
            ("kill@-1+1", "number of seconds"),
            ("kill@1+1e300", "number of seconds"),
            ("partition@1+1:all", "one node"),
        ] {
            let error = text.parse::<Schedule>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
