//! The four session guarantees (Terry et al., PDIS 1994), as `causal::session` defines them for
//! histories, for the brute-force checker in the parent module.
//!
//! Every condition is evaluated by scanning the operations.
//!
//! A process has *seen* a write if it has read that write, or a later write of the same writer.

use super::causality::CausalOrder;
use super::operations::{RegisterOperation, in_program_order, sources};
use synod_check::history::{History, NEVER};
use synod_check::verdict::Property;

/// Whether every read keeps the guarantee. Any `level` other than read your writes, monotonic
/// writes and monotonic reads is taken as writes follow reads.
pub(super) fn holds(history: &History, all: &[RegisterOperation], level: Property) -> bool {
    // A value that was never written violates every guarantee.
    let Some(sources) = sources(all, history.initial) else { return false };
    let mut reads = (0..all.len()).filter(|&index| all[index].read.is_some()).map(|index| Read {
        all,
        sources: &sources,
        index,
        process: all[index].process,
    });
    let is_violated = match level {
        Property::ReadYourWrites => reads.any(|read| read.misses_own_write()),
        Property::MonotonicWrites => reads.any(|read| read.misses_earlier_write_of_seen_process()),
        Property::MonotonicReads => {
            reads.any(|read| read.misses_write_read_before() || read.returns_to_earlier_value())
        }
        _ => match CausalOrder::of(history, all) {
            Some(causal) => reads.any(|read| read.misses_causal_write(&causal)),
            // Causality has a cycle. To leave a process again, a cycle must lead from a read to a
            // later write of that process. Only writes follow reads is about that order.
            None => true,
        },
    };
    !is_violated
}

/// One read, with what its process knew at that point.
struct Read<'a> {
    all: &'a [RegisterOperation],
    /// The source of each operation; `None` for a read of the initial value, and for a plain write.
    sources: &'a [Option<usize>],
    index: usize,
    process: u32,
}

impl Read<'_> {
    /// Read your writes: the process's own last write of the key is newer than the source.
    fn misses_own_write(&self) -> bool {
        let is_earlier = |write| in_program_order(self.all, write, self.index);
        let own_write = self.last_write_by(self.process, is_earlier);
        own_write.is_some_and(|write| self.is_newer_than_source(write))
    }

    /// Monotonic writes: the process has seen a write of another process, and so must not miss that
    /// writer's earlier writes. The read violates this if one of those is newer than its source. If
    /// the process had read the missed write itself, the violation is one of monotonic reads
    /// instead.
    fn misses_earlier_write_of_seen_process(&self) -> bool {
        // A missed write of the process itself violates read your writes instead.
        for writer in self.processes().filter(|&writer| writer != self.process) {
            if let Some(write) = self.last_write_by(writer, |write| self.knows(write))
                && self.is_newer_than_source(write)
                && !self.has_read_before(write)
            {
                return true;
            }
        }
        false
    }

    /// Monotonic reads: the process has already read a write that is newer than the source.
    fn misses_write_read_before(&self) -> bool {
        for writer in self.processes() {
            if let Some(write) = self.last_write_by(writer, |write| self.has_read_before(write))
                && self.is_newer_than_source(write)
            {
                return true;
            }
        }
        false
    }

    /// Monotonic reads: the process read the source before, then another value of the key, and now
    /// the source again. No order of the two writes explains that.
    fn returns_to_earlier_value(&self) -> bool {
        // A return to the initial value is found by `misses_write_read_before`.
        let Some(source) = self.sources[self.index] else { return false };
        let key = self.all[self.index].key;
        let mut has_read_source = false;
        for read in self.own_reads_before(self.index) {
            if self.sources[read] == Some(source) {
                has_read_source = true;
            } else if has_read_source && self.all[read].key == key {
                return true;
            }
        }
        false
    }

    /// Writes follow reads: a write lies causally between the source and this read, but only by way
    /// of other processes' reads. For example, q writes x=1; s reads x=1 and writes y=1; p reads
    /// y=1, and then the initial value of x.
    fn misses_causal_write(&self, causal: &CausalOrder<'_>) -> bool {
        for writer in self.processes() {
            let is_in_past = |write| causal.precedes(write, self.index);
            let Some(write) = self.last_write_by(writer, is_in_past) else { continue };
            // Without a source the read returned the initial value, which every write replaces.
            let replaces_source =
                self.sources[self.index].is_none_or(|source| causal.precedes(source, write));
            // What the process can tell by itself violates one of the other guarantees instead.
            let is_evident_to_process = self.knows(write) && self.is_newer_than_source(write);
            if replaces_source && !is_evident_to_process {
                return true;
            }
        }
        false
    }

    /// Whether the process can tell, from program order and its own reads, that `write` came after
    /// the source of this read.
    fn is_newer_than_source(&self, write: usize) -> bool {
        // Every write is newer than the initial value.
        let Some(source) = self.sources[self.index] else { return true };
        let writer = self.all[write].process;
        let may_be_overtaken = source < write && self.all[source].completed == NEVER;
        if writer == self.all[source].process && !may_be_overtaken {
            return in_program_order(self.all, source, write);
        }
        // Program order does not relate the two writes. Only a read can, and this process knows
        // only its own reads. So it must have made `write` itself, after seeing the source.
        writer == self.process && self.has_seen_by(source, write)
    }

    /// Whether the process made `write` before this read, or has seen it by now.
    fn knows(&self, write: usize) -> bool {
        if self.all[write].process == self.process && self.all[write].completed != NEVER {
            return in_program_order(self.all, write, self.index);
        }
        self.has_seen_by(write, self.index)
    }

    /// Whether the process, in its operations up to and including `last`, read `write` or a later
    /// write of the same writer. `last` itself counts, because an operation has seen the write that
    /// it returns.
    fn has_seen_by(&self, write: usize, last: usize) -> bool {
        self.own_reads_before(last + 1)
            .filter_map(|read| self.sources[read])
            .any(|seen| seen == write || in_program_order(self.all, write, seen))
    }

    /// Whether an earlier read of the process returned `write`.
    fn has_read_before(&self, write: usize) -> bool {
        self.own_reads_before(self.index).any(|read| self.sources[read] == Some(write))
    }

    /// The reads of the process whose index is below `end`.
    fn own_reads_before(&self, end: usize) -> impl Iterator<Item = usize> {
        (0..end).filter(|&index| {
            let op = &self.all[index];
            let is_in_session = op.completed != NEVER || index == self.index;
            op.process == self.process && op.read.is_some() && is_in_session
        })
    }

    /// The last write of this read's key by `writer`, among those for which `is_wanted` is true.
    /// The guarantees consider only this write: if an earlier write of `writer` is newer than the
    /// source, then so is the last.
    fn last_write_by(&self, writer: u32, is_wanted: impl Fn(usize) -> bool) -> Option<usize> {
        let key = self.all[self.index].key;
        (0..self.all.len()).rfind(|&index| {
            let op = &self.all[index];
            op.key == key && op.write.is_some() && op.process == writer && is_wanted(index)
        })
    }

    /// Every process, with repetitions.
    fn processes(&self) -> impl Iterator<Item = u32> {
        self.all.iter().map(|op| op.process)
    }
}
