//! Everything that fills a member's buffers, all at once under a memory limit.

use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use serde_json::json;
use synod_api::Method;
use synod_core::Rng;

use super::take_turn;
use crate::common::grpc::{call_all, field};
use crate::common::load::StopOnDrop;
use crate::common::memory_limit::start_within;
use crate::common::{Cluster, Member, Process, base64, eventually, has_slow_profile, until};

const LIMIT_BYTES: usize = 128 << 20;

/// The memory that the kernel cannot take back from a process.
fn anonymous_bytes(process: &Process) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.rig.child.id()));
    let status = status.expect("the member runs");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("a figure");
    line.trim().trim_end_matches(" kB").parse::<usize>().expect("a number") << 10
}

/// Puts keys with values that do not compress.
fn fill(port: u16, prefix: &str, count: usize, value_bytes: usize) {
    let mut rng = Rng::new(1);
    let mut put = |number| {
        let value: Vec<u8> =
            (0..value_bytes / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
        [field(1, format!("{prefix}{number:04}").as_bytes()), field(2, &value)].concat()
    };
    for first in (0..count).step_by(20) {
        let puts: Vec<_> = (first..first + 20).map(&mut put).collect();
        assert!(call_all(port, Method::Put, &puts).iter().all(|(code, _)| *code == 0));
    }
}

/// JSON clients render a shared event each for itself, and then read nothing. A client that reads
/// still gets its events and values.
#[test]
fn stalled_json_clients_make_room() {
    if !has_slow_profile() {
        return;
    }
    let cluster = Cluster::prepare(1, &["--log-level=error", "--election-timeout=5000"]);
    let member = &cluster.members[0];
    let process = start_within(member, LIMIT_BYTES);
    until("the member serves", || member.is_healthy());
    let create = json!({ "key": base64("big") });
    let _stalled: Vec<_> = (0..40).map(|_| member.client().watch(&create)).collect();
    let mut reading = member.client().watch(&create);
    let value = "x".repeat(1 << 20);
    let revisions = [(); 3].map(|()| member.client().put("big", &value).expect("a put"));
    reading.next_with(&format!(r#""mod_revision":"{}""#, revisions[2]));
    assert_eq!(member.client().read("big").expect("a read"), Some(base64(value)));
    assert!(anonymous_bytes(&process) < LIMIT_BYTES);
}

/// A peer needs a transfer, while watchers resume and large pages wait for their clients. Each of
/// the three would fill the limit. Every client gets all its data.
#[test]
fn a_leader_stays_within_its_limit() {
    let _turn = take_turn();
    // It needs user and mount namespaces too.
    if !has_slow_profile() {
        return;
    }
    let cluster = Cluster::prepare(3, &["--log-level=error", "--election-timeout=5000"]);
    let mut processes: Vec<_> =
        cluster.members.iter().map(|member| start_within(member, LIMIT_BYTES)).collect();
    let is_leader = |member: &Member| member.metric("etcd_server_is_leader") == Some(1);
    let leads = eventually("a member leads", || cluster.members.iter().position(is_leader));
    let lags = (leads + 1) % 3;
    let leader = &cluster.members[leads];
    drop(processes.remove(lags));
    fill(leader.client, "watched/", 200, 2000);
    let last = leader.client().put("watched/end", "the end").expect("a put");
    fill(leader.client, "long/", 1400, 100_000);
    processes.push(start_within(&cluster.members[lags], LIMIT_BYTES));

    let has_ended = AtomicBool::new(false);
    let peak = thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut peak = 0;
            while !has_ended.load(Relaxed) {
                peak = processes.iter().map(anonymous_bytes).fold(peak, usize::max);
                thread::sleep(Duration::from_millis(10));
            }
            peak
        });
        let stop = StopOnDrop(&has_ended);
        let watch = |number: usize| {
            // Watchers with different ranges share no events.
            let end = base64(format!("watched0{number}"));
            let create =
                json!({ "key": base64("watched/"), "range_end": end, "start_revision": 1 });
            leader.client().watch(&create).next_with(&format!(r#""mod_revision":"{last}""#));
        };
        let read_page = || {
            let range =
                json!({ "key": base64("long/"), "range_end": base64("long0"), "limit": 20 });
            let mut page = leader.client().open("/v3/kv/range", &range);
            thread::sleep(Duration::from_secs(1));
            let bytes = io::copy(&mut page.by_ref(), &mut io::sink()).expect("the whole page");
            assert!(bytes > 2_000_000);
        };
        thread::scope(|clients| {
            (0..500).for_each(|number| drop(clients.spawn(move || watch(number))));
            (0..100).for_each(|_| drop(clients.spawn(read_page)));
        });
        until("the peer has caught up", || cluster.members[lags].is_healthy());
        drop(stop);
        sampler.join().expect("it samples")
    });
    assert!(peak < LIMIT_BYTES, "a member has taken {} MiB", peak >> 20);
}
