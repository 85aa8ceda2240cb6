//! Today's program opens the files that releases 0.6 and 0.7 wrote. `tests/data/README.md` says how
//! they were made.
//!
//! The fixtures with long values have the same contents as those in `release-0.5`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::common::{synod, until};
use crate::release_0_3::{copy_directory, run_for_json, start_on_unix_socket};
use crate::release_0_4::{assert_holder_continues_alone, assert_pair_fails_over, prepare};
use crate::release_0_5::{
    assert_backup_is_restored, assert_snapshot_is_restored, assert_values_open,
};

fn fixture(release: &str, name: &str) -> PathBuf {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data");
    data.join(format!("release-{release}/store/{name}"))
}

/// Checks the fixture with this name of each release.
fn for_each_release(name: &str, check: impl Fn(&Path)) {
    for release in ["0.6", "0.7"] {
        eprintln!("release {release}");
        check(&fixture(release, name));
    }
}

fn assert_clusters_continue(protocol: &str, count: usize, flags: &[&str]) {
    for_each_release(protocol, |fixture| assert_cluster_continues(fixture, protocol, count, flags));
}

/// Starts a protocol's fixture. Each member must have the keys of the snapshot and of the log, and
/// then a new write.
fn assert_cluster_continues(fixture: &Path, protocol: &str, count: usize, flags: &[&str]) {
    let protocol_flag = format!("--protocol={protocol}");
    let cluster = prepare(fixture, count, &[&[&*protocol_flag], flags].concat());
    let mut processes = Vec::new();
    for member in &cluster.members {
        if protocol == "pbft" {
            // Git does not keep the mode of the secret key.
            let key = member.data.join("pbft.key");
            fs::set_permissions(key, Permissions::from_mode(0o600)).expect("a key");
        }
        processes.push(start_on_unix_socket(&cluster, member));
    }
    // Every protocol has this consistency level.
    let await_keys = |expected: &str| {
        for member in &cluster.members {
            let endpoint = member.endpoint();
            let get = ["get", "--prefix", "", "--consistency=eventual", "--endpoints", &endpoint];
            until(expected, || synod(&get) == (true, expected.to_owned()));
        }
    };
    let stored = "count\nlast\nkey\nvalue\nlogged\nm1\n";
    await_keys(stored);

    let endpoint = cluster.members[0].endpoint();
    until("the cluster writes", || synod(&["put", "new", "m0", "--endpoints", &endpoint]).0);
    await_keys(&format!("{stored}new\nm0\n"));
}

#[test]
fn raft_continues() {
    assert_clusters_continue("raft", 3, &[]);
}

#[test]
fn multipaxos_continues() {
    assert_clusters_continue("multipaxos", 3, &[]);
}

#[test]
fn paxos_continues() {
    assert_clusters_continue("paxos", 3, &[]);
}

#[test]
fn pbft_continues() {
    assert_clusters_continue("pbft", 4, &[]);
}

#[test]
fn primary_backup_continues() {
    assert_clusters_continue("primary-backup", 2, &[]);
}

#[test]
fn causal_broadcast_continues() {
    assert_clusters_continue("causal", 2, &[]);
}

#[test]
fn proof_of_work_continues() {
    assert_clusters_continue("pow", 2, &["--block-spacing=250ms", "--confirmations=2"]);
}

#[test]
fn a_pair_keeps_its_witness_and_fails_over() {
    for_each_release("witness", assert_pair_fails_over);
}

#[test]
fn the_holder_of_a_witness_continues_alone() {
    for_each_release("witness-alone", assert_holder_continues_alone);
}

#[test]
fn a_data_directory_with_long_values_opens() {
    for_each_release("values", assert_values_open);
}

#[test]
fn a_saved_snapshot_is_restored() {
    for_each_release("values.db", assert_snapshot_is_restored);
}

#[test]
fn a_continuous_backup_is_restored() {
    for_each_release("backup", assert_backup_is_restored);
}

/// From 0.7 on, a backup has the time and the user of each revision.
#[test]
fn a_backup_says_who_deleted_a_key() {
    let cluster = prepare(&fixture("0.7", "values"), 1, &[]);
    let _process = start_on_unix_socket(&cluster, &cluster.members[0]);
    let backup = cluster.directory().join("backup");
    copy_directory(&fixture("0.7", "backup"), &backup);

    let backup_flag = format!("--backup=file://{}", backup.display());
    let endpoint = cluster.members[0].endpoint();
    let history =
        ["history", "short/101", "--user=root:secret", &backup_flag, "--endpoints", &endpoint];
    until("the history is read", || synod(&history).0);
    let (_, output) = synod(&history);
    assert!(
        output.ends_with("304  2027-01-09T14:05:02.174Z  root  deleted short/101\n"),
        "{output}"
    );
}

/// From 0.7 on, a restore skips revisions. The member continues from there, and does not skip again.
#[test]
fn a_restored_member_keeps_its_revision() {
    const REVISION: i64 = 1_799_505_147_671_281;
    let cluster = prepare(&fixture("0.7", "restored"), 1, &[]);
    let member = &cluster.members[0];
    let _process = start_on_unix_socket(&cluster, member);
    let endpoint = member.endpoint();
    until("root reads", || {
        synod(&["get", "long", "--user=root:secret", "--endpoints", &endpoint]).0
    });

    let found = run_for_json(member, &["get", "--prefix", "", "--user=root:secret"]);
    assert_eq!(found["header"]["revision"], REVISION);
    let keys = found["kvs"].as_array().expect("keys");
    let revisions: Vec<_> = keys.iter().map(|key| key["mod_revision"].clone()).collect();
    assert_eq!(revisions, [2, REVISION, 3, 4, 5, 6, 7]);
}
