//! The backup: it appends the primary's entries, acknowledges what is durable, and repairs its log
//! to match the primary's.
//!
//! Repair (PacificA 2.2.2, "reconciliation") goes back to the last position where both logs have an
//! entry of the same view, and replaces what follows. Under synchronous replication decided writes
//! are never replaced, because every primary has them. After a takeover that lost decided writes
//! they may be: a backup that has applied them cannot undo them one by one, and installs the
//! primary's snapshot instead.

use std::sync::Arc;

use synod_core::{Index, NodeId, Output};

use super::PrimaryBackup;
use super::message::{Entry, Message, NUMBER_MAX, Position, Record, View, ViewNumber};
use crate::flow::{Compacting as _, Heartbeat, Sent};
use crate::opening::Installed;

/// The number of entries accepted from a message when memory is full: a new view decides nothing
/// before its members have all of them, and one at a time would take as many rounds.
const CROWDED_ENTRIES: u64 = 16;

impl PrimaryBackup {
    /// Whether the sender is the primary of the present view; if so, it is alive.
    fn follow(&mut self, from: NodeId, view: ViewNumber, out: &mut Output<Self>) -> bool {
        if !self.is_of_this_view(from, view, out) || self.view.primary != Some(from) {
            return false;
        }
        self.leader = Some(from);
        self.heard = Some(self.now);
        self.suspicions.follow(from, view.0);
        self.wait_for_primary();
        true
    }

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
        if !self.follow(from, view, out) {
            return self.ignore_old_primary(from, view, sent.end(), out);
        }
        if self.is_crowded(self.options.backlog_bytes_max) {
            // The rest is sent again when there is room. A few more entries must be accepted, or
            // nothing would ever be decided.
            let end = Index(self.log.last().index.0 + self.entries_when_full(CROWDED_ENTRIES));
            sent.truncate(sent.decided.max(end));
        }
        let (end, base) = (sent.end(), self.log.base());
        let Sent { mut previous, mut entries, decided } = sent;
        if previous.index < base.index {
            let skipped = usize::try_from(base.index.0 - previous.index.0).unwrap_or(usize::MAX);
            match entries.get(skipped - 1) {
                Some(entry) if entry.view == base.view => {
                    entries.drain(..skipped);
                    previous = base;
                }
                Some(_) => return self.stray(from, base.index, out),
                None if end <= self.verified => {
                    self.owes_replicated = true;
                    return self.decide_up_to(decided);
                }
                None => return self.reject(from, previous.index, base, out),
            }
        }
        if self.log.term_at(previous.index) != Some(previous.view) {
            let hint = self.log.last_of_term(previous.index, previous.view);
            return self.reject(from, previous.index, hint, out);
        }
        for (index, entry) in (previous.index.0 + 1..).map(Index).zip(entries) {
            match self.log.term_at(index) {
                Some(view) if view == entry.view => continue,
                Some(_) if self.is_final(index) => {
                    return self.stray(from, index, out);
                }
                Some(_) => self.cut(index),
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
    fn cut(&mut self, from: Index) {
        self.log.truncate(from);
        self.disk.truncated(from);
        self.verified = self.verified.min(from.previous());
    }

    fn reject(&self, to: NodeId, probe: Index, hint: Position, out: &mut Output<Self>) {
        // A missing entry promises nothing.
        out.send_early(
            to,
            Message::Rejected { view: self.view.number, probe, hint, delivered: self.delivered },
        );
    }

    /// This replica has applied another entry at `index` than the primary has there.
    fn stray(&mut self, primary: NodeId, index: Index, out: &mut Output<Self>) {
        if self.may_stray() {
            self.strays_at = Some(self.strays_at.map_or(index, |known| known.min(index)));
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
        if !std::mem::take(&mut self.owes_replicated) {
            return;
        }
        if let Some(primary) = self.view.primary.filter(|primary| *primary != self.id) {
            let replicated = Message::Replicated { view: self.view.number, matched: self.verified };
            self.acknowledge(primary, replicated, out);
        }
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        view: Arc<View>,
        Heartbeat { decided, round, sent }: Heartbeat,
        out: &mut Output<Self>,
    ) {
        let number = view.number;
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
        // Durable entries of this view are confirmed again, in case the acknowledgement was lost.
        let durable = match self.disk.holds(self.view_lsn) {
            true => self.verified.min(self.disk.durable_index()),
            false => Index::ZERO,
        };
        let (received, rival) = (self.verified, self.rival_of(from));
        // Early: it reports the state when the heartbeat arrived. This replica makes no conflicting
        // promise within its lease, which it keeps across a crash by waiting.
        out.send_early(
            from,
            Message::HeartbeatAck { view: number, round, sent, rival, received, durable },
        );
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

    /// The primary has decided everything up to `decided`, which this replica has if its log is
    /// known to match.
    fn decide_up_to(&mut self, decided: Index) {
        debug_assert!(
            self.verified <= self.log.last().index,
            "what is not here cannot be verified"
        );
        self.decided = self.decided.max(decided.min(self.verified));
    }

    /// The primary's snapshot is here, complete and verified.
    pub(super) fn on_installed(&mut self, installed: Installed<Message>, out: &mut Output<Self>) {
        let Installed { from, message, snapshot } = installed;
        let Message::InstallSnapshot { view, last } = message else { return };
        let sound = snapshot.at == last.index && last.view <= view && last.index.0 <= NUMBER_MAX;
        if !sound || !self.follow(from, view, out) {
            return;
        }
        self.owes_replicated = true;
        let agrees = self.log.term_at(last.index) == Some(last.view);
        // Its history may differ from the primary's, so it must accept the primary's snapshot even
        // if that goes back.
        let strays = self.may_stray() && self.verified < self.delivered;
        if strays {
            if last.index <= self.delivered {
                // Positions never go back. Without a word the primary would send the same snapshot
                // for ever.
                match agrees {
                    _ if !self.replaces_older_snapshot() => {}
                    true => self.verified = self.verified.max(last.index),
                    false => self.ask_for_later_state(from, out),
                }
                return;
            }
        } else {
            let needed =
                if self.lacks_snapshot() { self.log.base().index } else { self.decided.next() };
            if last.index < needed || last.index <= self.decided && !agrees {
                return; // The log has all of it, or more.
            }
        }
        if !agrees {
            self.disk.reset_to(Index::ZERO);
        }
        self.log.rebase(last);
        out.record(Record::Base(last));
        if strays {
            let common = self.strays_at.take().map_or(self.delivered, Index::previous);
            let lost = self.delivered.0.saturating_sub(common.0);
            if lost > 0 {
                self.lost += lost;
                out.note(format!(
                    "a failover lost {lost} decided entries that were applied here; entries up to \
                     {common:?} remain, and the state is replaced by that of the primary of {view:?}"
                ));
            }
            (self.decided, self.verified) = (last.index, last.index);
        } else {
            self.decided = self.decided.max(last.index);
            self.verified = self.verified.min(self.log.last().index).max(self.decided);
        }
        // After a restart the state may be ahead of the log: then only the log needed the snapshot.
        if last.index > self.delivered {
            self.delivered = last.index;
            self.clients.proposals.covered(last.view, out);
            self.snapshot_installed(last);
            if strays { out.replace(snapshot) } else { out.restore(snapshot) }
        }
    }
}
