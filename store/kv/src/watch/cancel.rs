//! Decides which watchers can continue after the store's state was replaced or rolled back, or
//! permissions were revoked, and cancels the others.

use synod_core::mutant;

use super::owners::WatchOwner;
use super::stream::WatcherId;
use super::{Hub, WatchOutput, Watcher, WatcherState};
use crate::error::OpError;
use crate::mutants::Mutant;
use crate::view::View;

impl Hub {
    /// Cancels every watcher after applied commands were rolled back, because revisions that a
    /// watcher has seen may come again with other events.
    pub(crate) fn taken_back(&mut self) {
        let mut all: Vec<WatcherId> = self.watchers.keys().collect();
        all.sort_unstable();
        let revision = self.revision;
        for id in all {
            self.cancel_with(id, |watch_id| WatchOutput::TakenBack { watch_id, revision });
        }
    }

    /// Cancels watchers whose owners lack the permission for their interval. `allow` gets a
    /// watcher's owner, key and range end.
    pub(crate) fn revoke(
        &mut self,
        allow: impl Fn(Option<&WatchOwner>, &[u8], &[u8]) -> Result<(), OpError>,
    ) {
        let mut refused = Vec::new();
        for (id, watcher) in &self.watchers {
            let (key, range_end) = self.groups[&watcher.group].key.span.bounds();
            if let Err(reason) = allow(self.owners.get(id), key, &range_end) {
                refused.push((id, reason));
            }
        }
        refused.sort_unstable_by_key(|(id, _)| *id);
        let revision = self.revision;
        for (id, reason) in refused {
            self.cancel_with(id, |watch_id| WatchOutput::Revoked { watch_id, revision, reason });
        }
    }

    /// Removes a watcher, and queues its last message. `message` gets the ID by which the client
    /// knows the watcher.
    pub(super) fn cancel_with(&mut self, id: WatcherId, message: impl FnOnce(i64) -> WatchOutput) {
        let Watcher { stream, watch_id, .. } = self.watchers[id];
        if let Some(open) = self.streams.get_mut(stream) {
            open.watchers.remove(&watch_id);
        }
        self.remove_watcher(id);
        self.queue_reply(stream, message(watch_id));
    }

    /// Called when a convergent store has taken another replica's state, whose history begins with
    /// `view.revision`. Every watcher that has seen the old history, or waits for it, gets a
    /// compaction error. Watchers of future revisions stay.
    pub(crate) fn history_ended(&mut self, view: &View) {
        self.unpin_history();
        self.revision = view.revision;
        self.compacted = view.compacted;
        let cut: Vec<WatcherId> = self
            .watchers
            .iter()
            .filter(|(_, watcher)| watcher.next <= view.revision)
            .map(|(id, _)| id)
            .collect();
        for id in cut {
            let watcher = self.watchers.get_mut(id).expect("a known watcher");
            // Revision 0 is below the beginning of every history, so catching up cancels the
            // watcher.
            let old_next = std::mem::replace(&mut watcher.next, 0);
            match watcher.state {
                WatcherState::Synced(_) => {
                    self.unsync(id);
                    self.start_lagging(id);
                }
                WatcherState::Lagging => {
                    self.lagging.remove(&(old_next, id));
                    self.start_lagging(id);
                }
                // It is canceled when its stream has room.
                WatcherState::Parked => {}
            }
        }
    }

    /// Called when the store has restored a snapshot of the same history. Every watcher continues
    /// with the first revision that it has not received.
    pub(crate) fn history_replaced(&mut self, view: &View) {
        self.unpin_history();
        let mut behind = Vec::new();
        for (id, watcher) in &mut self.watchers {
            if !watcher.is_synced() {
                continue;
            }
            // A synced watcher has everything up to the old revision, although `next` advances only
            // with its own events. An outdated `next` could be below the compacted revision.
            watcher.next = watcher.next.max(self.revision + 1);
            if watcher.next <= view.revision {
                behind.push(id);
            }
        }
        self.revision = view.revision;
        self.compacted = view.compacted;

        // The writes that came with the snapshot were never published here, so these watchers must
        // read them from the history.
        mutant!(WatchForgetsRestore => behind.clear());
        behind.sort_unstable();
        for id in behind {
            self.unsync(id);
            self.start_lagging(id);
        }
    }
}
