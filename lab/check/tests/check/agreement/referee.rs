//! Decides linearizability by its definition, and compares an algorithm's verdict with that. If
//! they disagree, the history is *shrunk* to the operations that the disagreement needs, and
//! printed.
//!
//! Brute force tries every order that real time allows, and replays it on the model. It shares the
//! models with the checker, but none of the algorithms, their pruning or their caches. So it tests
//! the algorithms, and not the models. Its time is factorial in the number of operations.

use synod_check::budget::Budget;
use synod_check::history::*;
use synod_check::linearizable::{revisions, search_part};
use synod_check::model::store::{Names, StoreModel};
use synod_check::model::{
    Bag, Counter, KeyValue, Model, Mutex, PriorityQueue, Queue, Register, Set, Stack, Transactions,
    Versioned, bank_of,
};
use synod_check::verdict::Verdict;

/// How many histories a test generates. Debug builds are slow, and take fewer.
pub(super) const ROUNDS: u64 = if cfg!(debug_assertions) { 2_000 } else { 100_000 };

/// Whether an answered operation must come before another one. Each is given with its position.
type Before = fn(usize, &Operation, usize, &Operation) -> bool;

/// The definition: is there an order of all answered operations and any of the unknown ones that
/// real time and the model allow?
fn brute<M: Model<Call = Call, Reply = Reply>>(model: &M, history: &History) -> bool {
    brute_by(model, history, |_, one, _, other| one.precedes(other))
}

/// The definition with `before` in the place of real time.
pub(crate) fn brute_by<M: Model<Call = Call, Reply = Reply>>(
    model: &M,
    history: &History,
    before: Before,
) -> bool {
    can_complete(model, &history.operations, before, 0, &model.initial())
}

/// Whether an order that begins with the operations in the bit set `placed`, and has led to
/// `state`, can be continued to contain all answered operations.
fn can_complete<M: Model<Call = Call, Reply = Reply>>(
    model: &M,
    operations: &[Operation],
    before: Before,
    placed: u32,
    state: &M::State,
) -> bool {
    let is_placed = |i: usize| placed & (1 << i) != 0;
    let required = || (0..operations.len()).filter(|&i| !is_placed(i) && operations[i].is_ok());
    if required().next().is_none() {
        return true;
    }
    for (i, operation) in operations.iter().enumerate() {
        if is_placed(i) || operation.outcome == Outcome::Failed {
            continue;
        }
        // Only answered operations hold others back. One of unknown outcome may take effect at any
        // later time, or never.
        let must_wait = required().any(|j| before(j, &operations[j], i, operation));
        if !must_wait
            && let Some(after) = model.step(state, &operation.call, operation.reply())
            && can_complete(model, operations, before, placed | 1 << i, &after)
        {
            return true;
        }
    }
    false
}

/// Whether a history is linearizable for its own model.
pub(crate) fn brute_of(history: &History) -> bool {
    match history.model {
        ModelKind::Register => brute(&Register { initial: history.initial }, history),
        ModelKind::KeyValue => brute(&KeyValue { history }, history),
        ModelKind::Set => brute(&Set, history),
        ModelKind::Counter => brute(&Counter { initial: 0 }, history),
        ModelKind::Versioned => brute(&Versioned { history }, history),
        ModelKind::Queue => brute(&Queue, history),
        ModelKind::Bag => brute(&Bag, history),
        ModelKind::Stack => brute(&Stack, history),
        ModelKind::PriorityQueue => brute(&PriorityQueue::new(history), history),
        ModelKind::Mutex => brute(&Mutex, history),
        ModelKind::ListAppend | ModelKind::TxnRegister => {
            brute(&Transactions { initial: history.initial }, history)
        }
        // The bank's model is derived from the history. If that fails, the history counts as
        // violated.
        ModelKind::Bank => bank_of(history).is_ok_and(|bank| brute(&bank, history)),
        ModelKind::Etcd => {
            let names = Names::new(history);
            brute(&StoreModel { names: &names, origin: revisions::origin(history) }, history)
        }
    }
}

/// Compares `judge` with brute force; see [`agree_with`].
pub(crate) fn agree(seed: u64, history: &History, judge: &dyn Fn(&History) -> Verdict) -> bool {
    agree_with(seed, history, judge, &brute_of)
}

/// Returns whether `judge` decided the history. Panics, with the shrunk history, if its verdict
/// differs from that of `referee`, and also if the order that it returns is impossible.
pub(crate) fn agree_with(
    seed: u64,
    history: &History,
    judge: &dyn Fn(&History) -> Verdict,
    referee: &dyn Fn(&History) -> bool,
) -> bool {
    let differ = |history: &History| {
        let found = judge(history).decided();
        found.is_some() && found != Some(referee(history))
    };
    let found = judge(history);
    if !differ(history) {
        // The order is empty if the algorithm does not keep one.
        if let Verdict::Holds(witness) = &found
            && !witness.order.is_empty()
        {
            assert!(
                is_complete_and_in_time(history, &witness.order),
                "seed {seed}: the order found is not one: {witness:?}\n{history:#?}"
            );
        }
        return found.decided().is_some();
    }
    let small = shrunk(history, differ);
    let found = judge(&small);
    let right = referee(&small);
    panic!(
        "seed {seed}: found {found:?}, brute force says {right}:\n{:#?}\n{:?}",
        small.operations, small.values
    );
}

/// Removes operations one by one while the verdicts still `differ`. It starts over after each
/// removal, so in the result every operation is needed for the disagreement.
fn shrunk(history: &History, differ: impl Fn(&History) -> bool) -> History {
    let mut keep = positions(history);
    let mut at = 0;
    while at < keep.len() {
        let mut fewer = keep.clone();
        fewer.remove(at);
        if differ(&history.restricted(&fewer)) {
            keep = fewer;
            at = 0;
        } else {
            at += 1;
        }
    }
    history.restricted(&keep)
}

/// Whether an order contains every answered operation and respects real time. It is not replayed on
/// the model.
pub(crate) fn is_complete_and_in_time(history: &History, order: &[u32]) -> bool {
    let operation = |i: u32| &history.operations[i as usize];
    let is_complete =
        positions(history).into_iter().all(|i| !operation(i).is_ok() || order.contains(&i));
    let is_in_time = order.iter().enumerate().all(|(at, &later)| {
        order[..at].iter().all(|&earlier| !operation(later).precedes(operation(earlier)))
    });
    is_complete && is_in_time
}

/// The positions of all operations of a history.
pub(super) fn positions(history: &History) -> Vec<u32> {
    (0..history.operations.len() as u32).collect()
}

/// The verdict of the checker's general search, without its fast algorithms.
pub(super) fn by_search(history: &History) -> Verdict {
    search_part(history, &positions(history), &Budget::default())
}

/// Requires both verdicts to be common: between 10 and 95 % of `all` histories must hold. Otherwise
/// an algorithm that always gives one verdict would hardly be tested.
pub(super) fn assert_fair_mix(holding: u64, all: u64) {
    assert!(
        holding > all / 10 && holding < all - all / 20,
        "{holding} of {all} hold: not a fair mix"
    );
}
