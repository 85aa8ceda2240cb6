//! A parallel search gives the same verdicts as a single thread, and respects the limits.
//!
//! The search looks for a linearization: an order of the operations that respects real time and
//! explains every reply. It starts on one thread, and the others join after `steps_alone` steps.

use super::super::search::{Entry, STEPS_ALONE_MAX, search_alone_for};
use super::*;
use crate::builder::Builder;
use crate::history::{
    Call, Datum, History, ModelKind, NEVER, Operation, Outcome, Reply, Time, Value,
};
use crate::linearizable::check;
use crate::model::{Model, Queue as Fifo, Register};

/// An operation that owns its call and reply, from which an [`Entry`] can borrow them.
#[derive(Debug)]
struct Recorded {
    call: Call,
    reply: Option<Reply>,
    invoked: Time,
    completed: Time,
}

impl Recorded {
    fn answered(call: Call, reply: Reply, invoked: Time, completed: Time) -> Recorded {
        Recorded { call, reply: Some(reply), invoked, completed }
    }

    /// An operation of unknown outcome that is open from the start.
    fn unknown(call: Call) -> Recorded {
        Recorded { call, reply: None, invoked: 0, completed: NEVER }
    }
}

/// A random number below `bound`, from a xorshift generator.
fn below(rng: &mut u64, bound: u64) -> u64 {
    *rng ^= *rng << 13;
    *rng ^= *rng >> 7;
    *rng ^= *rng << 17;
    (*rng >> 11) % bound
}

/// A short history of overlapping calls, sorted by invocation. It starts out linearizable. Then
/// some replies are replaced by random ones, which may break it, and some are lost. `replies` must
/// contain a correct reply for every call in every state.
fn random_history<M: Model<Call = Call, Reply = Reply>>(
    rng: &mut u64,
    model: &M,
    random_call: fn(&mut u64) -> Call,
    replies: &[Reply],
) -> Vec<Recorded> {
    let count = 6 + below(rng, 12);
    // Each operation, with the moment at which it takes effect.
    let mut timed: Vec<(Time, Recorded)> = Vec::new();
    for _ in 0..count {
        let invoked = below(rng, 24) as Time;
        let moment = invoked + below(rng, 8) as Time;
        let call = random_call(rng);
        let completed = moment + below(rng, 8) as Time;
        timed.push((moment, Recorded { call, reply: None, invoked, completed }));
    }
    timed.sort_by_key(|(moment, _)| *moment);
    let mut operations: Vec<Recorded> = timed.into_iter().map(|(_, operation)| operation).collect();

    let mut state = model.initial();
    for Recorded { call, reply, .. } in &mut operations {
        let correct = replies.iter().find(|reply| model.step(&state, call, Some(reply)).is_some());
        *reply = Some(correct.expect("every call has an answer").clone());
        state = model.step(&state, call, reply.as_ref()).expect("it fits");
    }

    let replaced = 1 + below(rng, 4);
    for _ in 0..replaced {
        let index = below(rng, count) as usize;
        let reply = replies[below(rng, replies.len() as u64) as usize].clone();
        operations[index].reply = Some(reply);
    }
    for operation in &mut operations {
        if below(rng, 3) == 0 {
            operation.reply = None;
            operation.completed = NEVER;
        }
    }
    operations.sort_by_key(|operation| operation.invoked);
    operations
}

fn random_register_call(rng: &mut u64) -> Call {
    match below(rng, 4) {
        0 => Call::Read,
        1 => Call::Write(Value(below(rng, 3) as u32)),
        _ => Call::Cas { expected: Value(below(rng, 3) as u32), new: Value(below(rng, 3) as u32) },
    }
}

/// Enqueues start at 1, because value 0 is nil: the reply of an empty queue.
fn random_queue_call(rng: &mut u64) -> Call {
    match below(rng, 2) {
        0 => Call::Dequeue,
        _ => Call::Enqueue(Value(1 + below(rng, 3) as u32)),
    }
}

fn entries<M: Model<Call = Call, Reply = Reply>>(operations: &[Recorded]) -> Vec<Entry<'_, M>> {
    let mut entries = Vec::new();
    for Recorded { call, reply, invoked, completed } in operations {
        entries.push(Entry {
            call,
            reply: reply.as_ref(),
            invoked: *invoked,
            completed: *completed,
        });
    }
    entries
}

/// Asserts that `order` is a linearization: the model gives these replies in this order, real time
/// allows the order, and no answered operation is left out.
fn assert_linearization<M: Model>(model: &M, entries: &[Entry<'_, M>], order: &[u32]) {
    let mut state = model.initial();
    let mut latest_invocation = Time::MIN;
    for (placed, &index) in order.iter().enumerate() {
        let entry = &entries[index as usize];
        assert!(!order[..placed].contains(&index), "placed twice");
        latest_invocation = latest_invocation.max(entry.invoked);
        assert!(
            entry.completed >= latest_invocation,
            "completed before one ahead of it was invoked"
        );
        state = model.step(&state, entry.call, entry.reply).expect("the model answers so");
    }
    let missing =
        (0..entries.len()).find(|&i| entries[i].completed != NEVER && !order.contains(&(i as u32)));
    assert_eq!(missing, None, "answered operations are all placed");
}

/// Searches on one thread, and again with `threads` that join after `steps_alone` steps. Asserts
/// that both searches agree, and returns whether there is a linearization.
fn compare_searches<M: Model>(
    model: &M,
    entries: &[Entry<'_, M>],
    steps_alone: u64,
    threads: usize,
    case: &str,
) -> bool {
    let budget = Budget { threads, ..Budget::default() };
    let single = search_alone_for(u64::MAX, model, entries, &Budget::default());
    let parallel = search_alone_for(steps_alone, model, entries, &budget);
    match (&single, &parallel) {
        (Search::Linearization(_), Search::Linearization(order)) => {
            assert_linearization(model, entries, order);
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
    let register = Register { initial: Value(0) };
    let value = |number| Reply::Value(Value(number));
    let register_replies = [value(0), value(1), value(2), Reply::Flag(true), Reply::Flag(false)];
    let queue_replies = [value(0), value(1), value(2), value(3)];
    let rounds = if cfg!(debug_assertions) { 300 } else { 5_000 };
    let mut linearizable_registers = 0;
    let mut linearizable_queues = 0;
    for seed in 1..=rounds {
        // Spread the bits, because xorshift starts poorly from a small number.
        let mut rng = u64::wrapping_mul(seed, 0x9e37_79b9_7f4a_7c15);
        let steps_alone = below(&mut rng, 12);
        let threads = 2 + below(&mut rng, 3) as usize;

        let history = random_history(&mut rng, &register, random_register_call, &register_replies);
        let case = format!("register, seed {seed}: {history:?}");
        if compare_searches(&register, &entries(&history), steps_alone, threads, &case) {
            linearizable_registers += 1;
        }

        let history = random_history(&mut rng, &Fifo, random_queue_call, &queue_replies);
        let case = format!("queue, seed {seed}: {history:?}");
        if compare_searches(&Fifo, &entries(&history), steps_alone, threads, &case) {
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
/// if `last` is 7.
fn hard_history(last: u32) -> Vec<Recorded> {
    let write = |value| Call::Write(Value(value));
    let cas = |expected, new| Call::Cas { expected: Value(expected), new: Value(new) };
    let mut operations = vec![Recorded::unknown(cas(7, 9))];
    for i in 0..6 {
        operations.push(Recorded::unknown(write(1 + i % 2)));
    }
    for i in 0..11 {
        operations.push(Recorded::answered(write(1 + i % 4), Reply::Done, 0, 10));
    }
    operations.push(Recorded::answered(cas(3, last), Reply::Flag(true), 0, 10));
    operations.push(Recorded::answered(Call::Read, Reply::Value(Value(9)), 20, 30));
    operations
}

/// A hard history gets the right verdict whether the threads join at once or at the usual step.
#[test]
fn a_hard_history_is_decided_both_ways() {
    let register = Register { initial: Value(0) };
    for (last, holds) in [(6, false), (7, true)] {
        for steps_alone in [0, STEPS_ALONE_MAX] {
            let operations = hard_history(last);
            let found = compare_searches(&register, &entries(&operations), steps_alone, 2, "hard");
            assert_eq!(found, holds);
        }
    }
    let operations = hard_history(6);
    let budget = Budget { steps_max: STEPS_ALONE_MAX, ..Budget::default() };
    // If one thread finished within `STEPS_ALONE_MAX`, the others would never have joined above.
    let limited = search_alone_for(u64::MAX, &register, &entries(&operations), &budget);
    assert!(
        matches!(limited, Search::Exhausted { .. }),
        "it takes more steps than one thread does alone"
    );
}

/// The limits on steps and memory hold for all threads together, and the result names the limit
/// that was reached.
#[test]
fn limits_hold_over_all_threads() {
    let register = Register { initial: Value(0) };
    let operations = hard_history(6);
    let three_threads = Budget { threads: 3, ..Budget::default() };
    let budgets = [
        (Budget { steps_max: 60_000, ..three_threads }, Limit::Steps),
        (Budget { memory_max: 400_000, ..three_threads }, Limit::Memory),
    ];
    for (budget, expected) in budgets {
        match search_alone_for(10, &register, &entries(&operations), &budget) {
            Search::Exhausted { limit, .. } => assert_eq!(limit, expected),
            other => panic!("{other:?}"),
        }
    }
}

/// One key with [`hard_history`], and one with enough sequential writes that two threads are used.
fn hard_key_and_easy_key(last: u32) -> History {
    let mut builder = Builder::new("two keys", "none", ModelKind::Register);
    let values: Vec<Value> = (0..10).map(|i| builder.value(Datum::Int(i))).collect();
    let hard_key = builder.key(Datum::text("hard"));
    let easy_key = builder.key(Datum::text("easy"));
    let process = builder.process(Datum::Int(0));
    let mut push = |key, Recorded { call, reply, invoked, completed }| {
        let outcome = reply.map_or(Outcome::Unknown, Outcome::Ok);
        builder.push(Operation { process, key, call, outcome, invoked, completed, id: 0, line: 0 });
    };
    // In a history, values are the numbers that the builder has given them.
    let intern = |value: &mut Value| *value = values[value.0 as usize];
    for mut operation in hard_history(last) {
        match &mut operation.call {
            Call::Write(value) => intern(value),
            Call::Cas { expected, new } => {
                intern(expected);
                intern(new);
            }
            _ => {}
        }
        if let Some(Reply::Value(value)) = &mut operation.reply {
            intern(value);
        }
        push(hard_key, operation);
    }
    // The keys are divided among threads only if there are 4,096 operations for each thread.
    for i in 0..8_200 {
        let invoked = 100 + 2 * i;
        push(
            easy_key,
            Recorded::answered(Call::Write(values[1]), Reply::Done, invoked, invoked + 1),
        );
    }
    builder.finish()
}

/// With two threads, each key first gets one thread and few steps. A hard key that needs more is
/// still decided afterwards, by all threads.
#[test]
fn a_hard_key_waits_for_the_easy_ones() {
    for (last, holds) in [(6, false), (7, true)] {
        let history = hard_key_and_easy_key(last);
        let verdicts =
            [1, 2].map(|threads| check(&history, &Budget { threads, ..Budget::default() }).0);
        assert_eq!(verdicts.map(|verdict| verdict.decided()), [Some(holds); 2]);
    }
}
