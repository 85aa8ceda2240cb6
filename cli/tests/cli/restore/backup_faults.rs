//! The continuous backup of real members with lost objects, wrong settings, other keys and copies.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use synod_core::Rng;

use super::continuous::{fails, list, places, put_and_await, succeeds};
use super::text;
use crate::common::{Cluster, base64, synod, until};

/// All files below a directory, in order.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    paths.sort();
    paths
        .into_iter()
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .collect()
}

fn copy_into(from: &Path, to: &Path) {
    assert!(
        Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().expect("cp").success()
    );
}

fn await_status(cluster: &Cluster, part: &str) {
    until(part, || synod(&["status", "--endpoints", &cluster.endpoints()]).1.contains(part));
}

fn restart(cluster: &Cluster, flag: &str) {
    assert!(cluster.members[0].terminate().success());
    cluster.members[0].start_with(flag);
    cluster.await_ready();
}

/// Whichever object is deleted, cut or changed, `verify` names it, and a restore is complete or
/// refused.
#[test]
fn every_lost_object_is_named() {
    let (directory, url, output) = places();
    let cluster = Cluster::start(1, &["--backup-url", &url]);
    put_and_await(&cluster, 0);
    let newest = put_and_await(&cluster, 0);
    assert!(cluster.members[0].terminate().success());
    succeeds(&["backup", "verify", &url, "--max-age=1d"]);
    fails(&["backup", "verify", &url, "--max-age=1ms"], "--max-age is 1ms");
    let mut all = files(directory.path());
    all.retain(|file| !text(file).contains("/.synod-"));
    let last = all.iter().rfind(|it| text(it).contains("/changes/")).expect("changes");
    for file in &all {
        let (name, intact) =
            (text(file).rsplit('/').next().expect("a name"), fs::read(file).expect("an object"));
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        // No object links to a marker, or to the last one.
        let is_unlinked = name.matches('_').count() == 2 || file == last;
        for content in [None, Some(&flipped[..]), Some(&[])].into_iter().skip(is_unlinked.into()) {
            content
                .map_or_else(|| fs::remove_file(file), |it| fs::write(file, it))
                .expect("spoiled");
            fails(&["backup", "verify", &url], name);
            let (is_restored, said) = synod(&["backup", "restore", &url, "-o", &output]);
            assert!(
                if is_restored {
                    said.contains(&format!("revision {newest} of"))
                } else {
                    said.contains(name)
                },
                "{said}"
            );
        }
        fs::write(file, intact).expect("put back");
    }
}

/// An idle leader finds that a part of its base is cut short, counts the loss, and uploads a base
/// of several parts.
#[test]
fn a_damaged_base_is_replaced() {
    let (directory, url, output) = places();
    let cluster = Cluster::start(1, &["--backup-url", &url, "--backup-retention=2s"]);
    let member = &cluster.members[0];
    (0..10).for_each(|number| {
        _ = member.client().put(&number.to_string(), &"x".repeat(1 << 20)).expect("put")
    });
    let revision = put_and_await(&cluster, 0);
    until("only the last base is left", || list(&url)[0]["ranges"][0]["fromRevision"] == revision);
    let part = files(directory.path())
        .into_iter()
        .rfind(|it| it.ends_with("000001"))
        .expect("a second part");
    fs::write(part, [0; 30]).expect("cut");
    until("the loss is counted", || member.metric("synod_backup_losses_total") == Some(1));
    await_status(&cluster, &format!("backup: ok, at revision {revision}"));
    let said = succeeds(&["backup", "restore", &url, "-o", &output]);
    assert!(said.contains(&format!("HashKV {}", cluster.hash(revision))), "{said}");
}

/// Settings that a new member refuses do not stop one with data.
#[test]
fn a_member_with_data_survives_wrong_settings() {
    let (_directory, url, _) = places();
    let cluster = Cluster::prepare(1, &["--backup-url", &url]);
    let wrong = [
        "--backup-key-file=/no/key",
        "--backup-retention=week",
        "--backup-interval=0",
        "--backup-url=ftp://x",
    ];
    assert!(wrong.iter().all(|flag| !cluster.members[0].run_to_the_end(flag).0.success()));
    cluster.revive(0);
    for flag in wrong {
        restart(&cluster, flag);
        cluster.members[0].client().put("key", "value").expect("put");
        await_status(
            &cluster,
            &format!("cannot upload: {}", flag.split('=').next().expect("a name")),
        );
        assert_eq!(cluster.members[0].metric("synod_backup_failing"), Some(1));
    }
}

/// Another key begins a new base. Without a key nothing is uploaded, even to an emptied bucket,
/// until the URL changes.
#[test]
fn an_encrypted_backup_stays_encrypted() {
    let (directory, url, output) = places();
    let [first, second] = ["1a", "2b"].map(|digits| {
        let path = directory.path().join(digits);
        fs::write(&path, digits.repeat(32)).expect("a key");
        format!("--backup-key-file={}", path.display())
    });
    let cluster = Cluster::start(1, &["--backup-url", &url, &first]);
    put_and_await(&cluster, 0);
    restart(&cluster, &second);
    put_and_await(&cluster, 0);
    assert!(succeeds(&["backup", "verify", &url, &second]).contains("predate this key"));
    succeeds(&["backup", "restore", &url, "-o", &output, "--revision=1", &first]);

    cluster.members[0].kill();
    let bucket = directory.path().join("my bucket");
    fs::remove_dir_all(&bucket).expect("emptied");
    cluster.members[0]
        .configure(|launch| launch.flags.retain(|flag| !flag.starts_with("--backup-key-file")));
    cluster.members[0].start();
    await_status(&cluster, "has no --backup-key-file");
    restart(&cluster, &format!("--backup-url={url}-plain"));
    put_and_await(&cluster, 0);
    assert!(!bucket.exists());
}

/// A cluster on an older copy of its disk leaves the newer backup alone, even after it has
/// overtaken it.
#[test]
fn an_older_copy_gets_its_own_directory() {
    let (directory, url, _) = places();
    let cluster = Cluster::start(1, &["--backup-url", &url]);
    let (member, copy) = (&cluster.members[0], directory.path().join("copy"));
    put_and_await(&cluster, 0);
    assert!(member.terminate().success());
    copy_into(&member.data, &copy);
    cluster.revive(0);
    let revision = put_and_await(&cluster, 0);
    member.kill();
    member.add_flags([format!("--data-dir={}", copy.display())]);
    member.start_with("--backup-url=");
    cluster.await_ready();
    (0..20).for_each(|_| _ = member.client().put("other", "history").expect("put"));
    restart(&cluster, &format!("--backup-url={url}"));
    let other = put_and_await(&cluster, 0);
    assert_eq!(
        [&list(&url)[0]["newestRevision"], &list(&url)[1]["newestRevision"]],
        [revision, other]
    );
    assert_eq!(member.metric("synod_backup_conflicts_total"), Some(1));
}

/// Of two copies that have written to one directory unaware of each other, a restore chooses
/// neither, but can give both.
#[test]
fn branches_are_told_apart() {
    let (directory, url, output) = places();
    let [bucket, other, disk] =
        ["my bucket", "other", "disk"].map(|name| directory.path().join(name));
    let cluster = Cluster::start(1, &["--backup-url", &url]);
    let member = &cluster.members[0];
    put_and_await(&cluster, 0);
    assert!(member.terminate().success());
    copy_into(&member.data, &disk);
    copy_into(&bucket, &other);
    cluster.revive(0);
    let shorter = cluster.hash(put_and_await(&cluster, 0));
    member.add_flags([format!("--data-dir={}", disk.display())]);
    restart(&cluster, &format!("--backup-url={}", other.display()));
    (0..10).for_each(|_| _ = member.client().put("other", "history").expect("put"));
    let longer = cluster.hash(put_and_await(&cluster, 0));
    member.kill();
    copy_into(&other, &bucket);

    fails(&["backup", "restore", &url, "-o", &output], "--branch");
    fails(&["backup", "verify", &url], "copies of a cluster");
    for (number, hash) in [longer, shorter].iter().enumerate() {
        let id = list(&url)[0]["branches"][number]["id"].as_str().expect("a branch").to_owned();
        let said = succeeds(&["backup", "restore", &url, "-o", &output, "--branch", &id]);
        assert!(said.contains(&format!("HashKV {hash}")), "{said}");
    }
}

/// A `--force-new-cluster` that is left in the configuration does not move the backup again.
#[test]
fn an_ignored_force_keeps_the_directory() {
    let (directory, url, _) = places();
    let cluster = Cluster::start(1, &["--backup-url", &url]);
    put_and_await(&cluster, 0);
    for _ in 0..2 {
        restart(&cluster, "--force-new-cluster");
        put_and_await(&cluster, 0);
        let all = files(directory.path());
        let clusters = all.iter().filter_map(|file| Some(text(file).split_once("/bases/")?.0));
        assert_eq!(clusters.collect::<BTreeSet<_>>().len(), 2);
    }
    cluster.members[0].await_log("--force-new-cluster is ignored");
}

/// The backup's age advances although no leader lasts for half of the retention.
#[test]
fn history_expires_under_short_leaders() {
    let (directory, url, _) = places();
    let cluster = Cluster::start(1, &["--backup-url", &url, "--backup-retention=6s"]);
    let has_expired = || files(directory.path()).iter().any(|path| text(path).contains("horizon-"));
    until("a base expires", || {
        for _ in 0..5 {
            cluster.members[0].client().put("key", "value").expect("a put");
            std::thread::sleep(Duration::from_millis(500));
        }
        restart(&cluster, "--log-level=info");
        has_expired()
    });
}

/// A base that fails at a lost value is repeated after growing pauses, and the backup counts as
/// failing until a base succeeds.
#[test]
fn a_failing_base_backs_off() {
    let (_directory, url, _) = places();
    let flags = ["--snapshot-count=1", "--snapshot-bytes=2000000", "--value-cache-bytes=0"];
    let cluster = Cluster::start(1, &flags);
    let member = &cluster.members[0];
    let mut rng = Rng::new(1);
    let mut value = || (0..30_000).map(|_| format!("{:016x}", rng.next_u64())).collect::<String>();
    (0..60).for_each(|key| _ = member.client().put(&format!("k{key}"), &value()).expect("a put"));
    assert!(member.terminate().success());
    // The value is in no log any more, and comes after the first part of a base.
    let file = files(&member.data).into_iter().find(|path| text(path).contains("values-"));
    let file = file.expect("a file of values");
    let mut bytes = fs::read(&file).expect("it is readable");
    let place = bytes.len() * 3 / 4;
    bytes[place] ^= 1;
    fs::write(&file, bytes).expect("written");
    member.start_with(&format!("--backup-url={url}"));
    cluster.await_ready();

    let failures = || member.metric("synod_backup_failures_total");
    until("a base fails", || failures() > Some(0));
    let first = Instant::now();
    let count = failures();
    until("two more fail", || {
        assert_eq!(member.metric("synod_backup_failing"), Some(1));
        failures() >= count.map(|count| count + 2)
    });
    assert!(first.elapsed() >= Duration::from_secs(4), "the pauses last 2 s and 4 s");

    let everything = json!({ "key": base64("k"), "range_end": base64("l") });
    member.client().call("/v3/kv/deleterange", &everything).expect("a deletion");
    let revision = member.client().put("other", "x").expect("a put");
    member.client().call("/v3/kv/compaction", &json!({ "revision": revision })).expect("compacted");
    until("a base succeeds", || member.metric("synod_backup_failing") == Some(0));
}
