//! Sums up the evidence of a violation in one sentence.

use super::{causal, sentence, words};
use crate::history::{History, ModelKind, Operation, is_transactional};
use crate::transactions::anomaly::Anomaly;
use crate::verdict::{Edge, Evidence, Level, Why};

/// The contradiction in one sentence.
///
/// ```
/// use synod_check::{budget::Budget, causal, explain, generate::Script, verdict::Verdict};
///
/// let history = Script::new().write("2", "x", 1).read("2", "x", 0).history();
/// let (level, verdict, _) = causal::check(&history, &Budget::default()).swap_remove(4);
/// let Verdict::Violated(evidence) = verdict else { unreachable!() };
/// assert_eq!(explain::headline(&history, level, &evidence), "process 2 read x=0 after its own write of x=1");
/// ```
pub fn headline(history: &History, level: Level, evidence: &Evidence) -> String {
    let names_process = |sentence: &str| {
        let mut cited = evidence.operations.iter().map(|&i| &history.operations[i as usize]);
        evidence.operations.is_empty()
            || cited.any(|operation| sentence.contains(&words::who(history, operation)))
    };
    // Judged object by object, or by transactions, the evidence comes with a sentence made for it.
    let by_object = (level == Level::Linearizable && crate::linearizable::is_local(history.model))
        || (level == Level::Eventual
            && matches!(history.model, ModelKind::Set | ModelKind::Counter));
    let has_sentence = is_transactional(history.model)
        || Anomaly::of(&evidence.reason).is_some()
        || (by_object && (history.model != ModelKind::Register || names_process(&evidence.reason)));
    let sentence = if has_sentence { None } else { from_steps(history, level, evidence) };
    match sentence {
        Some(sentence) => sentence,
        None if evidence.reason.is_empty() => sentence::no_order(history, &evidence.operations),
        None if names_process(&evidence.reason) => evidence.reason.clone(),
        None => format!("{} ({})", evidence.reason, words::listed(history, &evidence.operations)),
    }
}

/// A sentence for evidence whose reason only names a pattern.
fn from_steps(history: &History, level: Level, evidence: &Evidence) -> Option<String> {
    let op = |i: u32| &history.operations[i as usize];
    match (level, &evidence.operations[..]) {
        (Level::Eventual, [one, other]) => {
            let last = |op: &Operation| {
                format!("{} last {}", words::who(history, op), words::did(history, op))
            };
            Some(format!(
                "when all writes had completed, {} and {}",
                last(op(*one)),
                last(op(*other))
            ))
        }
        (_, cited) if history.model == ModelKind::Register => Some(
            causal::describe(history, cited).unwrap_or_else(|| sentence::no_order(history, cited)),
        ),
        _ => against_time(history, evidence),
    }
}

/// An answer that puts an operation before one that had completed before it was called.
fn against_time(history: &History, evidence: &Evidence) -> Option<String> {
    let spite = evidence.cycle.iter().find(|edge| {
        let back = |other: &&Edge| {
            other.why == Why::RealTime && other.before == edge.after && other.after == edge.before
        };
        edge.why != Why::RealTime && evidence.cycle.iter().any(|other| back(&other))
    })?;
    let (late, early) = (
        history.operations.get(spite.before as usize)?,
        history.operations.get(spite.after as usize)?,
    );
    let did = format!("{} {}", words::who(history, late), words::did(history, late));
    Some(format!("{did} after {} had completed", words::the(history, early)))
}
