//! Settings from the command line: etcd's defaults, and a message for every error.

use std::path::PathBuf;
use std::time::Duration;

use super::{AutoCompaction, Invocation, Settings, parse};

fn settings(words: &[&str]) -> Result<Settings, String> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    match parse(&words, std::iter::empty()) {
        Ok(Invocation::Run(values)) => {
            Settings::from_values(&values, "etcd").map_err(|wrong| wrong.to_string())
        }
        Ok(other) => Err(format!("{other:?}")),
        Err(wrong) => Err(wrong.to_string()),
    }
}

/// Without flags, a member has etcd's defaults: a cluster of one, on the usual ports, in
/// default.etcd.
#[test]
fn defaults_are_etcds() {
    let it = settings(&[]).unwrap();
    assert_eq!(it.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(it.ports.clients[0].to_string(), "http://localhost:2379");
    assert_eq!(it.founding.cluster.members.len(), 1);
    assert_eq!(it.upkeep.quota_bytes, Some(2 << 30));
    assert_eq!(it.upkeep.compaction, AutoCompaction::Off);
    let it = settings(&["--name=x", "--auto-compaction-retention=2"]).unwrap();
    assert_eq!(it.upkeep.compaction, AutoCompaction::Periodic(Duration::from_secs(7200)));
    assert!(it.founding.cluster.members.contains_key("x"));
}

/// An invalid value gets one sentence with the flag and the reason.
#[test]
fn bad_values_are_named() {
    let many = [
        ("--quota-backend-bytes=x", "whole number"),
        ("--max-request-bytes=-1", "from 1"),
        ("--snapshot-count=0", "from 1"),
        ("--max-txn-ops=0", "from 1"),
        (
            "--listen-client-urls=http://127.0.0.1:65536 --advertise-client-urls=http://a:1",
            "out of range",
        ),
        ("--listen-client-urls=http://::1:2379 --advertise-client-urls=http://a:1", "brackets"),
        ("--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls is required"),
        (
            "--listen-client-urls=http://a.example:2379 --advertise-client-urls=http://a:1",
            "not a name",
        ),
        ("--listen-peer-urls=http://localhost:2379", "already used by --listen-client-urls"),
        ("--listen-peer-urls=http://0.0.0.0:2379", "already used by --listen-client-urls"),
        ("--auto-compaction-retention=-1", "non-negative"),
        ("--auto-compaction-retention=-1s", "negative"),
        ("--auto-compaction-mode=revision --auto-compaction-retention=-5", "from 0"),
        ("--auto-compaction-mode=sometimes", "periodic or revision"),
        ("--heartbeat-interval=300", "5 times"),
        ("--election-timeout=60000", "to 50000"),
        ("--heartbeat-interval=0", "from 1"),
        ("--initial-cluster=b=http://localhost:2380", "couldn't find local name"),
        ("--initial-cluster=default=http://h:1", "must be the same"),
        ("--initial-cluster=default=http://localhost:2380,b=http://localhost:2380", "both"),
        ("--initial-cluster-state=old", "new or existing"),
        ("--protocol=zab", "expected raft"),
        ("--log-level=loud", "expected debug"),
        ("--watch-progress-notify-interval=1ms", "at least 100ms"),
        ("--name=", "non-empty"),
        ("--pre-vote=maybe", "true or false"),
        ("--max-snapshots=1", "at least 2"),
        ("--cert-file=c.pem", "--key-file is not"),
        ("--client-cert-auth", "needs TLS"),
        ("--client-cert-auth --cert-file=c --key-file=k", "needs TLS"),
        ("--trusted-ca-file=ca", "needs TLS"),
        ("--client-crl-file=crl", "needs TLS"),
        ("--peer-client-cert-auth --peer-auto-tls", "needs TLS"),
        ("--peer-cert-allowed-cn=a --peer-trusted-ca-file=ca", "needs TLS"),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-cert-allowed-hostname=a",
            "no certificate is required",
        ),
        (
            "--listen-metrics-urls=https://127.0.0.1:1 --auto-tls --client-crl-file=crl",
            "no certificate is required",
        ),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-client-cert-auth --peer-cert-allowed-cn=,",
            "lists no name",
        ),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --peer-trusted-ca-file=ca",
            "cannot be enforced",
        ),
        (
            "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1",
            "needs a certificate",
        ),
        ("--tls-min-version=TLS1.0", "TLS1.2 or TLS1.3"),
        ("--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "mutually exclusive"),
    ];
    for (line, why) in many {
        let words: Vec<&str> = line.split(' ').collect();
        let wrong = settings(&words).unwrap_err();
        assert!(wrong.contains(why), "{line}: {wrong}");
    }
}
