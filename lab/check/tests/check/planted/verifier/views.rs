//! The three isolation levels that demand no serial order, by their definitions (Cerone et al.).
//!
//! Each asks for an order of the transactions, in which a read sees a *view*: some of the earlier
//! transactions. It returns what their writes, in that order, and its own transaction's have left.
//! Lists only grow, so every read of a list must also be a prefix of the final list.
//!
//! - Read committed: each read has a view of its own, which is a prefix of the order.
//! - Read atomic: the reads of a transaction share one view.
//! - Causal: that view also has the earlier transactions of its session, and the view of each
//!   transaction in it.
//!
//! All orders and views are tried, in factorial time. Nothing is inferred from the reads.

use synod_check::history::{Access, AccessKind, History, Operation};
use synod_check::verdict::Property;

use super::orders::{State, apply};
use super::template::{accesses, result};

/// A set of transactions, with a bit for each index in the order.
type View = u32;

/// Whether `order`, which has each transaction with its view, can be completed with all answered
/// transactions of `rest`, and any of the others.
pub(super) fn can_complete<'a>(
    history: &History,
    level: Property,
    order: &[(&'a Operation, View)],
    rest: &[&'a Operation],
) -> bool {
    if rest.iter().all(|one| one.is_unknown()) && lists_are_prefixes(history, order) {
        return true;
    }
    (0..rest.len()).any(|index| {
        let others = [&rest[..index], &rest[index + 1..]].concat();
        let next = rest[index];
        let must_wait = level == Property::Causal && others.iter().any(|one| in_session(one, next));
        !must_wait
            && views(history, level, order, next).into_iter().any(|view| {
                can_complete(history, level, &[order, &[(next, view)]].concat(), &others)
            })
    })
}

/// The views with which `next` can follow `order`. Only a causal view affects later transactions,
/// so the other levels need at most one.
fn views(
    history: &History,
    level: Property,
    order: &[(&Operation, View)],
    next: &Operation,
) -> Vec<View> {
    let own = accesses(next);
    let mut explaining = (0..1 << order.len()).filter(|&view| {
        let mut state = state_of(history, order, view);
        own.iter().all(|access| apply(history, &mut state, access))
    });
    let is_closed = |view: &View| {
        order.iter().enumerate().all(|(index, (earlier, its_view))| {
            if view & 1 << index == 0 { !in_session(earlier, next) } else { its_view & !view == 0 }
        })
    };
    let fits_a_prefix = |at: usize| {
        (0..=order.len()).any(|length| {
            let mut state = state_of(history, order, (1 << length) - 1);
            apply_writes(history, &mut state, &own[..at]);
            apply(history, &mut state, &own[at])
        })
    };
    match level {
        Property::Causal => explaining.filter(is_closed).collect(),
        Property::ReadAtomic => Vec::from_iter(explaining.next()),
        _ => Vec::from_iter((0..own.len()).all(fits_a_prefix).then_some(0)),
    }
}

/// A transaction of unknown outcome precedes nothing, because it may take effect at any later time.
fn in_session(one: &Operation, other: &Operation) -> bool {
    one.process == other.process && one.is_ok() && one.invoked < other.invoked
}

fn apply_writes(history: &History, state: &mut State, accesses: &[Access]) {
    for write in accesses.iter().filter(|access| result(access).is_none()) {
        apply(history, state, write);
    }
}

fn state_of(history: &History, order: &[(&Operation, View)], view: View) -> State {
    let mut state = State::new();
    for index in (0..order.len()).filter(|index| view & 1 << index != 0) {
        apply_writes(history, &mut state, accesses(order[index].0));
    }
    state
}

fn lists_are_prefixes(history: &History, order: &[(&Operation, View)]) -> bool {
    let last = state_of(history, order, View::MAX);
    order.iter().flat_map(|(one, _)| accesses(one)).all(|access| {
        let AccessKind::ReadList(Some(list)) = &access.kind else { return true };
        last.get(&access.key).map_or(list.is_empty(), |all| all.starts_with(list))
    })
}
