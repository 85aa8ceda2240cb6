//! Vector clocks for the operations of a history (Mattern and Fidge, 1988).
//!
//! If an operation is in the past of another, so are all earlier operations of its session. A past
//! is therefore described by a *clock*: for each session, the length of the prefix that is in that
//! past. For example, `[2, 0, 5]` holds the first two operations of session 0 and the first five of
//! session 2. "Is a before b?" then takes one lookup, and joining two pasts takes `O(k)` for k
//! sessions. [`order`](super::order) and [`saturate`](super::saturate) decide which are joined.
//!
//! A clock for each of n operations would take `4 n k` bytes. But most operations learn nothing
//! beyond their predecessor in the session, except for their own index in it. So clocks are stored
//! in *rows*, which operations share until one of them must write (copy on write). The entry for an
//! operation's own session follows from that index, and is never read from a row.

use crate::budget::Budget;
use crate::reads_from::{Op, ReadsFrom};
use crate::verdict::{Exhausted, Limit};

/// For each operation, the length of each session's prefix in its past, itself included.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clocks {
    /// The number of entries in a row, which is the number of sessions.
    width: usize,
    /// For each operation, the number of its row.
    row: Vec<u32>,
    /// The rows, in chunks so that adding a row never moves the others.
    chunks: Vec<Box<[u32]>>,
    /// The number of rows in use. After `clear`, the chunks may have room for many more.
    row_count: usize,
    /// For each row, the operation that may write into it, or `SHARED`.
    owner: Vec<u32>,
    /// Room for a copy of one row, because `chunks` cannot be read and written at once.
    scratch: Vec<u32>,
}

/// How many rows are allocated together. More rows mean fewer allocations, but waste more memory on
/// tiny histories, many of which are checked while the evidence for a violation is shortened.
const CHUNK_ROWS: usize = 1024;

/// The row of all zeros, which every operation has at first.
const ZERO_ROW: u32 = 0;

/// The owner of a row that no operation may write into, because several may use it.
const SHARED: u32 = u32::MAX;

impl Clocks {
    /// Clocks in which each operation knows only its own session.
    ///
    /// Fails if the budget's memory does not suffice for the causal order. In that order only a
    /// read of another session's write learns more than its predecessor, so each such read may need
    /// a row. A caller that adds further edges must watch `bytes` itself.
    pub(crate) fn zero(reads_from: &ReadsFrom, budget: &Budget) -> Result<Clocks, Exhausted> {
        let width = reads_from.sessions();
        let rows = reads_from.ops().filter(|&op| reads_other_session(reads_from, op)).count();
        let bytes = rows.saturating_mul(width).saturating_mul(size_of::<u32>());
        if bytes > budget.memory_max {
            let progress = format!(
                "vector clocks of {} operations and {width} sessions need {} MiB",
                reads_from.len(),
                bytes >> 20
            );
            return Err(Exhausted { limit: Limit::Memory, progress });
        }
        let mut clocks = Clocks {
            width,
            row: vec![ZERO_ROW; reads_from.len()],
            chunks: Vec::new(),
            row_count: 0,
            owner: Vec::new(),
            scratch: vec![0; width],
        };
        // A new chunk is zeroed, so the first row can be added as a copy of itself.
        clocks.add_row(ZERO_ROW, SHARED);
        Ok(clocks)
    }

    /// How many operations of `session` are in the past of `op`, including `op` itself.
    pub(crate) fn seen(&self, reads_from: &ReadsFrom, op: Op, session: usize) -> u32 {
        if reads_from.session_of(op) == session {
            reads_from.position(op) + 1
        } else {
            self.row_of(op)[session]
        }
    }

    /// How many operations of `session` are in the past of `op`, excluding `op` itself. A
    /// compare-and-set would otherwise find its own write before its read.
    pub(super) fn seen_before(&self, reads_from: &ReadsFrom, op: Op, session: usize) -> u32 {
        if reads_from.session_of(op) == session {
            reads_from.position(op)
        } else {
            self.row_of(op)[session]
        }
    }

    /// The whole clock of an operation: [`seen`](Self::seen) for each session.
    pub(crate) fn all(&self, reads_from: &ReadsFrom, op: Op) -> Vec<u32> {
        let mut clock = self.row_of(op).to_vec();
        clock[reads_from.session_of(op)] = reads_from.position(op) + 1;
        clock
    }

    /// Whether `a` is in the past of `b`, or is `b`.
    pub(crate) fn at_or_before(&self, reads_from: &ReadsFrom, a: Op, b: Op) -> bool {
        let session = reads_from.session_of(a);
        if session == reads_from.session_of(b) {
            a <= b
        } else {
            self.row_of(b)[session] > reads_from.position(a)
        }
    }

    /// Adds `a` and its past to the past of `b`. Returns whether the clock of `b` grew.
    pub(crate) fn join(&mut self, reads_from: &ReadsFrom, a: Op, b: Op) -> bool {
        let session = reads_from.session_of(a);
        if session == reads_from.session_of(b) {
            // An edge that leads backwards in a session closes a cycle. Clocks cannot express that,
            // so it is ignored here. The caller finds it when it sorts the graph topologically.
            return a < b && self.join_rows(reads_from, a, b);
        }
        let mut has_grown = self.join_rows(reads_from, a, b);
        // The row of `a` lacks the entry for its own session.
        let prefix = reads_from.position(a) + 1;
        if self.row_of(b)[session] < prefix {
            self.writable_row(b)[session] = prefix;
            has_grown = true;
        }
        has_grown
    }

    /// Adds the past of the previous operation in the session to the past of `op`. Returns whether
    /// the clock of `op` grew.
    pub(crate) fn follow(&mut self, reads_from: &ReadsFrom, op: Op) -> bool {
        let Some(previous) = reads_from.previous(op) else { return false };
        let previous_row = self.row[previous as usize];
        // With the same row, `op` has the whole past of its predecessor already.
        if previous_row == self.row[op as usize] {
            return false;
        }
        let own_session = reads_from.session_of(op);
        let mut has_grown = false;
        let mut previous_knows_all = true;
        let entries = self.row_of(previous).iter().zip(self.row_of(op));
        for (session, (inherited, known)) in entries.enumerate() {
            // The entry for their own session is never read from a row, so it is not compared.
            let is_compared = session != own_session;
            has_grown |= is_compared && inherited > known;
            previous_knows_all &= !is_compared || inherited >= known;
        }
        // If `op` knows something that its predecessor does not, it needs a row of its own.
        if !previous_knows_all {
            return self.join_rows(reads_from, previous, op);
        }
        // Otherwise the joined clock equals the predecessor's, so the two share that row. It loses
        // its owner, because a write by either operation would change the past of the other.
        self.row[op as usize] = previous_row;
        self.owner[previous_row as usize] = SHARED;
        has_grown
    }

    /// The memory that is allocated for rows, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.chunks.len() * CHUNK_ROWS * self.width * size_of::<u32>()
    }

    /// Resets all clocks to those of [`zero`](Self::zero), and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.row.fill(ZERO_ROW);
        // Only `ZERO_ROW` stays in use. It is `SHARED`, so nothing has written into it.
        self.row_count = 1;
        self.owner.truncate(1);
    }

    /// The chunk that holds a row, and the row's offset in that chunk.
    fn locate(&self, row: u32) -> (usize, usize) {
        let row = row as usize;
        (row / CHUNK_ROWS, row % CHUNK_ROWS * self.width)
    }

    fn row_of(&self, op: Op) -> &[u32] {
        let (chunk, offset) = self.locate(self.row[op as usize]);
        &self.chunks[chunk][offset..][..self.width]
    }

    /// The row of an operation, which is copied first if others may share it.
    fn writable_row(&mut self, op: Op) -> &mut [u32] {
        self.unshare(op);
        let (chunk, offset) = self.locate(self.row[op as usize]);
        &mut self.chunks[chunk][offset..][..self.width]
    }

    /// Makes an operation the owner of its row. This may overwrite `scratch`.
    fn unshare(&mut self, op: Op) {
        let row = self.row[op as usize];
        if self.owner[row as usize] != op {
            self.row[op as usize] = self.add_row(row, op);
        }
    }

    /// Appends a copy of the row `original`, and returns the number of the copy.
    fn add_row(&mut self, original: u32, owner: u32) -> u32 {
        let number = self.row_count as u32;
        self.owner.push(owner);
        self.row_count += 1;
        let (chunk, offset) = self.locate(number);
        // After `clear` the chunk may exist already. Its old entries are overwritten below.
        if chunk == self.chunks.len() {
            self.chunks.push(vec![0; CHUNK_ROWS * self.width].into_boxed_slice());
        }
        self.copy_to_scratch(original);
        self.chunks[chunk][offset..][..self.width].copy_from_slice(&self.scratch);
        number
    }

    fn copy_to_scratch(&mut self, row: u32) {
        let (chunk, offset) = self.locate(row);
        self.scratch.copy_from_slice(&self.chunks[chunk][offset..][..self.width]);
    }

    /// Raises each entry in the row of `b` to that in the row of `a`. Returns whether any grew.
    fn join_rows(&mut self, reads_from: &ReadsFrom, a: Op, b: Op) -> bool {
        let row_of_a = self.row[a as usize];
        // The same row, or a row of zeros, has nothing to add.
        if row_of_a == self.row[b as usize] || row_of_a == ZERO_ROW {
            return false;
        }
        // Compare before writing, so that `b` keeps sharing its row if it learns nothing.
        let own_session = reads_from.session_of(b);
        self.copy_to_scratch(row_of_a);
        // `a` may know operations of the session of `b`. The row of `b` does not store that entry,
        // so it would wrongly look like growth.
        self.scratch[own_session] = 0;
        let grows = self.scratch.iter().zip(self.row_of(b)).any(|(new, known)| new > known);
        if !grows {
            return false;
        }

        self.unshare(b);
        // Unsharing may have overwritten the copy.
        self.copy_to_scratch(row_of_a);
        self.scratch[own_session] = 0;
        let (chunk, offset) = self.locate(self.row[b as usize]);
        let row_of_b = &mut self.chunks[chunk][offset..][..self.width];
        for (known, new) in row_of_b.iter_mut().zip(&self.scratch) {
            *known = (*known).max(*new);
        }
        true
    }
}

fn reads_other_session(reads_from: &ReadsFrom, op: Op) -> bool {
    reads_from
        .source_write(op)
        .is_some_and(|write| reads_from.session_of(write) != reads_from.session_of(op))
}
