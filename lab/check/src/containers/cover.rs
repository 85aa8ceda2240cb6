//! Finds the moments that a set of open time intervals leaves free.

use super::element::Element;
use crate::history::Time;

/// Open intervals, joined where they overlap. Two that only touch leave the moment between them
/// free.
pub(crate) struct Cover {
    /// Disjoint, ascending.
    joined: Vec<(Time, Time)>,
}

impl Cover {
    /// Of these intervals.
    pub(crate) fn of(mut intervals: Vec<(Time, Time)>) -> Cover {
        intervals.sort_unstable();
        let mut joined: Vec<(Time, Time)> = Vec::new();
        for (from, to) in intervals {
            match joined.last_mut() {
                Some(last) if from < last.1 => last.1 = last.1.max(to),
                _ => joined.push((from, to)),
            }
        }
        Cover { joined }
    }

    /// The first free moment from this one on.
    pub(crate) fn free_from(&self, time: Time) -> Time {
        let after = self.joined.partition_point(|(from, _)| *from < time);
        match after.checked_sub(1).map(|at| self.joined[at]) {
            Some((_, to)) if time < to => to,
            _ => time,
        }
    }
}

/// As few of the intervals as cover every moment from `from` to `to`, both included, by their
/// places in the list; `None` if they do not.
fn chain(intervals: &[(Time, Time)], from: Time, to: Time) -> Option<Vec<usize>> {
    let mut order: Vec<usize> = (0..intervals.len()).collect();
    order.sort_unstable_by_key(|&i| intervals[i].0);
    let (mut chain, mut reached, mut next) = (Vec::new(), from, 0);
    loop {
        // Of all that hold the moment reached, the one that goes on longest.
        let mut best: Option<usize> = None;
        while next < order.len() && intervals[order[next]].0 < reached {
            let i = order[next];
            if best.is_none_or(|best| intervals[i].1 > intervals[best].1) {
                best = Some(i);
            }
            next += 1;
        }
        let best = best.filter(|&best| intervals[best].1 > reached)?;
        chain.push(best);
        reached = intervals[best].1;
        if reached > to {
            return Some(chain);
        }
    }
}

/// As few elements as were there, one or another, during all of a time.
pub(super) fn chain_of<'a>(
    elements: &[&'a Element],
    window: (Time, Time),
) -> Option<Vec<&'a Element>> {
    let staying: Vec<&Element> =
        elements.iter().copied().filter(|element| element.stay().is_some()).collect();
    let stays: Vec<(Time, Time)> = staying.iter().filter_map(|element| element.stay()).collect();
    let chain = chain(&stays, window.0, window.1)?;
    Some(chain.into_iter().map(|at| staying[at]).collect())
}

/// Intervals that are added one by one, with the moments that matter known before.
pub(super) struct Growing {
    /// Ascending.
    moments: Vec<Time>,
    /// For each moment a later or the same one before which all are covered.
    next: Vec<u32>,
}

impl Growing {
    /// Over these moments.
    pub(super) fn over(mut moments: Vec<Time>) -> Growing {
        moments.sort_unstable();
        moments.dedup();
        let next = (0..=moments.len() as u32).collect();
        Growing { moments, next }
    }

    fn find(&mut self, mut at: u32) -> u32 {
        while self.next[at as usize] != at {
            self.next[at as usize] = self.next[self.next[at as usize] as usize];
            at = self.next[at as usize];
        }
        at
    }

    /// Covers what lies between two moments.
    pub(super) fn add(&mut self, (from, to): (Time, Time)) {
        let start = self.moments.partition_point(|moment| *moment <= from) as u32;
        let mut at = self.find(start);
        while (at as usize) < self.moments.len() && self.moments[at as usize] < to {
            self.next[at as usize] = at + 1;
            at = self.find(at);
        }
    }

    /// Whether some moment from one to another, both included, is free.
    pub(super) fn has_free(&mut self, from: Time, to: Time) -> bool {
        let start = self.moments.partition_point(|moment| *moment < from) as u32;
        let at = self.find(start) as usize;
        at < self.moments.len() && self.moments[at] <= to
    }
}
