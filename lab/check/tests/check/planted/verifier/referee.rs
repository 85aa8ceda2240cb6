//! Brute force: checks the isolation levels of a handful of transactions by their definitions.
//!
//! The real algorithms infer dependencies from the reads. This module infers nothing and shares no
//! code with them: it enumerates every execution that a definition allows, in factorial time. Lists
//! only grow, so every read returns a prefix of the final list.
//!
//! An order *replays* if every read gets its recorded result when the transactions run in that
//! order. A *session* is the sequence of one process's transactions. A transaction *depends* on
//! another if it reads or overwrites the other's version of a key. An *anti-dependency* puts a
//! reader before the transaction that overwrote the version that it read. The levels are:
//!
//! - serializable: some order of the transactions replays. For linearizable it must also respect
//!   real time, and for sequential the sessions.
//! - snapshot isolation: some sequence of snapshots and commits replays, in which no two concurrent
//!   transactions write the same key.
//! - repeatable read: some order of each key's versions gives no cycle of dependencies and
//!   anti-dependencies (Adya's PL-2.99).
//! - read committed: the same without anti-dependencies (Adya's PL-2).
//! - causal, read atomic: there is an order of all transactions in which each sees some of the
//!   earlier ones, and reads the last of the writes that it sees (Cerone et al.).

use synod_check::history::*;
use synod_check::verdict::Level;

/// One access, with the key's number and what was written or read.
#[derive(Clone, Debug, PartialEq)]
enum Step {
    Write(usize, Value),
    Append(usize, Value),
    Read(usize, Value),
    List(usize, Vec<Value>),
}

#[derive(Clone, Debug)]
struct Txn {
    steps: Vec<Step>,
    process: u32,
    invoked: i64,
    completed: i64,
    /// False if the outcome is unknown.
    is_committed: bool,
}

/// The state of a key, which is used either as a register or as a list.
#[derive(Clone, Debug, PartialEq)]
struct Cell {
    value: Value,
    list: Vec<Value>,
}

type State = Vec<Cell>;

/// Whether a history satisfies a level. A transaction of unknown outcome may or may not have
/// committed, so every subset of those is tried.
pub(crate) fn holds(history: &History, level: Level) -> bool {
    let all: Vec<Txn> = history.operations.iter().filter_map(txn).collect();
    let unknown: Vec<usize> = (0..all.len()).filter(|&i| !all[i].is_committed).collect();
    let start = vec![Cell { value: history.initial, list: Vec::new() }; history.keys.len()];
    (0..1u32 << unknown.len()).any(|subset| {
        let is_kept = |i: usize| match unknown.iter().position(|&other| other == i) {
            Some(at) => contains(subset, at),
            None => true,
        };
        let txns: Vec<Txn> =
            (0..all.len()).filter(|&i| is_kept(i)).map(|i| all[i].clone()).collect();
        holds_if_all_commit(&txns, &start, level)
    })
}

fn holds_if_all_commit(txns: &[Txn], start: &State, level: Level) -> bool {
    match level {
        Level::Linearizable => serial(txns, start, 0, &|a, b| a.completed < b.invoked),
        Level::Sequential => serial(txns, start, 0, &in_session),
        Level::Serializable => serial(txns, start, 0, &|_, _| false),
        Level::SnapshotIsolation => {
            snapshots(txns, start, &mut Vec::new(), &mut vec![None; txns.len()])
        }
        Level::RepeatableRead | Level::ReadCommitted => {
            let has_anti_dependencies = level == Level::RepeatableRead;
            Graph { txns, start, has_anti_dependencies, edges: Vec::new() }.order_versions(0)
        }
        Level::Causal => some_order(txns, |order| {
            keeps_sessions(txns, order)
                && causal_views(txns, start, order, 0, &mut vec![0; txns.len()])
        }),
        Level::ReadAtomic => some_order(txns, |order| atomic_views(txns, start, order)),
        _ => panic!("no level of transactions: {level:?}"),
    }
}

/// Whether a set with a bit for each position has this position.
fn contains(set: u32, position: usize) -> bool {
    set & (1 << position) != 0
}

/// `None` for a transaction that failed. Reads without a result are dropped.
fn txn(operation: &Operation) -> Option<Txn> {
    let accesses = match (&operation.outcome, &operation.call) {
        (Outcome::Failed, _) => return None,
        (Outcome::Ok(Reply::Txn(accesses)), _) | (_, Call::Txn(accesses)) => accesses,
        _ => panic!("transactions only"),
    };
    let steps = accesses.iter().filter_map(|access| {
        let key = access.key.0 as usize;
        match &access.kind {
            AccessKind::Write(value) => Some(Step::Write(key, *value)),
            AccessKind::Append(value) => Some(Step::Append(key, *value)),
            AccessKind::Read(value) => value.map(|value| Step::Read(key, value)),
            AccessKind::ReadList(list) => list.as_ref().map(|list| Step::List(key, list.to_vec())),
        }
    });
    Some(Txn {
        steps: steps.collect(),
        process: operation.process.0,
        invoked: operation.invoked,
        completed: operation.completed,
        is_committed: operation.is_ok(),
    })
}

/// Whether `a` precedes `b` in one process. A transaction of unknown outcome precedes nothing,
/// because it may take effect at any later time.
fn in_session(a: &Txn, b: &Txn) -> bool {
    a.process == b.process && a.is_committed && a.invoked < b.invoked
}

/// The state after a transaction; `None` if one of its reads contradicts the state.
fn run(txn: &Txn, state: &State) -> Option<State> {
    let mut state = state.clone();
    for step in &txn.steps {
        match step {
            Step::Write(key, value) => state[*key].value = *value,
            Step::Append(key, value) => state[*key].list.push(*value),
            Step::Read(key, value) if state[*key].value != *value => return None,
            Step::List(key, list) if state[*key].list != *list => return None,
            _ => {}
        }
    }
    Some(state)
}

/// Applies the writes of a transaction, and ignores its reads.
fn apply_writes(txn: &Txn, state: &mut State) {
    for step in &txn.steps {
        match step {
            Step::Write(key, value) => state[*key].value = *value,
            Step::Append(key, value) => state[*key].list.push(*value),
            _ => {}
        }
    }
}

/// Whether the transactions that are not in the set `done` replay in an order that respects
/// `before`.
fn serial(txns: &[Txn], state: &State, done: u32, before: &dyn Fn(&Txn, &Txn) -> bool) -> bool {
    let left = || (0..txns.len()).filter(|&i| !contains(done, i));
    for i in left() {
        let must_wait = left().any(|j| j != i && before(&txns[j], &txns[i]));
        if !must_wait
            && let Some(after) = run(&txns[i], state)
            && serial(txns, &after, done | 1 << i, before)
        {
            return true;
        }
    }
    left().next().is_none()
}

fn writes(txn: &Txn, key: usize) -> bool {
    txn.steps
        .iter()
        .any(|step| matches!(step, Step::Write(of, _) | Step::Append(of, _) if *of == key))
}

/// Whether a partial execution under snapshot isolation can be completed. In each step one
/// transaction takes its snapshot or commits. `commits` has the transactions that committed, in
/// order, each with the state after it. `begun` has the number of commits before each snapshot.
fn snapshots(
    txns: &[Txn],
    start: &State,
    commits: &mut Vec<(usize, State)>,
    begun: &mut Vec<Option<usize>>,
) -> bool {
    if commits.len() == txns.len() {
        return true;
    }
    for i in 0..txns.len() {
        match begun[i] {
            None => {
                let state = commits.last().map_or(start, |(_, state)| state);
                if run(&txns[i], state).is_none() {
                    continue;
                }
                begun[i] = Some(commits.len());
                if snapshots(txns, start, commits, begun) {
                    return true;
                }
                begun[i] = None;
            }
            Some(since) if commits.iter().all(|(other, _)| *other != i) => {
                // The first committer wins: a transaction cannot commit if one that committed since
                // its snapshot wrote one of the same keys.
                let conflict = commits[since..].iter().any(|(other, _)| {
                    (0..start.len()).any(|key| writes(&txns[i], key) && writes(&txns[*other], key))
                });
                if conflict {
                    continue;
                }
                let mut state = commits.last().map_or(start, |(_, state)| state).clone();
                apply_writes(&txns[i], &mut state);
                commits.push((i, state));
                if snapshots(txns, start, commits, begun) {
                    return true;
                }
                commits.pop();
            }
            Some(_) => {}
        }
    }
    false
}

fn permutations(items: &[usize]) -> Vec<Vec<usize>> {
    if items.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (at, &first) in items.iter().enumerate() {
        let rest = [&items[..at], &items[at + 1..]].concat();
        all.extend(permutations(&rest).into_iter().map(|rest| [vec![first], rest].concat()));
    }
    all
}

/// Whether a graph has no cycle, which is so if all nodes can be removed, each when no other
/// remaining node has an edge to it. An edge from a node to itself is ignored.
fn acyclic(count: usize, edges: &[(usize, usize)]) -> bool {
    let mut left: Vec<usize> = (0..count).collect();
    loop {
        let has_predecessor = |node: &usize| {
            edges.iter().any(|(from, to)| to == node && from != to && left.contains(from))
        };
        let Some(at) = left.iter().position(|node| !has_predecessor(node)) else { break };
        left.remove(at);
    }
    left.is_empty()
}

/// The last value that a transaction writes to a register.
fn last_write(txn: &Txn, key: usize) -> Option<Value> {
    txn.steps.iter().rev().find_map(|step| match step {
        Step::Write(of, value) if *of == key => Some(*value),
        _ => None,
    })
}

fn appended(txn: &Txn, key: usize) -> Vec<Value> {
    let of_key = |step: &Step| match step {
        Step::Append(of, value) if *of == key => Some(*value),
        _ => None,
    };
    txn.steps.iter().filter_map(of_key).collect()
}

/// A search for an order of each key's versions whose dependencies have no cycle (Adya).
struct Graph<'a> {
    txns: &'a [Txn],
    start: &'a State,
    /// Whether a reader must precede the next writer of its key: PL-2.99 if so, and PL-2 if not.
    has_anti_dependencies: bool,
    /// The dependencies that follow from the choices made so far.
    edges: Vec<(usize, usize)>,
}

impl Graph<'_> {
    /// Tries every order of the writers of `key`, and then of each later key.
    fn order_versions(&mut self, key: usize) -> bool {
        let txns = self.txns;
        if key == self.start.len() {
            return acyclic(txns.len(), &self.edges);
        }
        let writers: Vec<usize> = (0..txns.len()).filter(|&i| writes(&txns[i], key)).collect();
        let mut steps = txns.iter().flat_map(|txn| &txn.steps);
        let is_list =
            steps.any(|step| matches!(step, Step::Append(of, _) | Step::List(of, _) if *of == key));
        for order in permutations(&writers) {
            let known = self.edges.len();
            self.edges.extend(order.windows(2).map(|pair| (pair[0], pair[1])));
            let found = if is_list {
                self.add_list_reads(key, &order) && self.order_versions(key + 1)
            } else {
                external_reads(txns, key)
                    .is_some_and(|reads| self.choose_sources(key, &order, &reads))
            };
            self.edges.truncate(known);
            if found {
                return true;
            }
        }
        false
    }

    /// Tries every version that each read of a register can have returned: the initial one, or the
    /// last write of another transaction. Then continues with the next key.
    fn choose_sources(&mut self, key: usize, order: &[usize], reads: &[(usize, Value)]) -> bool {
        let Some((&(reader, value), rest)) = reads.split_first() else {
            return self.order_versions(key + 1);
        };
        let txns = self.txns;
        let written = order.iter().filter_map(|&i| Some((Some(i), last_write(&txns[i], key)?)));
        let versions = std::iter::once((None, self.start[key].value)).chain(written);
        for (at, (writer, version)) in versions.enumerate() {
            if version != value || writer == Some(reader) {
                continue;
            }
            let known = self.edges.len();
            if let Some(writer) = writer {
                self.edges.push((writer, reader));
            }
            // The versions start with the initial one, so `order[at..]` has the writers of those
            // after the version that was read.
            if self.has_anti_dependencies
                && let Some(&next) = order[at..].iter().find(|&&next| next != reader)
            {
                self.edges.push((reader, next));
            }
            let found = self.choose_sources(key, order, rest);
            self.edges.truncate(known);
            if found {
                return true;
            }
        }
        false
    }

    /// Adds the dependencies of all reads of a list; false if one contradicts this order of
    /// writers.
    fn add_list_reads(&mut self, key: usize, order: &[usize]) -> bool {
        let txns = self.txns;
        // The final list, with the writer of each element.
        let mut all: Vec<(usize, Value)> = Vec::new();
        for &writer in order {
            all.extend(appended(&txns[writer], key).into_iter().map(|value| (writer, value)));
        }
        for (reader, txn) in txns.iter().enumerate() {
            let mut own_appends = 0;
            for step in &txn.steps {
                let list = match step {
                    Step::List(of, list) if *of == key => list,
                    Step::Append(of, _) if *of == key => {
                        own_appends += 1;
                        continue;
                    }
                    _ => continue,
                };
                let is_prefix = list.len() <= all.len()
                    && all.iter().zip(list).all(|((_, one), other)| one == other);
                if !is_prefix {
                    return false;
                }
                let (seen, unseen) = all.split_at(list.len());
                // A transaction sees exactly those of its own appends that precede the read.
                if seen.iter().filter(|(writer, _)| *writer == reader).count() != own_appends {
                    return false;
                }
                if let Some((writer, value)) = seen.iter().rfind(|(writer, _)| *writer != reader) {
                    // A read must not end among the appends of another transaction (Adya's G1b).
                    let is_intermediate = appended(&txns[*writer], key).last() != Some(value);
                    if is_intermediate {
                        return false;
                    }
                    self.edges.push((*writer, reader));
                }
                if self.has_anti_dependencies
                    && let Some((next, _)) = unseen.iter().find(|(writer, _)| *writer != reader)
                {
                    self.edges.push((reader, *next));
                }
            }
        }
        true
    }
}

/// The reads of a register that precede their transaction's own writes, as reader and value. `None`
/// if a later read does not return the transaction's own last write.
fn external_reads(txns: &[Txn], key: usize) -> Option<Vec<(usize, Value)>> {
    let mut reads = Vec::new();
    for (reader, txn) in txns.iter().enumerate() {
        let mut own = None;
        for step in &txn.steps {
            match step {
                Step::Write(of, value) if *of == key => own = Some(*value),
                Step::Read(of, value) if *of == key => match own {
                    Some(own) if own != *value => return None,
                    Some(_) => {}
                    None => reads.push((reader, *value)),
                },
                _ => {}
            }
        }
    }
    Some(reads)
}

/// Whether an order of all transactions fits the reads of lists and is accepted by `has_views`.
///
/// As in Cerone et al., each transaction has a *view*: a set of those before it in the order, whose
/// writes it sees. A view has a bit for each position in the order.
fn some_order(txns: &[Txn], has_views: impl Fn(&[usize]) -> bool) -> bool {
    let all: Vec<usize> = (0..txns.len()).collect();
    permutations(&all).iter().any(|order| lists_are_prefixes(txns, order) && has_views(order))
}

/// Whether every read of a list is a prefix of the final list that this order gives.
fn lists_are_prefixes(txns: &[Txn], order: &[usize]) -> bool {
    txns.iter().flat_map(|txn| &txn.steps).all(|step| {
        let Step::List(key, list) = step else { return true };
        let all: Vec<Value> = order.iter().flat_map(|&i| appended(&txns[i], *key)).collect();
        all.starts_with(list)
    })
}

fn keeps_sessions(txns: &[Txn], order: &[usize]) -> bool {
    (0..order.len())
        .all(|at| !order[at..].iter().any(|&later| in_session(&txns[later], &txns[order[at]])))
}

/// Whether a view explains the reads of the transaction at position `at` of the order.
fn explains(txns: &[Txn], start: &State, order: &[usize], at: usize, view: u32) -> bool {
    let mut state = start.clone();
    for position in (0..at).filter(|&position| contains(view, position)) {
        apply_writes(&txns[order[position]], &mut state);
    }
    run(&txns[order[at]], &state).is_some()
}

/// Read atomic: each transaction has some view, whatever the views of the others are.
fn atomic_views(txns: &[Txn], start: &State, order: &[usize]) -> bool {
    (0..order.len()).all(|at| (0..1u32 << at).any(|view| explains(txns, start, order, at, view)))
}

/// Causal: whether each transaction from position `at` on has a view that explains its reads. The
/// view must contain the earlier transactions of its session, and also the view of each transaction
/// that it contains. `views` has the choices for the earlier positions.
fn causal_views(
    txns: &[Txn],
    start: &State,
    order: &[usize],
    at: usize,
    views: &mut [u32],
) -> bool {
    let Some(&i) = order.get(at) else { return true };
    for view in 0..1u32 << at {
        let mut needed = 0;
        for position in 0..at {
            if in_session(&txns[order[position]], &txns[i]) {
                needed |= 1 << position;
            }
            if contains(view, position) {
                needed |= views[position];
            }
        }
        if needed & !view != 0 || !explains(txns, start, order, at, view) {
            continue;
        }
        views[at] = view;
        if causal_views(txns, start, order, at + 1, views) {
            return true;
        }
    }
    false
}
