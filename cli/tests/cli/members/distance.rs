//! Ordinary operations in the slow profile, with default timeouts. The commands and the witness are
//! as far from the members as the members are from each other.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use synod_rig::slow::{LOOKUP, ROUND_TRIP};

use super::{holds, id_of, list, put, side_by_side, url};
use crate::common::{
    Cluster, Member, Profile, SYNOD, base64, ended, has_slow_profile, quiet, until,
};

/// Prints the addresses of a name, and how long the lookup and a connect to each address take.
const PROBE: &str = r#"
import json, socket, sys, time
def timed(call, *arguments):
    began = time.monotonic()
    try:
        result = call(*arguments)
    except OSError as error:
        result = type(error).__name__
    return {"result": result, "seconds": time.monotonic() - began}
def look_up(name):
    return [found[4][0] for found in socket.getaddrinfo(name, 0, type=socket.SOCK_STREAM)]
def connect(address, port, timeout):
    socket.create_connection((address, port), timeout).close()
    return "connected"
lookup = timed(look_up, sys.argv[1])
first, second = lookup["result"]
print(json.dumps({
    "lookup": lookup,
    "unknown name": timed(look_up, "unknown.slow.test"),
    "first address": timed(connect, first, 2380, 4),
    "open port": timed(connect, second, 2380, 60),
    "closed port": timed(connect, second, 1, 60),
}))
"#;

/// The stories mostly wait, so they share one test.
#[test]
fn a_distant_cluster_is_operated_with_default_timeouts() {
    if !has_slow_profile() {
        return;
    }
    side_by_side([
        ("the profile", the_profile_is_slow as fn()),
        ("commands and a restart", commands_succeed_and_a_member_restarts),
        ("a restore", a_cluster_is_restored),
        ("an addition", a_member_is_added),
        ("a replacement", a_wiped_member_replaces_itself),
        ("a witness", a_pair_fails_over_with_its_witness),
    ]);
}

fn start(count: usize, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start_in(Profile::Slow, count, flags);
    put(&cluster, 0, "before");
    until("all have published", || list(&cluster, 0).iter().all(|it| it["clientURLs"].is_array()));
    cluster
}

/// The other stories would prove nothing in a profile that is fast.
fn the_profile_is_slow() {
    let cluster = start(1, &[]);
    let mut python = cluster.rig().client_command("python3");
    let (status, output) = ended(python.args(["-c", PROBE, "m0.slow.test"]));
    assert!(status.success(), "{output}");
    let probes: Value = serde_json::from_str(&output).expect("JSON");
    assert!(probes["lookup"]["seconds"].as_f64() >= Some(LOOKUP.as_secs_f64()), "{output}");
    for (probe, result, at_least) in [
        ("unknown name", "gaierror", LOOKUP),
        ("first address", "TimeoutError", ROUND_TRIP),
        ("open port", "connected", ROUND_TRIP),
        ("closed port", "ConnectionRefusedError", ROUND_TRIP),
    ] {
        assert_eq!(probes[probe]["result"], result, "{probe}: {output}");
        assert!(probes[probe]["seconds"].as_f64() >= Some(at_least.as_secs_f64()), "{output}");
    }
}

fn commands_succeed_and_a_member_restarts() {
    let cluster = start(3, &[]);
    let status = crate::common::eventually("no member has a fault", || {
        let (is_healthy, status) = cluster.try_client(0, &["status", "--cluster"]);
        is_healthy.then_some(status)
    });
    for member in &cluster.members {
        let endpoint = member.client_url.trim_start_matches("https://");
        assert!(status.contains(endpoint), "{status}");
    }
    let top = cluster.run_client(0, &["top", "--once"]);
    assert!(top.contains("leads"), "{top}");

    let leader = cluster.await_leader();
    assert!(cluster.members[leader].terminate().success());
    put(&cluster, (leader + 1) % 3, "meanwhile");
    cluster.revive(leader);
    holds(&cluster, leader, "meanwhile");
}

fn a_cluster_is_restored() {
    let cluster = start(3, &[]);
    let file = cluster.save_snapshot();
    put(&cluster, 0, "after the snapshot");
    cluster.kill_all();
    for member in &cluster.members {
        super::accidents::restore(member, &file, &cluster.members);
    }
    for member in 0..3 {
        put(&cluster, member, "restored");
        holds(&cluster, member, "before");
    }
    until("the later write is gone", || {
        matches!(cluster.members[0].client().read("after the snapshot"), Ok(None))
    });
}

fn a_member_is_added() {
    let mut cluster = start(2, &[]);
    let new = cluster.prepare_member();
    let peer_urls = format!("--peer-urls={}", url(&cluster, new));
    // A cluster refuses changes until its members have been connected for 5 s.
    until("the learner is added", || {
        let (is_added, output) =
            cluster.try_client(0, &["member", "add", "m2", "--learner", &peer_urls]);
        assert!(is_added || output.contains("unhealthy cluster"), "{output}");
        is_added
    });
    cluster.members[new].start();
    holds(&cluster, new, "before");
    let id = format!("{:x}", id_of(&cluster, 0, new).parse::<u64>().expect("a number"));
    until("the learner is promoted", || {
        let (is_promoted, output) = cluster.try_client(0, &["member", "promote", &id]);
        let is_early =
            output.contains("in sync with leader") || output.contains("unhealthy cluster");
        assert!(is_promoted || is_early, "{output}");
        is_promoted
    });
    // Without the new voter there would be no quorum now.
    cluster.members[0].kill();
    put(&cluster, new, "as a voter");
}

fn a_wiped_member_replaces_itself() {
    let cluster = start(3, &["--auto-replace"]);
    let old_id = id_of(&cluster, 0, 2);
    cluster.members[2].kill();
    fs::remove_dir_all(&cluster.members[2].data).expect("the data directory is removed");
    cluster.members[2].start();
    holds(&cluster, 2, "before");
    put(&cluster, 2, "as a voter");
    assert_ne!(id_of(&cluster, 0, 2), old_id);
    assert_eq!(list(&cluster, 0).len(), 3);
}

fn a_pair_fails_over_with_its_witness() {
    let cluster = Cluster::prepare_in(Profile::Slow, 2, &[]);
    let machine = cluster.rig().add_machine("witness").expect("a machine");
    let certificate = machine.certificate.as_ref().expect("the slow profile has TLS");
    let mut command = machine.command(SYNOD);
    command.args(["witness", &format!("--listen-url=https://{}:2381", machine.address)]);
    command.arg("--data-dir").arg(cluster.directory().join("witness"));
    command.arg("--cert-file").arg(&certificate.file).arg("--key-file").arg(&certificate.key);
    let log = cluster.directory().join("witness.log");
    let _witness = synod_rig::Process::spawn_logged(quiet(&mut command), &log).expect("it starts");
    for member in &cluster.members {
        member.add_flags([
            format!("--witness-url=https://{}:2381", machine.name),
            format!("--witness-trusted-ca-file={}", certificate.authority.display()),
        ]);
    }
    cluster.members.iter().for_each(Member::start);
    put(&cluster, 0, "before");

    super::witness::await_protection(&cluster);
    let leader = cluster.await_leader();
    cluster.members[leader].kill();
    put(&cluster, 1 - leader, "alone");
    holds(&cluster, 1 - leader, "before");
}

/// The other members of basic Paxos take an open slot over after 200 ms. They must not do that to
/// a distant proposer, which needs two round trips for it.
#[test]
fn distant_members_of_basic_paxos_write() {
    let program = synod_rig::Program::synod(SYNOD).with_flags(["--protocol=paxos"]);
    let latency = synod_rig::Latency { delay: Duration::from_millis(200), ..Default::default() };
    let cluster =
        synod_rig::Cluster::builder(&program, 3).relayed(latency).prepare().expect("a cluster");
    cluster.set_local_members(2);
    cluster.start_all().expect("the members start");
    cluster.await_ready().expect("the members serve");
    let put = json!({ "key": base64("seat") });
    for _ in 0..3 {
        cluster.member(2).http().call("/v3/kv/put", &put).expect("the distant member writes");
    }
}
