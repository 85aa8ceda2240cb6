//! The owners of watchers, while authentication is enabled: a user who loses a permission, or
//! whose token ends, loses its watchers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::stream::WatcherId;

/// The user who has created a watcher.
#[derive(Clone, Debug)]
pub struct WatchOwner {
    /// The user's name.
    pub name: Arc<str>,
    /// An auth revision at which the user's token was valid. It is `None` if a certificate has
    /// identified the user, which does not depend on the password.
    pub token_revision: Option<u64>,
}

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
