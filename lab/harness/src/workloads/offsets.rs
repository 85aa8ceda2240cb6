//! Judges what a Kafka history does not record: the offsets that polls ask for, and the committed
//! offsets.
//!
//! Each rule uses only what was acknowledged before the request was sent, and allows replies to be
//! stale.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::workload::Reply;
use crate::outcome::{CitedOperation, TrialVerdict, Validity};

#[derive(Default)]
struct Log {
    /// The acknowledged sends, by offset.
    sends: BTreeMap<i64, CitedOperation>,
    /// All offsets that a client has tried to commit.
    commits: BTreeSet<i64>,
    /// The last acknowledged commit of each client.
    committed: HashMap<usize, i64>,
}

#[derive(Default)]
pub(super) struct OffsetChecker {
    logs: HashMap<String, Log>,
    /// The first violation.
    pub(super) violation: Option<TrialVerdict>,
}

fn cite(reply: &Reply<'_>, did: &str) -> CitedOperation {
    let text = format!("process {} {did}", reply.process);
    CitedOperation { text, invoked: reply.sent, completed: reply.received, written: Vec::new() }
}

impl OffsetChecker {
    fn log(&mut self, key: &str) -> &mut Log {
        self.logs.entry(key.to_owned()).or_default()
    }

    pub(super) fn sent(
        &mut self,
        key: &str,
        offset: i64,
        message: &serde_json::Value,
        reply: &Reply<'_>,
    ) {
        let mut send = cite(reply, &format!("sent {message} at offset {offset} of key {key:?}"));
        send.written.push(vec![key.to_owned(), message.to_string()]);
        self.log(key).sends.insert(offset, send);
    }

    /// A poll from the offset `from` has returned `first` as its first one.
    pub(super) fn polled(&mut self, key: &str, from: i64, first: i64, reply: &Reply<'_>) {
        let poll = || {
            cite(
                reply,
                &format!("polled key {key:?} from offset {from} and got offset {first} first"),
            )
        };
        if first < from {
            return self.accuse(poll(), None, "but a poll must start at the requested offset");
        }
        let mut skipped = self.log(key).sends.range(from..first).map(|(_, send)| send);
        if let Some(send) = skipped.find(|send| send.completed < reply.sent).cloned() {
            let reason = format!("although {}: skipped message", send.text);
            self.accuse(poll(), Some(send), &reason);
        }
    }

    pub(super) fn commit_sent(&mut self, key: &str, offset: i64) {
        self.log(key).commits.insert(offset);
    }

    pub(super) fn commit_acknowledged(&mut self, client: usize, key: &str, offset: i64) {
        self.log(key).committed.insert(client, offset);
    }

    /// A client has got the committed offset of a key. Programs report a missing one as absent, 0
    /// or -1.
    pub(super) fn listed(
        &mut self,
        client: usize,
        key: &str,
        listed: Option<i64>,
        reply: &Reply<'_>,
    ) {
        let log = self.log(key);
        let offset = listed.unwrap_or(0).max(0);
        // Kafka itself stores the next offset to read. Any commit may overwrite a higher one.
        if log.commits.contains(&offset) || log.commits.contains(&(offset - 1)) {
            return;
        }
        let reason = match log.committed.get(&client) {
            Some(own) if offset < *own => format!("although it had committed {own}: lost commit"),
            _ if log.sends.range(..offset).next().is_some() => {
                "which no client has committed: a consumer that starts there skips messages"
                    .to_owned()
            }
            _ => return,
        };
        let what = listed.map_or("no committed offset".to_owned(), |offset| {
            format!("the committed offset {offset}")
        });
        self.accuse(cite(reply, &format!("got {what} for key {key:?}")), None, &reason);
    }

    fn accuse(&mut self, operation: CitedOperation, cause: Option<CitedOperation>, reason: &str) {
        let sentence = format!("violates Kafka invariants: {}, {reason}", operation.text);
        self.violation.get_or_insert(TrialVerdict {
            at: Some(operation.completed),
            operations: cause.into_iter().chain([operation]).collect(),
            ..TrialVerdict::new(Validity::Invalid("consistency"), sentence)
        });
    }
}
