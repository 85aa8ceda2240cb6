//! Runs a plan: keeps its connections busy and accounts for every request.
//!
//! Each request ends as succeeded, failed, dropped before its start, or without a response at the
//! end. A lost connection is replaced by one to the next endpoint, so that a run continues through
//! a failover and shows it.
//!
//! Each connection is driven by a `Lane`, and all lanes share one thread. A request is identified
//! by a *token*: its start in nanoseconds since the start of the run. Odd tokens belong to writes.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use synod_api::Method;
use tokio::task::JoinSet;

use crate::compact::Compactions;
use crate::connection::Connection;
pub use crate::fill::{fill, fill_with};
use crate::history::{Book, History};
use crate::measure::Meter;
use crate::pace::Alarm;
use crate::plan::{Kind, Pace, Plan};
use crate::timeline::Timeline;
use crate::wire::{Received, Wants};
use crate::workload::Workload;

/// How long responses are awaited after the end, if every started request is counted.
const GRACE: Duration = Duration::from_secs(10);
/// How long after the end requests may still start that were due before it.
const LATE_MAX: Duration = Duration::from_secs(1);
/// The pause before a lost connection is replaced.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// The timeout for replacing a lost connection.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The state shared by all connections of a run.
pub struct Shared {
    /// The start of the measured part.
    begin: Instant,
    /// No request starts after this.
    end: Instant,
    /// Whether requests are counted by their (intended) start and awaited at the end; otherwise by
    /// their end.
    by_start: bool,
    /// The number of measured requests that may still start; `u64::MAX` if there is no limit.
    left: AtomicU64,
    /// When [`Shared::stop`] was first called.
    stopped: OnceLock<Instant>,
    /// Requests that have succeeded so far, for a progress bar.
    pub done: AtomicU64,
    /// Connections to wake at the end of the run, because a silent server does not.
    sleeping: Mutex<Vec<Waker>>,
}

impl Shared {
    /// Creates the state of a run whose measured part starts at `begin`.
    fn new(plan: &Plan, begin: Instant) -> Shared {
        Shared {
            begin,
            end: begin
                .checked_add(plan.end.after)
                .unwrap_or(begin + Duration::from_secs(86_400 * 365)),
            by_start: plan.pace != Pace::Closed || plan.end.requests != u64::MAX,
            left: AtomicU64::new(plan.end.requests),
            stopped: OnceLock::new(),
            done: AtomicU64::new(0),
            sleeping: Mutex::default(),
        }
    }

    /// Ends the run early; the results until then are valid.
    pub fn stop(&self) {
        self.stopped.get_or_init(Instant::now);
    }

    /// Whether the warm-up is over.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        Instant::now() >= self.begin
    }

    fn is_over(&self, now: Instant) -> bool {
        now >= self.end || self.stopped.get().is_some() || self.left.load(Relaxed) == 0
    }

    /// Whether the requests in flight at the end are awaited, and fail if no response comes.
    fn awaits_responses(&self) -> bool {
        self.by_start && self.stopped.get().is_none()
    }

    /// Whether a request with this (intended) start that ends now is counted.
    fn counts(&self, began: Instant, now: Instant) -> bool {
        let moment = if self.by_start { began } else { now };
        self.begin <= moment && moment <= self.end
    }

    /// Takes a request from the number that may still start; the warm-up's are unlimited.
    fn take_one(&self, moment: Instant) -> bool {
        let is_free = moment < self.begin || self.left.load(Relaxed) == u64::MAX;
        is_free || self.left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
    }

    fn wake_all(&self) {
        self.sleeping
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .for_each(Waker::wake_by_ref);
    }
}

/// What the connections of a run have measured together: a histogram for each would take a quarter
/// of a megabyte.
#[derive(Clone)]
struct Measurements {
    meter: Meter,
    /// The same for the writes only, in a mixed load.
    writes: Option<Meter>,
    timeline: Timeline,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The latencies and errors.
    pub meter: Meter,
    /// The same for the writes only, in a mixed load.
    pub writes: Option<Meter>,
    /// The results over time.
    pub timeline: Timeline,
    /// The duration of the measured part.
    pub elapsed: Duration,
    /// Requests in flight at the end, which neither succeeded nor failed.
    pub waiting: Waiting,
    /// Lost and failed connections, by reason.
    pub lost: BTreeMap<String, u64>,
    /// Connections that were open at the end.
    pub connected: usize,
    /// The compactions, including those of the warm-up.
    pub compactions: Compactions,
}

/// Requests without a response at the end of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// Their number.
    pub count: u64,
    /// How long the oldest had waited.
    pub longest: Duration,
}

/// Runs a plan to its end. `watching` is called about ten times a second, and when the warm-up is
/// over.
///
/// # Errors
/// If the plan is invalid, no connection can be made, or every connection was lost before the
/// measured part.
pub async fn run(plan: &Plan, watching: impl FnMut(&Shared)) -> Result<Outcome> {
    plan.check().map_err(|why| anyhow!(why))?;
    let mut lost = BTreeMap::new();
    let opened = Connection::connect_all(&plan.endpoints, plan.connections, &mut lost).await?;
    let book = match &plan.history {
        Some(path) => {
            Some(Book::create(path).with_context(|| format!("cannot write {}", path.display()))?)
        }
        None => None,
    };
    // Creating long values or many timers takes time. It must not count as the server's latency, so
    // it happens before the clock starts.
    let mut lanes = Vec::with_capacity(opened.len());
    for (lane, connection) in opened.into_iter().enumerate() {
        let alarm = (plan.pace != Pace::Closed).then(Alarm::new).transpose()?;
        lanes.push((connection, Workload::new(plan, lane as u64), alarm));
    }
    let start = Instant::now();
    let begin = start + plan.warmup;
    let shared = Arc::new(Shared::new(plan, begin));
    let measured = Rc::new(RefCell::new(Measurements {
        meter: Meter::default(),
        writes: matches!(plan.kind, Kind::Mixed { .. }).then(Meter::default),
        timeline: Timeline::new(plan.end.after),
    }));
    let tasks = tokio::task::LocalSet::new();
    let mut running = JoinSet::new();
    for (lane, (connection, workload, alarm)) in lanes.into_iter().enumerate() {
        let run = Lane {
            connection: Some(connection),
            plan: plan.clone(),
            endpoint_index: lane,
            workload,
            history: book.clone().map(History::new),
            shared: shared.clone(),
            measured: measured.clone(),
            pending: Vec::new(),
            schedule: match plan.pace {
                Pace::Closed => None,
                Pace::Open { rate } => alarm.map(|alarm| Schedule {
                    alarm,
                    // The lanes take turns, so that their requests are evenly spaced.
                    next: start + Duration::from_secs_f64(lane as f64 / rate),
                    every: Duration::from_secs_f64(plan.connections as f64 / rate),
                    backlog: VecDeque::new(),
                }),
            },
            start,
            last: begin,
            has_heard: false,
            lost: BTreeMap::new(),
        };
        running.spawn_local_on(tokio::task::unconstrained(run.drive()), &tasks);
    }
    let mut ends = LaneTotals { waiting: Waiting::default(), lost, connected: 0, last: begin };
    let compactions =
        tasks.run_until(supervise(plan, &shared, running, &mut ends, watching)).await?;
    if let (Some(book), Some(path)) = (book, &plan.history) {
        book.borrow_mut().finish().with_context(|| format!("cannot write {}", path.display()))?;
    }
    let Measurements { meter, writes, timeline } = measured.borrow().clone();
    let LaneTotals { waiting, lost, connected, last } = ends;
    if connected == 0 && meter.succeeded() == 0 {
        let reasons: Vec<String> = lost.into_keys().collect();
        bail!("every connection was lost: {}", reasons.join("; "));
    }
    // A pause without responses at the end counts, unless all requests were complete.
    let until = match shared.stopped.get() {
        Some(stopped) => *stopped,
        None if shared.left.load(Relaxed) == 0 => last,
        None => shared.end,
    };
    let elapsed = last.max(until).saturating_duration_since(begin);
    Ok(Outcome { meter, writes, timeline, elapsed, waiting, lost, connected, compactions })
}

/// Compacts and calls `watching` until all lanes have ended, and adds each lane to `ends`.
async fn supervise(
    plan: &Plan,
    shared: &Shared,
    mut lanes: JoinSet<Lane>,
    ends: &mut LaneTotals,
    mut watching: impl FnMut(&Shared),
) -> Result<Compactions> {
    let mut compactions = Compactions::default();
    {
        let mut compacting =
            std::pin::pin!(compactions.repeat(&plan.endpoints, plan.compact_every));
        let mut ticks = tokio::time::interval(Duration::from_millis(100));
        let mut warm_up = std::pin::pin!(tokio::time::sleep_until(shared.begin.into()));
        let mut is_warm = false;
        loop {
            tokio::select! {
                () = &mut warm_up, if !is_warm => {
                    is_warm = true;
                    watching(shared);
                }
                never = &mut compacting => match never {},
                _ = ticks.tick() => {
                    watching(shared);
                    if shared.is_over(Instant::now()) {
                        shared.wake_all();
                    }
                }
                ended = lanes.join_next() => match ended {
                    None => break,
                    Some(lane) => ends.add(lane?),
                },
            }
        }
    }
    Ok(compactions)
}

/// How the connections of a run have ended.
struct LaneTotals {
    waiting: Waiting,
    lost: BTreeMap<String, u64>,
    connected: usize,
    /// The time of the last counted response on any connection.
    last: Instant,
}

impl LaneTotals {
    fn add(&mut self, lane: Lane) {
        self.last = self.last.max(lane.last);
        for (why, count) in lane.lost {
            *self.lost.entry(why).or_default() += count;
        }
        let Some(connection) = lane.connection else { return };
        self.connected += 1;
        // If responses were awaited, the missing ones have been counted as failed.
        if lane.shared.awaits_responses() {
            return;
        }
        let now = Instant::now();
        let end = lane.shared.stopped.get().copied().unwrap_or(lane.shared.end).min(now);
        for token in connection.wire.tokens() {
            self.waiting.count += 1;
            let waited = end.saturating_duration_since(lane.start + Duration::from_nanos(token));
            self.waiting.longest = self.waiting.longest.max(waited);
        }
    }
}

/// A request that has ended.
struct Completion {
    token: u64,
    failure: Option<String>,
    /// The size of the response.
    bytes: u64,
}

/// The part of a run on one connection, and on the connections that replace it.
struct Lane {
    /// `None` after the connection was lost.
    connection: Option<Connection>,
    plan: Plan,
    /// The position among the endpoints, modulo their number. Each attempt to reconnect advances
    /// it.
    endpoint_index: usize,
    workload: Workload,
    /// The recorder of the history.
    history: Option<History>,
    shared: Arc<Shared>,
    measured: Rc<RefCell<Measurements>>,
    /// The requests that have ended and are not counted yet.
    pending: Vec<Completion>,
    /// `None` in a closed loop.
    schedule: Option<Schedule>,
    /// The start of the warm-up, from which tokens count.
    start: Instant,
    /// The time of the last counted response.
    last: Instant,
    /// Whether any server ever responded on this connection.
    has_heard: bool,
    lost: BTreeMap<String, u64>,
}

/// The due times of an open loop's requests.
struct Schedule {
    alarm: Alarm,
    next: Instant,
    every: Duration,
    /// Requests that are due and wait for a stream.
    backlog: VecDeque<Instant>,
}

impl Lane {
    /// Sends requests until the run is over, and returns the lane for its final counts.
    async fn drive(mut self) -> Lane {
        let shared = self.shared.clone();
        poll_fn(|context| {
            let mut sleeping = shared.sleeping.lock().unwrap_or_else(PoisonError::into_inner);
            sleeping.push(context.waker().clone());
            Poll::Ready(())
        })
        .await;
        while let Some(mut connection) = self.connection.take() {
            connection.wire.set_deadline(self.plan.deadline);
            let outcome = poll_fn(|context| self.poll(&mut connection, context)).await;
            let Err(why) = outcome else {
                self.history.iter_mut().for_each(History::give_up);
                self.fail_unanswered(&connection);
                self.connection = Some(connection);
                break;
            };
            self.lose(&connection, &format!("{}: {why:#}", connection.endpoint));
            // Gives up an endpoint that has never responded.
            if self.has_heard {
                self.connection = self.reconnect().await;
            }
        }
        self.drop_unsent();
        self
    }

    /// Connects to the next reachable endpoint, unless the run ends first.
    async fn reconnect(&mut self) -> Option<Connection> {
        while !self.shared.is_over(Instant::now()) {
            tokio::time::sleep(RECONNECT_DELAY).await;
            self.endpoint_index += 1;
            let endpoint = self.plan.endpoints[self.endpoint_index % self.plan.endpoints.len()];
            if let Ok(Ok(connection)) =
                tokio::time::timeout(RECONNECT_TIMEOUT, Connection::connect(endpoint)).await
            {
                return Some(connection);
            }
        }
        None
    }

    /// Sends requests and counts responses. It is ready when the run is over, or with an error when
    /// the connection is lost.
    fn poll(&mut self, connection: &mut Connection, context: &mut Context<'_>) -> Poll<Result<()>> {
        // Yields to other tasks of this thread after some reads.
        for _ in 0..16 {
            let now = Instant::now();
            if self.shared.is_over(now) && self.has_finished(connection, now) {
                return Poll::Ready(Ok(()));
            }
            self.begin(connection, now, context)?;
            connection.poll_write(context)?;
            let pending = &mut self.pending;
            let history = &mut self.history;
            let start = self.start;
            let read = connection.poll_read(context, &mut |received| {
                if let Received::Ended { token, failure, bytes, message } = received {
                    if let Some(history) = history {
                        history.ended(
                            token,
                            failure.is_some(),
                            &message,
                            start.elapsed().as_nanos() as u64,
                        );
                    }
                    pending.push(Completion { token, failure, bytes });
                }
            });
            self.has_heard |= !self.pending.is_empty();
            // Responses that arrived before an error still count.
            self.account();
            let may_read_more = read?;
            if !may_read_more {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Whether the end has passed and no response is awaited.
    fn has_finished(&self, connection: &Connection, now: Instant) -> bool {
        if !self.shared.awaits_responses() || now > self.shared.end + GRACE {
            return true;
        }
        let may_begin = self.shared.left.load(Relaxed) > 0 && now < self.shared.end + LATE_MAX;
        let is_due =
            |schedule: &Schedule| !schedule.backlog.is_empty() || schedule.next < self.shared.end;
        let has_more_to_send = may_begin && self.schedule.as_ref().is_some_and(is_due);
        connection.wire.in_flight() == 0 && !has_more_to_send
    }

    /// Starts the requests that are due, as far as streams are available.
    fn begin(
        &mut self,
        connection: &mut Connection,
        now: Instant,
        context: &mut Context<'_>,
    ) -> Result<()> {
        if connection.wire.is_used_up() && connection.wire.in_flight() == 0 {
            bail!("the connection ran out of stream IDs");
        }
        let start = self.start;
        let workload = &mut self.workload;
        let history = &mut self.history;
        let mut next = |moment: Instant| {
            let nanos = moment.saturating_duration_since(start).as_nanos() as u64;
            match history {
                Some(history) => {
                    let (ask, token) = history.ask(workload, nanos);
                    (ask, token, Wants::Answer)
                }
                None => {
                    let ask = workload.ask();
                    let is_write = ask.method == Method::Put;
                    (ask, nanos & !1 | u64::from(is_write), Wants::End)
                }
            }
        };
        let has_room = |connection: &Connection| {
            connection.wire.in_flight() < self.plan.streams && connection.wire.has_room()
        };
        let Some(schedule) = &mut self.schedule else {
            // A closed loop fills every free stream.
            while now < self.shared.end && has_room(connection) && self.shared.take_one(now) {
                let (ask, token, wants) = next(now);
                connection.wire.begin(&ask, token, wants);
            }
            return Ok(());
        };
        // Requests left over from the warm-up would delay those of the measured part.
        while now >= self.shared.begin
            && schedule.backlog.front().is_some_and(|due| *due < self.shared.begin)
        {
            schedule.backlog.pop_front();
        }
        self.measured.borrow_mut().meter.dropped +=
            schedule.advance_to(now, &self.shared, self.plan.backlog_max);
        while now < self.shared.end + LATE_MAX
            && has_room(connection)
            && let Some(intended) = schedule.backlog.front().copied()
            && self.shared.take_one(intended)
        {
            schedule.backlog.pop_front();
            let (ask, token, wants) = next(intended);
            connection.wire.begin(&ask, token, wants);
        }
        if now < self.shared.end {
            schedule.alarm.wake_at(schedule.next.min(self.shared.end), context)?;
        }
        Ok(())
    }

    /// Counts completed requests.
    fn account(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let now = Instant::now();
        let since = now.saturating_duration_since(self.shared.begin);
        let Measurements { meter, writes, timeline } = &mut *self.measured.borrow_mut();
        for Completion { token, failure, bytes } in self.pending.drain(..) {
            let began = self.start + Duration::from_nanos(token);
            if !self.shared.counts(began, now) {
                continue;
            }
            self.last = now;
            match failure {
                None => {
                    meter.record_success(since, now - began, bytes);
                    timeline.record_success(since, now - began);
                    let is_write = token & 1 == 1;
                    if is_write && let Some(writes) = writes {
                        writes.record_success(since, now - began, bytes);
                    }
                    self.shared.done.fetch_add(1, Relaxed);
                }
                Some(what) => {
                    meter.record_failure(&what);
                    timeline.record_failure(since);
                }
            }
        }
    }

    /// Handles a lost connection: the outcome of its requests is unknown.
    fn lose(&mut self, connection: &Connection, why: &str) {
        self.history.iter_mut().for_each(History::give_up);
        *self.lost.entry(why.to_owned()).or_default() += 1;
        let what = format!("the connection was lost ({why})");
        for token in connection.wire.tokens() {
            self.pending.push(Completion { token, failure: Some(what.clone()), bytes: 0 });
        }
        self.account();
        self.workload.forget_leases();
    }

    /// Counts requests that were awaited in vain as failed.
    fn fail_unanswered(&mut self, connection: &Connection) {
        if !self.shared.awaits_responses() {
            return;
        }
        for token in connection.wire.tokens() {
            if self.start + Duration::from_nanos(token) >= self.shared.begin {
                self.measured
                    .borrow_mut()
                    .meter
                    .record_failure("no response within ten seconds of the end");
            }
        }
    }

    /// Counts requests that were due and did not start as dropped.
    fn drop_unsent(&mut self) {
        let Some(schedule) = &mut self.schedule else { return };
        if self.shared.left.load(Relaxed) == 0 {
            return;
        }
        let until = self.shared.stopped.get().copied().unwrap_or(self.shared.end);
        let meter = &mut self.measured.borrow_mut().meter;
        meter.dropped += schedule.advance_to(until, &self.shared, 0);
        let begin = self.shared.begin;
        meter.dropped +=
            schedule.backlog.iter().filter(|intended| **intended >= begin).count() as u64;
    }
}

impl Schedule {
    /// Adds the requests due by now to the backlog; returns the number of measured ones that did
    /// not fit.
    fn advance_to(&mut self, now: Instant, shared: &Shared, backlog_max: usize) -> u64 {
        let mut dropped = 0;
        while self.next <= now && self.next < shared.end {
            if self.backlog.len() < backlog_max {
                self.backlog.push_back(self.next);
            } else if self.next >= shared.begin {
                dropped += 1;
            }
            self.next += self.every;
        }
        dropped
    }
}
