//! A protocol's view of its replica's snapshots: the end of the newest one, and the entries that
//! memory must keep for it.
//!
//! A snapshot takes three steps. The state is *frozen* at an index and written in the background.
//! Then the snapshot is *saved*. Last, the protocol writes a *checkpoint*: records with all entries
//! after the snapshot, which replace the older records. Those entries must stay in memory until
//! then, unless the checkpoint was taken *in advance*, when the state was frozen.

use synod_core::{Index, NodeId, Output, Protocol, Retention, Time};

use super::leadership::Peer;

/// Entries that all members have stay in memory while the log there is smaller than this. A member
/// that loses the end of its log in a crash, or joins a young cluster, then needs no snapshot.
pub(super) const REPLICATED_BYTES_MAX: usize = 1 << 20;

/// The end of a snapshot, with what the log needs to begin after it.
pub(crate) trait SnapshotEnd {
    /// The last position that the snapshot covers.
    fn at(&self) -> Index;

    /// Whether a peer could start from this snapshot. In Raft it cannot if the snapshot names no
    /// members.
    fn is_complete(&self) -> bool {
        true
    }
}

/// The snapshots of a replica, as its protocol sees them.
#[derive(Clone, Hash)]
pub(crate) struct Snapshots<E> {
    /// The position of the newest saved snapshot.
    newest: Index,
    /// The end of the newest saved snapshot; `None` while the log has not reached it.
    saved: Option<E>,
    /// The end of the snapshot that is being written.
    freezing: Option<E>,
    /// Whether the checkpoint above `freezing` was taken in advance, and so needs no entries.
    is_ahead: bool,
    /// Whether a fresh snapshot was requested for a peer, and has not been saved yet.
    pub(crate) is_wanted: bool,
    /// Whether the checkpoint above `newest` is still to be taken.
    checkpoint_due: bool,
    /// Set only by a mutant: see [`SnapshotEnd::is_complete`].
    pub(crate) sends_incomplete: bool,
    /// The entries to keep for peers that were sent a snapshot, and will continue after it.
    pub(crate) retention: Option<Retention>,
    /// Entries up to here are not kept for peers, however small the log is.
    pub(crate) obsolete: Index,
    /// Every peer seems to have the entries up to here.
    pub(crate) replicated: Index,
}

impl<E: SnapshotEnd> Snapshots<E> {
    /// Creates the state of a replica whose newest snapshot ends at `newest`.
    pub(crate) fn new(newest: Index) -> Snapshots<E> {
        Snapshots {
            newest,
            saved: None,
            freezing: None,
            is_ahead: false,
            obsolete: Index::ZERO,
            replicated: Index::ZERO,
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

    /// Notes that a snapshot is being written. `end` is `None` if the log does not know its end.
    pub(crate) fn freeze(&mut self, end: Option<E>) {
        // Without a new end, the earlier end keeps protecting the entries above it. But after a
        // checkpoint in advance, those entries may be gone already.
        if end.is_some() || self.is_ahead {
            self.freezing = end;
        }
        self.is_ahead = false;
    }

    /// Notes that the checkpoint for the snapshot that is being written was taken in advance.
    pub(crate) fn checkpoint_begun(&mut self) {
        self.is_ahead = true;
    }

    /// Notes that this replica's own snapshot at `at` is saved.
    pub(crate) fn save(&mut self, at: Index) {
        self.is_wanted = false;
        let frozen = self.freezing.take_if(|frozen| frozen.at() <= at);
        // A later snapshot from a peer may have been installed while this one was written.
        if at > self.newest {
            self.newest = at;
            self.checkpoint_due = true;
            self.saved = frozen.filter(|frozen| frozen.at() == at);
        }
    }

    /// The position of the newest snapshot, if its end still has to be looked up in the log.
    pub(crate) fn unsettled(&self) -> Option<Index> {
        (self.saved.is_none() && self.newest > Index::ZERO).then_some(self.newest)
    }

    /// Stores the end of the newest snapshot; `None` if the log still has not reached it.
    pub(crate) fn settle(&mut self, end: Option<E>) {
        self.saved = end;
    }

    /// Forgets the snapshot that is being written, if another replica's snapshot at `at` covers it.
    pub(crate) fn rebase(&mut self, at: Index) {
        self.freezing.take_if(|frozen| frozen.at() <= at);
    }

    /// Forgets the snapshot that is being written, because its history was replaced.
    pub(crate) fn forget_frozen(&mut self) {
        self.freezing = None;
    }

    /// Makes a snapshot that was received from another replica the newest. With `None` for `end`,
    /// the end is looked up in the log later.
    pub(crate) fn install(&mut self, at: Index, end: Option<E>) {
        self.newest = at;
        self.checkpoint_due = true;
        self.saved = end;
    }

    /// Sends the newest snapshot to a peer, with the message that `install` creates. If that
    /// snapshot ends before `needed` or is incomplete, requests a new snapshot instead, and the
    /// caller must try again later.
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
        let is_usable = |end: &E| end.is_complete() || self.sends_incomplete;
        if let Some(end) = &self.saved
            && end.at() >= needed
            && is_usable(end)
        {
            peer.begin_snapshot(now);
            out.send_snapshot(to, install(end));
        } else if !self.is_wanted {
            self.is_wanted = true;
            out.want_snapshot();
        }
    }

    /// The bytes that memory may hold beyond its usual limits, for peers that continue from a
    /// snapshot.
    pub(crate) fn reserve(&self) -> usize {
        self.retention.map_or(0, |retention| retention.bytes)
    }

    /// The bytes of entries in memory at which a leader takes no proposals. Entries that are kept
    /// for the receiver of a snapshot get extra room, so that a slow transfer does not block writes.
    pub(crate) fn busy_bytes(&self, backlog_bytes_max: usize) -> usize {
        let pace_bytes = self.retention.and_then(|retention| retention.pace_bytes);
        pace_bytes.unwrap_or(backlog_bytes_max.saturating_add(self.reserve()))
    }

    /// The bytes of delivered entries that may stay in memory for peers that receive a snapshot.
    /// `budget` is the usual limit for delivered entries, in bytes.
    pub(crate) fn retained_max(&self, budget: usize) -> usize {
        budget.saturating_mul(4).max(self.reserve())
    }

    /// The position up to which to drop entries from memory, so that the rest fits into `budget`
    /// bytes if possible, and into less if every peer has them. `surplus(bytes, limit)` returns the
    /// last entry to drop, up to `limit`, for the rest to fit into `bytes`.
    pub(crate) fn droppable(
        &self,
        budget: usize,
        delivered: Index,
        surplus: impl Fn(usize, Index) -> Index,
    ) -> Index {
        let mut limit = delivered;
        // A checkpoint that lacks an entry above its snapshot would lose that entry from the disk.
        if self.checkpoint_due {
            limit = limit.min(self.newest);
        }
        let frozen = self.freezing.as_ref().map(E::at);
        if !self.is_ahead
            && let Some(at) = frozen
        {
            limit = limit.min(at);
        }
        // A peer that gets a snapshot needs the entries after it next. Without them it would need
        // another snapshot, and might never catch up. They get a larger budget, but still a bounded
        // one, because the peer may never finish.
        let written_for_peer = if self.is_wanted { frozen } else { None };
        let sent_to_peer = self.retention.map(|retention| retention.after);
        if let Some(at) = [written_for_peer, sent_to_peer].into_iter().flatten().min() {
            let must_drop = surplus(self.retained_max(budget), limit);
            limit = limit.min(at.max(must_drop));
        }
        let unneeded = surplus(REPLICATED_BYTES_MAX, limit.min(self.replicated));
        surplus(budget, limit).max(unneeded)
    }

    /// Releases the entries above the newest snapshot for the next flush. The checkpoint is taken
    /// before that, right after the flush that follows the save.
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

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: usize = 16 << 20;
    const LAST: u64 = 100;

    impl SnapshotEnd for Index {
        fn at(&self) -> Index {
            *self
        }
    }

    /// The last entry to drop from a delivered log whose entries take 1 MiB each.
    fn droppable(snapshots: &Snapshots<Index>) -> u64 {
        let surplus = |bytes: usize, limit: Index| limit.min(Index(LAST - (bytes >> 20) as u64));
        snapshots.droppable(BUDGET, Index(LAST), surplus).0
    }

    /// Only the entries that a peer lacks use the budget.
    #[test]
    fn replicated_entries_are_dropped() {
        let mut snapshots = Snapshots::new(Index::ZERO);
        for (replicated, expected) in [(0, 84), (50, 84), (90, 90), (LAST, 99)] {
            snapshots.replicated = Index(replicated);
            assert_eq!(droppable(&snapshots), expected, "replicated up to {replicated}");
        }
    }

    /// Replicated entries stay while a checkpoint or the receiver of a snapshot needs them.
    #[test]
    fn snapshots_keep_replicated_entries() {
        let mut snapshots = Snapshots { replicated: Index(LAST), ..Snapshots::new(Index::ZERO) };
        snapshots.freeze(Some(Index(90)));
        assert_eq!(droppable(&snapshots), 90);
        snapshots.checkpoint_begun();
        assert_eq!(droppable(&snapshots), 99);
        snapshots.retention = Some(Retention { after: Index(70), bytes: 0, pace_bytes: None });
        assert_eq!(droppable(&snapshots), 70);
    }
}
