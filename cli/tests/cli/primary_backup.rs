//! Primary-backup with real processes: synchronous replication loses nothing when members are
//! killed; asynchronous replication reports possible losses.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::common::load::{Acknowledged, Load};
use crate::common::{CallError, Client, Cluster, base64, eventually, until};

const FLAGS: [&str; 4] = [
    "--protocol=primary-backup",
    "--snapshot-count=100",
    "--snapshot-bytes=4096",
    "--log-level=warn",
];

fn flags(more: &'static str) -> Vec<&'static str> {
    FLAGS.iter().copied().chain([more]).collect()
}

/// All pairs of a member, without a fence.
fn contents(client: &mut Client) -> BTreeMap<String, String> {
    let all = json!({ "key": "AA==", "range_end": "AA==", "serializable": true });
    let reply = client.call("/v3/kv/range", &all).expect("a range of everything");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let pairs = reply["kvs"].as_array().into_iter().flatten();
    pairs.map(|kv| (text(&kv["key"]), text(&kv["value"]))).collect()
}

fn lost(acknowledged: &Acknowledged, held: &BTreeMap<String, String>) -> usize {
    acknowledged
        .iter()
        .filter(|(key, (value, _))| held.get(&base64(key)) != Some(&base64(value)))
        .count()
}

/// Synchronous: a backup, the primary, and all three are killed under load, and every member has
/// every acknowledged write.
#[test]
fn sync_loses_nothing() {
    let cluster = Cluster::start(3, &flags("--replication=sync"));
    let load = Load::start(&cluster);
    load.await_writes();
    for round in 0..3 {
        let primary = cluster.await_leader();
        let victims = [vec![(primary + 1) % 3], vec![primary], vec![0, 1, 2]][round].clone();
        victims.iter().for_each(|victim| cluster.members[*victim].kill());
        if victims.len() < 3 {
            load.await_writes();
        }
        victims.iter().for_each(|victim| cluster.members[*victim].start());
        cluster.await_ready();
        load.await_writes();
    }
    let acknowledged = load.stop();
    for member in &cluster.members {
        let mut client = member.client();
        until("the member holds all", || lost(&acknowledged, &contents(&mut client)) == 0);
    }
    println!("{} acknowledged writes, none lost", acknowledged.len());
}

/// Asynchronous: the primary is killed under load, and a backup takes over without access to its
/// disk. Linearizable reads are then refused with the reason. The old primary returns, all members
/// agree, and the lost writes are counted.
#[test]
fn async_reports_possible_losses() {
    let cluster = Cluster::start(3, &flags("--replication=async"));
    let load = Load::start(&cluster);
    load.await_writes();
    let old = cluster.await_leader();
    assert!(
        cluster.members[old].client().read("w0-00000000").is_ok(),
        "nothing is lost: reads are linearizable"
    );
    cluster.members[old].kill();
    until("another takes over", || cluster.leader().is_some_and(|leader| leader != old));
    load.await_writes();
    let acknowledged = load.stop();
    let survivor = (old + 1) % 3;
    match cluster.members[survivor].client().read("w0-00000000") {
        Err(CallError::Refused(said)) => {
            assert!(format!("{said:?}").contains("after-loss"), "{said:?}")
        }
        other => panic!("a linearizable read after a loss was answered: {other:?}"),
    }
    cluster.revive(old);
    let held = eventually("all hold the same", || {
        let held: Vec<_> =
            cluster.members.iter().map(|member| contents(&mut member.client())).collect();
        held.iter().all(|other| *other == held[0]).then_some(held)
    });
    println!(
        "{} acknowledged writes, {} of them lost",
        acknowledged.len(),
        lost(&acknowledged, &held[0])
    );
}
