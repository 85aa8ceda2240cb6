//! The start and the end of a unary call on an HTTP/2 connection.
//!
//! Nearly all calls are writes and reads of keys, and a future, a channel, a timer and a wake-up
//! for each would be a large part of their cost. So they wait as plain data in their connection: a
//! write for its outcome, which arrives through the connection's completions, and a read for a read
//! barrier that it shares with those that arrived with it. A call gets a future only if it has to
//! wait for something else. Checks and responses are the handlers' own in both cases.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_api::Method;
use synod_kv::OpError;
use synod_kv::op::{Op, RangeRequest};
use tokio::time::{Instant, timeout_at};

use super::caller::Requester;
use super::kv::{needs_room, read_of};
use super::{Pending, Service};
use crate::backend::Waiter;
use crate::call::completions::{Completions, ConnectionCall, PendingCall};
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::call::record::{begins_with_write, first_key};
use crate::contract::Level;
use crate::convert::request;
use crate::fairness::{AdmittedRead, Flow};
use crate::metrics::Tally;
use crate::outcome::{Failure, Outcome};
use crate::status::{self, Status};

/// The result of a call, with its stream.
pub(crate) type Answer = (u32, Result<Payload, Status>);

/// The rest of a call that needs a future; it ends at the call's deadline.
pub(crate) type CallFuture<'a> = Pin<Box<dyn Future<Output = Answer> + Send + 'a>>;

/// What every call in flight has.
pub(crate) struct OpenCall {
    pub(crate) stream: u32,
    pub(crate) deadline: Option<Instant>,
    pub(crate) tally: Tally,
}

/// A write that waits for its outcome.
pub(crate) struct PendingWrite<'a> {
    pub(crate) call: OpenCall,
    /// A user's operation, to be proposed again if users or roles change on its way.
    retry: Option<Box<(Requester, Op)>>,
    _pending: Pending<'a>,
}

/// A read that waits for its read barrier, or for its turn.
pub(crate) struct PendingRead<'a> {
    pub(crate) call: OpenCall,
    who: Requester,
    range: RangeRequest,
    admitted: AdmittedRead<'a>,
}

impl PendingRead<'_> {
    pub(crate) fn flow(&self) -> Flow {
        self.who.client.flow(&self.range.key)
    }

    pub(crate) fn is_of_one_key(&self) -> bool {
        self.range.range_end.is_empty()
    }
}

/// The state of a call after a step.
pub(crate) enum Progress<'a> {
    Answered(Answer),
    /// It waits for [`Service::end_write`].
    Proposed(PendingWrite<'a>),
    /// It waits for a read barrier, and then for [`Service::end_read`].
    AwaitsBarrier(PendingRead<'a>),
    /// It waits for [`Service::end_read`], which may take a while.
    Readable(PendingRead<'a>),
    Running(CallFuture<'a>),
}

/// A checked request that needs no future.
enum Plan {
    /// The operation to propose, and [`PendingWrite::retry`].
    Write(Op, Option<Box<(Requester, Op)>>),
    Read(Requester, RangeRequest, Level),
}

impl OpenCall {
    /// Counts the call as handled.
    pub(crate) fn end<'a>(self, answer: Result<Payload, Status>) -> Progress<'a> {
        self.tally.end_with(&answer);
        Progress::Answered((self.stream, answer))
    }

    /// Continues the call as a future.
    fn run<'a>(
        self,
        rest: impl Future<Output = Result<Payload, Status>> + Send + 'a,
    ) -> Progress<'a> {
        // Boxed first, because an async block would hold several copies of it.
        let rest = Box::pin(rest);
        Progress::Running(Box::pin(async move {
            let answer = match self.deadline {
                None => rest.await,
                Some(at) => {
                    timeout_at(at, rest).await.unwrap_or_else(|_| Err(status::deadline_exceeded()))
                }
            };
            self.tally.end_with(&answer);
            (self.stream, answer)
        }))
    }

    fn is_expired(&self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }
}

impl Service {
    /// Starts a call. `body` may be a part of a large buffer, so whatever keeps it for long copies
    /// it.
    pub(crate) fn begin<'a>(
        &'a self,
        mut call: OpenCall,
        method: Method,
        metadata: Arc<Metadata>,
        body: Bytes,
        completions: &Arc<Completions>,
    ) -> Progress<'a> {
        call.tally.record.received(&body);
        self.metrics.received_bytes.fetch_add(body.len() as u64, Relaxed);
        match self.plan(method, &metadata, &body) {
            Err(status) => call.end(Err(status)),
            Ok(Some(Plan::Write(op, retry))) => {
                let place = ConnectionCall { completions: completions.clone(), call: call.stream };
                let _pending = Pending::new(&self.metrics.proposals_pending);
                self.backend.submit_for(
                    metadata.origin.client(),
                    op,
                    Waiter::Connection(PendingCall::new(place, call.deadline)),
                );
                Progress::Proposed(PendingWrite { call, retry, _pending })
            }
            Ok(Some(Plan::Read(who, range, level))) => {
                let admitted = match self.reads.admit(|| who.client.flow(&range.key)) {
                    Ok(admitted) => admitted,
                    Err(failure) => return call.end(Err(failure.into())),
                };
                let read = PendingRead { call, who, range, admitted };
                match level {
                    Level::Linearizable => Progress::AwaitsBarrier(read),
                    _ if read.is_of_one_key() => self.end_read(read),
                    _ => Progress::Readable(read),
                }
            }
            Ok(None) => {
                let body = Bytes::copy_from_slice(&body);
                call.run(async move { self.unary(method, &metadata, body).await })
            }
        }
    }

    /// Checks a request in the order of [`Service::unary`]; `None` if the call needs that future.
    fn plan(
        &self,
        method: Method,
        metadata: &Metadata,
        body: &Bytes,
    ) -> Result<Option<Plan>, Status> {
        let is_frequent = matches!(method, Method::Put | Method::Txn | Method::DeleteRange)
            || method == Method::Range && self.backend.has_store();
        if !is_frequent || metadata.extensions.wants_token || self.interceptor_for(method).is_some()
        {
            return Ok(None);
        }
        self.require_leader(metadata)?;
        // An unknown token may belong to a login that this member has yet to apply.
        let Ok(who) = self.identify_now(metadata) else { return Ok(None) };
        if method == Method::Range {
            let range = request::range(body.clone())?;
            let level = metadata.level(range.serializable);
            self.allow_read(read_of(range.revision), level)?;
            return Ok(Some(Plan::Read(who, range, level)));
        }
        // Under overload most calls end here, so this comes before decoding.
        let flow = || who.client.flow(first_key(method, body).unwrap_or_default());
        if self.backend.refuses(&flow) && !self.is_read_only_txn(method, body) {
            self.metrics.proposals_failed.fetch_add(1, Relaxed);
            return Err(Failure::Busy.into());
        }
        let body = if who.is_known() { Bytes::copy_from_slice(body) } else { body.clone() };
        let op = match method {
            Method::Put => self.check_put(body)?,
            Method::DeleteRange => self.check_delete(body)?,
            _ => match self.check_txn(body)? {
                txn if txn.is_read_only() => return Ok(None),
                txn => Op::Txn(txn),
            },
        };
        Ok(match () {
            () if needs_room(&op) || self.cold_operands(&op).is_some() => None,
            () if self.would_raise_alarm(&op) => None,
            () if !who.is_known() => Some(Plan::Write(op, None)),
            // A refusal is final only after a read barrier.
            () => self
                .signed(&who, &op)
                .ok()
                .map(|signed| Plan::Write(signed, Some(Box::new((who, op))))),
        })
    }

    /// Whether a request is a transaction without writes, which never enters the queue of writes.
    fn is_read_only_txn(&self, method: Method, body: &Bytes) -> bool {
        // The usual transaction, a compare-and-swap, is recognized without the cost of decoding it.
        if method != Method::Txn || begins_with_write(body) {
            return false;
        }
        request::txn(body.clone(), self.options.txn_ops_max).is_ok_and(|txn| txn.is_read_only())
    }

    /// Answers a write with its outcome.
    pub(crate) fn end_write<'a>(
        &'a self,
        write: PendingWrite<'a>,
        outcome: Outcome,
    ) -> Progress<'a> {
        let PendingWrite { call, retry, .. } = write;
        let result = match outcome {
            Ok(reply) => reply.result,
            // The node has dropped the expired command before the connection's timer fired.
            Err(Failure::Stopped) if call.is_expired() => {
                return call.end(Err(status::deadline_exceeded()));
            }
            Err(failure) => {
                self.metrics.proposals_failed.fetch_add(1, Relaxed);
                return call.end(Err(failure.into()));
            }
        };
        match (result, retry) {
            (Ok(reply), _) => call.end(self.write_answer_now(&reply)),
            (Err(OpError::AuthRevisionOld), Some(retry)) => call.run(async move {
                let (who, op) = *retry;
                self.read_barrier_if_any().await?;
                self.write(&who, op).await
            }),
            (Err(error), _) => call.end(Err(error.into())),
        }
    }

    /// Answers a read, after its read barrier if it needs one.
    pub(crate) fn end_read<'a>(&'a self, read: PendingRead<'a>) -> Progress<'a> {
        let PendingRead { call, who, mut range, admitted } = read;
        if let Some(answer) = self.read_narrow(&who, &range).transpose() {
            return call.end(answer);
        }
        range.key = Bytes::copy_from_slice(&range.key);
        range.range_end = Bytes::copy_from_slice(&range.range_end);
        call.run(async move {
            let _admitted = admitted;
            self.read_broad(&who, range).await
        })
    }
}
