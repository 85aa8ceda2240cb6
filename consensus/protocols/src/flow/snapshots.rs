//! A protocol's view of its replica's snapshots: the end of the newest one, and the entries that
//! memory must keep for it.

use synod_core::{Index, NodeId, Output, Protocol, Retention, Time};

use super::leadership::Peer;

/// The end of a snapshot, with what the log needs to begin after it.
pub(crate) trait SnapshotEnd {
    /// The last position that the snapshot covers.
    fn at(&self) -> Index;

    /// Whether a replica could start from it.
    fn is_complete(&self) -> bool {
        true
    }
}

/// The snapshots of a replica, as its protocol sees them.
#[derive(Clone, Hash)]
pub(crate) struct Snapshots<E> {
    /// The position of the newest saved one.
    newest: Index,
    /// Its end; `None` while the log has not reached it.
    saved: Option<E>,
    /// The one that is being written.
    freezing: Option<E>,
    /// Whether the checkpoint above that one was taken in advance, and so needs no entries.
    is_ahead: bool,
    /// Set while a fresh one was requested and has not been saved.
    pub(crate) is_wanted: bool,
    /// Set until the checkpoint above the newest has been taken, which needs all later entries.
    checkpoint_due: bool,
    /// Set only by a mutant: see [`SnapshotEnd::is_complete`].
    pub(crate) sends_incomplete: bool,
    /// What peers need after the snapshots that they were sent.
    pub(crate) retention: Option<Retention>,
    /// Entries up to here are not kept for peers, however small the log is.
    pub(crate) obsolete: Index,
}

impl<E: SnapshotEnd> Snapshots<E> {
    /// Of a replica whose newest snapshot ends at `newest`.
    pub(crate) fn new(newest: Index) -> Snapshots<E> {
        Snapshots {
            newest,
            saved: None,
            freezing: None,
            is_ahead: false,
            obsolete: Index::ZERO,
            is_wanted: false,
            checkpoint_due: false,
            sends_incomplete: false,
            retention: None,
        }
    }

    /// The position of the newest saved snapshot.
    pub(crate) fn newest(&self) -> Index {
        self.newest
    }

    /// The end of the newest saved snapshot, if the log has reached it.
    pub(crate) fn saved(&self) -> Option<&E> {
        self.saved.as_ref()
    }

    /// The end of the snapshot that is being written.
    pub(crate) fn freezing(&self) -> Option<&E> {
        self.freezing.as_ref()
    }

    /// A snapshot with this end is being written.
    pub(crate) fn freeze(&mut self, end: Option<E>) {
        // After a checkpoint in advance, the entries above an earlier end may be gone.
        let was_ahead = std::mem::take(&mut self.is_ahead);
        self.freezing = end.or(self.freezing.take().filter(|_| !was_ahead));
    }

    /// The checkpoint above the snapshot that is being written was taken in advance.
    pub(crate) fn checkpoint_begun(&mut self) {
        self.is_ahead = true;
    }

    /// This replica's snapshot at `at` is saved.
    pub(crate) fn save(&mut self, at: Index) {
        self.is_wanted = false;
        let frozen = self.freezing.take_if(|frozen| frozen.at() <= at);
        if at > self.newest {
            self.newest = at;
            self.checkpoint_due = true;
            self.saved = frozen.filter(|frozen| frozen.at() == at);
        }
    }

    /// The newest snapshot, while its end is not known.
    pub(crate) fn unsettled(&self) -> Option<Index> {
        (self.saved.is_none() && self.newest > Index::ZERO).then_some(self.newest)
    }

    /// The log has reached the end of the newest snapshot.
    pub(crate) fn settle(&mut self, end: Option<E>) {
        self.saved = end;
    }

    /// The log begins after another replica's snapshot at `at`.
    pub(crate) fn rebase(&mut self, at: Index) {
        self.freezing.take_if(|frozen| frozen.at() <= at);
    }

    /// The snapshot that is being written belongs to a history that was replaced.
    pub(crate) fn forget_frozen(&mut self) {
        self.freezing = None;
    }

    /// Another replica's snapshot has become the state.
    pub(crate) fn install(&mut self, at: Index, end: Option<E>) {
        self.newest = at;
        self.checkpoint_due = true;
        self.saved = end;
    }

    /// Sends the newest snapshot to a peer that needs entries before `needed`, with the message
    /// that `install` makes; requests a newer snapshot if it does not reach that far.
    pub(crate) fn send<P: Protocol>(
        &mut self,
        (to, peer): (NodeId, &mut impl Peer),
        needed: Index,
        now: Time,
        out: &mut Output<P>,
        install: impl FnOnce(&E) -> P::Message,
    ) {
        // Snapshots are expensive: an unresponsive peer gets none.
        if !peer.presence.is_awake {
            return;
        }
        match &self.saved {
            Some(end) if end.at() >= needed && (end.is_complete() || self.sends_incomplete) => {
                peer.begin_snapshot(now);
                out.send_snapshot(to, install(end));
            }
            _ if !self.is_wanted => {
                self.is_wanted = true;
                out.want_snapshot();
            }
            _ => {}
        }
    }

    /// The bytes that memory may hold beyond its usual limits, for peers that continue from a
    /// snapshot.
    pub(crate) fn reserve(&self) -> usize {
        self.retention.map_or(0, |retention| retention.bytes)
    }

    /// The size up to which delivered entries stay in memory for such peers.
    pub(crate) fn retained_max(&self, budget: usize) -> usize {
        budget.saturating_mul(4).max(self.reserve())
    }

    /// The position up to which entries may be dropped from memory, if everything up to `delivered`
    /// was delivered. `surplus` returns the oldest entries that exceed a size, up to a limit.
    /// Entries that a peer needs after a snapshot, sent or still being written, stay up to the
    /// reserve or four times the budget.
    pub(crate) fn droppable(
        &self,
        budget: usize,
        delivered: Index,
        surplus: impl Fn(usize, Index) -> Index,
    ) -> Index {
        let mut limit = delivered;
        if self.checkpoint_due {
            limit = limit.min(self.newest);
        }
        let frozen = self.freezing.as_ref().map(E::at);
        if let Some(at) = frozen.filter(|_| !self.is_ahead) {
            limit = limit.min(at);
        }
        let for_peers =
            [frozen.filter(|_| self.is_wanted), self.retention.map(|retention| retention.after)];
        if let Some(at) = for_peers.into_iter().flatten().min() {
            limit = limit.min(at.max(surplus(self.retained_max(budget), limit)));
        }
        surplus(budget, limit)
    }

    /// The checkpoint above the newest snapshot is taken right after the flush that follows the
    /// save.
    pub(crate) fn checkpoint_taken(&mut self) {
        self.checkpoint_due = false;
    }

    /// Checks that nothing after the newest snapshot was dropped: a checkpoint needs it.
    pub(crate) fn check_base(&self, base: Index) {
        assert!(
            base <= self.newest,
            "a checkpoint belongs to a snapshot that was saved just now: what follows {:?} was dropped up to {base:?}",
            self.newest
        );
    }
}
