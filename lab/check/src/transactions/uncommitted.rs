//! Read uncommitted: the writes of committed transactions form no cycle (Adya's PL-1, which forbids
//! the dirty write, G0).
//!
//! A version is what a committed transaction leaves in a key: its last write of a register, or any
//! of its appends. The graph has an edge from the writer of a version to the writer of a later one.
//!
//! At this level reads may return uncommitted and intermediate values, so this check cannot share
//! the other levels' matching of reads with writes, which fails at such a read. Reads still reveal
//! the order of writes: a list has the order of its appends, and a transaction that reads a
//! register and then writes it overwrites what it read. For example, the reads x=[1 2] and y=[4 3]
//! are a dirty write if one transaction appended 1 and 3, and another 2 and 4.
//!
//! A read of a value that nobody wrote, or of an element twice, violates this level like every
//! other. The check is one pass over the history and a topological sort, so it is about linear.

use super::{short_cycle, topological};
use crate::budget::Budget;
use crate::describe::words::quoted;
use crate::evidence::{evidence, timed_finding, who};
use crate::history::{Access, AccessKind, Datum, History, Key, ModelKind, Value};
use crate::verdict::{Evidence, Exhausted, Finding, Limit, Property, Report, Verdict};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// The verdict on a history of transactions whose other levels are in `report`.
pub(crate) fn judge(history: &History, report: &Report, budget: &Budget<'_>) -> Finding {
    let run = |algorithm, check: fn(&History) -> Verdict| {
        timed_finding(Property::ReadUncommitted, algorithm, history, budget, check)
    };
    // Read committed forbids dirty writes too, so its verdict saves the check if it holds.
    if report.implied(Property::ReadCommitted) == Some(true) {
        run("implied by read_committed", |_| Verdict::holds())
    } else if history.model == ModelKind::Bank {
        run("none", |_| {
            let progress = "transfers do not say what they read".into();
            Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress })
        })
    } else {
        run("write dependencies", |history| match check(history) {
            Ok(()) => Verdict::holds(),
            Err(evidence) => Verdict::Violated(evidence),
        })
    }
}

/// All writes of one value to one key, whatever their outcome.
#[derive(Clone, Copy)]
struct Writes {
    count: u32,
    /// The writer, if the value was written only once and that write is a version. Otherwise it is
    /// `None` and the value gives no edges, because a guess at the writer could close a false
    /// cycle.
    installed_by: Option<u32>,
    /// Whether some read of a list returned the value.
    is_listed: bool,
}

/// A value and the transaction that wrote it.
#[derive(Clone, Copy)]
struct Version {
    writer: u32,
    value: Value,
}

/// An edge: one version of a key precedes another, as a read by `shown_by` proves.
#[derive(Clone, Copy)]
struct Overwrite {
    earlier: Version,
    later: Version,
    key: Key,
    shown_by: u32,
}

/// The longest read of a list so far.
#[derive(Clone, Copy)]
struct LongestRead<'a> {
    list: &'a [Value],
    reader: u32,
}

struct Graph<'a> {
    history: &'a History,
    writes: Map<(Key, Value), Writes>,
    edges: Vec<Overwrite>,
}

fn check(history: &History) -> Result<(), Evidence> {
    let mut graph = Graph { history, writes: index_writes(history), edges: Vec::new() };
    // A key that is never read as a list keeps the empty list, whose `reader` is never used.
    let mut longest_reads = vec![LongestRead { list: &[], reader: 0 }; history.keys.len()];
    for (reader, operation) in (0u32..).zip(&history.operations) {
        // Only a successful transaction has a reply that says what it read, and is known to have
        // committed.
        if !operation.is_ok() {
            continue;
        }
        graph.add_registers(reader)?;
        for Access { key, kind } in history.accesses(reader) {
            let AccessKind::ReadList(Some(list)) = kind else { continue };
            // A read such as [1 2 3] has all edges of its prefix [1 2]. So only the longest read of
            // each list is kept, and its edges are added after this loop.
            let longest = &mut longest_reads[key.0 as usize];
            let extends_longest = list.len() > longest.list.len() && list.starts_with(longest.list);
            if extends_longest {
                *longest = LongestRead { list, reader };
            } else if !longest.list.starts_with(list) {
                // The read diverges, as [1 4] does from [1 2 3], so it has edges of its own. That
                // is no violation by itself, because 4 may be an append that was rolled back.
                graph.add_list(*key, list, reader)?;
            }
        }
    }
    for (key, longest) in (0..).map(Key).zip(&longest_reads) {
        graph.add_list(key, longest.list, longest.reader)?;
    }
    graph.add_unread_appends(&longest_reads);
    match graph.cycle() {
        Some(cycle) => Err(graph.dirty_write(&cycle)),
        None => Ok(()),
    }
}

fn index_writes(history: &History) -> Map<(Key, Value), Writes> {
    let mut index: Map<(Key, Value), Writes> = Map::default();
    // For each register, the last transaction met that writes it; `u32::MAX` before the first.
    let mut last_writer = vec![u32::MAX; history.keys.len()];
    for (writer, operation) in (0u32..).zip(&history.operations) {
        // Backwards, so that the first write met of each key is the final one.
        for Access { key, kind } in history.accesses(writer).iter().rev() {
            let (value, is_version) = match *kind {
                // Only a transaction's last write of a register is a version. A write of the
                // initial value is left out too: a read of that value may have come before it.
                AccessKind::Write(value) => {
                    let is_final = last_writer[key.0 as usize] != writer;
                    last_writer[key.0 as usize] = writer;
                    (value, is_final && !is_initial(history, value))
                }
                // A later append does not replace an earlier one, so each is a version.
                AccessKind::Append(value) => (value, true),
                _ => continue,
            };
            let writes = index.entry((*key, value)).or_insert(Writes {
                count: 0,
                installed_by: None,
                is_listed: false,
            });
            writes.count += 1;
            // A value that was written twice does not show which write a read saw. And only a
            // successful transaction is known to have committed: at this level, a read of its value
            // does not prove that.
            let identifies_writer = writes.count == 1 && is_version && operation.is_ok();
            writes.installed_by = identifies_writer.then_some(writer);
        }
    }
    index
}

/// Whether a register can hold this value without any write. Nil stands for a missing key, whatever
/// the history's initial value is.
fn is_initial(history: &History, value: Value) -> bool {
    value == history.initial || value == Value::NIL
}

impl Graph<'_> {
    /// The writes of a value that `reader` read. Fails if there is none.
    fn writes_of(&self, key: Key, value: Value, reader: u32) -> Result<Writes, Evidence> {
        match self.writes.get(&(key, value)) {
            Some(&writes) => Ok(writes),
            None => {
                let fault = ", but no transaction wrote that value to that key";
                Err(self.bad_read(key, value, reader, fault))
            }
        }
    }

    fn bad_read(&self, key: Key, value: Value, reader: u32, fault: &str) -> Evidence {
        let name = who(self.history, reader);
        let value = quoted(self.history.value(value));
        let key = quoted(self.history.key(key));
        evidence([reader], format!("{name} read {value} in key {key}{fault}"))
    }

    /// Adds an edge for each register that a transaction read and later wrote.
    fn add_registers(&mut self, transaction: u32) -> Result<(), Evidence> {
        let history = self.history;
        // Backwards, so that at each read this has the final write of each key that follows it.
        let mut later_writes: Map<Key, Value> = Map::default();
        for &Access { key, ref kind } in history.accesses(transaction).iter().rev() {
            let value = match *kind {
                AccessKind::Read(Some(value)) => value,
                AccessKind::Write(value) => {
                    later_writes.entry(key).or_insert(value);
                    continue;
                }
                _ => continue,
            };
            // A read of the initial value needs no writer, and so gives no edge.
            if is_initial(history, value) {
                continue;
            }
            // Many stores return 0 for a missing key. So a 0 that nobody wrote is not reported as
            // an invented value, even if the history has another initial value.
            let is_default_zero =
                *history.value(value) == Datum::Int(0) && !self.writes.contains_key(&(key, value));
            if is_default_zero {
                continue;
            }
            // Any other value must have been written, even if the read gives no edge.
            let writes = self.writes_of(key, value, transaction)?;
            // A transaction that read another's version and then wrote the key has replaced that
            // version. A read of its own write says nothing about other transactions.
            if let Some(writer) = writes.installed_by
                && writer != transaction
                && let Some(&own_value) = later_writes.get(&key)
            {
                let earlier = Version { writer, value };
                let later = Version { writer: transaction, value: own_value };
                self.edges.push(Overwrite { earlier, later, key, shown_by: transaction });
            }
        }
        Ok(())
    }

    /// Adds the edges between neighbouring committed appends in a list that `reader` read.
    fn add_list(&mut self, key: Key, list: &[Value], reader: u32) -> Result<(), Evidence> {
        let mut occurrences: Map<Value, u32> = Map::default();
        let mut previous: Option<Version> = None;
        for &value in list {
            // Unlike a register, a list has no initial value, so every element needs an append. It
            // may occur as often as it was appended.
            let writes = self.writes_of(key, value, reader)?;
            self.writes.insert((key, value), Writes { is_listed: true, ..writes });
            let count = occurrences.entry(value).or_default();
            *count += 1;
            if *count > writes.count {
                let fault = " more often than it was appended: duplicate element";
                return Err(self.bad_read(key, value, reader, fault));
            }
            // An element without one certain, committed writer is skipped. `previous` stays,
            // because the elements on both sides of it are still in order.
            let Some(writer) = writes.installed_by else { continue };
            let later = Version { writer, value };
            // Two appends of one transaction give no edge, which would be a cycle by itself.
            if let Some(earlier) = previous
                && earlier.writer != writer
            {
                self.edges.push(Overwrite { earlier, later, key, shown_by: reader });
            }
            previous = Some(later);
        }
        Ok(())
    }

    /// Puts an append that no read returned after the longest read of its list, if that read shows
    /// an earlier append of the same transaction. If T appended 1 and 2, the read `[1 3]` puts 3
    /// before 2.
    fn add_unread_appends(&mut self, longest_reads: &[LongestRead<'_>]) {
        let mut newest: Vec<Option<Version>> = vec![None; longest_reads.len()];
        let mut shown: Map<(Key, Value), u32> = Map::default();
        for (key, longest) in (0..).map(Key).zip(longest_reads) {
            for &value in longest.list {
                let Some(writer) = self.writes[&(key, value)].installed_by else { continue };
                newest[key.0 as usize] = Some(Version { writer, value });
                shown.insert((key, value), writer);
            }
        }
        // For each list, the last transaction met that has an append in the longest read.
        let mut last_shown = vec![None; longest_reads.len()];
        for writer in 0..self.history.operations.len() as u32 {
            for &Access { key, ref kind } in self.history.accesses(writer) {
                let AccessKind::Append(value) = *kind else { continue };
                let at = key.0 as usize;
                if shown.get(&(key, value)) == Some(&writer) {
                    last_shown[at] = Some(writer);
                } else if last_shown[at] == Some(writer)
                    && !self.writes[&(key, value)].is_listed
                    && let Some(earlier) = newest[at]
                    && earlier.writer != writer
                {
                    let later = Version { writer, value };
                    let shown_by = longest_reads[at].reader;
                    self.edges.push(Overwrite { earlier, later, key, shown_by });
                }
            }
        }
    }

    /// The edges of a short cycle, if there is a cycle.
    fn cycle(&self) -> Option<Vec<&Overwrite>> {
        let nodes = self.history.operations.len() as u32;
        let pairs: Vec<(u32, u32)> =
            self.edges.iter().map(|edge| (edge.earlier.writer, edge.later.writer)).collect();
        let cyclic = topological::cyclic_nodes(nodes, &pairs);
        if cyclic.is_empty() {
            return None;
        }
        // The closure says which nodes count towards the length of a cycle. Here all do, because
        // every node is a transaction.
        let writers = short_cycle::shortest(nodes, &pairs, &cyclic, |_| true);

        // Several keys or reads may order the same two writers. Any one of them proves the edge, so
        // the first is cited.
        let mut first_edge: Map<(u32, u32), &Overwrite> = Map::default();
        for (&pair, edge) in pairs.iter().zip(&self.edges) {
            first_edge.entry(pair).or_insert(edge);
        }
        let mut cycle = Vec::new();
        for (at, &earlier) in writers.iter().enumerate() {
            let later = writers[(at + 1) % writers.len()];
            cycle.push(first_edge[&(earlier, later)]);
        }
        Some(cycle)
    }

    /// The evidence for a cycle: its writers, and the readers that show its edges.
    fn dirty_write(&self, cycle: &[&Overwrite]) -> Evidence {
        let clauses: Vec<String> = cycle.iter().map(|edge| self.clause(edge)).collect();
        let reason = format!("{}: dirty write (G0)", clauses.join("; "));
        // The later writer of each edge is the earlier writer of the next, so none is left out.
        evidence(cycle.iter().flat_map(|edge| [edge.earlier.writer, edge.shown_by]), reason)
    }

    fn clause(&self, edge: &Overwrite) -> String {
        let history = self.history;
        let write = |Version { writer, value }| {
            format!("{}'s write of {}", who(history, writer), quoted(history.value(value)))
        };
        let key = quoted(history.key(edge.key));
        let reader = who(history, edge.shown_by);
        let earlier = write(edge.earlier);
        let later = write(edge.later);
        format!("in key {key}, a read by {reader} puts {earlier} before {later}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::Reader;

    #[test]
    fn an_unread_append_follows_the_list_that_shows_its_transaction() {
        let check_read = |list: &str| {
            let text = format!(
                r#"
{{"process":0,"f":"txn","value":[["append","x",1],["append","x",2]],"start":0,"end":9}}
{{"process":1,"f":"txn","value":[["append","x",3]],"start":0,"end":9}}
{{"process":2,"f":"txn","value":[["r","x",{list}]],"start":0,"end":9}}
"#
            );
            let options = crate::formats::Options::default();
            let histories = Reader::new(options.clone()).read_all(text.as_bytes(), "lists");
            check(&histories.expect("a history")[0]).err().map(|evidence| evidence.operations)
        };
        assert_eq!(check_read("[1,3]"), Some(vec![0, 1, 2]));
        for list in ["[1]", "[3]", "[3,1]", "[1,2,3]"] {
            assert_eq!(check_read(list), None, "{list}");
        }
    }
}
