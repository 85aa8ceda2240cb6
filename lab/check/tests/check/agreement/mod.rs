//! Every linearizability algorithm agrees with brute force on random tiny histories of each
//! *class*, which is a model with a certain mix of calls. The checker has fast algorithms for some
//! classes, and a general search for all.
//!
//! Brute force (`referee`) is the definition itself: try every order that real time allows. It has
//! none of the algorithms' reasoning, so it cannot share a mistake in that. A disagreement is
//! shrunk by removing operations while the two still disagree, and printed with its seed.
//!
//! A class has a hundred thousand histories, or two thousand in debug builds, where the full number
//! takes a minute. Each operation gets an interval, and a *moment* inside it at which it takes
//! effect. Replies in the order of the moments give a linearizable history, and one random change
//! may then spoil it. The ranges of times and values are small, so that operations often overlap
//! and wrong replies are often plausible. The exact ranges and probabilities are arbitrary.

mod containers;
mod correct_store;
#[path = "../../../examples/schedule/dice.rs"]
mod dice;
mod random;
mod referee;
mod store;

use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::history::*;
use synod_check::linearizable::check;
use synod_check::model::{Counter, Model, Mutex, Queue, Register, Set, Transactions};

use dice::Dice;
use random::{Ending, OPERATIONS_MAX, Times, delay, int};
use referee::{ROUNDS, agree, assert_fair_mix, by_search};

/// A class of histories: its model, and how to draw calls and replies.
struct Class {
    model: ModelKind,
    /// Draws a call. The last argument numbers the operation, which gives unique values.
    call: fn(&mut Dice, &mut Builder, u64) -> Call,
    /// The replies that a call may get in some state, among which one is chosen.
    replies: fn(&mut Builder, &Call) -> Vec<Reply>,
}

fn register_replies(builder: &mut Builder, call: &Call) -> Vec<Reply> {
    match call {
        Call::Read => value_replies(builder),
        Call::Cas { .. } => vec![Reply::Done, Reply::Flag(false)],
        _ => vec![Reply::Done],
    }
}

/// Draws operations without replies, each with its moment, in the order of the moments. `pause`
/// draws how long a process is idle after an operation.
fn draw(
    dice: &mut Dice,
    builder: &mut Builder,
    class: &Class,
    pause: fn(&mut Dice) -> i64,
) -> Vec<(i64, Operation)> {
    let count = 2 + dice.below(OPERATIONS_MAX - 1);
    let key = builder.key(Datum::text("k"));
    let mut times = Times::new(dice);
    let mut drawn: Vec<(i64, Operation)> = Vec::new();
    for id in 0..count {
        let (process, [invoked, moment, completed]) = times.next(dice, pause);
        let call = (class.call)(dice, builder, id);
        let process = builder.process(Datum::Int(process));
        let outcome = Outcome::Unknown;
        drawn.push((
            moment,
            Operation { process, key, call, outcome, invoked, completed, id, line: 0 },
        ));
    }
    drawn.sort_by_key(|(moment, _)| *moment);
    drawn
}

/// A history that the model answers correctly. In half of the histories, one reply is then replaced
/// or one operation is delayed.
fn generate<M: Model<Call = Call, Reply = Reply>>(
    dice: &mut Dice,
    class: &Class,
    model: impl Fn(&History) -> M,
) -> History {
    let mut builder = Builder::new("random", "none", class.model);
    // The model is made from the history so far, so the values that replies may name are added to
    // the history first.
    for i in 0..8 {
        int(&mut builder, i);
    }
    let mut drawn = draw(dice, &mut builder, class, |dice| dice.below(2) as i64);
    let model = model(builder.history_mut());
    let mut state = model.initial();
    for (_, operation) in &mut drawn {
        let mut replies = (class.replies)(&mut builder, &operation.call);
        let is_unknown = dice.one_in(8);
        // Try the replies in random order, until the model accepts one.
        while !replies.is_empty() {
            let reply = replies.swap_remove(dice.below(replies.len() as u64) as usize);
            if let Some(after) = model.step(&state, &operation.call, Some(&reply)) {
                // Half of the operations of unknown outcome take effect.
                if !is_unknown || dice.one_in(2) {
                    state = after;
                }
                operation.outcome = if is_unknown { Outcome::Unknown } else { Outcome::Ok(reply) };
                break;
            }
        }
    }
    if dice.one_in(2) {
        let victim = dice.below(drawn.len() as u64) as usize;
        let operation = &mut drawn[victim].1;
        if dice.one_in(3) {
            delay(operation, 4);
        } else if operation.is_ok() {
            let replies = (class.replies)(&mut builder, &operation.call);
            operation.outcome = Outcome::Ok(dice.choose(&replies));
        }
    }
    for (_, operation) in drawn {
        builder.push(operation);
    }
    builder.finish()
}

/// Compares the algorithms with brute force on a class, all of whose histories must be decided.
fn sweep<M: Model<Call = Call, Reply = Reply>>(
    class: &Class,
    model: impl Fn(&History) -> M + Copy,
) {
    assert_eq!(compare(|dice| generate(dice, class, model)), ROUNDS, "some were left undecided");
}

/// Compares the checker, and its search alone, with brute force. Returns how many histories the
/// checker decided.
fn compare(generate: impl Fn(&mut Dice) -> History) -> u64 {
    let mut holding = 0;
    let mut decided = 0;
    for seed in 1..=ROUNDS {
        let history = generate(&mut Dice::seeded(seed));
        decided +=
            u64::from(agree(seed, &history, &|history| check(history, &Budget::default()).0));
        agree(seed, &history, &by_search);
        holding += u64::from(by_search(&history).decided() == Some(true));
    }
    assert_fair_mix(holding, ROUNDS);
    decided
}

/// What a read of a single value may return.
fn value_replies(builder: &mut Builder) -> Vec<Reply> {
    (0..8).map(|i| Reply::Value(int(builder, i))).chain([Reply::Value(Value::NIL)]).collect()
}

/// The verdicts agree on registers with unique values. Their fast algorithm orders *blocks*, each
/// of which is a write with the reads of its value.
#[test]
fn registers_with_unique_values() {
    let class = Class {
        model: ModelKind::Register,
        call: |dice, builder, i| match dice.below(2) {
            0 => Call::Read,
            _ => Call::Write(int(builder, i as i64)),
        },
        replies: |builder, call| {
            if *call == Call::Read { value_replies(builder) } else { vec![Reply::Done] }
        },
    };
    sweep(&class, |history| Register { initial: history.initial });
}

/// The verdicts agree on registers with unique values and compare-and-sets. A successful
/// compare-and-set joins the blocks of its two values into a chain.
#[test]
fn registers_with_compare_and_set_chains() {
    let class = Class {
        model: ModelKind::Register,
        call: |dice, builder, i| match dice.below(5) {
            0 | 1 => Call::Read,
            2 => Call::Write(int(builder, i as i64)),
            _ => {
                // Expect the initial value, or the value of one of the two operations drawn last,
                // so that the comparison has a good chance to succeed.
                let expected = match dice.below(3) {
                    0 => Value::NIL,
                    _ => int(builder, i.saturating_sub(1 + dice.below(2)) as i64),
                };
                Call::Cas { expected, new: int(builder, i as i64) }
            }
        },
        replies: register_replies,
    };
    sweep(&class, |history| Register { initial: history.initial });
}

/// The search and its pruning agree with brute force on registers with few values, as in Jepsen's
/// logs.
#[test]
fn registers_with_repeated_values() {
    let class = Class {
        model: ModelKind::Register,
        call: |dice, builder, _| match dice.below(4) {
            0 | 1 => Call::Read,
            2 => Call::Write(int(builder, dice.below(2) as i64)),
            _ => Call::Cas {
                expected: int(builder, dice.below(2) as i64),
                new: int(builder, dice.below(2) as i64),
            },
        },
        replies: register_replies,
    };
    sweep(&class, |history| Register { initial: history.initial });
}

/// The verdicts agree on keys with puts and appends, also where a text repeats and only time tells
/// its writes apart.
#[test]
fn keys_with_append() {
    let class = Class {
        model: ModelKind::KeyValue,
        call: |dice, builder, i| {
            let text =
                |n: u64| Datum::text(["a", "b", "c", "d", "e", "f", "g", "h"][n as usize % 8]);
            // Now and then a text repeats.
            let own = if dice.one_in(6) { dice.below(3) } else { i };
            match dice.below(5) {
                0 | 1 => Call::Read,
                2 => Call::Write(builder.value(text(own))),
                _ => Call::Append(builder.value(text(own))),
            }
        },
        replies: |builder, call| {
            if *call == Call::Read { text_replies(builder) } else { vec![Reply::Done] }
        },
    };
    // The model looks texts up in the history, and an append creates new ones. So the model cannot
    // be made before the history is complete, and `generate` cannot be used. Unlike `sweep`, this
    // does not require that the checker decides every history.
    compare(|dice| generate_texts(dice, &class));
}

/// The replies that have a text of up to four distinct letters, shortest first. There are 1,100.
fn text_replies(builder: &mut Builder) -> Vec<Reply> {
    let mut all = vec![String::new()];
    for length in 0..4 {
        let longest: Vec<String> =
            all.iter().filter(|text| text.len() == length).cloned().collect();
        for text in longest {
            for letter in "abcdefg".chars().filter(|letter| !text.contains(*letter)) {
                all.push(format!("{text}{letter}"));
            }
        }
        if all.len() > 300 {
            break;
        }
    }
    all.into_iter().map(|text| Reply::Value(builder.value(Datum::text(text)))).collect()
}

/// A history of one key with puts and appends, made like those of [`generate`] but without a model.
fn generate_texts(dice: &mut Dice, class: &Class) -> History {
    let mut builder = Builder::new("random", "none", class.model);
    let mut drawn = draw(dice, &mut builder, class, |_| 0);
    let mut text = String::new();
    for (_, operation) in &mut drawn {
        let ending = Ending::draw(dice, 8);
        let spelt =
            |builder: &mut Builder, value: Value| builder.history_mut().value(value).to_string();
        let mut after = text.clone();
        let reply = match operation.call {
            Call::Write(value) => {
                after = spelt(&mut builder, value);
                Reply::Done
            }
            Call::Append(value) => {
                after += &spelt(&mut builder, value);
                Reply::Done
            }
            _ => Reply::Value(builder.value(Datum::text(text.clone()))),
        };
        if ending.has_effect {
            text = after;
        }
        operation.outcome = ending.outcome(reply);
    }
    if dice.one_in(2) {
        let victim = dice.below(drawn.len() as u64) as usize;
        let operation = &mut drawn[victim].1;
        if dice.one_in(2) {
            delay(operation, 4);
        } else if operation.is_ok() && operation.call == Call::Read {
            let replies = (class.replies)(&mut builder, &operation.call);
            // The first 60 texts are the short ones, which are more likely to be plausible.
            operation.outcome = Outcome::Ok(dice.choose(&replies[..replies.len().min(60)]));
        }
    }
    for (_, operation) in drawn {
        builder.push(operation);
    }
    builder.finish()
}

/// Every subset of six elements.
fn set_replies(builder: &mut Builder) -> Vec<Reply> {
    let values: Vec<Value> = (0..6).map(|i| int(builder, i)).collect();
    let subset = |bits: u32| (0..6).filter(|i| bits & (1 << i) != 0).map(|i| values[i]).collect();
    (0..64).map(|bits| Reply::Values(subset(bits))).collect()
}

/// The verdicts agree on sets that only grow. Their fast algorithm orders the reads by inclusion,
/// since a later read must contain all elements of an earlier one.
#[test]
fn growing_sets() {
    let class = Class {
        model: ModelKind::Set,
        call: |dice, builder, i| {
            if dice.one_in(2) { Call::Read } else { Call::Add(int(builder, i as i64)) }
        },
        replies: |builder, call| {
            if *call == Call::Read { set_replies(builder) } else { vec![Reply::Done] }
        },
    };
    sweep(&class, |_| Set);
}

/// The verdicts agree on sets with removals and repeated elements, which need the search.
#[test]
fn sets_with_removal() {
    let class = Class {
        model: ModelKind::Set,
        call: |dice, builder, _| match dice.below(3) {
            0 => Call::Read,
            1 => Call::Add(int(builder, dice.below(3) as i64)),
            _ => Call::Remove(int(builder, dice.below(3) as i64)),
        },
        replies: |builder, call| match call {
            Call::Read => set_replies(builder),
            _ => vec![Reply::Done, Reply::Flag(true), Reply::Flag(false)],
        },
    };
    sweep(&class, |_| Set);
}

/// The verdicts agree on counters, whose increments may be negative and may return the value.
#[test]
fn counters() {
    let class = Class {
        model: ModelKind::Counter,
        call: |dice, _, _| {
            if dice.one_in(2) { Call::Read } else { Call::Increment(dice.below(5) as i64 - 2) }
        },
        replies: |_, call| match call {
            Call::Read => (-4..5).map(Reply::Number).collect(),
            _ => (-4..5).map(Reply::Number).chain([Reply::Done]).collect(),
        },
    };
    sweep(&class, |_| Counter { initial: 0 });
}

/// The verdicts agree on queues in which an element may be enqueued twice.
#[test]
fn queues() {
    let class = Class {
        model: ModelKind::Queue,
        call: |dice, builder, i| {
            if dice.one_in(2) { Call::Dequeue } else { Call::Enqueue(int(builder, (i / 2) as i64)) }
        },
        replies: |builder, call| {
            if *call == Call::Dequeue { value_replies(builder) } else { vec![Reply::Done] }
        },
    };
    sweep(&class, |_| Queue);
}

/// The verdicts agree on mutexes, with and without fencing tokens. A token is a number that an
/// acquisition returns, and that must increase with each one.
#[test]
fn mutexes() {
    let class = Class {
        model: ModelKind::Mutex,
        call: |dice, _, _| if dice.one_in(2) { Call::Acquire } else { Call::Release },
        replies: |_, call| match call {
            Call::Acquire => {
                (0..4).map(Reply::Number).chain([Reply::Done, Reply::Flag(false)]).collect()
            }
            _ => vec![Reply::Done],
        },
    };
    sweep(&class, |_| Mutex);
}

/// The verdicts agree on transactions over two registers.
#[test]
fn transactions_on_registers() {
    let class = Class {
        model: ModelKind::TxnRegister,
        call: |dice, builder, i| {
            let mut access = || {
                let key = builder.key(Datum::text(["x", "y"][dice.below(2) as usize]));
                let write = dice.one_in(2);
                let value = int(builder, i as i64);
                Access {
                    key,
                    kind: if write { AccessKind::Write(value) } else { AccessKind::Read(None) },
                }
            };
            Call::Txn(Box::new([access(), access()]))
        },
        replies: register_transaction_replies,
    };
    sweep(&class, |history| Transactions { initial: history.initial });
}

/// The verdicts agree on transactions over two lists. Their fast algorithm derives dependencies
/// between the transactions from the lists that they read.
#[test]
fn transactions_on_lists() {
    let class = Class {
        model: ModelKind::ListAppend,
        call: |dice, builder, i| {
            let mut access = || {
                let key = builder.key(Datum::text(["x", "y"][dice.below(2) as usize]));
                let append = dice.one_in(2);
                let value = int(builder, i as i64);
                Access {
                    key,
                    kind: if append {
                        AccessKind::Append(value)
                    } else {
                        AccessKind::ReadList(None)
                    },
                }
            };
            let (one, other) = (access(), access());
            // Both accesses of a transaction use the same element. If they are equal, keep only
            // one, because the elements of a list must be unique.
            if one == other {
                Call::Txn(Box::new([one]))
            } else {
                Call::Txn(Box::new([one, other]))
            }
        },
        replies: list_transaction_replies,
    };
    sweep(&class, |history| Transactions { initial: history.initial });
}

/// Every way to fill the reads of a transaction of two accesses with values.
fn register_transaction_replies(builder: &mut Builder, call: &Call) -> Vec<Reply> {
    let Call::Txn(accesses) = call else { return vec![Reply::Done] };
    let values: Vec<Value> = (0..7).map(|i| int(builder, i)).chain([Value::NIL]).collect();
    let mut all = Vec::new();
    for one in &values {
        for other in &values {
            let mut filled = accesses.clone();
            for (access, value) in filled.iter_mut().zip([one, other]) {
                if access.kind == AccessKind::Read(None) {
                    access.kind = AccessKind::Read(Some(*value));
                }
            }
            all.push(Reply::Txn(filled));
        }
    }
    all
}

/// The ways to fill the reads of a transaction with lists of up to two elements.
fn list_transaction_replies(builder: &mut Builder, call: &Call) -> Vec<Reply> {
    let Call::Txn(accesses) = call else { return vec![Reply::Done] };
    let values: Vec<Value> = (0..5).map(|i| int(builder, i)).collect();
    let mut lists: Vec<Box<[Value]>> = vec![Box::default()];
    for one in &values {
        lists.push(Box::new([*one]));
        lists.extend(values.iter().filter(|two| *two != one).map(|two| Box::from([*one, *two])));
    }
    let first = accesses.iter().position(|access| access.kind == AccessKind::ReadList(None));
    let mut all = Vec::new();
    for one in &lists {
        // A second read sees at most one element, to keep the choice small.
        for other in lists.iter().filter(|list| list.len() < 2) {
            let mut filled = accesses.clone();
            for (at, access) in filled.iter_mut().enumerate() {
                if access.kind == AccessKind::ReadList(None) {
                    let list = if Some(at) == first { one } else { other };
                    access.kind = AccessKind::ReadList(Some(list.clone()));
                }
            }
            all.push(Reply::Txn(filled));
        }
    }
    all
}
