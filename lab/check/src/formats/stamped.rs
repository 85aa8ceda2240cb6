//! Registers whose writes get a version from the store: the call writes `"red"`, its `:ok` has
//! `{:text "red", :revision 7}`, and reads return that *stamped* value.
//!
//! An `:ok` may also carry something that is never stored, such as `"OK"`. So its value counts only
//! if the reads show that the store returns such values.

use std::collections::{BTreeMap, BTreeSet};

use super::late;
use crate::history::{Call, History, Key, Operation, Outcome, Reply, Time, Value};

/// How many comparisons may be spent on finding the timed-out writes of stamped values. Beyond
/// that, any timed-out write of the key may be the source of such a value.
const COMPARISONS: usize = 1_000_000;

/// The stamped value of each write whose `:ok` differs from its call, by the time of that `:ok`.
pub(super) type Stamps = BTreeMap<Time, Value>;

/// Makes writes and reads agree on their values, if the reads return stamped values.
pub(super) fn reconcile(history: &mut History, stamps: &Stamps) {
    // The values that were read, and that no call has.
    let mut unexplained: BTreeSet<(Key, Value)> =
        history.operations.iter().filter_map(|read| Some((read.key, read.value_read()?))).collect();
    unexplained.retain(|(_, value)| *value != Value::NIL && *value != history.initial);
    let mut plain_values = BTreeMap::new();
    for write in &history.operations {
        let Some(plain) = write.value_written() else { continue };
        unexplained.remove(&(write.key, plain));
        if let Some(stamped) = stamps.get(&write.completed) {
            plain_values.insert((write.key, *stamped), plain);
        }
    }
    let mut sources = BTreeSet::new();
    let orphans: Vec<_> =
        unexplained.iter().filter(|read| !plain_values.contains_key(*read)).collect();
    let timed_out: Vec<&Operation> =
        history.operations.iter().filter(|write| write.is_unknown()).collect();
    let compares = orphans.len().saturating_mul(timed_out.len()) <= COMPARISONS;
    for write in timed_out {
        let Some(plain) = write.value_written() else { continue };
        if !compares {
            sources.insert(write.invoked);
            continue;
        }
        for &&(key, stamped) in &orphans {
            if key == write.key && contains(history, stamped, plain) {
                plain_values.entry((key, stamped)).or_insert(plain);
                sources.insert(write.invoked);
            }
        }
    }
    if !unexplained.iter().any(|read| plain_values.contains_key(read)) {
        return;
    }
    // A compare-and-set may name the expected value without its version.
    if history.operations.iter().any(|operation| matches!(operation.call, Call::Cas { .. })) {
        remove_stamps(history, &plain_values);
    } else {
        stamp_writes(history, stamps, &sources);
    }
}

/// Whether the text of `stamped` has every word and number of `plain`. A field that is nil in the
/// call is one that the store fills in.
fn contains(history: &History, stamped: Value, plain: Value) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric();
    let stamped = history.value(stamped).to_string();
    let plain = history.value(plain).to_string();
    let mut words = plain.split(is_separator).filter(|word| !word.is_empty() && *word != "nil");
    words.all(|word| stamped.split(is_separator).any(|other| other == word))
}

/// Lets each write store its stamped value. `sources` has the invocation times of the timed-out
/// writes whose stamped value only a read shows.
fn stamp_writes(history: &mut History, stamps: &Stamps, sources: &BTreeSet<Time>) {
    for operation in &mut history.operations {
        let Call::Write(value) = &mut operation.call else { continue };
        if let Some(stamped) = stamps.get(&operation.completed) {
            *value = *stamped;
        } else if sources.contains(&operation.invoked) {
            *value = Value::NIL;
        }
    }
    history.operations.sort_by_key(|operation| operation.invoked);
    late::name_values(history);
}

/// Lets reads and comparisons use the values of the calls.
fn remove_stamps(history: &mut History, plain_values: &BTreeMap<(Key, Value), Value>) {
    for operation in &mut history.operations {
        let value = match (&mut operation.call, &mut operation.outcome) {
            (Call::Read, Outcome::Ok(Reply::Value(value))) => value,
            (Call::Cas { expected, .. }, _) => expected,
            _ => continue,
        };
        if let Some(plain) = plain_values.get(&(operation.key, *value)) {
            *value = *plain;
        }
    }
}
