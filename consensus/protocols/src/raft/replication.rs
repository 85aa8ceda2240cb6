//! Log replication and commitment (Raft 5.3, 5.4.2; thesis 10.2.1 for the leader's disk).
//!
//! Appends are pipelined: once a peer's log is known to match, they are sent without waiting for
//! replies, up to a window. Losses are detected in one of three ways: the next append does not
//! match and is rejected; the reply to a heartbeat contains the peer's position; or the peer does
//! not answer at all.
//!
//! Repair takes one round trip for each *term* in which the logs differ, not for each entry: a
//! rejection contains the last position at which the follower's log may match the leader's, and the
//! leader then finds the last position at which its own log may match that one. Between two such
//! positions both logs have terms that the other lacks.

use synod_core::quorum;
use synod_core::{Index, NodeId, Output, Time};

use super::message::{Body, Entry, Position, Term};
use super::{LeaderState, Message, Mutant, Part, Raft, Record};
use crate::flow::{
    Compacting as _, Flow, Heartbeat, InstallsSnapshots, LeaderBased as _, Requests as _, Sent,
    TransfersLeadership as _,
};

impl Raft {
    /// Appends an entry of the leader's own term.
    pub(super) fn append_own(&mut self, body: Body, out: &mut Output<Self>) -> Index {
        let changes_members = matches!(body, Body::Members(_));
        let at = self.append(Entry { term: self.term, body }, out);
        if changes_members {
            self.meet_members();
        }
        at
    }

    fn append(&mut self, entry: Entry, out: &mut Output<Self>) -> Index {
        let at = self.log.append(entry.clone());
        out.record(Record::Entry { at, entry });
        at
    }

    /// Sends every peer the entries that it lacks, within its window.
    pub(super) fn replicate(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        for (&id, peer) in &mut leading.peers {
            while peer.may_send(self.options.inflight_max) {
                if peer.next < self.log.first() {
                    let (term, base, now) = (self.term, self.log.base().index, self.now);
                    self.snapshots
                        .send((id, peer), base, now, out, |end| Raft::installing(term, end));
                    break;
                }
                let append = self.log.next_append(peer, self.options.append_bytes_max, self.now);
                let Some((previous, entries)) = append else { break };
                peer.told = self.commit;
                // Early: the leader's own disk works in parallel, and counts only when it is done
                // (thesis 10.2.1). The term has been durable since the election.
                let commit = self.commit;
                out.send_early(id, Message::Append { term: self.term, previous, entries, commit });
            }
            if peer.flow == Flow::Replicate && peer.told < self.commit {
                peer.told = self.commit;
                // A commit is a fact, and the next append repeats it: the client comes first.
                out.send_low_priority(
                    id,
                    Message::Committed { term: self.term, commit: self.commit },
                );
            }
        }
    }

    /// Advances the commit index to what a quorum has on disk, if that is of the leader's own term.
    pub(super) fn commit_what_a_quorum_holds(&mut self) {
        let Part::Leader(leading) = &self.part else { return };
        let Some(reached) = self.reached(self.own_match()) else { return };
        if reached > self.commit && self.may_commit(leading, reached) {
            assert!(reached <= self.log.last().index, "nobody holds more than the leader");
            self.commit = reached;
        }
    }

    /// The commit rule. An entry of an earlier term may be on a majority and still be overwritten
    /// (figure 8): it is committed together with one of this term (5.4.2).
    fn may_commit(&self, leading: &LeaderState, reached: Index) -> bool {
        reached >= leading.begins_at || self.has(Mutant::CommitOldTerm)
    }

    /// The index that a quorum has reached, if the leader itself has reached `own`.
    pub(super) fn reached(&self, own: Index) -> Option<Index> {
        let Part::Leader(leading) = &self.part else { return None };
        let reached = quorum::joint_reached(self.members(), |node| {
            leading.peers.get(&node).map_or(own, |peer| peer.matched)
        });
        reached.max(self.decided_alone().map(|at| own.min(at)))
    }

    /// The leader's periodic work: heartbeats and checks of its peers.
    pub(super) fn leader_timeout(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        if self.now < leading.heartbeat_due {
            return;
        }
        leading.heartbeat_due = self.now + self.options.heartbeat;
        if self.options.check_quorum && !self.has_quorum() {
            return self.step_down();
        }
        if self
            .disk
            .is_stuck(self.now, self.suspicions.disk_patience(self.options.disk_stuck_after))
        {
            self.invite_heir(out);
            return self.step_down();
        }
        self.expire_transfer();
        self.resend_snapshots();
        self.send_heartbeats(out);
    }

    pub(super) fn send_heartbeats(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        for (&id, peer) in &mut leading.peers {
            peer.told = self.commit;
            let (term, commit, round, sent) = (self.term, self.commit, leading.round, self.now);
            // Early: the voters have made the leader's term durable.
            out.send_early(id, Message::Heartbeat { term, commit, round, sent });
        }
    }

    // The follower's side.

    pub(super) fn on_append(
        &mut self,
        from: NodeId,
        term: Term,
        sent: Sent<Entry>,
        out: &mut Output<Self>,
    ) {
        let mut sent = sent;
        if !sent.could_be_of(term) {
            return;
        }
        if !self.follow(from, term, out) {
            if self.tells_old_leaders(term) {
                self.reject(from, sent.previous.index, Position::default(), out);
            }
            return;
        }
        if self.is_crowded(self.options.backlog_bytes_max) {
            // The rest is sent again when there is room. Decided entries need none, because they
            // are delivered at once. And one more entry must be accepted: otherwise entries from a
            // restart, not known to be decided, would block a new leader's first entry for ever,
            // and so their own decision.
            sent.truncate(sent.decided.max(self.log.last().index.next()));
        }
        let end = sent.end();
        let Sent { previous, entries, decided } = sent;
        // Committed entries are the same everywhere: only later ones need a check.
        let known = self.commit.0.saturating_sub(previous.index.0);
        let agrees = known > 0 || self.log.term_at(previous.index) == Some(previous.term);
        if !agrees {
            let hint = self.log.last_of_term(previous.index, previous.term);
            return self.reject(from, previous.index, hint, out);
        }
        // A leader that contradicts a committed entry is on another history, and is not followed.
        let committed = (known as usize).checked_sub(1).and_then(|place| entries.get(place));
        if committed.is_some_and(|entry| self.log.term_at(self.commit) != Some(entry.term)) {
            return self.contradictions.report(from, self.commit, out);
        }
        for (index, entry) in (previous.index.0 + 1..).zip(entries).skip(known as usize) {
            self.accept(Index(index), entry, out);
        }
        // Never decreases: an old append may arrive late.
        self.verified = self.verified.max(end).max(self.commit);
        self.owes_appended = true;
        self.commit_up_to(decided);
    }

    /// Replaces the entry at `index` by the leader's.
    fn accept(&mut self, index: Index, entry: Entry, out: &mut Output<Self>) {
        match self.log.term_at(index) {
            Some(term) if term == entry.term => return,
            Some(_) => {
                assert!(index > self.commit, "a committed entry is never replaced: {index:?}");
                self.log.truncate(index);
                self.forget_writes(index);
                self.verified = self.verified.min(index.previous());
            }
            None => {}
        }
        let at = self.append(entry, out);
        assert_eq!(at, index, "entries are appended without gaps");
    }

    fn reject(&self, to: NodeId, probe: Index, hint: Position, out: &mut Output<Self>) {
        // A missing entry promises nothing.
        out.send_early(to, Message::Rejected { term: self.term, probe, hint });
    }

    /// Acknowledges the entries of all appends since the last flush.
    pub(super) fn answer_append(&mut self, out: &mut Output<Self>) {
        if !std::mem::take(&mut self.owes_appended) {
            return;
        }
        if let Some(leader) = self.leader {
            self.acknowledge(
                leader,
                Message::Appended { term: self.term, matched: self.verified },
                out,
            );
        }
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        term: Term,
        beat: Heartbeat,
        out: &mut Output<Self>,
    ) {
        let Heartbeat { decided, round, sent } = beat;
        if !self.follow(from, term, out) {
            if self.tells_old_leaders(term) {
                self.answer_old_heartbeat(from, round, sent, out);
            }
            return;
        }
        self.commit_up_to(decided);
        if self.lacks_snapshot() {
            let message = Message::NeedSnapshot { term: self.term, from: self.log.base().index };
            // A request promises nothing.
            out.send_early(from, message);
        }
        // Durable entries of this term are confirmed again, in case the acknowledgement was lost.
        let term_is_durable = self.disk.holds(self.vote_lsn);
        let durable = if term_is_durable {
            self.verified.min(self.disk.durable_index())
        } else {
            Index::ZERO
        };
        let received = self.verified;
        // Early: it reports the state when the heartbeat arrived. An earlier vote for a later
        // leader would be on this replica's disk; later votes cannot make an earlier read stale.
        out.send_early(
            from,
            Message::HeartbeatAck { term: self.term, round, sent, received, durable },
        );
    }

    pub(super) fn on_committed(
        &mut self,
        from: NodeId,
        term: Term,
        commit: Index,
        out: &mut Output<Self>,
    ) {
        if self.follow(from, term, out) {
            self.commit_up_to(commit);
        }
    }

    /// The leader has committed up to `commit`; this replica commits as far as its log is known to
    /// match.
    pub(super) fn commit_up_to(&mut self, commit: Index) {
        debug_assert!(
            self.verified <= self.log.last().index,
            "what is not here cannot be verified"
        );
        self.commit = self.commit.max(commit.min(self.known_to_match()));
    }

    // The leader's side, again.

    pub(super) fn on_appended(
        &mut self,
        from: NodeId,
        term: Term,
        matched: Index,
        out: &mut Output<Self>,
    ) {
        self.see_term(term, out);
        let (first, last) = (self.log.first(), self.log.last().index);
        if let Some(peer) = self.heard_in(from, term)
            && matched <= last
        {
            peer.matches(matched, first);
        }
    }

    pub(super) fn on_rejected(
        &mut self,
        from: NodeId,
        term: Term,
        probe: Index,
        hint: Position,
        out: &mut Output<Self>,
    ) {
        self.see_term(term, out);
        if self.heard_in(from, term).is_none_or(|peer| peer.is_past(probe)) {
            return;
        }
        let agreed = self.log.agreement(probe, hint);
        if self.looks_back(from)
            && let Some(peer) = self.heard_in(from, term)
        {
            peer.disagrees_after(agreed);
        }
    }

    pub(super) fn on_heartbeat_ack(
        &mut self,
        from: NodeId,
        term: Term,
        round: u64,
        sent: Time,
        received: Index,
        durable: Index,
        out: &mut Output<Self>,
    ) {
        self.ignore_later_term(from, term, round, out);
        self.see_term(term, out);
        let (first, last, now) = (self.log.first(), self.log.last().index, self.now);
        let received = self.believed(from, received).min(last);
        let Some(peer) = self.heard_in(from, term) else { return };
        if durable > peer.matched && durable <= last {
            peer.matches(durable, first);
        }
        peer.presence.confirm(round, sent, now);
        peer.heartbeat_answered(sent, received);
        self.confirm_reads(out);
    }
}
