//! Log replication and commitment (Raft 5.3, 5.4.2; thesis 10.2.1 for the leader's disk).
//!
//! The file follows an entry: the leader appends and sends it, a follower checks, stores and
//! acknowledges it, and the leader counts the replies and commits it.
//!
//! Appends are pipelined: once a peer's log is known to match, they are sent without waiting for
//! replies, up to a window. Losses are detected in one of three ways: the next append does not
//! match and is rejected; the reply to a heartbeat contains the peer's position; or the peer does
//! not answer at all.
//!
//! Finding the position where two logs match takes one round trip for each *term* in which the logs
//! differ, not for each entry: a rejection contains the last position at which the follower's log
//! may match the leader's, and the leader then finds the last position at which its own log may
//! match that one. Between two such positions both logs have terms that the other lacks.

use synod_core::quorum;
use synod_core::{Index, NodeId, Output, Time, mutant};

use super::message::{Body, Entry, Position, Term};
use super::{LeaderState, Message, Mutant, Part, Raft, Record};
use crate::flow::{
    Compacting as _, Flow, Heartbeat, InstallsSnapshots, LeaderBased as _, Recipients,
    Requests as _, Sent, TransfersLeadership as _, send_entries,
};

/// The leader sends entries and heartbeats.
impl Raft {
    /// Appends an entry of the leader's own term, and returns its index. The next flush sends it.
    pub(super) fn append_own(&mut self, body: Body, out: &mut Output<Self>) -> Index {
        let changes_members = matches!(body, Body::Members(_));
        let at = self.append(Entry { term: self.term, body }, out);
        // A configuration is in force once it is appended, so new members get entries at once.
        if changes_members {
            self.update_peers();
        }
        at
    }

    /// Appends an entry in memory, and writes it to the disk.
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
                // The peer needs entries that were dropped from memory (section 7).
                if peer.next < self.log.first() {
                    let base = self.log.base().index;
                    let install = |end: &_| Raft::installing(self.term, end);
                    self.snapshots.send((id, peer), base, self.now, out, install);
                    break;
                }
                let append = self.log.next_append(peer, self.options.append_bytes_max, self.now);
                let Some((previous, entries)) = append else { break };
                peer.told = self.commit;
                // Early: the leader's own disk works in parallel, and counts only when it is done
                // (thesis 10.2.1). The term has been durable since the election.
                let commit = self.commit;
                let append = Message::Append { term: self.term, previous, entries, commit };
                send_entries(id, append, self.log.members(), out);
            }
            // No append carried the new commit index. Without this message, the follower's clients
            // would wait for the next heartbeat.
            if peer.flow == Flow::Replicate && peer.told < self.commit {
                peer.told = self.commit;
                // A commit is a fact, and the next append repeats it, so other messages go first.
                out.send_low_priority(
                    id,
                    Message::Committed { term: self.term, commit: self.commit },
                );
            }
        }
    }

    /// Does the leader's periodic work: checks that it can still lead, and sends heartbeats.
    pub(super) fn leader_timeout(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        if self.now < leading.heartbeat_due {
            return;
        }
        leading.heartbeat_due = self.now + self.options.heartbeat;
        // A leader without a quorum commits nothing, and its heartbeats keep the followers that it
        // still reaches from electing another (thesis 6.2).
        if self.options.check_quorum && !self.has_quorum() {
            self.step_down();
            return;
        }
        // Heartbeats do not wait for the disk, so the followers would never notice this failure.
        if self.is_disk_stuck() {
            self.invite_heir(out);
            self.step_down();
            return;
        }
        self.expire_transfer();
        self.resend_snapshots();
        self.send_heartbeats(Recipients::All, out);
    }

    /// Sends a heartbeat with the latest round of reads.
    pub(super) fn send_heartbeats(&mut self, recipients: Recipients, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        for (&id, peer) in &mut leading.peers {
            if !recipients.include(id, self.log.members()) {
                continue;
            }
            peer.told = self.commit;
            let heartbeat = Message::Heartbeat {
                term: self.term,
                commit: self.commit,
                round: leading.round,
                sent: self.now,
            };
            // This need not wait for the disk: the term has been durable since the election.
            out.send_early(id, heartbeat);
        }
    }
}

/// The follower makes its log match the leader's.
impl Raft {
    /// Stores the leader's entries, if the two logs match just before them.
    pub(super) fn on_append(
        &mut self,
        from: NodeId,
        term: Term,
        mut sent: Sent<Entry>,
        out: &mut Output<Self>,
    ) {
        // A malformed message would break the invariants of the log.
        if !sent.could_be_of(term) {
            return;
        }
        let is_from_leader = self.follow(from, term, out);
        if !is_from_leader {
            mutant!(self, SilentToOldTerms => return);
            // The term in the reply makes an outdated leader step down. Its followers ignore this
            // replica's requests for votes, so nothing else would bring the two together.
            if term < self.term {
                self.reject(from, sent.previous.index, Position::default(), out);
            }
            return;
        }
        if self.is_crowded(self.options.backlog_bytes_max) {
            // Memory is full, so take only a part; the leader sends the rest again. Committed
            // entries need no room, because they are delivered at once. And always take one new
            // entry: the entries that fill the memory may be of earlier terms, and then only the
            // new leader's first entry can commit them.
            sent.truncate(sent.decided.max(self.log.last().index.next()));
        }
        let end = sent.end();
        let Sent { previous, entries, decided } = sent;

        // The consistency check (5.3): if both logs have the same term at `previous`, they are
        // equal up to there. A position below the commit index needs no check, because every leader
        // has the committed entries; it may not even be in memory any more.
        let logs_match =
            previous.index < self.commit || self.log.term_at(previous.index) == Some(previous.term);
        if !logs_match {
            // Up to `previous` the leader has no later term, so no entry of a later term can match.
            let hint = self.log.last_of_term(previous.index, previous.term);
            self.reject(from, previous.index, hint, out);
            return;
        }

        // The message may begin with entries that are committed here already. Raft guarantees that
        // they are the same. If the last of them differs, the leader is on another history, and
        // appending its entries would mix the two.
        let committed_count = self.commit.0.saturating_sub(previous.index.0) as usize;
        if committed_count > 0
            && let Some(entry) = entries.get(committed_count - 1)
            && self.log.term_at(self.commit) != Some(entry.term)
        {
            self.contradictions.report(from, self.commit, out);
            return;
        }

        for (index, entry) in (previous.index.0 + 1..).zip(entries).skip(committed_count) {
            self.accept(Index(index), entry, out);
        }
        // A delayed append ends earlier, but does not undo what later appends have verified.
        self.verified = self.verified.max(end).max(self.commit);
        self.owes_appended = true;
        self.commit_up_to(decided);
    }

    /// Makes the leader's entry the one at `index`. The logs must match before `index`.
    fn accept(&mut self, index: Index, entry: Entry, out: &mut Output<Self>) {
        match self.log.term_at(index) {
            // The entry is here already. Do not truncate: this append may be a delayed duplicate,
            // and the entries after it may have been acknowledged.
            Some(term) if term == entry.term => return,
            // The leader lacks the entry that is here, so neither that entry nor any after it was
            // committed (5.3, 5.4).
            Some(_) => self.truncate(index),
            None => {}
        }
        let at = self.append(entry, out);
        assert_eq!(at, index, "entries are appended without gaps");
    }

    /// Removes the entry at `index` and all later ones. That needs no record of its own: the next
    /// entry's record replaces them on the disk.
    fn truncate(&mut self, index: Index) {
        assert!(index > self.commit, "a committed entry is never replaced: {index:?}");
        self.log.truncate(index);
        self.verified = self.verified.min(index.previous());
        mutant!(self, CountsOldWrites => return);
        // A sync of the removed entries must not count for the new entries at the same indices.
        self.disk.truncated(index);
    }

    /// Replies that the logs differ at `probe`, and can match at most up to `hint`.
    fn reject(&self, to: NodeId, probe: Index, hint: Position, out: &mut Output<Self>) {
        // A rejection promises nothing.
        out.send_early(to, Message::Rejected { term: self.term, probe, hint });
    }

    /// Acknowledges the entries of all appends since the last flush.
    pub(super) fn answer_append(&mut self, out: &mut Output<Self>) {
        if !self.owes_appended {
            return;
        }
        self.owes_appended = false;
        let Some(leader) = self.leader else { return };
        let appended = Message::Appended { term: self.term, matched: self.verified };
        mutant!(self, AckBeforeDisk => return out.send_early(leader, appended));
        // Wait for the disk: the leader counts this copy when it commits, so a crash must not lose
        // the copy.
        out.send(leader, appended);
    }

    /// Confirms that the sender is still this replica's leader, and reports how far the log is.
    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        term: Term,
        beat: Heartbeat,
        out: &mut Output<Self>,
    ) {
        let Heartbeat { decided, round, sent } = beat;
        let is_from_leader = self.follow(from, term, out);
        if !is_from_leader {
            mutant!(self, SilentToOldTerms => return);
            if term < self.term {
                // Report the later term, as in `on_append`, but do not repeat `round` and `sent`.
                // The sender may be the leader of that term by now, and would take them as a
                // confirmation of its new reads or its lease.
                let reply = Message::Appended { term: self.term, matched: Index::ZERO };
                mutant!(self, ReadAcrossTerms => let reply = self.ack_old_round(round, sent));
                // The reply acknowledges no entry, so it promises nothing.
                out.send_early(from, reply);
            }
            return;
        }
        self.commit_up_to(decided);
        // The leader tracks only this replica's log, so it cannot see that the state is missing.
        if self.lacks_snapshot() {
            let message = Message::NeedSnapshot { term: self.term, from: self.log.base().index };
            // A request promises nothing.
            out.send_early(from, message);
        }
        // Acknowledge the durable entries again, in case an Appended was lost. The term must be
        // durable too, or after a crash an earlier term's leader could overwrite them.
        let term_is_durable = self.disk.holds(self.vote_lsn);
        let durable = if term_is_durable {
            self.verified.min(self.disk.durable_index())
        } else {
            Index::ZERO
        };
        let received = self.verified;
        // The reply need not wait for the disk. It confirms that this replica had not voted in a
        // later term when the heartbeat arrived, and a crash cannot make that false. A later vote
        // cannot make an earlier read stale.
        out.send_early(
            from,
            Message::HeartbeatAck { term: self.term, round, sent, received, durable },
        );
    }

    /// Adopts the leader's commit index.
    pub(super) fn on_committed(
        &mut self,
        from: NodeId,
        term: Term,
        commit: Index,
        out: &mut Output<Self>,
    ) {
        let is_from_leader = self.follow(from, term, out);
        if is_from_leader {
            self.commit_up_to(commit);
        }
    }

    /// Advances the follower's commit index towards the leader's, which is `commit`.
    pub(super) fn commit_up_to(&mut self, commit: Index) {
        debug_assert!(
            self.verified <= self.log.last().index,
            "what is not here cannot be verified"
        );
        // Beyond `verified`, this log may hold an earlier leader's entries at indices where the
        // current leader has committed different ones.
        let matching = self.verified;
        mutant!(self, CommitUnverified => let matching = self.log.last().index);
        self.commit = self.commit.max(commit.min(matching));
    }
}

/// The leader counts replies and commits.
impl Raft {
    /// Notes that a peer's durable log matches up to `matched`. The next flush commits.
    pub(super) fn on_appended(
        &mut self,
        from: NodeId,
        term: Term,
        matched: Index,
        out: &mut Output<Self>,
    ) {
        self.see_term(term, out);
        let first = self.log.first();
        let last = self.log.last().index;
        // A reply of an earlier term is about another log, and does not count.
        let Some(peer) = self.heard_in(from, term) else { return };
        // No correct peer acknowledges more than the leader has.
        if matched <= last {
            peer.matches(matched, first);
        }
    }

    /// Moves back to the last position at which the peer's log may still match (5.3).
    pub(super) fn on_rejected(
        &mut self,
        from: NodeId,
        term: Term,
        probe: Index,
        hint: Position,
        out: &mut Output<Self>,
    ) {
        self.see_term(term, out);
        let Some(peer) = self.heard_in(from, term) else { return };
        // After one lost append, the peer rejects each later append in flight. Only the first
        // rejection should start a search.
        let is_stale = peer.is_past(probe);
        mutant!(self, NeverLooksBack => let is_stale = is_stale || self.sent_to(from).is_some());
        if is_stale {
            return;
        }
        let agreed = self.log.agreement(probe, hint);
        if let Some(peer) = self.heard_in(from, term) {
            peer.disagrees_after(agreed);
        }
    }

    /// Uses the reply to a heartbeat to confirm reads, and to make up for lost messages. The
    /// arguments are the fields of `Message::HeartbeatAck`.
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
        mutant!(self, ReadAcrossTerms => self.confirm_across_terms(from, term, round, out));
        // Check the term first: a peer in a later term confirms nothing for this leader.
        self.see_term(term, out);
        let first = self.log.first();
        let last = self.log.last().index;
        let now = self.now;
        mutant!(self, NeverLooksBack => let received = self.sent_to(from).unwrap_or(received));
        let Some(peer) = self.heard_in(from, term) else { return };
        // The Appended for these entries was lost, or is still in flight.
        if durable > peer.matched && durable <= last {
            peer.matches(durable, first);
        }
        peer.presence.confirm(round, sent, now);
        // If the last append was lost, no rejection follows. Only this reply shows the loss.
        peer.heartbeat_answered(sent, received.min(last));
        self.confirm_reads(out);
    }

    /// Advances the commit index to the last entry that a quorum has on disk, if that entry is of
    /// the leader's own term.
    pub(super) fn advance_commit(&mut self) {
        let Part::Leader(leading) = &self.part else { return };
        // The leader's copy counts like any other: once it would survive a crash (thesis 10.2.1).
        let own = self.disk.durable_index();
        mutant!(self, CountsItselfEarly => let own = self.log.last().index);
        let Some(reached) = self.quorum_index(own) else { return };

        // The commit rule (5.4.2, figure 8). An entry of an earlier term is not safe even on a
        // quorum. Say it is of term 2, and this is term 4: a replica whose log ends in term 3 can
        // still win that quorum's votes, and overwrite the entry. Once the quorum also has an entry
        // of term 4, it refuses that candidate.
        let is_of_own_term = reached >= leading.begins_at;
        mutant!(self, CommitOldTerm => let is_of_own_term = true);
        if reached > self.commit && is_of_own_term {
            assert!(reached <= self.log.last().index, "nobody holds more than the leader");
            self.commit = reached;
        }
    }

    /// Makes the mistake of figure 8 once: commits whatever a quorum has on disk, even an entry of
    /// an earlier term. Returns whether the commit index has advanced.
    ///
    /// Only the simulator's script command `count-copies` calls this, so that the course can show
    /// the harm. No option, message or other input leads here.
    #[doc(hidden)]
    pub fn commit_by_counting_copies(&mut self) -> bool {
        let reached = self.quorum_index(self.disk.durable_index());
        let Some(reached) = reached.filter(|reached| *reached > self.commit) else { return false };
        self.commit = reached;
        true
    }

    /// The last index that a quorum has on disk, if the leader's own disk has reached `own`.
    fn quorum_index(&self, own: Index) -> Option<Index> {
        let Part::Leader(leading) = &self.part else { return None };
        // The leader is the one member that is not among its peers.
        let matched = |node| leading.peers.get(&node).map_or(own, |peer| peer.matched);
        let by_quorum = quorum::joint_reached(self.members(), matched);
        // A single voter needs no quorum for the entry that adds a second: see `membership`.
        let alone = self.decided_alone().map(|at| own.min(at));
        by_quorum.max(alone)
    }

    /// Whether the leader must be notified at once when its own sync completes.
    pub(super) fn leader_awaits_disk(&self, leading: &LeaderState) -> bool {
        mutant!(self, ForgetsItsDisk => return false);
        // A transfer's TimeoutNow has no timer of its own. It is repeated in a flush, and this
        // notification causes one.
        if leading.transfer.is_some() {
            return true;
        }
        // If the leader's copy completes a quorum, the commit waits for nothing else.
        self.quorum_index(self.log.last().index).is_some_and(|reached| reached > self.commit)
    }
}
