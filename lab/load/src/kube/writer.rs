//! Creates the objects, then updates them at fixed rates with the transaction of an API server.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use bytes::Bytes;
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_client::ServerAddress;

use super::plan::{Clock, GRACE};
use super::watcher::Revisions;
use crate::connection::Connection;
use crate::measure::Meter;
use crate::objects::Objects;
use crate::pace::Alarm;
use crate::plan::DEADLINE;
use crate::shuffle::shuffled;
use crate::wire::{Received, Wants};
use crate::workload::{Ask, framed};

/// Updates of one resource in flight. Further ones wait, and that counts as latency.
const IN_FLIGHT_MAX: usize = 512;
/// Updates that are due within this time leave together: a system call for each would take CPU from
/// the members.
const TICK: Duration = Duration::from_micros(250);
/// How long after the end updates may still start that were due before it.
const LATE_MAX: Duration = Duration::from_secs(1);
/// Objects that are being created at a time, each in its own transaction.
const CREATING: usize = 64;
/// Transactions that may be repeated meanwhile: a server whose disk is saturated times out.
const RETRIES_MAX: usize = 400;

/// One kind of object.
pub(super) struct Resource {
    objects: Objects,
    /// Each object's last known revision. While an update is in flight the bits are inverted, so
    /// the value is negative. A second update must wait then, because its compare would fail.
    revisions: Vec<i64>,
    /// Updates per second.
    rate: f64,
    /// Whether the objects are written in random order.
    is_scattered: bool,
    /// The number of updates that have been sent.
    started: u64,
    in_flight: usize,
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

impl Resource {
    pub(super) fn new(objects: Objects, count: u64, rate: f64, is_scattered: bool) -> Resource {
        Resource {
            objects,
            revisions: vec![0; count as usize],
            rate,
            is_scattered,
            started: 0,
            in_flight: 0,
        }
    }

    /// Creates all objects as fast as the server allows; `created` gets their number so far.
    pub(super) async fn create(
        &mut self,
        endpoint: ServerAddress,
        mut created: impl FnMut(usize),
    ) -> Result<()> {
        let count = self.revisions.len();
        let mut connection = Connection::connect(endpoint).await?;
        let mut numbers = 0..count as u64;
        let mut again = Vec::new();
        let mut retries = 0;
        let mut done = 0;
        while done < count {
            while connection.wire.in_flight() < CREATING
                && connection.wire.has_room()
                && let Some(id) = again.pop().or_else(|| Some(self.id(numbers.next()?) as u64))
            {
                // Without a compare, so that it can be repeated.
                let success = vec![self.put(id, 0).0];
                let ask = framed(Method::Txn, &pb::TxnRequest { success, ..Default::default() });
                connection.wire.begin(&ask, id, Wants::Answer);
            }
            let mut answers = Vec::new();
            let waiting = poll_fn(|context| {
                connection.poll_turn(context, &mut |received| collect(received, &mut answers))?;
                if answers.is_empty() { Poll::Pending } else { Poll::Ready(anyhow::Ok(())) }
            });
            tokio::time::timeout(DEADLINE, waiting).await.context("no response for a minute")??;
            for (id, answer) in answers {
                match answer {
                    Ok(answer) => {
                        done += 1;
                        self.revisions[id as usize] =
                            answer.header.map_or(0, |header| header.revision);
                    }
                    Err(why) if retries < RETRIES_MAX && why.contains("timed out") => {
                        retries += 1;
                        again.push(id);
                    }
                    Err(why) => bail!(why),
                }
            }
            created(done);
        }
        Ok(())
    }

    /// The put of an object, and the length of its value.
    fn put(&mut self, id: u64, revision: i64) -> (pb::RequestOp, usize) {
        let key = self.objects.key(id);
        let value = self.objects.value(id, revision);
        let length = value.len();
        (op(Request::RequestPut(pb::PutRequest { key, value, ..Default::default() })), length)
    }

    /// The object of the creation or the update with this number.
    fn id(&self, number: u64) -> usize {
        let count = self.revisions.len() as u64;
        let position = number % count;
        let id = if self.is_scattered { shuffled(position, count, 0) } else { position };
        id as usize
    }

    /// When the update with this number is due, if there are any.
    fn due(&self, begin: Instant, number: u64) -> Option<Instant> {
        (self.rate > 0.0).then(|| begin + Duration::from_secs_f64(number as f64 / self.rate))
    }

    /// When the next update is due, unless it must wait for a response.
    fn next_due(&self, begin: Instant) -> Option<Instant> {
        let due = self.due(begin, self.started)?;
        if self.in_flight >= IN_FLIGHT_MAX {
            return None;
        }
        let is_being_updated = self.revisions[self.id(self.started)] < 0;
        if is_being_updated { None } else { Some(due) }
    }

    /// The next update, and the length of its value.
    fn start(&mut self) -> (Ask, usize) {
        let id = self.id(self.started);
        let revision = self.revisions[id];
        let key = self.objects.key(id as u64);
        self.revisions[id] = !revision;
        self.started += 1;
        self.in_flight += 1;
        let compare = pb::Compare {
            result: pb::compare::CompareResult::Equal.into(),
            target: pb::compare::CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let get = op(Request::RequestRange(pb::RangeRequest { key, ..Default::default() }));
        let (put, length) = self.put(id as u64, revision);
        let txn = pb::TxnRequest { compare: vec![compare], success: vec![put], failure: vec![get] };
        (framed(Method::Txn, &txn), length)
    }

    /// Takes the response to an update; returns the object's new revision.
    fn finish(&mut self, number: u64, answer: Answer) -> Result<i64, String> {
        let id = self.id(number);
        self.in_flight -= 1;
        self.revisions[id] = !self.revisions[id];
        let answer = answer?;
        if answer.succeeded {
            self.revisions[id] = answer.header.map_or(0, |header| header.revision);
            return Ok(self.revisions[id]);
        }
        // An earlier update that timed out was applied after all.
        if let Some(Response::ResponseRange(range)) =
            answer.responses.first().and_then(|op| op.response.as_ref())
        {
            self.revisions[id] = range.kvs.first().map_or(0, |pair| pair.mod_revision);
        }
        Err("the object had another revision than expected".to_owned())
    }
}

type Answer = Result<pb::TxnResponse, String>;

fn collect(received: Received<'_>, answers: &mut Vec<(u64, Answer)>) {
    if let Received::Ended { token, failure, message, .. } = received {
        let decode =
            || pb::TxnResponse::decode(Bytes::from(message)).map_err(|error| error.to_string());
        answers.push((token, failure.map_or_else(decode, Err)));
    }
}

/// The measurements of the updates.
#[derive(Default)]
pub(super) struct Writes {
    pub(super) all: Meter,
    /// The updates that overlapped a list.
    pub(super) during_list: Meter,
    /// Bytes of the values that were sent.
    pub(super) bytes: u64,
    /// For each resource, the revisions of the successful updates, which its watchers must see.
    pub(super) acknowledged: [Revisions; 2],
    /// From the start to the last response.
    pub(super) elapsed: Duration,
}

/// The open loop over both resources. A token is the number of an update, with its resource in the
/// lowest bit.
pub(super) struct Writer {
    resources: [Resource; 2],
    connections: Vec<Connection>,
    alarm: Alarm,
    next_tick: Instant,
    answers: Vec<(u64, Answer)>,
    pub(super) writes: Writes,
}

impl Writer {
    /// Connects to each endpoint; the store is at `revision`.
    pub(super) async fn new(
        resources: [Resource; 2],
        endpoints: &[ServerAddress],
        revision: i64,
    ) -> Result<Writer> {
        let mut connections = Vec::new();
        for endpoint in endpoints {
            connections.push(Connection::connect(*endpoint).await?);
        }
        let writes =
            Writes { acknowledged: [revision; 2].map(Revisions::after), ..Writes::default() };
        let alarm = Alarm::new()?;
        let next_tick = Instant::now();
        Ok(Writer { resources, connections, alarm, next_tick, answers: Vec::new(), writes })
    }

    /// The number of updates of a resource that have been sent.
    pub(super) fn started(&self, kind: usize) -> u64 {
        self.resources[kind].started
    }

    /// Takes responses and starts the updates that are due. Returns whether the load is over.
    pub(super) fn poll(&mut self, clock: &Clock, context: &mut Context<'_>) -> Result<bool> {
        for connection in &mut self.connections {
            let turn =
                connection.poll_turn(context, &mut |received| collect(received, &mut self.answers));
            turn.map_err(|error| anyhow!("{}: {error:#}", connection.endpoint))?;
        }
        let now = Instant::now();
        let end = clock.end.get();
        self.account(clock, now);
        let may_start = now < end + LATE_MAX;
        if may_start && now >= self.next_tick {
            let was_any_due = self.start_due(clock.begin, now, end);
            if was_any_due {
                self.next_tick = now + TICK;
                for connection in &mut self.connections {
                    connection.poll_write(context)?;
                }
            }
        }
        let next =
            self.resources.iter().filter_map(|resource| resource.next_due(clock.begin)).min();
        let next = next.filter(|due| may_start && *due < end);
        if let Some(due) = next {
            self.alarm.wake_at(due.max(self.next_tick), context)?;
        }
        let is_idle =
            next.is_none() && self.resources.iter().all(|resource| resource.in_flight == 0);
        let has_finished = now >= end && is_idle;
        Ok(has_finished || now >= end + GRACE)
    }

    /// Starts the updates that are due, as far as the connections have room. Returns whether any
    /// was due.
    fn start_due(&mut self, begin: Instant, now: Instant, end: Instant) -> bool {
        let mut has_started = false;
        for (kind, resource) in self.resources.iter_mut().enumerate() {
            while resource.next_due(begin).is_some_and(|due| due <= now && due < end) {
                let number = resource.started;
                let count = self.connections.len();
                let mut in_turn = (0..count).map(|step| (number as usize + step) % count);
                let Some(at) = in_turn.find(|at| self.connections[*at].wire.has_room()) else {
                    return true;
                };
                let (ask, length) = resource.start();
                self.connections[at].wire.begin(&ask, number << 1 | kind as u64, Wants::Answer);
                self.writes.bytes += length as u64;
                has_started = true;
            }
        }
        has_started
    }

    /// Counts the responses. A latency begins when its update was due, even if it was sent later.
    fn account(&mut self, clock: &Clock, now: Instant) {
        for (token, answer) in self.answers.drain(..) {
            let resource = &mut self.resources[token as usize & 1];
            let number = token >> 1;
            let due = resource.due(clock.begin, number).unwrap_or(now);
            let writes = &mut self.writes;
            writes.elapsed = now - clock.begin;
            match resource.finish(number, answer) {
                Ok(revision) => {
                    writes.acknowledged[token as usize & 1].insert(revision);
                    writes.all.record_success(writes.elapsed, now - due, 0);
                    if clock.list_end.get().is_some_and(|list_end| due <= list_end) {
                        writes.during_list.record_success(writes.elapsed, now - due, 0);
                    }
                }
                Err(why) => writes.all.record_failure(&why),
            }
        }
    }

    /// Counts the updates without a response as failed, and those that were due before `end` and
    /// not sent as dropped.
    pub(super) fn finish(mut self, begin: Instant, end: Instant) -> Writes {
        for resource in &self.resources {
            for _ in 0..resource.in_flight {
                self.writes.all.record_failure("no response by the end of the run");
            }
            let due = ((end - begin).as_secs_f64() * resource.rate) as u64;
            self.writes.all.dropped += due.saturating_sub(resource.started);
        }
        self.writes.elapsed = self.writes.elapsed.max(end - begin);
        self.writes
    }
}
