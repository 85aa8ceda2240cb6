//! Assigns takes of unknown outcome to elements of a stack or priority queue that never came out.
//!
//! An element that never came out blocks others: in a stack those below it that came out later, in
//! a priority queue those of lower priority; and in both every take that found nothing. So some
//! take must have removed it before the first of those was over. With these deadlines the takes are
//! assigned in order of time. If the history is then possible, it is linearizable; if not, another
//! assignment may still work, and the search decides.

use std::cmp::Reverse;

use super::element::{Element, Elements};
use super::tops::{MaxTree, NONE};
use crate::history::{History, ModelKind, Time};
use crate::sort;

/// An element that came out, or a take that found nothing, which elements still inside would
/// contradict.
struct Passing {
    /// From when to when it can have been.
    comes: (Time, Time),
    /// Elements that this stands above are in its way: of a stack by when it went in, of a priority
    /// queue by its value.
    below: i64,
}

/// The same elements with those taken that must have been; `None` if there are not enough takes.
pub(super) fn deal(history: &History, all: &Elements) -> Option<Elements> {
    let of = |i: u32| &history.operations[i as usize];
    let stack = history.model == ModelKind::Stack;
    let mut by_value: Vec<usize> = (0..all.elements.len()).collect();
    by_value.sort_by(|&one, &other| {
        history.value(all.elements[one].value).cmp(history.value(all.elements[other].value))
    });
    let mut rank = vec![0i64; all.elements.len()];
    by_value.iter().enumerate().for_each(|(place, &at)| rank[at] = place as i64);
    // Ascending: who is passed by fewer comes first.
    let below = |at: usize| if stack { all.elements[at].goes.1 } else { -rank[at] };
    let out = (0..all.elements.len()).filter(|&at| all.elements[at].taken.is_some());
    let mut passing: Vec<Passing> =
        out.map(|at| Passing { comes: all.elements[at].comes, below: below(at) }).collect();
    passing.extend(
        all.empties
            .iter()
            .map(|&i| Passing { comes: (of(i).invoked, of(i).completed), below: i64::MIN }),
    );
    sort::by_key(&mut passing, |passing| passing.comes.1);
    let mut order: Vec<usize> = (0..passing.len()).collect();
    sort::by_key(&mut order, |&at| passing[at].below);
    let mut kept: Vec<(i64, usize)> = (0..all.elements.len())
        .filter(|&at| all.elements[at].taken.is_none())
        .map(|at| (if stack { all.elements[at].goes.0 } else { -rank[at] }, at))
        .collect();
    kept.sort_unstable();
    let mut calls = MaxTree::of(std::iter::repeat_n(NONE, passing.len()));
    let mut next = 0;
    let mut deadlines: Vec<(Time, usize)> = Vec::new();
    for (place, at) in kept {
        while let Some(&passed) = order.get(next).filter(|&&passed| passing[passed].below < place) {
            calls.set(passed, passing[passed].comes.0);
            next += 1;
        }
        let first = calls.first(0, passing.len(), all.elements[at].goes.1 + 1);
        deadlines.extend(first.map(|first| (passing[first].comes.1, at)));
    }
    // Of those with one deadline the ones that went in last are the first to go.
    deadlines.sort_by_key(|&(deadline, at)| (deadline, Reverse(all.elements[at].goes.0)));
    let mut elements: Vec<Element> = all.elements.clone();
    for (place, (deadline, at)) in deadlines.into_iter().enumerate() {
        let take = *all.loose.get(place).filter(|&&take| of(take).invoked <= deadline)?;
        elements[at].taken = Some(take);
        // After all takes that were answered, and before what never came out.
        elements[at].comes = (of(take).invoked.max(elements[at].goes.0), Time::MAX - 1);
    }
    Some(Elements { elements, empties: all.empties.clone(), loose: Vec::new() })
}
