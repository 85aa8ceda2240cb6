//! What the cluster itself stores about its backup, so that it survives leader changes, restarts
//! and a lost bucket.
//!
//! Each entry is replicated as the name of a removed member: every release stores that, none lists
//! it, and a restored cluster drops it.

use std::time::Duration;

use synod_core::{Command, Index, Wire};
use synod_kv::Store;
use synod_kv::op::{MemberAttributes, Op};

use crate::Timestamp;

/// An ID's key in the table of members is this plus the applied index. The highest one counts, so a
/// former leader's delayed proposal changes nothing.
const ID_KEYS: u64 = u64::MAX << 48;
const ID_PREFIX: &str = "backup=";
const ENCRYPTION_KEY: u64 = u64::MAX - 1;
const CHECKPOINT_KEY: u64 = u64::MAX;
const CHECKPOINT_PREFIX: &str = "backup-checkpoint=";

fn set(node: u64, name: String) -> Op {
    Op::MemberPublish { node, attributes: MemberAttributes { name, ..MemberAttributes::default() } }
}

/// The backup ID: a random number, because clusters with the same flags have the same cluster ID.
pub(crate) fn id(store: &Store) -> Option<u64> {
    let mut entries = store.members().range(ID_KEYS..).rev();
    entries.find_map(|(_, entry)| entry.name.strip_prefix(ID_PREFIX)?.parse().ok())
}

pub(crate) fn set_id(store: &Store, id: u64) -> Op {
    // Release 0.2 counts entries without a command too, so its key may be ahead.
    let last =
        store.members().range(ID_KEYS..ENCRYPTION_KEY).next_back().map_or(0, |(key, _)| *key);
    set((ID_KEYS | store.applied().0).max(last + 1), format!("{ID_PREFIX}{id}"))
}

fn encryption(url: &str) -> String {
    format!("backup-encrypted={}", url.trim_end_matches('/'))
}

/// Whether a member has uploaded to this URL with a key.
pub(crate) fn is_encrypted(store: &Store, url: &str) -> bool {
    store.members().get(&ENCRYPTION_KEY).is_some_and(|entry| entry.name == encryption(url))
}

pub(crate) fn set_encrypted(url: &str) -> Op {
    set(ENCRYPTION_KEY, encryption(url))
}

/// The state of the backup, as a leader saw it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checkpoint {
    pub(crate) time: Timestamp,
    /// The last batch that was committed at that time.
    pub(crate) index: Index,
    /// Zero while the backup keeps up.
    pub(crate) lag: Duration,
    /// The time for which the cluster has had an uploader, by monotonic clocks.
    pub(crate) age: Duration,
    /// A lost object separates the bases before this index from the newest state.
    pub(crate) hole: Index,
}

impl Checkpoint {
    pub(crate) fn last(store: &Store) -> Option<Checkpoint> {
        Checkpoint::parse(&store.members().get(&CHECKPOINT_KEY)?.name)
    }

    /// The checkpoint that a command sets, if any.
    pub(crate) fn of(command: &Command) -> Option<Checkpoint> {
        match Op::decode_all(command.payload.clone()).ok()? {
            Op::MemberPublish { node: CHECKPOINT_KEY, attributes } => {
                Checkpoint::parse(&attributes.name)
            }
            _ => None,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Checkpoint> {
        let mut fields = text.strip_prefix(CHECKPOINT_PREFIX)?.split(',');
        let mut next = || fields.next()?.parse().ok();
        Some(Checkpoint {
            time: Timestamp(next()?),
            index: Index(next()?),
            lag: Duration::from_millis(next()?),
            age: Duration::from_millis(next()?),
            hole: Index(next()?),
        })
    }

    pub(crate) fn op(&self) -> Op {
        let Checkpoint { time: Timestamp(time), index: Index(index), lag, age, hole: Index(hole) } =
            self;
        let (lag, age) = (lag.as_millis(), age.as_millis());
        set(CHECKPOINT_KEY, format!("{CHECKPOINT_PREFIX}{time},{index},{lag},{age},{hole}"))
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, NodeId};

    use super::*;

    /// The entries have the keys and names of release 0.3, so that a leader of either release
    /// continues the backup.
    #[test]
    fn entries_never_change() {
        let id_entry = set(0xffff_0000_0000_0000, "backup=77".to_owned());
        let encryption_entry =
            set(0xffff_ffff_ffff_fffe, "backup-encrypted=s3://bucket/a".to_owned());
        let checkpoint_entry = set(0xffff_ffff_ffff_ffff, "backup-checkpoint=1,2,3,4,5".to_owned());
        let checkpoint = Checkpoint {
            time: Timestamp(1),
            index: Index(2),
            lag: Duration::from_millis(3),
            age: Duration::from_millis(4),
            hole: Index(5),
        };

        let mut store = Store::new();
        assert_eq!(set_id(&store, 77), id_entry);
        assert_eq!(set_encrypted("s3://bucket/a/"), encryption_entry);
        assert_eq!(checkpoint.op(), checkpoint_entry);

        for entry in [&id_entry, &encryption_entry, &checkpoint_entry] {
            store.apply_op(entry, NodeId(1), Audience::None);
        }
        assert_eq!(id(&store), Some(77));
        assert!(is_encrypted(&store, "s3://bucket/a"));
        let stored = Checkpoint::last(&store).expect("a checkpoint");
        assert_eq!(stored.op(), checkpoint_entry);
    }
}
