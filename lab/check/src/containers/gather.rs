//! Pairs the puts and takes of a container into elements: the first step of
//! [`containers`](super).
//!
//! A take is matched with its put by the value, so every value must be put only once. Otherwise
//! this step declines. It also finds the violations that involve a single element: it was taken
//! twice, taken without a put, or taken before its put.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::checked::Checked;
use super::element::{Container, Element, NEVER_TAKEN};
use super::interval::Interval;
use crate::describe::words;
use crate::history::{Call, History, NEVER, Outcome, Reply, Value};

/// The put of a value, and the take that returned the value.
#[derive(Clone, Copy)]
struct Pair {
    put: u32,
    take: Option<u32>,
}

type Pairs = HashMap<Value, Pair, FixedState>;

/// Builds a container from its operations. `part` has their positions in the history, in order of
/// invocation. The error is the result of the whole check: a violation, or the reason why the
/// algorithms for containers do not apply.
pub(super) fn container(history: &History, part: &[u32]) -> Result<Container, Checked> {
    // Typically half of the operations are puts.
    let mut pairs = Pairs::with_capacity_and_hasher(part.len() / 2 + 1, FixedState::default());
    let mut container = Container::default();
    for &i in part {
        let operation = &history.operations[i as usize];
        // The history records every put as `Enqueue` and every take as `Dequeue`, even for a stack.
        match (&operation.call, &operation.outcome) {
            // A failed operation certainly had no effect.
            (_, Outcome::Failed) => {}
            // A reply of nil means that the container was empty. If nil is an element too, that
            // reply is ambiguous.
            (Call::Enqueue(Value::NIL), _) => return Err(Checked::Declined("nil was put in")),
            (Call::Enqueue(value), _) => {
                let earlier = pairs.insert(*value, Pair { put: i, take: None });
                if earlier.is_some() {
                    return Err(Checked::Declined("an element was put in twice"));
                }
            }
            (Call::Dequeue, Outcome::Unknown) => container.unknown_takes.push(i),
            (Call::Dequeue, Outcome::Ok(Reply::Value(Value::NIL))) => container.empty_takes.push(i),
            // `match_takes` handles these below.
            (Call::Dequeue, Outcome::Ok(Reply::Value(_))) => {}
            // The reply is a list of values, but the algorithms need one take for each element.
            (Call::Dequeue, _) => {
                return Err(Checked::Declined("several elements were taken at once"));
            }
            _ => return Err(Checked::Declined("not only elements that are put in and taken")),
        }
    }
    // Two takes of one value are a violation only if the value was not put twice. So takes are
    // matched only now that all puts are known.
    match_takes(history, part, &mut pairs)?;
    container.elements = elements(history, part, &pairs);
    Ok(container)
}

/// Adds each take that returned a value to the pair of that value.
fn match_takes(history: &History, part: &[u32], pairs: &mut Pairs) -> Result<(), Checked> {
    for &take in part {
        let operation = &history.operations[take as usize];
        let value = match (&operation.call, &operation.outcome) {
            (Call::Dequeue, Outcome::Ok(Reply::Value(value))) if *value != Value::NIL => *value,
            _ => continue,
        };
        let Some(pair) = pairs.get_mut(&value) else {
            return Err(never_put(history, part, value, take));
        };
        if let Some(first_take) = pair.take {
            return Err(taken_twice(history, pair.put, [first_take, take]));
        }
        if operation.precedes(&history.operations[pair.put as usize]) {
            return Err(taken_before_put(history, pair.put, take));
        }
        pair.take = Some(take);
    }
    Ok(())
}

/// The elements that were certainly in the container, in the order in which their puts were
/// invoked.
fn elements(history: &History, part: &[u32], pairs: &Pairs) -> Vec<Element> {
    let mut elements = Vec::new();
    for &i in part {
        let put = &history.operations[i as usize];
        let Call::Enqueue(value) = put.call else { continue };
        if put.outcome == Outcome::Failed {
            continue;
        }
        let take = pairs[&value].take;
        // Nothing shows that this put of unknown outcome took effect, so assume that it did not.
        // That rules out no valid order, because an extra element could only block other takes.
        if put.is_unknown() && take.is_none() {
            continue;
        }
        let mut put_time = Interval::of(put);
        let mut take_time = NEVER_TAKEN;
        if let Some(take) = take {
            // The put takes effect before the take, which narrows both intervals.
            take_time = Interval::of(&history.operations[take as usize]);
            take_time.start = take_time.start.max(put_time.start);
            put_time.end = put_time.end.min(take_time.end);
        }
        // A put of unknown outcome completes at `NEVER`, the greatest time. It gets here only with
        // a take, so its end was just lowered to the end of that take. The checks can therefore add
        // 1 to the end of any put without overflow.
        debug_assert!(put_time.end < NEVER, "an element that did not surely go in came out");
        elements.push(Element { value, put: i, take, put_time, take_time });
    }
    elements
}

fn taken_twice(history: &History, put: u32, takes: [u32; 2]) -> Checked {
    let both = words::listed(history, &takes);
    let (put_verb, _) = words::container_verbs(history);
    let reason = format!("{both}, but it was {put_verb} only once");
    Checked::impossible(vec![put, takes[0], takes[1]], reason)
}

fn taken_before_put(history: &History, put: u32, take: u32) -> Checked {
    let reason = format!("{} before {}", words::clause(history, take), words::clause(history, put));
    Checked::impossible(vec![put, take], reason)
}

/// `take` returned a value that has no put, or only a put that failed.
fn never_put(history: &History, part: &[u32], value: Value, take: u32) -> Checked {
    let took = words::clause(history, take);
    let (put_verb, _) = words::container_verbs(history);
    // Any put of this value has failed, or else the value would have a pair.
    let failed_put =
        part.iter().find(|&&i| history.operations[i as usize].call == Call::Enqueue(value));
    let Some(&failed_put) = failed_put else {
        return Checked::impossible(vec![take], format!("{took}, which was never {put_verb}"));
    };
    let process = words::who(history, &history.operations[failed_put as usize]);
    let reason = format!("{took}, which only a failed operation of {process} {put_verb}");
    Checked::impossible(vec![failed_put, take], reason)
}
