//! Execution of decided proposals (4.2): in order, each request once.
//!
//! The executed requests, the history's digest and the table of executed requests depend on the
//! decided proposals alone. So all correct replicas agree on them, and on the positions of
//! checkpoints and snapshots.

use std::sync::Arc;

use synod_core::{Batch, Index, Output, Refusal, empty_batch, mutant};

use super::message::{Proposal, Record, Request};
use super::{Mutant, Pbft};

impl Pbft {
    /// Whether this replica knows the decision at this sequence number, or has executed past it.
    pub(super) fn is_decided(&self, at: Index) -> bool {
        at <= self.head.point.at || self.decided.contains_key(&at)
    }

    /// The record of a decision. The digest is enough if the pre-prepare's record has the contents.
    pub(super) fn decision_record(&self, at: Index, proposal: &Arc<Proposal>) -> Record {
        let digest = proposal.digest();
        if self.slots.get(&at).is_some_and(|slot| slot.proposal(digest).is_some()) {
            Record::Decided { at, digest }
        } else {
            Record::Learned { at, proposal: proposal.clone() }
        }
    }

    /// Keeps a decided proposal for execution. Decisions may arrive in any order.
    pub(super) fn decide(&mut self, at: Index, proposal: Arc<Proposal>) {
        debug_assert!(at > self.head.point.at, "what was executed is decided already");
        self.decided_bytes += proposal.bytes();
        let before = self.decided.insert(at, proposal);
        assert!(before.is_none(), "two proposals are decided at {at:?}: more than f replicas lie");
    }

    /// Executes decided proposals in order, up to the first gap.
    pub(super) fn execute_decided(&mut self, out: &mut Output<Self>) {
        // After a restart from an older snapshot, the state machine may be behind `head`. Then
        // nothing can be executed until a peer's snapshot has closed the gap.
        while self.state >= self.head.point.at {
            let at = self.head.point.at.next();
            let Some(proposal) = self.decided.get(&at).cloned() else { break };
            self.execute(at, &proposal, out);
        }
    }

    /// Executes the next proposal, and takes the checkpoint and the snapshot that are due after it.
    fn execute(&mut self, at: Index, proposal: &Proposal, out: &mut Output<Self>) {
        let mut fresh: Vec<&Arc<Request>> = Vec::new();
        for request in &proposal.requests {
            // A request may be ordered twice: again after a view change, or by a faulty primary.
            let is_new = self.head.executed.execute(request.name());
            mutant!(self, ExecutesTwice => let is_new = true);
            if is_new {
                fresh.push(request);
            }
        }
        self.head.point = self.head.point.after(proposal.digest());
        self.snapshots.executed(proposal.bytes());
        // After a restart the state machine may be ahead. Then only `head` has to catch up.
        let delivers = at > self.state;
        if delivers {
            self.state = at;
            out.deliver(at, batch_of(&fresh));
        }
        for request in &proposal.requests {
            self.pool.remove(request.name());
            if request.origin == self.id {
                self.serve_reads_after(at, request.number, proposal, out);
            }
        }
        // The view makes progress: reset the timeout.
        self.patience = self.options.view_timeout;
        self.take_checkpoint(out);
        if self.snapshots.is_due(&self.options) {
            self.snapshot_point(at, delivers, out);
        }
    }

    /// Serves the reads whose barrier was this replica's request `number`, executed at `at`.
    fn serve_reads_after(
        &mut self,
        at: Index,
        number: u64,
        proposal: &Proposal,
        out: &mut Output<Self>,
    ) {
        let reads = self.own.executed(number);
        if reads.is_empty() {
            return;
        }
        // A primary's reads may rely on its local timers of leases. Only a quorum of commits in its
        // own view shows that it had not been replaced when the read began.
        let in_this_view = self.slots.get(&at).is_some_and(|slot| {
            slot.commits(self.view, proposal.digest()) >= self.quorums.strong()
        });
        for read in reads {
            if self.is_primary() && !in_this_view {
                out.refuse_read(read, Refusal::LeaderChanged);
            } else {
                out.serve(read, at);
            }
        }
    }

    /// Drops executed proposals that a snapshot covers, beyond those kept for lagging replicas.
    pub(super) fn trim_memory(&mut self) {
        let Some((covered, proven)) = self.snapshots.covered() else { return };
        // A snapshot cannot be sent until f + 1 replicas have signed it. Until then lagging
        // replicas depend on these proposals, so more are kept.
        let budget = self.options.log_bytes_max.saturating_mul(if proven { 1 } else { 4 });
        while self.decided_bytes > budget {
            let Some(entry) = self.decided.first_entry() else { break };
            let is_in_snapshot = *entry.key() <= covered.min(self.head.point.at);
            // A peer that is receiving a snapshot needs the decisions after it next.
            let is_retained = self.snapshots.retention.is_some_and(|retention| {
                *entry.key() > retention.after && self.decided_bytes <= retention.bytes
            });
            if !is_in_snapshot || is_retained {
                break;
            }
            let (at, proposal) = entry.remove_entry();
            self.decided_bytes -= proposal.bytes();
            self.catch_up.keep_digest(at, proposal.digest());
        }
    }
}

/// The commands of these requests, in order.
fn batch_of(requests: &[&Arc<Request>]) -> Batch {
    match requests {
        [] => empty_batch(),
        [one] => one.batch.clone(),
        many => many.iter().flat_map(|request| request.batch.iter()).cloned().collect(),
    }
}
