//! Verifies why a register, a set, a queue or a stack is not linearizable.
//!
//! Cutting operations out of a history can create a violation: without its write, every read is
//! impossible. So the operations that are not cited may help the cited ones: any write of a
//! register, the other operations on a cited element, any dequeue of unknown outcome. Members of a
//! set on which no operation is cited are ignored.

use synod_check::explain::words;
use synod_check::history::{Call, ModelKind, NEVER, Operation, Outcome, Reply, Value};

use super::orders::{OPERATIONS_MAX, Orders};
use super::template::{Rule, Term, apply, prefixes, unnamed};
use super::{Accepted, Case, Rejected, UNNAMED};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    if case.piece().len() > OPERATIONS_MAX {
        return Err(Rejected::Unsupported);
    }
    let lacks_its_write = |&read: &u32| {
        let value = case.op(read).value_read().filter(|value| *value != case.history.initial);
        let mut sources = value.map_or(Vec::new(), |value| case.writers(read, value));
        sources.retain(|&write| !case.before(read, write));
        !sources.is_empty() && !sources.iter().any(|write| case.cited.contains(write))
    };
    if case.cited.iter().any(lacks_its_write) || case.linearizable_until(NEVER) {
        return Err(Rejected::NoViolation);
    }
    let found = match case.history.model {
        ModelKind::Register => apply(case, TIMELESS.iter().chain(&REGISTER), sentence),
        ModelKind::Set => apply(case, &SET, sentence),
        _ => {
            let sentence = sentence
                .replace("pushed only", "enqueued only")
                .replace("had popped", "had dequeued");
            let sentence = sentence
                .strip_suffix("pushed")
                .map_or(sentence.clone(), |head| format!("{head}enqueued"));
            apply(case, &CONTAINER, &sentence).or_else(|| case.several_elements(&sentence))
        }
    };
    found
        .or_else(|| unnamed(case, sentence))
        .or_else(|| apply(case, [&FIRST_IMPOSSIBLE], sentence))
        .ok_or(Rejected::FalseSentence)
}

const FIRST_IMPOSSIBLE: Rule =
    Rule(UNNAMED, "{did}, which no order of the operations allows", &[0], |case, t| {
        let completed = case.op(t[0].op).completed;
        case.linearizable_until(completed - 1) && !case.linearizable_until(completed)
    });

/// The sentences about registers that need no real time.
pub(super) const TIMELESS: [Rule; 5] = [
    Rule(
        "lost update",
        "{did} and {did}, but {assignment} was not written again",
        &[0, 1],
        |case, t| {
            let replaces = |i: u32| {
                saw(case.op(i)) == Some(t[2].value) && shows(case.op(i)) != Some(t[2].value)
            };
            let instances = case.writers(t[0].op, t[2].value).len()
                + usize::from(t[2].value == case.history.initial);
            t[0].op != t[1].op && replaces(t[0].op) && replaces(t[1].op) && instances == 1
        },
    ),
    Rule("never written", "{did}, which was never written", &[0], |case, t| {
        case.never_written(t[0].op)
    }),
    Rule("never written", "{did}, but no other operation wrote {assignment}", &[0], |case, t| {
        saw(case.op(t[0].op)) == Some(t[1].value) && case.never_written(t[0].op)
    }),
    Rule("aborted read", "{did}, which only a failed write of {who} wrote", &[0], aborted),
    Rule(
        "aborted read",
        "{did}, which only a failed compare-and-set of {who} wrote",
        &[0],
        aborted,
    ),
];

fn aborted(case: &Case<'_>, t: &[Term]) -> bool {
    let (Call::Write(tried) | Call::Cas { new: tried, .. }) = case.op(t[1].op).call else {
        return false;
    };
    saw(case.op(t[0].op)) == Some(tried) && case.never_written(t[0].op)
}

const REGISTER: [Rule; 4] = [
    Rule("stale read", "{did} after {assignment} had replaced it", &[0], |case, t| {
        let writes = |&&write: &&u32| case.op(write).value_written() == Some(t[1].value);
        case.cited
            .iter()
            .filter(writes)
            .any(|&write| case.before(write, t[0].op) && case.is_newer(write, t[0].op))
    }),
    Rule(
        "stale read",
        "{did} after {assignment} had replaced it, as {the} shows",
        &[0],
        |case, t| {
            let (read, new, witness) = (t[0].op, t[1].value, t[2].op);
            let writers = case.writers(read, new);
            let once = writers.len() == 1 && new != case.history.initial;
            let is_newer = |there| {
                case.is_newer(there, read)
                    || once && (case.is_newer(witness, read) || case.is_newer(writers[0], read))
            };
            let shows = |i: u32| shows(case.op(i)) == Some(new);
            shows(witness)
                && case
                    .cited
                    .iter()
                    .any(|&there| shows(there) && case.before(there, read) && is_newer(there))
        },
    ),
    Rule("future read", "{did} before it was written by {who}", &[0], |case, t| {
        saw(case.op(t[0].op)).is_some_and(|value| {
            value != case.history.initial
                && case.op(t[1].op).value_written() == Some(value)
                && case.writers(t[0].op, value).iter().all(|&write| case.before(t[0].op, write))
        })
    }),
    Rule(
        "never written",
        "{did}, which needs {the}, but {assignment} had not been written",
        &[0],
        |case, t| {
            let in_time = |value| {
                case.writers(t[0].op, value)
                    .into_iter()
                    .filter(|&write| !case.before(t[0].op, write))
            };
            matches!(case.op(t[1].op).call, Call::Cas { expected, .. } if expected == t[2].value)
                && saw(case.op(t[0].op)).is_some_and(|value| in_time(value).eq([t[1].op]))
                && in_time(t[2].value).next().is_none()
        },
    ),
];

const SET: [Rule; 9] = [
    Rule("never written", "{did} with {value}, which was never added", &[0], |case, t| {
        case.count(t[0].op, t[1].value) > 0
            && case.calls(t[0].op, &Call::Add(t[1].value)).is_empty()
    }),
    Rule(
        "aborted read",
        "{did} with {value}, which only a failed operation of {who} added",
        &[0],
        |case, t| {
            let add = Call::Add(t[1].value);
            case.count(t[0].op, t[1].value) > 0
                && case.op(t[2].op).call == add
                && case.calls(t[0].op, &add).is_empty()
        },
    ),
    Rule("future read", "{did} with {value} before {did}", &[0], |case, t| {
        let adds = case.calls(t[0].op, &Call::Add(t[1].value));
        case.count(t[0].op, t[1].value) > 0
            && adds.contains(&t[2].op)
            && adds.iter().all(|&add| case.before(t[0].op, add))
    }),
    Rule("duplicate", "{did} with {value} twice", &[0], |case, t| {
        case.count(t[0].op, t[1].value) > 1
    }),
    Rule(
        "lost element",
        "{did} without {value}, which had been added before by {who}",
        &[0],
        |case, t| {
            case.op(t[2].op).call == Call::Add(t[1].value)
                && case.before(t[2].op, t[0].op)
                && case.lacks(t[0].op, t[1].value)
        },
    ),
    Rule(
        "vanished element",
        "{did} without {value}, which had been read before by {who}",
        &[0],
        |case, t| {
            case.count(t[2].op, t[1].value) > 0
                && case.before(t[2].op, t[0].op)
                && case.lacks(t[0].op, t[1].value)
        },
    ),
    Rule(
        "stale read",
        "{did} with {value}, which had been removed before by {who}",
        &[0],
        |case, t| {
            let adds = case.calls(t[0].op, &Call::Add(t[1].value));
            case.count(t[0].op, t[1].value) > 0
                && case.op(t[2].op).call == Call::Remove(t[1].value)
                && case.before(t[2].op, t[0].op)
                && adds.iter().all(|&add| case.before(add, t[2].op))
        },
    ),
    Rule(
        "reordering",
        "{did} with {value} but without {value}, although {did} before {did}",
        &[0],
        |case, t| {
            let adds = case.calls(t[0].op, &Call::Add(t[1].value));
            case.count(t[0].op, t[1].value) > 0
                && case.lacks(t[0].op, t[2].value)
                && case.op(t[3].op).call == Call::Add(t[2].value)
                && adds.contains(&t[4].op)
                && adds.iter().all(|&add| case.before(t[3].op, add))
        },
    ),
    Rule(
        "fork",
        "{did} without {value} and {did} without {value}, but each read has the element that the other lacks",
        &[0, 2],
        |case, t| {
            [(0, 2), (2, 0)].iter().all(|&(one, other)| {
                case.lacks(t[one].op, t[one + 1].value)
                    && case.count(t[other].op, t[one + 1].value) > 0
            })
        },
    ),
];

const CONTAINER: [Rule; 8] = [
    Rule("duplicate", "{did} and {did}, but it was enqueued only once", &[0, 1], |case, t| {
        t[0].op != t[1].op
            && case.took(t[0].op) == case.took(t[1].op)
            && case.puts(t[0].op).len() == 1
    }),
    Rule("never written", "{did}, which was never enqueued", &[0], |case, t| {
        case.took(t[0].op).is_some_and(|value| value != Value::NIL) && case.puts(t[0].op).is_empty()
    }),
    Rule(
        "aborted read",
        "{did}, which only a failed operation of {who} enqueued",
        &[0],
        |case, t| {
            case.took(t[0].op).is_some()
                && case.took(t[0].op) == case.put(t[1].op)
                && case.puts(t[0].op).is_empty()
        },
    ),
    Rule("future read", "{did} before {did}", &[0], |case, t| {
        case.puts(t[0].op) == [t[1].op] && case.before(t[0].op, t[1].op)
    }),
    Rule("false empty", "{did} after {did} and before {did}", &[0], |case, t| {
        case.took(t[0].op) == Some(Value::NIL)
            && case.puts(t[2].op) == [t[1].op]
            && case.before(t[1].op, t[0].op)
            && case.before(t[0].op, t[2].op)
    }),
    Rule("lost element", "{did} after {did}, and nothing had dequeued {value}", &[1], |case, t| {
        case.took(t[0].op) == Some(Value::NIL)
            && case.put(t[1].op) == Some(t[2].value)
            && case.before(t[1].op, t[0].op)
            && case.still_there(t[2].value, t[0].op)
    }),
    Rule("reordering", "{did} before {did}, although {did} before {did}", &[0], |case, t| {
        let (taken, skipped) = case.in_turn(t[2].op, t[3].op);
        case.puts(t[0].op) == [taken]
            && case.puts(t[1].op) == [skipped]
            && case.before(t[0].op, t[1].op)
            && case.before(t[2].op, t[3].op)
    }),
    Rule(
        "lost element",
        "{did}, although {did} before {did}, and nothing had dequeued {value}",
        &[1, 2],
        |case, t| {
            let (taken, skipped) = case.in_turn(t[1].op, t[2].op);
            case.puts(t[0].op) == [taken]
                && case.put(skipped) == Some(t[3].value)
                && case.before(t[1].op, t[2].op)
                && case.still_there(t[3].value, t[0].op)
        },
    ),
];

/// The value that an operation on a register certainly found there.
pub(super) fn saw(operation: &Operation) -> Option<Value> {
    match operation.call {
        Call::Cas { expected, .. } => shows(operation).map(|_| expected),
        _ => operation.value_read(),
    }
}

/// The value that an operation certainly left in a register.
fn shows(operation: &Operation) -> Option<Value> {
    operation.reply().and(operation.value_written().or(operation.value_read()))
}

/// The element that an operation on a set or a container is about.
fn element(operation: &Operation) -> Option<Value> {
    match (&operation.call, operation.reply()) {
        (Call::Add(value) | Call::Remove(value) | Call::Enqueue(value), _) => Some(*value),
        (Call::Dequeue, Some(Reply::Value(value))) if *value != Value::NIL => Some(*value),
        _ => None,
    }
}

impl Case<'_> {
    /// The operations on the same object that did not fail.
    fn neighbours(&self, of: u32) -> impl Iterator<Item = u32> {
        self.all().filter(move |&i| {
            self.op(i).key == self.op(of).key && self.op(i).outcome != Outcome::Failed
        })
    }

    /// The cited operations, with the others on their elements and the dequeues of unknown outcome.
    fn piece(&self) -> Vec<u32> {
        let Some(&first) = self.cited.first() else { return Vec::new() };
        let elements: Vec<Value> = self.cited.iter().filter_map(|&i| element(self.op(i))).collect();
        let end =
            self.cited.iter().filter(|&&i| self.op(i).is_ok()).map(|&i| self.op(i).completed).max();
        let helps = |operation: &Operation| {
            element(operation).is_some_and(|value| elements.contains(&value))
                || (operation.call == Call::Dequeue
                    && operation.is_unknown()
                    && Some(operation.invoked) <= end)
        };
        self.neighbours(first).filter(|&i| self.cited.contains(&i) || helps(self.op(i))).collect()
    }

    /// Whether the cited operations are linearizable with the replies that had arrived by some
    /// time.
    fn linearizable_until(&self, time: i64) -> bool {
        let (piece, Some(&first)) = (self.piece(), self.cited.first()) else { return true };
        let others: Vec<&Operation> =
            self.neighbours(first).filter(|i| !piece.contains(i)).map(|i| self.op(i)).collect();
        let mut operations: Vec<Operation> = piece.iter().map(|&i| self.op(i).clone()).collect();
        for operation in &mut operations {
            if operation.completed > time {
                (operation.outcome, operation.completed) = (Outcome::Unknown, NEVER);
            }
            if let Outcome::Ok(Reply::Values(members)) = &mut operation.outcome {
                let is_cited =
                    |member: &Value| others.iter().all(|other| other.call != Call::Add(*member));
                *members = members.iter().copied().filter(is_cited).collect();
            }
        }
        let excuses: Vec<&Operation> =
            others.into_iter().filter(|other| other.value_written().is_some()).collect();
        let must_precede =
            |one: usize, other: usize| operations[one].completed < operations[other].invoked;
        Orders {
            history: self.history,
            operations: &operations,
            must_precede: &must_precede,
            excuses: &excuses,
        }
        .exist()
    }

    /// The other operations that can have written a value to the register of `of`.
    pub(super) fn writers(&self, of: u32, value: Value) -> Vec<u32> {
        self.neighbours(of)
            .filter(|&i| i != of && self.op(i).value_written() == Some(value))
            .collect()
    }

    fn never_written(&self, read: u32) -> bool {
        saw(self.op(read)).is_some_and(|value| {
            value != self.history.initial && self.writers(read, value).is_empty()
        })
    }

    /// Whether `newer` shows another value than `read` saw, and comes after every write that can
    /// explain that.
    fn is_newer(&self, newer: u32, read: u32) -> bool {
        let Some(old) = saw(self.op(read)) else { return false };
        let mut sources = self.writers(read, old);
        sources.retain(|&source| !self.before(read, source));
        let once = sources.len() + usize::from(old == self.history.initial) == 1;
        let replaces = matches!(self.op(newer).call, Call::Cas { expected, .. } if expected == old);
        let seen_before =
            self.cited.iter().any(|&i| saw(self.op(i)) == Some(old) && self.before(i, newer));
        shows(self.op(newer)) != Some(old)
            && (sources.iter().all(|&source| self.before(source, newer))
                || once && (replaces || seen_before))
    }

    pub(super) fn calls(&self, of: u32, call: &Call) -> Vec<u32> {
        self.neighbours(of).filter(|&i| self.op(i).call == *call).collect()
    }

    /// How often a read of a set returned an element.
    pub(super) fn count(&self, read: u32, value: Value) -> usize {
        let Some(Reply::Values(members)) = self.op(read).reply() else { return 0 };
        members.iter().filter(|member| **member == value).count()
    }

    /// Whether a read of a set lacks an element that cannot have been removed.
    pub(super) fn lacks(&self, read: u32, value: Value) -> bool {
        matches!(self.op(read).reply(), Some(Reply::Values(members)) if !members.contains(&value))
            && self
                .calls(read, &Call::Remove(value))
                .iter()
                .all(|&remove| self.before(read, remove))
    }

    fn put(&self, i: u32) -> Option<Value> {
        element(self.op(i)).filter(|_| self.op(i).call != Call::Dequeue)
    }

    fn took(&self, i: u32) -> Option<Value> {
        match (&self.op(i).call, self.op(i).reply()) {
            (Call::Dequeue, Some(Reply::Value(value))) => Some(*value),
            _ => None,
        }
    }

    /// The operations that can have put in what `take` took out.
    fn puts(&self, take: u32) -> Vec<u32> {
        self.took(take).map_or(Vec::new(), |value| self.calls(take, &Call::Enqueue(value)))
    }

    /// Of two operations that put elements in, the one that has to wait and the one whose element
    /// is due.
    fn in_turn(&self, first: u32, second: u32) -> (u32, u32) {
        if self.history.model == ModelKind::Stack { (first, second) } else { (second, first) }
    }

    /// Whether no dequeue that was called by the end of `take` can have removed an element.
    fn still_there(&self, value: Value, take: u32) -> bool {
        let in_time =
            self.calls(take, &Call::Dequeue).into_iter().filter(|&i| !self.before(take, i));
        in_time.into_iter().all(|i| self.took(i).is_some_and(|taken| taken != value))
    }

    /// Sentences that end with a list of elements, each of which was put in before the accused
    /// dequeue completed. That they leave no order has been checked.
    fn several_elements(&self, sentence: &str) -> Option<Accepted> {
        let removed = "than dequeues of unknown outcome can have removed";
        let templates = [
            ("lost element", format!("{{did}}, but more elements were ahead of it {removed}: ")),
            ("lost element", format!("{{did}}, but more elements were there {removed}: ")),
            ("false empty", "{did} although an element was always there: ".to_string()),
        ];
        templates.into_iter().find_map(|(anomaly, template)| {
            prefixes(self, &template, sentence).into_iter().find_map(|(terms, list)| {
                let take = terms[0].op;
                let put_of = |text: &str| {
                    let spelt = |i: u32| {
                        self.put(i).is_some_and(|value| words::value(self.history, value) == text)
                    };
                    self.cited.iter().copied().find(|&i| spelt(i) && !self.before(take, i))
                };
                let (named, more) = list.split_once(", and so on with ").unwrap_or((list, ""));
                let mut accused: Vec<u32> =
                    named.split(", then ").map(put_of).collect::<Option<_>>()?;
                accused.extend(self.cited.iter().filter(|_| !more.is_empty()));
                accused.push(take);
                self.took(take).map(|_| Accepted { anomaly, accused })
            })
        })
    }
}
