//! Single requests within the size limit that would cost far more memory than their size.

use std::io::BufRead;

use prost::Message;
use serde_json::{Value, json};
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::good::Victim;
use crate::common::grpc::{call, field};
use crate::common::memory_limit::start_limited;
use crate::common::{Cluster, Process, base64, has_slow_profile};

const TOO_MANY_OPS: &str = "etcdserver: too many operations in txn request";
const MEGABYTE: usize = 1 << 20;

/// A transaction whose operations on success are `count` times this transaction.
fn nested(count: usize, txn: &[u8]) -> Vec<u8> {
    field(2, &field(4, txn)).repeat(count)
}

/// A transaction with far too many operations is refused before it is decoded, also if each of its
/// lists is short enough.
#[test]
fn operations_are_counted_before_they_are_decoded() {
    let victim = Victim::start();
    let before = victim.peak();
    let empty_compare = field(1, b"");
    for txn in [
        empty_compare.repeat(1_000_000),
        nested(100, &nested(90, &empty_compare.repeat(100))),
        nested(40, &nested(40, &nested(20, &nested(10, b"")))),
    ] {
        assert_eq!(call(victim.port, Method::Txn, txn), (3, TOO_MANY_OPS.to_owned()));
    }
    let many = |element: &str| vec![element; 3 * MEGABYTE / (element.len() + 1)].join(",");
    let short_lists = format!(r#"{{"request_txn":{{"compare":[{}]}}}}"#, ["{}"; 100].join(","));
    let two_levels =
        format!(r#"{{"request_txn":{{"success":[{}]}}}}"#, vec![short_lists; 90].join(","));
    for (path, text, expected) in [
        ("kv/txn", format!(r#"{{"compare":[{}]}}"#, many("{}")), TOO_MANY_OPS),
        ("kv/txn", format!(r#"{{"success":[{}]}}"#, many(&two_levels)), TOO_MANY_OPS),
        ("watch", format!(r#"{{"create_request":{{"filters":[{}]}}}}"#, many("0")), "JSON objects"),
        ("kv/put", format!(r#"{{"key":"YQ\n==","x":[{}]}}"#, many(r#"{"":0}"#)), "JSON objects"),
    ] {
        let response = victim.client().post(&format!("/v3/{path}"), text).expect("a response");
        assert!(response.text().contains(expected), "{path}: {}", response.text());
    }
    victim.has_stood_it(before, 32);
}

fn peak_bytes(process: &Process) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.rig.child.id()));
    let status = status.expect("the member runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a figure");
    line.trim().trim_end_matches(" kB").parse::<usize>().expect("a number") << 10
}

/// Under a memory limit, a request that would multiply stored values is refused, and so are watches
/// whose keys or events would fill the memory. What is allowed stays within the limit.
#[test]
fn no_request_exceeds_a_small_memory_limit() {
    // It needs user and mount namespaces too.
    if !has_slow_profile() {
        return;
    }
    let cluster = Cluster::prepare(1, &["--log-level=error", "--election-timeout=20000"]);
    let process = start_limited(&cluster);
    let member = &cluster.members[0];
    let long = "x".repeat(MEGABYTE);
    let txn = |ops: Vec<Value>| member.client().call("/v3/kv/txn", &json!({ "success": ops }));
    let assert_refused = |ops| {
        let refusal = txn(ops).map(drop).expect_err("it reads too much");
        assert!(format!("{refusal:?}").contains("memory limit allows 16777216"), "{refusal:?}");
    };
    let get = json!({ "request_range": { "key": base64("0") } });
    let put = json!({ "request_put": { "key": base64("0"), "value": base64(&long) } });
    assert_refused([vec![put], vec![get.clone(); 127]].concat());
    for key in 0..40 {
        member.client().put(&key.to_string(), &long).expect("a put");
    }
    assert_refused(vec![get.clone(); 128]);
    assert_refused(vec![json!({ "request_txn": { "success": vec![&get; 60] } }); 60]);
    for (op, flag) in [
        ("request_put", "prev_kv"),
        ("request_put", "ignore_value"),
        ("request_delete_range", "prev_kv"),
    ] {
        let of_key = |key: u32| json!({ op: { "key": base64(key.to_string()), flag: true } });
        assert_refused((0..40).map(of_key).collect());
    }
    let allowed = txn(vec![get; 15]).expect("it fits");
    assert_eq!(allowed["responses"].as_array().map(Vec::len), Some(15));

    // Each of these watches needs its own copy of the first put, and gets it.
    let of_first_put = |end: usize| {
        let range_end = base64(format!("0/{end}"));
        let create = json!({ "key": base64("0"), "range_end": range_end, "start_revision": 2 });
        json!({ "create_request": create }).to_string()
    };
    let requests: String = (0..250).map(of_first_put).collect();
    let responses = member.http().stream("/v3/watch", requests).expect("a stream").body;
    let lines = responses.lines().map(|line| line.expect("a line"));
    assert_eq!(lines.filter(|line| line.len() > MEGABYTE).take(30).count(), 30);

    // A small deletion has large events, for a watch that exists and for one that starts later.
    let all = json!({ "key": base64("0"), "range_end": base64(":") });
    let mut watch = json!({ "key": all["key"], "range_end": all["range_end"], "prev_kv": true });
    let mut earlier = member.client().watch(&watch);
    earlier.next_with("created");
    let deleted = member.client().call("/v3/kv/deleterange", &all).expect("a deletion");
    watch["start_revision"] = deleted["header"]["revision"].clone();
    for mut watch in [earlier, member.client().watch(&watch)] {
        assert!(watch.next_with("canceled").contains("too large for this member's memory limit"));
    }

    // The largest transaction that is valid.
    let compare = field(1, &field(3, b"k"));
    assert_eq!(call(member.client, Method::Txn, nested(30, &nested(30, &compare.repeat(34)))).0, 0);

    let create = |number: usize| {
        json!({ "create_request": { "key": base64(format!("{number}{long}")) } }).to_string()
    };
    let requests: String = (0..70).map(create).collect();
    let responses = member.http().stream("/v3/watch", requests).expect("a stream").body;
    let lines = responses.lines().map(|line| line.expect("a line"));
    let created = lines.take_while(|line| !line.contains("too many watches")).count();
    assert_eq!(created, 31, "an eighth of the limit");
    let put = pb::PutRequest { key: "a".into(), value: long.into(), ..Default::default() };
    assert_eq!(call(member.client, Method::Put, put.encode_to_vec()).0, 0);
    let peak = peak_bytes(&process);
    println!("the peak is {} MiB", peak / MEGABYTE);
    assert!(peak < 256 * MEGABYTE, "{peak} bytes");
}
