//! The stored values that a write's effect depends on: those that it compares, and those that it
//! keeps (`ignore_value`).
//!
//! They are read before the write is applied, by another thread if they are *cold*: if reading them
//! may wait for the disk, or take long. Both branches of a transaction count, and all keys of a
//! compared range, because an earlier command of its batch may change which of them matter. No
//! result depends on any of this: a value that was not read ahead is read when it is needed. But a
//! batch cannot wait once it has begun, so damage must be found here.

use bytes::Bytes;
use synod_values::Reader;

use crate::arena::Record;
use crate::compare::needs_value;
use crate::copier::Copier;
use crate::error::OpError;
use crate::op::{ClientRequest, Compare, CompareTarget, Op, Put, Txn, TxnOp};
use crate::prefetched::PrefetchedValues;
use crate::view::View;

/// The compares of values, and the keys whose values are kept, of some writes.
#[derive(Debug, Default)]
pub struct Operands {
    /// The compares whose target is a value.
    compares: Vec<Compare>,
    /// The keys of the puts with `ignore_value`.
    kept: Vec<Bytes>,
}

impl Operands {
    /// Collects the operands of an operation; `None` if it has none.
    #[must_use]
    pub fn of(op: &Op) -> Option<Operands> {
        let mut operands = Operands::default();
        operands.add(op);
        (!operands.is_empty()).then_some(operands)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.compares.is_empty() && self.kept.is_empty()
    }

    pub(crate) fn add(&mut self, op: &Op) {
        match op {
            Op::Put(put) => self.add_put(put),
            Op::Txn(txn) => self.add_txn(txn),
            Op::Signed(signed) => self.add(&signed.op),
            Op::Once(once) => {
                if let ClientRequest::Op(op) = &once.request {
                    self.add(op);
                }
            }
            _ => {}
        }
    }

    fn add_put(&mut self, put: &Put) {
        if put.flags.ignore_value {
            self.kept.push(put.key.clone());
        }
    }

    fn add_txn(&mut self, txn: &Txn) {
        let of_values =
            txn.compare.iter().filter(|compare| matches!(compare.target, CompareTarget::Value(_)));
        self.compares.extend(of_values.cloned());
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Put(put) => self.add_put(put),
                TxnOp::Txn(inner) => self.add_txn(inner),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => {}
            }
        }
    }

    /// Whether reading the operands may wait for the disk, or take long.
    #[must_use]
    pub fn are_cold(&self, view: &View) -> bool {
        view.has_values_on_disk() && self.try_read(view).is_none()
    }

    /// Reads the operands into the caches, waiting for the disk.
    ///
    /// # Errors
    /// [`OpError::Unreadable`].
    pub fn warm(&self, view: &View) -> Result<(), OpError> {
        let values = self.read(view, Reader::default(), PrefetchedValues::default());
        if values.unreadable.is_empty() { Ok(()) } else { Err(OpError::Unreadable) }
    }

    /// The values, unless they are [cold](Operands::are_cold).
    pub(crate) fn try_read(&self, view: &View) -> Option<PrefetchedValues> {
        // A compare of a range may read any number of values.
        if self.compares.iter().any(|compare| !compare.range_end.is_empty()) {
            return None;
        }
        let values = self.read_with(view, Copier::default(), PrefetchedValues::default());
        values.unreadable.is_empty().then_some(values)
    }

    /// Adds the values to those that are `found` already, waiting for the disk.
    pub(crate) fn read(
        &self,
        view: &View,
        reader: Reader,
        found: PrefetchedValues,
    ) -> PrefetchedValues {
        self.read_with(view, Copier::waiting(reader), found)
    }

    fn read_with(
        &self,
        view: &View,
        mut copier: Copier,
        mut found: PrefetchedValues,
    ) -> PrefetchedValues {
        let mut read = |record: Record<'_>| {
            if record.inline().is_some() || found.has(record.rev()) {
                return;
            }
            match copier.value(&record, &view.arena.values.find(record.rev())) {
                Some(value) => found.hold(record.rev(), &value),
                None => _ = found.unreadable.insert(record.rev()),
            }
        };
        for record in self.kept.iter().filter_map(|key| view.live(key)) {
            read(record);
        }
        for compare in &self.compares {
            let is_needed = |record: &Record<'_>| needs_value(compare, record);
            if compare.range_end.is_empty() {
                view.live(&compare.key).into_iter().filter(is_needed).for_each(&mut read);
            } else {
                let versions = view.live_span(&compare.key, &compare.range_end);
                versions.map(|at| view.arena.record(at)).filter(is_needed).for_each(&mut read);
            }
        }
        found
    }
}
