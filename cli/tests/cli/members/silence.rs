//! Silence is not absence: a start that cannot be undone waits for a peer that has not answered. A
//! paused member stands for one that is far away.

use std::fs;
use std::net::{TcpListener, TcpStream};

use synod_rig::{Port, http};

use super::{holds, put};
use crate::common::{Cluster, Member, until};

const HAS_RUN: &str = "has run before";

fn cluster_with_data() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    (0..3).for_each(|member| put(&cluster, member, "before"));
    cluster
}

fn wipe(member: &Member) {
    member.kill();
    fs::remove_dir_all(&member.data).expect("removed");
}

/// Waits until the member says that it waits for the peer before this step.
fn await_wait(member: &Member, step: &str, peer: &Member) {
    let waiting = format!("waiting for peers before {step}");
    let names_peer = |line: &str| line.contains(&waiting) && line.contains(&peer.peer_url);
    until(&waiting, || member.log_so_far().lines().any(names_peer));
}

/// Two wiped founders are a majority. They wait for the third, and refuse once it has answered.
#[test]
fn wiped_founders_wait_for_the_member_with_the_data() {
    let cluster = cluster_with_data();
    let [survivor, wiped @ ..] = &cluster.members[..] else { unreachable!() };
    survivor.pause();
    wiped.iter().for_each(wipe);
    wiped.iter().for_each(Member::start);
    for member in wiped {
        await_wait(member, "creating the cluster", survivor);
    }

    survivor.resume();
    for member in wiped {
        assert!(!member.await_exit().success());
        assert!(member.log().contains(HAS_RUN), "{}", member.log());
    }
    assert!(survivor.is_running());
}

/// A forced start waits for the others, can be stopped meanwhile, and is refused once one answers.
#[test]
fn a_forced_start_waits_for_silent_members() {
    let cluster = cluster_with_data();
    let [forced, others @ ..] = &cluster.members[..] else { unreachable!() };
    forced.kill();
    others.iter().for_each(Member::pause);
    forced.start_with("--force-new-cluster");
    await_wait(forced, "continuing alone", &others[1]);
    assert!(forced.terminate().success());

    forced.start();
    others.iter().for_each(|member| member.resume());
    assert!(!forced.await_exit().success());
    let error = forced.log_tail(1);
    assert!(error.contains("another member of this cluster is running"), "{error}");
    // The directory may be a copy, and the running members are then those of production.
    assert!(error.contains("--save FILE") && !error.contains("stop "), "{error}");
    put(&cluster, 1, "after");
    holds(&cluster, 2, "before");
}

/// A machine that no longer exists is silent for ever, so the wait ends, and says so.
#[test]
fn founders_continue_without_a_peer_that_stays_silent() {
    let cluster = Cluster::prepare(3, &[]);
    let [silent, founders @ ..] = &cluster.members[..] else { unreachable!() };
    let _accepts_nothing = TcpListener::bind(("127.0.0.1", silent.peer)).expect("free");
    founders.iter().for_each(Member::start);
    founders[0].await_log("peers have stayed silent");
    put(&cluster, 1, "key");
}

/// A health check that always holds a connection to the peer port does not keep the only founder
/// from starting.
#[test]
fn the_only_founder_starts_beside_a_silent_caller() {
    let cluster = Cluster::prepare(1, &[]);
    let founder = &cluster.members[0];
    founder.start();
    let mut callers = Vec::new();
    until("the founder has created its cluster", || {
        // The new connection is open before the old one closes.
        callers.push(TcpStream::connect(("127.0.0.1", founder.peer)));
        callers.drain(..callers.len() - 1);
        founder.data.join("member/identity").exists()
    });
    put(&cluster, 0, "key");
}

/// The port of a dead member, behind a proxy that accepts connections and never answers.
fn silence(member: &Member) -> TcpListener {
    member.kill();
    TcpListener::bind(("127.0.0.1", member.peer)).expect("the port is free")
}

/// Two members restart beside a dead machine, with the check that kubeadm asks for. The dead
/// machine is not asked for its hash: that would take longer than this test waits.
#[test]
fn a_restarted_majority_serves_beside_a_dead_machine() {
    let cluster = Cluster::start(3, &["--feature-gates=InitialCorruptCheck=true"]);
    put(&cluster, 0, "before");
    cluster.kill_all();
    let [dead, alive @ ..] = &cluster.members[..] else { unreachable!() };
    let _silent = silence(dead);
    alive.iter().for_each(Member::start);
    put(&cluster, 1, "after");
    holds(&cluster, 2, "before");
    assert!(alive[0].log().contains("peers have stayed silent"));
}

/// A member that waits for a quorum before it admits clients says so, and is live but not ready,
/// whichever checks a probe leaves out.
#[test]
fn a_member_is_ready_only_when_it_admits_clients() {
    let cluster = Cluster::prepare(2, &["--root-password=sesame"]);
    let member = &cluster.members[0];
    let metrics = Port::reserve().expect("a port");
    member.start_with(&format!("--listen-metrics-urls=http://{}", metrics.address()));
    member.await_log("waiting for a quorum that enables authentication");
    let status = |path| http::Client::new(metrics.address()).get(path).expect("a response").status;
    assert_eq!(["/livez", "/health?serializable=true"].map(status), [200; 2]);
    let probes = ["/readyz?exclude=linearizable_read", "/readyz/serializable_read", "/health"];
    assert_eq!(probes.map(status), [503; 3]);

    cluster.members[1].start();
    member.await_log("ready to serve client requests");
    assert_eq!(probes.map(status), [200; 3]);
}

/// A name that does not resolve proves nothing, so an empty founder waits for it.
#[test]
fn a_failed_lookup_is_silence() {
    let cluster = Cluster::prepare(1, &[]);
    let founder = &cluster.members[0];
    // The label is too long for DNS, so the lookup fails without asking any name server.
    let unknown = format!("http://{}.invalid:2380", "x".repeat(64));
    founder.start_with(&format!(
        "--initial-cluster={}={},b={unknown}",
        founder.name, founder.peer_url
    ));
    founder.await_log("waiting for peers before creating the cluster");
}

/// A member whose peer URL leads nowhere takes part, because it calls its peers back, and says so.
#[test]
fn a_member_that_cannot_be_dialled_takes_part() {
    let cluster = Cluster::prepare(3, &[]);
    let closed = &cluster.members[2];
    let elsewhere = Port::reserve().expect("a port");
    closed.add_flags([format!("--listen-peer-urls=http://{}", elsewhere.address())]);
    cluster.start_all();
    put(&cluster, 2, "with all");
    until("both peers are reported", || {
        let page = closed.client().page("/metrics").unwrap_or_default();
        let is_raised =
            |line: &&str| line.starts_with("synod_peer_cannot_dial{") && line.ends_with(" 1");
        page.lines().filter(is_raised).count() == 2
    });
    closed.await_log("a peer cannot dial this member");

    cluster.members[0].terminate();
    put(&cluster, 1, "with two");
    holds(&cluster, 2, "with two");
}
