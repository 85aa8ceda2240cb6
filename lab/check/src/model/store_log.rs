//! The log of etcd's store: what each revision replaced. Undoing it gives the older revisions.
//!
//! A search copies the store at each choice, so the log is a linked list that the copies share.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::store_slot::Slot;

/// The change of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Replaced {
    pub(super) revision: i64,
    /// The key's position among the sorted names.
    pub(super) rank: usize,
    pub(super) before: Slot,
}

#[derive(Clone, Default)]
pub(super) struct Log(Option<Arc<(Replaced, Log)>>);

/// How many changes a hash covers. Logs that differ only in older ones are merely compared.
const CHANGES_HASHED: usize = 8;

impl Log {
    pub(super) fn push(&mut self, change: Replaced) {
        self.0 = Some(Arc::new((change, std::mem::take(self))));
    }

    /// The changes after `revision`, the newest first.
    pub(super) fn after(&self, revision: i64) -> impl Iterator<Item = &Replaced> {
        let links = std::iter::successors(self.0.as_deref(), |(_, older)| older.0.as_deref());
        links.map(|(change, _)| change).take_while(move |change| change.revision > revision)
    }
}

// The derived forms of these traits would recurse, and overflow the stack on a long log.
impl PartialEq for Log {
    fn eq(&self, other: &Log) -> bool {
        self.after(0).eq(other.after(0))
    }
}

impl Eq for Log {}

impl Hash for Log {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.after(0).take(CHANGES_HASHED).for_each(|change| change.hash(state));
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.after(0)).finish()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        let mut newest = self.0.take();
        while let Some((_, mut older)) = newest.and_then(Arc::into_inner) {
            newest = older.0.take();
        }
    }
}
