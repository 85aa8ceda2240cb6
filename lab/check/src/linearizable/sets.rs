//! Linearizability of a set whose members are read, if each element is added and removed at most
//! once.
//!
//! Once the reads are in order, each element's add belongs just before the first read that shows
//! it, and its remove just after the last. It remains to find a *moment* for each read, at which it
//! takes effect. The moment must be:
//! - after the invocation of the read, and of each add or remove that belongs before it;
//! - before the completion of the read, and of each add or remove that belongs after it;
//! - outside the time in which a *hidden* element, one that no read shows, was certainly in the
//!   set.
//!
//! For example, an add of 1 runs from time 2 to 5. A read that shows 1 needs a moment from 2 on,
//! and the read before it, without 1, needs a moment up to 5.
//!
//! Each read gets the earliest such moment that is not before the previous read's, which leaves the
//! most time to the later reads. This is our own adaptation of the rule for an empty queue in
//! `containers`. It takes O(n log n) plus the size of the replies.
//!
//! `set_lifetimes` pairs adds with removes, `set_reads` orders the reads, and `set_linearization`
//! builds the final order.

use super::set_lifetimes::{Elements, Lifetime, ShownBy, members};
use super::set_linearization::linearize;
use super::set_reads::{self, ReadOrder};
use crate::containers::{Checked, Cover, Impossible, Interval};
use crate::history::{Call, History, NEVER, Time, Value};

/// Operations that contradict one another.
type Conflict = Vec<u32>;

/// Judges the operations `part` of one set. The result is a linearization, a violation, or
/// `Declined` if this algorithm cannot decide, which leaves the verdict to the general search.
pub(super) fn judge(history: &History, part: &[u32]) -> Checked {
    let mut elements = match Elements::of(history, part) {
        Ok(elements) => elements,
        Err(checked) => return checked,
    };
    // The order is a guess if two reads overlap, and their members do not say which came first.
    let ReadOrder { reads, is_guess } = set_reads::order(history, part, &elements);
    // These conflicts do not depend on the order of the reads, so they count even after a guess.
    if let Err(conflict) = mark_shown(history, &reads, &mut elements) {
        return Checked::Impossible(Impossible::among(conflict));
    }
    if elements.lifetimes.values().any(|lifetime| has_ambiguous_remove(lifetime, reads.len())) {
        return Checked::Declined("an element was added and removed at the same time");
    }
    match Schedule::of(history, &reads, &elements).and_then(|schedule| schedule.moments()) {
        Ok(moments) => Checked::Order(linearize(history, &elements, &reads, &moments)),
        // Another order of the reads might have no conflict.
        Err(_) if is_guess => Checked::Declined("reads at the same time show different members"),
        Err(conflict) => Checked::Impossible(Impossible::among(conflict)),
    }
}

/// Whether an element's remove could belong either before its add or after all reads. The schedule
/// tries only the latter, and so could report a violation that is none.
///
/// For example, an add and a remove of 1 overlap, and a later read shows 1. That is correct if the
/// remove came first, and had no effect. If instead the last read lacks the element that an earlier
/// read shows, the remove did have an effect, and so certainly followed the add.
fn has_ambiguous_remove(lifetime: &Lifetime, read_count: usize) -> bool {
    let is_in_last_read = lifetime.shown.is_some_and(|shown| shown.last as usize + 1 == read_count);
    // `may_outlive_remove` means that neither real time nor a reply puts the remove after the add.
    lifetime.may_outlive_remove && is_in_last_read
}

/// Records which reads show each element. A read is impossible in any order if it shows an element
/// that was never added, or shows one twice.
fn mark_shown(history: &History, reads: &[u32], elements: &mut Elements) -> Result<(), Conflict> {
    for (index, &read) in reads.iter().enumerate() {
        let index = index as u32;
        for value in members(&history.operations[read as usize]) {
            let Some(lifetime) = elements.lifetimes.get_mut(value) else { return Err(vec![read]) };
            match &mut lifetime.shown {
                None => lifetime.shown = Some(ShownBy { first: index, last: index, count: 1 }),
                Some(shown) if shown.last == index => return Err(vec![read]),
                Some(shown) => {
                    shown.last = index;
                    shown.count += 1;
                }
            }
        }
    }
    Ok(())
}

/// A limit on the moment of a read, with the operation that imposes it. Bounds compare by time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Bound {
    time: Time,
    operation: u32,
}

impl Bound {
    fn invocation(history: &History, operation: u32) -> Bound {
        Bound { time: history.operations[operation as usize].invoked, operation }
    }

    fn completion(history: &History, operation: u32) -> Bound {
        Bound { time: history.operations[operation as usize].completed, operation }
    }
}

/// An element that was certainly added, but that no read shows.
struct Hidden<'a> {
    lifetime: &'a Lifetime,
    /// From the completion of its add to the invocation of its remove. No read can take effect
    /// strictly in between. If the two overlap, the end is not after the start.
    stay: Interval,
}

/// The constraints on the moments of the reads.
struct Schedule<'a> {
    history: &'a History,
    elements: &'a Elements,
    reads: &'a [u32],
    /// For each read, the latest invocation that it must follow.
    not_before: Vec<Bound>,
    /// For each read, the earliest completion that it must precede.
    not_after: Vec<Bound>,
    hidden: Vec<Hidden<'a>>,
}

impl<'a> Schedule<'a> {
    /// Collects the constraints. The error concerns an element that contradicts this order of the
    /// reads, whatever their moments are.
    fn of(
        history: &'a History,
        reads: &'a [u32],
        elements: &'a Elements,
    ) -> Result<Self, Conflict> {
        let mut schedule = Schedule {
            history,
            elements,
            reads,
            not_before: reads.iter().map(|&read| Bound::invocation(history, read)).collect(),
            not_after: reads.iter().map(|&read| Bound::completion(history, read)).collect(),
            hidden: Vec::new(),
        };
        for (&value, lifetime) in &elements.lifetimes {
            match lifetime.shown {
                Some(shown) => schedule.add_shown(value, lifetime, shown)?,
                None => schedule.add_hidden(lifetime),
            }
        }
        Ok(schedule)
    }

    fn add_hidden(&mut self, lifetime: &'a Lifetime) {
        let operations = &self.history.operations;
        let add = &operations[lifetime.add as usize];
        // An add of unknown outcome has no completion. There is no time at which its element was
        // certainly in the set, so it keeps no read away.
        if !add.is_ok() {
            return;
        }
        // Without a remove, the element stays for ever, so no read can follow the add's completion.
        let end = lifetime.remove.map_or(NEVER, |remove| operations[remove as usize].invoked);
        self.hidden.push(Hidden { lifetime, stay: Interval { start: add.completed, end } });
    }

    /// Adds the constraints of an element that some reads show.
    fn add_shown(
        &mut self,
        value: Value,
        lifetime: &Lifetime,
        shown: ShownBy,
    ) -> Result<(), Conflict> {
        let reads = self.reads;
        let first = shown.first as usize;
        let last = shown.last as usize;
        // The element is added only once, so it cannot vanish and come back.
        let has_vanished = shown.count as usize != last - first + 1;
        if has_vanished {
            let lacks_it =
                |&read: &u32| !members(&self.history.operations[read as usize]).contains(&value);
            // The count proves that one of these reads lacks the element, so the fallback is
            // unused.
            let without = reads[first..last].iter().copied().find(lacks_it).unwrap_or(reads[first]);
            return Err(vec![lifetime.add, reads[first], without, reads[last]]);
        }
        self.place_before_read(lifetime.add, first);
        match lifetime.remove {
            Some(remove) => self.place_before_read(remove, last + 1),
            // The next read lacks the element, although nothing removed it.
            None if last + 1 < reads.len() => {
                return Err(vec![lifetime.add, reads[last], reads[last + 1]]);
            }
            None => {}
        }
        Ok(())
    }

    /// Requires an add or a remove to take effect between the read at `index` and the read before
    /// it. Either of those may not exist.
    fn place_before_read(&mut self, operation: u32, index: usize) {
        if let Some(bound) = self.not_before.get_mut(index) {
            *bound = Bound::invocation(self.history, operation).max(*bound);
        }
        if index > 0 {
            let bound = &mut self.not_after[index - 1];
            *bound = Bound::completion(self.history, operation).min(*bound);
        }
    }

    /// The earliest moment of each read.
    fn moments(&self) -> Result<Vec<Time>, Conflict> {
        let stays = self.hidden.iter().map(|hidden| hidden.stay);
        // If an add and its remove overlap, both can take effect at one moment, and the element
        // keeps no read away. The *cover* is the union of all other stays.
        let cover = Cover::of(stays.filter(|stay| stay.start < stay.end).collect());
        let mut moments = Vec::with_capacity(self.reads.len());
        // Moments never decrease, so a lower bound on one read also holds for all later reads.
        // `earliest` is the strictest such bound so far. `bounded_read` is the read on which it was
        // imposed, and which the evidence needs to link the bound to a later read. Both variables
        // start as placeholders, which the first read replaces.
        let mut earliest = Bound { time: Time::MIN, operation: 0 };
        let mut bounded_read = 0;
        for (index, &read) in self.reads.iter().enumerate() {
            if self.not_before[index] > earliest {
                earliest = self.not_before[index];
                bounded_read = read;
            }
            let moment = cover.first_free_from(earliest.time);
            let latest = self.not_after[index];
            if moment > latest.time {
                let mut conflict = self.no_moment(read, earliest, latest);
                conflict.push(bounded_read);
                self.complete_lifetimes(&mut conflict);
                return Err(conflict);
            }
            // Hidden elements have delayed this read, and with it all later reads. A bound names
            // only one operation, so the read stands in for those elements. A later conflict is
            // real all the same, but its evidence omits them, and may not prove it alone.
            // The caller checks that, and marks the evidence as `sufficient` only if it does.
            if moment > earliest.time {
                earliest = Bound { time: moment, operation: read };
                bounded_read = read;
            }
            moments.push(moment);
        }
        Ok(moments)
    }

    /// The operations that leave `read` no moment from `earliest` to `latest`.
    fn no_moment(&self, read: u32, earliest: Bound, latest: Bound) -> Conflict {
        // The bounds cross, so their two operations are the contradiction. In the other cases the
        // hidden elements are, and the bounds' operations are left out. That can make the evidence
        // incomplete if an add or a remove set a bound, but never changes the verdict.
        if earliest.time > latest.time {
            return vec![read, earliest.operation, latest.operation];
        }
        // There is time, but some hidden element was in the set at every moment of it. If a single
        // element was there throughout, that is the shortest evidence.
        let mut conflict = vec![read];
        let throughout = self
            .hidden
            .iter()
            .find(|hidden| hidden.stay.start < earliest.time && hidden.stay.end > latest.time);
        if let Some(hidden) = throughout {
            conflict.extend(hidden.lifetime.operations());
            return conflict;
        }
        // Otherwise several elements cover that time together. Cite all whose stay overlaps it.
        for Hidden { lifetime, stay } in &self.hidden {
            if stay.start < latest.time && stay.end > earliest.time {
                conflict.extend(lifetime.operations());
            }
        }
        conflict
    }

    /// Adds both operations of each element that the conflict mentions. A reader cannot judge an
    /// add without its remove, or a remove without its add.
    fn complete_lifetimes(&self, conflict: &mut Conflict) {
        for operation in conflict.clone() {
            let value = match self.history.operations[operation as usize].call {
                Call::Add(value) | Call::Remove(value) => value,
                // A read has no element, and nil normally finds no lifetime. If nil was added to
                // the set, the evidence merely cites that element too.
                _ => Value::NIL,
            };
            if let Some(lifetime) = self.elements.lifetimes.get(&value) {
                conflict.extend(lifetime.operations());
            }
        }
    }
}
