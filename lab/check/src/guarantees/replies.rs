//! Maelstrom's unique-ID and echo workloads, whose replies are checked in one pass, without an
//! order of operations. An ID generator must never return an ID twice, and an echo service must
//! return the value that it is sent.
//!
//! `Call` has no variants for these workloads, so generating an ID is stored as adding it to a set.
//! An echo request is stored as a write, whose reply is the value that came back.
//!
//! Evidence is marked as `sufficient` if a history of only its operations would be a violation too.
//! A missing echo is not marked. Its evidence is one request that did not succeed, and a history of
//! only that request gets an unknown verdict, because nothing in it was tested.

use std::time::Duration;

use hashbrown::HashMap;

use crate::describe::words::quoted;
use crate::evidence::{evidence, who, without_success};
use crate::history::{Call, History, Key, Outcome, Reply, Value};
use crate::verdict::{Evidence, Finding, Property, Verdict};

/// Whether all generated IDs of a key differ.
pub(super) fn unique_ids(history: &History) -> Verdict {
    let mut generated_at: HashMap<(Key, Value), u32, foldhash::fast::FixedState> =
        HashMap::default();
    for (position, operation) in (0u32..).zip(&history.operations) {
        // Only successful requests count. An ID that no client received may be given out again.
        if operation.is_ok()
            && let Call::Add(id) = operation.call
            && let Some(first) = generated_at.insert((operation.key, id), position)
        {
            return Verdict::Violated(duplicate_id(history, id, first, position));
        }
    }
    Verdict::holds()
}

fn duplicate_id(history: &History, id: Value, first: u32, second: u32) -> Evidence {
    let one = who(history, first);
    let other = who(history, second);
    let id = quoted(history.value(id));
    let reason = if one == other {
        format!("{one} generated the ID {id} twice")
    } else {
        format!("{one} and {other} both generated the ID {id}")
    };
    Evidence { sufficient: true, ..evidence([first, second], reason) }
}

/// Whether every echo request was answered with its own value. A request that failed or timed out
/// is a violation too, as it is in Maelstrom's own checker.
pub(super) fn echo(history: &History) -> Verdict {
    match wrong_echo(history).or_else(|| missing_echo(history)) {
        Some(evidence) => Verdict::Violated(evidence),
        None => Verdict::holds(),
    }
}

/// An echo service has no state, so it is linearizable if each reply is right. Unlike [`echo`],
/// linearizability allows a request to fail or to time out.
pub(crate) fn echo_linearizable(history: &History) -> Finding {
    // A service that never answers has no wrong reply, but must not pass, so its verdict is
    // unknown. `echo` and `unique_ids` lack this test only because `Finding::of` makes it
    // for them.
    let verdict = if let Some(unknown) = without_success(history) {
        unknown
    } else if let Some(evidence) = wrong_echo(history) {
        Verdict::Violated(evidence)
    } else {
        Verdict::holds()
    };
    Finding {
        property: Property::Linearizable,
        verdict,
        algorithm: "replies".into(),
        elapsed: Duration::ZERO,
    }
}

/// The first request that was answered with another value.
fn wrong_echo(history: &History) -> Option<Evidence> {
    for (position, operation) in (0u32..).zip(&history.operations) {
        let Call::Write(sent) = operation.call else { continue };
        let Some(&Reply::Value(got)) = operation.reply() else { continue };
        if got != sent {
            let evidence = bad_echo(history, position, sent, &quoted(history.value(got)));
            return Some(Evidence { sufficient: true, ..evidence });
        }
    }
    None
}

/// The first request that failed or timed out.
fn missing_echo(history: &History) -> Option<Evidence> {
    for (position, operation) in (0u32..).zip(&history.operations) {
        let Call::Write(sent) = operation.call else { continue };
        let got = match operation.outcome {
            Outcome::Ok(_) => continue,
            Outcome::Failed => "an error",
            Outcome::Unknown => "no reply",
        };
        return Some(bad_echo(history, position, sent, got));
    }
    None
}

fn bad_echo(history: &History, position: u32, sent: Value, got: &str) -> Evidence {
    let client = who(history, position);
    let sent = quoted(history.value(sent));
    evidence([position], format!("{client} asked for an echo of {sent} and got {got}"))
}
