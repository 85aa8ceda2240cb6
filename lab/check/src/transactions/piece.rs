//! Reduces a history of transactions to the smallest part that still violates a level.
//!
//! A violating part proves that the whole violates, if each read keeps its value or is ignored: an
//! order of the whole, without the removed transactions, is an order of the part. So a read is
//! ignored if its writer (or any of several possible ones) was removed, and elements of removed
//! transactions are removed from lists.

use hashbrown::{HashMap, HashSet};

use super::facts::{Facts, INITIAL};
use crate::history::{
    Access, AccessKind, Call, History, Key, Operation, Outcome, Reply, Table, Value,
};

/// How many accesses all trials together may look at.
const WORK_MAX: usize = 2_000_000;

/// How often others are looked for who wrote the same values as those in a piece.
const ROUNDS_MAX: usize = 4;

/// So many transactions are few enough to be left at that.
const FEW: usize = 4;

/// Where the reduction begins.
#[derive(Clone, Copy)]
enum End {
    First,
    Last,
}

type Count = HashMap<(Key, Value), u32, foldhash::fast::FixedState>;

/// A part of a history.
pub(super) struct Piece {
    pub(super) history: History,
    /// The position of each operation in the whole.
    pub(super) origin: Vec<u32>,
    /// The number of each key in the whole.
    pub(super) keys: Vec<Key>,
}

impl Piece {
    /// The transactions `keep` of a history (ascending), by themselves; with those that may also
    /// have written what they read.
    pub(super) fn of(history: &History, keep: &[u32]) -> Piece {
        let mut keep = keep.to_vec();
        for _ in 0..ROUNDS_MAX {
            let (piece, others) = Piece::among(history, &keep);
            if others.is_empty() {
                return piece;
            }
            keep.extend(others);
            keep.sort_unstable();
            keep.dedup();
        }
        Piece::among(history, &keep).0
    }

    /// The piece, and who else wrote what a read in it saw.
    fn among(history: &History, keep: &[u32]) -> (Piece, Vec<u32>) {
        let mut piece = history.restricted(keep);
        for operation in &mut piece.operations {
            if let Outcome::Ok(Reply::Txn(accesses)) = &operation.outcome {
                operation.call = Call::Txn(accesses.clone());
            }
        }
        // How often what these read was written, in the whole history.
        let mut written = Count::default();
        for access in piece.operations.iter().flat_map(asked) {
            let mut read = |value: &Value| _ = written.insert((access.key, *value), 0);
            match &access.kind {
                AccessKind::Read(value) => value.iter().for_each(&mut read),
                AccessKind::ReadList(list) => {
                    list.iter().flat_map(|list| list.iter()).for_each(&mut read)
                }
                AccessKind::Write(_) | AccessKind::Append(_) => {}
            }
        }
        let mut inside: Vec<(Key, Value)> = Vec::new();
        let mut outside: Vec<(u32, (Key, Value))> = Vec::new();
        for i in 0..history.operations.len() as u32 {
            if history.operations[i as usize].outcome == Outcome::Failed {
                continue;
            }
            for access in history.accesses(i) {
                if let AccessKind::Write(value) | AccessKind::Append(value) = access.kind
                    && let Some(count) = written.get_mut(&(access.key, value))
                {
                    *count += 1;
                    match keep.binary_search(&i) {
                        Ok(_) => inside.push((access.key, value)),
                        Err(_) => outside.push((i, (access.key, value))),
                    }
                }
            }
        }
        let explained = |(key, value): &(Key, Value)| {
            *value == history.initial || *value == Value::NIL || inside.contains(&(*key, *value))
        };
        let others =
            outside.iter().filter(|(_, written)| explained(written)).map(|(i, _)| *i).collect();
        silence(&mut piece.operations, &written);
        let keys = rename(&mut piece);
        (Piece { history: piece, origin: keep.to_vec(), keys }, others)
    }

    fn with(&self, operations: Vec<Operation>, origin: Vec<u32>) -> Piece {
        let mut written = Count::default();
        for operation in &self.history.operations {
            count_writes(operation, &mut written);
        }
        let mut history = self.history.restricted(&[]);
        history.operations = operations;
        silence(&mut history.operations, &written);
        Piece { history, origin, keys: self.keys.clone() }
    }

    fn without(&self, from: usize, to: usize) -> Piece {
        let keep = |i: &usize| *i < from || *i >= to;
        let kept: Vec<usize> = (0..self.origin.len()).filter(keep).collect();
        self.with(
            kept.iter().map(|&i| self.history.operations[i].clone()).collect(),
            kept.iter().map(|&i| self.origin[i]).collect(),
        )
    }

    /// Removes transactions, many at once, for as long as the rest violates. The result depends on
    /// what is tried first, so a large one is reduced from the other end as well. The remaining
    /// transactions keep all their accesses, which the name of the anomaly depends on.
    pub(super) fn smallest(self, violates: &mut dyn FnMut(&History) -> bool) -> Piece {
        let forward = self.again().cut_down(End::First, violates);
        if forward.origin.len() <= FEW {
            return forward;
        }
        let backward = self.cut_down(End::Last, violates);
        if backward.origin.len() < forward.origin.len() { backward } else { forward }
    }

    fn again(&self) -> Piece {
        Piece {
            history: self.history.clone(),
            origin: self.origin.clone(),
            keys: self.keys.clone(),
        }
    }

    fn cut_down(mut self, end: End, violates: &mut dyn FnMut(&History) -> bool) -> Piece {
        let mut work = 0;
        let mut trial = |piece: &Piece| {
            work +=
                piece.history.operations.iter().map(|operation| 4 + size(operation)).sum::<usize>();
            work <= WORK_MAX && violates(&piece.history)
        };
        let mut chunk = self.origin.len().div_ceil(2).max(1);
        loop {
            let (mut at, before) = (0, self.origin.len());
            while at < self.origin.len() {
                let to = (at + chunk).min(self.origin.len());
                let less = match end {
                    End::First => self.without(at, to),
                    End::Last => self.without(self.origin.len() - to, self.origin.len() - at),
                };
                if trial(&less) {
                    self = less;
                } else {
                    at = to;
                }
            }
            if chunk == 1 && self.origin.len() == before {
                break;
            }
            chunk = chunk.div_ceil(2);
        }
        self
    }
}

fn size(operation: &Operation) -> usize {
    asked(operation).len()
}

/// The accesses of an operation of a piece, where call and answer are alike.
fn asked(operation: &Operation) -> &[Access] {
    match &operation.call {
        Call::Txn(accesses) => accesses,
        _ => &[],
    }
}

fn count_writes(operation: &Operation, written: &mut Count) {
    for access in asked(operation) {
        if let AccessKind::Write(value) | AccessKind::Append(value) = access.kind {
            *written.entry((access.key, value)).or_default() += 1;
        }
    }
}

/// Reads of values of which not all writes are there any more say nothing.
fn silence(operations: &mut [Operation], before: &Count) {
    let mut now = Count::default();
    operations.iter().for_each(|operation| count_writes(operation, &mut now));
    let gone: HashSet<(Key, Value), foldhash::fast::FixedState> = before
        .iter()
        .filter(|(written, count)| now.get(*written).copied().unwrap_or(0) < **count)
        .map(|(written, _)| *written)
        .collect();
    if gone.is_empty() {
        return;
    }
    for operation in operations {
        let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome else { continue };
        for access in accesses.iter_mut() {
            let key = access.key;
            match &mut access.kind {
                AccessKind::Read(value)
                    if value.is_some_and(|value| gone.contains(&(key, value))) =>
                {
                    *value = None
                }
                AccessKind::ReadList(Some(list))
                    if list.iter().any(|value| gone.contains(&(key, *value))) =>
                {
                    *list = list
                        .iter()
                        .copied()
                        .filter(|value| !gone.contains(&(key, *value)))
                        .collect();
                }
                _ => {}
            }
        }
    }
}

/// Numbers the few keys of a piece again, so that nothing is as large as the whole.
fn rename(piece: &mut History) -> Vec<Key> {
    let names = std::mem::take(&mut piece.keys);
    let mut keys = Table::default();
    let mut old = Vec::new();
    let mut rename = |accesses: &mut [Access]| {
        for access in accesses {
            let new = Key(keys.intern(names.get(access.key.0).clone()));
            if new.0 as usize == old.len() {
                old.push(access.key);
            }
            access.key = new;
        }
    };
    for operation in &mut piece.operations {
        operation.key = Key(0);
        if let Call::Txn(accesses) = &mut operation.call {
            rename(accesses);
        }
        if let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome {
            rename(accesses);
        }
    }
    piece.keys = keys;
    old
}

/// The positions of some transactions, and of those that the proof needs: the writers of their
/// reads, the readers of unknown outcomes, and the reads that show the order of a list.
pub(super) fn with_sources(facts: &Facts, transactions: Vec<u32>) -> Vec<u32> {
    let mut all: HashSet<u32, foldhash::fast::FixedState> = transactions.iter().copied().collect();
    let mut positions: Vec<u32> = Vec::new();
    for &transaction in &transactions {
        for read in facts.reads.row(transaction) {
            all.extend(Some(read.from).filter(|from| *from != INITIAL));
            let choices = facts.choices.iter().filter(|choice| {
                choice.read.0 == facts.position[transaction as usize] && choice.read.1 == read.key
            });
            positions.extend(
                choices.flat_map(|choice| choice.writers.iter().copied()).filter(|i| *i != INITIAL),
            );
        }
    }
    for list in &facts.lists {
        if !list.order.is_empty()
            && transactions.iter().any(|writer| facts.wrote(*writer, list.key))
        {
            all.insert(list.longest_by);
        }
    }
    let adrift: Vec<u32> =
        all.iter().copied().filter(|transaction| facts.adrift[*transaction as usize]).collect();
    if !adrift.is_empty() {
        for reader in 0..facts.len() as u32 {
            let saw = facts.reads.row(reader).iter().any(|read| adrift.contains(&read.from));
            if saw {
                all.insert(reader);
            }
        }
        for list in &facts.lists {
            if list.order.iter().any(|writer| adrift.contains(writer)) {
                all.insert(list.longest_by);
            }
        }
    }
    positions.extend(all.iter().map(|transaction| facts.position[*transaction as usize]));
    positions.sort_unstable();
    positions.dedup();
    positions
}
