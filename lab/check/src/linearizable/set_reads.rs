//! Orders the reads of a set with unique elements: the second step of `sets`.
//!
//! Real time orders reads that do not overlap. Two reads that overlap are ordered by an element
//! that only one of them shows. For example, if 3 is never removed, the read without 3 comes first.
//! If no element decides, the order is a guess.
//!
//! This is an insertion sort. It starts from the order of completion, which agrees with real time,
//! and swaps only reads that overlap, so the result agrees with real time too. A comparison is
//! linear in the size of both replies.

use foldhash::fast::FixedState;
use hashbrown::HashSet;

use super::set_lifetimes::{Elements, members};
use crate::history::{History, Operation, Reply, Value};
use crate::sort;

/// The answered reads of a set, in the order in which they took effect.
pub(super) struct ReadOrder {
    /// Positions in the history.
    pub(super) reads: Vec<u32>,
    /// Whether the members left the order of some reads open. If a later step finds a
    /// contradiction, it then proves nothing, because another order might have none.
    pub(super) is_guess: bool,
}

/// Orders the reads among the operations `part`.
pub(super) fn order(history: &History, part: &[u32], elements: &Elements) -> ReadOrder {
    let operations = &history.operations;
    // A read that failed, or whose result is unknown, has no members to compare.
    let shows_members = |&i: &u32| matches!(operations[i as usize].reply(), Some(Reply::Values(_)));
    let mut reads: Vec<u32> = part.iter().copied().filter(shows_members).collect();
    sort::by_key(&mut reads, |&i| operations[i as usize].completed);
    let mut is_guess = false;
    for inserted in 1..reads.len() {
        // The new read moves ahead of the overlapping reads that must come after it.
        for index in (1..=inserted).rev() {
            let previous = &operations[reads[index - 1] as usize];
            let read = &operations[reads[index] as usize];
            if previous.precedes(read) {
                break;
            }
            match may_come_first(history, elements, previous, read) {
                Some(true) => break,
                Some(false) => reads.swap(index - 1, index),
                // Guess that the read that completed first also took effect first.
                None => {
                    is_guess = true;
                    break;
                }
            }
        }
    }
    ReadOrder { reads, is_guess }
}

/// Whether the read `one` belongs before the read `other`; `None` if their members do not decide.
/// Reads with the same members may have either order, so they keep theirs, and that is no guess.
fn may_come_first(
    history: &History,
    elements: &Elements,
    one: &Operation,
    other: &Operation,
) -> Option<bool> {
    // Equal lists are recognized first, which saves building the two sets.
    if members(one) == members(other) {
        return Some(true);
    }
    let in_one: HashSet<Value, FixedState> = members(one).iter().copied().collect();
    let in_other: HashSet<Value, FixedState> = members(other).iter().copied().collect();
    // `one` shows an element that `other` lacks. So `one` comes first if `other` lacks it because
    // it was already removed, and second if it was not yet added.
    for &value in members(one).iter().filter(|value| !in_other.contains(*value)) {
        if let Some(absence) = why_absent(history, elements, value, other) {
            return Some(absence == Absence::AlreadyRemoved);
        }
    }
    // `other` shows an element that `one` lacks, so the two reasons have the opposite effect.
    for &value in members(other).iter().filter(|value| !in_one.contains(*value)) {
        if let Some(absence) = why_absent(history, elements, value, one) {
            return Some(absence == Absence::NotYetAdded);
        }
    }
    // The replies may list the same members in different orders.
    if in_one == in_other { Some(true) } else { None }
}

/// Why a read does not show an element that another read shows.
#[derive(PartialEq, Eq)]
enum Absence {
    NotYetAdded,
    AlreadyRemoved,
}

/// Why `read` does not show `value`; `None` if real time allows both reasons.
fn why_absent(
    history: &History,
    elements: &Elements,
    value: Value,
    read: &Operation,
) -> Option<Absence> {
    // An element that was never added orders nothing. `sets` reports the read that shows it.
    let lifetime = elements.lifetimes.get(&value)?;
    // A remove can explain the absence only if it was invoked by the time the read completed.
    let can_be_removed =
        lifetime.remove.is_some_and(|remove| !read.precedes(&history.operations[remove as usize]));
    if !can_be_removed {
        return Some(Absence::NotYetAdded);
    }
    // The add was complete before the read began, so only the remove can explain the absence.
    if history.operations[lifetime.add as usize].precedes(read) {
        return Some(Absence::AlreadyRemoved);
    }
    None
}
