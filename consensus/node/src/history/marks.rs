//! Proposes the [marks](synod_core::Lineage) of a history. Each leader proposes one in its term.
//! Under Paxos, which has no leader, each member proposes one in each run.
//!
//! A mark is a command with a random number. Two branches of a history get different marks, so
//! members can tell them apart long after the entries have left the log.
//!
//! As every first command of a feature level, the first mark waits until a read barrier has shown
//! that all members know it.

use synod_core::{Coordinator, Level, NodeCommand, Order, Rng, Time};

use super::{HistoryGuard, Phase};
use crate::effects::{Effect, Effects};
use crate::view::View;
use crate::waiters::BarrierPurpose;

/// The source of this member's marks.
pub(super) struct Marker {
    rng: Rng,
    mark: Option<TermMark>,
}

/// The mark that this member is to commit in one term.
struct TermMark {
    term: u64,
    number: u64,
    is_applied: bool,
    /// Nobody waits for the command, so it is proposed again until the state shows it.
    retry_at: Time,
}

impl Marker {
    pub(super) fn new(seed: u64) -> Marker {
        Marker { rng: Rng::new(seed), mark: None }
    }

    /// The mark for `term`, which is drawn at the first call in that term.
    fn mark_for(&mut self, term: u64) -> &mut TermMark {
        if self.mark.as_ref().is_some_and(|mark| mark.term != term) {
            self.mark = None;
        }
        self.mark.get_or_insert_with(|| TermMark {
            term,
            number: self.rng.next_u64(),
            is_applied: false,
            retry_at: Time::ZERO,
        })
    }
}

impl HistoryGuard {
    /// Proposes this member's mark, if one is due.
    pub(crate) fn propose_mark(&mut self, view: &View, out: &mut Effects) {
        // Without a total order, members apply different sequences by design.
        if view.protocol.order != Order::Total || self.phase != Phase::Running {
            return;
        }
        let term = match view.protocol.coordinator {
            Coordinator::Leader if view.leads() => view.status.term,
            Coordinator::Majority
                if view.status.coordinator.is_some() && view.replica.is_open() =>
            {
                // Without leaders, the whole run counts as one term.
                0
            }
            _ => return,
        };
        let mark = self.marker.mark_for(term);
        if !mark.is_applied {
            mark.is_applied = !view.replica.lacks_mark(mark.number);
        }
        if mark.is_applied || view.now < mark.retry_at {
            return;
        }
        let has_earlier_mark = view.replica.head().is_some();
        if has_earlier_mark {
            out.push(Effect::Propose(NodeCommand::Mark(mark.number)));
        } else if view.roster.is_upgraded_to(Level::HISTORIES) {
            out.push(Effect::ReadBarrier(BarrierPurpose::FirstMark(mark.number)));
        } else {
            return;
        }
        mark.retry_at = view.now + view.settings.election_timeout * 2;
        out.push(Effect::Flush);
    }

    /// Proposes the first mark after its read barrier. The roster now has all present members, so
    /// their releases are checked again.
    pub(crate) fn on_first_mark_barrier(&self, view: &View, number: u64, out: &mut Effects) {
        if view.roster.is_upgraded_to(Level::HISTORIES) {
            out.push(Effect::Propose(NodeCommand::Mark(number)));
        }
    }
}
