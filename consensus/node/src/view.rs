//! What a part of a node may read.
//!
//! A part is a state machine, like a protocol: a call gives it a [`View`], and it answers with
//! [effects](crate::effects). The view does not change during the call. So a decision that depends
//! on the result of an effect is a second call.

use std::time::Duration;

use synod_core::{Index, LineageHead, Lsn, NodeId, PairStatus, Peer, Properties, Time, mutant};

use crate::disk_watch::DiskWatch;
use crate::machine_mutants::Mutant;
use crate::machine_watch::MachineWatch;
use crate::roster::Roster;
use crate::witness::registration::Registration;
use crate::{NodeStatus, PromisedPosition, Quorum, Settings};

/// A node as its parts see it. It is built for every call, so it holds only references and flags.
pub(crate) struct View<'a> {
    pub(crate) now: Time,
    pub(crate) me: NodeId,
    pub(crate) settings: &'a Settings,
    pub(crate) protocol: &'a Properties,
    pub(crate) roster: &'a Roster,
    /// The status when it was last read, which under load was up to
    /// [`Settings::status_interval`] ago.
    pub(crate) status: &'a NodeStatus,
    /// A leader's record of its followers' progress, as old as `status`.
    pub(crate) followers: &'a [Peer],
    /// The last index of the log, as old as `status`.
    pub(crate) last_index: u64,
    pub(crate) disk: &'a DiskWatch,
    pub(crate) machines: &'a MachineWatch,
    /// The replica as it is at this moment.
    pub(crate) replica: &'a dyn ReplicaView,
    /// Whether a membership change is queued, or a leadership transfer is in progress.
    pub(crate) is_reorganizing: bool,
    /// Whether this member has learned of its removal, and is about to stop.
    pub(crate) is_leaving: bool,
    /// Whether this run has proposed the member's name and URLs.
    pub(crate) has_proposed_attributes: bool,
}

impl View<'_> {
    /// Whether this member is the leader, according to `status`, which may be stale.
    ///
    /// That is enough to decide when to try something, because the protocol refuses the entries and
    /// transfers of a member that is no longer the leader. A part that answers by itself must ask
    /// [`ReplicaView::is_leader`], which is current but allocates.
    pub(crate) fn leads(&self) -> bool {
        self.status.is_led_by(self.me)
    }

    /// Whether this member can send to the member `id`. It always can to itself.
    pub(crate) fn is_connected(&self, id: NodeId) -> bool {
        self.roster.is_connected(self.now, id)
    }

    /// Whether the state machine of the member `id` [keeps up](MachineWatch::keeps_up).
    pub(crate) fn machine_keeps_up(&self, id: NodeId) -> bool {
        self.machines.keeps_up(self.now, self.me, id, self.roster, self.settings)
    }

    /// The priority that this member announces. A follower whose state machine is behind claims
    /// none, so that neither an early election nor the leader prefers it.
    pub(crate) fn leader_priority(&self) -> u64 {
        let is_fit = self.leads() || self.machine_keeps_up(self.me);
        mutant!(PrefersLaggingMember => let is_fit = true);
        if is_fit { self.settings.leader_priority } else { 0 }
    }

    /// Whether this member is the only voter of the newest configuration.
    pub(crate) fn is_only_voter(&self) -> bool {
        self.roster.latest().is_only_voter(self.me)
    }

    /// The quorum that the protocol needs in the newest configuration.
    pub(crate) fn quorum(&self) -> Quorum<'_> {
        Quorum::to_decide(self.roster.latest(), self.protocol).with_holder(self.holder())
    }

    /// Whether this member and the peers for which `counts` is true are enough for the protocol to
    /// decide.
    pub(crate) fn is_quorum_with(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.quorum().is_met_by(|id| id == self.me || counts(id))
    }

    /// A majority of the newest configuration, or this member if it has the grant of a witness.
    pub(crate) fn majority(&self) -> Quorum<'_> {
        Quorum::majority(self.roster.latest()).with_holder(self.holder())
    }

    /// This member, if it has the grant of a witness.
    fn holder(&self) -> Option<NodeId> {
        self.status.witness.decides_alone.then_some(self.me)
    }
}

/// Questions to the replica and its state machine. An answer is computed only when a part asks,
/// because some are too expensive for every flush.
pub(crate) trait ReplicaView {
    /// The index of the last applied entry.
    fn applied(&self) -> Index;
    /// Whether everything that the protocol has delivered is applied.
    fn has_applied_all(&self) -> bool;
    /// Whether the next batch waits for the repair of damaged data.
    fn awaits_repair(&self) -> bool;
    /// Whether clients may be served.
    fn is_open(&self) -> bool;
    /// Whether the replica is being repaired from its peers, so that its protocol does not run.
    fn is_repairing(&self) -> bool;
    /// The last record that was written to the log, and the last record that is durable.
    fn log_marks(&self) -> (Lsn, Lsn);
    /// How long applying has waited for a read from the disk.
    fn read_wait(&self, now: Time) -> Duration;
    /// Whether a failover may lose committed entries, as under asynchronous replication.
    fn may_lose_decisions(&self) -> bool;
    /// Whether the replica is the leader, and commits without any peer.
    fn decides_alone(&self) -> bool;
    /// Whether the protocol's leader relies on a leader lease.
    fn uses_leases(&self) -> bool;
    /// Whether all entries that a follower acknowledges are certain to be on its disk.
    fn has_durable_acknowledgements(&self) -> bool;
    /// The protocol's state as one of exactly two voters.
    fn pair_status(&self) -> Option<PairStatus>;
    /// Whether the part of the log that is not applied yet may retire the witness.
    fn is_retiring(&self) -> bool;

    // These read the protocol's status, which allocates.

    /// The protocol's present term (zero if it keeps none on disk), and the last index of the log.
    fn log_end(&self) -> PromisedPosition;
    /// Whether the replica is the leader.
    fn is_leader(&self) -> bool;
    /// Whether the replica knows a leader, possibly itself.
    fn knows_leader(&self) -> bool;

    // These lock the state machine.

    /// Where the state is in its history; `None` before the first mark.
    fn head(&self) -> Option<LineageHead>;
    /// The witness's registration in the applied state.
    fn registration(&self) -> Option<Registration>;
    /// Whether a state at `other` is certainly on another history or branch.
    fn contradicts(&self, other: &LineageHead) -> bool;
    /// Whether the state keeps marks, and has not applied this mark.
    fn lacks_mark(&self, number: u64) -> bool;
    /// When the next lease expires or needs a checkpoint.
    fn lease_deadline(&self) -> Option<Time>;
    /// The remaining time of a lease, and its TTL in seconds.
    fn lease_time(&self, now: Time, lease: i64) -> Option<(Duration, i64)>;
    /// The IDs and remaining times of at most `count_max` leases.
    fn lease_times(&self, now: Time, count_max: usize) -> Vec<(i64, Duration)>;
}
