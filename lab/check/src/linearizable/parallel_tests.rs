//! A parallel search gives the same verdicts as a single thread, and respects the limits.

use super::super::search::{Entry, STEPS_ALONE_MAX, search_alone_for};
use super::*;
use crate::history::{Call, History, ModelKind, NEVER, Operation, Outcome, Reply};
use crate::linearizable::check;
use crate::model::specification::{Respects, confirm};
use crate::model::{Model, Queue as Fifo, Register};
use crate::referees::generate::{Random, Script};
use crate::verdict::{Verdict, Witness};

fn time_out(operation: &mut Operation) {
    operation.outcome = Outcome::Unknown;
    operation.completed = NEVER;
}

/// A short history of a register, with overlapping calls, few values, and many timeouts.
fn random_history(random: &mut Random) -> History {
    let mut script = Script::new();
    for process in (0..6 + random.below(12)).map(|number| number.to_string()) {
        let [value, other, invoked, length] =
            [3, 3, 24, 16].map(|limit| random.below(limit) as i64);
        script = match random.below(5) {
            0 | 1 => script.read(&process, "x", value),
            2 | 3 => script.write(&process, "x", value),
            _ => script.cas(&process, "x", value, other),
        };
        script = script.at(invoked, invoked + length);
    }
    let mut history = script.history();
    history.operations.iter_mut().filter(|_| random.percent(33)).for_each(time_out);
    history
}

/// Turns writes into enqueues and reads into dequeues. A queue has far more states to number.
fn as_queue(mut history: History) -> History {
    history.model = ModelKind::Queue;
    for operation in &mut history.operations {
        operation.call = match operation.call {
            Call::Write(value) | Call::Cas { new: value, .. } => Call::Enqueue(value),
            _ => Call::Dequeue,
        };
    }
    history
}

fn entries<M: Model<Call = Call, Reply = Reply>>(history: &History) -> Vec<Entry<'_, M>> {
    let mut entries = Vec::new();
    for operation in &history.operations {
        let Operation { ref call, invoked, completed, .. } = *operation;
        entries.push(Entry { call, reply: operation.reply(), invoked, completed });
    }
    entries
}

/// Searches on one thread, and again with `threads` that join after `steps_alone` steps. Asserts
/// that both searches agree, and returns whether there is a linearization.
fn compare_searches<M: Model<Call = Call, Reply = Reply>>(
    model: &M,
    history: &History,
    steps_alone: u64,
    threads: usize,
) -> bool {
    let entries = &entries(history);
    let case = format!("{:?}", history.operations);
    let budget = Budget { threads, ..Budget::default() };
    let single = search_alone_for(u64::MAX, model, entries, &Budget::default());
    let parallel = search_alone_for(steps_alone, model, entries, &budget);
    match (&single, &parallel) {
        (Search::Linearization(_), Search::Linearization(order)) => {
            let all: Vec<u32> = (0..entries.len() as u32).collect();
            let found = Verdict::Holds(Witness { order: order.clone() });
            let confirmed = confirm(history, &all, Respects::RealTime, found);
            assert_eq!(confirmed.decided(), Some(true), "{case}: {confirmed:?}");
            true
        }
        (
            Search::None { stuck, open, .. },
            Search::None { stuck: parallel_stuck, open: parallel_open, longest },
        ) => {
            let parallel_evidence = (parallel_stuck, parallel_open);
            assert_eq!((stuck, open), parallel_evidence, "{case}: the evidence is the same");
            assert!(longest.len() <= entries.len());
            false
        }
        _ => panic!("{case}: alone {single:?}, in parallel {parallel:?}"),
    }
}

/// On random histories, two to four threads that join after a few steps give the same verdict and
/// evidence as one thread.
#[test]
fn many_threads_say_what_one_says() {
    let rounds = if cfg!(debug_assertions) { 300 } else { 5_000 };
    let mut linearizable_registers = 0;
    let mut linearizable_queues = 0;
    for seed in 1..=rounds {
        // Neighbouring seeds of `Random` give overlapping sequences.
        let mut random = Random::new(Random::new(seed).bits());
        let steps_alone = random.below(12) as u64;
        let threads = 2 + random.below(3);
        let history = random_history(&mut random);
        let register = Register { initial: history.initial };
        if compare_searches(&register, &history, steps_alone, threads) {
            linearizable_registers += 1;
        }
        if compare_searches(&Fifo, &as_queue(history), steps_alone, threads) {
            linearizable_queues += 1;
        }
    }
    for held in [linearizable_registers, linearizable_queues] {
        assert!(held > rounds / 10 && held < rounds * 9 / 10, "both verdicts come often: {held}");
    }
}

/// A register's history with very many orders: concurrent writes of the values 1 to 4, some of
/// unknown outcome. The final read of 9 needs the compare-and-set from 7 to 9. The only operation
/// that can write 7 is the compare-and-set from 3 to `last`. So the history is linearizable exactly
/// if `last` is 7. A second key has `easy_writes` writes, one after another.
fn hard_history(last: i64, easy_writes: i64) -> History {
    let mut script = Script::new().cas("first", "hard", 7, 9).at(0, 10);
    let values = (0..6).map(|i| 1 + i % 2).chain((0..11).map(|i| 1 + i % 4));
    for (process, value) in values.enumerate() {
        script = script.write(&process.to_string(), "hard", value).at(0, 10);
    }
    script = script.cas("last", "hard", 3, last).at(0, 10).read("last", "hard", 9).at(20, 30);
    for i in 0..easy_writes {
        script = script.write("last", "easy", 1).at(100 + 2 * i, 101 + 2 * i);
    }
    let mut history = script.history();
    history.operations[..7].iter_mut().for_each(time_out);
    history
}

/// A hard history gets the right verdict whether the threads join at once or at the usual step.
#[test]
fn a_hard_history_is_decided_both_ways() {
    let history = hard_history(6, 0);
    let register = Register { initial: history.initial };
    for steps_alone in [0, STEPS_ALONE_MAX] {
        assert!(!compare_searches(&register, &history, steps_alone, 2));
        assert!(compare_searches(&register, &hard_history(7, 0), steps_alone, 2));
    }
    let budget = Budget { steps_max: STEPS_ALONE_MAX, ..Budget::default() };
    // If one thread finished within `STEPS_ALONE_MAX`, the others would never have joined above.
    let limited = search_alone_for(u64::MAX, &register, &entries(&history), &budget);
    assert!(
        matches!(limited, Search::Exhausted { .. }),
        "it takes more steps than one thread does alone"
    );
}

/// The limits on steps and memory hold for all threads together, and the result names the limit
/// that was reached.
#[test]
fn limits_hold_over_all_threads() {
    let history = hard_history(6, 0);
    let register = Register { initial: history.initial };
    let three_threads = Budget { threads: 3, ..Budget::default() };
    let budgets = [
        (Budget { steps_max: 60_000, ..three_threads }, Limit::Steps),
        (Budget { memory_max: 400_000, ..three_threads }, Limit::Memory),
    ];
    for (budget, expected) in budgets {
        match search_alone_for(10, &register, &entries(&history), &budget) {
            Search::Exhausted { limit, .. } => assert_eq!(limit, expected),
            other => panic!("{other:?}"),
        }
    }
}

/// With two threads, each key first gets one thread and few steps. A hard key that needs more is
/// still decided afterwards, by all threads.
#[test]
fn a_hard_key_waits_for_the_easy_ones() {
    for (last, holds) in [(6, false), (7, true)] {
        // The keys are divided among threads only if there are 4,096 operations for each thread.
        let history = hard_history(last, 8_200);
        let verdicts =
            [1, 2].map(|threads| check(&history, &Budget { threads, ..Budget::default() }).0);
        assert_eq!(verdicts.map(|verdict| verdict.decided()), [Some(holds); 2]);
    }
}
