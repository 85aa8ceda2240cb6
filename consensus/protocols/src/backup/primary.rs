//! The primary: it orders writes, replicates them, and decides (Alsberg and Day; PacificA 2.1,
//! 2.2.1).
//!
//! Entries are sent before they are on the primary's own disk, so that all disks work in parallel.
//! Under synchronous replication a write is decided once it is durable at every replica of the
//! view, including the primary, and of the proposed next view. Under asynchronous replication the
//! primary's own disk decides, but only while its lease holds.
//!
//! Lost messages are detected by heartbeats: the reply contains the backup's progress.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Index, Members, NodeId, Output, Time, empty_batch};

use super::message::{Ballot, Body, Entry, Message, Position, Record, ViewNumber};
use super::{Part, PrimaryBackup};
use crate::flow::{
    Contact, Flow, InstallsSnapshots, LeaderBased as _, Leadership, Peer, Progress, Requests as _,
    extends,
};

/// The number of empty entries that are added at once to overtake a member's position.
const FILLERS_MAX: usize = 1000;

/// A member of a lost history that is further ahead than this is not overtaken: it has to be
/// replaced.
const AHEAD_MAX: u64 = 1 << 20;

/// The state of a primary. It begins with the first entry of its reign.
pub(super) struct LeaderState {
    leadership: Leadership<BackupProgress>,
    /// The first view of its uninterrupted reign.
    pub(super) reign: ViewNumber,
    /// Replicas outside the view that are proposed for the next: nothing is decided without them
    /// any more.
    pub(super) joining: BTreeSet<NodeId>,
    /// The decided position at the previous heartbeat.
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

/// A primary's view of one other member.
pub(crate) struct BackupProgress {
    pub(super) progress: Progress,
    /// When it last had everything, or made progress.
    moved: Time,
    /// It has applied entries that this primary's history lacks, and waits for a snapshot at or
    /// after this position.
    strays: Option<Index>,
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

    /// The same primary continues in another view: earlier requests are done, or are made again.
    pub(super) fn go_on(&mut self) {
        self.joining.clear();
        (self.contested, self.change, self.transfer) = (false, None, None);
        for peer in self.peers.values_mut() {
            // A lease and a round of reads belong to one view.
            (peer.presence.confirmed, peer.presence.round) = (None, 0);
        }
    }
}

impl BackupProgress {
    fn new(next: Index, now: Time) -> BackupProgress {
        BackupProgress { progress: Progress::new(next, now), moved: now, strays: None }
    }

    /// Whether the member keeps up, so that decisions need not wait for it in vain.
    pub(super) fn is_lively(&self, now: Time, patience: Duration) -> bool {
        now.since(self.moved) < patience && now.since(self.presence.heard) < patience
    }

    /// The member has applied entries up to `delivered` that this primary's history lacks.
    fn stray(&mut self, delivered: Index) {
        self.matched = Index::ZERO;
        self.strays = Some(delivered.next());
        self.progress.probe(Index(1));
    }

    fn matches(&mut self, matched: Index, first: Index, last: Index, now: Time) {
        if matched > self.matched || matched == last {
            self.moved = now;
        }
        self.progress.matches(matched, first);
    }
}

impl PrimaryBackup {
    /// Appends an entry of the primary's own view.
    pub(super) fn append_own(&mut self, body: Body, out: &mut Output<Self>) -> Index {
        self.append(Entry { view: self.view.number, body }, out)
    }

    pub(super) fn append(&mut self, entry: Entry, out: &mut Output<Self>) -> Index {
        let at = self.log.append(entry.clone());
        out.record(Record::Entry { at, entry });
        at
    }

    /// Updates the tracked members.
    pub(super) fn meet_members(&mut self) {
        let Part::Primary(leading) = &mut self.part else { return };
        let (members, id, now) = (&self.view.members, self.id, self.now);
        let next = self.log.last().index.next();
        leading.peers.retain(|node, _| members.contains(*node));
        for node in members.all().filter(|node| *node != id) {
            leading.peers.entry(node).or_insert_with(|| BackupProgress::new(next, now));
        }
        leading.heartbeat_due = now;
    }

    /// Sends every member the entries that it lacks, within its window.
    pub(super) fn replicate(&mut self, out: &mut Output<Self>) {
        let may_speak = self.may_speak();
        let Part::Primary(leading) = &mut self.part else { return };
        let view = self.view.number;
        let mut snapshots = Vec::new();
        for (&id, peer) in &mut leading.peers {
            let progress = &mut peer.progress;
            while progress.may_send(self.options.inflight_max) {
                if peer.strays.is_some() || progress.next < self.log.first() {
                    snapshots.push(id);
                    break;
                }
                let append =
                    self.log.next_append(progress, self.options.replicate_bytes_max, self.now);
                let Some((previous, entries)) = append else { break };
                progress.told = self.decided;
                // Early: the primary's own disk works in parallel, and counts only when it is done.
                let message = Message::Replicate { view, previous, entries, decided: self.decided };
                if may_speak { out.send_early(id, message) } else { out.send(id, message) }
            }
            if progress.flow == Flow::Replicate && progress.told < self.decided {
                progress.told = self.decided;
                // A decision is a fact, and the next entries repeat it.
                let message = Message::Decided { view, decided: self.decided };
                if may_speak { out.send_low_priority(id, message) } else { out.send(id, message) }
            }
        }
        for id in snapshots {
            let Part::Primary(leading) = &mut self.part else { return };
            let Some(peer) = leading.peers.get_mut(&id) else { continue };
            let (base, now) = (self.log.base().index, self.now);
            let needed = peer.strays.map_or(base, |reach| reach.max(base));
            let install = |last: &_| PrimaryBackup::installing(view, last);
            self.snapshots.send((id, peer), needed, now, out, install);
            if peer.snapshot.is_some() {
                peer.strays = None;
            }
        }
    }

    /// Advances the decided position.
    pub(super) fn decide(&mut self) {
        let Part::Primary(leading) = &self.part else { return };
        let held = |node: &NodeId| leading.peers.get(node).map_or(Index::ZERO, |peer| peer.matched);
        let others = self.view.backups.iter().chain(&leading.joining).map(held).min();
        if let Some(reached) = self.reached(self.own_match(), others)
            && reached > self.decided
        {
            assert!(reached <= self.log.last().index, "nobody holds more than the primary");
            self.decided = reached;
        }
    }

    /// The primary's periodic work: heartbeats and checks of its members.
    pub(super) fn leader_timeout(&mut self, out: &mut Output<Self>) {
        let Part::Primary(leading) = &mut self.part else { return };
        if self.now < leading.heartbeat_due {
            return;
        }
        leading.heartbeat_due = self.now + self.options.heartbeat;
        let last = self.log.last().index;
        for peer in leading.peers.values_mut().filter(|peer| peer.matched == last) {
            peer.moved = self.now;
        }
        if !(self.quorum_is_near() || self.is_irreplaceable())
            || self
                .disk
                .is_stuck(self.now, self.suspicions.disk_patience(self.options.disk_stuck_after))
        {
            return self.resign();
        }
        self.resend_snapshots();
        self.improve_view(out);
        if let Part::Primary(leading) = &mut self.part {
            leading.decided_before = self.decided;
        }
        self.send_heartbeats(out);
    }

    pub(super) fn send_heartbeats(&mut self, out: &mut Output<Self>) {
        let may_speak = self.may_speak();
        let Part::Primary(leading) = &mut self.part else { return };
        let round = leading.round;
        for (&id, peer) in &mut leading.peers {
            peer.told = self.decided;
            let (view, decided, sent) = (self.view.clone(), self.decided, self.now);
            let heartbeat = Message::Heartbeat { view, decided, round, sent };
            // Early, once the view's record is durable: the rest promises nothing.
            if may_speak { out.send_early(id, heartbeat) } else { out.send(id, heartbeat) }
        }
    }

    pub(super) fn on_replicated(&mut self, from: NodeId, view: ViewNumber, matched: Index) {
        let (first, last, now) = (self.log.first(), self.log.last().index, self.now);
        if let Some(peer) = self.heard_in(from, view)
            && matched <= last
        {
            peer.matches(matched, first, last, now);
        }
    }

    pub(super) fn on_rejected(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        probe: Index,
        hint: Position,
        delivered: Index,
    ) {
        let may_stray = self.may_stray();
        if self.heard_in(from, view).is_none_or(|peer| peer.progress.is_past(probe)) {
            return;
        }
        let here = self.log.term_at(hint.index);
        let (base, last) = (self.log.base().index, self.log.last().index);
        let agreed = self.log.agreement(probe, hint);
        let Part::Primary(leading) = &mut self.part else { return };
        let Some(peer) = leading.peers.get_mut(&from) else { return };
        if hint.index > probe {
            // Its log begins after the probed position: the logs match there, or nowhere.
            if here == Some(hint.view) {
                peer.progress.probe(hint.index.next());
            } else if may_stray && (hint.index >= base || hint.index > last) {
                peer.stray(delivered);
            } else {
                peer.progress.probe(Index(1));
            }
            return;
        }
        peer.progress.disagrees_after(agreed);
    }

    /// A member has applied entries that this history lacks: it gets this replica's snapshot.
    pub(super) fn on_diverged(&mut self, from: NodeId, view: ViewNumber, delivered: Index) {
        if view != self.view.number || !self.may_stray() {
            return;
        }
        // A snapshot on its way is the answer, if it reaches far enough.
        let reaches = self.snapshots.newest() > delivered || !self.replaces_older_snapshot();
        if let Some(peer) = self.heard_in(from, view)
            && !(peer.snapshot.is_some() && reaches)
        {
            peer.stray(delivered);
        }
    }

    /// A member under repair needs a state at `reach`. Its protocol does not run, so it cannot
    /// report that it has diverged.
    pub(super) fn extend_for_repair(&mut self, reach: Index) {
        if self.overtakes_damaged()
            && reach.0 <= self.log.last().index.0 + AHEAD_MAX
            && let Part::Primary(leading) = &mut self.part
        {
            leading.repair_reach = leading.repair_reach.max(reach);
        }
    }

    /// Extends the log beyond the lost history that a member has applied, so that a snapshot can
    /// replace it without its positions going back.
    pub(super) fn outgrow_strays(&mut self, out: &mut Output<Self>) {
        let Part::Primary(leading) = &self.part else { return };
        let last = self.log.last().index;
        let in_reach = |reach: &Index| reach.0 <= last.0 + AHEAD_MAX;
        let strays =
            leading.peers.values().filter_map(|peer| peer.strays).chain([leading.repair_reach]);
        let Some(reach) = strays.filter(in_reach).max() else { return };
        for _ in 0..FILLERS_MAX {
            if self.log.last().index >= reach || self.is_busy() {
                break;
            }
            self.append_own(Body::Batch(empty_batch()), out);
        }
    }

    #[allow(clippy::too_many_arguments)]
    pub(super) fn on_heartbeat_ack(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        round: u64,
        sent: Time,
        rival: Option<Ballot>,
        (received, durable): (Index, Index),
        out: &mut Output<Self>,
    ) {
        let (first, last, now) = (self.log.first(), self.log.last().index, self.now);
        let is_current = view == self.view.number;
        let Some(peer) = self.heard_in(from, view) else { return };
        if durable > peer.matched && durable <= last {
            peer.matches(durable, first, last, now);
        }
        peer.progress.heartbeat_answered(sent, received.min(last));
        if !is_current {
            return;
        }
        match rival {
            None => peer.presence.confirm(round, sent, now),
            Some(ballot) => {
                // It confirms nothing before the next view: so there must be one.
                self.seen_round = self.seen_round.max(ballot.round);
                if let Part::Primary(leading) = &mut self.part {
                    leading.contested = true;
                }
            }
        }
        self.confirm_reads(out);
    }
}
