//! Real processes under adverse conditions: large responses during writes, leaders that stop,
//! members without a leader or with an alarm, and a log file with trailing zeros after a crash.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use serde_json::{Value, json};

use crate::common::load::StopOnDrop;
use crate::common::{
    CallError, Client, Cluster, Member, SLOW_HEARTBEAT, base64, is_full_run, number, until,
};

/// Writes a key repeatedly, at the next endpoint if one is gone, and counts.
struct Writer {
    key: String,
    acknowledged: i64,
    /// The errors of writes with an unknown outcome.
    errors: Vec<CallError>,
}

impl Writer {
    fn run(number: usize, ports: &[u16], stop: &AtomicBool) -> Writer {
        let mut writer = Writer { key: format!("w{number}"), acknowledged: 0, errors: Vec::new() };
        for port in ports.iter().cycle().skip(number).take_while(|_| !stop.load(Relaxed)) {
            let mut client = Client::at(*port);
            while !stop.load(Relaxed) && client.connect().is_ok() {
                match client.put(&writer.key, "x") {
                    Ok(_) => writer.acknowledged += 1,
                    Err(error) => {
                        writer.errors.push(error);
                        break;
                    }
                }
            }
        }
        writer
    }

    /// Checks that no write timed out, and that the key was written as often as acknowledged, plus
    /// at most the unknown outcomes.
    fn check(&self, client: &mut Client) {
        let Writer { key, acknowledged, errors } = self;
        let is_timeout = |error: &CallError| {
            ["timed out", "temporarily unavailable"]
                .iter()
                .any(|words| error.to_string().contains(words))
        };
        assert!(!errors.iter().any(is_timeout), "{key}: {errors:?}");
        let reply =
            client.call("/v3/kv/range", &json!({ "key": base64(key) })).expect("it is read");
        let version = number(&reply["kvs"][0]["version"]);
        let allowed = *acknowledged..=acknowledged + errors.len() as i64;
        assert!(
            allowed.contains(&version),
            "{key} was written {version} times, not {allowed:?}: {errors:?}"
        );
    }
}

/// Runs writers during `trouble`, and [checks](Writer::check) them.
fn write_during(cluster: &Cluster, trouble: impl FnOnce()) {
    let ports: &Vec<u16> = &cluster.members.iter().map(|member| member.client).collect();
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let writers: Vec<_> =
            (0..6).map(|number| scope.spawn(move || Writer::run(number, ports, stop))).collect();
        let ending = StopOnDrop(stop);
        trouble();
        drop(ending);
        for writer in writers {
            writer.join().expect("it ends").check(&mut cluster.members[0].client());
        }
    });
}

/// A rolling restart of all members, the leader first: it transfers its leadership, so no write
/// waits for the election timeout, which is longer than the writers'. Each write is executed once.
#[test]
fn a_rolling_restart_keeps_serving() {
    let cluster = Cluster::start(3, &["--election-timeout=50000"]);
    write_during(&cluster, || {
        for _ in 0..4 {
            let leader = cluster.await_leader();
            let transfers =
                || cluster.members[leader].log().matches("leadership transfer finished").count();
            let before = transfers();
            assert!(cluster.members[leader].terminate().success());
            assert!(transfers() > before, "{}", cluster.members[leader].log());
            cluster.revive(leader);
        }
    });
}

/// The leader dies with forwarded writes and requests in flight: they complete once there is a new
/// leader instead of timing out, and no command is executed twice.
#[test]
fn requests_survive_a_dead_leader() {
    let cluster = Cluster::start(3, &[SLOW_HEARTBEAT]);
    let grant = cluster.members[0]
        .client()
        .call("/v3/lease/grant", &json!({ "TTL": 3600 }))
        .expect("granted");
    let lease = json!({ "ID": grant["ID"] });
    let ask = |member: &Member| {
        let left = member.client().call("/v3/lease/timetolive", &lease).expect("it lives");
        assert!(number(&left["TTL"]) > 3000, "{left}");
        let renewed = member.client().call("/v3/lease/keepalive", &lease).expect("it lives");
        assert_eq!(renewed["result"]["TTL"], "3600", "{renewed}");
    };
    write_during(&cluster, || {
        for _ in 0..2 {
            let leader = cluster.await_leader();
            cluster.members[leader].kill();
            thread::scope(|scope| {
                for member in cluster.members.iter().filter(|member| member.is_running()) {
                    scope.spawn(|| ask(member));
                }
            });
            cluster.revive(leader);
        }
    });
}

/// During large reads of any kind, other clients' small writes continue, and the leader keeps its
/// leadership.
#[test]
fn large_reads_do_not_block_writes() {
    const AT_ONCE: usize = 5000;
    let keys: usize = if is_full_run() { 100_000 } else { 20_000 };
    let cluster = Cluster::start(3, &["--max-txn-ops=5000", SLOW_HEARTBEAT]);
    let leader = cluster.await_leader();
    let port = cluster.members[leader].client;
    let mut client = Client::at(port);
    let lease =
        client.call("/v3/lease/grant", &json!({ "TTL": 600 })).expect("granted")["ID"].clone();
    for first in (0..keys).step_by(AT_ONCE) {
        let put = |number| {
            let (key, value) = (base64(format!("a/{number:07}")), base64([b'v'; 30]));
            json!({ "request_put": { "key": key, "value": value, "lease": lease } })
        };
        let puts: Vec<Value> = (first..first + AT_ONCE).map(put).collect();
        client.call("/v3/kv/txn", &json!({ "success": puts })).expect("written");
    }
    let revision = number(
        &client.call("/v3/kv/range", &json!({ "key": "YQ==" })).expect("read")["header"]["revision"],
    );
    // A revision after the newest one that has all keys.
    let revision = revision.max(client.put("b", "x").expect("written"));
    let all = |more: Value| {
        let mut range = json!({ "key": base64("a/"), "range_end": base64("a0") });
        let more = more.as_object().expect("fields").clone();
        range.as_object_mut().expect("fields").extend(more);
        range
    };
    let compare = json!({ "key": base64("a/"), "range_end": base64("a0"), "target": "VERSION", "result": "GREATER" });
    let put = json!({ "request_put": { "key": "YQ==" } });
    let asked = [
        ("/v3/kv/range", all(json!({}))),
        ("/v3/kv/range", all(json!({ "keys_only": true }))),
        (
            "/v3/kv/range",
            all(json!({ "sort_target": "VALUE", "sort_order": "DESCEND", "limit": 10 })),
        ),
        ("/v3/kv/range", all(json!({ "revision": revision - 1, "limit": 400 }))),
        ("/v3/kv/range", all(json!({ "revision": revision - 1, "count_only": true }))),
        ("/v3/kv/txn", json!({ "success": [{ "request_range": all(json!({})) }] })),
        (
            "/v3/kv/txn",
            json!({ "compare": [compare], "success": [put, { "request_range": all(json!({})) }] }),
        ),
        ("/v3/lease/timetolive", json!({ "ID": lease, "keys": true })),
        ("/v3/maintenance/hashkv", json!({})),
    ];
    let term = |client: &mut Client| {
        client.call("/v3/maintenance/status", &json!({})).expect("it runs")["raftTerm"].clone()
    };
    let before = term(&mut client);
    write_during(&cluster, || {
        for (path, request) in &asked {
            // A write is acknowledged between the start of the response and its end.
            let body = Client::at(port).open(path, request);
            client.put("b", "y").expect("written");
            let reply: Value =
                serde_json::from_str(&io::read_to_string(body).expect("a body")).expect("JSON");
            let count = |range: &Value| number(&range["count"]);
            match *path {
                "/v3/kv/range" => assert_eq!(count(&reply), keys as i64),
                "/v3/kv/txn" => {
                    let range = &reply["responses"]
                        .as_array()
                        .and_then(|all| all.last())
                        .expect("one")["response_range"];
                    assert_eq!(
                        (count(range), range["kvs"].as_array().map(Vec::len)),
                        (keys as i64, Some(keys))
                    );
                }
                "/v3/lease/timetolive" => {
                    assert_eq!(reply["keys"].as_array().map(Vec::len), Some(keys))
                }
                _ => assert!(reply["hash"].is_number()),
            }
        }
        assert!(client.page("/metrics").expect("a page").contains("process_open_fds"));
    });
    assert_eq!(term(&mut client), before, "another leader was elected");
}

/// A member without a majority is live and readable, because a restart would not help; also under
/// the CORRUPT alarm.
#[test]
fn a_member_without_a_majority_is_live() {
    let cluster = Cluster::start(3, &["--log-level=info"]);
    let mut client = cluster.members[0].client();
    client.put("a", "x").expect("written");
    let alarm = json!({ "action": "ACTIVATE", "memberID": "1", "alarm": "CORRUPT" });
    client.call("/v3/maintenance/alarm", &alarm).expect("raised");
    assert!(client.read("a").expect("it is read").is_some());
    assert_eq!(client.page("/livez").expect("a page"), "ok\n");
    assert_eq!(client.page("/readyz?exclude=data_corruption").expect("a page"), "ok\n");
    assert!(client.page("/health").expect("a page").contains("ALARM CORRUPT"));
    let alarm = json!({ "action": "DEACTIVATE", "memberID": "1", "alarm": "CORRUPT" });
    client.call("/v3/maintenance/alarm", &alarm).expect("taken down");

    cluster.members[1].kill();
    cluster.members[2].kill();
    until("there is no leader", || {
        client.page("/health").is_ok_and(|page| page.contains("RAFT NO LEADER"))
    });
    assert_eq!(client.page("/livez").expect("a page"), "ok\n");
    assert!(client.page("/health?serializable=true").expect("a page").contains("\"true\""));
    let read = client
        .call("/v3/kv/range", &json!({ "key": "YQ==", "serializable": true }))
        .expect("it is read");
    assert_eq!(number(&read["count"]), 1);
}

/// Any number of zeros after the last log file's content are its end.
#[test]
fn trailing_zeros_are_no_damage() {
    let cluster = Cluster::start(1, &["--log-level=info"]);
    for (round, grown) in [1, 4096, 5_000_000].into_iter().enumerate() {
        for number in 0..20 {
            cluster.members[0].client().put(&format!("k{round}-{number}"), "x").expect("written");
        }
        cluster.members[0].kill();
        let files =
            std::fs::read_dir(cluster.members[0].data.join("member/wal")).expect("a folder");
        let names = files.map(|entry| entry.expect("an entry").path());
        let last = names
            .filter(|path| {
                path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log-"))
            })
            .max();
        let file = File::options().write(true).open(last.expect("a log")).expect("it is ours");
        let length = file.metadata().expect("it is there").len();
        file.set_len(length + grown).expect("there is room");
        cluster.revive(0);
        let all = json!({ "key": base64("k"), "range_end": base64("l"), "count_only": true });
        let reply = cluster.members[0].client().call("/v3/kv/range", &all).expect("read");
        assert_eq!(number(&reply["count"]), 20 * (round as i64 + 1));
    }
}
