//! Read uncommitted: the writes of committed transactions form no cycle (Adya's PL-1, which forbids
//! G0).
//!
//! Reads may return uncommitted and intermediate values. They still reveal the order of writes: a
//! list has the order of its appends, and a transaction that reads a register and then writes it
//! overwrites what it read. A read of a value that nobody wrote, or of an element twice, violates
//! this level like every other. Only 0 is exempt: many stores return it for a missing key.

use super::order::{Order, any_order};
use super::short_cycle;
use crate::budget::Budget;
use crate::evidence::{evidence, who};
use crate::explain::words::quoted;
use crate::guarantees::finding::{Guarantee, GuaranteeFinding};
use crate::history::{Access, AccessKind, Datum, History, Key, ModelKind, Value};
use crate::verdict::{Evidence, Exhausted, Level, Limit, Report, Verdict};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// The verdict on a history of transactions whose other levels are in `report`.
pub(crate) fn judge(history: &History, report: &Report, budget: &Budget<'_>) -> GuaranteeFinding {
    let run = |algorithm, check: fn(&History) -> Verdict| {
        GuaranteeFinding::of(Guarantee::ReadUncommitted, algorithm, history, budget, check)
    };
    if report.decided(Level::ReadCommitted) == Some(true) {
        run("implied by read_committed", |_| Verdict::holds())
    } else if history.model == ModelKind::Bank {
        run("none", |_| {
            let progress = "transfers do not say what they read".into();
            Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress })
        })
    } else {
        run("write dependencies", |history| {
            check(history).map_or_else(Verdict::Violated, |()| Verdict::holds())
        })
    }
}

/// The writes of one value to one key.
#[derive(Clone, Copy)]
struct Writes {
    count: u32,
    /// The transaction, if there is just one write, it committed, and it was not overwritten within
    /// the transaction.
    installed_by: Option<u32>,
}

/// The write of `earlier` precedes that of `later`, as the transaction `shown_by` read.
#[derive(Clone, Copy)]
struct Overwrite {
    earlier: (u32, Value),
    later: (u32, Value),
    key: Key,
    shown_by: u32,
}

struct Graph<'a> {
    history: &'a History,
    writes: Map<(Key, Value), Writes>,
    edges: Vec<Overwrite>,
}

fn check(history: &History) -> Result<(), Evidence> {
    let mut graph = Graph { history, writes: writes(history), edges: Vec::new() };
    // Most reads of a list are prefixes of the longest one, and add nothing to it.
    let mut longest: Vec<(&[Value], u32)> = vec![(&[], 0); history.keys.len()];
    for i in
        (0..history.operations.len() as u32).filter(|&i| history.operations[i as usize].is_ok())
    {
        graph.registers(i)?;
        for Access { key, kind } in history.accesses(i) {
            let AccessKind::ReadList(Some(list)) = kind else { continue };
            let known = &mut longest[key.0 as usize];
            if list.len() > known.0.len() && list.starts_with(known.0) {
                *known = (list, i);
            } else if !known.0.starts_with(list) {
                graph.list(*key, list, i)?;
            }
        }
    }
    for (key, (list, i)) in (0..).map(Key).zip(longest) {
        graph.list(key, list, i)?;
    }
    graph.cycle().map_or(Ok(()), Err)
}

fn writes(history: &History) -> Map<(Key, Value), Writes> {
    let mut writes: Map<(Key, Value), Writes> = Map::default();
    let mut last_writer = vec![u32::MAX; history.keys.len()];
    for (i, operation) in (0u32..).zip(&history.operations) {
        for Access { key, kind } in history.accesses(i).iter().rev() {
            let (value, is_installed) = match *kind {
                AccessKind::Write(value) => {
                    let is_last = std::mem::replace(&mut last_writer[key.0 as usize], i) != i;
                    (value, is_last && value != history.initial && value != Value::NIL)
                }
                AccessKind::Append(value) => (value, true),
                _ => continue,
            };
            let known =
                writes.entry((*key, value)).or_insert(Writes { count: 0, installed_by: None });
            known.count += 1;
            known.installed_by =
                (known.count == 1 && is_installed && operation.is_ok()).then_some(i);
        }
    }
    writes
}

impl Graph<'_> {
    fn writes_of(&self, key: Key, value: Value, reader: u32) -> Result<Writes, Evidence> {
        let never = || {
            self.bad_read(key, value, reader, ", but no transaction wrote that value to that key")
        };
        self.writes.get(&(key, value)).copied().ok_or_else(never)
    }

    fn bad_read(&self, key: Key, value: Value, reader: u32, rest: &str) -> Evidence {
        let (value, key) = (quoted(self.history.value(value)), quoted(self.history.key(key)));
        evidence([reader], format!("{} read {value} in key {key}{rest}", who(self.history, reader)))
    }

    /// Adds the edges from the writers of the registers that a transaction read before it wrote
    /// them.
    fn registers(&mut self, i: u32) -> Result<(), Evidence> {
        let mut last_writes: Map<Key, Value> = Map::default();
        for &Access { key, ref kind } in self.history.accesses(i).iter().rev() {
            match *kind {
                AccessKind::Write(value) => _ = last_writes.entry(key).or_insert(value),
                AccessKind::Read(Some(value))
                    if *self.history.value(value) == Datum::Int(0)
                        && !self.writes.contains_key(&(key, value)) => {}
                AccessKind::Read(Some(value))
                    if value != self.history.initial && value != Value::NIL =>
                {
                    let writer =
                        self.writes_of(key, value, i)?.installed_by.filter(|writer| *writer != i);
                    if let (Some(writer), Some(&own)) = (writer, last_writes.get(&key)) {
                        self.edges.push(Overwrite {
                            earlier: (writer, value),
                            later: (i, own),
                            key,
                            shown_by: i,
                        });
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds the edges between the committed appends in a list.
    fn list(&mut self, key: Key, list: &[Value], reader: u32) -> Result<(), Evidence> {
        let mut counts: Map<Value, u32> = Map::default();
        let mut previous = None;
        for &value in list {
            let writes = self.writes_of(key, value, reader)?;
            let count = counts.entry(value).or_default();
            *count += 1;
            if *count > writes.count {
                return Err(self.bad_read(
                    key,
                    value,
                    reader,
                    " more often than it was appended: duplicate element",
                ));
            }
            let Some(later) = writes.installed_by.map(|writer| (writer, value)) else { continue };
            if let Some(earlier) = previous.replace(later).filter(|earlier| earlier.0 != later.0) {
                self.edges.push(Overwrite { earlier, later, key, shown_by: reader });
            }
        }
        Ok(())
    }

    fn cycle(&self) -> Option<Evidence> {
        let history = self.history;
        let count = history.operations.len() as u32;
        let pairs: Vec<(u32, u32)> =
            self.edges.iter().map(|edge| (edge.earlier.0, edge.later.0)).collect();
        let cycle = short_cycle::shortest(
            count,
            &pairs,
            &Order::new(count, &pairs, any_order).err()?,
            |_| 1,
        );
        let by_pair: Map<(u32, u32), &Overwrite> =
            pairs.iter().copied().zip(&self.edges).rev().collect();
        let next = cycle.iter().cycle().skip(1);
        let edges: Vec<&Overwrite> = cycle
            .iter()
            .zip(next)
            .filter_map(|(from, to)| by_pair.get(&(*from, *to)).copied())
            .collect();
        let write = |(by, value): (u32, Value)| {
            format!("{}'s write of {}", who(history, by), quoted(history.value(value)))
        };
        let step = |edge: &&Overwrite| {
            let (key, reader) = (quoted(history.key(edge.key)), who(history, edge.shown_by));
            format!(
                "in key {key}, a read by {reader} puts {} before {}",
                write(edge.earlier),
                write(edge.later)
            )
        };
        let reason =
            format!("{}: dirty write (G0)", edges.iter().map(step).collect::<Vec<_>>().join("; "));
        Some(evidence(edges.iter().flat_map(|edge| [edge.earlier.0, edge.shown_by]), reason))
    }
}
