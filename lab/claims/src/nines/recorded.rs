//! Nines of a run that was recorded: `synod bench --history`, or any history that `synod check`
//! reads.
//!
//! A client cannot tell a service that is down from one that is slow: it is down, here, while
//! nothing at all is answered for longer than a limit although somebody has asked.

use std::time::Duration;

use serde::Serialize;
use synod_check::history::{History, NEVER};

use super::Share;

/// What a history says of a service.
#[derive(Clone, Debug, Serialize)]
pub struct Account {
    /// Requests, by their outcome.
    pub requests: u64,
    /// How many had no answer, or a refusal.
    pub failed: u64,
    /// The share that succeeded.
    pub success: Share,
    /// From the first request to the last answer, in seconds.
    pub seconds: f64,
    /// Spells without an answer: when each began, and how long it took, in seconds.
    pub outages: Vec<(f64, f64)>,
    /// The share of time in which the service answered.
    pub up: f64,
}

impl Account {
    /// Of a history whose times are nanoseconds; a spell without an answer is an outage when it is
    /// longer than `limit`.
    #[must_use]
    pub fn of(history: &History, limit: Duration) -> Account {
        let requests = history.operations.len() as u64;
        let succeeded =
            history.operations.iter().filter(|operation| operation.is_ok()).count() as u64;
        let start = history.operations.iter().map(|operation| operation.invoked).min().unwrap_or(0);
        let answers = history
            .operations
            .iter()
            .filter(|operation| operation.is_ok() && operation.completed < NEVER);
        let mut answers: Vec<i64> = answers.map(|operation| operation.completed).collect();
        answers.sort_unstable();
        let last_asked =
            history.operations.iter().map(|operation| operation.invoked).max().unwrap_or(start);
        let end = answers.last().copied().unwrap_or(start).max(last_asked);
        let mut outages = Vec::new();
        let mut before = start;
        for answer in answers.into_iter().chain([end]) {
            if i128::from(answer) - i128::from(before) > limit.as_nanos() as i128 {
                outages.push((seconds(before, start), seconds(answer, before)));
            }
            before = answer;
        }
        let whole = seconds(end, start);
        let down: f64 = outages.iter().map(|(_, lasted)| lasted).sum();
        Account {
            requests,
            failed: requests - succeeded,
            success: Share::wilson(succeeded, requests),
            seconds: whole,
            up: if whole > 0.0 { 1.0 - down / whole } else { 1.0 },
            outages,
        }
    }
}

fn seconds(later: i64, earlier: i64) -> f64 {
    (i128::from(later) - i128::from(earlier)) as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_check::formats::Reader;

    /// A second without an answer is an outage, and a request without an answer has failed.
    #[test]
    fn an_outage_is_seen() {
        let mut text = String::new();
        for at in (0..10u64).chain(30..40).map(|n| n * 50_000_000) {
            text += &format!(
                "{{\"process\":1,\"f\":\"write\",\"key\":\"k\",\"value\":{at},\"start\":{at},\"end\":{}}}\n",
                at + 1_000
            );
        }
        text += "{\"process\":2,\"f\":\"write\",\"key\":\"k\",\"value\":7,\"start\":600000000,\"type\":\"info\"}\n";
        let history = Reader::default().read_all(text.as_bytes(), "run").unwrap().remove(0);
        let account = Account::of(&history, Duration::from_millis(200));
        assert_eq!((account.requests, account.failed, account.outages.len()), (21, 1, 1));
        assert!((account.outages[0].1 - 1.05).abs() < 1e-3, "{account:?}");
        assert!((account.up - (1.0 - 1.05 / 1.95)).abs() < 1e-2);
    }
}
