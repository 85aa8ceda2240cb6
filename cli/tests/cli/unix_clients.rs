//! The commands against members that serve their clients at Unix sockets.

use std::process::Command;

use crate::common::authority::Authority;
use crate::common::{Cluster, Process, SYNOD, ended};

/// Starts a member that also listens at `socket` in the cluster's directory, and advertises only
/// that.
fn start_at(cluster: &Cluster, scheme: &str, socket: &str) -> String {
    let member = &cluster.members[0];
    let url = format!("{scheme}://{}", cluster.directory().join(socket).display());
    member.add_flags([
        format!("--listen-client-urls=http://{},{url}", member.endpoint()),
        format!("--advertise-client-urls={url}"),
    ]);
    member.start();
    cluster.await_ready();
    url
}

/// A command that runs in the cluster's directory, with its endpoint in the environment.
fn command(cluster: &Cluster, endpoint: &str, line: &str) -> Command {
    let mut command = Command::new(SYNOD);
    command
        .current_dir(cluster.directory())
        .env("ETCDCTL_ENDPOINTS", endpoint)
        .args(line.split(' '));
    command
}

#[track_caller]
fn output(cluster: &Cluster, endpoint: &str, line: &str) -> String {
    let (status, output) = ended(&mut command(cluster, endpoint, line));
    assert!(status.success(), "{line} at {endpoint}: {output}");
    output
}

/// Each spelling that etcdctl accepts reaches the socket.
#[test]
fn all_spellings_work() {
    let cluster = Cluster::prepare(1, &[]);
    let url = start_at(&cluster, "unix", "localhost:1");
    let one_slash = url.replace("unix://", "unix:");
    for endpoint in
        [url.as_str(), &one_slash, "unix://localhost:1", "unix:localhost:1", "unix://./localhost:1"]
    {
        let health = output(&cluster, endpoint, "endpoint health");
        assert!(health.starts_with(&format!("{endpoint} is healthy")), "{health}");
    }
}

/// Unary calls, streams, and the commands that follow the members' URLs all use the socket.
#[test]
fn commands_work() {
    let cluster = Cluster::prepare(1, &[]);
    let url = start_at(&cluster, "unix", "member.sock");
    let run = |line| output(&cluster, "unix:member.sock", line);
    run("put key value");
    assert_eq!(run("get key"), "key\nvalue\n");
    for line in
        ["endpoint status --cluster", "endpoint health --cluster", "endpoint hashkv --cluster"]
    {
        assert!(run(line).contains(&url), "{line}");
    }
    let top = run("top --once --every=0.1");
    assert!(top.contains("member.sock") && !top.contains("silent"), "{top}");
    run("snapshot save saved.db");
    assert!(cluster.directory().join("saved.db").exists());
    assert!(run("lock name echo locked").contains("locked"));
    let mut watch = Process::piped(&mut command(&cluster, &url, "watch key --rev=1"));
    assert_eq!(watch.lines(3), "PUT key value");

    let other = Cluster::prepare(1, &[]);
    let destination = start_at(&other, "unix", "member.sock");
    let _mirror =
        Process::piped(&mut command(&cluster, &url, &format!("make-mirror {destination}")));
    crate::common::until("the key is mirrored", || {
        output(&other, &destination, "get key").contains("value")
    });
}

/// The load generator has connections of its own.
#[cfg(feature = "lab")]
#[test]
fn bench_works() {
    let cluster = Cluster::prepare(1, &[]);
    let url = start_at(&cluster, "unix", "member.sock");
    output(&cluster, &url, "bench load put --connections=2 --requests=20 --warmup=0");
    assert!(cluster.members[0].metric("etcd_mvcc_put_total") >= Some(20));
}

/// `unixs` always means TLS, and `unix` does with a TLS flag. The certificate is verified.
#[test]
fn tls_works() {
    let cluster = Cluster::prepare(1, &[]);
    let [certificate, key] =
        Authority::new(cluster.directory(), "ca").sign(cluster.directory(), "server");
    Authority::new(cluster.directory(), "stranger");
    cluster.members[0]
        .add_flags([format!("--cert-file={certificate}"), format!("--key-file={key}")]);
    let url = start_at(&cluster, "unixs", "member.sock");
    for endpoint in [url.as_str(), "unixs:member.sock", "unix:member.sock"] {
        output(&cluster, endpoint, "put key value --cacert=ca.pem");
    }
    let (status, error) = ended(&mut command(&cluster, &url, "get key --cacert=stranger.pem"));
    assert!(!status.success() && error.contains("TLS handshake"), "{error}");
}

/// The errors name the socket's full path, and say whether it is missing or unused.
#[test]
fn errors_name_the_socket() {
    let cluster = Cluster::prepare(1, &[]);
    drop(
        std::os::unix::net::UnixListener::bind(cluster.directory().join("stale.sock"))
            .expect("a socket"),
    );
    for (endpoint, expected) in [
        ("unix://missing.sock", "/missing.sock does not exist"),
        ("unix://stale.sock", "no server listens at the Unix socket /"),
        ("unix://", "the path of the socket is missing"),
    ] {
        let (status, error) = ended(&mut command(&cluster, endpoint, "get key"));
        assert!(!status.success() && error.contains(expected), "{error}");
    }
}
