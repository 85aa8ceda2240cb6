//! Writes a long linearizable history of a container, to measure the checker with. The history is
//! in JSON lines, and is the same every time.
//!
//! `cargo run --release -p synod-check --example elements -- queue 1000000 > queue.jsonl`
//!
//! The arguments are the container, the number of operations, and optionally `lost`.
//!
//! | container | operations |
//! |---|---|
//! | `queue`, `stack`, `priority-queue` | enqueues and dequeues |
//! | `set` | adds and removes, and a read of all members every 10,000 operations |
//! | `growing-set` | adds, and one read at the end |
//!
//! With `lost`, the container loses one element, so that the checker has a violation to find. It is
//! the first element that is inserted in the second half of the history. The operations are applied
//! one after another, and `schedule` gives them overlapping intervals.

mod dice;
mod schedule;

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, BufWriter, Write};

use dice::Dice;
use schedule::{Interval, Schedule};

/// Any seed would do, but measurements are comparable only while it stays the same.
const SEED: u64 = 0x5eed;

/// The number of operations from one read of a set to the next. A read lists all members, so
/// frequent reads would make up most of the file.
const READ_EVERY: u64 = 10_000;

/// The number of elements around which the size of a container settles.
const TYPICAL_SIZE: u64 = 1000;

/// An element of a priority queue has a random priority in its high bits, and the operation's index
/// in this many low bits. They keep the elements of the first million operations distinct.
const INDEX_BITS: u32 = 20;

/// The number of different priorities. It is arbitrary, but large enough to make equal priorities
/// rare.
const PRIORITIES: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Queue,
    Stack,
    PriorityQueue,
    Set,
    /// A set from which nothing is removed.
    GrowingSet,
}

impl Kind {
    fn parse(name: &str) -> Option<Kind> {
        match name {
            "queue" => Some(Kind::Queue),
            "stack" => Some(Kind::Stack),
            "priority-queue" => Some(Kind::PriorityQueue),
            "set" => Some(Kind::Set),
            "growing-set" => Some(Kind::GrowingSet),
            _ => None,
        }
    }

    fn is_set(self) -> bool {
        matches!(self, Kind::Set | Kind::GrowingSet)
    }

    /// Whether operation `index` of `count` operations reads all members.
    fn reads_at(self, index: u64, count: u64) -> bool {
        match self {
            Kind::Set => index % READ_EVERY == READ_EVERY - 1,
            Kind::GrowingSet => index + 1 == count,
            Kind::Queue | Kind::Stack | Kind::PriorityQueue => false,
        }
    }
}

/// The sequential container. Each kind uses only one of the two collections.
struct Container {
    kind: Kind,
    /// The elements of a queue or a stack, oldest first.
    by_age: VecDeque<u64>,
    /// The elements of a priority queue or a set.
    by_value: BTreeSet<u64>,
}

impl Container {
    /// Draws whether the next operation takes an element out. The chance grows with the size, and
    /// is one half at [`TYPICAL_SIZE`]. It is 0 while the container is empty.
    fn should_take(&self, dice: &mut Dice) -> bool {
        if self.kind == Kind::GrowingSet {
            return false;
        }
        let size = self.by_age.len() + self.by_value.len();
        dice.below(2 * TYPICAL_SIZE) < size as u64
    }

    fn insert(&mut self, element: u64) {
        match self.kind {
            Kind::Queue | Kind::Stack => self.by_age.push_back(element),
            Kind::PriorityQueue | Kind::Set | Kind::GrowingSet => {
                self.by_value.insert(element);
            }
        }
    }

    /// Takes out the element whose turn it is, or a random member of a set.
    fn take(&mut self, dice: &mut Dice) -> Option<u64> {
        match self.kind {
            Kind::Queue => self.by_age.pop_front(),
            Kind::Stack => self.by_age.pop_back(),
            Kind::PriorityQueue => self.by_value.pop_first(),
            Kind::Set | Kind::GrowingSet => {
                let rank = dice.below(self.by_value.len() as u64) as usize;
                let member = *self.by_value.iter().nth(rank)?;
                self.by_value.take(&member)
            }
        }
    }

    /// The members of a set as a JSON array.
    fn members(&self) -> String {
        let members: Vec<String> = self.by_value.iter().map(u64::to_string).collect();
        format!("[{}]", members.join(","))
    }
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let name = arguments.first().map_or("queue", String::as_str);
    let count: u64 = arguments.get(1).and_then(|word| word.parse().ok()).unwrap_or(1_000_000);
    let loses_element = arguments.get(2).is_some_and(|word| word == "lost");
    let lose_from = if loses_element { Some(count / 2) } else { None };
    let Some(kind) = Kind::parse(name) else {
        eprintln!("queue, stack, priority-queue, set or growing-set, not {name}");
        return Ok(());
    };

    let mut out = BufWriter::with_capacity(1 << 20, io::stdout().lock());
    // The header tells the checker which model to use.
    let model = if kind.is_set() { "set" } else { name };
    writeln!(out, r#"{{"synod":"history","name":"{name}","model":"{model}"}}"#)?;
    write_operations(&mut out, kind, count, lose_from)?;
    out.flush()
}

/// Writes `count` operations. The first insertion from the index `lose_from` on is reported, but
/// has no effect.
fn write_operations(
    out: &mut impl Write,
    kind: Kind,
    count: u64,
    mut lose_from: Option<u64>,
) -> io::Result<()> {
    let mut dice = Dice(SEED);
    let mut schedule = Schedule::default();
    let mut container = Container { kind, by_age: VecDeque::new(), by_value: BTreeSet::new() };
    let insert_name = if kind.is_set() { "add" } else { "enqueue" };
    let take_name = if kind.is_set() { "remove" } else { "dequeue" };
    for index in 0..count {
        let Interval { process, start, end } = schedule.draw(index, |limit| dice.below(limit));
        let should_take = container.should_take(&mut dice);
        // Every element is distinct, so that a removal identifies the insertion that it undoes.
        let new_element = match kind {
            Kind::PriorityQueue => (dice.below(PRIORITIES) << INDEX_BITS) | index,
            _ => index,
        };
        let (function, value) = if kind.reads_at(index, count) {
            ("read", container.members())
        } else if should_take {
            let taken = container.take(&mut dice).expect("the container is not empty");
            (take_name, taken.to_string())
        } else {
            let is_lost = lose_from.take_if(|from| index >= *from).is_some();
            if !is_lost {
                container.insert(new_element);
            }
            (insert_name, new_element.to_string())
        };
        writeln!(
            out,
            r#"{{"process":{process},"f":"{function}","value":{value},"start":{start},"end":{end}}}"#
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An element is lost whatever the operation in the middle does.
    #[test]
    fn lost_always_loses_an_element() {
        let history = |lose_from| {
            let mut out = Vec::new();
            write_operations(&mut out, Kind::Queue, 10_000, lose_from).unwrap();
            out
        };
        let complete = history(None);
        for middle in 5000..5010 {
            assert!(history(Some(middle)) != complete, "nothing is lost at {middle}");
        }
    }
}
