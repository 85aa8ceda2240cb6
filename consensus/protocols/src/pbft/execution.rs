//! Execution of decided proposals (4.2): in order, each request once.
//!
//! The executed requests, the history's digest and the table of executed requests depend on the
//! decided proposals alone. So all correct replicas agree on them, and on the positions of
//! checkpoints and snapshots.

use std::sync::Arc;

use synod_core::{Batch, Index, Output, Refusal, empty_batch};

use super::Pbft;
use super::message::{Proposal, Request};

impl Pbft {
    /// A proposal is decided; it is executed after all earlier ones.
    pub(super) fn decide(&mut self, at: Index, proposal: Arc<Proposal>) {
        debug_assert!(at > self.head.point.at, "what was executed is decided already");
        self.decided_bytes += proposal.bytes();
        let before = self.decided.insert(at, proposal);
        assert!(before.is_none(), "two proposals are decided at {at:?}: more than f replicas lie");
    }

    /// Executes decided proposals without a gap.
    pub(super) fn execute_decided(&mut self, out: &mut Output<Self>) {
        // The state machine is older than the history that this replica has: a snapshot must come
        // first.
        while self.state >= self.head.point.at {
            let at = self.head.point.at.next();
            let Some(proposal) = self.decided.get(&at).cloned() else { break };
            self.execute(at, &proposal, out);
        }
    }

    fn execute(&mut self, at: Index, proposal: &Proposal, out: &mut Output<Self>) {
        let mut fresh: Vec<&Arc<Request>> = Vec::new();
        for request in &proposal.requests {
            if self.is_due(request) {
                fresh.push(request);
            }
        }
        self.head.point = self.head.point.after(proposal.digest());
        self.snapshots.executed(proposal.bytes());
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

    /// Serves the reads behind an executed request. A primary that learned of it in another way
    /// than through its own view's commits may have been replaced, and must not keep its local
    /// state (leases).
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
        // Until the snapshot has a proof and can be sent, more is kept.
        let budget = self.options.log_bytes_max.saturating_mul(if proven { 1 } else { 4 });
        let needed = self.snapshots.retention.map(|kept| (kept.after, kept.bytes.max(budget)));
        while self.decided_bytes > budget
            && let Some(entry) = self.decided.first_entry()
            && *entry.key() <= covered.min(self.head.point.at)
            && needed
                .is_none_or(|(after, bytes)| *entry.key() <= after || self.decided_bytes > bytes)
        {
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
