//! The sentences that explain violations which several kinds of container have in common.

use super::element::Element;
use crate::describe::words;
use crate::history::History;

/// Why the fast check of a stack or a priority queue gives up: the history would be a violation if
/// an element that no take returned had stayed, but a take that timed out may have removed it.
pub(super) const DEPENDS_ON_UNKNOWN_TAKES: &str =
    "a take of unknown outcome may have taken what never came out";

/// Says why `empty_take` cannot have found the container empty: at every moment of that take, one
/// of the elements of `chain` was inside.
pub(super) fn not_empty(history: &History, empty_take: u32, chain: &[&Element]) -> String {
    let found_nothing = words::clause(history, empty_take);
    // A single element is explained with its put and its take, a longer chain only by its values.
    let [element] = chain else {
        let values = values_in_turn(history, chain);
        return format!("{found_nothing} although an element was always there: {values}");
    };
    let put = words::clause(history, element.put);
    // A check may assume that a take of unknown outcome removed an element, and store that take in
    // `element.take`. `out_of_turn` must avoid citing such a take, but none is ever shown here. The
    // check of queues assumes nothing until all takes that found nothing have passed. The other
    // checks discard a violation that rests on an assumption.
    match element.take {
        Some(take) => {
            format!("{found_nothing} after {put} and before {}", words::clause(history, take))
        }
        None => format!("{found_nothing} after {put}, and {}", not_taken(history, element)),
    }
}

/// Says why `take` cannot have returned its element: `skipped` had to be taken first. `put_order`
/// has both elements in the order in which they were put: `skipped` is the first of them in a
/// queue, and the second in a stack.
pub(super) fn out_of_turn(
    history: &History,
    take: u32,
    skipped: &Element,
    put_order: [&Element; 2],
) -> String {
    let took = words::clause(history, take);
    let first_put = words::clause(history, put_order[0].put);
    let second_put = words::clause(history, put_order[1].put);
    let puts = format!("{first_put} before {second_put}");
    match skipped.take {
        // A take of unknown outcome is only assumed to have taken the element, so it is not cited.
        // A queue has assigned such takes to elements by the time it looks for an overtaking.
        Some(later_take) if history.operations[later_take as usize].is_ok() => {
            format!("{took} before {}, although {puts}", words::clause(history, later_take))
        }
        _ => format!("{took}, although {puts}, and {}", not_taken(history, skipped)),
    }
}

/// For example "nothing had dequeued 3".
fn not_taken(history: &History, element: &Element) -> String {
    let (_, take_verb) = words::container_verbs(history);
    format!("nothing had {take_verb} {}", words::value(history, element.value))
}

/// The values of some elements, for example "3, then 4".
pub(super) fn values_in_turn(history: &History, elements: &[&Element]) -> String {
    let values: Vec<String> =
        elements.iter().map(|element| words::value(history, element.value)).collect();
    words::in_turn(&values)
}
