//! The watch benchmark: events per second, and their latency.
//!
//! Each watcher has its own stream. A writer puts values that begin with the time at which they
//! were sent, or were due at a fixed rate; the receiver of the event computes the difference. An
//! event that has not arrived ten seconds after the last put counts as lost.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;

use crate::connection::Connection;
use crate::measure::Meter;
use crate::pace::Alarm;
use crate::timeline::Timeline;
use crate::wire::{Received, Wants};
use crate::workload::framed;

/// Marks the time in a value, so that it can be found in an encoded event without decoding.
const MARK: &[u8; 4] = b"@at=";
/// Bytes of the shortest watched value: the mark and the time of the put.
const VALUE_MIN: usize = MARK.len() + 16;
/// Bytes of the longest watched value.
const VALUE_MAX: usize = 16 << 20;
/// How long responses and events are awaited after the last put.
const GRACE: Duration = Duration::from_secs(10);
/// How long creating all watches may take.
const CREATING_PATIENCE: Duration = Duration::from_secs(120);
/// Watches that are being created on one connection at a time.
const CREATING_MAX: usize = 200;
/// Puts in flight; further ones wait, and their latency counts from when they were due.
const PUTS_MAX: usize = 1000;
/// Watchers of one run.
const WATCHERS_MAX: usize = 1_000_000;

/// The parameters of a watch benchmark.
#[derive(Clone, Debug)]
pub struct WatchPlan {
    /// The endpoints, used in turn by the watchers' connections; the writer uses the first
    /// reachable one.
    pub endpoints: Vec<ServerAddress>,
    /// The number of watchers.
    pub watchers: usize,
    /// The number of connections.
    pub connections: usize,
    /// What is written.
    pub puts: Puts,
}

/// The writes of a watch benchmark.
#[derive(Clone, Debug)]
pub struct Puts {
    /// Their duration.
    pub after: Duration,
    /// Puts per second; `None` for one after the other.
    pub rate: Option<f64>,
    /// The length of a value in bytes, at least twenty.
    pub value_bytes: usize,
}

impl WatchPlan {
    /// Validates the plan.
    ///
    /// # Errors
    /// One sentence about the first invalid parameter.
    pub fn check(&self) -> Result<()> {
        ensure!(!self.endpoints.is_empty(), "no endpoint is given");
        let watchers = self.watchers;
        ensure!(
            (1..=WATCHERS_MAX).contains(&watchers),
            "{watchers} watchers: expected 1 to {WATCHERS_MAX}"
        );
        ensure!(
            (1..=50_000).contains(&self.connections),
            "{} connections: expected 1 to 50000",
            self.connections
        );
        ensure!(!self.puts.after.is_zero(), "the duration must be greater than 0");
        if let Some(rate) = self.puts.rate {
            ensure!(
                (0.1..=1e6).contains(&rate),
                "a rate of {rate} per second is not between 0.1 and 1,000,000"
            );
        }
        ensure!(
            (VALUE_MIN..=VALUE_MAX).contains(&self.puts.value_bytes),
            "values of {} bytes: expected {VALUE_MIN} to {VALUE_MAX} (a value contains its send time)",
            self.puts.value_bytes
        );
        Ok(())
    }
}

/// The result of a watch benchmark.
#[derive(Clone, Debug)]
pub struct WatchOutcome {
    /// Events: latency counts from when the put was sent, or was due, until the watcher received
    /// the event. Failed and dropped requests are puts.
    pub meter: Meter,
    /// The results over time.
    pub timeline: Timeline,
    /// From the first put to the last event, or to the last put if that was later.
    pub elapsed: Duration,
    /// Completed puts.
    pub puts: u64,
    /// Events that did not arrive.
    pub lost: u64,
    /// How long it took to create all watchers.
    pub creating: Duration,
    /// Unreachable endpoints, by reason.
    pub refused: BTreeMap<String, u64>,
    /// Why the run ended early, if it did.
    pub cut: Option<String>,
}

/// The progress of a run.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Created watches.
    pub created: usize,
    /// Whether all watches exist and the writer has started.
    pub has_begun: bool,
    /// Received events.
    pub events: u64,
}

struct State {
    meter: Meter,
    timeline: Timeline,
    /// Times are nanoseconds since then.
    start: Instant,
    begin: Option<Instant>,
    created: usize,
    /// Puts sent, and puts completed.
    begun: u64,
    puts: u64,
    last: Instant,
    /// Why the run ends early.
    cut: Option<String>,
}

type Shared = Rc<RefCell<State>>;

/// Runs a plan to its end.
///
/// # Errors
/// If a watch or a put is refused, or a connection is lost.
pub async fn run(plan: &WatchPlan) -> Result<WatchOutcome> {
    let outcome = follow(plan, |_| ControlFlow::Continue(())).await?;
    let failed = outcome.meter.errors.keys().next().map(|why| format!("a put failed: {why}"));
    match outcome.cut.clone().or(failed) {
        Some(why) => Err(anyhow!(why)),
        None => Ok(outcome),
    }
}

/// Runs a plan. `watching` is called about ten times a second and may end the run early. The result
/// covers the time until then, or until a connection was lost.
///
/// # Errors
/// If the plan is invalid, no connection can be made, or not all watches could be created.
pub async fn follow(
    plan: &WatchPlan,
    mut watching: impl FnMut(Progress) -> ControlFlow<()>,
) -> Result<WatchOutcome> {
    plan.check()?;
    let start = Instant::now();
    let state = Rc::new(RefCell::new(State {
        meter: Meter::default(),
        timeline: Timeline::new(plan.puts.after),
        start,
        begin: None,
        created: 0,
        begun: 0,
        puts: 0,
        last: start,
        cut: None,
    }));
    let prefix = format!("watched/{}/", std::process::id());
    let tasks = tokio::task::LocalSet::new();
    let connections = plan.connections.min(plan.watchers);
    let mut refused = BTreeMap::new();
    let opened = Connection::connect_all(&plan.endpoints, connections, &mut refused).await?;
    let writer = Connection::connect(opened[0].endpoint).await?;
    for (at, connection) in opened.into_iter().enumerate() {
        let own = plan.watchers / connections + usize::from(at < plan.watchers % connections);
        let state = state.clone();
        let prefix = prefix.clone();
        tasks.spawn_local(async move {
            if let Err(error) = listen(connection, own, &prefix, &state).await {
                state.borrow_mut().cut.get_or_insert(format!("{error:#}"));
            }
        });
    }
    tasks
        .run_until(async {
            let created = |state: &State| state.created == plan.watchers;
            if !wait(&state, CREATING_PATIENCE, &mut watching, created).await {
                let state = state.borrow();
                let why = state
                    .cut
                    .clone()
                    .unwrap_or_else(|| format!("no progress for {CREATING_PATIENCE:?}"));
                return Err(anyhow!(
                    "{} of {} watches were created: {why}",
                    state.created,
                    plan.watchers
                ));
            }
            let begin = Instant::now();
            state.borrow_mut().begin = Some(begin);
            let _ = watching(progress(&state.borrow()));
            let writer =
                tokio::task::spawn_local(write(writer, plan.clone(), prefix, begin, state.clone()));
            let written =
                wait(&state, plan.puts.after + GRACE, &mut watching, |_| writer.is_finished())
                    .await;
            writer.abort();
            let end = Instant::now().min(begin + plan.puts.after);
            if !written {
                let mut state = state.borrow_mut();
                let silent = state.begun - state.puts - state.meter.failed();
                state.cut.get_or_insert(format!(
                    "{silent} puts had no response {} seconds after the end",
                    GRACE.as_secs()
                ));
            }
            let expected = state.borrow().puts * plan.watchers as u64;
            if written {
                wait(&state, GRACE, &mut watching, |state| state.meter.succeeded() >= expected)
                    .await;
            }
            let state = state.borrow();
            let mut meter = state.meter.clone();
            // Puts that were due before the end and were not sent.
            let due = plan
                .puts
                .rate
                .map_or(0, |rate| (end.duration_since(begin).as_secs_f64() * rate).ceil() as u64);
            meter.dropped = due.saturating_sub(state.begun);
            Ok(WatchOutcome {
                elapsed: state.last.max(end).saturating_duration_since(begin),
                lost: expected.saturating_sub(meter.succeeded()),
                meter,
                timeline: state.timeline.clone(),
                puts: state.puts,
                creating: begin.duration_since(start),
                refused,
                cut: state.cut.clone(),
            })
        })
        .await
}

fn progress(state: &State) -> Progress {
    Progress {
        created: state.created,
        has_begun: state.begin.is_some(),
        events: state.meter.succeeded(),
    }
}

/// Waits for `done`; false after an interruption, a lost connection or a timeout.
async fn wait(
    state: &Shared,
    patience: Duration,
    watching: &mut impl FnMut(Progress) -> ControlFlow<()>,
    done: impl Fn(&State) -> bool,
) -> bool {
    let deadline = Instant::now() + patience;
    let mut shown = Instant::now();
    loop {
        {
            let mut state = state.borrow_mut();
            if done(&state) {
                return true;
            }
            if Instant::now() - shown > Duration::from_millis(100) {
                shown = Instant::now();
                if watching(progress(&state)).is_break() {
                    state.cut.get_or_insert("interrupted".to_owned());
                }
            }
            if state.cut.is_some() || Instant::now() > deadline {
                return false;
            }
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Runs the watchers of one connection.
async fn listen(
    mut connection: Connection,
    watchers: usize,
    prefix: &str,
    state: &Shared,
) -> Result<()> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    let create = pb::WatchCreateRequest {
        key: prefix.to_owned().into(),
        range_end: end.into(),
        ..pb::WatchCreateRequest::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    let ask = framed(Method::Watch, &request);
    let mut begun = 0;
    let mut created = 0;
    poll_fn(|context| -> Poll<Result<()>> {
        for _ in 0..16 {
            while begun < watchers && begun - created < CREATING_MAX {
                connection.wire.begin(&ask, 0, Wants::Messages);
                begun += 1;
            }
            connection.poll_write(context)?;
            let mut refused = None;
            let now = Instant::now();
            let mut state = state.borrow_mut();
            let read = connection.poll_read(context, &mut |received| match received {
                Received::Message { message } => match state.on_message(message, now) {
                    Ok(true) => created += 1,
                    Ok(false) => {}
                    Err(why) => refused = Some(why),
                },
                Received::Ended { failure, .. } => {
                    refused =
                        Some(failure.unwrap_or_else(|| "the server closed the stream".to_owned()));
                }
            })?;
            if let Some(why) = refused {
                return Poll::Ready(Err(anyhow!("a watch ended: {why}")));
            }
            if !read {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

impl State {
    /// Counts the events of a message; whether it confirms a new watch instead.
    fn on_message(&mut self, message: &[u8], now: Instant) -> Result<bool, String> {
        let mut has_events = false;
        let begin = self.begin.unwrap_or(now);
        let since = now.saturating_duration_since(begin);
        for moment in moments(message) {
            let late = now.saturating_duration_since(self.start + Duration::from_nanos(moment));
            self.meter.record_success(since, late, message.len() as u64);
            self.timeline.record_success(since, late);
            self.last = now;
            has_events = true;
        }
        if has_events {
            return Ok(false);
        }
        match pb::WatchResponse::decode(message) {
            Ok(response) if response.canceled => {
                Err(format!("it was cancelled: {}", response.cancel_reason))
            }
            Ok(response) => {
                self.created += usize::from(response.created);
                Ok(response.created)
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

/// The times in an encoded message.
fn moments(message: &[u8]) -> impl Iterator<Item = u64> + '_ {
    let mut rest = message;
    std::iter::from_fn(move || {
        loop {
            let at = rest.iter().position(|byte| *byte == MARK[0])?;
            rest = &rest[at..];
            if rest.starts_with(MARK) {
                let digits = rest.get(MARK.len()..MARK.len() + 16)?;
                rest = &rest[MARK.len() + 16..];
                return std::str::from_utf8(digits)
                    .ok()
                    .and_then(|hex| u64::from_str_radix(hex, 16).ok());
            }
            rest = &rest[1..];
        }
    })
}

/// Sends puts until the time is over, and awaits their responses; without a rate one after the
/// other.
async fn write(
    mut connection: Connection,
    plan: WatchPlan,
    prefix: String,
    begin: Instant,
    state: Shared,
) {
    let outcome = async {
        let mut alarm = Alarm::new()?;
        poll_fn(|context| put(&mut connection, &plan, &prefix, begin, &state, &mut alarm, context))
            .await
    };
    if let Err(error) = outcome.await {
        state.borrow_mut().cut.get_or_insert(format!("the writer lost its connection: {error:#}"));
    }
}

fn put(
    connection: &mut Connection,
    plan: &WatchPlan,
    prefix: &str,
    begin: Instant,
    state: &Shared,
    alarm: &mut Alarm,
    context: &mut Context<'_>,
) -> Poll<Result<()>> {
    let end = begin + plan.puts.after;
    loop {
        let mut state = state.borrow_mut();
        let now = Instant::now();
        if now >= end && connection.wire.in_flight() == 0 {
            return Poll::Ready(Ok(()));
        }
        loop {
            let due = plan
                .puts
                .rate
                .map_or(now, |rate| begin + Duration::from_secs_f64(state.begun as f64 / rate));
            let under_way_max = if plan.puts.rate.is_some() { PUTS_MAX } else { 1 };
            if now >= end || connection.wire.in_flight() >= under_way_max {
                break;
            }
            if due > now {
                alarm.wake_at(due.min(end), context)?;
                break;
            }
            let moment = due.duration_since(state.start).as_nanos() as u64;
            let mut value = format!("@at={moment:016x}").into_bytes();
            value.resize(plan.puts.value_bytes, b'.');
            let key = format!("{prefix}{}", state.begun % 100).into();
            let put = pb::PutRequest { key, value: value.into(), ..pb::PutRequest::default() };
            connection.wire.begin(&framed(Method::Put, &put), 0, Wants::End);
            state.begun += 1;
        }
        connection.poll_write(context)?;
        let read = connection.poll_read(context, &mut |received| match received {
            Received::Ended { failure: Some(why), .. } => {
                state.meter.record_failure(&why);
                state.timeline.record_failure(now.duration_since(begin));
            }
            Received::Ended { failure: None, .. } => state.puts += 1,
            Received::Message { .. } => {}
        })?;
        if !read {
            return Poll::Pending;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All times in a message are found in any surroundings, and similar bytes are ignored.
    #[test]
    fn moments_are_found() {
        let message = b"x@@at=00000000000000ff...@a@at=0000000000000010@at=zz";
        assert_eq!(moments(message).collect::<Vec<_>>(), [255, 16]);
        assert_eq!(moments(b"nothing").count(), 0);
    }
}
