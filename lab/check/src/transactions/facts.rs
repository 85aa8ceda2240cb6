//! Extracts what the replies of transactions prove: which of them happened, the write that each
//! read saw, and the order of appends.
//!
//! - A completed transaction happened; a failed one did not; one of unknown outcome did exactly if
//!   something that it wrote was read. (There is no evidence for the others, and without them every
//!   level is easier to satisfy.)
//! - A read saw the write of its value. If several wrote that value, or one wrote the initial
//!   value, it may have seen any of them: that is a [`Choice`], which the caller makes.
//! - A list contains the order of its appends, up to the longest read; for a register the order of
//!   writes is unknown.
//!
//! A read that no choice can explain is a [`Contradiction`] and violates every level: an aborted or
//! intermediate read (Adya's G1a and G1b), a value that was never written, lists that are not
//! prefixes of one another, a transaction that does not see its own writes.

use hashbrown::HashMap;

use super::anomaly::{Anomaly, Contradiction, FactsError};
use super::rows::Rows;
use super::written::{NONE, WriteStatus, Written};
use crate::history::{AccessKind, History, Key, Value};

/// The writer of what was there at first.
pub(super) const INITIAL: u32 = u32::MAX;

/// A read of another transaction's write, or of the initial value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) key: u32,
    /// The transaction that wrote it, or [`INITIAL`].
    pub(super) from: u32,
}

/// The order of appends to one list, from the longest read.
#[derive(Debug)]
pub(super) struct AppendOrder {
    pub(super) key: u32,
    /// The transaction of each element.
    pub(super) order: Vec<u32>,
    /// `(transaction, length)`: how much of the order each read saw, its own appends at the end
    /// left out.
    pub(super) reads: Vec<(u32, u32)>,
    /// The transaction that read the longest list.
    pub(super) longest_by: u32,
}

/// A read with several possible writes.
#[derive(Clone, Debug)]
pub(super) struct Choice {
    /// Position of the reader in the history, and what it read.
    pub(super) read: (u32, u32, Value),
    /// Positions of the writers in the history, or [`INITIAL`].
    pub(super) writers: Vec<u32>,
}

/// The writers chosen for reads that several writes explain, by reader, key and value.
pub(super) type Chosen = HashMap<(u32, u32, Value), u32, foldhash::fast::FixedState>;

/// Whether snapshot isolation is judged with the order within each process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Snapshots {
    /// A snapshot may be of any age.
    AnyAge,
    /// A snapshot contains all earlier transactions of its process, and all that they have seen.
    FollowSession,
}

/// The extracted facts. Transactions are numbered again, in the history's order, without those that
/// did not happen.
#[derive(Debug)]
pub(super) struct Facts {
    /// The position of each transaction in the history.
    pub(super) position: Vec<u32>,
    /// Whether the outcome of a transaction is unknown, so that nothing follows it in its session.
    pub(super) adrift: Vec<bool>,
    /// What each transaction read of others.
    pub(super) reads: Rows<Read>,
    /// The keys that each transaction wrote, ascending.
    pub(super) writes: Rows<u32>,
    /// The lists.
    pub(super) lists: Vec<AppendOrder>,
    /// How many keys there are.
    pub(super) keys: usize,
    /// A transaction that read one key twice and saw two writes: fine for read committed alone.
    pub(super) unrepeatable: Option<Contradiction>,
    /// Reads that several writes explain.
    pub(super) choices: Vec<Choice>,
    pub(super) snapshots: Snapshots,
}

/// The state of a list while its reads are processed.
#[derive(Clone, Default)]
struct Longest<'a> {
    list: &'a [Value],
    by: u32,
    reads: Vec<(u32, u32)>,
}

/// A transaction's own changes to a key so far; valid only with its stamp.
#[derive(Clone, Copy)]
struct OwnWrites {
    stamp: u32,
    /// The last value written, for a register.
    value: Value,
    /// How many elements were appended, for a list.
    appended: u32,
    /// Whose write was seen first.
    seen: Option<u32>,
}

struct Reader<'a> {
    history: &'a History,
    written: Written,
    chosen: &'a Chosen,
    own: Vec<OwnWrites>,
    lists: Vec<Longest<'a>>,
    /// `(reader, read)`, both ends as positions in the history.
    reads: Vec<(u32, Read)>,
    unrepeatable: Option<Contradiction>,
    choices: Vec<Choice>,
}

impl Facts {
    /// Goes through a history, with writers chosen for reads that several writes explain; where
    /// none is chosen the latest is taken.
    pub(super) fn of(history: &History, chosen: &Chosen) -> Result<Facts, FactsError> {
        let written = Written::of(history)?;
        let keys = history.keys.len();
        let own = OwnWrites { stamp: NONE, value: Value::NIL, appended: 0, seen: None };
        let mut reader = Reader {
            history,
            chosen,
            own: vec![own; keys],
            lists: vec![Longest::default(); if written.lists { keys } else { 0 }],
            reads: Vec::with_capacity(history.operations.len()),
            unrepeatable: None,
            choices: Vec::new(),
            written,
        };
        for i in
            (0..history.operations.len() as u32).filter(|&i| history.operations[i as usize].is_ok())
        {
            reader.transaction(i)?;
        }
        reader.finish()
    }

    pub(super) fn len(&self) -> usize {
        self.position.len()
    }

    /// Whether no register was read.
    pub(super) fn only_lists(&self) -> bool {
        let mut list = vec![false; self.keys];
        self.lists.iter().for_each(|known| list[known.key as usize] = true);
        (0..self.len() as u32)
            .all(|reader| self.reads.row(reader).iter().all(|read| list[read.key as usize]))
    }

    pub(super) fn wrote(&self, transaction: u32, key: u32) -> bool {
        let keys = self.writes.row(transaction);
        if keys.len() <= 8 { keys.contains(&key) } else { keys.binary_search(&key).is_ok() }
    }
}

impl<'a> Reader<'a> {
    fn transaction(&mut self, i: u32) -> Result<(), FactsError> {
        let history = self.history;
        for access in history.accesses(i) {
            let key = access.key.0;
            if self.own[key as usize].stamp != i {
                self.own[key as usize] =
                    OwnWrites { stamp: i, value: Value::NIL, appended: 0, seen: None };
            }
            let own = &mut self.own[key as usize];
            match &access.kind {
                AccessKind::Write(value) => {
                    own.value = *value;
                    own.appended = 1;
                }
                AccessKind::Append(_) => own.appended += 1,
                AccessKind::Read(None) | AccessKind::ReadList(None) => {}
                // An empty list is nothing, too.
                AccessKind::Read(Some(Value::NIL)) if self.written.is_list(key) => {
                    self.list(i, key, &[])?
                }
                AccessKind::ReadList(Some(list)) if self.written.is_list(key) => {
                    self.list(i, key, list)?
                }
                AccessKind::ReadList(Some(list)) if list.is_empty() => {
                    self.register(i, key, Value::NIL)?
                }
                AccessKind::Read(Some(value)) if !self.written.is_list(key) => {
                    self.register(i, key, *value)?;
                }
                _ => {
                    return Err(FactsError::Unclear("one key is read as a list and as a register"));
                }
            }
        }
        Ok(())
    }

    fn register(&mut self, i: u32, key: u32, value: Value) -> Result<(), FactsError> {
        let own = self.own[key as usize];
        if own.appended > 0 {
            if own.value == value {
                return Ok(());
            }
            return Err(Contradiction::new(Anomaly::Internal, &[i], key).into());
        }
        let initial = value == self.history.initial || value == Value::NIL;
        let (mut first, mut rest) = (initial.then_some(INITIAL), Vec::new());
        let mut other = None;
        for write in self.written.of_value(key, value) {
            match write.fate {
                WriteStatus::Final if write.by != i => match first {
                    None => first = Some(write.by),
                    Some(first) if rest.is_empty() => rest = vec![first, write.by],
                    Some(_) => rest.push(write.by),
                },
                _ if write.by == i => other = other.or(Some((Anomaly::FutureRead, i))),
                WriteStatus::Final | WriteStatus::Overwritten => {
                    other = Some((Anomaly::Intermediate, write.by))
                }
                WriteStatus::Failed => other = Some((Anomaly::Aborted, write.by)),
            }
        }
        let Some(mut from) = first else {
            let (anomaly, by) = other.unwrap_or((Anomaly::NeverWritten, i));
            return Err(Contradiction::new(anomaly, &[i, by], key).into());
        };
        if !rest.is_empty() {
            let read = (i, key, value);
            from = self.chosen.get(&read).copied().unwrap_or_else(|| self.likeliest(i, &rest));
            self.choices.push(Choice { read, writers: rest });
        }
        self.saw(i, key, from);
        Ok(())
    }

    /// The latest writer that was called before the reader was answered.
    fn likeliest(&self, i: u32, writers: &[u32]) -> u32 {
        let completed = self.history.operations[i as usize].completed;
        let called = |writer: &&u32| {
            **writer != INITIAL && self.history.operations[**writer as usize].invoked <= completed
        };
        writers.iter().filter(called).max().copied().unwrap_or(writers[0])
    }

    fn saw(&mut self, i: u32, key: u32, from: u32) {
        match self.own[key as usize].seen {
            Some(seen) if seen == from => return,
            Some(seen) if self.unrepeatable.is_none() => {
                let others = [i, seen, from].map(|other| if other == INITIAL { i } else { other });
                self.unrepeatable = Some(Contradiction::new(Anomaly::Unrepeatable, &others, key));
            }
            Some(_) => {}
            None => self.own[key as usize].seen = Some(from),
        }
        self.reads.push((i, Read { key, from }));
    }

    fn list(&mut self, i: u32, key: u32, list: &'a [Value]) -> Result<(), FactsError> {
        let known = &mut self.lists[key as usize];
        let (short, long) =
            if list.len() > known.list.len() { (known.list, list) } else { (list, known.list) };
        if !long.starts_with(short) {
            return Err(Contradiction::new(Anomaly::TwoOrders, &[known.by, i], key).into());
        }
        if list.len() > known.list.len() {
            (known.list, known.by) = (list, i);
        }
        // What the transaction itself appended so far stands at the end, or anywhere if others came
        // between.
        let mine = |value: &Value| self.written.of_value(key, *value).any(|write| write.by == i);
        let appended = self.own[key as usize].appended as usize;
        let (mut length, mut own) = (list.len(), 0);
        if appended > 0 || self.written.appends_later(self.history, i, key) {
            own = list.iter().filter(|value| mine(value)).count();
            while length > 0 && mine(&list[length - 1]) {
                length -= 1;
            }
        }
        if own != appended {
            let anomaly = if own < appended { Anomaly::Internal } else { Anomaly::FutureRead };
            return Err(Contradiction::new(anomaly, &[i], key).into());
        }
        let from = match length.checked_sub(1) {
            None => INITIAL,
            Some(last) => self.writer(i, key, list[last])?,
        };
        let reads = &mut self.lists[key as usize].reads;
        if reads.last() != Some(&(i, length as u32)) {
            reads.push((i, length as u32));
        }
        self.saw(i, key, from);
        Ok(())
    }

    /// Who appended the last element that a read saw of others.
    fn writer(&self, i: u32, key: u32, value: Value) -> Result<u32, FactsError> {
        let mut writes =
            self.written.of_value(key, value).filter(|write| write.fate != WriteStatus::Failed);
        match (writes.next(), writes.next()) {
            (Some(_), Some(_)) => Err(FactsError::Unclear("an element was appended twice")),
            (Some(write), None) if write.fate == WriteStatus::Final => Ok(write.by),
            (Some(write), None) => {
                Err(Contradiction::new(Anomaly::Intermediate, &[i, write.by], key).into())
            }
            (None, _) => {
                let failed = self.written.of_value(key, value).next();
                let anomaly =
                    if failed.is_some() { Anomaly::Aborted } else { Anomaly::NeverWritten };
                Err(Contradiction::new(anomaly, &[i, failed.map_or(i, |write| write.by)], key)
                    .into())
            }
        }
    }

    /// The order of a list's appends, as positions in the history.
    fn order(&self, key: u32) -> Result<Vec<u32>, FactsError> {
        let known = &self.lists[key as usize];
        let mut order = Vec::with_capacity(known.list.len());
        let mut seen: HashMap<Value, (), foldhash::fast::FixedState> = HashMap::default();
        for value in known.list {
            let mut writes = self
                .written
                .of_value(key, *value)
                .filter(|write| write.fate != WriteStatus::Failed);
            let (first, second) = (writes.next(), writes.next());
            if second.is_some() {
                return Err(FactsError::Unclear("an element was appended twice"));
            }
            let Some(write) = first else {
                let failed = self.written.of_value(key, *value).next();
                let anomaly =
                    if failed.is_some() { Anomaly::Aborted } else { Anomaly::NeverWritten };
                let by = failed.map_or(known.by, |write| write.by);
                return Err(Contradiction::new(anomaly, &[known.by, by], key).into());
            };
            if seen.insert(*value, ()).is_some() {
                return Err(
                    Contradiction::new(Anomaly::Duplicate, &[known.by, write.by], key).into()
                );
            }
            order.push(write.by);
        }
        Ok(order)
    }

    fn finish(mut self) -> Result<Facts, FactsError> {
        let history = self.history;
        let mut orders = Vec::new();
        for key in 0..self.lists.len() as u32 {
            if !self.lists[key as usize].reads.is_empty() {
                orders.push((key, self.order(key)?));
            }
        }
        // Numbers for the transactions that happened.
        let mut number: Vec<u32> = history
            .operations
            .iter()
            .map(|operation| if operation.is_ok() { 0 } else { NONE })
            .collect();
        let from = self.reads.iter().map(|(_, read)| read.from).filter(|from| *from != INITIAL);
        from.chain(orders.iter().flat_map(|(_, order)| order.iter().copied()))
            .for_each(|i| number[i as usize] = 0);
        let position: Vec<u32> =
            (0..number.len() as u32).filter(|&i| number[i as usize] != NONE).collect();
        position.iter().enumerate().for_each(|(at, &i)| number[i as usize] = at as u32);
        let numbered = |i: u32| if i == INITIAL { INITIAL } else { number[i as usize] };

        let reads = self
            .reads
            .iter()
            .map(|&(i, read)| (numbered(i), Read { key: read.key, from: numbered(read.from) }));
        let mut writes: Vec<(u32, u32)> = Vec::with_capacity(position.len());
        let mut last = vec![NONE; history.keys.len()];
        for (at, &i) in position.iter().enumerate() {
            for access in history.accesses(i) {
                let (AccessKind::Write(_) | AccessKind::Append(_), Key(key)) =
                    (&access.kind, access.key)
                else {
                    continue;
                };
                if last[key as usize] != at as u32 {
                    last[key as usize] = at as u32;
                    writes.push((at as u32, key));
                }
            }
        }
        let mut writes = Rows::new(position.len(), writes.iter().copied());
        writes.sort_rows();
        let lists = orders.into_iter().map(|(key, order)| {
            let known = std::mem::take(&mut self.lists[key as usize]);
            AppendOrder {
                key,
                order: order.into_iter().map(numbered).collect(),
                reads: known.reads.into_iter().map(|(i, length)| (numbered(i), length)).collect(),
                longest_by: numbered(known.by),
            }
        });
        Ok(Facts {
            lists: lists.collect(),
            adrift: position.iter().map(|&i| !history.operations[i as usize].is_ok()).collect(),
            reads: Rows::new(position.len(), reads),
            writes,
            keys: history.keys.len(),
            unrepeatable: self.unrepeatable,
            choices: self.choices,
            snapshots: Snapshots::AnyAge,
            position,
        })
    }
}
