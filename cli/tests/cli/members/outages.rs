//! Outages of the network between members: of one network of two, and short ones with a long
//! election timeout.

use std::time::{Duration, Instant};

use serde_json::json;
use synod_rig::{Latency, Program};

use super::put;
use crate::common::{Cluster, SYNOD, base64, until};

/// A member's metric, added up over its peers.
fn sum(member: &synod_rig::Member, metric: &str) -> u64 {
    let page = member.http().get("/metrics").expect("metrics").text();
    let samples = page.lines().filter(|line| line.starts_with(metric));
    samples
        .map(|line| line.rsplit(' ').next().expect("a value").parse::<u64>().expect("a count"))
        .sum()
}

/// The network in use stops delivering anything between all members. They move to the other one,
/// and take writes.
#[test]
fn members_switch_to_their_second_network() {
    let program = Program::synod(SYNOD);
    let builder = synod_rig::Cluster::builder(&program, 3).relayed(Latency::default());
    let cluster = builder.second_network().start().expect("a cluster");
    cluster.heal();
    for member in cluster.members() {
        until("both networks work", || sum(&member, "synod_peer_unreachable_addresses") == 0);
    }

    cluster.partition(|member| member);
    for member in cluster.members() {
        until("a write succeeds", || {
            member.http().call("/v3/kv/put", &json!({ "key": base64("key") })).is_ok()
        });
        until("one address of each peer is lost", || {
            sum(&member, "synod_peer_unreachable_addresses") == 2
        });
    }
    // On a busy machine, a connection may time out before the other address overtakes it. It is
    // then dialled again, which does not count as a switch.
    let switches = "synod_peer_address_switches_total";
    assert!(cluster.members().iter().any(|member| sum(member, switches) > 0));
}

/// A member whose connections have all closed is isolated only after the election timeout, if that
/// is set.
#[test]
fn the_election_timeout_delays_isolation() {
    let cluster = Cluster::start(3, &["--election-timeout=4000"]);
    let leader = cluster.await_leader();
    let survivor = &cluster.members[(leader + 1) % 3];
    let client = survivor.client().with_header("Grpc-Metadata-hasleader", "true");
    let mut watch = client.watch(&json!({ "key": base64("key") }));
    watch.next_with("\"created\":true");

    // Only the second kill takes the quorum away.
    cluster.members[(leader + 2) % 3].kill();
    let outage_began = Instant::now();
    cluster.members[leader].kill();
    watch.next_with("etcdserver: no leader");
    assert!(outage_began.elapsed() >= Duration::from_secs(4), "after {:?}", outage_began.elapsed());
    until("the member is isolated", || survivor.metric("synod_isolated") == Some(1));
}

/// A watch that requires a leader outlives an outage that is shorter than the election timeout.
#[test]
fn a_short_outage_ends_no_watch() {
    let cluster = Cluster::prepare(3, &["--election-timeout=50000"]);
    // This member wins the first election without waiting for the long timeout.
    cluster.members[0].add_flags(["--election-timeout=2000"]);
    cluster.start_all();
    cluster.await_ready();
    let client = cluster.members[1].client().with_header("Grpc-Metadata-hasleader", "true");
    let mut watch = client.watch(&json!({ "key": base64("key") }));
    watch.next_with("\"created\":true");

    cluster.members[0].kill();
    cluster.members[2].kill();
    // This is the outage: far longer than the three heartbeats after which a member without the
    // flag is isolated.
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(cluster.members[1].metric("synod_isolated"), Some(0));
    assert_eq!(cluster.members[1].metric("etcd_server_has_leader"), Some(1));
    cluster.revive(0);
    put(&cluster, 0, "key");
    watch.next_with("\"events\"");
}
