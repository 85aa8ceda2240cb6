//! The clients of a run of `synod test --cluster`: what they share ([`Load`]), and how one of them
//! sends and records its requests ([`Session`]). The history also has the run's clock. A session's
//! `execute` sends a request and records it, and its `send` and `call` only send.
//!
//! Each client is a thread. A run has three phases:
//!
//! 1. Until the time limit, faults are injected, and rounds start at random intervals.
//! 2. Then the faults are over, and each client continues until one more round succeeds. That
//!    shows that the cluster has recovered.
//! 3. The run is *stopped*, and all threads return. After a crash this comes early.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use prost::Message;
use serde_json::{Value, json};
use synod_api::Method;
use synod_core::Rng;

use super::client::{Client, Failure};
use super::history::{Completion, History};
use super::members::Cluster;
use super::requests::Request;
use super::settings::Workload;
use crate::outcome::{TrialVerdict, Validity};

/// How long a client waits for a response before it tries another member.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout after the faults have ended. It is longer, so that a slow machine does not count as
/// a cluster that never recovers.
const TIMEOUT_AFTER_FAULTS: Duration = Duration::from_secs(5);

/// The pause after a failed call. A member that is down refuses at once, and without a pause the
/// client would spin.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(10);

/// The chance that a client moves to a random member before a round, although nothing has failed.
/// Without such moves, a client would rarely read from one member what it wrote through another.
const SWITCH_CHANCE: f64 = 0.05;

/// How often a sleeping thread checks whether the faults are over.
const SLEEP_STEP: Duration = Duration::from_millis(20);
/// How often a fault that waits for an acknowledgement checks whether it should give up.
const ACKNOWLEDGEMENT_WAIT_STEP: Duration = Duration::from_millis(50);

/// The state that all clients and faults of a run share.
pub(super) struct Load<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) history: History,
    /// When the faults end, on the clock of the history.
    pub(super) time_limit: Duration,
    /// For each [`Workload`], how many requests, events, leases or locks have succeeded. The index
    /// is the workload as a `usize`. The counts are only for the report.
    pub(super) completed: [AtomicU64; 4],
    /// The first violation that a client has found without the checker.
    pub(super) violation: Mutex<Option<TrialVerdict>>,
    /// The member that acknowledged the last put. It is read only after a signal of
    /// `put_acknowledged`, so its initial 0 is never used.
    last_acknowledger: Mutex<usize>,
    /// Signals each acknowledged put. Some faults wait for that, and then hit the member at once,
    /// to find out whether it has acknowledged a write that was not safe yet.
    put_acknowledged: Condvar,
    /// The revision up to which each event has reached some watcher. Only those may be compacted,
    /// because the checker learns from the events which timed-out writes took effect.
    pub(super) watched: AtomicI64,
    last_unique_number: AtomicI64,
    is_stopped: AtomicBool,
}

impl<'a> Load<'a> {
    pub(super) fn new(cluster: &'a Cluster, history: History, time_limit: Duration) -> Load<'a> {
        Load {
            cluster,
            history,
            time_limit,
            completed: Default::default(),
            violation: Mutex::new(None),
            last_acknowledger: Mutex::new(0),
            put_acknowledged: Condvar::new(),
            watched: AtomicI64::new(0),
            last_unique_number: AtomicI64::new(0),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// A positive number that no other call returns, for the ID of a lease or a value to write.
    /// With unique values, a read shows which write it saw.
    pub(super) fn unique_number(&self) -> i64 {
        self.last_unique_number.fetch_add(1, Relaxed) + 1
    }

    /// Makes all clients and faults return.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Relaxed);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Relaxed)
    }

    /// Whether the time limit has passed, or the run was stopped before it.
    pub(super) fn faults_are_over(&self) -> bool {
        self.is_stopped() || self.history.now() >= self.time_limit
    }

    /// Sleeps for this duration, or until the faults are over. Faults use this too, and that is
    /// what ends a long fault at the time limit.
    pub(super) fn sleep(&self, duration: Duration) {
        let end = self.history.now() + duration;
        while let Some(left) = end.checked_sub(self.history.now())
            && !self.faults_are_over()
        {
            std::thread::sleep(left.min(SLEEP_STEP));
        }
    }

    /// Waits for the next acknowledged put, and returns the member that acknowledged it. Returns
    /// `None` at the deadline, or when the faults are over.
    pub(super) fn next_acknowledgement(&self, deadline: Duration) -> Option<usize> {
        let mut member = self.last_acknowledger.lock();
        while self.history.now() < deadline && !self.faults_are_over() {
            let wait = self.put_acknowledged.wait_for(&mut member, ACKNOWLEDGEMENT_WAIT_STEP);
            // Only a signal means a new acknowledgement. After a timeout, `member` is that of an
            // old put.
            if !wait.timed_out() {
                return Some(*member);
            }
        }
        None
    }

    fn signal_acknowledgement(&self, member: usize) {
        *self.last_acknowledger.lock() = member;
        self.put_acknowledged.notify_all();
    }
}

/// A call that has ended. Its times are on the clock of the history.
pub(super) struct Call<M> {
    pub(super) member: usize,
    pub(super) start: Duration,
    pub(super) end: Duration,
    pub(super) result: Result<M, Failure>,
}

/// One client. It stays with a member for a while, as real clients do. So it keeps asking a leader
/// that was replaced without noticing, and would see that member's stale answers.
pub(super) struct Session<'a> {
    pub(super) load: &'a Load<'a>,
    pub(super) client: Client,
    pub(super) rng: Rng,
    /// The client's number in the history.
    pub(super) process: usize,
    /// The member that gets the next request.
    pub(super) member: usize,
    /// Whether the client stays with that member even after failures. Some readers do, so that a
    /// member gets a read as soon as it is back from a fault.
    pub(super) is_pinned: bool,
    workload: Workload,
    /// The average time from one round to the next.
    interval: Duration,
    round_began: Duration,
    /// Whether a round has succeeded after the faults ended.
    has_recovered: bool,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        load: &'a Load<'a>,
        workload: Workload,
        process: usize,
        interval: Duration,
        mut rng: Rng,
    ) -> std::io::Result<Session<'a>> {
        let client = Client::new()?;
        let member = rng.below(load.cluster.size() as u64) as usize;
        Ok(Session {
            load,
            client,
            rng,
            process,
            member,
            is_pinned: false,
            workload,
            interval,
            round_began: Duration::ZERO,
            has_recovered: false,
        })
    }

    /// Waits for the next round, and returns whether there is one. After the time limit, rounds
    /// continue until one succeeds. They follow each other without a pause then, because `sleep`
    /// returns at once.
    pub(super) fn next_round(&mut self) -> bool {
        if self.has_recovered {
            return false;
        }
        // The time between two starts is uniform from zero to twice the interval, so its mean is
        // the interval. If the last round took longer than that time, the next starts at once.
        let due = self.round_began + self.rng.span(Duration::ZERO, 2 * self.interval);
        self.load.sleep(due.saturating_sub(self.load.history.now()));
        self.round_began = self.load.history.now();
        if self.rng.chance(SWITCH_CHANCE) {
            self.switch_member();
        }
        !self.load.is_stopped()
    }

    /// Counts the current round as successful.
    pub(super) fn complete_round(&mut self) {
        self.load.completed[self.workload as usize].fetch_add(1, Relaxed);
        // Only a round that began after the time limit shows a recovery. One that began earlier may
        // have succeeded just before a fault broke the cluster.
        self.has_recovered = self.round_began >= self.load.time_limit;
    }

    /// Moves to a random member, unless the client is pinned. Returns the endpoint of its member.
    pub(super) fn switch_member(&mut self) -> SocketAddr {
        if !self.is_pinned {
            self.member = self.rng.below(self.load.cluster.size() as u64) as usize;
        }
        self.load.cluster.endpoint(self.member)
    }

    /// The timeout of an ordinary call.
    pub(super) fn timeout(&self) -> Duration {
        let timeout = if self.load.faults_are_over() { TIMEOUT_AFTER_FAULTS } else { TIMEOUT };
        timeout * self.load.cluster.timeout_factor
    }

    /// Calls the client's member, without recording the call. After a failure that member may be
    /// down or cut off, so the client moves to a random one.
    pub(super) fn call<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
        timeout: Duration,
    ) -> Call<M> {
        let load = self.load;
        let member = self.member;
        let start = load.history.now();
        let result = self.client.call(load.cluster.endpoint(member), method, request, timeout);
        let end = load.history.now();
        if result.is_err() {
            self.switch_member();
            std::thread::sleep(PAUSE_AFTER_FAILURE);
        } else if method == Method::Put {
            // The waiting faults need an acknowledged write. Only a plain put is signaled, because
            // a transaction may succeed without writing anything.
            load.signal_acknowledgement(member);
        }
        Call { member, start, end, result }
    }

    /// Sends a request with the ordinary timeout, without recording it.
    pub(super) fn send<R: Request>(&mut self, request: &R) -> Call<R::Response> {
        self.call(R::METHOD, request, self.timeout())
    }

    /// Sends a request and records it.
    pub(super) fn execute<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let call = self.send(request);
        self.record(request, &call);
        call.result
    }

    /// Adds a request that was sent with [`Session::send`] to the history.
    pub(super) fn record<R: Request>(&self, request: &R, call: &Call<R::Response>) {
        let completion = match &call.result {
            Ok(response) => Completion::Ok(R::describe_response(response)),
            Err(failure) if let Some(error) = failure.refused_revision() => {
                Completion::Ok(json!({ "error": error }))
            }
            // A read has no effect, whatever became of it. It can therefore count as failed, which
            // spares the checker an operation of unknown outcome.
            Err(_) if R::METHOD == Method::Range => Completion::Failed,
            Err(failure) => Completion::of_write(failure),
        };
        self.record_as(request.describe(), call, completion);
    }

    /// Adds a call to the history as `request`. A call that the checker's model does not know, such
    /// as Lock, can be recorded as another request with the same effect.
    pub(super) fn record_as<M>(&self, request: Value, call: &Call<M>, completion: Completion) {
        let time = call.start..call.end;
        self.load.history.record(Some(self.process), call.member, time, request, completion);
    }

    /// Reports a violation that the history does not show. `what_happened` continues a sentence
    /// that starts with the client, as in "process 3 ". A run has only one verdict, so only its
    /// first violation is kept.
    pub(super) fn report(&self, what_happened: &str) {
        let sentence = format!("process {} {what_happened}", self.process);
        let mut verdict = TrialVerdict::new(Validity::Invalid(self.workload.name()), sentence);
        verdict.at = Some(self.load.history.now());
        self.load.violation.lock().get_or_insert(verdict);
    }
}
