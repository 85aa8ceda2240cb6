//! The backup: it appends the primary's entries, acknowledges what is durable, and repairs its log
//! to match the primary's.
//!
//! Repair (PacificA's "reconciliation") goes back to the last position where both logs have an
//! entry of the same view, and replaces what follows. Under synchronous replication decided writes
//! are never replaced, because every primary has them. After a takeover that lost decided writes
//! they may be: a backup that has applied them cannot undo them one by one, and installs the
//! primary's snapshot instead.

use std::sync::Arc;

use synod_core::{Index, NodeId, Output, mutant};

use super::message::{Ballot, Entry, Message, NUMBER_MAX, Position, Record, View, ViewNumber};
use super::{Mutant, PrimaryBackup};
use crate::flow::{Compacting as _, Heartbeat, Sent};
use crate::opening::Installed;

/// The number of undecided entries that a backup still takes from a message when its memory is
/// full. A new view decides nothing until its backups have caught up, and taking single entries
/// would cost a round trip for each.
const CROWDED_ENTRIES: u64 = 16;

impl PrimaryBackup {
    /// Returns whether the sender is the primary of the current view. If so, also notes that it is
    /// alive, which postpones the next election.
    fn follow(&mut self, from: NodeId, view: ViewNumber, out: &mut Output<Self>) -> bool {
        if !self.check_view(from, view, out) || self.view.primary != Some(from) {
            return false;
        }
        self.leader = Some(from);
        self.heard = Some(self.now);
        self.suspicions.follow(from, view.0);
        self.reset_election_timer();
        true
    }

    /// Appends the primary's entries, if this log matches the primary's at the position before
    /// them.
    pub(super) fn on_replicate(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        mut sent: Sent<Entry>,
        out: &mut Output<Self>,
    ) {
        if !sent.could_be_of(view) {
            return;
        }
        // This fences a synchronous primary that was replaced: it can decide nothing without the
        // acknowledgements of all its backups.
        if !self.follow(from, view, out) {
            mutant!(self, AcksOldViews => self.ack_old_view(from, view, sent.end(), out));
            return;
        }
        if self.is_crowded(self.options.backlog_bytes_max) {
            // The rest is sent again when there is room. A few more entries must be accepted, or
            // nothing would ever be decided.
            let room = CROWDED_ENTRIES;
            mutant!(self, FullBackupTakesOne => let room = 1);
            let end = Index(self.log.last().index.0 + room);
            sent.truncate(sent.decided.max(end));
        }
        let end = sent.end();
        let base = self.log.base();
        let Sent { mut previous, mut entries, decided } = sent;

        // Entries up to the base have been compacted here, so compare the logs at the base instead.
        if previous.index < base.index {
            let skipped = usize::try_from(base.index.0 - previous.index.0).unwrap_or(usize::MAX);
            let Some(entry_at_base) = entries.get(skipped - 1) else {
                // The message ends before the base. Either it is a late duplicate, or the primary
                // must try again from the base.
                if end <= self.verified {
                    self.owes_replicated = true;
                    self.decide_up_to(decided);
                } else {
                    self.reject(from, previous.index, base, out);
                }
                return;
            };
            if entry_at_base.view != base.view {
                self.report_divergence(from, base.index, out);
                return;
            }
            entries.drain(..skipped);
            previous = base;
        }

        // Two logs that share an entry are equal up to it, so this one comparison checks the whole
        // prefix.
        if self.log.term_at(previous.index) != Some(previous.view) {
            let hint = self.log.last_of_term(previous.index, previous.view);
            self.reject(from, previous.index, hint, out);
            return;
        }

        for (index, entry) in (previous.index.0 + 1..).map(Index).zip(entries) {
            let is_applied = index <= self.delivered;
            mutant!(self, KeepsLostWrites => let is_applied = false);
            match self.log.term_at(index) {
                // A duplicate must not truncate the log: later entries may be acknowledged already.
                Some(view) if view == entry.view => continue,
                // The state machine cannot undo a single entry.
                Some(_) if is_applied => {
                    self.report_divergence(from, index, out);
                    return;
                }
                // An earlier primary left this entry, and the current primary's log overrides it.
                Some(_) => self.truncate_log(index),
                None => {}
            }
            let at = self.append(entry, out);
            assert_eq!(at, index, "entries are appended without gaps");
        }
        // Never decreases: an old message may arrive late.
        self.verified = self.verified.max(end);
        self.owes_replicated = true;
        self.decide_up_to(decided);
    }

    /// Truncates entries that differ from the primary's.
    fn truncate_log(&mut self, from: Index) {
        self.log.truncate(from);
        self.disk.truncated(from);
        self.verified = self.verified.min(from.previous());
    }

    /// Reports that the logs cannot be matched at `probe`, and that the primary should try `hint`.
    fn reject(&self, to: NodeId, probe: Index, hint: Position, out: &mut Output<Self>) {
        // A rejection promises nothing, so it need not wait for the disk.
        out.send_early(
            to,
            Message::Rejected { view: self.view.number, probe, hint, delivered: self.delivered },
        );
    }

    /// Reports that this replica has applied another entry at `index` than the primary has there.
    /// After a loss that is expected, and a snapshot repairs it. Otherwise an invariant is broken.
    fn report_divergence(&mut self, primary: NodeId, index: Index, out: &mut Output<Self>) {
        if self.may_diverge() {
            self.diverged_at = Some(self.diverged_at.map_or(index, |known| known.min(index)));
            self.ask_for_later_state(primary, out);
        } else {
            self.contradictions.report(primary, index, out);
        }
    }

    /// Asks for a snapshot beyond what this replica has applied.
    fn ask_for_later_state(&self, primary: NodeId, out: &mut Output<Self>) {
        // A request promises nothing.
        out.send_early(
            primary,
            Message::Diverged { view: self.view.number, delivered: self.delivered },
        );
    }

    /// Acknowledges the entries of all messages since the last flush.
    pub(super) fn answer_replicate(&mut self, out: &mut Output<Self>) {
        if !self.owes_replicated {
            return;
        }
        self.owes_replicated = false;
        if let Some(primary) = self.view.primary
            && primary != self.id
        {
            let replicated = Message::Replicated { view: self.view.number, matched: self.verified };
            // The primary counts this as a copy that survives a crash, so it waits for the disk.
            mutant!(self, AckBeforeDisk => return out.send_early(primary, replicated));
            out.send(primary, replicated);
        }
    }

    /// Answers a heartbeat with this replica's progress. The answer renews the primary's lease.
    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        view: Arc<View>,
        Heartbeat { decided, round, sent }: Heartbeat,
        out: &mut Output<Self>,
    ) {
        let number = view.number;
        // The NewView may have been lost.
        if view.primary == Some(from) {
            self.learn(view, out);
        }
        if !self.follow(from, number, out) {
            return;
        }
        self.decide_up_to(decided);
        if self.lacks_snapshot() {
            let reach = Message::NeedSnapshot { view: number, from: self.log.base().index };
            // A request promises nothing.
            out.send_early(from, reach);
        }
        // Acknowledge the durable entries again, in case a Replicated was lost. The view must be
        // durable too, or after a crash an earlier view's primary could overwrite them.
        let durable = if self.disk.holds(self.view_lsn) {
            self.verified.min(self.disk.durable_index())
        } else {
            Index::ZERO
        };
        let received = self.verified;
        let rival = self.rival_of(from);
        // The reply need not wait for the disk. It commits this replica to support no other
        // proposer during the lease, but that needs no record: a restarted replica waits for an
        // election timeout first.
        out.send_early(
            from,
            Message::HeartbeatAck { view: number, round, sent, rival, received, durable },
        );
    }

    /// The promised ballot, if this replica may have helped to replace `primary`. It must not
    /// confirm that primary then, which could serve stale reads while its successor decides writes.
    fn rival_of(&self, primary: NodeId) -> Option<Ballot> {
        let ballot = self.register.rival_of(primary)?;
        mutant!(self, ConfirmsReplacedPrimary => if ballot.node == primary { return None });
        Some(ballot)
    }

    pub(super) fn on_decided(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        decided: Index,
        out: &mut Output<Self>,
    ) {
        if self.follow(from, view, out) {
            self.decide_up_to(decided);
        }
    }

    /// Adopts the primary's decided position, as far as the logs are known to match. Beyond that,
    /// this log may still hold other entries, from an earlier primary.
    fn decide_up_to(&mut self, decided: Index) {
        debug_assert!(
            self.verified <= self.log.last().index,
            "what is not here cannot be verified"
        );
        self.decided = self.decided.max(decided.min(self.verified));
    }

    /// Installs a complete snapshot from the primary, if this replica needs it.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        let Message::InstallSnapshot { view, last } = message else { return };
        let sound = snapshot.at == last.index && last.view <= view && last.index.0 <= NUMBER_MAX;
        if !sound || !self.follow(from, view, out) {
            return;
        }
        self.owes_replicated = true;
        let agrees = self.log.term_at(last.index) == Some(last.view);
        // After a loss, applied entries that were not compared with the primary's may be lost ones.
        // Then the snapshot replaces this replica's history, instead of continuing it.
        let replaces_history = self.may_diverge() && self.verified < self.delivered;
        if replaces_history && last.index <= self.delivered {
            // The applied position must never decrease, so this snapshot is too old. Without an
            // answer the primary would send the same one for ever.
            mutant!(self, IgnoresOlderSnapshot => return);
            if agrees {
                self.verified = self.verified.max(last.index);
            } else {
                self.ask_for_later_state(from, out);
            }
            return;
        }
        if !replaces_history {
            // A replica that lost its state needs a snapshot that connects to its log. Any other
            // replica gains only from a snapshot beyond its decided position.
            let needed =
                if self.lacks_snapshot() { self.log.base().index } else { self.decided.next() };
            let conflicts_with_decided = last.index <= self.decided && !agrees;
            if last.index < needed || conflicts_with_decided {
                return;
            }
        }

        // A log that does not hold the snapshot's last entry is discarded as a whole.
        if !agrees {
            self.disk.reset_to(Index::ZERO);
        }
        self.log.rebase(last);
        out.record(Record::Base(last));
        if replaces_history {
            self.report_lost_entries(view, out);
            self.decided = last.index;
            self.verified = last.index;
        } else {
            self.decided = self.decided.max(last.index);
            self.verified = self.verified.min(self.log.last().index).max(self.decided);
        }
        // After a restart the state may be ahead of the log: then only the log needed the snapshot.
        if last.index > self.delivered {
            self.delivered = last.index;
            self.clients.proposals.covered(last.view, out);
            self.snapshot_installed(last);
            if replaces_history { out.replace(snapshot) } else { out.restore(snapshot) }
        }
    }

    /// Logs how many applied entries the snapshot from the primary of `view` undoes.
    fn report_lost_entries(&mut self, view: ViewNumber, out: &mut Output<Self>) {
        let common = self.diverged_at.take().map_or(self.delivered, Index::previous);
        let lost = self.delivered.0.saturating_sub(common.0);
        if lost > 0 {
            self.lost += lost;
            out.note(format!(
                "a failover lost {lost} decided entries that were applied here; entries up to \
                 {common:?} remain, and the state is replaced by that of the primary of {view:?}"
            ));
        }
    }
}
