//! Searches for an order in which operations *replay*: run one at a time on plain registers, each
//! read returns what the history says. Most levels are defined by such orders, and differ only in
//! which operations take part, which constraints the order has, and whose reads count.
//!
//! The search is depth first. It remembers its dead ends, so it visits each combination of
//! remaining operations and register values once. There are exponentially many of those.

use std::collections::HashSet;

use super::operations::{RegisterOperation, Set, in_program_order};
use synod_check::history::{History, Value};

/// Some order of all operations respects real time and replays. An operation of unknown outcome
/// never completes, so it may be anywhere after its invocation, or be absent.
pub(super) fn is_linearizable(history: &History, all: &[RegisterOperation]) -> bool {
    let everything = Set::of(all, |_| true);
    // Equal times do not show which event came first, so such operations count as concurrent.
    let in_real_time = |earlier: usize, later: usize| all[earlier].completed < all[later].invoked;
    replays(history, all, everything, &in_real_time, everything)
}

/// Some order of all operations respects program order and replays.
pub(super) fn is_sequential(history: &History, all: &[RegisterOperation]) -> bool {
    let everything = Set::of(all, |_| true);
    let program_order = |earlier, later| in_program_order(all, earlier, later);
    replays(history, all, everything, &program_order, everything)
}

/// Pipelined memory (PRAM): for each process, some order of its own operations and all writes
/// respects program order, and explains that process's reads.
pub(super) fn is_pipelined(history: &History, all: &[RegisterOperation]) -> bool {
    let writes = Set::of(all, |op| op.write.is_some());
    let program_order = |earlier, later| in_program_order(all, earlier, later);
    // This visits a process once for each of its operations, which is harmless in a tiny history.
    for process in all.iter().map(|op| op.process) {
        let own = Set::of(all, |op| op.process == process);
        if !replays(history, all, own.union(writes), &program_order, own) {
            return false;
        }
    }
    true
}

/// Whether the operations in `included` have an order in which those in `checked` read the right
/// values. If `must_precede(a, b)`, then `a` comes before `b` in that order.
pub(super) fn replays(
    history: &History,
    all: &[RegisterOperation],
    included: Set,
    must_precede: &dyn Fn(usize, usize) -> bool,
    checked: Set,
) -> bool {
    let registers = vec![history.initial; history.keys.len()];
    Search { all, must_precede, checked, registers, dead_ends: HashSet::new() }.can_place(included)
}

struct Search<'a> {
    all: &'a [RegisterOperation],
    must_precede: &'a dyn Fn(usize, usize) -> bool,
    checked: Set,
    /// The value of each key after the operations that are placed so far.
    registers: Vec<Value>,
    /// The states from which the search has failed: the remaining operations and the registers.
    /// Nothing else affects the rest of a search, so any other path to such a state fails too.
    dead_ends: HashSet<(Set, Vec<Value>)>,
}

impl Search<'_> {
    /// Whether the `remaining` operations can follow those that are placed.
    fn can_place(&mut self, remaining: Set) -> bool {
        // The optional operations that are left may never have happened.
        if remaining.iter().all(|index| self.all[index].is_optional) {
            return true;
        }
        if self.dead_ends.contains(&(remaining, self.registers.clone())) {
            return false;
        }
        for index in remaining.iter() {
            let op = self.all[index];
            let others = remaining.without(index);
            // An optional operation must be able to stay out, and so may not block another. It
            // never does: only linearizability has any, and in real time they precede nothing.
            let must_wait = others.iter().any(|other| (self.must_precede)(other, index));
            let current = self.registers[op.key as usize];
            // An operation outside `checked` may read anything. For example, in one process's order
            // for PRAM, the compare-and-set of another process counts only as a write.
            let reads_wrong_value =
                self.checked.contains(index) && op.read.is_some_and(|value| value != current);
            if must_wait || reads_wrong_value {
                continue;
            }
            // Place the operation, and undo that if the others cannot follow. A read leaves its
            // register as it is.
            self.registers[op.key as usize] = op.write.unwrap_or(current);
            if self.can_place(others) {
                return true;
            }
            self.registers[op.key as usize] = current;
        }
        self.dead_ends.insert((remaining, self.registers.clone()));
        false
    }
}
