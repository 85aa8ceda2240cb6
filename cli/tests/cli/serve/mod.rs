//! `synod serve` as operators use it: start, requests, stop, restart, and invalid starts.

mod long_values;
mod peer_port_zero;

use std::fs;
use std::process::Command;

use crate::common::{
    Client, Cluster, PATIENCE, Process, SYNOD, Signal, base64, ended, eventually, free_ports,
    quiet, until,
};

/// A member keeps acknowledged writes across a graceful stop and a kill, and exits with status 0
/// when asked to.
#[test]
fn one_member_remembers() {
    let cluster = Cluster::start(1, &[]);
    let first = cluster.members[0].client().put("a", "1").expect("put");
    cluster.members[0].await_log("ready to serve client requests");
    assert!(cluster.members[0].terminate().success(), "{}", cluster.members[0].log());
    cluster.revive(0);
    let mut client = cluster.members[0].client();
    assert_eq!(client.read("a").expect("read"), Some(base64("1")));
    assert!(client.put("b", "2").expect("put") > first, "revisions go on");
    cluster.members[0].kill();
    cluster.revive(0);
    assert_eq!(cluster.members[0].client().read("b").expect("read"), Some(base64("2")));
}

/// The kernel's table of descriptors has its size from the start: growing it would stop a member
/// with several threads.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
fn descriptors_are_reserved() {
    let cluster = Cluster::start(1, &[]);
    let status =
        fs::read_to_string(format!("/proc/{}/status", cluster.members[0].id())).expect("it runs");
    let size =
        status.lines().find_map(|line| line.strip_prefix("FDSize:")?.trim().parse::<u64>().ok());
    let allowed = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    assert!(size >= Some(allowed.unwrap_or(u64::MAX).min(10_000)), "{size:?} of {allowed:?}");
}

/// Port 0 leaves the choice to the system; the log and the list of members have its choice. Every
/// line of the log says where it comes from, and the shortest limit makes every request a slow one.
#[test]
fn the_system_chooses_the_port() {
    let cluster = Cluster::prepare(
        1,
        &[
            "--listen-client-urls=http://127.0.0.1:0",
            "--advertise-client-urls=http://127.0.0.1:0",
            "--warning-unary-request-duration=1us",
        ],
    );
    let member = &cluster.members[0];
    member.start();
    // The last line may be incomplete.
    let lines = || -> Vec<serde_json::Value> {
        let log = member.log_so_far();
        let complete = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        complete.map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    let address = eventually("it serves", || {
        let ready =
            lines().into_iter().find(|line| line["msg"] == "ready to serve client requests")?;
        Some(ready["address"].as_str().expect("an address").to_owned())
    });
    let mut client =
        Client::at(address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port"));
    client.put("a", "1").expect("put");
    let members = client.call("/v3/cluster/member/list", &serde_json::json!({})).expect("a list");
    assert_eq!(members["members"][0]["clientURLs"][0], address);
    until("the put is logged", || {
        lines().iter().any(|line| line["method"] == "/etcdserverpb.KV/Put")
    });
    let log = lines();
    assert!(
        log.iter().all(|line| line["caller"].as_str().is_some_and(|at| at.contains(".rs:"))),
        "{log:?}"
    );
}

/// systemd is told when a member serves, and when it stops.
#[test]
fn systemd_is_notified() {
    let cluster = Cluster::prepare(1, &["--log-level=error"]);
    let socket = cluster.directory().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&socket).expect("a socket");
    systemd.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut member = Process::start(cluster.members[0].command().env("NOTIFY_SOCKET", &socket));
    let told = || {
        let mut word = [0; 64];
        let length = systemd.recv(&mut word).expect("a message in time");
        String::from_utf8_lossy(&word[..length]).trim().to_owned()
    };
    assert_eq!(told(), "READY=1");
    member.signal(Signal::TERM);
    assert_eq!(told(), "STOPPING=1");
    assert!(member.wait().success());
}

/// `NOTIFY_SOCKET` may name a socket in the abstract namespace, and a URL may be listed twice.
#[test]
#[cfg(target_os = "linux")]
fn what_etcd_accepts_from_templates_is_accepted() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let cluster = Cluster::prepare(1, &["--log-level=error"]);
    let member = &cluster.members[0];
    member.configure(|launch| {
        for flag in launch.flags.iter_mut().filter(|flag| flag.contains("-urls=")) {
            let (_, url) = flag.split_once('=').expect("a value");
            *flag = format!("{flag},{url}");
        }
    });
    let name = format!("synod-test/{}", member.client);
    let address = SocketAddr::from_abstract_name(&name).expect("a name");
    let systemd = UnixDatagram::bind_addr(&address).expect("a socket");
    systemd.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let _process = Process::start(member.command().env("NOTIFY_SOCKET", format!("@{name}")));
    let mut message = [0; 64];
    let length = systemd.recv(&mut message).expect("a message in time");
    assert_eq!(&message[..length], b"READY=1\n");
    until("the member serves", || member.is_healthy());
}

/// Three members have the same data, tolerate the loss of any one without a client error, and
/// agree.
#[test]
fn three_members_serve_and_lose_one() {
    let cluster = Cluster::start(3, &[]);
    for (i, member) in cluster.members.iter().enumerate() {
        member.client().put(&format!("from-{i}"), "x").expect("put");
    }
    for member in &cluster.members {
        assert!(member.client().read("from-0").expect("read").is_some());
    }
    let leader = cluster.await_leader();
    assert!(cluster.members[leader].terminate().success());
    let rest: Vec<usize> = (0..3).filter(|i| *i != leader).collect();
    let mut client = cluster.members[rest[0]].client();
    let revision = client.put("after", "y").expect("two of three go on");
    cluster.revive(leader);
    cluster.hash(revision);
}

/// A member that was down for longer than its peers keep their logs gets a snapshot, and agrees
/// with them afterwards.
#[test]
fn a_member_that_was_away_gets_a_snapshot() {
    let flags = ["--snapshot-count=10", "--snapshot-bytes=1000000"];
    let cluster = Cluster::start(3, &flags);
    cluster.members[0].client().put("before", "x").expect("put");
    cluster.members[2].kill();
    let mut client = cluster.members[0].client();
    let value = "v".repeat(1_000_000);
    // Raft keeps 32 MiB for lagging members; this is half as much again.
    let mut revision = 0;
    for i in 0..50 {
        // If the stopped member was the leader, a forwarded put has no outcome and is repeated.
        revision = eventually("two of three go on", || {
            client.put(&format!("large-{}", i % 4), &value).ok()
        });
    }
    cluster.revive(2);
    cluster.hash(revision);
    let log = cluster.members[2].log();
    assert!(log.contains("received a peer's snapshot"), "{log}");
    // It restarts from the received snapshot.
    cluster.members[2].kill();
    cluster.revive(2);
    assert_eq!(cluster.members[2].client().read("before").expect("read"), Some(base64("x")));
    assert!(cluster.members[2].client().read("large-0").expect("read") == Some(base64(value)));
}

/// Followers also keep the entries that an absent member lacks, so it needs no snapshot even if the
/// leader has changed.
#[test]
fn a_short_absence_needs_no_snapshot() {
    let cluster = Cluster::start(3, &[]);
    let value = "v".repeat(1_000_000);
    let put = |member: usize, count| {
        let mut client = cluster.members[member].client();
        let revisions = (0..count).map(|_| eventually("a put", || client.put("k", &value).ok()));
        revisions.max().expect("a put was made")
    };
    cluster.hash(put(0, 3));
    let absent = (cluster.await_leader() + 1) % 3;
    cluster.members[absent].kill();
    let revision = put((absent + 1) % 3, 20);

    let leader = cluster.await_leader();
    let follower = 3 - leader - absent;
    eventually("the follower has all", || cluster.members[follower].client().read("k").ok());
    cluster.members[leader].kill();
    cluster.revive(absent);
    cluster.revive(leader);
    cluster.hash(revision);
    let log = cluster.members[absent].log();
    assert!(!log.contains("received a peer's snapshot"), "{log}");
}

/// A folder in use, one of another protocol, and a missing log are refused by name.
#[test]
fn mixed_up_folders_are_refused() {
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    let mut second = Command::new(SYNOD);
    second.arg("serve").arg(format!("--data-dir={}", member.data.display())).args(other_ports());
    let (status, said) = ended(&mut second);
    assert!(!status.success() && said.contains("in use by another process"), "{said}");
    cluster.members[0].client().put("a", "1").expect("put");
    assert!(cluster.members[0].terminate().success());

    let (status, said) = cluster.members[0].run_to_the_end("--protocol=multipaxos");
    assert!(!status.success() && said.contains("was written by --protocol=raft"), "{said}");

    let member = &cluster.members[0];
    for entry in fs::read_dir(member.data.join("member/wal")).expect("a directory").flatten() {
        if entry.file_name().to_string_lossy().starts_with("log-") {
            fs::remove_file(entry.path()).expect("removed");
        }
    }
    let (status, said) = member.run_to_the_end("--log-level=info");
    assert!(!status.success() && said.contains("lost its log"), "{said}");
}

fn other_ports() -> Vec<String> {
    let ports = free_ports(2);
    vec![
        format!("--listen-client-urls=http://127.0.0.1:{}", ports[0]),
        format!("--advertise-client-urls=http://127.0.0.1:{}", ports[0]),
        format!("--listen-peer-urls=http://127.0.0.1:{}", ports[1]),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", ports[1]),
    ]
}

/// Members of different clusters refuse each other, both log it, and neither accepts the other's
/// messages.
#[test]
fn strangers_are_refused_on_both_sides() {
    let cluster = Cluster::prepare(2, &[]);
    cluster.members[0].start();
    cluster.members[1].start_with("--initial-cluster-token=other");
    for member in &cluster.members {
        // The ids depend on the token, so the expected member is not at this address; both checks
        // lead to a refusal.
        until("it logs a refusal", || {
            ["refused a peer's connection", "the peer refused"]
                .iter()
                .any(|text| member.log_so_far().contains(text))
        });
    }
    assert!(!cluster.members[0].is_healthy(), "a majority of strangers is none");
}

/// An invalid flag ends the program with one sentence that names the flag and the allowed values.
#[test]
fn wrong_flags_get_one_clear_sentence() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("file"), "x").expect("written");
    let ports = other_ports().join(" ");
    let listens_nowhere =
        "--listen-client-urls=http://127.0.0.1:65536 --advertise-client-urls=http://127.0.0.1:1";
    let cases: &[(&str, &str)] = &[
        ("--nmae=x", "did you mean --name?"),
        ("--frobnicate", "flag provided but not defined"),
        ("serve", "not a valid flag"),
        ("--quota-backend-bytes=x", "whole number"),
        ("--max-request-bytes=-1", "--max-request-bytes=-1"),
        ("--auto-compaction-retention=-1h", "negative"),
        (listens_nowhere, "from 1 to 65535"),
        ("--listen-peer-urls=http://127.0.0.1:65536", "from 1 to 65535"),
        ("--listen-peer-urls=http://[::1:2380", "']' is missing"),
        ("--listen-peer-urls=http://localhost:2379", "already used by --listen-client-urls"),
        ("--heartbeat-interval=1000", "at least as 5 times"),
        ("--initial-cluster=a=http://localhost:2380", "couldn't find local name"),
        (&format!("{ports} --initial-cluster-state=existing"), "lists no other member"),
        ("--cert-file=x.pem", "--key-file is not: both are needed"),
        ("--discovery=http://x", "version 2 of the discovery service is not supported"),
        ("--config-file=x.yml", "--config-file=x.yml: No such file"),
        ("--feature-gates=AllGood=true", "unknown gate AllGood"),
        ("--protocol=zab", "expected raft"),
        (&format!("{ports} --data-dir=file"), "not a directory"),
    ];
    for (flags, why) in cases {
        let mut command = Command::new(SYNOD);
        command.arg("serve").args(flags.split(' ')).current_dir(folder.path());
        let (status, said) = ended(&mut command);
        assert!(!status.success() && said.contains(why), "{flags}: {said}");
    }
    let mut command = Command::new(SYNOD);
    command.args(["serve", "--name=a"]);
    quiet(&mut command).env("ETCD_NAME", "b");
    let child = command.output().expect("it ends");
    assert!(
        String::from_utf8_lossy(&child.stderr)
            .contains("conflicting environment variable ETCD_NAME")
    );
}

/// Scripts take the second word as the release; the commit follows it.
#[test]
fn the_version_names_the_release_and_the_commit() {
    let version = env!("SYNOD_VERSION");
    assert_eq!(version.split(' ').next(), Some(env!("CARGO_PKG_VERSION")));
    for (argument, line) in [
        ("--version", format!("synod {version}")),
        ("version", format!("synod version: {version}")),
    ] {
        let (status, output) = ended(Command::new(SYNOD).arg(argument));
        assert!(status.success() && output.lines().next() == Some(&line), "{output}");
    }
}

/// Under the name `etcd` the program has etcd's command line and messages.
#[test]
fn under_the_name_etcd_it_is_etcd() {
    let folder = tempfile::tempdir().expect("a folder");
    let etcd = folder.path().join("etcd");
    std::os::unix::fs::symlink(SYNOD, &etcd).expect("a link");
    let (status, said) = ended(Command::new(&etcd).arg("--version"));
    assert!(status.success() && said.starts_with("etcd Version: 3."), "{said}");
    let (status, said) = ended(Command::new(&etcd).arg("--help"));
    assert!(status.success() && said.contains("--listen-client-urls"), "{said}");
    let (status, said) = ended(Command::new(&etcd).arg("grpc-proxy"));
    assert!(!status.success() && said.contains("not supported"), "{said}");
}

/// A port in use is named in the error, and the data folder is not created.
#[test]
fn a_taken_port_is_named() {
    let cluster = Cluster::prepare(1, &[]);
    let taken =
        std::net::TcpListener::bind(("127.0.0.1", cluster.members[0].client)).expect("bound");
    let (status, said) = cluster.members[0].run_to_the_end("--log-level=info");
    assert!(
        !status.success()
            && said.contains("cannot listen on")
            && said.contains("--listen-client-urls"),
        "{said}"
    );
    assert!(!cluster.members[0].data.exists());
    drop(taken);
    cluster.revive(0);
}
