//! Derives the [`Facts`] of a history, by matching each read with the write of its value.
//!
//! - A successful transaction took effect, and a failed one did not. One of unknown outcome counts
//!   exactly if one of its writes was read. Nothing proves that the others took effect, and every
//!   level is easier to satisfy without them.
//! - A read saw the write of its value. If several transactions wrote that value, or one wrote the
//!   initial value, the read is ambiguous. The caller can choose its writer, or leave it open.
//! - A list shows the order of its appends, as in Elle: a read of `[1 2]` proves that 1 was
//!   appended before 2. So all reads of a list must be prefixes of the longest one.
//!
//! A read that no write explains is a [`Contradiction`], and violates every level. Examples are the
//! aborted and the intermediate read (Adya's G1a and G1b), and a value that was never written.
//!
//! The cost is linear in the size of the history. Transactions are named by
//! their positions in the history until the last step, which numbers them for the facts.

use hashbrown::{HashMap, HashSet};

use super::anomaly::{Anomaly, Contradiction, FactsError};
use super::facts::{
    Ambiguity, AmbiguousRead, AppendOrder, ChosenWriters, Facts, INITIAL, ListRead, OpenRead, Read,
    ReadId, Snapshots,
};
use super::rows::Rows;
use super::written::{Write, WriteIndex, WriteStatus};
use crate::history::{AccessKind, History, Value};

/// No transaction.
const NONE: u32 = u32::MAX;

/// Derives the facts, with the likeliest writer for each ambiguous read.
pub(super) fn facts_of(history: &History) -> Result<Facts, FactsError> {
    facts_with(history, Ambiguity::Assume(&ChosenWriters::default()))
}

/// Derives the facts. Whether that succeeds does not depend on `ambiguity`.
pub(super) fn facts_with(history: &History, ambiguity: Ambiguity<'_>) -> Result<Facts, FactsError> {
    let index = WriteIndex::of(history)?;
    let keys = history.keys.len();
    let mut extractor = Extractor {
        history,
        ambiguity,
        repeated: Vec::new(),
        repeated_index: HashMap::default(),
        own: vec![OwnAccesses::of(NONE); keys],
        lists: vec![ListReads::default(); if index.has_lists() { keys } else { 0 }],
        reads: Vec::with_capacity(history.operations.len()),
        unrepeatable: None,
        ambiguous: Vec::new(),
        index,
    };
    // Only a successful transaction has a reply that says what it read.
    for (position, operation) in (0u32..).zip(&history.operations) {
        if operation.is_ok() {
            extractor.add_transaction(position)?;
        }
    }
    extractor.finish()
}

/// The reads of one list so far.
#[derive(Clone, Default)]
struct ListReads<'a> {
    /// The longest list that was read. All other reads are its prefixes.
    longest: &'a [Value],
    /// The transaction that read `longest`. It has no meaning while `longest` is empty.
    longest_reader: u32,
    reads: Vec<ListRead>,
    /// The latest transaction so far that appends to the list. It is set before that transaction's
    /// reads are examined, so it also reveals an append that comes after a read.
    last_appender: Option<u32>,
}

/// What one transaction has done with one key so far.
#[derive(Clone, Copy)]
struct OwnAccesses {
    /// Whose accesses these are. The next transaction that uses the key starts over, which spares
    /// clearing all keys after each transaction.
    transaction: u32,
    /// The number of its writes or appends.
    writes: u32,
    /// The last value that it wrote to a register.
    last_written: Value,
    /// The writer that its first read of the key saw.
    first_seen: Option<u32>,
}

impl OwnAccesses {
    fn of(transaction: u32) -> OwnAccesses {
        OwnAccesses { transaction, writes: 0, last_written: Value::NIL, first_seen: None }
    }
}

struct Extractor<'a> {
    history: &'a History,
    index: WriteIndex,
    ambiguity: Ambiguity<'a>,
    /// The possible writers of each value that has several, ascending. All reads of a value share
    /// one list, because a copy for each would take quadratic memory.
    repeated: Vec<Vec<u32>>,
    /// The index in `repeated`, by key and value.
    repeated_index: HashMap<(u32, Value), u32, foldhash::fast::FixedState>,
    /// By key.
    own: Vec<OwnAccesses>,
    /// By key. It is empty if the history has no lists.
    lists: Vec<ListReads<'a>>,
    /// Each read with its reader.
    reads: Vec<(u32, Read)>,
    unrepeatable: Option<Contradiction>,
    ambiguous: Vec<AmbiguousRead>,
}

impl<'a> Extractor<'a> {
    /// Finds the writers for the reads of one successful transaction.
    fn add_transaction(&mut self, transaction: u32) -> Result<(), FactsError> {
        let history = self.history;
        self.note_appends(transaction);
        for access in history.accesses(transaction) {
            let key = access.key.0;
            let own = &mut self.own[key as usize];
            if own.transaction != transaction {
                *own = OwnAccesses::of(transaction);
            }
            let is_list = self.index.is_list(key);
            match &access.kind {
                AccessKind::Write(value) => {
                    own.last_written = *value;
                    own.writes += 1;
                }
                AccessKind::Append(_) => own.writes += 1,
                // A read without a recorded result shows nothing.
                AccessKind::Read(None) | AccessKind::ReadList(None) => {}
                AccessKind::Read(Some(value)) if !is_list => {
                    self.add_register_read(transaction, key, *value)?;
                }
                AccessKind::ReadList(Some(list)) if is_list => {
                    self.add_list_read(transaction, key, list)?;
                }
                // The read has the other form than its key. That is accepted for nil and the empty
                // list, because both mean that the key was never written.
                AccessKind::Read(Some(Value::NIL)) => self.add_list_read(transaction, key, &[])?,
                AccessKind::ReadList(Some(list)) if list.is_empty() => {
                    self.add_register_read(transaction, key, Value::NIL)?;
                }
                // A list was read as one value, or a register as a list with elements.
                _ => {
                    return Err(FactsError::Unclear("one key is read as a list and as a register"));
                }
            }
        }
        Ok(())
    }

    fn add_register_read(&mut self, reader: u32, key: u32, value: Value) -> Result<(), FactsError> {
        // After its own write a transaction must read that write, which says nothing about others.
        let own = self.own[key as usize];
        if own.writes > 0 {
            if own.last_written == value {
                return Ok(());
            }
            return Err(Contradiction::new(Anomaly::Internal, &[reader], key).into());
        }

        let read = ReadId { reader, key, value };
        let from = match self.possible_writers(read)? {
            PossibleWriters::One(writer) => writer,
            // A key that was never written may be read as nil or as the initial value, say 0.
            // Suppose that R reads both x=nil and x=0, and W writes x=0. The initial state explains
            // both reads, so W is not tried as the writer of the 0:
            // - With W, the two reads would have different writers. That is a non-repeatable read,
            //   which violates every level but read committed.
            // - For read committed, W would only add the requirement that W precedes R.
            PossibleWriters::Several(_) if self.reads_initial_both_ways(read) => INITIAL,
            PossibleWriters::Several(writers) => {
                self.ambiguous.push(AmbiguousRead { read, writers });
                let Ambiguity::Assume(chosen) = self.ambiguity else { return Ok(()) };
                match chosen.get(&read) {
                    Some(&writer) => writer,
                    None => self.likeliest_writer(reader, &self.repeated[writers as usize]),
                }
            }
        };
        self.record_read(reader, key, from);
        Ok(())
    }

    /// Whether `read` returned nil or the history's initial value, and its transaction read the
    /// other of the two as well, before it wrote the key.
    fn reads_initial_both_ways(&self, read: ReadId) -> bool {
        let initial = self.history.initial;
        let has_two_forms = initial != Value::NIL;
        let is_initial = read.value == initial || read.value == Value::NIL;
        if !has_two_forms || !is_initial {
            return false;
        }
        let other = if read.value == initial { Value::NIL } else { initial };
        let accesses = self.history.accesses(read.reader).iter();
        for access in accesses.filter(|access| access.key.0 == read.key) {
            match &access.kind {
                // Later reads return this write, and say nothing about the initial state.
                AccessKind::Write(_) => return false,
                AccessKind::Read(Some(value)) if *value == other => return true,
                // The empty list stands for nil. The list need not be examined, because
                // `add_transaction` rejects any other list as the value of a register.
                AccessKind::ReadList(Some(_)) if other == Value::NIL => return true,
                _ => {}
            }
        }
        false
    }

    /// The transactions whose write a read of a register may have seen. Fails if there is none.
    fn possible_writers(&mut self, read: ReadId) -> Result<PossibleWriters, Contradiction> {
        let ReadId { reader, key, value } = read;
        let row = match self.repeated_index.get(&(key, value)) {
            Some(&row) => row,
            None => {
                // Others may see only a transaction's last write of a key, its `Final` one.
                let writes = self.index.writes_of(key, value);
                let finals = writes.filter(|write| write.status == WriteStatus::Final);
                // Nil means that the key was never written, whatever the initial value is.
                let is_initial = value == self.history.initial || value == Value::NIL;
                let initial = is_initial.then_some(INITIAL).into_iter();
                let mut writers = initial.chain(finals.map(|write| write.writer));
                let (first, second) = match (writers.next(), writers.next()) {
                    (Some(first), Some(second)) => (first, second),
                    (Some(only), None) if only != reader => return Ok(PossibleWriters::One(only)),
                    _ => return Err(self.unexplained(read)),
                };
                let mut all: Vec<u32> = [first, second].into_iter().chain(writers).collect();
                all.reverse();
                let row = self.repeated.len() as u32;
                self.repeated.push(all);
                self.repeated_index.insert((key, value), row);
                row
            }
        };
        // The reader has not written the key yet, so its own write comes after the read.
        Ok(match self.repeated[row as usize][..] {
            [own, other] | [other, own] if own == reader => PossibleWriters::One(other),
            _ => PossibleWriters::Several(row),
        })
    }

    /// The anomaly of a read that no write explains. If several apply, a write of another
    /// transaction wins over the reader's own. That affects only the report, because each of these
    /// anomalies violates every level.
    fn unexplained(&self, ReadId { reader, key, value }: ReadId) -> Contradiction {
        let mut forbidden = None;
        for Write { writer, status, .. } in self.index.writes_of(key, value) {
            if writer == reader {
                forbidden.get_or_insert((Anomaly::FutureRead, reader));
            } else if status == WriteStatus::Failed {
                forbidden = Some((Anomaly::Aborted, writer));
            } else {
                forbidden = Some((Anomaly::Intermediate, writer));
            }
        }
        let (anomaly, writer) = forbidden.unwrap_or((Anomaly::NeverWritten, reader));
        Contradiction::new(anomaly, &[reader, writer], key)
    }

    /// The latest writer that was invoked before the reader completed, because most stores return
    /// recent values. If there is no such writer, any will do. A wrong guess costs only time:
    /// `explore` then tries the other writers.
    fn likeliest_writer(&self, reader: u32, writers: &[u32]) -> u32 {
        let operations = &self.history.operations;
        let completed = operations[reader as usize].completed;
        // Positions are in the order of invocation, and `INITIAL` is greater than all of them.
        let invoked = writers.partition_point(|&writer| {
            writer != INITIAL && operations[writer as usize].invoked <= completed
        });
        let mut latest_first = writers[..invoked].iter().rev().chain(writers.iter().rev());
        *latest_first.find(|&&writer| writer != reader).expect("there are several writers")
    }

    /// Notes that `reader` saw the write of `from`. A repetition of its first read of the key adds
    /// nothing, and a read from another writer is a non-repeatable read.
    fn record_read(&mut self, reader: u32, key: u32, from: u32) {
        match self.own[key as usize].first_seen {
            None => self.own[key as usize].first_seen = Some(from),
            Some(first) if first == from => return,
            // This is not an error, because read committed allows it and must still be judged.
            Some(first) if self.unrepeatable.is_none() => {
                // The initial value has no operation to show. The reader stands in for it, and
                // `Contradiction::new` then drops the repeated position.
                let shown = |writer: u32| if writer == INITIAL { reader } else { writer };
                let operations = [reader, shown(first), shown(from)];
                self.unrepeatable =
                    Some(Contradiction::new(Anomaly::Unrepeatable, &operations, key));
            }
            // The first non-repeatable read is evidence enough.
            Some(_) => {}
        }
        self.reads.push((reader, Read { key, from }));
    }

    /// Checks a read of a list against the earlier reads, and records how much of the list it saw.
    /// It counts as a read from the writer of its last element, apart from the reader's own.
    fn add_list_read(
        &mut self,
        reader: u32,
        key: u32,
        list: &'a [Value],
    ) -> Result<(), FactsError> {
        // A list only grows, so of any two reads one must be a prefix of the other. All earlier
        // reads are prefixes of the longest, so comparing with the longest covers them all.
        let known = &mut self.lists[key as usize];
        let is_longest = list.len() > known.longest.len();
        let is_compatible = if is_longest {
            list.starts_with(known.longest)
        } else {
            known.longest.starts_with(list)
        };
        if !is_compatible {
            let readers = [known.longest_reader, reader];
            return Err(Contradiction::new(Anomaly::TwoOrders, &readers, key).into());
        }
        if is_longest {
            known.longest = list;
            known.longest_reader = reader;
        }

        let of_others = self.without_own_appends(reader, key, list)?;
        let from = match of_others.last() {
            None => INITIAL,
            Some(&last) => {
                let append = self.append_of(reader, key, last)?;
                // If the writer appended again after this element, the read shows only a part of
                // that transaction: it appended 1 and 2, and the read returned `[1]`.
                if append.status != WriteStatus::Final {
                    let operations = [reader, append.writer];
                    return Err(Contradiction::new(Anomaly::Intermediate, &operations, key).into());
                }
                append.writer
            }
        };
        let read = ListRead { reader, length: of_others.len() as u32 };
        let reads = &mut self.lists[key as usize].reads;
        // A transaction that repeats a read needs only one entry.
        if reads.last() != Some(&read) {
            reads.push(read);
        }
        self.record_read(reader, key, from);
        Ok(())
    }

    /// Removes the reader's own appends from the end of a list that it read. Fails unless the list
    /// has as many of the reader's elements as the reader has appended so far.
    fn without_own_appends(
        &self,
        reader: u32,
        key: u32,
        list: &'a [Value],
    ) -> Result<&'a [Value], FactsError> {
        let appended = self.own[key as usize].writes as usize;
        // Spare the lookup of each element if none can be the reader's. `appended` counts only the
        // appends before this read. `last_appender` covers the later ones too, which a wrong read
        // may show.
        let never_appends = appended == 0 && self.lists[key as usize].last_appender != Some(reader);
        if never_appends {
            return Ok(list);
        }
        let is_own =
            |value: Value| self.index.writes_of(key, value).any(|write| write.writer == reader);
        // Count in the whole list: appends of others may have come after the reader's.
        let mut seen = 0;
        for &element in list.iter().filter(|&&element| is_own(element)) {
            // This fails if another transaction has appended the same element.
            self.append_of(reader, key, element)?;
            seen += 1;
        }
        if seen != appended {
            // With too few, the reader missed its own append. With too many, it saw one that it had
            // not made yet.
            let anomaly = if seen < appended { Anomaly::Internal } else { Anomaly::FutureRead };
            return Err(Contradiction::new(anomaly, &[reader], key).into());
        }
        // An own append that is followed by another transaction's stays in the list. The reader
        // then both precedes and follows that transaction, which the levels report as a cycle.
        let own_at_end = list.iter().rev().take_while(|&&value| is_own(value)).count();
        Ok(&list[..list.len() - own_at_end])
    }

    /// Marks the lists to which a transaction appends. Scanning its accesses for each of its reads
    /// instead would take quadratic time.
    fn note_appends(&mut self, transaction: u32) {
        if self.lists.is_empty() {
            return;
        }
        for access in self.history.accesses(transaction) {
            if matches!(access.kind, AccessKind::Append(_)) {
                self.lists[access.key.0 as usize].last_appender = Some(transaction);
            }
        }
    }

    /// The append of an element that `reader` saw. Fails unless exactly one may have taken effect.
    fn append_of(&self, reader: u32, key: u32, element: Value) -> Result<Write, FactsError> {
        let appends = || self.index.writes_of(key, element);
        let mut possible = appends().filter(|write| write.status != WriteStatus::Failed);
        let Some(append) = possible.next() else {
            let contradiction = match appends().next() {
                Some(failed) => Contradiction::new(Anomaly::Aborted, &[reader, failed.writer], key),
                None => Contradiction::new(Anomaly::NeverWritten, &[reader], key),
            };
            return Err(contradiction.into());
        };
        // The order of a list is known only if each element identifies its transaction.
        if possible.next().is_some() {
            return Err(FactsError::Unclear("an element was appended twice"));
        }
        Ok(append)
    }

    /// The writer of each element in the longest read of a list. All other reads are its prefixes,
    /// so this checks their elements too.
    ///
    /// The order has all appends of each of its writers, except that the last writer may have more.
    /// The checks of the levels rely on this: they treat only other writers' appends as unread.
    fn append_order(&self, key: u32) -> Result<Vec<u32>, FactsError> {
        let ListReads { longest, longest_reader, .. } = self.lists[key as usize];
        let mut order = Vec::with_capacity(longest.len());
        let mut elements: HashSet<Value, foldhash::fast::FixedState> = HashSet::default();
        // For each writer whose final append has not been met, the index of its latest element.
        let mut unfinished: HashMap<u32, usize, foldhash::fast::FixedState> = HashMap::default();
        for (at, &element) in longest.iter().enumerate() {
            let Write { writer, status, previous, .. } =
                self.append_of(longest_reader, key, element)?;
            if !elements.insert(element) {
                let operations = [longest_reader, writer];
                return Err(Contradiction::new(Anomaly::Duplicate, &operations, key).into());
            }
            // A transaction that appended 1 and 2 cannot have left `[2]` or `[2 1]`.
            if previous.is_some_and(|previous| !elements.contains(&previous)) {
                let operations = [longest_reader, writer];
                return Err(Contradiction::new(Anomaly::TwoOrders, &operations, key).into());
            }
            if status == WriteStatus::Overwritten {
                unfinished.insert(writer, at);
            } else if previous.is_some() {
                unfinished.remove(&writer);
            }
            order.push(writer);
        }
        // An unread append comes after the whole list. If T appended 1 and 2, and the list is
        // `[1 3]`, then the writer of 3 both follows and precedes T.
        if let Some(&at) = unfinished.values().min()
            && let Some(&next_writer) = order.get(at + 1)
        {
            let operations = [longest_reader, order[at], next_writer];
            return Err(Contradiction::new(Anomaly::DirtyWrite, &operations, key).into());
        }
        Ok(order)
    }

    /// Numbers the transactions that took effect, and replaces positions by those numbers.
    fn finish(mut self) -> Result<Facts, FactsError> {
        let history = self.history;
        let mut lists = Vec::new();
        for key in 0..self.lists.len() as u32 {
            // The key is a register, or a list that nobody read, so no order of appends is known.
            if self.lists[key as usize].reads.is_empty() {
                continue;
            }
            let order = self.append_order(key)?;
            let ListReads { longest_reader, reads, .. } =
                std::mem::take(&mut self.lists[key as usize]);
            lists.push(AppendOrder { key, order, reads, longest_reader });
        }

        let took_effect = self.took_effect(&lists);
        let is_open = matches!(self.ambiguity, Ambiguity::LeaveOpen);
        let open_writers = if is_open { &self.repeated[..] } else { &[] };
        let mut is_included = took_effect.clone();
        for &writer in open_writers.iter().flatten().filter(|&&writer| writer != INITIAL) {
            is_included[writer as usize] = true;
        }
        let positions = 0..history.operations.len() as u32;
        let position: Vec<u32> = positions.filter(|&i| is_included[i as usize]).collect();
        let mut numbers = vec![NONE; history.operations.len()];
        for (number, &at) in (0u32..).zip(&position) {
            numbers[at as usize] = number;
        }
        let number_of = |at: u32| if at == INITIAL { INITIAL } else { numbers[at as usize] };

        for list in &mut lists {
            for writer in &mut list.order {
                *writer = number_of(*writer);
            }
            for read in &mut list.reads {
                read.reader = number_of(read.reader);
            }
            list.longest_reader = number_of(list.longest_reader);
        }
        for (reader, read) in &mut self.reads {
            *reader = number_of(*reader);
            read.from = number_of(read.from);
        }
        let open_reads = if is_open { &self.ambiguous[..] } else { &[] };
        let open_reads = open_reads.iter().map(|&AmbiguousRead { read, writers }| {
            (number_of(read.reader), OpenRead { key: read.key, writers })
        });
        Ok(Facts {
            lists,
            open_reads: Rows::new(position.len(), open_reads),
            open_writers: writer_rows(open_writers, number_of),
            ambiguous_writers: writer_rows(&self.repeated, |position| position),
            is_optional: position.iter().map(|&i| !took_effect[i as usize]).collect(),
            is_unknown: position.iter().map(|&i| !history.operations[i as usize].is_ok()).collect(),
            writes: written_keys(history, &position),
            reads: Rows::new(position.len(), self.reads.iter().copied()),
            keys: history.keys.len(),
            unrepeatable: self.unrepeatable,
            ambiguous: self.ambiguous,
            // A caller that judges the session variant replaces this.
            snapshots: Snapshots::AnyAge,
            position,
        })
    }

    /// For each position, whether the transaction succeeded or one of its writes was read.
    fn took_effect(&self, lists: &[AppendOrder]) -> Vec<bool> {
        let mut took_effect: Vec<bool> =
            self.history.operations.iter().map(|operation| operation.is_ok()).collect();
        for (_, read) in &self.reads {
            if read.from != INITIAL {
                took_effect[read.from as usize] = true;
            }
        }
        // A read names only the writer of the last element of a list, but shows all the others too.
        for &writer in lists.iter().flat_map(|list| &list.order) {
            took_effect[writer as usize] = true;
        }
        took_effect
    }
}

/// The writers that can explain a read.
enum PossibleWriters {
    One(u32),
    /// An index into [`Extractor::repeated`].
    Several(u32),
}

/// A table with a row for each list of positions, each position replaced by `name`.
fn writer_rows(lists: &[Vec<u32>], name: impl Fn(u32) -> u32 + Copy) -> Rows<u32> {
    let rows = (0u32..).zip(lists);
    let pairs = rows.flat_map(|(row, list)| list.iter().map(move |&writer| (row, name(writer))));
    Rows::new(lists.len(), pairs)
}

/// For each of the transactions at `positions`, the keys that it wrote, ascending and each once.
fn written_keys(history: &History, positions: &[u32]) -> Rows<u32> {
    let mut writes: Vec<(u32, u32)> = Vec::with_capacity(positions.len());
    // This detects a transaction's repeated write of a key, which must not list the key again.
    let mut last_writer = vec![NONE; history.keys.len()];
    for (transaction, &position) in (0u32..).zip(positions) {
        for access in history.accesses(position) {
            let key = access.key.0;
            let is_write = matches!(access.kind, AccessKind::Write(_) | AccessKind::Append(_));
            if is_write && last_writer[key as usize] != transaction {
                last_writer[key as usize] = transaction;
                writes.push((transaction, key));
            }
        }
    }
    let mut rows = Rows::new(positions.len(), writes.iter().copied());
    rows.sort_rows();
    rows
}
