//! Judges what the history of the kafka workload does not record: the offsets that polls ask for,
//! and the committed offsets.
//!
//! Keys and offsets are defined in `kafka`. A consumer *commits* the offset that it has reached in
//! a log, and the next consumer of that log starts there. The rules are:
//!
//! - A poll returns nothing before the requested offset, and skips no message.
//! - A committed offset that a node lists is one that some client has committed. Any other offset
//!   is tolerated only if it can mean "no commit yet".
//!
//! Replies may be stale, and requests overlap. So a poll is blamed for skipping a message only if
//! the message was acknowledged before the poll was sent. And a node may list any offset that was
//! ever committed, not only the latest.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::Value;

use super::workload::Reply;
use crate::outcome::{CitedOperation, TrialVerdict, Validity};

/// What the clients have done with one key.
#[derive(Default)]
struct Log {
    /// The acknowledged sends, by offset.
    sends: BTreeMap<i64, CitedOperation>,
    /// All offsets that a client has tried to commit. A commit without a reply may have succeeded.
    attempted_commits: BTreeSet<i64>,
    /// The offset of each client's last acknowledged commit.
    last_commit_by_client: HashMap<usize, i64>,
}

/// Checks each reply as it arrives, against what the earlier replies have shown.
#[derive(Default)]
pub(super) struct OffsetChecker {
    logs: HashMap<String, Log>,
    /// The first violation. A verdict names only one, so later ones are dropped.
    pub(super) violation: Option<TrialVerdict>,
}

/// Describes an operation so that a verdict can name it as evidence.
fn cite(reply: &Reply<'_>, action: &str) -> CitedOperation {
    let text = format!("process {} {action}", reply.process);
    CitedOperation { text, invoked: reply.sent, completed: reply.received, written: Vec::new() }
}

impl OffsetChecker {
    fn log(&mut self, key: &str) -> &mut Log {
        self.logs.entry(key.to_owned()).or_default()
    }

    /// Records that a node has acknowledged `message` with this offset.
    pub(super) fn record_send(
        &mut self,
        key: &str,
        offset: i64,
        message: &Value,
        reply: &Reply<'_>,
    ) {
        let mut send = cite(reply, &format!("sent {message} at offset {offset} of key {key:?}"));
        // The run's page searches the nodes' messages for these words, to show the replication.
        send.written.push(vec![key.to_owned(), message.to_string()]);
        self.log(key).sends.insert(offset, send);
    }

    pub(super) fn record_commit_attempt(&mut self, key: &str, offset: i64) {
        self.log(key).attempted_commits.insert(offset);
    }

    pub(super) fn record_commit(&mut self, client: usize, key: &str, offset: i64) {
        self.log(key).last_commit_by_client.insert(client, offset);
    }

    /// Checks a poll that has asked for the offset `from`, and whose first message has the offset
    /// `first`. Gaps between the poll's later messages show in the history, and are judged there.
    pub(super) fn check_poll(&mut self, key: &str, from: i64, first: i64, reply: &Reply<'_>) {
        let cite_poll = || {
            let action =
                format!("polled key {key:?} from offset {from} and got offset {first} first");
            cite(reply, &action)
        };
        if first < from {
            self.report(cite_poll(), None, "but a poll must start at the requested offset");
            return;
        }
        // A log need not use every offset, so a gap alone is no violation. Nor need a poll see a
        // send that was still in flight.
        let mut sends_in_gap = self.log(key).sends.range(from..first).map(|(_, send)| send);
        let skipped = sends_in_gap.find(|send| send.completed < reply.sent).cloned();
        if let Some(send) = skipped {
            let reason = format!("although {}: skipped message", send.text);
            self.report(cite_poll(), Some(send), &reason);
        }
    }

    /// Checks the committed offset of a key that a node has `listed` to a client.
    pub(super) fn check_committed_offset(
        &mut self,
        client: usize,
        key: &str,
        listed: Option<i64>,
        reply: &Reply<'_>,
    ) {
        let log = self.log(key);
        // For a key without a commit, programs list nothing, 0 or -1. All three are treated as 0,
        // so they are also accepted whenever some client has tried to commit the offset 0.
        let offset = listed.unwrap_or(0).max(0);
        // Our clients commit the last offset that they have read. Kafka itself stores the next one
        // to read, so after a commit of 7 a node may list 7 or 8. The listed commit need not be the
        // highest, because a slower consumer may overwrite a higher offset.
        let was_committed = log.attempted_commits.contains(&offset)
            || log.attempted_commits.contains(&(offset - 1));
        if was_committed {
            return;
        }

        // An offset that nobody has committed may be the program's way to say "no commit yet", such
        // as the first offset of the log. That is wrong in only two cases.
        let reason = if let Some(&own) = log.last_commit_by_client.get(&client)
            && offset < own
        {
            // A stale reply may miss the commits of other clients, but not the client's own.
            format!("although it had committed {own}: lost commit")
        } else if log.sends.range(..offset).next().is_some() {
            // An acknowledged message lies before the listed offset. Unlike for a poll, the time of
            // the acknowledgement does not matter: staleness cannot explain too high an offset.
            "which no client has committed: a consumer that starts there skips messages".to_owned()
        } else {
            return;
        };
        let what = match listed {
            Some(listed) => format!("the committed offset {listed}"),
            None => "no committed offset".to_owned(),
        };
        self.report(cite(reply, &format!("got {what} for key {key:?}")), None, &reason);
    }

    /// Keeps a violation if it is the first. `earlier` is an operation that `wrong` contradicts.
    fn report(&mut self, wrong: CitedOperation, earlier: Option<CitedOperation>, reason: &str) {
        let sentence = format!("violates Kafka invariants: {}, {reason}", wrong.text);
        let mut verdict = TrialVerdict::new(Validity::Invalid("consistency"), sentence);
        verdict.at = Some(wrong.completed);
        verdict.operations.extend(earlier);
        verdict.operations.push(wrong);
        self.violation.get_or_insert(verdict);
    }
}
