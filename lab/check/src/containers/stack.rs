//! Linearizability of a stack with unique elements, in O(n log n).
//!
//! An element without a stay has a push and a pop that overlap: both can take effect at one moment,
//! so it blocks nothing. Two conditions remain ([`containers`](super) names the sources):
//!
//! 1. A pop that found nothing needs a moment that no stay covers.
//! 2. The stays must nest. Stays that overlap join into a *period*, in which the stack is never
//!    empty. So one element must lie at the bottom for the whole period, and the same holds for
//!    the elements above it. `stack_order` looks for these elements.
//!
//! For example, four calls follow one another: push 1, push 2, a pop of 1, and a pop of 2. The
//! stays overlap, but 2 is pushed too late to be the bottom, and 1 is popped too early.
//!
//! This file checks the first condition, builds the linearization, and explains violations.

use super::checked::Checked;
use super::cover::{Cover, covering_chain};
use super::element::{Container, Element, operations_of};
use super::interval::Interval;
use super::max_tree::MaxTree;
use super::sentences::{DEPENDS_ON_UNKNOWN_TAKES, not_empty, out_of_turn};
use super::stack_order::{self, Step};
use crate::describe::words;
use crate::history::{History, Time};
use crate::sort;

/// Checks a stack. It declines if the verdict depends on what the pops of unknown outcome removed.
pub(super) fn judge(history: &History, stack: &Container) -> Checked {
    let mut staying: Vec<&Element> =
        stack.elements.iter().filter(|element| element.stay().is_some()).collect();
    // `stack_order` needs the elements by the start of their stay, which is the end of their push.
    sort::by_key(&mut staying, |element| element.put_time.end);
    // An element that no pop returned is assumed to stay for ever. If a pop of unknown outcome may
    // have removed it, a violation that rests on its stay could be a false alarm.
    let has_doubtful_stays =
        !stack.unknown_takes.is_empty() && staying.iter().any(|element| !element.is_taken());

    // Condition 1: each pop that found nothing gets its first free moment.
    let cover = Cover::of(staying.iter().filter_map(|element| element.stay()).collect());
    let mut empty_pops: Vec<(Time, u32)> = Vec::with_capacity(stack.empty_takes.len());
    for &pop in &stack.empty_takes {
        let window = Interval::of(&history.operations[pop as usize]);
        let moment = cover.first_free_from(window.start);
        if moment <= window.end {
            empty_pops.push((moment, pop));
            continue;
        }
        // The evidence is a chain of elements whose stays cover the whole pop. Prefer elements that
        // were popped, because no pop of unknown outcome can have shortened their stays.
        let popped: Vec<&Element> =
            staying.iter().copied().filter(|element| element.is_taken()).collect();
        let chain = match covering_chain(&popped, window) {
            Some(chain) => chain,
            None if has_doubtful_stays => return Checked::Declined(DEPENDS_ON_UNKNOWN_TAKES),
            // The cover of all stays leaves no moment of the pop free, so this chain exists.
            None => covering_chain(&staying, window).unwrap_or_default(),
        };
        let mut operations = operations_of(&chain);
        operations.push(pop);
        return Checked::impossible(operations, not_empty(history, pop, &chain));
    }
    empty_pops.sort_unstable();

    // Condition 2.
    match stack_order::nest(&staying) {
        // An order is valid even with doubtful stays, because a pop of unknown outcome need not
        // have taken effect.
        Ok(steps) => Checked::Order(linearize(stack, &staying, &steps, &empty_pops)),
        // The popped elements alone might prove this violation too, but unlike for condition 1 that
        // is not tried. To decline is always safe, because the general search can still decide.
        Err(_) if has_doubtful_stays => Checked::Declined(DEPENDS_ON_UNKNOWN_TAKES),
        Err(period) => no_bottom(history, &period),
    }
}

/// Operations with the moments at which they take effect.
struct Timeline {
    operations: Vec<(Time, u32)>,
    /// The moment of the operation that was appended last.
    now: Time,
}

impl Timeline {
    /// Lets an operation take effect after all that were appended before, and not before
    /// `earliest`.
    fn append(&mut self, operation: u32, earliest: Time) {
        self.now = self.now.max(earliest);
        self.operations.push((self.now, operation));
    }
}

/// The linearization: the `steps` of the `staying` elements, with all other operations in between.
/// `empty_pops` has the pops that found nothing, sorted by their free moments.
fn linearize(
    stack: &Container,
    staying: &[&Element],
    steps: &[Step],
    empty_pops: &[(Time, u32)],
) -> Vec<u32> {
    let capacity = 2 * stack.elements.len() + empty_pops.len();
    let mut timeline = Timeline { operations: Vec::with_capacity(capacity), now: Time::MIN };
    let mut empty_pops = empty_pops.iter().copied().peekable();
    // The number of elements on the stack.
    let mut height = 0;
    for &step in steps {
        match step {
            Step::Push(index) => {
                let element = staying[index as usize];
                // A pop can find nothing only between two periods. At height 0 this element is the
                // bottom of the next period, and the end of its push lies in that period. So the
                // free moments up to that end all come before the period.
                while height == 0
                    && let Some((moment, pop)) =
                        empty_pops.next_if(|&(moment, _)| moment <= element.put_time.end)
                {
                    timeline.append(pop, moment);
                }
                height += 1;
                timeline.append(element.put, element.put_time.start);
            }
            Step::Pop(index) => {
                let element = staying[index as usize];
                height -= 1;
                // An element that no pop returned has a `Step::Pop` too, but no operation for it.
                if let Some(pop) = element.take {
                    timeline.append(pop, element.take_time.start);
                }
            }
        }
    }
    // The remaining pops found nothing after the last period.
    for (moment, pop) in empty_pops {
        timeline.append(pop, moment);
    }

    // An element without a stay is pushed and popped at one moment. The sort is stable, so nothing
    // comes between the two.
    let mut timed = timeline.operations;
    for element in stack.elements.iter().filter(|element| element.stay().is_none()) {
        let moment = element.put_time.start.max(element.take_time.start);
        timed.extend(element.operations().map(|operation| (moment, operation)));
    }
    sort::by_moment(&mut timed);
    timed.into_iter().map(|(_, operation)| operation).collect()
}

/// Explains why no element of `period` can be its bottom. The elements are sorted by the end of
/// their push.
fn no_bottom(history: &History, period: &[&Element]) -> Checked {
    // The easiest evidence to read is an element that was popped from below another, but not every
    // violation has such a pair. `below` always has a pop, because an element that was never popped
    // cannot leave before another.
    if let Some((below, above)) = find_pop_from_below(period)
        && let Some(pop) = below.take
    {
        let reason = out_of_turn(history, pop, above, [below, above]);
        return Checked::impossible(operations_of(&[below, above]), reason);
    }
    // Otherwise cite the two elements whose stays begin and end the period. A bottom would have to
    // be pushed by the start of the first stay, and popped no earlier than the end of the last.
    let first_in = period.iter().copied().min_by_key(|element| element.put_time.end);
    let last_out = period.iter().copied().max_by_key(|element| element.take_time.start);
    // A period has at least one element, so this does not decline.
    let (Some(first_in), Some(last_out)) = (first_in, last_out) else {
        return Checked::Declined("a stretch without elements");
    };
    let mut cited = vec![first_in, last_out];
    // If these two stays do not overlap, also cite the elements that kept the stack from being
    // empty between them. A period has no free moment, so the chain exists, and the whole period is
    // only a fallback.
    let between = Interval { start: first_in.take_time.start, end: last_out.put_time.end };
    if between.start <= between.end {
        cited.extend(covering_chain(period, between).unwrap_or_else(|| period.to_vec()));
    }
    let reason = format!(
        "the stack was never empty from {} to {}, yet nothing can have lain at the bottom all that \
         time",
        words::short(history.value(first_in.value)),
        words::short(history.value(last_out.value))
    );
    Checked::impossible(operations_of(&cited), reason)
}

/// Finds `(below, above)` such that these four follow one another in real time: the push of
/// `below`, the push of `above`, the pop of `below`, and the pop of `above`. The elements of
/// `period` are sorted by the end of their push.
fn find_pop_from_below<'a>(period: &[&'a Element]) -> Option<(&'a Element, &'a Element)> {
    // Trying all pairs would take quadratic time. Instead, for each `above`, three filters find a
    // matching `below`:
    // 1. Its push precedes the push of `above`. A sweep adds such elements to the tree
    //    `pop_starts`.
    // 2. Its pop precedes the pop of `above`. The tree is indexed by *rank*, an element's place in
    //    the order of pop ends, so such elements are a prefix of the tree.
    // 3. Its pop starts after the push of `above`. The tree finds such a start in that prefix.
    let mut by_pop_end: Vec<usize> = (0..period.len()).collect();
    sort::by_key(&mut by_pop_end, |&index| period[index].take_time.end);
    let mut pop_rank = vec![0; period.len()];
    for (rank, &index) in by_pop_end.iter().enumerate() {
        pop_rank[index] = rank;
    }
    let mut by_push_start = period.to_vec();
    sort::by_key(&mut by_push_start, |element| element.put_time.start);

    // For each element that was certainly pushed before `above`: the start of its pop, at its rank.
    let mut pop_starts = MaxTree::absent(period.len());
    let mut pushed_before = 0;
    for above in by_push_start {
        while let Some(below) = period.get(pushed_before)
            && below.put_time.precedes(above.put_time)
        {
            pop_starts.set(pop_rank[pushed_before], below.take_time.start);
            pushed_before += 1;
        }
        let popped_before =
            by_pop_end.partition_point(|&index| period[index].take_time.precedes(above.take_time));
        // Of the elements whose pop precedes the pop of `above`, find one whose pop starts strictly
        // after the push of `above` has ended.
        let after_push = above.put_time.end + 1;
        if let Some(rank) = pop_starts.first_at_least(0..popped_before, after_push) {
            return Some((period[by_pop_end[rank]], above));
        }
    }
    None
}
