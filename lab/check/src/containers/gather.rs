//! Combines the operations of a container into its elements.

use hashbrown::HashMap;

use super::checked::{Checked, impossible};
use super::element::{Element, Elements, NEVER_OUT};
use crate::explain::words;
use crate::history::{Call, History, NEVER, Outcome, Reply, Value};

/// The operations that put an element in and took it out.
#[derive(Clone, Copy, Default)]
struct Known {
    put: Option<u32>,
    taken: Option<u32>,
}

/// Returns the elements, a contradiction within a single element, or the reason why the algorithm
/// does not apply.
pub(super) fn elements(history: &History, part: &[u32]) -> Result<Elements, Checked> {
    let of = |i: u32| &history.operations[i as usize];
    let mut known: HashMap<Value, Known, foldhash::fast::FixedState> =
        HashMap::with_capacity_and_hasher(part.len() / 2 + 1, Default::default());
    let mut found = Elements::default();
    for &i in part {
        match (&of(i).call, &of(i).outcome) {
            (_, Outcome::Failed) => {}
            (Call::Enqueue(Value::NIL), _) => return Err(Checked::Declined("nil was put in")),
            (Call::Enqueue(value), _) => {
                if known.entry(*value).or_default().put.replace(i).is_some() {
                    return Err(Checked::Declined("an element was put in twice"));
                }
            }
            (Call::Dequeue, Outcome::Unknown) => found.loose.push(i),
            (Call::Dequeue, Outcome::Ok(Reply::Value(Value::NIL))) => found.empties.push(i),
            (Call::Dequeue, Outcome::Ok(Reply::Value(_))) => {}
            (Call::Dequeue, _) => {
                return Err(Checked::Declined("several elements were taken at once"));
            }
            _ => return Err(Checked::Declined("not only elements that are put in and taken")),
        }
    }
    // Takes come second, so that an element that was put in twice is no contradiction.
    for &i in part {
        let (Call::Dequeue, Outcome::Ok(Reply::Value(value))) = (&of(i).call, &of(i).outcome)
        else {
            continue;
        };
        if *value == Value::NIL {
            continue;
        }
        let slot = known.entry(*value).or_default();
        match (slot.put, slot.taken) {
            (_, Some(first)) => {
                let mut operations = vec![first, i];
                operations.extend(slot.put);
                let (both, (put, _)) =
                    (words::listed(history, &[first, i]), words::container_verbs(history));
                return Err(impossible(operations, format!("{both}, but it was {put} only once")));
            }
            (None, _) => return Err(from_nowhere(history, part, *value, i)),
            (Some(put), None) if of(i).completed < of(put).invoked => {
                let reason =
                    format!("{} before {}", words::clause(history, i), words::clause(history, put));
                return Err(impossible(vec![put, i], reason));
            }
            (Some(_), None) => slot.taken = Some(i),
        }
    }
    for &i in part {
        let Call::Enqueue(value) = of(i).call else { continue };
        let Some(Known { put: Some(put), taken }) = known.get(&value) else { continue };
        if *put != i || of(i).outcome == Outcome::Failed || (of(i).is_unknown() && taken.is_none())
        {
            continue;
        }
        let (mut goes, mut comes) = ((of(i).invoked, of(i).completed), NEVER_OUT);
        if let Some(taken) = taken {
            // It went in before it came out, which narrows both.
            comes = (of(*taken).invoked.max(goes.0), of(*taken).completed);
            goes.1 = goes.1.min(comes.1);
        }
        debug_assert!(goes.1 < NEVER, "an element that did not surely go in came out");
        found.elements.push(Element { value, put: i, taken: *taken, goes, comes });
    }
    Ok(found)
}

/// An element came out that no operation put in.
fn from_nowhere(history: &History, part: &[u32], value: Value, taken: u32) -> Checked {
    let of = |i: u32| &history.operations[i as usize];
    let failed = part.iter().copied().find(|&i| of(i).call == Call::Enqueue(value));
    let (did, (put, _)) = (words::clause(history, taken), words::container_verbs(history));
    match failed {
        Some(failed) => {
            let who = words::who(history, of(failed));
            impossible(
                vec![failed, taken],
                format!("{did}, which only a failed operation of {who} {put}"),
            )
        }
        None => impossible(vec![taken], format!("{did}, which was never {put}")),
    }
}
