//! Recovers a store from what is readable of a stopped member's snapshot and values, and lists what
//! is lost.
//!
//! A version whose value is lost stays a stub (a record without its value) at first, so that the
//! log's commands find its key and its revisions. [`without_lost_values`] then turns it into a
//! deletion: an older value must not pass for the present one.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{Index, Machine};
use synod_values::{BlockIndex, Disk, Files, RawFile, Reader};

use crate::arena::{Record, RecordRef, Rev};
use crate::copier::Copier;
use crate::history::{Builder, Rest};
use crate::record::KeyValue;
use crate::search::Search;
use crate::snapshot::FrozenStore;
use crate::snapshot::remains::Remains;
use crate::store::{QUOTA_BYTES_DEFAULT, Store};
use crate::view::View;

/// The state of a damaged snapshot.
pub struct SalvagedStore {
    /// The recovered store. Some of its values may be unreadable.
    pub store: Store,
    /// The ranges of revisions in which whole records are lost, so that even their keys are
    /// unknown. The last range ends at `i64::MAX` if the snapshot's revision is unknown.
    pub gaps: Vec<RangeInclusive<i64>>,
    /// Whether the snapshot's header, with users, roles and leases, was readable. Also true if no
    /// snapshot was needed.
    pub has_head: bool,
}

/// A version whose value is in no file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostValue {
    /// The key of the version.
    pub key: Bytes,
    /// The main revision that wrote the value.
    pub revision: i64,
    /// Whether the lost value was the key's current one.
    pub is_current: bool,
}

/// Finds a stub's value in the intact blocks of the files of values. Calls must come in the order
/// of revisions.
fn stored_value(blocks: &mut BlockIndex, stub: &Record<'_>) -> io::Result<Option<Bytes>> {
    Ok(blocks
        .advance_to(stub.rev())?
        .find(|value| stub.has_value(value))
        .map(Bytes::copy_from_slice))
}

/// Adds the version of a stub, with the value that was found for it.
fn push_with(builder: &mut Builder, stub: &Record<'_>, value: &[u8]) {
    assert!(stub.has_value(value), "only a value that matches its checksum is saved");
    push(builder, stub.rev(), &KeyValue { value, ..stub.stored() });
}

/// Adds a put, or the tombstone of a pair that has only its key.
fn push(builder: &mut Builder, rev: Rev, pair: &KeyValue<'_>) {
    let is_tombstone = pair.version == 0;
    builder.insert(rev, pair.key, |arena| arena.append(rev, is_tombstone, pair));
}

/// Adds the records of a snapshot, with every long value that is anywhere on the disk.
fn push_records(
    builder: &mut Builder,
    records: &[(Record<'_>, &[u8])],
    disk: &Arc<dyn Disk>,
) -> io::Result<()> {
    let mut blocks = BlockIndex::of(disk.clone())?;

    // A first pass finds the values that the files lack, so that one search of the log serves all.
    let mut first_pass = blocks.clone();
    let mut missing = Vec::new();
    for (stub, _) in records.iter().filter(|(record, _)| record.inline().is_none()) {
        let value = stored_value(&mut first_pass, stub)?;
        if value.is_none() {
            missing.push(*stub);
        }
    }
    let mut search = Search::new(missing.into_iter());
    search.scan_disk(&**disk)?;
    let mut copies = search.finish();

    for (record, raw) in records {
        let rev = record.rev();
        if record.inline().is_some() {
            push(builder, rev, &record.stored());
            continue;
        }
        let copy = copies.remove(&rev);
        let stored = stored_value(&mut blocks, record)?;
        if let Some(value) = copy.or(stored) {
            push_with(builder, record, &value);
        } else {
            // The value is lost, but commands in the log may still compare the key's revisions.
            let totals = record.totals_at(rev.main);
            builder.insert(rev, record.key(), |arena| (arena.append_raw(rev, false, raw), totals));
        }
    }
    assert!(copies.is_empty(), "every copy that was found is saved");
    Ok(())
}

impl SalvagedStore {
    /// Reads the snapshot at `at`. `Index::ZERO` means that there is no snapshot, and gives an
    /// empty store. The disk is not changed: long values are copied to `scratch`.
    ///
    /// # Errors
    /// If the disk fails in a way that does not count as damage, or the recovered state is invalid.
    pub fn read(disk: &Arc<dyn Disk>, at: Index, scratch: Arc<Files>) -> io::Result<SalvagedStore> {
        let mut builder = Builder::new(Some(scratch));
        if at == Index::ZERO {
            return Ok(SalvagedStore {
                store: builder.finish(Rest::default())?,
                gaps: Vec::new(),
                has_head: true,
            });
        }
        let bytes = match RawFile::snapshot(&**disk, at)? {
            Some(mut file) => Bytes::from(file.read(0..u64::MAX)?),
            None => Bytes::new(),
        };
        let Remains { header, records, gaps } = Remains::of(&bytes);
        push_records(&mut builder, &records, disk)?;

        let has_head = header.is_some();
        let quota = header.as_ref().map_or(QUOTA_BYTES_DEFAULT, |header| header.quota);
        let header = header.unwrap_or_default();
        let rest = Rest {
            revision: header.revision,
            compacted: header.compacted,
            leases: header.leases.saved(),
            alarms: header.alarms,
            auth: header.auth,
            quotas: header.quotas,
        };
        let store = builder.finish_with(rest, quota, header.clients)?;
        Ok(SalvagedStore { store, gaps, has_head })
    }
}

/// All versions that are not compacted, in the order of their revisions.
fn kept_versions(view: &View) -> Vec<RecordRef> {
    let slots = view.index.slots(view.index.first(), view.index.end());
    let mut kept: Vec<RecordRef> =
        slots.flat_map(|(_, slot)| slot.kept_versions(&view.arena, view.compacted)).collect();
    kept.sort_by_cached_key(|at| view.arena.record(*at).rev());
    kept
}

/// Adds a tombstone if the key exists. It may not, because its put was lost or compacted.
fn push_deletion(builder: &mut Builder, rev: Rev, key: &[u8]) {
    if builder.has_key(key) {
        push(builder, rev, &KeyValue { key, ..KeyValue::default() });
    }
}

/// Rebuilds a store with a deletion in place of each version whose value cannot be read. Returns
/// the new state, its number of keys, and the lost versions.
///
/// # Errors
/// If the state is invalid.
pub fn without_lost_values(store: &Store) -> io::Result<(FrozenStore, usize, Vec<LostValue>)> {
    let (view, rest, _) = store.freeze().into_parts();
    let view = view.completed();
    let View { arena, index, .. } = &*view;
    let mut builder = Builder::new(store.files().cloned());
    let mut copier = Copier::waiting(Reader::salvaging());
    let mut lost = Vec::new();
    for at in kept_versions(&view) {
        let record = arena.record(at);
        let rev = record.rev();
        let key = record.key();
        if record.tombstone {
            push_deletion(&mut builder, rev, key);
        } else if record.inline().is_some() {
            push(&mut builder, rev, &record.stored());
        } else if let Some(value) = copier.value(&record, &arena.values.find(rev)) {
            push_with(&mut builder, &record, &value);
        } else {
            let is_current = index.get(arena, key).is_some_and(|slot| slot.head == at);
            lost.push(LostValue {
                key: Bytes::copy_from_slice(key),
                revision: rev.main,
                is_current,
            });
            // Leaving the version out would let the key's older value pass for this one.
            push_deletion(&mut builder, rev, key);
        }
    }
    let whole = builder.finish(rest)?;
    let absent = lost.iter().filter(|lost| lost.is_current).count();
    assert_eq!(whole.keys() + absent, store.keys(), "every key is either saved or listed");
    Ok((whole.freeze(), whole.keys(), lost))
}
