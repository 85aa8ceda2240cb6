//! Linearizability of a priority queue with unique elements, from which the least is taken first.
//!
//! An element can be taken only at a moment that no stay of a lesser element covers. For example,
//! if 1 stays from time 1 to 8, a take from 4 to 5 cannot return 2.
//!
//! That condition is also sufficient. The greatest element blocks no other. If its take has a
//! moment that no other stay covers, the queue can be empty of all others then. So the history is
//! linearizable exactly if the history without that element is. The same holds for the next
//! greatest, and so on ([`containers`](super) names the sources).
//!
//! The code goes the other way, from the least element up, because stays are easier to add than to
//! remove. It takes O(n log n).

use super::checked::Checked;
use super::cover::{GrowingCover, covering_chain};
use super::element::{Container, Element, operations_of};
use super::interval::Interval;
use super::sentences::{DEPENDS_ON_UNKNOWN_TAKES, not_empty, values_in_turn};
use crate::describe::words;
use crate::history::{History, Time};
use crate::model::priority_of;

/// Checks a priority queue. It declines if the verdict depends on what the takes of unknown outcome
/// removed.
pub(super) fn judge(history: &History, queue: &Container) -> Checked {
    let mut by_value: Vec<&Element> = queue.elements.iter().collect();
    by_value.sort_by_cached_key(|element| priority_of(history.value(element.value)));
    let mut cover = GrowingCover::over(moments_to_track(history, queue));

    let mut takes = Vec::with_capacity(by_value.len());
    for (rank, &element) in by_value.iter().enumerate() {
        // The cover is the union of the stays that were added so far, which are exactly those of
        // the lesser elements. The element's own stay must therefore be added after this test.
        let moment = cover.free_moment(element.take_time);
        takes.push((element, moment.unwrap_or(Time::MAX)));
        if let Some(take) = element.take
            && moment.is_none()
        {
            let Some(chain) = blockers(queue, &by_value[..rank], element.take_time) else {
                return Checked::Declined(DEPENDS_ON_UNKNOWN_TAKES);
            };
            return not_least(history, element, take, &chain);
        }
        // An element that no take returned is assumed to stay. If the history passes even so, it is
        // linearizable, because a take of unknown outcome need not have taken effect.
        if let Some(stay) = element.stay() {
            cover.add(stay);
        }
    }

    // A take that found nothing is blocked by every element.
    let mut empty_takes = Vec::new();
    for &take in &queue.empty_takes {
        let window = Interval::of(&history.operations[take as usize]);
        if let Some(moment) = cover.free_moment(window) {
            empty_takes.push((take, moment));
            continue;
        }
        let Some(chain) = blockers(queue, &by_value, window) else {
            return Checked::Declined(DEPENDS_ON_UNKNOWN_TAKES);
        };
        let mut operations = operations_of(&chain);
        operations.push(take);
        return Checked::impossible(operations, not_empty(history, take, &chain));
    }
    Checked::Order(Container::order_by_takes(&takes, empty_takes.into_iter()))
}

/// The only moments that the cover needs to track: the ends of all puts, and the starts of all
/// takes. They include the first free moment of every take, which is its own start or the end of a
/// stay. A stay runs from the end of a put to the start of a take.
fn moments_to_track(history: &History, queue: &Container) -> Vec<Time> {
    let mut moments = Vec::with_capacity(2 * queue.elements.len() + queue.empty_takes.len());
    for element in &queue.elements {
        moments.extend([element.put_time.end, element.take_time.start]);
    }
    for &take in &queue.empty_takes {
        moments.push(history.operations[take as usize].invoked);
    }
    moments
}

/// A few of the `candidates`, of which one was inside at every moment of `window`.
///
/// Returns `None` if that needs an element that no take returned, and a take of unknown outcome may
/// have removed it: a violation could then be a false alarm.
fn blockers<'a>(
    queue: &Container,
    candidates: &[&'a Element],
    window: Interval,
) -> Option<Vec<&'a Element>> {
    // Elements that a take returned prove the violation whatever the takes of unknown outcome did.
    let taken: Vec<&Element> =
        candidates.iter().copied().filter(|element| element.is_taken()).collect();
    if let Some(chain) = covering_chain(&taken, window) {
        return Some(chain);
    }
    if !queue.unknown_takes.is_empty() {
        return None;
    }
    // With no take of unknown outcome, an element that no take returned stays for ever, and is
    // evidence too. The caller found no free moment among the stays of all candidates, so this
    // chain exists.
    Some(covering_chain(candidates, window).unwrap_or_default())
}

/// `take` returned `element`, although one of the lesser elements in `chain` was always inside.
fn not_least(history: &History, element: &Element, take: u32, chain: &[&Element]) -> Checked {
    let took = words::clause(history, take);
    let values = values_in_turn(history, chain);
    let reason = match chain {
        [_] => format!("{took} although {values}, which is less, was there"),
        _ => format!("{took} although something less was always there: {values}"),
    };
    let mut operations = operations_of(chain);
    operations.extend([element.put, take]);
    Checked::impossible(operations, reason)
}
