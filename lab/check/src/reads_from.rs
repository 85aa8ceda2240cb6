//! The input of the causal and sequential checkers: sessions of reads and writes, with the write
//! that each read saw.
//!
//! "A history is differentiated if each value is written at most once; then the reads-from relation
//! is a function of the history" (Bouajjani, Enea, Guerraoui, Hamza, POPL'17, section 5). If only p
//! writes 1 to x, and q reads 1 from x, then q's read *reads from* that write. Those checkers need
//! only this relation and program order.
//!
//! A [`ReadsFrom`] holds both in a few flat arrays, and is built in linear time. It numbers the
//! operations session by session, so within one session the smaller number is the earlier
//! operation, and an operation's index in its session ([`ReadsFrom::position`]) is a subtraction.
//! These numbers ([`Op`]) differ from the positions in the history; [`ReadsFrom::origin`] leads
//! back.
//!
//! Nothing is guessed:
//!
//! - If a read has two possible sources, the history is [`Undecidable`] for these checkers. Two
//!   equal writes whose value is never read do no harm.
//! - A read of a value that was never written gets [`Source::ThinAir`], which violates every level.
//! - A failed operation did not happen, and a read without a reply says nothing. Both are dropped.
//! - A write of unknown outcome happened if its value was read. Otherwise it is dropped: it may not
//!   have happened, so no read can be required to see it. A write that is kept may have taken
//!   effect after later operations of its process, so it then forms a session of its own.
//! - A compare-and-set whose comparison was false only says what the value was *not*. It is counted
//!   in [`ReadsFrom::left_out`], and a level that holds without it is not proven.
//!
//! Only registers and keys with put, get and delete are supported, with one key in each operation.
//! A successful compare-and-set is one operation that both reads the expected value and writes the
//! new one.

use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};

use crate::history::{Call, Datum, History, Key, ModelKind, Operation, Outcome, Reply, Value};

/// An operation of a [`ReadsFrom`]: `0..len()`, session by session, in program order.
pub(crate) type Op = u32;

/// The largest number of operations: three numbers at the top are taken. They encode the sources
/// that are not writes.
pub(crate) const OPERATIONS_MAX: usize = u32::MAX as usize - 3;

// A `Source` is stored in four bytes: as one of these numbers, or else as the `Op` of the write.
const NO_READ: u32 = u32::MAX;
const INITIAL: u32 = u32::MAX - 1;
const THIN_AIR: u32 = u32::MAX - 2;

/// The write that an operation's read part saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The operation does not read.
    Nothing,
    /// The value that was there before any write.
    Initial,
    /// A value that was never written, or only by a failed write.
    ThinAir,
    /// The value of this write.
    Write(Op),
}

/// Why the reads-from relation of a history cannot be determined. Positions are those of the
/// history's operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Undecidable {
    /// A read returned a value that more than one write wrote.
    Ambiguous {
        /// The position of the read.
        read: u32,
        /// The position of a write that it may have seen; `None` for the initial value.
        one: Option<u32>,
        /// The position of another write of the same value.
        other: u32,
    },
    /// An operation that is no read, write, delete or compare-and-set of one key.
    NotRegister {
        /// The position of the first such operation.
        operation: u32,
    },
    /// More operations than [`OPERATIONS_MAX`].
    TooLong,
}

impl Undecidable {
    /// The reason as one sentence, which names operations by their IDs.
    pub(crate) fn words(&self, history: &History) -> String {
        let id = |position: u32| history.operations[position as usize].id;
        match *self {
            Undecidable::Ambiguous { read, one, other } => {
                let read = &history.operations[read as usize];
                let key = history.key(read.key);
                let value = match read_value(read) {
                    Some(value) => history.value(value).to_string(),
                    None => "a value".into(),
                };
                let first = match one {
                    Some(write) => format!("by operation {}", id(write)),
                    None => "as its initial value".to_string(),
                };
                format!(
                    "a read of {key} returned {value}, which was written {first} and by operation {}: not decidable by an algorithm that needs to know which write was read",
                    id(other)
                )
            }
            Undecidable::NotRegister { operation } => format!(
                "operation {} is not a read, write, delete or compare-and-set of one key",
                id(operation)
            ),
            Undecidable::TooLong => format!("more than {OPERATIONS_MAX} operations"),
        }
    }
}

/// Sessions of reads and writes, with the source of each read.
///
/// Invariants: `session_starts` ascends and covers all operations; the source of every read is a
/// write of the same key.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadsFrom {
    /// The first operation of each session, followed by the number of all operations.
    session_starts: Vec<Op>,
    /// The session of each operation. Like the next four arrays, it is indexed by [`Op`].
    session: Vec<u32>,
    key: Vec<u32>,
    /// The encoded [`Source`] of each operation.
    source: Vec<u32>,
    /// Whether each operation writes.
    writes: Vec<bool>,
    /// The position of each operation in the history.
    origin: Vec<u32>,
    key_count: usize,
    /// The number of compare-and-sets whose comparison was false.
    left_out: usize,
    /// The positions of the writes of unknown outcome that got a session of their own.
    detached: Vec<u32>,
}

impl ReadsFrom {
    /// The reads-from relation of a register or key-value history.
    pub(crate) fn of(history: &History) -> Result<ReadsFrom, Undecidable> {
        if history.operations.len() > OPERATIONS_MAX {
            return Err(Undecidable::TooLong);
        }
        let writers = Writers::of(history);
        let mut sessions = Sessions::of(history)?;
        sessions.settle_unknown_writes(history, &writers);
        sessions.lay_out(history, &writers)
    }

    /// The number of operations, without those that were dropped.
    pub(crate) fn len(&self) -> usize {
        self.session.len()
    }

    /// The number of sessions: one for each process that has operations, and one for each write of
    /// unknown outcome that was read and is not the last operation of its process.
    pub(crate) fn sessions(&self) -> usize {
        // The last entry starts no session. A default value has no entries at all.
        self.session_starts.len().saturating_sub(1)
    }

    /// The number of keys in the history. Every [`ReadsFrom::key`] is below it.
    pub(crate) fn keys(&self) -> usize {
        self.key_count
    }

    /// The operations of a session, in program order.
    pub(crate) fn session(&self, session: usize) -> std::ops::Range<Op> {
        self.session_starts[session]..self.session_starts[session + 1]
    }

    /// The session of an operation. It need not be the number of its process in the history.
    pub(crate) fn session_of(&self, op: Op) -> usize {
        self.session[op as usize] as usize
    }

    /// How many operations of its session come before this one.
    pub(crate) fn position(&self, op: Op) -> u32 {
        op - self.session_starts[self.session_of(op)]
    }

    /// The operation before this one in its session; `None` for the first.
    pub(crate) fn previous(&self, op: Op) -> Option<Op> {
        if self.position(op) > 0 { Some(op - 1) } else { None }
    }

    /// The operation after this one in its session; `None` for the last.
    pub(crate) fn next(&self, op: Op) -> Option<Op> {
        let next = op + 1;
        let is_in_same_session =
            (next as usize) < self.len() && self.session_of(next) == self.session_of(op);
        if is_in_same_session { Some(next) } else { None }
    }

    /// The number that the history has for an operation's key.
    pub(crate) fn key(&self, op: Op) -> u32 {
        self.key[op as usize]
    }

    /// What an operation's read part saw.
    pub(crate) fn source(&self, op: Op) -> Source {
        match self.source[op as usize] {
            NO_READ => Source::Nothing,
            INITIAL => Source::Initial,
            THIN_AIR => Source::ThinAir,
            write => Source::Write(write),
        }
    }

    /// The write that an operation's read part saw, if it was a write.
    pub(crate) fn source_write(&self, op: Op) -> Option<Op> {
        let source = self.source[op as usize];
        // `THIN_AIR` is the lowest of the three numbers that are not writes.
        if source < THIN_AIR { Some(source) } else { None }
    }

    /// Whether an operation reads (a compare-and-set both reads and writes).
    pub(crate) fn reads(&self, op: Op) -> bool {
        self.source[op as usize] != NO_READ
    }

    /// Whether an operation writes.
    pub(crate) fn writes(&self, op: Op) -> bool {
        self.writes[op as usize]
    }

    /// The operation's position in the history.
    pub(crate) fn origin(&self, op: Op) -> u32 {
        self.origin[op as usize]
    }

    /// The first read of a value that was never written.
    pub(crate) fn thin_air(&self) -> Option<Op> {
        self.source.iter().position(|&source| source == THIN_AIR).map(|op| op as Op)
    }

    /// The number of compare-and-sets whose comparison was false. They constrain the register's
    /// value but are not represented, so unless this is 0, the absence of a violation proves
    /// nothing.
    pub(crate) fn left_out(&self) -> usize {
        self.left_out
    }

    /// The positions of the writes of unknown outcome that were taken out of their sessions. The
    /// checks of a whole history restore their place: see `registers::timeouts`.
    pub(crate) fn detached(&self) -> &[u32] {
        &self.detached
    }

    /// All operations, session by session.
    pub(crate) fn ops(&self) -> std::ops::Range<Op> {
        0..self.len() as Op
    }

    /// A copy with only the operations in `keep`, and reduced further as by [`ReadsFrom::closed`].
    /// It serves to shrink the evidence, because a violation in the copy is a violation in the
    /// original. `keep` must be ascending, so that each session stays in one piece and in program
    /// order.
    ///
    /// Operation `i` of the copy is the `i`-th kept one; its origin still points into the history.
    /// A level that holds for the copy need not hold for the original, although the copy's
    /// `left_out` is 0.
    pub(crate) fn restricted(&self, keep: &[Op]) -> ReadsFrom {
        let kept = self.closed(keep);
        let renumbered: HashMap<Op, Op, foldhash::fast::FixedState> =
            kept.iter().enumerate().map(|(new, &old)| (old, new as Op)).collect();
        let mut part = ReadsFrom::without_sessions(self.key_count);
        let mut last_session = None;
        for &op in &kept {
            let session = self.session_of(op);
            if last_session.is_some_and(|last| last != session) {
                part.end_session();
            }
            last_session = Some(session);
            part.push_without_source(self.key(op), self.writes(op), self.origin(op));
            part.source.push(match self.source_write(op) {
                Some(write) => renumbered[&write],
                // The other sources name no operation, so they need no new number.
                None => self.source[op as usize],
            });
        }
        part.end_session();
        part
    }

    /// The operations of `keep`, in their order, without the reads whose source is missing. Such a
    /// read would look like one of a value that was never written.
    pub(crate) fn closed(&self, keep: &[Op]) -> Vec<Op> {
        let mut kept: Vec<Op> = keep.to_vec();
        let mut present: HashSet<Op, foldhash::fast::FixedState> = kept.iter().copied().collect();
        // A compare-and-set that is dropped may be the source of another read, so repeat.
        loop {
            let count_before = kept.len();
            kept.retain(|&op| {
                let has_source = self.source_write(op).is_none_or(|write| present.contains(&write));
                if !has_source {
                    present.remove(&op);
                }
                has_source
            });
            if kept.len() == count_before {
                return kept;
            }
        }
    }

    /// These operations together with their sources, ascending. A source that is a compare-and-set
    /// has a source of its own, which is added too. So `closed` would drop none of the result.
    pub(crate) fn with_sources(&self, ops: &[Op]) -> Vec<Op> {
        let mut all: Vec<Op> = ops.to_vec();
        let mut present: HashSet<Op, foldhash::fast::FixedState> = all.iter().copied().collect();
        // `all` is also the work list: the loop reaches the sources that it appends.
        let mut visited = 0;
        while visited < all.len() {
            if let Some(write) = self.source_write(all[visited])
                && present.insert(write)
            {
                all.push(write);
            }
            visited += 1;
        }
        all.sort_unstable();
        // The caller may have listed an operation twice.
        all.dedup();
        all
    }

    fn without_sessions(key_count: usize) -> ReadsFrom {
        ReadsFrom { key_count, session_starts: vec![0], ..ReadsFrom::default() }
    }

    /// Appends an operation to the session that is being built. The caller adds its source.
    fn push_without_source(&mut self, key: u32, writes: bool, origin: u32) {
        // `sessions` counts those that have ended, which is the number of the one being built.
        self.session.push(self.sessions() as u32);
        self.key.push(key);
        self.writes.push(writes);
        self.origin.push(origin);
    }

    fn end_session(&mut self) {
        self.session_starts.push(self.len() as Op);
    }
}

/// The value that an operation read, if it took effect: the result of a read, or the value that a
/// compare-and-set expected. For a compare-and-set of unknown outcome, the caller must establish
/// that it took effect.
pub(crate) fn read_value(operation: &Operation) -> Option<Value> {
    match (&operation.call, &operation.outcome) {
        (Call::Read, Outcome::Ok(Reply::Value(value))) => Some(*value),
        (Call::Cas { .. }, Outcome::Ok(Reply::Flag(false)) | Outcome::Failed) => None,
        (Call::Cas { expected, .. }, _) => Some(*expected),
        _ => None,
    }
}

/// One value for all that mean the same. The model `kv` compares texts, so nil, which a deletion
/// writes, equals the empty text, and 1 equals "1".
pub(crate) fn canonical(history: &History, value: Value) -> Value {
    if history.model != ModelKind::KeyValue {
        return value;
    }
    let text = match history.value(value) {
        Datum::Text(_) => return value,
        Datum::Nil => String::new(),
        other => other.to_string(),
    };
    history.values.find(&Datum::text(text)).map_or(value, Value)
}

/// The writes that may have produced each value of each key.
struct Writers {
    by_value: HashMap<(Key, Value), FirstTwo, foldhash::fast::FixedState>,
}

/// The positions of the first two writes of a value. Two suffice to show that it is not unique.
#[derive(Clone, Copy)]
struct FirstTwo {
    first: u32,
    second: Option<u32>,
}

impl Writers {
    fn of(history: &History) -> Writers {
        let mut writers = Writers { by_value: HashMap::default() };
        for (position, operation) in (0..).zip(&history.operations) {
            let Some(value) = operation.value_written() else { continue };
            match writers.by_value.entry((operation.key, canonical(history, value))) {
                Entry::Vacant(entry) => {
                    entry.insert(FirstTwo { first: position, second: None });
                }
                Entry::Occupied(mut entry) => {
                    entry.get_mut().second.get_or_insert(position);
                }
            }
        }
        writers
    }

    /// The encoded source of the operation at `position` of the history. `op_at` has the `Op` that
    /// `Sessions::lay_out` gave to each position.
    fn source(&self, history: &History, position: u32, op_at: &[Op]) -> Result<u32, Undecidable> {
        let operation = &history.operations[position as usize];
        let Some(value) = read_value(operation) else { return Ok(NO_READ) };
        let value = canonical(history, value);
        let is_initial = value == canonical(history, history.initial);
        let Some(&FirstTwo { first, second }) = self.by_value.get(&(operation.key, value)) else {
            return Ok(if is_initial { INITIAL } else { THIN_AIR });
        };
        // Some write wrote the initial value again, so the read may have seen either. A deletion
        // does that if the initial value is nil.
        if is_initial {
            return Err(Undecidable::Ambiguous { read: position, one: None, other: first });
        }
        if let Some(second) = second {
            return Err(Undecidable::Ambiguous { read: position, one: Some(first), other: second });
        }
        // `settle_unknown_writes` drops only the writes whose value no kept operation has read.
        let write = op_at[first as usize];
        assert!(write != DROPPED, "a write that was read is kept");
        Ok(write)
    }
}

/// Stands in for the [`Op`] of an operation that was dropped, and so got no number.
const DROPPED: Op = Op::MAX;

/// The operations that will be kept, before they are numbered.
struct Sessions {
    /// The positions in the history of each session's operations.
    sessions: Vec<Vec<u32>>,
    left_out: usize,
    detached: Vec<u32>,
}

impl Sessions {
    /// A session for each process, with the operations that have or may have an effect or a result.
    fn of(history: &History) -> Result<Sessions, Undecidable> {
        // Other models have reads and writes too, but their replies mean something else, such as a
        // value with its version.
        let has_registers = matches!(history.model, ModelKind::Register | ModelKind::KeyValue);
        let mut sessions: Vec<Vec<u32>> = vec![Vec::new(); history.processes.len()];
        let mut left_out = 0;
        for (position, operation) in (0..).zip(&history.operations) {
            if !has_registers || !is_register_operation(operation) {
                return Err(Undecidable::NotRegister { operation: position });
            }
            match (&operation.call, &operation.outcome) {
                (_, Outcome::Failed) | (Call::Read, Outcome::Unknown) => {}
                (Call::Cas { .. }, Outcome::Ok(Reply::Flag(false))) => left_out += 1,
                _ => sessions[operation.process.0 as usize].push(position),
            }
        }
        Ok(Sessions { sessions, left_out, detached: Vec::new() })
    }

    /// Drops the writes of unknown outcome that nobody read, and moves the others into sessions of
    /// their own. Such a write may have taken effect after later operations of its process, which
    /// would look like a violation if it stayed in program order. A write that is the last
    /// operation of its session has no later ones, and so stays there.
    fn settle_unknown_writes(&mut self, history: &History, writers: &Writers) {
        let was_read = unknown_writes(history, writers);
        if was_read.is_empty() {
            return;
        }
        for session in &mut self.sessions {
            // Drop first, because that may make another write the last operation of its session.
            let is_unread_unknown_write = |position: u32| was_read.get(&position) == Some(&false);
            session.retain(|&position| !is_unread_unknown_write(position));
            let last = session.last().copied();
            session.retain(|&position| {
                let is_unknown_write = was_read.contains_key(&position);
                let must_detach = is_unknown_write && Some(position) != last;
                if must_detach {
                    self.detached.push(position);
                }
                !must_detach
            });
        }
        self.sessions.extend(self.detached.iter().map(|&position| vec![position]));
    }

    /// Numbers the operations session by session, and then finds the source of each.
    fn lay_out(self, history: &History, writers: &Writers) -> Result<ReadsFrom, Undecidable> {
        let mut layout = ReadsFrom::without_sessions(history.keys.len());
        layout.left_out = self.left_out;
        layout.detached = self.detached;
        let mut op_at = vec![DROPPED; history.operations.len()];
        // A process whose operations were all dropped gets no session.
        for session in self.sessions.iter().filter(|session| !session.is_empty()) {
            for &position in session {
                let operation = &history.operations[position as usize];
                op_at[position as usize] = layout.len() as Op;
                let writes = operation.value_written().is_some();
                layout.push_without_source(operation.key.0, writes, position);
            }
            layout.end_session();
        }
        // This needs a second pass, because a source may be in a session that is numbered later.
        for &position in &layout.origin {
            layout.source.push(writers.source(history, position, &op_at)?);
        }
        Ok(layout)
    }
}

fn is_register_operation(operation: &Operation) -> bool {
    match (&operation.call, &operation.outcome) {
        // An answered read must have exactly one value, by which its source is found.
        (Call::Read, Outcome::Ok(reply)) => matches!(reply, Reply::Value(_)),
        (Call::Read | Call::Write(_) | Call::Cas { .. } | Call::Delete, _) => true,
        _ => false,
    }
}

/// The position of each write of unknown outcome, and whether its value was read.
fn unknown_writes(
    history: &History,
    writers: &Writers,
) -> HashMap<u32, bool, foldhash::fast::FixedState> {
    let mut was_read: HashMap<u32, bool, _> = HashMap::default();
    for (position, operation) in (0..).zip(&history.operations) {
        if operation.is_unknown() && operation.value_written().is_some() {
            was_read.insert(position, false);
        }
    }
    if was_read.is_empty() {
        return was_read;
    }
    // Only a read that happened proves a write. So start with the operations that succeeded, and
    // mark the writes that they read. A marked write joins the work list `happened`: if it is a
    // compare-and-set, it has in turn read the value that it expected.
    let mut happened: Vec<u32> = (0..history.operations.len() as u32)
        .filter(|&position| history.operations[position as usize].is_ok())
        .collect();
    while let Some(position) = happened.pop() {
        let operation = &history.operations[position as usize];
        let Some(value) = read_value(operation) else { continue };
        let Some(writes) = writers.by_value.get(&(operation.key, canonical(history, value))) else {
            continue;
        };
        // A third write of the value needs no mark: with two, the history is undecidable anyway.
        for write in std::iter::once(writes.first).chain(writes.second) {
            if let Some(is_marked) = was_read.get_mut(&write)
                && !*is_marked
            {
                *is_marked = true;
                happened.push(write);
            }
        }
    }
    was_read
}
