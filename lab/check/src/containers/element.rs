//! The elements of a container, each with the operations that put it in and took it out.

use crate::explain::words;
use crate::history::{History, Time, Value};

/// An element, with the times at which it was put in and taken.
#[derive(Clone, Copy, Debug)]
pub(super) struct Element {
    pub(super) value: Value,
    /// The operation that put it in.
    pub(super) put: u32,
    /// The operation that took it.
    pub(super) taken: Option<u32>,
    /// From when to when it can have gone in.
    pub(super) goes: (Time, Time),
    /// From when to when it can have come out; [`NEVER_OUT`] if it did not.
    pub(super) comes: (Time, Time),
}

/// After all takes, those of unknown outcome included.
pub(super) const NEVER_OUT: (Time, Time) = (Time::MAX, Time::MAX);

impl Element {
    /// While it was surely inside: an open interval, if it has any length.
    pub(super) fn stay(&self) -> Option<(Time, Time)> {
        (self.goes.1 < self.comes.0).then_some((self.goes.1, self.comes.0))
    }

    pub(super) fn operations(&self) -> impl Iterator<Item = u32> {
        [Some(self.put), self.taken].into_iter().flatten()
    }
}

/// The elements of one container.
#[derive(Default)]
pub(super) struct Elements {
    pub(super) elements: Vec<Element>,
    /// Takes that found nothing.
    pub(super) empties: Vec<u32>,
    /// Takes of unknown outcome, by when they were called.
    pub(super) loose: Vec<u32>,
}

/// An element, or a take that found nothing, in the order of the queue.
pub(super) struct Item {
    pub(super) goes: (Time, Time),
    pub(super) comes: (Time, Time),
    pub(super) put: Option<u32>,
    pub(super) taken: Option<u32>,
}

impl Item {
    pub(super) fn of(element: &Element) -> Item {
        Item {
            goes: element.goes,
            comes: element.comes,
            put: Some(element.put),
            taken: element.taken,
        }
    }

    pub(super) fn empty(moment: Time, empty: u32) -> Item {
        Item { goes: (moment, moment), comes: (moment, moment), put: None, taken: Some(empty) }
    }
}

/// Why a take cannot have found nothing: at every moment one of these elements was inside.
pub(super) fn not_empty(history: &History, empty: u32, chain: &[&Element]) -> String {
    let did = |i: u32| words::clause(history, i);
    match chain {
        [Element { put, taken: Some(taken), .. }] => {
            format!("{} after {} and before {}", did(empty), did(*put), did(*taken))
        }
        [element] => {
            format!(
                "{} after {}, and {}",
                did(empty),
                did(element.put),
                not_taken(history, element)
            )
        }
        _ => format!(
            "{} although an element was always there: {}",
            did(empty),
            in_turn(history, chain)
        ),
    }
}

/// Why `taken` cannot have come out: `skipped` had to come out first. `puts` are the two in the
/// order they went in.
pub(super) fn out_of_turn(
    history: &History,
    taken: u32,
    skipped: &Element,
    puts: [&Element; 2],
) -> String {
    let did = |i: u32| words::clause(history, i);
    let went_in = format!("{} before {}", did(puts[0].put), did(puts[1].put));
    match skipped.taken.filter(|&later| history.operations[later as usize].is_ok()) {
        Some(later) => format!("{} before {}, although {went_in}", did(taken), did(later)),
        None => format!("{}, although {went_in}, and {}", did(taken), not_taken(history, skipped)),
    }
}

fn not_taken(history: &History, element: &Element) -> String {
    format!(
        "nothing had {} {}",
        words::container_verbs(history).1,
        words::value(history, element.value)
    )
}

/// The values of some elements: "3, then 4".
pub(super) fn in_turn(history: &History, elements: &[&Element]) -> String {
    let values: Vec<String> =
        elements.iter().map(|element| words::value(history, element.value)).collect();
    words::in_turn(&values)
}
