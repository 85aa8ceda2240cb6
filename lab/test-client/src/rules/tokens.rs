//! The rule `dead-token`.
//!
//! A login alone is no recovery, because some clients log in again and still send the old token.

use std::time::Duration;

use synod_api::Method;

use super::excerpt::Excerpt;
use super::finding::{Assessment, Finding, Rule};
use crate::event::{Event, Fault, Record};

/// How long a run waits for the program's next call, which shows how it handles the expired token.
const CALL_WAIT: Duration = Duration::from_secs(10);

/// Calls that were in flight together are refused together. Only a refusal this long after the first
/// one shows that the program has ignored it.
const REFUSAL_GRACE: Duration = Duration::from_secs(1);

/// The expiry of the tokens, until the store accepts a token again.
#[derive(Default)]
pub(super) struct Tokens(Option<Expiry>);

struct Expiry {
    at: Duration,
    /// The times of the first and the last refusal.
    refusals: Option<(Duration, Duration)>,
    excerpt: Excerpt,
}

impl Tokens {
    pub(super) fn observe(&mut self, record: &Record) {
        if record.event == Event::Fault(Fault::TokensExpired) {
            self.0 = Some(Expiry { at: record.at, refusals: None, excerpt: Excerpt::default() });
        }
        let Some(expiry) = &mut self.0 else { return };
        match &record.event {
            // Other calls, such as a status, succeed without a token. A count is a `Range` too.
            Event::Read { .. }
            | Event::Write(_)
            | Event::WatchCreated(_)
            | Event::LeaseGranted { .. }
            | Event::Other { method: Method::Range, error: None } => self.0 = None,
            Event::Fault(_) | Event::Other { method: Method::Authenticate, .. } => {
                expiry.excerpt.push(record);
            }
            event if event.is_token_refusal() => {
                let first = expiry.refusals.map_or(record.at, |(first, _)| first);
                expiry.refusals = Some((first, record.at));
                expiry.excerpt.push(record);
            }
            _ => {}
        }
    }

    pub(super) fn assess(&self, assessment: &mut Assessment) {
        let Some(Expiry { at, refusals, excerpt }) = &self.0 else { return };
        let (first, last) = refusals.unwrap_or((*at, *at));
        if last < first + REFUSAL_GRACE {
            assessment.wait(first, CALL_WAIT);
            return;
        }
        let seconds = assessment.policy.timeout.as_secs_f64();
        let summary = format!(
            "The store kept refusing the program's expired token, and accepted no read, write or watch in {seconds} s."
        );
        assessment
            .suspect(Rule::DeadToken, first, || Finding::new(Rule::DeadToken, summary, excerpt));
    }
}
