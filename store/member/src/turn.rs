//! The node's event loop: takes all queued events, lets the replica process them, and sends all of its output.
//!
//! It is one task on the same thread as the member's connections, so that a client's put wakes no other thread than the
//! disk's. While the records of one iteration are being synced, the next commands accumulate: batches grow with the
//! load by themselves.
//!
//! The node makes all decisions. What is here concerns threads: when to sleep, when to wake watchers, and what the
//! services see.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use synod_core::{Coordinator, Machine, Order, Time, Wire};
use synod_front::backend::Standing;
use synod_front::background;
use synod_node::{Envelope, Node};

use crate::error::MemberError;
use crate::node::host::ServerHost;
use crate::node::image;
use crate::node::inbox::Event;
use crate::node::machine::SharedMachine;
use crate::node::shared::Shared;
use crate::pacing;
use crate::protocol::Served;

/// How long the thread polls instead of sleeping for a single reading client: during its read barrier, because peers respond
/// sooner than a sleeping thread wakes up, and before its next request, if the last one came as soon. With several
/// clients there is other work in the meantime; and a writing client waits for disks, so that peers on the same machine
/// make better use of the core. The last fence must have taken less than twice this time, including thread wake-ups:
/// more distant peers do not respond while the thread polls.
const AWAKE_MAX: Duration = Duration::from_micros(200);
/// A client whose last request followed its last response within this time is expected to do so again.
const SOON: Duration = Duration::from_micros(300);
/// The longest delay of a message of low priority that waits for another message to the same peer.
const LEISURE_MAX: Duration = Duration::from_millis(1);

/// The state of the event loop.
pub(crate) struct Turn<P: Served> {
    node: Node<P, SharedMachine, ServerHost<P>>,
    shared: Arc<Shared>,
    /// A flush that takes longer is logged.
    slow_apply: Duration,
    past: TurnState,
}

/// Observations of past iterations.
#[derive(Default)]
struct TurnState {
    events: Vec<Event>,
    /// Whether clients wait, and when the first of them began to.
    waits: bool,
    asked_at: Time,
    /// How long the last read of a single client took.
    read_took: Duration,
    answered_at: Time,
    /// The time between the last response and the request after it, and whether that was a read.
    gap: Duration,
    reads: bool,
    /// The earliest time for the next wake-up of watch streams, and whether one is due.
    wake_at: Time,
    wake_due: bool,
    /// Whether clients are served.
    is_open: bool,
    /// Whether this is the last iteration.
    stop: bool,
}

impl<P: Served> Turn<P> {
    pub(crate) fn new(node: Node<P, SharedMachine, ServerHost<P>>, slow_apply: Duration) -> Turn<P> {
        Turn { shared: node.host().shared.clone(), node, slow_apply, past: TurnState::default() }
    }

    /// Runs until the member is told to stop or fails.
    pub(crate) async fn run(mut self) -> Result<(), MemberError> {
        let outcome = self.turns().await;
        self.shared.inbox.close();
        self.node.stop().disk.finish();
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
        let fence = self.node.has_one_reader()
            && past.read_took < 2 * AWAKE_MAX
            && now.since(past.asked_at) < AWAKE_MAX;
        let question =
            past.reads && past.gap < AWAKE_MAX && !past.waits && now.since(past.answered_at) < AWAKE_MAX;
        (fence || question) && !background::has_short_work()
    }

    /// Sends messages of low priority, unless the next client request is expected to take them along.
    fn hurry_if_due(&mut self, now: Time) {
        let host = self.node.host_mut();
        let Some(since) = host.at_leisure else { return };
        let past = &self.past;
        let more_comes = past.waits || past.gap < SOON && now.since(past.answered_at) < LEISURE_MAX;
        if !more_comes || since.elapsed() >= LEISURE_MAX {
            host.at_leisure = None;
            host.transport.hurry();
        }
    }

    /// Observes whether a single client has sent a request and was answered.
    fn note_clients(&mut self, now: Time) {
        let past = &mut self.past;
        let waits = !self.node.is_idle();
        if waits && !past.waits {
            past.gap = now.since(past.answered_at);
            past.reads = self.node.has_one_reader();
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
        if self.node.has_background_work() {
            return Some(now);
        }
        let wake = self.past.wake_due.then_some(self.past.wake_at);
        let leisure = self.node.host().at_leisure.map(|_| now + LEISURE_MAX);
        [self.node.deadline(), wake, leisure].into_iter().flatten().min()
    }

    fn turn(&mut self) -> Result<(), MemberError> {
        let now = self.shared.clock.now();
        self.take_events(now)?;
        self.node.tick(now);
        let before = Instant::now();
        self.node.flush(now)?;
        let took = before.elapsed();
        if took > self.slow_apply {
            self.shared.slow_applies.fetch_add(1, Relaxed);
            tracing::warn!(
                took_ms = took.as_millis() as u64,
                expected_ms = self.slow_apply.as_millis() as u64,
                "apply request took too long"
            );
        }
        self.share_standing();
        self.serve_watchers(now);
        self.note_clients(now);
        self.shared.inbox.await_disk(self.node.awaits_disk());
        Ok(())
    }

    fn take_events(&mut self, now: Time) -> Result<(), MemberError> {
        let (node, events) = (&mut self.node, &mut self.past.events);
        self.shared.inbox.drain(events);
        for event in events.drain(..) {
            match event {
                Event::Propose { payload, waiter } => node.propose(now, payload, waiter),
                Event::Fence(answer) => node.read(answer),
                Event::Peer(from, messages) => {
                    for message in messages {
                        match Envelope::decode_all(message) {
                            Ok(envelope) => node.receive(now, from, envelope),
                            Err(error) => {
                                tracing::warn!(peer = %from, %error, "ignoring a peer's message that cannot be decoded");
                            }
                        }
                    }
                }
                Event::Disk(event) => node.disk(now, event),
                Event::DiskFailed(why) => return Err(MemberError::Disk(why)),
                Event::Reach(places, answer) => node.reach(now, places, answer),
                Event::Request(request, answer) => node.request(now, request, answer),
                // The peer may have disconnected.
                Event::Greeting(greeting, answer) => _ = answer.send(node.admit(now, greeting)),
                Event::Link(peer, event) => node.link(now, peer, event),
                Event::MoveLeader(to, answer) => node.move_leader(now, to, answer),
                Event::HandOver(answer) => node.hand_over(now, answer),
                Event::Image(answer) => {
                    let store = self.shared.store.read().freeze();
                    match P::ORDER {
                        Order::Total => image::stream_for_etcd(store, node.standing().term, answer),
                        // etcd's files have no place for the data that resolves concurrent writes.
                        Order::Causal => image::stream(store, answer),
                    }
                }
                // Every iteration serves the watchers.
                Event::Nudge => {}
                Event::Stop => self.past.stop = true,
            }
        }
        Ok(())
    }

    /// Shows the node's standing to the services, and opens the client port once the node allows it.
    fn share_standing(&mut self) {
        let shared = &self.shared;
        let synod_node::Standing { role, leader, coordinator, term, decided, applied, is_disk_stalled } =
            self.node.standing();
        let disk_bytes = shared.disk.folder_bytes.load(Relaxed);
        let standing = Standing { role, leader, coordinator, term, decided, applied, disk_bytes };
        let before = std::mem::replace(&mut *shared.standing.lock(), standing);
        shared.is_disk_stalled.store(is_disk_stalled, Relaxed);
        if before.coordinator != coordinator {
            if P::COORDINATOR == Coordinator::Leader && coordinator.is_some() {
                shared.leader_changes.fetch_add(1, Relaxed);
            }
            shared.coordinator.send_replace(coordinator);
        }
        if !self.past.is_open && self.node.is_open() {
            self.past.is_open = true;
            shared.opened.send_replace(true);
        }
    }

    /// Wakes the watch streams with events. After many of them, commands are processed first, so that their events
    /// reach each stream in one message.
    fn serve_watchers(&mut self, now: Time) {
        let mut store = self.shared.store.write();
        let hub = store.hub();
        let ready = if now >= self.past.wake_at { hub.take_ready() } else { Vec::new() };
        self.past.wake_due = hub.is_ready();
        let scrubbed = (!store.is_scrubbing()).then(|| store.compacted());
        let answers = store.take_answers();
        // The woken tasks will read the store.
        drop(store);
        if let Some(signer) = self.shared.signer.get()
            && !answers.is_empty()
        {
            signer.keep(answers);
        }
        if let Some(compacted) = scrubbed {
            self.shared.scrubbed.send_if_modified(|done| std::mem::replace(done, compacted) != compacted);
        }
        if !ready.is_empty() {
            let streams = ready.len();
            let connections = self.shared.wakers.wake(ready);
            self.past.wake_at = now + pacing::pause_after(streams, connections);
        }
    }
}
