//! The primary: it orders writes, replicates them, and decides (Alsberg and Day; PacificA 2.1).
//!
//! Entries are sent before they are on the primary's own disk, so that all disks work in parallel.
//! Under synchronous replication a write is decided once it is durable at every replica of the
//! view, including the primary, and of the proposed next view. Under asynchronous replication the
//! primary's own disk decides, but only while its lease holds.
//!
//! Lost messages are detected by heartbeats: the reply contains the backup's progress. A *lost
//! history* is a series of entries that a member has applied, but that an asynchronous takeover has
//! lost. The primary replaces such a member's state with a snapshot at a later position.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Index, Members, NodeId, Output, Time, empty_batch, mutant};

use super::message::{Ballot, Body, Entry, Message, Position, Record, Replication, ViewNumber};
use super::{Mutant, Part, PrimaryBackup};
use crate::flow::{
    Contact, Flow, InstallsSnapshots, LeaderBased as _, Leadership, Peer, Progress, Requests as _,
    extends,
};

/// The largest number of empty entries that one flush appends to get past the end of a lost
/// history.
const FILLERS_MAX: usize = 1000;

/// The largest number of entries by which a lost history may be ahead of the primary's log. The log
/// is not padded further than that: such a member has to be replaced.
const AHEAD_MAX: u64 = 1 << 20;

/// The state of a primary. Its `begins_at` is the index of the first entry of its reign.
pub(super) struct LeaderState {
    leadership: Leadership<BackupProgress>,
    /// The first view of the primary's *reign*: the series of views that it leads without
    /// interruption.
    pub(super) reign: ViewNumber,
    /// Replicas outside the view that are proposed for the next: nothing is decided without them
    /// any more.
    pub(super) joining: BTreeSet<NodeId>,
    /// The decided position at the previous heartbeat. A member must have reached it to join an
    /// asynchronous view.
    pub(super) decided_before: Index,
    /// Whether a member supports another proposer or primary, and so confirms nothing before the
    /// next view.
    pub(super) contested: bool,
    /// A requested configuration.
    pub(super) change: Option<Arc<Members>>,
    /// The position that the log must reach for the repair of a member with a lost history.
    repair_reach: Index,
}

extends!(LeaderState, leadership: Leadership<BackupProgress>);

/// The contents of a [`Message::HeartbeatAck`], which describes the fields.
pub(super) struct HeartbeatAck {
    pub(super) round: u64,
    pub(super) sent: Time,
    pub(super) rival: Option<Ballot>,
    pub(super) received: Index,
    pub(super) durable: Index,
}

/// What the primary knows about one other member.
pub(crate) struct BackupProgress {
    pub(super) progress: Progress,
    /// When the member last made progress, or had the whole log.
    progressed_at: Time,
    /// Set if the member has applied entries that this primary's history lacks. It then needs a
    /// snapshot at or after this position.
    replacement_at: Option<Index>,
}

extends!(BackupProgress, progress: Contact);

impl Peer for BackupProgress {
    fn begin_snapshot(&mut self, now: Time) {
        self.progress.begin_snapshot(now);
    }

    fn give_up_snapshot(&mut self) {
        self.progress.give_up_snapshot();
    }
}

impl LeaderState {
    pub(super) fn new(reign: ViewNumber, now: Time) -> LeaderState {
        LeaderState {
            leadership: Leadership::new(Index::ZERO, now),
            reign,
            joining: BTreeSet::new(),
            decided_before: Index::ZERO,
            contested: false,
            change: None,
            repair_reach: Index::ZERO,
        }
    }

    /// Prepares for another view of the same reign. Requested changes are either part of that view,
    /// or must be requested again.
    pub(super) fn continue_reign(&mut self) {
        self.joining.clear();
        self.contested = false;
        self.change = None;
        self.transfer = None;
        for peer in self.peers.values_mut() {
            // A lease and a round of reads belong to one view.
            peer.presence.confirmed = None;
            peer.presence.round = 0;
        }
    }
}

impl BackupProgress {
    fn new(next: Index, now: Time) -> BackupProgress {
        BackupProgress {
            progress: Progress::new(next, now),
            progressed_at: now,
            replacement_at: None,
        }
    }

    /// Whether the member has both responded and made progress within `patience`. A member with the
    /// whole log counts as making progress.
    pub(super) fn keeps_up(&self, now: Time, patience: Duration) -> bool {
        now.since(self.progressed_at) < patience && now.since(self.presence.heard) < patience
    }

    /// Notes that the member has applied a lost history up to `delivered`. None of its log counts
    /// until a snapshot has replaced it.
    fn mark_diverged(&mut self, delivered: Index) {
        self.matched = Index::ZERO;
        self.replacement_at = Some(delivered.next());
        self.progress.probe(Index(1));
    }

    /// Notes that the member's disk matches up to `matched`. The primary's log spans
    /// `first..=last`.
    fn matches(&mut self, matched: Index, first: Index, last: Index, now: Time) {
        if matched > self.matched || matched == last {
            self.progressed_at = now;
        }
        self.progress.matches(matched, first);
    }
}

impl PrimaryBackup {
    /// Appends an entry of the primary's own view.
    pub(super) fn append_own(&mut self, body: Body, out: &mut Output<Self>) -> Index {
        self.append(Entry { view: self.view.number, body }, out)
    }

    /// Appends an entry in memory, and starts to write it to disk.
    pub(super) fn append(&mut self, entry: Entry, out: &mut Output<Self>) -> Index {
        let at = self.log.append(entry.clone());
        out.record(Record::Entry { at, entry });
        at
    }

    /// Tracks exactly the members of the current view, and makes a heartbeat to them due at once.
    pub(super) fn track_members(&mut self) {
        let Part::Primary(leading) = &mut self.part else { return };
        let members = &self.view.members;
        let now = self.now;
        let next = self.log.last().index.next();
        leading.peers.retain(|node, _| members.contains(*node));
        for node in members.all().filter(|node| *node != self.id) {
            leading.peers.entry(node).or_insert_with(|| BackupProgress::new(next, now));
        }
        leading.heartbeat_due = now;
    }

    /// Whether the primary's messages may leave without waiting for its disk. The view's record
    /// must be durable first: a primary that forgot the view in a crash could learn it again, and
    /// put other entries at the same positions.
    fn may_send_early(&self) -> bool {
        mutant!(self, ViewBeforeDisk => return true);
        self.disk.holds(self.view_lsn)
    }

    /// Sends every member the entries that it lacks, within its window.
    pub(super) fn replicate(&mut self, out: &mut Output<Self>) {
        let may_send_early = self.may_send_early();
        let Part::Primary(leading) = &mut self.part else { return };
        let view = self.view.number;
        let mut need_snapshot = Vec::new();
        for (&id, peer) in &mut leading.peers {
            let progress = &mut peer.progress;
            while progress.may_send(self.options.inflight_max) {
                // Entries cannot help a member that has diverged, or that needs compacted ones.
                if peer.replacement_at.is_some() || progress.next < self.log.first() {
                    need_snapshot.push(id);
                    break;
                }
                let append =
                    self.log.next_append(progress, self.options.replicate_bytes_max, self.now);
                let Some((previous, entries)) = append else { break };
                progress.told = self.decided;
                // Early: the primary's own disk works in parallel, and counts only when it is done.
                let message = Message::Replicate { view, previous, entries, decided: self.decided };
                if may_send_early { out.send_early(id, message) } else { out.send(id, message) }
            }
            if progress.flow == Flow::Replicate && progress.told < self.decided {
                progress.told = self.decided;
                // A decision is a fact, and the next entries repeat it.
                let message = Message::Decided { view, decided: self.decided };
                if may_send_early {
                    out.send_low_priority(id, message)
                } else {
                    out.send(id, message)
                }
            }
        }
        for id in need_snapshot {
            let Some(peer) = leading.peers.get_mut(&id) else { continue };
            let base = self.log.base().index;
            let needed = peer.replacement_at.map_or(base, |reach| reach.max(base));
            let install = |last: &_| PrimaryBackup::installing(view, last);
            self.snapshots.send((id, peer), needed, self.now, out, install);
            if peer.snapshot.is_some() {
                peer.replacement_at = None;
            }
        }
    }

    /// Advances the decided position. This is where the two replication modes differ.
    pub(super) fn decide(&mut self) {
        let Part::Primary(leading) = &self.part else { return };
        // The primary's own copy counts like any other: only once it would survive a crash.
        let own = self.disk.durable_index();
        mutant!(self, CountsItselfEarly => let own = self.log.last().index);
        let reached = match self.view.replication {
            // Any replica of this view or of the proposed next one may become the primary, so all
            // of them must have the entry.
            Replication::Sync => {
                let matched =
                    |node| leading.peers.get(node).map_or(Index::ZERO, |peer| peer.matched);
                let backups = self.view.backups.iter().chain(&leading.joining);
                let held_by_all = backups.map(matched).fold(own, Index::min);
                mutant!(self, AckBeforeBackup => let held_by_all = own);
                held_by_all
            }
            // No backup is asked, so none can stop a primary that was replaced. It must stop by
            // itself, before a successor can exist.
            Replication::Async => {
                let is_only_primary = self.has_lease() || self.is_irreplaceable();
                mutant!(self, NoFencing => let is_only_primary = true);
                if !is_only_primary {
                    return;
                }
                own
            }
        };
        if reached > self.decided {
            assert!(reached <= self.log.last().index, "nobody holds more than the primary");
            self.decided = reached;
        }
    }

    /// Whether this replica is the asynchronous primary of at most two voters. It needs no lease: a
    /// takeover needs its promise, which it never gives while it leads.
    pub(super) fn is_irreplaceable(&self) -> bool {
        self.leads()
            && self.view.replication == Replication::Async
            && self.view.members.voters.len() <= 2
    }

    /// The primary's periodic work: heartbeats and checks of its members.
    pub(super) fn leader_timeout(&mut self, out: &mut Output<Self>) {
        let Part::Primary(leading) = &mut self.part else { return };
        if self.now < leading.heartbeat_due {
            return;
        }
        leading.heartbeat_due = self.now + self.options.heartbeat;
        // A member with the whole log cannot make progress, and must not be excluded for that.
        let last = self.log.last().index;
        for peer in leading.peers.values_mut().filter(|peer| peer.matched == last) {
            peer.progressed_at = self.now;
        }
        // A primary that cannot work steps down. Otherwise its heartbeats would keep the members
        // that still hear it from choosing another.
        let is_cut_off = !self.quorum_is_near() && !self.is_irreplaceable();
        let disk_patience = self.suspicions.disk_patience(self.options.disk_stuck_after);
        if is_cut_off || self.disk.is_stuck(self.now, disk_patience) {
            self.resign();
            return;
        }
        self.resend_snapshots();
        self.improve_view(out);
        if let Part::Primary(leading) = &mut self.part {
            leading.decided_before = self.decided;
        }
        self.send_heartbeats(out);
    }

    pub(super) fn send_heartbeats(&mut self, out: &mut Output<Self>) {
        let may_send_early = self.may_send_early();
        let Part::Primary(leading) = &mut self.part else { return };
        let round = leading.round;
        for (&id, peer) in &mut leading.peers {
            peer.told = self.decided;
            let heartbeat = Message::Heartbeat {
                view: self.view.clone(),
                decided: self.decided,
                round,
                sent: self.now,
            };
            // Once the view's record is durable, a heartbeat need not wait for the disk.
            if may_send_early { out.send_early(id, heartbeat) } else { out.send(id, heartbeat) }
        }
    }

    /// Notes a member's acknowledgement. The next flush decides what follows from it.
    pub(super) fn on_replicated(&mut self, from: NodeId, view: ViewNumber, matched: Index) {
        let first = self.log.first();
        let last = self.log.last().index;
        let now = self.now;
        let Some(peer) = self.heard_in(from, view) else { return };
        // No correct member acknowledges more than it was sent.
        if matched <= last {
            peer.matches(matched, first, last, now);
        }
    }

    /// Continues the search for a position at which a member's log matches, after a failure at
    /// `probe`.
    pub(super) fn on_rejected(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        probe: Index,
        hint: Position,
        delivered: Index,
    ) {
        let may_diverge = self.may_diverge();
        let Some(peer) = self.heard_in(from, view) else { return };
        // A late answer to an earlier probe must not set the search back.
        if peer.progress.is_past(probe) {
            return;
        }
        let agreed = self.log.agreement(probe, hint);
        let Part::Primary(leading) = &mut self.part else { return };
        let Some(peer) = leading.peers.get_mut(&from) else { return };
        if hint.index <= probe {
            peer.progress.disagrees_after(agreed);
            return;
        }
        // The member's log begins at the hint, after the probed position. The logs match there, or
        // nowhere.
        if self.log.term_at(hint.index) == Some(hint.view) {
            peer.progress.probe(hint.index.next());
        } else if may_diverge && hint.index >= self.log.base().index {
            // The member has compacted an entry that this history lacks.
            peer.mark_diverged(delivered);
        } else {
            // Start from the beginning. If that is compacted here, the member gets a snapshot.
            peer.progress.probe(Index(1));
        }
    }

    /// Schedules a snapshot for a member that has applied a lost history up to `delivered`.
    pub(super) fn on_diverged(&mut self, from: NodeId, view: ViewNumber, delivered: Index) {
        if view != self.view.number || !self.may_diverge() {
            return;
        }
        // A snapshot on its way is the answer, if it reaches far enough.
        let reaches = self.snapshots.newest() > delivered;
        mutant!(self, IgnoresOlderSnapshot => let reaches = true);
        let Some(peer) = self.heard_in(from, view) else { return };
        let is_answered = peer.snapshot.is_some() && reaches;
        if !is_answered {
            peer.mark_diverged(delivered);
        }
    }

    /// Makes the log grow to `reach`, because a member under repair needs a snapshot there. That
    /// member's protocol is not running, so it cannot report that it has diverged.
    pub(super) fn extend_for_repair(&mut self, reach: Index) {
        mutant!(self, RepairAwaitsWrites => return);
        // Only after a loss can a member's state be ahead of the primary's log.
        if self.may_diverge()
            && reach.0 <= self.log.last().index.0 + AHEAD_MAX
            && let Part::Primary(leading) = &mut self.part
        {
            leading.repair_reach = leading.repair_reach.max(reach);
        }
    }

    /// Appends empty entries until the log is longer than each member's lost history. A snapshot
    /// can then replace that history without lowering the member's applied position.
    pub(super) fn overtake_diverged(&mut self, out: &mut Output<Self>) {
        let Part::Primary(leading) = &self.part else { return };
        let last = self.log.last().index;
        let in_reach = |reach: &Index| reach.0 <= last.0 + AHEAD_MAX;
        let wanted = leading
            .peers
            .values()
            .filter_map(|peer| peer.replacement_at)
            .chain([leading.repair_reach]);
        let Some(reach) = wanted.filter(in_reach).max() else { return };
        for _ in 0..FILLERS_MAX {
            if self.log.last().index >= reach || self.is_busy() {
                break;
            }
            self.append_own(Body::Batch(empty_batch()), out);
        }
    }

    /// Notes a member's progress, and counts its confirmation for the lease and for reads.
    pub(super) fn on_heartbeat_ack(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        ack: HeartbeatAck,
        out: &mut Output<Self>,
    ) {
        let HeartbeatAck { round, sent, rival, received, durable } = ack;
        let first = self.log.first();
        let last = self.log.last().index;
        let now = self.now;
        let is_current = view == self.view.number;
        let Some(peer) = self.heard_in(from, view) else { return };
        // This makes up for a lost acknowledgement.
        if durable > peer.matched && durable <= last {
            peer.matches(durable, first, last, now);
        }
        peer.progress.heartbeat_answered(sent, received.min(last));
        // Progress holds throughout a reign. A confirmation holds only for its view, because it
        // says nothing about promises in later views.
        if !is_current {
            return;
        }
        match rival {
            None => peer.presence.confirm(round, sent, now),
            Some(ballot) => {
                // The member cannot withdraw its promise, and confirms nothing more in this view.
                // The primary regains its support by proposing the next view, with a higher ballot.
                self.seen_round = self.seen_round.max(ballot.round);
                if let Part::Primary(leading) = &mut self.part {
                    leading.contested = true;
                }
            }
        }
        self.confirm_reads(out);
    }
}
