//! Attacks by the number of clients or the size of their requests.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use prost::Message;
use rustix::process::{Resource, getrlimit};
use serde_json::json;
use synod_api::etcdserverpb::WatchResponse;
use synod_http2::frame::{flag, kind, put_ping, put_window_update};
use synod_http2::hpack::Decoder;

use super::good::{Good, Victim};
use super::take_turn;
use super::wire::{Came, Wire, put_call, put_message};
use crate::common::grpc::field;
use crate::common::{base64, eventually, number, until};

const TXN: &str = "/etcdserverpb.KV/Txn";
const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// The increment that raises an initial window to its maximum.
const WIDE: u32 = 0x7fff_ffff - 65_535;

/// The number of connections to test: ten thousand, or what the limit of file descriptors leaves
/// beside other tests.
fn connections_allowed() -> usize {
    const FOR_OTHER_TESTS: u64 = 3000;
    let limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    (limit.saturating_sub(FOR_OTHER_TESTS) / 10 * 7).clamp(100, 10_000) as usize
}

/// Waits for the end of a response; returns its length.
fn answer(wire: &mut Wire, stream: u32) -> usize {
    let mut bytes = 0;
    while let Some(Came { head, .. }) = wire.next() {
        if head.stream != stream {
            continue;
        }
        bytes += if head.kind == kind::DATA { head.length } else { 0 };
        if head.has(flag::END_STREAM) && matches!(head.kind, kind::DATA | kind::HEADERS) {
            return bytes;
        }
        assert_ne!(head.kind, kind::RST_STREAM, "the answer was cut off");
    }
    panic!("the connection ended before the answer");
}

/// Opens connections one by one, and reads a key on each.
///
/// On a busy machine that can take longer than the 90 s after which a member closes a connection
/// that answers no PING. Nobody reads these connections meanwhile, so they send an acknowledgement
/// from time to time.
fn connect_crowd(port: u16, count: usize) -> Vec<Wire> {
    const SILENCE: Duration = Duration::from_secs(20);
    let mut read = BytesMut::new();
    put_call(&mut read, 1, RANGE);
    put_message(&mut read, 1, &field(1, b"key"), flag::END_STREAM);
    let mut acknowledgement = BytesMut::new();
    put_ping(&mut acknowledgement, [0; 8], flag::ACK);

    let mut crowd: Vec<Wire> = Vec::new();
    let mut acknowledged_at = Instant::now();
    while crowd.len() < count {
        let mut wire = Wire::connect(port, &[]);
        assert!(wire.send(&read));
        assert!(answer(&mut wire, 1) > 0);
        crowd.push(wire);
        if acknowledged_at.elapsed() > SILENCE {
            for wire in &mut crowd {
                assert!(wire.send(&acknowledgement));
            }
            acknowledged_at = Instant::now();
        }
    }
    crowd
}

/// Ten thousand open connections, each of which has been served, a thousand of them with a watch.
#[test]
fn ten_thousand_connections() {
    let _turn = take_turn();
    let count = connections_allowed();
    let victim = Victim::start();
    let before = victim.peak();
    let good = Good::at(victim.port);
    let mut crowd = connect_crowd(victim.port, count);
    for wire in crowd.iter_mut().step_by(10) {
        let mut out = BytesMut::new();
        put_call(&mut out, 3, WATCH);
        put_message(&mut out, 3, &field(1, &field(1, b"watched")), 0);
        assert!(wire.send(&out));
    }
    println!("{count} connections: {} MB resident, {before} before", victim.resident());
    let await_message = |wire: &mut Wire| loop {
        let came = wire.next().expect("the watch goes on");
        if came.head.stream == 3 && came.head.kind == kind::DATA {
            break;
        }
    };
    // The created messages, and then the event.
    crowd.iter_mut().step_by(10).for_each(await_message);
    victim.client().put("watched", "by a thousand").expect("a put");
    crowd.iter_mut().step_by(10).for_each(await_message);
    good.was_served();
    victim.has_stood_it(before, 64 + count as u64 * 16 / 1024);
}

/// Two hundred watchers never read while 64 MB of events arrive: one that reads gets all events at
/// once, the queues of the others are bounded, and one that starts to read late gets every event,
/// too.
#[test]
fn watchers_that_never_read() {
    const EVENTS: usize = 400;
    let _turn = take_turn();
    let victim = Victim::start();
    let before = victim.peak();
    let good = Good::at(victim.port);
    let watch = |port| {
        let mut wire = Wire::connect(port, &[]);
        let mut out = BytesMut::new();
        put_call(&mut out, 1, WATCH);
        let create = [field(1, b"w/"), field(2, b"w0")].concat();
        put_message(&mut out, 1, &field(1, &create), 0);
        assert!(wire.send(&out));
        wire
    };
    let mut deaf: Vec<Wire> = (0..200).map(|_| watch(victim.port)).collect();
    let port = victim.port;
    let mut reader = watch(port);
    until("all watches are there", || {
        let page = victim.client().page("/metrics").unwrap_or_default();
        page.contains("etcd_debugging_mvcc_watcher_total 201\n")
    });
    let reading = std::thread::spawn(move || hear_all(&mut reader, EVENTS));
    let mut client = victim.client();
    let value = "v".repeat(160_000);
    for event in 0..EVENTS {
        client.put(&format!("w/{event:06}"), &value).expect("a put");
    }
    reading.join().expect("who reads hears everything");
    hear_all(&mut deaf[7], EVENTS);
    good.was_served();
    // The events twice (in store and log), the queues of lagging watchers, and the allocator's
    // overhead.
    victim.has_stood_it(before, 450);
}

/// Reads a watch until this number of events has arrived, each once and in order.
fn hear_all(wire: &mut Wire, events: usize) {
    let mut out = BytesMut::new();
    put_window_update(&mut out, 0, WIDE);
    put_window_update(&mut out, 1, WIDE);
    assert!(wire.send(&out));
    let mut held = BytesMut::new();
    let mut next = 0;
    while next < events {
        let came = wire.next().expect("the watch goes on");
        if came.head.kind != kind::DATA {
            continue;
        }
        held.extend_from_slice(&came.payload);
        while held.len() >= 5 {
            let length = u32::from_be_bytes([held[1], held[2], held[3], held[4]]) as usize;
            if held.len() < 5 + length {
                break;
            }
            let message = held.split_to(5 + length).freeze().slice(5..);
            for event in WatchResponse::decode(message).expect("a response").events {
                let key = event.kv.expect("a pair").key;
                assert_eq!(key, format!("w/{next:06}"), "in order, and each once");
                next += 1;
            }
        }
    }
}

/// A hundred concurrent reads of a large keyspace, over gRPC and JSON, plain and sorted, by slow
/// clients: their total size is seven times the allowed growth of the member's memory, and each
/// response is complete.
#[test]
fn a_hundred_full_ranges() {
    const KEYS: usize = 50_000;
    let _turn = take_turn();
    let victim = Victim::start();
    let value = base64("v".repeat(256));
    let mut client = victim.client();
    for first in (0..KEYS).step_by(100) {
        let puts: Vec<_> = (first..first + 100)
            .map(|nth| json!({"request_put": {"key": base64(format!("key/{nth:08}")), "value": value}}))
            .collect();
        client.call("/v3/kv/txn", &json!({ "success": puts })).expect("the transaction succeeds");
    }
    let before = victim.peak();
    let good = Good::at(victim.port);
    let mut plain = [field(1, b"key/"), field(2, b"key0")].concat();
    // Serializable, so that the read does not wait for a fence.
    plain.extend_from_slice(&[0x38, 1]);
    let sorted = [&plain[..], &[0x28, 2, 0x30, 3]].concat();
    let mut grpc: Vec<Wire> = (0..10)
        .map(|_| {
            let mut wire = Wire::connect(victim.port, &[]);
            let mut out = BytesMut::new();
            for call in 0..10 {
                put_call(&mut out, 2 * call + 1, RANGE);
                put_message(
                    &mut out,
                    2 * call + 1,
                    if call < 7 { &plain } else { &sorted },
                    flag::END_STREAM,
                );
            }
            assert!(wire.send(&out));
            wire
        })
        .collect();
    let all = json!({ "key": base64("key/"), "range_end": base64("key0"), "serializable": true });
    let mut json: Vec<_> = (0..20).map(|_| victim.client().open("/v3/kv/range", &all)).collect();
    std::thread::scope(|scope| {
        for wire in &mut grpc {
            scope.spawn(|| take_ten(wire, KEYS));
        }
    });
    let first = io::read_to_string(json.remove(0)).expect("a whole answer");
    let answer: serde_json::Value = serde_json::from_str(&first).expect("JSON");
    assert_eq!(number(&answer["count"]), KEYS as i64);
    assert_eq!(answer["kvs"].as_array().map(Vec::len), Some(KEYS));
    assert_eq!(answer["kvs"][KEYS - 1]["key"], base64(format!("key/{:08}", KEYS - 1)));
    for mut body in json {
        // The revision in the header may differ by some digits.
        let bytes = io::copy(&mut body, &mut io::sink()).expect("a whole answer");
        assert!(
            bytes.abs_diff(first.len() as u64) < 10,
            "{bytes} bytes instead of {}",
            first.len()
        );
    }
    good.was_served();
    victim.has_stood_it(before, 250);
}

/// Opens all windows and reads ten complete responses.
fn take_ten(wire: &mut Wire, keys: usize) {
    let mut out = BytesMut::new();
    put_window_update(&mut out, 0, WIDE);
    (0..10).for_each(|call| put_window_update(&mut out, 2 * call + 1, WIDE));
    assert!(wire.send(&out));
    let (mut bytes, mut ended) = (0, 0);
    while ended < 10 {
        let came = wire.next().expect("the answers come");
        assert_ne!(came.head.kind, kind::RST_STREAM, "an answer was cut off");
        bytes += if came.head.kind == kind::DATA { came.head.length } else { 0 };
        ended += usize::from(came.head.kind == kind::HEADERS && came.head.has(flag::END_STREAM));
    }
    assert!(bytes > 10 * keys * (12 + 256), "ten whole answers, not {bytes} bytes");
}

/// More concurrent writes than a member queues: each gets a response, some of them "too many
/// requests", and exactly the successful ones are stored.
#[test]
fn excess_writes_are_refused() {
    // Transactions, because a member carries out single puts as fast as it reads them.
    const OPS: u8 = 64;
    // Each client goes on until a call is refused; this many are never needed.
    const CALLS_MAX: usize = 20_000;
    let _turn = take_turn();
    let is_refused = Arc::new(AtomicBool::new(false));
    let put = |key: &[u8]| field(2, &field(2, &[field(1, key), field(2, b"v")].concat()));
    let same: Arc<[u8]> = (1..OPS).flat_map(|key| put(&[key])).collect();
    let victim = Victim::start();
    let before = victim.peak();
    let good = Good::at(victim.port);
    let port = victim.port;
    let clients: Vec<_> = (0..10)
        .map(|client| {
            let (same, is_refused) = (same.clone(), is_refused.clone());
            std::thread::spawn(move || {
                let mut wire = Wire::connect(port, &[]);
                let mut writing = wire.socket.try_clone().expect("a second handle");
                // The number of calls, once it is known: before the last ones are sent.
                let (total, stops) = (Arc::new(AtomicUsize::new(usize::MAX)), is_refused.clone());
                let calls = total.clone();
                let writer = std::thread::spawn(move || {
                    for first in (0..CALLS_MAX).step_by(100) {
                        let is_last = stops.load(Relaxed) || first + 100 == CALLS_MAX;
                        if is_last {
                            calls.store(first + 100, Relaxed);
                        }
                        let mut out = BytesMut::new();
                        for call in first..first + 100 {
                            let stream = 2 * call as u32 + 1;
                            let key = format!("load/{client}/{call:06}");
                            put_call(&mut out, stream, TXN);
                            let txn = [&put(key.as_bytes())[..], &same].concat();
                            put_message(&mut out, stream, &txn, flag::END_STREAM);
                        }
                        // The responses are small, but share the connection's window.
                        put_window_update(&mut out, 0, 1_000_000);
                        writing.write_all(&out).expect("it takes what it is sent");
                        if is_last {
                            break;
                        }
                    }
                });
                let (mut done, mut busy) = (0, 0);
                let mut decoder = Decoder::default();
                while done + busy < total.load(Relaxed) {
                    let came = wire.next().expect("every call is answered");
                    if came.head.kind != kind::HEADERS {
                        // On a busy machine the last responses can take so long that the member
                        // sends a PING.
                        let expected =
                            [kind::DATA, kind::SETTINGS, kind::WINDOW_UPDATE, kind::PING];
                        assert!(expected.contains(&came.head.kind));
                        continue;
                    }
                    let mut fields = Vec::new();
                    decoder.decode(&came.payload, 1 << 16, &mut fields).expect("fields");
                    let field = |name: &str| {
                        let found = fields.iter().find(|field| field.name[..] == *name.as_bytes());
                        found.map(|field| String::from_utf8_lossy(&field.value).into_owned())
                    };
                    match field("grpc-status").as_deref() {
                        None => {}
                        Some("0") => done += 1,
                        Some("8") => {
                            assert_eq!(
                                field("grpc-message").as_deref(),
                                Some("etcdserver: too many requests")
                            );
                            busy += 1;
                            is_refused.store(true, Relaxed);
                        }
                        Some(other) => panic!("status {other}: {:?}", field("grpc-message")),
                    }
                }
                writer.join().expect("everything was sent");
                (done, busy)
            })
        })
        .collect();
    let (mut done, mut busy) = (0, 0);
    for client in clients {
        let (its_done, its_busy) = client.join().expect("a client");
        (done, busy) = (done + its_done, busy + its_busy);
    }
    println!("{done} transactions done, {busy} refused");
    assert!(busy > 0, "clients that send faster than a member works are refused");
    let count = json!({ "key": base64("load/"), "range_end": base64("load0"), "count_only": true });
    let counted = eventually("it serves", || victim.client().call("/v3/kv/range", &count).ok());
    assert_eq!(number(&counted["count"]), done as i64, "what was refused changed nothing");
    good.was_served();
    // Most of it is the history of what was written.
    victim.has_stood_it(before, 1000);
}
