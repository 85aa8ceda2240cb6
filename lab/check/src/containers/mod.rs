//! Linearizability of queues, stacks and priority queues with unique elements, in near n log n.
//!
//! A *put* is an enqueue or a push, and a *take* is a dequeue or a pop. If every value is put only
//! once, each *element* has one known put and at most one known take. From the completion of its
//! put to the invocation of its take, the element is certainly in the container: that is its
//! *stay*. A moment that no stay covers is *free*. The container can be empty only at a free
//! moment. At such a moment, each element can either be put later or have been taken already.
//!
//! For example, a put of 1 runs from time 0 to 2, and its take from 8 to 9. The stay is (2, 8). An
//! *empty take*, one that found nothing, is impossible from 4 to 6, but possible from 4 to 8.
//!
//! Removing an element with both its operations keeps a history linearizable. For some elements the
//! reverse holds too, such as one that can lie at the bottom of a stack all the time. Removing such
//! an element does not change the verdict, so the checks remove them one after another, and never
//! backtrack ("decrease and conquer": Lee and Mathur, arXiv 2410.04581; another way to the same
//! result: Abdulla et al., PLDI 2025, arXiv 2509.17795). `gather` finds the elements, and `queue`,
//! `stack` and `priority` have the rule of each container.
//!
//! A put of unknown outcome took effect if its element was taken, and can be left out otherwise. A
//! take of unknown outcome, an *unknown take*, may have removed a *leftover*: an element that no
//! take returned.
//!
//! A check *declines* if it cannot decide a history, for example because a value is put twice. The
//! caller then runs the general search over all orders, which can take exponential time.

mod checked;
mod cover;
mod cover_counts;
mod drains;
mod element;
mod gather;
mod interval;
mod max_tree;
mod priority;
mod queue;
mod queue_order;
mod sentences;
mod stack;
mod stack_order;
mod unknown_takes;

pub(crate) use checked::{Checked, Impossible};
pub(crate) use cover::Cover;
pub(crate) use interval::Interval;

use crate::history::{History, ModelKind};
use element::Container;

/// Checks one container. `part` has the positions of its operations in the history.
pub(crate) fn judge(history: &History, part: &[u32]) -> Checked {
    let container = match gather::container(history, part) {
        Ok(container) => container,
        // Pairing the puts with the takes has already found a violation, or declined.
        Err(checked) => return checked,
    };
    // A bag is a queue without order. Neither needs the guess below: in a queue, unknown takes
    // remove the leftovers from the front, and in a bag only the number of leftovers matters.
    if matches!(history.model, ModelKind::Queue | ModelKind::Bag) {
        return queue::judge(history, container);
    }
    let checked = judge_stack_or_priority_queue(history, &container);
    // The checks of stacks and priority queues decline if the verdict depends on what the unknown
    // takes removed, so guess that. A guess that works proves the history linearizable. A guess
    // that fails proves nothing.
    if matches!(checked, Checked::Declined(_))
        && let Some(guess) = unknown_takes::assign(history, &container)
        && let Checked::Order(order) = judge_stack_or_priority_queue(history, &guess)
    {
        return Checked::Order(order);
    }
    checked
}

fn judge_stack_or_priority_queue(history: &History, container: &Container) -> Checked {
    match history.model {
        ModelKind::Stack => stack::judge(history, container),
        _ => priority::judge(history, container),
    }
}
