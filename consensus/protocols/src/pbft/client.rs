//! The client's role (4.1), which each replica takes for its own clients.
//!
//! Clients' commands become a signed request with an ascending number. It is sent to the primary;
//! if it is not executed in time it is sent to all replicas, which forward it to the primary and
//! start a timer. A replica trusts its own execution, so replicas send one another no replies.
//!
//! A read uses a read barrier: a request, possibly empty, that is created after the read began.
//! Once it is executed, everything decided before the read has been, too.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use synod_core::{Batch, Index, NodeId, Output, ReadId, Refusal, Time, batch_bytes, empty_batch};

use super::dedup::LIFE_SHIFT;
use super::message::{Message, Request};
use super::{Pbft, Phase};

/// The largest number of pending requests that are valid only in the primary's current view (see
/// `propose_as_primary`). Further batches are refused as busy.
const BOUND_MAX: usize = 16;

/// The requests of this replica's own clients.
#[derive(Debug, Default)]
pub(super) struct LocalRequests {
    /// Batches that wait to become a request.
    queue: VecDeque<Batch>,
    queue_bytes: usize,
    /// When the queue last moved, or received its first batch.
    queued_since: Time,
    /// Reads without a read barrier.
    reads: Vec<ReadId>,
    /// The number of requests in this incarnation.
    made: u64,
    /// The requests that are not executed yet, by number.
    outstanding: BTreeMap<u64, PendingRequest>,
}

/// A request of this replica that waits for its execution.
#[derive(Debug)]
struct PendingRequest {
    request: Arc<Request>,
    /// The reads that are served once this request is executed.
    reads: Vec<ReadId>,
    created: Time,
    /// When the request was last sent.
    sent: Time,
}

impl LocalRequests {
    /// Adds a read, whose barrier is the next request.
    pub(super) fn read(&mut self, read: ReadId) {
        self.reads.push(read);
    }

    /// Removes an executed request, and returns the reads that waited for it.
    pub(super) fn executed(&mut self, number: u64) -> Vec<ReadId> {
        self.outstanding.remove(&number).map(|request| request.reads).unwrap_or_default()
    }

    /// Whether any batch or read waits for a request.
    fn has_queued(&self) -> bool {
        !self.queue.is_empty() || !self.reads.is_empty()
    }

    /// The numbers of unexecuted requests.
    pub(super) fn numbers(&self) -> Vec<u64> {
        self.outstanding.keys().copied().collect()
    }

    /// The commands of the next request: as many batches of the queue as fit, at least one.
    fn next_batch(&mut self, bytes_max: usize) -> Batch {
        let Some(first) = self.queue.pop_front() else { return empty_batch() };
        let mut bytes = batch_bytes(&first);
        let mut more = Vec::new();
        while let Some(next) =
            self.queue.pop_front_if(|next| bytes + batch_bytes(next) <= bytes_max)
        {
            bytes += batch_bytes(&next);
            more.push(next);
        }
        self.queue_bytes -= bytes;
        if more.is_empty() {
            return first; // The common case: the batch is shared, not copied.
        }
        first.iter().chain(more.iter().flat_map(|batch| batch.iter())).cloned().collect()
    }
}

impl Pbft {
    /// Proposes a batch of this replica's clients.
    pub(super) fn propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        let bytes = batch_bytes(&batch);
        // An empty queue takes a batch of any size, which could otherwise never be proposed.
        let is_queue_full = !self.own.queue.is_empty()
            && self.own.queue_bytes + bytes > self.options.backlog_bytes_max;
        // Decided proposals that no snapshot covers yet must stay bounded, too.
        let reserve = self.snapshots.retention.map_or(0, |retention| retention.bytes);
        let is_log_full = self.decided_bytes.saturating_sub(reserve)
            > self.options.backlog_bytes_max.saturating_mul(4);
        if is_queue_full || is_log_full {
            out.refuse(batch, Refusal::Busy);
            return;
        }
        if self.own.queue.is_empty() {
            self.own.queued_since = self.now;
        }
        self.own.queue_bytes += bytes;
        self.own.queue.push_back(batch);
    }

    /// Proposes a batch that must be ordered in this primary's view or not at all.
    ///
    /// The primary runs the timers of the store's leases, and proposes the revocation of an expired
    /// lease. If a later view ordered that revocation, the next primary might have renewed the
    /// lease already. No read waits for this request, so nothing is lost if it is dropped with the
    /// view.
    pub(super) fn propose_as_primary(&mut self, batch: Batch, out: &mut Output<Self>) {
        if !self.is_primary() {
            out.refuse(batch, Refusal::NotLeader { leader: self.known_primary() });
            return;
        }
        if self.pool.view_bound_count() >= BOUND_MAX {
            out.refuse(batch, Refusal::Busy);
            return;
        }
        let number = self.next_request_number();
        let request = Request::within(Some(self.view), self.id, number, batch, &self.keys);
        self.pool.add(&Arc::new(request), &self.head.executed);
    }

    /// Takes an unused number. It includes the incarnation, or requests after a restart would be
    /// skipped as duplicates.
    fn next_request_number(&mut self) -> u64 {
        self.own.made += 1;
        (self.life.number << LIFE_SHIFT) + self.own.made
    }

    /// Turns queued batches and reads into requests, unless too many are in flight.
    pub(super) fn make_requests(&mut self, out: &mut Output<Self>) {
        while self.own.outstanding.len() < self.options.requests_max && self.own.has_queued() {
            let batch = self.own.next_batch(self.options.proposal_bytes_max);
            self.own.queued_since = self.now;
            let number = self.next_request_number();
            let request = Arc::new(Request::new(self.id, number, batch, &self.keys));
            let outstanding = PendingRequest {
                request: request.clone(),
                reads: std::mem::take(&mut self.own.reads),
                created: self.now,
                sent: self.now,
            };
            self.own.outstanding.insert(number, outstanding);
            self.pool.add(&request, &self.head.executed);
            if let Some(primary) = self.followed_primary().filter(|primary| *primary != self.id) {
                self.send_in_this_life(primary, Message::Request(request), out);
            }
        }
    }

    /// Sends a message that carries this incarnation's number, but not before that number is
    /// durable. Otherwise a restart could reuse the number for other requests.
    fn send_in_this_life(&self, to: NodeId, message: Message, out: &mut Output<Self>) {
        if self.life.lsn <= self.durable {
            // A request promises nothing, and a crash cannot bring back this incarnation's numbers.
            self.send_early(to, message, out);
        } else {
            self.send(to, message, out);
        }
    }

    /// Handles a request of another replica's clients, from that replica or forwarded.
    pub(super) fn on_request(
        &mut self,
        from: NodeId,
        request: Arc<Request>,
        out: &mut Output<Self>,
    ) {
        let name = request.name();
        if !self.voters.contains(&request.origin) || self.head.executed.holds(name) {
            return;
        }
        if request.only_in.is_some() {
            return; // Only its own primary may propose it.
        }
        if !self.pool.holds(name) {
            // A forged request would never be executed, and its timer would depose a correct
            // primary.
            if !self.is_authentic(&request) {
                return;
            }
            let is_pooled = self.pool.add(&request, &self.head.executed);
            if !is_pooled {
                return;
            }
        }
        let primary = self.primary_of(self.view);
        if from == request.origin
            && self.phase == Phase::Active
            && primary != self.id
            && primary != from
        {
            // The origin's request may not have reached the primary, so this replica forwards it
            // (4.1). Early: forwarding promises nothing.
            self.send_early(primary, Message::Request(request), out);
        }
    }

    /// Sends overdue requests to all replicas; refuses reads that wait too long, and batches that
    /// were never sent.
    pub(super) fn retry_requests(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let patience = self.options.view_timeout * 4;
        let retry = (self.options.view_timeout / 4).max(self.options.heartbeat);
        let mut again = Vec::new();
        for outstanding in self.own.outstanding.values_mut() {
            if now.since(outstanding.sent) >= retry {
                outstanding.sent = now;
                again.push(outstanding.request.clone());
            }
            // Only the reads can be refused. The commands were sent, and may still be executed.
            if now.since(outstanding.created) >= patience {
                for read in outstanding.reads.drain(..) {
                    out.refuse_read(read, Refusal::NoLeader);
                }
            }
        }
        // Once all replicas time the request, a primary that ignores it is replaced.
        for request in again {
            for peer in self.voters.iter().filter(|peer| **peer != self.id) {
                self.send_in_this_life(*peer, Message::Request(request.clone()), out);
            }
        }
        if self.own.has_queued() && now.since(self.own.queued_since) >= patience {
            for read in self.own.reads.drain(..) {
                out.refuse_read(read, Refusal::NoLeader);
            }
            self.own.queue_bytes = 0;
            for batch in self.own.queue.drain(..) {
                out.refuse(batch, Refusal::NoLeader);
            }
            self.own.queued_since = now;
        }
    }

    /// Handles requests that were executed within an adopted snapshot: their results are unknown
    /// here, but their read barriers hold. A replica that was the primary refuses the reads
    /// instead: they may depend on its timers of leases, which the snapshot has discarded.
    pub(super) fn settle_own(&mut self, at: Index, was_primary: bool, out: &mut Output<Self>) {
        for number in self.own.numbers() {
            if self.head.executed.holds((self.id, number)) {
                for read in self.own.executed(number) {
                    if was_primary {
                        out.refuse_read(read, Refusal::LeaderChanged);
                    } else {
                        out.serve(read, at);
                    }
                }
            }
        }
    }
}
