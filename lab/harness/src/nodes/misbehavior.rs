//! Words the verdict on a node that ends its run early: by a crash, a hang, a flood, or a violation
//! of the protocol. These four are the *classes* of such a failure.
//!
//! The cause is often a beginner's mistake, such as output that is never flushed. So each sentence
//! quotes what the node has done last, and hints at the likely cause.

use std::time::Duration;

use super::node::{NodeProcess, Stage, UnansweredRequest};
use super::run::{ProgramRun, Stop};
use crate::events::excerpt;
use crate::outcome::{TrialVerdict, Validity, counted};

/// A node that has printed a message this recently is described as still printing.
const RECENT_OUTPUT: Duration = Duration::from_secs(1);

impl NodeProcess {
    /// The end of a sentence: "; its last line: ...". It is empty if the node has printed nothing.
    pub(super) fn quote_last_line(&self) -> String {
        match self.last_line.trim_ascii() {
            [] => String::new(),
            line => format!("; its last line: {}", excerpt(&String::from_utf8_lossy(line))),
        }
    }

    /// Says since when the node has not answered. It continues a sentence that starts with "it".
    /// Call it only for a node that has an `unanswered` request, one that has timed out since the
    /// node's last reply. For any other node the text would name an empty request at 0 s.
    pub(super) fn describe_unanswered(&self) -> String {
        let UnansweredRequest { sent, body } = self.unanswered.clone().unwrap_or_default();
        format!("has answered no request since this one at {:.2} s: {body}", sent.as_secs_f64())
    }

    /// The end of a sentence that suggests why the node seems to hang. It is empty if nothing does.
    fn hint_for_hang(&self, now: Duration) -> String {
        // This is the output after the last newline.
        let partial = self.partial_line();
        let stray = &self.last_stray;
        if self.sent_messages == 0 && partial.is_empty() {
            return "; it has printed nothing (flush standard output after each message)"
                .to_owned();
        }
        // The order of the remaining hints matters. A node that keeps printing often has an
        // unfinished line just by chance, so it must not be told that it lacks a newline. But if it
        // has sent a stray, that it keeps printing explains nothing, and a later hint is given.
        let keeps_printing = self.sent_messages > 0 && now < self.last_output + RECENT_OUTPUT;
        if keeps_printing && stray.is_empty() {
            let messages = counted(self.sent_messages, "message");
            return format!("; it keeps printing, {messages} so far{}", self.quote_last_line());
        }
        if !partial.is_empty() {
            let output = excerpt(&String::from_utf8_lossy(partial));
            return format!("; its output lacks a newline: {output}");
        }
        if !stray.is_empty() {
            return format!(
                "; this reply of it matches no request (check \"dest\" and \"in_reply_to\"): {stray}"
            );
        }
        String::new()
    }
}

impl ProgramRun<'_> {
    /// Ends the run with a failure of this `class`. `endpoint` is the process to blame: a node, or
    /// with `--server` one of its client processes. `what` continues a sentence that starts with
    /// the node's name.
    pub(super) fn blame(&self, endpoint: usize, class: &'static str, what: &str) -> Stop {
        let sentence = format!("{} {what}", self.endpoint(endpoint).name);
        let mut verdict = TrialVerdict::new(Validity::Invalid(class), sentence);
        verdict.at = Some(self.now());
        Stop::Misbehaved(endpoint, verdict)
    }

    /// Ends the run because a node's program has exited. `how` is a text such as
    /// "exited with status 1".
    pub(super) fn blame_for_crash(&self, node: usize, how: &str) -> Stop {
        let when =
            if self.nodes[node].stage == Stage::Starting { " before it answered init" } else { "" };
        let output = match self.nodes[node].partial_line() {
            [] => String::new(),
            partial => format!("; its last output: {}", excerpt(&String::from_utf8_lossy(partial))),
        };
        self.blame(node, "crash", &format!("crashed: it {how}{when}{output}"))
    }

    /// Ends the run because a node does not answer, with a hint at the most likely mistake.
    pub(super) fn blame_for_hang(&self, node: usize) -> Stop {
        let process = &self.nodes[node];
        // In these two stages the unanswered request is `init` or the workload's setup, which have
        // their own timeout.
        let what = match (process.stage, &process.unanswered) {
            (Stage::Starting | Stage::Initialized, Some(request)) => {
                let seconds = self.program.init_timeout.as_secs_f64();
                format!("did not answer within {seconds} s (--init-timeout): {}", request.body)
            }
            _ => process.describe_unanswered(),
        };
        let hint = process.hint_for_hang(self.now());
        self.blame(node, "hang", &format!("hangs: it {what}{hint}"))
    }
}
