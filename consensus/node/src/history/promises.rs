//! What a member promises to have on its disk, and what it remembers of its peers' promises.
//!
//! A member that comes back with less than a peer remembers is an older copy. So a promise must
//! never include what an ordinary crash can lose: the member would be accused falsely.

use std::collections::BTreeMap;

use synod_core::{Index, Lsn, NodeId};

use super::{HistoryGuard, Phase};
use crate::claim::ClaimVerdict;
use crate::effects::{Effect, Effects};
use crate::roster::Roster;
use crate::run_files::{RunWrite, WriteKind};
use crate::runs::{PeerRecord, PromisedPosition};
use crate::view::View;

/// The promise in this member's claims.
#[derive(Default)]
pub(super) struct OwnPromise {
    /// The term and the committed index that are on this member's disk.
    synced: PromisedPosition,
    unsynced: Option<UnsyncedPromise>,
}

/// A promise that can be given once the log is durable up to `lsn`.
#[derive(Clone, Copy)]
struct UnsyncedPromise {
    lsn: Lsn,
    promise: PromisedPosition,
}

impl OwnPromise {
    pub(super) fn synced(&self) -> PromisedPosition {
        self.synced
    }

    /// Raises the promise as far as the log is durable.
    pub(super) fn update(&mut self, view: &View, phase: Phase) {
        // A member that is starting or in repair cannot rely on its disk, so it promises nothing.
        if phase != Phase::Running || view.replica.is_repairing() {
            *self = OwnPromise::default();
            return;
        }
        // An index can be promised only if neither a restart nor a failover can lower it.
        let keeps_index = view.protocol.recovers_last && !view.replica.may_lose_decisions();
        let index = if keeps_index { view.replica.applied() } else { Index::ZERO };
        let present = PromisedPosition { term: view.replica.log_end().term, index };

        let (written, durable) = view.replica.log_marks();
        if written == durable {
            self.synced = present;
            self.unsynced = None;
            return;
        }
        // Under load some record is always unsynced. If each call replaced the waiting promise, no
        // promise would ever become durable.
        if let Some(waiting) = self.unsynced {
            if waiting.lsn > durable {
                return;
            }
            self.synced = waiting.promise;
        }
        self.unsynced = Some(UnsyncedPromise { lsn: written, promise: present });
    }
}

/// The last run and the highest promise of each peer: the content of the file `peers`.
pub(super) struct PeerRecords {
    peers: BTreeMap<NodeId, PeerRecord>,
    /// The write that the changes since the last save need.
    unsaved: Option<WriteKind>,
}

impl PeerRecords {
    pub(super) fn new(peers: BTreeMap<NodeId, PeerRecord>) -> PeerRecords {
        PeerRecords { peers, unsaved: None }
    }

    pub(super) fn get(&self, peer: NodeId) -> Option<PeerRecord> {
        self.peers.get(&peer).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    pub(super) fn forget_removed(&mut self, roster: &Roster) {
        self.peers.retain(|id, _| !roster.is_removed(*id));
    }

    /// Stores a new run of a peer, or a higher promise in the same run.
    fn raise(&mut self, peer: NodeId, record: PeerRecord) {
        let write = match self.peers.get(&peer) {
            Some(known) if known.run == record.run && known.promise >= record.promise => return,
            // Promises rise all the time, and a lost record only detects less. It gets no sync.
            Some(known) if known.run == record.run => WriteKind::Peers,
            _ => WriteKind::PeersSynced,
        };
        self.peers.insert(peer, record);
        self.unsaved = self.unsaved.max(Some(write));
    }

    /// Writes the records, if they have changed.
    pub(super) fn save(&mut self, out: &mut Effects) {
        if let Some(kind) = self.unsaved.take() {
            out.push(Effect::Record(RunWrite::of_peers(kind, &self.peers)));
        }
    }
}

impl HistoryGuard {
    /// Remembers that a peer has promised this much in its present run.
    pub(super) fn note_promise(&mut self, peer: NodeId, promise: PromisedPosition) {
        let Some(contact) = self.contacts.get(&peer) else { return };
        // Until the peer is accepted, the old record may be the evidence against it.
        if contact.verdict() != ClaimVerdict::Accepted {
            return;
        }
        let run = contact.claim.expect("a verdict is on a claim").run;
        let directory = contact.credentials.directory;
        self.records.raise(peer, PeerRecord { directory, run, promise });
    }

    /// Takes the followers' acknowledgements as promises. They reach a leader sooner than the
    /// followers' claims, so it detects shorter rollbacks.
    pub(crate) fn note_acknowledgements(&mut self, view: &View) {
        if !view.leads() || !view.replica.has_durable_acknowledgements() {
            return;
        }
        let term = view.status.term;
        for follower in view.followers.iter().filter(|follower| follower.matched > Index::ZERO) {
            // Only the follower can say that a term is on its disk, so its promised term stays. An
            // index may still be noted under an earlier term, if no failover loses committed
            // entries.
            let promised_term = self.records.get(follower.id).map_or(0, |known| known.promise.term);
            let outlives_term = promised_term < term && !view.replica.may_lose_decisions();
            if promised_term == term || outlives_term {
                // A later leader may delete entries that are not committed.
                let index = follower.matched.min(Index(view.status.decided));
                self.note_promise(follower.id, PromisedPosition { term: promised_term, index });
            }
        }
    }

    /// This member's present run, as a peer would remember it.
    pub(crate) fn own_record(&self) -> PeerRecord {
        PeerRecord {
            directory: self.runs.directory,
            run: self.runs.current(),
            promise: self.promise.synced(),
        }
    }

    /// The present run of this member, and the last known run of `peer`.
    pub(crate) fn records_of_pair(&self, me: NodeId, peer: NodeId) -> Vec<(NodeId, PeerRecord)> {
        let mut records = vec![(me, self.own_record())];
        records.extend(self.records.get(peer).map(|record| (peer, record)));
        records
    }

    /// Whether this record of this member shows more than its data directory holds.
    pub(crate) fn lacks(&self, record: &PeerRecord) -> bool {
        self.runs.replaces(record.directory) || self.runs.lacks(record)
    }

    /// Returns the write that makes the records of the peers durable, if there are any records.
    pub(crate) fn sync_records(&mut self) -> Option<RunWrite> {
        if self.records.is_empty() {
            return None;
        }
        self.records.unsaved = None;
        Some(RunWrite::of_peers(WriteKind::PeersSynced, &self.records.peers))
    }
}
