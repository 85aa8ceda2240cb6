//! Snapshots with proofs (4.3): a snapshot is valid if f + 1 replicas have signed its
//! digest.
//!
//! Snapshots are taken at positions that depend on the history alone, so that all correct replicas
//! take theirs at the same ones, and equal states have equal bytes. Each replica signs the digest
//! of its snapshot, which is its *attestation*. A snapshot from one peer, which may lie, comes with
//! f + 1 attestations, and the receiver computes the digest itself.
//!
//! The paper transfers only the differing parts of a state, with a tree of digests; here the whole
//! state is sent.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};
use synod_core::{Index, NodeId, Output, Retention, SnapshotRef, mutant};

use super::keys::{Digest, Signature, Subject};
use super::message::{Base, Message, Record, Sealed};
use super::{Mutant, Options, Pbft};

/// The size in bytes of one read when computing the digest of a snapshot.
const READ_BYTES: usize = 1 << 20;

/// The largest number of requested snapshots that the state machine has not begun yet, for which
/// the protocol's part of the state is kept.
const POINTS_MAX: usize = 16;

/// The largest number of attestations that are kept from each replica.
const PLACES_MAX: usize = 8;

/// A snapshot of this replica.
struct SavedSnapshot {
    base: Base,
    /// The SHA-256 of the state machine's part; `None` if it could not be read.
    sum: Option<Digest>,
    /// The signatures of replicas that saved the same state, once there are enough.
    proof: Option<Vec<(NodeId, Signature)>>,
}

/// The snapshots of this replica, and the attestations of others.
#[derive(Default)]
pub(super) struct Snapshots {
    /// Deliveries and bytes since the last snapshot position.
    deliveries: u64,
    bytes: u64,
    /// The protocol's part of the state at recent positions.
    points: BTreeMap<Index, Base>,
    /// The protocol's part of the snapshot that is being written.
    freezing: Option<Base>,
    saved: Option<SavedSnapshot>,
    /// The snapshot found at the start, until the protocol's part of its state is known.
    found: Option<SnapshotRef>,
    /// The decisions to keep for peers that were sent a snapshot, and will continue after it.
    pub(super) retention: Option<Retention>,
    /// For each position, the digest that each replica has signed for its snapshot there.
    attested: BTreeMap<Index, BTreeMap<NodeId, (Digest, Signature)>>,
}

impl Snapshots {
    /// The initial state after a start from `snapshot`. `base` is the protocol's part of the state
    /// according to the records, and belongs to the snapshot only if their positions are equal.
    pub(super) fn found(snapshot: Option<SnapshotRef>, base: &Base) -> Snapshots {
        let mut snapshots = Snapshots::default();
        match snapshot {
            Some(snapshot) if snapshot.at == base.point.at => {
                let sum = sum_of(&snapshot);
                snapshots.saved = Some(SavedSnapshot { base: base.clone(), sum, proof: None });
            }
            other => snapshots.found = other,
        }
        snapshots
    }

    /// Counts an executed proposal of this size towards the next snapshot.
    pub(super) fn executed(&mut self, bytes: usize) {
        self.deliveries += 1;
        self.bytes += bytes as u64;
    }

    /// Whether a snapshot is due here.
    pub(super) fn is_due(&self, options: &Options) -> bool {
        self.deliveries >= options.snapshot_every && self.bytes >= options.snapshot_bytes
    }

    /// Sets aside the protocol's part for the snapshot at `at`, which is now being written.
    pub(super) fn freezing(&mut self, at: Index) {
        self.freezing = self.points.get(&at).cloned();
        self.points = self.points.split_off(&at.next());
    }

    /// The position up to which a saved snapshot covers everything, and whether it has a proof.
    pub(super) fn covered(&self) -> Option<(Index, bool)> {
        self.saved.as_ref().map(|saved| (saved.base.point.at, saved.proof.is_some()))
    }

    /// The position of the saved snapshot if it has a proof; otherwise zero.
    pub(super) fn proven(&self) -> Index {
        match self.covered() {
            Some((at, true)) => at,
            _ => Index::ZERO,
        }
    }

    /// The protocol's part of the saved snapshot; the initial state if there is no snapshot.
    pub(super) fn base(&self) -> Base {
        self.saved.as_ref().map(|saved| saved.base.clone()).unwrap_or_default()
    }
}

impl Pbft {
    /// Requests the snapshot that all correct replicas take at `at`. `delivers` is false while
    /// execution only catches up with a state machine that is ahead after a restart.
    pub(super) fn snapshot_point(&mut self, at: Index, delivers: bool, out: &mut Output<Self>) {
        let snapshots = &mut self.snapshots;
        snapshots.deliveries = 0;
        snapshots.bytes = 0;
        if delivers {
            snapshots.points.insert(at, self.head.clone());
            while snapshots.points.len() > POINTS_MAX {
                snapshots.points.pop_first();
            }
            out.freeze(at);
        } else if let Some(found) = &snapshots.found
            && found.at == at
        {
            // After a restart, execution has reached the position of the state machine's snapshot
            // again.
            let sum = sum_of(found);
            snapshots.found = None;
            snapshots.saved = Some(SavedSnapshot { base: self.head.clone(), sum, proof: None });
            self.attest(out);
        }
    }

    /// Attests this replica's own snapshot, which is now on disk.
    pub(super) fn snapshot_saved(&mut self, snapshot: &SnapshotRef, out: &mut Output<Self>) {
        let base = self.snapshots.freezing.take_if(|base| base.point.at == snapshot.at);
        // A peer's snapshot may have superseded this one meanwhile.
        let Some(base) = base else { return };
        self.snapshots.saved = Some(SavedSnapshot { base, sum: sum_of(snapshot), proof: None });
        self.attest(out);
    }

    /// Sends the attestation of this replica's snapshot.
    pub(super) fn attest(&mut self, out: &mut Output<Self>) {
        let Some(Message::Saved { at, state, signature }) = self.own_attestation() else { return };
        self.note_attested(self.id, at, state, signature);
        self.multicast(&Message::Saved { at, state, signature }, out);
    }

    /// The attestation of this replica's latest snapshot.
    pub(super) fn own_attestation(&self) -> Option<Message> {
        let saved = self.snapshots.saved.as_ref()?;
        let at = saved.base.point.at;
        let state = saved.base.attested(saved.sum?);
        Some(Message::Saved { at, state, signature: self.keys.sign(Subject::Saved, state) })
    }

    /// Keeps a peer's attestation, if it can be of use for this replica's snapshot or a later one.
    pub(super) fn on_saved(
        &mut self,
        from: NodeId,
        at: Index,
        state: Digest,
        signature: Signature,
    ) {
        let newest = self.snapshots.covered().map_or(Index::ZERO, |(at, _)| at);
        if at >= newest && self.keys.verify(from, Subject::Saved, state, &signature) {
            self.note_attested(from, at, state, signature);
        }
    }

    /// Adds an attestation, and builds the proof of this replica's snapshot once f + 1 match it.
    fn note_attested(&mut self, from: NodeId, at: Index, state: Digest, signature: Signature) {
        let needed = self.quorums.weak();
        let snapshots = &mut self.snapshots;
        // Only the latest attestations of each replica are kept, so that none can fill the table.
        let kept =
            snapshots.attested.values().filter(|signers| signers.contains_key(&from)).count();
        if kept >= PLACES_MAX
            && let Some(oldest) =
                snapshots.attested.values_mut().find(|signers| signers.contains_key(&from))
        {
            oldest.remove(&from);
        }
        snapshots.attested.entry(at).or_default().insert(from, (state, signature));
        let covered = snapshots.covered().map_or(Index::ZERO, |(at, _)| at);
        snapshots.attested.retain(|at, signers| *at >= covered && !signers.is_empty());

        let Some(saved) = snapshots.saved.as_mut() else { return };
        let Some(sum) = saved.sum else { return };
        let Some(signers) = snapshots.attested.get(&saved.base.point.at) else { return };
        let own = saved.base.attested(sum);
        let same = signers.iter().filter(|(_, (state, _))| *state == own);
        let proof: Vec<(NodeId, Signature)> =
            same.map(|(node, (_, signature))| (*node, *signature)).take(needed).collect();
        if proof.len() >= needed {
            saved.proof = Some(proof);
        }
    }

    /// Sends the latest snapshot to a replica that needs the decision at `first`, if that helps and
    /// there is a proof.
    pub(super) fn offer_snapshot(&self, to: NodeId, first: Index, out: &mut Output<Self>) {
        let Some(SavedSnapshot { base, sum: Some(sum), proof: Some(proof) }) =
            &self.snapshots.saved
        else {
            return;
        };
        if base.point.at >= first {
            let message = Message::InstallSnapshot {
                base: std::sync::Arc::new(base.clone()),
                sum: *sum,
                proof: proof.clone(),
            };
            out.send_snapshot(to, Sealed::new(message, to, &self.keys));
        }
    }

    /// Whether f + 1 distinct replicas have signed this state, and therefore a correct one.
    fn is_attested(&self, state: Digest, proof: &[(NodeId, Signature)]) -> bool {
        let signers: BTreeSet<NodeId> = proof.iter().map(|(signer, _)| *signer).collect();
        if signers.len() != proof.len() || signers.len() < self.quorums.weak() {
            return false;
        }
        proof.iter().all(|(signer, signature)| {
            self.voters.contains(signer)
                && self.keys.verify(*signer, Subject::Saved, state, signature)
        })
    }

    /// Adopts a peer's snapshot, if this replica needs it and its proof holds.
    pub(super) fn on_installed(
        &mut self,
        from: NodeId,
        sealed: Sealed,
        snapshot: SnapshotRef,
        out: &mut Output<Self>,
    ) {
        if !self.is_from_peer(from, &sealed) {
            return;
        }
        let Message::InstallSnapshot { base, sum, proof } = sealed.message else { return };
        let at = base.point.at;
        let needed = at > self.head.point.at || self.state < self.head.point.at;
        if at != snapshot.at || at <= self.state || !needed {
            return;
        }
        // A liar could attach a genuine proof to other bytes, so hash what has arrived.
        let is_proven =
            self.is_attested(base.attested(sum), &proof) && sum_of(&snapshot) == Some(sum);
        mutant!(self, UnprovenSnapshot => let is_proven = true);
        if !is_proven {
            return;
        }

        let was_primary = self.is_primary();
        mutant!(self, LeadsAfterSnapshot => let was_primary = false);
        self.head = (*base).clone();
        self.state = at;
        self.snapshots = Snapshots {
            saved: Some(SavedSnapshot {
                base: (*base).clone(),
                sum: Some(sum),
                proof: Some(proof),
            }),
            attested: std::mem::take(&mut self.snapshots.attested),
            ..Snapshots::default()
        };
        out.restore(snapshot);
        self.pool.forget_executed(&self.head.executed);
        self.settle_own(at, was_primary, out);
        self.next = self.next.max(at.next());
        self.catch_up.executed(at);
        self.catch_up.continue_with(from);
        self.attest(out);
        self.take_checkpoint(out);
        if was_primary {
            // The snapshot has erased the primary's memory of which leases it is revoking, so it
            // could now renew one of them. In the next view those revocations are void, or are
            // executed first.
            self.leave_for(self.view.next(), out);
        }
    }

    /// Appends the smallest set of records that rebuilds this replica above its saved snapshot.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        records.push(Record::Life(self.life.number));
        let base = self.snapshots.base();
        let from = base.point.at;
        records.push(Record::Base(std::sync::Arc::new(base)));
        records.push(Record::Stable(self.stable.clone()));
        // A slot's proposals are written in the order of their views, so that the last accepted one
        // stays the last.
        for (at, slot) in &self.slots {
            for (view, proposal) in &slot.seen {
                records.push(Record::PrePrepare {
                    view: *view,
                    at: *at,
                    proposal: proposal.clone(),
                });
            }
            if let Some((view, digest)) = slot.prepared {
                records.push(Record::Prepared { view, at: *at, digest });
            }
        }
        for (at, proposal) in self.decided.range(from.next()..) {
            records.push(self.decision_record(*at, proposal));
        }
        match &self.new_view {
            Some(new_view) if new_view.view == self.view => {
                records.push(Record::NewView(new_view.clone()))
            }
            _ => records.push(Record::View(self.view)),
        }
    }
}

/// The SHA-256 of a snapshot's bytes; `None` if they cannot be read.
fn sum_of(snapshot: &SnapshotRef) -> Option<Digest> {
    let mut hash = Sha256::new();
    let mut offset = 0;
    while offset < snapshot.bytes {
        let part = snapshot.read(offset, READ_BYTES).ok()?;
        hash.update(&part);
        offset += part.len() as u64;
    }
    Some(Digest(hash.finalize().into()))
}
