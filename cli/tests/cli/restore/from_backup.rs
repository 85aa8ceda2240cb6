//! `synod serve --restore-url`: a new cluster from a continuous backup, by hand, by the manual's
//! drill, and by the chart.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::continuous::{places, put_and_await};
use crate::common::load::Load;
use crate::common::{Cluster, SYNOD, ended, eventually, free_ports, installed_or_skip, until};

/// Makes the restored state comparable with the original.
const KEEP_REVISIONS: &str = "--restore-bump-revision=0";

fn next_revision(cluster: &Cluster) -> i64 {
    cluster.await_leader();
    eventually("a put", || cluster.members[0].client().put("after", "the restore").ok())
}

/// Members that start at different times get one state from a growing backup. Later the flag
/// neither rolls a member back nor lets an emptied one vote again.
#[test]
fn all_members_get_one_state() {
    let (_directory, url, _) = places();
    let old = Cluster::start(1, &["--backup-url", &url, "--backup-interval=100ms"]);
    let revision = put_and_await(&old, 0);
    let new = Cluster::prepare(3, &["--restore-url", &url, "--backup-url", &url, KEEP_REVISIONS]);
    new.members[2].start();
    new.members[2].await_log("all members of --initial-cluster must run");
    let load = Load::start(&old);
    new.members[..2].iter().for_each(|it| it.start());
    new.await_ready();
    drop(load);
    let restored = next_revision(&new) - 1;
    assert!(restored >= revision);
    assert_eq!(new.hash(restored), old.hash(restored));

    new.kill_all();
    new.start_all();
    new.await_ready();
    new.members[0].kill();
    fs::remove_dir_all(&new.members[0].data).expect("wiped");
    new.members[0].start();
    assert!(!new.members[0].await_exit().success());
    assert!(new.members[0].log().contains("has run before"), "{}", new.members[0].log());
    new.members[0].start_with("--auto-replace");
    until("it is replaced", || new.members[0].client().read("after").is_ok_and(|it| it.is_some()));
}

/// A member whose download fails gets the same state later, from the choice of those that have
/// started.
#[test]
fn a_late_member_gets_the_earlier_choice() {
    let (directory, url, _) = places();
    let old = Cluster::start(1, &["--backup-url", &url]);
    let revision = put_and_await(&old, 0);
    let new = Cluster::prepare(2, &["--restore-url", &url, KEEP_REVISIONS]);
    new.members[0].start();
    new.members[1].start_with(&format!("--restore-url={}/none", directory.path().display()));
    assert!(!new.members[1].await_exit().success());
    put_and_await(&old, 0);
    new.members[1].start_with(&format!("--restore-url={url}"));
    assert_eq!(next_revision(&new), revision + 1);
}

/// A state that the backup lacks creates no cluster, and the next attempt needs no cleaning up.
#[test]
fn a_missing_state_is_refused() {
    let (_directory, url, _) = places();
    put_and_await(&Cluster::start(1, &["--backup-url", &url]), 0);
    let new = Cluster::prepare(1, &["--restore-url", &url, KEEP_REVISIONS]);
    let (status, said) = new.members[0].run_to_the_end("--restore-time=1d 2h ago");
    assert!(!status.success() && said.contains("use --restore-revision "), "{said}");
    assert!(said.contains("the oldest restorable revision is"), "{said}");
    new.members[0].start_with("--restore-time=0s ago");
    assert_eq!(next_revision(&new), 3);
}

/// A snapshot file starts a cluster too. A member with another file, a damaged file or a flag for
/// continuous backups stores nothing.
#[test]
fn a_snapshot_file_starts_a_cluster() {
    let old = Cluster::start(1, &[]);
    let file = super::saved(&old);
    let revision = next_revision(&old) - 1;
    let later = old.save_snapshot();
    let damaged = old.directory().join("damaged");
    let mut bytes = fs::read(&file).expect("a snapshot");
    *bytes.last_mut().expect("a hash") ^= 1;
    fs::write(&damaged, bytes).expect("written");

    let url = format!("--restore-url=file://{}", file.display());
    let new = Cluster::prepare(2, &[&url, "--restore-bump-revision=1000"]);
    new.members[0].start();
    for (flag, reason) in [
        (format!("--restore-url={later}"), "a different snapshot"),
        (format!("--restore-url={}", damaged.display()), "sha256"),
        (format!("--restore-key-file=none {url}"), "only for a continuous backup"),
    ] {
        new.members[1].add_flags(flag.split(' '));
        new.members[1].start();
        assert!(!new.members[1].await_exit().success());
        assert!(new.members[1].log().contains(reason), "{}", new.members[1].log());
    }
    new.members[1].start_with("--restore-key-file=");
    assert_eq!(next_revision(&new), revision + 1000 + 1);
    assert_eq!(new.members[1].client().read("k9").expect("read"), Some(super::base64("v49")));
}

/// The drill of the manual prints production's hash twice, and fails on a damaged backup. Only its
/// ports differ here.
#[test]
fn the_drill_works_as_written() {
    let (directory, url, _) = places();
    let key = directory.path().join("key");
    fs::write(&key, "3c".repeat(32)).expect("a key");
    let production =
        Cluster::start(1, &["--backup-url", &url, "--backup-key-file", super::text(&key)]);
    let hash = production.hash(put_and_await(&production, 0));
    let section = include_str!("../../../../docs/reference/backup.md").split("## The drill").nth(1);
    let script =
        section.and_then(|it| it.split("```").nth(1)?.strip_prefix("sh")).expect("a script");
    let ports = free_ports(2);
    let script =
        script.replace("32379", &ports[0].to_string()).replace("32380", &ports[1].to_string());
    let path =
        format!("{}:/usr/bin:/bin", Path::new(SYNOD).parent().expect("a directory").display());
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &script])
        .current_dir(&directory)
        .env("PATH", path)
        .env("ETCD_BACKUP_KEY_FILE", &key);
    let (status, said) = ended(shell.env("URL", &url).env("PRODUCTION", production.endpoints()));
    assert!(status.success() && said.matches(&hash.to_string()).count() == 2, "{said}");
    production.kill_all();
    let entries = fs::read_dir(directory.path().join("my bucket")).expect("the bucket");
    let cluster = entries.flatten().find(|entry| entry.path().is_dir());
    fs::remove_dir_all(cluster.expect("a directory").path().join("parts")).expect("removed");
    let (status, said) = ended(&mut shell);
    assert!(!status.success() && said.contains("is missing"), "{said}");
}

/// Pods with the chart's flags start from a revision. Numbers of a values file arrive unchanged,
/// also 0.
#[test]
fn the_chart_restores() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let (directory, url, _) = places();
    let old = Cluster::start(1, &["--backup-url", &url]);
    let revision = put_and_await(&old, 0);
    put_and_await(&old, 0);
    let values = directory.path().join("values.json");
    let restore =
        serde_json::json!({ "url": url, "revision": revision, "bumpRevision": 1_000_000_000 });
    let json = serde_json::json!({ "restore": restore, "backup": { "url": url, "retention": 0, "interval": "1s" } });
    fs::write(&values, json.to_string()).expect("values");
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packages/helm/synod");
    let render =
        |name| ended(Command::new("helm").args(["template", name, "-f"]).args([&values, &chart])).1;
    assert!(render("db.eu").contains("the release name must"));
    let manifest = render("db");
    let arguments =
        manifest.lines().filter_map(|line| Some(line.trim().strip_prefix("- ")?.trim_matches('"')));
    let prefixes = ["--restore", "--backup", "--auto", "--initial-cluster-"];
    let flags: Vec<_> =
        arguments.filter(|it| prefixes.iter().any(|prefix| it.starts_with(prefix))).collect();
    assert!(
        flags.contains(&"--backup-retention=0") && flags.contains(&"--backup-interval=1s"),
        "{manifest}"
    );
    assert_eq!(put_and_await(&Cluster::start(3, &flags), 0), 1_000_000_000 + revision + 1);
}
