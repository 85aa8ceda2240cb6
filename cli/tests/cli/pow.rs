//! Proof of work with real processes: the behaviour that only this protocol has. `family.rs` tests
//! the rest.

use std::fs;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use synod_front::contract::Level;

use crate::common::browser::Browser;
use crate::common::{Client, Cluster, base64, eventually, installed_or_skip, number, synod, until};

/// The shortest block interval.
const QUICK: [&str; 4] =
    ["--log-level=warn", "--protocol=pow", "--block-spacing=250ms", "--confirmations=2"];

fn client(cluster: &Cluster, member: usize) -> Client {
    cluster.members[member].client().with_header("synod-consistency", Level::Eventual.name())
}

/// The height of a member's best block, and the store's revision at it.
fn standing(cluster: &Cluster, member: usize) -> (i64, i64) {
    let status =
        || cluster.members[member].client().call("/v3/maintenance/status", &json!({})).ok();
    let status = eventually("a member says where it stands", status);
    (number(&status["raftIndex"]), number(&status["header"]["revision"]))
}

/// Two members mine separately, each without a connection to the other. When they are connected,
/// the one with less work reorganizes: its revision decreases, its watch is cancelled with that
/// reason, and its acknowledged writes are mined again. The responses carried the number of
/// confirmations.
#[test]
fn a_reorganisation_is_reported() {
    let cluster = Cluster::start(2, &QUICK);
    cluster.members[1].kill();
    let mut first = client(&cluster, 0);
    for key in ["a", "b", "c"] {
        assert_eq!(first.put_for_header(key, "alone", "synod-confirmations"), "2");
    }
    assert_eq!(first.read("c").expect("read"), Some(base64("alone")));
    let read = first.post("/v3/kv/range", json!({ "key": base64("c") }).to_string()).expect("read");
    assert_eq!(
        read.header("synod-confirmations"),
        None,
        "a read's answer says nothing of the kind"
    );
    let (height, revision) = standing(&cluster, 0);
    cluster.members[0].kill();
    // The other member, alone as well, finds more than twice as many blocks, which is more work at
    // any difficulty.
    cluster.revive(1);
    until("the other chain is longer", || standing(&cluster, 1).0 > height + 25);
    let (_, other_revision) = standing(&cluster, 1);
    assert!(other_revision < revision, "nothing was written there");
    cluster.members[1].kill();

    cluster.members[0].start();
    until("the first shows its own chain", || standing(&cluster, 0).1 >= revision);
    let mut watch = cluster.members[0].client().watch(&json!({ "key": base64("a") }));
    watch.next_with("\"created\":true");
    cluster.members[1].start();
    let canceled = watch.next_with("\"canceled\":true");
    assert!(canceled.contains("rolled back applied writes"), "{canceled}");
    cluster.members[0].await_log("a reorganisation rolls back");
    // The acknowledged writes return to the pool of pending commands and are mined again.
    for member in 0..2 {
        for key in ["a", "b", "c"] {
            until("the commands of the losing branch are mined again", || {
                client(&cluster, member).read(key).is_ok_and(|found| found == Some(base64("alone")))
            });
        }
    }
}

/// A member that lost its disk starts with the same flags and an empty folder, catches up by
/// itself, and serves clients.
#[test]
fn a_lost_disk_is_replaced_by_an_empty_one() {
    let cluster = Cluster::start(3, &QUICK);
    client(&cluster, 2).put("before", "1").expect("acknowledged");
    cluster.members[2].kill();
    fs::remove_dir_all(&cluster.members[2].data).expect("removed");
    cluster.revive(2);
    until("it has caught up", || {
        client(&cluster, 2).read("before").is_ok_and(|found| found == Some(base64("1")))
    });
    client(&cluster, 2).put("after", "2").expect("acknowledged");
    until("the others hear of it", || {
        client(&cluster, 0).read("after").is_ok_and(|found| found == Some(base64("2")))
    });
}

/// Values out of range are refused with the allowed range; a chain keeps its block interval, and a
/// start with another one is refused; a member that does not mine follows.
#[test]
fn flags_are_refused_by_name() {
    let cluster = Cluster::prepare(1, &["--log-level=warn", "--protocol=pow"]);
    for (flag, why) in [
        ("--confirmations=0", "expected a whole number from 1 to 100"),
        ("--confirmations=1.5", "expected a whole number from 1 to 100"),
        ("--block-spacing=10ms", "expected a duration from 250ms to 1h"),
        ("--block-spacing=soon", "not a duration"),
        ("--mining-hashes=9999999", "expected a whole number from 0 to 8192"),
    ] {
        let (status, output) = cluster.members[0].run_to_the_end(flag);
        assert!(
            !status.success() && output.contains(flag) && output.contains(why),
            "{flag}: {output}"
        );
    }
    cluster.members[0].start_with("--block-spacing=250ms");
    until("it serves", || client(&cluster, 0).put("a", "1").is_ok());
    cluster.members[0].kill();
    let (status, output) = cluster.members[0].run_to_the_end("--block-spacing=300ms");
    assert!(
        !status.success() && output.contains("--block-spacing must keep its original value"),
        "{output}"
    );
    cluster.members[0].start_with("--mining-hashes=0");
    until("it shows what it had", || {
        client(&cluster, 0).read("a").is_ok_and(|found| found == Some(base64("1")))
    });
}

/// `synod chain` finds the blocks of a key, also behind more blocks than one response holds. Its
/// hashes can be recomputed.
#[test]
fn the_chain_shows_the_block_of_a_write() {
    let cluster = Cluster::start(1, &QUICK);
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    let mut client = client(&cluster, 0);
    client.put("coin/1", "mine").expect("acknowledged");
    for _ in 0..2 {
        client.put("large", &"x".repeat(600_000)).expect("acknowledged");
    }
    assert!(synod(&[&endpoints, "del", "--prefix", "coin/", "--command-timeout=40s"]).0);
    let (_, said) = synod(&[&endpoints, "chain", "coin/1", "-w", "json"]);
    let chain: Value = serde_json::from_str(&said).expect(&said);
    let blocks = chain["blocks"].as_array().expect("blocks");
    assert_eq!(
        blocks.iter().map(|it| it["writes"][0].clone()).collect::<Vec<_>>(),
        ["del coin/..coin0", "put coin/1"]
    );
    assert_eq!(chain["verified"], chain["height"]);
    for block in blocks {
        let header = block["header"].as_str().expect("hexadecimal");
        let bytes: Vec<u8> = (0..80)
            .map(|at| u8::from_str_radix(&header[2 * at..][..2], 16).expect("a byte"))
            .collect();
        let hash: String = Sha256::digest(Sha256::digest(bytes))
            .iter()
            .rev()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert!(
            block["hash"] == hash
                && hash.starts_with("00")
                && block["confirmations"].as_u64() >= Some(2),
            "{block}"
        );
    }
    let (is_found, said) = synod(&[&endpoints, "chain", "other"]);
    assert!(!is_found && said.contains("no block from 1 to"), "{said}");

    let raft = Cluster::start(1, &[]);
    let (has_chain, said) = synod(&["chain", "--endpoints", &raft.endpoints()]);
    assert!(!has_chain && said.contains("this member runs raft"), "{said}");
}

#[test]
fn the_dashboard_says_miner() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::start(1, &QUICK);
    let mut browser = Browser::start(1200, 900);
    browser.open(&format!("http://127.0.0.1:{}/dashboard", cluster.members[0].client));
    browser.until("document.querySelector('li h2 span')?.textContent === 'miner'");
}
