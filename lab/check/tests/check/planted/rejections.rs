//! The verifier rejects false explanations. Otherwise it would prove nothing that it accepts those
//! of the checker.
//!
//! The first tests falsify an explanation by hand. The last one changes true explanations
//! systematically.
//!
//! In the history `STALE`, process 0 writes 7 and then 8, process 1 then reads 7, and process 2
//! reads 8. In `WRITE_SKEW`, process 0 loads p=10 and q=20. Two concurrent transactions then read
//! both keys; process 1 writes p=11, and process 2 writes q=21.

use synod_check::explain::{Anomaly, words};
use synod_check::history::{History, is_transactional};
use synod_check::verdict::{Edge, Property, Why};

use super::sentences::{STALE, WRITE_SKEW, explained, history};
use super::verifier::{Explanation, Rejected, verify};
use super::{assert_none, explanations, histories, plant, shown};

/// Takes the true explanation of a level, and replaces its cited operations and its sentence.
/// Returns why the verifier rejects the result, or `None` if it accepts it.
fn changed(
    operations: &[&str],
    level: Property,
    cited: &[u32],
    sentence: &str,
) -> Option<Rejected> {
    let history = history(operations);
    let mut explanation = explained(&history, level);
    explanation.evidence.operations = cited.to_vec();
    explanation.sentence = sentence.to_string();
    verify(&history, &explanation).err()
}

/// A sentence that blames the wrong read, names the wrong anomaly or cannot be parsed is rejected.
#[test]
fn blaming_the_fresh_read_is_rejected() {
    for sentence in [
        "process 2 read 8 after 7 had replaced it",
        "process 2 read 8, which no order of the operations allows",
        "process 2 read 8 before it was written by process 0",
        "process 1 read 7, which was never written",
        "something is wrong",
    ] {
        let rejected = changed(&STALE, Property::Linearizable, &[0, 1, 2, 3], sentence);
        assert_eq!(rejected, Some(Rejected::FalseSentence), "{sentence}");
    }
}

/// A read that is cited without the write that it saw proves no violation.
#[test]
fn operations_that_fail_only_because_others_were_left_out_are_rejected() {
    let sentence = "process 1 read 7, which no order of the operations allows";
    assert_eq!(
        changed(&STALE, Property::Linearizable, &[2], sentence),
        Some(Rejected::NoViolation)
    );
    let sentence = explained(&history(&WRITE_SKEW), Property::Serializable).sentence;
    assert_eq!(
        changed(&WRITE_SKEW, Property::Serializable, &[1, 2], &sentence),
        Some(Rejected::NoViolation)
    );
}

/// A cycle with a false order of two writes is rejected.
#[test]
fn a_write_that_is_said_to_precede_the_load_is_rejected() {
    let sentence = "process 0's write of p=10 came before process 1's write of p=11, \
        but process 1's write of p=11 came before process 0's write of p=10: incompatible order";
    assert_eq!(
        changed(&WRITE_SKEW, Property::Serializable, &[0, 1, 2], sentence),
        Some(Rejected::FalseSentence)
    );
}

/// A true sentence about write skew is rejected as the explanation of snapshot isolation, which
/// allows write skew. It is also rejected with a step that orders two concurrent transactions by
/// real time.
#[test]
fn a_level_that_holds_and_a_false_step_are_rejected() {
    let history = history(&WRITE_SKEW);
    let mut explanation = explained(&history, Property::Serializable);
    let weaker = Explanation { level: Property::SnapshotIsolation, ..explanation.clone() };
    assert_eq!(verify(&history, &weaker), Err(Rejected::NoViolation));
    explanation.evidence.cycle.push(Edge { before: 1, after: 2, why: Why::RealTime });
    assert_eq!(verify(&history, &explanation), Err(Rejected::FalseStep));
}

/// False variants of a true sentence: with another process, another number, or another anomaly.
fn false_sentences(history: &History, sentence: &str, culprit: u32) -> Vec<String> {
    let mut sentences = vec![sentence.replacen("process ", "process 99", 1)];
    // Skip the name of the process at the start, and put 99 before the next number.
    let who = words::who(history, &history.operations[culprit as usize]);
    let mut after_process = sentence.char_indices().skip(who.len() + 1);
    if let Some((at, _)) = after_process.find(|(_, letter)| letter.is_ascii_digit()) {
        sentences.push(format!("{}99{}", &sentence[..at], &sentence[at..]));
    }
    if is_transactional(history.model)
        && let Some((story, name)) = sentence.rsplit_once(": ")
    {
        for other in Anomaly::ALL.into_iter().filter(|other| other.name() != name) {
            sentences.push(format!("{story}: {}", other.name()));
        }
    }
    sentences
}

/// False variants of a true explanation, each with the history in which it is false.
fn falsified(
    history: &History,
    true_one: &Explanation,
    culprit: u32,
) -> Vec<(History, Explanation)> {
    let mut all = Vec::new();
    for sentence in false_sentences(history, &true_one.sentence, culprit) {
        all.push((history.clone(), Explanation { sentence, ..true_one.clone() }));
    }

    let mut without_culprit = true_one.clone();
    without_culprit.evidence.operations.retain(|&i| i != culprit);
    all.push((history.clone(), without_culprit));

    // A claim about real time is false once all operations overlap. A sentence with "came before"
    // is left out, because that phrase is about the order of a key's versions, which may still
    // hold.
    let says = |phrase: &str| true_one.sentence.contains(phrase);
    if (says(" before ") || says(" after ")) && !says("came before") {
        let mut concurrent = history.clone();
        for operation in &mut concurrent.operations {
            operation.invoked = 0;
        }
        // The sentence itself must be rejected, and not only the steps of the evidence.
        let mut without_steps = true_one.clone();
        without_steps.evidence.cycle.clear();
        all.push((concurrent, without_steps));
    }
    all
}

/// No systematic change to the explanation of a planted anomaly is accepted.
#[test]
fn every_falsified_explanation_is_rejected() {
    let (mut accepted, mut rejected) = (Vec::new(), 0);
    // Each history gives many variants to verify, so long runs stop at a thousand. The first
    // explanation is that of linearizability.
    for seed in 0..histories().min(1_000) {
        let plant::Planted { history, culprit, .. } = plant::history(seed);
        for (history, explanation) in falsified(&history, &explanations(&history)[0], culprit) {
            match verify(&history, &explanation) {
                Ok(_) => accepted.push(format!("seed {seed}: {}", shown(&history, &explanation))),
                Err(_) => rejected += 1,
            }
        }
    }
    assert_none(&accepted);
    println!("{rejected} false explanations rejected");
}
