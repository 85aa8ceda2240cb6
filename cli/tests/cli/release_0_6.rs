//! Today's program opens the files that release 0.6 wrote. `tests/data/README.md` says how they were
//! made.
//!
//! The fixtures with long values have the same contents as those in `release-0.5`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::common::{synod, until};
use crate::release_0_3::start_on_unix_socket;
use crate::release_0_4::{assert_holder_continues_alone, assert_pair_fails_over, prepare};
use crate::release_0_5::{
    assert_backup_is_restored, assert_snapshot_is_restored, assert_values_open,
};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/release-0.6/store").join(name)
}

/// Starts a protocol's fixture. Each member must have the keys of the snapshot and of the log, and
/// then a new write.
fn assert_cluster_continues(protocol: &str, count: usize, flags: &[&str]) {
    let protocol_flag = format!("--protocol={protocol}");
    let cluster = prepare(&fixture(protocol), count, &[&[&*protocol_flag], flags].concat());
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
    assert_cluster_continues("raft", 3, &[]);
}

#[test]
fn multipaxos_continues() {
    assert_cluster_continues("multipaxos", 3, &[]);
}

#[test]
fn paxos_continues() {
    assert_cluster_continues("paxos", 3, &[]);
}

#[test]
fn pbft_continues() {
    assert_cluster_continues("pbft", 4, &[]);
}

#[test]
fn primary_backup_continues() {
    assert_cluster_continues("primary-backup", 2, &[]);
}

#[test]
fn causal_broadcast_continues() {
    assert_cluster_continues("causal", 2, &[]);
}

#[test]
fn proof_of_work_continues() {
    assert_cluster_continues("pow", 2, &["--block-spacing=250ms", "--confirmations=2"]);
}

#[test]
fn a_pair_keeps_its_witness_and_fails_over() {
    assert_pair_fails_over(&fixture("witness"));
}

#[test]
fn the_holder_of_a_witness_continues_alone() {
    assert_holder_continues_alone(&fixture("witness-alone"));
}

#[test]
fn a_data_directory_with_long_values_opens() {
    assert_values_open(&fixture("values"));
}

#[test]
fn a_saved_snapshot_is_restored() {
    assert_snapshot_is_restored(&fixture("values.db"));
}

#[test]
fn a_continuous_backup_is_restored() {
    assert_backup_is_restored(&fixture("backup"));
}
