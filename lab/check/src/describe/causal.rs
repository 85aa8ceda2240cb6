//! Describes a violation of a level below linearizability, for registers whose reads identify their
//! writes.
//!
//! These levels ignore real time, so a sentence may claim only what sessions and reads show. A
//! sentence must not state an order that a checker merely inferred. If p reads 1 and then 2, and q
//! reads 2 and then 1, a checker can infer both orders of the two writes, and neither value may be
//! called the newer one.
//!
//! So this module computes the causal order of the cited operations again. It then tries a few
//! patterns of its own on every pair of operations, the easiest to understand first. A pattern gets
//! an operation that saw a value and another operation on the same key, and returns a sentence if
//! the two fit it.

use super::{register, words};
use crate::history::{History, Operation, Value};

/// The largest number of cited operations among which patterns are looked for. A set of operations
/// is stored as the bits of one `u64`.
const OPERATIONS_MAX: usize = 64;

/// The cited operations and their causal order. All methods take indexes into `positions`.
struct Cited<'a> {
    history: &'a History,
    /// The positions of the operations in the history.
    positions: &'a [u32],
    /// Bit `earlier` of `causes[later]` is set if `earlier` causally precedes `later`.
    causes: Vec<u64>,
}

/// The sentence for the cited operations; `None` if no known pattern fits.
pub(crate) fn describe(history: &History, positions: &[u32]) -> Option<String> {
    // An operation can be wrong by itself only if it saw a value that no write explains.
    if let [only] = positions {
        return register::unwritten(history, *only);
    }
    if positions.len() > OPERATIONS_MAX {
        return None;
    }
    let cited = Cited::new(history, positions);
    let patterns = [
        Cited::misses_own_write,
        Cited::reads_older_value,
        Cited::returns_to_value,
        Cited::misses_cause,
        Cited::replaced_twice,
        Cited::reads_own_effect,
    ];
    let pairs = cited.pairs();
    for pattern in patterns {
        for &(read, other) in &pairs {
            if let Some(sentence) = pattern(&cited, read, other) {
                return Some(sentence);
            }
        }
    }
    None
}

impl<'a> Cited<'a> {
    fn new(history: &'a History, positions: &'a [u32]) -> Cited<'a> {
        let count = positions.len();
        let mut cited = Cited { history, positions, causes: vec![0; count] };
        for later in 0..count {
            let source = cited.source(later);
            for earlier in 0..count {
                if cited.in_session_order(earlier, later) || source == Some(earlier) {
                    cited.causes[later] |= 1 << earlier;
                }
            }
        }
        // The transitive closure, by Warshall's algorithm.
        for middle in 0..count {
            let causes_of_middle = cited.causes[middle];
            for later in 0..count {
                if cited.precedes(middle, later) {
                    cited.causes[later] |= causes_of_middle;
                }
            }
        }
        cited
    }

    fn operation(&self, i: usize) -> &Operation {
        &self.history.operations[self.positions[i] as usize]
    }

    /// "process 4 read x=1".
    fn clause(&self, i: usize) -> String {
        words::clause(self.history, self.positions[i])
    }

    /// "process 2's write of x=2".
    fn noun(&self, i: usize) -> String {
        words::the(self.history, self.operation(i))
    }

    /// The result of a read, or the value that a successful compare-and-set expected. Both count as
    /// a `read` in the methods below.
    fn value_seen(&self, i: usize) -> Option<Value> {
        register::value_seen(self.operation(i))
    }

    /// Each operation that saw a value, with each other operation on its key.
    fn pairs(&self) -> Vec<(usize, usize)> {
        let count = self.positions.len();
        let mut pairs = Vec::new();
        for read in (0..count).filter(|&read| self.value_seen(read).is_some()) {
            for other in 0..count {
                if other != read && self.operation(other).key == self.operation(read).key {
                    pairs.push((read, other));
                }
            }
        }
        pairs
    }

    /// Whether one process called both operations, in this order. A history is sorted by
    /// invocation, so the positions tell the order.
    fn in_session_order(&self, earlier: usize, later: usize) -> bool {
        self.positions[earlier] < self.positions[later]
            && self.operation(earlier).process == self.operation(later).process
    }

    /// Whether `earlier` is causally before `later`.
    fn precedes(&self, earlier: usize, later: usize) -> bool {
        self.causes[later] & (1 << earlier) != 0
    }

    /// The operations that wrote the value which `read` saw to its key.
    fn writers(&self, read: usize) -> impl Iterator<Item = usize> + '_ {
        let key = self.operation(read).key;
        let value = self.value_seen(read);
        (0..self.positions.len()).filter(move |&i| {
            let write = self.operation(i);
            value.is_some() && write.key == key && write.value_written() == value
        })
    }

    /// The write that `read` saw, unless another write or the initial value explains it too. That
    /// can happen in a textbook exercise, which may write a value twice.
    fn source(&self, read: usize) -> Option<usize> {
        let mut writers = self.writers(read);
        let first = writers.next()?;
        if writers.next().is_some() || self.value_seen(read) == Some(self.history.initial) {
            return None;
        }
        Some(first)
    }

    /// Whether `write` certainly comes after the value that `read` saw, and changes that value.
    fn replaces(&self, write: usize, read: usize) -> bool {
        let seen = self.value_seen(read);
        let Some(written) = self.operation(write).value_written() else { return false };
        // A compare-and-set both reads and writes, but its own write does not make its read stale.
        if write == read || Some(written) == seen {
            return false;
        }
        match self.source(read) {
            Some(source) => self.precedes(source, write),
            // Without a known source, only a read of the initial value can be judged: every write
            // comes after that value. But if the value was also written, the read may have seen
            // that write instead.
            None => seen == Some(self.history.initial) && self.writers(read).next().is_none(),
        }
    }

    /// "process 2 read x=0 after its own write of x=1".
    fn misses_own_write(&self, read: usize, write: usize) -> Option<String> {
        if !self.in_session_order(write, read) || !self.replaces(write, read) {
            return None;
        }
        let noun = self.noun(write);
        let who = words::who(self.history, self.operation(write));
        // Turns "process 2's write of x=1" into "write of x=1".
        let without_owner = &noun[who.len() + "'s ".len()..];
        Some(format!("{} after its own {without_owner}", self.clause(read)))
    }

    /// "process 4 read x=1 after it had read the newer x=2". The value of `earlier` is the newer
    /// one if its source replaces the value that `read` saw.
    fn reads_older_value(&self, read: usize, earlier: usize) -> Option<String> {
        // `value_read` accepts only a plain read, as the words "had read" require. After a
        // compare-and-set, `misses_own_write` describes the violation.
        let value = self.operation(earlier).value_read()?;
        if !self.in_session_order(earlier, read) || !self.replaces(self.source(earlier)?, read) {
            return None;
        }
        let newer = words::assignment(self.history, self.operation(read).key, value);
        Some(format!("{} after it had read the newer {newer}", self.clause(read)))
    }

    /// "process 4 read x=1 again after x=2". A value that is written only once cannot come back,
    /// whichever of the two writes is the newer one. The sentence therefore does not claim an
    /// order.
    ///
    /// The writers are not counted, because a checker has found the violation already, and this
    /// only words it. If the value was written twice, something else rules out the second write.
    /// That may be real time, since violations of linearizability are described here too: the
    /// second write may have begun after the read. The sentence is then still true, as it states
    /// just what the process saw, but it is only a part of the proof.
    fn returns_to_value(&self, read: usize, between: usize) -> Option<String> {
        let key = self.operation(read).key;
        // Only a plain read fits the sentence: "again" after a compare-and-set would say that the
        // call was repeated. The two earlier operations may be of either kind, because the sentence
        // names only their values.
        let value = self.operation(read).value_read()?;
        let other_value = self.value_seen(between)?;
        if other_value == value || !self.in_session_order(between, read) {
            return None;
        }
        let saw_it_before = (0..self.positions.len()).any(|first| {
            self.in_session_order(first, between)
                && self.operation(first).key == key
                && self.value_seen(first) == Some(value)
        });
        if !saw_it_before {
            return None;
        }
        let other = words::assignment(self.history, key, other_value);
        Some(format!("{} again after {other}", self.clause(read)))
    }

    /// A read of a value that a write in its causal past had replaced: "process 4 read x=0 although
    /// process 2's write of x=1 must come before that".
    fn misses_cause(&self, read: usize, write: usize) -> Option<String> {
        if !self.precedes(write, read) || !self.replaces(write, read) {
            return None;
        }
        Some(format!("{} although {} must come before that", self.clause(read), self.noun(write)))
    }

    /// Two compare-and-sets that both replaced a value which was there only once.
    fn replaced_twice(&self, one: usize, other: usize) -> Option<String> {
        let value = self.value_seen(one)?;
        if self.value_seen(other) != Some(value) {
            return None;
        }
        let times_there = self.writers(one).count() + usize::from(value == self.history.initial);
        let changes_it =
            |i: usize| self.operation(i).value_written().is_some_and(|new| new != value);
        // Both can succeed if the value was there a second time, or if one of them wrote the same
        // value back.
        if times_there != 1 || !changes_it(one) || !changes_it(other) {
            return None;
        }
        let both = [self.positions[one], self.positions[other]];
        Some(register::both_replaced(self.history, both, value))
    }

    /// A read of a write that causally follows the read itself, as when a process reads x=1 and
    /// only then writes it.
    fn reads_own_effect(&self, read: usize, write: usize) -> Option<String> {
        if self.source(read) != Some(write) || !self.precedes(read, write) {
            return None;
        }
        Some(format!("{} although {} must come after that", self.clause(read), self.noun(write)))
    }
}
