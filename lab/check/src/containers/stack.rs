//! Last-in-first-out stacks.
//!
//! An element whose push and pop overlap can go in and out at one moment, and blocks no other. The
//! stays of the others join into periods during which the stack is never empty. In each period
//! there is a lowest element: pushed before all others of the period, popped after them. If some
//! element can be the lowest, the period is possible exactly if it is possible without that
//! element, which can enclose any order of the rest. So such elements are removed, one after
//! another, and where the remaining stays leave a moment free, the period splits in two. Trees over
//! the elements and over time find the next element and the next free moment in log n.

use super::checked::{Checked, impossible};
use super::cover::{Cover, chain_of};
use super::element::{Element, Elements, not_empty};
use super::tops::{MaxTree, NONE};
use crate::explain::words;
use crate::history::{History, Time};
use crate::sort;

/// Checks a stack.
pub(super) fn judge(history: &History, all: &Elements) -> Checked {
    let of = |i: u32| &history.operations[i as usize];
    let mut staying: Vec<&Element> =
        all.elements.iter().filter(|element| element.stay().is_some()).collect();
    sort::by_key(&mut staying, |element| element.goes.1);
    let maybe = !all.loose.is_empty() && staying.iter().any(|element| element.taken.is_none());
    let cover = Cover::of(staying.iter().filter_map(|element| element.stay()).collect());
    let mut empties: Vec<(Time, u32)> = Vec::with_capacity(all.empties.len());
    for &empty in &all.empties {
        let moment = cover.free_from(of(empty).invoked);
        if moment > of(empty).completed {
            let window = (of(empty).invoked, of(empty).completed);
            let out: Vec<&Element> =
                staying.iter().copied().filter(|element| element.taken.is_some()).collect();
            let chain = match chain_of(&out, window) {
                Some(chain) => chain,
                None if maybe => return declined(),
                None => chain_of(&staying, window).unwrap_or_default(),
            };
            let operations = chain.iter().flat_map(|element| element.operations()).chain([empty]);
            return impossible(operations.collect(), not_empty(history, empty, &chain));
        }
        empties.push((moment, empty));
    }
    empties.sort_unstable();
    match Stretches::new(&staying).order() {
        Ok(order) => Checked::Order(spelt(history, all, &staying, &order, &empties)),
        Err(_) if maybe => declined(),
        Err(stretch) => wrong_order(history, &stretch),
    }
}

fn declined() -> Checked {
    Checked::Declined("a take of unknown outcome may have taken what never came out")
}

/// A push or a pop of an element, by its place.
#[derive(Clone, Copy, Debug)]
enum Step {
    Push(u32),
    Pop(u32),
}

/// The remaining elements, in the order in which they went in.
struct Stretches<'a> {
    elements: &'a [&'a Element],
    /// When the next push had begun (negative), of those that were not yet early enough to be the
    /// first.
    pushes: MaxTree,
    /// When the pop was over, of those that were not yet late enough to be the last.
    pops: MaxTree,
    /// When the pop was called.
    calls: MaxTree,
    /// 0 where an element can stand below all others of its stretch.
    below: MaxTree,
    early: Vec<bool>,
    late: Vec<bool>,
    time: Covered,
}

impl<'a> Stretches<'a> {
    fn new(elements: &'a [&'a Element]) -> Stretches<'a> {
        let time = Covered::by(elements);
        let count = elements.len();
        Stretches {
            elements,
            pushes: MaxTree::of(elements.iter().map(|element| -element.goes.0)),
            pops: MaxTree::of(elements.iter().map(|element| element.comes.1)),
            calls: MaxTree::of(elements.iter().map(|element| element.comes.0)),
            below: MaxTree::of(std::iter::repeat_n(NONE, count)),
            early: vec![false; count],
            late: vec![false; count],
            time,
        }
    }

    /// The pushes and pops in order; or what is left of a stretch that stands on no element.
    fn order(mut self) -> Result<Vec<Step>, Vec<&'a Element>> {
        enum Work {
            Range(usize, usize),
            Pop(u32),
        }
        let mut steps = Vec::with_capacity(2 * self.elements.len());
        let mut work = vec![Work::Range(0, self.elements.len())];
        while let Some(next) = work.pop() {
            let (from, to) = match next {
                Work::Pop(element) => {
                    steps.push(Step::Pop(element));
                    continue;
                }
                Work::Range(from, to) => (from, to),
            };
            // The first that is left was in first; everything before it has been left out.
            let Some(from) = self.calls.first(from, to, NONE + 1) else { continue };
            let (begin, end) = (self.elements[from].goes.1, self.calls.greatest(from, to));
            if let Some(moment) = self.time.free_between(begin, end) {
                let middle = self.elements.partition_point(|element| element.goes.1 < moment);
                work.push(Work::Range(middle.max(from), to));
                work.push(Work::Range(from, middle.max(from)));
                continue;
            }
            while let Some(at) = self.pushes.first(from, to, -begin) {
                self.pushes.set(at, NONE);
                self.early[at] = true;
                if self.late[at] {
                    self.below.set(at, 0);
                }
            }
            while let Some(at) = self.pops.first(from, to, end) {
                self.pops.set(at, NONE);
                self.late[at] = true;
                if self.early[at] {
                    self.below.set(at, 0);
                }
            }
            let Some(at) = self.below.first(from, to, 0) else {
                let left = |at: &usize| self.calls.greatest(*at, at + 1) != NONE;
                return Err((from..to).filter(left).map(|at| self.elements[at]).collect());
            };
            steps.push(Step::Push(at as u32));
            work.push(Work::Pop(at as u32));
            work.push(Work::Range(from, to));
            for tree in [&mut self.pushes, &mut self.pops, &mut self.calls, &mut self.below] {
                tree.set(at, NONE);
            }
            self.time.uncover(self.elements[at]);
        }
        Ok(steps)
    }
}

/// The number of stays that cover each relevant moment.
struct Covered {
    moments: Vec<Time>,
    size: usize,
    /// The least below each node, without what was added to the nodes above.
    least: Vec<i32>,
    added: Vec<i32>,
}

impl Covered {
    fn by(elements: &[&Element]) -> Covered {
        let mut moments: Vec<Time> =
            elements.iter().flat_map(|element| [element.goes.1, element.comes.0]).collect();
        moments.sort_unstable();
        moments.dedup();
        let size = moments.len().next_power_of_two();
        let mut covered =
            Covered { moments, size, least: vec![0; 2 * size], added: vec![0; 2 * size] };
        elements.iter().for_each(|element| covered.add(element, 1));
        covered
    }

    fn uncover(&mut self, element: &Element) {
        self.add(element, -1);
    }

    fn add(&mut self, element: &Element, by: i32) {
        let from = self.moments.partition_point(|moment| *moment <= element.goes.1);
        let to = self.moments.partition_point(|moment| *moment < element.comes.0);
        let (mut low, mut high) = (self.size + from, self.size + to);
        let (first, last) = (low, high.max(low + 1) - 1);
        while low < high {
            if low % 2 == 1 {
                self.least[low] += by;
                self.added[low] += by;
                low += 1;
            }
            if high % 2 == 1 {
                high -= 1;
                self.least[high] += by;
                self.added[high] += by;
            }
            low /= 2;
            high /= 2;
        }
        for mut node in [first, last] {
            while node > 1 {
                node /= 2;
                self.least[node] =
                    self.least[2 * node].min(self.least[2 * node + 1]) + self.added[node];
            }
        }
    }

    /// A moment between two, neither included, that nothing covers.
    fn free_between(&self, from: Time, to: Time) -> Option<Time> {
        let from = self.moments.partition_point(|moment| *moment <= from);
        let to = self.moments.partition_point(|moment| *moment < to);
        self.free(1, 0, self.size, from, to, 0).map(|at| self.moments[at])
    }

    fn free(
        &self,
        node: usize,
        low: usize,
        high: usize,
        from: usize,
        to: usize,
        above: i32,
    ) -> Option<usize> {
        if high <= from || to <= low || self.least[node] + above > 0 {
            return None;
        }
        if node >= self.size {
            return Some(low);
        }
        let (middle, above) = (low.midpoint(high), above + self.added[node]);
        self.free(2 * node, low, middle, from, to, above)
            .or_else(|| self.free(2 * node + 1, middle, high, from, to, above))
    }
}

/// All operations in an order that explains the history.
fn spelt(
    history: &History,
    all: &Elements,
    staying: &[&Element],
    steps: &[Step],
    empties: &[(Time, u32)],
) -> Vec<u32> {
    let mut timed: Vec<(Time, [Option<u32>; 2])> = Vec::with_capacity(2 * steps.len());
    let (mut now, mut height) = (Time::MIN, 0);
    let mut empties = empties.iter().copied().peekable();
    for step in steps {
        let (operation, called) = match step {
            Step::Push(at) => {
                let element = staying[*at as usize];
                // The stack is empty between two stretches.
                while height == 0
                    && let Some((moment, empty)) =
                        empties.next_if(|(moment, _)| *moment <= element.goes.1)
                {
                    now = now.max(moment);
                    timed.push((now, [Some(empty), None]));
                }
                height += 1;
                (Some(element.put), element.goes.0)
            }
            Step::Pop(at) => {
                height -= 1;
                (staying[*at as usize].taken, staying[*at as usize].comes.0)
            }
        };
        if operation.is_some() {
            now = now.max(called);
            timed.push((now, [operation, None]));
        }
    }
    for (moment, empty) in empties {
        now = now.max(moment);
        timed.push((now, [Some(empty), None]));
    }
    for element in all.elements.iter().filter(|element| element.stay().is_none()) {
        timed.push((element.goes.0.max(element.comes.0), [Some(element.put), element.taken]));
    }
    timed.sort_by_key(|(moment, _)| *moment);
    let order =
        timed.into_iter().flat_map(|(_, operations)| operations.into_iter().flatten()).collect();
    debug_assert!(history.operations.len() >= all.elements.len());
    order
}

/// Two elements that came out in the order in which they went in, the later one on the earlier.
fn out_of_turn<'a>(within: &[&'a Element]) -> Option<(&'a Element, &'a Element)> {
    let mut by_end: Vec<usize> = (0..within.len()).collect();
    sort::by_key(&mut by_end, |&at| within[at].comes.1);
    let mut place = vec![0; within.len()];
    by_end.iter().enumerate().for_each(|(rank, &at)| place[at] = rank);
    let mut by_call: Vec<&Element> = within.to_vec();
    sort::by_key(&mut by_call, |element| element.goes.0);
    // When the pops were called, of those that were in before, by when they were out.
    let mut calls = MaxTree::of(std::iter::repeat_n(NONE, within.len()));
    let mut next = 0;
    by_call.into_iter().find_map(|above| {
        while let Some(below) = within.get(next).filter(|below| below.goes.1 < above.goes.0) {
            calls.set(place[next], below.comes.0);
            next += 1;
        }
        let out = by_end.partition_point(|&at| within[at].comes.1 < above.comes.0);
        calls.first(0, out, above.goes.1 + 1).map(|rank| (within[by_end[rank]], above))
    })
}

/// A stretch that stands on no element: two that came out of turn, or who was in first, who came
/// out last, and what was there between.
fn wrong_order(history: &History, within: &[&Element]) -> Checked {
    let name = |element: &Element| words::short(history.value(element.value));
    if let Some((below, above)) = out_of_turn(within)
        && let Some(taken) = below.taken
    {
        let reason = super::element::out_of_turn(history, taken, above, [below, above]);
        return impossible(below.operations().chain(above.operations()).collect(), reason);
    }
    let first = within.iter().copied().min_by_key(|element| element.goes.1);
    let last = within.iter().copied().max_by_key(|element| element.comes.0);
    let (Some(first), Some(last)) = (first, last) else {
        return Checked::Declined("a stretch without elements");
    };
    let mut shown: Vec<&Element> = vec![first, last];
    // From the one's end to the other's beginning something else was there.
    if first.comes.0 <= last.goes.1 {
        shown.extend(
            chain_of(within, (first.comes.0, last.goes.1)).unwrap_or_else(|| within.to_vec()),
        );
    }
    let reason = format!(
        "the stack was never empty from {} to {}, yet nothing can have lain at the bottom all that time",
        name(first),
        name(last)
    );
    impossible(shown.iter().flat_map(|element| element.operations()).collect(), reason)
}
