//! Calls without a future of their own: puts, and reads of single keys.
//!
//! Nearly all calls are of these kinds, and a future, a channel and a wake-up for each would be a large part of their
//! cost. A put's outcome arrives through the connection's completions. The reads that arrive together on a connection
//! wait for one fence. Calls with anything special (a deadline, a session, authentication) take the general way.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_api::Method;
use synod_kv::op::{Op, RangeRequest};

use super::Service;
use super::caller::Requester;
use super::kv::read_of;
use crate::backend::{Backend, Waiter};
use crate::call::admission::Admitted;
use crate::call::completions::{CompletedCall, ConnectionCall, PendingCall};
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::contract::Level;
use crate::convert::request;
use crate::metrics::Tally;
use crate::status::{self, Status};

/// A read of a single key that has begun.
pub(crate) struct PendingRead<'a> {
    /// The HTTP/2 stream.
    call: u32,
    range: RangeRequest,
    tally: Tally,
    admitted: Option<Admitted<'a>>,
}

/// What became of a call that may be a read of a single key.
pub(crate) enum BegunRead<'a> {
    /// It waits for a fence.
    Waiting(PendingRead<'a>),
    /// It may be answered at once.
    Readable(PendingRead<'a>),
    /// It is another call, or has something special.
    Other(Option<Admitted<'a>>),
}

/// What reads wait for.
pub(crate) type ReadStep<'a> = Pin<Box<dyn Future<Output = ReadProgress<'a>> + Send + 'a>>;

/// The end of a [`ReadStep`].
pub(crate) enum ReadProgress<'a> {
    /// The fence of these reads is done, or has failed.
    Fenced(Vec<PendingRead<'a>>, Result<(), Status>),
    /// A large value was read.
    Answered(u32, Result<Payload, Status>),
}

impl<B: Backend> Service<B> {
    /// Whether a call runs without a future, by [`Service::begin_put`] and [`Service::end_put`] instead of
    /// [`Service::unary`]: a put without a deadline or session, which nearly all are.
    pub(crate) fn is_short(&self, method: Method, metadata: &Metadata) -> bool {
        method == Method::Put
            && metadata.timeout.is_none()
            && metadata.extensions.session.is_empty()
            && !self.is_guarded()
    }

    /// Starts a put whose outcome arrives through the connection's completions.
    ///
    /// # Errors
    /// The reason why it cannot start.
    pub(crate) fn begin_put(
        &self,
        metadata: &Metadata,
        body: Bytes,
        place: ConnectionCall,
    ) -> Result<(), Status> {
        let tally = self.metrics.start_call(Method::Put, metadata);
        self.metrics.received_bytes.fetch_add(body.len() as u64, Relaxed);
        let checked = match () {
            () if metadata.leader_required && self.backend.lacks_leader() => Err(status::no_leader()),
            // Under overload most calls end here, so this check comes first and is cheap.
            () if self.backend.is_overloaded() => Err(status::too_many_requests()),
            () => self.check_put(body),
        };
        match checked {
            Ok(put) => {
                self.backend.submit(Op::Put(put), Waiter::Connection(PendingCall::new(place, tally)));
                Ok(())
            }
            Err(status) => {
                tally.end(status.code);
                Err(status)
            }
        }
    }

    /// The response of a completed put.
    pub(crate) fn end_put(&self, completed: CompletedCall) -> (u32, Result<Payload, Status>) {
        let answer = match completed.outcome {
            Ok(reply) => reply.result.map_err(Status::from).and_then(|reply| self.put_answer(&reply)),
            Err(failure) => {
                self.metrics.proposals_failed.fetch_add(1, Relaxed);
                Err(failure.into())
            }
        };
        completed.tally.end_with(&answer);
        (completed.call, answer)
    }

    /// Begins a read of a single key.
    pub(crate) fn begin_read<'a>(
        &'a self,
        call: u32,
        metadata: &Metadata,
        admitted: Option<Admitted<'a>>,
        body: &Bytes,
    ) -> BegunRead<'a> {
        let is_plain = B::HAS_STORE
            && !metadata.leader_required
            && metadata.timeout.is_none()
            && metadata.extensions.session.is_empty()
            && metadata.extensions.staleness_max.is_none()
            && !self.is_guarded();
        if !is_plain {
            return BegunRead::Other(admitted);
        }
        let Some(range) = request::range(body.clone()).ok().filter(|range| range.range_end.is_empty()) else {
            return BegunRead::Other(admitted);
        };
        let level = metadata.level(range.serializable);
        let waits = level == Level::Linearizable;
        if self.allow(read_of(range.revision), level).is_err() || waits && self.refuse_learner().is_err() {
            return BegunRead::Other(admitted);
        }
        let tally = self.metrics.start_call(Method::Range, metadata);
        self.metrics.received_bytes.fetch_add(body.len() as u64, Relaxed);
        let read = PendingRead { call, range, tally, admitted };
        if waits { BegunRead::Waiting(read) } else { BegunRead::Readable(read) }
    }

    /// Waits for one fence for all of these reads.
    pub(crate) fn fence_reads<'a>(&'a self, reads: Vec<PendingRead<'a>>) -> ReadStep<'a> {
        Box::pin(async move {
            let fenced = self.fence().await;
            ReadProgress::Fenced(reads, fenced)
        })
    }

    /// Answers a read after its fence; a large value is read step by step.
    pub(crate) fn end_read<'a>(
        &'a self,
        read: PendingRead<'a>,
        fenced: &Result<(), Status>,
    ) -> Result<(u32, Result<Payload, Status>), ReadStep<'a>> {
        let answer = match fenced {
            Ok(()) => self.read_narrow(&Requester::default(), &read.range).transpose(),
            Err(status) => Some(Err(status.clone())),
        };
        match answer {
            Some(answer) => {
                read.tally.end_with(&answer);
                Ok((read.call, answer))
            }
            None => Err(Box::pin(async move {
                let PendingRead { call, range, tally, admitted } = read;
                drop(admitted);
                let answer = self.read_broad(&Requester::default(), range).await;
                tally.end_with(&answer);
                ReadProgress::Answered(call, answer)
            })),
        }
    }
}
