//! The library's part of the event loop: proposes the callers' commands, unless state machines are
//! too far behind.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Level, NodeId, Time};

use super::message::Message;
use super::outbox::Proposal;
use super::previews::Previews;
use super::shared::Shared;
use crate::Error;
use crate::directory::NodeFile;
use crate::engine::{self, Failure, KnownPeers, NodeStatus, Service};
use crate::state::jobs::Job;
use crate::state::payload::{Commands, GroupBuilder, Header};
use crate::state::replicated::{Receipt, Replicated};
use crate::state::replies::Replies;

/// The memory of a library node's commands between proposal and commit; further ones wait.
const UNCOMMITTED_BYTES_MAX: usize = 8 << 20;

/// How often waiting proposals are looked at.
const POLL: Duration = Duration::from_millis(2);
/// A congested node says so at this interval, and is believed for three of them.
const CONGESTION_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between two attempts to switch the cluster to the named format.
const SWITCH_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Library {
    shared: Arc<Shared>,
    file: NodeFile,
    held: VecDeque<Proposal>,
    held_load: usize,
    /// Committed commands whose callers may propose their next ones soon.
    expected: usize,
    hold_until: Time,
    previews: Previews,
    uncommitted_load: usize,
    /// Until when each node counts as congested, this one included.
    congested: BTreeMap<NodeId, Time>,
    /// Whether this node has been up to date in this run, and so knows the versions of the members.
    has_caught_up: bool,
    /// `None` once the cluster uses the named format.
    switch_at: Option<Time>,
}

impl Library {
    pub(crate) fn new(shared: Arc<Shared>, file: NodeFile) -> Library {
        Library {
            shared,
            file,
            held: VecDeque::new(),
            held_load: 0,
            expected: 0,
            hold_until: Time::ZERO,
            previews: Previews::default(),
            uncommitted_load: 0,
            congested: BTreeMap::new(),
            has_caught_up: false,
            switch_at: Some(Time::ZERO),
        }
    }

    fn dispatch(&mut self, now: Time, status: &NodeStatus) {
        let is_open = self.has_caught_up && now >= self.hold_until && !self.is_congested(status);
        let others = if is_open && !self.held.is_empty() {
            Previews::others(&self.shared)
        } else {
            Vec::new()
        };
        while let Some(next) = self.held.front() {
            let failure = match () {
                () if status.is_isolated => Some(Error::Unavailable),
                () if now >= next.deadline => {
                    Some(if self.has_caught_up { Error::Busy } else { Error::Unavailable })
                }
                () if is_open && self.uncommitted_load < UNCOMMITTED_BYTES_MAX => None,
                () => break,
            };
            let proposal = self.held.pop_front().expect("it was just seen");
            self.held_load -= proposal.load;
            self.uncommitted_load += if failure.is_none() { proposal.load } else { 0 };
            match failure {
                Some(error) => self.fail(proposal, error),
                None if others.is_empty() && self.previews.is_empty() => {
                    self.shared.submit(proposal)
                }
                None => self.previews.begin(&self.shared, now, proposal, &others),
            }
        }
        while let Some((proposal, refusal)) = self.previews.take(&self.shared, now) {
            self.uncommitted_load -= if refusal.is_some() { proposal.load } else { 0 };
            match refusal {
                None => self.shared.submit(proposal),
                Some(why) if proposal.count == 1 => self.fail(proposal, Error::Refused(why)),
                Some(_) => {
                    let singles = proposal
                        .split(|level, id, command| Ok(GroupBuilder::single(level, id, command)));
                    singles.into_iter().for_each(|single| self.hold(single));
                }
            }
        }
    }

    /// Keeps the proposals in the order of their arrival.
    fn hold(&mut self, proposal: Proposal) {
        self.held_load += proposal.load;
        self.held
            .insert(self.held.partition_point(|it| it.deadline <= proposal.deadline), proposal);
    }

    fn propose(&mut self, proposal: Proposal) {
        self.uncommitted_load += proposal.load;
        self.shared.submit(proposal);
    }

    fn fail(&self, proposal: Proposal, error: Error) {
        self.shared.failed.fetch_add(proposal.count as u64, Relaxed);
        proposal.replies.fail(error);
    }

    /// A slow follower may fall behind, as long as a majority of the voters is connected and keeps
    /// up.
    fn is_congested(&self, status: &NodeStatus) -> bool {
        if self.shared.state.jobs.is_congested() {
            return true;
        }
        let me = NodeId(self.shared.config.id);
        if self.congested.keys().all(|id| *id == me) {
            return false;
        }
        let (voters, peers) =
            (self.shared.engine.members().voters, self.shared.engine.peer_numbers());
        let is_up =
            |id: &NodeId| peers.iter().any(|(peer, it)| peer == id && it.connected.load(Relaxed));
        let keeps_up = |id: &NodeId| *id == me || is_up(id) && !self.congested.contains_key(id);
        status.leader.is_some_and(|leader| !keeps_up(&leader))
            || voters.iter().filter(|id| keeps_up(id)).count() * 2 <= voters.len()
    }

    fn announce_congestion(&mut self, now: Time) {
        let Shared { engine, state, config, .. } = &*self.shared;
        let me = NodeId(config.id);
        self.congested.retain(|_, until| now < *until);
        if state.jobs.is_congested() && !self.congested.contains_key(&me) {
            self.congested.insert(me, now + CONGESTION_INTERVAL);
            engine
                .members()
                .all()
                .filter(|id| *id != me)
                .for_each(|id| engine.send(id, Message::Congested.to_bytes()));
        }
    }

    fn has_older_peer(&self) -> bool {
        self.file.peers().levels.values().any(|level| *level < Level::NAMED)
    }

    /// A member runs 0.2, or has not said yet what it runs.
    fn on_older_member(&mut self, proposal: Proposal) {
        if !self.has_older_peer() {
            self.hold_until = self.shared.engine.now() + POLL * 5;
            return self.hold(proposal);
        }
        let singles =
            proposal.split(|_, id, command| match (self.shared.application.to_postcard)(command) {
                Ok(command) => Ok(id.map_or(Header::Apply, Header::ApplyOnce).with(&command)),
                Err(why) => Err(Error::Refused(format!(
                    "upgrade the nodes that run Synod 0.2 before this command: {why}"
                ))),
            });
        singles.into_iter().for_each(|single| self.propose(single));
    }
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
                self.switch_at = None;
                proposal.replies.send(vec![Some(Ok(()))]);
            }
            Ok(Receipt::Refused(error)) => self.fail(proposal, error),
            Err(Failure::OlderMember(_)) if proposal.count > 0 => self.on_older_member(proposal),
            Err(failure) => {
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
        let (file, directory) = (self.file.clone(), self.shared.config.data_dir.clone());
        Some(Box::new(move || file.save(&directory)))
    }

    fn received(&mut self, from: NodeId, message: Bytes) {
        let Shared { engine, application, .. } = &*self.shared;
        match postcard::from_bytes(&message) {
            Ok(Message::Congested) => {
                _ = self.congested.insert(from, engine.now() + CONGESTION_INTERVAL * 3)
            }
            Ok(Message::Preview(number, payload)) => {
                let commands = Commands::of(&message.slice_ref(payload));
                let read: Result<_, _> = commands
                    .iter()
                    .flat_map(Commands::iter)
                    .map(|(_, it)| {
                        (application.reread)(it).map(|read| (read != it).then_some(read))
                    })
                    .collect();
                engine.send(
                    from,
                    Message::Previewed(number, read.map_err(|error| error.to_string())).to_bytes(),
                );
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
        }
        state.jobs.release(status.applied);
        if status.applied >= status.decided || status.is_repairing {
            replay.get_or_init(|| state.jobs.progress().pushed);
        }
        self.shared.notify();
        self.announce_congestion(now);
        self.dispatch(now, &status);
        // Without waiting for a command: later, a member may be down whose release this one has
        // never learned.
        if self.has_caught_up && self.switch_at.is_some_and(|at| at <= now) {
            self.switch_at = Some(now + SWITCH_INTERVAL);
            self.propose(Proposal::new(GroupBuilder::default().payload(), Replies::new()));
        }
        (!self.held.is_empty() || !self.previews.is_empty() || !self.congested.is_empty())
            .then(|| now + POLL)
    }
}
