//! Priority queues: the greatest element blocks no other, so it is checked first and removed.
//!
//! An element may be taken at a moment when nothing less is inside. For the greatest that is a
//! moment that no other stay covers; there the rest splits in two, so that it can be taken without
//! an effect on the others. After its removal, the next greatest is checked the same way, which a
//! sweep from the least on does in reverse: each is checked for a free moment before its own stay
//! is added.

use super::checked::{Checked, impossible};
use super::cover::{Growing, chain_of};
use super::element::{Element, Elements, in_turn, not_empty};
use crate::explain::words;
use crate::history::{History, Time};

/// Checks a priority queue.
pub(super) fn judge(history: &History, all: &Elements) -> Checked {
    let of = |i: u32| &history.operations[i as usize];
    let mut order: Vec<&Element> = all.elements.iter().collect();
    order.sort_by(|one, other| history.value(one.value).cmp(history.value(other.value)));
    let mut moments: Vec<Time> = Vec::with_capacity(4 * order.len());
    for element in &order {
        moments.extend([element.goes.1, element.comes.0]);
    }
    moments.extend(all.empties.iter().map(|&empty| of(empty).invoked));
    let mut cover = Growing::over(moments);
    for (place, element) in order.iter().enumerate() {
        if let Some(taken) = element.taken
            && !cover.has_free(element.comes.0, element.comes.1)
        {
            return in_the_way(history, all, &order[..place], element.comes, taken, Some(element));
        }
        if let Some(stay) = element.stay() {
            cover.add(stay);
        }
    }
    for &empty in &all.empties {
        if !cover.has_free(of(empty).invoked, of(empty).completed) {
            let window = (of(empty).invoked, of(empty).completed);
            return in_the_way(history, all, &order, window, empty, None);
        }
    }
    Checked::Order(Vec::new())
}

/// Something that should have come out instead was inside all the time.
fn in_the_way(
    history: &History,
    all: &Elements,
    less: &[&Element],
    window: (Time, Time),
    taken: u32,
    element: Option<&Element>,
) -> Checked {
    // Those that surely came out later refute alone, without regard to the takes of unknown
    // outcome.
    let out: Vec<&Element> =
        less.iter().copied().filter(|element| element.taken.is_some()).collect();
    let chain = match chain_of(&out, window) {
        Some(chain) => chain,
        None if all.loose.is_empty() => chain_of(less, window).unwrap_or_default(),
        None => {
            return Checked::Declined(
                "a take of unknown outcome may have taken what never came out",
            );
        }
    };
    let (did, values) = (words::clause(history, taken), in_turn(history, &chain));
    let reason = match (element, &chain[..]) {
        (Some(_), [_]) => format!("{did} although {values}, which is less, was there"),
        (Some(_), _) => format!("{did} although something less was always there: {values}"),
        (None, _) => not_empty(history, taken, &chain),
    };
    let mut operations: Vec<u32> = chain.iter().flat_map(|element| element.operations()).collect();
    operations.push(taken);
    operations.extend(element.map(|element| element.put));
    impossible(operations, reason)
}
