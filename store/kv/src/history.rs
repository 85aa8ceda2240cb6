//! Export and import of the whole history, version by version, for the storage format of another
//! server.
//!
//! In both directions the versions come in the order of their revisions, as they are in memory: a
//! pair encoded as `mvccpb.KeyValue`, or a tombstone, whose pair has only its key. The export
//! contains only versions that compaction kept. An import may contain compacted ones, because other
//! servers remove them late, too: they are dropped. Leases come at the end and are attached to
//! their keys by the records.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use synod_core::Index;
use synod_values::{Files, Reader};

use crate::arena::{Arena, Record, RecordRef, Rev, Totals};
use crate::auth::AuthState;
use crate::copier::Copier;
use crate::lease::{Lease, Leases};
use crate::mvcc::Mvcc;
use crate::once::Clients;
use crate::op::{Alarm, MemberAttributes};
use crate::quota::QuotaTable;
use crate::record::KeyValue;
use crate::slot::Version;
use crate::snapshot::{Fingerprint, FrozenStore, REVISION_MAX, State, invalid};
use crate::store::{QUOTA_BYTES_DEFAULT, Store};
use crate::view::{REVISION_FIRST, View};

/// One change of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written<'a> {
    /// The revision of the write.
    pub main: i64,
    /// The change's number within the write, from 0.
    pub sub: u32,
    /// Whether the key was deleted.
    pub tombstone: bool,
    /// The pair, encoded as `mvccpb.KeyValue`; for a tombstone only the key.
    pub pair: &'a [u8],
}

/// Iterates over all versions of a frozen view, oldest first.
#[derive(Debug)]
pub struct History {
    view: Arc<View>,
    /// The IDs of the arena's chunks, in the order of the history.
    chunks: Vec<u32>,
    /// The position of the current chunk in `chunks`.
    chunk: usize,
    /// The offset of the next record in that chunk.
    offset: usize,
    /// `None` while long values are left blank.
    copier: Option<Copier>,
    /// The buffer for a pair whose value is in a file.
    pair: BytesMut,
}

impl History {
    /// Starts at the oldest version. Completes deferred deletions in a copy, which may take long.
    #[must_use]
    pub fn new(view: Arc<View>) -> History {
        let view =
            if view.deletions.is_empty() { view } else { Arc::new(view.completed().into_owned()) };
        let copier = Some(Copier::waiting(Reader::passing()));
        History {
            chunks: view.arena.chunk_ids(),
            view,
            chunk: 0,
            offset: 0,
            copier,
            pair: BytesMut::new(),
        }
    }

    /// Gives zeros instead of the values that are in files, until [`History::rewind`]: for a pass
    /// that only measures.
    #[must_use]
    pub fn measuring(self) -> History {
        History { copier: None, ..self }
    }

    /// Starts again at the oldest version.
    pub fn rewind(&mut self) {
        self.chunk = 0;
        self.offset = 0;
        self.copier = Some(Copier::waiting(Reader::passing()));
    }

    /// The next version; `None` at the end. May wait for the disk.
    ///
    /// # Errors
    /// If its value cannot be read.
    pub fn advance(&mut self) -> io::Result<Option<Written<'_>>> {
        let arena = &self.view.arena;
        loop {
            let Some(&chunk) = self.chunks.get(self.chunk) else { return Ok(None) };
            let Some((at, record)) = arena.record_from(chunk, self.offset) else {
                self.chunk += 1;
                self.offset = 0;
                continue;
            };
            self.offset += record.raw_len();
            let main = record.main();
            if main <= self.view.compacted && !survives_compaction(&self.view, at, &record) {
                continue;
            }
            self.pair.clear();
            let pair: &[u8] = if let Some(pair) = record.inline() {
                pair
            } else if let Some(copier) = &mut self.copier {
                copier.put(arena, &record, &mut self.pair);
                copier.check()?;
                &self.pair
            } else {
                self.pair.resize(record.pair_len(), 0);
                &self.pair
            };
            return Ok(Some(Written { main, sub: record.sub, tombstone: record.tombstone, pair }));
        }
    }
}

/// Whether a version at or below the compacted revision is kept; the arena may still hold the
/// others. As in etcd, each key keeps its newest such version, but a tombstone only if it is
/// exactly at that revision.
fn survives_compaction(view: &View, at: RecordRef, record: &Record<'_>) -> bool {
    if record.tombstone && record.main() < view.compacted {
        return false;
    }
    let Some(slot) = view.index.get(&view.arena, record.key()) else { return false };
    slot.version_at(&view.arena, view.compacted) == Some(at)
}

/// The parts of the state that are not versions.
#[derive(Clone, Debug, Default)]
pub struct Rest {
    /// The revision of the store. An import raises it to the revision of the last version, if that
    /// is higher.
    pub revision: i64,
    /// The last compacted revision; 0 or less for none.
    pub compacted: i64,
    /// Each lease's ID, its granted seconds, and its remaining seconds at the last checkpoint, or 0
    /// without a checkpoint.
    pub leases: Vec<(i64, i64, i64)>,
    /// The active alarms.
    pub alarms: BTreeSet<Alarm>,
    /// Users and roles.
    pub auth: AuthState,
    /// The quotas of prefixes; `None` if they were never used.
    pub quotas: Option<QuotaTable>,
}

impl FrozenStore {
    /// Splits the state into the parts that other servers have, too: the versions, the rest, and
    /// the members.
    #[must_use]
    pub fn into_parts(self) -> (View, Rest, BTreeMap<u64, MemberAttributes>) {
        let FrozenStore { view, leases, alarms, members, auth, quotas, .. } = self;
        let rest = Rest {
            revision: view.revision,
            compacted: view.compacted,
            leases,
            alarms,
            auth: auth.state().clone(),
            quotas,
        };
        (view, rest, members)
    }
}

/// Builds a store from its history.
#[derive(Debug)]
pub struct Builder {
    view: View,
    /// The size and digest of the versions so far.
    sum: Totals,
    /// The revision of the last version so far.
    last: Rev,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder::new(None)
    }
}

impl Builder {
    /// A builder that keeps long values in these files, or in memory.
    #[must_use]
    pub fn new(files: Option<Arc<Files>>) -> Builder {
        let view = View { arena: Arena::new(files), ..View::empty() };
        Builder { view, sum: Totals::default(), last: Rev::default() }
    }

    /// Adds the next version.
    ///
    /// # Errors
    /// If it is malformed, or does not follow the last one.
    pub fn push(&mut self, written: &Written<'_>) -> io::Result<()> {
        let rev = Rev { main: written.main, sub: written.sub };
        let pair = KeyValue::parse(written.pair).filter(|pair| !pair.key.is_empty());
        let pair = pair.ok_or_else(|| invalid("a version that is not a key-value pair"))?;
        if rev <= self.last || rev.main <= REVISION_FIRST || rev.main > REVISION_MAX {
            return Err(invalid("a version out of order"));
        }
        let numbers_agree =
            pair.modified == rev.main && (1..=rev.main).contains(&pair.create) && pair.version >= 1;
        if !written.tombstone && !numbers_agree {
            return Err(invalid("a version whose numbers contradict each other"));
        }
        let only_key = KeyValue { key: pair.key, ..KeyValue::default() };
        let pair = if written.tombstone { only_key } else { pair };
        self.insert(rev, pair.key, |arena| arena.append(rev, written.tombstone, &pair));
        Ok(())
    }

    /// Whether a key exists after the versions so far.
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.view.index.get(&self.view.arena, key).is_some_and(|slot| !slot.head.is_tombstone())
    }

    /// Adds the next version, which `append` writes.
    pub(crate) fn insert(
        &mut self,
        rev: Rev,
        key: &[u8],
        append: impl FnOnce(&mut Arena) -> (RecordRef, Totals),
    ) {
        assert!(rev > self.last, "revisions ascend");
        let View { arena, index, .. } = &mut self.view;
        let place = index.find(arena, key);
        let before = place.ok().map(|place| index.slot(place).head);
        let before = before.map(|at| Version { main: arena.main(at), at });
        let (at, totals) = append(arena);
        index.push(arena, place, key, rev.main, at, before);
        self.sum += totals;
        self.last = rev;
    }

    /// Builds the store, with everything that is not a version.
    ///
    /// # Errors
    /// If revisions or leases are invalid.
    pub fn finish(self, rest: Rest) -> io::Result<Store> {
        self.finish_with(rest, QUOTA_BYTES_DEFAULT, Clients::default())
    }

    /// Builds a store that can continue its old log. The quota and the table of exactly-once
    /// requests decide which of the later commands are refused.
    pub(crate) fn finish_with(self, rest: Rest, quota: u64, clients: Clients) -> io::Result<Store> {
        let Builder { mut view, sum, last } = self;
        view.revision = rest.revision.max(last.main).max(REVISION_FIRST);
        if view.revision > REVISION_MAX || rest.compacted > view.revision {
            return Err(invalid("impossible revisions"));
        }
        let mut leases = Leases::default();
        for (id, ttl, remaining) in rest.leases {
            if id == 0 || leases.get(id).is_some() {
                return Err(invalid("a lease with a missing or duplicate ID"));
            }
            leases.insert(id, Lease { ttl, remaining, ..Lease::default() });
        }
        for (_, slot) in view.index.slots(view.index.first(), view.index.end()) {
            leases.attach(&view.arena.record(slot.head));
        }
        let mut mvcc = Mvcc::of(view, sum, rest.quotas);
        // Compacting again removes the versions that the other server had not freed yet.
        let is_compacted = rest.compacted > 0;
        if is_compacted {
            mvcc.compact(rest.compacted);
        }
        let mut store = Store::new();
        store.become_state(State {
            lineage: None,
            mvcc,
            leases,
            alarms: rest.alarms,
            members: Default::default(),
            quota,
            applied: Index::ZERO,
            clients,
            auth: rest.auth,
            can_be_linked: false,
            origin: Fingerprint::default(),
            convergent: None,
        })?;
        if is_compacted {
            store.scrub.begin();
        }
        Ok(store)
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, Frozen, Machine, NodeId};

    use super::*;
    use crate::op::{DeleteRange, Op, Put};

    fn apply(store: &mut Store, op: &Op) {
        store.apply_op(op, NodeId(1), Audience::None).result.expect("it is allowed");
    }

    /// Exporting and importing a store gives the same store, to the byte: with tombstones, leases,
    /// several changes in one write, and compacted versions that are still in memory.
    #[test]
    fn a_history_makes_the_same_store() {
        let mut store = Store::new();
        apply(&mut store, &Op::LeaseGrant { id: 7, ttl: 60 });
        for round in 0..4 {
            for key in 0..500 {
                let put = Put {
                    key: format!("k{:03}", key * 7 % 500).into(),
                    value: vec![round; 400].into(),
                    lease: if key % 5 == 0 { 7 } else { 0 },
                    ..Put::default()
                };
                apply(&mut store, &Op::Put(put));
            }
            let some = DeleteRange { key: "k1".into(), range_end: "k12".into(), prev_kv: false };
            apply(&mut store, &Op::DeleteRange(some));
        }
        for compacted in [None, Some(700), Some(1004), Some(1005)] {
            if let Some(revision) = compacted {
                apply(&mut store, &Op::Compact { revision });
            }
            let mut builder = Builder::default();
            let mut history = History::new(store.freeze_view());
            while let Some(written) = history.advance().expect("it is in memory") {
                builder.push(&written).expect("it is in order");
            }
            let leases =
                store.leases().iter().map(|(id, lease)| (id, lease.ttl, lease.remaining)).collect();
            let rest = Rest {
                revision: store.revision(),
                compacted: store.compacted(),
                leases,
                alarms: BTreeSet::new(),
                auth: AuthState::default(),
                quotas: None,
            };
            let again = builder.finish(rest).expect("it fits together");
            assert_eq!(again.digest(), store.digest(), "{compacted:?}");
            assert_eq!(again.digest_audited(), store.digest_audited());
            assert_eq!(again.leases(), store.leases());
            assert!(
                store.freeze().into_bytes() == again.freeze().into_bytes(),
                "the same snapshot"
            );
        }
    }

    /// A contradictory history is refused: it would break the store's invariants.
    #[test]
    fn an_impossible_history_is_refused() {
        let mut encoded = Vec::new();
        KeyValue { key: b"k", create: 2, modified: 3, version: 2, ..KeyValue::default() }
            .encode(&mut encoded);
        let good = Written { main: 3, sub: 0, tombstone: false, pair: &encoded };
        let mut builder = Builder::default();
        for wrong in [
            Written { main: 4, ..good },
            Written { main: 1, ..good },
            Written { main: i64::MAX, tombstone: true, ..good },
            Written { pair: b"\x0a\x00", ..good },
            Written { pair: b"", ..good },
        ] {
            assert!(builder.push(&wrong).is_err(), "{wrong:?}");
        }
        builder.push(&good).expect("this one can be");
        assert!(builder.push(&good).is_err(), "twice");
        assert!(
            builder.finish(Rest { compacted: 9, ..Rest::default() }).is_err(),
            "compacted in the future"
        );
    }
}
