//! Guesses which elements of a stack or a priority queue were removed by takes of unknown outcome.
//!
//! While a leftover is inside, it *blocks* some takes: in a stack those of the elements below it,
//! in a priority queue those of greater elements, and in both every take that found nothing. So an
//! unknown take must have removed the leftover before the first blocked take completed. That is the
//! leftover's *deadline*. The earliest unknown take gets the earliest deadline, and so on.
//!
//! For example, 1 and then 2 are pushed, and a pop from time 5 to 6 returns 1. The leftover 2
//! blocks that pop, so a pop of unknown outcome must have been invoked by time 6.
//!
//! The guess is a heuristic of our own, and takes O(n log n). If [`containers`](super) finds the
//! history linearizable with it, the history is linearizable. If not, another assignment may still
//! work, and the search decides.

use std::cmp::Reverse;

use super::element::Container;
use super::interval::Interval;
use super::max_tree::MaxTree;
use crate::history::{History, ModelKind, Time};
use crate::sort;

/// An answered take, which a leftover may block.
struct Take {
    time: Interval,
    /// The place of the taken element in the pile of [`Heights`]. A leftover of a greater height
    /// blocks this take.
    height: i64,
}

/// Describes both containers as a pile, in which a higher element must be taken before a lower one.
enum Heights {
    /// The height is the time of the push. An element is certainly higher than another if its push
    /// was invoked after the other's push completed.
    Stack,
    /// The height of each element: 0 for the least value, -1 for the next, and so on.
    PriorityQueue(Vec<i64>),
}

impl Heights {
    fn of(history: &History, container: &Container) -> Heights {
        if history.model == ModelKind::Stack {
            return Heights::Stack;
        }
        let elements = &container.elements;
        let mut by_value: Vec<usize> = (0..elements.len()).collect();
        by_value.sort_by_key(|&index| history.value(elements[index].value));
        let mut heights = vec![0; elements.len()];
        for (rank, &index) in by_value.iter().enumerate() {
            heights[index] = -(rank as i64);
        }
        Heights::PriorityQueue(heights)
    }

    /// The least height that the element at `index` can have. In a stack the height is uncertain,
    /// because a push can take effect at any moment of its call.
    fn at_least(&self, container: &Container, index: usize) -> i64 {
        match self {
            Heights::Stack => container.elements[index].put_time.start,
            Heights::PriorityQueue(heights) => heights[index],
        }
    }

    /// The greatest height that the element at `index` can have.
    fn at_most(&self, container: &Container, index: usize) -> i64 {
        match self {
            Heights::Stack => container.elements[index].put_time.end,
            Heights::PriorityQueue(heights) => heights[index],
        }
    }
}

/// A copy of the container in which an unknown take has removed each leftover that blocks a take.
/// Returns `None` if too few unknown takes were invoked in time.
pub(super) fn assign(history: &History, container: &Container) -> Option<Container> {
    let mut elements = container.elements.clone();
    let mut deadlines = deadlines(history, container);
    // The unknown takes are in order of invocation, so the most urgent leftover gets the earliest.
    // Of the leftovers with one deadline, the last to be put is removed first, as in a stack.
    deadlines.sort_by_key(|&(deadline, index)| (deadline, Reverse(elements[index].put_time.start)));
    let mut unknown_takes = container.unknown_takes.iter();
    for (deadline, index) in deadlines {
        let take = *unknown_takes.next()?;
        let invoked = history.operations[take as usize].invoked;
        if invoked > deadline {
            return None;
        }
        elements[index].assign_unknown_take(take, invoked);
    }
    // The unused unknown takes are assumed to have had no effect. The copy must not list them, or
    // its check could again give up because of what they may have removed.
    let empty_takes = container.empty_takes.clone();
    Some(Container { elements, empty_takes, unknown_takes: Vec::new() })
}

/// The deadline and the index of each leftover that blocks a take.
fn deadlines(history: &History, container: &Container) -> Vec<(Time, usize)> {
    let heights = Heights::of(history, container);
    let takes = takes_by_completion(history, container, &heights);
    let mut takes_by_height: Vec<usize> = (0..takes.len()).collect();
    sort::by_key(&mut takes_by_height, |&take| takes[take].height);
    let mut takes_by_height = takes_by_height.into_iter().peekable();
    let mut leftovers = container.leftovers();
    sort::by_key(&mut leftovers, |&index| heights.at_least(container, index));

    // A leftover blocks a take on two conditions: the taken element is lower, and the take starts
    // after the leftover's put. For the first, the loop visits the leftovers from the lowest to the
    // highest, and adds the start time of each take of a lower element to this tree. For the
    // second, it asks the tree for a late start. The tree is indexed like `takes`, in order of
    // completion, so the first match is the blocked take that completes first.
    let mut starts_below = MaxTree::absent(takes.len());
    let mut deadlines = Vec::new();
    for index in leftovers {
        // A leftover counts with its least height, and a taken element with its greatest. So a take
        // is blocked only if the leftover is certainly above its element.
        let height = heights.at_least(container, index);
        while let Some(take) = takes_by_height.next_if(|&take| takes[take].height < height) {
            starts_below.set(take, takes[take].time.start);
        }
        // A take that started by the end of the leftover's put can have come before that put. Only
        // a take that starts strictly later is blocked.
        let after_put = container.elements[index].put_time.end + 1;
        if let Some(first_blocked) = starts_below.first_at_least(0..takes.len(), after_put) {
            deadlines.push((takes[first_blocked].time.end, index));
        }
    }
    deadlines
}

/// All answered takes, in order of completion.
fn takes_by_completion(history: &History, container: &Container, heights: &Heights) -> Vec<Take> {
    let mut takes = Vec::new();
    for (index, element) in container.elements.iter().enumerate() {
        if element.is_taken() {
            takes.push(Take { time: element.take_time, height: heights.at_most(container, index) });
        }
    }
    for &take in &container.empty_takes {
        // Every element blocks a take that found nothing.
        let time = Interval::of(&history.operations[take as usize]);
        takes.push(Take { time, height: i64::MIN });
    }
    sort::by_key(&mut takes, |take| take.time.end);
    takes
}
