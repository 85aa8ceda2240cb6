//! Repairs damaged files of long values, run by run, while the store is in use.
//!
//! A revision names the same value on every member, and the version's checksum is in memory. So any peer can supply a
//! value that cannot be read, and a wrong one is refused.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::wire_enum;
use synod_values::{DamagedRun, Reader, Rewritten};

use crate::arena::{At, Record, Rev};
use crate::copier::Copier;
use crate::view::View;

/// Bytes of values in one response to a member that repairs its files; a larger value travels alone.
const SUPPLIED_BYTES_MAX: usize = 2 << 20;

/// A revision on the wire.
type Name = (u64, u64);

fn name(rev: Rev) -> Name {
    (rev.main.unsigned_abs(), rev.sub.into())
}

/// A message between a member with damaged values and a peer.
#[derive(Clone, Debug)]
pub enum ValueMessage {
    /// Asks for the values of these revisions, which ascend.
    Fetch(Vec<Name>),
    /// Those of them that the sender can read.
    Copies(Vec<(Name, Bytes)>),
}

wire_enum!(ValueMessage { 0 Fetch(revisions), 1 Copies(values) });

/// The repair of one run. Its methods wait for the disk.
#[derive(Debug)]
pub struct RunRepair {
    view: Arc<View>,
    run: DamagedRun,
    missing: BTreeMap<Name, At>,
    values: BTreeMap<Rev, Bytes>,
}

impl View {
    /// The versions that are kept, and whose values are in files.
    pub(crate) fn stubs(&self) -> impl Iterator<Item = (At, Record<'_>)> {
        let versions =
            self.index.slots(self.index.first(), self.index.end()).flat_map(|(_, slot)| slot.versions());
        versions.map(|at| (at, self.arena.record(at))).filter(|(_, record)| record.inline().is_none())
    }

    /// The repairs that this state needs. Passes over all keys.
    #[must_use]
    pub fn repairs(self: Arc<Self>) -> Vec<RunRepair> {
        let stubs = self.stubs().map(|(at, record)| (record.rev(), (name(record.rev()), at)));
        let repair = |(run, versions): (DamagedRun, Vec<_>)| RunRepair {
            view: self.clone(),
            run,
            missing: versions.into_iter().collect(),
            values: BTreeMap::new(),
        };
        self.arena.values.damaged_runs(stubs).into_iter().map(repair).collect()
    }

    /// The response to a peer's [`ValueMessage::Fetch`]. Waits for the disk.
    #[must_use]
    pub fn supply(&self, wanted: &[Name]) -> ValueMessage {
        let from = wanted.first().and_then(|(main, _)| i64::try_from(*main).ok()).unwrap_or(i64::MAX);
        let (mut copies, mut bytes) = (Vec::new(), 0);
        for (_, record) in self.arena.history(from) {
            let name = name(record.rev());
            if bytes >= SUPPLIED_BYTES_MAX || Some(&name) > wanted.last() {
                break;
            }
            if wanted.binary_search(&name).is_ok()
                && let Ok(value) = self.arena.with_value(&record, Bytes::copy_from_slice)
            {
                bytes += value.len();
                copies.push((name, value));
            }
        }
        ValueMessage::Copies(copies)
    }
}

impl RunRepair {
    /// Takes the values that the damaged file or the cache still gives.
    pub fn salvage(&mut self) {
        let (arena, mut copier) = (&self.view.arena, Copier::waiting(Reader::salvaging()));
        self.missing.retain(|_, at| {
            let record = arena.record(*at);
            let value = copier.value(&record, &arena.values.find(record.rev()));
            value.map(|value| self.values.insert(record.rev(), value)).is_none()
        });
    }

    /// The request for the other values, if there are any.
    #[must_use]
    pub fn request(&self) -> Option<ValueMessage> {
        (!self.missing.is_empty()).then(|| ValueMessage::Fetch(self.missing.keys().copied().collect()))
    }

    /// Takes a peer's values; returns whether any was of use.
    pub fn accept(&mut self, copies: Vec<(Name, Bytes)>) -> bool {
        let before = self.missing.len();
        for (name, value) in copies {
            let record = self.missing.get(&name).map(|at| self.view.arena.record(*at));
            if let Some(record) = record.filter(|record| record.has_value(&value)) {
                self.values.insert(record.rev(), value);
                self.missing.remove(&name);
            }
        }
        self.missing.len() < before
    }

    /// The key and the revision of each missing value.
    pub fn missing(&self) -> impl ExactSizeIterator<Item = (&[u8], i64)> {
        self.missing
            .values()
            .map(|at| self.view.arena.record(*at))
            .map(|record| (record.key(), record.main()))
    }

    /// Writes the run again, for [`Store::repaired`](crate::Store::repaired). Nothing may be missing.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(self) -> io::Result<Rewritten> {
        assert!(self.missing.is_empty(), "a run is replaced only with all its values");
        self.view.arena.values.rewrite_run(self.run, self.values)
    }
}
