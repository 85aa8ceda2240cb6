//! Export and import of the whole history, version by version, for the storage format of another
//! server.
//!
//! Both ways the versions come in the order of their revisions, as they are in memory: a pair
//! encoded as `mvccpb.KeyValue`, or a tombstone, whose pair has only its key. The export contains
//! only versions that compaction kept. An import may contain compacted ones, because other servers
//! remove them late, too: they are dropped. Leases come at the end and are attached to their keys
//! by the records.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use synod_core::Index;
use synod_values::{Files, Reader};

use crate::arena::{Accounts, Arena, At, Rev};
use crate::auth::AuthState;
use crate::copier::Copier;
use crate::lease::{Lease, Leases};
use crate::mvcc::Mvcc;
use crate::once::Clients;
use crate::op::{Alarm, MemberAttributes};
use crate::quota::QuotaTable;
use crate::record::KeyValue;
use crate::slot::Version;
use crate::snapshot::{FrozenStore, REVISION_MAX, State, bad};
use crate::store::{QUOTA_BYTES_DEFAULT, Store};
use crate::view::{COMPACTED_NEVER, REVISION_FIRST, View};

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
    chunks: Vec<u32>,
    chunk: usize,
    offset: usize,
    /// `None` while long values are left blank.
    copier: Option<Copier>,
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
            chunks: view.arena.chunk_names(),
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
        (self.chunk, self.offset, self.copier) = (0, 0, Some(Copier::waiting(Reader::passing())));
    }

    /// The next version; `None` at the end. May wait for the disk.
    ///
    /// # Errors
    /// If its value cannot be read.
    pub fn advance(&mut self) -> io::Result<Option<Written<'_>>> {
        let View { arena, index, compacted, .. } = &*self.view;
        loop {
            let Some(&chunk) = self.chunks.get(self.chunk) else { return Ok(None) };
            let Some((at, record)) = arena.record_from(chunk, self.offset) else {
                (self.chunk, self.offset) = (self.chunk + 1, 0);
                continue;
            };
            self.offset += record.raw_len();
            let main = record.main();
            let is_kept = main > *compacted || {
                let newest = index
                    .get(arena, record.key())
                    .and_then(|slot| slot.version_at(arena, *compacted));
                newest == Some(at) && (!record.tombstone || main == *compacted)
            };
            if !is_kept {
                continue;
            }
            self.pair.clear();
            match &mut self.copier {
                _ if record.inline().is_some() => {}
                Some(copier) => {
                    copier.put(arena, &record, &mut self.pair);
                    copier.check().map_err(io::Error::other)?;
                }
                None => self.pair.resize(record.pair_len(), 0),
            }
            let pair = record.inline().unwrap_or(&self.pair);
            return Ok(Some(Written { main, sub: record.sub, tombstone: record.tombstone, pair }));
        }
    }
}

/// The parts of the state that are not versions.
#[derive(Clone, Debug, Default)]
pub struct Rest {
    /// The revision of the store; at least that of its last version.
    pub revision: i64,
    /// The last compacted revision; 0 or less for none.
    pub compacted: i64,
    /// Leases: ID, granted seconds, and the remaining seconds at the last checkpoint (0: all).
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
        let (revision, compacted) = (view.revision, view.compacted);
        (
            view,
            Rest { revision, compacted, leases, alarms, auth: auth.state().clone(), quotas },
            members,
        )
    }
}

/// Builds a store from its history.
#[derive(Debug)]
pub struct Builder {
    view: View,
    sum: Accounts,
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
        Builder { view, sum: Accounts::default(), last: Rev::default() }
    }

    /// Adds the next version.
    ///
    /// # Errors
    /// If it is malformed, or does not follow the last one.
    pub fn push(&mut self, written: &Written<'_>) -> io::Result<()> {
        let rev = Rev { main: written.main, sub: written.sub };
        let pair = KeyValue::parse(written.pair).filter(|pair| !pair.key.is_empty());
        let pair = pair.ok_or_else(|| bad("a version that is not a key-value pair"))?;
        if rev <= self.last || rev.main <= REVISION_FIRST || rev.main > REVISION_MAX {
            return Err(bad("a version out of order"));
        }
        let pair = match written.tombstone {
            true => KeyValue { key: pair.key, ..KeyValue::default() },
            false
                if pair.modified != rev.main
                    || !(1..=rev.main).contains(&pair.create)
                    || pair.version < 1 =>
            {
                return Err(bad("a version whose numbers contradict each other"));
            }
            false => pair,
        };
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
        append: impl FnOnce(&mut Arena) -> (At, Accounts),
    ) {
        assert!(rev > self.last, "revisions ascend");
        let View { arena, index, .. } = &mut self.view;
        let place = index.find(arena, key);
        let before = place.ok().map(|place| index.slot(place).head);
        let before = before.map(|at| Version { main: arena.main(at), at });
        let (at, accounts) = append(arena);
        index.push(arena, place, key, rev.main, at, before);
        self.sum.size += accounts.size;
        self.sum.digest = self.sum.digest.wrapping_add(accounts.digest);
        self.last = rev;
    }

    /// Builds the store, with everything that is not a version.
    ///
    /// # Errors
    /// If revisions or leases are invalid.
    pub fn finish(self, rest: Rest) -> io::Result<Store> {
        self.finish_with(rest, QUOTA_BYTES_DEFAULT, Clients::default())
    }

    /// As [`Builder::finish`], with all that further commands of the same log depend on.
    pub(crate) fn finish_with(self, rest: Rest, quota: u64, clients: Clients) -> io::Result<Store> {
        let Builder { mut view, sum, last } = self;
        view.revision = rest.revision.max(last.main).max(REVISION_FIRST);
        if view.revision > REVISION_MAX || rest.compacted > view.revision {
            return Err(bad("impossible revisions"));
        }
        let mut leases = Leases::default();
        for (id, ttl, remaining) in rest.leases {
            if id == 0 || leases.get(id).is_some() {
                return Err(bad("a lease with a missing or duplicate ID"));
            }
            leases.insert(id, Lease { ttl, remaining, ..Lease::default() });
        }
        for (_, slot) in view.index.slots(view.index.first(), view.index.end()) {
            leases.attach(&view.arena.record(slot.head));
        }
        let mut mvcc = Mvcc::of(view, sum, rest.quotas);
        let is_compacted = rest.compacted > COMPACTED_NEVER.max(0);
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
            origin: (0, 0),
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
