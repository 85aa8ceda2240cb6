//! Runs the [`search`](super::search) on a history, with the model that the history names.
//!
//! The search tries the orders of the operations until one explains all replies. It is generic over
//! the *model*, the sequential specification of the object, and knows only its own list of
//! *entries*: the operations that took effect, or may have. This file builds that list, and
//! translates the result into a verdict that names positions in the history.

use super::search::{Entry, Search, search};
use crate::budget::Budget;
use crate::explain::{sentence, words};
use crate::history::{Call, Datum, History, Key, ModelKind, Outcome, Reply, is_local};
use crate::model::store::{Names, Origin, StoreModel};
use crate::model::{
    Bag, Bank, Counter, KeyValue, Model, Mutex, PriorityQueue, Queue, Register, Set, Stack,
    Transactions, Versioned, bank_of,
};
use crate::verdict::{Evidence, Exhausted, Verdict, Witness};

/// Checks some operations by the search alone, even if a faster algorithm applies. `part` has their
/// positions in the history, ascending. Tests compare the faster algorithms with this verdict.
pub fn search_part(history: &History, part: &[u32], budget: &Budget<'_>) -> Verdict {
    match history.model {
        ModelKind::Register => run(history, part, &Register { initial: history.initial }, budget),
        ModelKind::KeyValue => run(history, part, &KeyValue { history }, budget),
        ModelKind::Set => run(history, part, &Set, budget),
        ModelKind::Counter => {
            // The initial value is nil unless one was given, and a counter then starts at 0.
            let initial = match history.value(history.initial) {
                Datum::Int(number) => *number,
                _ => 0,
            };
            run(history, part, &Counter { initial }, budget)
        }
        ModelKind::Versioned => run(history, part, &Versioned { history }, budget),
        ModelKind::Queue => run(history, part, &Queue, budget),
        ModelKind::Bag => run(history, part, &Bag, budget),
        ModelKind::Stack => run(history, part, &Stack, budget),
        ModelKind::PriorityQueue => run(history, part, &PriorityQueue::new(history), budget),
        ModelKind::Mutex => run(history, part, &Mutex, budget),
        ModelKind::ListAppend | ModelKind::TxnRegister => {
            run(history, part, &Transactions { initial: history.initial }, budget)
        }
        // Reads that disagree on the total are a violation in any order, so no search is needed.
        ModelKind::Bank => match bank_of(history) {
            Ok(bank) => run::<Bank>(history, part, &bank, budget),
            Err(evidence) => Verdict::Violated(evidence),
        },
        ModelKind::Etcd => {
            // The search gets etcd's histories if their replies lack revisions. Only revisions show
            // that a store had earlier contents, so the search assumes a new, empty store.
            let names = Names::new(history);
            run(history, part, &StoreModel { names: &names, origin: Origin::Fresh }, budget)
        }
    }
}

/// Searches the operations of `part` under `model`.
fn run<M>(history: &History, part: &[u32], model: &M, budget: &Budget<'_>) -> Verdict
where
    M: Model<Call = Call, Reply = Reply>,
{
    let mut entries: Vec<Entry<'_, M>> = Vec::with_capacity(part.len());
    let mut positions = Vec::with_capacity(part.len());
    for &position in part {
        let operation = &history.operations[position as usize];
        // A failed operation had no effect. As an entry without a reply, it could have one.
        if operation.outcome == Outcome::Failed {
            continue;
        }
        entries.push(Entry {
            call: &operation.call,
            reply: operation.reply(),
            invoked: operation.invoked,
            completed: operation.completed,
        });
        positions.push(position);
    }
    verdict_of(search(model, &entries, budget), history, part, &positions)
}

/// Turns the result of a search into a verdict. `positions` has each entry's position in the
/// history.
fn verdict_of(result: Search, history: &History, part: &[u32], positions: &[u32]) -> Verdict {
    let to_positions = |entries: Vec<u32>| -> Vec<u32> {
        entries.into_iter().map(|entry| positions[entry as usize]).collect()
    };
    match result {
        Search::Linearization(order) => Verdict::Holds(Witness { order: to_positions(order) }),
        Search::None { stuck, open, longest: _ } => Verdict::Violated(Evidence {
            operations: to_positions(open),
            reason: why_stuck(history, positions[stuck as usize]),
            key: key_of(history, part),
            ..Evidence::default()
        }),
        Search::Exhausted { limit, passed, all } => {
            let progress = match key_of(history, part).and_then(|key| words::named(history, key)) {
                Some(key) => format!("passed {passed} of {all} completions of key {key}"),
                None => format!("passed {passed} of {all} completions"),
            };
            Verdict::Unknown(Exhausted { limit, progress })
        }
    }
}

/// The sentence for a search in which no order got past the completion of the operation `stuck`.
fn why_stuck(history: &History, stuck: u32) -> String {
    // For these two models the search looks ahead: it abandons an order as soon as a later read has
    // become impossible. It can therefore stop at a correct operation, and the sentence must not
    // blame that operation.
    let looks_ahead = matches!(history.model, ModelKind::Register | ModelKind::KeyValue);
    if !looks_ahead {
        return sentence::first_impossible(history, stuck);
    }
    let stuck = words::the(history, &history.operations[stuck as usize]);
    format!("no order of the operations explains all replies; the search stopped at {stuck}")
}

/// The key of these operations; `None` if the model's operations span keys, or there are none.
pub(super) fn key_of(history: &History, part: &[u32]) -> Option<Key> {
    if !is_local(history.model) {
        return None;
    }
    part.first().map(|&i| history.operations[i as usize].key)
}
