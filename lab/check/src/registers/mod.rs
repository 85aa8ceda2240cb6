//! Converts histories whose replies number the writes to one plain register for each key. This
//! serves to check the consistency levels that are weaker than linearizability.
//!
//! The checkers of the causal levels and the session guarantees need the write that each read saw.
//! They find that write by the value, which fails if two writes have the same value. The number of
//! a write is unique, so the conversion uses it as the value. For example, two puts of "a" at
//! revisions 5 and 7 become writes of 5 and 7.
//!
//! The module `etcd` converts the revisions of etcd's store, and `versioned` the versions of a
//! register. `timeouts` converts plain registers whose processes continue after a timeout.

mod etcd;
mod plain;
pub(crate) mod timeouts;
mod versioned;
mod wrong_number;

pub(crate) use plain::Registers;
pub(crate) use wrong_number::explain_wrong_number;

use crate::history::{History, ModelKind};

/// The registers of a history of etcd's store, or of registers that count their writes; `None` for
/// other models.
pub(crate) fn of(history: &History) -> Option<Registers> {
    match history.model {
        ModelKind::Etcd => Some(etcd::registers(history)),
        ModelKind::Versioned => Some(versioned::registers(history)),
        _ => None,
    }
}
