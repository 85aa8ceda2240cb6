//! What clients see when the leader fails or a member is isolated, and where leadership moves.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{LEADER_BASED, for_each_protocol, holds, put};
use crate::common::load::StopOnDrop;
use crate::common::{
    CallError, Cluster, Member, SLOW_HEARTBEAT, SYNOD, base64, ended, installed_or_skip, number,
    until,
};

/// Waits until a follower of an idle leader has had a heartbeat: nothing else makes this count grow
/// again and again.
fn await_heartbeat(follower: &Member, leader: &Member) {
    let id = leader.status().expect("a status").leader;
    let received =
        || follower.metric(&format!("etcd_network_peer_received_bytes_total{{From=\"{id:x}\"}}"));
    for _ in 0..10 {
        let before = received();
        until("the leader sends something", || received() > before);
    }
}

/// The message of an UNAVAILABLE error.
fn unavailable<T: std::fmt::Debug>(outcome: Result<T, CallError>) -> String {
    match outcome {
        Err(CallError::Refused(error)) if error["code"] == 14 => {
            error["message"].as_str().unwrap_or_default().to_owned()
        }
        other => panic!("not UNAVAILABLE: {other:?}"),
    }
}

/// The writers give up before the election timeout, so only the closed connections can have started
/// the election. The leader is paused before it is killed, so that the writers have requests in
/// flight.
#[test]
fn a_killed_leader_is_replaced_without_the_timeout() {
    const WRITERS: usize = 6;
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = Cluster::prepare(3, &[protocol, "--election-timeout=50000"]);
        if protocol.ends_with("multipaxos") {
            // Its first election waits for a timeout. This member wins it, and is the one that is
            // killed.
            cluster.members[0].add_flags(["--election-timeout=2000"]);
        }
        cluster.start_all();
        cluster.await_ready();
        let leader = cluster.await_leader();
        let followers = [1, 2].map(|offset| &cluster.members[(leader + offset) % 3]);
        // Followers act on a closed connection only after a heartbeat has told them that the leader
        // holds no lease.
        followers.iter().for_each(|follower| await_heartbeat(follower, &cluster.members[leader]));

        let (acknowledged, stop) = ([const { AtomicI64::new(0) }; WRITERS], AtomicBool::new(false));
        thread::scope(|scope| {
            let _stop = StopOnDrop(&stop);
            for (writer, count) in acknowledged.iter().enumerate() {
                let (mut client, stop) = (followers[writer % 2].client(), &stop);
                scope.spawn(move || {
                    while !stop.load(Relaxed) {
                        client.put(&format!("w{writer}"), "x").expect("no write fails");
                        count.fetch_add(1, Relaxed);
                    }
                });
            }
            let await_writes = || {
                for count in &acknowledged {
                    let before = count.load(Relaxed);
                    until("writes are acknowledged", || count.load(Relaxed) > before + 5);
                }
            };
            await_writes();
            cluster.members[leader].pause();
            for follower in followers {
                until("its writers wait", || {
                    follower.metric("etcd_server_proposals_pending") == Some(WRITERS as u64 / 2)
                });
            }
            cluster.members[leader].kill();
            await_writes();
        });

        for follower in followers {
            let mut client = follower.client();
            for (writer, count) in acknowledged.iter().enumerate() {
                let key = json!({ "key": base64(format!("w{writer}")) });
                let reply = client.call("/v3/kv/range", &key).expect("a read");
                assert_eq!(
                    number(&reply["kvs"][0]["version"]),
                    count.load(Relaxed),
                    "writer {writer}"
                );
            }
        }
    });
}

/// A closed connection does not prove that the leader has stopped serving reads, so its lease must
/// run out first.
#[test]
fn lease_reads_wait_out_the_election_timeout() {
    for_each_protocol(&["raft", "multipaxos"], |protocol| {
        let cluster =
            Cluster::start(3, &[protocol, "--lease-reads=true", "--election-timeout=3000"]);
        let leader = cluster.await_leader();
        // A follower acknowledges the next write, and so promises not to vote until a timeout after
        // this moment.
        let promised = Instant::now();
        put(&cluster, leader, "before");
        cluster.members[leader].kill();
        cluster.members[(leader + 1) % 3]
            .client()
            .put("after", "x")
            .expect("the write waits for the election");
        assert!(
            promised.elapsed() >= Duration::from_secs(3),
            "a new leader after {:?}",
            promised.elapsed()
        );
    });
}

/// An isolated member, leader or follower, refuses what needs a quorum, serves its local data, and
/// recovers.
#[test]
fn an_isolated_member_refuses_what_needs_a_quorum() {
    for offset in [0, 1] {
        let cluster = Cluster::start(3, &[]);
        let survivor = (cluster.await_leader() + offset) % 3;
        put(&cluster, survivor, "key");
        assert!(cluster.members[survivor].metric("synod_isolated") == Some(0));
        let others = [(survivor + 1) % 3, (survivor + 2) % 3];
        others.iter().for_each(|other| cluster.members[*other].kill());
        until("the member is isolated", || {
            cluster.members[survivor].metric("synod_isolated") == Some(1)
        });

        let mut client = cluster.members[survivor].client();
        assert_eq!(unavailable(client.put("refused", "x")), "there is no connection available");
        assert_eq!(unavailable(client.read("key")), "etcdserver: no leader");
        let local =
            client.call("/v3/kv/range", &json!({ "key": base64("key"), "serializable": true }));
        assert_eq!(local.expect("a serializable read")["kvs"][0]["value"], base64("x"));
        let file = cluster.directory().join("snapshot");
        let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[survivor].client);
        let (status, output) = ended(
            Command::new(SYNOD).args(["snapshot", "save", "--consistency=s", &endpoint]).arg(&file),
        );
        assert!(status.success(), "{output}");
        let (_, output) =
            ended(Command::new(SYNOD).args(["snapshot", "status", "-w", "json"]).arg(&file));
        assert!(output.contains("\"totalKey\":1,"), "{output}");

        cluster.revive(others[0]);
        put(&cluster, survivor, "after");
        until("the metric follows", || {
            cluster.members[survivor].metric("synod_isolated") == Some(0)
        });
        // Clients repeat a refused write elsewhere, so it must never be applied.
        assert_eq!(client.read("refused").expect("a read"), None);
    }
}

/// A write in flight may still be applied, so its error is not the one that clients retry. A watch
/// that requires a leader ends.
#[test]
fn isolation_ends_requests_in_flight() {
    // The timeout leaves time to send the write before the silence is noticed.
    let cluster = Cluster::start(3, &["--election-timeout=4000"]);
    let leader = cluster.await_leader();
    let client = cluster.members[leader].client().with_header("Grpc-Metadata-hasleader", "true");
    let mut watch = client.watch(&json!({ "key": base64("key") }));
    watch.next_with("\"created\":true");

    (1..3).for_each(|offset| cluster.members[(leader + offset) % 3].pause());
    let message = unavailable(cluster.members[leader].client().put("key", "x"));
    assert_eq!(message, "etcdserver: request timed out, possibly due to connection lost");
    watch.next_with("etcdserver: no leader");
}

/// The next leader knows how long each lease has left: a failover neither renews a lease nor
/// forgets a renewal.
#[test]
fn leases_keep_their_time_across_a_failover() {
    // After a split vote every lease gets its full TTL.
    until("the first election after the kill succeeds", leases_across_a_failover);
}

/// Returns false if the failover took several elections.
fn leases_across_a_failover() -> bool {
    const TTL: i64 = 12;
    const ELECTION_SECONDS: i64 = 1;
    const IDLE: i64 = 1;
    const RENEWED: i64 = 2;
    // Long heartbeats keep the candidates apart.
    let cluster = Cluster::start(3, &[SLOW_HEARTBEAT]);
    let leader = cluster.await_leader();
    let mut client = cluster.members[(leader + 1) % 3].client();
    let mut call =
        |path: &str, request: Value| client.call(&format!("/v3/{path}"), &request).expect(path);
    let granted = Instant::now();
    for lease in [IDLE, RENEWED] {
        call("lease/grant", json!({ "ID": lease, "TTL": TTL }));
        call("kv/put", json!({ "key": base64(lease.to_string()), "lease": lease }));
    }
    let (mut before, mut renewed) = (TTL, granted);
    until("half of the TTL has passed", || {
        renewed = Instant::now();
        assert_eq!(
            number(&call("lease/keepalive", json!({ "ID": RENEWED }))["result"]["TTL"]),
            TTL
        );
        before = number(&call("lease/timetolive", json!({ "ID": IDLE }))["TTL"]);
        before < TTL / 2
    });

    let term = number(&call("maintenance/status", json!({}))["raftTerm"]);
    cluster.members[leader].kill();
    call("kv/put", json!({ "key": base64("after") }));
    if number(&call("maintenance/status", json!({}))["raftTerm"]) > term + 1 {
        return false;
    }
    // Remaining times are rounded down to seconds.
    let left = number(&call("lease/timetolive", json!({ "ID": IDLE }))["TTL"]);
    assert!(
        left <= before + ELECTION_SECONDS + 1,
        "{before} s were left before the failover, {left} s after"
    );
    let left = number(&call("lease/timetolive", json!({ "ID": RENEWED }))["TTL"]);
    assert!(
        left >= TTL - renewed.elapsed().as_secs() as i64 - 1,
        "{left} s are left after a renewal"
    );

    until("the idle lease expires", || {
        assert_eq!(
            number(&call("lease/keepalive", json!({ "ID": RENEWED }))["result"]["TTL"]),
            TTL
        );
        number(&call("kv/range", json!({ "key": base64(IDLE.to_string()) }))["count"]) == 0
    });
    assert!(granted.elapsed().as_secs() as i64 >= TTL, "it expired after {:?}", granted.elapsed());
    assert_eq!(
        number(&call("kv/range", json!({ "key": base64(RENEWED.to_string()) }))["count"]),
        1
    );
    true
}

/// Leadership moves to the member with the highest priority, and returns to it after its restart.
#[test]
fn leadership_follows_the_priority() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = Cluster::start(3, &[protocol]);
        let preferred = (cluster.await_leader() + 1) % 3;
        cluster.members[preferred].add_flags(["--leader-priority=1".to_owned()]);
        for key in ["first", "second"] {
            cluster.members[preferred].kill();
            put(&cluster, (preferred + 1) % 3, key);
            cluster.revive(preferred);
            until("the preferred member is the leader", || cluster.leader() == Some(preferred));
            holds(&cluster, preferred, key);
        }
    });
}

/// The preferred member leads again when its disk has recovered, also in an idle cluster.
#[test]
fn a_recovered_disk_is_noticed_without_a_write() {
    if !installed_or_skip("strace", "--version") {
        return;
    }
    let cluster = Cluster::prepare(3, &[]);
    cluster.members[0].add_flags(["--leader-priority=1".to_owned()]);
    cluster.start_all();
    until("the preferred member is the leader", || cluster.leader() == Some(0));

    let slow = cluster.members[0].slow_disk(Duration::from_millis(150)).expect("strace attaches");
    until("another member is the leader", || {
        put(&cluster, 1, "slow");
        cluster.leader().is_some_and(|leader| leader != 0)
    });
    // A write that is still on its way would measure the recovered disk.
    thread::sleep(Duration::from_secs(1));
    drop(slow);
    until("the preferred member is the leader again", || cluster.leader() == Some(0));
}

#[test]
fn a_priority_is_refused_without_a_leader() {
    let cluster = Cluster::prepare(1, &["--protocol=paxos"]);
    let (status, output) = cluster.members[0].run_to_the_end("--leader-priority=1");
    assert!(
        !status.success() && output.contains("--leader-priority") && output.contains("paxos"),
        "{output}"
    );
}
