//! The fast algorithms for queues, stacks, priority queues and sets with unique elements, and for
//! versioned registers, agree with two referees that use none of their reasoning. Brute force
//! judges the tiny histories. The general search, which itself agrees with brute force, judges
//! longer ones.
//!
//! A *bag* is a queue without an order. A push or an insertion is recorded as an enqueue, and a pop
//! as a dequeue. The histories contain operations of unknown outcome, some of which took effect,
//! dequeues that found nothing, and elements that never come out. The model replays the order that
//! an algorithm returns.

use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::history::*;
use synod_check::linearizable::check_part;
use synod_check::model::{Bag, Model, PriorityQueue, Queue, Set, Stack, Versioned};
use synod_check::verdict::Verdict;

use super::dice::Dice;
use super::random::{Ending, delay, int};
use super::referee::{
    ROUNDS, agree, agree_with, assert_fair_mix, brute_of, by_search, is_complete_and_in_time,
    positions,
};

/// One operation in this many has an unknown outcome.
const UNKNOWN_ONE_IN: u64 = 8;

/// A random history of up to `longest` operations on one object. Each takes effect at a moment
/// inside its interval, so the history is linearizable. Two thirds of the histories then get one
/// random change, which may be a violation.
fn history(dice: &mut Dice, kind: ModelKind, longest: u64) -> History {
    let mut builder = Builder::new("random", "none", kind);
    // The priority queue's model needs all values before it answers.
    for i in 0..longest as i64 {
        int(&mut builder, i);
    }
    let key = builder.key(Datum::text("k"));
    let processes = 2 + dice.below(3);
    let mut clocks = vec![0i64; processes as usize];
    let mut drawn: Vec<(i64, Operation)> = Vec::new();
    // Histories differ in how much their operations overlap, and in how full the object gets.
    let duration_limit = 2 + dice.below(12);
    let query_percent = 30 + dice.below(50);
    for id in 0..2 + dice.below(longest - 1) {
        let process = dice.below(processes);
        let clock = &mut clocks[process as usize];
        let invoked = *clock + dice.below(4) as i64;
        let completed = invoked + dice.below(duration_limit) as i64;
        *clock = completed + 1;
        let moment = invoked + dice.below((completed - invoked + 1) as u64) as i64;
        let is_query = dice.below(100) < query_percent;
        let call = match kind {
            ModelKind::Set | ModelKind::Versioned if is_query => Call::Read,
            _ if is_query => Call::Dequeue,
            _ => update(dice, &mut builder, kind, id),
        };
        let process = builder.process(Datum::Int(process as i64));
        let outcome = Outcome::Unknown;
        let operation = Operation { process, key, call, outcome, invoked, completed, id, line: 0 };
        drawn.push((moment, operation));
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
        ModelKind::Set => answer_as_set(dice, &mut drawn),
        _ => answer_as_versioned(dice, &mut builder, &mut drawn),
    }
    if dice.below(3) != 0 {
        spoil(dice, &mut drawn);
    }
    for (_, operation) in drawn {
        builder.push(operation);
    }
    builder.finish()
}

/// A random update. An element that it adds is the `id` of its operation, and so is unique.
fn update(dice: &mut Dice, builder: &mut Builder, kind: ModelKind, id: u64) -> Call {
    match kind {
        ModelKind::Set if id > 0 && dice.one_in(3) => {
            Call::Remove(int(builder, dice.below(id) as i64))
        }
        ModelKind::Set => Call::Add(int(builder, id as i64)),
        ModelKind::Versioned if dice.one_in(3) => Call::Cas {
            expected: int(builder, dice.below(3) as i64),
            new: int(builder, dice.below(3) as i64),
        },
        ModelKind::Versioned => Call::Write(int(builder, dice.below(3) as i64)),
        _ => Call::Enqueue(int(builder, id as i64)),
    }
}

/// Exchanges two answers, or moves an operation to a later time.
fn spoil(dice: &mut Dice, drawn: &mut [(i64, Operation)]) {
    let queries: Vec<usize> = (0..drawn.len())
        .filter(|&i| matches!(drawn[i].1.call, Call::Dequeue | Call::Read) && drawn[i].1.is_ok())
        .collect();
    if queries.len() < 2 || dice.one_in(4) {
        let operation = &mut drawn[dice.below(drawn.len() as u64) as usize].1;
        delay(operation, 4 + dice.below(12) as i64);
        return;
    }
    let (one, other) = (dice.choose(&queries), dice.choose(&queries));
    let outcome = drawn[one].1.outcome.clone();
    drawn[one].1.outcome = std::mem::replace(&mut drawn[other].1.outcome, outcome);
}

/// Gives each operation the first reply that the model accepts. For a dequeue all values are tried,
/// including nil, which says that the container was empty.
fn answer<M: Model<Call = Call, Reply = Reply>>(
    dice: &mut Dice,
    builder: &mut Builder,
    model: &M,
    drawn: &mut [(i64, Operation)],
) {
    let mut state = model.initial();
    for (_, operation) in drawn {
        let ending = Ending::draw(dice, UNKNOWN_ONE_IN);
        let replies: Vec<Reply> = match operation.call {
            Call::Dequeue => {
                let known = builder.history_mut().values.len() as u32;
                (0..known).map(|value| Reply::Value(Value(value))).collect()
            }
            _ => vec![Reply::Done],
        };
        let fits = |reply: Reply| Some((model.step(&state, &operation.call, Some(&reply))?, reply));
        let Some((after, reply)) = replies.into_iter().find_map(fits) else { continue };
        if ending.has_effect {
            state = after;
        }
        operation.outcome = ending.outcome(reply);
    }
}

/// Answers as a set. In half of the histories, an update reports whether it changed the set.
fn answer_as_set(dice: &mut Dice, drawn: &mut [(i64, Operation)]) {
    let mut members: Vec<Value> = Vec::new();
    let replies_with_flags = dice.one_in(2);
    for (_, operation) in drawn {
        let ending = Ending::draw(dice, UNKNOWN_ONE_IN);
        let mut after = members.clone();
        let reply = match operation.call {
            Call::Read => Reply::Values(members.clone().into()),
            Call::Add(value) | Call::Remove(value) => {
                let was_there = members.contains(&value);
                after.retain(|member| *member != value);
                let add = matches!(operation.call, Call::Add(_));
                if add {
                    after.push(value);
                }
                if replies_with_flags { Reply::Flag(was_there != add) } else { Reply::Done }
            }
            _ => Reply::Done,
        };
        if ending.has_effect {
            members = after;
        }
        operation.outcome = ending.outcome(reply);
    }
}

/// Answers as a register that counts its writes: a write gets its version, and a read the version
/// and the value.
fn answer_as_versioned(dice: &mut Dice, builder: &mut Builder, drawn: &mut [(i64, Operation)]) {
    let (mut version, mut value) = (0, Value::NIL);
    for (_, operation) in drawn {
        let ending = Ending::draw(dice, UNKNOWN_ONE_IN);
        let (after, reply) = match operation.call {
            // A false comparison is recorded as a failure, and has no effect even if it times out.
            Call::Cas { expected, .. } if expected != value => {
                operation.outcome =
                    if ending.is_unknown { Outcome::Unknown } else { Outcome::Failed };
                continue;
            }
            Call::Write(new) | Call::Cas { new, .. } => {
                ((version + 1, new), Reply::Number(version + 1))
            }
            _ => ((version, value), Reply::Values(Box::new([int(builder, version), value]))),
        };
        if ending.has_effect {
            (version, value) = after;
        }
        operation.outcome = ending.outcome(reply);
    }
}

/// Whether an order is one that the model allows.
fn replays<M: Model<Call = Call, Reply = Reply>>(
    model: &M,
    history: &History,
    order: &[u32],
) -> bool {
    let mut state = model.initial();
    for &i in order {
        let operation = &history.operations[i as usize];
        let Some(after) = model.step(&state, &operation.call, operation.reply()) else {
            return false;
        };
        state = after;
    }
    true
}

fn replays_on_own_model(history: &History, order: &[u32]) -> bool {
    match history.model {
        ModelKind::Queue => replays(&Queue, history, order),
        ModelKind::Bag => replays(&Bag, history, order),
        ModelKind::Stack => replays(&Stack, history, order),
        ModelKind::Set => replays(&Set, history, order),
        ModelKind::PriorityQueue => replays(&PriorityQueue::new(history), history, order),
        _ => replays(&Versioned { history }, history, order),
    }
}

fn by_checker(history: &History) -> Verdict {
    check_part(history, &positions(history), &Budget::default()).0
}

fn holds_by_search(history: &History) -> bool {
    by_search(history).decided() == Some(true)
}

/// Compares the verdicts on one kind of object, and checks their orders and evidence. A fast
/// algorithm passes the histories that it cannot decide on to the search. At least `fast_percent`
/// of the histories must be judged without the search, or the search would only be compared with
/// itself.
fn sweep(kind: ModelKind, fast_percent: u64) {
    let all = 2 * ROUNDS;
    let mut fast = 0;
    let mut holding = 0;
    for seed in 1..=all {
        let is_tiny = seed % 2 == 0;
        let history = history(&mut Dice::seeded(seed), kind, if is_tiny { 6 } else { 14 });
        let referee: &dyn Fn(&History) -> bool = if is_tiny { &brute_of } else { &holds_by_search };
        agree_with(seed, &history, &by_checker, referee);
        let (verdict, algorithm) = check_part(&history, &positions(&history), &Budget::default());
        // Only the search has a `because`, which says why no fast algorithm applied.
        fast += u64::from(algorithm.because.is_none());
        match verdict {
            Verdict::Holds(witness) => {
                holding += 1;
                let order = &witness.order;
                let is_legal = replays_on_own_model(&history, order)
                    && is_complete_and_in_time(&history, order);
                // The order is empty if the algorithm does not keep one.
                assert!(order.is_empty() || is_legal, "seed {seed}: {order:?}\n{history:#?}");
            }
            // Sufficient evidence claims that its operations are a violation by themselves.
            Verdict::Violated(evidence) if evidence.sufficient => {
                let part = history.restricted(&evidence.operations);
                assert!(
                    !holds_by_search(&part),
                    "seed {seed}: not alone: {evidence:?}\n{history:#?}"
                );
            }
            _ => {}
        }
    }
    assert_fair_mix(holding, all);
    assert!(fast * 100 >= all * fast_percent, "{fast} of {all} were judged without the search");
}

/// A test for each kind of container, with the percentage of histories that must be judged
/// without the search.
macro_rules! sweeps {
    ($($name:ident: $kind:ident, $fast_percent:literal;)+) => {$(
        #[test]
        fn $name() {
            sweep(ModelKind::$kind, $fast_percent);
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

/// The verdicts also agree with brute force if elements repeat, which needs the search.
#[test]
fn containers_of_repeated_elements() {
    for kind in [ModelKind::Queue, ModelKind::Bag, ModelKind::Stack, ModelKind::PriorityQueue] {
        for seed in 1..=ROUNDS / 10 {
            let mut dice = Dice::seeded(seed);
            let mut history = history(&mut dice, kind, 6);
            // Make elements repeat: the value numbers 1 and 2 both become 1, 3 and 4 become 2, and
            // so on. The number 0 is nil, and stays.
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
            agree(seed, &history, &by_checker);
        }
    }
}
