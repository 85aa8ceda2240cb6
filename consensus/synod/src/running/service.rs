//! The library's part of the event loop: proposes the callers' commands, unless state machines are
//! too far behind.
//!
//! A group of commands moves from the [outbox](super::outbox) to the queue of *held* proposals.
//! From there it goes to the engine, after a [preview](super::previews) if members run different
//! programs. Once it is committed, the applier sends its replies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Members, NodeId, Time};

use super::application::Application;
use super::import;
use super::message::{Message, Readings};
use super::outbox::Proposal;
use super::previews::Previews;
use super::shared::Shared;
use crate::Error;
use crate::directory::NodeFile;
use crate::state::congestion::Congestion;
use crate::state::guards;
use crate::state::jobs::Job;
use crate::state::payload::{Commands, GroupBuilder, Header};
use crate::state::replicated::{Receipt, Replicated};
use crate::state::replies::{Replies, ReplyDeadlines};
use synod_engine::{self as engine, Failure, KnownPeers, NodeStatus, Service};

/// The memory of a library node's commands between proposal and commit; further ones wait.
const UNCOMMITTED_BYTES_MAX: usize = 8 << 20;

/// The interval of the event loop's iterations while proposals are held or in a preview, or a node
/// is congested.
const POLL: Duration = Duration::from_millis(2);
/// The pause between two attempts to switch the cluster to the named format, or to the guards.
const SWITCH_INTERVAL: Duration = Duration::from_secs(1);

/// The engine's [`Service`] for a library node.
pub(crate) struct Library {
    shared: Arc<Shared>,
    file: NodeFile,
    /// The proposals that are held back, by ascending deadline.
    held: VecDeque<Proposal>,
    /// The memory of the held proposals, in bytes.
    held_load: usize,
    /// The number of committed commands whose callers may propose their next ones soon.
    expected: usize,
    /// No held proposal is released before this time.
    hold_until: Time,
    previews: Previews,
    deadlines: ReplyDeadlines,
    /// The memory of the proposals that are in a preview or in the engine, in bytes.
    uncommitted_load: usize,
    congestion: Congestion,
    /// Whether this node has been up to date in this run, and so knows the versions of the members.
    has_caught_up: bool,
    /// When to try again to switch the cluster to the named format; `None` once it has switched.
    switch_at: Option<Time>,
    /// When to look again whether the cluster can use the guards.
    guards_at: Time,
}

impl Library {
    pub(crate) fn new(shared: Arc<Shared>, file: NodeFile) -> Library {
        Library {
            congestion: Congestion::new(NodeId(shared.config.id)),
            shared,
            file,
            held: VecDeque::new(),
            held_load: 0,
            expected: 0,
            hold_until: Time::ZERO,
            previews: Previews::default(),
            deadlines: ReplyDeadlines::default(),
            uncommitted_load: 0,
            has_caught_up: false,
            switch_at: Some(Time::ZERO),
            guards_at: Time::ZERO,
        }
    }

    /// Moves each waiting proposal as far towards the engine as it may go now.
    fn dispatch(&mut self, now: Time, status: &NodeStatus) {
        self.release_held(now, status);
        self.finish_previews(now);
    }

    /// Fails the held proposals that cannot succeed, and releases the others while there is room.
    fn release_held(&mut self, now: Time, status: &NodeStatus) {
        let is_open = self.has_caught_up && now >= self.hold_until && !self.is_congested(status);
        let others = if is_open && !self.held.is_empty() {
            Previews::others(&self.shared)
        } else {
            Vec::new()
        };
        while let Some(next) = self.held.front() {
            let failure = self.reason_to_fail(next, now, status);
            let has_room = is_open && self.uncommitted_load < UNCOMMITTED_BYTES_MAX;
            if failure.is_none() && !has_room {
                break;
            }
            let proposal = self.held.pop_front().expect("it was just seen");
            self.held_load -= proposal.load;
            if let Some(error) = failure {
                self.fail(proposal, error);
            } else if others.is_empty() && self.previews.is_empty() {
                self.propose(proposal);
            } else {
                // Even with nobody to ask, a proposal must not overtake those in a preview.
                self.uncommitted_load += proposal.load;
                self.previews.begin(&self.shared, now, proposal, &others);
            }
        }
    }

    /// The error with which a held proposal fails now, if any. It is never a timeout, because the
    /// commands were certainly not applied.
    fn reason_to_fail(&self, proposal: &Proposal, now: Time, status: &NodeStatus) -> Option<Error> {
        if status.is_isolated {
            return Some(Error::Unavailable);
        }
        if now < proposal.deadline {
            return None;
        }
        Some(if self.has_caught_up { Error::Busy } else { Error::Unavailable })
    }

    /// Submits or refuses the proposals whose previews have ended.
    fn finish_previews(&mut self, now: Time) {
        while let Some((proposal, refusal)) = self.previews.take(&self.shared, now) {
            let Some(refusal) = refusal else {
                self.shared.submit(proposal);
                continue;
            };
            self.uncommitted_load -= proposal.load;
            if proposal.count == 1 {
                tracing::warn!(%refusal, "refusing a command during a deployment");
                self.fail(proposal, Error::Refused(refusal));
                continue;
            }
            // One unreadable command must not fail its whole group, so each is previewed alone.
            for single in proposal.split() {
                self.hold(single);
            }
        }
    }

    /// Holds a proposal back. The queue is sorted by deadline, which is the order of arrival, so a
    /// proposal that is held again goes before the later ones.
    fn hold(&mut self, proposal: Proposal) {
        self.deadlines.add(proposal.deadline, &proposal.replies);
        self.held_load += proposal.load;
        let place = self.held.partition_point(|held| held.deadline <= proposal.deadline);
        self.held.insert(place, proposal);
    }

    /// Passes a proposal to the engine, and counts it as uncommitted until [`Service::written`].
    fn propose(&mut self, proposal: Proposal) {
        self.uncommitted_load += proposal.load;
        self.shared.submit(proposal);
    }

    fn fail(&self, proposal: Proposal, error: Error) {
        self.shared.failed.fetch_add(proposal.count as u64, Relaxed);
        proposal.replies.fail(error);
    }

    /// Whether proposals must wait for slow state machines.
    fn is_congested(&self, status: &NodeStatus) -> bool {
        let Shared { engine, state, .. } = &*self.shared;
        // With the witness's grant this node is a quorum, so no peer can hold it back.
        if status.witness.decides_alone {
            return state.jobs.is_congested();
        }
        let members = || Members::clone(&engine.members());
        let is_connected = |id| {
            let peers = engine.peer_numbers();
            peers.iter().any(|(peer, link)| *peer == id && link.connected.load(Relaxed))
        };
        self.congestion.holds_commands(&state.jobs, members, is_connected)
    }

    /// Expires old reports of congestion, and notifies the peers if this node is congested.
    fn announce_congestion(&mut self, now: Time) {
        let Shared { engine, state, config, .. } = &*self.shared;
        let me = NodeId(config.id);
        if self.congestion.tick(now, &state.jobs) {
            let members = engine.members();
            for peer in members.all().filter(|id| *id != me) {
                engine.send(peer, Message::Congested.to_bytes());
            }
        }
    }

    /// Proposes to begin the guards, once every member knows them.
    fn enable_guards(&mut self, now: Time) {
        let state = &self.shared.state;
        if !self.has_caught_up || now < self.guards_at || state.has_guards.load(Relaxed) {
            return;
        }
        self.guards_at = now + SWITCH_INTERVAL;
        let are_known = guards::are_known_to(&state.members.lock());
        if are_known {
            self.propose(Proposal::new(Header::EnableGuards.with(&[]), Replies::new()));
        }
    }

    /// Deletes the file of an import that the log has. A file that stays does no harm.
    fn remove_stored_import(&self) {
        if self.shared.state.is_import_stored.load(Relaxed) {
            let directory = self.shared.config.data_dir.clone();
            self.shared.runtime().spawn_blocking(move || import::remove(&directory));
        }
    }

    /// Retries a group that the node has refused because a member has not announced its release yet.
    fn await_announcement(&mut self, proposal: Proposal) {
        self.hold_until = self.shared.engine.now() + POLL * 5;
        self.hold(proposal);
    }
}

/// Answers a peer's preview: how this program would read each command of `payload`.
fn readings(application: &Application, payload: &Bytes) -> Readings {
    let commands = Commands::of(payload);
    let mut readings = Vec::new();
    for (_, command) in commands.iter().flat_map(Commands::iter) {
        let reading = (application.reading)(command).map_err(|error| error.to_string())?;
        readings.push(reading);
    }
    Ok(readings)
}

impl Service for Library {
    type Machine = Replicated;
    type Writer = Proposal;

    fn written(&mut self, proposal: Proposal, _: usize, outcome: Result<Receipt, Failure>) {
        self.uncommitted_load -= proposal.load;
        match outcome {
            Ok(Receipt::Queued) => {
                self.shared.committed.fetch_add(proposal.count as u64, Relaxed);
                self.expected += proposal.count;
                self.shared.state.jobs.attach(proposal.replies);
            }
            Ok(Receipt::Done | Receipt::Unknown) => {
                // Each proposal without commands switches to the named format.
                self.switch_at = None;
                proposal.replies.send(vec![Some(Ok(()))]);
            }
            Ok(Receipt::Refused(error)) => self.fail(proposal, error),
            Err(Failure::OlderMember(_)) if proposal.count > 0 => self.await_announcement(proposal),
            Err(failure) => {
                // If the node stops, dropping the proposal notifies its callers.
                if let Some(error) = Error::of(failure) {
                    self.fail(proposal, error);
                }
            }
        }
    }

    fn is_gone(&self, proposal: &Proposal) -> bool {
        proposal.replies.is_abandoned()
    }

    fn save_peers(&mut self, peers: &KnownPeers) -> Option<engine::Job> {
        self.file.set_peers(peers);
        let file = self.file.clone();
        let directory = self.shared.config.data_dir.clone();
        Some(Box::new(move || file.save(&directory)))
    }

    fn received(&mut self, from: NodeId, message: Bytes) {
        let Shared { engine, application, .. } = &*self.shared;
        match postcard::from_bytes(&message) {
            Ok(Message::Congested) => self.congestion.on_notice(engine.now(), from),
            Ok(Message::Preview(number, payload)) => {
                let answer = readings(application, &message.slice_ref(payload));
                engine.send(from, Message::Previewed(number, answer).to_bytes());
            }
            Ok(Message::Previewed(number, answer)) => {
                self.previews.on_answer(application, from, number, answer)
            }
            Ok(Message::Digest(number, digest)) => self.shared.on_digest(from, number, digest),
            // It is from a later release.
            Err(_) => {}
        }
    }

    fn before_turn(&mut self, now: Time) {
        self.expected = self.shared.await_burst(self.expected);
        let deadline = now + self.shared.request_timeout;
        for (group, replies) in self.shared.take_groups(self.held_load) {
            self.hold(Proposal { deadline, ..Proposal::new(group.payload(), replies) });
        }
        if !self.held.is_empty() {
            self.dispatch(now, &self.shared.engine.status());
        }
    }

    fn after_turn(&mut self, now: Time) -> Option<Time> {
        let Shared { engine, state, replay, .. } = &*self.shared;
        let status = engine.status();
        if !self.has_caught_up && engine.signals().borrow().is_published {
            self.has_caught_up = true;
            state.jobs.push(Job::CaughtUp);
            self.shared.files_checked_at.store(0, SeqCst);
            self.remove_stored_import();
        }
        state.jobs.release(status.applied);
        // `Node::start` returns once the applier has done the jobs up to here.
        if status.applied >= status.decided || status.is_repairing {
            replay.get_or_init(|| state.jobs.progress().pushed);
        }
        self.shared.notify();
        self.announce_congestion(now);
        // This precedes `dispatch`, so that a new cluster has the guards for its first command.
        self.enable_guards(now);
        self.dispatch(now, &status);
        // An empty group switches the format now. By the time of the first command, a member may be
        // down whose release this node has never learned, which would block the switch.
        if self.has_caught_up && self.switch_at.is_some_and(|at| at <= now) {
            self.switch_at = Some(now + SWITCH_INTERVAL);
            self.propose(Proposal::new(GroupBuilder::default().payload(), Replies::new()));
        }
        // This follows `dispatch`, which fails a held proposal with an error that is more precise.
        let next_deadline = self.deadlines.expire(now);
        let is_idle = self.held.is_empty() && self.previews.is_empty() && self.congestion.is_idle();
        if is_idle { next_deadline } else { Some(now + POLL) }
    }
}
