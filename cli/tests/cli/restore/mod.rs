//! `synod snapshot`: creates a new cluster from the snapshot of another.

mod backup_faults;
mod continuous;
mod directories;
mod from_backup;

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use sha2::{Digest, Sha256};

use crate::common::{CallError, Cluster, SYNOD, base64, ended, number};

/// Runs `synod snapshot`; returns success and output.
fn snapshot(words: &[&str], more: &[String]) -> (bool, String) {
    let (status, said) = ended(Command::new(SYNOD).arg("snapshot").args(words).args(more));
    (status.success(), said)
}

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Saves a snapshot of a member with some history, a lease and a compaction.
fn saved(cluster: &Cluster) -> std::path::PathBuf {
    let mut client = cluster.members[0].client();
    let lease = client.call("/v3/lease/grant", &json!({ "TTL": 3600, "ID": 77 })).expect("a lease");
    assert_eq!(number(&lease["ID"]), 77);
    for round in 0..50 {
        client.put(&format!("k{}", round % 10), &format!("v{round}")).expect("put");
    }
    client
        .call("/v3/kv/put", &json!({ "key": base64("leased"), "value": "", "lease": 77 }))
        .expect("put");
    client.call("/v3/kv/compaction", &json!({ "revision": 20 })).expect("compacted");
    let file = cluster.directory().join("saved");
    let endpoint = cluster.endpoints();
    let (well, said) = snapshot(&["save", text(&file), "--endpoints", &endpoint], &[]);
    assert!(well, "{said}");
    file
}

/// In a drill, a new cluster has the keys, revisions, history and leases of the old one, continues from there,
/// and keeps them across a restart. A member created from another snapshot does not belong to it.
#[test]
fn a_cluster_begins_with_a_snapshot() {
    let old = Cluster::start(1, &[]);
    let file = saved(&old);
    let revision = 52;
    let hash = old.hash(revision);
    let (well, json_output) = snapshot(&["status", text(&file), "-w", "json"], &[]);
    assert!(
        well && json_output.contains("\"revision\":52") && json_output.contains("\"totalKey\":11"),
        "{json_output}"
    );

    let new = Cluster::prepare(3, &[]);
    let stranger = Cluster::start(1, &[]);
    stranger.members[0].client().put("other", "keys").expect("put");
    let other = stranger.directory().join("other");
    let endpoint = stranger.endpoints();
    assert!(snapshot(&["save", text(&other), "--endpoints", &endpoint], &[]).0);
    for (member, file) in new.members.iter().zip([&file, &file, &other]) {
        let (well, said) = snapshot(&["restore", text(file), "--bump-revision=0"], &member.flags());
        assert!(well, "{said}");
    }
    new.start_all();
    new.members[2].await_log("cluster ID mismatch");
    new.members[2].kill();
    fs::remove_dir_all(&new.members[2].data).expect("removed");
    // The file may follow the flags, as for etcdutl.
    let flags_first = [new.members[2].flags(), vec![text(&file).to_owned()]].concat();
    let (well, said) = snapshot(&["restore", "--bump-revision=0"], &flags_first);
    assert!(well && said.contains("added member"), "{said}");
    let etcdutl = new.directory().join("etcdutl");
    std::os::unix::fs::symlink(SYNOD, &etcdutl).expect("a link");
    let (status, said) =
        ended(Command::new(&etcdutl).arg("defrag").arg("--data-dir").arg(&new.members[2].data));
    assert!(status.success() && said.contains("finished defragmenting directory"), "{said}");
    for restart in [false, true] {
        for member in &new.members {
            member.kill();
            member.start();
        }
        new.await_ready();
        let mut client = new.members[2].client();
        assert_eq!(client.read("k9").expect("read"), Some(base64("v49")));
        let lease = client
            .call("/v3/lease/timetolive", &json!({ "ID": 77, "keys": true }))
            .expect("a lease");
        assert_eq!(lease["keys"], json!([base64("leased")]));
        let expected = if restart { revision + 2 } else { revision + 1 };
        assert_eq!(client.put("new", "write").expect("put"), expected);
        assert_eq!(new.hash(revision), hash);
    }
    let members =
        new.members[0].client().call("/v3/cluster/member/list", &json!({})).expect("members");
    assert_eq!(
        members["members"].as_array().expect("members").len(),
        3,
        "none of the old cluster: {members}"
    );
}

/// Files that are not complete snapshots are refused with the reason, as are folders in use and
/// protocols that do not support it; nothing is served from a refused folder.
#[test]
fn invalid_snapshots_are_refused() {
    let old = Cluster::start(1, &[]);
    let file = saved(&old);
    let good = fs::read(&file).expect("the snapshot");
    let new = Cluster::prepare(1, &[]);
    let flags = &new.members[0].flags()[..];
    let refused = |bytes: &[u8], why: &str| {
        fs::write(&file, bytes).expect("written");
        for words in [&["status", text(&file)][..], &["restore", text(&file)]] {
            let more = if words[0] == "restore" { flags } else { &[] };
            let (well, said) = snapshot(words, more);
            assert!(!well && said.contains(why) && said.contains(text(&file)), "{words:?}: {said}");
        }
        assert!(!new.members[0].data.exists(), "nothing was laid out");
    };
    let sealed = |mut bytes: Vec<u8>| {
        let hash = Sha256::digest(&bytes);
        bytes.extend_from_slice(&hash);
        bytes
    };
    refused(b"", "or truncated");
    refused(&good[..good.len() - 1], "no hash at its end");
    refused(&good[512..], "sha256");
    for at in [0, good.len() / 2, good.len() - 1] {
        let mut bad = good.clone();
        bad[at] ^= 1;
        refused(&bad, "sha256");
    }
    refused(&sealed(vec![7; 1024]), "not a snapshot of Synod");
    let mut bolt = vec![0; 4096];
    bolt[16..20].copy_from_slice(&0xed0c_daed_u32.to_le_bytes());
    refused(&sealed(bolt), "page");

    fs::write(&file, &good).expect("written");
    let restore = |more: &[&str]| {
        let more: Vec<String> =
            flags.iter().cloned().chain(more.iter().map(|flag| (*flag).to_owned())).collect();
        snapshot(&["restore", text(&file)], &more)
    };
    for (flag, why) in [
        ("--protocol=multipaxos", "only --protocol=raft"),
        ("--initial-cluster-state=existing", "creates a new cluster"),
        ("--nonsense", "--help"),
    ] {
        let (well, said) = restore(&[flag]);
        assert!(!well && said.contains(why), "{flag}: {said}");
    }
    assert!(restore(&[]).0);
    let (well, said) = restore(&[]);
    assert!(!well && said.contains("not empty or could not be read"), "{said}");
}

/// Clients have continued since the snapshot was saved: a cluster with a raised revision reports
/// their revisions as compacted, and has all keys. Each of the two flags needs the other.
#[test]
fn a_cluster_begins_above_what_clients_have_seen() {
    let old = Cluster::start(1, &[]);
    let file = saved(&old);
    let seen = old.members[0].client().put("later", "lost").expect("put");
    let new = Cluster::prepare(1, &[]);
    let restore = |words: &[&str]| {
        let mut more = new.members[0].flags();
        more.extend(words.iter().map(|word| (*word).to_owned()));
        snapshot(&["restore", text(&file)], &more)
    };
    for (words, why) in [
        (&["--bump-revision=1000"][..], "must be set together"),
        (&["--mark-compacted"], "must be set together"),
        (&["--bump-revision", "-1", "--mark-compacted"], "a whole number"),
        (&["--bump-revision", "9223372036854775807", "--mark-compacted"], "too high"),
    ] {
        let (well, said) = restore(words);
        assert!(!well && said.contains(why), "{words:?}: {said}");
    }
    let (well, said) = restore(&["--bump-revision", "1000", "--mark-compacted=1"]);
    assert!(well, "{said}");
    new.revive(0);
    let mut client = new.members[0].client();
    assert_eq!(client.read("k9").expect("read"), Some(base64("v49")));
    assert_eq!(client.put("new", "write").expect("put"), 52 + 1000 + 1);
    let then = client.call("/v3/kv/range", &json!({ "key": base64("k9"), "revision": seen }));
    let Err(CallError::Refused(why)) = then else { panic!("{then:?}") };
    assert_eq!(why["message"], "etcdserver: mvcc: required revision has been compacted");
}

/// A file in the raw format is still restored.
#[test]
fn an_older_snapshot_is_restored() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/data/release-0.1/store/saved-format-1.db");
    let cluster = Cluster::prepare(1, &[]);
    let (well, said) =
        snapshot(&["restore", text(&file), "--bump-revision=0"], &cluster.members[0].flags());
    assert!(well, "{said}");
    cluster.revive(0);
    assert_eq!(cluster.hash(13), json!(2_794_249_161_u32), "what the old cluster told");
    let leases = cluster.members[0].client().call("/v3/lease/leases", &json!({})).expect("leases");
    assert_eq!(leases["leases"].as_array().map(Vec::len), Some(1));
}
