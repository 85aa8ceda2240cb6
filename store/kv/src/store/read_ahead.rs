//! Reads the [operands](crate::operands) of the next batch, and holds the batch back while one of
//! them is damaged.
//!
//! The failed read has marked the file, so the [repair](crate::repair) begins by itself. The
//! replica repeats the read until it succeeds. If the repair finds a copy but no room for it, the
//! copy comes here directly: the commands that would free space wait behind this batch.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use synod_core::repair::BatchData;
use synod_core::{Command, ReadJob, Wire, mutant};
use synod_values::Reader;

use super::Store;
use crate::arena::Rev;
use crate::mutants::Mutant;
use crate::op::Op;
use crate::operands::Operands;
use crate::prefetched::PrefetchedValues;

/// The reads for the next batch. None of this is replicated.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The result of the last read; empty while its job runs.
    result: Option<Arc<OnceLock<PrefetchedValues>>>,
    /// The values that the read before it could not get.
    awaited: BTreeSet<Rev>,
    /// The copies that a repair has found for this batch, and could not write.
    rescued: PrefetchedValues,
    /// The awaited values of which the last repair has found no copy.
    lost: BTreeSet<Rev>,
}

impl ReadAhead {
    fn values(&self) -> &PrefetchedValues {
        self.result.as_ref().and_then(|values| values.get()).unwrap_or(PrefetchedValues::NONE)
    }

    fn awaits(&self, rev: Rev) -> bool {
        self.awaited.contains(&rev) || self.values().unreadable.contains(&rev)
    }
}

impl Store {
    /// Reads the values that a batch compares or keeps. If that could wait for the disk, returns a
    /// job that reads them on another thread.
    pub(super) fn prefetch_operands(&mut self, batch: &[Command]) -> Option<ReadJob> {
        let awaited = self.prefetched().unreadable.clone();
        let is_retry = !awaited.is_empty();
        let last = std::mem::take(&mut self.read_ahead);
        if is_retry {
            self.read_ahead = ReadAhead { result: None, awaited, ..last };
        }
        if !self.view().has_values_on_disk() {
            return None;
        }
        let mut operands = Operands::default();
        for command in batch {
            // A plain put depends on no stored value, so it need not be decoded.
            if Op::plain_put(&command.payload).is_none()
                && let Ok(op) = Op::decode_all(command.payload.clone())
            {
                operands.add(&op);
            }
        }
        if operands.is_empty() {
            return None;
        }
        if let Some(values) = operands.try_read(self.view()) {
            self.read_ahead.result = Some(Arc::new(values.into()));
            return None;
        }
        let view = self.freeze_view();
        let reader = if is_retry { Reader::quiet() } else { Reader::default() };
        let rescued = self.read_ahead.rescued.clone();
        let result = Arc::new(OnceLock::new());
        self.read_ahead.result = Some(result.clone());
        Some(Box::new(move || _ = result.set(operands.read(&view, reader, rescued))))
    }

    /// The values that were read ahead for the current batch. There are none until its job has run.
    pub(super) fn prefetched(&self) -> &PrefetchedValues {
        self.read_ahead.values()
    }

    /// Whether the last read has got all that its batch needs.
    pub(super) fn operands_found(&self) -> BatchData {
        mutant!(BatchSkipsRepair => return BatchData::Ready);
        let unreadable = &self.prefetched().unreadable;
        if unreadable.is_empty() {
            BatchData::Ready
        } else if unreadable.is_disjoint(&self.read_ahead.lost) {
            BatchData::Damaged
        } else {
            BatchData::Lost
        }
    }

    /// The damaged values for which the next batch waits.
    pub(crate) fn awaited_values(&self) -> &BTreeSet<Rev> {
        &self.read_ahead.awaited
    }

    /// Takes a repair's result for a value that is still damaged in its file: a copy, or `None` if
    /// it has found none.
    pub(crate) fn note_unrepaired(&mut self, rev: Rev, copy: Option<Bytes>) {
        if !self.read_ahead.awaits(rev) {
            return;
        }
        match copy {
            Some(copy) => self.read_ahead.rescued.rescue(rev, copy),
            None => _ = self.read_ahead.lost.insert(rev),
        }
    }

    /// Whether committed commands wait for a value of which no copy was found.
    #[must_use]
    pub fn awaits_lost_value(&self) -> bool {
        !self.read_ahead.lost.is_empty()
    }
}
