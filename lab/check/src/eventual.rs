//! Eventual consistency, as far as a finite history can show it, and the staleness of reads.
//!
//! # Convergence
//!
//! "If no new updates are made to the object, eventually all accesses will return the last updated
//! value" (Vogels, 2009). No finite history can violate that, but one that ends idle can be
//! evidence against it. The test here is our own. A read of a key is *at rest* if every write of
//! the key had completed before the read was invoked. The store has converged if, for each key, the
//! last reads at rest of all processes returned the same value. For example, x is set to 1 and then
//! to 2. Afterwards p may read 1 and then 2; but if p ends with 1 and q with 2, they have diverged.
//!
//! - A write of unknown outcome may still take effect, so a key with one is never at rest.
//! - The verdict is unknown if no read is at rest, or if the last reads of a key differ and none of
//!   them is at rest.
//! - If the times of different processes cannot be compared, the run is assumed to have ended idle.
//!   Every read then counts as at rest, even if a write has an unknown outcome.
//! - A read of a value that was never written is a violation, as at every other consistency level.
//! - Sets and counters have their own check, in `convergence`.
//!
//! Linearizable histories converge. The weaker levels ignore real time, so they allow a process to
//! read an old value long after a write has completed, and do not guarantee convergence.
//!
//! # Staleness
//!
//! A value is *certainly replaced* once a write of its key has completed that was invoked after the
//! value's own write had completed. The *age* of a read is the time from then to its invocation. If
//! 1 is written from time 0 to 10 and 2 from 20 to 30, a read of 1 that begins at 45 has age 15.
//! The age is a lower bound, because the store's own order of concurrent writes is not known. It
//! needs a shared clock, and the source of each read, from `ReadsFrom`.
//!
//! Both computations take O(n log n) time for n operations.

use std::collections::{BTreeMap, BTreeSet};

use crate::convergence;
use crate::history::{Clock, History, Key, ModelKind, NEVER, Operation, Process, Time, Value};
use crate::reads_from::{Op, ReadsFrom, Source, Undecidable, canonical, read_value};
use crate::verdict::{Evidence, Exhausted, Limit, Staleness, Verdict};

const ALGORITHM: &str = "last reads at rest";

/// Checks convergence, and measures staleness if the history has one clock and determines which
/// write each read saw. Returns the verdict, the name of the algorithm, and the staleness.
pub(crate) fn check(history: &History) -> (Verdict, String, Option<Staleness>) {
    if matches!(history.model, ModelKind::Set | ModelKind::Counter) {
        return (
            convergence::check(history, &history.final_reads),
            convergence::ALGORITHM.to_string(),
            None,
        );
    }
    let (verdict, staleness) = match ReadsFrom::of(history) {
        Ok(reads_from) => {
            // A read "out of thin air" returned a value that was never written. Comparing the last
            // reads would miss that, because all processes may agree on such a value.
            let verdict = match reads_from.thin_air() {
                Some(read) => never_written(history, reads_from.origin(read)),
                None => compare_last_reads(history),
            };
            (verdict, staleness(history, &reads_from))
        }
        // Some read does not identify its write, because its value was written twice. The last
        // reads can still be compared, but the staleness cannot be measured.
        Err(Undecidable::Ambiguous { .. }) => match first_unwritten_read(history) {
            Some(read) => (never_written(history, read), None),
            None => (compare_last_reads(history), None),
        },
        Err(reason @ (Undecidable::NotRegister { .. } | Undecidable::TooLong)) => {
            let progress = reason.words(history);
            (Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress }), None)
        }
    };
    (verdict, ALGORITHM.to_string(), staleness)
}

/// The position of the first read of a value that no write produced. Unlike
/// [`ReadsFrom::thin_air`], this needs no unique values.
fn first_unwritten_read(history: &History) -> Option<u32> {
    let written: BTreeSet<(Key, Value)> = history
        .operations
        .iter()
        .filter_map(|operation| {
            Some((operation.key, canonical(history, operation.value_written()?)))
        })
        .collect();
    for (position, operation) in (0..).zip(&history.operations) {
        let Some(value) = value_surely_read(history, operation) else { continue };
        if value != canonical(history, history.initial)
            && !written.contains(&(operation.key, value))
        {
            return Some(position);
        }
    }
    None
}

/// The violation by the read at this position, whose value no write produced.
fn never_written(history: &History, read: u32) -> Verdict {
    Verdict::Violated(Evidence {
        operations: vec![read],
        cycle: Vec::new(),
        reason: "a read returned a value that nobody wrote".to_string(),
        key: Some(history.operations[read as usize].key),
        sufficient: true,
    })
}

/// Whether the last reads at rest of all processes agree.
fn compare_last_reads(history: &History) -> Verdict {
    let mut rest_times = rest_times(history);
    let Some([one, other]) = disagreement(history, &rest_times) else {
        let mut is_compared = vec![false; history.keys.len()];
        for operation in &history.operations {
            let key = operation.key.0 as usize;
            let is_read = value_surely_read(history, operation).is_some();
            is_compared[key] |= is_read && operation.invoked > rest_times[key];
        }
        // Of the keys without a read at rest, compare whatever was read last.
        for (rest_time, &is_compared) in rest_times.iter_mut().zip(&is_compared) {
            *rest_time = if is_compared { NEVER } else { Time::MIN };
        }
        let progress = match disagreement(history, &rest_times) {
            Some(_) => "last reads differ, but a write may have taken effect after them",
            None if is_compared.contains(&true) => return Verdict::holds(),
            None => "no read began after all writes of its key had completed",
        };
        return Verdict::Unknown(Exhausted {
            limit: Limit::Unsupported,
            progress: progress.into(),
        });
    };
    // Without a shared clock, the reads are at rest only by the assumption that the run ended idle.
    // That is not assumed of an exercise, which a person wrote in textbook notation. Its last reads
    // may have come before a write, so their difference proves nothing.
    if history.is_exercise() && history.clock == Clock::PerProcess {
        let progress = "last reads differ, but without times they may precede a write".to_string();
        return Verdict::Unknown(Exhausted { limit: Limit::NoSharedClock, progress });
    }
    Verdict::Violated(Evidence {
        operations: vec![one.min(other), one.max(other)],
        cycle: Vec::new(),
        reason: "after all writes of the key had completed, two processes' last reads of it differ"
            .to_string(),
        key: Some(history.operations[one as usize].key),
        // Only the whole history shows that no write came later.
        sufficient: false,
    })
}

/// Whether each process's last read of each key returned the same as the others'. Unlike `check`,
/// this ignores times and counts every read as at rest.
#[cfg(test)]
pub(crate) fn last_reads_agree(history: &History) -> bool {
    disagreement(history, &vec![Time::MIN; history.keys.len()]).is_none()
}

/// For each key, the time after which its reads are at rest. A write of unknown outcome has the
/// completion time [`NEVER`], the greatest of all times, so no read of its key is at rest.
fn rest_times(history: &History) -> Vec<Time> {
    // `Time::MIN` puts every read at rest. That is right for a key without writes, and is assumed
    // for all keys if the times of different processes cannot be compared.
    let mut rest_times = vec![Time::MIN; history.keys.len()];
    if history.clock == Clock::PerProcess {
        return rest_times;
    }
    for operation in &history.operations {
        if operation.value_written().is_some() {
            let rest_time = &mut rest_times[operation.key.0 as usize];
            *rest_time = (*rest_time).max(operation.completed);
        }
    }
    rest_times
}

/// A process's last read at rest of a key.
struct LastRead {
    key: Key,
    position: u32,
    value: Value,
}

/// The positions of two processes' last reads at rest that returned different values of one key.
fn disagreement(history: &History, rest_times: &[Time]) -> Option<[u32; 2]> {
    let mut last_reads: BTreeMap<(Key, Process), LastRead> = BTreeMap::new();
    for (position, operation) in (0..).zip(&history.operations) {
        let Some(value) = value_surely_read(history, operation) else { continue };
        let key = operation.key;
        // The operations are sorted by invocation, so a process's later read replaces its earlier.
        let is_at_rest = operation.invoked > rest_times[key.0 as usize];
        if is_at_rest {
            last_reads.insert((key, operation.process), LastRead { key, position, value });
        }
    }
    // The map is sorted by key, so if any two differ, then two neighbours do.
    for (one, next) in last_reads.values().zip(last_reads.values().skip(1)) {
        if one.key == next.key && one.value != next.value {
            return Some([one.position, next.position]);
        }
    }
    None
}

/// The value that a read returned, or that a successful compare-and-set found.
fn value_surely_read(history: &History, operation: &Operation) -> Option<Value> {
    let value = read_value(operation).filter(|_| operation.is_ok())?;
    Some(canonical(history, value))
}

/// The ages of all reads; `None` without a shared clock.
fn staleness(history: &History, reads_from: &ReadsFrom) -> Option<Staleness> {
    if history.clock != Clock::Shared {
        return None;
    }
    let replacements = Replacements::of(history, reads_from);
    let mut staleness = Staleness::default();
    let mut buckets: BTreeMap<i64, u64> = BTreeMap::new();
    for read in reads_from.ops() {
        // `Nothing` is an operation that does not read, and `ThinAir` a read of a value that was
        // never written. Neither has an age. The initial value counts as written at `Time::MIN`, so
        // that every write replaces it.
        let written = match reads_from.source(read) {
            Source::Nothing | Source::ThinAir => continue,
            Source::Initial => Time::MIN,
            Source::Write(write) => operation(history, reads_from, write).completed,
        };
        // A read is fresh unless its value was certainly replaced before the read began. Equal
        // times do not order two events, so an age of 0 is fresh too. The subtraction saturates
        // because `replaced` may be `NEVER`, and the input's times may be negative.
        let replaced = replacements.first_after(reads_from.key(read), written);
        let age = operation(history, reads_from, read).invoked.saturating_sub(replaced);
        if replaced == NEVER || age <= 0 {
            staleness.fresh += 1;
        } else {
            staleness.stale += 1;
            staleness.oldest = staleness.oldest.max(age);
            *buckets.entry(bucket_bound(age)).or_default() += 1;
        }
    }
    staleness.histogram = buckets.into_iter().collect();
    Some(staleness)
}

/// The operation of the history that `op` stands for. `ReadsFrom` numbers operations in its own
/// way.
fn operation<'a>(history: &'a History, reads_from: &ReadsFrom, op: Op) -> &'a Operation {
    &history.operations[reads_from.origin(op) as usize]
}

/// Finds by binary search when a value was certainly replaced.
struct Replacements<'a> {
    history: &'a History,
    reads_from: &'a ReadsFrom,
    /// All writes, sorted by key and then by invocation.
    writes: Vec<Op>,
    /// For each index into `writes`, the earliest completion among that write and the later ones of
    /// its key. The write that is invoked first need not complete first: writes from 10 to 50 and
    /// from 20 to 30 both have the entry 30.
    earliest_completion: Vec<Time>,
}

impl<'a> Replacements<'a> {
    fn of(history: &'a History, reads_from: &'a ReadsFrom) -> Replacements<'a> {
        let operation = |op: Op| operation(history, reads_from, op);
        let mut writes: Vec<Op> = reads_from.ops().filter(|&op| reads_from.writes(op)).collect();
        writes.sort_by_key(|&write| (reads_from.key(write), operation(write).invoked));
        let mut earliest_completion: Vec<Time> =
            writes.iter().map(|&write| operation(write).completed).collect();
        for i in (1..writes.len()).rev() {
            if reads_from.key(writes[i]) == reads_from.key(writes[i - 1]) {
                earliest_completion[i - 1] = earliest_completion[i - 1].min(earliest_completion[i]);
            }
        }
        Replacements { history, reads_from, writes, earliest_completion }
    }

    /// The first completion of a write of `key` that was invoked after `written`; [`NEVER`] if
    /// there is none.
    fn first_after(&self, key: u32, written: Time) -> Time {
        let Replacements { history, reads_from, .. } = *self;
        // Skip the writes of earlier keys, and the writes of `key` that were invoked until
        // `written`. If that leaves no write of `key`, `next` is at another key or at the end.
        let next = self.writes.partition_point(|&write| {
            (reads_from.key(write), operation(history, reads_from, write).invoked) <= (key, written)
        });
        match self.writes.get(next) {
            Some(&write) if reads_from.key(write) == key => self.earliest_completion[next],
            _ => NEVER,
        }
    }
}

/// The upper bound of an age's bucket in the histogram.
///
/// It is the smallest power of two that is not below the age. Above 2^62 no such power fits into an
/// `i64`, so the bound is `i64::MAX`.
fn bucket_bound(age: i64) -> i64 {
    age.cast_unsigned()
        .checked_next_power_of_two()
        .and_then(|bound| i64::try_from(bound).ok())
        .unwrap_or(i64::MAX)
}
