//! What must continue without a disk or without a peer. Slow disks are in the simulator, and in
//! `bench/slow-disks`.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{LEADER_BASED, for_each_protocol, put};
use crate::common::{Cluster, eventually, until};

/// Renewals at every member keep a lease alive, and add nothing to the log.
#[test]
fn renewals_need_no_log() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = Cluster::start(3, &[protocol]);
        let call = |member: usize, path, body| {
            eventually(path, || cluster.members[member].client().call(path, &body).ok())
        };
        let lease = call(0, "/v3/lease/grant", json!({ "TTL": 600 }))["ID"].clone();
        let index = || {
            call(0, "/v3/maintenance/status", json!({}))["raftIndex"]
                .as_str()
                .expect("an index")
                .to_owned()
        };
        // The members may still be publishing their names.
        until("renewals leave the log as it is", || {
            let before = index();
            (0..9).for_each(|turn| {
                assert_eq!(
                    call(turn % 3, "/v3/lease/keepalive", json!({ "ID": lease }))["result"]["TTL"],
                    "600"
                )
            });
            index() == before
        });
    });
}

/// Its backup cannot take over alone, so it needs no lease.
#[test]
fn an_asynchronous_primary_outlives_its_only_backup() {
    let cluster = Cluster::start(2, &["--protocol=primary-backup", "--replication=async"]);
    put(&cluster, 0, "before");
    let primary = eventually("a primary", || {
        (0..2).find(|it| cluster.members[*it].metric("etcd_server_is_leader") == Some(1))
    });
    cluster.members[1 - primary].kill();
    let killed = Instant::now();
    until("its lease would be over", || {
        put(&cluster, primary, "alone");
        killed.elapsed() > Duration::from_secs(3)
    });
    cluster.members[1 - primary].start();
    super::holds(&cluster, 1 - primary, "alone");
}

/// The flag sets the pause between two passes.
#[test]
fn the_scrub_keeps_its_interval() {
    let cluster = Cluster::start(1, &["--scrub-interval=100ms"]);
    until("twenty passes", || cluster.members[0].metric("synod_scrub_passes_total") >= Some(20));
}
