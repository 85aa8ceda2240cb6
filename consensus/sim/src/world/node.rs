//! A simulated machine: its member while it runs, its disk and its clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_core::{Index, Level, NodeId, Role, Time};
use synod_node::KnownPeers;
use synod_replica::Replica;

use super::FrozenOf;
use super::connections::Connection;
use super::foresight::Candidacy;
use super::outside::Effects;
use super::storage::{AppliedNote, DurableLog, Storage};
use crate::disk::{Loss, SimDisk};
use crate::family::Promise;
use crate::faults::{Packets, Side};
use crate::machine::Audited;
use crate::subject::Subject;

/// A simulated machine. It outlives its processes, so it also holds what the oracles compare across
/// restarts.
pub(crate) struct SimMachine<S: Subject> {
    pub(crate) id: NodeId,
    pub(crate) running: Option<Process<S>>,
    pub(crate) disk: SimDisk,
    /// Identifies the current process. It increases at every start and crash, and events that carry
    /// an earlier value are ignored.
    pub(crate) life: u64,
    pub(crate) health: Health,
    pub(crate) clock: Clock,
    pub(crate) paused_until: Time,
    /// Whether the log was ever opened: an empty disk is an error from then on.
    pub(crate) has_run: bool,
    /// Whether the disk was corrupted. The member is then allowed to stop permanently.
    pub(crate) harmed: bool,
    /// Whether the disk has injected damage that the member must repair, and has not repaired yet.
    pub(crate) is_decayed: bool,
    /// Whether a step of the repair of values has run since the last flush.
    pub(crate) has_repair_news: bool,
    /// The number of sectors that corruption has destroyed. It bounds how many synced records can
    /// vanish undetected: see `World::judge_missing_records`.
    pub(crate) sectors_lost: usize,
    /// Whether a disk error was injected. The member is then allowed to stop, and is restarted.
    pub(crate) failing: bool,
    pub(crate) joined: JoinMethod,
    /// The network address, as the ID of the first machine that had it: usually this machine's own
    /// ID.
    pub(crate) address: NodeId,
    /// What its member remembers of the peers between runs.
    pub(crate) known: KnownPeers,
    /// Whether the member has ever published its attributes (name and URLs) to the cluster.
    pub(crate) has_published: bool,
    /// The feature level of its release.
    pub(crate) level: Level,
    /// Whether it ran a newer release before, whose commands may be on its disk.
    pub(crate) is_rolled_back: bool,
    /// The durable log: a restart must find it, or report corruption.
    pub(crate) kept: DurableLog,
    /// The highest command number that its member has used.
    pub(crate) commands: u64,
    /// The number after which its last run began to number commands.
    pub(crate) first_number: u64,
    pub(crate) mounted: Mount,
    /// Set while it runs a process that was reverted with its memory.
    pub(crate) revert: Option<Revert>,
    /// Whether a restore has created its directory.
    pub(crate) is_restored: bool,
    /// Whether its configuration asks to force a new cluster.
    pub(crate) is_forced: bool,
    pub(crate) next_start: NextStart,
    /// Whether it is dead, and attempts to connect to it get no answer. Other machines that are
    /// down or cut off refuse them.
    pub(crate) is_silent: bool,
    /// Set while its process waits for the answers that decide its start.
    pub(crate) starting: Option<PendingStart>,
    /// The extra duration of each step of a handshake from or to this machine.
    pub(crate) distance: Duration,
    /// Whether its member gives up a blocked repair.
    pub(crate) replaces_itself: bool,
    /// The machine's packets up to this packet number are dropped. They come from before its
    /// directory was swapped, and peers close the connections of that earlier process.
    pub(crate) flights_void: u64,
    /// Set if the process is to end at a packet that it sends.
    pub(crate) sends_left: Option<Sends>,
    /// What happens when a planned crash or disk error strikes.
    pub(crate) end: End,
    /// While the machine is down: the durable log with which its member could campaign and vote
    /// after a restart.
    pub(crate) left: Option<Candidacy>,
    /// The extra duration of each disk job until `slow_until`.
    pub(crate) slow: Duration,
    pub(crate) slow_until: Time,
    /// The disk completes no job before this time.
    pub(crate) stuck_until: Time,
    /// Whether it must stay down in spite of scheduled restarts.
    pub(crate) held_down: bool,
    /// For protocols without a total order: the vector clock of the latest state that clients could
    /// see.
    pub(crate) shown: synod_core::Vector,
    /// The last position that clients could see.
    pub(crate) shown_upto: Index,
    /// The applied position that the last process noted without a sync. It survives a kill, but not
    /// a power failure.
    pub(crate) noted: AppliedNote,
    /// The member's latest promises to peers, such as votes and acknowledgements. They must survive
    /// a restart.
    pub(crate) promised: VecDeque<Promise>,
}

impl<S: Subject> SimMachine<S> {
    pub(crate) fn has_own_volume(&self) -> bool {
        matches!(self.mounted, Mount::Own)
    }

    /// Returns the machine's peer URLs. The simulator uses a single one, which is the name of the
    /// address.
    pub(crate) fn urls(&self) -> Vec<String> {
        vec![format!("{:?}", self.address)]
    }
}

/// What sets a machine's next start apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextStart {
    Usual,
    /// Its directory has lost the identity file, and must get another.
    WithoutIdentity,
    /// It founds a cluster from a backup.
    FromBackup,
}

/// A start that is not decided yet.
pub(crate) struct PendingStart {
    pub(super) start: synod_node::start::Start,
    pub(super) began: Time,
    /// When each machine's first answer can arrive.
    pub(super) answers_at: Vec<Time>,
    /// Whether an unrelated cluster dials the process.
    pub(super) has_stranger: bool,
    /// What a forced start has read in the witness.
    pub(super) holder: Option<synod_node::HolderWatch>,
}

/// How a machine joins the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinMethod {
    /// As a founder: a member of the first configuration.
    AtFirst,
    /// By a direct change of the protocol's configuration.
    Directly,
    /// By a membership request.
    Requested,
    /// By applying to the leader.
    Applied,
}

/// The code under test: the node that a server runs.
pub(crate) type Member<S> =
    synod_node::Node<Audited<<S as Subject>::Machine>, Effects<<S as Subject>::Machine>>;

/// A running member.
pub(crate) struct Process<S: Subject> {
    pub(crate) member: Member<S>,
    pub(crate) connections: BTreeMap<NodeId, Connection>,
    pub(crate) storage: Storage<FrozenOf<S>>,
    /// The scheduled wake-up, if any.
    pub(crate) wake_at: Option<Time>,
    /// The number of wake-ups in a row that were due at once.
    pub(crate) spins: u32,
    /// The role and the term at the last observation, kept to detect a change.
    pub(crate) role: Role,
    pub(crate) term: u64,
    /// Whether the log has been written since the last mark was scheduled. A mark proves that the
    /// batch before it was complete.
    pub(crate) mark_due: bool,
    /// Whether the log found a full disk, and will retry.
    pub(crate) waits_for_room: bool,
    /// The position that its disk knew to be applied at the start.
    pub(crate) known: Index,
    /// Whether it serves clients.
    pub(crate) is_open: bool,
}

impl<S: Subject> Process<S> {
    pub(crate) fn replica(&self) -> &Replica<Audited<S::Machine>> {
        self.member.replica()
    }
}

/// A planned crash at one of the next packets that a process sends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sends {
    pub(crate) side: Side,
    pub(crate) packets: Packets,
    /// The number of matching packets that are still sent before the one with the crash.
    pub(crate) skip: u64,
    /// If set, its machine loses power, too, with this loss.
    pub(crate) loss: Option<Loss>,
}

/// The consequences of a planned crash or disk error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    /// What the disk loses if the power fails at a disk call.
    pub(crate) loss: Loss,
    /// The time until the restart.
    pub(crate) down: Duration,
}

/// Whether a machine can still be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// It runs, or will restart.
    Fine,
    /// It stopped permanently with this error: an operator must replace it.
    Dead(String),
}

/// A machine's clock: its value at one moment of simulated time, and its rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    world: Time,
    own: Time,
    /// How much faster than simulated time, in parts per million.
    ppm: u32,
}

const MILLION: u128 = 1_000_000;

impl Clock {
    pub(crate) fn new(now: Time, own: Time, ppm: u32) -> Clock {
        Clock { world: now, own, ppm }
    }

    /// Returns the clock's value at the simulated time `now`, which must not precede the clock's
    /// creation.
    pub(crate) fn shows(&self, now: Time) -> Time {
        let passed = now.0 - self.world.0;
        if self.ppm == 0 {
            return Time(self.own.0 + passed);
        }
        Time(self.own.0 + (u128::from(passed) * (MILLION + u128::from(self.ppm)) / MILLION) as u64)
    }

    /// Returns the first simulated time at which the clock shows at least `own`.
    pub(crate) fn reaches(&self, own: Time) -> Time {
        let left = own.0.saturating_sub(self.own.0);
        if self.ppm == 0 {
            return Time(self.world.0 + left);
        }
        let left = (u128::from(left) * MILLION).div_ceil(MILLION + u128::from(self.ppm));
        Time(self.world.0.saturating_add(u64::try_from(left).unwrap_or(u64::MAX)))
    }

    /// A clock of the same rate that shows `own` at this simulated time.
    pub(crate) fn set_to(&self, now: Time, own: Time) -> Clock {
        Clock::new(now, own, self.ppm)
    }

    /// Jumps ahead.
    pub(crate) fn leap(&mut self, by: Duration) {
        self.own = self.own + by;
    }
}

/// A data directory that no machine has mounted. The fields are those of `SimMachine` that must be
/// swapped together with the disk.
pub(crate) struct Volume {
    pub(crate) disk: SimDisk,
    pub(crate) known: KnownPeers,
    pub(crate) noted: AppliedNote,
    pub(crate) kept: DurableLog,
    pub(crate) has_run: bool,
    pub(crate) first_number: u64,
    pub(crate) promised: VecDeque<Promise>,
}

/// The directory that a machine has.
#[derive(Default)]
pub(crate) enum Mount {
    #[default]
    Own,
    /// An older copy. It becomes the machine's own directory when a repair has replaced its log.
    OlderCopy {
        /// The index at which the copy's log ends.
        end: Index,
        /// Once a repair begins to write its log: the sequence number of that log's first record.
        repaired_from: Option<u64>,
    },
    /// A wrong directory whose log ends at this index, and the machine's own, which is mounted
    /// again later. Meanwhile clients and the ledger ignore the member.
    Stray(Index, Box<Volume>),
}

impl Mount {
    /// An older copy whose log ends at `end`, before any repair.
    pub(crate) fn older_copy(end: Index) -> Mount {
        Mount::OlderCopy { end, repaired_from: None }
    }

    /// Takes note of a start from an intact log, whose next record has the number `sequence`.
    ///
    /// The power can fail after a repair has replaced the log, but before the member learns that.
    /// The member then replays entries that it got from the repair, which is no violation.
    pub(crate) fn on_intact_start(&mut self, sequence: u64) {
        let Mount::OlderCopy { end, repaired_from: Some(first) } = *self else { return };
        let is_repaired = sequence > first;
        *self = if is_repaired { Mount::Own } else { Mount::older_copy(end) };
    }
}

/// What becomes of a machine's connections when it is reverted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connections {
    /// They break, because the two ends no longer agree on what was sent. TCP does this.
    Broken,
    /// They continue, so that no handshake shows the revert.
    Kept,
}

/// The state of a machine while it runs a reverted process.
pub(crate) struct Revert {
    pub(super) connections: Connections,
    /// The peers whose new connection it has admitted. A refused connection carries no packets.
    pub(super) admitted: BTreeSet<NodeId>,
    /// The clock of the machine before the revert.
    pub(super) true_clock: Clock,
}

impl Revert {
    /// Whether the process gets messages without a handshake.
    pub(super) fn has_connections(&self) -> bool {
        self.connections == Connections::Kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fast clock reaches every value exactly when it shows it.
    #[test]
    fn clocks_agree_with_themselves() {
        for ppm in [0, 1, 137, 200_000] {
            let clock = Clock::new(Time(1_000), Time(77), ppm);
            for own in [77, 78, 1_000, 999_983, 12_345_678_901] {
                let at = clock.reaches(Time(own));
                assert!(clock.shows(at) >= Time(own));
                assert!(at == Time(1_000) || clock.shows(Time(at.0 - 1)) < Time(own));
            }
        }
    }
}
