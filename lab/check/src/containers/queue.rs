//! First-in-first-out queues; for unordered ones only the rules about empty queues apply.
//!
//! Elements go in and come out in the same order. One must come before another if it had certainly
//! gone in, or come out, before the other's call began. These two orders in time have a cycle only
//! if they have one of two elements (each is an interval order), so an order of all is found by
//! repeatedly taking an element that no remaining one must precede. A take that found nothing needs
//! a moment that no element's stay covers; in the order it is an element that goes in and comes out
//! at that moment.
//!
//! Elements that never came out go last. If one cannot, a take of unknown outcome must have taken
//! it before the first later element was out. These deadlines increase in the order of the
//! elements, so the takes are assigned in order of time.

use std::collections::VecDeque;

use super::checked::{Checked, impossible};
use super::cover::{Cover, chain_of};
use super::drains::{Drains, NOTHING};
use super::element::{Element, Elements, Item, in_turn, not_empty, out_of_turn};
use crate::explain::words;
use crate::history::{History, ModelKind, Time};
use crate::sort;

/// When the takes of unknown outcome are over: after all others, and before what never came out.
const LOOSE_END: Time = Time::MAX - 1;

/// Checks a queue.
pub(super) fn judge(history: &History, mut all: Elements) -> Checked {
    let of = |i: u32| &history.operations[i as usize];
    sort::by_key(&mut all.elements, |element| element.goes.1);
    let mut kept: Vec<usize> =
        (0..all.elements.len()).filter(|&i| all.elements[i].taken.is_none()).collect();
    let mut gone = 0;
    let ordered = history.model == ModelKind::Queue;
    if ordered && !all.loose.is_empty() {
        match deadlines(history, &all, &kept) {
            Ok(count) => gone = count,
            Err(found) => return found,
        }
    }
    // Without a take that may have got them, the elements that never came out are simply there.
    let there = |element: &&Element| element.taken.is_some() || all.loose.is_empty();
    let cover = Cover::of(all.elements.iter().filter(there).filter_map(Element::stay).collect());
    let mut moments: Vec<(Time, u32)> = Vec::with_capacity(all.empties.len());
    let drains = Drains::of(history, &all);
    for &empty in &all.empties {
        let mut moment = cover.free_from(drains.over(empty).unwrap_or(of(empty).invoked));
        while !all.loose.is_empty() && moment <= of(empty).completed {
            let inside = kept.partition_point(|&i| all.elements[i].goes.1 < moment);
            let takes = all.loose.partition_point(|&take| of(take).invoked <= moment);
            if inside <= takes {
                gone = gone.max(inside);
                break;
            }
            moment = all
                .loose
                .get(inside - 1)
                .map_or(Time::MAX, |&take| cover.free_from(of(take).invoked));
        }
        if moment > of(empty).completed {
            return never_empty(history, &all, &kept, empty);
        }
        moments.push((moment, empty));
    }
    if !ordered {
        return Checked::Order(Vec::new());
    }
    for (&element, &take) in kept.iter().zip(&all.loose).take(gone) {
        let element = &mut all.elements[element];
        element.taken = Some(take);
        element.comes = (of(take).invoked.max(element.goes.0), LOOSE_END);
    }
    kept.clear();
    let mut items: Vec<Item> = all.elements.iter().map(Item::of).collect();
    items.extend(moments.into_iter().map(|(moment, empty)| Item::empty(moment, empty)));
    match order(&items, &drains.chains(&items)) {
        Some(order) => Checked::Order(spelt(&items, &order)),
        None => overtaken(history, &all).unwrap_or_else(|| drains.against_order(history, &items)),
    }
}

/// How many of the elements that never came out must have been taken by someone; if there were
/// enough who may have.
fn deadlines(history: &History, all: &Elements, kept: &[usize]) -> Result<usize, Checked> {
    let of = |i: u32| &history.operations[i as usize];
    let mut out: Vec<&Element> =
        all.elements.iter().filter(|element| element.taken.is_some()).collect();
    sort::by_key(&mut out, |element| element.goes.0);
    // For each the one that was out first of it and all that went in later.
    let mut first: Vec<usize> = (0..out.len()).collect();
    for i in (0..out.len().saturating_sub(1)).rev() {
        if out[first[i + 1]].comes.1 < out[i].comes.1 {
            first[i] = first[i + 1];
        }
    }
    for (place, &i) in kept.iter().enumerate() {
        let behind = out.partition_point(|element| element.goes.0 <= all.elements[i].goes.1);
        let Some(&behind) = first.get(behind) else { return Ok(place) };
        let behind = out[behind];
        if all.loose.get(place).is_some_and(|&take| of(take).invoked <= behind.comes.1) {
            continue;
        }
        let mut operations: Vec<u32> = kept[..=place]
            .iter()
            .map(|&i| all.elements[i].put)
            .chain(behind.operations())
            .collect();
        operations.extend(&all.loose[..place.min(all.loose.len())]);
        let skipped: Vec<&Element> = kept[..=place].iter().map(|&i| &all.elements[i]).collect();
        let taken = behind.taken.unwrap_or(behind.put);
        let reason = match skipped[..] {
            [one] => out_of_turn(history, taken, one, [one, behind]),
            _ => format!(
                "{}, but more elements were ahead of it than dequeues of unknown outcome can have removed: {}",
                words::clause(history, taken),
                in_turn(history, &skipped)
            ),
        };
        return Err(impossible(operations, reason));
    }
    Ok(kept.len())
}

/// A take that found nothing though something was there at every moment of it.
fn never_empty(history: &History, all: &Elements, kept: &[usize], empty: u32) -> Checked {
    let window =
        (history.operations[empty as usize].invoked, history.operations[empty as usize].completed);
    let out: Vec<&Element> =
        all.elements.iter().filter(|element| element.taken.is_some()).collect();
    let every: Vec<&Element> = all.elements.iter().collect();
    let takes =
        all.loose.partition_point(|&take| history.operations[take as usize].invoked <= window.1);
    let chain =
        chain_of(&out, window).or_else(|| if takes == 0 { chain_of(&every, window) } else { None });
    if let Some(chain) = chain {
        let mut operations: Vec<u32> =
            chain.iter().flat_map(|element| element.operations()).collect();
        operations.push(empty);
        return impossible(operations, not_empty(history, empty, &chain));
    }
    // More elements than takes that may have taken them.
    let inside =
        kept.iter().map(|&i| &all.elements[i]).take_while(|element| element.goes.1 < window.1);
    let inside: Vec<&Element> = inside.collect();
    let mut operations: Vec<u32> = inside.iter().map(|element| element.put).collect();
    operations.extend(&all.loose[..takes]);
    let near = |element: &&&Element| {
        element.stay().is_some_and(|(from, to)| from < window.1 && window.0 < to)
    };
    operations.extend(out.iter().filter(near).flat_map(|element| element.operations()));
    operations.push(empty);
    let reason = format!(
        "{}, but more elements were there than dequeues of unknown outcome can have removed: {}",
        words::clause(history, empty),
        in_turn(history, &inside)
    );
    impossible(operations, reason)
}

/// Two elements that came out in another order than they went in.
fn overtaken(history: &History, all: &Elements) -> Option<Checked> {
    let mut by_call: Vec<&Element> = all.elements.iter().collect();
    sort::by_key(&mut by_call, |element| element.goes.0);
    // The elements are sorted by when they were in: of those in before another was called to go in,
    // who came out last?
    let (mut next, mut last): (usize, Option<&Element>) = (0, None);
    for late in by_call {
        while let Some(early) = all.elements.get(next).filter(|early| early.goes.1 < late.goes.0) {
            if last.is_none_or(|last| early.comes.0 > last.comes.0) {
                last = Some(early);
            }
            next += 1;
        }
        let Some(early) = last.filter(|early| late.comes.1 < early.comes.0) else { continue };
        let reason = out_of_turn(history, late.taken?, early, [early, late]);
        return Some(impossible(early.operations().chain(late.operations()).collect(), reason));
    }
    None
}

/// An order in which no item must come before an earlier one. `next` has for each the one that its
/// drain took after it.
fn order(items: &[Item], next: &[u32]) -> Option<Vec<u32>> {
    let sorted = |key: fn(&Item) -> Time| {
        let mut order: Vec<u32> = (0..items.len() as u32).collect();
        order.sort_unstable_by_key(|&i| key(&items[i as usize]));
        order
    };
    let starts = [sorted(|item| item.goes.0), sorted(|item| item.comes.0)];
    let ends = [sorted(|item| item.goes.1), sorted(|item| item.comes.1)];
    let mut placed = vec![false; items.len()];
    // No other must go in, or come out, before it, and its drain has come to it.
    let mut free = vec![1u8; items.len()];
    next.iter().filter(|&&after| after != NOTHING).for_each(|&after| free[after as usize] = 0);
    let (mut next_start, mut next_end) = ([0, 0], [0, 0]);
    let mut ready: VecDeque<u32> = VecDeque::new();
    let mut order: Vec<u32> = Vec::with_capacity(items.len());
    while order.len() < items.len() {
        for side in [0, 1] {
            let ends = &ends[side];
            while placed[ends[next_end[side]] as usize] {
                next_end[side] += 1;
            }
            let first = &items[ends[next_end[side]] as usize];
            let end = if side == 0 { first.goes.1 } else { first.comes.1 };
            while let Some(&i) = starts[side].get(next_start[side]) {
                let item = &items[i as usize];
                if (if side == 0 { item.goes.0 } else { item.comes.0 }) > end {
                    break;
                }
                free[i as usize] += 1;
                if free[i as usize] == 3 {
                    ready.push_back(i);
                }
                next_start[side] += 1;
            }
        }
        let at = ready.pop_front()?;
        placed[at as usize] = true;
        order.push(at);
        if let Some(&after) = next.get(at as usize).filter(|&&after| after != NOTHING) {
            free[after as usize] += 1;
            if free[after as usize] == 3 {
                ready.push_back(after);
            }
        }
    }
    Some(order)
}

/// The operations in an order that explains the history: each as early as its call and those before
/// it allow.
fn spelt(items: &[Item], order: &[u32]) -> Vec<u32> {
    let mut out = Vec::with_capacity(2 * items.len());
    let (mut moment_in, mut moment_out) = (Time::MIN, Time::MIN);
    let mut waiting: VecDeque<(Time, u32)> = VecDeque::new();
    for &i in order {
        let item = &items[i as usize];
        moment_in = moment_in.max(item.goes.0);
        moment_out = moment_out.max(moment_in).max(item.comes.0);
        let Some(put) = item.put else {
            // Nothing is inside when nothing is found.
            out.extend(waiting.drain(..).map(|(_, taken)| taken).chain(item.taken));
            continue;
        };
        while let Some((_, taken)) = waiting.pop_front_if(|(moment, _)| *moment < moment_in) {
            out.push(taken);
        }
        out.push(put);
        waiting.extend(item.taken.map(|taken| (moment_out, taken)));
    }
    out.extend(waiting.into_iter().map(|(_, taken)| taken));
    out
}
