//! Numbers the requests for the carrier, and times them out.

use std::time::Duration;

use synod_core::Time;

use super::carrier::{WitnessAnswer, WitnessOperation, WitnessPurpose, WitnessRequest};
use crate::effects::{Effect, Effects};
use crate::view::View;

/// How many election timeouts the test of a carrier may take.
pub(super) const TEST_ELECTIONS: u32 = 60;

/// A member's requests for one purpose. Only the last request is waited for.
pub(super) struct Channel {
    purpose: WitnessPurpose,
    /// One purpose has the even numbers, and the other has the odd numbers.
    last_number: u64,
    /// The last request that the carrier has answered in time.
    last_answered: u64,
    in_flight: Option<SentRequest>,
    /// The answers since the last check, with their requests' numbers.
    answers: Vec<(u64, WitnessAnswer)>,
    /// When the last request has failed; `None` if it has succeeded.
    failed_at: Option<Time>,
    /// How long the last answer took. Zero after a failure.
    round_trip: Duration,
}

struct SentRequest {
    sent_at: Time,
    overdue_at: Time,
    fails_at: Time,
}

impl Channel {
    pub(super) fn new(purpose: WitnessPurpose) -> Channel {
        Channel {
            purpose,
            last_number: purpose as u64,
            last_answered: 0,
            in_flight: None,
            answers: Vec::new(),
            failed_at: None,
            round_trip: Duration::ZERO,
        }
    }

    pub(super) fn next_number(&self) -> u64 {
        self.last_number + 2
    }

    /// Whether the carrier has answered the request `number`, or a later request.
    pub(super) fn has_answer_since(&self, number: u64) -> bool {
        self.last_answered >= number
    }

    /// Sends a request under [`Channel::next_number`].
    pub(super) fn send(
        &mut self,
        view: &View,
        location: &str,
        id: u64,
        operation: WitnessOperation,
        out: &mut Effects,
    ) {
        // A carrier that is always slow must not count as unreachable during each request.
        let mut overdue_at = view.now + view.settings.election_timeout.max(self.round_trip * 2);
        let mut fails_at = view.now + view.settings.request_timeout / 2;
        if matches!(operation, WitnessOperation::Verify { .. }) {
            fails_at = view.now + view.settings.election_timeout * TEST_ELECTIONS;
            overdue_at = fails_at;
        }
        self.in_flight = Some(SentRequest { sent_at: view.now, overdue_at, fails_at });
        self.last_number = self.next_number();
        let location = location.to_owned();
        let request = WitnessRequest {
            number: self.last_number,
            location,
            id,
            operation,
            purpose: self.purpose,
        };
        out.push(Effect::AskWitness(Box::new(request)));
    }

    pub(super) fn has_sent(&self, number: u64) -> bool {
        number % 2 == self.purpose as u64 && number <= self.last_number
    }

    pub(super) fn on_answer(&mut self, now: Time, number: u64, answer: WitnessAnswer) {
        if number == self.last_number
            && let Some(request) = self.in_flight.take()
        {
            if answer == WitnessAnswer::Failed {
                self.failed_at = Some(now);
                self.round_trip = Duration::ZERO;
            } else {
                self.failed_at = None;
                self.round_trip = now.since(request.sent_at);
                self.last_answered = number;
            }
        }
        self.answers.push((number, answer));
    }

    /// Returns the new answers, and a failure for a request that has timed out.
    pub(super) fn take_answers(&mut self, now: Time) -> Vec<(u64, WitnessAnswer)> {
        if self.in_flight.as_ref().is_some_and(|request| request.fails_at <= now) {
            self.on_answer(now, self.last_number, WitnessAnswer::Failed);
        }
        std::mem::take(&mut self.answers)
    }

    /// Forgets the last request and its outcome, because the carrier may be another one now.
    pub(super) fn reset(&mut self) {
        self.in_flight = None;
        self.failed_at = None;
        self.round_trip = Duration::ZERO;
    }

    /// Whether a request that is not urgent may be sent now.
    pub(super) fn is_free(&self, view: &View) -> bool {
        let pause = view.settings.election_timeout / 2;
        self.in_flight.is_none() && self.failed_at.is_none_or(|at| view.now.since(at) >= pause)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed_at.is_some()
    }

    pub(super) fn is_reachable(&self, now: Time) -> bool {
        !self.has_failed() && self.in_flight.as_ref().is_none_or(|request| now < request.overdue_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{A, ELECTION, Fixture};

    /// A carrier that takes two election timeouts is overdue only during the first request.
    #[test]
    fn a_slow_carrier_is_reachable() {
        let mut node = Fixture::member(A);
        let mut channel = Channel::new(WitnessPurpose::Use);
        for is_expected in [false, true, true] {
            let number = channel.next_number();
            node.drive(|view, out| channel.send(view, "east", 7, WitnessOperation::Read, out));
            node.wait(ELECTION * 2);
            assert_eq!(channel.is_reachable(node.now), is_expected);
            channel.on_answer(node.now, number, WitnessAnswer::Missing);
        }
    }
}
