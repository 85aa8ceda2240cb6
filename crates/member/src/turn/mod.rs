//! The node's event loop: takes all queued events, lets the replica process them, and sends all of its output.
//!
//! It is one task on the same thread as the member's connections, so that a client's put wakes no other thread than the
//! disk's. While the records of one iteration are being synced, the next commands accumulate: batches grow with the
//! load by themselves.
//!
//! [`Turn`] is the loop's state. Its methods for one purpose each are in `changing` (the members), `leading` (leases and
//! transfers of leadership) and `reaching` (reads that wait for their session). `pacing` says how often
//! watchers are woken.

mod changing;
mod leading;
mod pacing;
mod reaching;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_core::{Command, CommandId, Machine, NodeId, Order, ReadId, Role, Status, Time, Wire};
use synod_front::backend::Standing;
use synod_front::background;
use synod_front::outcome::{Cause, Failure};
use synod_kv::op::Op;
use synod_replica::{Opening, Replica};

pub(crate) use self::changing::Roster;
use self::leading::{Moving, REVOKE_EVERY};
use self::reaching::Reaching;
use crate::error::MemberError;
use crate::folder::Membership;
use crate::node::ask::{Envelope, MemberReply, MemberRequest};
use crate::node::image;
use crate::node::inbox::{Answer, Event, Notice};
use crate::node::shared::Shared;
use crate::node::waiters::Who;
use crate::node::world::{ServerWorld, SharedMachine};
use crate::protocol::{Coordinator, Served};

/// How often the protocol's status is checked in a busy loop: the check costs more than an iteration.
const STATUS_EVERY: Duration = Duration::from_millis(2);
/// The interval of retries for commands that wait for a leader although there seems to be one.
const RETRY_EVERY: Duration = Duration::from_millis(20);
/// How long the thread polls instead of sleeping for a single reading client: during its fence, because peers respond
/// sooner than a sleeping thread wakes up, and before its next request, if the last one came as soon. With several
/// clients there is other work in the meantime; and a writing client waits for disks, so that peers on the same machine
/// make better use of the core. The last fence must have taken less than twice this time, including thread wake-ups:
/// more distant peers do not respond while the thread polls.
const AWAKE_MAX: Duration = Duration::from_micros(200);
/// A client whose last request followed its last response within this time is expected to do so again.
const SOON: Duration = Duration::from_micros(300);
/// The longest delay of a message of low priority that waits for another message to the same peer.
const LEISURE_MAX: Duration = Duration::from_millis(1);
/// Versions that lagging watchers may read, and keys that the scrubber may check, in one iteration.
const CATCH_UP_BUDGET: usize = 2_000;
const SCRUB_BUDGET: usize = 500;

/// The state of the event loop.
pub(crate) struct Turn<P: Served> {
    pub(crate) replica: Replica<P, SharedMachine>,
    pub(crate) outside: ServerWorld<P>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) next_number: u64,
    pub(crate) election_timeout: Duration,
    pub(crate) warning_apply: Duration,
    pub(crate) reaching: Vec<Reaching>,
    pub(crate) roster: Roster,
    pub(crate) folder: Membership,
    pub(crate) moving: Option<Moving>,
    pub(crate) past: TurnState,
}

/// Observations of past iterations, for deadlines and for the causes of timeouts.
#[derive(Default)]
pub(crate) struct TurnState {
    events: Vec<Event>,
    fences: Vec<Answer<()>>,
    status_at: Time,
    status_due: bool,
    retried_at: Time,
    /// Whether clients wait, when the first of them began to, and when the last was answered.
    waits: bool,
    asked_at: Time,
    /// How long the last read of a single client took.
    read_took: Duration,
    answered_at: Time,
    /// The time between the last response and the request after it, and whether that was a read.
    gap: Duration,
    reads: bool,
    revoked_at: Time,
    more_to_do: bool,
    /// The earliest time for the next wake-up of watch streams, and whether one is due.
    wake_at: Time,
    wake_due: bool,
    /// When the current leader was first seen, and when there was last none.
    elected_at: Option<Time>,
    /// Since when no majority has been connected.
    isolated_since: Option<Time>,
    /// Whether clients are served.
    is_open: bool,
    /// Whether this is the last iteration.
    stop: bool,
}

impl<P: Served> Turn<P> {
    /// Runs until the member is told to stop or fails.
    pub(crate) async fn run(mut self) -> Result<(), MemberError> {
        let outcome = self.turns().await;
        self.shared.inbox.close();
        self.outside.waiters.stop();
        if let Some(moving) = self.moving.take() {
            let _ = moving.answer.send(Err(Failure::Stopped));
        }
        self.outside.disk.finish();
        outcome
    }

    async fn turns(&mut self) -> Result<(), MemberError> {
        let sleep = tokio::time::sleep(Duration::ZERO);
        tokio::pin!(sleep);
        while !self.past.stop {
            let now = self.shared.clock.now();
            self.hurry_if_due(now);
            let deadline = self.deadline(now);
            if self.stays_awake(now) {
                tokio::select! {
                    biased;
                    () = self.shared.inbox.woken() => {}
                    () = tokio::task::yield_now() => continue,
                }
            } else if deadline.is_some_and(|deadline| deadline <= now) {
                // Lets every other task of this thread run once, including connections.
                tokio::task::yield_now().await;
            } else {
                // The timer is only moved forward: early wake-ups are harmless.
                let wanted = self.shared.clock.instant(deadline.unwrap_or(now + Duration::from_secs(1)));
                if sleep.deadline() > wanted || sleep.is_elapsed() {
                    sleep.as_mut().reset(wanted);
                }
                tokio::select! {
                    biased;
                    () = self.shared.inbox.woken() => {}
                    () = &mut sleep => {}
                }
            }
            self.turn()?;
        }
        Ok(())
    }

    /// Whether the next event is expected so soon that sleeping would delay it.
    fn stays_awake(&self, now: Time) -> bool {
        let past = &self.past;
        let fence = self.outside.waiters.is_one_read()
            && past.read_took < 2 * AWAKE_MAX
            && now.since(past.asked_at) < AWAKE_MAX;
        let question =
            past.reads && past.gap < AWAKE_MAX && !past.waits && now.since(past.answered_at) < AWAKE_MAX;
        (fence || question) && !background::has_short_work()
    }

    /// Sends messages of low priority, unless the next client request is expected to take them along.
    fn hurry_if_due(&mut self, now: Time) {
        let Some(since) = self.outside.at_leisure else { return };
        let past = &self.past;
        let more_comes = past.waits || past.gap < SOON && now.since(past.answered_at) < LEISURE_MAX;
        if !more_comes || since.elapsed() >= LEISURE_MAX {
            self.outside.at_leisure = None;
            self.outside.transport.hurry();
        }
    }

    /// Observes whether a single client has sent a request and was answered.
    fn note_clients(&mut self, now: Time) {
        let past = &mut self.past;
        let waits = !self.outside.waiters.is_empty();
        if waits && !past.waits {
            past.gap = now.since(past.answered_at);
            past.reads = self.outside.waiters.is_one_read();
            past.asked_at = now;
        } else if !waits && past.waits {
            past.answered_at = self.shared.clock.now();
            if past.reads {
                past.read_took = past.answered_at.since(past.asked_at);
            }
        }
        past.waits = waits;
    }

    fn deadline(&mut self, now: Time) -> Option<Time> {
        if self.past.more_to_do {
            return Some(now);
        }
        let status = self.past.status_due.then(|| self.past.status_at + STATUS_EVERY);
        let retry = self.outside.waiters.has_parked().then(|| self.past.retried_at + RETRY_EVERY);
        let leases = self.shared.store.write().lessor().deadline();
        let leases = leases.map(|due| due.max(self.past.revoked_at + REVOKE_EVERY));
        let moving = self.moving.as_ref().map(|moving| moving.deadline);
        let waiting = self.outside.waiters.next_deadline();
        let wake = self.past.wake_due.then_some(self.past.wake_at);
        let leisure = self.outside.at_leisure.map(|_| now + LEISURE_MAX);
        let reaching = self.reaching_deadline();
        let changes = self.changes_deadline();
        [self.replica.deadline(), status, retry, leases, moving, waiting, wake, leisure, reaching, changes]
            .into_iter()
            .flatten()
            .min()
    }

    fn turn(&mut self) -> Result<(), MemberError> {
        let now = self.shared.clock.now();
        self.take_events(now)?;
        self.drive_leases(now);
        self.replica.tick(now);
        let before = Instant::now();
        self.replica.flush(now, &mut self.outside).map_err(MemberError::Restore)?;
        let took = before.elapsed();
        if took > self.warning_apply {
            self.shared.slow_applies.fetch_add(1, Relaxed);
            tracing::warn!(
                took_ms = took.as_millis() as u64,
                expected_ms = self.warning_apply.as_millis() as u64,
                "apply request took too long"
            );
        }
        self.open_if_due();
        self.serve_watchers(now);
        self.note_standing(now);
        self.settle_move(now);
        self.settle_changes(now);
        self.leave_if_out(now)?;
        self.settle_reaching(now);
        self.outside.waiters.ask_late_again(now, self.election_timeout / 2);
        self.retry_parked(now);
        let (elected, isolated, election) =
            (self.past.elected_at, self.past.isolated_since, self.election_timeout);
        self.outside.waiters.expire(now, |since| cause(since, elected, isolated, election));
        self.note_clients(now);
        self.shared.inbox.await_disk(self.replica.awaits_disk());
        Ok(())
    }

    /// Opens the client port once the state is no older than before the restart.
    fn open_if_due(&mut self) {
        if self.past.is_open || self.replica.opening() == Opening::Closed {
            return;
        }
        self.past.is_open = true;
        if self.replica.opening() == Opening::Alone && P::ORDER == Order::Total {
            tracing::warn!(
                applied = self.replica.applied().0,
                "no majority tells what was decided last: clients are served what this member's disk knows"
            );
        }
        self.shared.opened.send_replace(true);
    }

    fn take_events(&mut self, now: Time) -> Result<(), MemberError> {
        let mut events = std::mem::take(&mut self.past.events);
        self.shared.inbox.drain(&mut events);
        for event in events.drain(..) {
            match event {
                Event::Propose { payload, waiter } => {
                    let number = self.take_number();
                    self.outside.waiters.command(now, number, payload.clone(), waiter);
                    self.submit(number, payload);
                }
                Event::Fence(answer) => self.past.fences.push(answer),
                Event::Peer(from, messages) => {
                    for message in messages {
                        self.on_message(now, from, message);
                    }
                }
                Event::Disk(notice) => self.on_notice(now, notice)?,
                Event::Reach(places, answer) => self.on_reach(now, places, answer),
                Event::MemberRequest(ask, answer) => self.on_ask(now, ask, answer),
                Event::ToldRemoved(by) => self.on_told_removed(by)?,
                Event::MoveLeader(to, answer) => self.on_move(now, to, answer),
                Event::HandOver(answer) => match self.best_successor() {
                    Some(to) => self.on_move(now, to, answer),
                    None => {
                        let _ = answer.send(Ok(()));
                    }
                },
                Event::Image(answer) => {
                    let (store, term) = (self.shared.store.read().freeze(), self.replica.status().term);
                    match P::ORDER {
                        Order::Total => image::stream_for_etcd(store, term, answer),
                        // etcd's files have no place for the data that resolves concurrent writes.
                        Order::Causal => image::stream(store, answer),
                    }
                }
                // Every iteration serves the watchers.
                Event::Nudge => {}
                Event::Stop => self.past.stop = true,
            }
        }
        self.past.events = events;
        if !self.past.fences.is_empty() {
            let read = self.outside.waiters.read(now, std::mem::take(&mut self.past.fences));
            self.replica.read(read);
        }
        Ok(())
    }

    /// A number for a command, unique across restarts.
    fn take_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn submit(&mut self, number: u64, payload: Bytes) {
        let id = CommandId { origin: self.outside.me, number };
        if let Err(reason) = self.replica.submit(Command { id, payload }) {
            self.outside.waiters.reply(number, Err(Failure::from(reason)));
        }
    }

    /// Proposes a command that no client waits for.
    fn submit_unwatched(&mut self, op: &Op) {
        let number = self.take_number();
        self.submit(number, op.to_bytes());
    }

    /// Proposes a command based on the coordinator's knowledge of leases, valid only while it remains coordinator. No
    /// client waits for it.
    fn submit_as_leader(&mut self, op: &Op) {
        let id = CommandId { origin: self.outside.me, number: self.take_number() };
        // Too many commands are in flight: the lessor will try again.
        let _ = self.replica.submit_as_leader(Command { id, payload: op.to_bytes() });
    }

    fn on_message(&mut self, now: Time, from: NodeId, message: Bytes) {
        match Envelope::<P::Message>::decode_all(message) {
            Ok(Envelope::Packet(packet)) => self.replica.receive(now, from, packet),
            Ok(Envelope::MemberRequest(number, MemberRequest::Change(change, guard))) => {
                self.on_peers_change(now, from, number, change, guard);
            }
            Ok(Envelope::MemberRequest(number, ask)) => {
                let told = if self.is_coordinator() { self.answer(now, ask) } else { MemberReply::NotLeader };
                self.outside.post(from, &Envelope::MemberReply(number, told));
            }
            // The request is sent again as soon as the new leader is known.
            Ok(Envelope::MemberReply(number, MemberReply::NotLeader)) => {
                self.outside.waiters.park(Who::MemberRequest(number))
            }
            Ok(Envelope::MemberReply(number, told)) => self.outside.waiters.told(number, Ok(told)),
            Err(error) => {
                tracing::warn!(peer = %from, %error, "a peer's message does not decode; it is ignored")
            }
        }
    }

    fn on_notice(&mut self, now: Time, notice: Notice) -> Result<(), MemberError> {
        match notice {
            Notice::Durable(upto) => self.replica.durable(now, upto),
            Notice::Checkpointed(at, upto) => self.replica.checkpointed(now, at, upto),
            Notice::Saved(snapshot) => self.replica.saved(now, snapshot),
            Notice::SaveFailed(why) => {
                tracing::error!(error = %why, "cannot save a snapshot; trying again when the next is due");
                self.replica.save_failed();
            }
            Notice::Staged(from, transfer, upto) => self.replica.staged(from, transfer, upto),
            Notice::Installed(from, transfer, snapshot) => {
                self.replica.installed(now, from, transfer, snapshot)
            }
            Notice::StageFailed(from, transfer, why) => {
                tracing::error!(peer = %from, error = %why, "cannot take a peer's snapshot");
                self.replica.stage_failed(from, transfer);
            }
            Notice::Dead(why) => return Err(MemberError::Disk(why)),
        }
        Ok(())
    }

    fn leads(&self) -> bool {
        self.shared.standing.lock().leader == Some(self.outside.me)
    }

    fn is_coordinator(&self) -> bool {
        self.shared.standing.lock().coordinator == Some(self.outside.me)
    }

    /// Lets lagging watchers catch up, and wakes the streams with events. After many of them, commands are processed
    /// first, so that their events reach each stream in one message.
    fn serve_watchers(&mut self, now: Time) {
        let mut store = self.shared.store.write();
        let lagging = store.catch_up(CATCH_UP_BUDGET);
        let scrubbing = store.scrub(SCRUB_BUDGET);
        let hub = store.hub();
        let due = now >= self.past.wake_at;
        let ready = if due { hub.take_ready() } else { Vec::new() };
        self.past.wake_due = hub.is_ready();
        let compacted = store.compacted();
        let answers = store.take_answers();
        drop(store);
        if let Some(voice) = self.shared.signer.get()
            && !answers.is_empty()
        {
            voice.keep(answers);
        }
        if !scrubbing {
            self.shared.scrubbed.send_if_modified(|done| std::mem::replace(done, compacted) != compacted);
        }
        self.past.more_to_do = lagging || scrubbing;
        // Releases the lock first: the woken tasks will read the store.
        if !ready.is_empty() {
            let streams = ready.len();
            let connections = self.shared.wakers.wake(ready);
            self.past.wake_at = now + pacing::pause_after(streams, connections);
        }
    }

    /// Reads the protocol's status and reacts to changes.
    fn note_standing(&mut self, now: Time) {
        if let Some(members) = self.outside.members.take() {
            self.note_members(now, members);
        }
        let applied = self.replica.applied().0;
        if now.since(self.past.status_at) < STATUS_EVERY && self.past.status_at != Time::ZERO {
            self.past.status_due = true;
            self.shared.standing.lock().applied = applied;
            return;
        }
        self.past.status_at = now;
        self.past.status_due = false;
        let status = self.replica.status();
        let before = *self.shared.standing.lock();
        let disk_bytes = self.shared.disk.folder_bytes.load(Relaxed);
        let quorum = status.members.voters.len() / 2 + 1;
        let reached = self.outside.transport.connected() + 1 >= quorum;
        let standing = Standing {
            role: status.role,
            leader: status.leader,
            coordinator: self.coordinator(&status, reached),
            term: status.term,
            decided: status.decided.0,
            applied,
            disk_bytes,
        };
        *self.shared.standing.lock() = standing;
        self.look_at_peers_if_due(now);
        if reached {
            self.past.isolated_since = None;
        } else {
            self.past.isolated_since.get_or_insert(now);
        }
        let leads =
            status.leader == Some(self.outside.me) && matches!(status.role, Role::Leader | Role::Primary);
        let mut store = self.shared.store.write();
        if leads && !store.lessor().is_leading() {
            store.promote_lessor(now, self.election_timeout);
        } else if !leads && store.lessor().is_leading() {
            store.lessor().demote();
        }
        drop(store);
        if before.coordinator != standing.coordinator {
            self.note_keeper(now, &standing);
        }
    }

    /// The current coordinator, as far as known; `reached`: this member is connected to a majority of the voters.
    fn coordinator(&self, status: &Status, reached: bool) -> Option<NodeId> {
        match P::COORDINATOR {
            Coordinator::Leader => return status.leader,
            Coordinator::Majority if !reached => return None,
            // Without a total order, each member manages its own revisions and quota.
            Coordinator::Anyone if P::ORDER == Order::Causal => return Some(self.outside.me),
            Coordinator::Majority | Coordinator::Anyone => {}
        }
        let first = self.outside.transport.first_connected(|id| status.members.voters.contains(&id));
        Some(first.map_or(self.outside.me, |first| first.min(self.outside.me)))
    }

    fn note_keeper(&mut self, now: Time, standing: &Standing) {
        match (P::COORDINATOR, standing.coordinator) {
            (Coordinator::Leader, Some(leader)) => {
                self.past.elected_at = Some(now);
                self.shared.leader_changes.fetch_add(1, Relaxed);
                tracing::info!(%leader, term = standing.term, "raft.node: elected leader");
            }
            (Coordinator::Leader, None) => tracing::warn!(term = standing.term, "raft.node: lost leader"),
            (_, Some(coordinator)) => tracing::info!(%coordinator, "another member keeps house"),
            (_, None) => tracing::warn!("no majority is connected"),
        }
        self.past.retried_at = Time::ZERO;
        self.outside.waiters.ask_again();
        self.shared.coordinator.send_replace(standing.coordinator);
    }

    fn retry_parked(&mut self, now: Time) {
        if !self.outside.waiters.has_parked() || now.since(self.past.retried_at) < RETRY_EVERY {
            return;
        }
        if self.shared.standing.lock().coordinator.is_none() {
            // Checked again once there is a leader, or when they time out.
            self.past.retried_at = now;
            return;
        }
        self.past.retried_at = now;
        for who in self.outside.waiters.unpark() {
            match who {
                Who::Command(number) => {
                    if let Some(payload) = self.outside.waiters.payload(number) {
                        self.submit(number, payload);
                    }
                }
                Who::Read(number) if self.outside.waiters.awaits(number) => self.replica.read(ReadId(number)),
                Who::Read(_) => {}
                Who::MemberRequest(number) => {
                    if let Some(ask) = self.outside.waiters.question(number) {
                        self.put_question(now, number, ask);
                    }
                }
            }
        }
        self.past.more_to_do = true;
    }
}

/// The probable cause of a timeout for a client that has waited since `since`.
fn cause(since: Time, elected: Option<Time>, isolated: Option<Time>, election_timeout: Duration) -> Cause {
    if elected.is_some_and(|elected| since <= elected && since >= elected - election_timeout * 2) {
        Cause::LeaderLost
    } else if isolated.is_some_and(|isolated| isolated <= since) {
        Cause::ConnectionLost
    } else {
        Cause::Plain
    }
}
