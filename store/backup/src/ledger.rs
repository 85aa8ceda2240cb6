//! What the cluster itself stores about its backup, so that it survives leader changes, restarts
//! and a lost bucket.
//!
//! # The stored form
//!
//! The entries are kept in the store's table of members. Each looks like a removed member: its key
//! is a member ID that is in no configuration, and its value is that member's name. Unlike a new
//! command and table, this needs no support from the other members:
//!
//! - Every release applies `MemberPublish` and keeps the result in its snapshots, so members of
//!   older releases store the entries without understanding them.
//! - `member list` shows only the current configuration, and the command makes no revision, so
//!   clients see nothing.
//! - A restore drops the table, so a restored cluster gets a backup ID and a directory of its own.
//!
//! | key | name |
//! |---|---|
//! | `0xfffe_ffff_ffff_ffff` | `backup-marked=URL` |
//! | `0xffff_0000_0000_0000` plus a log index | `backup=ID` |
//! | `0xffff_ffff_ffff_fffe` | `backup-encrypted=URL` |
//! | `0xffff_ffff_ffff_ffff` | `backup-checkpoint=TIME,INDEX,LAG,AGE,HOLE[,UPLOADED]` |
//!
//! Numbers in names are decimal, and times are in milliseconds. **These keys and names are stored
//! data**: they are in logs, snapshots and backups, and must never change. Only [`BackupLedger`]
//! knows them.

use std::time::Duration;

use synod_core::{Command, Index, Wire};
use synod_kv::Store;
use synod_kv::op::{MemberAttributes, Op};

use crate::Timestamp;

/// The first of the keys for backup IDs.
const ID_KEYS: u64 = u64::MAX << 48;
const ID_PREFIX: &str = "backup=";
/// It lies below the keys for IDs, because a new ID takes the key after the highest one.
const MARK_KEY: u64 = ID_KEYS - 1;
const ENCRYPTION_KEY: u64 = u64::MAX - 1;
const CHECKPOINT_KEY: u64 = u64::MAX;
const CHECKPOINT_PREFIX: &str = "backup-checkpoint=";

/// The state of the backup, as a leader saw it. `tracker.rs` decides when to commit one. It is
/// unrelated to the checkpoints of the write-ahead log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checkpoint {
    /// The leader's wall-clock time.
    pub(crate) time: Timestamp,
    /// The last batch that was committed at that time.
    pub(crate) index: Index,
    /// How far the backup was behind; zero while it keeps up.
    pub(crate) lag: Duration,
    /// The time for which the cluster has had an uploader, by monotonic clocks.
    pub(crate) age: Duration,
    /// A base before this index cannot restore the newest state, because an audit has found an
    /// object on the way lost. The next leader may not see that damage in a listing.
    pub(crate) hole: Index,
    /// The bucket has the changes up to here, so the members' journals need not keep them. It is
    /// zero from older releases, which neither write nor read it.
    pub(crate) uploaded: Index,
}

/// The backup's entries in one state of the store. To change an entry, commit the operation that
/// one of the `..._op` functions returns.
#[derive(Clone, Copy)]
pub(crate) struct BackupLedger<'a> {
    store: &'a Store,
}

impl<'a> BackupLedger<'a> {
    pub(crate) fn of(store: &'a Store) -> Self {
        BackupLedger { store }
    }

    /// The backup ID, which is part of the directory's name; `None` until a leader has chosen one.
    /// It is random, because clusters with the same flags have the same cluster ID.
    pub(crate) fn id(self) -> Option<u64> {
        let mut newest_first = self.store.members().range(ID_KEYS..).rev();
        newest_first.find_map(|(_, entry)| entry.name.strip_prefix(ID_PREFIX)?.parse().ok())
    }

    /// The operation that sets the backup ID.
    ///
    /// Each ID gets a new key from the applied index, and the highest key counts. With a fixed key,
    /// a former leader's delayed proposal could replace the ID that its successor already uses.
    pub(crate) fn set_id_op(self, id: u64) -> Op {
        let by_index = ID_KEYS | self.store.applied().0;
        // Format 1 counts log entries without a command too, so its key may be ahead.
        let last = self.store.members().range(ID_KEYS..ENCRYPTION_KEY).next_back();
        let last_key = last.map_or(0, |(key, _)| *key);
        set(by_index.max(last_key + 1), format!("{ID_PREFIX}{id}"))
    }

    /// Whether the backup at this URL is known to be encrypted.
    pub(crate) fn is_encrypted(self, url: &str) -> bool {
        self.entry(ENCRYPTION_KEY).is_some_and(|name| name == encryption_name(url))
    }

    /// The operation that records that the backup at this URL is encrypted.
    pub(crate) fn set_encrypted_op(url: &str) -> Op {
        set(ENCRYPTION_KEY, encryption_name(url))
    }

    /// Whether this URL has got the cluster's identity file.
    pub(crate) fn is_marked(self, url: &str) -> bool {
        self.entry(MARK_KEY).is_some_and(|name| name == mark_name(url))
    }

    /// The operation that records that this URL has got the identity file.
    pub(crate) fn set_marked_op(url: &str) -> Op {
        set(MARK_KEY, mark_name(url))
    }

    /// The checkpoint that was committed last.
    pub(crate) fn checkpoint(self) -> Option<Checkpoint> {
        Self::parse_checkpoint(self.entry(CHECKPOINT_KEY)?)
    }

    /// The operation that replaces the checkpoint.
    pub(crate) fn set_checkpoint_op(checkpoint: Checkpoint) -> Op {
        let Timestamp(time) = checkpoint.time;
        let Index(index) = checkpoint.index;
        let lag = checkpoint.lag.as_millis();
        let age = checkpoint.age.as_millis();
        let Index(hole) = checkpoint.hole;
        let mut name = format!("{CHECKPOINT_PREFIX}{time},{index},{lag},{age},{hole}");
        if checkpoint.uploaded > Index::ZERO {
            name += &format!(",{}", checkpoint.uploaded.0);
        }
        set(CHECKPOINT_KEY, name)
    }

    /// The checkpoint that a recorded command sets, if any.
    pub(crate) fn checkpoint_in(command: &Command) -> Option<Checkpoint> {
        match Op::decode_all(command.payload.clone()).ok()? {
            Op::MemberPublish { node: CHECKPOINT_KEY, attributes } => {
                Self::parse_checkpoint(&attributes.name)
            }
            _ => None,
        }
    }

    /// Parses the stored form of a checkpoint, and ignores any further fields.
    pub(crate) fn parse_checkpoint(name: &str) -> Option<Checkpoint> {
        let mut fields = name.strip_prefix(CHECKPOINT_PREFIX)?.split(',');
        let mut next = || fields.next()?.parse().ok();
        Some(Checkpoint {
            time: Timestamp(next()?),
            index: Index(next()?),
            lag: Duration::from_millis(next()?),
            age: Duration::from_millis(next()?),
            hole: Index(next()?),
            uploaded: Index(next().unwrap_or(0)),
        })
    }

    fn entry(self, key: u64) -> Option<&'a str> {
        self.store.members().get(&key).map(|member| member.name.as_str())
    }
}

/// The operation that stores an entry.
fn set(key: u64, name: String) -> Op {
    let attributes = MemberAttributes { name, ..MemberAttributes::default() };
    Op::MemberPublish { node: key, attributes }
}

fn encryption_name(url: &str) -> String {
    format!("backup-encrypted={}", url.trim_end_matches('/'))
}

fn mark_name(url: &str) -> String {
    format!("backup-marked={}", url.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, NodeId};

    use super::*;

    /// The keys and names of the entries are stored, so they must never change.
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
            uploaded: Index::ZERO,
        };

        let mut store = Store::new();
        assert_eq!(BackupLedger::of(&store).set_id_op(77), id_entry);
        assert_eq!(BackupLedger::set_encrypted_op("s3://bucket/a/"), encryption_entry);
        assert_eq!(BackupLedger::set_checkpoint_op(checkpoint), checkpoint_entry);

        for entry in [&id_entry, &encryption_entry, &checkpoint_entry] {
            store.apply_op(entry, NodeId(1), Audience::None);
        }
        let ledger = BackupLedger::of(&store);
        assert_eq!(ledger.id(), Some(77));
        assert!(ledger.is_encrypted("s3://bucket/a"));
        let stored = ledger.checkpoint().expect("a checkpoint");
        assert_eq!(BackupLedger::set_checkpoint_op(stored), checkpoint_entry);

        let longer = "backup-checkpoint=1,2,3,4,5,6";
        let parsed = BackupLedger::parse_checkpoint(longer).expect("a checkpoint");
        assert_eq!(parsed.uploaded, Index(6));
        assert_eq!(BackupLedger::set_checkpoint_op(parsed), set(u64::MAX, longer.to_owned()));
    }
}
