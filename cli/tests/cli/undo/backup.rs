//! `synod history` and `synod undo` with a continuous backup.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    SKIPPED, contents, delete, delete_prefix, enable_users, exits, fails, fill, log_in, put, run,
    write,
};
use crate::common::{Cluster, SYNOD, base64, ended, until};

fn bucket() -> (TempDir, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}/bucket", directory.path().display());
    (directory, url)
}

/// Waits until the cluster's backup has a revision.
fn await_upload(cluster: &Cluster, revision: i64) {
    let line = format!("backup: ok, at revision {revision},");
    until(&line, || cluster.try_client(0, &["status"]).1.contains(&line));
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp").success());
}

fn json_lines(output: &str) -> Vec<Value> {
    output.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// A forced start skips revisions, and the backup still has the mistake from before it.
#[test]
fn a_mistake_is_undone_after_a_forced_start() {
    let (_directory, url) = bucket();
    let cluster = &Cluster::start(1, &["--backup-url", &url]);
    let member = &cluster.members[0];
    run(cluster, "put /a/1 saved");
    run(cluster, "del /a/1");
    member.kill();
    member.add_flags(["--force-new-cluster"]);
    cluster.revive(0);
    let revision = member.client().put("/a/2", "later").expect("put");
    await_upload(cluster, revision);

    let listed = run(cluster, &format!("history /a/ --prefix --backup {url}"));
    let revisions = Vec::from_iter(listed.lines().filter_map(|line| line.split(' ').next()));
    assert_eq!(revisions, ["2", "3", &revision.to_string()], "{listed}");
    run(cluster, &format!("undo 3 --backup {url}"));
    assert_eq!(member.client().read("/a/1").expect("read"), Some(base64("saved")));
}

/// An encrypted backup names the user and the time. After a compaction it gives the same list, and
/// the former values for an undo that still skips every later change.
#[test]
fn the_culprit_is_found_and_undone_after_a_compaction() {
    let (directory, url) = bucket();
    let key = directory.path().join("key");
    fs::write(&key, "ab".repeat(32)).expect("a key");
    let key_flag = format!("--backup-key-file={}", key.display());
    let cluster = &Cluster::start(1, &["--backup-url", &url, &key_flag, "--bcrypt-cost=4"]);
    let root = &mut enable_users(cluster);
    // So many keys that the store defers their deletion, and a value that it keeps in a file.
    fill(root, "/a/", 3000, 125);
    write(root, &[put("/a/long", "x".repeat(200_000))]);
    let mut expected = contents(root, "/a/");
    let mistake = write(&mut log_in(cluster, "anna"), &[delete_prefix("/a/")]);
    write(root, &[put("/a/1", "repaired"), put("/a/2", "brief")]);
    let compacted = write(root, &[delete("/a/2")]);
    write(root, &[put("/a/3", "brief")]);
    write(root, &[delete("/a/3")]);

    let flags = format!("--user=root:secret --backup {url} {key_flag}");
    let history = format!("history /a/ --prefix {flags}");
    let listed = run(cluster, &history);
    let line =
        listed.lines().find(|line| line.starts_with(&format!("{mistake} "))).expect("a line");
    assert!(line.ends_with("Z  anna  deleted 3001 keys with the prefix /a/"), "{listed}");
    let with_values = run(cluster, &format!("{history} --values -w json"));

    run(cluster, &format!("--user=root:secret compact {compacted}"));
    assert_eq!(run(cluster, &history), listed);
    assert!(run(cluster, &format!("{history} --values -w json")) == with_values);
    let rest = run(cluster, &format!("{history} --from-rev {mistake} --to-rev {mistake}"));
    assert_eq!(rest, format!("{line}\n"));

    fails(cluster, &format!("--user=root:secret undo {mistake}"), "add --backup URL");
    fails(cluster, &format!("--user=root:secret undo {mistake} --backup {url}"), "--key-file");
    let output = exits(cluster, SKIPPED, &format!("undo {mistake} {flags}"));
    assert!(output.contains("2998 keys recreated, 3 keys skipped"), "{output}");
    expected.insert(base64("/a/1"), base64("repaired"));
    expected.retain(|key, _| ![base64("/a/2"), base64("/a/3")].contains(key));
    assert!(contents(root, "/a/") == expected);
}

/// Times select revisions, and need no base: only compacted revisions are replayed.
#[test]
fn times_and_users_need_no_replay() {
    let (directory, url) = bucket();
    let cluster = &Cluster::start(1, &["--backup-url", &url]);
    let client = &mut cluster.members[0].client();
    client.call("/v3/lease/grant", &json!({ "ID": 26, "TTL": 3600 })).expect("a lease");
    // Waiting for each upload gives each revision its own time.
    for (revision, line) in
        (2..).zip(["put k 1", "put k 2", "put k 3 --lease 1a", "lease revoke 1a"])
    {
        run(cluster, line);
        await_upload(cluster, revision);
    }
    assert!(cluster.members[0].terminate().success());
    // Changed bytes in the base show only when it is downloaded.
    let entries = fs::read_dir(directory.path().join("bucket")).expect("a bucket");
    let backup = entries.flatten().find(|entry| entry.path().is_dir());
    let parts = fs::read_dir(backup.expect("a backup").path().join("parts")).expect("parts");
    for part in parts.flatten().map(|base| base.path().join("000000")) {
        let mut bytes = fs::read(&part).expect("a part");
        *bytes.last_mut().expect("a byte") ^= 1;
        fs::write(&part, bytes).expect("damage");
    }
    // Without the flag, the member does not repair the backup.
    cluster.members[0].start_with("--backup-url=");
    cluster.await_ready();

    let history = format!("history k --backup {url}");
    assert!(run(cluster, &history).ends_with("Z  -  deleted k (lease 1a ended)\n"));
    let all = json_lines(&run(cluster, &format!("{history} -w json")));
    let time = |place: usize| all[place]["time"].as_str().expect("a time");
    let span = format!("{history} -w json --since {} --until {}", time(1), time(2));
    assert_eq!(json_lines(&run(cluster, &span)), all[1..3]);
    assert_eq!(run(cluster, &format!("{history} --since 2200-01-01T00:00Z")), "");
    assert_eq!(
        run(cluster, &format!("{history} --until 2001-01-01T00:00Z"))
            .lines()
            .filter(|line| !line.contains("<="))
            .count(),
        0
    );

    // The backup lacks this revision, so its time is unknown and it cannot be undone once compacted.
    run(cluster, "put k 4");
    assert!(run(cluster, &history).ends_with("\n6  -  -  created k\n"));
    run(cluster, "compact 3");
    fails(cluster, &history, "is damaged");
    run(cluster, "compact 6");
    fails(cluster, &format!("undo 5 --backup {url}"), "the backup does not have all of them");
}

/// A cluster with the same ID, keys and revisions, and a copy of the cluster, have other former
/// values. After the compaction nothing in the keys shows that.
#[test]
fn a_backup_of_another_history_is_refused() {
    let (directory, url) = bucket();
    let cluster = &Cluster::start(1, &[]);
    let member = &cluster.members[0];
    let url_of = |name: &str| format!("{url}-{name}");
    let make_mistake = |name: &str| {
        member.start_with(&format!("--backup-url={}", url_of(name)));
        cluster.await_ready();
        await_upload(cluster, 1);
        write(&mut member.client(), &[put("/k/1", name)]);
        write(&mut member.client(), &[delete("/k/1")]);
        run(cluster, "compact 3");
        await_upload(cluster, 3);
    };
    assert!(member.terminate().success());
    let saved = directory.path().join("saved");
    copy(&member.data, &saved);
    let replace_data = || {
        assert!(member.terminate().success());
        fs::remove_dir_all(&member.data).expect("a data directory");
    };
    make_mistake("branch");
    replace_data();
    make_mistake("stranger");
    replace_data();
    copy(&saved, &member.data);
    make_mistake("own");

    for name in ["branch", "stranger"] {
        fails(cluster, &format!("undo 3 --backup {}", url_of(name)), "another history");
    }
    fails(cluster, &format!("history /k/1 --backup {}", url_of("branch")), "another history");
    fails(cluster, &format!("undo 3 --backup {}", url_of("none")), "cannot list");
    let other = &Cluster::start(1, &[]);
    fails(other, &format!("history /k/1 --backup {}", url_of("own")), "another history");

    // Among all of them at one URL, the cluster's own is found.
    for name in ["branch", "stranger"] {
        let [from, to] =
            [name, "own"].map(|name| directory.path().join(format!("bucket-{name}/.")));
        copy(&from, &to);
    }
    run(cluster, &format!("undo 3 --backup {}", url_of("own")));
    assert_eq!(member.client().read("/k/1").expect("a read"), Some(base64("own")));
}

/// A replay continues across a compaction, and a backup that began late reports
/// what it lacks.
#[test]
fn a_backup_that_began_late_has_only_its_own_revisions() {
    let (_directory, url) = bucket();
    let cluster = &Cluster::start(1, &[]);
    let member = &cluster.members[0];
    write(&mut member.client(), &[put("/k/1", "a")]);
    write(&mut member.client(), &[put("/k/1", "b")]);
    run(cluster, "compact 3");
    // A member that restores a snapshot has no earlier commands to upload.
    let restored = &Cluster::prepare(1, &[]);
    let snapshot = cluster.save_snapshot();
    let mut restore = Command::new(SYNOD);
    let flags = restored.members[0].flags();
    let (status, output) = ended(restore.args(["snapshot", "restore", &snapshot]).args(flags));
    assert!(status.success(), "{output}");
    restored.members[0].add_flags(["--backup-url", &url]);
    restored.revive(0);
    let client = &mut restored.members[0].client();
    until("a base", || restored.try_client(0, &["status"]).1.contains("backup: ok"));
    let first = write(client, &[put("/k/1", "c")]);
    run(restored, &format!("compact {first}"));
    write(client, &[put("/k/2", "d")]);
    run(restored, &format!("compact {}", first + 1));

    let listed = run(restored, &format!("history /k/ --prefix --values --backup {url}"));
    let lines: Vec<_> = listed.lines().collect();
    assert!(lines[0].ends_with("updated /k/1 = \"c\", was \"b\""), "{listed}");
    assert!(lines[1].ends_with("created /k/2 = \"d\""), "{listed}");
    let gap = format!(
        "revisions 2 to {} are compacted; this cluster's own backup does not have them",
        first - 1
    );
    assert!(lines[2].ends_with(&gap), "{listed}");
    fails(restored, &format!("undo 3 --backup {url}"), "the backup does not have all of them");
    run(restored, &format!("undo {first} --backup {url}"));
    assert_eq!(client.read("/k/1").expect("a read"), Some(base64("b")));
}

/// The revisions of several leaders are each listed once.
#[test]
fn a_replay_crosses_leader_changes() {
    let (_directory, url) = bucket();
    let cluster = &Cluster::start(3, &["--backup-url", &url]);
    // The backup has the times only of the revisions after its first base.
    await_upload(cluster, 1);
    let mut last = 0;
    for round in 0..3 {
        let leader = cluster.await_leader();
        let client = &mut cluster.members[leader].client();
        fill(client, &format!("/k/{round}/"), 10, 1);
        last = write(client, &[delete_prefix(&format!("/k/{round}/"))]);
        cluster.members[leader].kill();
        cluster.revive(leader);
    }
    let history = format!("history /k/ --prefix --values -w json --backup {url}");
    until("the upload", || {
        json_lines(&run(cluster, &history)).iter().all(|line| line["time"].is_string())
    });
    let listed = run(cluster, &history);
    assert_eq!(listed.lines().count() as i64, last - 1);
    run(cluster, &format!("compact {last}"));
    assert_eq!(run(cluster, &history), listed);
    assert!(run(cluster, &format!("undo 12 --backup {url}")).contains("10 keys recreated"));
}
