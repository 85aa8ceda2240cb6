//! Brute force: checks the isolation levels of a handful of transactions by their definitions.
//!
//! It shares no code with the real algorithms. Lists only grow: every read returns a prefix of the
//! final list.
//!
//! - serializable (strict, by session, plain): some order of the transactions replays
//! - repeatable read: some order of each key's versions whose dependencies have no cycle (Adya)
//! - snapshot isolation: some sequence of snapshots and commits replays, and the first to commit
//!   wins
//! - causal, read atomic: some order of all transactions, of which each returns the last write that
//!   it sees (Cerone et al.)
//! - read committed: some order of versions without a cycle of reads and overwrites (Adya)

use synod_check::history::*;
use synod_check::verdict::Level;

/// One access, with the key's number and what was written or read.
#[derive(Clone, Debug, PartialEq)]
enum Act {
    Write(usize, Value),
    Append(usize, Value),
    Read(usize, Value),
    List(usize, Vec<Value>),
}

#[derive(Clone, Debug)]
struct Txn {
    acts: Vec<Act>,
    process: u32,
    invoked: i64,
    completed: i64,
    sure: bool,
}

/// The state of a key.
#[derive(Clone, Debug, PartialEq)]
struct Cell {
    value: Value,
    list: Vec<Value>,
}

type State = Vec<Cell>;

/// Whether the level holds.
pub(crate) fn holds(history: &History, level: Level) -> bool {
    let all: Vec<Txn> = history.operations.iter().filter_map(txn).collect();
    let unsure: Vec<usize> = (0..all.len()).filter(|&i| !all[i].sure).collect();
    let keys = history.keys.len();
    (0..1u32 << unsure.len()).any(|set| {
        let kept =
            |i: usize| unsure.iter().position(|&u| u == i).is_none_or(|at| set & (1 << at) != 0);
        let txns: Vec<Txn> = (0..all.len()).filter(|&i| kept(i)).map(|i| all[i].clone()).collect();
        let start = vec![Cell { value: history.initial, list: Vec::new() }; keys];
        match level {
            Level::Linearizable => serial(&txns, &start, 0, &|a, b| a.completed < b.invoked),
            Level::Sequential => serial(&txns, &start, 0, &|a, b| in_session(a, b)),
            Level::Serializable => serial(&txns, &start, 0, &|_, _| false),
            Level::SnapshotIsolation => {
                snapshots(&txns, &start, &mut Vec::new(), &mut vec![None; txns.len()])
            }
            Level::RepeatableRead => dependencies(&txns, &start, true),
            Level::ReadCommitted => dependencies(&txns, &start, false),
            Level::Causal => visible(&txns, &start, true),
            Level::ReadAtomic => visible(&txns, &start, false),
            _ => panic!("no level of transactions: {level:?}"),
        }
    })
}

fn txn(operation: &Operation) -> Option<Txn> {
    let accesses = match (&operation.outcome, &operation.call) {
        (Outcome::Failed, _) => return None,
        (Outcome::Ok(Reply::Txn(accesses)), _) | (_, Call::Txn(accesses)) => accesses,
        _ => panic!("transactions only"),
    };
    let acts = accesses.iter().filter_map(|access| {
        let key = access.key.0 as usize;
        match &access.kind {
            AccessKind::Write(value) => Some(Act::Write(key, *value)),
            AccessKind::Append(value) => Some(Act::Append(key, *value)),
            AccessKind::Read(value) => value.map(|value| Act::Read(key, value)),
            AccessKind::ReadList(list) => list.as_ref().map(|list| Act::List(key, list.to_vec())),
        }
    });
    Some(Txn {
        acts: acts.collect(),
        process: operation.process.0,
        invoked: operation.invoked,
        completed: operation.completed,
        sure: operation.is_ok(),
    })
}

fn in_session(a: &Txn, b: &Txn) -> bool {
    a.process == b.process && a.sure && a.invoked < b.invoked
}

/// The state after a transaction, if its reads agree with the one before.
fn run(txn: &Txn, state: &State) -> Option<State> {
    let mut state = state.clone();
    for act in &txn.acts {
        match act {
            Act::Write(key, value) => state[*key].value = *value,
            Act::Append(key, value) => state[*key].list.push(*value),
            Act::Read(key, value) if state[*key].value != *value => return None,
            Act::List(key, list) if state[*key].list != *list => return None,
            _ => {}
        }
    }
    Some(state)
}

fn serial(txns: &[Txn], state: &State, done: u32, before: &dyn Fn(&Txn, &Txn) -> bool) -> bool {
    let left = |i: &usize| done & (1 << i) == 0;
    let mut rest = (0..txns.len()).filter(left).peekable();
    if rest.peek().is_none() {
        return true;
    }
    rest.any(|i| {
        (0..txns.len()).filter(left).all(|j| j == i || !before(&txns[j], &txns[i]))
            && run(&txns[i], state).is_some_and(|after| serial(txns, &after, done | 1 << i, before))
    })
}

fn writes(txn: &Txn, key: usize) -> bool {
    txn.acts.iter().any(|act| matches!(act, Act::Write(of, _) | Act::Append(of, _) if *of == key))
}

/// `commits`: who committed, in order, and the state then. `begun`: how many had when each
/// transaction took its snapshot.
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
                let conflict = commits[since..].iter().any(|(other, _)| {
                    (0..start.len()).any(|key| writes(&txns[i], key) && writes(&txns[*other], key))
                });
                if conflict {
                    continue;
                }
                let mut state = commits.last().map_or(start, |(_, state)| state).clone();
                for act in &txns[i].acts {
                    match act {
                        Act::Write(key, value) => state[*key].value = *value,
                        Act::Append(key, value) => state[*key].list.push(*value),
                        _ => {}
                    }
                }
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

fn acyclic(count: usize, edges: &[(usize, usize)]) -> bool {
    let mut left: Vec<usize> = (0..count).collect();
    while let Some(at) =
        left.iter().position(|i| !edges.iter().any(|(a, b)| b == i && a != b && left.contains(a)))
    {
        left.remove(at);
    }
    left.is_empty()
}

/// The last value that a transaction writes to a register.
fn last_write(txn: &Txn, key: usize) -> Option<Value> {
    txn.acts.iter().rev().find_map(|act| match act {
        Act::Write(of, value) if *of == key => Some(*value),
        _ => None,
    })
}

fn appended(txn: &Txn, key: usize) -> Vec<Value> {
    let of_key = |act: &Act| match act {
        Act::Append(of, value) if *of == key => Some(*value),
        _ => None,
    };
    txn.acts.iter().filter_map(of_key).collect()
}

/// Adya: some order of each key's versions without a forbidden circle. With anti-dependencies it is
/// PL-2.99, without them PL-2.
fn dependencies(txns: &[Txn], start: &State, anti: bool) -> bool {
    by_key(txns, start, anti, 0, &mut Vec::new())
}

fn by_key(
    txns: &[Txn],
    start: &State,
    anti: bool,
    key: usize,
    edges: &mut Vec<(usize, usize)>,
) -> bool {
    if key == start.len() {
        return acyclic(txns.len(), edges);
    }
    let writers: Vec<usize> = (0..txns.len()).filter(|&i| writes(&txns[i], key)).collect();
    let list = txns.iter().any(|txn| {
        txn.acts
            .iter()
            .any(|act| matches!(act, Act::Append(of, _) | Act::List(of, _) if *of == key))
    });
    permutations(&writers).into_iter().any(|order| {
        let known = edges.len();
        edges.extend(order.windows(2).map(|pair| (pair[0], pair[1])));
        let found = if list {
            read_lists(txns, anti, key, &order, edges) && by_key(txns, start, anti, key + 1, edges)
        } else {
            let mut reads = Vec::new();
            for (i, txn) in txns.iter().enumerate() {
                let (mut own, mut sees) = (None, true);
                for act in &txn.acts {
                    match act {
                        Act::Write(of, value) if *of == key => own = Some(*value),
                        Act::Read(of, value) if *of == key => match own {
                            Some(own) => sees &= own == *value,
                            None => reads.push((i, *value)),
                        },
                        _ => {}
                    }
                }
                if !sees {
                    edges.truncate(known);
                    return false;
                }
            }
            read_registers(txns, start, anti, key, &order, &reads, edges)
        };
        edges.truncate(known);
        found
    })
}

/// Each read of a register returned the last write of some transaction, or what was there at first.
fn read_registers(
    txns: &[Txn],
    start: &State,
    anti: bool,
    key: usize,
    order: &[usize],
    reads: &[(usize, Value)],
    edges: &mut Vec<(usize, usize)>,
) -> bool {
    let Some((&(reader, value), rest)) = reads.split_first() else {
        return by_key(txns, start, anti, key + 1, edges);
    };
    let versions = std::iter::once((None, start[key].value))
        .chain(order.iter().filter_map(|&i| Some((Some(i), last_write(&txns[i], key)?))));
    versions.enumerate().any(|(at, (writer, version))| {
        if version != value || writer == Some(reader) {
            return false;
        }
        let known = edges.len();
        edges.extend(writer.map(|writer| (writer, reader)));
        if anti {
            edges.extend(
                order[at..]
                    .iter()
                    .filter(|next| **next != reader)
                    .take(1)
                    .map(|next| (reader, *next)),
            );
        }
        let found = read_registers(txns, start, anti, key, order, rest, edges);
        edges.truncate(known);
        found
    })
}

/// Each read of a list is a beginning of the final one, up to a last element of some transaction,
/// with the reader's own so far.
fn read_lists(
    txns: &[Txn],
    anti: bool,
    key: usize,
    order: &[usize],
    edges: &mut Vec<(usize, usize)>,
) -> bool {
    let all: Vec<(usize, Value)> = order
        .iter()
        .flat_map(|&i| appended(&txns[i], key).into_iter().map(move |value| (i, value)))
        .collect();
    txns.iter().enumerate().all(|(reader, txn)| {
        let mut own = 0;
        txn.acts.iter().all(|act| match act {
            Act::Append(of, _) if *of == key => {
                own += 1;
                true
            }
            Act::List(of, list) if *of == key => {
                let begins = list.len() <= all.len()
                    && all.iter().zip(list).all(|((_, one), other)| one == other);
                let shown = &all[..list.len().min(all.len())];
                let others = shown.iter().rev().find(|(writer, _)| *writer != reader);
                let complete = others.is_none_or(|(writer, value)| {
                    appended(&txns[*writer], key).last() == Some(value)
                });
                edges.extend(others.map(|(writer, _)| (*writer, reader)));
                if anti {
                    let next = all[shown.len()..].iter().find(|(writer, _)| *writer != reader);
                    edges.extend(next.map(|(writer, _)| (reader, *writer)));
                }
                begins
                    && complete
                    && shown.iter().filter(|(writer, _)| *writer == reader).count() == own
            }
            _ => true,
        })
    })
}

/// Cerone et al.: an order of all transactions in which each sees some of those before it, and of
/// each key the last of these.
fn visible(txns: &[Txn], start: &State, causal: bool) -> bool {
    let all: Vec<usize> = (0..txns.len()).collect();
    permutations(&all).into_iter().any(|order| {
        let begins = order.iter().all(|i| beginnings(txns, &order, *i));
        let keeps_sessions = || {
            let late = |at: usize| {
                order[at..].iter().any(|later| in_session(&txns[*later], &txns[order[at]]))
            };
            !(0..order.len()).any(late)
        };
        begins
            && if causal {
                keeps_sessions() && past(txns, start, &order, 0, &mut vec![0; txns.len()])
            } else {
                // What one sees is nothing to the others.
                (0..order.len())
                    .all(|at| (0..1u32 << at).any(|set| explains(txns, start, &order, at, set)))
            }
    })
}

/// Whether a transaction reads what those of a set of earlier ones wrote, in order.
fn explains(txns: &[Txn], start: &State, order: &[usize], at: usize, set: u32) -> bool {
    let mut state = start.clone();
    for &other in
        order[..at].iter().enumerate().filter(|(place, _)| set & (1 << place) != 0).map(|(_, i)| i)
    {
        for act in &txns[other].acts {
            match act {
                Act::Write(key, value) => state[*key].value = *value,
                Act::Append(key, value) => state[*key].list.push(*value),
                _ => {}
            }
        }
    }
    run(&txns[order[at]], &state).is_some()
}

/// Goes along the order and gives each transaction every set of earlier ones that contains its
/// session and what its members saw.
fn past(txns: &[Txn], start: &State, order: &[usize], at: usize, seen: &mut Vec<u32>) -> bool {
    let Some(&i) = order.get(at) else { return true };
    (0..1u32 << at).any(|set| {
        let needed = (0..at).fold(0, |needed, place| {
            let session = in_session(&txns[order[place]], &txns[i]);
            let known = if set & (1 << place) != 0 { seen[place] } else { 0 };
            needed | known | u32::from(session) << place
        });
        if needed & !set != 0 || !explains(txns, start, order, at, set) {
            return false;
        }
        seen[at] = set;
        past(txns, start, order, at + 1, seen)
    })
}

fn beginnings(txns: &[Txn], order: &[usize], i: usize) -> bool {
    txns[i].acts.iter().all(|act| match act {
        Act::List(key, list) => {
            let all: Vec<Value> = order.iter().flat_map(|&i| appended(&txns[i], *key)).collect();
            all.starts_with(list)
        }
        _ => true,
    })
}
