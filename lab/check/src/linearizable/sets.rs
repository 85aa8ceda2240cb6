//! Sets whose elements are added and removed at most once, with reads of all members.
//!
//! With the reads in order, an element belongs into the gap before the first read that shows it,
//! and leaves in the gap after the last. What is left is to find a moment for each read: not before
//! it, or anything that it shows, was called, and before anything that it does not show yet was
//! over; and not while an element that no read ever showed was surely there. Each read takes the
//! first such moment after the one before, which leaves the most to the rest. (The greedy choice is
//! the queue's for takes that found nothing: see `containers`.)
//!
//! Reads that overlap may have either order. What one shows and the other does not mostly tells;
//! where it does not, and the order chosen leads to a contradiction, the search decides.

use hashbrown::HashMap;

use crate::containers::{Checked, Cover, Impossible};
use crate::history::{Call, History, NEVER, Operation, Outcome, Reply, Time, Value};
use crate::sort;

/// An element's operations, and the first and last read with it.
#[derive(Clone, Copy)]
struct ElementSpan {
    added: u32,
    removed: Option<u32>,
    first: u32,
    last: u32,
    /// How many reads show it.
    shown: u32,
    /// Whether the remove reported that it was there.
    told: bool,
    /// It may have been removed before it was added, which changes nothing.
    unsure: bool,
}

const NOT_SHOWN: u32 = u32::MAX;

type Lifetimes = HashMap<Value, ElementSpan, foldhash::fast::FixedState>;

/// Operations that change nothing, wherever they stand.
type Idle = Vec<u32>;

/// Judges the operations of one set.
pub(super) fn judge(history: &History, part: &[u32]) -> Checked {
    let of = |i: u32| &history.operations[i as usize];
    let (mut lives, idle) = match lives(history, part) {
        Ok(both) => both,
        Err(found) => return found,
    };
    let (reads, sure) = reads(history, part, &lives);
    for (place, &read) in reads.iter().enumerate() {
        for value in members(of(read)) {
            let Some(life) = lives.get_mut(value) else { return wrong(vec![read]) };
            if life.shown == 0 {
                life.first = place as u32;
            } else if life.last == place as u32 {
                return wrong(vec![read]);
            }
            life.last = place as u32;
            life.shown += 1;
        }
    }
    // If it is there to the end, it was removed after that or to no effect.
    if lives.values().any(|life| {
        life.unsure && life.last.wrapping_add(1) == reads.len() as u32 && life.shown > 0
    }) {
        return Checked::Declined("an element was added and removed at the same time");
    }
    match order(history, &reads, &lives, &idle) {
        Ok(order) => Checked::Order(order),
        Err(_) if !sure => Checked::Declined("reads at the same time show different members"),
        Err(operations) => wrong(operations),
    }
}

fn wrong(operations: Vec<u32>) -> Checked {
    Checked::Impossible(Impossible::among(operations))
}

fn members(operation: &Operation) -> &[Value] {
    match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Values(members))) => members,
        _ => &[],
    }
}

/// Who added and removed each element.
fn lives(history: &History, part: &[u32]) -> Result<(Lifetimes, Idle), Checked> {
    let of = |i: u32| &history.operations[i as usize];
    let (mut lives, mut idle) = (Lifetimes::default(), Idle::new());
    for &i in part {
        match (&of(i).call, &of(i).outcome) {
            (Call::Read, Outcome::Ok(Reply::Done)) => idle.push(i),
            (_, Outcome::Failed) | (Call::Read, _) | (Call::Remove(_), _) => {}
            (Call::Add(_), Outcome::Ok(Reply::Flag(false))) => {
                return Err(Checked::Declined("an add reported that the element was there"));
            }
            (Call::Add(value), _) => {
                let life = ElementSpan {
                    added: i,
                    removed: None,
                    first: NOT_SHOWN,
                    last: NOT_SHOWN,
                    shown: 0,
                    told: false,
                    unsure: false,
                };
                if lives.insert(*value, life).is_some() {
                    return Err(Checked::Declined("an element was added twice"));
                }
            }
            _ => return Err(Checked::Declined("not only adds, removes and reads")),
        }
    }
    for &i in part {
        let Call::Remove(value) = &of(i).call else { continue };
        if of(i).outcome == Outcome::Failed {
            continue;
        }
        if matches!(of(i).outcome, Outcome::Ok(Reply::Flag(false))) {
            return Err(Checked::Declined("a remove reported that the element was not there"));
        }
        let told = matches!(of(i).outcome, Outcome::Ok(Reply::Flag(true)));
        let life = lives.get_mut(value).filter(|life| !of(i).precedes(of(life.added)));
        let Some(life) = life else {
            if told {
                return Err(wrong(vec![i]));
            }
            idle.extend(of(i).is_ok().then_some(i));
            continue;
        };
        life.unsure = !told && !of(life.added).precedes(of(i));
        life.told |= told;
        if life.removed.replace(i).is_some() {
            return Err(Checked::Declined("an element was removed twice"));
        }
    }
    Ok((lives, idle))
}

/// The reads in order, and whether that is the only one.
fn reads(history: &History, part: &[u32], lives: &Lifetimes) -> (Vec<u32>, bool) {
    let of = |i: u32| &history.operations[i as usize];
    let mut reads: Vec<u32> =
        part.iter().copied().filter(|&i| matches!(of(i).reply(), Some(Reply::Values(_)))).collect();
    sort::by_key(&mut reads, |&i| of(i).completed);
    let mut sure = true;
    for place in 1..reads.len() {
        let mut at = place;
        // A read moves before those that it overlaps with and that must come after it.
        while at > 0 && !of(reads[at - 1]).precedes(of(reads[at])) {
            match before(history, lives, reads[at - 1], reads[at]) {
                Some(true) => break,
                Some(false) => reads.swap(at - 1, at),
                None => {
                    sure = false;
                    break;
                }
            }
            at -= 1;
        }
    }
    (reads, sure)
}

/// Whether one read comes before another; `None` where what they show does not tell.
fn before(history: &History, lives: &Lifetimes, one: u32, other: u32) -> Option<bool> {
    let of = |i: u32| &history.operations[i as usize];
    let (shown, others) = (members(of(one)), members(of(other)));
    if shown == others {
        return Some(true);
    }
    let all = |values: &[Value]| {
        values.iter().copied().collect::<hashbrown::HashSet<Value, foldhash::fast::FixedState>>()
    };
    let (in_one, in_other) = (all(shown), all(others));
    // An element that one shows and the other does not was not there yet, or not any more.
    let with_first = |value: &Value, without: u32| {
        let life = lives.get(value)?;
        let gone = life.removed.map(of);
        if gone.is_none_or(|gone| of(without).precedes(gone)) {
            return Some(false);
        }
        of(life.added).precedes(of(without)).then_some(true)
    };
    let first = shown
        .iter()
        .filter(|value| !in_other.contains(*value))
        .find_map(|value| with_first(value, other));
    let second = || {
        others
            .iter()
            .filter(|value| !in_one.contains(*value))
            .find_map(|value| with_first(value, one))
    };
    first
        .or_else(|| second().map(|with_first| !with_first))
        .or((in_one == in_other).then_some(true))
}

/// The operations that keep a read from being placed.
type Conflict = Vec<u32>;

/// An order of all operations with the reads as given.
fn order(
    history: &History,
    reads: &[u32],
    lives: &Lifetimes,
    idle: &[u32],
) -> Result<Vec<u32>, Conflict> {
    let of = |i: u32| &history.operations[i as usize];
    let count = reads.len();
    // For each read: the last call that it must come after, and the first completion that it must
    // come before, and whose.
    let mut after: Vec<(Time, u32)> = reads.iter().map(|&read| (of(read).invoked, read)).collect();
    let mut until: Vec<(Time, u32)> =
        reads.iter().map(|&read| (of(read).completed, read)).collect();
    let mut stays: Vec<(Time, Time)> = Vec::new();
    let mut hidden: Vec<&ElementSpan> = Vec::new();
    for life in lives.values() {
        let (added, removed) = (of(life.added), life.removed.map(of));
        if life.shown == 0 {
            if added.is_ok() {
                stays.push((added.completed, removed.map_or(NEVER, |removed| removed.invoked)));
                hidden.push(life);
            }
            continue;
        }
        let (first, last) = (life.first as usize, life.last as usize);
        if life.shown as usize != last - first + 1 {
            let missing =
                (first..last).find(|&place| !members(of(reads[place])).contains(&value_of(added)));
            let missing = reads[missing.unwrap_or(first)];
            return Err(vec![life.added, reads[first], missing, reads[last]]);
        }
        after[first] = after[first].max((added.invoked, life.added));
        if first > 0 {
            until[first - 1] = until[first - 1].min((added.completed, life.added));
        }
        match life.removed {
            Some(removed) => {
                until[last] = until[last].min((of(removed).completed, removed));
                if last + 1 < count {
                    after[last + 1] = after[last + 1].max((of(removed).invoked, removed));
                }
            }
            None if last + 1 < count => return Err(vec![life.added, reads[last], reads[last + 1]]),
            None => {}
        }
    }
    let cover = Cover::of(stays.iter().copied().filter(|(from, to)| from < to).collect());
    let mut moments: Vec<Time> = Vec::with_capacity(count);
    // The read that the moment reached comes from, too.
    let (mut reached, mut from) = ((Time::MIN, 0), 0);
    for place in 0..count {
        if after[place] > reached {
            (reached, from) = (after[place], reads[place]);
        }
        let moment = cover.free_from(reached.0);
        if moment > until[place].0 {
            let mut operations = conflict(history, reads[place], reached, until[place], &hidden);
            operations.push(from);
            // An element is told by both its operations.
            let named: Vec<Value> = operations.iter().map(|&i| value_of(of(i))).collect();
            let lives = named.iter().filter_map(|value| lives.get(value));
            operations.extend(
                lives.flat_map(|life| [Some(life.added), life.removed].into_iter().flatten()),
            );
            return Err(operations);
        }
        if moment > reached.0 {
            (reached, from) = ((moment, reads[place]), reads[place]);
        }
        moments.push(moment);
    }
    Ok(spelt(history, reads, lives, idle, &moments))
}

fn value_of(added: &Operation) -> Value {
    match added.call {
        Call::Add(value) | Call::Remove(value) => value,
        _ => Value::NIL,
    }
}

/// A read that comes too late for something that it does not show, or shows too long.
fn conflict(
    history: &History,
    read: u32,
    (reached, by): (Time, u32),
    (until, other): (Time, u32),
    hidden: &[&ElementSpan],
) -> Conflict {
    let of = |i: u32| &history.operations[i as usize];
    if reached > until {
        return vec![read, by, other];
    }
    // An element that no read shows was there all the time.
    let there = |life: &&&ElementSpan| {
        let to = life.removed.map_or(NEVER, |removed| of(removed).invoked);
        of(life.added).completed < reached.max(of(read).invoked) && to > until
    };
    match hidden.iter().find(there) {
        Some(life) => life.removed.into_iter().chain([life.added, read]).collect(),
        None => {
            let all = hidden.iter().filter(|life| {
                of(life.added).completed < until
                    && life.removed.is_none_or(|removed| of(removed).invoked > reached)
            });
            let operations =
                all.flat_map(|life| [Some(life.added), life.removed].into_iter().flatten());
            operations.chain([read]).collect()
        }
    }
}

/// All operations, gap by gap, and in each by time.
fn spelt(
    history: &History,
    reads: &[u32],
    lives: &Lifetimes,
    idle: &[u32],
    moments: &[Time],
) -> Vec<u32> {
    let of = |i: u32| &history.operations[i as usize];
    // (gap or read, time, operation): the gap before read p is 2p, the read itself 2p + 1.
    let mut placed: Vec<(usize, Time, u32)> = reads
        .iter()
        .enumerate()
        .map(|(place, &read)| (2 * place + 1, moments[place], read))
        .collect();
    let at_rest = |i: u32| {
        let invoked = of(i).invoked;
        (2 * moments.partition_point(|moment| *moment <= invoked), invoked, i)
    };
    placed.extend(idle.iter().map(|&i| at_rest(i)));
    for life in lives.values() {
        let added = of(life.added);
        if life.shown == 0 && !added.is_ok() && !life.told {
            // It is not known whether it was added, and it may be that it was not.
            placed.extend(life.removed.filter(|&removed| of(removed).is_ok()).map(at_rest));
            continue;
        }
        let removed = life.removed.map(|removed| of(removed).invoked);
        let (first, last) = if life.shown > 0 {
            (life.first as usize, life.last as usize + 1)
        } else {
            // After the reads that came before it had surely been added, or before it had to be
            // gone.
            let point = removed
                .map_or(Time::MAX, |removed| removed.max(added.invoked))
                .min(added.completed);
            let gap = moments.partition_point(|moment| *moment <= point);
            (gap, gap)
        };
        placed.push((2 * first, added.invoked, life.added));
        if let (Some(removed), Some(invoked)) = (life.removed, removed)
            && (last < reads.len() || of(removed).is_ok())
        {
            placed.push((2 * last, invoked.max(added.invoked), removed));
        }
    }
    placed.sort_unstable_by_key(|&(gap, time, i)| {
        (gap, time, matches!(of(i).call, Call::Remove(_)), i)
    });
    placed.into_iter().map(|(_, _, i)| i).collect()
}
