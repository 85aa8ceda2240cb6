//! Describes a violation of a level below linearizability, for registers whose reads identify their
//! writes.
//!
//! These levels ignore real time, so a sentence may claim only what sessions and reads show. An
//! order that an algorithm inferred is no fact: in a contradiction the opposite order follows as
//! well.

use super::{register, words};
use crate::history::{History, Operation, Value};

/// Among more operations than this no pattern is looked for.
const OPERATIONS_MAX: usize = 64;

/// The cited operations and their causal order. Numbers are positions in `cited`.
struct Past<'a> {
    history: &'a History,
    cited: &'a [u32],
    /// For each operation, a bit for every one that causally precedes it.
    causes: Vec<u64>,
}

/// The sentence for the cited operations; `None` if no known pattern fits.
pub(super) fn describe(history: &History, cited: &[u32]) -> Option<String> {
    if let [only] = cited {
        return register::unwritten(history, *only);
    }
    if cited.len() > OPERATIONS_MAX {
        return None;
    }
    let past = Past::new(history, cited);
    [
        Past::after_own_write,
        Past::after_newer_read,
        Past::again,
        Past::after_cause,
        Past::replaced_twice,
        Past::own_effect,
    ]
    .into_iter()
    .find_map(|pattern| past.pairs().find_map(|(read, other)| pattern(&past, read, other)))
}

impl<'a> Past<'a> {
    fn new(history: &'a History, cited: &'a [u32]) -> Past<'a> {
        let mut past = Past { history, cited, causes: vec![0; cited.len()] };
        for later in 0..cited.len() {
            let direct = |&earlier: &usize| {
                past.in_session(earlier, later) || past.source(later) == Some(earlier)
            };
            past.causes[later] =
                (0..cited.len()).filter(direct).fold(0, |bits, earlier| bits | 1 << earlier);
        }
        for through in 0..cited.len() {
            let indirect = past.causes[through];
            past.causes
                .iter_mut()
                .filter(|bits| **bits & 1 << through != 0)
                .for_each(|bits| *bits |= indirect);
        }
        past
    }

    fn of(&self, i: usize) -> &Operation {
        &self.history.operations[self.cited[i] as usize]
    }

    fn did(&self, i: usize) -> String {
        words::clause(self.history, self.cited[i])
    }

    fn seen(&self, i: usize) -> Option<Value> {
        register::seen(self.of(i))
    }

    /// Each operation that saw a value, with each other operation on its key.
    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + '_ {
        let all = || 0..self.cited.len();
        let pairs = all()
            .filter(|&read| self.seen(read).is_some())
            .flat_map(move |read| all().map(move |other| (read, other)));
        pairs.filter(|&(read, other)| read != other && self.of(read).key == self.of(other).key)
    }

    fn in_session(&self, earlier: usize, later: usize) -> bool {
        self.cited[earlier] < self.cited[later]
            && self.of(earlier).process == self.of(later).process
    }

    fn precedes(&self, earlier: usize, later: usize) -> bool {
        self.causes[later] & 1 << earlier != 0
    }

    fn writers(&self, read: usize) -> impl Iterator<Item = usize> + '_ {
        let (key, value) = (self.of(read).key, self.seen(read));
        (0..self.cited.len()).filter(move |&i| {
            value.is_some() && (self.of(i).key, self.of(i).value_written()) == (key, value)
        })
    }

    /// The write that an operation saw, if only one can be.
    fn source(&self, read: usize) -> Option<usize> {
        let mut writers = self.writers(read);
        writers
            .next()
            .filter(|_| writers.next().is_none() && self.seen(read) != Some(self.history.initial))
    }

    /// Whether a write replaced the value that an operation saw.
    fn replaces(&self, write: usize, read: usize) -> bool {
        let initial =
            || self.seen(read) == Some(self.history.initial) && self.writers(read).next().is_none();
        write != read
            && self.of(write).value_written().is_some_and(|value| Some(value) != self.seen(read))
            && self.source(read).map_or_else(initial, |source| self.precedes(source, write))
    }

    fn after_own_write(&self, read: usize, write: usize) -> Option<String> {
        (self.in_session(write, read) && self.replaces(write, read)).then(|| {
            let (the, who) = (
                words::the(self.history, self.of(write)),
                words::who(self.history, self.of(write)),
            );
            format!("{} after its own {}", self.did(read), &the[who.len() + "'s ".len()..])
        })
    }

    fn after_newer_read(&self, read: usize, earlier: usize) -> Option<String> {
        let value = self.of(earlier).value_read().filter(|_| self.in_session(earlier, read))?;
        self.replaces(self.source(earlier)?, read).then(|| {
            let newer = words::assignment(self.history, self.of(read).key, value);
            format!("{} after it had read the newer {newer}", self.did(read))
        })
    }

    fn again(&self, read: usize, between: usize) -> Option<String> {
        let other = self.seen(between).filter(|other| Some(*other) != self.seen(read))?;
        let is_first = |first: usize| {
            self.in_session(first, between)
                && (self.of(first).key, self.seen(first)) == (self.of(read).key, self.seen(read))
        };
        (self.of(read).value_read().is_some()
            && self.in_session(between, read)
            && (0..self.cited.len()).any(is_first))
        .then(|| {
            format!(
                "{} again after {}",
                self.did(read),
                words::assignment(self.history, self.of(read).key, other)
            )
        })
    }

    fn after_cause(&self, read: usize, write: usize) -> Option<String> {
        (self.precedes(write, read) && self.replaces(write, read)).then(|| {
            format!(
                "{} although {} must come before that",
                self.did(read),
                words::the(self.history, self.of(write))
            )
        })
    }

    fn replaced_twice(&self, one: usize, other: usize) -> Option<String> {
        let value = self.seen(one).filter(|value| Some(*value) == self.seen(other))?;
        let once = self.writers(one).count() + usize::from(value == self.history.initial) == 1;
        let replaces = |i: usize| self.of(i).value_written().is_some_and(|new| new != value);
        (once && replaces(one) && replaces(other)).then(|| {
            register::both_replaced(self.history, [self.cited[one], self.cited[other]], value)
        })
    }

    fn own_effect(&self, read: usize, write: usize) -> Option<String> {
        (self.source(read) == Some(write) && self.precedes(read, write)).then(|| {
            format!(
                "{} although {} must come after that",
                self.did(read),
                words::the(self.history, self.of(write))
            )
        })
    }
}
