//! Linearizable reads after a loss.
//!
//! Once a takeover may have lost decided writes, a client may have seen a lost write: reads are
//! refused then, until the operator sets `after_loss`.

use synod_core::{Index, NodeId, Output, ReadId, Refusal};

use super::PrimaryBackup;
use super::message::ViewNumber;
use super::options::AfterLoss;
use crate::flow::{LeaderBased as _, Requests};

/// The error for linearizable reads when a failover may have lost writes that the client has seen.
pub(super) const LOSS: &str = "asynchronous primary-backup: a failover may have lost acknowledged writes, so linearizable reads are \
 refused; read with serializable consistency (--consistency=s), or restart the members with --after-loss serve to accept \
 the loss";

impl PrimaryBackup {
    /// Starts a read of this replica's client; refused if the client may have seen a lost write.
    pub(super) fn read(&mut self, read: ReadId, out: &mut Output<Self>) {
        // With a full queue, the shared code below refuses the read as busy.
        if self.refuses_reads() && !self.clients.reads.is_full() {
            out.refuse_read(read, Refusal::Unsupported(LOSS));
            return;
        }
        Requests::read(self, read, out);
    }

    /// Whether writes that clients saw may be lost, and the options do not acknowledge it.
    fn refuses_reads(&self) -> bool {
        self.may_diverge() && self.options.after_loss == AfterLoss::Refuse
    }

    /// Handles a backup's request for a read index, unless reads are refused.
    pub(super) fn on_request_in_view(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        life: u64,
        number: u64,
    ) {
        if view == self.view.number && !self.refuses_reads() {
            self.on_request_index(from, life, number);
        }
    }

    /// Refuses waiting reads if a failover may have lost writes; otherwise the primary starts a
    /// round for them, and a backup requests an index.
    pub(super) fn serve_reads(&mut self, out: &mut Output<Self>) {
        if self.refuses_reads() && self.leader.is_some() {
            for read in self.clients.reads.take_own() {
                out.refuse_read(read, Refusal::Unsupported(LOSS));
            }
        } else if self.leads() {
            self.request_read_barrier(out);
        } else {
            self.forward_reads(out);
        }
    }

    /// Handles a read index, which counts only from the primary of the current view.
    pub(super) fn on_index_in_view(
        &mut self,
        from: NodeId,
        view: ViewNumber,
        life: u64,
        number: u64,
        index: Index,
        out: &mut Output<Self>,
    ) {
        if view == self.view.number && self.view.primary == Some(from) {
            self.on_read_index(life, number, index, out);
        }
    }
}
