//! The flags of etcd that Synod does not implement, with the values that it accepts all the same.

use crate::flag::{Flag, Kind, Support};

/// Declares groups of flags that are accepted at any value, each as `"name" = "default"`. The `///`
/// text above a group is a message: it is logged if one of these flags differs from its default.
macro_rules! told {
    ($( $(#[doc = $instead:literal])+ $($name:literal = $default:literal,)+ )*) => {
        &[$({
            const INSTEAD: &str = concat!($($instead),+).trim_ascii();
            &[$( Flag {
                name: $name,
                kind: Kind::of($default),
                default: $default,
                support: Support::Told(INSTEAD),
                help: "",
            } ),+]
        }),*]
    };
}

/// A flag that accepts only `values`, of which the first is its default. `lacks` is the reason in
/// the error for any other value.
const fn only(name: &'static str, values: &'static [&'static str], lacks: &'static str) -> Flag {
    Flag {
        name,
        kind: Kind::Value,
        default: values[0],
        support: Support::Only { values, lacks },
        help: "",
    }
}

/// A switch that cannot be turned off.
const fn always(name: &'static str, lacks: &'static str) -> Flag {
    Flag { kind: Kind::Switch, ..only(name, &["true"], lacks) }
}

const DISCOVERY: &str = "version 2 of the discovery service is not supported: use --discovery-token, --discovery-srv or --initial-cluster";

/// The flags that are accepted only at the listed values.
const REFUSED: &[Flag] = &[
    only(
        "experimental-txn-mode-write-with-shared-buffer",
        &["true", "false"],
        "there is no bbolt backend to tune",
    ),
    always(
        "experimental-initial-election-tick-advance",
        "it is called --initial-election-tick-advance",
    ),
    // If this flag were ignored, each member would create a cluster of one.
    only("discovery", &[""], DISCOVERY),
    only("discovery-proxy", &[""], DISCOVERY),
    only("experimental-enable-v2v3", &[""], "the v2 API is not supported"),
    only("proxy", &["off"], "the v2 proxy is not supported"),
];

/// The flags that change nothing: etcd's inner workings, or something that Synod does otherwise.
const TOLD: &[&[Flag]] = told! {
    /// the log kept for lagging members is bounded in bytes, not in entries
    "snapshot-catchup-entries" = "5000",
    "experimental-snapshot-catchup-entries" = "5000",
    /// the log keeps exactly the segments that a restart needs
    "max-wals" = "5",
    /// there is no bbolt backend to tune
    "backend-batch-interval" = "",
    "backend-batch-limit" = "0",
    "backend-bbolt-freelist-type" = "map",
    "experimental-backend-bbolt-freelist-type" = "map",
    "experimental-bootstrap-defrag-threshold-megabytes" = "0",
    "bootstrap-defrag-threshold-megabytes" = "0",
    /// the memory is not locked: turn swapping off for the same effect
    "experimental-memory-mlock" = "false",
    "memory-mlock" = "false",
    /// clients may ping as often as they like
    "grpc-keepalive-min-time" = "5s",
    /// a silent client is pinged after 60 s, and disconnected after 90 s
    "grpc-keepalive-interval" = "2h",
    "grpc-keepalive-timeout" = "20s",
    /// a peer connection is reopened after 10 s without progress, or 15 s of silence
    "raft-read-timeout" = "5s",
    "raft-write-timeout" = "5s",
    /// compaction paces itself
    "compaction-batch-limit" = "1000",
    "experimental-compaction-batch-limit" = "1000",
    "compaction-sleep-interval" = "10ms",
    "experimental-compaction-sleep-interval" = "10ms",
    /// defragmenting never interrupts the service
    "experimental-stop-grpc-service-on-defrag" = "false",
    /// leases always keep their remaining time when the leader changes
    "experimental-enable-lease-checkpoint" = "false",
    "experimental-enable-lease-checkpoint-persist" = "false",
    /// every acknowledged write is still synced to disk
    "unsafe-no-fsync" = "false",
    /// there is no Go runtime to profile: use perf, which finds the symbols
    "enable-pprof" = "false",
    /// downgrades are not supported
    "downgrade-check-time" = "5s",
    "experimental-downgrade-check-time" = "5s",
    /// the JSON gateway needs no connection to its own member, and so no certificate
    "client-cert-file" = "",
    "client-key-file" = "",
    /// these gates are for parts that Synod does not have
    "experimental-inner-gates" = "false",
    /// the v2 proxy is not supported
    "discovery-fallback" = "exit",
    "proxy-failure-wait" = "5000",
    "proxy-refresh-interval" = "30000",
    "proxy-dial-timeout" = "1000",
    "proxy-write-timeout" = "5000",
    "proxy-read-timeout" = "0",
    /// a dead connection is detected by --discovery-request-timeout
    "discovery-keepalive-time" = "2s",
    "discovery-keepalive-timeout" = "6s",
    /// the log is always structured; see --log-format
    "logger" = "zap",
    /// levels are for the whole log: see --log-level
    "log-package-levels" = "",
    /// use --log-level=debug
    "debug" = "false",
    /// the v2 API is not served, the v3 API is
    "enable-v2" = "false",
    /// there is no v2 store
    "v2-deprecation" = "write-only",
};

/// All flags that Synod does not implement, whether it refuses or ignores their values.
pub(super) fn unsupported() -> impl Iterator<Item = &'static Flag> {
    REFUSED.iter().chain(TOLD.iter().copied().flatten())
}
