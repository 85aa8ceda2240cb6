//! `DATA/member/` is the member: it can be swapped, moved aside and restored by etcd's tools, and
//! older layouts open.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use super::{saved, snapshot, text};
use crate::common::{Cluster, SYNOD, base64, ended, free_ports, until};

/// Copies a directory over another one, as `cp -r FROM/* TO` does.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("readable").map(|entry| entry.expect("an entry").path())
    {
        let target = to.join(entry.file_name().expect("a name"));
        if entry.is_dir() {
            copy(&entry, &target);
        } else {
            fs::copy(&entry, &target).expect("copied");
        }
    }
}

fn fixture(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory").flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Restores the file for the cluster's first member, into another directory; returns its `member/`.
fn restored_aside(cluster: &Cluster, file: &Path, name: &str) -> PathBuf {
    let dir = cluster.directory().join(name);
    let flags =
        cluster.members[0].flags().into_iter().filter(|flag| !flag.starts_with("--wal-dir"));
    let flags: Vec<_> = flags.chain([format!("--data-dir={}", dir.display())]).collect();
    let (well, said) = snapshot(&["restore", text(file)], &flags);
    assert!(well, "{said}");
    dir.join("member")
}

/// A member that was restored from a snapshot, has overwritten `k9` since, and is stopped; and that
/// snapshot.
fn spoiled(wal_dir: Option<&Path>) -> (Cluster, PathBuf) {
    let cluster = Cluster::prepare(1, &[]);
    let file = cluster.directory().join("backup");
    let old = Cluster::start(1, &[]);
    fs::rename(saved(&old), &file).expect("moved");
    cluster.members[0].add_flags(wal_dir.map(|dir| format!("--wal-dir={}", dir.display())));
    let (well, said) = snapshot(&["restore", text(&file)], &cluster.members[0].flags());
    assert!(well, "{said}");
    cluster.revive(0);
    cluster.members[0].client().put("k9", "spoiled").expect("put");
    cluster.members[0].kill();
    (cluster, file)
}

fn refusal(cluster: &Cluster) -> String {
    let (status, said) = cluster.members[0].run_to_the_end("--log-level=error");
    assert!(!status.success(), "{said}");
    said
}

/// Swapping `member/` serves the backup, and deleting it leaves an empty member. Nothing lies
/// outside it.
#[test]
fn member_is_swapped_and_deleted() {
    let (cluster, file) = spoiled(None);
    let member = cluster.members[0].data.join("member");
    assert_eq!(names(&cluster.members[0].data), ["member"]);
    assert!(member.join("snap").is_file(), "etcd needs a directory there, and so refuses to start");
    let aside = cluster.directory().join("member.old");
    fs::rename(&member, &aside).expect("moved");
    fs::rename(restored_aside(&cluster, &file, "again"), &member).expect("moved");
    cluster.revive(0);
    assert_eq!(cluster.members[0].client().read("k9").expect("read"), Some(base64("v49")));
    let (status, said) = ended(Command::new(SYNOD).arg("recover").arg(&aside));
    assert!(status.success() && said.contains("11 keys"), "{said}");
    cluster.members[0].kill();
    fs::remove_dir_all(&member).expect("removed");
    cluster.revive(0);
    assert_eq!(cluster.members[0].client().read("k9").expect("read"), None);
}

/// A restore that leaves parts of the earlier member in place is refused, and never serves that
/// member's data.
#[test]
fn mixtures_are_refused() {
    let (cluster, file) = spoiled(None);
    let member = cluster.members[0].data.join("member");
    let again = restored_aside(&cluster, &file, "again");
    fs::copy(again.join("identity"), member.join("identity")).expect("copied");
    assert!(refusal(&cluster).contains("mixes restored files"));

    let (cluster, _) = spoiled(None);
    let etcds = fixture("../store/etcd-files/tests/fixtures/restored/member/wal");
    copy(&etcds, &cluster.members[0].data.join("member/wal"));
    assert!(refusal(&cluster).contains("mixes restored files"));

    let wal_dir = tempfile::tempdir().expect("a directory");
    let (cluster, file) = spoiled(Some(wal_dir.path()));
    let member = cluster.members[0].data.join("member");
    fs::remove_dir_all(&member).expect("removed");
    fs::rename(restored_aside(&cluster, &file, "again"), &member).expect("moved");
    assert!(refusal(&cluster).contains("hold different logs"));
    fs::remove_dir_all(wal_dir.path()).expect("removed");
    cluster.revive(0);
    assert_eq!(cluster.members[0].client().read("k9").expect("read"), Some(base64("v49")));
    assert!(names(wal_dir.path()).iter().any(|name| name.starts_with("log-")));
}

/// What a crash leaves of a restore does not start as an empty member, and does not keep the next
/// restore from working.
#[test]
fn an_interrupted_restore_is_repeated() {
    let (cluster, file) = spoiled(None);
    let data = cluster.members[0].data.clone();
    fs::remove_file(data.join("member/identity")).expect("removed");
    fs::rename(data.join("member"), data.join("member.restore")).expect("moved");
    assert!(refusal(&cluster).contains("interrupted restore"));
    let (well, said) = snapshot(&["restore", text(&file)], &cluster.members[0].flags());
    assert!(well, "{said}");
    cluster.revive(0);
    assert_eq!(cluster.members[0].client().read("k9").expect("read"), Some(base64("v49")));
}

/// `--wal-dir` may name the default place in one start and be absent in the next.
#[test]
fn the_default_place_of_the_log_can_be_named() {
    let cluster = Cluster::start(1, &[]);
    cluster.members[0].client().put("k", "v").expect("put");
    cluster.members[0].kill();
    let flag = format!("--wal-dir={}/member/wal/", cluster.members[0].data.display());
    cluster.members[0].start_with(&flag);
    cluster.await_ready();
    assert_eq!(cluster.members[0].client().read("k").expect("read"), Some(base64("v")));
}

/// A directory in the flat layout of c7cbf02 can be examined as it is, and is served whole after
/// its upgrade.
#[test]
fn the_flat_layout_is_upgraded() {
    let cluster = Cluster::prepare(1, &[]);
    let data = cluster.members[0].data.clone();
    copy(&fixture("../tests/data/release-0.1/store/flat"), &data);
    let (status, said) = ended(Command::new(SYNOD).arg("recover").arg(&data));
    assert!(
        status.success() && said.contains("40 keys") && data.join("member").is_file(),
        "{said}"
    );
    for _ in 0..2 {
        cluster.revive(0);
        assert_eq!(cluster.hash(41), json!(1_906_780_580_u32), "the hash that c7cbf02 reported");
        assert_eq!(names(&data), ["member"]);
        cluster.members[0].kill();
    }
}

/// A directory that etcd's tools have restored for other names and addresses starts under any
/// flags, and again.
#[test]
fn directories_of_etcds_tools_start_under_any_flags() {
    let other = format!("--initial-cluster=other=http://127.0.0.1:{}", free_ports(1)[0]);
    let joining = ["--initial-cluster-state=existing", &other];
    let wal_dir = tempfile::tempdir().expect("a directory");
    let elsewhere = format!("--wal-dir={}", wal_dir.path().display());
    for (restored, flags, peer) in [
        ("restored", &[][..], "unix://m0:1"),
        ("restored", &[elsewhere.as_str()], "unix://m0:1"),
        ("restored-3.4", &joining, "http://localhost:2380"),
    ] {
        let cluster = Cluster::prepare(1, flags);
        let data = cluster.members[0].data.clone();
        copy(&fixture("../store/etcd-files/tests/fixtures").join(restored), &data);
        if flags == [&elsewhere] {
            copy(&data.join("member/wal"), wal_dir.path());
            fs::remove_dir_all(data.join("member/wal")).expect("removed");
        }
        let endpoint = cluster.endpoints();
        let ask = |words: &[&str]| {
            ended(
                Command::new(SYNOD)
                    .args(["--user=root:secret", "--endpoints", &endpoint])
                    .args(words),
            )
            .1
        };
        for _ in 0..2 {
            cluster.members[0].start();
            until("the restored key is there", || ask(&["get", "last"]) == "last\nword\n");
            assert!(ask(&["member", "list"]).contains(peer), "the data decides");
            cluster.members[0].kill();
        }
        assert!(data.join("member/etcd/snap/db").exists());
    }
}

/// A directory on which etcd has run is refused and not changed.
#[test]
fn a_used_directory_of_etcd_is_refused() {
    let cluster = Cluster::prepare(1, &[]);
    let data = &cluster.members[0].data;
    copy(&fixture("../store/etcd-files/tests/fixtures/3.7/member"), &data.join("member"));
    assert!(refusal(&cluster).contains("synod migrate --from-dir"));
    assert_eq!(names(&data.join("member")).len(), 2);
}

/// Files with users' data are private. A restore ignores the member's variables, and `status` reads
/// a file without a hash.
#[test]
fn files_are_private_and_scripts_work() {
    let (cluster, file) = spoiled(None);
    let data = &cluster.members[0].data;
    let recovered = cluster.directory().join("recovered");
    assert!(
        ended(Command::new(SYNOD).arg("recover").arg(data).arg("--save").arg(&recovered))
            .0
            .success()
    );
    let stored = ["member", "member/wal"]
        .map(|dir| names(&data.join(dir)).into_iter().map(move |name| data.join(dir).join(name)));
    for path in stored.into_iter().flatten().chain([file.clone(), recovered]) {
        assert_eq!(
            fs::metadata(&path).expect("there").permissions().mode() & 0o077,
            0,
            "{}",
            path.display()
        );
    }

    let mut restore = Command::new(SYNOD);
    restore.args([
        "snapshot",
        "restore",
        text(&file),
        "--name=a",
        "--initial-memory-map-size",
        "1",
    ]);
    restore.envs([
        ("ETCD_NAME", "a"),
        ("ETCD_INITIAL_CLUSTER_STATE", "existing"),
        ("ETCD_DATA_DIR", "other"),
    ]);
    let output = restore.current_dir(cluster.directory()).output().expect("it ends");
    assert!(
        output.status.success() && cluster.directory().join("a.synod/member").exists(),
        "{output:?}"
    );

    let whole = fs::read(&file).expect("readable");
    fs::write(&file, &whole[..whole.len() - 32]).expect("written");
    let (well, said) = snapshot(&["status", text(&file), "-w", "fields"], &[]);
    assert!(well && said.contains("\"Revision\" : 52\n\"Keys\" : 11\n"), "{said}");
}
