//! The state of the `search` for a sequential order. It executes the operations of a history one by
//! one against a single memory, and can undo them when the search backtracks.
//!
//! A compare-and-set is both a read and a write. The next operation of a session can be executed
//! if:
//! - all operations that saturation has put before it are executed;
//! - if it reads, its key holds its source;
//! - if it writes, no other read of the key's current value is still to come. Values are unique, so
//!   such a read could never be executed afterwards.
//!
//! An execution that reaches the end of all sessions is therefore a sequential order.
//!
//! Only the order of writes that are read needs a search. Any other operation is executed as soon
//! as it can be, because waiting would gain nothing.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::causal::order::{Extra, Readers};
use crate::reads_from::{Op, ReadsFrom, Source};

/// An operation's *place* is its index in the order so far. This is the place of an operation that
/// is not executed. It is greater than every real place, so such an operation compares as later.
const NOT_EXECUTED: u32 = u32::MAX;

/// In place of a write: the key holds its initial value.
const INITIAL: Op = Op::MAX;

/// An executed operation.
struct Executed {
    op: Op,
    /// The write that its key held before, or [`INITIAL`]. Undoing the operation restores it.
    previous_write: Op,
}

/// A prefix of a sequential order, and the memory after it.
pub(super) struct Execution<'a> {
    /// The session, the key and the source of each operation.
    pub(super) reads_from: &'a ReadsFrom,
    /// For each write, the reads that returned its value.
    readers: &'a Readers,
    /// The orders that saturation has derived, as edges from the earlier operation to the later.
    pub(super) derived: &'a Extra,
    /// The reads of each key's initial value. `readers` lacks them, because they saw no write.
    initial_readers: HashMap<u32, Vec<Op>, FixedState>,

    /// The executed operations, in order.
    trail: Vec<Executed>,
    /// For each operation, its index in `trail`, or [`NOT_EXECUTED`].
    place: Vec<u32>,
    /// For each session, its next operation. The operations of a session have consecutive numbers.
    next: Vec<Op>,
    /// For each key, the write whose value it holds, or [`INITIAL`].
    current_write: Vec<Op>,
    /// For each write, how many of its reads are not executed.
    pending_reads: Vec<u32>,
    /// For each key, how many reads of its initial value are not executed.
    pending_initial_reads: Vec<u32>,
    /// For each operation, how many of its predecessors by `derived` are not executed.
    pending_predecessors: Vec<u32>,

    /// The sessions that may be able to continue. `run_forced` examines only these, instead of all
    /// sessions after every step. So a step must *wake* each session that it may have unblocked.
    /// Waking too many costs only time.
    awake: Vec<u32>,
    /// For each session, whether it is in `awake`, so that it is listed only once.
    is_awake: Vec<bool>,
}

impl<'a> Execution<'a> {
    pub(super) fn new(reads_from: &'a ReadsFrom, readers: &'a Readers, derived: &'a Extra) -> Self {
        let sessions = 0..reads_from.sessions();
        let predecessors = reads_from.ops().map(|op| derived.before(op).count() as u32);
        let mut execution = Execution {
            reads_from,
            readers,
            derived,
            initial_readers: HashMap::default(),
            trail: Vec::with_capacity(reads_from.len()),
            place: vec![NOT_EXECUTED; reads_from.len()],
            next: sessions.map(|session| reads_from.session(session).start).collect(),
            current_write: vec![INITIAL; reads_from.keys()],
            pending_reads: vec![0; reads_from.len()],
            pending_initial_reads: vec![0; reads_from.keys()],
            pending_predecessors: predecessors.collect(),
            awake: Vec::new(),
            is_awake: vec![false; reads_from.sessions()],
        };
        for op in reads_from.ops() {
            if let Some(pending) = execution.pending_reads_of_source(op) {
                *pending += 1;
            }
            if reads_from.source(op) == Source::Initial {
                execution.initial_readers.entry(reads_from.key(op)).or_default().push(op);
            }
        }
        execution.wake_all();
        execution
    }

    /// The number of executed operations.
    pub(super) fn executed(&self) -> usize {
        self.trail.len()
    }

    /// The executed operations, in order.
    pub(super) fn order(&self) -> Vec<Op> {
        self.trail.iter().map(|step| step.op).collect()
    }

    /// How many operations were executed before `op`. If it is not executed, this is greater than
    /// the place of every executed operation.
    pub(super) fn place(&self, op: Op) -> u32 {
        self.place[op as usize]
    }

    pub(super) fn is_executed(&self, op: Op) -> bool {
        self.place(op) != NOT_EXECUTED
    }

    /// The next operation of a session; `None` if the session is finished.
    pub(super) fn next_of(&self, session: usize) -> Option<Op> {
        let op = self.next[session];
        if op < self.reads_from.session(session).end { Some(op) } else { None }
    }

    /// The write whose value a key holds; `None` for the initial value.
    pub(super) fn current_write(&self, key: u32) -> Option<Op> {
        match self.current_write[key as usize] {
            INITIAL => None,
            write => Some(write),
        }
    }

    /// All reads of the value that a key holds, whether they are executed or not.
    pub(super) fn readers_of_current(&self, key: u32) -> &[Op] {
        match self.current_write(key) {
            Some(write) => self.readers.of_write(write),
            None => self.initial_readers.get(&key).map_or(&[][..], Vec::as_slice),
        }
    }

    /// Whether the key holds the value that `op` reads. It is true if `op` does not read.
    pub(super) fn holds_source(&self, op: Op) -> bool {
        let current = self.current_write[self.reads_from.key(op) as usize];
        match self.reads_from.source(op) {
            Source::Nothing => true,
            Source::Initial => current == INITIAL,
            // Nobody wrote the value that `op` returned, so the key never holds it.
            Source::ThinAir => false,
            Source::Write(write) => current == write,
        }
    }

    /// Whether `op`, which is the next of its session, meets the three conditions of this module.
    pub(super) fn can_execute(&self, op: Op) -> bool {
        if self.pending_predecessors[op as usize] > 0 || !self.holds_source(op) {
            return false;
        }
        if !self.reads_from.writes(op) {
            return true;
        }
        // A write must wait until the value that it overwrites has no pending reads. A
        // compare-and-set is itself one of those reads, and must not wait for itself.
        let own_reads = u32::from(self.reads_from.reads(op));
        self.pending_reads_of_current(self.reads_from.key(op)) == own_reads
    }

    /// Whether executing `op` as soon as possible cannot be a mistake. A read, or a
    /// compare-and-set, must be executed before its key changes anyway. A write that nobody reads
    /// blocks nothing.
    fn is_forced(&self, op: Op) -> bool {
        self.reads_from.reads(op) || self.pending_reads[op as usize] == 0
    }

    /// Executes forced operations until none is left that can be executed.
    pub(super) fn run_forced(&mut self) {
        while let Some(session) = self.awake.pop() {
            self.is_awake[session as usize] = false;
            while let Some(op) = self.next_of(session as usize)
                && self.is_forced(op)
                && self.can_execute(op)
            {
                self.execute(op);
            }
        }
    }

    /// Executes `op`, which must be the next operation of its session. Wakes that session, and each
    /// session for which one of the three conditions may have become true.
    pub(super) fn execute(&mut self, op: Op) {
        let session = self.reads_from.session_of(op);
        let key = self.reads_from.key(op);
        self.place[op as usize] = self.trail.len() as u32;
        self.trail.push(Executed { op, previous_write: self.current_write[key as usize] });
        self.next[session] = op + 1;
        self.wake(session);
        if let Some(pending) = self.pending_reads_of_source(op) {
            *pending -= 1;
        }
        if self.reads_from.writes(op) {
            self.current_write[key as usize] = op;
            // The key now holds the source of these reads.
            for &reader in self.readers.of_write(op) {
                self.wake_if_next(reader);
            }
        }
        // Once a value has no pending reads, any session may be able to overwrite it. The same
        // holds with one pending read, because that read may be a compare-and-set, which overwrites
        // it.
        if self.pending_reads_of_current(key) <= 1 {
            self.wake_all();
        }
        // An operation that saturation has put after `op` may have waited only for `op`.
        for edge in self.derived.after(op) {
            self.pending_predecessors[edge.after as usize] -= 1;
            if self.pending_predecessors[edge.after as usize] == 0 {
                self.wake_if_next(edge.after);
            }
        }
    }

    /// Undoes the latest operations, until only `executed` remain.
    pub(super) fn undo_to(&mut self, executed: usize) {
        while self.trail.len() > executed {
            let Executed { op, previous_write } = self.trail.pop().expect("the trail is not empty");
            self.place[op as usize] = NOT_EXECUTED;
            self.next[self.reads_from.session_of(op)] = op;
            if self.reads_from.writes(op) {
                self.current_write[self.reads_from.key(op) as usize] = previous_write;
            }
            if let Some(pending) = self.pending_reads_of_source(op) {
                *pending += 1;
            }
            for edge in self.derived.after(op) {
                self.pending_predecessors[edge.after as usize] += 1;
            }
        }
        // Undoing restores earlier values of keys, so any session may be able to continue.
        self.wake_all();
    }

    /// How many reads of the value that a key holds are not executed.
    fn pending_reads_of_current(&self, key: u32) -> u32 {
        match self.current_write(key) {
            Some(write) => self.pending_reads[write as usize],
            None => self.pending_initial_reads[key as usize],
        }
    }

    /// The count of pending reads to which `op` belongs. It is `None` if `op` does not read, or
    /// read a value that nobody wrote.
    fn pending_reads_of_source(&mut self, op: Op) -> Option<&mut u32> {
        match self.reads_from.source(op) {
            Source::Write(write) => Some(&mut self.pending_reads[write as usize]),
            Source::Initial => {
                Some(&mut self.pending_initial_reads[self.reads_from.key(op) as usize])
            }
            Source::Nothing | Source::ThinAir => None,
        }
    }

    fn wake(&mut self, session: usize) {
        if !self.is_awake[session] {
            self.is_awake[session] = true;
            self.awake.push(session as u32);
        }
    }

    fn wake_all(&mut self) {
        for session in 0..self.next.len() {
            self.wake(session);
        }
    }

    /// Wakes the session of `op`, if that session has come as far as `op`.
    fn wake_if_next(&mut self, op: Op) {
        let session = self.reads_from.session_of(op);
        if self.next[session] == op {
            self.wake(session);
        }
    }
}
