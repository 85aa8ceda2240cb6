//! Reads a snapshot, and checks every invariant of the store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use synod_core::wire::Reader;
use synod_core::{Index, SavedLineage, SnapshotRef, Wire};
use synod_values::{Files, Reception, Table};

use super::stream::Source;
use super::{
    CHECKSUM_BYTES, FORMAT, FORMAT_AUTH, FORMAT_CONVERGENT, FORMAT_LINEAGE, FORMAT_LINKED,
    FORMAT_QUOTAS, FORMAT_WISHES, MAGIC, REVISION_MAX, State, bad,
};
use crate::arena::{Accounts, Arena, At, Record, Rev};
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
use crate::view::View;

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
            return Err(bad("too short"));
        }
        let mut from = Source::new(snapshot);
        let (mut format, mut arena, mut sealed) =
            (from.format()?, Arena::new(files.cloned()), None);
        if format == FORMAT_LINKED {
            let files = files
                .filter(|_| reception.is_none())
                .ok_or_else(|| bad("its values are in the files of another member"))?;
            let (values, last) = Table(from.part("its table")?).open(files)?;
            (format, arena.values, sealed) = (from.format()?, values, Some(last));
        }
        let Head {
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
            mut leases,
        } = Head::read(&mut from, format)?;
        let mut view = View { arena, revision, compacted, ..View::empty() };
        let (mut found, sum) = read_records(&mut from, &mut view, sealed, reception)?;
        if Mutant::RevisionOfPairs.is_on() {
            let pairs = view.arena.history(0).filter(|(_, record)| !record.tombstone);
            view.revision = pairs.map(|(_, record)| record.main()).max().unwrap_or(1);
        }
        read_keys(&mut from, &mut view, &mut found, &mut leases)?;
        drop(found);
        from.take(if sealed.is_some() { TRAILER_BYTES } else { 0 })?;
        if from.remaining() > 0 {
            return Err(bad("trailing bytes"));
        }
        let mut crc = [0; CHECKSUM_BYTES];
        snapshot.source.read_at(snapshot.bytes - CHECKSUM_BYTES as u64, &mut crc)?;
        if u32::from_le_bytes(crc) != from.crc {
            return Err(bad("the checksum differs"));
        }
        let can_be_linked = sealed.is_none()
            && view.arena.values.has_runs()
            && files.is_some_and(|it| it.are_linked());
        let (mvcc, origin) = (Mvcc::of(view, sum, quotas), (snapshot.bytes, from.crc));
        Ok(State {
            mvcc,
            leases,
            alarms,
            members,
            quota,
            applied,
            lineage,
            clients,
            auth,
            can_be_linked,
            origin,
            convergent,
        })
    }

    /// Whether it was read from the same bytes as this snapshot has.
    #[must_use]
    pub fn is_of(&self, snapshot: &SnapshotRef) -> bool {
        let (bytes, crc) = self.origin;
        let is_same = |found: Bytes| found[..] == crc.to_le_bytes();
        bytes == snapshot.bytes
            && snapshot.read(bytes - CHECKSUM_BYTES as u64, CHECKSUM_BYTES).is_ok_and(is_same)
    }
}

/// The part of a snapshot before its records.
#[derive(Default)]
pub(crate) struct Head {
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

impl Head {
    pub(super) fn read(from: &mut Source<'_>, format: u8) -> io::Result<Head> {
        if ![FORMAT, FORMAT_CONVERGENT, FORMAT_WISHES, FORMAT_AUTH, FORMAT_LINEAGE, FORMAT_QUOTAS]
            .contains(&format)
        {
            return Err(bad("written in a format that this version does not know"));
        }
        let applied = Index(from.number("applied position")?);
        let revision = from.signed("revision")?;
        let compacted = from.signed("compacted revision")?.wrapping_sub(1);
        if !(1..=REVISION_MAX).contains(&revision) || compacted < -1 || compacted > revision {
            return Err(bad("impossible revisions"));
        }
        let quota = from.number("quota")?;
        let convergent =
            if format == FORMAT_CONVERGENT { Some(Convergent::read(from)?) } else { None };
        let mut clients = Clients::default();
        if [FORMAT_WISHES, FORMAT_AUTH, FORMAT_LINEAGE, FORMAT_QUOTAS].contains(&format) {
            clients = Clients::decode_all(from.part("clients")?).map_err(|_| bad("clients"))?;
            if clients.is_empty() && format == FORMAT_WISHES {
                return Err(bad("the client table is missing"));
            }
        }
        let mut auth = AuthState::default();
        if [FORMAT_AUTH, FORMAT_LINEAGE, FORMAT_QUOTAS].contains(&format) {
            auth = AuthState::decode_all(from.part("users")?).map_err(|_| bad("users"))?;
        }
        let mut lineage = None;
        if [FORMAT_LINEAGE, FORMAT_QUOTAS].contains(&format) {
            let part = Some(from.part("lineage")?)
                .filter(|part| format == FORMAT_LINEAGE || !part.is_empty());
            lineage = part.map(Wire::decode_all).transpose().map_err(|_| bad("lineage"))?;
        }
        let mut quotas = None;
        if format == FORMAT_QUOTAS {
            quotas = Some(Wire::decode_all(from.part("quotas")?).map_err(|_| bad("quotas"))?);
        }
        let mut alarms = BTreeSet::new();
        for _ in 0..from.count("alarms")? {
            let mut bytes = BytesMut::new();
            put_varint(&mut bytes, from.number("alarm")?);
            bytes.extend_from_slice(from.take(1)?);
            alarms
                .insert(decode_alarm(&mut Reader::new(bytes.freeze())).map_err(|_| bad("alarm"))?);
        }
        let mut members = BTreeMap::new();
        for _ in 0..from.count("members")? {
            let node = from.number("member")?;
            let length = from.count("member attributes")?;
            let attributes = WireAttributes::decode_all(Bytes::copy_from_slice(from.take(length)?));
            let attributes = attributes.map_err(|_| bad("member attributes"))?;
            members.insert(node, attributes.0);
        }
        let mut leases = Leases::default();
        for _ in 0..from.count("leases")? {
            let id = from.signed("lease")?;
            if id == 0 || leases.get(id).is_some() {
                return Err(bad("a lease with a missing or duplicate ID"));
            }
            let (ttl, remaining) = (from.signed("lease length")?, from.signed("lease remaining")?);
            leases.insert(id, Lease { ttl, remaining, ..Lease::default() });
        }
        Ok(Head {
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

/// A record from a snapshot: its reference, and the fields that its key needs.
struct SnapshotRecord {
    at: At,
    state: u8,
}

/// Its pair has a lease.
const LEASED: u8 = 1;
/// A key refers to it.
const TAKEN: u8 = 2;

/// Reads the records into the arena, and sums up their sizes and digests. The files have the values
/// up to `sealed`.
fn read_records(
    from: &mut Source<'_>,
    view: &mut View,
    sealed: Option<Rev>,
    mut reception: Option<&mut Reception<'_>>,
) -> io::Result<(Vec<SnapshotRecord>, Accounts)> {
    let mut found = Vec::new();
    let mut sum = Accounts::default();
    let mut last = Rev::default();
    for _ in 0..from.count("records")? {
        let raw = from.record()?;
        let (record, pair) = Record::parse_checked(raw).ok_or_else(|| bad("an invalid record"))?;
        let main = if record.tombstone { record.main() } else { pair.modified };
        let rev = Rev { main, sub: record.sub };
        if rev.main > view.revision || rev <= last {
            return Err(bad("a record out of order"));
        }
        last = rev;
        let accounts = record.accounts_at(main);
        sum.size += accounts.size;
        sum.digest = sum.digest.wrapping_add(accounts.digest);
        let state = if pair.lease != 0 { LEASED } else { 0 };
        let at = match Some(rev) > sealed {
            true if record.inline().is_none() => return Err(bad("a record without its value")),
            true if view.arena.values.takes(pair.value.len()) => match &mut reception {
                Some(reception) => {
                    reception.push(&mut view.arena.values, rev, pair.value)?;
                    view.arena.append_stub(rev, &pair)
                }
                None => view.arena.append(rev, false, &pair).0,
            },
            _ => view.arena.append_raw(rev, record.tombstone, raw),
        };
        found.push(SnapshotRecord { at, state });
    }
    Ok((found, sum))
}

/// Reads the keys into the index, and attaches them to their leases.
///
/// The records of neighbouring keys are scattered in memory. So the numbers of some keys are read
/// ahead and their records prefetched together, which makes the cache misses overlap.
fn read_keys(
    from: &mut Source<'_>,
    view: &mut View,
    found: &mut [SnapshotRecord],
    leases: &mut Leases,
) -> io::Result<()> {
    let keys = from.count("keys")?;
    let mut left = found.len();
    let View { arena, index, compacted, .. } = view;
    let mut previous: Option<&[u8]> = None;
    let mut numbers: Vec<usize> = Vec::new();
    let mut counts: Vec<usize> = Vec::new();
    let mut read = 0;
    while read < keys {
        numbers.clear();
        counts.clear();
        for _ in 0..KEYS_AHEAD.min(keys - read) {
            let versions = from.count("versions of a key")?;
            if versions == 0 || versions > left {
                return Err(bad("more versions than records"));
            }
            left -= versions;
            counts.push(versions);
            for _ in 0..versions {
                let number =
                    usize::try_from(from.number("number of a record")?).unwrap_or(usize::MAX);
                let it = found.get_mut(number).filter(|it| it.state & TAKEN == 0);
                it.ok_or_else(|| bad("a missing or duplicate record"))?.state |= TAKEN;
                numbers.push(number);
            }
        }
        arena.touch(numbers.iter().map(|number| found[*number].at));
        let mut rest = &numbers[..];
        for count in &counts {
            let (versions, others) = rest.split_at(*count);
            rest = others;
            let (slot, head, is_leased) =
                read_slot(arena, *compacted, versions.iter().map(|number| &found[*number]))?;
            let key = head.key();
            if previous.is_some_and(|previous| previous >= key) {
                return Err(bad("keys out of order"));
            }
            previous = Some(key);
            index.append(arena, key, head.main(), slot);
            if is_leased {
                leases.attach(&head);
            }
        }
        read += counts.len();
    }
    if left > 0 { Err(bad("records without a key")) } else { Ok(()) }
}

/// The slot of a key with these versions, oldest first; its newest record, and whether that has a
/// lease.
fn read_slot<'a, 'b>(
    arena: &'a Arena,
    compacted: i64,
    versions: impl ExactSizeIterator<Item = &'b SnapshotRecord>,
) -> io::Result<(Slot, Record<'a>, bool)> {
    let mut older: Vec<Version> = Vec::with_capacity(versions.len() - 1);
    let mut head: Option<(&SnapshotRecord, Record<'_>)> = None;
    for it in versions {
        let record = arena.record(it.at);
        if let Some((before, earlier)) = head {
            if earlier.key() != record.key() || earlier.rev() >= record.rev() {
                return Err(bad("inconsistent versions"));
            }
            older.push(Version { main: earlier.main(), at: before.at });
        }
        head = Some((it, record));
    }
    let Some((head, record)) = head else { return Err(bad("a key without versions")) };
    let slot = Slot { head: head.at, older: (!older.is_empty()).then(|| Arc::new(older)) };
    if slot.doomed(arena, compacted) > 0 {
        return Err(bad("versions that were compacted"));
    }
    Ok((slot, record, head.state & LEASED != 0))
}
