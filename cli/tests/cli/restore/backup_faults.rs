//! The continuous backup of real members with lost objects, wrong settings, other keys and copies.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::continuous::{fails, list, places, put_and_await, succeeds};
use super::text;
use crate::common::{Cluster, synod, until};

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
    let all = files(directory.path());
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
    cluster.members[0].start_with("--backup-key-file=");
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
