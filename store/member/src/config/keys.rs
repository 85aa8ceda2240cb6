//! The keys of etcd's configuration file that are not simply the name of a flag.
//!
//! A key is written as its path in lower case, because etcd ignores case. Keys without hyphens are
//! fields of etcd's configuration struct that have no name of their own in the file, and are read
//! from it all the same.

use super::flags;

/// The meaning of a key in the configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// It contains other keys.
    Section,
    /// It sets this flag.
    Flag(&'static str),
    /// It does nothing in etcd either, or tunes something that Synod does not have.
    NoEffect,
    /// The key is unknown, and in a section that restricts access. Ignoring it could allow access
    /// that the operator meant to deny.
    Unenforced,
    /// It is unknown.
    Unknown,
}

use Meaning::{Flag, NoEffect, Section};

const KEYS: &[(&str, Meaning)] = &[
    ("client-transport-security", Section),
    ("client-transport-security.allowed-cn", Flag("client-cert-allowed-cn")),
    ("client-transport-security.allowed-hostname", Flag("client-cert-allowed-hostname")),
    ("client-transport-security.crl-file", Flag("client-crl-file")),
    ("client-transport-security.skip-client-san-verification", NoEffect),
    ("peer-transport-security", Section),
    ("peer-transport-security.allowed-cn", Flag("peer-cert-allowed-cn")),
    ("peer-transport-security.allowed-hostname", Flag("peer-cert-allowed-hostname")),
    ("socket-options", Section),
    ("socket-options.reuse-address", Flag("socket-reuse-address")),
    ("socket-options.reuse-port", Flag("socket-reuse-port")),
    ("discovery-config", Section),
    ("discovery-config.token", Flag("discovery-token")),
    ("discovery-config.client", Section),
    ("discovery-config.client.endpoints", Flag("discovery-endpoints")),
    ("discovery-config.client.dial-timeout", Flag("discovery-dial-timeout")),
    ("discovery-config.client.request-timeout", Flag("discovery-request-timeout")),
    ("discovery-config.client.keepalive-time", Flag("discovery-keepalive-time")),
    ("discovery-config.client.keepalive-timeout", Flag("discovery-keepalive-timeout")),
    ("discovery-config.client.max-request-bytes", NoEffect),
    ("discovery-config.client.max-recv-bytes", NoEffect),
    ("discovery-config.client.secure", Section),
    ("discovery-config.client.secure.cacert", Flag("discovery-cacert")),
    ("discovery-config.client.secure.cert", Flag("discovery-cert")),
    ("discovery-config.client.secure.key", Flag("discovery-key")),
    ("discovery-config.client.secure.insecure-transport", Flag("discovery-insecure-transport")),
    (
        "discovery-config.client.secure.insecure-skip-tls-verify",
        Flag("discovery-insecure-skip-tls-verify"),
    ),
    ("discovery-config.client.auth", Section),
    ("discovery-config.client.auth.username", Flag("discovery-user")),
    ("discovery-config.client.auth.password", Flag("discovery-password")),
    ("grpc-additional-server-options", NoEffect),
    ("listenpeerurls", Flag("listen-peer-urls")),
    ("listenclienturls", Flag("listen-client-urls")),
    ("listenclienthttpurls", Flag("listen-client-http-urls")),
    ("listenmetricsurls", Flag("listen-metrics-urls")),
    ("advertisepeerurls", Flag("initial-advertise-peer-urls")),
    ("advertiseclienturls", Flag("advertise-client-urls")),
    ("hostwhitelist", Flag("host-whitelist")),
    ("clienttlsinfo", Section),
    ("clienttlsinfo.crlfile", Flag("client-crl-file")),
    ("clienttlsinfo.allowedcn", Flag("client-cert-allowed-cn")),
    ("clienttlsinfo.allowedhostname", Flag("client-cert-allowed-hostname")),
    ("peertlsinfo", Section),
    ("peertlsinfo.crlfile", Flag("peer-crl-file")),
    ("peertlsinfo.allowedcn", Flag("peer-cert-allowed-cn")),
    ("peertlsinfo.allowedhostname", Flag("peer-cert-allowed-hostname")),
    ("peertlsinfo.localaddr", Flag("local-address")),
    ("clientautotls", NoEffect),
    ("peerautotls", NoEffect),
    ("flagsexplicitlyset", NoEffect),
    ("serverfeaturegate", NoEffect),
    ("zaploggerbuilder", NoEffect),
];

/// The flags whose value is a duration. In the file, etcd takes these as nanoseconds only.
const DURATIONS: &[&str] = &[
    "backend-batch-interval",
    "compact-hash-check-time",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "discovery-dial-timeout",
    "discovery-keepalive-time",
    "discovery-keepalive-timeout",
    "discovery-request-timeout",
    "downgrade-check-time",
    "grpc-keepalive-interval",
    "grpc-keepalive-min-time",
    "grpc-keepalive-timeout",
    "raft-read-timeout",
    "raft-write-timeout",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// The flags for which a zero in the file means the default. A program that serializes etcd's whole
/// configuration struct writes zero for the fields that it has not set.
const ZERO_IS_DEFAULT: &[&str] = &[
    "auth-token-ttl",
    "bcrypt-cost",
    "max-concurrent-streams",
    "max-request-bytes",
    "max-txn-ops",
    "self-signed-cert-validity",
    "snapshot-bytes",
    "snapshot-count",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// The meaning of a path such as `peer-transport-security.cert-file`.
pub(super) fn meaning(path: &str) -> Meaning {
    let path = path.to_lowercase();
    if let Some((_, meaning)) = KEYS.iter().find(|(key, _)| *key == path) {
        return *meaning;
    }
    let flag = |name: &str| flags::find(name).map(|flag| Flag(flag.name));
    match path.split_once('.') {
        None => flag(&path).unwrap_or(Meaning::Unknown),
        Some(("client-transport-security", key)) => flag(key).unwrap_or(Meaning::Unenforced),
        Some(("peer-transport-security", key)) => {
            // Many files repeat the prefix within the section.
            flag(&format!("peer-{}", key.strip_prefix("peer-").unwrap_or(key)))
                .unwrap_or(Meaning::Unenforced)
        }
        // etcd overwrites these, or they would only loosen its checks.
        Some((
            "clienttlsinfo" | "peertlsinfo",
            "certfile"
            | "keyfile"
            | "clientcertfile"
            | "clientkeyfile"
            | "insecureskipverify"
            | "skipclientsanverify"
            | "localaddr",
        )) => NoEffect,
        Some(("clienttlsinfo" | "peertlsinfo" | "discovery-config", _)) => Meaning::Unenforced,
        Some(_) => Meaning::Unknown,
    }
}

pub(super) fn is_duration(flag: &str) -> bool {
    DURATIONS.contains(&flag.strip_prefix("experimental-").unwrap_or(flag))
}

pub(super) fn zero_is_default(flag: &str) -> bool {
    ZERO_IS_DEFAULT.contains(&flag.strip_prefix("experimental-").unwrap_or(flag))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every flag that the tables name exists.
    #[test]
    fn the_tables_name_flags() {
        let mapped = KEYS
            .iter()
            .filter_map(|(_, meaning)| if let Flag(name) = meaning { Some(name) } else { None });
        for name in mapped.chain(DURATIONS).chain(ZERO_IS_DEFAULT) {
            assert!(flags::find(name).is_some(), "{name}");
        }
    }
}
