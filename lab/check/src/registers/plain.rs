//! The result of converting a history to plain registers, with the way back to the original.

use crate::history::{History, ModelKind};
use crate::verdict::{Edge, Exhausted, Limit, Verdict, Why};

/// A history of plain registers that was derived from another history. A violation in it is a
/// violation in the original.
pub(crate) struct Registers {
    /// The reads, writes and compare-and-sets. Keys and processes have their original numbers, so
    /// that a verdict can name them. The table of values is new, because it holds the revisions or
    /// versions.
    pub(crate) history: History,
    /// For each operation, the position in the original history of the operation that it came from.
    /// A position repeats if that operation was split, as a read of a range is split into one read
    /// for each key.
    pub(crate) origin: Vec<u32>,
    /// How often the conversion lost information, by splitting an operation or leaving something
    /// out. If this is more than 0, a level may hold for the registers and not for the original.
    pub(crate) cut: usize,
}

impl Registers {
    /// Turns a verdict on these registers into a verdict on the original history. A violation
    /// carries over. A level that holds does not, if the conversion lost information.
    pub(crate) fn translate(&self, mut verdict: Verdict) -> Verdict {
        if self.cut > 0 && verdict.decided() == Some(true) {
            let progress = format!(
                "it holds key by key, but {} operations are not judged as a whole, such as comparisons and reads of several keys",
                self.cut
            );
            return Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
        }
        verdict.translate(&self.origin);
        verdict
    }

    /// Like [`Registers::translate`], for the result of [`forked`](super::timeouts::forked). It
    /// leaves out the markers, whose keys `original` does not have.
    pub(crate) fn without_markers(&self, mut verdict: Verdict, original: &History) -> Verdict {
        let is_marker =
            |i: u32| self.history.operations[i as usize].key.0 as usize >= original.keys.len();
        match &mut verdict {
            Verdict::Holds(witness) => witness.order.retain(|&i| !is_marker(i)),
            Verdict::Violated(evidence) => {
                let origin = |i: u32| self.origin[i as usize];
                evidence.cycle.retain(|edge| origin(edge.before) != origin(edge.after));
                for Edge { after, why, .. } in &mut evidence.cycle {
                    if is_marker(*after) {
                        *why = Why::Session;
                    }
                }
            }
            Verdict::Unknown(_) => {}
        }
        self.translate(verdict)
    }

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
