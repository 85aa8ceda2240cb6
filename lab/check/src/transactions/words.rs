//! Describes a cycle of dependencies among transactions in one sentence, and each of its steps.

use super::anomaly::{Anomaly, Step, of_cycle};
use super::phrases::{KeyRead, Phrases};
use crate::history::{AccessKind, Clock, History, Key, Value};
use crate::verdict::{Edge, Why};

/// What a sentence adds if another order of versions would give another anomaly.
pub(super) const AS_WRITTEN: &str = " (with versions in the order in which they were written)";

/// What a sentence adds if a read in the cycle can have seen several writes.
pub(super) const AMBIGUOUS: &str = " (a value was written twice; its other source fails too)";

/// The sentence for a cycle, with a note, and the name of the anomaly at the end.
pub(super) fn describe(history: &History, cycle: &[Step], note: &str) -> Option<String> {
    let phrases = Phrases { history, among: cycle.iter().map(|step| step.before).collect() };
    let anomaly = of_cycle(cycle);
    let missed: Vec<&Step> = cycle.iter().filter(|step| step.why == Why::Overwrites).collect();
    let story = match (anomaly, &missed[..]) {
        (Anomaly::LostUpdate, [one, other]) => lost_update(&phrases, one, other)?,
        (Anomaly::WriteSkew, [one, other]) => {
            let half = |mine: &Step, theirs: &Step| {
                let wrote = phrases.wrote(mine.before, theirs.key?, last_write(&phrases, theirs)?);
                Some(format!(
                    "{} read {} and {wrote}",
                    phrases.name(mine.before),
                    old_read(&phrases, mine)?
                ))
            };
            format!(
                "{}, {}; both saw the old value and both wrote",
                half(one, other)?,
                half(other, one)?
            )
        }
        (Anomaly::LongFork, [one, other]) => {
            let half = |mine: &Step| {
                let saw = cycle.iter().find(|step| step.after == mine.before)?;
                let (new, old) =
                    (phrases.read(&new_read(&phrases, saw)?.0), old_read(&phrases, mine)?);
                Some(format!("{} read {new} and {old}", phrases.name(mine.before)))
            };
            format!("{}, {}: each saw one write and not the other", half(one)?, half(other)?)
        }
        _ => step_by_step(&phrases, cycle)?,
    };
    Some(format!("{story}{note}: {}", anomaly.name()))
}

/// The last value that the second transaction of a step wrote to its key.
fn last_write(phrases: &Phrases<'_>, step: &Step) -> Option<Value> {
    phrases.written(step.after, step.key?).last().copied()
}

/// The read of an anti-dependency: it lacks what the second transaction wrote.
fn old_read(phrases: &Phrases<'_>, step: &Step) -> Option<String> {
    let missed = last_write(phrases, step)?;
    let reads = phrases.external_reads(step.before, step.key?);
    let read = reads.iter().find(|read| !read.values.contains(&missed)).or(reads.first())?;
    Some(phrases.read(read))
}

/// The read of a read dependency, and the value in it that the first transaction wrote.
fn new_read<'a>(phrases: &Phrases<'a>, step: &Step) -> Option<(KeyRead<'a>, Value)> {
    let written = phrases.written(step.before, step.key?);
    phrases.external_reads(step.after, step.key?).into_iter().find_map(|read| {
        let value = written.iter().copied().rfind(|value| read.values.contains(value))?;
        Some((read, value))
    })
}

fn lost_update(phrases: &Phrases<'_>, one: &Step, other: &Step) -> Option<String> {
    let (first, second) = (old_read(phrases, one)?, old_read(phrases, other)?);
    let changed = if phrases.appends(one.before, one.key?) { "appended to" } else { "replaced" };
    let (one, other) = (phrases.name(one.before), phrases.name(other.before));
    Some(if first == second {
        format!("{one} and {other} both read {first}, and both {changed} it")
    } else {
        format!(
            "{one} read {first} and {other} read {second}, and neither saw what the other wrote there"
        )
    })
}

/// Any other cycle: what each step says, with the surprising one last.
fn step_by_step(phrases: &Phrases<'_>, cycle: &[Step]) -> Option<String> {
    let mut steps: Vec<Step> = cycle.to_vec();
    if let Some(last) = steps.iter().rposition(|step| step.why == Why::Overwrites) {
        steps.rotate_left((last + 1) % cycle.len());
    }
    if let [first, missed] = steps[..]
        && missed.why == Why::Overwrites
    {
        let (reader, read) = (phrases.name(missed.before), old_read(phrases, &missed)?);
        let (writer, key, value) = (missed.after, missed.key?, last_write(phrases, &missed)?);
        let write = phrases.write_by(writer, key, value);
        match first.why {
            Why::Session => return Some(format!("{reader} read {read} after {write}")),
            Why::RealTime => {
                return Some(format!("{reader} read {read} after {write} had completed"));
            }
            Why::ReadsFrom => {
                let saw = phrases.write_by(writer, first.key?, new_read(phrases, &first)?.1);
                let write = phrases.write(writer, key, value);
                return Some(format!("{reader} saw {saw} but not its {write} (it read {read})"));
            }
            _ => {}
        }
    }
    let clauses: Vec<String> =
        steps.iter().map(|step| clause(phrases, step)).collect::<Option<_>>()?;
    let (last, others) = clauses.split_last()?;
    Some(format!("{}, but {last}", others.join(", ")))
}

/// Why one transaction comes before another.
fn clause(phrases: &Phrases<'_>, step: &Step) -> Option<String> {
    let (first, second) = (phrases.name(step.before), phrases.name(step.after));
    let last = || Some(phrases.write_by(step.after, step.key?, last_write(phrases, step)?));
    Some(match step.why {
        Why::ReadsFrom => {
            let (read, value) = new_read(phrases, step)?;
            match read.is_list {
                true => format!("{second} saw {}", phrases.write_by(step.before, step.key?, value)),
                false => format!("{second} read {} from {first}", phrases.read(&read)),
            }
        }
        Why::Overwrites => format!("{first} read {} without {}", old_read(phrases, step)?, last()?),
        Why::WriteOrder => {
            // Appends of two transactions can alternate, but the first of one precedes the last of
            // the other.
            let written = phrases.written(step.before, step.key?);
            let value = if phrases.appends(step.before, step.key?) {
                written.first()
            } else {
                written.last()
            };
            let came = if step.inferred { "must come" } else { "came" };
            format!(
                "{} {came} before {}",
                phrases.write_by(step.before, step.key?, *value?),
                last()?
            )
        }
        Why::RealTime => format!("{first} had completed before {second} was called"),
        Why::Session => format!("{second} followed {first} in its session"),
        Why::Revision | Why::Causality => return None,
    })
}

/// One step of a proof about transactions, with the key that shows it.
///
/// ```
/// use synod_check::{formats, transactions, verdict::{Edge, Why}};
///
/// let text = r#"
/// {"process":0,"f":"txn","value":[["w","x",1]],"start":0,"end":1}
/// {"process":1,"f":"txn","value":[["r","x",1],["r","y",null]],"start":2,"end":3}
/// "#;
/// let history = formats::read_all(text.as_bytes(), "two", &formats::Options::default()).unwrap().remove(0);
/// let edge = Edge { before: 0, after: 1, why: Why::ReadsFrom };
/// assert_eq!(transactions::step(&history, &edge), "process 1 read x=1 from process 0");
/// ```
pub fn step(history: &History, edge: &Edge) -> String {
    let phrases = Phrases { history, among: vec![edge.before, edge.after] };
    let on = |key: Key| Step::new(edge.before, edge.after, edge.why, Some(key));
    let mut keys: Vec<Key> =
        history.accesses(edge.before).iter().map(|access| access.key).collect();
    keys.sort_unstable();
    keys.dedup();
    let best = keys.into_iter().filter_map(|key| Some((support(&phrases, &on(key))?, key))).max();
    let inferred = best.is_none_or(|(support, _)| support != Support::Shown);
    let step =
        Step { inferred, ..Step::new(edge.before, edge.after, edge.why, best.map(|(_, key)| key)) };
    clause(&phrases, &step).unwrap_or_else(|| {
        format!("{} comes before {}", phrases.name(edge.before), phrases.name(edge.after))
    })
}

/// How well the accesses of one key show a step. An [`Edge`] does not record its key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Support {
    Contradicted,
    Possible,
    Shown,
}

/// `None` if the step cannot be about its key.
fn support(phrases: &Phrases<'_>, step: &Step) -> Option<Support> {
    let (history, key) = (phrases.history, step.key?);
    match step.why {
        Why::ReadsFrom => new_read(phrases, step).map(|_| Support::Shown),
        Why::WriteOrder => {
            let (older, newer) =
                (*phrases.written(step.before, key).first()?, last_write(phrases, step)?);
            Some(order_in_lists(history, key, older, newer).unwrap_or_else(|| order(phrases, step)))
        }
        Why::Overwrites => {
            let missed = last_write(phrases, step)?;
            let reads = phrases.external_reads(step.before, key);
            let read = reads.iter().find(|read| !read.values.contains(&missed))?;
            let wrote_it = |&i: &u32| {
                let mut accesses = history.accesses(i).iter();
                accesses.any(|access| {
                    access.key == key && access.kind == AccessKind::Write(read.values[0])
                })
            };
            let source =
                (0..history.operations.len() as u32).filter(|_| !read.is_list).find(wrote_it);
            Some(
                source.map_or(Support::Shown, |source| {
                    order(phrases, &Step { before: source, ..*step })
                }),
            )
        }
        _ => None,
    }
}

/// Whether reads or real time show that the first transaction of a step comes before the second.
fn order(phrases: &Phrases<'_>, step: &Step) -> Support {
    let history = phrases.history;
    let shown = |before: u32, after: u32| {
        let saw = |key: Key| {
            new_read(phrases, &Step::new(before, after, Why::ReadsFrom, Some(key))).is_some()
        };
        let of = |i: u32| &history.operations[i as usize];
        (history.clock == Clock::Shared && of(before).precedes(of(after)))
            || history.accesses(after).iter().any(|access| saw(access.key))
    };
    match (shown(step.before, step.after), shown(step.after, step.before)) {
        (true, _) => Support::Shown,
        (false, true) => Support::Contradicted,
        (false, false) => Support::Possible,
    }
}

/// Whether the first list that has one of two elements has `older` first.
fn order_in_lists(history: &History, key: Key, older: Value, newer: Value) -> Option<Support> {
    let accesses = (0..history.operations.len() as u32).flat_map(|i| history.accesses(i));
    accesses.filter(|access| access.key == key).find_map(|access| {
        let AccessKind::ReadList(Some(list)) = &access.kind else { return None };
        let first = list.iter().find(|value| [older, newer].contains(value))?;
        Some(if *first == older { Support::Shown } else { Support::Contradicted })
    })
}
