//! What operators use: members, backups, migration and monitoring.

use std::path::Path;

use crate::common::shell::Shell;
use crate::common::{Cluster, Process, base64, until};

/// A member that has one key.
fn one_key(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, flags);
    cluster.run_client(0, &["put", "a", "saved"]);
    cluster
}

/// Starts a new cluster from a snapshot file.
fn restore(file: &str) -> Cluster {
    let cluster = Cluster::prepare(1, &[]);
    let flags = cluster.members[0].flags();
    let words = ["snapshot", "restore", file].into_iter().chain(flags.iter().map(String::as_str));
    cluster.members[0].run(&Vec::from_iter(words));
    cluster.revive(0);
    cluster
}

#[track_caller]
fn assert_has_the_key(cluster: &Cluster, member: usize) {
    assert_eq!(cluster.members[member].client().read("a").expect("a read"), Some(base64("saved")));
}

fn file_in(cluster: &Cluster, name: &str) -> String {
    cluster.directory().join(name).display().to_string()
}

#[test]
fn a_snapshot_is_restored() {
    let cluster = one_key(&[]);
    assert_has_the_key(&restore(&cluster.save_snapshot()), 0);
}

#[test]
fn a_continuous_backup_is_restored() {
    let bucket = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}/bucket", bucket.path().display());
    let cluster = one_key(&["--backup-url", &url]);
    until("the upload", || cluster.try_client(0, &["status"]).1.contains("ok, at revision 2,"));
    let file = file_in(&cluster, "restored.db");
    cluster.members[0].run(&["backup", "restore", &url, "--output", &file]);
    assert_has_the_key(&restore(&file), 0);
}

#[test]
fn a_stopped_member_is_recovered() {
    let cluster = one_key(&[]);
    let member = &cluster.members[0];
    member.kill();
    let file = file_in(&cluster, "recovered.db");
    member.run(&["recover", &member.data.display().to_string(), "--save", &file]);
    assert_has_the_key(&restore(&file), 0);
}

#[test]
fn a_new_member_gets_the_data() {
    let mut cluster = one_key(&[]);
    let new = cluster.prepare_member();
    let member = &cluster.members[new];
    cluster.run_client(0, &["member", "add", &member.name, "--peer-urls", &member.peer_url]);
    cluster.revive(new);
    assert_has_the_key(&cluster, new);
}

#[test]
fn a_directory_of_etcd_is_migrated() {
    let etcd = Path::new(env!("CARGO_MANIFEST_DIR")).join("../store/etcd-files/tests/fixtures/3.7");
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let (etcd, flags) = (etcd.display().to_string(), member.flags());
    let words = ["migrate", "--from-dir", &etcd, "--"].into_iter();
    member.run(&Vec::from_iter(words.chain(flags.iter().map(String::as_str))));
    member.start();
    let get = ["get", "app/by-one", "--user", "one:secret"];
    until("etcd's user reads its key", || cluster.try_client(0, &get).1.contains("allowed"));
}

#[test]
fn a_mirror_copies_keys() {
    let (source, mirror) = (one_key(&[]), Cluster::start(1, &[]));
    let (from, to) = (source.endpoints(), mirror.endpoints());
    let shell = Shell::new();
    let _copying = Process::start(
        &mut shell.command(&format!("exec synod make-mirror --endpoints {from} {to}")),
    );
    until("the copy", || mirror.members[0].client().read("a").is_ok_and(|value| value.is_some()));
    assert_has_the_key(&mirror, 0);
}

#[test]
fn a_member_can_be_monitored() {
    let cluster = one_key(&[]);
    let member = &cluster.members[0];
    assert_eq!(member.metric("etcd_server_has_leader"), Some(1));
    assert!(member.client().page("/health").expect("a page").contains(r#""health":"true""#));
    assert!(member.client().page("/dashboard").expect("a page").contains("<title>"));
}

#[cfg(feature = "lab")]
#[test]
fn a_witness_lets_one_of_two_members_continue() {
    let mut shell = Shell::new();
    shell.demo("synod demo --any-ports --members 2 --witness");
    shell.run("synod demo stop m1");
    shell.run_until_it_prints("synod put a b", "OK");
}
