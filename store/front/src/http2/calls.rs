//! The unary calls in flight on one connection, including those whose stream was reset.
//!
//! Writes and reads wait here as plain data ([`short`](crate::service::short)):
//!
//! - A write stays in `writes` until its outcome arrives in `completed`.
//! - A read stays in `reads`, while its stream ID moves from `awaiting_barrier` through `barriers`
//!   to `readable` or `backlog`. A range that needs no read barrier starts in `backlog`.
//! - Any other call is a future in `running`.
//!
//! An expired call is removed from its map only. The ID that it leaves in a queue finds nothing
//! later, because a connection never reuses a stream ID.

use std::collections::VecDeque;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use foldhash::fast::FixedState;
use futures_util::future::{BoxFuture, Join, join};
use futures_util::stream::{FuturesUnordered, StreamExt};
use hashbrown::HashMap;
use tokio::time::Instant;

use super::deadlines::Deadlines;
use super::request::UnaryCall;
use crate::call::completions::{CompletedCall, Completions};
use crate::fairness::FairQueue;
use crate::outcome::Failure;
use crate::service::Service;
use crate::service::short::{Answer, CallFuture, OpenCall, PendingRead, PendingWrite, Progress};
use crate::status::{self, Status};

/// A read barrier, and the streams of the reads that share it.
type Barrier<'a> = Join<BoxFuture<'a, Result<(), Failure>>, Ready<Vec<u32>>>;

/// Reads of single keys that a connection serves in order of arrival; further ones wait by key
/// prefix.
const READS_IN_ORDER_MAX: usize = 1024;

/// The calls of a connection that have no answer yet.
pub(super) struct Calls<'a> {
    service: &'a Service,
    completions: Arc<Completions>,
    writes: HashMap<u32, PendingWrite<'a>, FixedState>,
    /// The outcomes of writes.
    completed: VecDeque<CompletedCall>,
    reads: HashMap<u32, PendingRead<'a>, FixedState>,
    /// The reads that arrived since the last read barrier was requested.
    awaiting_barrier: Vec<u32>,
    barriers: FuturesUnordered<Barrier<'a>>,
    /// The reads that wait only for their turn, with the result of their read barrier.
    readable: VecDeque<(u32, Result<(), Status>)>,
    /// The reads that are ready but could keep others waiting: ranges, and any read beyond
    /// [`READS_IN_ORDER_MAX`]. Their key prefixes take turns.
    backlog: FairQueue<u32>,
    /// Whether futures are polled before the backlog; they alternate.
    prefers_running: bool,
    /// The deadlines of `writes` and `reads`.
    deadlines: Deadlines,
    running: FuturesUnordered<CallFuture<'a>>,
}

impl<'a> Calls<'a> {
    pub(super) fn new(service: &'a Service, completions: Arc<Completions>) -> Calls<'a> {
        Calls {
            service,
            completions,
            writes: HashMap::default(),
            completed: VecDeque::new(),
            reads: HashMap::default(),
            awaiting_barrier: Vec::new(),
            barriers: FuturesUnordered::new(),
            readable: VecDeque::new(),
            backlog: FairQueue::default(),
            prefers_running: false,
            deadlines: Deadlines::default(),
            running: FuturesUnordered::new(),
        }
    }

    /// Returns the number of calls in flight.
    pub(super) fn len(&self) -> usize {
        self.writes.len() + self.reads.len() + self.running.len()
    }

    /// Starts a call that arrived at `now`; returns its answer if it has one at once.
    pub(super) fn begin(
        &mut self,
        stream: u32,
        call: UnaryCall,
        body: Bytes,
        now: Instant,
    ) -> Option<Answer> {
        let UnaryCall { method, metadata, timeout, .. } = call;
        let deadline = timeout.and_then(|timeout| now.checked_add(timeout));
        let call = OpenCall {
            stream,
            deadline,
            tally: self.service.metrics().start_call(method, &metadata),
        };
        self.keep(self.service.begin(call, method, metadata, body, &self.completions))
    }

    /// Keeps a call that waits, or returns its answer.
    fn keep(&mut self, progress: Progress<'a>) -> Option<Answer> {
        match progress {
            Progress::Answered(answer) => return Some(answer),
            Progress::Proposed(write) => {
                self.deadlines.push(write.call.stream, write.call.deadline);
                self.writes.insert(write.call.stream, write);
            }
            Progress::AwaitsBarrier(read) => {
                self.awaiting_barrier.push(read.call.stream);
                self.keep_read(read);
            }
            Progress::Readable(read) => {
                self.backlog.push(read.flow(), read.call.stream);
                self.keep_read(read);
            }
            Progress::Running(future) => self.running.push(future),
        }
        None
    }

    fn keep_read(&mut self, read: PendingRead<'a>) {
        self.deadlines.push(read.call.stream, read.call.deadline);
        self.reads.insert(read.call.stream, read);
    }

    /// Prepares a series of [`Calls::next_answer`]: takes the outcomes of writes and barriers, and
    /// requests one read barrier for the reads that have arrived.
    pub(super) fn refresh(&mut self, context: &mut Context<'_>) {
        self.completions.take_completed(&mut self.completed, context.waker());
        // A read must not join a barrier that was requested before it arrived: it could miss a
        // write that was acknowledged in between.
        if !self.awaiting_barrier.is_empty() {
            let streams = std::mem::take(&mut self.awaiting_barrier);
            self.barriers.push(join(self.service.backend().read_barrier(), ready(streams)));
        }
        while let Poll::Ready(Some((outcome, streams))) = self.barriers.poll_next_unpin(context) {
            let outcome = outcome.map_err(|failure| self.service.barrier_failed(failure));
            self.release_reads(streams, &outcome);
        }
        let is_open =
            |stream| self.writes.contains_key(&stream) || self.reads.contains_key(&stream);
        self.deadlines.prune(self.writes.len() + self.reads.len(), is_open);
    }

    /// Queues the reads whose barrier has ended with this outcome.
    fn release_reads(&mut self, streams: Vec<u32>, outcome: &Result<(), Status>) {
        for stream in streams {
            let Some(read) = self.reads.get(&stream) else { continue };
            // `readable` is served first, so it takes no reads while others wait in the backlog.
            let is_quick = read.is_of_one_key()
                && self.backlog.is_empty()
                && self.readable.len() < READS_IN_ORDER_MAX;
            if is_quick || outcome.is_err() {
                self.readable.push_back((stream, outcome.clone()));
            } else {
                self.backlog.push(read.flow(), stream);
            }
        }
    }

    /// Returns the next answer. After `None`, the task is woken when there may be another.
    ///
    /// Cheap answers come first: writes, reads of single keys, and expired calls. Then the backlog
    /// and the futures alternate, so that neither starves the other.
    pub(super) fn next_answer(&mut self, context: &mut Context<'_>) -> Option<Answer> {
        loop {
            let progress = if let Some(CompletedCall { call, outcome }) = self.completed.pop_front()
            {
                let Some(write) = self.writes.remove(&call) else { continue };
                self.service.end_write(write, outcome)
            } else if let Some((stream, outcome)) = self.readable.pop_front() {
                let Some(read) = self.reads.remove(&stream) else { continue };
                match outcome {
                    Ok(()) => self.service.end_read(read),
                    Err(status) => read.call.end(Err(status)),
                }
            } else if let Some(stream) = self.deadlines.next_expired(context) {
                let Some(call) = self.remove(stream) else { continue };
                call.end(Err(status::deadline_exceeded()))
            } else if !self.prefers_running
                && let Some(stream) = self.backlog.pop()
            {
                self.prefers_running = !self.running.is_empty();
                let Some(read) = self.reads.remove(&stream) else { continue };
                self.service.end_read(read)
            } else {
                self.prefers_running = false;
                match self.running.poll_next_unpin(context) {
                    Poll::Ready(Some(answer)) => return Some(answer),
                    _ if self.backlog.is_empty() => return None,
                    _ => continue,
                }
            };
            if let Some(answer) = self.keep(progress) {
                return Some(answer);
            }
        }
    }

    /// Removes the write or the read that waits on a stream.
    fn remove(&mut self, stream: u32) -> Option<OpenCall> {
        if let Some(write) = self.writes.remove(&stream) {
            return Some(write.call);
        }
        self.reads.remove(&stream).map(|read| read.call)
    }

    /// Frees memory that an idle connection does not need.
    pub(super) fn shrink(&mut self) {
        self.completions.shrink();
        self.writes.shrink_to_fit();
        self.completed.shrink_to_fit();
        self.reads.shrink_to_fit();
        self.readable.shrink_to_fit();
        self.deadlines.shrink();
    }
}

/// Lets the node see that nobody waits for this connection's writes any more.
impl Drop for Calls<'_> {
    fn drop(&mut self) {
        self.completions.close();
    }
}
