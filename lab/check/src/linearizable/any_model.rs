//! Runs the [`search`](super::search) on a history, with the model that the history names.
//!
//! The search is generic over the model, and knows only its own list of entries. This file builds
//! that list, and translates the result into a verdict that names positions in the history.

use std::collections::BTreeSet;

use super::drains::{self, DrainedQueue};
use super::gaps::attached_leases;
use super::register_plan::RegisterPlan;
use super::register_search;
use super::search::{Entry, Search, search};
use crate::budget::Budget;
use crate::describe::{sentence, words};
use crate::etcd::Request;
use crate::history::{
    Call, Datum, History, Key, ModelKind, NEVER, Operation, Outcome, Reply, is_local,
};
use crate::model::specification::{Respects, confirm};
use crate::model::store::{Names, Origin, StoreModel};
use crate::model::{
    Bag, Bank, Counter, KeyValue, Model, Mutex, PriorityQueue, Queue, Register, Set, Stack,
    Transactions, Versioned, bank_of,
};
use crate::verdict::{Evidence, Exhausted, Verdict, Witness};

/// Checks some operations by the search alone, even if a faster algorithm applies. `part` has their
/// positions in the history, ascending. Tests compare the faster algorithms with this verdict.
pub(crate) fn search_part(history: &History, part: &[u32], budget: &Budget<'_>) -> Verdict {
    confirm_linearization(history, part, search_with_model(history, part, budget))
}

/// Like [`search_part`], with the faster search for one register; `None` if the operations are not
/// those of a plain register.
pub(super) fn search_register(
    history: &History,
    part: &[u32],
    budget: &Budget<'_>,
) -> Option<Verdict> {
    let result = register_search::search(&RegisterPlan::new(history, part)?, budget);
    Some(confirm_linearization(history, part, verdict_of(result, history, part, &Some)))
}

/// Replays the order of a verdict that holds through the model's specification.
pub(super) fn confirm_linearization(history: &History, part: &[u32], verdict: Verdict) -> Verdict {
    // The orders of etcd's store are found by executing its specification, on the history itself.
    if history.model == ModelKind::Etcd {
        return verdict;
    }
    confirm(history, part, Respects::RealTime, verdict)
}

/// Like [`search_part`], for a caller that confirms the order itself.
pub(super) fn search_with_model(history: &History, part: &[u32], budget: &Budget<'_>) -> Verdict {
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
        ModelKind::Queue => search_queue(history, part, budget),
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
        ModelKind::Etcd => search_store(history, part, budget),
    }
}

/// Searches the operations of a queue, and keeps the order within each of its [`drains`].
fn search_queue(history: &History, part: &[u32], budget: &Budget<'_>) -> Verdict {
    let operation = |position: u32| &history.operations[position as usize];
    let mut effective = part.to_vec();
    effective.retain(|&position| operation(position).outcome != Outcome::Failed);
    let Some(turns) = drains::turns(history, &effective) else {
        return run(history, part, &Queue, budget);
    };
    let mut calls = Vec::with_capacity(effective.len());
    for (&position, turn) in effective.iter().zip(turns) {
        calls.push((operation(position).call.clone(), turn));
    }
    let mut entries = Vec::with_capacity(effective.len());
    for (&position, call) in effective.iter().zip(&calls) {
        let Operation { invoked, completed, .. } = *operation(position);
        entries.push(Entry { call, reply: operation(position).reply(), invoked, completed });
    }
    let position_of = |entry: u32| Some(effective[entry as usize]);
    verdict_of(search(&DrainedQueue, &entries, budget), history, part, &position_of)
}

/// Searches a history of etcd's store whose replies lack revisions.
fn search_store(history: &History, part: &[u32], budget: &Budget<'_>) -> Verdict {
    // Only revisions show that a store had earlier contents, so the search assumes a new, empty
    // store.
    let names = Names::new(history);
    let model = StoreModel { names: &names, origin: Origin::Fresh };
    let verdict = run(history, part, &model, budget);
    let is_violated = verdict.decided() == Some(false);
    if !is_violated {
        return verdict;
    }
    // A lease may have expired and deleted its keys, which no operation records. Each lease can
    // double the work of the search, so expiries are tried only if no order works without them.
    let expiries = possible_expiries(history, part);
    if expiries.is_empty() {
        return verdict;
    }
    run_with_unrecorded(history, part, &expiries, &model, budget)
}

/// A call that the history does not record, but that may have taken effect.
struct UnrecordedCall {
    /// The position of an operation. The call cannot take effect before that operation is invoked.
    after: u32,
    call: Call,
}

/// The expiries that may have deleted keys, in the order of `part`. An expiry has the same effect
/// as a revocation.
///
/// The search uses each call at most once, but an ID can be granted again after it has expired. So
/// a lease gets one expiry after each grant of its ID. It gets another after the first operation
/// that attaches a key to it, because the history may lack the first grant.
fn possible_expiries(history: &History, part: &[u32]) -> Vec<UnrecordedCall> {
    let mut attached = BTreeSet::new();
    let mut expiries = Vec::new();
    for &position in part {
        let operation = &history.operations[position as usize];
        if operation.outcome == Outcome::Failed {
            continue;
        }
        for id in attached_leases(operation) {
            let is_first_attachment = attached.insert(id);
            if is_first_attachment {
                expiries.push((position, id));
            }
        }
        if let Call::Etcd(request) = &operation.call
            && let Request::LeaseGrant { id, .. } = **request
        {
            expiries.push((position, id));
        }
    }
    // The expiry of a lease that never has keys explains no reply.
    expiries.retain(|(_, id)| attached.contains(id));
    let revocation = |id| Call::Etcd(Request::LeaseRevoke { id }.into());
    expiries.into_iter().map(|(after, id)| UnrecordedCall { after, call: revocation(id) }).collect()
}

/// Searches the operations of `part` under `model`.
fn run<M>(history: &History, part: &[u32], model: &M, budget: &Budget<'_>) -> Verdict
where
    M: Model<Call = Call, Reply = Reply>,
{
    run_with_unrecorded(history, part, &[], model, budget)
}

/// Like [`run`], but also tries the `unrecorded` calls, which must be in the order of `part`.
fn run_with_unrecorded<M>(
    history: &History,
    part: &[u32],
    unrecorded: &[UnrecordedCall],
    model: &M,
    budget: &Budget<'_>,
) -> Verdict
where
    M: Model<Call = Call, Reply = Reply>,
{
    let mut unrecorded = unrecorded.iter().peekable();
    let mut entries: Vec<Entry<'_, M>> = Vec::with_capacity(part.len());
    let mut positions = Vec::with_capacity(part.len());
    for &position in part {
        let operation = &history.operations[position as usize];
        // A failed operation had no effect. It has no reply, so as an entry it would count as an
        // operation of unknown outcome, and the search could let it take effect.
        if operation.outcome == Outcome::Failed {
            continue;
        }
        entries.push(Entry {
            call: &operation.call,
            reply: operation.reply(),
            invoked: operation.invoked,
            completed: operation.completed,
        });
        positions.push(Some(position));
        // An unrecorded call is like an operation of unknown outcome: it may take effect at any
        // later time, or never. Adding it here keeps the entries sorted by invocation, as the
        // search requires.
        while let Some(UnrecordedCall { call, .. }) =
            unrecorded.next_if(|next| next.after == position)
        {
            entries.push(Entry { call, reply: None, invoked: operation.invoked, completed: NEVER });
            positions.push(None);
        }
    }
    verdict_of(search(model, &entries, budget), history, part, &|entry| positions[entry as usize])
}

/// Turns the result of a search into a verdict. `position_of` gives an entry's position in the
/// history, or `None` for an unrecorded call, which the verdict leaves out.
fn verdict_of(
    result: Search,
    history: &History,
    part: &[u32],
    position_of: &dyn Fn(u32) -> Option<u32>,
) -> Verdict {
    let to_positions =
        |entries: Vec<u32>| -> Vec<u32> { entries.into_iter().filter_map(position_of).collect() };
    match result {
        Search::Linearization(order) => Verdict::Holds(Witness { order: to_positions(order) }),
        // The evidence is the operations that were in progress where the search got stuck. An
        // unrecorded call never completes, so `stuck` is not one, and has a position.
        Search::None { stuck, open, longest: _ } => Verdict::Violated(Evidence {
            operations: to_positions(open),
            reason: why_stuck(history, position_of(stuck).expect("it has a completion")),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::Reader;

    /// Searches requests to etcd that run one after another, each with its reply.
    fn verdict(exchanges: &[(&str, &str)]) -> Verdict {
        let mut text = String::new();
        for (i, (request, reply)) in exchanges.iter().enumerate() {
            let times = format!(r#""start":{},"end":{}"#, 2 * i, 2 * i + 1);
            text += &format!(r#"{{"process":0,{times},"request":{request},"reply":{reply}}}"#);
            text.push('\n');
        }
        let history = Reader::default().read_all(text.as_bytes(), "test").unwrap().remove(0);
        let all: Vec<u32> = (0..exchanges.len() as u32).collect();
        search_part(&history, &all, &Budget::default())
    }

    /// An expiry deletes all keys of its lease at once, permanently, and deletes no other key. A
    /// refusal shows that it has happened.
    #[test]
    fn a_lease_may_expire_unrecorded() {
        let holds = |exchanges: &[(&str, &str)]| verdict(exchanges).decided();
        let grant = (r#"{"lease_grant":{"id":7}}"#, "{}");
        let put = (r#"{"put":{"key":"a","value":"1","lease":7}}"#, "{}");
        let put_b = (r#"{"put":{"key":"b","value":"1","lease":7}}"#, "{}");
        let detach = (r#"{"put":{"key":"a","value":"1"}}"#, "{}");
        let gone = (r#"{"range":{"key":"a"}}"#, r#"{"pairs":[]}"#);
        let found = (gone.0, r#"{"pairs":[{"key":"a","value":"1"}]}"#);
        let b_gone = (r#"{"range":{"key":"b"}}"#, gone.1);

        let Verdict::Holds(witness) = verdict(&[grant, put, found, gone]) else {
            panic!("the lease may have expired between the reads");
        };
        assert_eq!(witness.order, [0, 1, 2, 3]);
        assert_eq!(holds(&[put, gone, grant, put, gone, grant, put, gone]), Some(true));
        assert_eq!(holds(&[grant, put, gone, found]), Some(false));
        assert_eq!(holds(&[grant, put, gone, put]), Some(false));
        assert_eq!(holds(&[grant, put, put_b, b_gone, found]), Some(false));
        assert_eq!(holds(&[grant, put, detach, gone]), Some(false));
        for request in [put.0, r#"{"lease_revoke":{"id":7}}"#] {
            let refused = (request, r#"{"error":"lease"}"#);
            assert_eq!(holds(&[grant, refused]), Some(true));
            assert_eq!(holds(&[grant, put, refused, gone]), Some(true));
            assert_eq!(holds(&[grant, put, refused, found]), Some(false));
            assert_eq!(holds(&[grant, refused, put]), Some(false));
        }
    }
}
