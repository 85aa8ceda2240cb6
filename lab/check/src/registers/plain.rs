//! The result of converting a history to plain registers, with the way back to the original.
//!
//! The checkers of the weaker consistency levels, such as causal consistency, know only reads and
//! writes of unique values. So a history of etcd's store or of versioned registers is converted
//! first, with the revision or version of each write as its value.

use crate::history::{History, ModelKind};

/// A history of plain registers that was derived from another history. A violation in it is a
/// violation in the original.
pub struct Registers {
    /// The reads, writes and compare-and-sets. Keys and processes have their original numbers, so
    /// that a verdict can name them. The table of values is new, because it holds the revisions or
    /// versions.
    pub history: History,
    /// For each operation, the position in the original history of the operation that it came from.
    /// A position repeats if that operation was split, as a read of a range is split into one read
    /// for each key.
    pub origin: Vec<u32>,
    /// How often the conversion lost information, by splitting an operation or leaving something
    /// out. If this is more than 0, a level may hold for the registers and not for the original.
    pub cut: usize,
}

impl Registers {
    /// Registers with the keys, processes and clock of `history`, and no operations yet.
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
