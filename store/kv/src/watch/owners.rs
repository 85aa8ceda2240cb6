//! The owners of watchers, while authentication is enabled: a user who loses a permission loses its
//! watchers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::stream::WatcherId;

/// A user's name.
pub type WatchOwner = Arc<str>;

/// The owners of watchers; a watcher that is not here has none.
#[derive(Debug, Default)]
pub(super) struct Owners {
    by_watcher: BTreeMap<WatcherId, WatchOwner>,
    /// The owner of the watcher that is being created.
    pub(super) next: Option<WatchOwner>,
}

impl Owners {
    /// Makes `next` the owner of a new watcher.
    pub(super) fn note(&mut self, id: WatcherId) {
        if let Some(owner) = self.next.take() {
            self.by_watcher.insert(id, owner);
        }
    }

    pub(super) fn get(&self, id: WatcherId) -> Option<&WatchOwner> {
        self.by_watcher.get(&id)
    }

    pub(super) fn remove_watcher(&mut self, id: WatcherId) {
        if !self.by_watcher.is_empty() {
            self.by_watcher.remove(&id);
        }
    }
}
