//! Which watchers can go on when the store's state was replaced or rewound, or permissions were
//! revoked; the others are canceled.

use super::owners::WatchOwner;
use super::stream::WatcherId;
use super::{Hub, State, WatchOutput, Watcher};
use crate::error::OpError;
use crate::mutants::Mutant;
use crate::view::View;

impl Hub {
    /// Cancels every watcher after a rewind, because revisions that it has seen may come again with
    /// other events.
    pub(crate) fn taken_back(&mut self) {
        let watchers = self.watchers.keys().map(|id| (id, ())).collect();
        self.cancel_all(watchers, |watch_id, revision, ()| WatchOutput::TakenBack {
            watch_id,
            revision,
        });
    }

    /// Cancels watchers whose owners lack the permission for their interval.
    pub(crate) fn revoke(
        &mut self,
        allow: impl Fn(Option<&WatchOwner>, &[u8], &[u8]) -> Result<(), OpError>,
    ) {
        let refused = |(id, watcher): (WatcherId, &Watcher)| {
            let (key, range_end) = self.groups[&watcher.group].key.span.bounds();
            allow(self.owners.get(id), key, &range_end).err().map(|reason| (id, reason))
        };
        let lost = self.watchers.iter().filter_map(refused).collect();
        self.cancel_all(lost, |watch_id, revision, reason| WatchOutput::Revoked {
            watch_id,
            revision,
            reason,
        });
    }

    /// Cancels watchers, in the order of their IDs; `output` makes a stream's message from the
    /// watcher's ID there, the revision and the reason.
    fn cancel_all<R>(
        &mut self,
        mut lost: Vec<(WatcherId, R)>,
        output: impl Fn(i64, i64, R) -> WatchOutput,
    ) {
        lost.sort_unstable_by_key(|(id, _)| *id);
        for (id, reason) in lost {
            let Watcher { stream, watch_id, .. } = self.watchers[id];
            if let Some(it) = self.streams.get_mut(stream) {
                it.watchers.remove(&watch_id);
            }
            self.forget(id);
            self.say(stream, output(watch_id, self.revision, reason));
        }
    }

    /// The store took a state from another history, which begins with `view.revision`. Every
    /// watcher that has seen the old history, or waits for it, gets a compaction error. Watchers of
    /// future revisions stay.
    pub(crate) fn history_ended(&mut self, view: &View) {
        self.unpin_history();
        self.revision = view.revision;
        self.compacted = view.compacted;
        let cut: Vec<WatcherId> = self
            .watchers
            .iter()
            .filter(|(_, it)| it.next <= view.revision)
            .map(|(id, _)| id)
            .collect();
        for id in cut {
            let watcher = self.watchers.get_mut(id).expect("a known watcher");
            // Revision 0 is below the beginning of every history.
            let (state, next) = (watcher.state, std::mem::replace(&mut watcher.next, 0));
            match state {
                State::Synced(_) => {
                    self.unsync(id);
                    self.watchers.get_mut(id).expect("a known watcher").state = State::Lagging;
                    self.lagging.insert((0, id));
                }
                State::Lagging => {
                    self.lagging.remove(&(next, id));
                    self.lagging.insert((0, id));
                }
                // It is canceled when its stream has room.
                State::Parked => {}
            }
        }
    }

    /// The store took another state from the same history: all watchers continue at their revision.
    pub(crate) fn history_replaced(&mut self, view: &View) {
        self.unpin_history();
        // Synced watchers had everything up to the revision before.
        let present = self.revision;
        for watcher in
            self.watchers.values_mut().filter(|watcher| matches!(watcher.state, State::Synced(_)))
        {
            watcher.next = watcher.next.max(present + 1);
        }
        self.revision = view.revision;
        self.compacted = view.compacted;
        let behind = |(id, watcher): (WatcherId, &Watcher)| {
            (matches!(watcher.state, State::Synced(_)) && watcher.next <= view.revision)
                .then_some(id)
        };
        let mut behind: Vec<WatcherId> = self.watchers.iter().filter_map(behind).collect();
        if Mutant::WatchForgetsRestore.is_on() {
            behind.clear();
        }
        behind.sort_unstable();
        for id in behind {
            self.unsync(id);
            let watcher = self.watchers.get_mut(id).expect("a known watcher");
            watcher.state = State::Lagging;
            self.lagging.insert((watcher.next, id));
        }
    }
}
