//! The store as a replica's state machine: commands come in, snapshots go out and come back.

use std::io;
use std::sync::Weak;

use synod_core::repair::{BatchData, LogNeed};
use synod_core::{
    Audience, Command, Index, Machine, Merging, ReadJob, SnapshotRef, Stamp, Tuning, mutant,
};

use super::{ReadAhead, Store, Upkeep};
use crate::error::OpError;
use crate::lease::Leases;
use crate::marks::Convergent;
use crate::mutants::Mutant;
use crate::op::{Op, Reply};
use crate::scrub::Scrub;
use crate::snapshot::{FrozenStore, State, invalid};

impl Machine for Store {
    type Reply = Reply;
    type Frozen = FrozenStore;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        Some(self)
    }

    fn merging(&mut self) -> Option<&mut dyn Merging<Reply, FrozenStore>> {
        Some(self)
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Reply {
        self.apply_command(at, command, audience)
    }

    fn is_unknown(reply: &Reply) -> bool {
        matches!(reply.result, Err(OpError::UnknownCommand))
    }

    fn is_unreadable(reply: &Reply) -> bool {
        matches!(reply.result, Err(OpError::Unreadable))
    }

    fn freeze(&self) -> FrozenStore {
        let leases = self.leases.saved();
        mutant!(SnapshotForgetsLeases => let leases = Vec::new());
        let quotas = self.mvcc.quotas.table();
        mutant!(SnapshotForgetsQuotas => let quotas = None);
        FrozenStore {
            view: self.mvcc.view.clone(),
            leases,
            alarms: self.alarms.clone(),
            members: self.members().clone(),
            quota: self.quota,
            quotas,
            applied: self.applied,
            lineage: self.lineage.saved().cloned(),
            clients: self.clients.clone(),
            auth: self.directory.auth.clone(),
            convergent: self.convergent.clone(),
        }
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        self.become_state(State::read(source, self.files())?)
    }

    /// Makes a snapshot self-contained. A *linked* snapshot only names the files of long values,
    /// and a peer does not have those files.
    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        crate::linked::whole(snapshot, self.files())
    }

    /// Returns the work of `for_peer` as a job, because it reads the disk.
    fn for_peer_job(&self, snapshot: &SnapshotRef) -> ReadJob<io::Result<SnapshotRef>> {
        let snapshot = snapshot.clone();
        let files = self.files().cloned();
        Box::new(move || crate::linked::whole(&snapshot, files.as_ref()))
    }

    fn taken_back(&mut self) {
        self.hub().taken_back();
    }
}

impl Tuning for Store {
    fn expect(&mut self, commands: &[Command]) {
        // A single command has nothing to overlap its cache misses with.
        if commands.len() > 1 {
            self.mvcc.expect(commands.iter().filter_map(|command| Op::key_of(&command.payload)));
        }
    }

    fn prefetch(&mut self, batch: &[Command]) -> Option<ReadJob> {
        self.prefetch_operands(batch)
    }

    fn batch_data(&self) -> BatchData {
        self.operands_found()
    }

    fn wants_snapshot(&mut self) -> bool {
        std::mem::take(&mut self.upkeep.wants_snapshot)
    }

    fn obsolete_log(&self) -> Index {
        self.upkeep.emptied_at
    }

    fn log_need(&self) -> LogNeed {
        // The log may have the last intact copy of a damaged value, so a snapshot must not replace
        // it.
        mutant!(RepairDropsLog => return LogNeed::None);
        if self.upkeep.holds_log { LogNeed::LastCopy } else { self.values().log_need() }
    }

    fn refers_to_damage(&self, at: Index) -> bool {
        mutant!(RepairDropsLog => return false);
        self.values().refers_to_damage(at)
    }
}

/// For a *convergent* store, whose protocol has no total order. `stamped` announces the stamp of
/// each delivery, even one without commands; the commands follow through `apply_stamped`.
impl Merging<Reply, FrozenStore> for Store {
    fn stamped(&mut self, stamp: &Stamp) {
        self.take_stamp(stamp);
    }

    fn apply_stamped(
        &mut self,
        at: Index,
        stamp: &Stamp,
        command: &Command,
        audience: Audience,
    ) -> Reply {
        self.apply_stamped_command(at, stamp, command, audience)
    }

    fn merge(&self, other: &SnapshotRef, at: Index) -> io::Result<FrozenStore> {
        self.merged(State::read(other, self.files())?, at).map(|merged| merged.freeze())
    }
}

impl Store {
    /// Replaces the replicated state; watchers continue at their revision in the new history.
    ///
    /// # Errors
    /// If only one of the two states has a total order; nothing has changed then.
    pub fn become_state(&mut self, state: State) -> io::Result<()> {
        if state.convergent.is_some() != self.convergent.is_some() {
            return Err(invalid(
                "a store cannot switch between protocols with and without a total order",
            ));
        }
        self.mvcc = state.mvcc;
        self.read_ahead = ReadAhead::default();
        let leases = state.leases;
        mutant!(RestoreKeepsLeases => let leases = with_old_leases(leases, &self.leases));
        self.leases = leases;
        self.alarms = state.alarms;
        self.needless_alarm = None;
        self.members = state.members.into();
        // The quota of a convergent store is local, so it is taken only from the replica's own
        // snapshot.
        let takes_quota = match (&self.convergent, &state.convergent) {
            (Some(own), Some(theirs)) => own.node == theirs.node,
            _ => true,
        };
        if takes_quota {
            self.quota = state.quota;
        }
        self.applied = state.applied;
        self.lineage = state.lineage.into();
        self.clients = state.clients;
        self.set_auth(state.auth);

        // The background work and the cached view belong to the old state.
        self.scrub = Scrub::default();
        self.upkeep = Upkeep {
            is_reclaim_due: true,
            // If the snapshot holds long values that are now in this member's files too, a linked
            // snapshot should replace it.
            wants_snapshot: state.can_be_linked,
            ..Upkeep::default()
        };
        self.deferred.abandon();
        self.frozen = Weak::new();
        // The timers of leases belong to the old state, too. A leader normally restores no snapshot
        // of another replica; if this replica is the leader nevertheless, it is promoted again.
        self.lessor = Default::default();
        match state.convergent {
            None => self.hub.history_replaced(&self.mvcc.view),
            Some(theirs) => self.take_over(theirs),
        }
        Ok(())
    }

    /// Takes over the *marks* of a snapshot: the clock and origin of the last writes, which decide
    /// between concurrent writes. If the snapshot is this replica's own, from before a restart, its
    /// history continues. Otherwise the local history has ended, and watchers cannot continue in
    /// the other one.
    fn take_over(&mut self, mut theirs: Convergent) {
        let own = self.convergent.take().expect("the caller compared the kinds");
        // After a restart, the store has applied no delivery when it restores its own snapshot.
        let is_restart = theirs.node == own.node && own.vector.is_empty();
        theirs.node = own.node;
        self.convergent = Some(theirs);
        if is_restart {
            self.hub.history_replaced(&self.mvcc.view);
            return;
        }
        // The snapshot's earlier revisions are other states than this replica's clients have seen
        // under the same numbers, so they must not be readable.
        if self.revision() > self.compacted() {
            self.mvcc.compact(self.mvcc.view.revision);
            self.scrub.begin();
        }
        self.hub.history_ended(&self.mvcc.view);
    }
}

/// The defect of [`Mutant::RestoreKeepsLeases`]: adds the old leases that a snapshot does not have.
fn with_old_leases(mut restored: Leases, old: &Leases) -> Leases {
    for (id, lease) in old.iter() {
        if restored.get(id).is_none() {
            restored.insert(id, lease.clone());
        }
    }
    restored
}
