//! Operators' accidents with data directories: wiped, not mounted, put back from a copy, cloned,
//! missed by a restore.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{LEADER_BASED, for_each_protocol, holds, id_of, put};
use crate::common::{Cluster, Member, eventually, synod, until};

const OTHER_HISTORY: &str = "this member is on another history";

fn start(count: usize, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(count, flags);
    (0..count).for_each(|member| put(&cluster, member, "before"));
    cluster
}

/// Three members, of which the first lists only itself.
fn grown(flags: &[&str]) -> Cluster {
    let mut cluster = start(1, &[&["--auto-promote"], flags].concat());
    super::grow_by_two(&mut cluster);
    cluster
}

fn identity(member: &Member) -> String {
    eventually("the history has an identity", || {
        let page = member.client().page("/metrics").ok()?;
        page.lines().find(|line| line.starts_with("synod_history_info{")).map(str::to_owned)
    })
}

/// Copies a member's directory between two of its runs.
pub(super) fn copy(cluster: &Cluster, member: usize, to: &Path) {
    cluster.members[member].kill();
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&cluster.members[member].data, to])
            .status()
            .expect("cp")
            .success()
    );
    cluster.members[member].start();
}

fn put_back(member: &Member, copy: &Path) {
    fs::remove_dir_all(&member.data).expect("removed");
    fs::rename(copy, &member.data).expect("moved");
}

/// Restores a stopped member as one of `founders`, and starts it.
pub(super) fn restore(member: &Member, backup: &str, founders: &[Member]) {
    _ = fs::remove_dir_all(&member.data);
    let flag = |member: &Member, name: &str| {
        member.flags().iter().rev().find_map(|it| Some(it.strip_prefix(name)?.to_owned()))
    };
    let entry = |it| {
        ["--name=", "--initial-advertise-peer-urls="]
            .map(|name| flag(it, name).expect("set"))
            .join("=")
    };
    let list =
        format!("--initial-cluster={}", founders.iter().map(entry).collect::<Vec<_>>().join(","));
    let kept = ["--name", "--data-dir", "--initial-cluster-token", "--initial-advertise"];
    let flags = member.flags();
    let flags =
        flags.iter().map(String::as_str).filter(|flag| kept.iter().any(|it| flag.starts_with(it)));
    member
        .run(&["snapshot", "restore", &list, backup].into_iter().chain(flags).collect::<Vec<_>>());
    member.start();
}

fn stops(member: &Member, reason: &str) {
    assert!(!member.await_exit().success());
    member.await_log(reason);
}

fn agree(cluster: &Cluster) {
    (0..cluster.members.len()).for_each(|member| put(cluster, member, "after"));
    cluster.hash(eventually("a write", || cluster.members[0].client().put("last", "x").ok()));
}

/// Starts the first member alone on an empty directory, writes there, and starts the others.
fn boot_without_volume(cluster: &Cluster, volume: &Path) {
    cluster.kill_all();
    fs::rename(&cluster.members[0].data, volume).expect("moved");
    super::forget_machine_record(&cluster.members[0]);
    cluster.members[0].start();
    put(cluster, 0, "stray");
    identity(&cluster.members[0]);
    cluster.members[1..].iter().for_each(Member::start);
}

/// A founder that has begun a second history stops when the others return, stays stopped, and
/// continues with its volume.
#[test]
fn a_founder_without_its_volume_stops() {
    for_each_protocol(&["raft", "multipaxos"], |protocol| {
        let cluster = grown(&[protocol]);
        let (first, volume) = (&cluster.members[0], cluster.directory().join("volume"));
        let history = identity(first);
        boot_without_volume(&cluster, &volume);
        stops(first, OTHER_HISTORY);
        let (status, said) = first.run_to_the_end("--log-level=error");
        assert!(!status.success() && said.contains("mount it"), "{said}");
        put_back(first, &volume);
        first.start();
        agree(&cluster);
        assert_eq!((identity(first), first.client().read("stray").expect("read")), (history, None));
    });
}

/// With --auto-replace it joins the cluster, and the files of its own history are kept.
#[test]
fn a_founder_without_its_volume_is_replaced() {
    let cluster = grown(&["--auto-replace"]);
    boot_without_volume(&cluster, &cluster.directory().join("volume"));
    holds(&cluster, 0, "before");
    agree(&cluster);
    assert!(cluster.members[0].data.join("member.lost/identity").exists());
}

/// A second replacement keeps the files of the first, and `recover` offers only the command that
/// works on them.
#[test]
fn replacements_delete_no_files() {
    let cluster = start(3, &["--auto-replace"]);
    let (member, older) = (&cluster.members[2], cluster.directory().join("older"));
    copy(&cluster, 2, &older);
    member.kill();
    fs::remove_dir_all(&member.data).expect("removed");
    member.start();
    agree(&cluster);
    member.kill();
    put_back(member, &older);
    let lost = member.data.join("member.lost");
    fs::create_dir(&lost).expect("created");
    fs::write(lost.join("earlier"), "the last copy").expect("written");
    member.start();
    until("its files are set aside", || lost.join("identity").exists());
    agree(&cluster);
    assert_eq!(
        fs::read(member.data.join("member.lost.1/earlier")).expect("kept"),
        b"the last copy"
    );
    let (is_done, said) = synod(&["recover", &lost.display().to_string()]);
    assert!(is_done && said.contains("--save") && !said.contains("--force-new-cluster"), "{said}");
}

/// A refused --force-new-cluster does not hide a rollback.
#[test]
fn a_refused_forced_start_keeps_the_runs() {
    for_each_protocol(&["raft", "multipaxos"], |protocol| {
        let cluster = start(3, &[protocol]);
        let (member, older) = (&cluster.members[1], cluster.directory().join("older"));
        copy(&cluster, 1, &older);
        agree(&cluster);
        member.kill();
        put_back(member, &older);
        assert!(!member.run_to_the_end("--force-new-cluster").0.success());
        member.start();
        put(&cluster, 1, "again");
        assert_eq!(member.metric("synod_rollbacks_total"), Some(1));
    });
}

/// A rolled-back member is repaired under its ID, and its next writes are applied.
#[test]
fn an_older_copy_is_repaired() {
    for_each_protocol(&LEADER_BASED, |protocol| {
        let cluster = start(3, &[protocol]);
        let (member, older, id) =
            (&cluster.members[1], cluster.directory().join("older"), id_of(&cluster, 0, 1));
        copy(&cluster, 1, &older);
        agree(&cluster);
        member.kill();
        put_back(member, &older);
        member.start();
        put(&cluster, 1, "again");
        holds(&cluster, 0, "again");
        agree(&cluster);
        assert_eq!((member.metric("synod_rollbacks_total"), id_of(&cluster, 0, 1)), (Some(1), id));
    });
}

/// Under a protocol without repair it stops.
#[test]
fn an_older_copy_stops_where_there_is_no_repair() {
    for_each_protocol(&["paxos", "causal"], |protocol| {
        let (cluster, key) = (start(3, &[protocol]), "after");
        let (member, older) = (&cluster.members[1], cluster.directory().join("older"));
        copy(&cluster, 1, &older);
        put(&cluster, 1, key);
        holds(&cluster, 0, key);
        member.kill();
        put_back(member, &older);
        member.start();
        stops(member, "older than what it has promised");
    });
}

/// A rollback without a witness begins a branch. The witness stops when it returns, although the
/// others have only snapshots by then, and its writes can be recovered.
#[test]
fn the_witness_of_a_lost_branch_keeps_it() {
    let cluster = start(3, &["--snapshot-count=1", "--snapshot-bytes=1"]);
    let ([witness, back, late], older) =
        ([0, 1, 2].map(|at| &cluster.members[at]), cluster.directory().join("older"));
    identity(late);
    late.kill();
    copy(&cluster, 1, &older);
    put(&cluster, 0, "lost");
    witness.terminate();
    back.kill();
    put_back(back, &older);
    for _ in 0..2 {
        cluster.kill_all();
        [back, late].into_iter().for_each(Member::start);
        (0..30).for_each(|number| put(&cluster, 2, &format!("other {number}")));
    }
    witness.start();
    stops(witness, OTHER_HISTORY);
    assert_eq!(late.metric("synod_history_conflicts_total"), Some(1));
    cluster.kill_all();
    witness.start_with("--force-new-cluster");
    holds(&cluster, 0, "lost");
}

/// A copy of a directory that is started elsewhere stops, and the member is undisturbed.
#[test]
fn a_clone_stops() {
    let mut cluster = start(3, &[]);
    let clone = cluster.prepare_member();
    _ = fs::remove_dir_all(&cluster.members[clone].data);
    copy(&cluster, 2, &cluster.members[clone].data);
    put(&cluster, 2, "after");
    cluster.members[clone].start();
    stops(&cluster.members[clone], "another process runs as this member");
    put(&cluster, 2, "still");
    assert_eq!(cluster.members[2].metric("synod_rollbacks_total"), Some(0));
}

/// A member that a restore has missed stops: under another cluster ID, and under the same one when
/// a backup is restored for the second time.
#[test]
fn a_member_that_a_restore_has_missed_stops() {
    // The members that joined later get other IDs in a restore.
    let cluster = grown(&[]);
    let backup = cluster.save_snapshot();
    let restore = |member: &Member| restore(member, &backup, &cluster.members);
    for _ in 0..2 {
        let before = identity(&cluster.members[2]);
        cluster.members[..2].iter().for_each(Member::kill);
        cluster.members[..2].iter().for_each(restore);
        stops(&cluster.members[2], OTHER_HISTORY);
        restore(&cluster.members[2]);
        agree(&cluster);
        assert_ne!(identity(&cluster.members[2]), before);
    }
}

/// The repair of a rollback needs every voter. With one dead, --auto-replace replaces the member.
#[test]
fn a_blocked_repair_becomes_a_replacement() {
    let cluster = start(5, &["--auto-replace"]);
    let (member, older, id) =
        (&cluster.members[3], cluster.directory().join("older"), id_of(&cluster, 0, 3));
    copy(&cluster, 3, &older);
    put(&cluster, 3, "after");
    cluster.members[3..].iter().for_each(Member::kill);
    put_back(member, &older);
    member.start();
    until("its files are set aside", || member.data.join("member.lost").exists());
    put(&cluster, 3, "again");
    assert_ne!(id_of(&cluster, 0, 3), id);
}

/// The old majority stops when it meets a member that was restored or forced to continue alone. It
/// stays stopped while that member is down, and continues when that member has its old directory
/// back.
#[test]
fn a_superseded_majority_stays_stopped() {
    for reason in ["was restored from a backup", "was removed from the cluster"] {
        let cluster = start(3, &[]);
        let ((first, old), backup) = (cluster.members.split_at(1), cluster.save_snapshot());
        let own = cluster.directory().join("own");
        cluster.kill_all();
        assert!(
            Command::new("cp")
                .arg("-a")
                .args([&first[0].data, &own])
                .status()
                .expect("cp")
                .success()
        );
        if reason.contains("restored") {
            restore(&first[0], &backup, first)
        } else {
            first[0].start_with("--force-new-cluster")
        }
        put(&cluster, 0, "alone");
        identity(&first[0]);
        for member in old {
            member.start();
            stops(member, reason);
        }
        first[0].kill();
        old.iter().for_each(Member::start);
        old.iter().for_each(|member| stops(member, reason));
        put_back(&first[0], &own);
        first[0].start_with("--force-new-cluster=false");
        old.iter().for_each(Member::start);
        agree(&cluster);
    }
}

/// A member that is restored by mistake does not stop the cluster that serves.
#[test]
fn a_restore_beside_a_quorum_stops() {
    let cluster = start(3, &["--auto-replace"]);
    let first = &cluster.members[0];
    let backup = cluster.save_snapshot();
    first.kill();
    restore(first, &backup, &cluster.members[..1]);
    stops(first, "a quorum of the old cluster still serve");
    put(&cluster, 1, "after");
    cluster.kill_all();
    first.start_with("--force-new-cluster");
    put(&cluster, 0, "alone");
}

/// A restore and a replacement change both IDs of the founder. Its name still exposes it.
#[test]
fn a_founder_is_known_by_its_name() {
    let cluster = grown(&["--auto-replace"]);
    let backup = cluster.save_snapshot();
    cluster.members[1..].iter().for_each(Member::kill);
    cluster.members[1..].iter().for_each(|member| restore(member, &backup, &cluster.members));
    agree(&cluster);
    boot_without_volume(&cluster, &cluster.directory().join("volume"));
    holds(&cluster, 0, "before");
    agree(&cluster);
}

/// A member that two peers without their volumes have stopped continues when those are mounted.
#[test]
fn an_empty_majority_stops_nobody_permanently() {
    let cluster = start(3, &[]);
    let (empty, intact) = (&cluster.members[..2], &cluster.members[2]);
    let (history, volume) =
        (identity(intact), |member: &Member| member.data.with_extension("volume"));
    cluster.kill_all();
    empty.iter().for_each(|member| fs::rename(&member.data, volume(member)).expect("moved"));
    empty.iter().for_each(Member::start);
    empty.iter().for_each(|member| assert_ne!(identity(member), history));
    intact.start();
    stops(intact, OTHER_HISTORY);
    cluster.kill_all();
    empty.iter().for_each(|member| put_back(member, &volume(member)));
    cluster.members.iter().for_each(Member::start);
    agree(&cluster);
}

/// A log on its own volume shows that the data volume is missing.
#[test]
fn a_log_without_its_data_volume_is_refused() {
    let log = tempfile::tempdir().expect("a directory");
    let cluster = start(1, &[&format!("--wal-dir={}", log.path().display())]);
    let member = &cluster.members[0];
    member.kill();
    fs::remove_dir_all(&member.data).expect("removed");
    for _ in 0..2 {
        member.start();
        stops(member, "has a member's log");
    }
    fs::create_dir_all(member.data.join("member")).expect("created");
    member.start();
    holds(&cluster, 0, "before");
}
