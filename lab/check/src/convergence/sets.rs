//! Whether a set has lost or invented elements.
//!
//! An element is *known* from the moment at which an add of it was acknowledged, or a read returned
//! it. So if the add of 7 times out but a read shows 7, the final reads must have it too. A set has
//! converged unless:
//!
//! - some read has an element twice, or has one that was never added;
//! - a final read lacks an element that was known before it, and that was never removed;
//! - two final reads disagree on an element that was added and removed.
//!
//! One pass over the members of all reads collects what is known of each element. Each final read
//! is then compared with all elements.

use std::collections::BTreeSet;

use super::object::{Map, Object, of_key};
use crate::describe::words::quoted;
use crate::evidence::{evidence, who};
use crate::history::{Call, History, NEVER, Operation, Outcome, Reply, Value};
use crate::verdict::{Evidence, Verdict};

/// Judges a set by its final reads; `None` if it has none, and no other read is wrong.
pub(super) fn check(set: &Object<'_>, final_reads: &[u32]) -> Option<Verdict> {
    let elements = Elements::of(set);
    // An invented element is wrong in any read, so this comes before the test for final reads.
    if let Some(evidence) = elements.never_added() {
        return Some(Verdict::Violated(evidence));
    }
    if final_reads.is_empty() {
        return None;
    }
    for &read in final_reads {
        if let Some(evidence) = elements.missing_from(read, "final") {
            return Some(Verdict::Violated(evidence));
        }
    }
    // If any two final reads disagree, then two neighbours do.
    for pair in final_reads.windows(2) {
        if let Some(evidence) = elements.disagreement(pair[0], pair[1]) {
            return Some(Verdict::Violated(evidence));
        }
    }
    Some(Verdict::holds())
}

/// Checks the guarantee "no lost adds": the set's last read, final or not, must have every element
/// that was known before it and never removed. Unlike `check`, this does not report an element that
/// was never added, because nothing is lost then.
///
/// Returns `None` if the reads show nothing: no read succeeded, or the last read lacks nothing but
/// has no added element either. A set that drops everything would pass such a read too.
pub(super) fn check_last_read(set: &Object<'_>) -> Option<Verdict> {
    let last = last_read(set)?;
    let elements = Elements::of(set);
    if let Some(evidence) = elements.missing_from(last, "last") {
        return Some(Verdict::Violated(evidence));
    }
    let shows_an_add = members(set.at(last))?.iter().any(|value| elements.by_value[value].is_added);
    if shows_an_add { Some(Verdict::holds()) } else { None }
}

/// A shortcut for [`check_last_read`] on a linearizable set, whose reads are all correct. Its last
/// read lacks nothing and has only added elements, so it need only not be empty.
pub(super) fn check_last_read_is_not_empty(set: &Object<'_>) -> Option<Verdict> {
    let last = last_read(set)?;
    if members(set.at(last))?.is_empty() { None } else { Some(Verdict::holds()) }
}

/// The first read of any set that contains an element twice, as after a log was replayed twice.
pub(super) fn duplicate_member(history: &History) -> Option<Evidence> {
    // For each value, the position of the last read so far that contained it. `u32::MAX` stands for
    // none.
    let mut last_read_of = vec![u32::MAX; history.values.len()];
    // If a member's entry is the current read already, that read has listed the member before.
    for (read, operation) in (0..).zip(&history.operations) {
        for member in members(operation).unwrap_or_default() {
            let last_read = &mut last_read_of[member.0 as usize];
            if *last_read == read {
                let reason = format!(
                    "a read{} by {} contains {} twice",
                    of_key(history, operation.key),
                    who(history, read),
                    quoted(history.value(*member))
                );
                return Some(Evidence { key: Some(operation.key), ..evidence([read], reason) });
            }
            *last_read = read;
        }
    }
    None
}

/// The elements that an operation returned; `None` unless it is a successful read of a set.
fn members(operation: &Operation) -> Option<&[Value]> {
    match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Values(members))) => Some(members),
        _ => None,
    }
}

/// The position of the successful read that was invoked last.
fn last_read(set: &Object<'_>) -> Option<u32> {
    set.positions.iter().copied().rfind(|&position| members(set.at(position)).is_some())
}

/// What the history shows of one element of a set.
#[derive(Default)]
struct Element {
    /// The position of the operation that made the element known: of its acknowledged adds and the
    /// reads that returned it, the one that completed first. It is `None` if there is neither.
    known_by: Option<u32>,
    /// An add of it may have taken effect.
    is_added: bool,
    /// The position of an add of it that failed, for the explanation if it is read nonetheless.
    failed_add: Option<u32>,
    /// A remove of it may have taken effect.
    is_removed: bool,
    /// An update of it has an unknown outcome, so it may still change.
    is_pending: bool,
}

impl Element {
    /// Notes that the operation at `position` proves that the element was in the set.
    fn note_proof(&mut self, set: &Object<'_>, position: u32) {
        let completed = set.at(position).completed;
        if self.known_by.is_none_or(|known_by| completed < set.at(known_by).completed) {
            self.known_by = Some(position);
        }
    }

    /// Notes the add or remove of the element at `position`.
    fn note_update(&mut self, set: &Object<'_>, position: u32) {
        let update = set.at(position);
        self.is_pending |= update.is_unknown();
        match (&update.call, &update.outcome) {
            (Call::Add(_), Outcome::Ok(_)) => {
                self.is_added = true;
                self.note_proof(set, position);
            }
            (Call::Add(_), Outcome::Unknown) => self.is_added = true,
            (Call::Add(_), Outcome::Failed) => self.failed_add = Some(position),
            (_, Outcome::Failed) => {}
            // This is a remove that succeeded, or may have.
            _ => self.is_removed = true,
        }
    }
}

/// Every element that was added to one set, removed from it, or read in it.
struct Elements<'a> {
    set: &'a Object<'a>,
    by_value: Map<Value, Element>,
}

impl<'a> Elements<'a> {
    fn of(set: &'a Object<'a>) -> Elements<'a> {
        let mut by_value: Map<Value, Element> = Map::default();
        // `first_read` only saves time. Reads mostly repeat elements, and only the read that
        // completes first matters for `known_by`. The vector has that completion time at the
        // value's number, or `NEVER`, so that later reads can skip the hash map.
        //
        // Values are numbered across the whole history. With a slot for every value, a history of
        // many small sets would fill a large vector for each set. So there are at most as many
        // slots as members in this set's reads, and a value without a slot always uses the hash
        // map.
        let members_read: usize = set.operations().filter_map(members).map(<[_]>::len).sum();
        let mut first_read = vec![NEVER; set.history.values.len().min(members_read)];
        for &position in &set.positions {
            let operation = set.at(position);
            for member in members(operation).unwrap_or_default() {
                if let Some(first) = first_read.get_mut(member.0 as usize) {
                    if *first <= operation.completed {
                        continue;
                    }
                    *first = operation.completed;
                }
                by_value.entry(*member).or_default().note_proof(set, position);
            }
            if let Call::Add(value) | Call::Remove(value) = operation.call {
                by_value.entry(value).or_default().note_update(set, position);
            }
        }
        Elements { set, by_value }
    }

    /// Evidence of the first read of an element that was never added.
    fn never_added(&self) -> Option<Evidence> {
        let history = self.set.history;
        // If an element was never added, only a read can have made it known. Without `known_by` it
        // had only a failed add or a remove, which is no violation.
        // Taking the minimum makes the evidence independent of the order of the hash map.
        let (read, value) = self
            .by_value
            .iter()
            .filter(|(_, element)| !element.is_added)
            .filter_map(|(value, element)| Some((element.known_by?, *value)))
            .min()?;
        let failed_add = self.by_value[&value].failed_add;
        let objection = match failed_add {
            Some(add) => format!("the add of it by {} failed", who(history, add)),
            None => "no process added it".into(),
        };
        let reason = format!(
            "a read{} by {} contains {}, but {objection}",
            self.set.of_key(),
            who(history, read),
            quoted(history.value(value))
        );
        Some(evidence(failed_add.into_iter().chain([read]), reason))
    }

    /// Evidence of the first element that was known before a read began, was never removed, and is
    /// missing from that read. `adjective` describes the read in the sentence.
    fn missing_from(&self, read: u32, adjective: &str) -> Option<Evidence> {
        let set = self.set;
        let present: hashbrown::HashSet<Value, foldhash::fast::FixedState> =
            members(set.at(read))?.iter().copied().collect();
        let mut missing_count = 0;
        let mut first_missing: Option<(u32, Value)> = None;
        for (&value, element) in &self.by_value {
            // If an element was both added and removed, the store may let either update win.
            let should_stay = element.is_added && !element.is_removed;
            if !should_stay || present.contains(&value) {
                continue;
            }
            // An element that became known during the read, or never, need not be in it.
            let Some(known_by) = element.known_by else { continue };
            if !set.at(known_by).precedes(set.at(read)) {
                continue;
            }
            missing_count += 1;
            // Cite the minimum, so that the evidence does not depend on the order of the hash map.
            if first_missing.is_none_or(|first| (known_by, value) < first) {
                first_missing = Some((known_by, value));
            }
        }

        let (known_by, value) = first_missing?;
        let mut reason = format!(
            "the {adjective} read{} by {} lacks {}, which {} had {} before",
            set.of_key(),
            who(set.history, read),
            quoted(set.history.value(value)),
            who(set.history, known_by),
            if set.at(known_by).call == Call::Read { "read" } else { "added" },
        );
        if missing_count > 1 {
            reason += &format!(" ({missing_count} elements are missing)");
        }
        Some(evidence([known_by, read], reason))
    }

    /// Evidence that two final reads disagree on an element that was added and removed. The store
    /// may let either update win, but all its replicas must choose the same.
    fn disagreement(&self, one: u32, other: u32) -> Option<Evidence> {
        let history = self.set.history;
        // Other elements need no comparison, because `missing_from` and `never_added` judge them.
        let in_one = self.removed_members(one);
        let in_other = self.removed_members(other);
        let value = in_one.symmetric_difference(&in_other).next()?;
        let (with, without) = if in_one.contains(value) { (one, other) } else { (other, one) };
        let reason = format!(
            "the final read{} by {} contains {}, but the one by {} lacks it",
            self.set.of_key(),
            who(history, with),
            quoted(history.value(*value)),
            who(history, without)
        );
        Some(evidence([with, without], reason))
    }

    /// The members of a read that some process removed. Those with an update of unknown outcome are
    /// left out, because it may take effect between two final reads.
    fn removed_members(&self, read: u32) -> BTreeSet<Value> {
        let members = members(self.set.at(read)).unwrap_or_default();
        let is_removed_and_settled = |value: &Value| {
            let element = &self.by_value[value];
            element.is_removed && !element.is_pending
        };
        members.iter().copied().filter(is_removed_and_settled).collect()
    }
}
