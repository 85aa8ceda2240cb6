//! Checks the keys of a history in parallel.
//!
//! There are two rounds, so that one hard key does not hold up a thread while the others are idle.
//! In the first round each key gets one thread, that thread's share of the memory, and few steps.
//! In the second, each key that is still undecided is checked again from the start. These keys get
//! all threads and all memory in turn ([`super::parallel`]).

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use super::merge::Merger;
use super::part::{Algorithm, check_part};
use super::search::STEPS_ALONE_MAX;
use super::tables::lock;
use crate::budget::Budget;
use crate::history::{History, Key};
use crate::sort;
use crate::verdict::{Exhausted, Limit, Verdict, Witness};

/// The first round uses at most one thread for every this many operations of the history. With
/// fewer operations, starting a thread costs more than it saves.
const OPERATIONS_PER_THREAD_MIN: usize = 4096;

/// The verdict on one key (or on all keys at once, for models that span them).
pub(crate) struct PartVerdict {
    /// The key; `None` if the part is the whole history.
    pub(crate) key: Option<Key>,
    /// The verdict. Orders and evidence name positions in the whole history.
    pub(crate) verdict: Verdict,
    /// The algorithm that gave the verdict.
    pub(crate) algorithm: Algorithm,
}

/// The verdict on each key that has operations, in key order.
pub(super) fn check(history: &History, budget: &Budget<'_>) -> Vec<PartVerdict> {
    // The index of a part is the number of its key. A key without operations has an empty part.
    let parts = history.by_key();
    let used_keys = parts.iter().filter(|part| !part.is_empty()).count();
    // A key gets only one thread in the first round, so more threads than keys would be idle. For a
    // short history `useful_threads` is 0, and the calling thread does the work.
    let useful_threads = used_keys.min(history.operations.len() / OPERATIONS_PER_THREAD_MIN);
    let threads = budget.threads.min(useful_threads).max(1);
    if threads == 1 {
        // The keys are checked in turn, each with the whole budget, so one round is enough.
        let verdicts = check_each(history, &parts, 1, budget);
        return verdicts.into_iter().map(|(_, verdict)| verdict).collect();
    }

    // After `STEPS_ALONE_MAX` steps a search counts as long, and would ask for more threads. The
    // other threads are busy with their own keys, so the first round stops the search there.
    let share = Budget {
        memory_max: budget.memory_max / threads,
        steps_max: budget.steps_max.min(STEPS_ALONE_MAX),
        threads: 1,
        ..*budget
    };
    let mut verdicts = check_each(history, &parts, threads, &share);
    for (key, part) in &mut verdicts {
        // A second round would not help against the deadline, or after a cancellation.
        let has_used_its_share = matches!(
            part.verdict,
            Verdict::Unknown(Exhausted { limit: Limit::Steps | Limit::Memory, .. })
        );
        if has_used_its_share {
            (part.verdict, part.algorithm) = check_part(history, &parts[*key], budget);
        }
    }
    verdicts.into_iter().map(|(_, verdict)| verdict).collect()
}

/// Checks each part that is not empty within `budget`, on `threads` threads. Returns the verdicts
/// with the indexes of their parts, ascending.
fn check_each(
    history: &History,
    parts: &[Vec<u32>],
    threads: usize,
    budget: &Budget<'_>,
) -> Vec<(usize, PartVerdict)> {
    let next_part = AtomicUsize::new(0);
    let verdicts = Mutex::new(Vec::new());
    let work = || {
        loop {
            let index = next_part.fetch_add(1, Ordering::Relaxed);
            let Some(part) = parts.get(index) else { break };
            if part.is_empty() {
                continue;
            }
            let (verdict, algorithm) = check_part(history, part, budget);
            budget.watcher.progress("keys", index as u64 + 1, parts.len() as u64);
            let key = Some(Key(index as u32));
            let verdict = PartVerdict { key, verdict, algorithm };
            lock(&verdicts).push((index, verdict));
        }
    };
    if threads == 1 {
        work();
    } else {
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(work);
            }
        });
    }
    let mut verdicts = verdicts.into_inner().unwrap_or_else(PoisonError::into_inner);
    // The threads finish in any order, but the report must not depend on that.
    sort::by_key(&mut verdicts, |(index, _)| *index as i64);
    verdicts
}

/// A linearization of the whole history, given that all its parts hold.
pub(super) fn witness(history: &History, parts: &[PartVerdict]) -> Witness {
    let mut orders: Vec<&[u32]> = Vec::new();
    for part in parts {
        // The caller has seen that every part holds, so none is skipped.
        let Verdict::Holds(witness) = &part.verdict else { continue };
        orders.push(&witness.order);
    }
    // A single order needs no merge, which saves a sort.
    if let [only] = orders[..] {
        return Witness { order: only.to_vec() };
    }
    let mut merger = Merger::with_capacity(orders.iter().map(|order| order.len()).sum());
    for order in orders {
        merger.add(history, order);
    }
    merger.finish()
}
