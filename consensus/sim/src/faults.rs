//! The faults: their kinds, with the names of `--faults`, and the single faults of a plan.
//!
//! Each seed draws a plan ([`crate::swarm`]), which is then executed. So one fault can be left out
//! without a change to the others, which is how shrinking works. A fault names its victim
//! indirectly ([`Target`]): who leads is known only at the time of the fault.

use std::fmt;
use std::time::Duration;

use synod_core::{NodeId, Time};

use crate::disk::{Damage, Loss, Trap};
use crate::partition::Shape;

macro_rules! kinds {
    ($($kind:ident $name:literal $story:literal,)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultKind {
            $(#[doc = $story] $kind,)*
        }

        impl FaultKind {
            /// All kinds.
            pub const ALL: &'static [FaultKind] = &[$(FaultKind::$kind,)*];

            /// The name on the command line.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(FaultKind::$kind => $name,)* }
            }

/// Returns a one-line description.
            #[must_use]
            pub fn story(self) -> &'static str {
                match self { $(FaultKind::$kind => $story,)* }
            }
        }
    };
}

kinds! {
    Delay "delay" "Packets are delayed, some for a long time.",
    Loss "loss" "Up to two in five packets are lost.",
    Duplicate "duplicate" "Up to half of the packets are duplicated.",
    Reorder "reorder" "Later packets overtake earlier ones.",
    Corrupt "corrupt" "Packets arrive with flipped bits.",
    Clog "clog" "A link holds everything back for a while.",
    Partition "partition" "The network is partitioned in one of eight shapes.",
    Kill "kill" "A process is killed and restarted; the page cache survives.",
    Power "power" "A machine loses power, and its unsynced writes.",
    Blackout "blackout" "All machines lose power at once.",
    CrashPoint "crash-point" "The power fails in the middle of one write, sync, rename or send.",
    Pause "pause" "A process is paused for a while.",
    Drift "drift" "Clocks run at different speeds.",
    Jump "jump" "A clock leaps ahead.",
    SlowDisk "slow-disk" "Syncs take seconds.",
    StuckDisk "stuck-disk" "A disk completes no writes for a while.",
    FullDisk "full-disk" "A disk is full for a while.",
    DiskError "disk-error" "A write or a sync fails, once or until the disk is replaced.",
    Rot "rot" "A bit on a disk flips.",
    Misdirect "misdirect" "A sector is written to the wrong place.",
    Stale "stale" "A sector reverts to its earlier content.",
    Wipe "wipe" "A disk is replaced by an empty one, and the replica comes back under its old name.",
    Members "members" "Replicas are added, promoted and removed.",
    Transfer "transfer" "Leadership is handed over.",
    Snapshots "snapshots" "Snapshots are taken every few entries, and race against everything else.",
    Byzantine "byzantine" "Replicas lie, as many as the protocol claims to tolerate.",
    Reset "reset" "The connections of a member are reset, and need a new handshake.",
    Bandwidth "bandwidth" "Links are narrow: a snapshot takes several election timeouts.",
    Growth "growth" "The cluster starts with one member, and grows by learners.",
    OlderRelease "older-release" "Some members run an older release, and are upgraded or rolled back.",
    ZeroedEnd "zeroed-end" "The end of a log reads as zeros, long after it was synced.",
    FalseHint "false-hint" "All members are told that their connection to a healthy member has closed.",
    MissingHint "missing-hint" "Members learn late that a connection has closed.",
    Decay "decay" "Files are damaged on any number of replicas, but one copy of each entry is left.",
    ReadError "read-error" "Sectors of any file become unreadable, and values are damaged while members run. A copy is left.",
    NearlyFull "nearly-full" "A disk, or the data volume beside the log's, has little room for a while.",
    Rollback "rollback" "An older copy of a data directory is put back.",
    LateMount "late-mount" "A founder starts without its volume, also after the cluster has grown.",
    Clone "clone" "A copy of a data directory is started elsewhere, while its member runs.",
    MissedRestore "missed-restore" "A backup is restored on all members but one, a founder returns alone, or a member is forced to continue alone.",
    Revert "revert" "A running machine is reverted to a snapshot with its memory, or is cloned.",
    VolumeSnapshots "volume-snapshots" "Snapshots of all volumes, taken at different moments, are put back.",
    WitnessSlow "witness-slow" "The witness answers one member slowly.",
    WitnessCut "witness-cut" "One member cannot reach the witness.",
    WitnessLoss "witness-loss" "The witness applies requests, and its answers are lost.",
    WitnessLate "witness-late" "Requests reach the witness, or its answers the member, after their timeout.",
    WitnessDeaf "witness-deaf" "One member's requests reach the witness, and no answer returns.",
    WitnessNotFound "witness-not-found" "For a while, a proxy tells one member that the witness's object does not exist.",
    WitnessReadOnly "witness-read-only" "The witness rejects one member's writes.",
    WitnessDeleted "witness-deleted" "The witness's object is deleted.",
    WitnessPutBack "witness-put-back" "An older copy of the witness's object is put back.",
    WitnessMoved "witness-moved" "A member restarts with another witness, or with none.",
    CombinedDamage "combined-damage" "In the end, files of all members are damaged, beside compactions, comparisons, transfers, restarts and a full volume. Each value keeps a copy.",
}

/// The kinds that are an operator's accidents with a data directory.
pub(crate) const ACCIDENTS: [FaultKind; 6] = [
    FaultKind::Rollback,
    FaultKind::LateMount,
    FaultKind::Clone,
    FaultKind::MissedRestore,
    FaultKind::Revert,
    FaultKind::VolumeSnapshots,
];

impl FaultKind {
    /// Whether it is an operator's accident with a data directory.
    #[must_use]
    pub fn is_accident(self) -> bool {
        ACCIDENTS.contains(&self)
    }

    /// Whether it occurs only in runs with a witness.
    #[must_use]
    pub fn needs_witness(self) -> bool {
        (FaultKind::WitnessSlow..=FaultKind::WitnessMoved).contains(&self)
    }
}

/// A set of kinds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FaultSet(u64);

impl FaultSet {
    /// No faults.
    pub const NONE: FaultSet = FaultSet(0);

    /// Every kind.
    #[must_use]
    pub fn all() -> FaultSet {
        FaultKind::ALL.iter().fold(FaultSet::NONE, |set, kind| set.with(*kind))
    }

    /// This set and `kind`.
    #[must_use]
    pub fn with(self, kind: FaultKind) -> FaultSet {
        FaultSet(self.0 | 1 << kind as u64)
    }

    /// This set without `kind`.
    #[must_use]
    pub fn without(self, kind: FaultKind) -> FaultSet {
        FaultSet(self.0 & !(1 << kind as u64))
    }

    /// Whether `kind` is among them.
    #[must_use]
    pub fn has(self, kind: FaultKind) -> bool {
        self.0 & (1 << kind as u64) != 0
    }

    pub(crate) fn has_accident(self) -> bool {
        ACCIDENTS.iter().any(|kind| self.has(*kind))
    }

    /// The kinds, in order.
    pub fn kinds(self) -> impl Iterator<Item = FaultKind> {
        FaultKind::ALL.iter().copied().filter(move |kind| self.has(*kind))
    }

    /// Parses a list that is separated by commas, from left to right. A name adds its kind, and
    /// `-name` removes it. `all` and `none` replace the set so far, `-all` empties it, and an empty
    /// item is ignored. A list that begins with `-name` starts from all kinds.
    ///
    /// # Errors
    /// The unknown name, with its column.
    pub fn parse(text: &str) -> Result<FaultSet, UnknownFault> {
        let mut set = if text.starts_with('-') { FaultSet::all() } else { FaultSet::NONE };
        let mut column = 1;
        for word in text.split(',') {
            let (name, removes) = match word.strip_prefix('-') {
                Some(name) => (name, true),
                None => (word, false),
            };
            set = match (name, FaultKind::ALL.iter().find(|kind| kind.name() == name)) {
                ("", _) => set,
                ("all", _) if removes => FaultSet::NONE,
                ("all", _) => FaultSet::all(),
                ("none", _) => FaultSet::NONE,
                (_, Some(kind)) if removes => set.without(*kind),
                (_, Some(kind)) => set.with(*kind),
                (_, None) => return Err(UnknownFault { name: name.to_owned(), column }),
            };
            column += word.len() + 1;
        }
        Ok(set)
    }
}

impl fmt::Display for FaultSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == FaultSet::all() {
            return f.write_str("all");
        }
        let names: Vec<&str> = self.kinds().map(FaultKind::name).collect();
        if names.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&names.join(","))
    }
}

impl fmt::Debug for FaultSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An unknown fault name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("column {column}: there is no fault `{name}`; there are: all, none, {}", FaultKind::ALL.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", "))]
pub struct UnknownFault {
    /// The name.
    pub name: String,
    /// Its column, from 1.
    pub column: usize,
}

/// The victim of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The leader at the time of the fault; without one, as `Any`.
    Leader(u64),
    /// One of the running replicas, chosen by this number.
    Any(u64),
    /// This replica.
    Node(NodeId),
}

/// The event that triggers a fault. The worst moments come right after another event, and a timer
/// alone rarely hits them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cue {
    /// Only the time.
    Clock,
    /// The next election of a leader.
    Lead,
    /// The next snapshot that a replica receives.
    Snapshot,
    /// The next configuration change of a replica.
    Members,
    /// The next partition.
    Apart,
    /// The next time that an operator asks a leader for a configuration change or a transfer of
    /// leadership.
    Asked,
}

/// One fault of a plan.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Planned {
    /// Its time; with a cue, the time from which it waits.
    pub at: Time,
    /// The event that it waits for.
    pub cue: Cue,
    /// The delay after the cue.
    pub after: Duration,
    /// Its kind.
    pub kind: FaultKind,
    /// The fault itself.
    pub fault: Fault,
}

/// The moment relative to a send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The message is lost.
    Before,
    /// The message is in flight.
    After,
}

/// The packets that [`Fault::CrashAtSend`] counts until it strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packets {
    /// All.
    Any,
    /// Packets of a kind that makes up less than a fiftieth of all so far: votes, say, among
    /// heartbeats.
    Rare,
}

/// When a temporary fault ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// When its time is over.
    Clock,
    /// Shortly after the next election, so that the previous leader returns without knowing of its
    /// successor. Without an election, when the fault's time is over.
    Lead,
}

/// A fault. Fields of the same name mean the same in every variant:
///
/// - `target` is the victim.
/// - `lasts` is the duration of the fault, and `down` the time until a restart.
/// - `draw` is a random number for the choices that can be made only when the fault strikes.
/// - `loss` is what a power failure destroys.
/// - `skip` is the number of events that pass before the fault strikes.
#[allow(missing_docs, reason = "the fields mean the same in every variant, and are told above")]
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// A network partition, for this time or until some time after the next election.
    Partition { shape: Shape, lasts: Duration, until: Until, draw: u64 },
    /// A partition that keeps some members from learning the result of an operator's request. After
    /// `Cue::Asked` it cuts off the leader that was asked. After `Cue::Members` it separates the
    /// leader and the newest machine from the others.
    LeaveOut { lasts: Duration },
    /// A link delays all packets.
    Clog { draw: u64, lasts: Duration },
    /// The process is killed, and restarts later.
    Kill { target: Target, down: Duration },
    /// A machine loses power.
    Power { target: Target, loss: Loss, down: Duration },
    /// All machines lose power.
    Blackout { loss: Loss, down: Duration },
    /// The power fails at the disk call that `trap` selects.
    CrashAtDisk { target: Target, trap: DiskTrap, loss: Loss, down: Duration },
    /// The process ends at a packet that it sends, after `skip` others, or `skip` others of a rare
    /// kind. With a `loss` its machine loses power, too.
    CrashAtSend {
        target: Target,
        side: Side,
        packets: Packets,
        skip: u64,
        loss: Option<Loss>,
        down: Duration,
    },
    /// The process is paused.
    Pause { target: Target, lasts: Duration },
    /// The clock jumps ahead.
    Jump { target: Target, by: Duration },
    /// Every sync takes longer.
    SlowDisk { target: Target, extra: Duration, lasts: Duration },
    /// The disk completes nothing.
    StuckDisk { target: Target, lasts: Duration },
    /// The disk is full.
    FullDisk { target: Target, lasts: Duration },
    /// The disk has only `free` bytes left. If `is_log_apart`, the log has a volume of its own, and
    /// the limit applies only to the other files.
    NearlyFull { target: Target, lasts: Duration, free: u64, is_log_apart: bool },
    /// A call to the disk fails. A replica that stops because of it restarts later.
    DiskError { target: Target, trap: DiskTrap, down: Duration },
    /// The power fails, and durable data is corrupted.
    Harm { target: Target, damage: Damage, down: Duration },
    /// Files are damaged that the cluster must repair.
    Decay { draw: u64, down: Duration },
    /// Sectors become unreadable.
    ReadError { draw: u64, down: Duration },
    /// A configuration change.
    Members { draw: u64 },
    /// An accident with a data directory; the kind says which.
    Accident { target: Target, lasts: Duration, draw: u64 },
    /// A fault of the witness, or of the way from `target` to it; the kind says which.
    Witness { target: Target, lasts: Duration, draw: u64 },
    /// A transfer of leadership.
    Transfer { draw: u64 },
    /// All connections from and to a member close.
    Reset { target: Target },
    /// The other members believe for this time that their connections to a member have closed.
    FalseHint { target: Target, lasts: Duration },
    /// The next step of a cluster that grows to `voters`.
    Grow { voters: usize, draw: u64 },
    /// A member of the older release restarts with the current release. A member of the current
    /// release restarts with the older release if `may_roll_back`.
    Upgrade { target: Target, may_roll_back: bool, down: Duration },
    /// A client sends a command that the older release does not know.
    NewCommand { draw: u64 },
}

/// The future disk call at which a fault strikes, and the effect on that call.
pub type DiskTrap = Trap;

impl fmt::Display for Planned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}: {:?}", self.at, self.kind.name(), self.fault)?;
        match self.cue {
            Cue::Clock => Ok(()),
            cue => write!(f, " {:?} after the next {cue:?}", self.after),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names are parsed and printed alike, removal works, and an unknown name is reported with its
    /// column.
    #[test]
    fn sets_are_named() {
        let set = FaultSet::parse("loss,partition").expect("both exist");
        assert_eq!(set.to_string(), "loss,partition");
        assert_eq!(FaultSet::parse("all"), Ok(FaultSet::all()));
        assert!(!FaultSet::parse("-rot").expect("rot exists").has(FaultKind::Rot));
        let wrong = FaultSet::parse("loss,lss").expect_err("there is no lss");
        assert_eq!((wrong.name.as_str(), wrong.column), ("lss", 6));
    }

    /// A stray comma must not turn a campaign into one without faults.
    #[test]
    fn empty_items_are_ignored_and_all_can_be_removed() {
        assert_eq!(FaultSet::parse("loss,"), FaultSet::parse("loss"));
        assert_eq!(FaultSet::parse(""), Ok(FaultSet::NONE));
        assert_eq!(FaultSet::parse("-all"), Ok(FaultSet::NONE));
    }
}
