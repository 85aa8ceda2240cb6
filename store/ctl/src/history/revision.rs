//! The changes of one revision, as watch events report them.

use bytes::Bytes;
use synod_api::mvccpb::event::EventType;
use synod_api::mvccpb::{Event, KeyValue};

/// A key, or an interval of keys, in the form of etcd's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyRange {
    pub(super) key: Bytes,
    /// Empty for one key, and one zero byte for no upper bound.
    pub(super) end: Bytes,
}

impl KeyRange {
    pub(super) const ALL: KeyRange =
        KeyRange { key: Bytes::from_static(b"\0"), end: Bytes::from_static(b"\0") };

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match &self.end[..] {
            [] => *key == self.key,
            [0] => *key >= *self.key,
            end => *key >= *self.key && key < end,
        }
    }
}

/// What a put stores under a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) value: Bytes,
    /// The ID of the key's lease; 0 for none.
    pub(super) lease: i64,
}

impl From<KeyValue> for Content {
    fn from(pair: KeyValue) -> Content {
        Content { value: pair.value, lease: pair.lease }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeKind {
    Created,
    Updated,
    Deleted,
}

impl ChangeKind {
    pub(super) const ALL: [ChangeKind; 3] =
        [ChangeKind::Deleted, ChangeKind::Updated, ChangeKind::Created];

    pub(super) fn name(self) -> &'static str {
        match self {
            ChangeKind::Created => "created",
            ChangeKind::Updated => "updated",
            ChangeKind::Deleted => "deleted",
        }
    }
}

/// One change of one key.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) key: Bytes,
    pub(super) kind: ChangeKind,
    /// The key's content one revision earlier; `None` if it had none, or that was not read.
    pub(super) before: Option<Content>,
    /// The new content; `None` for a deletion.
    pub(super) after: Option<Content>,
}

/// The changes of a revision, in their order. A nested transaction can change a key twice.
#[derive(Clone, Debug)]
pub(super) struct Revision {
    pub(super) number: i64,
    pub(super) changes: Vec<Change>,
}

impl Revision {
    /// Groups the events of whole revisions.
    pub(super) fn group(events: impl IntoIterator<Item = Event>) -> Vec<Revision> {
        let mut revisions: Vec<Revision> = Vec::new();
        for event in events {
            let is_deletion = event.r#type() == EventType::Delete;
            let Some(pair) = event.kv else { continue };
            let number = pair.mod_revision;
            let kind = match pair.version {
                _ if is_deletion => ChangeKind::Deleted,
                1 => ChangeKind::Created,
                _ => ChangeKind::Updated,
            };
            let change = Change {
                key: pair.key.clone(),
                kind,
                before: event.prev_kv.map(Content::from),
                after: (!is_deletion).then(|| pair.into()),
            };
            match revisions.last_mut() {
                Some(last) if last.number == number => last.changes.push(change),
                _ => revisions.push(Revision { number, changes: vec![change] }),
            }
        }
        revisions
    }
}
