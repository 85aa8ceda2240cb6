//! What a replica keeps to undo deliveries, for protocols whose deliveries are probable and not
//! final.
//!
//! The undo log holds a few frozen views of the machine, and all batches since the oldest view.
//! Views share unchanged data, so a view costs as much as what changed after it. They are dense
//! near the present, where a rewind is likely, and sparse further back. To rewind, the machine
//! takes the newest view that is not after the target, and applies the batches in between again
//! without replies.

use std::collections::{BTreeSet, VecDeque};

use synod_core::{Batch, CommandId, Index, NodeId};

/// The views, and the batches since the oldest view.
///
/// Invariants: views are in ascending order; there is at least one; the batches follow the oldest
/// view without gaps.
#[derive(Debug)]
pub(crate) struct UndoLog<F> {
    views: Vec<(Index, F)>,
    batches: VecDeque<Batch>,
    /// Commands of this replica's clients whose reply was sent, and whose delivery was undone
    /// later.
    answered: BTreeSet<CommandId>,
}

/// Commands that are remembered after they were answered and then rolled back; beyond it, the
/// oldest may be answered twice.
const ANSWERED_MAX: usize = 100_000;

impl<F: Clone> UndoLog<F> {
    /// Creates an undo log that begins at `at`.
    pub(crate) fn new(at: Index, view: F) -> UndoLog<F> {
        UndoLog { views: vec![(at, view)], batches: VecDeque::new(), answered: BTreeSet::new() }
    }

    /// The position of the oldest view, which is as far as a rewind can go back.
    fn oldest(&self) -> Index {
        self.views[0].0
    }

    /// The position of the last applied batch.
    fn newest(&self) -> Index {
        Index(self.oldest().0 + self.batches.len() as u64)
    }

    /// Appends `batch`, which was applied at `at` and led to this view.
    pub(crate) fn push(&mut self, at: Index, batch: Batch, view: F) {
        assert_eq!(at, self.newest().next(), "the past has no gaps");
        self.batches.push_back(batch);
        self.views.push((at, view));
        self.thin(at);
    }

    /// Drops a view if the gap that this leaves is at most half the gap's distance from the
    /// position `now`. So the number of views grows only logarithmically. The oldest and the newest
    /// view stay.
    fn thin(&mut self, now: Index) {
        let mut place = self.views.len().saturating_sub(2);
        while place >= 1 {
            let before = self.views[place - 1].0;
            let after = self.views[place + 1].0;
            let gap_without_view = after.0 - before.0;
            let age = now.0 - after.0;
            if gap_without_view <= age / 2 {
                self.views.remove(place);
            }
            place -= 1;
        }
    }

    /// The newest view that is not after `at`, with its position.
    pub(crate) fn view(&self, at: Index) -> Option<&(Index, F)> {
        self.views.iter().rfind(|(place, _)| *place <= at)
    }

    /// Undoes everything after `at`. Returns the position to start from, the view at that position,
    /// and the batches to apply again.
    pub(crate) fn rewind(&mut self, at: Index, me: NodeId) -> (Index, F, Vec<Batch>) {
        assert!(
            self.oldest() <= at && at <= self.newest(),
            "a rewind goes back to a moment between what is settled and the present: {at:?} is not between {:?} and {:?}",
            self.oldest(),
            self.newest()
        );
        let keep = (at.0 - self.oldest().0) as usize;
        let undone = self.batches.split_off(keep);
        self.remember_answered(&undone, me);
        self.views.retain(|(place, _)| *place <= at);
        let (from, view) =
            self.views.last().cloned().expect("the oldest view is not after what is settled");
        let again =
            self.batches.iter().skip((from.0 - self.oldest().0) as usize).cloned().collect();
        (from, view, again)
    }

    /// Starts again: the machine took another state, for example a snapshot's.
    pub(crate) fn restart(&mut self, at: Index, view: F, me: NodeId) {
        let undone = std::mem::take(&mut self.batches);
        self.remember_answered(&undone, me);
        self.views = vec![(at, view)];
    }

    /// Remembers the undone commands of this replica's clients, which may be delivered again.
    fn remember_answered(&mut self, undone: &VecDeque<Batch>, me: NodeId) {
        let own =
            undone.iter().flat_map(|batch| batch.iter()).filter(|command| command.id.origin == me);
        self.answered.extend(own.map(|command| command.id));
        while self.answered.len() > ANSWERED_MAX {
            self.answered.pop_first();
        }
    }

    /// Whether the client of an undone command has its reply already. Forgets the command.
    pub(crate) fn was_answered(&mut self, id: CommandId) -> bool {
        self.answered.remove(&id)
    }

    /// Drops everything before the view at `at`, and returns that view. `at` must be a position
    /// that `view` has returned.
    pub(crate) fn forget_before(&mut self, at: Index) -> F {
        let place = self
            .views
            .iter()
            .position(|(place, _)| *place == at)
            .expect("there is a view at this index");
        self.batches.drain(..(at.0 - self.oldest().0) as usize);
        self.views.drain(..place);
        self.views[0].1.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_core::{Command, empty_batch};

    fn batch(number: u64) -> Batch {
        let id = CommandId { origin: NodeId(1), number };
        Batch::from([Command { id, payload: bytes::Bytes::new() }])
    }

    /// Views grow sparse with age and stay few, and every earlier moment can still be reached.
    #[test]
    fn a_long_past_needs_few_views() {
        let mut past = UndoLog::new(Index(0), 0u64);
        for at in 1..=10_000 {
            past.push(Index(at), batch(at), at);
        }
        assert!(past.views.len() < 60, "{} views", past.views.len());
        assert_eq!(
            past.views.iter().rev().take(3).map(|(at, _)| at.0).collect::<Vec<_>>(),
            [10_000, 9_999, 9_998]
        );
        for back in [0, 1, 7, 100, 2_500, 10_000] {
            let mut copy = UndoLog {
                views: past.views.clone(),
                batches: past.batches.clone(),
                answered: BTreeSet::new(),
            };
            let at = Index(10_000 - back);
            let (from, view, again) = copy.rewind(at, NodeId(1));
            assert_eq!((from.0, from.0 + again.len() as u64), (view, at.0));
            assert_eq!(copy.answered.len() as u64, back);
            copy.push(at.next(), empty_batch(), at.0 + 1);
        }
    }

    /// An undone command of this replica is known as answered, once; another replica's never is.
    #[test]
    fn answers_are_given_once() {
        let mut past = UndoLog::new(Index(0), ());
        past.push(Index(1), batch(1), ());
        past.rewind(Index(0), NodeId(1));
        let id = CommandId { origin: NodeId(1), number: 1 };
        assert!(past.was_answered(id) && !past.was_answered(id));
    }

    /// Forgetting drops what lies before a view; a rewind to later positions still works.
    #[test]
    fn forgetting_keeps_the_rest() {
        let mut past = UndoLog::new(Index(0), 0u64);
        for at in 1..=20 {
            past.push(Index(at), empty_batch(), at);
        }
        let (at, _) = *past.view(Index(15)).expect("there is a view before 15");
        past.forget_before(at);
        assert_eq!(past.oldest(), at);
        let (from, _, again) = past.rewind(Index(18), NodeId(1));
        assert_eq!(from.0 + again.len() as u64, 18);
    }
}
