//! `synod serve` as operators use it: start, requests, stop, restart, and invalid starts.

mod common;
#[path = "serve/long_values.rs"]
mod long_values;

use std::fs;
use std::process::Command;

use common::{Cluster, SYNOD, ended, until};

/// A member keeps acknowledged writes across a graceful stop and a kill, and exits with status 0 when asked to.
#[test]
fn one_member_remembers() {
    let mut cluster = Cluster::start(1, &[]);
    let first = cluster.members[0].client().put("a", "1").expect("put");
    assert!(cluster.members[0].terminate().success(), "{}", cluster.members[0].log());
    assert!(cluster.members[0].log().contains("ready to serve client requests"));
    cluster.revive(0);
    let mut client = cluster.members[0].client();
    assert_eq!(client.read("a").expect("read"), Some(common::base64("1")));
    assert!(client.put("b", "2").expect("put") > first, "revisions go on");
    cluster.members[0].kill();
    cluster.revive(0);
    assert_eq!(cluster.members[0].client().read("b").expect("read"), Some(common::base64("2")));
}

/// The kernel's table of descriptors has its size from the start: growing it would stop a member with several threads.
#[cfg(target_os = "linux")]
#[test]
fn descriptors_are_reserved() {
    let cluster = Cluster::start(1, &[]);
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.members[0].id())).expect("it runs");
    let size = status.lines().find_map(|line| line.strip_prefix("FDSize:")?.trim().parse::<u64>().ok());
    let allowed = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    assert!(size >= Some(allowed.unwrap_or(u64::MAX).min(10_000)), "{size:?} of {allowed:?}");
}

/// Port 0 leaves the choice to the system; the log and the list of members have its choice. Every line of the log says
/// where it comes from, and the shortest limit makes every request a slow one.
#[test]
fn the_system_chooses_the_port() {
    let mut cluster = Cluster::prepare(
        1,
        &[
            "--listen-client-urls=http://127.0.0.1:0",
            "--advertise-client-urls=http://127.0.0.1:0",
            "--warning-unary-request-duration=1us",
        ],
    );
    let member = &mut cluster.members[0];
    member.start();
    let lines = |log: &str| -> Vec<serde_json::Value> {
        log.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    until("it serves", || member.log().contains("ready to serve client requests\",\"address"));
    let log = lines(&member.log());
    let ready = log.iter().find(|line| line["msg"] == "ready to serve client requests").expect("a line");
    let address = ready["address"].as_str().expect("an address").to_owned();
    member.client = address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    member.client().put("a", "1").expect("put");
    let members = member.client().call("/v3/cluster/member/list", &serde_json::json!({})).expect("a list");
    assert_eq!(members["members"][0]["clientURLs"][0], address);
    let log = lines(&member.log());
    assert!(log.iter().any(|line| line["method"] == "/etcdserverpb.KV/Put"), "{log:?}");
    assert!(log.iter().all(|line| line["caller"].as_str().is_some_and(|at| at.contains(".rs:"))), "{log:?}");
}

/// systemd is told when a member serves, and when it stops.
#[test]
fn systemd_is_notified() {
    let cluster = Cluster::prepare(1, &["--log-level=error"]);
    let socket = cluster.folder.path().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&socket).expect("a socket");
    systemd.set_read_timeout(Some(common::PATIENCE)).expect("a timeout");
    let mut member = Command::new(SYNOD);
    member.arg("serve").args(cluster.members[0].flags()).env("NOTIFY_SOCKET", &socket);
    let mut member = member.spawn().expect("it starts");
    let told = || {
        let mut word = [0; 64];
        let length = systemd.recv(&mut word).expect("a message in time");
        String::from_utf8_lossy(&word[..length]).trim().to_owned()
    };
    assert_eq!(told(), "READY=1");
    assert!(Command::new("kill").arg(member.id().to_string()).status().expect("kill").success());
    assert_eq!(told(), "STOPPING=1");
    assert!(member.wait().expect("it ends").success());
}

/// Three members have the same data, tolerate the loss of any one without a client error, and agree.
#[test]
fn three_members_serve_and_lose_one() {
    let mut cluster = Cluster::start(3, &["--heartbeat-interval=50", "--election-timeout=500"]);
    for i in 0..3 {
        cluster.members[i].client().put(&format!("from-{i}"), "x").expect("put");
    }
    for member in &cluster.members {
        assert!(member.client().read("from-0").expect("read").is_some());
    }
    let leader = cluster.await_leader();
    assert!(cluster.members[leader].terminate().success());
    let rest: Vec<usize> = (0..3).filter(|i| *i != leader).collect();
    let mut client = cluster.members[rest[0]].client();
    client.timeout = common::PATIENCE;
    let revision = client.put("after", "y").expect("two of three go on");
    cluster.revive(leader);
    let hashes = cluster.hashes(revision);
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

/// A member that was down for longer than its peers keep their logs gets a snapshot, and agrees with them afterwards.
#[test]
fn a_member_that_was_away_gets_a_snapshot() {
    let flags = [
        "--heartbeat-interval=50",
        "--election-timeout=500",
        "--snapshot-count=10",
        "--snapshot-bytes=1000000",
    ];
    let mut cluster = Cluster::start(3, &flags);
    cluster.members[0].client().put("before", "x").expect("put");
    cluster.members[2].kill();
    let mut client = cluster.members[0].client();
    client.timeout = common::PATIENCE;
    let value = "v".repeat(1_000_000);
    // Raft keeps 16 MiB for lagging members; this is twice as much.
    let mut revision = 0;
    for i in 0..36 {
        // If the stopped member was the leader, a forwarded put has no outcome and is repeated.
        common::until("two of three go on", || match client.put(&format!("large-{}", i % 4), &value) {
            Ok(put) => {
                revision = put;
                true
            }
            Err(_) => false,
        });
    }
    cluster.revive(2);
    let hashes = cluster.hashes(revision);
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    let log = cluster.members[2].log();
    assert!(log.contains("received a peer's snapshot"), "{log}");
    // It restarts from the received snapshot.
    cluster.members[2].kill();
    cluster.revive(2);
    assert_eq!(cluster.members[2].client().read("before").expect("read"), Some(common::base64("x")));
    assert!(cluster.members[2].client().read("large-0").expect("read") == Some(common::base64(value)));
}

/// A folder in use, one of another protocol, and a missing log are refused by name.
#[test]
fn mixed_up_folders_are_refused() {
    let mut cluster = Cluster::start(1, &[]);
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
    let ports = common::free_ports(2);
    vec![
        format!("--listen-client-urls=http://127.0.0.1:{}", ports[0]),
        format!("--advertise-client-urls=http://127.0.0.1:{}", ports[0]),
        format!("--listen-peer-urls=http://127.0.0.1:{}", ports[1]),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", ports[1]),
    ]
}

/// Members of different clusters refuse each other, both log it, and neither accepts the other's messages.
#[test]
fn strangers_are_refused_on_both_sides() {
    let mut cluster = Cluster::prepare(2, &["--heartbeat-interval=50", "--election-timeout=500"]);
    cluster.members[0].start();
    let member = &cluster.members[1];
    let mut wrong = Command::new(SYNOD);
    let log = cluster.folder.path().join("stranger.log");
    wrong
        .arg("serve")
        .arg(format!("--data-dir={}", cluster.folder.path().join("stranger").display()))
        .args(["--name=m1", "--initial-cluster-token=other"])
        .arg(format!("--listen-client-urls=http://127.0.0.1:{}", member.client))
        .arg(format!("--advertise-client-urls=http://127.0.0.1:{}", member.client))
        .arg(format!("--listen-peer-urls=http://127.0.0.1:{}", member.peer))
        .arg(format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", member.peer))
        .arg(format!(
            "--initial-cluster=m0=http://127.0.0.1:{},m1=http://127.0.0.1:{}",
            cluster.members[0].peer, member.peer
        ))
        .stderr(fs::File::create(&log).expect("a log"));
    let mut stranger = common::quiet(&mut wrong).spawn().expect("started");
    until("both sides have said it", || {
        let theirs = fs::read_to_string(&log).unwrap_or_default();
        // The ids depend on the token, so the expected member is not at this address; both checks lead to a refusal.
        let refused =
            |text: &str| text.contains("refused a peer's connection") || text.contains("the peer refused");
        refused(&cluster.members[0].log()) && refused(&theirs)
    });
    assert!(!cluster.members[0].is_healthy(), "a majority of strangers is none");
    stranger.kill().expect("killed");
    stranger.wait().expect("gone");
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
    common::quiet(&mut command).env("ETCD_NAME", "b");
    let child = command.output().expect("it ends");
    assert!(String::from_utf8_lossy(&child.stderr).contains("conflicting environment variable ETCD_NAME"));
}

/// Scripts take the second word as the release; the commit follows it.
#[test]
fn the_version_names_the_release_and_the_commit() {
    let version = env!("SYNOD_VERSION");
    assert_eq!(version.split(' ').next(), Some(env!("CARGO_PKG_VERSION")));
    for (argument, line) in
        [("--version", format!("synod {version}")), ("version", format!("synod version: {version}"))]
    {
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
    let mut cluster = Cluster::prepare(1, &[]);
    let taken = std::net::TcpListener::bind(("127.0.0.1", cluster.members[0].client)).expect("bound");
    let (status, said) = cluster.members[0].run_to_the_end("--log-level=info");
    assert!(
        !status.success() && said.contains("cannot listen on") && said.contains("--listen-client-urls"),
        "{said}"
    );
    assert!(!cluster.members[0].data.exists());
    drop(taken);
    cluster.revive(0);
}
