//! Against a real etcd: it goes on with what was written here, and what it writes is read.
//!
//! `SYNOD_ETCD=DIR cargo test -p synod-etcd-files real:: -- --ignored`, where DIR has etcd and
//! etcdctl, and etcdutl from 3.5 on.

#![allow(clippy::disallowed_methods, reason = "a real etcd needs ports, and time to start")]

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use synod_api::authpb::{Role, User};
use synod_etcd_files::contents::{Auth, Contents};
use synod_etcd_files::directory::{MemberDirectory, Until};
use synod_etcd_files::image::{self, Hash, Image};
use synod_kv::op::{Op, Put, RangeRequest};

use crate::common::{apply, check, fixtures, store, told};

fn tools() -> PathBuf {
    PathBuf::from(
        std::env::var_os("SYNOD_ETCD")
            .expect("SYNOD_ETCD names the folder with etcd, etcdctl and etcdutl"),
    )
}

/// Two neighbouring ports that are free.
fn ports() -> u16 {
    let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (0..100)
        .filter_map(|_| Some(TcpListener::bind("127.0.0.1:0").ok()?.local_addr().ok()?.port()))
        .find(|port| *port < u16::MAX && free(*port) && free(port + 1))
        .expect("a free port")
}

/// Runs a tool; what it printed.
fn run(tool: &str, words: &[&str]) -> String {
    let out = Command::new(tools().join(tool))
        .args(words)
        .env("ETCDCTL_API", "3")
        .output()
        .expect("it runs");
    let (said, wrong) =
        (String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
    assert!(out.status.success(), "{tool} {words:?}: {said}{wrong}");
    said.trim_end().to_owned()
}

/// What restores snapshots and tells their status: etcdutl, or etcdctl before 3.5.
fn offline() -> &'static str {
    if tools().join("etcdutl").exists() { "etcdutl" } else { "etcdctl" }
}

struct Etcd {
    process: Child,
    endpoint: String,
}

impl Etcd {
    fn start(data: &Path, port: u16) -> Etcd {
        let etcd = Etcd::begin(data, port, &format!("one=http://127.0.0.1:{}", port + 1));
        etcd.wait();
        etcd
    }

    /// Starts the cluster's first member, or whose data they are; the cluster may need more to
    /// answer.
    fn begin(data: &Path, port: u16, cluster: &str) -> Etcd {
        let (client, peer) =
            (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
        let me = cluster.split(',').find_map(|member| member.strip_suffix(&format!("={peer}")));
        let mut command = Command::new(tools().join("etcd"));
        command.arg("--data-dir").arg(data).args(["--initial-cluster", cluster]);
        command.args(["--name", me.expect("it is one of them")]);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        let process =
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("etcd starts");
        Etcd { process, endpoint: format!("--endpoints=127.0.0.1:{port}") }
    }

    fn wait(&self) {
        for _ in 0..600 {
            let mut health = Command::new(tools().join("etcdctl"));
            health.env("ETCDCTL_API", "3").args([&self.endpoint, "--user", "root:p", "get", "x"]);
            let health = health.output().expect("it runs");
            if health.status.success() {
                return;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        panic!("etcd does not answer");
    }

    fn ctl(&self, words: &[&str]) -> String {
        run("etcdctl", &[&[&self.endpoint[..], "--user", "root:p"], words].concat())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn number(json: &str, field: &str) -> String {
    let rest =
        json.split_once(&format!("\"{field}\":")).unwrap_or_else(|| panic!("{field}: {json}")).1;
    rest.chars().take_while(|it| it.is_ascii_digit() || *it == '-').collect()
}

/// etcd's tools take a snapshot that was written here, and an etcd that begins with it has every
/// version, every lease and every user; it can be written to until its pages are merged, compacted
/// and defragmented, and the file stays sound.
#[test]
#[ignore = "long run: just prove"]
fn a_real_etcd_goes_on_with_what_was_written() {
    let dir = tempfile::tempdir().expect("a folder");
    let (file, data) = (dir.path().join("saved.db"), dir.path().join("data"));
    let mut store = store(12, 40_000);
    apply(&mut store, &Op::Put(Put { key: "leased".into(), lease: 77, ..Put::default() }));
    let user = User {
        name: "root".into(),
        // `p`, hashed.
        password: Bytes::from("$2a$10$/uaF/uaF/uaF/uaF/uaF/uQ5BjMEbKW00P.CUzJPSvNAS3i6f9Z6a"),
        roles: vec!["root".to_owned()],
        options: None,
    };
    let role = Role { name: "root".into(), key_permission: Vec::new() };
    let auth = Auth {
        enabled: true,
        revision: 4,
        users: [("root".to_owned(), user)].into(),
        roles: [("root".to_owned(), role)].into(),
    };
    let contents = Contents { auth, index: 100, term: 2, ..Contents::of(&store) };
    let mut saved = Image::new(store.freeze_view(), contents).saved();
    std::io::copy(&mut saved, &mut std::fs::File::create(&file).expect("a file"))
        .expect("it is written");

    let (path, data_dir) = (file.to_str().expect("UTF-8"), data.to_str().expect("UTF-8"));
    let ours = image::status(&image::open(&file, Hash::Checked).expect("it is whole"))
        .expect("it is sound");
    let theirs = run(offline(), &["snapshot", "status", path, "-w", "json"]);
    assert_eq!(number(&theirs, "hash"), ours.hash.to_string());
    assert_eq!(number(&theirs, "revision"), ours.revision.to_string());
    assert_eq!(number(&theirs, "totalSize"), ours.total_size.to_string());

    let port = ports();
    let peer = format!("http://127.0.0.1:{}", port + 1);
    let cluster = format!("--initial-cluster=one={peer}");
    let urls = format!("--initial-advertise-peer-urls={peer}");
    run(
        offline(),
        &["snapshot", "restore", path, "--data-dir", data_dir, "--name", "one", &cluster, &urls],
    );
    let etcd = Etcd::start(&data, port);
    let hash = store.view().hash_kv(0).expect("the present can be read");
    let theirs = etcd.ctl(&["endpoint", "hashkv", "-w", "json"]);
    assert_eq!(number(&theirs, "hash"), hash.hash.to_string(), "{theirs}");
    assert_eq!(number(&theirs, "compact_revision"), hash.compact_revision.to_string());
    // An old revision is read as it was.
    let old = store.compacted().max(1) + 100;
    let all = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision: old,
        ..RangeRequest::default()
    };
    let keys = store.range(&all).expect("it is kept").kvs;
    let keys: Vec<_> =
        keys.iter().map(|pair| String::from_utf8_lossy(pair.key).into_owned()).collect();
    let theirs = etcd.ctl(&["get", "", "--from-key", "--keys-only", "--rev", &old.to_string()]);
    assert_eq!(theirs.lines().filter(|line| !line.is_empty()).collect::<Vec<_>>(), keys);
    assert_eq!(etcd.ctl(&["lease", "list"]).lines().count(), 3, "two leases and a headline");

    // Leaves shrink, are merged, and branches with them.
    etcd.ctl(&["del", "--prefix", "key/1"]);
    etcd.ctl(&["put", "key/1", "new"]);
    let revision = number(&etcd.ctl(&["get", "key/1", "-w", "json"]), "revision");
    etcd.ctl(&["compaction", "--physical", &revision]);
    etcd.ctl(&["del", "--prefix", "key/"]);
    etcd.ctl(&["put", "last", "word"]);
    let revision = number(&etcd.ctl(&["get", "last", "-w", "json"]), "revision");
    etcd.ctl(&["compaction", "--physical", &revision]);
    let after = dir.path().join("after.db");
    for _ in 0..2 {
        let _ = std::fs::remove_file(&after);
        etcd.ctl(&["snapshot", "save", after.to_str().expect("UTF-8")]);
        run(offline(), &["snapshot", "status", after.to_str().expect("UTF-8")]);
        let db = image::open(&after, Hash::Checked).expect("it is whole");
        let (store, _) = image::read(&db).expect("it is sound");
        let theirs = etcd.ctl(&["endpoint", "hashkv", "-w", "json"]);
        assert_eq!(
            number(&theirs, "hash"),
            store.view().hash_kv(0).expect("it can be read").hash.to_string()
        );
        etcd.ctl(&["defrag"]);
    }
}

/// The fixtures are made anew with this etcd, and hold what it tells.
#[test]
#[ignore = "long run: just prove"]
fn what_a_real_etcd_leaves_is_read() {
    let dir = tempfile::tempdir().expect("a folder");
    let script = fixtures().join("make.sh");
    let made = Command::new(script).arg(tools()).arg(ports().to_string()).arg(dir.path()).status();
    assert!(made.expect("it runs").success());
    let told = told(dir.path());
    let holding = MemberDirectory::find(dir.path())
        .expect("it is recognised")
        .read(Until::Committed)
        .expect("it is sound");
    check(&holding.store, &holding.contents, &told, "the folder");
    let db = image::open(&dir.path().join("saved.db"), Hash::Checked).expect("it is whole");
    let (store, contents) = image::read(&db).expect("it is sound");
    check(&store, &contents, &told, "the snapshot");
    assert_eq!(store.digest(), holding.store.digest());
}

/// Three members that crash at the same moment: together their folders hold every write that was
/// acknowledged, each what its index says, and none anything else.
#[test]
#[ignore = "long run: just prove"]
fn members_that_crash_together_agree() {
    let dir = tempfile::tempdir().expect("a folder");
    let ports: Vec<u16> = (0..3).map(|_| ports()).collect();
    let members = ports.iter().map(|port| format!("m{port}=http://127.0.0.1:{}", port + 1));
    let cluster = members.collect::<Vec<_>>().join(",");
    let data = |port: &u16| dir.path().join(port.to_string());
    let mut etcds: Vec<Etcd> =
        ports.iter().map(|port| Etcd::begin(&data(port), *port, &cluster)).collect();
    etcds.iter().for_each(Etcd::wait);
    for write in 0..150 {
        etcds[write % 3].ctl(&["put", &format!("k{}", write % 40), &write.to_string()]);
    }
    for etcd in &mut etcds {
        etcd.process.kill().expect("it runs");
    }
    drop(etcds);
    let read = |port: &u16, until| {
        let folder = MemberDirectory::find(&data(port)).expect("it is recognised");
        let holding = folder.read(until).expect("it is sound");
        assert_eq!(holding.contents.members.len(), 3);
        (holding.contents.index, holding.store.revision(), holding.store.digest())
    };
    let mut states: Vec<_> = ports
        .iter()
        .flat_map(|port| [read(port, Until::Committed), read(port, Until::End)])
        .collect();
    states.sort_unstable();
    assert_eq!(states.last().expect("there are six").1, 151, "every write: {states:?}");
    for pair in states.windows(2) {
        assert!(
            pair[0].0 < pair[1].0 || pair[0] == pair[1],
            "the same index, the same state: {states:?}"
        );
    }
}
