//! Chooses the headline of a violation.
//!
//! A good headline says which process did what. Some checkers write such a sentence into the
//! evidence's `reason`. Others only name a pattern there, such as "WriteCORead", and then the
//! headline is built from the cited operations.

use crate::describe::{causal, sentence, words};
use crate::history::{History, ModelKind, is_local, is_transactional};
use crate::transactions::anomaly::Anomaly;
use crate::verdict::{Edge, Evidence, Property, Why};

/// The contradiction in one sentence, without a capital or a full stop.
pub fn headline(history: &History, level: Property, evidence: &Evidence) -> String {
    if !reason_is_sentence(history, level, evidence)
        && let Some(sentence) = from_operations(history, level, evidence)
    {
        return sentence;
    }
    // Neither the checker nor a pattern has a sentence, so the headline only lists the operations.
    if evidence.reason.is_empty() {
        return sentence::no_order(history, &evidence.operations);
    }
    // A headline must say who did what. If the reason does not, the operations are listed after it.
    if reason_names_process(history, evidence) {
        return evidence.reason.clone();
    }
    format!("{} ({})", evidence.reason, words::listed(history, &evidence.operations))
}

/// Whether the checker wrote its reason for this very violation, instead of naming a pattern.
fn reason_is_sentence(history: &History, level: Property, evidence: &Evidence) -> bool {
    // The checkers of transactions write whole sentences. They also judge transactions with one
    // access each, which a history stores as operations on registers. The model does not reveal
    // that case, but the reason does: it ends with the name of an anomaly.
    if is_transactional(history.model) || Anomaly::of(&evidence.reason).is_some() {
        return true;
    }
    // The checkers that judge one object at a time write sentences too. For linearizability, that
    // needs a *local* model, in which each operation touches one key. For eventual consistency,
    // only sets and counters have such checkers.
    let is_judged_by_object = match level {
        Property::Linearizable => is_local(history.model),
        Property::Eventual => matches!(history.model, ModelKind::Set | ModelKind::Counter),
        _ => false,
    };
    if !is_judged_by_object {
        return false;
    }
    // A register's reason may still be a general one, which names no process. `from_operations` can
    // improve on such a reason.
    history.model != ModelKind::Register || reason_names_process(history, evidence)
}

/// Whether the reason mentions the process of a cited operation. True if none is cited, because
/// there is then nothing to add to the reason.
fn reason_names_process(history: &History, evidence: &Evidence) -> bool {
    let mut cited = evidence.operations.iter().map(|&i| &history.operations[i as usize]);
    evidence.operations.is_empty()
        || cited.any(|operation| mentions(&evidence.reason, &words::who(history, operation)))
}

/// Whether `reason` contains the whole name `who`. "process 10" does not mention "process 1".
fn mentions(reason: &str, who: &str) -> bool {
    let continues_name = |letter: char| letter.is_alphanumeric() || matches!(letter, '-' | '_');
    reason.match_indices(who).any(|(at, _)| !reason[at + who.len()..].starts_with(continues_name))
}

/// Builds a sentence from the cited operations and the steps of the evidence. Returns `None` if
/// they have no known shape.
fn from_operations(history: &History, level: Property, evidence: &Evidence) -> Option<String> {
    let cited = &evidence.operations[..];
    // Eventual consistency cites two reads that disagree, although each was the last read of its
    // process, and was called after all writes had completed. Its checkers for sets and counters
    // cite other operations, but write their own sentences, and so never get here.
    if level == Property::Eventual
        && let &[one, other] = cited
    {
        let one = final_read(history, one);
        let other = final_read(history, other);
        return Some(format!("when all writes had completed, {one} and {other}"));
    }
    // `causal::describe` claims only what each process's own order and the reads show, as in "read
    // x=0 after its own write of x=1". That is true whichever level is violated. It knows only
    // plain registers, so for other models the sentence must come from the steps.
    if history.model == ModelKind::Register {
        let described = causal::describe(history, cited);
        return Some(described.unwrap_or_else(|| sentence::no_order(history, cited)));
    }
    against_real_time(history, evidence)
}

/// "process 1 last read x=2".
fn final_read(history: &History, position: u32) -> String {
    let read = &history.operations[position as usize];
    format!("{} last {}", words::who(history, read), words::did(history, read))
}

/// The sentence for two operations that their replies order one way, and real time the other way.
fn against_real_time(history: &History, evidence: &Evidence) -> Option<String> {
    let is_reversed_in_time = |edge: &Edge| {
        let reverse = Edge { before: edge.after, after: edge.before, why: Why::RealTime };
        edge.why != Why::RealTime && evidence.cycle.contains(&reverse)
    };
    // Only two opposite steps fit one sentence: "a before b" by the replies, and "b before a" by
    // real time. If there is no such pair, the caller falls back on the checker's reason.
    let edge = evidence.cycle.iter().find(|edge| is_reversed_in_time(edge))?;
    // The replies put `late` first, but it was called after `early` had completed. The checkers'
    // steps always name operations of the history. Only evidence that a user of the library has
    // built can name others, and it then gets no sentence here.
    let late = history.operations.get(edge.before as usize)?;
    let early = history.operations.get(edge.after as usize)?;
    let did = format!("{} {}", words::who(history, late), words::did(history, late));
    Some(format!("{did} after {} had completed", words::the(history, early)))
}

#[cfg(test)]
mod tests {
    use super::mentions;

    #[test]
    fn a_longer_name_is_another_process() {
        assert!(!mentions("process 10 read 1", "process 1"));
        assert!(mentions("process 10 missed process 1's write", "process 1"));
        assert!(mentions("it was read by process 1", "process 1"));
    }
}
