//! Members whose files are changed, truncated or deleted, while they run or before they start.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde_json::json;
use synod_core::Rng;

use crate::common::{Cluster, Member, base64, eventually, until};

const KEYS: u64 = 70;

/// 40 KB that compress to half.
pub(super) fn value(number: u64) -> String {
    let mut rng = Rng::new(number);
    (0..2500).map(|_| format!("{:016x}", rng.next_u64())).collect()
}

pub(super) fn write(cluster: &Cluster, key: &str, value: &str) -> i64 {
    eventually("a write", || cluster.members[0].client().put(key, value).ok())
}

/// Three members, each with a log, a snapshot, and a file of values that the snapshot names.
fn filled(flag: &str) -> Cluster {
    filled_with(&[flag])
}

fn filled_with(more: &[&str]) -> Cluster {
    let flags = ["--snapshot-count=1", "--snapshot-bytes=2400000", "--value-cache-bytes=0"];
    let cluster = Cluster::start(3, &[&flags, more].concat());
    (0..KEYS).for_each(|number| _ = write(&cluster, &format!("k{number}"), &value(number)));
    let has_checkpoint =
        |member| files(member, "log-").iter().all(|log| find(log, &value(0)[..32]).is_none());
    until("all have a snapshot", || cluster.members.iter().all(has_checkpoint));
    cluster
}

pub(super) fn files(member: &Member, prefix: &str) -> Vec<PathBuf> {
    let all = ["member", "member/wal"]
        .into_iter()
        .flat_map(|dir| fs::read_dir(member.data.join(dir)))
        .flatten();
    let named = all.flatten().filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
    named.map(|file| file.path()).collect()
}

pub(super) fn find(path: &Path, text: &str) -> Option<usize> {
    String::from_utf8(fs::read(path).ok()?.iter().map(|byte| byte & 0x7f).collect())
        .ok()?
        .find(text)
}

pub(super) fn overwrite(path: &Path, offset: usize) {
    File::options()
        .write(true)
        .open(path)
        .and_then(|file| file.write_all_at(b"rot", offset as u64))
        .expect("written");
}

pub(super) fn spoil(member: &Member, prefix: &str, how: &str) {
    assert!(!files(member, prefix).is_empty(), "no {prefix}");
    for path in files(member, prefix) {
        match how {
            "changed" => overwrite(&path, 150),
            "truncated" => File::options()
                .write(true)
                .open(path)
                .and_then(|file| file.set_len(140))
                .expect("truncated"),
            _ => fs::remove_file(path).expect("deleted"),
        }
    }
}

/// Waits until a member returns every value, and has the others' hash.
fn is_whole(cluster: &Cluster, member: usize) {
    for number in 0..KEYS {
        let is_right = |found| assert!(found == Some(base64(value(number))), "k{number}");
        until("a value is read", || {
            cluster.members[member].client().read(&format!("k{number}")).map(is_right).is_ok()
        });
    }
    cluster.hash(write(cluster, "last", "x"));
}

/// The leader is killed, and returns with each kind of file damaged in one way. Prints how long
/// each repair takes.
fn restarts(protocol: &str, ways: [&str; 3]) {
    let cluster = filled(&format!("--protocol={protocol}"));
    for (prefix, how) in ["values-", "log-", "snapshot-"].into_iter().zip(ways) {
        let victim = cluster.await_leader();
        cluster.members[victim].kill();
        spoil(&cluster.members[victim], prefix, how);
        let started = Instant::now();
        cluster.revive(victim);
        is_whole(&cluster, victim);
        println!("{protocol}, {prefix}* {how}: {:.1?}", started.elapsed());
        assert!(
            cluster.members[victim].metric("synod_damage_found_total") > Some(0),
            "{prefix} {how}"
        );
    }
}

/// Raft repairs damaged files at the start.
#[test]
fn raft_repairs_at_the_start() {
    restarts("raft", ["changed", "deleted", "truncated"]);
}

/// So does Multi-Paxos.
#[test]
fn multipaxos_repairs_at_the_start() {
    restarts("multipaxos", ["truncated", "changed", "deleted"]);
}

/// So does primary-backup.
#[test]
fn primary_backup_repairs_at_the_start() {
    restarts("primary-backup", ["deleted", "truncated", "changed"]);
}

/// The scrub finds damage on all three running members, and afterwards they restart without a
/// repair.
#[test]
fn the_scrub_repairs_running_members() {
    let cluster = filled("--protocol=raft");
    let harms = [("changed", "log-"), ("deleted", "snapshot-"), ("truncated", "log-")];
    let before: Vec<PathBuf> = cluster
        .members
        .iter()
        .flat_map(|it| [files(it, "values-"), files(it, "snapshot-")])
        .flatten()
        .collect();
    for (member, (how, prefix)) in cluster.members.iter().zip(harms) {
        spoil(member, prefix, how);
        spoil(member, "values-", how);
    }
    let started = Instant::now();
    until("the damaged files are replaced", || !before.iter().any(|file| file.exists()));
    until("the deleted ones too", || !files(&cluster.members[1], "values-").is_empty());
    println!("while running: {:.1?}", started.elapsed());
    for member in [0, 2] {
        cluster.members[member].kill();
        cluster.revive(member);
        is_whole(&cluster, member);
        assert_eq!(cluster.members[member].metric("synod_damage_found_total"), Some(0));
    }
}

/// Of three files with a dictionary, one loses a copy of it, and one loses both. The first member
/// uses the other copy, and the second gets the values from a peer.
#[test]
fn damaged_dictionaries_are_repaired() {
    let cluster = Cluster::start(
        3,
        &["--snapshot-count=1", "--snapshot-bytes=1500000", "--value-cache-bytes=0"],
    );
    let short = |number| value(number)[..4000].to_owned();
    for number in 0..600 {
        write(&cluster, &format!("k{number}"), &short(number));
    }
    for (at, offsets) in [(1, &[1000][..]), (2, &[1000, 30_000])] {
        let member = &cluster.members[at];
        until("a checkpoint", || {
            files(member, "log-").iter().all(|log| find(log, &short(0)[..32]).is_none())
        });
        member.kill();
        let file = files(member, "values-").into_iter().min().expect("a file");
        assert_eq!(find(&file, "SYNODVAL\x02"), Some(0));
        for offset in offsets {
            overwrite(&file, *offset);
        }
        cluster.revive(at);
        until("the file is replaced", || !file.exists());
        for number in (0..600).step_by(25) {
            let read = eventually("a read", || member.client().read(&format!("k{number}")).ok());
            assert!(read == Some(base64(short(number))), "k{number}");
        }
    }
}

/// Every log is damaged. With one copy of each entry the cluster returns; without, each member
/// names the lost entry.
#[test]
fn one_copy_is_enough_and_none_is_reported() {
    let cluster = Cluster::start(3, &[]);
    for damaged in [[&[0, 1][..], &[1, 2], &[0, 2]], [&[1], &[1], &[1]]] {
        let text = |entry: usize| format!("entry {entry} of {damaged:?}");
        (0..3).for_each(|entry| {
            _ = cluster.hash(write(&cluster, &format!("k{entry}"), &text(entry)))
        });
        cluster.members.iter().for_each(|member| _ = member.terminate());
        for (member, entries) in cluster.members.iter().zip(damaged) {
            for entry in entries {
                let place = |log: PathBuf| Some((find(&log, &text(*entry))?, log));
                let (offset, log) =
                    files(member, "log-").into_iter().find_map(place).expect("it is in the log");
                overwrite(&log, offset);
            }
            member.start();
        }
        if damaged[0].len() > 1 {
            cluster.await_ready();
            for (entry, member) in cluster.members.iter().enumerate() {
                until("a read", || {
                    member.client().read(&format!("k{entry}")).ok()
                        == Some(Some(base64(text(entry))))
                });
            }
        }
    }
    for member in &cluster.members {
        member.await_log("no member has an intact copy of entr");
    }
}

/// Commits a transaction that needs the value of `k0`, and overwrites it.
fn replace_first_value(member: &Member) {
    let compare = json!({ "key": base64("k0"), "target": "VALUE", "value": base64(value(0)) });
    let put = json!({ "key": base64("k0"), "value": base64(value(0)) });
    let txn = json!({ "compare": [compare], "success": [{ "request_put": put }] });
    until("it is committed", || member.client().call("/v3/kv/txn", &txn).is_ok());
}

/// A committed transaction compares a value that one member cannot read: that member waits for a
/// copy of the value, and keeps its state.
#[test]
fn a_command_waits_for_a_damaged_value() {
    let cluster = filled("--scrub-bytes-per-second=0");
    spoil(&cluster.members[2], "values-", "changed");
    replace_first_value(&cluster.members[0]);
    is_whole(&cluster, 2);
    let log = cluster.members[2].log();
    assert!(log.contains("waiting for its repair") && !log.contains("peer's state"), "{log}");
}

/// The peers have compacted the value for which a member waits, and deleted its file. The member
/// continues from a peer's state, also where a failover may lose writes.
#[test]
fn a_command_whose_value_is_compacted_is_bypassed() {
    for flags in [&["--protocol=raft"][..], &["--protocol=primary-backup", "--replication=async"]] {
        let cluster = filled_with(&[flags, &["--scrub-bytes-per-second=0"]].concat());
        let late = if cluster.await_leader() == 2 { 1 } else { 2 };
        let others = || cluster.members.iter().enumerate().filter(|(at, _)| *at != late);
        cluster.members[late].kill();
        spoil(&cluster.members[late], "values-", "changed");
        replace_first_value(&cluster.members[0]);
        let old: Vec<PathBuf> = others().flat_map(|(_, it)| files(it, "values-")).collect();
        let revisions =
            (0..KEYS).map(|number| write(&cluster, &format!("k{number}"), &value(number)));
        let compaction = json!({ "revision": revisions.max() });
        until("a compaction", || {
            cluster.members[0].client().call("/v3/kv/compaction", &compaction).is_ok()
        });
        // The old file also has new values, so it goes only once most of it is compacted.
        until("the old files are deleted", || {
            let revision = write(&cluster, "other", &value(KEYS));
            _ = cluster.members[0]
                .client()
                .call("/v3/kv/compaction", &json!({ "revision": revision }));
            !old.iter().any(|file| file.exists())
        });
        cluster.members[late].start();
        is_whole(&cluster, late);
        cluster.members[late].await_log("waiting for its repair");
    }
}

/// Each member starts without a different part of its values. None gives up its state, so together
/// they still have everything.
#[test]
fn members_that_all_start_with_damage_repair_each_other() {
    let cluster = filled("--protocol=raft");
    cluster.kill_all();
    spoil(&cluster.members[0], "values-", "deleted");
    spoil(&cluster.members[1], "values-", "changed");
    let file = files(&cluster.members[2], "values-").into_iter().min().expect("a file");
    let opened = File::options().write(true).open(file).expect("the file exists");
    opened.set_len(100_000).expect("truncated");
    cluster.start_all();
    (0..3).for_each(|member| is_whole(&cluster, member));
}

/// A value that all members have lost is named, and the others are served.
#[test]
fn a_value_without_a_copy_is_named() {
    let cluster = filled("--protocol=raft");
    cluster.members.iter().for_each(|member| spoil(member, "values-", "changed"));
    let member = &cluster.members[0];
    until("it is named", || {
        assert!(member.client().read("k0").is_err());
        member.log_so_far().contains("'k0' at revision")
    });
    until("it is counted", || member.metric("synod_values_lost") == Some(1));
    until("another is read", || member.client().read("k1").ok() == Some(Some(base64(value(1)))));
    let revision = write(&cluster, "k0", "new");
    until("a compaction", || {
        member.client().call("/v3/kv/compaction", &json!({ "revision": revision })).is_ok()
    });
    until("the damage is gone", || member.metric("synod_damaged") == Some(0));
}
