//! Finds a first order that already explains most reads, so that little is left to repair.
//!
//! Moments are placed one by one, earliest first, along the required precedences, as if the store
//! were executed: a transaction reads while its values are current, and no value is replaced before
//! its pending reads; under snapshot isolation no transaction starts to write a key that another
//! one is about to commit. Blocked transactions wait at the key. If all wait, the earliest
//! continues anyway, and the search has to repair that.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::facts::{Facts, INITIAL};
use super::precedence::{PrecedenceGraph, ReadsOfKey, Shape};
use super::rows::Rows;

const NONE: u32 = u32::MAX;

/// The state of a key during the execution.
#[derive(Clone)]
struct Cell {
    /// Who wrote it last.
    current: u32,
    /// How many readers of that are not placed yet.
    unread: u32,
    /// Who has begun and will write it.
    taken: u32,
    /// Moments that wait for a change here, earliest first.
    waiting: BinaryHeap<Reverse<(i64, u32)>>,
}

struct Schedule<'a> {
    facts: &'a Facts,
    graph: &'a PrecedenceGraph,
    /// The readers of each key, by writer.
    reads: &'a ReadsOfKey,
    cells: Vec<Cell>,
    /// Whether each key is a register; the order of lists is known.
    register: Vec<bool>,
    ready: BinaryHeap<Reverse<(i64, u32)>>,
    /// Everything that ever had to wait, for when all do.
    stuck: BinaryHeap<Reverse<(i64, u32)>>,
}

/// The place of each moment; `NONE` for those on or behind a cycle.
pub(super) fn schedule(
    facts: &Facts,
    graph: &PrecedenceGraph,
    reads: &ReadsOfKey,
    out: &Rows<u32>,
    into: &Rows<u32>,
    rank: impl Fn(u32) -> i64,
) -> Vec<u32> {
    let mut register = vec![true; facts.keys];
    facts.lists.iter().for_each(|list| register[list.key as usize] = false);
    let cell = Cell { current: INITIAL, unread: 0, taken: NONE, waiting: BinaryHeap::new() };
    let mut schedule = Schedule {
        facts,
        graph,
        reads,
        cells: vec![cell; facts.keys],
        register,
        ready: BinaryHeap::new(),
        stuck: BinaryHeap::new(),
    };
    for key in 0..facts.keys as u32 {
        schedule.cells[key as usize].unread = schedule.readers(key, INITIAL);
    }
    let mut waiting: Vec<u32> =
        (0..graph.moments).map(|moment| into.row(moment).len() as u32).collect();
    let first = (0..graph.moments).filter(|&moment| waiting[moment as usize] == 0);
    schedule.ready = first.map(|moment| Reverse((rank(moment), moment))).collect();
    let mut place = vec![NONE; graph.moments as usize];
    let mut next = 0;
    loop {
        let (moment, forced) = match (schedule.ready.pop(), schedule.stuck.is_empty()) {
            (Some(Reverse((_, moment))), _) => (moment, false),
            (None, false) => match schedule.stuck.pop() {
                Some(Reverse((_, moment))) => (moment, true),
                None => break,
            },
            (None, true) => break,
        };
        if place[moment as usize] != NONE {
            continue;
        }
        if !forced && let Some(key) = schedule.obstacle(moment) {
            let entry = Reverse((rank(moment), moment));
            schedule.cells[key as usize].waiting.push(entry);
            schedule.stuck.push(entry);
            continue;
        }
        place[moment as usize] = next;
        next += 1;
        schedule.pass(moment);
        for &later in out.row(moment) {
            waiting[later as usize] -= 1;
            if waiting[later as usize] == 0 {
                schedule.ready.push(Reverse((rank(later), later)));
            }
        }
    }
    place
}

impl Schedule<'_> {
    fn readers(&self, key: u32, from: u32) -> u32 {
        let reads = self.reads.row(key);
        let begin = reads.partition_point(|(writer, _)| *writer < from);
        let end = begin + reads[begin..].partition_point(|(writer, _)| *writer == from);
        (end - begin) as u32
    }

    /// What a moment does: reads, writes, or both.
    fn does(&self, moment: u32) -> Option<(u32, bool, bool)> {
        let transaction = self.graph.transaction(moment)?;
        Some(match self.graph.shape {
            Shape::Serial => (transaction, true, true),
            Shape::Snapshot if moment == self.graph.start(transaction) => {
                (transaction, true, false)
            }
            Shape::Snapshot => (transaction, false, true),
        })
    }

    /// A key because of which a moment would better wait.
    fn obstacle(&self, moment: u32) -> Option<u32> {
        let (transaction, reads, writes) = self.does(moment)?;
        let cell = |key: u32| &self.cells[key as usize];
        let mut own = 0;
        if reads {
            let read = self
                .facts
                .reads
                .row(transaction)
                .iter()
                .filter(|read| self.register[read.key as usize]);
            if let Some(read) = read.clone().find(|read| cell(read.key).current != read.from) {
                return Some(read.key);
            }
            own = 1;
        }
        let written = self.facts.writes.row(transaction).iter().copied();
        if reads && !writes {
            return written.into_iter().find(|key| cell(*key).taken != NONE);
        }
        written.into_iter().find(|key| {
            let mine = self.facts.reads.row(transaction).iter().any(|read| read.key == *key);
            self.register[*key as usize] && cell(*key).unread > if mine { own } else { 0 }
        })
    }

    /// Takes note that a moment was placed, and lets those go on that waited for it.
    fn pass(&mut self, moment: u32) {
        let Some((transaction, reads, writes)) = self.does(moment) else { return };
        let facts = self.facts;
        if reads {
            for read in facts.reads.row(transaction) {
                let cell = &mut self.cells[read.key as usize];
                if self.register[read.key as usize] && cell.current == read.from {
                    cell.unread = cell.unread.saturating_sub(1);
                    // One reader more may be the writer itself, which does not wait for its own
                    // read.
                    if cell.unread <= 1 {
                        self.wake(read.key);
                    }
                }
            }
        }
        for &key in facts.writes.row(transaction) {
            if writes {
                let unread = self.readers(key, transaction);
                let cell = &mut self.cells[key as usize];
                (cell.current, cell.unread, cell.taken) = (transaction, unread, NONE);
                self.wake(key);
            } else {
                self.cells[key as usize].taken = transaction;
            }
        }
    }

    fn wake(&mut self, key: u32) {
        let mut waiting = std::mem::take(&mut self.cells[key as usize].waiting);
        self.ready.append(&mut waiting);
    }
}
