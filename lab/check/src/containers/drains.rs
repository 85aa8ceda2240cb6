//! Keeps the order within each drain of a queue.
//!
//! The history has one take for each element of a drain, and a last take that found nothing. All of
//! them have the times of the whole call ([`are_one_call`]), so real time does not order them.
//! Without the links that this file adds, a drain that returned `[2, 1]` would pass although 1 was
//! enqueued before 2.
//!
//! `queue` has the rest of the algorithm. It needs two facts from this file. One is the *successor*
//! of an item, which its drain took next. The other is the earliest moment at which a drain can
//! have found the queue empty.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::checked::Checked;
use super::element::Container;
use super::queue_order::{Item, NO_SUCCESSOR};
use crate::builder::are_one_call;
use crate::describe::words;
use crate::history::{Call, History, Time};

/// The order of the takes within each drain. Takes are named by their positions in the history.
pub(super) struct Drains {
    /// For a take of a drain, the drain's next take.
    next_take: HashMap<u32, u32, FixedState>,
    /// For each take of a drain but the first, the earliest moment by which that take and the
    /// drain's earlier takes can all have taken effect.
    earliest: HashMap<u32, Time, FixedState>,
}

impl Drains {
    /// Finds the drains among the answered takes of a queue.
    pub(super) fn of(history: &History, queue: &Container) -> Drains {
        // Each take, with the earliest moment at which it can take effect by itself. For the take
        // of an element, that is after the invocation of both the take and the element's enqueue.
        // So the takes of one drain can have different moments, although they share their times.
        let mut takes: Vec<(u32, Time)> = Vec::new();
        for element in &queue.elements {
            if let Some(take) = element.take {
                takes.push((take, element.take_time.start));
            }
        }
        for &take in &queue.empty_takes {
            takes.push((take, history.operations[take as usize].invoked));
        }
        // The positions of a drain's takes follow the order in which it returned the elements.
        takes.sort_unstable();

        let mut drains = Drains { next_take: HashMap::default(), earliest: HashMap::default() };
        // Operations of other processes may lie between two takes of a drain, so each take is
        // compared with the previous take of its own process.
        let mut last_by_process: Vec<Option<(u32, Time)>> = vec![None; history.processes.len()];
        for (take, mut earliest) in takes {
            let operation = &history.operations[take as usize];
            let last = &mut last_by_process[operation.process.0 as usize];
            if let Some((previous, previous_earliest)) = *last
                && are_one_call(&history.operations[previous as usize], operation)
            {
                // A take of a drain cannot take effect before the take that precedes it.
                earliest = earliest.max(previous_earliest);
                drains.next_take.insert(previous, take);
                drains.earliest.insert(take, earliest);
            }
            *last = Some((take, earliest));
        }
        drains
    }

    /// The earliest moment for a take that follows others in its drain; `None` for any other take.
    pub(super) fn earliest_moment(&self, take: u32) -> Option<Time> {
        self.earliest.get(&take).copied()
    }

    /// For each item, the index of the item that its drain took next, or [`NO_SUCCESSOR`]. The list
    /// is empty if no take has a successor, which saves the work in a history without drains.
    pub(super) fn successors(&self, items: &[Item]) -> Vec<u32> {
        if self.next_take.is_empty() {
            return Vec::new();
        }
        let mut item_of_take: HashMap<u32, u32, FixedState> = HashMap::default();
        for (index, item) in items.iter().enumerate() {
            if let Some(take) = item.take {
                item_of_take.insert(take, index as u32);
            }
        }
        let mut successors = vec![NO_SUCCESSOR; items.len()];
        for (index, item) in items.iter().enumerate() {
            if let Some(take) = item.take
                && let Some(next_take) = self.next_take.get(&take)
                && let Some(&successor) = item_of_take.get(next_take)
            {
                successors[index] = successor;
            }
        }
        successors
    }

    /// Explains why the items have no order, given that real time alone allows one.
    pub(super) fn violation(&self, history: &History, items: &[Item]) -> Checked {
        let mut drained = Vec::new();
        for (item, successor) in items.iter().zip(self.successors(items)) {
            if successor == NO_SUCCESSOR {
                continue;
            }
            let successor = &items[successor as usize];
            // The simplest evidence is a pair of neighbours in a drain that were certainly enqueued
            // in the opposite order.
            if successor.put_time.precedes(item.put_time) {
                let reason = format!(
                    "{} was drained before {}, which went in first",
                    name(history, item),
                    name(history, successor)
                );
                let operations = item.operations().chain(successor.operations()).collect();
                return Checked::impossible(operations, reason);
            }
            drained.extend(item.operations());
        }
        // No two neighbours show the violation, so cite every element that a drain took. The loop
        // has collected them all, because even the last has a successor: the take that found
        // nothing.
        let reason = "elements were drained in another order than they went in";
        Checked::impossible(drained, reason.to_string())
    }
}

/// The item's value in words, or "nothing" for a take that found the queue empty.
fn name(history: &History, item: &Item) -> String {
    if let Some(put) = item.put
        && let Call::Enqueue(value) = history.operations[put as usize].call
    {
        return words::short(history.value(value));
    }
    "nothing".to_string()
}
