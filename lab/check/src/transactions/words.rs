//! Writes the sentence for a cycle of dependencies among transactions, and for a single step.
//!
//! A step names the *first* transaction (`before`) and the *second* (`after`) by their positions in
//! the history, and the key that orders them. The values that were read and written are looked up
//! here. A function returns `None` if the history has no such access, and the caller then uses a
//! general sentence.
//!
//! A read is *external* if it shows what other transactions wrote, which a read of a register after
//! the reader's own write does not.
//!
//! Well-known anomalies get a sentence of their own; any other cycle is told step by step.

use super::anomaly::{Anomaly, Step, of_cycle};
use super::phrases::{KeyRead, Phrases};
use crate::history::{Access, AccessKind, Clock, History, Key, Value};
use crate::verdict::{Edge, Why};

/// What a sentence adds if the anomaly's name assumes that the writes of each key took effect in
/// the order in which they were made. Another order would give another anomaly.
pub(super) const AS_WRITTEN: &str = " (with versions in the order in which they were written)";

/// What a sentence adds if a read in the cycle can have seen several writes.
pub(super) const AMBIGUOUS: &str = " (a value was written twice; its other source fails too)";

/// The sentence for a cycle, followed by `note` and the name of the anomaly.
pub(super) fn describe(history: &History, cycle: &[Step], note: &str) -> Option<String> {
    let phrases = Phrases { history, among: cycle.iter().map(|step| step.before).collect() };
    let anomaly = of_cycle(cycle);
    let anti_dependencies: Vec<&Step> =
        cycle.iter().filter(|step| step.why == Why::Overwrites).collect();
    let story = match (anomaly, &anti_dependencies[..]) {
        (Anomaly::LostUpdate, [one, other]) => lost_update(&phrases, one, other)?,
        (Anomaly::WriteSkew, [one, other]) => {
            let first = skewed_writer(&phrases, one, other)?;
            let second = skewed_writer(&phrases, other, one)?;
            format!("{first}, {second}; both saw the old value and both wrote")
        }
        (Anomaly::LongFork, [one, other]) => {
            let first = forked_reader(&phrases, cycle, one)?;
            let second = forked_reader(&phrases, cycle, other)?;
            format!("{first}, {second}: each saw one write and not the other")
        }
        _ => step_by_step(&phrases, cycle)?,
    };
    Some(format!("{story}{note}: {}", anomaly.name()))
}

/// The last value that the second transaction of a step wrote to its key. Sentences name this write
/// because it is the state in which that transaction left the key.
fn last_write(phrases: &Phrases<'_>, step: &Step) -> Option<Value> {
    phrases.written(step.after, step.key?).last().copied()
}

/// "process 2's write of x=1", for the last write of the second transaction of a step.
fn last_write_by(phrases: &Phrases<'_>, step: &Step) -> Option<String> {
    Some(phrases.write_by(step.after, step.key?, last_write(phrases, step)?))
}

/// "x=0", for the read of an anti-dependency, which lacks what the second transaction wrote.
fn old_read(phrases: &Phrases<'_>, step: &Step) -> Option<String> {
    let missed = last_write(phrases, step)?;
    let reads = phrases.external_reads(step.before, step.key?);
    // Prefer a read that lacks the missed value. If the missed write repeats an older value, every
    // read may contain that value, and the first read is used.
    let read = reads.iter().find(|read| !read.values.contains(&missed)).or(reads.first())?;
    Some(phrases.read(read))
}

/// The read in which the second transaction of a step saw the first, and the value that it saw. If
/// a list has several elements of the first transaction, this is the one that it appended last.
fn new_read<'a>(phrases: &Phrases<'a>, step: &Step) -> Option<(KeyRead<'a>, Value)> {
    let written = phrases.written(step.before, step.key?);
    for read in phrases.external_reads(step.after, step.key?) {
        if let Some(&value) = written.iter().rfind(|value| read.values.contains(value)) {
            return Some((read, value));
        }
    }
    None
}

/// "process 0 and process 1 both read x=0, and both replaced it". In a lost update, two
/// transactions each missed the other's write of the same key.
fn lost_update(phrases: &Phrases<'_>, one: &Step, other: &Step) -> Option<String> {
    let first_read = old_read(phrases, one)?;
    let second_read = old_read(phrases, other)?;
    let changed = if phrases.appends(one.before, one.key?) { "appended to" } else { "replaced" };
    let first = phrases.name(one.before);
    let second = phrases.name(other.before);
    // The two may have read different values, such as lists of different lengths. "Both read" would
    // then be false.
    if first_read == second_read {
        return Some(format!("{first} and {second} both read {first_read}, and both {changed} it"));
    }
    Some(format!(
        "{first} read {first_read} and {second} read {second_read}, and neither saw what the other \
         wrote there"
    ))
}

/// "process 0 read x=0 and wrote y=1". In a write skew, two transactions each missed the other's
/// write, of different keys. This describes one of them: it misses a write in the step `as_reader`,
/// and its own write is missed in the step `as_writer`.
fn skewed_writer(phrases: &Phrases<'_>, as_reader: &Step, as_writer: &Step) -> Option<String> {
    let transaction = as_reader.before;
    let read = old_read(phrases, as_reader)?;
    let wrote = phrases.wrote(transaction, as_writer.key?, last_write(phrases, as_writer)?);
    Some(format!("{} read {read} and {wrote}", phrases.name(transaction)))
}

/// "process 2 read x=1 and y=0". In a long fork, two readers each saw one of two writes and missed
/// the other. This describes the reader of the anti-dependency `missed`.
fn forked_reader(phrases: &Phrases<'_>, cycle: &[Step], missed: &Step) -> Option<String> {
    let reader = missed.before;
    // Writers and readers alternate in the cycle, so the step into a reader is the write it saw.
    let seen = cycle.iter().find(|step| step.after == reader)?;
    let (new, _) = new_read(phrases, seen)?;
    let old = old_read(phrases, missed)?;
    Some(format!("{} read {} and {old}", phrases.name(reader), phrases.read(&new)))
}

/// "A, B, but C", with a clause for each step.
fn step_by_step(phrases: &Phrases<'_>, cycle: &[Step]) -> Option<String> {
    // A missed write is the surprise, so it belongs at the end, after the "but".
    let mut steps: Vec<Step> = cycle.to_vec();
    if let Some(last) = steps.iter().rposition(|step| step.why == Why::Overwrites) {
        steps.rotate_left((last + 1) % cycle.len());
    }
    // A cycle of two steps has a shorter sentence: a reader came after a writer or saw it, and yet
    // missed its write. That does not fit if the first step is an order of two writes, so such a
    // cycle is described step by step.
    if let [first, missed] = &steps[..]
        && missed.why == Why::Overwrites
        && matches!(first.why, Why::Session | Why::RealTime | Why::ReadsFrom)
    {
        return missed_predecessor(phrases, first, missed);
    }
    let mut clauses = Vec::new();
    for step in &steps {
        clauses.push(clause(phrases, step)?);
    }
    let (last, others) = clauses.split_last()?;
    Some(format!("{}, but {last}", others.join(", ")))
}

/// The shorter sentence for two transactions: the step `first` puts a writer before a reader, which
/// still missed one of its writes.
fn missed_predecessor(phrases: &Phrases<'_>, first: &Step, missed: &Step) -> Option<String> {
    let reader = phrases.name(missed.before);
    let read = old_read(phrases, missed)?;
    let writer = missed.after;
    match first.why {
        Why::Session => {
            Some(format!("{reader} read {read} after {}", last_write_by(phrases, missed)?))
        }
        Why::RealTime => {
            let write = last_write_by(phrases, missed)?;
            Some(format!("{reader} read {read} after {write} had completed"))
        }
        _ => {
            // The caller leaves only `Why::ReadsFrom` for this arm.
            let (_, seen) = new_read(phrases, first)?;
            let saw = phrases.write_by(writer, first.key?, seen);
            let write = phrases.write(writer, missed.key?, last_write(phrases, missed)?);
            Some(format!("{reader} saw {saw} but not its {write} (it read {read})"))
        }
    }
}

/// Says why the first transaction of a step comes before the second.
fn clause(phrases: &Phrases<'_>, step: &Step) -> Option<String> {
    let first = phrases.name(step.before);
    let second = phrases.name(step.after);
    let clause = match step.why {
        Why::ReadsFrom => {
            let (read, value) = new_read(phrases, step)?;
            // A list has many writers, so name the one element that matters.
            if read.is_list {
                format!("{second} saw {}", phrases.write_by(step.before, step.key?, value))
            } else {
                format!("{second} read {} from {first}", phrases.read(&read))
            }
        }
        Why::Overwrites => {
            let read = old_read(phrases, step)?;
            format!("{first} read {read} without {}", last_write_by(phrases, step)?)
        }
        Why::WriteOrder => {
            // The appends of two transactions can alternate in a list. The clause stays true if it
            // names the first append of the first transaction, and the last append of the second.
            // For a register it names the last write of each, because others may see only that one.
            let key = step.key?;
            let written = phrases.written(step.before, key);
            let is_list = phrases.appends(step.before, key);
            let value = if is_list { written.first()? } else { written.last()? };
            let earlier = phrases.write_by(step.before, key, *value);
            let came = if step.inferred { "must come" } else { "came" };
            format!("{earlier} {came} before {}", last_write_by(phrases, step)?)
        }
        Why::RealTime => format!("{first} had completed before {second} was called"),
        Why::Session => format!("{second} followed {first} in its session"),
        // The checks of transactions never give these reasons.
        Why::Revision | Why::Causality => return None,
    };
    Some(clause)
}

/// One step of a proof about transactions, with the key that shows it.
pub(crate) fn step(history: &History, edge: &Edge) -> String {
    let phrases = Phrases { history, among: vec![edge.before, edge.after] };
    let mut step = Step::new(edge.before, edge.after, edge.why, None);
    let best = best_key(&phrases, &step);
    step.key = best.map(|(_, key)| key);
    // Say "came before" only of an order that the history shows, and otherwise "must come before".
    step.inferred = !matches!(best, Some((Support::Shown, _)));
    // If no key shows the step, or its reason is not one of transactions, only the order is stated.
    clause(&phrases, &step).unwrap_or_else(|| {
        format!("{} comes before {}", phrases.name(edge.before), phrases.name(edge.after))
    })
}

/// How well the accesses of one key show a step, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Support {
    Contradicted,
    Possible,
    Shown,
}

/// The key that shows a step best. It has to be found again, because an [`Edge`] has no key. Both
/// transactions access that key, so the keys of the first suffice. Any of several equally good keys
/// would do; the comparison of the pairs happens to pick the highest.
fn best_key(phrases: &Phrases<'_>, step: &Step) -> Option<(Support, Key)> {
    let accesses = phrases.history.accesses(step.before);
    let mut keys: Vec<Key> = accesses.iter().map(|access| access.key).collect();
    keys.sort_unstable();
    keys.dedup();
    let mut best = None;
    for key in keys {
        if let Some(support) = support(phrases, &Step { key: Some(key), ..*step }) {
            best = best.max(Some((support, key)));
        }
    }
    best
}

/// How well a step's key shows it, or `None` if the step cannot be about that key. Steps of real
/// time and of sessions are about no key.
fn support(phrases: &Phrases<'_>, step: &Step) -> Option<Support> {
    let history = phrases.history;
    let key = step.key?;
    match step.why {
        Why::ReadsFrom => new_read(phrases, step).map(|_| Support::Shown),
        Why::WriteOrder => {
            // These are the two appends that `clause` names. For a register the values are not
            // used, and only prove that both transactions wrote the key.
            let older = *phrases.written(step.before, key).first()?;
            let newer = last_write(phrases, step)?;
            // A read of a list shows the order directly. Without such a read, as for any register,
            // only the order of the two transactions can support the step.
            let in_lists = order_in_lists(history, key, older, newer);
            Some(in_lists.unwrap_or_else(|| order(phrases, step.before, step.after)))
        }
        Why::Overwrites => {
            let missed = last_write(phrases, step)?;
            let reads = phrases.external_reads(step.before, key);
            // Unlike `old_read`, this has no fallback: a key whose reads all contain the value does
            // not show that it was missed.
            let read = reads.iter().find(|read| !read.values.contains(&missed))?;
            // A list keeps all its elements, so an element that it lacks was appended later.
            if read.is_list {
                return Some(Support::Shown);
            }
            // A read of a register has one value, and so lacks the older writes too. The write was
            // missed only if it is newer than that value.
            match first_writer(history, key, read.values[0]) {
                Some(source) => Some(order(phrases, source, step.after)),
                // Nobody wrote the value, so it is the initial one, which precedes every write.
                None => Some(Support::Shown),
            }
        }
        _ => None,
    }
}

/// The position of the first transaction that writes a value to a register. If several write it,
/// the first is a guess, which affects only the wording and the key that a step names.
fn first_writer(history: &History, key: Key, value: Value) -> Option<u32> {
    let write = Access { key, kind: AccessKind::Write(value) };
    (0..history.operations.len() as u32).find(|&i| history.accesses(i).contains(&write))
}

/// How well reads or real time show that one transaction comes before another.
fn order(phrases: &Phrases<'_>, before: u32, after: u32) -> Support {
    if visibly_precedes(phrases, before, after) {
        Support::Shown
    } else if visibly_precedes(phrases, after, before) {
        Support::Contradicted
    } else {
        Support::Possible
    }
}

/// Whether `before` completed before `after` was invoked, or `after` read one of its writes.
fn visibly_precedes(phrases: &Phrases<'_>, before: u32, after: u32) -> bool {
    let history = phrases.history;
    let earlier = &history.operations[before as usize];
    if history.clock == Clock::Shared && earlier.precedes(&history.operations[after as usize]) {
        return true;
    }
    history.accesses(after).iter().any(|access| {
        let reads_from = Step::new(before, after, Why::ReadsFrom, Some(access.key));
        new_read(phrases, &reads_from).is_some()
    })
}

/// Whether the reads of a list show or contradict that `older` was appended before `newer`. The
/// first read that has either element decides. It need not have both: a list only grows, so an
/// element that the read lacks was appended later. Returns `None` if no read has either.
fn order_in_lists(history: &History, key: Key, older: Value, newer: Value) -> Option<Support> {
    let accesses = (0..history.operations.len() as u32).flat_map(|i| history.accesses(i));
    for access in accesses.filter(|access| access.key == key) {
        let AccessKind::ReadList(Some(list)) = &access.kind else { continue };
        if let Some(&first) = list.iter().find(|&&element| element == older || element == newer) {
            return Some(if first == older { Support::Shown } else { Support::Contradicted });
        }
    }
    None
}
