//! A full disk causes a clear error, loses nothing, and has a way out.
//!
//! The tests mount a small file system of their own, which needs root; otherwise they report that
//! they were skipped.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::json;

use super::specimen::everything;
use crate::common::{Client, Cluster, base64, skip, until};

/// A mounted file system, which is unmounted when dropped.
struct Mounted(PathBuf);

impl Mounted {
    fn at(folder: &Path, size: &str) -> Option<Mounted> {
        std::fs::create_dir(folder).expect("made");
        let option = format!("size={size},mode=0700");
        let mut command = Command::new("mount");
        command
            .args(["-t", "tmpfs", "-o", &option, "synod-test"])
            .arg(folder)
            .stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success()).then(|| Mounted(folder.to_owned()))
    }

    /// Takes all but so many MiB, until the file is dropped.
    fn crowd(&self, mib: u64) -> std::fs::File {
        let mut file = tempfile::tempfile_in(&self.0).expect("created");
        std::io::copy(&mut std::io::repeat(0), &mut file).expect_err("the volume is small");
        file.set_len(file.metadata().expect("its size").len() - (mib << 20)).expect("shortened");
        file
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

/// 200 kB that compress to half.
fn value(seed: u64) -> String {
    let mut rng = synod_core::Rng::new(seed);
    (0..12_500).map(|_| format!("{:016x}", rng.next_u64())).collect()
}

/// Writes keys until one is refused for lack of space; returns their number.
fn fill_up(client: &mut Client) -> u64 {
    let refused =
        (0..2000).find_map(|key| Some((key, client.put(&format!("k{key}"), &value(key)).err()?)));
    let (count, refusal) = refused.expect("the volume is small");
    assert!(
        count > 50 && format!("{refusal:?}").contains("space exceeded"),
        "{count}: {refusal:?}"
    );
    count
}

/// Deletes two of three keys, so that no file becomes empty, and compacts.
fn thin_out(client: &mut Client, count: u64) {
    let mut revision = json!(0);
    for key in (0..count).filter(|key| key % 3 > 0) {
        let deleted =
            client.call("/v3/kv/deleterange", &json!({ "key": base64(format!("k{key}")) }));
        revision = deleted.expect("deleting needs no room")["header"]["revision"].clone();
    }
    client
        .call("/v3/kv/compaction", &json!({ "revision": revision }))
        .expect("nor does compacting");
}

/// A member whose log cannot grow waits, says so, and continues when there is room. It can be
/// stopped meanwhile.
#[test]
fn while_it_writes() {
    let cluster = Cluster::prepare(3, &[]);
    let Some(disk) = Mounted::at(&cluster.members[0].data, "64m") else { return skipped() };
    (1..3).for_each(|member| cluster.members[member].start());
    let (full, mut client) = (&cluster.members[0], cluster.members[1].client());
    until("the others serve", || client.put("k0", "").is_ok());
    cluster.revive(0);
    let mut count = 0;
    let mut fill_log = |times: usize| {
        let ballast = disk.crowd(0);
        while full.log_so_far().matches("the disk is full; this member is not ready").count()
            < times
        {
            client.put(&format!("k{count}"), &value(count)).expect("the others continue");
            count += 1;
            assert!(count < 500, "a disk of 64 MiB took 100 MB");
        }
        until("it is not ready", || {
            full.http().get("/readyz").is_ok_and(|it| it.text().contains("is full"))
        });
        ballast
    };
    drop(fill_log(1));
    until("it continues", || full.client().put("k0", "again").is_ok());
    let ballast = fill_log(2);
    assert!(full.terminate().success());
    drop(ballast);
    assert_eq!(everything(&mut revived(&cluster)).len() as u64, count);
}

/// Writes are refused early enough for a compaction to free space, file by file.
#[test]
fn a_compaction_is_the_way_out() {
    let cluster = Cluster::prepare(1, &[]);
    let Some(_disk) = Mounted::at(&cluster.members[0].data, "48m") else { return skipped() };
    let mut client = revived(&cluster);
    let stored = || cluster.members[0].metric("synod_values_file_bytes").expect("a metric");
    // The first refusals may pass, when the log is truncated.
    let mut count = fill_up(&mut client);
    while stored() < 30 << 20 {
        until("the log makes room", || client.put(&format!("k{count}"), &value(count)).is_ok());
        count += 1;
    }
    thin_out(&mut client, count);
    until("the space is back", || stored() < 16 << 20 && client.put("k0", &value(0)).is_ok());
    cluster.members[0].kill();
    assert_eq!(everything(&mut revived(&cluster)).len() as u64, count.div_ceil(3));
}

/// A member whose log is elsewhere stops the writes at the others, too, until a compaction has
/// freed its data volume.
#[test]
fn a_full_data_volume_raises_the_alarm() {
    let cluster = Cluster::prepare(3, &[]);
    let full = &cluster.members[0];
    let Some(_disk) = Mounted::at(&full.data, "32m") else { return skipped() };
    full.add_flags([format!("--wal-dir={}", cluster.directory().join("log").display())]);
    (1..3).for_each(|member| cluster.members[member].start());
    let mut client = cluster.members[1].client();
    until("the others serve", || client.put("k0", "").is_ok());
    cluster.revive(0);
    let count = fill_up(&mut client);
    assert!(cluster.members[1].http().get("/health").expect("a page").text().contains("NOSPACE"));
    assert_eq!(full.metric("synod_disk_full"), Some(1));
    thin_out(&mut client, count);
    until("the alarm is cleared", || client.put("k0", &value(0)).is_ok());
}

/// The state is larger than the volume before compression, and more than half of it after. A member
/// gets it again, once with nearly all of its own files left, and once with none.
#[test]
fn a_repair_fits_on_the_volume() {
    let cluster = Cluster::prepare(3, &["--snapshot-count=5", "--snapshot-bytes=2000000"]);
    let member = &cluster.members[0];
    let Some(_disk) = Mounted::at(&member.data, "64m") else { return skipped() };
    cluster.start_all();
    cluster.await_ready();
    let mut client = cluster.members[1].client();
    (0..360)
        .for_each(|key| _ = client.put(&format!("k{key}"), &value(key)).expect("there is room"));
    for lost in [1, usize::MAX] {
        until("it has caught up", || member.client().read("k359").is_ok());
        assert!(member.terminate().success());
        let entries = std::fs::read_dir(member.data.join("member")).expect("listed").flatten();
        let mut files: Vec<_> =
            entries.filter(|it| it.file_name().to_string_lossy().starts_with("values-")).collect();
        files.sort_by_key(std::fs::DirEntry::file_name);
        files
            .iter()
            .take(lost)
            .for_each(|file| std::fs::remove_file(file.path()).expect("deleted"));
        // The member serves during the repair, and refuses to read a value that has not arrived.
        let mut repaired = revived(&cluster);
        for key in 0..360 {
            let name = format!("k{key}");
            until("the value is repaired", || repaired.read(&name).is_ok());
            assert!(repaired.read(&name).expect("read") == Some(base64(value(key))), "{name}");
        }
    }
}

/// If there is no space for a log, the start fails with an error that names the folder, and
/// succeeds once there is space.
#[test]
fn before_it_begins() {
    let cluster = Cluster::prepare(1, &[]);
    let Some(disk) = Mounted::at(&cluster.members[0].data, "1m") else { return skipped() };
    let (status, output) = cluster.members[0].run_to_the_end("--log-level=info");
    assert!(
        !status.success()
            && output.contains("not enough disk space for")
            && output.contains("log-"),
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
    let cluster = Cluster::prepare(1, &["--snapshot-count=3", "--snapshot-bytes=1"]);
    let member = &cluster.members[0];
    let Some(disk) = Mounted::at(&member.data, "16m") else { return skipped() };
    member.add_flags([format!("--wal-dir={}", cluster.directory().join("log").display())]);
    let mut client = revived(&cluster);
    client.put("kept", "1").expect("there is room");
    let mut ballast = Vec::new();
    until("a snapshot fails", || {
        // An earlier snapshot may free some space meanwhile.
        ballast.push(disk.crowd(0));
        client.call("/v3/kv/deleterange", &json!({ "key": base64("none") })).expect("it serves on");
        member.log_so_far().contains("cannot save a snapshot")
    });
    let saved = || member.log_so_far().matches("saved snapshot").count();
    let before = saved();
    drop(ballast);
    until("it is saved", || saved() > before && client.put("later", "1").is_ok());
    member.kill();
    assert_eq!(everything(&mut revived(&cluster)).len(), 2);
    assert!(member.terminate().success());
}

/// Short values live in snapshots, so room for the next one is kept, also in a burst of writes.
#[test]
fn short_values_leave_room_for_a_snapshot() {
    let cluster = Cluster::prepare(1, &[]);
    let Some(_disk) = Mounted::at(&cluster.members[0].data, "8m") else { return skipped() };
    let mut client = revived(&cluster);
    let put = |key: u64| json!({ "request_put": { "key": base64(format!("k{key}")), "value": base64("v".repeat(350)) } });
    let batch = |number: u64| json!({ "success": (0..100).map(|key| put(number * 100 + key)).collect::<Vec<_>>() });
    let refusal = (0..400).find_map(|number| client.call("/v3/kv/txn", &batch(number)).err());
    assert!(format!("{refusal:?}").contains("space exceeded"), "{refusal:?}");
    let deleted = client
        .call("/v3/kv/deleterange", &json!({ "key": base64("k"), "range_end": base64("k6") }));
    let revision = &deleted.expect("deleting needs no room")["header"]["revision"];
    client
        .call("/v3/kv/compaction", &json!({ "revision": revision }))
        .expect("nor does compacting");
    (0..30).for_each(|number| {
        until("there is room again", || client.call("/v3/kv/txn", &batch(number)).is_ok())
    });
}
