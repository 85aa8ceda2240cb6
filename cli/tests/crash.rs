//! Kills one, two and all members under load: acknowledged writes remain, revisions never decrease, and all members
//! agree.
//!
//! Also, an isolated leader does not renew leases.
//!
//! The ordinary run has five rounds; `just crash` sets `SYNOD_CRASH_ROUNDS=50`. Prints how long each new leader took.

mod common;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use common::{Cluster, SYNOD, base64, ended, until};
use serde_json::json;

const ELECTION: Duration = Duration::from_millis(500);
/// Frequent snapshots and checkpoints of the log, so that kills interrupt them, too.
const FLAGS: [&str; 5] = [
    "--heartbeat-interval=50",
    "--election-timeout=500",
    "--snapshot-count=100",
    "--snapshot-bytes=4096",
    "--log-level=warn",
];
const WRITERS: usize = 6;

/// The acknowledged writes: value and revision by key.
type Acknowledged = Arc<Mutex<BTreeMap<String, (String, i64)>>>;

/// An isolated leader does not renew a lease, because its unknown successor may let it expire.
#[test]
fn an_isolated_leader_renews_no_lease() {
    for protocol in ["raft", "multipaxos", "primary-backup"] {
        let mut cluster = Cluster::start(3, &[&format!("--protocol={protocol}"), "--log-level=error"]);
        let leader = cluster.await_leader();
        let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.members[leader].client);
        let lease = |words: &[&str]| {
            let mut command = Command::new(SYNOD);
            ended(command.arg("lease").args(words).args([&endpoint, "--command-timeout=2"])).1
        };
        let granted = lease(&["grant", "100"]);
        let id = granted.split_whitespace().nth(1).expect("its id");
        assert!(lease(&["keep-alive", "--once", id]).contains("keepalived"), "{protocol}");
        (0..3).filter(|at| *at != leader).for_each(|at| cluster.members[at].kill());
        let answer = lease(&["keep-alive", "--once", id]);
        assert!(!answer.contains("keepalived"), "{protocol}: {answer}");
    }
}

/// See the module's documentation.
#[test]
fn no_acknowledged_write_is_lost() {
    let rounds = std::env::var("SYNOD_CRASH_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(5);
    let mut cluster = Cluster::start(3, &FLAGS);
    let acknowledged = Acknowledged::default();
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..WRITERS)
        .map(|number| {
            let ports: Vec<u16> = cluster.members.iter().map(|member| member.client).collect();
            let (acknowledged, stop) = (acknowledged.clone(), stop.clone());
            thread::spawn(move || {
                let mut newest = 0;
                common::write(number, &ports, &stop, |key, value, revision| {
                    assert!(revision > newest, "revision {revision} after {newest}");
                    newest = revision;
                    acknowledged.lock().expect("sound").insert(key, (value, revision));
                });
            })
        })
        .collect();
    let mut takeovers = Vec::new();
    let mut seed = 0x5eed_u64;
    for round in 0..rounds {
        // Some load between the faults, measured in writes instead of time.
        let before = acknowledged.lock().expect("sound").len();
        until("writes are acknowledged", || acknowledged.lock().expect("sound").len() > before + 100);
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
        // Members restart in a varying order.
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        thread::sleep(Duration::from_millis(seed >> 57));
        for victim in &victims {
            cluster.members[*victim].start();
        }
        cluster.await_ready();
    }
    stop.store(true, Ordering::Relaxed);
    writers.into_iter().for_each(|writer| writer.join().expect("a writer saw a revision go back"));

    let acknowledged = acknowledged.lock().expect("sound");
    let newest = acknowledged.values().map(|(_, revision)| *revision).max().expect("some writes");
    for member in &cluster.members {
        let mut client = member.client();
        client.timeout = common::PATIENCE;
        let all = json!({ "key": "AA==", "range_end": "AA==" });
        let reply = client.call("/v3/kv/range", &all).expect("a range of everything");
        let found: BTreeMap<&str, (&str, i64)> = reply["kvs"]
            .as_array()
            .expect("keys")
            .iter()
            .filter_map(|kv| {
                Some((kv["key"].as_str()?, (kv["value"].as_str()?, common::number(&kv["mod_revision"]))))
            })
            .collect();
        for (key, (value, revision)) in acknowledged.iter() {
            let kept = found.get(base64(key).as_str());
            assert_eq!(kept, Some(&(base64(value).as_str(), *revision)), "{key} at {}", member.name);
        }
    }
    let hashes = cluster.hashes(newest);
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    takeovers.sort();
    let ratio = |span: &Duration| span.as_secs_f64() / ELECTION.as_secs_f64();
    println!(
        "{rounds} rounds, {} acknowledged writes; a new leader after {:.2} (median), {:.2} (worst) election timeouts",
        acknowledged.len(),
        takeovers.get(takeovers.len() / 2).map_or(0.0, ratio),
        takeovers.last().map_or(0.0, ratio),
    );
    // An idle machine needs two timeouts; this one may run other tests.
    assert!(takeovers.iter().all(|span| *span < ELECTION * 20), "{takeovers:?}");
}

/// The time until another member reports that it leads.
fn takeover(cluster: &Cluster, old: usize) -> Duration {
    let started = Instant::now();
    until("a new leader", || cluster.leader().is_some_and(|leader| leader != old));
    started.elapsed()
}
