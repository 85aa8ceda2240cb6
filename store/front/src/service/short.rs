//! The fast path: the start and the end of a unary call on an HTTP/2 connection.
//!
//! Nearly all calls are writes and reads of keys, and a future, a channel, a timer and a wake-up
//! for each would be a large part of their cost. So they wait as plain data in their connection: a
//! write for its outcome, which arrives through the connection's completions, and a read for a read
//! barrier that it shares with those that arrived with it. A call gets a future only if it has to
//! wait for something else. Checks and responses are the handlers' own in both cases.
//!
//! A client must not be able to tell the paths apart, which `tests/front/paths.rs` checks. The
//! exception is overload: this path refuses a write before it validates it.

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
use super::kv::{kind_of_read, needs_reservation};
use super::{GaugeGuard, Service};
use crate::backend::Waiter;
use crate::call::completions::{Completions, ConnectionCall, PendingCall};
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::call::record::{begins_with_write, first_key};
use crate::contract::Level;
use crate::convert::request;
use crate::deletions::may_delete_many;
use crate::fairness::{AdmittedRead, Flow};
use crate::metrics::Tally;
use crate::outcome::{Failure, Outcome};
use crate::status::{self, Status};

/// The ID of a call's stream, and the call's result.
pub(crate) type Answer = (u32, Result<Payload, Status>);

/// The rest of a call that needs a future; it ends at the call's deadline.
pub(crate) type CallFuture<'a> = Pin<Box<dyn Future<Output = Answer> + Send + 'a>>;

/// The state that every call in flight has.
pub(crate) struct OpenCall {
    pub(crate) stream: u32,
    pub(crate) deadline: Option<Instant>,
    pub(crate) tally: Tally,
}

/// A write that waits for its outcome.
pub(crate) struct PendingWrite<'a> {
    pub(crate) call: OpenCall,
    /// `None` while authentication is disabled.
    retry: Option<Box<Retry>>,
    _pending: GaugeGuard<'a>,
}

/// An operation and its user, kept so that the operation can be checked and proposed again if users
/// or roles change before it is applied.
struct Retry {
    who: Requester,
    op: Op,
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
    /// The write is submitted. The connection passes its outcome to [`Service::end_write`].
    Proposed(PendingWrite<'a>),
    /// The connection must wait for a read barrier, and then call [`Service::end_read`].
    AwaitsBarrier(PendingRead<'a>),
    /// The read needs no barrier, but covers a range and may take a while. The connection calls
    /// [`Service::end_read`] when it is the read's turn.
    Readable(PendingRead<'a>),
    /// The connection must poll the future for the answer.
    Running(CallFuture<'a>),
}

/// How a checked request is executed.
enum Plan {
    Write(Op, Option<Box<Retry>>),
    Read(Requester, RangeRequest, Level),
    /// [`Service::unary`] handles the request from its start, in a future.
    General,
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
            Ok(Plan::Write(op, retry)) => {
                let address =
                    ConnectionCall { completions: completions.clone(), call: call.stream };
                let _pending = GaugeGuard::new(&self.metrics.proposals_pending);
                self.backend.submit_for(
                    metadata.origin.client(),
                    op,
                    Waiter::Connection(PendingCall::new(address, call.deadline)),
                );
                Progress::Proposed(PendingWrite { call, retry, _pending })
            }
            Ok(Plan::Read(who, range, level)) => {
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
            Ok(Plan::General) => {
                let body = Bytes::copy_from_slice(&body);
                call.run(async move { self.unary(method, &metadata, body).await })
            }
        }
    }

    /// Checks a request, and decides how it is executed. The checks have the order of
    /// [`Service::unary`], so that both paths report the same error.
    fn plan(&self, method: Method, metadata: &Metadata, body: &Bytes) -> Result<Plan, Status> {
        let has_fast_path = match method {
            Method::Put | Method::Txn | Method::DeleteRange => true,
            Method::Range => self.backend.has_store(),
            _ => false,
        };
        if !has_fast_path
            || metadata.extensions.wants_token
            || self.interceptor_for(method).is_some()
        {
            return Ok(Plan::General);
        }
        self.require_leader(metadata)?;
        // An unknown token may belong to a login that this member has yet to apply.
        let Ok(who) = self.identify_now(metadata) else { return Ok(Plan::General) };
        if method != Method::Range {
            return self.plan_write(who, method, body);
        }
        let range = request::range(body.clone())?;
        let level = metadata.level(range.serializable);
        self.allow_read(kind_of_read(range.revision), level)?;
        Ok(Plan::Read(who, range, level))
    }

    /// Plans a put, a deletion or a transaction.
    fn plan_write(&self, who: Requester, method: Method, body: &Bytes) -> Result<Plan, Status> {
        // Under overload most calls end here, so this comes before decoding.
        let flow = || who.client.flow(first_key(method, body).unwrap_or_default());
        if self.backend.refuses(&flow) && !self.is_read_only_txn(method, body) {
            self.metrics.proposals_failed.fetch_add(1, Relaxed);
            return Err(Failure::Busy.into());
        }
        // A user's operation is kept for a retry, and must not keep the whole buffer in memory.
        let body = if who.has_user() { Bytes::copy_from_slice(body) } else { body.clone() };
        let op = match method {
            Method::Put => self.check_put(body)?,
            Method::DeleteRange => self.check_delete(body)?,
            _ => match self.check_txn(body)? {
                txn if txn.is_read_only() => return Ok(Plan::General),
                txn => Op::Txn(txn),
            },
        };
        // These writes may wait before they are proposed: for the size of their response, for the
        // disk, or for a read barrier.
        if needs_reservation(&op)
            || self.cold_operands(&op).is_some()
            || self.would_raise_alarm(&op)
        {
            return Ok(Plan::General);
        }
        // The audit line of a deletion needs the request after it is applied.
        if may_delete_many(&op) {
            return Ok(Plan::General);
        }
        if !who.has_user() {
            return Ok(Plan::Write(op, None));
        }
        // This member's permissions may be stale, so a refusal is final only after a read barrier.
        let Ok(signed) = self.sign_locally(&who, &op) else { return Ok(Plan::General) };
        Ok(Plan::Write(signed, Some(Box::new(Retry { who, op }))))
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
            // The write had no effect, so it is safe to repeat.
            (Err(OpError::AuthRevisionOld), Some(retry)) => {
                let origin = call.tally.record.origin.clone();
                call.run(async move {
                    let Retry { who, op } = *retry;
                    self.read_barrier_if_any().await?;
                    self.write(&who, &origin, op).await
                })
            }
            (Err(error), _) => {
                let error = Status::from(error);
                self.audit_refusal(&call.tally.record.origin, &error);
                call.end(Err(error))
            }
        }
    }

    /// Answers a read, or continues it as a future if it is large or needs the disk. If the read
    /// needs a read barrier, the caller must have waited for it.
    pub(crate) fn end_read<'a>(&'a self, read: PendingRead<'a>) -> Progress<'a> {
        let PendingRead { call, who, mut range, admitted } = read;
        let narrow = self.read_narrow(&who, &range);
        self.report_progress(&call.tally.record.origin, &range);
        if let Some(answer) = narrow.transpose() {
            return call.end(answer);
        }
        // The read may take long, and its keys must not keep the whole buffer in memory.
        range.key = Bytes::copy_from_slice(&range.key);
        range.range_end = Bytes::copy_from_slice(&range.range_end);
        call.run(async move {
            let _admitted = admitted;
            self.read_broad(&who, range).await
        })
    }
}
