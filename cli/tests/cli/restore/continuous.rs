//! `synod serve --backup-url` and `synod backup`, with real members and a directory.
//! `tests/backup-s3` covers S3.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};

use super::{snapshot, text};
use crate::common::{Cluster, base64, eventually, number, synod, until};

#[track_caller]
pub(super) fn succeeds(words: &[&str]) -> String {
    let (is_success, said) = synod(words);
    assert!(is_success, "{said}");
    said
}

#[track_caller]
pub(super) fn fails(words: &[&str], expected: &str) {
    let (is_success, said) = synod(words);
    assert!(!is_success && said.contains(expected), "{said}");
}

/// A directory, and a URL and a snapshot's path in it.
pub(super) fn places() -> (tempfile::TempDir, String, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let path = text(directory.path()).to_owned();
    (directory, format!("file://{path}/my bucket"), format!("{path}/restored.db"))
}

pub(super) fn list(url: &str) -> Value {
    let (_, said) = synod(&["backup", "list", url, "-w", "json"]);
    serde_json::from_str(said.lines().next().unwrap_or_default()).unwrap_or_default()
}

/// Puts a key, and waits until `status` says that the backup has it.
pub(super) fn put_and_await(cluster: &Cluster, member: usize) -> i64 {
    let member = &cluster.members[member];
    let revision = eventually("a put", || member.client().put("key", "a secret value").ok());
    let line = format!("backup: ok, at revision {revision},");
    until(&line, || synod(&["status", "--endpoints", &member.endpoint()]).1.contains(&line));
    revision
}

/// An encrypted backup has no gap after a crash, a handover and a full restart; a revision comes
/// back with its hash, leases and users.
#[test]
fn a_revision_is_restored_after_leader_changes() {
    let (directory, url, file) = places();
    let (key, wrong) = (directory.path().join("key"), directory.path().join("wrong"));
    fs::write(&key, "ab".repeat(32)).and(fs::write(&wrong, "cd".repeat(32))).expect("keys");
    let old = Cluster::start(
        3,
        &["--backup-url", &url, "--backup-key-file", text(&key), "--bcrypt-cost=4"],
    );
    let leader = old.await_leader();
    put_and_await(&old, leader);
    let mut client = old.members[leader].client();
    client.call("/v3/lease/grant", &json!({ "TTL": 3600, "ID": 77 })).expect("a lease");
    client.call("/v3/auth/user/add", &json!({ "name": "alice", "password": "x" })).expect("a user");
    client.call("/v3/kv/compaction", &json!({ "revision": 2 })).expect("compacted");
    let put =
        client.call("/v3/kv/put", &json!({ "key": base64("leased"), "lease": 77 })).expect("put");
    let revision = number(&put["header"]["revision"]);
    let hash = old.hash(revision);
    client.call("/v3/lease/revoke", &json!({ "ID": 77 })).expect("revoked");
    client.call("/v3/auth/user/delete", &json!({ "name": "alice" })).expect("deleted");

    old.members[leader].kill();
    put_and_await(&old, (leader + 1) % 3);
    old.revive(leader);
    let leader = old.await_leader();
    assert!(old.members[leader].terminate().success());
    put_and_await(&old, (leader + 1) % 3);
    old.kill_all();
    old.start_all();
    let newest = put_and_await(&old, 0);
    drop(old);
    let range = &list(&url)[0]["ranges"][0];
    assert_eq!([&range["fromRevision"], &range["toRevision"], &range["bases"]], [1, newest, 1]);

    fails(&["backup", "restore", &url, "--output", &file], "--key-file");
    fails(&["backup", "verify", &url, "--key-file", text(&wrong)], "wrong key");
    succeeds(&["backup", "verify", &url, "--key-file", text(&key)]);
    succeeds(&[
        "backup",
        "restore",
        &url,
        "--key-file",
        text(&key),
        "--revision",
        &revision.to_string(),
        "-o",
        &file,
    ]);
    let new = Cluster::prepare(1, &[]);
    assert!(snapshot(&["restore", &file, "--bump-revision=0"], &new.members[0].flags()).0);
    new.revive(0);
    assert_eq!(new.hash(0), hash);
    let mut client = new.members[0].client();
    let lease =
        client.call("/v3/lease/timetolive", &json!({ "ID": 77, "keys": true })).expect("the lease");
    assert_eq!(lease["keys"], json!([base64("leased")]));
    assert_eq!(
        client.call("/v3/auth/user/list", &json!({})).expect("users")["users"],
        json!(["alice"])
    );
}

/// A cluster that was created empty under the same ID, and gets its backup later, neither overwrites nor expires its
/// predecessor's backup.
#[test]
fn clusters_with_the_same_id_stay_apart() {
    let (_directory, url, file) = places();
    let cluster = Cluster::start(1, &["--backup-url", &url]);
    put_and_await(&cluster, 0);
    cluster.members[0].client().put("uploaded", "at the shutdown").expect("put");
    assert!(cluster.members[0].terminate().success());
    let first = list(&url)[0].clone();
    fs::remove_dir_all(&cluster.members[0].data).expect("wiped");
    cluster.members[0].add_flags(["--backup-url="]);
    cluster.revive(0);
    cluster.members[0].kill();
    cluster.members[0].add_flags(["--backup-url", &url]);
    cluster.members[0].start_with("--backup-retention=1s");
    put_and_await(&cluster, 0);
    until("the first base expires", || list(&url)[1]["ranges"][0]["fromRevision"] == 2);
    assert_eq!(list(&url)[0], first);
    succeeds(&["backup", "verify", &url]);
    fails(&["backup", "restore", &url, "-o", &file], "--cluster");
    let name = first["cluster"].as_str().expect("a name");
    assert!(
        succeeds(&["backup", "restore", &url, "-o", &file, "--cluster", name])
            .starts_with("revision 3 ")
    );
}

/// A bucket that cannot be written shows in status and metrics, and stops no write. An emptied one
/// is filled again.
#[test]
fn a_failing_bucket_is_reported() {
    let (directory, url, _) = places();
    let bucket = directory.path().join("my bucket");
    fs::write(&bucket, "not a directory").expect("a file");
    let cluster = Cluster::start(1, &["--backup-url", &url, "--backup-retention=4s"]);
    until("a failure", || {
        succeeds(&["status", "--endpoints", &cluster.endpoints()]).contains("backup: FAILING")
    });
    let mut client = cluster.members[0].client();
    assert!(client.page("/metrics").expect("metrics").contains("\nsynod_backup_failing 1\n"));
    client.put("key", "value").expect("put");
    assert_eq!(
        client.call("/v3/maintenance/status", &json!({})).expect("status")["errors"],
        Value::Null
    );
    fs::remove_file(&bucket).expect("removed");
    let revision = put_and_await(&cluster, 0);
    assert_eq!(fs::metadata(&bucket).expect("a directory").permissions().mode() & 0o077, 0);
    let cluster_directory = bucket.join(list(&url)[0]["cluster"].as_str().expect("a name"));
    fs::rename(cluster_directory, directory.path().join("away")).expect("moved");
    until("a new base", || list(&url)[0]["newestRevision"] == revision);
}

/// Protocols with one final order are backed up; the others refuse the flag.
#[test]
fn every_protocol_works_or_refuses() {
    for protocol in ["multipaxos", "paxos", "primary-backup"] {
        let (_directory, url, _) = places();
        let cluster = Cluster::start(3, &["--backup-url", &url, "--protocol", protocol]);
        let hash = cluster.hash(put_and_await(&cluster, 1));
        assert!(
            succeeds(&["backup", "verify", &url]).contains(&format!("HashKV {hash}")),
            "{protocol}"
        );
    }
    let (_directory, url, _) = places();
    for flags in
        ["--protocol=causal", "--protocol=pow", "--protocol=primary-backup --replication=async"]
    {
        let cluster = Cluster::prepare(1, &flags.split(' ').collect::<Vec<_>>());
        let (status, said) = cluster.members[0].run_to_the_end(&format!("--backup-url={url}"));
        assert!(!status.success() && said.contains("--backup-url does not work with"), "{said}");
    }
}

/// Backups in each format stay readable: this pins names, encryption, commands and the store's
/// digest.
#[test]
fn every_format_is_read() {
    for name in ["release-0.2/store/backup-1", "release-0.3/store/backup-2"] {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("tests/data").join(name);
        let said = succeeds(&[
            "backup",
            "verify",
            text(&fixture),
            "--key-file",
            text(&fixture.join("key")),
        ]);
        assert!(said.contains("the newest restorable revision is 5: verified"), "{said}");
    }
}
