//! Transfers of leadership. A client may ask for one. The leader also begins one before it stops,
//! when another member is better placed, when scaling is about to remove it, or when damage keeps it
//! from sending a snapshot.

use synod_core::{NodeId, Peer, Refusal, Time, mutant};

use super::Node;
use crate::mutants::Mutant;
use crate::waiters::Reader;
use crate::{Application, Callers, Failure, Host, Report};

/// A leadership transfer in progress.
pub(super) struct Handover<W> {
    to: NodeId,
    /// The members to try if the protocol does not accept `to`, the best one last.
    fallbacks: Vec<NodeId>,
    /// `None` if the node itself wants the transfer.
    waiter: Option<W>,
    deadline: Time,
}

impl<W> Handover<W> {
    pub(super) fn deadline(&self) -> Time {
        self.deadline
    }

    /// Notifies the waiting client, if there is one.
    pub(super) fn fail(self, failure: Failure, callers: &mut impl Callers<Waiter = W>) {
        if let Some(waiter) = self.waiter {
            callers.released(waiter, Err(failure));
        }
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Transfers leadership to `to`, and waits until it has taken over.
    pub fn move_leader(&mut self, now: Time, to: NodeId, waiter: H::Waiter) {
        self.observe(now);
        if !self.leads() {
            self.outside.host.released(waiter, Err(Failure::NotLeader));
        } else if to == self.id() {
            self.outside.host.released(waiter, Ok(()));
        } else if !self.roster.latest().voters.contains(&to) {
            self.outside.host.released(waiter, Err(Failure::BadTransferee));
        } else {
            self.begin_handover(now, to, Vec::new(), Some(waiter));
        }
    }

    /// Transfers leadership to the best responsive voter, if this member leads and there is one.
    pub fn hand_over(&mut self, now: Time, waiter: H::Waiter) {
        self.observe(now);
        let mut candidates = if self.leads() { self.responsive_voters(now) } else { Vec::new() };
        match candidates.pop() {
            Some(to) => self.begin_handover(now, to, candidates, Some(waiter)),
            None => self.outside.host.released(waiter, Ok(())),
        }
    }

    /// Hands over if transfers of a snapshot keep meeting damage. The repair may lack room for long,
    /// and only a leader can bring a follower up to date.
    pub(super) fn hand_over_after_damage(&mut self, now: Time) {
        // The first failure only starts the repair. Every member may have such damage, so each
        // further handover needs twice as many failures.
        let failures = self.replica.damaged_transfers();
        if failures < 2 || !failures.is_power_of_two() || self.handover.is_some() {
            return;
        }
        self.observe(now);
        if !self.leads() {
            return;
        }
        let mut candidates = self.responsive_voters(now);
        let followers = self.observation.followers();
        candidates.retain(|id| followers.iter().any(|peer| peer.id == *id && !peer.snapshotting));
        if let Some(to) = candidates.pop() {
            tracing::warn!(%to, "moving leadership, because damage keeps this member from sending a snapshot");
            self.outside.host.report(Report::HandingOver);
            self.begin_handover(now, to, candidates, None);
        }
    }

    /// The target of the transfer that is in progress, for the simulator's checks.
    #[doc(hidden)]
    pub fn successor(&self) -> Option<NodeId> {
        self.handover.as_ref().map(|handover| handover.to)
    }

    /// The followers that could take over. The last has the most complete log among those whose
    /// state machines keep up.
    pub(super) fn responsive_voters(&self, now: Time) -> Vec<NodeId> {
        let can_take_over = |peer: &&Peer| {
            let was_heard =
                peer.silent.is_some_and(|silent| silent < self.settings.election_timeout);
            // In a rolling restart, the member that has just stopped was heard only a moment ago.
            let is_connected = self.roster.is_connected(now, peer.id);
            mutant!(HandsOverToStopped => let is_connected = true);
            self.roster.latest().voters.contains(&peer.id) && was_heard && is_connected
        };
        let followers = self.observation.followers().iter().filter(can_take_over);
        let mut voters: Vec<_> = followers.map(|peer| (peer.id, peer.matched.0)).collect();
        let keeps_up =
            |id| self.machines.keeps_up(now, self.id(), id, &self.roster, &self.settings);
        self.machines.sort_successors(&mut voters, keeps_up);
        voters.into_iter().map(|(id, _)| id).collect()
    }

    /// Asks the protocol for a transfer. It fails if another transfer is in progress.
    pub(super) fn begin_handover(
        &mut self,
        now: Time,
        to: NodeId,
        fallbacks: Vec<NodeId>,
        waiter: Option<H::Waiter>,
    ) {
        let deadline = now + self.settings.election_timeout * 2;
        let handover = Handover { to, fallbacks, waiter, deadline };
        if self.handover.is_some() {
            handover.fail(Failure::TransferTimedOut, &mut self.outside.host);
            return;
        }
        tracing::info!(%to, "leadership transfer starting");
        self.handover = Some(handover);
        self.replica.transfer_leadership(now, to);
        self.is_flush_due = true;
    }

    /// Ends the transfer if it has succeeded, was refused, or has timed out.
    pub(super) fn settle_handover(&mut self, now: Time) {
        let Some(mut handover) = self.handover.take() else { return };
        let declined = self.outside.declined.take();
        let to = handover.to;
        if self.status().leader == Some(to) {
            tracing::info!(%to, "leadership transfer finished");
            // This member may know the outcome before the new leader does. A barrier shows that the
            // new leader works.
            self.readers.extend(handover.waiter.map(Reader::Handover));
            return;
        }
        // The protocol may refuse a healthy voter: PBFT has a fixed order of primaries, and
        // primary-backup accepts only the backups of its view. The next candidate is tried then.
        if matches!(declined, Some(Refusal::Invalid(_))) {
            let fallback = handover.fallbacks.pop();
            if let Some(next) = fallback {
                self.begin_handover(now, next, handover.fallbacks, handover.waiter);
                return;
            }
        }
        let failure = match declined {
            None if now < handover.deadline => {
                self.handover = Some(handover);
                return;
            }
            None | Some(Refusal::Busy) => Failure::TransferTimedOut,
            Some(reason) => reason.into(),
        };
        tracing::info!(%to, ?failure, "leadership transfer failed");
        handover.fail(failure, &mut self.outside.host);
    }
}
