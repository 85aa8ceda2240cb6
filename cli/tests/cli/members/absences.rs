//! Changes that a member misses, and changes that overlap.

use std::thread;

use serde_json::json;

use super::{call, holds, id_of, list, put, url};
use crate::common::{Cluster, free_ports, until};

fn remove(cluster: &Cluster, asked: usize, member: usize) {
    let id = id_of(cluster, asked, member);
    // A repeated request, after a lost response, does not find the member.
    if let Err(why) = call(cluster, asked, "remove", &json!({ "ID": id })) {
        assert!(why.contains("member not found"), "{why}");
    }
}

const UNGUARDED: &str = "--strict-reconfig-check=false";

/// A member that was down during a replacement forms a majority with the new member, whom its log
/// does not name.
#[test]
fn a_returning_member_admits_one_that_it_does_not_know() {
    let mut cluster = Cluster::start(3, &[UNGUARDED]);
    let absent = 2;
    put(&cluster, absent, "before");
    cluster.members[absent].kill();
    let new = cluster.prepare_member();
    let add = json!({ "peerURLs": [url(&cluster, new)], "isLearner": true });
    if let Err(why) = call(&cluster, 0, "add", &add) {
        assert!(why.contains("already exists"), "{why}");
    }
    cluster.members[new].start();
    holds(&cluster, new, "before");
    let promote = json!({ "ID": id_of(&cluster, 0, new) });
    until("it is promoted", || {
        call(&cluster, 0, "promote", &promote)
            .err()
            .is_none_or(|why| why.ends_with("a learner member"))
    });
    remove(&cluster, new, 0);
    put(&cluster, new, "meanwhile");
    cluster.members[0].kill();
    cluster.members[1].kill();
    cluster.members[absent].start();
    put(&cluster, absent, "after");
    holds(&cluster, absent, "meanwhile");
}

/// A member that was removed while it was down is told so, also after all others have restarted.
#[test]
fn a_member_that_was_removed_while_down_is_told() {
    let cluster = Cluster::start(3, &[UNGUARDED]);
    put(&cluster, 2, "before");
    cluster.members[2].kill();
    remove(&cluster, 0, 2);
    for member in 0..2 {
        cluster.members[member].kill();
        cluster.revive(member);
    }
    let (status, output) = cluster.members[2].run_to_the_end("--log-level=error");
    assert!(!status.success() && output.contains("was removed from the cluster"), "{output}");
}

/// Three members are asked at once to add a learner at the same URL: one is added.
#[test]
fn concurrent_additions_do_not_share_a_url() {
    let cluster = Cluster::start(3, &[UNGUARDED, "--max-learners=3"]);
    let peer_url = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    let add = json!({ "peerURLs": [peer_url], "isLearner": true });
    thread::scope(|scope| {
        for member in 0..3 {
            let (cluster, add) = (&cluster, &add);
            scope.spawn(move || {
                if let Err(why) = call(cluster, member, "add", add) {
                    assert!(why.contains("already exists"), "{why}");
                }
            });
        }
    });
    assert_eq!(
        list(&cluster, 0).iter().filter(|member| member["peerURLs"][0] == peer_url).count(),
        1
    );
}
