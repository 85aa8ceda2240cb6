//! Converts histories whose replies count writes to one plain register for each key, to check the
//! levels below linearizability.
//!
//! The causal checkers and the session guarantees need the write that each read saw, and these
//! replies contain it: see `etcd` for etcd's store, and `versioned` for registers whose values come
//! with a version.

mod etcd;
mod plain;
mod versioned;

pub use plain::Registers;

use crate::history::{History, ModelKind};

/// The registers of a history of etcd's store, or of registers that count their writes; `None` for
/// other models.
pub fn of(history: &History) -> Option<Registers> {
    match history.model {
        ModelKind::Etcd => Some(etcd::registers(history)),
        ModelKind::Versioned => Some(versioned::registers(history)),
        _ => None,
    }
}
