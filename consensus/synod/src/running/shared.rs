//! What a node's threads and handles share, and how the handles wait for a change of it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use synod_core::NodeId;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};

use super::application::Application;
use super::outbox::{Outbox, Proposal};
use super::volume::Volume;
use super::waiting_reads::WaitingReads;
use crate::state::payload::GroupBuilder;
use crate::state::replies::{Replies, Ticket};
use crate::state::shared::SharedState;
use crate::{Config, Error, RequestId, StartError, Stop};
use synod_engine::{DirectoryState, Engine, Failure, entropy};

/// The most steps for which the event loop waits for the end of a burst: see `Shared::await_burst`.
const BURST_STEPS: usize = 5;
const BURST_STEP: Duration = Duration::from_micros(60);
/// A burst has ended if a step brings fewer commands than this.
const BURST_STEP_COMMANDS: usize = 16;

/// The time within which a node that has refused a read as stopped is expected to stop.
const STOP_DELAY: Duration = Duration::from_secs(1);

/// A node's ID, and the digest of its state or the reason why it has none.
type Digest = (u64, Result<u32, String>);

pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) request_timeout: Duration,
    pub(crate) application: Application,
    pub(crate) engine: Engine<Proposal>,
    pub(crate) runtime: OnceLock<Handle>,
    pub(crate) state: Arc<SharedState>,
    /// The number of the applier's jobs that replay this node's own log at startup. It is set once
    /// all of them are queued.
    pub(super) replay: OnceLock<u64>,
    pub(crate) waiting_reads: WaitingReads,
    /// The number of commands of this node's callers that were committed.
    pub(crate) committed: AtomicU64,
    /// The number of commands of this node's callers that have failed.
    pub(crate) failed: AtomicU64,
    /// Once the log is applied up to this index, the queued jobs show whether the state machine's
    /// files belong to this cluster. It is 0 after the node has caught up.
    pub(crate) files_checked_at: AtomicU64,
    pub(crate) volume: Volume,
    outbox: Mutex<Outbox>,
    /// Signalled when the outbox has all commands of an awaited burst.
    gathered: Condvar,
    /// The receivers of digests, by the number of their comparison.
    comparisons: Mutex<BTreeMap<u64, mpsc::UnboundedSender<Digest>>>,
    /// Why the node has not opened. It is set before `ended`.
    pub(crate) start_error: OnceLock<StartError>,
    /// Set once all threads have ended.
    ended: OnceLock<Stop>,
    /// Why the node stops, if its state machine is still busy. Calls do not wait for `ended` then.
    early_reason: OnceLock<Stop>,
    changed: Notify,
}

impl Shared {
    pub(crate) fn new(config: Config, application: Application) -> Result<Shared, StartError> {
        Ok(Shared {
            request_timeout: config.settings()?.request_timeout,
            config,
            application,
            engine: Engine::new(),
            runtime: OnceLock::new(),
            state: Arc::default(),
            replay: OnceLock::new(),
            waiting_reads: WaitingReads::default(),
            committed: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            files_checked_at: AtomicU64::new(0),
            volume: Volume::default(),
            outbox: Mutex::default(),
            gathered: Condvar::new(),
            comparisons: Mutex::default(),
            start_error: OnceLock::new(),
            ended: OnceLock::new(),
            early_reason: OnceLock::new(),
            changed: Notify::new(),
        })
    }

    pub(crate) fn runtime(&self) -> &Handle {
        self.runtime.get().expect("the node has started")
    }

    /// Puts a caller's encoded command into the outbox. Returns `None` if the node has stopped.
    pub(crate) fn propose(
        &self,
        level: u64,
        id: Option<RequestId>,
        command: &[u8],
    ) -> Result<Option<Ticket>, Error> {
        let mut outbox = self.outbox.lock();
        let is_first = outbox.groups.is_empty();
        let ticket = outbox.push(level, id, command);
        let ends_burst = outbox.awaited == Some(outbox.count);
        drop(outbox);
        if ends_burst {
            self.gathered.notify_one();
        }
        // The event loop takes the whole outbox, so one wake-up serves the later commands too.
        if is_first {
            self.engine.wake();
        }
        if ticket.is_err() {
            self.failed.fetch_add(1, Relaxed);
        }
        ticket
    }

    /// Blocks briefly until a burst of commands ends. `expected` is the number of recently
    /// committed commands, whose callers may propose again. Returns how many commands to expect
    /// next time: 0 if the burst has ended.
    ///
    /// Callers that got their replies together propose again together. Without the wait, their
    /// first commands would take a sync of their own, and the rest would wait for that sync.
    pub(super) fn await_burst(&self, expected: usize) -> usize {
        let mut outbox = self.outbox.lock();
        if outbox.count == 0 {
            return expected;
        }
        for _ in 0..BURST_STEPS {
            let wanted = outbox.count + BURST_STEP_COMMANDS;
            if wanted > expected {
                return 0;
            }
            outbox.awaited = Some(expected);
            self.gathered.wait_for(&mut outbox, BURST_STEP);
            outbox.awaited = None;
            if outbox.count < wanted {
                return 0;
            }
        }
        expected.saturating_sub(outbox.count)
    }

    /// Empties the outbox. `held_load` is the memory of earlier groups that are still held back, in
    /// bytes; it counts towards the outbox's limit.
    pub(super) fn take_groups(&self, held_load: usize) -> Vec<(GroupBuilder, Replies)> {
        let mut outbox = self.outbox.lock();
        outbox.load =
            held_load + outbox.groups.iter().map(|(group, _)| group.body.len()).sum::<usize>();
        outbox.count = 0;
        std::mem::take(&mut outbox.groups)
    }

    /// Passes a proposal to the engine.
    pub(crate) fn submit(&self, proposal: Proposal) {
        // A stopped engine returns the proposal, and dropping the proposal notifies its callers.
        let _ = self.engine.propose(proposal.payload.clone(), proposal);
    }

    /// Commits a command of the node itself.
    pub(crate) async fn commit(&self, payload: Bytes) -> Result<(), Error> {
        let replies = Replies::new();
        let mut ticket = replies.ticket(0);
        self.submit(Proposal { load: 0, ..Proposal::new(payload, replies) });
        self.or_stopped(std::future::poll_fn(|context| ticket.poll(context)).await).await?
    }

    pub(crate) fn snapshot_failures(&self) -> u64 {
        self.engine.disk_numbers().snapshot_failures.load(Relaxed)
    }

    /// Registers a comparison of states. Returns its number, and the receiver of the nodes'
    /// digests.
    pub(crate) fn begin_comparison(&self) -> (u64, mpsc::UnboundedReceiver<Digest>) {
        let number = entropy();
        let (sender, answers) = mpsc::unbounded_channel();
        let mut comparisons = self.comparisons.lock();
        comparisons.retain(|_, sender| !sender.is_closed());
        comparisons.insert(number, sender);
        (number, answers)
    }

    pub(super) fn on_digest(&self, from: NodeId, number: u64, digest: Result<u32, String>) {
        if let Some(sender) = self.comparisons.lock().get(&number) {
            // The caller may have stopped waiting.
            let _ = sender.send((from.0, digest));
        }
    }

    /// Makes every waiting [`Shared::until`] check its condition again.
    pub(crate) fn notify(&self) {
        self.changed.notify_waiters();
    }

    /// Calls `look` after each turn of the event loop and each job, until it returns something.
    pub(crate) async fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        loop {
            // Register before looking, so that a change in between is not missed.
            let changed = self.changed.notified();
            if let Some(found) = look() {
                return found;
            }
            changed.await;
        }
    }

    /// As [`Shared::until`], and fails if the node stops first.
    pub(crate) async fn while_running<T>(
        &self,
        mut look: impl FnMut() -> Option<T>,
    ) -> Result<T, Error> {
        self.until(|| match look() {
            Some(found) => Some(Ok(found)),
            None => self.reason_for_calls().map(|why| Err(Error::Stopped(why))),
        })
        .await
    }

    /// The time at which a call that begins now times out.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.request_timeout
    }

    /// As [`Shared::while_running`], and fails with `Busy` at `deadline`. The caller's runtime may
    /// have no timers, so this relies on the event loop, which turns at least once in a heartbeat interval.
    pub(crate) async fn before<T>(
        &self,
        deadline: Instant,
        mut look: impl FnMut() -> Option<T>,
    ) -> Result<T, Error> {
        self.while_running(|| match look() {
            Some(found) => Some(Ok(found)),
            None => (Instant::now() >= deadline).then_some(Err(Error::Busy)),
        })
        .await?
    }

    /// Waits until the applier has done the jobs that are queued now.
    pub(crate) async fn queued_jobs_done(&self, deadline: Instant) -> Result<(), Error> {
        let jobs = &self.state.jobs;
        let pushed = jobs.progress().pushed;
        self.before(deadline, || (jobs.progress().done >= pushed).then_some(())).await
    }

    /// Waits until the state machine has applied the committed part of this node's own log.
    pub(crate) async fn replayed(&self) -> Result<(), Error> {
        let replay_jobs = self.while_running(|| self.replay.get().copied()).await?;
        self.while_running(|| (self.state.jobs.progress().done >= replay_jobs).then_some(())).await
    }

    /// Waits until the log has the state with which an only founder was started. No other node has
    /// that state, so a stop would lose it.
    pub(crate) async fn founded_if_alone(&self) -> Result<(), Error> {
        let is_new = self.config.launch.state == DirectoryState::New;
        let is_pending = || {
            let is_alone = self.engine.members().is_only_voter(NodeId(self.config.id));
            // The publication has the origin of a state machine's files, too.
            let is_unpublished = is_new && !self.engine.signals().borrow().is_published;
            let is_unfounded = is_unpublished || self.state.awaits_founding.load(SeqCst);
            is_alone && is_unfounded && !self.engine.status().is_repairing
        };
        if !is_pending() {
            return Ok(());
        }
        self.while_running(|| (!is_pending()).then_some(())).await?;
        // An interrupted start may have stored another value, which then replaces this one.
        let pushed = self.state.jobs.progress().pushed;
        self.while_running(|| (self.state.jobs.progress().done >= pushed).then_some(())).await
    }

    /// Waits until the state machine has every command that any node has acknowledged before.
    pub(crate) async fn barrier(&self) -> Result<(), Error> {
        let deadline = self.deadline();
        match self.engine.barrier().await {
            Err(Failure::Stopped) => return Err(self.stopped_or_unavailable().await),
            outcome => self.checked(outcome).await.map_err(as_unavailable)?,
        }
        let is_queued = || self.is_state_check_queued().then_some(());
        self.before(deadline, is_queued).await.map_err(as_unavailable)?;
        // The engine's barrier only shows that those commands are queued for the applier.
        self.queued_jobs_done(deadline).await
    }

    /// The error for a read that was refused as stopped. Basic Paxos also refuses like that on a
    /// new member that has not learned of its addition yet, and such a node keeps running.
    async fn stopped_or_unavailable(&self) -> Error {
        let began = Instant::now();
        let keeps_running = || began.elapsed() >= STOP_DELAY && !self.is_stopping();
        let outcome = self.while_running(|| keeps_running().then_some(())).await;
        outcome.err().unwrap_or(Error::Unavailable)
    }

    /// Whether the queued jobs settle if the state that this node was started with is the cluster's.
    /// Until then a read could return data that is later refused or replaced.
    fn is_state_check_queued(&self) -> bool {
        let checked_at = self.files_checked_at.load(SeqCst);
        let are_files_checked = checked_at == 0 || self.engine.status().applied >= checked_at;
        are_files_checked && !self.state.awaits_founding.load(SeqCst)
    }

    /// Converts the engine's failure to the library's error. If the node stops, this waits for the
    /// reason.
    pub(crate) async fn checked<T>(&self, outcome: Result<T, Failure>) -> Result<T, Error> {
        match outcome.map_err(Error::of) {
            Err(Some(error)) => Err(error),
            outcome => self.or_stopped(outcome.ok()).await,
        }
    }

    /// Unwraps a value that is missing only if the node stops; the error then says why it has
    /// stopped.
    pub(crate) async fn or_stopped<T>(&self, value: Option<T>) -> Result<T, Error> {
        match value {
            Some(value) => Ok(value),
            None => Err(self.stop_error().await),
        }
    }

    /// Waits until the node has stopped, and returns the reason as an error.
    pub(crate) async fn stop_error(&self) -> Error {
        Error::Stopped(self.until(|| self.reason_for_calls()).await)
    }

    /// As [`Shared::stop_error`], for a request that the node had taken.
    pub(crate) async fn stop_in_flight(&self) -> Error {
        Error::InDoubt { stop: Some(self.until(|| self.reason_for_calls()).await) }
    }

    /// Waits for at least `pause`, or until the node stops. The caller's runtime may have no timers.
    pub(crate) async fn pause(&self, pause: Duration) -> Result<(), Error> {
        let end = Instant::now() + pause;
        self.while_running(|| (Instant::now() >= end).then_some(())).await
    }

    /// Whether the node has begun to stop. Its threads may still run.
    pub(crate) fn is_stopping(&self) -> bool {
        self.state.jobs.progress().is_closed
    }

    /// Why the node has stopped; `None` until all its threads have exited.
    pub(crate) fn stop_reason(&self) -> Option<Stop> {
        self.ended.get().cloned()
    }

    /// The reason with which calls fail, once the node has stopped.
    fn reason_for_calls(&self) -> Option<Stop> {
        self.stop_reason().or_else(|| self.early_reason.get().cloned())
    }

    /// Fails all calls of a node whose event loop has ended, while its applier is still busy.
    pub(crate) fn fail_calls(&self, why: Stop) {
        self.early_reason.get_or_init(|| why);
        self.notify();
    }

    pub(crate) async fn ended(&self) -> Stop {
        self.until(|| self.ended.get().cloned()).await
    }

    /// Drops all waiting jobs and commands, and accepts no new ones.
    pub(crate) fn close(&self) {
        self.state.jobs.close();
        self.outbox.lock().is_closed = true;
        self.take_groups(0);
        self.notify();
    }

    /// Records that all threads have ended, and why.
    pub(crate) fn end(&self, why: Stop) {
        if why != Stop::ShutDown {
            tracing::error!(id = self.config.id, %why, "the node has stopped");
        }
        self.ended.get_or_init(|| why);
        self.close();
    }
}

/// The error of a read that has run out of time. Unlike a command, it leaves no doubt.
fn as_unavailable(error: Error) -> Error {
    match error {
        Error::InDoubt { .. } | Error::Busy => Error::Unavailable,
        other => other,
    }
}
