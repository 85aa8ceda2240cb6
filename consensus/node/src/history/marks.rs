//! Proposes the [marks](synod_core::Lineage) of a history: one for each leadership, or without
//! leaders, for each run.
//!
//! Older releases do not know the command, so the first mark waits until a read barrier has shown
//! all members to know it.

use synod_core::{Coordinator, Level, Managed, NodeCommand, Order, Time};

use super::{HistoryGuard, Phase};
use crate::waiters::Reader;
use crate::{Application, Failure, Host, Node};

/// The mark that this member is to commit.
#[derive(Default)]
pub(super) struct Marking {
    /// The term, and the mark for it.
    wanted: Option<(u64, u64)>,
    is_applied: bool,
    retry_at: Time,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// A new leader's mark goes before its clients' commands.
    pub(crate) fn mark_leadership(&mut self, now: Time) {
        self.with_guard(|node, guard| node.propose_mark(guard, now));
    }

    pub(super) fn propose_mark(&mut self, guard: &mut HistoryGuard, now: Time) {
        let term = match self.replica.properties().coordinator {
            _ if self.replica.properties().order != Order::Total
                || guard.phase != Phase::Running =>
            {
                return;
            }
            Coordinator::Leader if self.leads() => self.seen.status.term,
            Coordinator::Majority if self.seen.status.coordinator.is_some() && self.is_open() => 0,
            _ => return,
        };
        let marking = &mut guard.marking;
        if marking.wanted.is_none_or(|(known, _)| known != term) {
            *marking = Marking { wanted: Some((term, guard.rng.next_u64())), ..Marking::default() };
        }
        let Some((_, number)) = marking.wanted.filter(|_| !marking.is_applied) else { return };
        marking.is_applied =
            self.with_state(|state| state.lineage().is_none_or(|it| it.has_mark(number)));
        if marking.is_applied || now < marking.retry_at {
            return;
        }
        if self.head().is_some() {
            self.submit_anywhere(M::State::encode(NodeCommand::Mark(number)));
        } else if self.roster.is_upgraded_to(Level::HISTORIES) {
            self.readers.push(Reader::FirstMark(number));
        } else {
            return;
        }
        (marking.retry_at, self.is_flush_due) = (now + self.settings.election_timeout * 2, true);
    }

    pub(crate) fn on_first_mark_barrier(&mut self, number: u64, outcome: Result<(), Failure>) {
        // Without barriers the local state must do.
        let is_current = matches!(outcome, Ok(()) | Err(Failure::Unsupported(_)));
        if is_current && self.roster.is_upgraded_to(Level::HISTORIES) {
            self.submit_anywhere(M::State::encode(NodeCommand::Mark(number)));
        }
    }
}
