//! Watchers that wait for the tombstones of a deferred deletion. Such a deletion takes effect at
//! once, but its tombstones, from which the events are built, are written later.
//!
//! They lag through no fault of their own, so they are *held*: until they have caught up with the
//! revision at which the deletion was completed, later compactions neither cancel them nor take
//! previous pairs from their events. The store frees no version meanwhile.

use super::Hub;
use super::stream::WatcherId;
use crate::interval::Interval;
use crate::view::View;

/// What all held watchers share.
#[derive(Debug, Default)]
pub(super) struct Hold {
    /// The number of held watchers; all of them lag.
    pub(super) watchers: usize,
    /// The compacted revision as the held watchers see it: the one from when the first of them was
    /// held.
    pub(super) compacted: i64,
    /// A watcher is released when it has passed this revision.
    pub(super) until: i64,
}

impl Hub {
    /// Holds the synced watchers that need the events of a deferred deletion in the newest write.
    /// `concerns` says whether the deletion affects a watched interval. Call it before the write is
    /// published, or they would get only a part of the revision.
    pub(crate) fn hold(&mut self, view: &View, concerns: impl Fn(&Interval) -> bool) {
        // Watchers that are held already must keep their older compacted revision.
        if self.hold.watchers == 0 {
            self.hold.compacted = view.compacted;
        }
        self.hold.until = view.revision;
        let groups = self.groups.values().filter(|group| {
            let (key, range_end) = group.key.span.bounds();
            !group.key.no_delete
                && !group.synced.is_empty()
                && concerns(&Interval::of(key, &range_end))
        });
        let mut held: Vec<WatcherId> = groups.flat_map(|group| &group.synced).copied().collect();
        // A watcher that starts in the future does not get this revision.
        held.retain(|id| self.watchers[*id].next <= view.revision);
        for id in held {
            self.unsync(id);
            let watcher = &mut self.watchers[id];
            watcher.next = view.revision;
            watcher.is_held = true;
            self.start_lagging(id);
            self.hold.watchers += 1;
        }
    }

    /// Extends the hold to the current revision, because the work that held watchers wait for is
    /// still in progress.
    pub(crate) fn extend_hold(&mut self) {
        self.hold.until = self.revision;
    }

    /// Whether watchers need all versions to stay where they are, compacted ones included.
    pub(crate) fn pins_history(&self) -> bool {
        self.hold.watchers > 0 || self.suspended.is_some()
    }

    /// Makes a watcher an ordinary one, if it is held.
    pub(super) fn release(&mut self, id: WatcherId) {
        if let Some(watcher) = self.watchers.get_mut(id)
            && watcher.is_held
        {
            watcher.is_held = false;
            self.hold.watchers -= 1;
        }
    }

    /// Releases all watchers and drops the suspended pass, because a snapshot has replaced the
    /// versions that they relied on.
    pub(super) fn unpin_history(&mut self) {
        for watcher in self.watchers.values_mut() {
            watcher.is_held = false;
        }
        self.hold.watchers = 0;
        self.suspended = None;
    }
}
