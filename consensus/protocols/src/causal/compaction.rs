//! Snapshots: dropping old casts, and catching up where they are gone.
//!
//! A snapshot holds the state after a set of deliveries, which a vector clock describes. Another
//! replica can use it in one of two ways:
//!
//! - **Adopt it**, if the snapshot has every cast that this replica has dropped from its log. The
//!   casts that the snapshot lacks are then still in the log, and are delivered again on top of it.
//!   So no acknowledged write is lost.
//! - **Merge it**, if both sides have dropped casts that the other lacks, as after a long
//!   partition. The state machine merges the two states and saves the result as a snapshot, which
//!   is then adopted. Meanwhile this replica continues.
//!
//! A snapshot file is named after its position. Different states may have the same position, so a
//! foreign snapshot is only adopted at a position after all own ones.

use synod_core::{Index, NodeId, Output, SnapshotRef, mutant};

use super::log::{Log, Prefix};
use super::wire::CLOCK_ACCEPTED_MAX;
use super::{Causal, Message, Mutant, Record};
use crate::opening::Installed;

/// The time before another snapshot is sent, in multiples of the resending interval.
const SNAPSHOT_PATIENCE: u32 = 20;

/// The snapshots of this replica.
#[derive(Debug, Default)]
pub(super) struct Compaction {
    /// The deliveries in the newest saved snapshot.
    saved: Option<Prefix>,
    /// The deliveries in the snapshot of this replica's state that is being written.
    freezing: Option<Prefix>,
    /// The deliveries in the merged snapshot that is being written.
    merging: Option<Prefix>,
}

/// The casts that are delivered on top of an adopted snapshot, because it lacks them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Redelivery {
    /// The position of the last of these casts.
    pub(super) end: Index,
    /// A clock that all these casts exceed.
    pub(super) floor: u64,
}

impl Compaction {
    pub(super) fn new(saved: Option<Prefix>) -> Compaction {
        Compaction { saved, ..Compaction::default() }
    }

    /// The position of the newest saved snapshot.
    pub(super) fn saved_at(&self) -> Index {
        self.saved.as_ref().map_or(Index::ZERO, Prefix::at)
    }

    /// The position of this replica's newest snapshot, saved or being written. A peer's snapshot
    /// can be adopted only after this position.
    fn newest_at(&self) -> Index {
        self.freezing.as_ref().map_or(Index::ZERO, Prefix::at).max(self.saved_at())
    }
}

impl Causal {
    /// Notes which deliveries the snapshot at `at` contains, which is now being written.
    pub(super) fn freezing(&mut self, at: Index) {
        let is_in_log = at >= self.log.base().at() && at <= self.delivered.at();
        self.compaction.freezing = if is_in_log { Some(self.log.past_at(at)) } else { None };
        // Only one snapshot is written at a time, so an unfinished merge has failed.
        self.compaction.merging = None;
    }

    /// Handles a snapshot that is now on disk. A merged one is adopted, like a peer's.
    pub(super) fn snapshot_saved(&mut self, snapshot: SnapshotRef, out: &mut Output<Self>) {
        let merged = self.compaction.merging.take_if(|past| past.at() == snapshot.at);
        if let Some(merged) = merged {
            self.adopt(merged, snapshot, out);
            return;
        }
        let frozen = self.compaction.freezing.take_if(|past| past.at() == snapshot.at);
        if frozen.is_some() {
            self.compaction.saved = frozen;
        }
    }

    /// Appends the records that rebuild this replica above its newest snapshot, and the casts that
    /// others may still need.
    pub(super) fn write_checkpoint(&self, records: &mut Vec<Record>) {
        let Prefix { vector, clock, members } = self.log.base().clone();
        records.push(Record::Base { vector, clock, members });
        records.extend(self.log.entries().map(|entry| Record::Cast(entry.cast.clone())));
    }

    /// Sends a snapshot to a peer that lacks casts which are no longer kept.
    pub(super) fn offer_snapshot(&mut self, to: NodeId, out: &mut Output<Self>) {
        let now = self.now;
        let patience = self.options.resend * SNAPSHOT_PATIENCE;
        let Some(peer) = self.peers.get_mut(&to) else { return };
        // The last snapshot may still be in transit.
        if peer.snapshot.as_ref().is_some_and(|(since, _)| now.since(*since) < patience) {
            return;
        }
        // If not even the present state has everything that the peer has dropped, no snapshot from
        // here can be adopted.
        let must_merge = !self.delivered.vector.dominates(&peer.has.forgot);
        let is_useful = |saved: &&Prefix| {
            let can_adopt =
                saved.vector.dominates(&peer.has.forgot) && saved.at().0 > peer.has.saved;
            let can_use = can_adopt || must_merge;
            can_use && !peer.has.known.dominates(&saved.vector)
        };
        let Some(saved) = self.compaction.saved.as_ref().filter(is_useful) else {
            // A fresh snapshot will include what the peer has sent meanwhile.
            out.want_snapshot();
            return;
        };
        if saved.at().0 == peer.has.saved {
            // The two snapshots would have the same file name. The replica with the lower ID moves
            // on with an empty cast; if both did, their positions would be equal again.
            if self.id < to && self.check_membership().is_ok() && saved.at() == self.log.last() {
                self.cast(super::Body::Batch(synod_core::empty_batch()), out);
            }
            out.want_snapshot();
            return;
        }
        let Prefix { vector, clock, members } = saved.clone();
        peer.snapshot = Some((now, vector.clone()));
        out.send_snapshot(to, Message::State { vector, clock, members });
    }

    /// Notes that a snapshot transfer failed, so that the peer can get another without the usual
    /// wait.
    pub(super) fn snapshot_failed(&mut self, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.snapshot = None;
        }
    }

    /// Adopts or merges a peer's snapshot, which has arrived completely.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        let Message::State { vector, clock, members } = message else { return };
        let past = Prefix { vector, clock, members };
        // As with casts, only members are heard, unless this replica has not joined yet.
        let members = &self.delivered.members;
        if !members.is_empty() && !members.contains(from) {
            return;
        }
        let is_sound = past.at() == snapshot.at && clock <= CLOCK_ACCEPTED_MAX;
        let has_news = !self.log.accepted().dominates(&past.vector);
        if !is_sound || !has_news || self.adopting.is_some() {
            return;
        }
        if self.compaction.merging.is_some() {
            // Only one merge runs at a time. In case that merge has failed, request a snapshot:
            // `freezing` then clears `merging`.
            out.want_snapshot();
            return;
        }
        // Casts before the log's base exist only in this replica's state. Adopting a snapshot that
        // lacks any of them would lose acknowledged writes.
        let may_adopt = past.vector.dominates(&self.log.base().vector);
        mutant!(self, OverwritesInsteadOfMerging => let may_adopt = true);
        if may_adopt {
            if past.at() > self.compaction.newest_at() {
                self.adopt(past, snapshot, out);
            }
            return;
        }
        let mut both = self.delivered.clone();
        both.vector.join(&past.vector);
        both.clock = both.clock.max(past.clock);
        both.members.join(&past.members);
        out.merge(both.at(), snapshot);
        self.compaction.merging = Some(both);
    }

    /// Adopts a snapshot's state, and delivers again what the snapshot lacks.
    fn adopt(&mut self, past: Prefix, snapshot: SnapshotRef, out: &mut Output<Self>) {
        // The checkpoint replaces this record; only its number matters, which tells when the
        // checkpoint is durable.
        let lsn = out.record(Record::Base {
            vector: past.vector.clone(),
            clock: past.clock,
            members: past.members.clone(),
        });
        out.adopt(snapshot.clone());
        self.adopting = Some((snapshot, lsn));
        self.clock.observe(past.clock);

        // The casts that the snapshot lacks stay in the log: no other replica may have them yet.
        self.log.rebase(past.clone());
        mutant!(self, SnapshotForgetsOwn => self.log = Log::new(past.clone()));
        self.delivered = past.clone();
        let oldest = self.log.entries().map(|entry| entry.cast.clock).min();
        self.redelivery =
            oldest.map(|clock| Redelivery { end: self.log.last(), floor: clock.saturating_sub(1) });
        self.compaction = Compaction::new(Some(past));

        // The remaining casts have new positions, so all positions that refer to them are reset.
        self.sent = self.log.last();
        let base = self.log.base().at();
        for (id, peer) in &mut self.peers {
            peer.renumber(base, self.now);
            peer.floor.delivered(self.delivered.vector.get(*id));
        }
        // The snapshot may contain the dependencies of waiting casts.
        self.accept_waiting(out);
    }
}
