//! Runs a plan: keeps its connections busy and accounts for every request.
//!
//! Each request ends as succeeded, failed, dropped before its start, or without a response at the
//! end. A lost connection is replaced by one to the next endpoint, so that a run continues through
//! a failover and shows it.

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
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// The timeout for that connection.
const AGAIN_MAX: Duration = Duration::from_secs(1);

/// The state shared by all connections of a run.
pub struct Shared {
    /// The start of the measured part.
    begin: Instant,
    /// No request starts after this.
    end: Instant,
    /// Whether requests are counted by their (intended) start and awaited at the end; otherwise by
    /// their end.
    by_start: bool,
    /// The number of measured requests that may still start.
    left: AtomicU64,
    stopped: OnceLock<Instant>,
    /// Requests that have succeeded so far, for a progress bar.
    pub done: AtomicU64,
    /// Connections to wake at the end of the run, because a silent server does not.
    sleeping: Mutex<Vec<Waker>>,
}

impl Shared {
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

    /// Whether a request with this (intended) start that ends now is counted.
    fn counts(&self, began: Instant, now: Instant) -> bool {
        let moment = if self.by_start { began } else { now };
        self.begin <= moment && moment <= self.end
    }

    /// Takes a request from the number that may still start; the warm-up's are unlimited.
    fn take_one(&self, moment: Instant) -> bool {
        let is_free = moment < self.begin || self.left.load(Relaxed) == u64::MAX;
        is_free || self.left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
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
struct Measured {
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
pub async fn run(plan: &Plan, mut watching: impl FnMut(&Shared)) -> Result<Outcome> {
    plan.check().map_err(|why| anyhow!(why))?;
    let mut lost = BTreeMap::new();
    let opened = Connection::connect_all(&plan.endpoints, plan.connections, &mut lost).await?;
    let book = match &plan.history {
        Some(path) => {
            Some(Book::create(path).with_context(|| format!("cannot write {}", path.display()))?)
        }
        None => None,
    };
    // Before the clock starts: making long values, or many timers, is no wait for the server.
    let mut lanes = Vec::with_capacity(opened.len());
    for (lane, connection) in opened.into_iter().enumerate() {
        let alarm = (plan.pace != Pace::Closed).then(Alarm::new).transpose()?;
        lanes.push((connection, Workload::new(plan, lane as u64), alarm));
    }
    let start = Instant::now();
    let begin = start + plan.warmup;
    let shared = Arc::new(Shared {
        begin,
        end: begin.checked_add(plan.end.after).unwrap_or(begin + Duration::from_secs(86_400 * 365)),
        by_start: plan.pace != Pace::Closed || plan.end.requests != u64::MAX,
        left: AtomicU64::new(plan.end.requests),
        stopped: OnceLock::new(),
        done: AtomicU64::new(0),
        sleeping: Mutex::default(),
    });
    let measured = Rc::new(RefCell::new(Measured {
        meter: Meter::default(),
        writes: matches!(plan.kind, Kind::Mixed { .. }).then(Meter::default),
        timeline: Timeline::new(plan.end.after),
    }));
    let tasks = tokio::task::LocalSet::new();
    let mut running = tokio::task::JoinSet::new();
    for (lane, (connection, workload, alarm)) in lanes.into_iter().enumerate() {
        let run = Run {
            connection: Some(connection),
            plan: plan.clone(),
            lane,
            workload,
            history: book.clone().map(History::new),
            shared: shared.clone(),
            measured: measured.clone(),
            pending: Vec::new(),
            schedule: match plan.pace {
                Pace::Closed => None,
                Pace::Open { rate } => alarm.map(|alarm| Schedule {
                    alarm,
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
    let mut last = begin;
    let mut ends = Ends { waiting: Waiting::default(), lost, connected: 0 };
    let mut compactions = Compactions::default();
    tasks
        .run_until(async {
            let mut compacting =
                std::pin::pin!(compactions.repeat(&plan.endpoints, plan.compact_every));
            let mut beat = tokio::time::interval(Duration::from_millis(100));
            let warm = tokio::time::sleep_until(begin.into());
            tokio::pin!(warm);
            let mut is_warm = false;
            loop {
                tokio::select! {
                    () = &mut warm, if !is_warm => {
                        is_warm = true;
                        watching(&shared);
                    }
                    never = &mut compacting => match never {},
                    _ = beat.tick() => {
                        watching(&shared);
                        if shared.is_over(Instant::now()) {
                            shared.wake_all();
                        }
                    }
                    ended = running.join_next() => match ended {
                        None => break,
                        Some(part) => last = last.max(ends.add(part?)),
                    },
                }
            }
            anyhow::Ok(())
        })
        .await?;
    if let (Some(book), Some(path)) = (book, &plan.history) {
        book.borrow_mut().finish().with_context(|| format!("cannot write {}", path.display()))?;
    }
    let Measured { meter, writes, timeline } = measured.borrow().clone();
    let Ends { waiting, lost, connected } = ends;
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

/// How the connections of a run have ended.
struct Ends {
    waiting: Waiting,
    lost: BTreeMap<String, u64>,
    connected: usize,
}

impl Ends {
    /// Adds one connection; returns the time of its last response.
    fn add(&mut self, part: Run) -> Instant {
        for (why, count) in part.lost {
            *self.lost.entry(why).or_default() += count;
        }
        let Some(connection) = part.connection else { return part.last };
        self.connected += 1;
        // If responses were awaited, the missing ones have been counted as failed.
        let awaited = part.shared.by_start && part.shared.stopped.get().is_none();
        let now = Instant::now();
        let end = part.shared.stopped.get().copied().unwrap_or(part.shared.end).min(now);
        for token in connection.wire.tokens().filter(|_| !awaited) {
            self.waiting.count += 1;
            let waited = end.saturating_duration_since(part.start + Duration::from_nanos(token));
            self.waiting.longest = self.waiting.longest.max(waited);
        }
        part.last
    }
}

/// The part of a run on one connection.
struct Run {
    /// `None` after the connection was lost.
    connection: Option<Connection>,
    plan: Plan,
    lane: usize,
    workload: Workload,
    /// The recorder of the history.
    history: Option<History>,
    shared: Arc<Shared>,
    measured: Rc<RefCell<Measured>>,
    pending: Vec<(u64, Option<String>, u64)>,
    schedule: Option<Schedule>,
    /// A token is the time since then in nanoseconds; odd ones belong to writes.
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

impl Run {
    async fn drive(mut self) -> Run {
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
                self.give_up_what_waits(&connection);
                self.connection = Some(connection);
                break;
            };
            self.lose(&connection, &format!("{}: {why:#}", connection.endpoint));
            // Gives up an endpoint that has never responded.
            if self.has_heard {
                self.connection = self.connect_again().await;
            }
        }
        self.drop_what_never_began();
        self
    }

    /// Connects to the next reachable endpoint, unless the run ends first.
    async fn connect_again(&mut self) -> Option<Connection> {
        while !self.shared.is_over(Instant::now()) {
            tokio::time::sleep(AGAIN_AFTER).await;
            self.lane += 1;
            let endpoint = self.plan.endpoints[self.lane % self.plan.endpoints.len()];
            if let Ok(Ok(connection)) =
                tokio::time::timeout(AGAIN_MAX, Connection::connect(endpoint)).await
            {
                return Some(connection);
            }
        }
        None
    }

    fn poll(&mut self, connection: &mut Connection, context: &mut Context<'_>) -> Poll<Result<()>> {
        // Yields to other tasks of this thread after some reads.
        for _ in 0..16 {
            let now = Instant::now();
            if self.shared.is_over(now) && self.has_finished(connection, now) {
                return Poll::Ready(Ok(()));
            }
            if let Err(error) = self.begin(connection, now, context) {
                return Poll::Ready(Err(error));
            }
            if let Err(error) = connection.poll_write(context) {
                return Poll::Ready(Err(error));
            }
            let (pending, history, start) = (&mut self.pending, &mut self.history, self.start);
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
                    pending.push((token, failure, bytes));
                }
            });
            self.has_heard |= !self.pending.is_empty();
            self.account();
            match read {
                Err(error) => return Poll::Ready(Err(error)),
                Ok(true) => {}
                Ok(false) => return Poll::Pending,
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Whether the end has passed and no response is awaited.
    fn has_finished(&self, connection: &Connection, now: Instant) -> bool {
        if !self.shared.by_start
            || self.shared.stopped.get().is_some()
            || now > self.shared.end + GRACE
        {
            return true;
        }
        let may_begin = self.shared.left.load(Relaxed) > 0 && now < self.shared.end + LATE_MAX;
        let is_due =
            |schedule: &Schedule| !schedule.backlog.is_empty() || schedule.next < self.shared.end;
        connection.wire.under_way() == 0
            && !(may_begin && self.schedule.as_ref().is_some_and(is_due))
    }

    /// Starts the requests that are due, as far as streams are available.
    fn begin(
        &mut self,
        connection: &mut Connection,
        now: Instant,
        context: &mut Context<'_>,
    ) -> Result<()> {
        if connection.wire.is_used_up() && connection.wire.under_way() == 0 {
            bail!("the connection ran out of stream IDs");
        }
        let (start, workload, history) = (self.start, &mut self.workload, &mut self.history);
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
            connection.wire.under_way() < self.plan.streams && connection.wire.has_room()
        };
        let Some(schedule) = &mut self.schedule else {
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
            schedule.come_to(now, &self.shared, self.plan.backlog_max);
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
        let Measured { meter, writes, timeline } = &mut *self.measured.borrow_mut();
        for (token, failure, bytes) in self.pending.drain(..) {
            let began = self.start + Duration::from_nanos(token);
            if !self.shared.counts(began, now) {
                continue;
            }
            self.last = now;
            match failure {
                None => {
                    meter.well(since, now - began, bytes);
                    timeline.well(since, now - began);
                    if let Some(writes) = writes.as_mut().filter(|_| token & 1 == 1) {
                        writes.well(since, now - began, bytes);
                    }
                    self.shared.done.fetch_add(1, Relaxed);
                }
                Some(what) => {
                    meter.badly(&what);
                    timeline.badly(since);
                }
            }
        }
    }

    /// Handles a lost connection: the outcome of its requests is unknown.
    fn lose(&mut self, connection: &Connection, why: &str) {
        self.history.iter_mut().for_each(History::give_up);
        *self.lost.entry(why.to_owned()).or_default() += 1;
        let what = format!("the connection was lost ({why})");
        self.pending.extend(connection.wire.tokens().map(|token| (token, Some(what.clone()), 0)));
        self.account();
        self.workload.forget_leases();
    }

    /// Counts requests that were awaited in vain as failed.
    fn give_up_what_waits(&mut self, connection: &Connection) {
        if !self.shared.by_start || self.shared.stopped.get().is_some() {
            return;
        }
        for token in connection.wire.tokens() {
            if self.start + Duration::from_nanos(token) >= self.shared.begin {
                self.measured.borrow_mut().meter.badly("no response within ten seconds of the end");
            }
        }
    }

    /// Counts requests that were due and did not start as dropped.
    fn drop_what_never_began(&mut self) {
        let Some(schedule) = &mut self.schedule else { return };
        if self.shared.left.load(Relaxed) == 0 {
            return;
        }
        let until = self.shared.stopped.get().copied().unwrap_or(self.shared.end);
        let meter = &mut self.measured.borrow_mut().meter;
        meter.dropped += schedule.come_to(until, &self.shared, 0);
        let begin = self.shared.begin;
        meter.dropped +=
            schedule.backlog.iter().filter(|intended| **intended >= begin).count() as u64;
    }
}

impl Schedule {
    /// Adds the requests due by now to the backlog; returns the number of measured ones that did
    /// not fit.
    fn come_to(&mut self, now: Instant, shared: &Shared, backlog_max: usize) -> u64 {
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
