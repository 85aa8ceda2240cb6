//! Today's program opens the files that release 0.4 wrote. `tests/data/README.md` says how they were
//! made.
//!
//! The expected values are those that release 0.4 reported just before it stopped.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::common::{Cluster, Member, Process, SYNOD, base64, free_ports, synod, until};
use crate::release_0_3::{all_keys, copy_directory, key_value, run_for_json, start_on_unix_socket};

/// The ID of the lease in the fixtures `values` and `backup`.
const LEASE_ID: i64 = 7_884_573_692_117_666_016;
/// The HashKV of those fixtures at revision 15, their last one.
const HASH: u32 = 1_580_804_563;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/release-0.4").join(name)
}

/// Prepares a cluster with copies of the data directories in a fixture.
pub(crate) fn prepare(fixture: &Path, count: usize, flags: &[&str]) -> Cluster {
    let cluster = Cluster::prepare(count, flags);
    for member in &cluster.members {
        copy_directory(&fixture.join(&member.name), &member.data);
    }
    cluster
}

#[track_caller]
pub(crate) fn await_reads(member: &Member) {
    until("the member serves", || member.client().read("key").is_ok());
}

/// Prepares the two members of a fixture, and starts its witness.
pub(crate) fn prepare_pair(fixture: &Path) -> (Cluster, Process) {
    let cluster = prepare(fixture, 2, &["--witness-url=unix://witness:1"]);
    copy_directory(&fixture.join("witness"), &cluster.directory().join("witness"));
    let mut command = Command::new(SYNOD);
    command.args(["witness", "--data-dir=witness", "--listen-url=unix://witness:1"]);
    let witness = Process::start(command.current_dir(cluster.directory()).stderr(Stdio::null()));
    (cluster, witness)
}

/// The names of the objects in a witness's directory. Each registration has its own name.
fn object_names(directory: &Path) -> BTreeSet<OsString> {
    let entries = fs::read_dir(directory).expect("the witness's directory");
    entries
        .map(|entry| entry.expect("an entry").file_name())
        .filter(|name| name.to_string_lossy().ends_with(".object"))
        .collect()
}

/// Waits until the pair of a fixture can lose a member, and checks that it has registered no new
/// object for that.
#[track_caller]
fn await_protection_by_old_object(cluster: &Cluster, fixture: &Path) {
    let is_protected = |member: &Member| member.metric("synod_witness_can_lose_member") == Some(1);
    until("the pair can lose a member", || cluster.members.iter().all(is_protected));
    for member in &cluster.members {
        let status = || synod(&["status", "--endpoints", &member.endpoint()]).1;
        until("the witness is OK", || status().contains("witness: OK"));
    }
    let names = object_names(&cluster.directory().join("witness"));
    assert_eq!(names, object_names(&fixture.join("witness")));
}

#[test]
fn a_pair_keeps_its_witness_and_fails_over() {
    assert_pair_fails_over(&fixture("store/witness"));
}

/// Checks that a pair keeps its registered object, and that either member can continue alone with
/// that object.
pub(crate) fn assert_pair_fails_over(fixture: &Path) {
    for (victim, survivor) in [(0, 1), (1, 0)] {
        let (cluster, _witness) = prepare_pair(fixture);
        let start = |member| start_on_unix_socket(&cluster, member);
        let mut processes: Vec<_> = cluster.members.iter().map(start).collect();
        await_protection_by_old_object(&cluster, fixture);

        drop(processes.remove(victim));
        let survivor = &cluster.members[survivor];
        await_reads(survivor);
        assert_eq!(all_keys(survivor), json!([key_value("key", "value", 2, 2, 1)]));
        until("the survivor writes", || survivor.client().put("alone", "x").is_ok());
    }
}

#[test]
fn the_holder_of_a_witness_continues_alone() {
    assert_holder_continues_alone(&fixture("store/witness-alone"));
}

/// The object names `m0` as the holder, so `m0` serves without its peer. The peer then gets the
/// write that it has missed.
pub(crate) fn assert_holder_continues_alone(fixture: &Path) {
    let (cluster, _witness) = prepare_pair(fixture);
    let expected = json!([key_value("alone", "m0", 3, 3, 1), key_value("key", "value", 2, 2, 1)]);
    let mut processes = Vec::new();
    for member in &cluster.members {
        processes.push(start_on_unix_socket(&cluster, member));
        await_reads(member);
        assert_eq!(all_keys(member), expected);
    }
    await_protection_by_old_object(&cluster, fixture);
}

/// The voters remember that their stopped learner is a read replica, which then serves again.
#[test]
fn a_read_replica_stays_one() {
    let cluster = prepare(&fixture("store/read-replica"), 3, &["--max-learners=1"]);
    let [voter, other_voter, replica] = &cluster.members[..] else { panic!("three members") };
    let _voters = [voter, other_voter].map(|member| start_on_unix_socket(&cluster, member));
    await_reads(voter);

    // An ordinary learner would count against `--max-learners`. The first attempts can fail because
    // the voters have only just connected.
    let add_learner = |port: u16| {
        let request =
            json!({ "peerURLs": [format!("http://127.0.0.1:{port}")], "isLearner": true });
        voter.client().call("/v3/cluster/member/add", &request)
    };
    let ports = free_ports(2);
    until("a second learner is added", || {
        let _ = add_learner(ports[0]);
        let listed = voter.client().call("/v3/cluster/member/list", &json!({}));
        listed.is_ok_and(|listed| listed["members"].as_array().map(Vec::len) == Some(4))
    });
    until("a third learner is refused", || {
        format!("{:?}", add_learner(ports[1])).contains("too many learner")
    });

    replica.add_flags(["--read-replica"]);
    let _replica = start_on_unix_socket(&cluster, replica);
    await_reads(replica);
    let expected =
        json!([key_value("forwarded", "m2", 3, 3, 1), key_value("key", "value", 2, 2, 1)]);
    assert_eq!(all_keys(replica), expected);
    assert_eq!(run_for_json(replica, &["endpoint", "status"])[0]["Status"]["isLearner"], true);
}

/// Checks the keys, the history, the lease and the users of the fixtures `values` and `backup`.
fn assert_state_with_long_values(member: &Member) {
    let endpoint = member.endpoint();
    let as_alice = |words: &[&str]| {
        synod(&[words, &["--user=alice:wonder", "--endpoints", &endpoint]].concat())
    };
    let as_root = |words: &[&str]| run_for_json(member, &[words, &["--user=root:secret"]].concat());
    until("alice reads her prefix", || as_alice(&["get", "long/0"]).0);
    for words in [&["get", "leased"][..], &["put", "long/0", "refused"]] {
        let (is_success, output) = as_alice(words);
        assert!(!is_success && output.contains("permission denied"), "{words:?}: {output}");
    }

    let first_versions: Vec<Value> = (0..10)
        .map(|number| {
            let value = format!("{number}-value").repeat(16_000);
            key_value(&format!("long/{number}"), &value, number + 2, number + 2, 1)
        })
        .collect();
    // Unlike `assert_eq!`, a failure of `assert!` does not print a megabyte.
    let found = as_root(&["get", "--prefix", "", "--rev=11"]);
    assert!(found["kvs"] == json!(first_versions), "the keys at revision 11 differ");

    let mut leased = key_value("leased", "short", 12, 12, 1);
    leased["lease"] = json!(LEASE_ID);
    let mut newest = vec![
        leased,
        key_value("long/0", &"second".repeat(1000), 2, 13, 2),
        key_value("long/1", &"second".repeat(200), 3, 14, 2),
    ];
    newest.extend_from_slice(&first_versions[3..]);
    assert!(as_root(&["get", "--prefix", ""])["kvs"] == json!(newest), "the newest keys differ");
    assert_eq!(as_root(&["hashkv", "--rev=15"])[0]["HashKV"]["hash"], HASH);

    let lease = as_root(&["lease", "timetolive", &format!("{LEASE_ID:x}"), "--keys"]);
    assert_eq!(lease["granted-ttl"], 31_536_000);
    assert_eq!(lease["keys"], json!([base64("leased")]));
}

/// Long values are found in the file that the snapshot names, in the snapshot, and in the log.
#[test]
fn a_data_directory_with_long_values_opens() {
    let cluster = prepare(&fixture("store/values"), 1, &[]);
    // The second start reads what today's code has added to the old files.
    for _ in 0..2 {
        let _process = start_on_unix_socket(&cluster, &cluster.members[0]);
        assert_state_with_long_values(&cluster.members[0]);
    }
}

/// Verifies a continuous backup with this newest revision, and starts a single member from it.
pub(crate) fn restore_backup(fixture: &Path, revision: i64, hash: u32) -> Cluster {
    let cluster = Cluster::prepare(1, &[]);
    let directory = cluster.directory().join("backup");
    copy_directory(fixture, &directory);
    let url = format!("file://{}", directory.display());
    let (is_success, output) = synod(&["backup", "verify", &url]);
    let verdict = format!("{revision}: verified, HashKV {hash}");
    assert!(is_success && output.contains(&verdict), "{output}");

    cluster.members[0].add_flags(["--restore-bump-revision=0"]);
    cluster.members[0].start_with(&format!("--restore-url={url}"));
    cluster
}

/// A continuous backup is verified, and a cluster starts from its base and its changes.
#[test]
fn a_continuous_backup_is_restored() {
    let cluster = restore_backup(&fixture("store/backup"), 15, HASH);
    assert_state_with_long_values(&cluster.members[0]);
}

/// A history that the tester has recorded is read completely, and gets the same verdict.
#[cfg(feature = "lab")]
#[test]
fn a_history_of_the_tester_is_checked() {
    assert_linearizable(&fixture("tester/history.jsonl"), "register", 46);
}

/// Checks a history, and that it is read with this model and this number of operations.
#[cfg(feature = "lab")]
pub(crate) fn assert_linearizable(file: &Path, model: &str, operations: u64) {
    let (is_success, output) = synod(&["check", "--json", file.to_str().expect("a UTF-8 path")]);
    assert!(is_success, "{output}");
    let report: Value = serde_json::from_str(&output).expect("JSON");
    assert_eq!(report["model"], model);
    assert_eq!(report["operations"], operations);
    assert_eq!(report["linearizable"], true);
}

/// A server file with every key runs, with the schedule as a `Replay:` command spells it.
#[cfg(all(feature = "lab", target_os = "linux"))]
#[test]
fn a_server_file_with_its_own_faults_runs() {
    let sandbox = crate::test_nodes::Sandbox::new();
    fs::copy(fixture("tester/server.yaml"), sandbox.path("server.yaml")).expect("copied");
    let arguments = "--server server.yaml --time-limit 2 --recovery-time 0.5 \
                     --schedule mark@0.2+0.2:random,upgrade@0.8+0.1:n1";
    crate::test_verdicts::expect(&sandbox, arguments, Some(true), "2 of 2 faults hit");
}
