//! The task of one connection: what it polls, in which order, and when it lets other tasks run.
//!
//! All connections share one thread with the node and its peers. A connection with little to do is
//! polled whenever it is woken, and is pending again within microseconds. A connection that uses up
//! its [work limits](super::work) is *busy*. Busy connections take turns, one in each round of the
//! event loop, so that a round stays short however many of them there are.
//!
//! Only ordinary requests wait for the turn. Meanwhile the connection keeps reading, and serves
//! PINGs, lease renewals and watches ([`Driver::poll_urgent`]).

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::arrivals::{Arrival, Arrivals};
use super::buffer::AfterWrite;
use super::calls::Calls;
use super::closing::LingeringClose;
use super::connection::{Connection, Fault, Job};
use super::lanes::{Lanes, PollSummary};
use super::offload;
use super::urgency::Urgency;
use super::work::{WorkCount, WorkTimer};
use crate::call::clients::Load;
use crate::call::origin::Remote;
use crate::call::payload::Payload;
use crate::call::stream::poll_once;
use crate::fairness::Turn;
use crate::http::{Front, route};
use crate::service::watch::LastMessage;
use crate::tls::Stream;
use crate::{background, status};

/// The interval at which a connection checks its timeouts.
const TICK: Duration = Duration::from_secs(10);

/// Reads in a row before the connection yields to other tasks.
const ROUNDS_MAX: usize = 16;
/// Calls started in a row before the connection yields to other tasks: a few milliseconds of work.
/// One of those tasks is the node, and a leader that is delayed for too long loses its leadership.
const BEGUN_MAX: usize = 256;

/// The CPU time for starting calls in a row, because a large transaction takes a hundred times as
/// long to decode as a put.
const BEGINNING_MAX: Duration = Duration::from_millis(2);

/// The CPU time for reading ahead in a row, on a connection whose calls arrive faster than it
/// starts them.
const READING_AHEAD_MAX: Duration = Duration::from_millis(2);

/// The CPU time for answering unary calls in a row before the connection yields, checked after
/// every few, because a range can take a thousand times as long as a single key.
const ANSWERING_MAX: Duration = Duration::from_millis(1);
/// The number of responses between two checks of [`ANSWERING_MAX`].
const ANSWERS_UNTIMED: usize = 8;

/// The CPU time for polling renewals, watches or other streams in a row before the connection
/// yields.
const STREAMING_MAX: Duration = Duration::from_millis(2);

/// The CPU time for polling renewals or watches in a row, on a busy connection that waits for its
/// turn.
const URGENT_STREAMING_MAX: Duration = Duration::from_micros(250);

/// The time that a busy connection waits for its turn without reading. Most turns come sooner, and
/// calls that are read before their turn cost a copy.
const SILENT_WAIT_MAX: Duration = Duration::from_millis(10);

/// Streams and JSON requests that a connection reads before it starts them; further ones stay in
/// the socket.
const DEFERRED_REQUESTS_MAX: usize = 1024;

/// Watch streams served in a row before the connection writes and yields: a tenth of a millisecond
/// of work. Commands can then be applied in between, so that each stream gets their events in fewer
/// messages.
const CARRIED_MAX: usize = 128;

/// A place in the queue of busy connections.
type TurnRequest<'a> = Pin<Box<dyn Future<Output = Turn> + Send + 'a>>;

/// Why a connection is no longer polled.
enum Pause {
    /// Everything is written, and nothing more will be.
    Done,
    /// The socket is to be lent to a background thread for one write.
    Offload(AfterWrite),
    /// The connection has more to do, after the other tasks have run.
    Yield,
    /// The connection has had its share of the event loop, and needs a turn for more.
    Busy,
    /// The turn that the connection waited for has come.
    Turn(Turn),
}

/// When to start the unary calls that one read from the socket has brought.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    Now,
    /// The calls are queued in [`Arrivals`], where key prefixes take turns.
    InTurn,
}

/// A connection and its pending futures.
pub(super) struct Driver<'a> {
    front: &'a Arc<Front>,
    remote: Arc<Remote>,
    pub(super) connection: Connection,
    /// The unary gRPC calls in flight that bypass `route` (the *fast path*).
    calls: Calls<'a>,
    /// The fast path's calls that have not started.
    arrivals: Arrivals<'a>,
    /// The futures and response bodies of all other requests (the *general path*).
    lanes: Lanes,
    /// Whether the last poll ran out of time.
    is_behind: bool,
    /// Set while the connection waits for its turn, and serves only what is urgent.
    turn_request: Option<TurnRequest<'a>>,
    pub(super) closing: LingeringClose,
    tick: Interval,
}

/// Holds a turn for one round of the event loop. The connection does its work right afterwards.
async fn use_turn(turn: Turn) {
    // Unlike waking itself, this lets the runtime look at the other sockets first.
    tokio::task::yield_now().await;
    drop(turn);
}

impl<'a> Driver<'a> {
    pub(super) fn new(front: &'a Arc<Front>, remote: Arc<Remote>, connection: Connection) -> Self {
        let mut tick = tokio::time::interval_at(Instant::now() + TICK, TICK);
        // Time in which the member was frozen must not count against its clients' timeouts.
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Driver {
            front,
            remote,
            calls: Calls::new(&front.service, connection.completions.clone()),
            connection,
            arrivals: Arrivals::new(
                &front.service.read_ahead,
                front.service.options().buffer_bytes(),
            ),
            lanes: Lanes::default(),
            is_behind: false,
            turn_request: None,
            closing: LingeringClose::default(),
            tick,
        }
    }

    /// Serves the connection until it is done, or until `end`; returns the socket.
    pub(super) async fn run_until<S: Stream>(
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
                Pause::Offload(after) => {
                    // The select has not polled `end`, which may be what has woken this task.
                    if after == AfterWrite::Sleep && poll_once(&mut end).await.is_some() {
                        return Ok(socket);
                    }
                    socket = self.write_in_background(socket, after).await?;
                }
                Pause::Yield => tokio::task::yield_now().await,
                Pause::Busy => self.request_turn().await,
                Pause::Turn(turn) => use_turn(turn).await,
            }
            // A connection that always has more to do is never pending above.
            if poll_once(&mut end).await.is_some() {
                return Ok(socket);
            }
        }
    }

    /// Joins the queue of busy connections, and uses the turn if it comes soon. Otherwise it leaves
    /// the request in `turn_request`.
    async fn request_turn(&mut self) {
        let front = self.front;
        let mut request: TurnRequest<'a> =
            Box::pin(front.service.busy_turn(self.remote.account().id));
        match tokio::time::timeout(SILENT_WAIT_MAX, &mut request).await {
            Ok(turn) => use_turn(turn).await,
            Err(_elapsed) => self.turn_request = Some(request),
        }
    }

    /// Lends the socket to a background thread for one write. A turn that comes meanwhile is given
    /// up.
    async fn write_in_background<S: Stream>(
        &mut self,
        socket: S,
        after: AfterWrite,
    ) -> Result<S, Fault> {
        let mut writing = pin!(self.connection.buffer().write_in_background(socket, after));
        if let Some(request) = &mut self.turn_request {
            tokio::select! {
                biased;
                socket = &mut writing => return Ok(socket?),
                // The other busy connections must not wait for this write.
                turn = request => drop(turn),
            }
            self.turn_request = None;
        }
        Ok(writing.await?)
    }

    /// Runs until everything is pending, or there is a reason to pause.
    fn poll(
        &mut self,
        socket: &mut impl Stream,
        context: &mut Context<'_>,
    ) -> Poll<Result<Pause, Fault>> {
        // The second poll registers the waker for the next tick.
        while self.tick.poll_tick(context).is_ready() {
            self.connection.tick()?;
            if self.front.service.is_starving() {
                self.connection.evict_stalled_streams();
            }
            self.calls.shrink();
        }
        let Some(request) = &mut self.turn_request else {
            return self.poll_all(socket, context);
        };
        if let Poll::Ready(turn) = request.as_mut().poll(context) {
            self.turn_request = None;
            return Poll::Ready(Ok(Pause::Turn(turn)));
        }
        self.poll_urgent(socket, context)
    }

    /// Serves requests of all kinds, in rounds of reading, answering and writing, until nothing is
    /// ready or a work limit is reached.
    ///
    /// It may return `Pending` only if every source of further work has registered a waker.
    /// Otherwise the connection would hang until its next tick.
    fn poll_all(
        &mut self,
        socket: &mut impl Stream,
        context: &mut Context<'_>,
    ) -> Poll<Result<Pause, Fault>> {
        let bytes_before = self.connection.bytes_moved();
        let was_behind = std::mem::take(&mut self.is_behind);
        if was_behind || !self.arrivals.is_empty() {
            self.read_ahead(socket, context)?;
        }
        let mut timer = WorkTimer::start();
        let mut begun = 0;
        let mut answered = 0;
        for _ in 0..ROUNDS_MAX {
            let was_full = self.connection.output.is_full();
            let arrived = if self.has_request_backlog() {
                // The socket has registered no waker, so another round must follow.
                true
            } else if self.arrivals.is_empty() {
                let arrived = self.connection.poll_read(socket, context)?;
                begun += self.begin_jobs(Start::Now);
                arrived
            } else {
                begun += self.begin_arrivals(&mut timer);
                // The socket was not polled, so another round follows unless the output is full.
                !was_full
            };
            let calls = self.poll_calls(context);
            let streams =
                self.lanes.poll(&Urgency::ALL, STREAMING_MAX, &mut self.connection, context);
            answered += calls.ready + streams.ready;
            self.connection.bound_orphans(self.calls.len());
            self.fill_buffer(context);
            let has_progressed = arrived || calls.ready + streams.ready > 0;
            if self.should_offload_write() {
                if !has_progressed && !was_full && !self.has_work_after_write() {
                    return Poll::Ready(Ok(Pause::Offload(AfterWrite::Sleep)));
                }
                self.extend_write(context);
                return Poll::Ready(Ok(Pause::Offload(AfterWrite::Continue)));
            }
            // While the peer does not read, this is pending; other events still wake the task.
            let flushed = self.connection.buffer().poll_flush(socket, context)?;
            if self.is_finished() {
                return flushed.map(|()| Ok(Pause::Done));
            }
            let is_cut_short = calls.is_cut_short || streams.is_cut_short;
            let is_out_of_time = !is_cut_short && arrived && timer.exceeds(BEGINNING_MAX);
            self.is_behind = is_cut_short || is_out_of_time;
            if self.is_behind || begun >= BEGUN_MAX {
                break;
            }
            // More watches have events, but the node gets to apply commands first (`CARRIED_MAX`).
            if flushed.is_ready() && !self.connection.ready.is_empty() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            // No waker is registered for new bodies, nor for work that waited for room in the
            // buffer.
            let waited_for_room = was_full || self.connection.has_turns();
            let is_unblocked = flushed.is_ready() && waited_for_room;
            let has_more = is_unblocked || self.lanes.has_new_bodies(&Urgency::ALL);
            if !has_progressed && !has_more {
                return Poll::Pending;
            }
        }
        let work = WorkCount {
            steps: begun + answered,
            bytes: self.connection.bytes_moved() - bytes_before,
        };
        // A clock can count a pause of the whole machine as work. That must not send a quiet client
        // into the queue of busy connections.
        if work.is_small() {
            self.is_behind = false;
            return Poll::Ready(Ok(Pause::Yield));
        }
        Poll::Ready(Ok(Pause::Busy))
    }

    /// Serves control frames, renewals and watches while the connection waits for its turn. Other
    /// requests are only queued. Any number of connections may do this in one round of the event
    /// loop, so it reads only once.
    fn poll_urgent(
        &mut self,
        socket: &mut impl Stream,
        context: &mut Context<'_>,
    ) -> Poll<Result<Pause, Fault>> {
        let was_full = self.connection.output.is_full();
        let arrived = if self.can_defer_requests() {
            self.connection.poll_read(socket, context)?
        } else {
            false
        };
        self.begin_jobs(Start::InTurn);
        let streams =
            self.lanes.poll(&Urgency::URGENT, URGENT_STREAMING_MAX, &mut self.connection, context);
        self.fill_buffer(context);
        if self.should_offload_write() {
            return Poll::Ready(Ok(Pause::Offload(AfterWrite::Continue)));
        }
        let flushed = self.connection.buffer().poll_flush(socket, context)?;
        if self.is_finished() {
            return flushed.map(|()| Ok(Pause::Done));
        }
        let has_output =
            was_full || self.connection.has_turns() || !self.connection.ready.is_empty();
        let can_write_more = flushed.is_ready() && has_output;
        let has_more = arrived
            || streams.is_cut_short
            || self.lanes.has_new_bodies(&Urgency::URGENT)
            || can_write_more;
        if has_more { Poll::Ready(Ok(Pause::Yield)) } else { Poll::Pending }
    }

    /// Whether there is memory for the requests that a read may bring, which will have to wait for
    /// the turn.
    fn can_defer_requests(&self) -> bool {
        if self.has_request_backlog() {
            return false;
        }
        if self.lanes.was_used(Urgency::Renewals) {
            return self.arrivals.has_room_in_reserve();
        }
        self.arrivals.has_room()
    }

    /// Whether the buffer is to be written by a background thread. The connection does nothing
    /// until that is done. That is one write which does not wait for the socket, so new watch
    /// events get ahead of the rest of a large response.
    fn should_offload_write(&mut self) -> bool {
        let buffer = self.connection.buffer();
        // A socket that was full at the last attempt takes little at a time.
        if buffer.is_stuck() || !offload::is_worthwhile(buffer.len()) {
            return false;
        }
        // Renewals must not wait for the writes of other connections.
        !(self.lanes.was_used(Urgency::Renewals) && background::is_backlogged())
    }

    /// Whether something is to be done once the buffer is written, for which no waker is registered.
    fn has_work_after_write(&self) -> bool {
        // A full buffer hides the streams that wait for room.
        self.connection.output.is_full()
            || self.connection.has_turns()
            || !self.connection.ready.is_empty()
            || self.lanes.has_new_bodies(&Urgency::ALL)
            || self.is_finished()
    }

    /// Adds further pieces of response bodies to a write that is about to be offloaded. A round
    /// takes only one piece of each body, and a hand-over for each would cost a sixth of a list.
    fn extend_write(&mut self, context: &mut Context<'_>) {
        let before = self.connection.buffer().len();
        for _ in 0..ROUNDS_MAX {
            let has_room = self.connection.buffer().len() < offload::BATCH_BYTES_MAX;
            if !has_room || !self.lanes.has_new_bodies(&Urgency::ALL) {
                break;
            }
            let streams =
                self.lanes.poll(&Urgency::ALL, STREAMING_MAX, &mut self.connection, context);
            self.fill_buffer(context);
            if streams.is_cut_short {
                break;
            }
        }
        let added = self.connection.buffer().len() - before;
        if added > 0 {
            offload::count(added);
        }
    }

    /// Puts everything that is ready to be sent into the buffer.
    fn fill_buffer(&mut self, context: &mut Context<'_>) {
        self.connection.replenish_windows();
        self.send_watch_events(context);
        self.pump();
        self.connection.probe.acknowledge_if_due(&mut self.connection.output);
        self.closing.note_write(self.connection.buffer().len());
    }

    /// Fetches watch events from the store and sends them, for at most `CARRIED_MAX` streams, while
    /// the buffer has room.
    fn send_watch_events(&mut self, context: &mut Context<'_>) {
        self.connection.completions.clone().take_ready(&mut self.connection.ready, context.waker());
        let mut last_message = LastMessage::default();
        let mut sent_bytes = 0;
        for _ in 0..CARRIED_MAX {
            let Some((watched, stream)) = self.connection.next_ready() else { break };
            let connection = &mut self.connection;
            let mut is_queued = false;
            let put = |payload: Payload| {
                sent_bytes += payload.len() as u64;
                is_queued |= connection.put_message(stream, payload);
            };
            let has_more = self.front.service.drain_watch(watched, &mut last_message, put);
            if has_more {
                self.connection.ready.push_back((watched, stream));
            }
            if is_queued {
                self.pump();
            }
        }
        if sent_bytes > 0 {
            self.front.service.metrics().sent_bytes.fetch_add(sent_bytes, Relaxed);
            self.remote.account().add(Load { sent_bytes, ..Load::default() });
        }
    }

    /// Whether so many requests wait for their start that no more may be read.
    ///
    /// A response counts against the memory budget only once it exists. Without this limit, a
    /// client that sends requests faster than they are answered would get all of them admitted
    /// before the budget refuses the first.
    fn has_request_backlog(&self) -> bool {
        self.lanes.new_requests(Urgency::Ordinary) >= DEFERRED_REQUESTS_MAX
    }

    /// Moves queued data into the buffer, and schedules the bodies whose streams have room for
    /// more.
    fn pump(&mut self) {
        for (id, body, abort) in self.connection.pump() {
            if let Some(stream) = self.connection.streams.get(&id) {
                self.lanes.push_body(stream.source.urgency, id, body, abort);
            }
        }
    }

    /// Empties the socket into `arrivals`, as far as time and memory allow.
    fn read_ahead(
        &mut self,
        socket: &mut impl Stream,
        context: &mut Context<'_>,
    ) -> Result<(), Fault> {
        let mut timer = WorkTimer::start();
        while self.arrivals.has_room()
            && !self.has_request_backlog()
            && !timer.exceeds(READING_AHEAD_MAX)
        {
            let arrived = self.connection.poll_read(socket, context)?;
            if !arrived {
                break;
            }
            self.begin_jobs(Start::InTurn);
        }
        Ok(())
    }

    /// Starts calls that were read ahead; returns the number of those that are now in flight.
    fn begin_arrivals(&mut self, timer: &mut WorkTimer) -> usize {
        let before = self.calls.len();
        while !self.connection.output.is_full()
            && let Some(arrival) = self.arrivals.pop()
        {
            // The client may have reset the stream while the call waited.
            if self.connection.streams.contains_key(&arrival.stream) {
                self.begin_call(arrival);
            }
            if self.calls.len() - before >= BEGUN_MAX || timer.exceeds(BEGINNING_MAX) {
                break;
            }
        }
        self.calls.len() - before
    }

    /// Starts a unary call, and sends its response if that is ready at once.
    fn begin_call(&mut self, Arrival { stream, call, message, at }: Arrival) {
        // Refusing a call is better than executing it and then dropping its response.
        if self.connection.is_hoarding() {
            let status = status::not_begun();
            self.front.service.metrics().start_call(call.method, &call.metadata).end(status.code);
            self.connection.answer(stream, Err(status));
        } else if let Some((_, answer)) = self.calls.begin(stream, call, message, at) {
            self.connection.answer(stream, answer);
        }
    }

    /// Takes the requests that the connection has parsed, and returns their number. Calls of the
    /// fast path start as `start` says. The others are queued in `lanes`.
    fn begin_jobs(&mut self, start: Start) -> usize {
        if self.connection.jobs.is_empty() {
            return 0;
        }
        let mut jobs = std::mem::take(&mut self.connection.jobs);
        let count = jobs.len();
        let at = Instant::now();
        let messages = self.connection.take_messages();
        for job in jobs.drain(..) {
            match job {
                Job::Call(stream, call, message) if start == Start::Now => {
                    let message = message.slice_of(&messages);
                    self.begin_call(Arrival { stream, call, message, at });
                }
                Job::Call(stream, call, message) => {
                    // A waiting call must not keep the messages of the whole read in memory.
                    let message = message.copy_from(&messages);
                    self.arrivals.push(Arrival { stream, call, message, at });
                }
                Job::Route(id, mut request, abort) => {
                    // The client may have reset the stream within the same read.
                    let Some(stream) = self.connection.streams.get_mut(&id) else { continue };
                    stream.source.urgency = Urgency::of(request.uri().path());
                    request.extensions_mut().insert(self.remote.clone());
                    let front = self.front.clone();
                    let answering = async move { (id, route(&front, *request).await) };
                    self.lanes.push_request(stream.source.urgency, Box::pin(answering), abort);
                }
            }
        }
        // The empty vector keeps its capacity for the next read.
        self.connection.jobs = jobs;
        count
    }

    /// Answers the unary calls that are ready, as far as time allows.
    fn poll_calls(&mut self, context: &mut Context<'_>) -> PollSummary {
        self.calls.refresh(context);
        let mut timer = WorkTimer::start();
        let mut polled = PollSummary::default();
        while let Some((stream, answer)) = self.calls.next_answer(context) {
            self.connection.answer(stream, answer);
            polled.ready += 1;
            if polled.ready.is_multiple_of(ANSWERS_UNTIMED) && timer.exceeds(ANSWERING_MAX) {
                polled.is_cut_short = true;
                break;
            }
        }
        polled
    }

    /// Whether the connection has ended, and all its output is written.
    pub(super) fn is_done(&mut self) -> bool {
        let is_flushed =
            self.connection.buffer().len() == 0 && !self.connection.buffer().is_stuck();
        is_flushed && self.is_finished()
    }

    /// Whether only the flush of the output remains.
    fn is_finished(&self) -> bool {
        self.connection.is_finished() && self.calls.len() == 0 && self.arrivals.is_empty()
    }
}
