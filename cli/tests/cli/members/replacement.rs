//! `--auto-replace`, `--auto-promote`, and the repair of the identity file.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::{LEADER_BASED, call, for_each_protocol, holds, id_of, list, put, url};
use crate::common::{Cluster, Member, eventually, until};

fn start(count: usize, flag: &str) -> Cluster {
    let cluster = Cluster::start(count, &["--auto-replace", flag]);
    put(&cluster, 0, "before");
    until("all have published", || list(&cluster, 0).iter().all(|it| it["clientURLs"].is_array()));
    cluster
}

fn wipe(member: &Member) {
    member.kill();
    fs::remove_dir_all(&member.data).expect("removed");
}

fn empty_all(dir: &Path) {
    for path in fs::read_dir(dir).expect("listed").map(|entry| entry.expect("an entry").path()) {
        if path.is_dir() { empty_all(&path) } else { fs::write(path, "").expect("emptied") }
    }
}

/// Waits until all members vote and have the same data.
fn is_whole(cluster: &Cluster) {
    cluster.await_ready();
    for member in 0..cluster.members.len() {
        put(cluster, member, "after");
        holds(cluster, member, "before");
        // A new member may take a write before its log tells it that it is a learner. Now it has
        // caught up, and refuses the list until it is promoted.
        until("the member votes", || {
            call(cluster, member, "list", &json!({ "linearizable": true })).is_ok()
        });
    }
    assert_eq!(list(cluster, 0).len(), cluster.members.len());
    cluster.hash(eventually("a write", || cluster.members[0].client().put("last", "x").ok()));
}

/// A leader that lost its disk returns as a voter under a new ID, and again when its old disk is
/// back.
#[test]
fn a_wiped_leader_replaces_itself() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = start(3, protocol);
        let lost = cluster.await_leader();
        let (old, disk) = (id_of(&cluster, 0, lost), cluster.directory().join("old"));
        cluster.members[lost].kill();
        fs::rename(&cluster.members[lost].data, &disk).expect("moved");
        cluster.members[lost].start();
        is_whole(&cluster);
        assert_ne!(id_of(&cluster, 0, lost), old);

        wipe(&cluster.members[lost]);
        fs::rename(&disk, &cluster.members[lost].data).expect("moved");
        cluster.members[lost].start();
        is_whole(&cluster);
        assert_ne!(id_of(&cluster, 0, lost), old);
    });
}

/// Two of five are replaced at once: one with emptied files, and one that is wiped again as a
/// learner.
#[test]
fn two_of_five_replace_themselves() {
    let cluster = start(5, "--log-level=info");
    wipe(&cluster.members[3]);
    cluster.members[4].kill();
    empty_all(&cluster.members[4].data);
    cluster.members[3..].iter().for_each(Member::start);
    cluster.members[3].await_log("under a new ID");
    wipe(&cluster.members[3]);
    cluster.members[3].start();
    is_whole(&cluster);
    assert!(cluster.members[4].data.join("member.lost/identity").exists());
}

/// Two wiped members of three wait and say why, whether the third runs or not; they join once it
/// continues alone.
#[test]
fn two_of_three_never_create_an_empty_cluster() {
    let cluster = start(3, "--auto-scale");
    // A member may answer a write that only the other two have on disk, so it must stop cleanly to
    // keep the last copy.
    assert!(cluster.members[0].terminate().success());
    cluster.members[1..].iter().for_each(wipe);
    cluster.members[1..].iter().for_each(Member::start);
    cluster.members[1..].iter().for_each(|member| member.await_log("start the missing members"));
    cluster.members[0].start();
    for member in &cluster.members[1..] {
        member.await_log("a majority has lost its data");
        assert!(!member.data.join("member").exists());
    }
    cluster.members[0].kill();
    cluster.members[0].start_with("--force-new-cluster");
    is_whole(&cluster);
}

/// Nobody is replaced by a process with another token, at another address, or beside the member
/// itself.
#[test]
fn strangers_and_doubles_are_refused() {
    let mut cluster = start(3, "--initial-cluster-token=ours");
    let before = list(&cluster, 0);
    let other = cluster.prepare_member();
    for (token, why) in [("theirs", "not the token of this cluster"), ("ours", "add it first")] {
        let (status, said) =
            cluster.members[other].run_to_the_end(&format!("--initial-cluster-token={token}"));
        assert!(!status.success() && said.contains(why), "{said}");
    }
    let leader = cluster.await_leader();
    let mut flags = cluster.members[leader].flags();
    let machines_own = ["--data-dir", "--listen", "--peer-cert-file", "--peer-key-file"];
    flags.retain(|flag| !machines_own.iter().any(|name| flag.starts_with(name)));
    cluster.members[other].add_flags(&flags);
    cluster.members[other].start();
    cluster.members[other].await_log("is still alive");
    cluster.members[leader].kill();
    cluster.members[other].await_log("the leader cannot reach this process");
    assert_eq!(list(&cluster, (leader + 1) % 3), before);
}

/// A learner is promoted without a request. The founder of the grown cluster, whose flags list only
/// itself, finds it.
#[test]
fn learners_are_promoted_and_a_lone_founder_finds_them() {
    let mut cluster = start(1, "--auto-promote");
    for _ in 0..2 {
        let new = cluster.prepare_member();
        call(&cluster, 0, "add", &json!({ "peerURLs": [url(&cluster, new)], "isLearner": true }))
            .expect("added");
        cluster.members[new].start();
        is_whole(&cluster);
    }
    wipe(&cluster.members[0]);
    cluster.members[0].start();
    is_whole(&cluster);
}

/// Without any flag, a member keeps its ID whatever happens to its small files.
#[test]
fn small_files_are_repaired() {
    let cluster = Cluster::start(3, &[]);
    put(&cluster, 0, "before");
    let id = id_of(&cluster, 0, 2);
    for files in [&["identity"][..], &["identity", "identity.copy", "applied", "lock", "snap"]] {
        for content in [Some("changed"), None] {
            cluster.members[2].kill();
            for path in files.iter().map(|file| cluster.members[2].data.join("member").join(file)) {
                content
                    .map_or_else(|| fs::remove_file(&path), |it| fs::write(&path, it))
                    .expect("damaged");
            }
            cluster.members[2].start();
            is_whole(&cluster);
        }
    }
    assert_eq!(id_of(&cluster, 0, 2), id);
}

/// Flags that cannot work are refused at the start.
#[test]
fn other_protocols_refuse_the_flags() {
    for (protocol, flag, why) in [
        ("paxos", "--auto-replace", "needs a leader"),
        ("causal", "--auto-promote", "needs a leader"),
        ("paxos", "--read-replica", "needs a leader"),
        ("raft", "--auto-scale", "needs --auto-replace"),
    ] {
        let cluster = Cluster::prepare(1, &[&format!("--protocol={protocol}")]);
        let (status, said) = cluster.members[0].run_to_the_end(flag);
        assert!(!status.success() && said.contains(why), "{said}");
    }
}
