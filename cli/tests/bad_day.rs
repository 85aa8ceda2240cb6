//! Real processes under adverse conditions: large responses during writes, leaders that stop, members without a leader
//! or with an alarm, and a log file with trailing zeros after a crash.

mod common;

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use common::{CallError, Client, Cluster, PATIENCE, base64, number, until};
use serde_json::{Value, json};

/// The default election timeout.
const ELECTION: Duration = Duration::from_secs(1);

/// Writes a key repeatedly, at the next endpoint if one is gone, and counts.
struct Writer {
    key: String,
    ports: Vec<u16>,
    acknowledged: i64,
    /// Writes with an unknown outcome.
    unknown: i64,
    slowest: Duration,
    said: Vec<String>,
}

impl Writer {
    fn run(key: &str, ports: &[u16], first: usize, stop: &AtomicBool) -> Writer {
        let (key, ports) = (key.to_owned(), ports.to_vec());
        let mut writer =
            Writer { key, ports, acknowledged: 0, unknown: 0, slowest: Duration::ZERO, said: Vec::new() };
        let mut client = Client::at(writer.ports[first], PATIENCE);
        let mut at = first;
        while !stop.load(Relaxed) {
            let begun = Instant::now();
            while let Err(error) = client.put(&writer.key, "x") {
                if !matches!(&error, CallError::Lost(why) if why.contains("refused")) {
                    writer.unknown += 1;
                    writer.said.push(format!("{error:?} after {:?}", begun.elapsed()));
                }
                at = (at + 1) % writer.ports.len();
                client = Client::at(writer.ports[at], PATIENCE);
                if stop.load(Relaxed) {
                    return writer;
                }
            }
            writer.acknowledged += 1;
            writer.slowest = writer.slowest.max(begun.elapsed());
        }
        writer
    }

    /// Checks that the key was written as often as acknowledged, plus at most the unknown outcomes.
    fn check(&self, client: &mut Client) {
        let reply = client.call("/v3/kv/range", &json!({ "key": base64(&self.key) })).expect("it is read");
        let version = number(&reply["kvs"][0]["version"]);
        let allowed = self.acknowledged..=self.acknowledged + self.unknown;
        assert!(
            allowed.contains(&version),
            "{} was written {version} times, not {allowed:?}: {:?}",
            self.key,
            self.said
        );
    }
}

/// Stops the writers when dropped.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn write_while(cluster: &mut Cluster, mut trouble: impl FnMut(&mut Cluster)) -> Vec<Writer> {
    let ports: Vec<u16> = cluster.members.iter().map(|member| member.client).collect();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let begin = |number: usize| {
            let (ports, stop) = (&ports, &stop);
            scope.spawn(move || Writer::run(&format!("w{number}"), ports, number % ports.len(), stop))
        };
        let writers: Vec<_> = (0..6).map(begin).collect();
        // Also if an assertion fails.
        let ending = Ending(&stop);
        trouble(cluster);
        drop(ending);
        writers.into_iter().map(|writer| writer.join().expect("it ends")).collect()
    })
}

/// Each write was executed once, and none took `most` or longer.
fn check_all(writers: &[Writer], cluster: &Cluster, most: Duration) {
    let mut client = cluster.members[0].client();
    for writer in writers {
        let Writer { key, acknowledged, slowest, said, .. } = writer;
        println!("{key}: {acknowledged} writes, the slowest {slowest:?}; {said:?}");
        writer.check(&mut client);
        assert!(*slowest < most, "{key} waited {slowest:?}: {said:?}");
    }
}

/// A rolling restart of all members, the leader first: leadership transfer keeps every write shorter than an election,
/// no write fails except at a stopped endpoint, and each is executed once.
#[test]
fn a_rolling_restart_keeps_serving() {
    let mut cluster = Cluster::start(3, &["--log-level=info"]);
    let writers = write_while(&mut cluster, |cluster| {
        for _ in 0..4 {
            let leader = cluster.await_leader();
            assert!(cluster.members[leader].terminate().success());
            cluster.members[leader].start();
            cluster.await_ready();
        }
    });
    check_all(&writers, &cluster, 2 * ELECTION);
}

/// The leader dies with forwarded writes and requests in flight: they complete once there is a new leader instead of
/// timing out, and no command is executed twice.
#[test]
fn requests_survive_a_dead_leader() {
    let mut cluster = Cluster::start(3, &["--log-level=info"]);
    let grant = cluster.members[0].client().call("/v3/lease/grant", &json!({ "TTL": 60 })).expect("granted");
    let lease = json!({ "ID": grant["ID"] });
    let writers = write_while(&mut cluster, |cluster| {
        for _ in 0..2 {
            let leader = cluster.await_leader();
            cluster.members[leader].kill();
            let (begun, lease) = (Instant::now(), &lease);
            thread::scope(|scope| {
                for member in cluster.members.iter().filter(|member| member.is_running()) {
                    let port = member.client;
                    scope.spawn(move || {
                        for path in ["/v3/lease/timetolive", "/v3/lease/keepalive"] {
                            let response = Client::at(port, PATIENCE).call(path, lease).expect("it lives");
                            let response = if response["result"].is_null() {
                                response
                            } else {
                                response["result"].clone()
                            };
                            assert!(number(&response["TTL"]) > 50, "{path}: {response}");
                        }
                    });
                }
            });
            assert!(begun.elapsed() < 5 * ELECTION, "questions were answered after {:?}", begun.elapsed());
            cluster.members[leader].start();
            cluster.await_ready();
        }
    });
    check_all(&writers, &cluster, 5 * ELECTION);
}

/// During large reads of any kind, other clients' small writes continue, and the leader keeps its leadership.
#[test]
fn large_reads_do_not_block_writes() {
    const KEYS: usize = 100_000;
    const AT_ONCE: usize = 5000;
    let mut cluster = Cluster::start(3, &["--max-txn-ops=5000", "--log-level=info"]);
    let leader = cluster.await_leader();
    let port = cluster.members[leader].client;
    let mut client = Client::at(port, PATIENCE);
    let lease = client.call("/v3/lease/grant", &json!({ "TTL": 600 })).expect("granted")["ID"].clone();
    for first in (0..KEYS).step_by(AT_ONCE) {
        let put = |number| {
            let (key, value) = (base64(format!("a/{number:07}")), base64([b'v'; 30]));
            json!({ "request_put": { "key": key, "value": value, "lease": lease } })
        };
        let puts: Vec<Value> = (first..first + AT_ONCE).map(put).collect();
        client.call("/v3/kv/txn", &json!({ "success": puts })).expect("written");
    }
    let revision =
        number(&client.call("/v3/kv/range", &json!({ "key": "YQ==" })).expect("read")["header"]["revision"]);
    // A revision after the newest one that has all keys.
    let revision = revision.max(client.put("b", "x").expect("written"));
    let all = |more: Value| {
        let mut range = json!({ "key": base64("a/"), "range_end": base64("a0") });
        let more = more.as_object().expect("fields").clone();
        range.as_object_mut().expect("fields").extend(more);
        range
    };
    let compare =
        json!({ "key": base64("a/"), "range_end": base64("a0"), "target": "VERSION", "result": "GREATER" });
    let put = json!({ "request_put": { "key": "YQ==" } });
    let asked = [
        ("/v3/kv/range", all(json!({}))),
        ("/v3/kv/range", all(json!({ "keys_only": true }))),
        ("/v3/kv/range", all(json!({ "sort_target": "VALUE", "sort_order": "DESCEND", "limit": 10 }))),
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
    let writers = write_while(&mut cluster, |_| {
        for (path, request) in &asked {
            let begun = Instant::now();
            let reply = client.call(path, request).expect("it answers");
            println!("{path} {:?} {:.80}", begun.elapsed(), request.to_string());
            let count = |range: &Value| number(&range["count"]);
            match *path {
                "/v3/kv/range" => assert_eq!(count(&reply), KEYS as i64),
                "/v3/kv/txn" => {
                    let range = &reply["responses"].as_array().and_then(|all| all.last()).expect("one")["response_range"];
                    assert_eq!(
                        (count(range), range["kvs"].as_array().map(Vec::len)),
                        (KEYS as i64, Some(KEYS))
                    );
                }
                "/v3/lease/timetolive" => assert_eq!(reply["keys"].as_array().map(Vec::len), Some(KEYS)),
                _ => assert!(reply["hash"].is_number()),
            }
        }
        assert!(client.get("/metrics").expect("a page").contains("process_open_fds"));
    });
    assert_eq!(term(&mut client), before, "another leader was elected");
    for writer in &writers {
        println!("{}: {} writes, the slowest {:?}", writer.key, writer.acknowledged, writer.slowest);
        writer.check(&mut client);
        assert!(writer.slowest < ELECTION, "{} waited {:?}", writer.key, writer.slowest);
    }
}

/// A member without a majority is live and readable, because a restart would not help; also under the CORRUPT alarm.
#[test]
fn a_member_without_a_majority_is_live() {
    let mut cluster = Cluster::start(3, &["--log-level=info"]);
    let mut client = cluster.members[0].client();
    client.put("a", "x").expect("written");
    let alarm = json!({ "action": "ACTIVATE", "memberID": "1", "alarm": "CORRUPT" });
    client.call("/v3/maintenance/alarm", &alarm).expect("raised");
    assert!(client.read("a").expect("it is read").is_some());
    assert_eq!(client.get("/livez").expect("a page"), "ok\n");
    assert_eq!(client.get("/readyz?exclude=data_corruption").expect("a page"), "ok\n");
    assert!(client.get("/health").expect("a page").contains("ALARM CORRUPT"));
    let alarm = json!({ "action": "DEACTIVATE", "memberID": "1", "alarm": "CORRUPT" });
    client.call("/v3/maintenance/alarm", &alarm).expect("taken down");

    cluster.members[1].kill();
    cluster.members[2].kill();
    until("there is no leader", || client.get("/health").is_ok_and(|page| page.contains("RAFT NO LEADER")));
    assert_eq!(client.get("/livez").expect("a page"), "ok\n");
    assert!(client.get("/health?serializable=true").expect("a page").contains("\"true\""));
    let read =
        client.call("/v3/kv/range", &json!({ "key": "YQ==", "serializable": true })).expect("it is read");
    assert_eq!(number(&read["count"]), 1);
}

/// Any number of zeros after the last log file's content are its end.
#[test]
fn trailing_zeros_are_no_damage() {
    let mut cluster = Cluster::start(1, &["--log-level=info"]);
    for (round, grown) in [1, 4096, 5_000_000].into_iter().enumerate() {
        for number in 0..20 {
            cluster.members[0].client().put(&format!("k{round}-{number}"), "x").expect("written");
        }
        cluster.members[0].kill();
        let files = std::fs::read_dir(cluster.members[0].data.join("member/wal")).expect("a folder");
        let names = files.map(|entry| entry.expect("an entry").path());
        let last = names
            .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log-")))
            .max();
        let file = File::options().write(true).open(last.expect("a log")).expect("it is ours");
        let length = file.metadata().expect("it is there").len();
        file.set_len(length + grown).expect("there is room");
        cluster.members[0].start();
        cluster.await_ready();
        let all = json!({ "key": base64("k"), "range_end": base64("l"), "count_only": true });
        let reply = cluster.members[0].client().call("/v3/kv/range", &all).expect("read");
        assert_eq!(number(&reply["count"]), 20 * (round as i64 + 1));
    }
}
