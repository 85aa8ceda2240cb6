//! Publishes this member's name and URLs in the store, once the cluster works.

use synod_core::{Coordinator, Managed as _, MemberAttributes, NodeCommand, NodeId, Time};

use super::Node;
use crate::waiters::{BarrierPurpose, Reader, Writer};
use crate::{Application, Failure, FoundingStep, Host, Report, Settings, read_replicas};

/// The publication of this member's attributes in the present run.
pub(super) struct Publication {
    stage: Stage,
    has_proposed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The member has no attributes.
    Unnecessary,
    /// The next attempt begins at this time.
    Due(Time),
    /// An attempt waits for its barrier or its command.
    Waiting,
    /// An attempt waits for a command that must precede the publication: the command registers or
    /// deregisters a read replica, or holds a part of the first state.
    Preparing,
    Published,
}

impl Publication {
    pub(super) fn new(settings: &Settings) -> Publication {
        let stage =
            if settings.attributes.is_some() { Stage::Due(Time::ZERO) } else { Stage::Unnecessary };
        Publication { stage, has_proposed: false }
    }

    /// Whether this run has proposed the attributes, so that a peer may have applied them.
    pub(super) fn has_proposed(&self) -> bool {
        self.has_proposed
    }

    pub(super) fn is_published(&self) -> bool {
        self.stage == Stage::Published
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// When the next attempt begins. A member publishes only once it belongs to the configuration,
    /// because published attributes outside the configuration mark a member that was removed.
    pub(super) fn publishing_deadline(&self) -> Option<Time> {
        match self.publication.stage {
            Stage::Due(at) if self.roster.in_force().contains(self.id()) => Some(at),
            _ => None,
        }
    }

    /// Begins an attempt with a barrier: only an up-to-date state shows whether a command is
    /// needed.
    pub(super) fn publish_if_due(&mut self, now: Time) {
        if self.publishing_deadline().is_some_and(|due| due <= now) {
            self.publication.stage = Stage::Waiting;
            self.readers.push(Reader::Own(BarrierPurpose::Publish));
        }
    }

    /// Proposes the attributes, unless the state has them already.
    pub(super) fn on_publish_barrier(&mut self, now: Time, outcome: Result<(), Failure>) {
        let me = self.id();
        // A member that was removed meanwhile must not overwrite its tombstone.
        let outcome =
            if self.roster.in_force().contains(me) { outcome } else { Err(Failure::NoMember) };
        if outcome.is_err() {
            self.on_published(now, outcome);
            return;
        }
        // A leader may read no reports of progress. But it promotes only a learner that has
        // published, so a new member waits for its state machine here.
        if self.machines.is_installing() && !self.roster.has_started(me) {
            self.publication.stage = Stage::Due(now + self.settings.heartbeat);
            return;
        }
        let Some(mut attributes) = self.settings.attributes.clone() else { return };
        let stored = self.with_state(|state| state.member_table().get(&me.0).cloned());
        if let Some(moved_to) = self.settings.moved.get(&me) {
            attributes.peer_urls = moved_to.clone();
        } else if let Some(MemberAttributes { peer_urls, .. }) = &stored
            && !peer_urls.is_empty()
        {
            // Stored peer URLs take precedence over the flags: an operator may have updated them.
            attributes.peer_urls = peer_urls.clone();
        }
        // The registration comes first: once a learner has published, a leader may promote it.
        if let Some(command) = self.registration_command(&attributes.peer_urls) {
            self.publication.stage = Stage::Preparing;
            self.submit_own(now, M::State::encode(command), Some(Writer::Publish));
            return;
        }
        if stored.as_ref() == Some(&attributes) {
            self.on_published(now, Ok(()));
            return;
        }
        match self.replica.machine().founding_step(self.founder()) {
            FoundingStep::Wait => {
                self.publication.stage = Stage::Due(now + self.settings.retry_interval());
            }
            FoundingStep::Propose(payload) => {
                self.publication.stage = Stage::Preparing;
                self.submit_own(now, payload, Some(Writer::Publish));
            }
            FoundingStep::Publish => {
                self.publication.has_proposed = true;
                let payload = self.replica.machine().publication(me, attributes);
                self.submit_own(now, payload, Some(Writer::Publish));
            }
        }
    }

    /// The member that may store the first state now. Without a leader each voter names itself,
    /// because no voter knows whether another reaches a quorum.
    fn founder(&self) -> Option<NodeId> {
        if self.protocol.coordinator == Coordinator::Leader {
            return self.status().leader;
        }
        self.roster.in_force().is_voter(self.id()).then_some(self.id())
    }

    /// The command that stores whether this member is a read replica, unless the state is right.
    fn registration_command(&mut self, peer_urls: &[String]) -> Option<NodeCommand> {
        let me = self.id();
        let key = read_replicas::key(me);
        let is_registered = self.with_state(|state| state.member_table().contains_key(&key.0));
        match (self.settings.is_read_replica, is_registered) {
            (true, false) => Some(read_replicas::register(me, peer_urls)),
            // A learner stays registered. Otherwise one start without the flag would let the leader
            // promote it.
            (false, true) if self.roster.in_force().is_voter(me) => {
                Some(read_replicas::deregister(me))
            }
            _ => None,
        }
    }

    /// Ends an attempt, and schedules another if it has failed.
    pub(super) fn on_published(&mut self, now: Time, outcome: Result<(), Failure>) {
        match outcome {
            Ok(()) if self.publication.stage == Stage::Preparing => {
                self.publication.stage = Stage::Due(now);
            }
            Ok(()) => {
                if self.settings.is_read_replica && self.roster.in_force().is_voter(self.id()) {
                    tracing::warn!(
                        "this member is a voter, although it runs with --read-replica; remove the \
                         flag, or remove the member and add it as a learner. With the flag, \
                         --auto-replace would replace this voter with a read replica"
                    );
                }
                self.outside.host.report(Report::Published);
                self.publication.stage = Stage::Published;
            }
            Err(failure) => {
                if matches!(failure, Failure::TimedOut(_)) {
                    tracing::warn!(?failure, "cannot publish this member yet; retrying");
                }
                self.publication.stage = Stage::Due(now + self.settings.heartbeat);
            }
        }
    }
}
