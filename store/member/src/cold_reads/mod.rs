//! Tests that real members continue to serve while a read of a value blocks.
//!
//! Requests go through the JSON gateway, so keys and values are texts that are valid Base64.

mod disk;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use self::disk::Gate;
pub(crate) use self::disk::gated;
use crate::Member;
use crate::config::{Invocation, Settings, parse};

const PATIENCE: Duration = Duration::from_secs(60);

fn until(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < PATIENCE, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

struct Served {
    member: Member,
    port: u16,
    gate: Arc<Gate>,
}

impl Served {
    /// Starts one of three members without a cache; `ports` has their peer ports, and then their
    /// client ports.
    fn start(root: &Path, ports: [u16; 6], number: usize) -> Served {
        let (directory, urls) =
            (root.join(number.to_string()), ports.map(|port| format!("http://127.0.0.1:{port}")));
        let words = [
            format!("--name=m{number}"),
            format!("--data-dir={}", directory.display()),
            format!("--initial-cluster=m0={},m1={},m2={}", urls[0], urls[1], urls[2]),
            format!("--listen-peer-urls={}", urls[number]),
            format!("--initial-advertise-peer-urls={}", urls[number]),
            format!("--listen-client-urls={}", urls[3 + number]),
            format!("--advertise-client-urls={}", urls[3 + number]),
            "--heartbeat-interval=200".to_owned(),
            "--value-cache-bytes=0".to_owned(),
        ];
        let Ok(Invocation::Run(values)) = parse(&words, std::iter::empty()) else {
            panic!("invalid flags")
        };
        let gate = Gate::of(&directory);
        Served {
            member: Member::start(Settings::from_values(&values, "etcd").unwrap()),
            port: ports[3 + number],
            gate,
        }
    }

    fn ready(&mut self) {
        self.member.take_ready().unwrap().blocking_recv().unwrap();
    }

    fn http(&self, request: &str, body: &str) -> String {
        let (mut socket, mut response) =
            (TcpStream::connect(("127.0.0.1", self.port)).unwrap(), String::new());
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(
            socket,
            "{request} HTTP/1.0\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        socket.read_to_string(&mut response).expect("the event loop is not blocked");
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(" 200 "), "{request}: {response}");
        body.to_owned()
    }

    fn call(&self, path: &str, request: &Value) -> Value {
        serde_json::from_str(&self.http(&format!("POST /v3/{path}"), &request.to_string())).unwrap()
    }

    /// Writes a short value, and reads it.
    fn serves(&self) {
        self.call("kv/put", &json!({ "key": "warm", "value": "here" }));
        assert_eq!(self.call("kv/range", &json!({ "key": "warm" }))["kvs"][0]["value"], "here");
    }

    /// The response to a call that needs the disk, while other clients are served.
    fn call_cold(&self, path: &str, request: &Value) -> Value {
        self.gate.close();
        std::thread::scope(|scope| {
            let call = scope.spawn(|| self.call(path, request));
            until(path, || self.gate.blocks_a_read());
            self.serves();
            assert!(!call.is_finished(), "{path}");
            self.gate.open();
            call.join().unwrap()
        })
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.gate.open();
        self.member.stopper().stop();
        let _ = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap()
            .block_on(self.member.ended());
    }
}

/// Reads for clients, for another member's write and for a snapshot that is being sent all leave
/// the event loop free.
#[test]
fn a_blocked_read_stops_no_member() {
    let root = tempfile::tempdir().unwrap();
    let ports = [(); 6]
        .map(|()| TcpListener::bind("127.0.0.1:0").unwrap())
        .map(|it| it.local_addr().unwrap().port());
    let mut both = [0, 1].map(|number| Served::start(root.path(), ports, number));
    both.iter_mut().for_each(Served::ready);
    let ([one, other], long) = (&both, "long".repeat(300));
    for key in ["cold", "kept"] {
        one.call("kv/put", &json!({ "key": key, "value": long }));
    }
    one.call("lease/grant", &json!({ "ID": 1, "TTL": 600 }));
    let campaign = json!({ "name": "vote", "lease": 1, "value": long });
    one.call("election/campaign", &campaign);
    // More than the log keeps in memory, so that the third member will need a snapshot.
    for _ in 0..32 {
        one.call("kv/put", &json!({ "key": "fill", "value": "fill".repeat(400_000) }));
    }
    for served in &both {
        served.serves();
        until("sealing", || {
            served.http("GET /metrics", "").contains("synod_values_unsealed_bytes 0\n")
        });
    }

    let compare = json!({ "key": "cold", "target": "VALUE", "result": "EQUAL", "value": long });
    let swap = json!({ "compare": [compare], "success": [{ "request_put": { "key": "done" } }] });
    assert_eq!(one.call_cold("kv/range", &json!({ "key": "cold" }))["kvs"][0]["value"], long);
    assert_eq!(one.call_cold("kv/txn", &swap)["succeeded"], true);
    one.call_cold("kv/put", &json!({ "key": "kept", "ignore_value": true }));
    assert_eq!(other.call("kv/range", &json!({ "key": "kept" }))["kvs"][0]["value"], long);
    assert_eq!(one.call_cold("election/leader", &json!({ "name": "vote" }))["kv"]["value"], long);
    one.call_cold("election/campaign", &campaign);

    // Both are needed for a quorum, so the one that cannot apply still replicates, as leader and as
    // follower.
    for (free, blocked) in [(one, other), (other, one)] {
        let revision =
            |request| blocked.call("kv/range", &request)["kvs"][0]["mod_revision"].clone();
        let before = revision(json!({ "key": "done" }));
        blocked.gate.close();
        let swapped = free.call("kv/txn", &swap);
        until("applying", || blocked.gate.blocks_a_read());
        free.serves();
        assert_eq!(revision(json!({ "key": "done", "serializable": true })), before);
        blocked.gate.open();
        assert_eq!(revision(json!({ "key": "done" })), swapped["header"]["revision"]);
    }

    both.iter().for_each(|served| served.gate.close());
    let mut late = Served::start(root.path(), ports, 2);
    until("sending a snapshot", || both.iter().any(|served| served.gate.blocks_a_read()));
    both.iter().for_each(Served::serves);
    both.iter().for_each(|served| served.gate.open());
    late.ready();
    assert_eq!(late.call("kv/range", &json!({ "key": "cold" }))["kvs"][0]["value"], long);
}
