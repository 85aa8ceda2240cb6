//! `synod migrate`, and the program under the names of etcd's tools.
//!
//! `following` has what can happen to a source meanwhile, `operator` the flags, files and commands
//! around a migration, and `founding` the other ways in which a new member meets etcd: joining it,
//! and its discovery service. `stopped` has the data directories of a cluster that has crashed.

mod following;
mod founding;
mod operator;
mod stopped;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use serde_json::json;
use synod_rig::Program;

use crate::common::load::StopOnDrop;
use crate::common::{Client, Cluster, SYNOD, base64, ended, etcd_directory, number, quiet, until};

/// Clients that write meanwhile.
const WRITERS: usize = 8;

/// A data folder that a real etcd left, and what etcd said of it.
fn fixture() -> (PathBuf, BTreeMap<String, String>) {
    let folder =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../store/etcd-files/tests/fixtures/3.7");
    let facts = std::fs::read_to_string(folder.join("told.txt")).expect("the facts");
    let facts = facts.lines().filter_map(|line| line.split_once(' '));
    let facts = facts.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    (folder, facts)
}

/// A data folder of etcd is recognised, and becomes a snapshot with the same HashKV. A member does
/// not start in it.
#[test]
fn a_data_folder_of_etcd_is_read() {
    let (folder, facts) = fixture();
    let temporary = tempfile::tempdir().expect("a folder");
    let tool = temporary.path().join("etcdutl");
    std::os::unix::fs::symlink(SYNOD, &tool).expect("a link");
    let file = temporary.path().join("saved.db");

    // An empty folder has no member; that of a member is read whole.
    let empty = temporary.path().join("empty");
    std::fs::create_dir(&empty).expect("a folder");
    let (status, said) = ended(Command::new(&tool).args(["defrag", "--data-dir"]).arg(&empty));
    assert!(!status.success() && said.contains("Error: "), "{said}");

    let (status, said) = ended(
        Command::new(SYNOD).arg("migrate").arg("--from-dir").arg(&folder).arg("--into").arg(&file),
    );
    assert!(status.success() && said.contains("2 users"), "{said}");
    assert!(said.contains("`etcdutl snapshot restore`"), "{said}");
    let (status, said) = ended(Command::new(&tool).arg("hashkv").arg(&file).args(["-w", "json"]));
    assert!(
        status.success() && said.contains(&format!("\"hash\":{}", facts["hashkv"])),
        "{said} {facts:?}"
    );
    let (status, said) =
        ended(Command::new(&tool).args(["snapshot", "status"]).arg(&file).args(["-w", "json"]));
    let expected = format!("\"revision\":{},\"totalKey\":{}", facts["revision"], facts["totalKey"]);
    assert!(status.success() && said.contains(&expected), "{said}");

    let cluster = Cluster::prepare(1, &[]);
    let (status, said) =
        cluster.members[0].run_to_the_end(&format!("--data-dir={}", folder.display()));
    assert!(!status.success() && said.contains("is a data directory of etcd"), "{said}");
    let (status, said) = ended(
        Command::new(SYNOD).args(["migrate", "--into", "x", "--from-dir"]).arg(temporary.path()),
    );
    assert!(!status.success() && said.contains("not an etcd data directory"), "{said}");
    let (status, said) = ended(Command::new(SYNOD).arg("migrate").arg("--from-dir").arg(&folder));
    assert!(status.code() == Some(2) && said.contains("no destination"), "{said}");
}

/// What was written while a cluster was migrated.
struct Written {
    /// The last acknowledged value of each key.
    values: BTreeMap<String, usize>,
    /// The longest time without an acknowledged write.
    pause: Duration,
}

/// Writes to the old cluster, and to the new one once the old one refuses, until `stop`. Counts
/// itself in `arrived` with its first write to the new one.
fn write(writer: usize, old: u16, new: u16, arrived: &AtomicUsize, stop: &AtomicBool) -> Written {
    let mut written = Written { values: BTreeMap::new(), pause: Duration::ZERO };
    let (mut client, mut port) = (Client::at(old), old);
    let mut last = Instant::now();
    let mut value = 0;
    let mut has_arrived = false;
    while !stop.load(Relaxed) {
        let key = format!("w/{writer}/{}", value % 50);
        match client.put(&key, &value.to_string()) {
            Ok(_) => {
                written.pause = written.pause.max(last.elapsed());
                last = Instant::now();
                written.values.insert(key, value);
                value += 1;
                if port == new && !has_arrived {
                    has_arrived = true;
                    arrived.fetch_add(1, Relaxed);
                }
            }
            Err(_) => {
                port = if port == old { new } else { old };
                client = Client::at(port);
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
    written
}

/// Migrates from the cluster at this port while clients write; checks that nothing is lost, and
/// returns the longest pause.
fn migrate(old: u16) -> Duration {
    let new = Cluster::prepare(1, &["--log-level=warn"]);
    let port = new.members[0].client;
    let stop = &AtomicBool::new(false);
    let arrived = &AtomicUsize::new(0);
    let written: Vec<Written> = std::thread::scope(|scope| {
        let ending = StopOnDrop(stop);
        let writers: Vec<_> =
            (0..WRITERS).map(|i| scope.spawn(move || write(i, old, port, arrived, stop))).collect();
        let mut command = Command::new(SYNOD);
        command
            .args(["migrate", "--now", "--from", &format!("127.0.0.1:{old}"), "--"])
            .args(new.members[0].flags());
        // It may take longer than the tests' patience.
        let migrated = quiet(&mut command).output().expect("it runs");
        let said = String::from_utf8_lossy(&migrated.stdout);
        println!("{said}");
        assert!(
            migrated.status.success() && said.contains("on both sides"),
            "{said}{}",
            String::from_utf8_lossy(&migrated.stderr)
        );
        new.revive(0);
        until("all write to the new cluster", || arrived.load(Relaxed) == WRITERS);
        drop(ending);
        writers.into_iter().map(|writer| writer.join().expect("a writer")).collect()
    });
    let mut client = new.members[0].client();
    for (key, value) in written.iter().flat_map(|written| &written.values) {
        assert_eq!(client.read(key).expect("read"), Some(base64(value.to_string())), "{key}");
    }
    let lease = client.call("/v3/lease/timetolive", &json!({ "ID": 77 })).expect("a lease");
    assert_eq!(number(&lease["grantedTTL"]), 3600);

    // The way back.
    let mut old_client = Client::at(old);
    assert!(old_client.put("back", "again").is_err(), "the source refuses writes");
    let (status, said) = ended(Command::new(SYNOD).args([
        "--endpoints",
        &format!("127.0.0.1:{old}"),
        "alarm",
        "disarm",
    ]));
    assert!(status.success(), "{said}");
    old_client.put("back", "again").expect("the source continues");
    written.iter().map(|written| written.pause).max().unwrap_or_default()
}

/// A running cluster is followed and changed over while clients write, without a lost write.
#[test]
fn a_running_cluster_is_migrated() {
    let old = Cluster::start(1, &["--log-level=warn"]);
    old.members[0]
        .client()
        .call("/v3/lease/grant", &json!({ "TTL": 3600, "ID": 77 }))
        .expect("a lease");
    migrate(old.members[0].client);
}

/// A real etcd with `SYNOD_KEYS` keys (a million) is migrated under load, and nothing is lost.
/// Prints the longest pause.
#[test]
#[ignore = "long run: just prove"]
fn a_real_etcd_is_migrated_under_load() {
    let etcd = Cluster::of(Program::etcd(&etcd_directory().join("etcd")).expect("etcd"), 1);
    etcd.revive(0);
    let port = etcd.members[0].client;
    Client::at(port).call("/v3/lease/grant", &json!({ "TTL": 3600, "ID": 77 })).expect("a lease");

    let keys: usize =
        std::env::var("SYNOD_KEYS").map_or(1_000_000, |keys| keys.parse().expect("a number"));
    std::thread::scope(|scope| {
        for filler in 0..WRITERS {
            scope.spawn(move || {
                let mut client = Client::at(port);
                let all: Vec<usize> = (filler..keys).step_by(WRITERS).collect();
                for some in all.chunks(100) {
                    let put = |key: &usize| {
                        let value = format!("value-{key:09}").repeat(6);
                        json!({ "requestPut": { "key": base64(format!("key/{key:09}")), "value": base64(&value) } })
                    };
                    let txn = json!({ "success": some.iter().map(put).collect::<Vec<_>>() });
                    client.call("/v3/kv/txn", &txn).expect("written");
                }
            });
        }
    });
    let pause = migrate(port);
    println!("{keys} keys: the longest pause of a writer was {:.2} s", pause.as_secs_f64());
}
