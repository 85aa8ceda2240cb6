//! The guarantees of Kafka-style logs. Each key is an append-only log of messages at increasing,
//! possibly sparse offsets. A *send* appends a message and returns its offset. A *poll* returns the
//! next messages of the keys that its process has chosen in an *assignment*, with `assign`.
//!
//! The invariants are those of Jepsen's `kafka` workload, which Maelstrom uses too:
//! - an offset has one message, and a message has one offset;
//! - a polled message was sent, and its send did not fail;
//! - the offsets of a process's sends to a key increase;
//! - the offsets that a process polls from a key increase and skip no known offset, until its next
//!   `assign`;
//! - an acknowledged message is polled if a later one is.
//!
//! A poll need not return the newest messages, so a stale poll violates nothing. A log is therefore
//! linearizable if it has these invariants and its offsets agree with real time: no reply shows an
//! offset before its send, or the send of a lower offset, was invoked.
//!
//! Whether all messages arrive in the end is a separate guarantee. This module forms the verdicts;
//! `offsets` checks the rules.

use super::offsets::OffsetIndex;
use crate::builder::Builder;
use crate::evidence::{evidence, who};
use crate::history::{AccessKind, Clock, History, Value};
use crate::verdict::{Evidence, Exhausted, Finding, Limit, Property, Verdict};
use crate::workload::Log;

impl Log {
    pub(crate) fn new(rebalances: bool) -> Log {
        Log { rebalances, ..Log::default() }
    }

    /// The value that stands for a message at an offset. It is displayed as `[offset message]`.
    pub(crate) fn record(&mut self, builder: &mut Builder, offset: i64, message: Value) -> Value {
        self.records.intern(builder, offset, message)
    }

    /// Collects what the replies say about each offset. Fails if an offset has two messages.
    fn index<'a>(&'a self, history: &'a History) -> Result<OffsetIndex<'a>, Evidence> {
        OffsetIndex::of(history, &self.records, &self.assignments, self.rebalances)
    }

    /// Whether the invariants hold.
    pub(crate) fn check(&self, history: &History) -> Verdict {
        match self.check_invariants(history) {
            Ok(()) => Verdict::holds(),
            Err(evidence) => Verdict::Violated(evidence),
        }
    }

    fn check_invariants(&self, history: &History) -> Result<(), Evidence> {
        let index = self.index(history)?;
        index.check_messages_were_sent()?;
        index.check_offsets_increase()?;
        index.check_no_message_was_lost()
    }

    /// Whether every acknowledged message was polled. A test may simply have stopped too early, so
    /// an unpolled message alone gives an unknown verdict. It is a violation only if a consumer's
    /// last poll, after all sends, found nothing more for that key.
    pub(crate) fn delivered(&self, history: &History) -> Verdict {
        // The index fails if an offset has two messages. `check` reports that violation. Delivery
        // is tracked by offset, so it cannot be judged in such a log.
        let Ok(index) = self.index(history) else {
            return unknown(Limit::Unsupported, "the offsets are ambiguous");
        };
        let unpolled = index.unpolled_sends();
        if unpolled.is_empty() {
            return Verdict::holds();
        }
        let final_polls = index.final_empty_polls();
        for &send in &unpolled {
            // No consumer has read this key to its end, so the message may still arrive.
            let Some(&poll) = final_polls.get(&send.key) else { continue };
            let reason = format!(
                "{}, which no poll returned, and the final poll of {} found no more messages for \
                 that key",
                index.phrase(send),
                who(history, poll)
            );
            return Verdict::Violated(evidence([send.operation, poll], reason));
        }
        let count = unpolled.len();
        let progress = format!("no recorded poll reached {count} of the acknowledged messages");
        unknown(Limit::Unsupported, progress)
    }

    /// Whether the log is linearizable, given the finding on its invariants.
    pub(crate) fn linearizable(&self, history: &History, invariants: &Finding) -> Finding {
        let mut finding = Finding { property: Property::Linearizable, ..invariants.clone() };
        // A linearizable log has all the invariants, so it is only judged further if they hold.
        if finding.verdict.decided() != Some(true) {
            return finding;
        }
        // A log with transactions cannot be shown to be linearizable, since their atomicity is not
        // checked. It can still be refuted on a single key, so real time is checked first.
        if history.clock == Clock::PerProcess {
            finding.verdict = unknown(Limit::NoSharedClock, "the history records no real time");
        } else if let Err(evidence) = self.index(history).and_then(|index| index.check_real_time())
        {
            finding.verdict = Verdict::Violated(evidence);
        } else if has_transactions(history) {
            finding.verdict =
                unknown(Limit::Unsupported, "the isolation of transactions on logs is not checked");
        }
        finding
    }
}

fn unknown(limit: Limit, progress: impl Into<String>) -> Verdict {
    Verdict::Unknown(Exhausted { limit, progress: progress.into() })
}

/// Whether some operation combines a send with another send or a poll. It would have to take effect
/// at one instant on all its keys, but the rules look at each key alone. A poll of several keys
/// needs no such instant, because it need not return the newest messages.
///
/// Each send, and each key of a poll, is one access. The access of a send is an append.
fn has_transactions(history: &History) -> bool {
    (0..history.operations.len() as u32).any(|position| {
        let accesses = history.accesses(position);
        accesses.len() > 1
            && accesses.iter().any(|access| matches!(access.kind, AccessKind::Append(_)))
    })
}
