//! The specification of every model but etcd's [`store`](super::store): what an object answers to
//! each call. It is written for the reader, and has no part in finding an order.
//!
//! Searches and shortcuts propose an order of the operations. [`confirm`] executes the recorded
//! calls in that order, and compares each computed reply with the recorded one. Only then does a
//! level hold.
//!
//! Three replies cannot be computed, and are taken from the history if they are allowed: the
//! element that leaves an unordered queue, a fencing token, and the first read of a bank.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use super::kv::text;
use super::priority::{Priority, priority_of};
use super::stack::sorted;
use crate::describe::words;
use crate::history::{
    Access, AccessKind, Call, Datum, History, Key, ModelKind, Operation, Reply, Time, Value,
};
use crate::verdict::{Exhausted, Limit, Verdict};

/// The state of one key, or of all keys if the model's calls span keys.
enum Object<'a> {
    Register(Value),
    /// A register, and the number of its writes since its last deletion.
    Versioned(Value, i64),
    Text(String),
    Set(BTreeSet<Value>),
    Counter(i64),
    /// The oldest element is first.
    Queue(VecDeque<Value>),
    /// The top element is last.
    Stack(Vec<Value>),
    PriorityQueue(BinaryHeap<Reverse<(Priority<'a>, Value)>>),
    /// How often each element is inside, and the number of dequeues of unknown outcome. Those have
    /// taken elements, but only a later reply shows which.
    Bag(BTreeMap<Value, usize>, usize),
    /// Whether the mutex is held, and its last fencing token.
    Mutex(bool, i64),
    /// The register or list under each key.
    Cells(Vec<Cell>),
    /// The balances that are not 0; `None` before the first read.
    Bank(Option<BTreeMap<Key, i64>>),
    /// etcd's store, which has a specification of its own.
    Other,
}

#[derive(Clone)]
enum Cell {
    Unwritten,
    Register(Value),
    List(Vec<Value>),
}

/// A computed reply.
enum Answer {
    /// An update took effect, and has no result.
    Done,
    /// Whether a conditional update took effect.
    Flag(bool),
    /// An update took effect, and resulted in this number; or a read of a counter.
    Number(i64),
    Value(Value),
    Text(String),
    Sequence(Vec<Value>),
    /// Elements whose order has no meaning, ascending.
    Members(Vec<Value>),
    VersionAndValue(i64, Value),
    Balances(BTreeMap<Key, i64>),
    Accesses(Vec<Access>),
}

/// Why an operation is not confirmed.
enum Objection {
    /// The object cannot execute the call here, or gives another reply.
    Differs,
    /// The model defines no such call, or no such reply to it.
    Undefined,
}

impl<'a> Object<'a> {
    fn new(history: &'a History) -> Object<'a> {
        match history.model {
            ModelKind::Register => Object::Register(history.initial),
            ModelKind::Versioned => Object::Versioned(Value::NIL, 0),
            ModelKind::KeyValue => Object::Text(text(history, history.initial)),
            ModelKind::Set => Object::Set(BTreeSet::new()),
            ModelKind::Counter => match history.value(history.initial) {
                Datum::Int(count) => Object::Counter(*count),
                _ => Object::Counter(0),
            },
            ModelKind::Queue => Object::Queue(VecDeque::new()),
            ModelKind::Stack => Object::Stack(Vec::new()),
            ModelKind::PriorityQueue => Object::PriorityQueue(BinaryHeap::new()),
            ModelKind::Bag => Object::Bag(BTreeMap::new(), 0),
            ModelKind::Mutex => Object::Mutex(false, i64::MIN),
            ModelKind::ListAppend | ModelKind::TxnRegister => {
                Object::Cells(vec![Cell::Unwritten; history.keys.len()])
            }
            ModelKind::Bank => Object::Bank(None),
            ModelKind::Etcd => Object::Other,
        }
    }

    /// Executes the operation at `position`, and computes its reply.
    fn execute(&mut self, history: &'a History, position: u32) -> Result<Answer, Objection> {
        let operation = &history.operations[position as usize];
        let recorded = operation.reply();
        // A container is read or emptied as a whole if the reply is a list.
        let wants_all = matches!(recorded, Some(Reply::Values(_)));
        let next = |element: Option<Value>| Answer::Value(element.unwrap_or(Value::NIL));
        Ok(match (self, &operation.call) {
            (Object::Register(value), Call::Read) => Answer::Value(*value),
            (Object::Register(value), Call::Cas { expected, .. }) if value != expected => {
                Answer::Flag(false)
            }
            (Object::Register(value), Call::Write(new) | Call::Cas { new, .. }) => {
                *value = *new;
                Answer::Done
            }
            (Object::Register(value), Call::Delete) => {
                *value = Value::NIL;
                Answer::Done
            }

            (Object::Versioned(value, version), Call::Read) => {
                Answer::VersionAndValue(*version, *value)
            }
            (Object::Versioned(value, _), Call::Cas { expected, .. }) if value != expected => {
                Answer::Flag(false)
            }
            (Object::Versioned(value, version), Call::Write(new) | Call::Cas { new, .. }) => {
                *value = *new;
                *version += 1;
                Answer::Number(*version)
            }
            (Object::Versioned(value, version), Call::Delete) => {
                *value = Value::NIL;
                *version = 0;
                Answer::Done
            }

            (Object::Text(content), Call::Read) => Answer::Text(content.clone()),
            (Object::Text(content), Call::Cas { expected, .. })
                if *content != text(history, *expected) =>
            {
                Answer::Flag(false)
            }
            (Object::Text(content), Call::Write(new) | Call::Cas { new, .. }) => {
                *content = text(history, *new);
                Answer::Done
            }
            (Object::Text(content), Call::Append(suffix)) => {
                *content += &text(history, *suffix);
                Answer::Done
            }
            (Object::Text(content), Call::Delete) => {
                content.clear();
                Answer::Done
            }

            (Object::Set(set), Call::Read) => Answer::Members(set.iter().copied().collect()),
            (Object::Set(set), Call::Add(element)) => Answer::Flag(set.insert(*element)),
            (Object::Set(set), Call::Remove(element)) => Answer::Flag(set.remove(element)),

            (Object::Counter(count), Call::Read) => Answer::Number(*count),
            (Object::Counter(count), Call::Increment(amount)) => {
                *count = count.checked_add(*amount).ok_or(Objection::Differs)?;
                Answer::Number(*count)
            }

            (Object::Queue(queue), Call::Enqueue(element)) => {
                queue.push_back(*element);
                Answer::Done
            }
            (Object::Queue(queue), Call::Read) if wants_all => {
                Answer::Sequence(queue.iter().copied().collect())
            }
            (Object::Queue(queue), Call::Dequeue) if wants_all => {
                Answer::Sequence(queue.drain(..).collect())
            }
            (Object::Queue(queue), Call::Read) => next(queue.front().copied()),
            (Object::Queue(queue), Call::Dequeue) => next(queue.pop_front()),

            (Object::Stack(stack), Call::Enqueue(element)) => {
                stack.push(*element);
                Answer::Done
            }
            (Object::Stack(stack), Call::Read) if wants_all => Answer::Sequence(stack.clone()),
            (Object::Stack(stack), Call::Dequeue) if wants_all => members(stack.drain(..)),
            (Object::Stack(stack), Call::Read) => next(stack.last().copied()),
            (Object::Stack(stack), Call::Dequeue) => next(stack.pop()),

            (Object::PriorityQueue(queue), Call::Enqueue(element)) => {
                queue.push(Reverse((priority_of(history.value(*element)), *element)));
                Answer::Done
            }
            (Object::PriorityQueue(queue), Call::Read) if wants_all => {
                members(queue.iter().map(|Reverse((_, element))| *element))
            }
            (Object::PriorityQueue(queue), Call::Dequeue) if wants_all => {
                members(queue.drain().map(|Reverse((_, element))| element))
            }
            (Object::PriorityQueue(queue), Call::Read) => {
                next(queue.peek().map(|Reverse((_, element))| *element))
            }
            (Object::PriorityQueue(queue), Call::Dequeue) => {
                next(queue.pop().map(|Reverse((_, element))| element))
            }

            (Object::Bag(inside, _), Call::Enqueue(element)) => {
                *inside.entry(*element).or_default() += 1;
                Answer::Done
            }
            (Object::Bag(inside, unknown_takes), call @ (Call::Read | Call::Dequeue)) => {
                look_into_bag(inside, unknown_takes, call, recorded)?
            }

            (Object::Mutex(true, _), Call::Acquire) => Answer::Flag(false),
            (Object::Mutex(is_held, last_token), Call::Acquire) => {
                *is_held = true;
                match recorded {
                    Some(Reply::Number(token)) if token <= last_token => {
                        return Err(Objection::Differs);
                    }
                    Some(Reply::Number(token)) => *last_token = *token,
                    _ => {}
                }
                Answer::Number(*last_token)
            }
            (Object::Mutex(false, _), Call::Release) => return Err(Objection::Differs),
            (Object::Mutex(is_held, _), Call::Release) => {
                *is_held = false;
                Answer::Done
            }
            // A mutex has no value to read.
            (Object::Mutex(..), Call::Read) => match recorded {
                None | Some(Reply::Done | Reply::Value(Value::NIL)) => Answer::Value(Value::NIL),
                Some(_) => return Err(Objection::Undefined),
            },

            (Object::Cells(cells), Call::Txn(_)) => {
                let accesses = history.accesses(position).iter();
                let results = accesses.map(|asked| access(cells, asked, history.initial));
                Answer::Accesses(results.collect::<Result<_, _>>()?)
            }

            (Object::Bank(known), Call::Read) => {
                if let (None, Some(Reply::Balances(first))) = (&known, recorded) {
                    *known = Some(without_zeros(first));
                }
                Answer::Balances(known.clone().unwrap_or_default())
            }
            (Object::Bank(None), Call::Transfer(_)) => Answer::Done,
            (Object::Bank(Some(balances)), Call::Transfer(transfer)) => {
                let paid = transfer.amount.checked_neg().ok_or(Objection::Differs)?;
                for (account, amount) in [(transfer.from, paid), (transfer.to, transfer.amount)] {
                    let before = balances.remove(&account).unwrap_or(0);
                    let after = before.checked_add(amount).ok_or(Objection::Differs)?;
                    if after != 0 {
                        balances.insert(account, after);
                    }
                }
                Answer::Done
            }

            _ => return Err(Objection::Undefined),
        })
    }
}

/// A read or a dequeue of an unordered queue, which may return any element that is inside.
fn look_into_bag(
    inside: &mut BTreeMap<Value, usize>,
    unknown_takes: &mut usize,
    call: &Call,
    recorded: Option<&Reply>,
) -> Result<Answer, Objection> {
    let takes = *call == Call::Dequeue;
    let (all, answer) = match recorded {
        Some(Reply::Values(all)) => (&all[..], members(all.iter().copied())),
        Some(Reply::Value(Value::NIL)) => (&[][..], Answer::Value(Value::NIL)),
        Some(Reply::Value(element)) => {
            let count = inside.get_mut(element).ok_or(Objection::Differs)?;
            *count -= usize::from(takes);
            if *count == 0 {
                inside.remove(element);
            }
            return Ok(Answer::Value(*element));
        }
        _ => {
            *unknown_takes += usize::from(takes);
            return Ok(Answer::Value(Value::NIL));
        }
    };
    // The reply shows all elements, so dequeues of unknown outcome have taken the others.
    let mut missing = std::mem::take(inside);
    for element in all {
        let count = missing.entry(*element).or_default();
        *count = count.checked_sub(1).ok_or(Objection::Differs)?;
        if !takes {
            *inside.entry(*element).or_default() += 1;
        }
    }
    *unknown_takes = unknown_takes.checked_sub(missing.values().sum()).ok_or(Objection::Differs)?;
    Ok(answer)
}

/// Executes one access of a transaction, and returns it with its result. A key that was never
/// written may be read as nil, as the initial value, or as the empty list.
fn access(cells: &mut [Cell], asked: &Access, initial: Value) -> Result<Access, Objection> {
    let cell = &mut cells[asked.key.0 as usize];
    let kind = match (&asked.kind, &mut *cell) {
        // The history lacks the result of this read.
        (AccessKind::Read(None) | AccessKind::ReadList(None), _) => asked.kind.clone(),
        (AccessKind::Read(Some(Value::NIL)), Cell::Unwritten) => asked.kind.clone(),
        (AccessKind::Read(_), Cell::Unwritten) => AccessKind::Read(Some(initial)),
        (AccessKind::ReadList(_), Cell::Unwritten | Cell::Register(Value::NIL)) => {
            AccessKind::ReadList(Some(Box::default()))
        }
        (AccessKind::Read(_) | AccessKind::ReadList(_), Cell::Register(value)) => {
            AccessKind::Read(Some(*value))
        }
        (AccessKind::Read(_) | AccessKind::ReadList(_), Cell::List(list)) => {
            AccessKind::ReadList(Some(list[..].into()))
        }
        (AccessKind::Write(value), _) => {
            *cell = Cell::Register(*value);
            asked.kind.clone()
        }
        (AccessKind::Append(element), Cell::Unwritten) => {
            *cell = Cell::List(vec![*element]);
            asked.kind.clone()
        }
        (AccessKind::Append(element), Cell::List(list)) => {
            list.push(*element);
            asked.kind.clone()
        }
        (AccessKind::Append(_), Cell::Register(_)) => return Err(Objection::Differs),
    };
    Ok(Access { key: asked.key, kind })
}

/// Compares a computed reply with the recorded one.
fn compare(history: &History, operation: &Operation, answer: Answer) -> Result<(), Objection> {
    let Some(recorded) = operation.reply() else { return Ok(()) };
    let is_update = !matches!(operation.call, Call::Read | Call::Dequeue);
    let is_conditional = matches!(operation.call, Call::Cas { .. } | Call::Acquire);
    let is_same = match (answer, recorded) {
        (Answer::Flag(computed), Reply::Flag(flag)) => computed == *flag,
        // Any other reply to a conditional update claims that it took effect.
        (Answer::Flag(false), _) if is_conditional => false,
        (_, Reply::Flag(false)) if is_conditional => false,
        (Answer::Done | Answer::Number(_), Reply::Flag(true)) if is_update => true,
        // The history lacks the result. For a read, `doubts` names that in the report.
        (_, Reply::Done) => true,
        (Answer::Number(computed), Reply::Number(number)) => computed == *number,
        (Answer::Value(computed), Reply::Value(value)) => computed == *value,
        (Answer::Text(computed), Reply::Value(value)) => computed == text(history, *value),
        (Answer::Sequence(computed), Reply::Values(elements)) => computed[..] == elements[..],
        (Answer::Members(computed), Reply::Values(elements)) => computed == sorted(elements),
        (Answer::VersionAndValue(version, value), Reply::Values(pair)) => {
            let [read_version, read_value] = pair[..] else { return Err(Objection::Undefined) };
            match history.value(read_version) {
                Datum::Int(number) => *number == version && read_value == value,
                Datum::Nil => read_value == value,
                Datum::Bool(_) | Datum::Text(_) => return Err(Objection::Undefined),
            }
        }
        (Answer::Balances(computed), Reply::Balances(balances)) => {
            computed == without_zeros(balances)
        }
        (Answer::Accesses(computed), Reply::Txn(accesses)) => computed[..] == accesses[..],
        _ => return Err(Objection::Undefined),
    };
    if is_same { Ok(()) } else { Err(Objection::Differs) }
}

fn members(elements: impl Iterator<Item = Value>) -> Answer {
    Answer::Members(sorted(&Vec::from_iter(elements)))
}

/// A read of a bank may leave out an empty account.
fn without_zeros(balances: &[(Key, i64)]) -> BTreeMap<Key, i64> {
    balances.iter().copied().filter(|(_, balance)| *balance != 0).collect()
}

/// The precedence that an order must respect. An operation of unknown outcome precedes nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Respects {
    RealTime,
    Sessions,
    Nothing,
}

/// Turns a verdict that holds into an unknown one, unless its order is a proof: the order has each
/// answered operation of `part` once, respects the precedence, and gives every recorded reply.
/// `part` is ascending, and has all operations of its keys.
pub(crate) fn confirm(
    history: &History,
    part: &[u32],
    respects: Respects,
    verdict: Verdict,
) -> Verdict {
    let Verdict::Holds(witness) = &verdict else { return verdict };
    let progress = match replay(history, part, respects, &witness.order) {
        Ok(()) => return verdict,
        Err((position, objection)) => {
            let operation = words::the(history, &history.operations[position as usize]);
            match objection {
                Objection::Differs => format!("the order that was found fails at {operation}"),
                Objection::Undefined => {
                    let model = history.model.name();
                    format!("the model {model} cannot compare the reply to {operation}")
                }
            }
        }
    };
    Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress })
}

/// Fails with the position of the first operation that keeps `order` from being a proof.
fn replay(
    history: &History,
    part: &[u32],
    respects: Respects,
    order: &[u32],
) -> Result<(), (u32, Objection)> {
    let mut objects: BTreeMap<Key, Object<'_>> = BTreeMap::new();
    let spans_keys = !crate::history::is_local(history.model);
    let mut latest_invocation = Time::MIN;
    // For each process, the greatest position so far. Positions give the order of a session.
    let processes = if respects == Respects::Sessions { history.processes.len() } else { 0 };
    let mut latest_position = vec![0; processes];
    let mut is_placed = vec![false; part.len()];
    let is_whole = part.len() == history.operations.len();
    for &position in order {
        let index = if is_whole { Ok(position as usize) } else { part.binary_search(&position) };
        let is_new = index.is_ok_and(|index| !std::mem::replace(&mut is_placed[index], true));
        let operation = &history.operations[position as usize];
        let is_too_late = match respects {
            Respects::RealTime => {
                latest_invocation = latest_invocation.max(operation.invoked);
                operation.completed < latest_invocation
            }
            Respects::Sessions => {
                let latest = &mut latest_position[operation.process.0 as usize];
                *latest = position.max(*latest);
                operation.is_ok() && position < *latest
            }
            Respects::Nothing => false,
        };
        let has_failed = !operation.is_ok() && !operation.is_unknown();
        if !is_new || is_too_late || has_failed {
            return Err((position, Objection::Differs));
        }
        let key = if spans_keys { Key(0) } else { operation.key };
        let object = objects.entry(key).or_insert_with(|| Object::new(history));
        let answer = object.execute(history, position);
        let compared = answer.and_then(|answer| compare(history, operation, answer));
        compared.map_err(|objection| (position, objection))?;
    }

    for (&position, is_placed) in part.iter().zip(is_placed) {
        if !is_placed && history.operations[position as usize].is_ok() {
            return Err((position, Objection::Differs));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Outcome;
    use crate::referees::generate::Script;
    use crate::verdict::Witness;

    /// An order is no proof if it lacks or repeats an operation, contradicts real time or a reply,
    /// or has a reply that the model does not define.
    #[test]
    fn only_a_proof_is_confirmed() {
        let script = Script::new().write("p", "x", 1).at(0, 1).write("q", "x", 2).at(0, 3);
        let mut history = script.read("p", "x", 1).at(4, 5).history();
        let holds = |history: &History, respects, order: &[u32]| {
            let verdict = Verdict::Holds(Witness { order: order.to_vec() });
            confirm(history, &[0, 1, 2], respects, verdict).decided() == Some(true)
        };
        assert!(holds(&history, Respects::RealTime, &[1, 0, 2]));
        assert!(holds(&history, Respects::Sessions, &[0, 2, 1]));
        for wrong in [&[0, 1, 2][..], &[0, 2, 1], &[0, 2], &[0, 1, 0, 2]] {
            assert!(!holds(&history, Respects::RealTime, wrong), "{wrong:?}");
        }
        history.operations[0].outcome = Outcome::Ok(Reply::Number(7));
        assert!(!holds(&history, Respects::RealTime, &[1, 0, 2]));
    }
}
