//! Runs the [`search`](super::search) for the model that a history names.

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

/// The verdict of the search alone, even if a faster algorithm applies; for comparison with the
/// others.
pub fn search_part(history: &History, part: &[u32], budget: &Budget<'_>) -> Verdict {
    match history.model {
        ModelKind::Register => run(history, part, &Register { initial: history.initial }, budget),
        ModelKind::KeyValue => run(history, part, &KeyValue { history }, budget),
        ModelKind::Set => run(history, part, &Set, budget),
        ModelKind::Counter => {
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
        ModelKind::Bank => match bank_of(history) {
            Ok(bank) => run::<Bank>(history, part, &bank, budget),
            Err(evidence) => Verdict::Violated(evidence),
        },
        ModelKind::Etcd => {
            let names = Names::new(history);
            run(history, part, &StoreModel { names: &names, origin: Origin::Fresh }, budget)
        }
    }
}

/// Searches the operations of `part` under `model`. Failed operations had no effect, and are left
/// out.
fn run<M>(history: &History, part: &[u32], model: &M, budget: &Budget<'_>) -> Verdict
where
    M: Model<Call = Call, Reply = Reply>,
{
    let kept: Vec<u32> = part
        .iter()
        .copied()
        .filter(|&i| history.operations[i as usize].outcome != Outcome::Failed)
        .collect();
    let entries: Vec<Entry<'_, M>> = kept
        .iter()
        .map(|&i| {
            let operation = &history.operations[i as usize];
            Entry {
                call: &operation.call,
                reply: operation.reply(),
                invoked: operation.invoked,
                completed: operation.completed,
            }
        })
        .collect();
    verdict_of(search(model, &entries, budget), history, part, &kept)
}

/// Turns the result of a search into a verdict. `kept` has each entry's position in the history.
fn verdict_of(result: Search, history: &History, part: &[u32], kept: &[u32]) -> Verdict {
    let positions =
        |order: Vec<u32>| order.into_iter().map(|i| kept[i as usize]).collect::<Vec<u32>>();
    match result {
        Search::Linearization(order) => Verdict::Holds(Witness { order: positions(order) }),
        Search::None { stuck, open, longest: _ } => {
            let stuck = kept[stuck as usize];
            // With look-ahead, the search can stop at a correct operation because of a later read.
            let reason = if matches!(history.model, ModelKind::Register | ModelKind::KeyValue) {
                let stuck = words::the(history, &history.operations[stuck as usize]);
                format!(
                    "no order of the operations explains all replies; the search stopped at {stuck}"
                )
            } else {
                sentence::first_impossible(history, stuck)
            };
            Verdict::Violated(Evidence {
                operations: positions(open),
                reason,
                key: key_of(history, part),
                ..Evidence::default()
            })
        }
        Search::Exhausted { limit, passed, all } => {
            let place = key_of(history, part)
                .and_then(|key| words::named(history, key))
                .map_or(String::new(), |key| format!(" of key {key}"));
            let progress = format!("passed {passed} of {all} completions{place}");
            Verdict::Unknown(Exhausted { limit, progress })
        }
    }
}

/// The key of these operations, where each key is judged alone.
pub(super) fn key_of(history: &History, part: &[u32]) -> Option<Key> {
    if !is_local(history.model) {
        return None;
    }
    part.first().map(|&i| history.operations[i as usize].key)
}
