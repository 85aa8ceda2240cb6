//! `--read-replica`: learners that serve clients, and stay learners.

use serde_json::json;

use super::{LEADER_BASED, call, for_each_protocol, holds, list, put, url};
use crate::common::{CallError, Cluster, base64, eventually, until};

/// Adds a learner, starts it with this flag, and waits until it has published its client URLs.
pub(super) fn add_learner(cluster: &mut Cluster, flag: &str) -> usize {
    let new = cluster.prepare_member();
    let request = json!({ "peerURLs": [url(cluster, new)], "isLearner": true });
    call(cluster, 0, "add", &request).expect("added");
    cluster.members[new].add_flags([flag]);
    cluster.members[new].start();
    await_publications(cluster);
    new
}

fn await_publications(cluster: &Cluster) {
    until("all have published", || {
        list(cluster, 0).iter().all(|member| member["clientURLs"].is_array())
    });
}

fn learners(cluster: &Cluster) -> usize {
    list(cluster, 0).iter().filter(|member| member["isLearner"] == true).count()
}

/// A read replica serves watches, reads of every level, writes and leases. Without the voters it
/// serves only reads that may be stale.
#[test]
fn a_read_replica_serves_every_call() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let mut cluster = Cluster::start(1, &[protocol]);
        let number = add_learner(&mut cluster, "--read-replica");
        let replica = &cluster.members[number];
        until("it is ready", || {
            replica.client().page("/readyz").is_ok_and(|page| page.trim() == "ok")
        });
        let mut watch = replica.client().watch(&json!({ "key": base64("key") }));
        watch.next_with("\"created\":true");
        put(&cluster, 0, "key");
        for level in ["linearizable", "sequential", "causal", "eventual"] {
            let mut client = replica.client().with_header("synod-consistency", level);
            assert_eq!(eventually(level, || client.read("key").ok()), Some(base64("x")), "{level}");
        }
        watch.next_with(&base64("x"));

        put(&cluster, number, "forwarded");
        holds(&cluster, 0, "forwarded");
        let succeed =
            |path, request| eventually(path, || replica.client().call(path, &request).ok());
        let lease = succeed("/v3/lease/grant", json!({ "TTL": 600 }));
        let renewed = succeed("/v3/lease/keepalive", json!({ "ID": lease["ID"] }));
        assert_eq!(renewed["result"]["TTL"], "600", "{renewed}");

        cluster.members[0].kill();
        assert!(replica.client().read("key").is_err());
        holds(&cluster, number, "key");
    });
}

/// Read replicas do not count against `--max-learners`, but a learner without the flag does, and it
/// refuses clients. The voter needs none of them.
#[test]
fn only_other_learners_are_limited_and_refuse() {
    let mut cluster = Cluster::start(1, &[]);
    add_learner(&mut cluster, "--read-replica");
    add_learner(&mut cluster, "--read-replica");
    let plain = add_learner(&mut cluster, "--read-replica=false");
    until("it refuses", || match cluster.members[plain].client().read("key") {
        Err(CallError::Refused(why)) => {
            why["message"] == "etcdserver: rpc not supported for learner"
        }
        _ => false,
    });
    let next = cluster.prepare_member();
    let request = json!({ "peerURLs": [url(&cluster, next)], "isLearner": true });
    let refusal = call(&cluster, 0, "add", &request).expect_err("one learner is the limit");
    assert!(refusal.contains("too many learner"), "{refusal}");
    for learner in &cluster.members[1..] {
        learner.kill();
    }
    put(&cluster, 0, "alone");
}

/// `--auto-promote` skips a read replica, also after the replica has lost its data, and after a
/// restart without its flag.
#[test]
fn a_read_replica_is_not_promoted() {
    let mut cluster = Cluster::start(1, &["--auto-promote", "--auto-replace"]);
    let replica = add_learner(&mut cluster, "--read-replica");
    cluster.members[replica].kill();
    std::fs::remove_dir_all(&cluster.members[replica].data).expect("removed");
    cluster.members[replica].start();
    put(&cluster, replica, "replaced");
    await_publications(&cluster);

    cluster.members[replica].kill();
    cluster.members[replica].add_flags(["--read-replica=false"]);
    cluster.members[replica].start();
    holds(&cluster, replica, "replaced");

    // A learner that joins later is promoted, so the replica has had its chance.
    let later = add_learner(&mut cluster, "--read-replica=false");
    put(&cluster, later, "promoted");
    assert_eq!(learners(&cluster), 1);
}

/// The advice for a read replica that the cluster does not know, or that has lost its data, adds a
/// learner and not a voter.
#[test]
fn a_read_replica_is_advised_to_join_as_a_learner() {
    let mut cluster = Cluster::start(1, &[]);
    let unknown = cluster.prepare_member();
    let (_, output) = cluster.members[unknown].run_to_the_end("--read-replica");
    assert!(output.contains("add it first") && output.contains(" --learner "), "{output}");

    let mut cluster = Cluster::start(1, &[]);
    let number = add_learner(&mut cluster, "--read-replica");
    let replica = &cluster.members[number];
    replica.kill();
    std::fs::remove_dir_all(&replica.data).expect("wiped");
    let (_, output) = replica.run_to_the_end("--log-level=error");
    assert!(output.contains("add it again") && output.contains(" --learner "), "{output}");
}
