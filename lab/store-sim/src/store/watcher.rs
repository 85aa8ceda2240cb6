//! Simulated watchers: clients that receive every change, get disconnected, and resume.
//!
//! A watcher watches all keys through one replica's hub, from the revision after the last one that
//! it received. When its replica fails, it connects to another. Each connection is recorded as one
//! stream, and the checker verifies all of them.

use bytes::Bytes;
use synod_check::builder::Builder;
use synod_check::etcd::{
    Change, KeyValue, Previous, Progress, RangeEnd, ResponseKind, WatchEvent, WatchResponse,
    WatchStream,
};
use synod_check::history::{Datum, Key, Value};
use synod_core::Time;
use synod_kv::record::take_varint;
use synod_kv::watch::{EventBatch, StreamId, WatchFlags, WatchOutput, WatchRequest};
use synod_sim::subject::Watchers;

use super::{Pair, SimulatedStore, key_number};

/// All watchers, and what they have received.
pub(super) struct StoreWatchers {
    watchers: Vec<Watcher>,
    /// One for each connection.
    pub(super) records: Vec<WatchRecord>,
}

/// One watcher.
#[derive(Clone, Debug, Default)]
struct Watcher {
    /// Its latest stream, and the index of its record.
    stream: Option<(StreamId, usize)>,
    /// The first revision that it has not received; 0 at the start.
    next: i64,
}

/// The record of one connection.
#[derive(Clone, Debug)]
pub struct WatchRecord {
    /// The watcher.
    pub watcher: usize,
    /// The start revision.
    pub from: i64,
    /// The responses, in order.
    pub said: Vec<WatchMessage>,
}

/// One watch response.
#[derive(Clone, Debug)]
pub struct WatchMessage {
    /// When.
    pub at: Time,
    /// The revision in the header.
    pub revision: i64,
    /// The events; empty for a progress notification.
    pub events: Vec<Event>,
    /// Why the stream ended, if it did.
    pub error: &'static str,
}

/// One event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    key: u64,
    revision: i64,
    /// The key's new value; `None` for a deletion.
    now: Option<Pair>,
    before: Option<Pair>,
}

/// The size of a watcher's queue, small enough that slow watchers reach the limit.
const QUEUE_BYTES_MAX: usize = 600;

impl StoreWatchers {
    pub(super) fn new(count: usize) -> StoreWatchers {
        StoreWatchers { watchers: vec![Watcher::default(); count], records: Vec::new() }
    }
}

impl Watchers<SimulatedStore> for StoreWatchers {
    fn connect(&mut self, number: usize, machine: &mut SimulatedStore) {
        let watcher = &mut self.watchers[number];
        let hub = machine.store.hub();
        hub.limit_queues(QUEUE_BYTES_MAX);
        let stream = hub.open_stream();
        hub.set_audience(stream, number as u64);
        let flags = WatchFlags { prev_kv: true, progress_notify: true, ..WatchFlags::default() };
        let request = WatchRequest {
            range_end: Bytes::from_static(&[0]),
            start_revision: watcher.next,
            flags,
            ..WatchRequest::default()
        };
        hub.create(stream, &request);
        watcher.stream = Some((stream, self.records.len()));
        self.records.push(WatchRecord { watcher: number, from: watcher.next, said: Vec::new() });
    }

    fn request_progress(&mut self, number: usize, machine: &mut SimulatedStore) {
        if let Some((stream, _)) = self.watchers[number].stream {
            // Every other time, the watcher's connection reads a key instead.
            if machine.store.revision() % 2 == 0 {
                machine.store.hub().progress(stream);
            } else {
                machine.store.hub().report_progress(number as u64, b"");
            }
        }
    }

    fn take_ready(&mut self, machine: &mut SimulatedStore) -> Vec<usize> {
        let ready = machine.store.hub().take_ready();
        let is_ready = |number: &usize| {
            self.watchers[*number].stream.is_some_and(|(stream, _)| ready.contains(&stream))
        };
        (0..self.watchers.len()).filter(is_ready).collect()
    }

    fn are_lagging(&mut self, machine: &mut SimulatedStore) -> bool {
        machine.store.hub().is_lagging()
    }

    fn poll(&mut self, number: usize, at: Time, machine: &mut SimulatedStore) -> bool {
        let watcher = &mut self.watchers[number];
        let Some((stream, record)) = watcher.stream else { return false };
        let connection = &mut self.records[record];
        while let Some(output) = machine.store.hub().poll(stream) {
            let mut response = WatchMessage { at, revision: 0, events: Vec::new(), error: "" };
            match output {
                WatchOutput::Created { revision, .. } => {
                    if watcher.next == 0 {
                        // A watch without a revision begins after this one.
                        watcher.next = revision + 1;
                        connection.from = watcher.next;
                    }
                    continue;
                }
                WatchOutput::Events { revision, batches, .. } => {
                    response.revision = revision;
                    response.events = batches.iter().flat_map(|batch| parse(batch)).collect();
                    let last = response.events.iter().map(|event| event.revision).max();
                    watcher.next = watcher.next.max(last.map_or(0, |last| last + 1));
                }
                WatchOutput::Progress { revision, .. } => {
                    response.revision = revision;
                    watcher.next = watcher.next.max(revision + 1);
                }
                WatchOutput::Compacted { compact_revision, .. } => {
                    watcher.next = compact_revision;
                    response.error = "compacted";
                    connection.said.push(response);
                    return false;
                }
                WatchOutput::Refused { .. }
                | WatchOutput::Canceled { .. }
                | WatchOutput::Revoked { .. }
                | WatchOutput::TooLarge { .. }
                | WatchOutput::TakenBack { .. } => return false,
            }
            connection.said.push(response);
        }
        true
    }
}

/// The protobuf tags of the fields `type` and `kv` of an event. Its only other field is `prev_kv`.
const TYPE_TAG: u64 = 0x08;
const KV_TAG: u64 = 0x12;

/// Decodes one event, which the hub has encoded as field 11 of a `WatchResponse`.
fn parse_event(mut bytes: &[u8]) -> Option<Event> {
    take_varint(&mut bytes)?; // The tag of field 11.
    take_varint(&mut bytes)?; // Its length.
    let mut event = Event { key: 0, revision: 0, now: None, before: None };
    let mut is_delete = false;
    while !bytes.is_empty() {
        let tag = take_varint(&mut bytes)?;
        if tag == TYPE_TAG {
            is_delete = take_varint(&mut bytes)? == 1;
            continue;
        }
        let length = usize::try_from(take_varint(&mut bytes)?).ok()?;
        let (field, rest) = bytes.split_at_checked(length)?;
        bytes = rest;
        let pair = synod_kv::record::KeyValue::parse(field)?;
        if tag == KV_TAG {
            event.key = key_number(pair.key)?;
            event.revision = pair.modified;
            event.now = Pair::parse(field).map(|(_, pair)| pair);
        } else {
            event.before = Pair::parse(field).map(|(_, pair)| pair);
        }
    }
    if is_delete {
        event.now = None;
    }
    Some(event)
}

/// Decodes the events of a batch from the bytes that a real client would receive.
fn parse(batch: &EventBatch) -> Vec<Event> {
    let events: Vec<Event> =
        batch.spans().filter_map(|span| parse_event(&batch.bytes[span])).collect();
    assert_eq!(events.len(), batch.ends.len(), "every event of the hub can be read");
    events
}

impl WatchRecord {
    /// The record in the checker's form.
    #[must_use]
    pub fn stream(&self, builder: &mut Builder) -> WatchStream {
        let first: Key = builder.key(Datum::text(""));
        let responses = self.said.iter().map(|response| {
            let mut value = |value: u64| -> Value { builder.value(Datum::Int(value as i64)) };
            let with_values: Vec<(Event, Option<Value>, Option<Value>)> = response
                .events
                .iter()
                .map(|event| {
                    (
                        *event,
                        event.now.map(|pair| value(pair.value)),
                        event.before.map(|pair| value(pair.value)),
                    )
                })
                .collect();
            let events = with_values.into_iter().map(|(event, now, before)| {
                let key: Key = builder.key(Datum::text(format!("k{}", event.key)));
                WatchEvent {
                    key,
                    change: now.map_or(Change::Delete, Change::Put),
                    revision: event.revision,
                    created: event.now.map(|pair| pair.create == pair.modified),
                    previous: Some(event.before.zip(before).map(|(pair, value)| KeyValue {
                        key,
                        value,
                        create: pair.create,
                        modified: pair.modified,
                        version: pair.version,
                        lease: pair.lease,
                    })),
                }
            });
            let events: Vec<WatchEvent> = events.collect();
            let kind =
                if events.is_empty() { ResponseKind::Progress } else { ResponseKind::Events };
            WatchResponse {
                events,
                revision: response.revision,
                kind,
                time: response.at.0 as i64,
                error: response.error.into(),
            }
        });
        let responses: Vec<WatchResponse> = responses.collect();
        WatchStream {
            client: self.watcher as i64,
            key: first,
            end: RangeEnd::Open,
            revision: self.from,
            progress: Progress::Wanted,
            previous: Previous::Wanted,
            responses,
            line: 0,
        }
    }
}
