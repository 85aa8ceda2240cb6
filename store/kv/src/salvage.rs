//! Builds a store from what is readable of a stopped member's snapshot and values, and lists the
//! rest.
//!
//! A version whose value is lost stays a stub at first, so that the log's commands find its key and
//! its revisions. [`without_lost_values`] then turns it into a deletion: an older value must not
//! pass for the present one.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{Index, Machine};
use synod_values::{BlockIndex, Disk, Files, RawFile, Reader};

use crate::arena::{Record, Rev};
use crate::copier::Copier;
use crate::history::{Builder, Rest};
use crate::record::KeyValue;
use crate::search::Search;
use crate::snapshot::FrozenStore;
use crate::snapshot::remains::Remains;
use crate::store::{QUOTA_BYTES_DEFAULT, Store};

/// The state of a damaged snapshot.
pub struct SalvagedStore {
    /// Some of its values may be unreadable.
    pub store: Store,
    /// The revisions among which changes are lost, with their keys. The last range may end at
    /// `i64::MAX`.
    pub gaps: Vec<RangeInclusive<i64>>,
    /// Whether users, roles and leases were found.
    pub has_head: bool,
}

/// A version whose value is in no file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostValue {
    /// Its key.
    pub key: Bytes,
    /// Its revision.
    pub revision: i64,
    /// Whether it was the key's present value.
    pub is_current: bool,
}

fn stored_value(blocks: &mut BlockIndex, stub: &Record<'_>) -> io::Result<Option<Bytes>> {
    Ok(blocks
        .advance_to(stub.rev())?
        .find(|value| stub.has_value(value))
        .map(Bytes::copy_from_slice))
}

fn push_with(builder: &mut Builder, stub: &Record<'_>, value: &[u8]) {
    assert!(stub.has_value(value), "only a value that matches its checksum is saved");
    push(builder, stub.rev(), &KeyValue { value, ..stub.stored() });
}

/// Adds a put, or the tombstone of a pair that has only its key.
fn push(builder: &mut Builder, rev: Rev, pair: &KeyValue<'_>) {
    builder.insert(rev, pair.key, |arena| arena.append(rev, pair.version == 0, pair));
}

impl SalvagedStore {
    /// Reads the snapshot at `at`, if that is not zero. The disk is not changed: long values are
    /// copied to `scratch`.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn read(disk: &Arc<dyn Disk>, at: Index, scratch: Arc<Files>) -> io::Result<SalvagedStore> {
        let mut builder = Builder::new(Some(scratch));
        if at == Index::ZERO {
            return Ok(SalvagedStore {
                store: builder.finish(Rest::default())?,
                gaps: Vec::new(),
                has_head: true,
            });
        }
        let bytes =
            RawFile::snapshot(&**disk, at)?.map(|mut file| file.read(0..u64::MAX)).transpose()?;
        let bytes = Bytes::from(bytes.unwrap_or_default());
        let Remains { head, records, gaps } = Remains::of(&bytes);
        let mut blocks = BlockIndex::of(disk.clone())?;
        let (mut first_pass, mut missing) = (blocks.clone(), Vec::new());
        for (stub, _) in records.iter().filter(|(record, _)| record.inline().is_none()) {
            missing.extend(stored_value(&mut first_pass, stub)?.is_none().then_some(*stub));
        }
        let mut search = Search::new(missing.into_iter());
        search.scan_disk(&**disk)?;
        let mut copies = search.finish();
        for (record, raw) in &records {
            let rev = record.rev();
            if record.inline().is_some() {
                push(&mut builder, rev, &record.stored());
            } else if let Some(value) = copies.remove(&rev).or(stored_value(&mut blocks, record)?) {
                push_with(&mut builder, record, &value);
            } else {
                let accounts = record.accounts_at(rev.main);
                builder.insert(rev, record.key(), |arena| {
                    (arena.append_raw(rev, false, raw), accounts)
                });
            }
        }
        assert!(copies.is_empty(), "every copy that was found is saved");
        let (has_head, quota) =
            (head.is_some(), head.as_ref().map_or(QUOTA_BYTES_DEFAULT, |head| head.quota));
        let head = head.unwrap_or_default();
        let leases =
            head.leases.iter().map(|(id, lease)| (id, lease.ttl, lease.remaining)).collect();
        let (revision, compacted) = (head.revision, head.compacted);
        let rest = Rest {
            revision,
            compacted,
            leases,
            alarms: head.alarms,
            auth: head.auth,
            quotas: head.quotas,
        };
        Ok(SalvagedStore { store: builder.finish_with(rest, quota, head.clients)?, gaps, has_head })
    }
}

/// A state of which every value can be read, its number of keys, and the values that it lacks for
/// that.
///
/// # Errors
/// If the state is invalid.
pub fn without_lost_values(store: &Store) -> io::Result<(FrozenStore, usize, Vec<LostValue>)> {
    let (view, rest, _) = store.freeze().into_parts();
    let view = view.completed();
    let (arena, index) = (&view.arena, &view.index);
    let (mut builder, mut copier) =
        (Builder::new(store.files().cloned()), Copier::waiting(Reader::salvaging()));
    let slots = index.slots(index.first(), index.end());
    let mut kept: Vec<_> =
        slots.flat_map(|(_, it)| it.versions().skip(it.doomed(arena, view.compacted))).collect();
    kept.sort_by_cached_key(|at| arena.record(*at).rev());
    let mut lost = Vec::new();
    for at in kept {
        let record = arena.record(at);
        let (rev, key) = (record.rev(), record.key());
        if !record.tombstone && record.inline().is_some() {
            push(&mut builder, rev, &record.stored());
        } else if !record.tombstone
            && let Some(value) = copier.value(&record, &arena.values.find(rev))
        {
            push_with(&mut builder, &record, &value);
        } else {
            if !record.tombstone {
                let is_current = index.get(arena, key).is_some_and(|slot| slot.head == at);
                lost.push(LostValue {
                    key: Bytes::copy_from_slice(key),
                    revision: rev.main,
                    is_current,
                });
            }
            if builder.has_key(key) {
                push(&mut builder, rev, &KeyValue { key, ..KeyValue::default() });
            }
        }
    }
    let whole = builder.finish(rest)?;
    let absent = lost.iter().filter(|lost| lost.is_current).count();
    assert_eq!(whole.keys() + absent, store.keys(), "every key is either saved or listed");
    Ok((whole.freeze(), whole.keys(), lost))
}
