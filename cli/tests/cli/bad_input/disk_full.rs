//! A full disk causes a clear error, and once there is space again, everything acknowledged is still there.
//!
//! The tests mount a small file system of their own, which needs root; otherwise they report that they were skipped.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::specimen::everything;
use crate::common::{Client, Cluster, base64, skip};

/// A mounted file system, which is unmounted when dropped.
struct Mounted(PathBuf);

impl Mounted {
    fn at(folder: &Path, size: &str) -> Option<Mounted> {
        std::fs::create_dir(folder).expect("made");
        let option = format!("size={size},mode=0700");
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &option, "synod-test"]).arg(folder).stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success()).then(|| Mounted(folder.to_owned()))
    }

    fn grow(&self, size: &str) {
        let option = format!("remount,size={size}");
        let status = Command::new("mount").args(["-o", &option]).arg(&self.0).status();
        assert!(status.expect("mount").success());
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // Lazily, because a failed test may leave a member running on it.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Starts the member; returns a client.
fn revived(cluster: &Cluster) -> Client {
    cluster.revive(0);
    cluster.members[0].client()
}

fn skipped() {
    skip("this user may not mount a tmpfs");
}

/// A log that cannot grow stops the member with an error that names the file; a restart with more space has everything
/// acknowledged.
#[test]
fn while_it_writes() {
    let cluster = Cluster::prepare(1, &[]);
    let Some(disk) = Mounted::at(&cluster.members[0].data, "16m") else { return skipped() };
    let mut client = revived(&cluster);
    let mut acknowledged = Vec::new();
    let value = "v".repeat(500_000);
    let refusal = loop {
        let key = format!("key-{:05}", acknowledged.len());
        match client.put(&key, &value) {
            Ok(revision) => acknowledged.push((base64(&key), base64(&value), revision)),
            Err(refusal) => break refusal,
        }
        assert!(acknowledged.len() < 100, "a disk of 16 MiB took 50 MB");
    };
    assert!(acknowledged.len() > 5, "full at once: {refusal:?}");
    let ended = cluster.members[0].await_exit();
    assert!(!ended.success(), "{ended}");
    let log = cluster.members[0].log();
    assert!(log.contains("not enough disk space for") && log.contains("/log-"), "{log}");
    assert!(!log.contains("panicked"), "{log}");

    // Still full: whether or not the member can start, it loses nothing.
    disk.grow("64m");
    let mut client = revived(&cluster);
    let mut found = everything(&mut client);
    // The failed put was not acknowledged, but may have been executed.
    found.truncate(acknowledged.len());
    assert!(found == acknowledged, "{} of {} are there", found.len(), acknowledged.len());
    client.put("again", "1").expect("there is room");
    assert!(cluster.members[0].terminate().success());
}

/// If there is no space for a log, the start fails with an error that names the folder, and succeeds once there is
/// space.
#[test]
fn before_it_begins() {
    let cluster = Cluster::prepare(1, &[]);
    let Some(disk) = Mounted::at(&cluster.members[0].data, "1m") else { return skipped() };
    let (status, output) = cluster.members[0].run_to_the_end("--log-level=info");
    assert!(
        !status.success() && output.contains("not enough disk space for") && output.contains("log-"),
        "{output}"
    );
    disk.grow("32m");
    cluster.revive(0);
    cluster.members[0].client().put("a", "1").expect("there is room");
    assert!(cluster.members[0].terminate().success());
}

/// A snapshot without enough space is reported and retried; the member continues to serve.
#[test]
fn while_it_saves_a_snapshot() {
    // 4 MiB of log leave no space for 3 MB of values, in a snapshot or at half their size in files, until the disk grows.
    let flags = ["--snapshot-count=1", "--snapshot-bytes=2900000"];
    let cluster = Cluster::prepare(1, &flags);
    let Some(disk) = Mounted::at(&cluster.members[0].data, "5m") else { return skipped() };
    let mut client = revived(&cluster);
    let mut rng = synod_core::Rng::new(1);
    let value: String = (0..31_250).map(|_| format!("{:016x}", rng.next_u64())).collect();
    for i in 0..6 {
        client.put(&format!("key-{i}"), &value).expect("the log has room");
    }
    cluster.members[0].await_log("not enough disk space for");
    client.put("small", "1").expect("it serves on");
    disk.grow("64m");
    for i in 6..16 {
        client.put(&format!("key-{i}"), &value).expect("there is room");
    }
    cluster.members[0].await_log("saved snapshot");
    cluster.members[0].kill();
    let mut client = revived(&cluster);
    assert_eq!(everything(&mut client).len(), 17);
    assert!(!cluster.members[0].log().contains("panicked"));
    assert!(cluster.members[0].terminate().success());
}
