//! The kafka workload: clients append to logs, and consume them as Kafka's consumers do.
//!
//! Each key names a log, and an *offset* is a position in it. A client sends four requests:
//!
//! | request | meaning | in the history |
//! |---|---|---|
//! | `send` | append a message to a log, and get its offset | `send` |
//! | `list_committed_offsets` | start to consume some keys at their committed offsets | `assign` |
//! | `poll` | read each assigned key from the client's position | `poll` |
//! | `commit_offsets` | store the offsets that the last poll has reached | not recorded |
//!
//! In the end a new consumer on each node reads every log from its start, in the *final polls*. The
//! history lacks the offsets that polls ask for and the committed offsets, so `OffsetChecker`
//! judges those as the replies arrive.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::{Value, json};
use synod_core::Rng;

use super::keys::KeyPool;
use super::offsets::OffsetChecker;
use super::workload::{Missing, Reply, Request, Workload};
use crate::outcome::{TrialVerdict, Validity};

/// How many keys a final poll asks for, so that it does not time out.
const FINAL_POLL_KEYS: usize = 8;

/// How many final polls of a client in a row may miss an acknowledged message before the client
/// gives up. A poll is allowed to be stale, but the run must end. Giving up is called a
/// *shortfall*, and makes the verdict unknown.
const STALE_POLLS: u32 = 200;

/// The chance that a consumer takes new keys instead of polling. The writes move on to new keys,
/// and the consumers must follow them.
const REASSIGN_CHANCE: f64 = 0.2;

/// How many keys are drawn for an assignment. Repeated keys and empty logs are then left out.
const KEYS_PER_ASSIGNMENT: usize = 3;

/// An offset for each of some keys.
type Offsets = BTreeMap<String, i64>;

/// The `[offset, message]` pairs that a poll returns for one key.
type Records = Vec<(i64, i64)>;

#[derive(Default)]
struct Consumer {
    /// The assigned keys, each with the next offset to poll.
    positions: Offsets,
    /// The highest polled offset of each key that has had messages since the last commit.
    uncommitted: Offsets,
    /// How many polls it has made since the last one that returned new messages. Only the final
    /// polls act on this count.
    stale_polls: u32,
}

pub(super) struct Kafka {
    keys: KeyPool,
    /// The keys that have an acknowledged message, each with the highest such offset. The final
    /// polls must get at least that far.
    log_ends: Offsets,
    /// The consumer of each client, by the client's number.
    consumers: HashMap<usize, Consumer>,
    /// For each client of the final polls, its positions in the logs that it has yet to finish.
    /// They are not in its [`Consumer`], which is dropped after a timeout.
    final_positions: HashMap<usize, Offsets>,
    checker: OffsetChecker,
    /// Why the final polls show too little, if a client has given up on a log.
    shortfall: Option<String>,
    rng: Rng,
}

impl Kafka {
    pub(super) fn new(keys: KeyPool, rng: Rng) -> Kafka {
        Kafka {
            keys,
            log_ends: Offsets::new(),
            consumers: HashMap::new(),
            final_positions: HashMap::new(),
            checker: OffsetChecker::default(),
            shortfall: None,
            rng,
        }
    }

    /// Draws new keys for a consumer, and returns the request for their committed offsets. A log
    /// without an acknowledged message may have nothing to poll, so its key is left out. Returns
    /// `None` if no key remains.
    fn reassign(&mut self) -> Option<Request> {
        let mut keys = BTreeSet::new();
        for _ in 0..KEYS_PER_ASSIGNMENT {
            keys.insert(self.keys.key_to_read(&mut self.rng).to_string());
        }
        keys.retain(|key| self.log_ends.contains_key(key));
        if keys.is_empty() {
            return None;
        }
        let request = Request::new("list_committed_offsets", json!({"keys": keys}));
        Some(Request { function: Some("assign"), value: json!(keys), ..request })
    }

    /// Starts a client's final polls at offset 0 of every log. Returns the assignment for the
    /// history, or `None` if no log has an acknowledged message. The committed offsets are not
    /// used, so the request has a null body, which means that no message is sent.
    fn start_final_polls(&mut self, client: usize) -> Option<Request> {
        let starts = self.log_ends.keys().map(|key| (key.clone(), 0)).collect();
        self.final_positions.insert(client, starts);
        if self.log_ends.is_empty() {
            return None;
        }
        let keys: Value = self.log_ends.keys().map(String::as_str).collect();
        Some(Request { body: Value::Null, value: keys, ..Request::query("assign", json!({})) })
    }

    fn on_send_reply(&mut self, request: &Request, reply: &Reply<'_>) -> Result<Value, Missing> {
        let offset: i64 = reply.body.get("offset").ok_or("an integer \"offset\"")?;
        // The request is our own, and always has its key as a string.
        let key = request.body["key"].as_str().unwrap_or_default();
        let message = &request.body["msg"];
        self.checker.record_send(key, offset, message, reply);
        // Replies may arrive out of order, so a lower offset must not move the end back.
        let end = self.log_ends.entry(key.to_owned()).or_insert(offset);
        *end = offset.max(*end);
        // The history has each send or poll as a transaction of one step, hence the outer list.
        Ok(json!([["send", key, [offset, message]]]))
    }

    /// Replaces a consumer's keys with those of the request.
    fn on_list_reply(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // Go prints an empty map as null.
        let listed: Option<BTreeMap<String, Option<i64>>> =
            reply.body.get("offsets").ok_or("an integer for each key in \"offsets\"")?;
        let listed = listed.unwrap_or_default();
        let consumer = self.consumers.entry(client).or_default();
        let mut positions = Offsets::new();
        for key in request.value.as_array().into_iter().flatten().filter_map(Value::as_str) {
            let committed = listed.get(key).copied().flatten();
            self.checker.check_committed_offset(client, key, committed, reply);
            // As in Kafka, a key that stays assigned keeps its position. A new key starts at its
            // committed offset, or at 0 if it has none. A node may list -1 for "no commit yet", but
            // need not accept that offset in a poll.
            let start = committed.unwrap_or(0).max(0);
            let kept = consumer.positions.get(key).copied();
            positions.insert(key.to_owned(), kept.unwrap_or(start));
        }
        consumer.positions = positions;
        Ok(request.value.clone())
    }

    /// Moves the client's position in each polled log past the messages that it got.
    fn on_poll_reply(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // Go prints an empty map or list as null.
        let by_key: Option<BTreeMap<String, Option<Records>>> =
            reply.body.get("msgs").ok_or("lists of [offset, message] for each key in \"msgs\"")?;
        let mut by_key = by_key.unwrap_or_default();
        let Consumer { positions, uncommitted, stale_polls } =
            self.consumers.entry(client).or_default();
        // A final poll has positions of its own, which survive a timeout.
        let positions = if request.is_final {
            self.final_positions.entry(client).or_default()
        } else {
            positions
        };
        // The poll counts as stale until one of its keys shows progress below.
        *stale_polls += 1;

        let mut result = BTreeMap::new();
        // Only the requested keys are taken from the reply. A key that it omits has no new
        // messages.
        for (key, from) in offsets_in(request) {
            let records = by_key.remove(key).flatten().unwrap_or_default();
            if let Some(&(first, _)) = records.first() {
                self.checker.check_poll(key, from, first, reply);
            }
            // Only a message at or after the requested offset is progress. A faulty node that
            // returns older messages must not move the position back.
            let highest = records.iter().map(|(offset, _)| *offset).max();
            if let Some(highest) = highest
                && highest >= from
            {
                // The offset comes from the node, and may be as large as `i64::MAX`.
                positions.insert(key.to_owned(), highest.saturating_add(1));
                uncommitted.insert(key.to_owned(), highest);
                // Progress restarts the count of stale polls, except after a shortfall. The verdict
                // can then no longer be valid, so it would waste time to wait `STALE_POLLS` polls
                // again for each further log that is stale.
                if self.shortfall.is_none() {
                    *stale_polls = 0;
                }
            } else if request.is_final {
                // The poll has no new message. If the client has not reached the last acknowledged
                // one, the poll may be stale, and the log is polled again. Removing the key from
                // `positions` ends the polls of its log. Final polls ask only for `log_ends` keys.
                let end = self.log_ends[key];
                let has_read_whole_log = from > end;
                if has_read_whole_log {
                    positions.remove(key);
                } else if *stale_polls >= STALE_POLLS {
                    positions.remove(key);
                    self.shortfall.get_or_insert(describe_shortfall(reply.process, key, end));
                }
            }
            // Nodes may omit a key without messages or list it as empty. The history has one form
            // for both.
            if !records.is_empty() {
                result.insert(key, records);
            }
        }
        Ok(json!([["poll", result]]))
    }

    fn on_commit_reply(&mut self, client: usize, request: &Request) -> Value {
        for (key, offset) in offsets_in(request) {
            self.checker.record_commit(client, key, offset);
        }
        request.body["offsets"].clone()
    }
}

/// A poll of these keys, each from its offset.
fn poll(offsets: &impl serde::Serialize) -> Request {
    Request { value: json!([["poll"]]), ..Request::query("poll", json!({"offsets": offsets})) }
}

/// The keys and offsets in a poll or a commit. The request is our own, so each is an integer.
fn offsets_in(request: &Request) -> impl Iterator<Item = (&str, i64)> {
    let offsets = request.body["offsets"].as_object().into_iter().flatten();
    offsets.map(|(key, offset)| (key.as_str(), offset.as_i64().unwrap_or_default()))
}

fn describe_shortfall(process: &str, key: &str, end: i64) -> String {
    format!(
        "the final polls by {process} never reached offset {end} of key {key:?}, which was acknowledged"
    )
}

impl Workload for Kafka {
    fn next(&mut self, client: usize) -> Request {
        // Half of the requests are reads. A consumer that finds nothing to read sends instead.
        if self.rng.chance(0.5)
            && let Some(request) = self.next_read(client)
        {
            return request;
        }
        let (key, message) = self.keys.next_write(&mut self.rng);
        let key = key.to_string();
        let body = json!({"key": key, "msg": message});
        Request::update("send", body, json!([["send", key, message]]))
    }

    fn next_read(&mut self, client: usize) -> Option<Request> {
        let positions = &self.consumers.entry(client).or_default().positions;
        let wants_new_keys = self.rng.chance(REASSIGN_CHANCE);
        if wants_new_keys || positions.is_empty() {
            return self.reassign();
        }
        Some(poll(positions))
    }

    fn result(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        match request.kind {
            "send" => self.on_send_reply(request, reply),
            "list_committed_offsets" => self.on_list_reply(client, request, reply),
            "poll" => self.on_poll_reply(client, request, reply),
            // Only `commit_offsets` is left.
            _ => Ok(self.on_commit_reply(client, request)),
        }
    }

    /// Commits what the client has just polled.
    fn follow_up(&mut self, client: usize) -> Option<Request> {
        let consumer = self.consumers.get_mut(&client)?;
        let offsets = std::mem::take(&mut consumer.uncommitted);
        if offsets.is_empty() {
            return None;
        }
        // A commit may take effect although its reply is lost, so it is recorded before it is sent.
        for (key, offset) in &offsets {
            self.checker.record_commit_attempt(key, *offset);
        }
        Some(Request::new("commit_offsets", json!({"offsets": offsets})))
    }

    /// After a timeout the client is a new process in the history. That process has no assignment
    /// yet, so it must not poll from the old positions.
    fn forget(&mut self, client: usize) {
        self.consumers.remove(&client);
    }

    /// A violation is returned before a shortfall, which only makes the verdict unknown.
    fn objection(&self) -> Option<TrialVerdict> {
        if let Some(violation) = &self.checker.violation {
            return Some(violation.clone());
        }
        let reason = self.shortfall.as_ref()?;
        Some(TrialVerdict::new(Validity::Unknown, reason))
    }

    /// The first call assigns all logs to the client. Later calls poll until no log is left.
    fn final_read(&mut self, client: usize) -> Option<Request> {
        let Some(positions) = self.final_positions.get(&client) else {
            return self.start_final_polls(client);
        };
        if positions.is_empty() {
            return None;
        }
        let offsets: BTreeMap<_, _> = positions.iter().take(FINAL_POLL_KEYS).collect();
        Some(Request { is_final: true, ..poll(&offsets) })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::message::Object;

    #[test]
    fn a_consumer_without_a_commit_starts_at_offset_zero() {
        for (listed, start) in [("-1", 0_i64), ("null", 0), ("0", 0), ("7", 7)] {
            let mut kafka = Kafka::new(KeyPool::new(1, 1), Rng::new(1));
            kafka.log_ends.insert("0".to_owned(), 9);
            let request = kafka.reassign().unwrap();
            let text = r#"{"offsets":{"0":LISTED}}"#.replace("LISTED", listed);
            let body = Object::parse(&text).unwrap();
            let time = Duration::ZERO;
            let reply = Reply { body: &body, process: "c1@n1", sent: time, received: time };
            kafka.on_list_reply(0, &request, &reply).unwrap();
            assert_eq!(kafka.consumers[&0].positions["0"], start, "{listed}");
        }
    }
}
