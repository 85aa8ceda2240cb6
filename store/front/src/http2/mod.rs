//! HTTP/2 for the client port (RFC 9113): a connection, its streams and their calls in one task.
//!
//! A general library has a task per stream, a header map per request and boxed bodies for responses, which was most of
//! the cost of a put (`docs/reference/decisions.md`). Here the connection's task polls everything:
//!
//! | file | what |
//! |---|---|
//! | `connection` | inbound frames, and the errors of a peer |
//! | `control`, `probe`, `resets` | control frames, and streams that are idle or closed |
//! | `windows` | settings and flow control |
//! | `answers` | responses, queued while flow control blocks them |
//! | `stream` | the state of a stream |
//! | `request` | header blocks to calls, with a cache |
//! | `arrivals` | unary calls that wait for their start |
//! | `calls` | unary calls in flight |
//! | `deadlines` | their deadlines, with one timer |
//! | `upload` | request bodies that are read piece by piece |
//! | `output` | outbound frames, and header compression |
//! | `buffer` | frames that wait for the socket, and writing them |
//! | `closing` | closing without a reset |
//!
//! *Unary gRPC calls*, most of the traffic, take the fast path. The message is copied out of the read buffer, the
//! call waits in the connection (a write or a read without a future of its own: [`short`](crate::service::short)), and
//! the three frames of all ready responses leave with one write.
//! *Everything else* (streams, the JSON gateway, health pages) takes the general path: it becomes an `http::Request`
//! for the same [`route`](crate::http) as HTTP/1, and its response body is polled while flow control allows. *Watch
//! events* bypass their handlers: the connection reads them from the hub.
//!
//! Limits exist for header blocks, fields, streams, incomplete requests (`call::budget`), queued responses of one and
//! of all connections, and calls that still run after a reset. A peer that does not read is not read from either.
//! Priorities, which RFC 9113 deprecates, and server push are not implemented.

mod answers;
mod arrivals;
mod buffer;
mod calls;
mod closing;
mod connection;
mod control;
mod deadlines;
pub(crate) mod fuzzing;
mod output;
mod probe;
mod receiving;
mod request;
mod resets;
mod stream;
#[cfg(test)]
mod tests;
mod upload;
#[cfg(test)]
mod violations;
mod windows;

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::Abortable;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::Response;
use http_body::{Body as HttpBody, Frame};
use tokio::sync::watch;

use self::arrivals::{Arrival, Arrivals};
use self::calls::Calls;
use self::closing::{Closing, LINGER_MAX};
use self::connection::{Connection, Fault, Job};
use self::request::Heads;
use crate::backend::Backend;
use crate::body::Body;
use crate::call::clients::Load;
use crate::call::origin::Remote;
use crate::call::payload::Payload;
use crate::call::stream::poll_once;
use crate::grpc;
use crate::http::{Front, route};
use crate::service::watch::LastMessage;
use crate::status;
use crate::tls::Stream;

/// The interval at which a connection checks its timeouts.
const TICK: Duration = Duration::from_secs(10);

/// Reads in a row before the connection yields to other tasks.
const ROUNDS_MAX: usize = 16;
/// Calls started in a row before the connection yields to other tasks: a few milliseconds of work. One of those tasks
/// is the node, and a leader that is delayed for too long loses its leadership.
const BEGUN_MAX: usize = 256;

/// The time for starting calls in a row, because a large transaction takes a hundred times as long to decode as a put.
const BEGINNING_MAX: Duration = Duration::from_millis(2);

/// The time for reading ahead in a row, on a connection whose calls arrive faster than it starts them.
const READING_AHEAD_MAX: Duration = Duration::from_millis(2);

/// The time for polling calls in a row before the connection yields, checked after every few, because a range can take
/// a thousand times as long as a single key.
const ANSWERING_MAX: Duration = Duration::from_millis(1);
const ANSWERS_UNTIMED: usize = 8;
/// Reset requests on the general path that a connection holds. Further ones are freed without a time limit, or a client
/// could reset them faster than they are freed.
const RESETS_HELD_MAX: usize = 256;

/// Watch streams served in a row before the connection writes and yields: a tenth of a millisecond of work. Commands
/// can then be applied in between, so that each stream gets their events in fewer messages.
const CARRIED_MAX: usize = 128;

/// A request on the general path, until its response head is ready.
type Routed = Abortable<Pin<Box<dyn Future<Output = (u32, Response<Body>)> + Send>>>;

/// Serves a connection that sent, or begins with, the HTTP/2 preface; `begun` holds the bytes already read.
pub(crate) async fn serve<B: Backend>(
    front: &Arc<Front<B>>,
    socket: impl Stream,
    remote: Arc<Remote>,
    begun: &[u8],
    mut stopping: watch::Receiver<bool>,
) -> Result<(), Fault> {
    let limits = front.limits;
    let heads = if front.service.says_confirmations() { Heads::Various } else { Heads::Alike };
    let connection = Connection::new(
        limits.streams_max,
        front.service.options().request_bytes_max + grpc::OVERHEAD,
        front.scope,
        heads,
        Some(remote.clone()),
        front.service.requests_budget().part(),
        front.service.answers_budget(),
        begun,
    );
    let mut driver = Driver {
        front,
        remote,
        calls: Calls::new(&front.service, connection.completions.clone()),
        connection,
        arrivals: Arrivals::new(&front.service.read_ahead),
        is_behind: false,
        routed: FuturesUnordered::new(),
        bodies: FuturesUnordered::new(),
        asked: false,
        closing: Closing::default(),
        tick: tokio::time::interval_at(tokio::time::Instant::now() + TICK, TICK),
    };
    let stopped = async { drop(stopping.wait_for(|stop| *stop).await) };
    let mut socket = driver.run_until(socket, pin!(stopped)).await?;
    let is_stopping = !driver.is_done();
    let deadline = tokio::time::Instant::now() + if is_stopping { limits.drain } else { LINGER_MAX };
    if is_stopping {
        driver.connection.retire();
        // Calls still in flight after this are cut off.
        socket = driver.run_until(socket, pin!(tokio::time::sleep_until(deadline))).await?;
    }
    let (outcome, closing) = (driver.connection.outcome(), driver.closing);
    drop(driver);
    closing.close(socket, deadline).await;
    outcome
}

/// Why a connection is no longer polled.
enum Pause {
    /// Everything is written, and nothing more will be.
    Done,
    /// It needs its socket for a write in the background.
    LongWrite,
    /// It has had its share of the event loop, and has more to do.
    Busy,
}

/// When the unary calls of a read start.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    Now,
    InTurn,
}

/// A connection and its pending futures.
struct Driver<'a, B> {
    front: &'a Arc<Front<B>>,
    remote: Arc<Remote>,
    connection: Connection,
    calls: Calls<'a, B>,
    arrivals: Arrivals<'a>,
    /// Whether the last poll ran out of time.
    is_behind: bool,
    routed: FuturesUnordered<Routed>,
    bodies: FuturesUnordered<Abortable<NextFrame>>,
    /// Whether there are bodies that have not been polled yet.
    asked: bool,
    closing: Closing,
    tick: tokio::time::Interval,
}

impl<B: Backend> Driver<'_, B> {
    /// Serves the connection until it is done, or until `end`; returns the socket.
    async fn run_until<S: Stream>(
        &mut self,
        mut socket: S,
        mut end: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<S, Fault> {
        loop {
            let pause = tokio::select! {
                biased;
                pause = poll_fn(|context| self.poll(&mut socket, context)) => pause?,
                () = &mut end => return Ok(socket),
            };
            match pause {
                Pause::Done => return Ok(socket),
                Pause::Busy => {
                    let _turn =
                        self.front.service.busy_connections.acquire(self.remote.account().id.flow(&[])).await;
                    // Unlike waking itself, this lets the runtime look at the other sockets first.
                    tokio::task::yield_now().await;
                }
                Pause::LongWrite => socket = self.connection.buffer().write_in_background(socket).await?,
            }
            // A connection that always has a long write is never pending above.
            if poll_once(&mut end).await.is_some() {
                return Ok(socket);
            }
        }
    }

    /// Runs until everything is pending, or there is a reason to pause.
    fn poll(&mut self, socket: &mut impl Stream, context: &mut Context<'_>) -> Poll<Result<Pause, Fault>> {
        if self.tick.poll_tick(context).is_ready() {
            self.connection.tick()?;
            self.calls.shrink();
            // Polled again to register the waker for the next tick.
            let _ = self.tick.poll_tick(context);
        }
        if std::mem::take(&mut self.is_behind) || !self.arrivals.is_empty() {
            self.read_ahead(socket, context)?;
        }
        let mut begun = 0;
        let started = Instant::now();
        for _ in 0..ROUNDS_MAX {
            let was_full = self.connection.output.is_full();
            let arrived = if self.arrivals.is_empty() {
                let arrived = self.connection.poll_read(socket, context)?;
                begun += self.begin_jobs(Start::Now);
                arrived
            } else {
                begun += self.begin_arrivals(started + BEGINNING_MAX);
                !was_full
            };
            let (answered, late) = self.poll_answers(context);
            self.connection.give_back_windows();
            self.carry_events(context);
            self.pump();
            self.connection.probe.acknowledge_if_due(&mut self.connection.output);
            self.closing.note_write(self.connection.buffer().len());
            if self.connection.buffer().is_long() {
                return Poll::Ready(Ok(Pause::LongWrite));
            }
            // While the peer does not read, this is pending; other events still wake the task.
            let flushed = self.connection.buffer().poll_flush(socket, context)?;
            if self.is_finished() {
                return flushed.map(|()| Ok(Pause::Done));
            }
            self.is_behind = late || (arrived && started.elapsed() > BEGINNING_MAX);
            if self.is_behind || begun >= BEGUN_MAX {
                break;
            }
            if flushed.is_ready() && !self.connection.ready.is_empty() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            // New bodies, and streams and requests with room since the last write, have registered no waker.
            let goes_on = self.asked || (flushed.is_ready() && (was_full || self.connection.has_turns()));
            if !arrived && !answered && !goes_on {
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(Pause::Busy))
    }

    /// Reads watch events from the hub while flow control allows.
    fn carry_events(&mut self, context: &mut Context<'_>) {
        self.connection.completions.clone().take(&mut self.connection.ready, context.waker());
        let mut told = LastMessage::default();
        let mut sent_bytes = 0;
        for _ in 0..CARRIED_MAX {
            let Some((watched, stream)) = self.connection.next_ready() else { break };
            let (connection, mut waits) = (&mut self.connection, false);
            let put = |payload: Payload| {
                sent_bytes += payload.len() as u64;
                waits |= connection.put_message(stream, payload);
            };
            if self.front.service.carry(watched, &mut told, put) {
                self.connection.ready.push_back((watched, stream));
            }
            if waits {
                self.pump();
            }
        }
        if sent_bytes > 0 {
            self.remote.account().add(Load { sent_bytes, ..Load::default() });
        }
    }

    /// Writes queued data and polls bodies for more.
    fn pump(&mut self) {
        for (stream, body, abort) in self.connection.pump() {
            self.asked = true;
            self.bodies.push(Abortable::new(NextFrame { stream, body: Some(body) }, abort));
        }
    }

    /// Empties the socket into `arrivals`, as far as time and memory allow.
    fn read_ahead(&mut self, socket: &mut impl Stream, context: &mut Context<'_>) -> Result<(), Fault> {
        let until = Instant::now() + READING_AHEAD_MAX;
        while self.arrivals.has_room()
            && Instant::now() < until
            && self.connection.poll_read(socket, context)?
        {
            self.begin_jobs(Start::InTurn);
        }
        Ok(())
    }

    /// Starts calls that were read ahead; returns the number of those that are now in flight.
    fn begin_arrivals(&mut self, until: Instant) -> usize {
        let before = self.calls.len();
        while !self.connection.output.is_full()
            && let Some(arrival) = self.arrivals.pop()
        {
            // Otherwise its client has reset the stream.
            if self.connection.streams.contains_key(&arrival.stream) {
                self.begin_call(arrival);
            }
            if self.calls.len() - before >= BEGUN_MAX || Instant::now() > until {
                break;
            }
        }
        self.calls.len() - before
    }

    fn begin_call(&mut self, Arrival { stream, call, message, at }: Arrival) {
        if self.connection.is_hoarding() {
            let status = status::not_begun();
            self.front.service.metrics().start_call(call.method, &call.metadata).end(status.code);
            self.connection.answer(stream, Err(status));
        } else if let Some((_, answer)) = self.calls.begin(stream, call, message, at) {
            self.connection.answer(stream, answer);
        }
    }

    /// Starts or queues the requested calls; returns their number.
    fn begin_jobs(&mut self, start: Start) -> usize {
        if self.connection.jobs.is_empty() {
            return 0;
        }
        let mut jobs = std::mem::take(&mut self.connection.jobs);
        let (count, at) = (jobs.len(), tokio::time::Instant::now());
        let messages = self.connection.take_messages();
        for job in jobs.drain(..) {
            match job {
                Job::Call(stream, call, message) if start == Start::Now => {
                    self.begin_call(Arrival { stream, call, message: message.within(&messages), at });
                }
                Job::Call(stream, call, message) => {
                    self.arrivals.push(Arrival { stream, call, message: message.detached(&messages), at });
                }
                // Its client has reset the stream already.
                Job::Route(stream, ..) if !self.connection.streams.contains_key(&stream) => {}
                Job::Route(stream, mut request, abort) => {
                    request.extensions_mut().insert(self.remote.clone());
                    let front = self.front.clone();
                    let answering = async move { (stream, route(&front, *request).await) };
                    self.routed.push(Abortable::new(Box::pin(answering), abort));
                }
            }
        }
        self.connection.jobs = jobs;
        count
    }

    /// Whether the connection has ended, and all its output is written.
    fn is_done(&mut self) -> bool {
        let is_flushed = self.connection.buffer().len() == 0 && !self.connection.buffer().is_stuck();
        is_flushed && self.is_finished()
    }

    /// Whether only the flush of the output remains.
    fn is_finished(&self) -> bool {
        self.connection.is_finished() && self.calls.len() == 0 && self.arrivals.is_empty()
    }

    /// Whether too many futures of reset streams wait for the poll that frees them.
    fn holds_many_resets(&self) -> bool {
        self.routed.len() + self.bodies.len() > self.connection.streams.len() + RESETS_HELD_MAX
    }

    /// Polls pending calls; whether any was ready, and whether the time limit ended the loop.
    fn poll_answers(&mut self, context: &mut Context<'_>) -> (bool, bool) {
        self.asked = false;
        self.calls.refresh(context);
        let begun = Instant::now();
        let (mut answers, mut late) = (0, false);
        while !late && let Some((stream, answer)) = self.calls.next_answer(context) {
            self.connection.answer(stream, answer);
            answers += 1;
            late = answers % ANSWERS_UNTIMED == 0 && begun.elapsed() > ANSWERING_MAX;
        }
        let mut any = answers > 0;
        // Each kind has time of its own, so that a flood of calls cannot hold back lease renewals.
        while let Poll::Ready(Some(answer)) = self.routed.poll_next_unpin(context) {
            if let Ok((stream, response)) = answer {
                self.connection.respond(stream, response);
            }
            any = true;
            if begun.elapsed() > 2 * ANSWERING_MAX && !self.holds_many_resets() {
                late = true;
                break;
            }
        }
        while let Poll::Ready(Some(frame)) = self.bodies.poll_next_unpin(context) {
            // Otherwise the client reset the stream, and the body was dropped.
            if let Ok((stream, body, frame)) = frame {
                self.connection.on_frame(stream, body, frame);
            }
            any = true;
            if begun.elapsed() > 3 * ANSWERING_MAX && !self.holds_many_resets() {
                late = true;
                break;
            }
        }
        self.connection.bound_orphans(self.calls.len());
        (any, late)
    }
}

/// A future of the next frame of a response body; it returns the body too.
struct NextFrame {
    stream: u32,
    body: Option<Body>,
}

impl Future for NextFrame {
    type Output = (u32, Body, Option<Frame<Bytes>>);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let body = self.body.as_mut().expect("polled no more once it is ready");
        let frame = ready!(pin!(body).poll_frame(context));
        // Response bodies are infallible.
        let frame = frame.map(|frame| frame.unwrap_or_else(|never| match never {}));
        let body = self.body.take().expect("it was there a moment ago");
        Poll::Ready((self.stream, body, frame))
    }
}
