//! Transfers of leadership: to a member that a client names, or to the best one before this member
//! stops.

use synod_core::{NodeId, Refusal, Time};

use crate::mutants::Mutant;
use crate::waiters::Reader;
use crate::{Application, Failure, Host, Node};

/// A leadership transfer in progress.
pub(crate) struct Handover<W> {
    to: NodeId,
    /// The members to try if the protocol does not accept `to`, the best one last.
    others: Vec<NodeId>,
    /// `None` if the node itself wants the transfer.
    pub(crate) waiter: Option<W>,
    pub(crate) deadline: Time,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Transfers leadership to `to`, and waits until it has taken over.
    pub fn move_leader(&mut self, now: Time, to: NodeId, waiter: H::Waiter) {
        self.observe(now);
        let outcome = if !self.leads() {
            Err(Failure::NotLeader)
        } else if to == self.id() {
            Ok(())
        } else if !self.roster.latest().voters.contains(&to) {
            Err(Failure::BadTransferee)
        } else {
            return self.begin_handover(now, to, Vec::new(), Some(waiter));
        };
        self.outside.host.released(waiter, outcome);
    }

    /// Transfers leadership to the responsive voter with the most complete log, if this member
    /// leads and there is one.
    pub fn hand_over(&mut self, now: Time, waiter: H::Waiter) {
        self.observe(now);
        let (voters, timeout) = (&self.roster.latest().voters, self.settings.election_timeout);
        let mut heirs: Vec<_> =
            self.seen.peers.iter().filter(|peer| voters.contains(&peer.id)).collect();
        heirs.retain(|peer| self.leads() && peer.silent.is_some_and(|silent| silent < timeout));
        // In a rolling restart, the member before this one was heard only a moment ago.
        heirs.retain(|peer| {
            self.roster.is_connected(now, peer.id) || Mutant::HandsOverToStopped.is_on()
        });
        heirs.sort_by_key(|peer| peer.matched);
        let mut others: Vec<NodeId> = heirs.iter().map(|peer| peer.id).collect();
        match others.pop() {
            Some(to) => self.begin_handover(now, to, others, Some(waiter)),
            None => self.outside.host.released(waiter, Ok(())),
        }
    }

    pub(crate) fn begin_handover(
        &mut self,
        now: Time,
        to: NodeId,
        others: Vec<NodeId>,
        waiter: Option<H::Waiter>,
    ) {
        if self.handover.is_some() {
            return self.fail_handover(waiter, Failure::TransferTimedOut);
        }
        tracing::info!(%to, "leadership transfer starting");
        self.handover = Some(Handover {
            to,
            others,
            waiter,
            deadline: now + self.settings.election_timeout * 2,
        });
        self.replica.transfer_leadership(now, to);
        self.is_flush_due = true;
    }

    pub(crate) fn settle_handover(&mut self, now: Time) {
        let Some(Handover { to, mut others, waiter, deadline }) = self.handover.take() else {
            return;
        };
        let failure = match self.outside.declined.take() {
            _ if self.seen.status.leader == Some(to) => {
                tracing::info!(%to, "leadership transfer finished");
                // This member may know the outcome before the new leader does. A barrier shows that
                // it works.
                return self.readers.extend(waiter.map(Reader::Handover));
            }
            // PBFT has a fixed order of primaries, and primary-backup accepts only the backups of
            // its view.
            Some(Refusal::Invalid(_)) if let Some(next) = others.pop() => {
                return self.begin_handover(now, next, others, waiter);
            }
            Some(Refusal::Busy) => Failure::TransferTimedOut,
            Some(reason) => reason.into(),
            None if now >= deadline => Failure::TransferTimedOut,
            None => return self.handover = Some(Handover { to, others, waiter, deadline }),
        };
        tracing::info!(%to, ?failure, "leadership transfer failed");
        self.fail_handover(waiter, failure);
    }

    fn fail_handover(&mut self, waiter: Option<H::Waiter>, failure: Failure) {
        if let Some(waiter) = waiter {
            self.outside.host.released(waiter, Err(failure));
        }
    }
}
