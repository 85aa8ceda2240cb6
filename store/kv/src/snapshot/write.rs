//! Writes a frozen state as a snapshot.

use std::io;
use std::ops::Range;

use synod_core::{Frozen, Index, Wire};
use synod_values::Table;

use super::stream::{WRITE_BYTES, Writer};
use super::{
    CHECKSUM_BYTES, FORMAT, FORMAT_AUTH, FORMAT_CONVERGENT, FORMAT_LINEAGE, FORMAT_LINKED,
    FORMAT_QUOTAS, FORMAT_WISHES, FrozenStore, MAGIC,
};
use crate::arena::Rev;
use crate::copier::Copier;
use crate::kept::Kept;
use crate::mutants::Mutant;
use crate::op_wire::{WireAttributes, encode_alarm};
use crate::view::View;

impl Frozen for FrozenStore {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        self.write(None, out).map(drop)
    }

    fn save(self, at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        self.write(self.view.arena.values.table_for(at), out).map(drop)
    }
}

impl FrozenStore {
    /// Writes the state: with a table, without the values up to that revision. Returns length and
    /// checksum.
    pub(super) fn write(
        &self,
        linked: Option<(Table, Rev)>,
        out: &mut dyn io::Write,
    ) -> io::Result<(u64, u32)> {
        let mut to = Writer::new(out);
        if let Some((table, _)) = &linked {
            to.bytes(MAGIC)?;
            to.bytes(&[FORMAT_LINKED])?;
            to.part(&table.0)?;
        }
        let start = to.offset();
        to.bytes(MAGIC)?;
        to.bytes(&[match &self.convergent {
            Some(_) => FORMAT_CONVERGENT,
            None if self.quotas.is_some() => FORMAT_QUOTAS,
            None if self.lineage.is_some() => FORMAT_LINEAGE,
            None if !self.auth.is_unused() => FORMAT_AUTH,
            None if self.clients.is_empty() => FORMAT,
            None => FORMAT_WISHES,
        }])?;
        to.number(self.applied.0)?;
        to.number(self.view.revision as u64)?;
        to.number((self.view.compacted + 1) as u64)?;
        to.number(self.quota)?;
        let has_users = !self.auth.is_unused() || self.lineage.is_some() || self.quotas.is_some();
        if let Some(convergent) = &self.convergent {
            convergent.write_to(&mut to)?;
        } else if !self.clients.is_empty() || has_users {
            to.part(&self.clients.to_bytes())?;
        }
        if self.convergent.is_none() && has_users {
            to.part(&self.auth.state().to_bytes())?;
            if self.lineage.is_some() || self.quotas.is_some() {
                to.part(&self.lineage.as_ref().map(Wire::to_bytes).unwrap_or_default())?;
            }
            self.quotas.iter().try_for_each(|quotas| to.part(&quotas.to_bytes()))?;
        }
        to.number(self.alarms.len() as u64)?;
        for alarm in &self.alarms {
            encode_alarm(*alarm, &mut to.buffer);
        }
        to.number(self.members.len() as u64)?;
        for (node, attributes) in &self.members {
            let attributes = WireAttributes(attributes.clone()).to_bytes();
            to.number(*node)?;
            to.number(attributes.len() as u64)?;
            to.bytes(&attributes)?;
        }
        to.number(self.leases.len() as u64)?;
        for (id, ttl, remaining) in &self.leases {
            for number in [id, ttl, remaining] {
                to.number(*number as u64)?;
            }
        }
        let (records, left_out) =
            self.write_versions(&mut to, linked.as_ref().map(|(_, sealed)| *sealed))?;
        if linked.is_some() {
            let whole = to.offset() - start + left_out + CHECKSUM_BYTES as u64;
            to.bytes([records.start, records.end, whole].map(u64::to_le_bytes).as_flattened())?;
        }
        to.finish()
    }

    /// Writes records and keys, with stubs up to `sealed`. Returns where the records are, and the
    /// bytes that stubs saved.
    fn write_versions(
        &self,
        to: &mut Writer<'_>,
        sealed: Option<Rev>,
    ) -> io::Result<(Range<u64>, u64)> {
        let view = self.view.completed();
        let View { arena, index, compacted, .. } = &*view;
        let holds = Mutant::SnapshotHoldsCompacted.is_on();
        // Each key that has versions left, with the number of its compacted ones.
        let keys = || {
            let slots = index.slots(index.first(), index.end());
            let slots = slots
                .map(|(_, slot)| (slot, if holds { 0 } else { slot.doomed(arena, *compacted) }));
            slots.filter(|(slot, doomed)| *doomed < slot.len())
        };
        let mut count = 0;
        let versions =
            keys().inspect(|_| count += 1).flat_map(|(slot, doomed)| slot.versions().skip(doomed));
        let kept = Kept::of(arena, versions);
        to.number(kept.count() as u64)?;
        let (start, mut left_out) = (to.offset(), 0);
        let mut copier = Copier::waiting(synod_values::Reader::passing());
        for (record, raw) in kept.records() {
            if record.inline().is_some() {
                to.bytes(raw)?;
            } else if Some(record.rev()) <= sealed {
                left_out += (record.whole_len() - raw.len()) as u64;
                to.bytes(raw)?;
            } else {
                arena
                    .put_whole_record(&record, &mut copier, &mut to.buffer)
                    .map_err(io::Error::other)?;
                to.flush_if(WRITE_BYTES)?;
            }
        }
        let records = start..to.offset();
        to.number(count)?;
        for (slot, doomed) in keys() {
            to.number((slot.len() - doomed) as u64)?;
            slot.versions().skip(doomed).try_for_each(|at| to.number(kept.number(at) as u64))?;
        }
        Ok((records, left_out))
    }
}
