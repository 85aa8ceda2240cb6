//! Queues, stacks and priority queues with unique elements, and versioned registers: the fast
//! algorithms agree with brute force on tiny histories, and on longer ones with the search, which
//! itself agrees with brute force.
//!
//! The histories contain operations of unknown outcome, some of which took effect, takes that found
//! nothing, and elements that never come out. The model replays the order that an algorithm
//! returns.

use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::history::*;
use synod_check::linearizable::{check_part, search_part};
use synod_check::model::{Bag, Model, PriorityQueue, Queue, Set, Stack, Versioned};
use synod_check::verdict::Verdict;

use super::dice::Dice;
use super::referee::{agree, brute_of, explains};
use super::{ROUNDS, int};

/// A random history of up to `longest` operations on one object, right by construction before it is
/// perhaps spoilt.
fn history(dice: &mut Dice, kind: ModelKind, longest: u64) -> History {
    let mut builder = Builder::new("random", "none", kind);
    (0..longest as i64).for_each(|i| _ = int(&mut builder, i));
    let key = builder.key(Datum::text("k"));
    let processes = 2 + dice.below(3);
    let mut clocks = vec![0i64; processes as usize];
    let mut drawn: Vec<(i64, Operation)> = Vec::new();
    // Mostly long operations, or mostly short ones.
    let width = 2 + dice.below(12);
    let takes = 30 + dice.below(50);
    for i in 0..2 + dice.below(longest - 1) {
        let process = dice.below(processes);
        let clock = &mut clocks[process as usize];
        let invoked = *clock + dice.below(4) as i64;
        let completed = invoked + dice.below(width) as i64;
        *clock = completed + 1;
        let moment = invoked + dice.below((completed - invoked + 1) as u64) as i64;
        let take = dice.below(100) < takes;
        let call = match (kind, take) {
            (ModelKind::Set, true) => Call::Read,
            (ModelKind::Set, false) if i > 0 && dice.below(3) == 0 => {
                Call::Remove(int(&mut builder, dice.below(i) as i64))
            }
            (ModelKind::Set, false) => Call::Add(int(&mut builder, i as i64)),
            (ModelKind::Versioned, true) => Call::Read,
            (ModelKind::Versioned, false) if dice.below(3) == 0 => Call::Cas {
                expected: int(&mut builder, dice.below(3) as i64),
                new: int(&mut builder, dice.below(3) as i64),
            },
            (ModelKind::Versioned, false) => Call::Write(int(&mut builder, dice.below(3) as i64)),
            (_, true) => Call::Dequeue,
            (_, false) => Call::Enqueue(int(&mut builder, i as i64)),
        };
        let process = builder.process(Datum::Int(process as i64));
        let outcome = Outcome::Unknown;
        drawn.push((
            moment,
            Operation { process, key, call, outcome, invoked, completed, id: i, line: 0 },
        ));
    }
    drawn.sort_by_key(|(moment, _)| *moment);
    match kind {
        ModelKind::Queue => answer(dice, &mut builder, &Queue, &mut drawn),
        ModelKind::Bag => answer(dice, &mut builder, &Bag, &mut drawn),
        ModelKind::Stack => answer(dice, &mut builder, &Stack, &mut drawn),
        ModelKind::PriorityQueue => {
            let model = PriorityQueue::new(builder.history_mut());
            answer(dice, &mut builder, &model, &mut drawn);
        }
        ModelKind::Set => gather(dice, &mut drawn),
        _ => count(dice, &mut builder, &mut drawn),
    }
    if dice.below(3) != 0 {
        spoil(dice, &mut drawn);
    }
    for (_, operation) in drawn {
        builder.push(operation);
    }
    builder.finish()
}

/// Exchanges two answers, or moves an operation to a later time.
fn spoil(dice: &mut Dice, drawn: &mut [(i64, Operation)]) {
    let asks: Vec<usize> = (0..drawn.len())
        .filter(|&i| matches!(drawn[i].1.call, Call::Dequeue | Call::Read) && drawn[i].1.is_ok())
        .collect();
    if asks.len() < 2 || dice.below(4) == 0 {
        let operation = &mut drawn[dice.below(drawn.len() as u64) as usize].1;
        let by = 4 + dice.below(12) as i64;
        (operation.invoked, operation.completed) =
            (operation.invoked + by, operation.completed + by);
        return;
    }
    let (one, other) = (dice.of(&asks), dice.of(&asks));
    let outcome = drawn[one].1.outcome.clone();
    drawn[one].1.outcome = std::mem::replace(&mut drawn[other].1.outcome, outcome);
}

/// Whether an operation's answer is lost, and whether it took effect.
fn fate(dice: &mut Dice) -> (bool, bool) {
    let lost = dice.below(8) == 0;
    (lost, !lost || dice.below(2) == 0)
}

fn answer<M: Model<Call = Call, Reply = Reply>>(
    dice: &mut Dice,
    builder: &mut Builder,
    model: &M,
    drawn: &mut [(i64, Operation)],
) {
    let mut state = model.initial();
    for (_, operation) in drawn {
        let (lost, done) = fate(dice);
        let replies: Vec<Reply> = match operation.call {
            Call::Dequeue => {
                let known = builder.history_mut().values.len() as u32;
                (0..known).map(|value| Reply::Value(Value(value))).collect()
            }
            _ => vec![Reply::Done],
        };
        let fits = |reply: Reply| Some((model.step(&state, &operation.call, Some(&reply))?, reply));
        let Some((after, reply)) = replies.into_iter().find_map(fits) else { continue };
        if done {
            state = after;
        }
        operation.outcome = if lost { Outcome::Unknown } else { Outcome::Ok(reply) };
    }
}

/// What a set answers: its members, and sometimes whether an element was there.
fn gather(dice: &mut Dice, drawn: &mut [(i64, Operation)]) {
    let mut members: Vec<Value> = Vec::new();
    let tells = dice.below(2) == 0;
    for (_, operation) in drawn {
        let (lost, done) = fate(dice);
        let mut after = members.clone();
        let reply = match operation.call {
            Call::Read => Reply::Values(members.clone().into()),
            Call::Add(value) | Call::Remove(value) => {
                let there = members.contains(&value);
                after.retain(|member| *member != value);
                let add = matches!(operation.call, Call::Add(_));
                after.extend(add.then_some(value));
                if tells { Reply::Flag(there != add) } else { Reply::Done }
            }
            _ => Reply::Done,
        };
        if done {
            members = after;
        }
        operation.outcome = if lost { Outcome::Unknown } else { Outcome::Ok(reply) };
    }
}

/// Versions and values as a counting register answers them.
fn count(dice: &mut Dice, builder: &mut Builder, drawn: &mut [(i64, Operation)]) {
    let (mut version, mut value) = (0, Value::NIL);
    for (_, operation) in drawn {
        let (lost, done) = fate(dice);
        let (after, reply) = match operation.call {
            // The client says that it failed; without an answer it is one that changed nothing.
            Call::Cas { expected, .. } if expected != value => {
                operation.outcome = if lost { Outcome::Unknown } else { Outcome::Failed };
                continue;
            }
            Call::Write(new) | Call::Cas { new, .. } => {
                ((version + 1, new), Reply::Number(version + 1))
            }
            _ => ((version, value), Reply::Values(Box::new([int(builder, version), value]))),
        };
        if done {
            (version, value) = after;
        }
        operation.outcome = if lost { Outcome::Unknown } else { Outcome::Ok(reply) };
    }
}

/// Whether an order is one that the model allows.
fn replays<M: Model<Call = Call, Reply = Reply>>(
    model: &M,
    history: &History,
    order: &[u32],
) -> bool {
    let mut state = model.initial();
    order.iter().all(|&i| {
        let operation = &history.operations[i as usize];
        let after = model.step(&state, &operation.call, operation.reply());
        after.map(|after| state = after).is_some()
    })
}

fn sweep(kind: ModelKind, least_fast: u64) {
    let (mut fast, mut right) = (0, 0);
    for seed in 1..=2 * ROUNDS {
        let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let tiny = seed % 2 == 0;
        let history = history(&mut dice, kind, if tiny { 6 } else { 14 });
        let all =
            |history: &History| -> Vec<u32> { (0..history.operations.len() as u32).collect() };
        let judge = |history: &History| check_part(history, &all(history), &Budget::default()).0;
        let searched = |history: &History| {
            search_part(history, &all(history), &Budget::default()).decided() == Some(true)
        };
        let referee: &dyn Fn(&History) -> bool = if tiny { &brute_of } else { &searched };
        super::referee::agree_with(seed, &history, &judge, referee);
        let (verdict, algorithm) = check_part(&history, &all(&history), &Budget::default());
        fast += u64::from(algorithm.because.is_none());
        match verdict {
            Verdict::Holds(witness) => {
                right += 1;
                let order = &witness.order;
                let played = match kind {
                    ModelKind::Queue => replays(&Queue, &history, order),
                    ModelKind::Bag => replays(&Bag, &history, order),
                    ModelKind::Stack => replays(&Stack, &history, order),
                    ModelKind::Set => replays(&Set, &history, order),
                    ModelKind::PriorityQueue => {
                        replays(&PriorityQueue::new(&history), &history, order)
                    }
                    _ => replays(&Versioned { history: &history }, &history, order),
                };
                assert!(
                    order.is_empty() || (played && explains(&history, order)),
                    "seed {seed}: {order:?}\n{history:#?}"
                );
            }
            Verdict::Violated(evidence) if evidence.sufficient => {
                let part = history.restricted(&evidence.operations);
                assert!(!searched(&part), "seed {seed}: not alone: {evidence:?}\n{history:#?}");
            }
            _ => {}
        }
    }
    let all = 2 * ROUNDS;
    assert!(right > all / 10 && right < all - all / 20, "{right} of {all} hold: not a fair mix");
    assert!(fast * 100 >= all * least_fast, "{fast} of {all} were judged without the search");
}

/// A test for each kind of container, with the share of histories, in a hundred, that must be
/// judged without the search.
macro_rules! sweeps {
    ($($name:ident: $kind:ident, $least_fast:literal;)+) => {$(
        #[test]
        fn $name() {
            sweep(ModelKind::$kind, $least_fast);
        }
    )+};
}

sweeps! {
    queues_of_distinct_elements: Queue, 100;
    queues_without_order: Bag, 100;
    stacks_of_distinct_elements: Stack, 99;
    priority_queues_of_distinct_elements: PriorityQueue, 99;
    registers_that_count_their_writes: Versioned, 90;
    sets_of_distinct_elements: Set, 70;
}

/// What the search says of a stack and of a priority queue whose elements repeat is right, too.
#[test]
fn containers_of_repeated_elements() {
    for kind in [ModelKind::Queue, ModelKind::Bag, ModelKind::Stack, ModelKind::PriorityQueue] {
        for seed in 1..=ROUNDS / 10 {
            let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
            let mut history = history(&mut dice, kind, 6);
            for operation in &mut history.operations {
                if let Call::Enqueue(value) = &mut operation.call {
                    *value = Value(1 + (value.0 - 1) / 2);
                }
                if let Outcome::Ok(Reply::Value(value)) = &mut operation.outcome
                    && *value != Value::NIL
                {
                    *value = Value(1 + (value.0 - 1) / 2);
                }
            }
            agree(seed, &history, &|history| {
                let all: Vec<u32> = (0..history.operations.len() as u32).collect();
                check_part(history, &all, &Budget::default()).0
            });
        }
    }
}
