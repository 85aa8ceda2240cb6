//! Brute force: checks every level by its definition, to verify the real algorithms on tiny
//! histories.
//!
//! The real algorithms rely on theorems and shortcuts, in which a mistake gives a wrong verdict.
//! This module shares no code with them. It enumerates orders of the operations and replays their
//! values, which takes exponential time but is easy to compare with the definitions. Tests require
//! both to agree on random histories.
//!
//! It takes at most [`OPERATIONS_MAX`] reads, writes and compare-and-sets of registers. The causal
//! levels and the session guarantees also need the written values to be unique. An operation is
//! named by its index in `all`, which is in the order of invocation.
//!
//! - `operations` converts the history, and decides the operations of unknown outcome.
//! - `replay` has linearizability, sequential consistency and pipelined memory (PRAM).
//! - `causality` has the three causal levels, and `sessions` the four session guarantees.
//! - This file has eventual consistency, as `eventual` defines it.

mod causality;
mod operations;
mod replay;
mod sessions;

use self::causality::CausalOrder;
pub(crate) use self::operations::OPERATIONS_MAX;
use self::operations::{RegisterOperation, settle_unknown, sources};
use synod_check::history::{Clock, History};
use synod_check::verdict::Property;

/// Whether a level of single operations holds. It is `None` if the history is too large or has
/// other operations, and for linearizability without a shared clock.
pub(crate) fn holds(history: &History, level: Property) -> Option<bool> {
    let all = operations::of_history(history)?;
    match level {
        Property::Linearizable if history.clock == Clock::PerProcess => None,
        // These two levels use real time, in which an operation of unknown outcome never completes.
        // They need such operations as they are, so `settle_unknown` is not applied here.
        Property::Linearizable => Some(replay::is_linearizable(history, &all)),
        Property::Eventual => Some(is_eventual(history, &all)),
        _ => Some(holds_without_real_time(history, &settle_unknown(&all), level)),
    }
}

/// Judges a level that depends only on program order and values. No operation may be *optional*,
/// that is, of unknown outcome: `settle_unknown` keeps or drops each of those first.
fn holds_without_real_time(history: &History, all: &[RegisterOperation], level: Property) -> bool {
    // There is no causal order if causality is cyclic, or if a value that was read was never
    // written. Either violates all three causal levels.
    let causal_order = || CausalOrder::of(history, all);
    match level {
        Property::Sequential => replay::is_sequential(history, all),
        Property::Pram => replay::is_pipelined(history, all),
        Property::CausalConvergence => causal_order().is_some_and(|order| order.is_convergent()),
        Property::CausalMemory => causal_order().is_some_and(|order| order.is_causal_memory()),
        Property::Causal => causal_order().is_some_and(|order| order.is_weakly_causal()),
        // Of the levels of single operations, only the session guarantees remain.
        _ => sessions::holds(history, all, level),
    }
}

/// Whether all processes' last reads of each key agree, even if writes came after them. It is the
/// brute-force counterpart of `eventual::last_reads_agree`,
/// and `None` if the history is too large or has other operations.
pub(crate) fn last_reads_agree(history: &History) -> Option<bool> {
    let all = operations::of_history(history)?;
    let reads: Vec<&RegisterOperation> = all.iter().filter(|op| has_surely_read(op)).collect();
    Some(last_of_each_process_agree(&reads))
}

/// Eventual consistency: every value that was read was written, and the processes' last reads of a
/// key agree. Only reads at rest count.
fn is_eventual(history: &History, all: &[RegisterOperation]) -> bool {
    // A compare-and-set of unknown outcome may expect a value that was never written, and simply
    // not have happened. `settle_unknown` drops it, unless its own value was read.
    let reads_unwritten_value = sources(&settle_unknown(all), history.initial).is_none();
    if reads_unwritten_value {
        return false;
    }
    let mut reads_at_rest = Vec::new();
    for read in all.iter().filter(|op| has_surely_read(op)) {
        // These writes include those of unknown outcome. Such a write may take effect at any later
        // time, so it never completes, and no read of its key is at rest.
        let mut writes = all.iter().filter(|op| op.write.is_some() && op.key == read.key);
        let follows_all_writes = writes.all(|write| write.completed < read.invoked);
        // Without a shared clock the times cannot be compared. The run is then assumed to have
        // ended idle, and every read counts.
        if history.clock == Clock::PerProcess || follows_all_writes {
            reads_at_rest.push(read);
        }
    }
    last_of_each_process_agree(&reads_at_rest)
}

/// Whether the operation is known to have read a value. For a compare-and-set of unknown outcome,
/// `read` is only the value that it expected.
fn has_surely_read(op: &RegisterOperation) -> bool {
    op.read.is_some() && !op.is_optional
}

/// Whether, for each key, the last of these reads in each process returned the same value.
fn last_of_each_process_agree(reads: &[&RegisterOperation]) -> bool {
    // The last value that the process of `read` read from that key. `reads` is in the order of
    // invocation and contains `read` itself, so the search always succeeds.
    let last_value = |read: &RegisterOperation| {
        reads.iter().rfind(|last| last.process == read.process && last.key == read.key)?.read
    };
    for one in reads {
        for other in reads {
            if one.key == other.key && last_value(one) != last_value(other) {
                return false;
            }
        }
    }
    true
}
