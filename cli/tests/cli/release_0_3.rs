//! Today's server opens the files that release 0.3 wrote. `tests/data/README.md` says how they were
//! made.
//!
//! The expected values are those that release 0.3 reported just before it stopped.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::common::{CallError, Cluster, Member, Process, base64, synod, until};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/release-0.3/store").join(name)
}

/// Copies a fixture's directory with everything in it.
pub(crate) fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a fixture") {
        let entry = entry.expect("an entry");
        let name = entry.file_name().into_string().expect("a UTF-8 name");
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &to.join(name));
        } else if let Some((segment, length)) = name.split_once(".zeros-to-") {
            // The repository has a log segment without its preallocated zeros, and with its true
            // length in its name.
            let mut bytes = fs::read(entry.path()).expect("readable");
            bytes.resize(length.parse().expect("a length"), 0);
            fs::write(to.join(segment), bytes).expect("written");
        } else {
            fs::copy(entry.path(), to.join(name)).expect("copied");
        }
    }
}

/// The command for a member whose stored peer URLs are Unix sockets in its current directory.
pub(crate) fn command_on_unix_socket(directory: &Path, member: &Member) -> Command {
    let url = format!("unix://{}:1", member.name);
    member.add_flags([
        format!("--listen-peer-urls={url}"),
        format!("--initial-advertise-peer-urls={url}"),
    ]);
    let mut command = member.command();
    command.current_dir(directory).arg("--log-level=error");
    command
}

/// Starts such a member in the cluster's directory.
pub(crate) fn start_on_unix_socket(cluster: &Cluster, member: &Member) -> Process {
    Process::start(&mut command_on_unix_socket(cluster.directory(), member))
}

/// Creates a member's data directory from a saved snapshot.
#[track_caller]
pub(crate) fn restore_snapshot(member: &Member, file: &Path) {
    let flags = member.flags();
    let mut words =
        vec!["snapshot", "restore", file.to_str().expect("a UTF-8 path"), "--bump-revision=0"];
    words.extend(flags.iter().map(String::as_str));
    let (is_success, output) = synod(&words);
    assert!(is_success, "{output}");
}

/// Runs a client command against a member, and returns its JSON output.
#[track_caller]
pub(crate) fn run_for_json(member: &Member, words: &[&str]) -> Value {
    let endpoint = member.endpoint();
    let (is_success, output) = synod(&[words, &["-w", "json", "--endpoints", &endpoint]].concat());
    assert!(is_success, "{words:?}: {output}");
    serde_json::from_str(&output).expect("JSON")
}

/// A key as `synod get -w json` prints it.
pub(crate) fn key_value(
    key: &str,
    value: &str,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
) -> Value {
    json!({
        "key": base64(key),
        "value": base64(value),
        "create_revision": create_revision,
        "mod_revision": mod_revision,
        "version": version,
    })
}

pub(crate) fn all_keys(member: &Member) -> Value {
    run_for_json(member, &["get", "--prefix", ""])["kvs"].take()
}

fn quotas(member: &Member) -> Value {
    let mut quotas = run_for_json(member, &["quota", "list"])["quotas"].take();
    for quota in quotas.as_array_mut().expect("a list of quotas") {
        // Each process counts its own refusals, and does not store the count.
        quota.as_object_mut().expect("a quota").remove("refusals");
    }
    quotas
}

#[track_caller]
fn assert_refused_by_quota(member: &Member, key: &str, value: &str) {
    let outcome = member.client().put(key, value);
    let Err(CallError::Refused(error)) = outcome else { panic!("{key}: {outcome:?}") };
    assert_eq!(error["message"], "etcdserver: mvcc: database space exceeded", "{key}");
}

/// Checks the keys, the history and the quotas of the fixture `quotas`, and that each limit is
/// enforced.
fn assert_state_with_quotas(cluster: &Cluster) {
    let member = &cluster.members[0];
    let expected_keys = json!([
        key_value("bytes/a", "second", 2, 3, 2),
        key_value("bytes/nested/a", "third", 10, 10, 1),
        key_value("keys/a", "1", 4, 4, 1),
        key_value("keys/b", "2", 9, 9, 1),
        key_value("removed/a", "1", 5, 5, 1),
        key_value("removed/b", "2", 8, 8, 1),
    ]);
    assert_eq!(all_keys(member), expected_keys);
    assert_eq!(cluster.hash(10), json!(3_424_931_584_u32));

    let expected_quotas = json!([
        { "prefix": base64("bytes/"), "max_bytes": 1000, "used_bytes": 170, "used_keys": 2 },
        { "prefix": base64("bytes/nested/"), "max_bytes": 500, "max_keys": 1, "used_bytes": 61, "used_keys": 1 },
        { "prefix": base64("keys/"), "max_keys": 2, "used_bytes": 98, "used_keys": 2 },
    ]);
    assert_eq!(quotas(member), expected_quotas);

    // This value would fit into an empty prefix, so the stored usage must count.
    assert_refused_by_quota(member, "bytes/b", &"v".repeat(800));
    assert_refused_by_quota(member, "bytes/nested/b", "v");
    assert_refused_by_quota(member, "keys/c", "v");
}

/// The quotas of a data directory are kept: some are in its snapshot, and its log adds one and
/// removes another.
#[test]
fn a_data_directory_with_quotas_opens() {
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    copy_directory(&fixture("quotas"), &member.data);
    // The second start reads what today's code has added to the old files.
    for _ in 0..2 {
        member.kill();
        cluster.revive(0);
        assert_state_with_quotas(&cluster);
    }
    assert_eq!(member.client().put("removed/c", "3").expect("that quota was removed"), 11);
}

/// A saved snapshot restores the quotas with their usage.
#[test]
fn a_saved_snapshot_with_quotas_is_restored() {
    let cluster = Cluster::prepare(1, &[]);
    restore_snapshot(&cluster.members[0], &fixture("quotas.db"));
    cluster.revive(0);
    assert_state_with_quotas(&cluster);
}

/// Two of three members start. They accept the first quota, because their directories say that the
/// third knows quotas.
#[test]
fn the_feature_level_of_a_stopped_member_is_kept() {
    let cluster = Cluster::prepare(2, &[]);
    let mut processes = Vec::new();
    for member in &cluster.members {
        copy_directory(&fixture("feature-levels").join(&member.name), &member.data);
        processes.push(start_on_unix_socket(&cluster, member));
    }
    for member in &cluster.members {
        until("the member serves", || member.client().read("key").is_ok());
        assert_eq!(all_keys(member), json!([key_value("key", "value", 2, 2, 1)]));
    }

    let member = &cluster.members[0];
    let listed = run_for_json(member, &["member", "list"]);
    let members = listed["members"].as_array().expect("a list of members");
    let names: Vec<_> = members.iter().map(|listed_member| &listed_member["name"]).collect();
    assert_eq!(names, ["m0", "m2", "m1"]);

    run_for_json(member, &["quota", "set", "new/", "--keys=1"]);
    assert_eq!(quotas(member), json!([{ "prefix": base64("new/"), "max_keys": 1 }]));
}
