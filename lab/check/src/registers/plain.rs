//! Plain registers that were made from another history.

use crate::history::{History, ModelKind};

/// The registers, and the origin of each of their operations.
pub struct Registers {
    /// Reads and writes only.
    pub history: History,
    /// For each operation the position of its origin.
    pub origin: Vec<u32>,
    /// How many operations were cut or left out: with any, what holds for the registers need not
    /// hold for the store.
    pub cut: usize,
}

impl Registers {
    /// The registers of a history, without operations yet.
    pub(super) fn none_of(history: &History) -> Registers {
        let mut registers =
            History::empty(history.name.clone(), history.format, ModelKind::Register);
        registers.keys = history.keys.clone();
        registers.processes = history.processes.clone();
        registers.clock = history.clock;
        Registers {
            history: registers,
            origin: Vec::with_capacity(history.operations.len()),
            cut: 0,
        }
    }
}
