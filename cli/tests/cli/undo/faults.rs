//! Undos during other clients' writes, lost replies, failovers and interruptions.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use serde_json::{Value, json};
use synod_core::Rng;

use super::{SKIPPED, command, contents, delete, delete_prefix, exits, fill, put, range_of, write};
use crate::common::load::StopOnDrop;
use crate::common::{
    Client, Cluster, Process, Signal, base64, eventually, is_full_run, number, relay, synod, until,
};

const MARKER: &str = "the former value";

/// Starts a relay that runs `interfere` just before it forwards the undo's first transaction. If
/// `loses_reply`, it closes the connection instead of forwarding the reply.
fn intercept(port: u16, loses_reply: bool, interfere: impl Fn() + Send + Sync + 'static) -> u16 {
    let has_interfered = AtomicBool::new(false);
    let requests: relay::Forward = Arc::new(move |mut from, mut to| {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = from.read(&mut buffer)?;
            let data = &buffer[..length];
            let is_txn = data.windows(MARKER.len()).any(|window| window == MARKER.as_bytes());
            let is_first_txn = is_txn && !has_interfered.swap(true, SeqCst);
            if is_first_txn {
                interfere();
            }
            let is_cut = is_first_txn && loses_reply;
            if is_cut {
                from.shutdown(std::net::Shutdown::Write)?;
            }
            to.write_all(data)?;
            if is_cut {
                until("the write is applied", || {
                    Client::at(port).read("/k/kept").is_ok_and(|value| value.is_some())
                });
            }
            if length == 0 || is_cut {
                return Ok(());
            }
        }
    });
    relay::start(port, requests, relay::unchanged())
}

/// A key that is created and deleted while the transaction is in flight passes its guard. The undo
/// deletes it again, even if the reply is lost.
#[test]
fn a_deletion_during_the_transaction_is_kept() {
    let cluster = &Cluster::start(1, &[]);
    let port = cluster.members[0].client;
    let client = &mut cluster.members[0].client();
    for loses_reply in [false, true] {
        write(client, &[put("/k/kept", MARKER), put("/k/brief", MARKER)]);
        let mistake = write(client, &[delete_prefix("/k/")]);
        let relay = intercept(port, loses_reply, move || {
            write(&mut Client::at(port), &[put("/k/brief", "new")]);
            write(&mut Client::at(port), &[delete("/k/brief")]);
        });
        let (_, output) =
            synod(&["undo", &mistake.to_string(), &format!("--endpoints=127.0.0.1:{relay}")]);
        let skipped = format!("skip /k/brief: changed in revision {}\n", mistake + 2);
        assert!(output.starts_with(&skipped), "{output}");
        assert!(output.contains("1 key recreated, 1 key skipped"), "{output}");
        assert_eq!(contents(client, "/k/"), [(base64("/k/kept"), base64(MARKER))].into());
    }
}

/// A lease that ends after it was checked costs only its own keys.
#[test]
fn a_lease_that_ends_during_the_undo_is_skipped() {
    let cluster = &Cluster::start(1, &[]);
    let port = cluster.members[0].client;
    let client = &mut cluster.members[0].client();
    client.call("/v3/lease/grant", &json!({ "ID": 5, "TTL": 3600 })).expect("a lease");
    let leased = json!({ "request_put": { "key": base64("/k/leased"), "lease": 5 } });
    write(client, &[put("/k/kept", MARKER), leased]);
    write(client, &[delete_prefix("/k/")]);
    let relay = intercept(port, false, move || {
        Client::at(port).call("/v3/lease/revoke", &json!({ "ID": 5 })).expect("a revocation");
    });
    let (_, output) = synod(&["undo", "3", &format!("--endpoints=127.0.0.1:{relay}")]);
    assert!(output.starts_with("skip /k/leased: its lease 5 has ended\n"), "{output}");
    assert_eq!(contents(client, "/k/"), [(base64("/k/kept"), base64(MARKER))].into());
}

const KEYS: usize = 1200;
const WRITERS: usize = 3;
/// Few operations in a transaction make an undo long enough to interrupt it.
const TXN_OPS: usize = 4;

/// Makes a call at one member after another, until it succeeds.
fn call_any(cluster: &Cluster, first: usize, path: &str, request: &Value) -> Value {
    let mut members = cluster.members.iter().cycle().skip(first);
    eventually(path, || members.next()?.client().call(path, request).ok())
}

/// Changes some of this writer's keys, each once, until `stop`. Returns their last contents.
fn write_concurrently(
    cluster: &Cluster,
    prefix: &str,
    writer: usize,
    mut rng: Rng,
    deletes: bool,
    stop: &AtomicBool,
) -> BTreeMap<String, Option<String>> {
    let mut written = BTreeMap::new();
    // At least half of the keys stay untouched.
    for _ in 0..KEYS / WRITERS / 2 {
        let key =
            format!("{prefix}{}", rng.below((KEYS / WRITERS) as u64) as usize * WRITERS + writer);
        if written.contains_key(&base64(&key)) {
            continue;
        }
        let mut value = Some(base64("later"));
        call_any(cluster, writer, "/v3/kv/txn", &json!({ "success": [put(&key, "later")] }));
        if deletes && rng.below(2) == 0 {
            call_any(cluster, writer, "/v3/kv/txn", &json!({ "success": [delete(&key)] }));
            value = None;
        }
        written.insert(base64(key), value);
        if stop.load(SeqCst) {
            break;
        }
    }
    written
}

/// Undoes a mistake while others write. The first attempt loses the leader, and then gets a
/// signal. Returns whether both faults came before the undo had finished.
fn undo_under_faults(cluster: &Cluster, seed: u64) -> bool {
    let mut rng = Rng::new(seed);
    let top = &format!("/{seed}/");
    let prefix = &format!("{top}many/");
    let client = &mut cluster.members[0].client();
    fill(client, prefix, KEYS, TXN_OPS);
    write(client, &[put(format!("{top}changed"), "former")]);
    let mut expected = contents(client, top);
    let others = [put(format!("{top}changed"), "mistake"), put(format!("{top}new"), "mistake")];
    let mistake = write(client, &[&others[..], &[delete_prefix(prefix)]].concat());
    let undo = format!("undo {mistake}");

    // A killed undo cannot delete a key again that it has just revived, so nobody deletes then.
    let signal = [Signal::INT, Signal::KILL, Signal::TERM][seed as usize % 3];
    let deletes = signal != Signal::KILL;
    let mut count = range_of(prefix);
    count["count_only"] = true.into();
    let count_keys = || number(&call_any(cluster, 0, "/v3/kv/range", &count)["count"]) as u64;
    let stop = &AtomicBool::new(false);
    let (later, was_interrupted) = std::thread::scope(|scope| {
        let stopping = StopOnDrop(stop);
        let start_writer = |writer| {
            let rng = Rng::new(seed * 100 + writer as u64);
            scope.spawn(move || write_concurrently(cluster, prefix, writer, rng, deletes, stop))
        };
        let writers: Vec<_> = (0..WRITERS).map(start_writer).collect();

        let leader = cluster.await_leader();
        let mut first = Process::start(command(cluster, &undo).stdout(Stdio::null()));
        let failover_at = 100 + rng.below(300);
        until("the undo writes", || first.has_exited() || count_keys() >= failover_at);
        cluster.members[leader].kill();
        let signal_at = count_keys() + 50 + rng.below(200);
        until("the undo continues", || first.has_exited() || count_keys() >= signal_at);
        // The process may exit at any moment, so the signal may fail.
        let _ = first.rig.signal(signal);
        let status = first.wait();
        assert!(!matches!(status.code(), Some(1 | 2 | 101)), "seed {seed}: {status}");

        let mut second = Process::start(command(cluster, &undo).stdout(Stdio::null()));
        cluster.revive(leader);
        assert!(matches!(second.wait().code(), Some(0 | SKIPPED)), "seed {seed}");
        drop(stopping);
        let later: Vec<_> =
            writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect();
        (later, !matches!(status.code(), Some(0 | SKIPPED)))
    });

    let skipped = format!("{} keys skipped\n", later.len());
    for (key, value) in later {
        match value {
            Some(value) => expected.insert(key, value),
            None => expected.remove(&key),
        };
    }
    let found = contents(&mut cluster.members[0].client(), top);
    let is_wrong = |key: &&String| found.get(*key) != expected.get(*key);
    let wrong: Vec<_> = found.keys().chain(expected.keys()).filter(is_wrong).collect();
    assert!(wrong.is_empty(), "seed {seed}: {wrong:?}");
    // Nothing is left to write, and exactly the writers' keys are reported.
    assert!(exits(cluster, SKIPPED, &undo).contains(&skipped), "seed {seed}");
    was_interrupted
}

/// No later write is lost, and every other key has its former value.
#[test]
fn an_undo_survives_writers_failovers_and_interruptions() {
    let cluster = Cluster::start(3, &[&format!("--max-txn-ops={TXN_OPS}")]);
    let seeds = std::env::var("SYNOD_SEEDS").ok().and_then(|seeds| seeds.parse().ok());
    let wanted = seeds.unwrap_or(if is_full_run() { 30 } else { 3 });
    // A seed counts only if its faults have hit an undo in progress.
    let interrupted = (0..wanted * 10).filter(|seed| undo_under_faults(&cluster, *seed));
    assert_eq!(interrupted.take(wanted as usize).count() as u64, wanted);
}
