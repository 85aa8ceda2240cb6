//! etcd's consistency hash (`HashKV`) over keys and values, bit for bit.
//!
//! CRC-32C over the word `key`, then over each version up to a revision, in the order of revisions:
//! its revision as in etcd's storage (eight bytes main, an underscore, eight bytes sub, and `t` for
//! a tombstone), then its pair. At and below the compacted revision, only versions count that are
//! their key's latest at the requested revision (etcd's `Keep`; recorded responses of etcd confirm
//! it). If no key exists then, etcd hashes all versions that compaction kept, and so does this.
//! Compacted versions that are still in memory make no difference. Values in files are not read:
//! the checksums of their pairs are known.
//!
//! A hash changes when the history below its revision is compacted. As in etcd, the hash of the
//! compacted revision itself is therefore kept as it was before: `CompactionHashes`.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::arena::Record;
use crate::error::OpError;
use crate::view::View;

/// A hash with the revisions that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// The hash.
    pub hash: u32,
    /// The compacted revision that it takes into account.
    pub compact_revision: i64,
    /// The last revision that it covers.
    pub hash_revision: i64,
}

impl View {
    /// Hashes all versions up to a revision; zero and below mean the current one. Reads everything:
    /// for a large store, call it on a frozen view in another thread.
    ///
    /// # Errors
    /// If the revision is above the current or below the compacted one.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, OpError> {
        let until = self.resolve(revision)?;
        Ok(self.completed().hash_up_to(until, !self.has_keys_at(until)))
    }

    fn has_keys_at(&self, revision: i64) -> bool {
        self.count(self.index.first(), self.index.end(), revision) > 0
    }

    /// Hashes the versions up to the revision `until`, in a view with all its tombstones.
    /// `none_present` says that no key exists at `until`, which changes what etcd hashes at and
    /// below the compacted revision.
    fn hash_up_to(&self, until: i64, none_present: bool) -> HashKv {
        let mut hash = crc32c::crc32c(b"key");
        for (at, record) in self.arena.history(0) {
            let main = record.main();
            if main > until {
                break;
            }
            if main <= self.compacted {
                let Some(slot) = self.index.get(&self.arena, record.key()) else { continue };
                let at_revision = if none_present { self.compacted } else { until };
                if slot.live_at(&self.arena, at_revision) != Some(at) {
                    continue;
                }
            }
            hash = crc32c::crc32c_append(hash, revision_key(&record).as_ref());
            hash = match record.inline() {
                Some(pair) => crc32c::crc32c_append(hash, pair),
                None => crate::crc::append(hash, record.crc(), record.pair_len() as u32),
            };
        }
        HashKv { hash, compact_revision: self.compacted, hash_revision: until }
    }
}

/// Hashes that are kept, as in etcd.
const KEPT_MAX: usize = 10;

/// The hashes of the revisions that were compacted last, each as it was before.
#[derive(Debug, Default)]
pub(crate) struct CompactionHashes {
    /// Computed hashes, oldest first.
    known: VecDeque<HashKv>,
    /// The states whose hashes are still to be computed, oldest first.
    due: VecDeque<DueHash>,
}

impl CompactionHashes {
    /// Queues the hash of `revision`, with the state from before its compaction. If too many hashes
    /// wait, the oldest is given up, because each keeps its state in memory.
    pub(crate) fn push(&mut self, view: Arc<View>, revision: i64) {
        self.due.push_back(DueHash { view, revision });
        if self.due.len() > KEPT_MAX {
            self.due.pop_front();
        }
    }

    /// The next hash to compute.
    pub(crate) fn due(&self) -> Option<DueHash> {
        self.due.front().cloned()
    }

    /// Stores a computed hash, unless it is no longer due.
    pub(crate) fn computed(&mut self, hash: HashKv) {
        let before = self.due.len();
        self.due.retain(|due| due.revision != hash.hash_revision);
        if self.due.len() < before {
            self.known.push_back(hash);
            if self.known.len() > KEPT_MAX {
                self.known.pop_front();
            }
        }
    }

    /// The hash of a revision from before its compaction.
    pub(crate) fn get(&self, revision: i64) -> Option<CompactionHash> {
        if let Some(known) = self.known.iter().find(|hash| hash.hash_revision == revision) {
            return Some(CompactionHash::Known(*known));
        }
        let due = self.due.iter().find(|due| due.revision == revision)?;
        Some(CompactionHash::Due(due.clone()))
    }
}

/// A store as it was before a compaction, whose hash is to be computed.
#[derive(Clone, Debug)]
pub struct DueHash {
    view: Arc<View>,
    revision: i64,
}

impl DueHash {
    /// Computes the hash. Reads everything, as [`View::hash_kv`].
    #[must_use]
    pub fn compute(&self) -> HashKv {
        let view = self.view.completed();
        let revision = self.revision;
        // Compaction keeps a deletion at its own revision, which etcd counts as something present.
        let mut changes =
            view.arena.history(revision).take_while(|(_, record)| record.main() == revision);
        let any_present = view.has_keys_at(revision) || changes.any(|(_, record)| record.tombstone);
        view.hash_up_to(revision, !any_present)
    }
}

/// The hash of a revision that was compacted.
#[derive(Clone, Debug)]
pub enum CompactionHash {
    /// It was computed.
    Known(HashKv),
    /// It is still to be computed.
    Due(DueHash),
}

/// The key under which etcd's storage file has this version.
fn revision_key(record: &Record<'_>) -> impl AsRef<[u8]> + use<> {
    let rev = record.rev();
    let mut key = smallvec::SmallVec::<u8, 18>::new();
    key.extend(rev.main.to_be_bytes());
    key.push(b'_');
    key.extend(u64::from(rev.sub).to_be_bytes());
    if record.tombstone {
        key.push(b't');
    }
    key
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, NodeId};

    use super::*;
    use crate::Store;
    use crate::op::{DeleteRange, Op, Put};

    /// The hash of a compacted revision, right after and later. The numbers are those of etcd 3.7.4
    /// after the same writes; where the last key was deleted, it differs from the one before.
    #[test]
    fn compacted_revisions_keep_their_hash() {
        let mut store = Store::new();
        store.keep_compaction_hashes();
        let apply = |store: &mut Store, op| {
            store.apply_op(&op, NodeId(1), Audience::None).result.expect("done")
        };
        for i in 1..=40 {
            let key = bytes::Bytes::from_static(b"key0");
            let op = match i % 10 {
                0 => Op::DeleteRange(DeleteRange { key, ..DeleteRange::default() }),
                _ => Op::Put(Put { key, value: i.to_string().into(), ..Put::default() }),
            };
            apply(&mut store, op);
        }
        for (revision, before, after, compact_revision) in [
            (11, 217_501_712, 217_501_712, -1),
            (15, 779_058_534, 779_058_534, 11),
            (21, 3_468_875_906, 1_330_446_722, 15),
            (31, 1_621_542_826, 1_621_542_826, 21),
            (35, 2_428_417_228, 2_428_417_228, 31),
            (41, 2_949_858_173, 1_414_435_371, 35),
        ] {
            assert_eq!(store.view().hash_kv(revision).expect("a hash").hash, before, "{revision}");
            apply(&mut store, Op::Compact { revision });
            while store.scrub(100) {}
            let expected = HashKv { hash: after, compact_revision, hash_revision: revision };
            let Some(CompactionHash::Due(due)) = store.compaction_hash(revision) else {
                panic!("it is due")
            };
            assert_eq!(due.compute(), expected);
            store.hash_computed(expected);
            assert!(store.due_hash().is_none());
            assert!(
                matches!(store.compaction_hash(revision), Some(CompactionHash::Known(it)) if it == expected)
            );
        }
        assert!(store.compaction_hash(12).is_none());
    }
}
