//! Counters with etcd's names. `tests/etcd-counters` compares all of them with a real etcd.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use serde_json::json;

use crate::common::{Cluster, Member, SLOW_HEARTBEAT, base64, until};

fn counts<const N: usize>(member: &Member, names: [&str; N]) -> [u64; N] {
    names.map(|name| member.metric(name).expect(name))
}

/// Every member counts the writes and leases that it applies, also in transactions, and the member
/// that was called counts JSON as traffic.
#[test]
fn all_members_count_what_they_apply() {
    let cluster = Cluster::start(3, &[SLOW_HEARTBEAT]);
    let call = |path: &str, request| {
        cluster.members[0].client().call(&format!("/v3/{path}"), &request).expect(path)
    };
    for id in 1..=3 {
        call("lease/grant", json!({ "ID": id, "TTL": 3600 }));
    }
    for key in ["a", "b", "c", "d"].map(base64) {
        let put =
            json!({ "request_put": { "key": key, "value": base64("x".repeat(1000)), "lease": 1 } });
        call(
            "kv/txn",
            json!({ "compare": [{ "key": key, "target": "MOD", "mod_revision": 0 }], "success": [put] }),
        );
    }
    call("kv/range", json!({ "key": base64("a"), "range_end": base64("z") }));
    call("kv/txn", json!({ "success": [{ "request_delete_range": { "key": base64("a") } }] }));
    call("lease/revoke", json!({ "ID": 1 }));
    let names = [
        "etcd_mvcc_put_total",
        "etcd_mvcc_delete_total",
        "etcd_mvcc_txn_total",
        "etcd_debugging_lease_granted_total",
        "etcd_debugging_lease_revoked_total",
        "synod_leases",
    ];
    for member in &cluster.members {
        until("the member has counted all", || counts(member, names) == [4, 4, 1, 3, 1, 2]);
    }
    let traffic = [
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
    ];
    for bytes in counts(&cluster.members[0], traffic) {
        assert!((4000..6000).contains(&bytes), "{bytes}");
    }
}

/// A client that closes its sending side after its request, as `nc -N` does, gets the whole page.
#[test]
fn metrics_after_a_half_close() {
    let cluster = Cluster::start(1, &[]);
    for request in
        ["GET /metrics HTTP/1.0\r\n\r\n", "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"]
            .repeat(5)
    {
        let mut stream = TcpStream::connect(cluster.members[0].endpoint()).expect("connected");
        stream.write_all(request.as_bytes()).expect("sent");
        stream.shutdown(Shutdown::Write).expect("closed");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        let (head, page) = response.split_once("\r\n\r\n").expect("a head");
        let length = format!("content-length: {}", page.len());
        assert!(head.lines().any(|line| line == length), "{head}");
    }
}
