//! Verifies a guess at the order of each key's writes, and extends it to an order of all
//! operations.
//!
//! Given the order of the writes, a sequential order must respect four kinds of edges:
//! - from each operation to the next of its process;
//! - from each write to the reads that returned its value;
//! - from each write to the next write of its key;
//! - from each read to the write that overwrites the value that it returned.
//!
//! For example, if x = 1 is written before x = 2, every read of 1 belongs between these writes. If
//! the edges have no cycle, any topological order of them shows that the history is sequentially
//! consistent. A cycle refutes only the guess. After the writes are sorted this takes linear time,
//! so [`sequential`](super) tries likely guesses before it searches.

use crate::causal::order::{Derived, Extra, Readers, View, topological};
use crate::reads_from::{Op, ReadsFrom, Source};

/// A sequential order in which the writes of each key are sorted by `rank`, if there is one. `rank`
/// is the guess: it has a number for each operation, such as its time of invocation. `reads_from`
/// says which write each read saw, and `readers` lists the reads of each write.
pub(crate) fn by_rank(reads_from: &ReadsFrom, readers: &Readers, rank: &[u64]) -> Option<Vec<Op>> {
    let mut writes: Vec<Op> = reads_from.ops().filter(|&op| reads_from.writes(op)).collect();
    // Sorting by key first makes the writes of each key adjacent. Of two writes with equal ranks
    // the lower `Op` goes first, because a process's operations are numbered in their order.
    writes.sort_by_key(|&op| (reads_from.key(op), rank[op as usize], op));

    // `topological` follows the first two kinds of edges by itself, so `edges` needs only the other
    // two. An edge's `because` only serves to explain violations, so any operation will do here.
    let mut edges = Extra::new(reads_from.len());
    let mut first_write_of_key: Vec<Option<Op>> = vec![None; reads_from.keys()];
    let mut next_write: Vec<Option<Op>> = vec![None; reads_from.len()];
    // The third kind: from each write to the next write of its key.
    for same_key in writes.chunk_by(|&one, &next| reads_from.key(one) == reads_from.key(next)) {
        first_write_of_key[reads_from.key(same_key[0]) as usize] = Some(same_key[0]);
        for (&write, &next) in same_key.iter().zip(&same_key[1..]) {
            next_write[write as usize] = Some(next);
            edges.push(Derived { before: write, after: next, because: next });
        }
    }
    // The fourth kind: from each read to the write that overwrites its value. There is no such
    // write if the value is the last of its key.
    for read in reads_from.ops() {
        let overwriter = match reads_from.source(read) {
            // The operation is a plain write.
            Source::Nothing => continue,
            // Nobody wrote the value that was read, so no order explains it.
            Source::ThinAir => return None,
            Source::Initial => first_write_of_key[reads_from.key(read) as usize],
            Source::Write(source) => next_write[source as usize],
        };
        // A compare-and-set overwrites the value that it read. An edge to itself would be a cycle.
        if let Some(overwriter) = overwriter
            && overwriter != read
        {
            edges.push(Derived { before: read, after: overwriter, because: read });
        }
    }
    let mut order = Vec::with_capacity(reads_from.len());
    // This returns `None` if the edges have a cycle.
    topological(reads_from, readers, &edges, View::Everything, &mut order)?;
    Some(order)
}
