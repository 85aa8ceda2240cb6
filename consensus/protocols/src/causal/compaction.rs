//! Snapshots: dropping old casts, and catching up where they are gone.
//!
//! A snapshot holds the state after a set of deliveries, which a vector clock describes. Another
//! replica can use it in one of two ways:
//!
//! - **Adopt it**, if the snapshot has everything that this replica's log lacks: then the log has
//!   everything that the snapshot lacks, and it is delivered again on top. No acknowledged write is
//!   lost, and in the end nothing has gone back.
//! - **Merge it**, if both sides have dropped casts that the other lacks, as after a long
//!   partition. The state machine merges the two states and saves the result as a snapshot, which
//!   is then adopted. Meanwhile this replica continues.
//!
//! A snapshot file is named after its position. Different states may have the same position, so a
//! foreign snapshot is only adopted at a position after all own ones.

use synod_core::{Index, NodeId, Output, SnapshotRef};

use super::log::Prefix;
use super::wire::CLOCK_ACCEPTED_MAX;
use super::{Causal, Message, Record};
use crate::opening::Installed;

/// The time before another snapshot is sent, in multiples of the resending interval.
const SNAPSHOT_PATIENCE: u32 = 20;

/// The snapshots of this replica.
#[derive(Debug, Default)]
pub(super) struct Compaction {
    /// The deliveries in the newest saved one.
    saved: Option<Prefix>,
    /// The deliveries in the one that is being written.
    freezing: Option<Prefix>,
    /// The deliveries in the merged one that is being written.
    merging: Option<Prefix>,
}

impl Compaction {
    pub(super) fn new(saved: Option<Prefix>) -> Compaction {
        Compaction { saved, ..Compaction::default() }
    }

    /// The position of the newest saved snapshot.
    pub(super) fn saved_at(&self) -> Index {
        self.saved.as_ref().map_or(Index::ZERO, Prefix::at)
    }

    /// A foreign snapshot can only be adopted after this position.
    fn newest_at(&self) -> Index {
        self.freezing.as_ref().map_or(Index::ZERO, Prefix::at).max(self.saved_at())
    }
}

impl Causal {
    /// A snapshot of the state after `at` is being written.
    pub(super) fn freezing(&mut self, at: Index) {
        let known = at >= self.log.base().at() && at <= self.delivered.at();
        self.compaction.freezing = known.then(|| self.log.past_at(at));
        // Only one is written at a time: a merge in progress has failed.
        self.compaction.merging = None;
    }

    /// A snapshot is saved: an own one, or a merged one.
    pub(super) fn snapshot_saved(&mut self, snapshot: SnapshotRef, out: &mut Output<Self>) {
        if let Some(merged) = self.compaction.merging.take_if(|past| past.at() == snapshot.at) {
            self.take_over(merged, snapshot, out);
        } else if let Some(frozen) =
            self.compaction.freezing.take_if(|past| past.at() == snapshot.at)
        {
            self.compaction.saved = Some(frozen);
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
        let (now, patience) = (self.now, self.options.resend * SNAPSHOT_PATIENCE);
        let Some(peer) = self.peers.get_mut(&to) else { return };
        if peer.snapshot.as_ref().is_some_and(|(since, _)| now.since(*since) < patience) {
            return;
        }
        let fits = |saved: &&Prefix| {
            let holds_all =
                saved.vector.dominates(&peer.has.forgot) && saved.at().0 > peer.has.saved;
            // If not even the present state has everything that the peer has dropped, the peer has
            // to merge.
            let must_merge = !self.delivered.vector.dominates(&peer.has.forgot);
            !peer.has.known.dominates(&saved.vector) && (holds_all || must_merge)
        };
        let Some(saved) = self.compaction.saved.as_ref().filter(fits) else {
            // A fresh one will include what the peer has sent meanwhile.
            return out.want_snapshot();
        };
        if saved.at().0 == peer.has.saved {
            // Two states at one position: one replica moves on with an empty cast, and takes a
            // snapshot there.
            if self.id < to && self.check_membership().is_ok() && saved.at() == self.log.last() {
                self.cast(super::Body::Batch(synod_core::empty_batch()), out);
            }
            return out.want_snapshot();
        }
        let Prefix { vector, clock, members } = saved.clone();
        peer.snapshot = Some((now, vector.clone()));
        out.send_snapshot(to, Message::State { vector, clock, members });
    }

    /// The transfer of a snapshot failed: the peer gets another when it speaks again.
    pub(super) fn snapshot_failed(&mut self, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.snapshot = None;
        }
    }

    /// Another replica's state is here, complete and verified.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        let Message::State { vector, clock, members } = message else { return };
        let past = Prefix { vector, clock, members };
        let known = &self.delivered.members;
        let welcome = known.is_empty() || known.contains(from);
        let sound = past.at() == snapshot.at && clock <= CLOCK_ACCEPTED_MAX;
        if self.adopting.is_some()
            || !welcome
            || !sound
            || self.log.accepted().dominates(&past.vector)
        {
            return;
        }
        if self.compaction.merging.is_some() {
            // One at a time. If that one has failed, the next snapshot shows it.
            return out.want_snapshot();
        }
        if self.may_adopt(&past) {
            if past.at() > self.compaction.newest_at() {
                self.take_over(past, snapshot, out);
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
    fn take_over(&mut self, past: Prefix, snapshot: SnapshotRef, out: &mut Output<Self>) {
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
        self.rebase(&past);
        self.delivered = past.clone();
        let oldest = self.log.entries().map(|entry| entry.cast.clock).min();
        self.again = oldest.map(|clock| (self.log.last(), clock.saturating_sub(1)));
        self.compaction = Compaction::new(Some(past));
        self.sent = self.log.last();
        let (base, now) = (self.log.base().at(), self.now);
        for (id, peer) in &mut self.peers {
            peer.renumber(base, now);
            peer.floor.delivered(self.delivered.vector.get(*id));
        }
        self.accept_waiting(out);
    }
}

/// The deliveries in the snapshot found on disk: the log's vector clock at the snapshot's position.
pub(super) fn saved(log: &super::Log, snapshot: Option<&SnapshotRef>) -> Option<Prefix> {
    snapshot.map(|snapshot| log.past_at(snapshot.at))
}
