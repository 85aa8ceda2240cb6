//! No flag and no outage hides a backup, and `ok` means that the backup has the data.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use super::{refused, wipe};
use crate::common::{Cluster, base64, synod, until};

#[track_caller]
pub(super) fn await_backup(cluster: &Cluster, revision: i64) {
    await_status(cluster, &format!("backup: ok, at revision {revision}"));
}

#[track_caller]
fn await_status(cluster: &Cluster, text: &str) {
    until(text, || cluster.try_client(0, &["status"]).1.contains(text));
}

#[track_caller]
fn write_and_back_up(cluster: &Cluster) {
    await_backup(cluster, cluster.members[0].client().put("key", "newest").expect("put"));
}

/// After the loss of all disks, flags that were left in place do not hide the newer backup.
#[test]
fn leftover_flags_do_not_hide_the_backup() {
    let old = Cluster::start(1, &[]);
    let url = format!("file://{}/backup", old.directory().display());
    let cluster = Cluster::start(1, &["--backup-url", &url, "--restore-url", &old.save_snapshot()]);
    let member = &cluster.members[0];
    write_and_back_up(&cluster);
    wipe(member);
    assert!(refused(member).contains("this cluster was restored before"));

    member.add_flags(["--restore-url=", "--force-new-cluster"]);
    assert!(refused(member).contains("holds a backup of this cluster"));

    member.add_flags([format!("--restore-url={url}")]);
    cluster.revive(0);
    assert_eq!(member.client().read("key").expect("read"), Some(base64("newest")));
}

/// Without its share, the backup fails and writes nothing. With the share, it continues.
#[test]
fn a_backup_does_not_go_below_its_mount_point() {
    let directory = tempfile::tempdir().expect("a directory");
    let share = directory.path().join("share");
    let unmounted = directory.path().join("unmounted");
    let cluster = Cluster::start(1, &["--backup-url", &format!("file://{}", share.display())]);
    let member = &cluster.members[0];
    write_and_back_up(&cluster);
    member.kill();
    fs::rename(&share, &unmounted).expect("renamed");
    cluster.revive(0);
    let revision = member.client().put("key", "later").expect("put");
    await_status(&cluster, "is not the directory with the backup");
    assert!(!share.exists());

    fs::rename(&unmounted, &share).expect("renamed");
    await_backup(&cluster, revision);
}

/// A cluster that still uploads does not vouch for one that has stopped. A time long after the end
/// of a backup is not restored.
#[test]
fn a_stopped_backup_does_not_pass() {
    let directory = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}", directory.path().display());
    let production = Cluster::start(1, &["--backup-url", &url]);
    write_and_back_up(&production);
    let output = production.directory().join("later.db");
    let output = output.to_str().expect("text");
    let (is_restored, said) =
        synod(&["backup", "restore", &url, "-o", output, "--time", "2999-01-01T00:00:00Z"]);
    assert!(!is_restored && said.contains("the backup ends at"), "{said}");

    let staging = Cluster::start(1, &["--backup-url", &url]);
    write_and_back_up(&staging);
    write_and_back_up(&production);
    production.kill_all();
    staging.kill_all();
    let (passes, said) = synod(&["backup", "verify", &url, "--max-age", "1h"]);
    assert!(!passes && said.contains("at the same time"), "{said}");
}

/// A web server that answers every method with the file is asked for it only a few times.
#[test]
fn a_snapshot_is_restored_from_a_plain_web_server() {
    let old = Cluster::start(1, &[]);
    old.members[0].client().put("key", "saved").expect("put");
    let file = fs::read(old.save_snapshot()).expect("the snapshot");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/saved.db", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().take(6) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let body = if head.first().is_some_and(|line| line.starts_with("HEAD")) {
                &[]
            } else {
                &file[..]
            };
            let length = file.len();
            let head =
                format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
            _ = stream.write_all(&[head.as_bytes(), body].concat());
        }
    });
    let new = Cluster::start(1, &["--restore-url", &url]);
    assert_eq!(new.members[0].client().read("key").expect("read"), Some(base64("saved")));
}
