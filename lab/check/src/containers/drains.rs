//! Drains: calls that took one element after another until none was left.
//!
//! They are several operations with the same times ([`are_one_call`]), in the order of the input.

use hashbrown::HashMap;

use super::checked::{Checked, impossible};
use super::element::{Elements, Item};
use crate::builder::are_one_call;
use crate::explain::words;
use crate::history::{Call, History, Time};

/// Nothing comes after it.
pub(super) const NOTHING: u32 = u32::MAX;

/// The takes of each drain.
pub(super) struct Drains {
    /// Each take with the one after it.
    next: HashMap<u32, u32, foldhash::fast::FixedState>,
    /// For the take that found nothing, when all before it can have been over.
    over: HashMap<u32, Time, foldhash::fast::FixedState>,
}

impl Drains {
    /// Of a queue's operations.
    pub(super) fn of(history: &History, all: &Elements) -> Drains {
        let mut drains = Drains { next: HashMap::default(), over: HashMap::default() };
        let of = |i: u32| &history.operations[i as usize];
        let takes =
            all.elements.iter().filter_map(|element| Some((element.taken?, element.comes.0)));
        let mut takes: Vec<(u32, Time)> =
            takes.chain(all.empties.iter().map(|&empty| (empty, of(empty).invoked))).collect();
        takes.sort_unstable();
        // The last take of each process, and when all of its call can have been over.
        let mut last: Vec<Option<(u32, Time)>> = vec![None; history.processes.len()];
        for (take, time) in takes {
            let slot = &mut last[of(take).process.0 as usize];
            let mut over = time;
            if let Some((before, until)) = *slot
                && are_one_call(of(before), of(take))
            {
                drains.next.insert(before, take);
                over = over.max(until);
                drains.over.insert(take, over);
            }
            *slot = Some((take, over));
        }
        drains
    }

    /// When the takes before one that found nothing can have been over, if it ended a drain.
    pub(super) fn over(&self, empty: u32) -> Option<Time> {
        self.over.get(&empty).copied()
    }

    /// For each item the one that must follow it.
    pub(super) fn chains(&self, items: &[Item]) -> Vec<u32> {
        if self.next.is_empty() {
            return Vec::new();
        }
        let places: HashMap<u32, u32, foldhash::fast::FixedState> = items
            .iter()
            .enumerate()
            .filter_map(|(place, item)| Some((item.taken?, place as u32)))
            .collect();
        let after = |item: &Item| places.get(self.next.get(&item.taken?)?).copied();
        items.iter().map(|item| after(item).unwrap_or(NOTHING)).collect()
    }

    /// A drain that took elements in another order than they went in.
    pub(super) fn against_order(&self, history: &History, items: &[Item]) -> Checked {
        let chains = self.chains(items);
        let swapped = items.iter().zip(&chains).find_map(|(item, &after)| {
            let later = items.get(after as usize)?;
            (later.goes.1 < item.goes.0).then_some((item, later))
        });
        let name = |item: &Item| match item.put.map(|put| &history.operations[put as usize].call) {
            Some(Call::Enqueue(value)) => words::short(history.value(*value)),
            _ => "nothing".to_string(),
        };
        match swapped {
            Some((first, second)) => {
                let operations = [first.put, first.taken, second.put, second.taken];
                let reason = format!(
                    "{} was drained before {}, which went in first",
                    name(first),
                    name(second)
                );
                impossible(operations.into_iter().flatten().collect(), reason)
            }
            None => {
                let drained = items.iter().zip(&chains).filter(|(_, after)| **after != NOTHING);
                let operations =
                    drained.flat_map(|(item, _)| [item.put, item.taken]).flatten().collect();
                impossible(
                    operations,
                    "elements were drained in another order than they went in".to_string(),
                )
            }
        }
    }
}
