//! A member that would serve other data beside its cluster refuses to start, or raises the alert.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use super::{call, holds, id_of, put, url};
use crate::common::{Cluster, Member, Profile, eventually, until};

const CONFLICTS: &str = "synod_history_conflicts_total";
const SERVES_ANOTHER: &str = "of --initial-cluster serves another cluster";
const HOLDS_A_BACKUP: &str = "--backup-url holds a backup of this cluster";

fn wipe(member: &Member) {
    member.kill();
    fs::remove_dir_all(&member.data).expect("the data directory is removed");
}

fn restore(member: &Member, file: &str, flags: &[String]) {
    wipe(member);
    let data_dir = format!("--data-dir={}", member.data.display());
    let mut words = vec!["snapshot", "restore", file, &data_dir];
    words.extend(flags.iter().map(String::as_str));
    member.run(&words);
}

/// Runs a member that must not start, and returns its output.
fn refusal(member: &Member) -> String {
    let (status, said) = member.run_to_the_end("--log-level=error");
    assert!(!status.success(), "{said}");
    said
}

fn await_alert(member: &Member) {
    until("a conflict is counted", || member.metric(CONFLICTS).is_some_and(|count| count > 0));
}

/// The commands that a member's log gives in backticks, without the program's name.
fn advised_commands(member: &Member, prefix: &str) -> Vec<Vec<String>> {
    let log = member.log();
    let line = log.lines().find(|line| line.contains("the restored data lists only this one"));
    let quoted = line.expect("the member says what to do").split('`');
    let commands = quoted.filter(|text| text.starts_with(prefix));
    commands.map(|command| command.split(' ').skip(1).map(str::to_owned).collect()).collect()
}

/// A restored cluster of two, which has removed its founder and added a new member at that address.
/// The founder is stopped, its directory is empty, and its flags still list only itself.
fn restored_cluster_with_replaced_founder() -> Cluster {
    let mut cluster = Cluster::start(1, &["--auto-promote"]);
    put(&cluster, 0, "before");
    let file = cluster.save_snapshot();
    restore(&cluster.members[0], &file, &cluster.members[0].flags());
    cluster.revive(0);
    super::grow_by_two(&mut cluster);
    let founder = id_of(&cluster, 1, 0);
    wipe(&cluster.members[0]);
    if let Err(why) = call(&cluster, 1, "remove", &json!({ "ID": founder })) {
        // The first response may be lost with the leader.
        assert!(why.contains("member not found"), "{why}");
    }
    call(&cluster, 1, "add", &json!({ "peerURLs": [url(&cluster, 0)], "isLearner": true }))
        .expect("added");
    cluster
}

/// The only founder listens for a moment, and on a busy machine no peer may dial in time.
fn start_until_refused(founder: &Member) {
    until("the founder refuses", || {
        founder.start();
        let has_refused = eventually("it refuses or serves", || match founder.take_exit() {
            Some(_) => Some(true),
            None => founder.is_healthy().then_some(false),
        });
        if !has_refused {
            wipe(founder);
        }
        has_refused
    });
}

/// The founder refuses while the others dial it, and joins with the flags that its error names.
#[test]
fn a_replaced_founder_does_not_found_beside_its_restored_cluster() {
    let cluster = restored_cluster_with_replaced_founder();
    let founder = &cluster.members[0];
    start_until_refused(founder);
    founder.await_log("If it has been added again already");

    let entries: Vec<_> = cluster
        .members
        .iter()
        .map(|member| format!("{}={}", member.name, member.peer_url))
        .collect();
    founder.add_flags([format!("--initial-cluster={}", entries.join(","))]);
    founder.start_with("--initial-cluster-state=existing");
    holds(&cluster, 0, "before");

    // After a further loss, the advice names the ID of the replacement.
    let id: u64 = id_of(&cluster, 1, 0).parse().expect("a number");
    wipe(founder);
    founder.add_flags([format!("--initial-cluster={}", entries[0])]);
    founder.add_flags(["--initial-cluster-state=new"]);
    // The peer that dials first may be a follower that has not met the replacement.
    until("the advice names the replacement", || {
        start_until_refused(founder);
        founder.log().contains(&format!("etcdctl member remove {id:x}"))
    });
    founder.await_log("synod recover --help");
}

/// If the others were down at its start, the founder raises the alert when they return. Nobody
/// stops.
#[test]
fn a_replaced_founder_that_has_founded_raises_the_alert() {
    let cluster = restored_cluster_with_replaced_founder();
    cluster.kill_all();
    super::forget_machine_record(&cluster.members[0]);
    cluster.members[0].start();
    put(&cluster, 0, "stray");
    cluster.start_all();
    await_alert(&cluster.members[0]);
    cluster.members[0].await_log("expects one of its members at this member's address");
    put(&cluster, 1, "after");
    put(&cluster, 0, "after");
}

/// Empty founders do not outvote the one member that was restored, whether its data lists them or
/// not.
#[test]
fn empty_founders_do_not_found_beside_a_restored_member() {
    let cluster = Cluster::start(3, &[]);
    put(&cluster, 0, "before");
    let file = cluster.save_snapshot();
    let restored = &cluster.members[0];
    let empty = &cluster.members[1];
    cluster.members[1..].iter().for_each(wipe);

    restore(restored, &file, &[]);
    cluster.revive(0);
    let said = refusal(empty);
    assert!(said.contains("restored without this member"), "{said}");

    restore(restored, &file, &restored.flags());
    restored.start();
    until("the restored member answers", || restored.peer_http().get("/synod/cluster").is_ok());
    let said = refusal(empty);
    assert!(said.contains("start it with --initial-cluster-state=existing"), "{said}");
}

/// Over slow links, two members that were each restored alone meet only after both have started.
/// Either of them may then be the one that stops.
#[test]
fn of_two_members_that_were_each_restored_alone_one_stops() {
    let cluster = Cluster::start(2, &[]);
    let file = cluster.save_snapshot();
    cluster.members.iter().for_each(|member| restore(member, &file, &[]));
    cluster.start_all();
    let stopped = eventually("one of them exits", || {
        cluster.members.iter().find(|member| member.take_exit().is_some())
    });
    assert!(stopped.log().contains(SERVES_ANOTHER), "{}", stopped.log());
}

/// The first member answers after the second one has admitted clients. The second one stops.
#[test]
fn a_late_answer_stops_the_member_that_was_restored_last() {
    let cluster = Cluster::start_in(Profile::Loopback, 2, &[]);
    let file = cluster.save_snapshot();
    cluster.members.iter().for_each(|member| restore(member, &file, &[]));
    let first = &cluster.members[0];
    let second = &cluster.members[1];
    cluster.revive(0);
    put(&cluster, 0, "first");
    first.pause();
    second.start();
    put(&cluster, 1, "second");
    first.resume();
    assert!(!second.await_exit().success());
    assert!(second.log().contains(SERVES_ANOTHER), "{}", second.log());
    holds(&cluster, 0, "first");
}

/// Where answers come at once, only the first of them serves. The restore command in their logs
/// makes one cluster of them.
#[test]
fn members_that_were_each_restored_alone_do_not_serve_together() {
    let cluster = Cluster::start_in(Profile::Loopback, 3, &[]);
    put(&cluster, 0, "before");
    let file = cluster.save_snapshot();
    cluster.members.iter().for_each(|member| restore(member, &file, &[]));
    cluster.revive(0);
    for member in &cluster.members[1..] {
        member.start();
        assert!(!member.await_exit().success());
        assert!(member.log().contains(SERVES_ANOTHER), "{}", member.log());
    }
    put(&cluster, 0, "alone");

    cluster.members.iter().for_each(wipe);
    for member in &cluster.members {
        let commands = advised_commands(member, "synod snapshot restore");
        let words = commands[0]
            .iter()
            .map(|word| if word == "FILE" { file.as_str() } else { word.as_str() });
        member.run(&words.collect::<Vec<_>>());
    }
    cluster.start_all();
    put(&cluster, 0, "after");
    holds(&cluster, 2, "after");
}

/// One member that is restored alone on purpose serves without an alert, and grows by the commands
/// in its log.
#[test]
fn a_member_that_is_restored_alone_on_purpose_serves_and_grows() {
    let cluster = Cluster::start(2, &[]);
    put(&cluster, 0, "before");
    let file = cluster.save_snapshot();
    let restored = &cluster.members[0];
    let other = &cluster.members[1];
    wipe(other);
    restore(restored, &file, &[]);
    restored.start();
    put(&cluster, 0, "alone");

    let commands = advised_commands(restored, "synod member");
    assert_eq!(commands.len(), 2, "an update and an addition: {commands:?}");
    for command in &commands {
        cluster.run_client(0, &command.iter().map(String::as_str).collect::<Vec<_>>());
    }
    other.start_with("--initial-cluster-state=existing");
    holds(&cluster, 1, "alone");
    assert_eq!(restored.metric(CONFLICTS), Some(0));
}

/// Members that were each forced to continue alone keep one history, and still find each other, even
/// if one was paused while the other started.
#[test]
fn members_that_were_each_forced_do_not_serve_together() {
    let cluster = Cluster::start(2, &[]);
    put(&cluster, 0, "before");
    cluster.kill_all();
    for (number, member) in cluster.members.iter().enumerate() {
        member.start_with("--force-new-cluster");
        put(&cluster, number, "alone");
        member.kill();
        member.add_flags(["--force-new-cluster=false"]);
    }
    cluster.revive(0);
    cluster.members[0].pause();
    cluster.revive(1);
    cluster.members[0].resume();
    until("one stops", || {
        cluster.members.iter().any(|member| member.log_so_far().contains(SERVES_ANOTHER))
    });
}

/// A directory for a backup.
struct Bucket {
    directory: tempfile::TempDir,
}

impl Bucket {
    fn new() -> Bucket {
        Bucket { directory: tempfile::tempdir().expect("a directory") }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("bucket")
    }

    fn url(&self) -> String {
        format!("file://{}", self.path().display())
    }

    /// Writes a key, and waits until the backup has it.
    fn put_and_await(&self, cluster: &Cluster, key: &str) {
        let revision = eventually("a put", || cluster.members[0].client().put(key, "x").ok());
        until("the backup has the write", || {
            let uploaded = cluster
                .members
                .iter()
                .filter_map(|member| member.metric("synod_backup_revision"))
                .max();
            uploaded >= Some(revision.unsigned_abs())
        });
    }
}

/// A founder refuses beside its encrypted backup, also beside that of a restore. Both ways out in
/// its error work.
#[test]
fn a_founder_refuses_beside_its_backup() {
    let bucket = Bucket::new();
    let key = bucket.directory.path().join("key");
    fs::write(&key, "7e".repeat(32)).expect("a key");
    let key_flag = format!("--backup-key-file={}", key.display());
    let cluster = Cluster::start(1, &["--backup-url", &bucket.url(), &key_flag]);
    let member = &cluster.members[0];
    bucket.put_and_await(&cluster, "before");
    wipe(member);
    let said = refusal(member);
    let restore_flag = format!("--restore-url={}", bucket.url());
    assert!(said.contains(HOLDS_A_BACKUP) && said.contains(&restore_flag), "{said}");

    // The restored cluster has another ID, and only its backup is at the second URL.
    let second = Bucket::new();
    member.add_flags([restore_flag, format!("--backup-url={}", second.url())]);
    member.start();
    holds(&cluster, 0, "before");
    second.put_and_await(&cluster, "restored");
    wipe(member);
    member.add_flags(["--restore-url="]);
    let said = refusal(member);
    assert!(said.contains(HOLDS_A_BACKUP), "{said}");

    member.start_with("--initial-cluster-token=another");
    second.put_and_await(&cluster, "new");
    assert_eq!(member.client().read("before").expect("a read"), None);
}

/// A founder joins the two that already upload. After the loss of all disks, the founders refuse,
/// also with --auto-replace.
#[test]
fn a_late_founder_joins_but_empty_founders_refuse() {
    let bucket = Bucket::new();
    let cluster = Cluster::prepare(3, &["--backup-url", &bucket.url()]);
    cluster.members[..2].iter().for_each(Member::start);
    bucket.put_and_await(&cluster, "before");
    cluster.members[2].start();
    holds(&cluster, 2, "before");

    cluster.members.iter().for_each(wipe);
    let said = refusal(&cluster.members[0]);
    assert!(said.contains(HOLDS_A_BACKUP), "{said}");

    cluster.members.iter().for_each(|member| member.start_with("--auto-replace"));
    // The first member that refuses leaves the others waiting for it.
    until("a member refuses", || {
        cluster.members.iter().any(|member| member.log_so_far().contains(HOLDS_A_BACKUP))
    });
    assert!(cluster.members.iter().all(|member| !member.data.join("member/identity").exists()));
}

/// A founder waits while its bucket cannot be listed, and refuses when the earlier backup shows.
#[test]
fn a_founder_waits_for_its_bucket() {
    let bucket = Bucket::new();
    let cluster = Cluster::start(1, &["--backup-url", &bucket.url()]);
    let member = &cluster.members[0];
    bucket.put_and_await(&cluster, "before");
    wipe(member);

    // A link to itself cannot be listed, even by root.
    let away = bucket.directory.path().join("away");
    fs::rename(bucket.path(), &away).expect("moved");
    std::os::unix::fs::symlink(bucket.path(), bucket.path()).expect("a link");
    member.start();
    member.await_log("waiting for the bucket");

    // The link is replaced in one step, so that no listing finds the URL empty.
    let link = bucket.directory.path().join("link");
    std::os::unix::fs::symlink(&away, &link).expect("a link");
    fs::rename(&link, bucket.path()).expect("replaced");
    assert!(!member.await_exit().success());
    assert!(member.log().contains(HOLDS_A_BACKUP), "{}", member.log());
}

/// A founder with a new token starts at an address of a running cluster, as with etcd. With that
/// cluster's token, or without one, it has merely lost its disk, and refuses.
#[test]
fn only_a_new_token_replaces_a_cluster_in_place() {
    let mut cluster = Cluster::start(1, &["--auto-promote", "--initial-cluster-token=old"]);
    put(&cluster, 0, "before");
    super::grow_by_two(&mut cluster);
    let entries: Vec<_> = cluster
        .members
        .iter()
        .map(|member| format!("{}={}", member.name, member.peer_url))
        .collect();
    let replace = |member: &Member, token: &str| {
        member.kill();
        // A member that has refused to start has left no directory.
        _ = fs::remove_dir_all(&member.data);
        member.add_flags([
            format!("--initial-cluster={}", entries.join(",")),
            format!("--initial-cluster-token={token}"),
            "--initial-cluster-state=new".to_owned(),
        ]);
    };
    let first = &cluster.members[2];
    until("all have published", || {
        super::list(&cluster, 0).iter().all(|member| member["clientURLs"].is_array())
    });
    for token in ["old", "etcd-cluster"] {
        replace(first, token);
        let said = refusal(first);
        assert!(said.contains("has run before"), "{token}: {said}");
    }

    for member in cluster.members.iter().rev() {
        replace(member, "new");
        member.start();
        until("it passes the check of its peers", || {
            member.peer_http().get("/synod/cluster").is_ok()
        });
    }
    put(&cluster, 0, "after");
    holds(&cluster, 2, "after");
    assert_eq!(eventually("a read", || cluster.members[0].client().read("before").ok()), None);
}

/// A restore often gets a token that the members' flags lack. So beside a restored member, another
/// token does not show that the operator wants a new cluster.
#[test]
fn another_token_does_not_found_beside_a_restored_member() {
    let cluster = Cluster::start(3, &["--initial-cluster-token=old"]);
    put(&cluster, 0, "before");
    let file = cluster.save_snapshot();
    let restored = &cluster.members[0];
    cluster.members[1..].iter().for_each(wipe);

    restore(restored, &file, &["--initial-cluster-token=restored".to_owned()]);
    cluster.revive(0);
    let said = refusal(&cluster.members[1]);
    assert!(said.contains("restored without this member"), "{said}");
}
