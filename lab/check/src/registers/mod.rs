//! Converts histories whose replies count writes to one plain register for each key, to check the
//! levels below linearizability.
//!
//! The causal checkers and the session guarantees need the write that each read saw. They find it
//! by the value, and so need unique values. A store that numbers its writes has something better:
//! the conversion uses that number as the value. `etcd` does so with the revisions of etcd's store,
//! and `versioned` with the versions of a register. The *session guarantees* are the levels about
//! what a single client sees, such as read-your-writes.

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
