//! Today's program opens the files that release 0.5 wrote. `tests/data/README.md` says how they were
//! made.
//!
//! The expected values are those that release 0.5 reported just before it stopped.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::common::{Cluster, Member, ended, synod, until};
use crate::release_0_3::{
    all_keys, command_on_unix_socket, key_value, restore_snapshot, run_for_json,
    start_on_unix_socket,
};
use crate::release_0_4::{
    assert_holder_continues_alone, assert_pair_fails_over, await_reads, prepare, prepare_pair,
    restore_backup,
};

/// The last revision of the fixtures `values` and `backup`.
const REVISION: i64 = 304;
/// The HashKV at that revision.
const HASH: u32 = 3_413_309_494;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/release-0.5").join(name)
}

#[test]
fn a_pair_keeps_its_witness_and_fails_over() {
    assert_pair_fails_over(&fixture("store/witness"));
}

#[test]
fn the_holder_of_a_witness_continues_alone() {
    assert_holder_continues_alone(&fixture("store/witness-alone"));
}

/// A forced start finds the object by the file `witness`, and sees that the holder writes to it.
#[test]
fn a_forced_start_is_refused_beside_the_holder() {
    let (cluster, _witness) = prepare_pair(&fixture("store/witness-alone"));
    let _holder = start_on_unix_socket(&cluster, &cluster.members[0]);
    await_reads(&cluster.members[0]);

    // From this directory, `m1` reaches the witness's socket but not the holder's socket.
    let directory = cluster.directory().join("partition");
    fs::create_dir(&directory).expect("a directory");
    symlink("../witness:1", directory.join("witness:1")).expect("a link");
    let mut command = command_on_unix_socket(&directory, &cluster.members[1]);
    let (status, output) = ended(command.arg("--force-new-cluster"));
    assert!(!status.success() && output.contains("still writes to the witness"), "{output}");
}

/// The file `forced` says whether the last start had `--force-new-cluster`.
#[test]
fn a_forced_recovery_is_remembered() {
    let expected = json!([key_value("alone", "m0", 3, 3, 1), key_value("key", "value", 2, 2, 1)]);
    for (name, warning) in [
        ("store/forced", "--force-new-cluster is ignored"),
        ("store/forced-earlier", "this member is already the only one"),
    ] {
        let cluster = prepare(&fixture(name), 1, &[]);
        let member = &cluster.members[0];
        member.start_with("--force-new-cluster");
        member.await_log(warning);
        await_reads(member);
        assert_eq!(all_keys(member), expected);
    }
}

#[test]
fn a_data_directory_with_peer_port_0_opens() {
    let cluster = prepare(&fixture("store/port-zero"), 1, &[]);
    let member = &cluster.members[0];
    cluster.revive(0);
    assert_eq!(all_keys(member), json!([key_value("key", "value", 2, 2, 1)]));
    let listed = run_for_json(member, &["member", "list"]);
    assert_eq!(listed["members"][0]["peerURLs"], json!(["http://127.0.0.1:0"]));
}

/// The keys of the fixture `values` at revision 302. Each revision from 2 on has added one key.
fn first_versions() -> Vec<Value> {
    let mut keys = vec![key_value("long", &"long-value".repeat(1000), 2, 2, 1)];
    for (number, revision) in (100..400).zip(3..) {
        let value = format!("{number}-value").repeat(400);
        keys.push(key_value(&format!("short/{number}"), &value, revision, revision, 1));
    }
    keys
}

/// Checks the newest keys and the HashKV, and that only root can read them. Today's member has no
/// `--root-password`, so the password must come from the fixture.
fn assert_state(member: &Member, keys: &[Value], revision: i64, hash: u32) {
    let endpoint = member.endpoint();
    let get = ["get", "long", "--endpoints", &endpoint];
    until("root reads", || synod(&[&get[..], &["--user=root:secret"]].concat()).0);
    let (is_success, output) = synod(&get);
    assert!(!is_success && output.contains("user name is empty"), "{output}");

    // Unlike `assert_eq!`, a failure of `assert!` does not print a megabyte.
    let found = run_for_json(member, &["get", "--prefix", "", "--user=root:secret"]);
    assert!(found["kvs"] == json!(keys), "the keys differ");
    let at_revision = format!("--rev={revision}");
    let hashes = run_for_json(member, &["hashkv", &at_revision, "--user=root:secret"]);
    assert_eq!(hashes[0]["HashKV"]["hash"], hash);
}

/// Checks the state of the fixtures `values` and `backup`.
fn assert_last_state(member: &Member) {
    let mut keys = first_versions();
    keys[1] = key_value("short/100", &"second".repeat(200), 3, 303, 2);
    // Revision 304 has deleted `short/101`.
    keys.remove(2);
    assert_state(member, &keys, REVISION, HASH);
}

/// Values are found in a file with a dictionary, in the snapshot, and in the log.
#[test]
fn a_data_directory_with_a_dictionary_opens() {
    assert_values_open(&fixture("store/values"));
}

pub(crate) fn assert_values_open(fixture: &Path) {
    let cluster = prepare(fixture, 1, &[]);
    // The second start reads what today's code has added to the old files.
    for _ in 0..2 {
        let _process = start_on_unix_socket(&cluster, &cluster.members[0]);
        assert_last_state(&cluster.members[0]);
    }
}

#[test]
fn a_saved_snapshot_is_restored() {
    assert_snapshot_is_restored(&fixture("store/values.db"));
}

pub(crate) fn assert_snapshot_is_restored(file: &Path) {
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    restore_snapshot(member, file);
    member.start();
    assert_state(member, &first_versions()[..6], 7, 504_102_948);
}

#[test]
fn a_continuous_backup_is_restored() {
    assert_backup_is_restored(&fixture("store/backup"));
}

pub(crate) fn assert_backup_is_restored(fixture: &Path) {
    let cluster = restore_backup(fixture, REVISION, HASH);
    assert_last_state(&cluster.members[0]);
}

/// The history of a cluster under faults is read completely, and gets the same verdict.
#[cfg(feature = "lab")]
#[test]
fn a_history_of_a_cluster_is_checked() {
    crate::release_0_4::assert_linearizable(&fixture("tester/history.jsonl"), "etcd", 538);
}

/// A server file can list several patterns in `fatal-log`, and the last pattern counts too.
#[cfg(all(feature = "lab", target_os = "linux"))]
#[test]
fn a_server_file_with_a_list_of_patterns_runs() {
    let sandbox = crate::test_nodes::Sandbox::new();
    fs::copy(fixture("tester/server.yaml"), sandbox.path("server.yaml")).expect("copied");
    let arguments = "--server server.yaml --time-limit 1 --recovery-time 0.5";
    crate::test_verdicts::expect(&sandbox, arguments, Some(false), "matches fatal-log: started");
}
