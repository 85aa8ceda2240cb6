//! The kafka workload: clients append to logs, and consume them as Kafka's consumers do.
//!
//! A consumer is assigned some keys and starts at their committed offsets. It polls from its
//! position, and commits what it has polled. In the end a new consumer on each node reads every log
//! from its start.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::{Value, json};
use synod_core::Rng;

use super::keys::KeyPool;
use super::offsets::OffsetChecker;
use super::workload::{Missing, Reply, Request, Workload};
use crate::outcome::{TrialVerdict, Validity};

/// How many keys a final poll asks for, so that it does not time out.
const FINAL_POLL_KEYS: usize = 8;

/// How many final polls of a client in a row may miss an acknowledged message. A poll is allowed to
/// be stale.
const STALE_POLLS: u32 = 200;

type Offsets = BTreeMap<String, i64>;

#[derive(Default)]
struct Consumer {
    /// The assigned keys, each with the next offset to poll.
    positions: Offsets,
    uncommitted: Offsets,
    stale_polls: u32,
}

pub(super) struct Kafka {
    keys: KeyPool,
    /// The keys that have an acknowledged message, each with the highest offset.
    existing: Offsets,
    consumers: HashMap<usize, Consumer>,
    /// For each client of the final reads, the keys that it has not read to their end.
    unread: HashMap<usize, Offsets>,
    checker: OffsetChecker,
    /// Why the final polls show too little.
    shortfall: Option<String>,
    rng: Rng,
}

impl Kafka {
    pub(super) fn new(keys: KeyPool, rng: Rng) -> Kafka {
        Kafka {
            keys,
            existing: Offsets::new(),
            consumers: HashMap::new(),
            unread: HashMap::new(),
            checker: OffsetChecker::default(),
            shortfall: None,
            rng,
        }
    }

    fn polled(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        type Messages = Option<BTreeMap<String, Option<Vec<(i64, i64)>>>>;
        let messages = reply
            .body
            .get::<Messages>("msgs")
            .ok_or("lists of [offset, message] for each key in \"msgs\"")?;
        let mut messages = messages.unwrap_or_default();
        let Consumer { positions, uncommitted, stale_polls } =
            self.consumers.entry(client).or_default();
        let positions =
            if request.is_final { self.unread.entry(client).or_default() } else { positions };
        let mut result = BTreeMap::new();
        *stale_polls += 1;
        for (key, from) in request.body["offsets"].as_object().into_iter().flatten() {
            let records = messages.remove(key).flatten().unwrap_or_default();
            if let (Some(from), Some((first, _))) = (from.as_i64(), records.first()) {
                self.checker.polled(key, from, *first, reply);
            }
            match records
                .iter()
                .map(|(offset, _)| *offset)
                .max()
                .filter(|last| Some(*last) >= from.as_i64())
            {
                Some(last) => {
                    positions.insert(key.clone(), last.saturating_add(1));
                    uncommitted.insert(key.clone(), last);
                    if self.shortfall.is_none() {
                        *stale_polls = 0;
                    }
                }
                None if !request.is_final => {}
                None if from.as_i64() > self.existing.get(key).copied() => {
                    _ = positions.remove(key)
                }
                None if *stale_polls < STALE_POLLS => {}
                None => {
                    positions.remove(key);
                    let process = reply.process;
                    let last = self.existing[key];
                    self.shortfall.get_or_insert(format!("the final polls by {process} never reached offset {last} of key {key:?}, which was acknowledged"));
                }
            }
            if !records.is_empty() {
                result.insert(key, records);
            }
        }
        Ok(json!([["poll", result]]))
    }

    fn assigned(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        let committed = reply.body.get::<Option<BTreeMap<String, Option<i64>>>>("offsets");
        let committed =
            committed.ok_or("an integer for each key in \"offsets\"")?.unwrap_or_default();
        let positions = &mut self.consumers.entry(client).or_default().positions;
        let start =
            |key: &str| positions.get(key).copied().or_else(|| *committed.get(key)?).unwrap_or(0);
        let keys = request.value.as_array().into_iter().flatten().filter_map(Value::as_str);
        for key in keys.clone() {
            self.checker.listed(client, key, committed.get(key).copied().flatten(), reply);
        }
        *positions = keys.map(|key| (key.to_owned(), start(key))).collect();
        Ok(request.value.clone())
    }
}

fn poll(offsets: &impl serde::Serialize) -> Request {
    Request { value: json!([["poll"]]), ..Request::query("poll", json!({"offsets": offsets})) }
}

impl Workload for Kafka {
    fn next(&mut self, client: usize) -> Request {
        if self.rng.chance(0.5)
            && let Some(request) = self.next_read(client)
        {
            return request;
        }
        let (key, message) = self.keys.write(&mut self.rng);
        let key = key.to_string();
        Request::update(
            "send",
            json!({"key": key, "msg": message}),
            json!([["send", key, message]]),
        )
    }

    fn next_read(&mut self, client: usize) -> Option<Request> {
        let positions = &self.consumers.entry(client).or_default().positions;
        let reassigns = self.rng.chance(0.2);
        if !reassigns && !positions.is_empty() {
            return Some(poll(positions));
        }
        let keys: BTreeSet<String> =
            (0..3).map(|_| self.keys.read(&mut self.rng).to_string()).collect();
        let keys: Vec<&String> =
            keys.iter().filter(|key| self.existing.contains_key(*key)).collect();
        if keys.is_empty() {
            return None;
        }
        let request = Request::new("list_committed_offsets", json!({"keys": keys}));
        Some(Request { function: Some("assign"), value: json!(keys), ..request })
    }

    fn result(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        match request.kind {
            "send" => {
                let offset: i64 = reply.body.get("offset").ok_or("an integer \"offset\"")?;
                let key = &request.body["key"];
                self.checker.sent(
                    key.as_str().unwrap_or_default(),
                    offset,
                    &request.body["msg"],
                    reply,
                );
                let highest = self
                    .existing
                    .entry(key.as_str().unwrap_or_default().to_owned())
                    .or_insert(offset);
                *highest = offset.max(*highest);
                Ok(json!([["send", key, [offset, request.body["msg"]]]]))
            }
            "poll" => self.polled(client, request, reply),
            "list_committed_offsets" => self.assigned(client, request, reply),
            _ => {
                for (key, offset) in request.body["offsets"].as_object().into_iter().flatten() {
                    self.checker.commit_acknowledged(
                        client,
                        key,
                        offset.as_i64().unwrap_or_default(),
                    );
                }
                Ok(request.body["offsets"].clone())
            }
        }
    }

    fn follow_up(&mut self, client: usize) -> Option<Request> {
        let offsets = std::mem::take(&mut self.consumers.get_mut(&client)?.uncommitted);
        offsets.iter().for_each(|(key, offset)| self.checker.commit_sent(key, *offset));
        (!offsets.is_empty()).then(|| Request::new("commit_offsets", json!({"offsets": offsets})))
    }

    fn forget(&mut self, client: usize) {
        self.consumers.remove(&client);
    }

    fn objection(&self) -> Option<TrialVerdict> {
        let shortfall =
            self.shortfall.as_ref().map(|reason| TrialVerdict::new(Validity::Unknown, reason));
        self.checker.violation.clone().or(shortfall)
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        let Some(unread) = self.unread.get(&client) else {
            self.unread.insert(client, self.existing.keys().map(|key| (key.clone(), 0)).collect());
            let assign = Request {
                body: Value::Null,
                value: self.existing.keys().map(String::as_str).collect(),
                ..Request::query("assign", json!({}))
            };
            return (!self.existing.is_empty()).then_some(assign);
        };
        let offsets: BTreeMap<_, _> = unread.iter().take(FINAL_POLL_KEYS).collect();
        (!offsets.is_empty()).then(|| Request { is_final: true, ..poll(&offsets) })
    }
}
