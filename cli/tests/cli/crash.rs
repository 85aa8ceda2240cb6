//! Kills one, two and all members under load: acknowledged writes remain, revisions never decrease,
//! and all members agree.
//!
//! Also, an isolated leader does not renew leases.
//!
//! The ordinary run has five rounds; `just prove crash` sets `SYNOD_CRASH_ROUNDS=50`. Prints how
//! long each new leader took.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use synod_core::Rng;

use crate::common::load::Load;
use crate::common::{Cluster, base64, eventually, number, synod, until};

/// Frequent snapshots and checkpoints of the log, so that kills interrupt them, too.
const FLAGS: [&str; 3] = ["--snapshot-count=100", "--snapshot-bytes=4096", "--log-level=warn"];

/// An isolated leader does not renew a lease, because its unknown successor may let it expire.
#[test]
fn an_isolated_leader_renews_no_lease() {
    for protocol in ["raft", "multipaxos", "primary-backup"] {
        let cluster = Cluster::start(3, &[&format!("--protocol={protocol}"), "--log-level=error"]);
        let leader = cluster.await_leader();
        let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[leader].client);
        let lease = |words: &[&str]| synod(&[&["lease", &endpoint], words].concat()).1;
        let granted = lease(&["grant", "100"]);
        let id = granted.split_whitespace().nth(1).expect("its id");
        assert!(lease(&["keep-alive", "--once", id]).contains("keepalived"), "{protocol}");
        (0..3).filter(|at| *at != leader).for_each(|at| cluster.members[at].kill());
        let answer = lease(&["keep-alive", "--once", id, "--command-timeout=1"]);
        assert!(!answer.contains("keepalived"), "{protocol}: {answer}");
    }
}

/// See the module's documentation.
#[test]
fn no_acknowledged_write_is_lost() {
    let rounds =
        std::env::var("SYNOD_CRASH_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(5);
    let cluster = Cluster::start(3, &FLAGS);
    let load = Load::start(&cluster);
    let mut takeovers = Vec::new();
    let mut rng = Rng::new(1);
    for round in 0..rounds {
        load.await_writes();
        let leader = cluster.await_leader();
        let victims: Vec<usize> = match round % 3 {
            0 => vec![leader],
            1 => vec![leader, (leader + 1) % 3],
            _ => vec![0, 1, 2],
        };
        for victim in &victims {
            cluster.members[*victim].kill();
        }
        if victims.len() == 1 {
            takeovers.push(takeover(&cluster, leader));
        }
        // Outages vary in length, so that members return at different stages of an election.
        thread::sleep(Duration::from_millis(rng.next_u64() % 128));
        cluster.start_all();
        cluster.await_ready();
    }
    let acknowledged = load.stop();

    // The keys are in the order in which each writer wrote them.
    let mut last_of_writer = BTreeMap::new();
    for (key, (_, revision)) in &acknowledged {
        let before = last_of_writer.insert(key.split('-').next(), revision);
        assert!(before < Some(revision), "{key} has revision {revision}, after {before:?}");
    }
    let newest = acknowledged.values().map(|(_, revision)| *revision).max().expect("some writes");
    for member in &cluster.members {
        let all = json!({ "key": "AA==", "range_end": "AA==" });
        let reply =
            eventually("a range of everything", || member.client().call("/v3/kv/range", &all).ok());
        let found: BTreeMap<&str, (&str, i64)> = reply["kvs"]
            .as_array()
            .expect("keys")
            .iter()
            .filter_map(|kv| {
                Some((kv["key"].as_str()?, (kv["value"].as_str()?, number(&kv["mod_revision"]))))
            })
            .collect();
        for (key, (value, revision)) in acknowledged.iter() {
            let kept = found.get(base64(key).as_str());
            assert_eq!(
                kept,
                Some(&(base64(value).as_str(), *revision)),
                "{key} at {}",
                member.name
            );
        }
    }
    cluster.hash(newest);
    takeovers.sort();
    println!(
        "{rounds} rounds, {} acknowledged writes; a new leader after {:.2} s (median), {:.2} s (worst)",
        acknowledged.len(),
        takeovers.get(takeovers.len() / 2).map_or(0.0, Duration::as_secs_f64),
        takeovers.last().map_or(0.0, Duration::as_secs_f64),
    );
}

/// The time until another member reports that it leads.
fn takeover(cluster: &Cluster, old: usize) -> Duration {
    let started = Instant::now();
    until("a new leader", || cluster.leader().is_some_and(|leader| leader != old));
    started.elapsed()
}
