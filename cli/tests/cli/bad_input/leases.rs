//! Invalid and unusual uses of leases.

use std::ops::ControlFlow;
use std::thread;

use prost::Message;
use serde_json::{Value, json};
use synod_api::{Method, etcdserverpb as pb};

use super::bench::{Bench, Expect, NOT_FOUND, OUT_OF_RANGE, PRECONDITION, answer, refused};
use crate::common::grpc;
use crate::common::{Client, base64, number, until};

const NOT_THERE: &str = "etcdserver: requested lease not found";
const TOO_LONG: &str = "etcdserver: too large lease TTL";

fn grant(ttl: i64, id: i64) -> Value {
    json!({ "TTL": ttl, "ID": id })
}

/// TTLs and ids at the limits of their range, and leases that do not exist.
#[test]
fn edges() {
    let mut bench = Bench::start(&[]);
    let id = |id: i64| json!({ "ID": id });
    let two_seconds = || Expect::Passes(|answer| answer["TTL"] == "2" && number(&answer["ID"]) > 0);
    bench.ask([
        ("no span at all", "lease/grant", json!({}), two_seconds()),
        ("span 0", "lease/grant", grant(0, 0), two_seconds()),
        ("span -1", "lease/grant", grant(-1, 0), two_seconds()),
        ("span i64::MIN", "lease/grant", grant(i64::MIN, 0), two_seconds()),
        (
            "the longest",
            "lease/grant",
            grant(9_000_000_000, 9),
            answer(json!({ "ID": "9", "TTL": "9000000000" })),
        ),
        (
            "a second longer",
            "lease/grant",
            grant(9_000_000_001, 10),
            refused(OUT_OF_RANGE, TOO_LONG),
        ),
        ("span i64::MAX", "lease/grant", grant(i64::MAX, 10), refused(OUT_OF_RANGE, TOO_LONG)),
        (
            "a negative id",
            "lease/grant",
            grant(600, -5),
            answer(json!({ "ID": "-5", "TTL": "600" })),
        ),
        (
            "the smallest id",
            "lease/grant",
            grant(600, i64::MIN),
            answer(json!({ "ID": i64::MIN.to_string(), "TTL": "600" })),
        ),
        (
            "the largest id",
            "lease/grant",
            grant(600, i64::MAX),
            answer(json!({ "ID": i64::MAX.to_string(), "TTL": "600" })),
        ),
        (
            "an id twice",
            "lease/grant",
            grant(600, -5),
            refused(PRECONDITION, "etcdserver: lease already exists"),
        ),
        (
            "too long, and an id twice",
            "lease/grant",
            grant(i64::MAX, -5),
            refused(OUT_OF_RANGE, TOO_LONG),
        ),
        (
            "a key on a negative lease",
            "kv/put",
            json!({ "key": base64("k"), "lease": -5 }),
            answer(json!({})),
        ),
        ("revoked", "lease/revoke", id(-5), answer(json!({}))),
        ("its key is gone", "kv/range", json!({ "key": base64("k") }), answer(json!({}))),
        ("revoked twice", "lease/revoke", id(-5), refused(NOT_FOUND, NOT_THERE)),
        ("revoked without an id", "lease/revoke", json!({}), refused(NOT_FOUND, NOT_THERE)),
        (
            "renewed after it was revoked: no error, and no time",
            "lease/keepalive",
            id(-5),
            Expect::Passes(|line| line["result"]["ID"] == "-5" && line["result"]["TTL"].is_null()),
        ),
        (
            "renewed without an id",
            "lease/keepalive",
            json!({}),
            Expect::Passes(|line| {
                line["result"]["header"].is_object() && line["result"]["TTL"].is_null()
            }),
        ),
        (
            "what is left of a revoked one",
            "lease/timetolive",
            id(-5),
            answer(json!({ "ID": "-5", "TTL": "-1" })),
        ),
        (
            "what is left of the longest",
            "lease/timetolive",
            id(9),
            Expect::Passes(|answer| {
                number(&answer["TTL"]) > 8_999_999_000 && answer["grantedTTL"] == "9000000000"
            }),
        ),
        (
            "a put on a revoked one",
            "kv/put",
            json!({ "key": base64("k"), "lease": -5 }),
            refused(NOT_FOUND, NOT_THERE),
        ),
    ]);
    bench.is_sound("the edges of leases");
}

/// Thousands of leases that expire at the same time are revoked with their keys, while other
/// requests are served.
#[test]
fn thousands_end_together() {
    // A member revokes at most 750 per second.
    const COUNT: i64 = 3000;
    let mut bench = Bench::start(&[]);
    let grant = |id| pb::LeaseGrantRequest { ttl: 3, id }.encode_to_vec();
    let grants: Vec<_> = (1..=COUNT).map(grant).collect();
    for status in grpc::call_all(bench.port(), Method::LeaseGrant, &grants) {
        assert_eq!(status, (0, String::new()));
    }
    // A key for each lease that still exists, the youngest first.
    let put = |lease| pb::PutRequest {
        key: format!("leased-{lease}").into(),
        lease,
        ..Default::default()
    };
    let puts: Vec<_> = (1..=COUNT).rev().map(|lease| put(lease).encode_to_vec()).collect();
    let mut attached = 0;
    for (code, message) in grpc::call_all(bench.port(), Method::Put, &puts) {
        attached += u32::from(code == 0);
        assert!(
            code == 0 || (code, message.as_str()) == (NOT_FOUND, NOT_THERE),
            "{code}: {message}"
        );
    }
    assert!(attached > 0, "all leases ended before a single key was put");
    let mut round = 0;
    until("all leases have ended", || {
        round += 1;
        bench.put("served", round.to_string());
        bench.must("lease/leases", &json!({}))["leases"].is_null()
    });
    let leased =
        json!({ "key": base64("leased-"), "range_end": base64("leased."), "count_only": true });
    bench.ask([("no key is left", "kv/range", leased, answer(json!({})))]);
    bench.is_sound("the end of many leases");
}

/// Sends this many renewals on one stream, all at once; returns the TTL of each response.
fn renew(port: u16, id: i64, count: usize) -> Vec<i64> {
    let request = pb::LeaseKeepAliveRequest { id };
    let (sender, mut more) = tokio::sync::mpsc::unbounded_channel();
    (1..count).for_each(|_| sender.send(request).expect("queued"));
    let mut ttls = Vec::new();
    let keep = |response: pb::LeaseKeepAliveResponse| {
        ttls.push(response.ttl);
        if ttls.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let outcome = grpc::with_client(port, Vec::new(), async |client| {
        client.converse(Method::LeaseKeepAlive, &request, &mut more, keep).await
    });
    outcome.expect("every renewal is answered");
    ttls
}

/// A lease is revoked while it is renewed: every renewal gets a response, in order; after the first
/// TTL of 0, no other follows.
#[test]
fn revoked_while_renewed() {
    const RENEWALS: usize = 2000;
    let mut bench = Bench::start(&[]);
    bench.must("lease/grant", &grant(60, 7));
    let key = json!({ "key": base64("k"), "lease": 7 });
    bench.must("kv/put", &key);
    let port = bench.port();
    let revoker = thread::spawn(move || {
        Client::at(port).call("/v3/lease/revoke", &json!({ "ID": 7 })).expect("revoked once");
    });
    let spans = renew(port, 7, RENEWALS);
    revoker.join().expect("revoked");
    assert_eq!(spans.len(), RENEWALS);
    let end = spans.iter().position(|span| *span == 0).unwrap_or(RENEWALS);
    assert!(
        spans[..end].iter().all(|span| *span == 60) && spans[end..].iter().all(|span| *span == 0),
        "{spans:?}"
    );
    // A renewal after the acknowledged revocation always gets a TTL of 0.
    assert_eq!(renew(port, 7, 1), [0]);
    bench.ask([("its key is gone", "kv/range", json!({ "key": base64("k") }), answer(json!({})))]);
    bench.is_sound("a lease revoked while renewed");
}
