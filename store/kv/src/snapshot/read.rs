//! Reads a snapshot, and checks every invariant of the store.
//!
//! The checksum comes last, so everything is parsed before it is known to be intact. The arena and
//! the index assert their invariants, so damaged input must be refused here, or it would cause a
//! panic.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use synod_core::wire::Reader;
use synod_core::{Index, SavedLineage, SnapshotRef, Wire, mutant};
use synod_values::{Files, Reception, Table};

use super::stream::SnapshotReader;
use super::{
    CHECKSUM_BYTES, FORMAT, FORMAT_AUTH, FORMAT_CLIENTS, FORMAT_CONVERGENT, FORMAT_LINEAGE,
    FORMAT_LINKED, FORMAT_QUOTAS, Fingerprint, MAGIC, REVISION_MAX, State, has_clients,
    has_lineage, has_users, invalid,
};
use crate::arena::{Arena, Record, RecordRef, Rev, Totals};
use crate::auth::AuthState;
use crate::lease::{Lease, Leases};
use crate::linked::TRAILER_BYTES;
use crate::marks::Convergent;
use crate::mutants::Mutant;
use crate::mvcc::Mvcc;
use crate::once::Clients;
use crate::op::{Alarm, MemberAttributes};
use crate::op_wire::{WireAttributes, decode_alarm};
use crate::quota::QuotaTable;
use crate::record::put_varint;
use crate::slot::{Slot, Version};
use crate::view::{COMPACTED_NEVER, REVISION_FIRST, View};

/// The number of keys that are read ahead: see `read_keys`.
const KEYS_AHEAD: usize = 64;

impl State {
    /// Reads a whole snapshot. Long values go to `files`, where those of a linked snapshot are
    /// already.
    ///
    /// # Errors
    /// If it cannot be read, or was not written by a store: every field is checked.
    pub fn read(snapshot: &SnapshotRef, files: Option<&Arc<Files>>) -> io::Result<State> {
        State::read_with(snapshot, files, None)
    }

    /// As [`State::read`]; the long values of a peer's snapshot pass through `reception`.
    pub(super) fn read_with(
        snapshot: &SnapshotRef,
        files: Option<&Arc<Files>>,
        reception: Option<&mut Reception<'_>>,
    ) -> io::Result<State> {
        if snapshot.bytes < (MAGIC.len() + 1 + CHECKSUM_BYTES) as u64 {
            return Err(invalid("too short"));
        }
        let mut from = SnapshotReader::new(snapshot);
        let mut format = from.format()?;
        let mut arena = Arena::new(files.cloned());
        // In a linked snapshot, the last revision whose value is in the files.
        let mut sealed = None;
        if format == FORMAT_LINKED {
            let files = match files {
                Some(files) if reception.is_none() => files,
                _ => return Err(invalid("its values are in the files of another member")),
            };
            let (values, last) = Table(from.part("its table")?).open(files)?;
            arena.values = values;
            sealed = Some(last);
            format = from.format()?;
        }
        let is_linked = sealed.is_some();

        // The revision is stored, because the newest pair does not show it: the last write may be a
        // deletion, or a restore may have raised the revision.
        let mut header = SnapshotHeader::read(&mut from, format)?;
        let mut view =
            View { arena, revision: header.revision, compacted: header.compacted, ..View::empty() };
        let (mut records, sum) = read_records(&mut from, &mut view, sealed, reception)?;
        mutant!(RevisionOfPairs => view.revision = revision_of_last_put(&view));
        read_keys(&mut from, &mut view, &mut records, &mut header.leases)?;
        drop(records);
        if is_linked {
            from.take(TRAILER_BYTES)?;
        }
        let origin = from.finish()?;

        let may_link = files.is_some_and(|files| files.are_linked());
        let can_be_linked = may_link && !is_linked && view.arena.values.has_runs();
        Ok(State {
            mvcc: Mvcc::of(view, sum, header.quotas),
            leases: header.leases,
            alarms: header.alarms,
            members: header.members,
            quota: header.quota,
            applied: header.applied,
            lineage: header.lineage,
            clients: header.clients,
            auth: header.auth,
            can_be_linked,
            origin,
            convergent: header.convergent,
        })
    }

    /// Whether `snapshot` holds this state, judged by its length and checksum.
    #[must_use]
    pub fn is_of(&self, snapshot: &SnapshotRef) -> bool {
        let Fingerprint { bytes, crc } = self.origin;
        if bytes != snapshot.bytes {
            return false;
        }
        let stored = snapshot.read(bytes - CHECKSUM_BYTES as u64, CHECKSUM_BYTES);
        stored.is_ok_and(|stored| stored[..] == crc.to_le_bytes())
    }
}

/// The revision that [`Mutant::RevisionOfPairs`] mistakes for the store's.
fn revision_of_last_put(view: &View) -> i64 {
    let puts = view.arena.history(0).filter(|(_, record)| !record.tombstone);
    puts.map(|(_, record)| record.main()).max().unwrap_or(REVISION_FIRST)
}

/// The part of a snapshot before its records.
#[derive(Default)]
pub(crate) struct SnapshotHeader {
    applied: Index,
    pub(super) lineage: Option<SavedLineage>,
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
    pub(crate) quota: u64,
    pub(crate) quotas: Option<QuotaTable>,
    convergent: Option<Convergent>,
    pub(crate) clients: Clients,
    pub(crate) auth: AuthState,
    pub(crate) alarms: BTreeSet<Alarm>,
    members: BTreeMap<u64, MemberAttributes>,
    pub(crate) leases: Leases,
}

impl SnapshotHeader {
    /// Reads the header that follows the byte with `format`. The leases have no keys yet.
    pub(super) fn read(from: &mut SnapshotReader<'_>, format: u8) -> io::Result<SnapshotHeader> {
        if ![FORMAT, FORMAT_CONVERGENT, FORMAT_CLIENTS, FORMAT_AUTH, FORMAT_LINEAGE, FORMAT_QUOTAS]
            .contains(&format)
        {
            return Err(invalid("written in a format that this version does not know"));
        }
        let applied = Index(from.number("applied position")?);
        let revision = from.signed("revision")?;
        // Stored with 1 added, so that `COMPACTED_NEVER` is 0.
        let compacted = from.signed("compacted revision")?.wrapping_sub(1);
        if !(REVISION_FIRST..=REVISION_MAX).contains(&revision)
            || !(COMPACTED_NEVER..=revision).contains(&compacted)
        {
            return Err(invalid("impossible revisions"));
        }
        let quota = from.number("quota")?;
        let convergent =
            if format == FORMAT_CONVERGENT { Some(Convergent::read(from)?) } else { None };
        let mut clients = Clients::default();
        if has_clients(format) {
            clients = Clients::decode_all(from.part("clients")?).map_err(|_| invalid("clients"))?;
            // A store without clients would have written format 1.
            if clients.is_empty() && format == FORMAT_CLIENTS {
                return Err(invalid("the client table is missing"));
            }
        }
        let mut auth = AuthState::default();
        if has_users(format) {
            auth = AuthState::decode_all(from.part("users")?).map_err(|_| invalid("users"))?;
        }
        let mut lineage = None;
        if has_lineage(format) {
            let part = from.part("lineage")?;
            let is_absent = format == FORMAT_QUOTAS && part.is_empty();
            if !is_absent {
                lineage = Some(Wire::decode_all(part).map_err(|_| invalid("lineage"))?);
            }
        }
        let mut quotas = None;
        if format == FORMAT_QUOTAS {
            quotas = Some(Wire::decode_all(from.part("quotas")?).map_err(|_| invalid("quotas"))?);
        }
        let alarms = read_alarms(from)?;
        let members = read_members(from)?;
        let leases = read_leases(from)?;
        Ok(SnapshotHeader {
            applied,
            lineage,
            revision,
            compacted,
            quota,
            quotas,
            convergent,
            clients,
            auth,
            alarms,
            members,
            leases,
        })
    }
}

fn read_alarms(from: &mut SnapshotReader<'_>) -> io::Result<BTreeSet<Alarm>> {
    let mut alarms = BTreeSet::new();
    for _ in 0..from.count("alarms")? {
        // An alarm is stored without a length, so its member and kind are collected for the
        // decoder.
        let mut bytes = BytesMut::new();
        put_varint(&mut bytes, from.number("alarm")?);
        bytes.extend_from_slice(from.take(1)?);
        let alarm = decode_alarm(&mut Reader::new(bytes.freeze())).map_err(|_| invalid("alarm"))?;
        alarms.insert(alarm);
    }
    Ok(alarms)
}

fn read_members(from: &mut SnapshotReader<'_>) -> io::Result<BTreeMap<u64, MemberAttributes>> {
    let mut members = BTreeMap::new();
    for _ in 0..from.count("members")? {
        let node = from.number("member")?;
        let part = from.part("member attributes")?;
        let attributes =
            WireAttributes::decode_all(part).map_err(|_| invalid("member attributes"))?;
        members.insert(node, attributes.0);
    }
    Ok(members)
}

fn read_leases(from: &mut SnapshotReader<'_>) -> io::Result<Leases> {
    let mut leases = Leases::default();
    for _ in 0..from.count("leases")? {
        let id = from.signed("lease")?;
        if id == 0 || leases.get(id).is_some() {
            return Err(invalid("a lease with a missing or duplicate ID"));
        }
        let ttl = from.signed("lease length")?;
        let remaining = from.signed("lease remaining")?;
        leases.insert(id, Lease { ttl, remaining, ..Lease::default() });
    }
    Ok(leases)
}

/// A record that was read into the arena, and waits for the list of keys.
struct SnapshotRecord {
    at: RecordRef,
    has_lease: bool,
    /// Whether a key has listed it. Exactly one key must.
    has_key: bool,
}

/// Reads the records into the arena, and sums up their sizes and digests. In a linked snapshot, the
/// files already have the long values up to the revision `sealed`; for other snapshots that is
/// `None`.
fn read_records(
    from: &mut SnapshotReader<'_>,
    view: &mut View,
    sealed: Option<Rev>,
    mut reception: Option<&mut Reception<'_>>,
) -> io::Result<(Vec<SnapshotRecord>, Totals)> {
    let mut found = Vec::new();
    let mut sum = Totals::default();
    let mut last = Rev::default();
    for _ in 0..from.count("records")? {
        let raw = from.record()?;
        let (record, pair) =
            Record::parse_checked(raw).ok_or_else(|| invalid("an invalid record"))?;
        let main = if record.tombstone { record.main() } else { pair.modified };
        let rev = Rev { main, sub: record.sub };
        if rev.main > view.revision || rev <= last {
            return Err(invalid("a record out of order"));
        }
        last = rev;
        sum += record.totals_at(main);

        let is_sealed = sealed.is_some_and(|sealed| rev <= sealed);
        if !is_sealed && record.inline().is_none() {
            return Err(invalid("a record without its value"));
        }
        let moves_value_to_files = !is_sealed && view.arena.values.takes(pair.value.len());
        let at = if !moves_value_to_files {
            view.arena.append_raw(rev, record.tombstone, raw)
        } else if let Some(reception) = &mut reception {
            reception.push(&mut view.arena.values, rev, pair.value)?;
            view.arena.append_stub(rev, &pair)
        } else {
            view.arena.append(rev, false, &pair).0
        };
        found.push(SnapshotRecord { at, has_lease: pair.lease != 0, has_key: false });
    }
    Ok((found, sum))
}

/// Reads the keys into the index, and attaches them to their leases.
///
/// The records of neighbouring keys are scattered in memory. So the numbers of some keys are read
/// ahead and their records prefetched together, which makes the cache misses overlap.
fn read_keys(
    from: &mut SnapshotReader<'_>,
    view: &mut View,
    found: &mut [SnapshotRecord],
    leases: &mut Leases,
) -> io::Result<()> {
    let keys = from.count("keys")?;
    let mut left = found.len();
    let View { arena, index, compacted, .. } = view;
    let mut previous: Option<&[u8]> = None;
    // The record numbers of the keys that were read ahead, and how many belong to each key.
    let mut numbers: Vec<usize> = Vec::new();
    let mut counts: Vec<usize> = Vec::new();
    let mut read = 0;
    while read < keys {
        numbers.clear();
        counts.clear();
        for _ in 0..KEYS_AHEAD.min(keys - read) {
            let versions = from.count("versions of a key")?;
            if versions == 0 || versions > left {
                return Err(invalid("more versions than records"));
            }
            left -= versions;
            counts.push(versions);
            for _ in 0..versions {
                numbers.push(claim_record(from, found)?);
            }
        }
        arena.prefetch(numbers.iter().map(|number| found[*number].at));
        let mut rest = &numbers[..];
        for count in &counts {
            let (versions, others) = rest.split_at(*count);
            rest = others;
            let (slot, head, is_leased) =
                read_slot(arena, *compacted, versions.iter().map(|number| &found[*number]))?;
            let key = head.key();
            if previous.is_some_and(|previous| previous >= key) {
                return Err(invalid("keys out of order"));
            }
            previous = Some(key);
            index.append(arena, key, head.main(), slot);
            if is_leased {
                leases.attach(&head);
            }
        }
        read += counts.len();
    }
    if left > 0 { Err(invalid("records without a key")) } else { Ok(()) }
}

/// Reads the number of a key's next record, and checks that the record was not listed before.
#[inline]
fn claim_record(from: &mut SnapshotReader<'_>, found: &mut [SnapshotRecord]) -> io::Result<usize> {
    let number = usize::try_from(from.number("number of a record")?).unwrap_or(usize::MAX);
    match found.get_mut(number) {
        Some(record) if !record.has_key => record.has_key = true,
        _ => return Err(invalid("a missing or duplicate record")),
    }
    Ok(number)
}

/// Builds the slot of a key from its versions, oldest first. Also returns the newest record, and
/// whether it has a lease.
fn read_slot<'a, 'b>(
    arena: &'a Arena,
    compacted: i64,
    versions: impl ExactSizeIterator<Item = &'b SnapshotRecord>,
) -> io::Result<(Slot, Record<'a>, bool)> {
    let mut older: Vec<Version> = Vec::with_capacity(versions.len() - 1);
    let mut head: Option<(&SnapshotRecord, Record<'_>)> = None;
    for version in versions {
        let record = arena.record(version.at);
        if let Some((before, earlier)) = head {
            if earlier.key() != record.key() || earlier.rev() >= record.rev() {
                return Err(invalid("inconsistent versions"));
            }
            older.push(Version { main: earlier.main(), at: before.at });
        }
        head = Some((version, record));
    }
    let Some((head, record)) = head else { return Err(invalid("a key without versions")) };
    let slot = Slot { head: head.at, older: (!older.is_empty()).then(|| Arc::new(older)) };
    // A snapshot has no compacted versions. They would count in this replica's size and digest, but
    // not in those of the other replicas.
    if slot.compacted_count(arena, compacted) > 0 {
        return Err(invalid("versions that were compacted"));
    }
    Ok((slot, record, head.has_lease))
}
