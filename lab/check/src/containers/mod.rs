//! Linearizability of queues, stacks and priority queues with unique elements, in near n log n.
//!
//! If every element goes in once, each element has two known operations, and so two intervals of
//! time: when it was put in and when it was taken. Removing an element with both its operations
//! keeps a history linearizable; so it is enough to find elements that can be removed without
//! changing the answer, one after another ("decrease and conquer": Lee and Mathur, arXiv
//! 2410.04581; another way to the same: Abdulla et al., PLDI 2025, arXiv 2509.17795).
//!
//! Common to all three: while an element is certainly inside (its `Element::stay`), the container
//! cannot be empty. A moment that no stay covers splits the history in two: elements that can wait
//! go in after it, the others are taken before.
//!
//! Operations of unknown outcome: an element that was put in so and came out was put in; one that
//! did not come out can be left out. A take of unknown outcome may have taken an element that never
//! came out (`Elements::loose`).

mod checked;
mod cover;
mod drains;
mod element;
mod gather;
mod loose;
mod priority;
mod queue;
mod stack;
mod tops;

pub(crate) use checked::{Checked, Impossible};
pub(crate) use cover::Cover;

use crate::history::{History, ModelKind};
use element::Elements;

/// Checks the operations of one container.
pub(crate) fn judge(history: &History, part: &[u32]) -> Checked {
    let elements = match gather::elements(history, part) {
        Ok(elements) => elements,
        Err(found) => return found,
    };
    if matches!(history.model, ModelKind::Queue | ModelKind::Bag) {
        return queue::judge(history, elements);
    }
    let judge = |elements: &Elements| match history.model {
        ModelKind::Stack => stack::judge(history, elements),
        _ => priority::judge(history, elements),
    };
    match judge(&elements) {
        Checked::Declined(why) => {
            match loose::deal(history, &elements).map(|dealt| judge(&dealt)) {
                Some(Checked::Order(order)) => Checked::Order(order),
                _ => Checked::Declined(why),
            }
        }
        found => found,
    }
}
