//! Workloads whose replies can be checked without an order of operations: unique IDs and echo.

use std::time::Duration;

use crate::evidence::{evidence, who, without_success};
use crate::explain::words::quoted;
use crate::history::{Call, History, Outcome, Reply};
use crate::verdict::{Evidence, Finding, Level, Verdict};

/// Whether all generated IDs of a key differ.
pub(super) fn unique_ids(history: &History) -> Verdict {
    let mut first_by = hashbrown::HashMap::<_, _, foldhash::fast::FixedState>::default();
    for (i, operation) in
        (0u32..).zip(&history.operations).filter(|(_, operation)| operation.is_ok())
    {
        let Call::Add(id) = operation.call else { continue };
        let Some(first) = first_by.insert((operation.key, id), i) else { continue };
        let (one, other, id) = (who(history, first), who(history, i), quoted(history.value(id)));
        let reason = match one == other {
            true => format!("{one} generated the ID {id} twice"),
            false => format!("{one} and {other} both generated the ID {id}"),
        };
        return Verdict::Violated(Evidence { sufficient: true, ..evidence([first, i], reason) });
    }
    Verdict::holds()
}

/// Whether every echo request was answered with its own value. Maelstrom requires an answer, too.
pub(super) fn echo(history: &History) -> Verdict {
    let unanswered = || {
        (0u32..).zip(&history.operations).find_map(|(i, operation)| {
            let Call::Write(sent) = operation.call else { return None };
            let result = match operation.outcome {
                Outcome::Ok(_) => return None,
                Outcome::Failed => "an error",
                Outcome::Unknown => "no reply",
            };
            let sent = quoted(history.value(sent));
            Some(evidence(
                [i],
                format!("{} asked for an echo of {sent} and got {result}", who(history, i)),
            ))
        })
    };
    wrong_echo(history).or_else(unanswered).map_or(Verdict::holds(), Verdict::Violated)
}

/// An echo service has no state, so it is linearizable if each reply is right.
pub(crate) fn echo_linearizable(history: &History) -> Finding {
    let verdict = without_success(history).or_else(|| wrong_echo(history).map(Verdict::Violated));
    let verdict = verdict.unwrap_or(Verdict::holds());
    Finding {
        level: Level::Linearizable,
        verdict,
        algorithm: "replies".into(),
        elapsed: Duration::ZERO,
    }
}

fn wrong_echo(history: &History) -> Option<Evidence> {
    (0u32..).zip(&history.operations).find_map(|(i, operation)| {
        match (&operation.call, operation.reply()) {
            (Call::Write(sent), Some(Reply::Value(got))) if sent != got => {
                let (sent, got) = (quoted(history.value(*sent)), quoted(history.value(*got)));
                let reason =
                    format!("{} asked for an echo of {sent} and got {got}", who(history, i));
                Some(Evidence { sufficient: true, ..evidence([i], reason) })
            }
            _ => None,
        }
    })
}
