//! Writes a frozen state as a snapshot.

use std::io;
use std::ops::Range;

use synod_core::{Frozen, Index, Wire, mutant};
use synod_values::Table;

use super::stream::{SnapshotWriter, WRITE_BYTES};
use super::{
    CHECKSUM_BYTES, FORMAT, FORMAT_AUTH, FORMAT_CLIENTS, FORMAT_CONVERGENT, FORMAT_LINEAGE,
    FORMAT_LINKED, FORMAT_QUOTAS, Fingerprint, FrozenStore, MAGIC, has_clients, has_lineage,
    has_users,
};
use crate::arena::Rev;
use crate::copier::Copier;
use crate::kept::KeptRecords;
use crate::mutants::Mutant;
use crate::op_wire::{WireAttributes, encode_alarm};
use crate::slot::Slot;
use crate::view::View;

impl Frozen for FrozenStore {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        self.write(None, out).map(drop)
    }

    fn save(self, at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        self.write(self.view.arena.values.table_for(at), out).map(drop)
    }
}

/// What the trailer of a linked snapshot needs to know about its records.
struct RecordSection {
    offsets: Range<u64>,
    /// How much longer the records would be with their values.
    omitted_bytes: u64,
}

impl FrozenStore {
    /// Writes the state. `linked` has a table of the files of long values, and the last revision in
    /// them. With it, the snapshot names those files, and omits the long values up to that
    /// revision.
    pub(super) fn write(
        &self,
        linked: Option<(Table, Rev)>,
        out: &mut dyn io::Write,
    ) -> io::Result<Fingerprint> {
        let mut to = SnapshotWriter::new(out);
        if let Some((table, _)) = &linked {
            to.bytes(MAGIC)?;
            to.bytes(&[FORMAT_LINKED])?;
            to.part(&table.0)?;
        }
        let start = to.offset();
        self.write_header(&mut to)?;
        let sealed = linked.as_ref().map(|(_, sealed)| *sealed);
        let RecordSection { offsets, omitted_bytes } = self.write_versions(&mut to, sealed)?;
        if linked.is_some() {
            // The trailer lets `linked` produce the whole form for a peer without a pass over the
            // file.
            let whole_bytes = to.offset() - start + omitted_bytes + CHECKSUM_BYTES as u64;
            let trailer = [offsets.start, offsets.end, whole_bytes].map(u64::to_le_bytes);
            to.bytes(trailer.as_flattened())?;
        }
        to.finish()
    }

    /// The lowest format that can hold this state, so that older releases can read it if possible.
    fn format(&self) -> u8 {
        if self.convergent.is_some() {
            FORMAT_CONVERGENT
        } else if self.quotas.is_some() {
            FORMAT_QUOTAS
        } else if self.lineage.is_some() {
            FORMAT_LINEAGE
        } else if !self.auth.is_unused() {
            FORMAT_AUTH
        } else if !self.clients.is_empty() {
            FORMAT_CLIENTS
        } else {
            FORMAT
        }
    }

    /// Writes everything before the records.
    fn write_header(&self, to: &mut SnapshotWriter<'_>) -> io::Result<()> {
        let format = self.format();
        to.bytes(MAGIC)?;
        to.bytes(&[format])?;
        to.number(self.applied.0)?;
        to.number(self.view.revision as u64)?;
        // Adding 1 stores "never compacted" (-1) as 0.
        to.number((self.view.compacted + 1) as u64)?;
        to.number(self.quota)?;

        if let Some(convergent) = &self.convergent {
            convergent.write_to(to)?;
        }
        if has_clients(format) {
            to.part(&self.clients.to_bytes())?;
        }
        if has_users(format) {
            to.part(&self.auth.state().to_bytes())?;
        }
        if has_lineage(format) {
            to.part(&self.lineage.as_ref().map(Wire::to_bytes).unwrap_or_default())?;
        }
        if format == FORMAT_QUOTAS
            && let Some(quotas) = &self.quotas
        {
            to.part(&quotas.to_bytes())?;
        }

        to.number(self.alarms.len() as u64)?;
        for alarm in &self.alarms {
            encode_alarm(*alarm, &mut to.buffer);
        }
        to.number(self.members.len() as u64)?;
        for (node, attributes) in &self.members {
            to.number(*node)?;
            to.part(&WireAttributes(attributes.clone()).to_bytes())?;
        }
        to.number(self.leases.len() as u64)?;
        for (id, ttl, remaining) in &self.leases {
            for number in [id, ttl, remaining] {
                to.number(*number as u64)?;
            }
        }
        Ok(())
    }

    /// Writes the records in the order of the history, then each key's record numbers in the order
    /// of keys.
    fn write_versions(
        &self,
        to: &mut SnapshotWriter<'_>,
        sealed: Option<Rev>,
    ) -> io::Result<RecordSection> {
        let view = self.view.completed();
        let mut key_count = 0;
        let versions = kept_keys(&view).flat_map(|(slot, skipped)| {
            key_count += 1;
            slot.versions().skip(skipped)
        });
        let kept = KeptRecords::of(&view.arena, versions);
        let records = write_records(to, &view, &kept, sealed)?;

        to.number(key_count)?;
        for (slot, skipped) in kept_keys(&view) {
            to.number((slot.len() - skipped) as u64)?;
            for at in slot.versions().skip(skipped) {
                to.number(kept.number(at) as u64)?;
            }
        }
        Ok(records)
    }
}

/// The keys that have versions left, each with the number of its compacted versions. Those are
/// skipped, or the snapshot would depend on how far this replica has scrubbed.
fn kept_keys(view: &View) -> impl Iterator<Item = (&Slot, usize)> {
    view.index.slots(view.index.first(), view.index.end()).filter_map(|(_, slot)| {
        let skipped = slot.compacted_count(&view.arena, view.compacted);
        mutant!(SnapshotHoldsCompacted => let skipped = 0);
        (skipped < slot.len()).then_some((slot, skipped))
    })
}

/// Writes the kept records. Up to the revision `sealed`, a record whose value is in a file is
/// written without the value. Later values, or all if `sealed` is `None`, are in no file that the
/// snapshot names, so the snapshot must hold them itself.
fn write_records(
    to: &mut SnapshotWriter<'_>,
    view: &View,
    kept: &KeptRecords<'_>,
    sealed: Option<Rev>,
) -> io::Result<RecordSection> {
    to.number(kept.count() as u64)?;
    let start = to.offset();
    let mut omitted_bytes = 0;
    let mut copier = Copier::waiting(synod_values::Reader::passing());
    for (record, raw) in kept.records() {
        if record.inline().is_some() {
            to.bytes(raw)?;
        } else if sealed.is_some_and(|sealed| record.rev() <= sealed) {
            omitted_bytes += (record.whole_len() - raw.len()) as u64;
            to.bytes(raw)?;
        } else {
            view.arena.put_whole_record(&record, &mut copier, &mut to.buffer)?;
            to.flush_if(WRITE_BYTES)?;
        }
    }
    Ok(RecordSection { offsets: start..to.offset(), omitted_bytes })
}
