//! Snapshots of all members' volumes, taken at different moments, are put back together.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{LEADER_BASED, for_each_protocol, holds, put};
use crate::common::{Cluster, Member, eventually, until};

const LOSSES: &str = "synod_rollback_losses_total";

fn copy_directory(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs");
    assert!(status.success(), "cannot copy {}", from.display());
}

/// Writes a key of each member's own, and then copies that member's directory. The last member has
/// the newest copy.
fn take_snapshots(cluster: &Cluster) -> Vec<PathBuf> {
    let mut snapshots = Vec::new();
    for (number, member) in cluster.members.iter().enumerate() {
        // After these writes, this member has heard the new runs of the members that were copied
        // before it.
        for writer in 0..cluster.members.len() {
            put(cluster, writer, &format!("before copy {number}"));
        }
        let snapshot = cluster.directory().join(format!("snapshot-{number}"));
        member.terminate();
        copy_directory(&member.data, &snapshot);
        member.start();
        snapshots.push(snapshot);
    }
    put(cluster, 0, "after all copies");
    snapshots
}

fn put_back(cluster: &Cluster, snapshots: &[PathBuf]) {
    cluster.kill_all();
    for (member, snapshot) in cluster.members.iter().zip(snapshots) {
        fs::remove_dir_all(&member.data).expect("the directory is removed");
        copy_directory(snapshot, &member.data);
    }
}

fn assert_continues_from_newest(cluster: &Cluster) {
    let newest = cluster.members.len() - 1;
    for member in 0..cluster.members.len() {
        put(cluster, member, "again");
        holds(cluster, member, &format!("before copy {newest}"));
    }
    let lost = eventually("a read", || cluster.members[0].client().read("after all copies").ok());
    assert_eq!(lost, None);
    cluster.hash(eventually("a write", || cluster.members[0].client().put("last", "x").ok()));
}

/// The cluster serves again without a manual step, with the writes of the newest copy, and reports
/// the loss.
#[test]
fn all_volumes_are_put_back() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = Cluster::start(3, &[protocol]);
        let snapshots = take_snapshots(&cluster);
        put_back(&cluster, &snapshots);
        cluster.members.iter().rev().for_each(Member::start);
        assert_continues_from_newest(&cluster);

        let reporter = cluster.members.iter().find(|member| member.metric(LOSSES) == Some(1));
        let reporter = reporter.expect("a member counts the loss");
        reporter.await_log("acknowledged writes after it are lost");
    });
}

/// A voter that is down may have the newest copy, so the others wait for it and say so.
#[test]
fn the_older_copies_wait_for_every_voter() {
    let cluster = Cluster::start(3, &[]);
    let snapshots = take_snapshots(&cluster);
    put_back(&cluster, &snapshots);
    let [oldest, older, newest] = [0, 1, 2].map(|number| &cluster.members[number]);
    older.start();
    oldest.start();
    oldest.await_log("it needs an answer from every voter");
    assert!(!oldest.is_healthy() && !older.is_healthy());

    newest.start();
    until("all are healthy", || cluster.members.iter().all(|member| member.is_healthy()));
    assert_continues_from_newest(&cluster);
}
