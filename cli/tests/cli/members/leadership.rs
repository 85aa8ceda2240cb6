//! Leadership is kept for as long as the flags say, and handed over before a stop.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::{LEADER_BASED, call, for_each_protocol, holds, put, url};
use crate::common::{CallError, Cluster, until};

fn term(cluster: &Cluster, member: usize) -> Value {
    let status = cluster.members[member].client().call("/v3/maintenance/status", &json!({}));
    status.expect("a status")["raftTerm"].clone()
}

/// A cluster that one member founded uses the election timeout once it has grown: a short pause
/// causes no election.
#[test]
fn a_grown_cluster_keeps_its_election_timeout() {
    let flags = ["--log-level=warn", "--heartbeat-interval=20", "--election-timeout=40000"];
    let mut cluster = Cluster::start(1, &flags);
    put(&cluster, 0, "before");
    let new = cluster.prepare_member();
    call(&cluster, 0, "add", &json!({ "peerURLs": [url(&cluster, new)] })).expect("added");
    cluster.members[new].start();
    holds(&cluster, new, "before");
    let before = term(&cluster, 0);
    cluster.members[0].pause();
    // The fault: longer than the timeout that a single member uses.
    thread::sleep(Duration::from_millis(500));
    cluster.members[0].resume();
    put(&cluster, new, "after");
    assert_eq!(term(&cluster, new), before);
}

/// A single member leads when it first answers, so calls and watches that require a leader do not
/// fail.
#[test]
fn a_single_member_leads_when_it_opens() {
    let cluster = Cluster::prepare(1, &["--log-level=warn", "--election-timeout=40000"]);
    for _ in 0..2 {
        cluster.members[0].start();
        until("it answers", || {
            let mut client =
                cluster.members[0].client().with_header("grpc-metadata-hasleader", "true");
            match client.read("key") {
                Err(CallError::Refused(why)) => panic!("{why}"),
                outcome => outcome.is_ok(),
            }
        });
        cluster.members[0].kill();
    }
}

/// SIGTERM makes a leader or primary hand over, whatever the protocol.
#[test]
fn a_stopping_leader_hands_over() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = Cluster::start(3, &[protocol]);
        put(&cluster, 0, "before");
        (0..3).for_each(|member| holds(&cluster, member, "before"));
        let leader = cluster.await_leader();
        assert!(cluster.members[leader].terminate().success());
        let log = cluster.members[leader].log();
        assert!(log.contains("leadership transfer finished"), "{protocol}: {log}");
        put(&cluster, (leader + 1) % 3, "after");
    });
}
