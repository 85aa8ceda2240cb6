//! The node's event loop: takes all queued events, lets the replica process them, and sends all of
//! its output.
//!
//! It is one task on the same thread as the member's connections, so that a client's put wakes no
//! other thread than the disk's. While the records of one iteration are being synced, the next
//! commands accumulate: batches grow with the load by themselves.
//!
//! The node makes all decisions. What is here concerns threads: when to sleep, and what the handles
//! see.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_core::{Coordinator, NodeId, Time};
use synod_node::{Envelope, Node};

use super::host::EngineHost;
use super::inbox::Event;
use super::shared::Shared;
use super::{Error, Service};

/// How long the event loop polls instead of sleeping, for a single client that reads. It polls
/// during the read barrier, because near peers respond sooner than a sleeping thread wakes up. It
/// also polls after the response, if the client's last request came within this time.
///
/// With several clients there is other work in the meantime. A writing client waits for disks, so
/// peers on the same machine make better use of the core.
const AWAKE_MAX: Duration = Duration::from_micros(200);
/// A client whose last request followed its last response within this time is expected to do so
/// again.
const SOON: Duration = Duration::from_micros(300);
/// The longest delay of a message of low priority that waits for another message to the same peer.
const LOW_PRIORITY_DELAY_MAX: Duration = Duration::from_millis(1);

/// The state of the event loop.
pub(super) struct EventLoop<S: Service> {
    node: Node<S::Machine, EngineHost<S>>,
    shared: Arc<Shared<S::Writer>>,
    /// A flush that takes longer is logged.
    slow_apply: Duration,
    events: Vec<Event<S::Writer>>,
    past: Observations,
}

/// Observations of past iterations.
#[derive(Default)]
struct Observations {
    /// Whether any client waits for a response.
    has_waiting_clients: bool,
    /// When the first of the waiting clients sent its request.
    asked_at: Time,
    /// How long the last read of a single client took.
    read_took: Duration,
    /// When the last waiting client got its response.
    answered_at: Time,
    /// The time between the last response and the request after it.
    gap: Duration,
    /// Whether the request that ended `gap` was a read, with no other client waiting.
    was_single_read: bool,
    /// When the service wants the next iteration.
    service_due: Option<Time>,
    /// The last leader, and its term.
    leader: Option<(NodeId, u64)>,
    /// Whether clients are served.
    is_open: bool,
    /// Whether this is the last iteration.
    stop: bool,
}

/// Closes the inbox when the event loop ends, also by a panic of the state machine.
struct InboxGuard<W>(Arc<Shared<W>>);

impl<W> Drop for InboxGuard<W> {
    fn drop(&mut self) {
        self.0.inbox.close();
    }
}

impl<S: Service> EventLoop<S> {
    pub(super) fn new(node: Node<S::Machine, EngineHost<S>>, slow_apply: Duration) -> EventLoop<S> {
        EventLoop {
            shared: node.host().shared.clone(),
            node,
            slow_apply,
            events: Vec::new(),
            past: Observations::default(),
        }
    }

    /// Runs until the member is stopped or fails, and then waits for the disk threads.
    pub(super) async fn run(mut self) -> Result<(), Error> {
        let closing = InboxGuard(self.shared.clone());
        let outcome = self.turns().await;
        drop(closing);
        let EngineHost { disk, files, unrecorded, .. } = self.node.stop();
        match &outcome {
            Ok(()) => disk.finish(),
            Err(cause) => {
                disk.finish_after_failure();
                unrecorded.repeat(files, cause, &self.shared.must_exit).await;
            }
        }
        outcome
    }

    /// Alternates between waiting for an event or a deadline, and running one iteration.
    async fn turns(&mut self) -> Result<(), Error> {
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
                // A running timer is only reset to an earlier time: an early wake-up is harmless.
                let wanted =
                    self.shared.clock.instant(deadline.unwrap_or(now + Duration::from_secs(1)));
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
        // If the last barrier took longer, including thread wake-ups, the peers are too distant to
        // respond while the thread polls.
        let peers_are_near = past.read_took < 2 * AWAKE_MAX;
        let expects_barrier =
            self.node.has_one_reader() && peers_are_near && now.since(past.asked_at) < AWAKE_MAX;
        let client_reads_in_loop = past.was_single_read && past.gap < AWAKE_MAX;
        let expects_request = client_reads_in_loop
            && !past.has_waiting_clients
            && now.since(past.answered_at) < AWAKE_MAX;
        let expects_event = expects_barrier || expects_request;
        expects_event && !self.node.host().service.needs_the_core()
    }

    /// Sends messages of low priority, and has the applied index saved, unless the next client
    /// request is expected to take them along.
    fn hurry_if_due(&mut self, now: Time) {
        let host = self.node.host_mut();
        let past = &self.past;
        let is_due = |since: &mut Instant| {
            let expects_request =
                past.gap < SOON && now.since(past.answered_at) < LOW_PRIORITY_DELAY_MAX;
            let expects_work = past.has_waiting_clients || expects_request;
            !expects_work || since.elapsed() >= LOW_PRIORITY_DELAY_MAX
        };
        if host.unsaved_applied_since.take_if(is_due).is_some() {
            host.disk.save_applied();
        }
        if host.low_priority_since.take_if(is_due).is_some() {
            host.transport.hurry();
        }
    }

    /// Records when clients begin and cease to wait. `stays_awake` and `hurry_if_due` predict the
    /// next event from these times.
    fn note_clients(&mut self, now: Time) {
        let past = &mut self.past;
        let waits = !self.node.is_idle();
        if waits && !past.has_waiting_clients {
            past.gap = now.since(past.answered_at);
            past.was_single_read = self.node.has_one_reader();
            past.asked_at = now;
        } else if !waits && past.has_waiting_clients {
            past.answered_at = self.shared.clock.now();
            if past.was_single_read {
                past.read_took = past.answered_at.since(past.asked_at);
            }
        }
        past.has_waiting_clients = waits;
    }

    /// When the next iteration is due if no event arrives.
    fn deadline(&mut self, now: Time) -> Option<Time> {
        if self.node.has_background_work() {
            return Some(now);
        }

        let host = self.node.host();
        let postponed = host.low_priority_since.or(host.unsaved_applied_since);
        let low_priority = postponed.map(|_| now + LOW_PRIORITY_DELAY_MAX);
        [self.node.deadline(), self.past.service_due, low_priority].into_iter().flatten().min()
    }

    /// Runs one iteration. The node gets all queued events before it flushes, so that they share
    /// one write to the log.
    fn turn(&mut self) -> Result<(), Error> {
        let now = self.shared.clock.now();
        self.node.host_mut().service.before_turn(now);
        self.take_events(now)?;
        self.node.set_sync_time(Duration::from_micros(self.shared.disk.sync_micros.load(Relaxed)));
        self.node.tick(now);
        let before = Instant::now();
        self.node.flush(now)?;
        let took = before.elapsed();
        if took > self.slow_apply {
            self.shared.counters.slow_applies.fetch_add(1, Relaxed);
            tracing::warn!(
                took_ms = took.as_millis() as u64,
                expected_ms = self.slow_apply.as_millis() as u64,
                "apply request took too long"
            );
        }
        self.share_status();
        self.past.service_due = self.node.host_mut().service.after_turn(now);
        self.note_clients(now);
        self.shared.inbox.await_disk(self.node.awaits_disk());
        Ok(())
    }

    /// Passes all queued events to the node, in the order of their arrival.
    fn take_events(&mut self, now: Time) -> Result<(), Error> {
        let node = &mut self.node;
        let events = &mut self.events;
        self.shared.inbox.drain(events);
        for event in events.drain(..) {
            match event {
                Event::Propose { payload, writer } => node.propose(now, payload, writer),
                Event::Barrier(answer) => node.read(answer),
                Event::Peer(from, messages) => {
                    for message in messages {
                        Self::receive(node, now, from, message);
                    }
                }
                Event::Disk(event) => node.disk(now, event),
                Event::DiskFailed(why) => return Err(Error::Disk(why)),
                Event::Reach(places, answer) => node.reach(now, places, answer),
                Event::Request(request, answer) => node.request(now, request, answer),
                // The peer may have disconnected.
                Event::Greeting(greeting, answer) => _ = answer.send(node.admit(now, *greeting)),
                Event::Credentials(to, answer) => _ = answer.send(node.credentials(now, to)),
                Event::OtherCluster(caller, answer) => {
                    _ = answer.send(node.greeted_by_other_cluster(now, &caller))
                }
                Event::Link(peer, event) => node.link(now, peer, event),
                Event::Dial(peer, progress) => node.dial_progress(now, peer, progress),
                Event::RoundTrip(peer, round_trip) => node.set_round_trip(peer, round_trip),
                Event::Witness(number, answer) => node.witness_answer(now, number, *answer),
                Event::MoveLeader(to, answer) => node.move_leader(now, to, answer),
                Event::HandOver(answer) => node.hand_over(now, answer),
                Event::Peers(answer) => {
                    let mut peers = Vec::new();
                    for peer in node.replica().status().peers {
                        let progress = node.progress_of(peer.id);
                        peers.push((peer, progress));
                    }
                    _ = answer.send(Ok(peers));
                }
                Event::Run(work) => work(),
                Event::Inspect(look) => look(node.replica().protocol().as_any()),
                Event::Send(to, message) => {
                    synod_node::Host::post(node.host_mut(), to, Envelope::Service(message))
                }
                Event::Snapshot(answer) => _ = answer.send(Ok(node.take_snapshot().0)),
                Event::RewriteFiles => node.rewrite_files(),
                Event::Wake => {}
                Event::Stop => self.past.stop = true,
            }
        }
        Ok(())
    }

    /// Decodes a peer's message, and delivers it to the service or to the node.
    fn receive(
        node: &mut Node<S::Machine, EngineHost<S>>,
        now: Time,
        from: NodeId,
        message: Bytes,
    ) {
        let decode_message = node.replica().protocol_type().decode_message;
        match Envelope::decode_all(message, decode_message) {
            // A message for the service bypasses `Node::receive`, so its sender is checked here.
            Ok(envelope @ Envelope::Service(_)) if !node.accepts(from, &envelope) => {}
            Ok(Envelope::Service(message)) => node.host_mut().service.received(from, message),
            Ok(envelope) => node.receive(now, from, envelope),
            Err(error) => {
                tracing::warn!(peer = %from, %error, "ignoring a peer's message that cannot be decoded");
            }
        }
    }

    /// Shows the node's status to the handles.
    fn share_status(&mut self) {
        let shared = &self.shared;
        let status = self.node.status();
        let is_open = self.node.is_open();
        let before = std::mem::replace(&mut *shared.status.lock(), status);
        shared
            .counters
            .failure_timeout_micros
            .store(self.node.failure_timeout().as_micros() as u64, Relaxed);
        if status.is_repairing && !before.is_repairing {
            shared.counters.repairs.fetch_add(1, Relaxed);
        }
        if before.coordinator != status.coordinator {
            // A leader that was suspected by mistake is not a new one.
            let leader = status.coordinator.map(|leader| (leader, status.term));
            if self.node.replica().properties().coordinator == Coordinator::Leader
                && leader.is_some()
                && leader != self.past.leader
            {
                self.past.leader = leader;
                shared.counters.leader_changes.fetch_add(1, Relaxed);
            }
            shared.coordinator.send_replace(status.coordinator);
        }
        if self.past.is_open != is_open || before.is_isolated != status.is_isolated {
            self.past.is_open = is_open;
            shared.signals.send_modify(|signals| {
                signals.is_open = is_open;
                signals.is_isolated = status.is_isolated;
            });
        }
    }
}
