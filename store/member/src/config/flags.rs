//! Every flag of etcd 3.4 to 3.7, and how Synod treats it.
//!
//! A flag is *honoured*; or it is accepted only at the values that describe what Synod does anyway,
//! usually etcd's default, and refused otherwise; or it is the `--experimental-*` *twin* of an
//! honoured flag; or it is harmless and logged with a remark. No flag is silently ignored: an error
//! is better than plain text for an operator who enabled TLS.

use super::cluster::DEFAULT_TOKEN;
use super::unsupported::unsupported;
use crate::flag::{Flag, Kind, Support};
use crate::protocol;

/// A table of honoured flags, in groups with a heading in brackets. Above each flag is its line in
/// `--help`, and behind it its default.
macro_rules! honoured {
    ($( [$heading:literal] $( $(#[doc = $help:literal])+ $name:literal = $default:expr, )* )*) => {
        &[$( ($heading, &[$( Flag::honoured($name, $default, concat!($($help),+)) ),*]) ),*]
    };
}

/// The `--experimental-*` twins of honoured flags.
macro_rules! twins {
    ($kind:expr, $($of:literal)*) => {
        &[$( Flag {
            name: concat!("experimental-", $of),
            kind: $kind,
            default: "",
            support: Support::Twin($of),
            help: "",
        } ),*]
    };
}

/// The honoured flags under their headings, in the order of `--help`.
pub(super) const GROUPS: &[(&str, &[Flag])] = honoured! {
    ["Member"]
    /// Name of this member, as in --initial-cluster
    "name" = "default",
    /// Read all settings from a YAML file whose keys are the flag names; other flags and variables
    /// are ignored
    "config-file" = "",
    /// Synod: let ETCD_* variables override the command line, instead of refusing to start; useful
    /// if a container image sets default flags
    "prefer-environment" = "false",
    /// Data directory [default: NAME.synod, or NAME.etcd if the program is run as etcd]
    "data-dir" = "",
    /// Directory for the log, for example on a faster disk [default: DATA-DIR/member/wal]
    "wal-dir" = "",
    /// Synod: the replication protocol; see the list below
    "protocol" = "raft",
    /// Feature gates, as in etcd 3.6 and later: InitialCorruptCheck=true,...
    "feature-gates" = "",

    ["Ports"]
    /// Where to listen for clients (gRPC and JSON on one port)
    "listen-client-urls" = "http://localhost:2379",
    /// Where clients reach this member
    "advertise-client-urls" = "http://localhost:2379",
    /// Where to listen for the other members
    "listen-peer-urls" = "http://localhost:2380",
    /// Where to listen for HTTP; --listen-client-urls then serves only gRPC
    "listen-client-http-urls" = "",
    /// Additional addresses that serve /metrics and health
    "listen-metrics-urls" = "",
    /// Synod: unless --listen-client-urls is set, listen for clients on all addresses. Needs a root
    /// password, --trusted-ca-file, or ALLOW_NONE_AUTHENTICATION=yes
    "listen-everywhere" = "false",
    /// Set SO_REUSEPORT on the listeners
    "socket-reuse-port" = "false",
    /// Set SO_REUSEADDR on the listeners (always on)
    "socket-reuse-address" = "false",
    /// Dial members from the first IP address of --initial-advertise-peer-urls
    "set-member-localaddr" = "false",
    /// Dial members from this IP address
    "local-address" = "",

    ["New cluster"]
    /// Where the other members reach this one
    "initial-advertise-peer-urls" = "http://localhost:2380",
    /// All members: NAME=URL,NAME=URL,... [default: this member alone]
    "initial-cluster" = "",
    /// new, or existing to join a running cluster after `member add`
    "initial-cluster-state" = "new",
    /// Synod: name of the member that creates the cluster. A member without data waits for this
    /// founder, and joins the founder's cluster if it was created with a different
    /// --initial-cluster
    "initial-cluster-founder" = "",
    /// Part of the cluster ID; distinguishes clusters
    "initial-cluster-token" = DEFAULT_TOKEN,

    ["Membership and elections"]
    /// Milliseconds between a leader's heartbeats
    "heartbeat-interval" = "100",
    /// Milliseconds of silence until the leader is replaced; at least 5 heartbeats. If not set, it
    /// adapts to the network, from 3 heartbeats up to the default
    "election-timeout" = "1000",
    /// Refuse membership changes that would lose the quorum
    "strict-reconfig-check" = "true",
    /// Maximum number of learners in the cluster, without read replicas
    "max-learners" = "1",
    /// Synod: as a learner, serve all reads and watches, forward writes, and never be promoted
    /// automatically
    "read-replica" = "false",
    /// Synod: a member that lost its data joins again as a learner, catches up, and takes over its
    /// old vote
    "auto-replace" = "false",
    /// Synod: promote a learner once it has caught up with the leader
    "auto-promote" = "false",
    /// Synod: admit new members that have the cluster token, and obey `synod scale`; needs
    /// --auto-replace
    "auto-scale" = "false",
    /// Continue as a one-member cluster from the data directory, after permanent loss of the quorum
    /// (see `synod recover`)
    "force-new-cluster" = "false",

    ["Storage"]
    /// Size of the store that raises the NOSPACE alarm (0: 2 GiB, below 0: never)
    "quota-backend-bytes" = "0",
    /// periodic or revision
    "auto-compaction-mode" = "periodic",
    /// Old revisions to keep: a duration (periodic; a bare number means hours) or a number of
    /// revisions; 0: off
    "auto-compaction-retention" = "0",
    /// Applied commands between two snapshots; see also --snapshot-bytes
    "snapshot-count" = "10000",
    /// Synod: minimum bytes of applied commands between two snapshots [default: 64 MiB; with pbft
    /// 16 MiB]
    "snapshot-bytes" = "",
    /// Maximum number of snapshot files to keep (0: unlimited); at least 2
    "max-snapshots" = "5",
    /// Synod: memory for caching recently used long values [default: 2 to 32 MiB as needed, at most
    /// 1/16 of the container's limit]
    "value-cache-bytes" = "",

    ["Checks for damage"]
    /// Synod: how fast the scrub reads this member's files to find damage; 0 turns it off [default:
    /// 8 MiB]
    "scrub-bytes-per-second" = "",
    /// Synod: the pause between two passes of the scrub
    "scrub-interval" = "12h",
    /// Compare the data with the other members' before clients are served
    "initial-corrupt-check" = "false",
    /// How often the leader compares all members' data (0s: never)
    "corrupt-check-time" = "0s",
    /// Compare all members' data after compactions
    "compact-hash-check-enabled" = "false",
    /// How often the leader looks for a compaction to check
    "compact-hash-check-time" = "1m",

    ["Clients"]
    /// Maximum number of operations in a transaction
    "max-txn-ops" = "128",
    /// Maximum size of a request
    "max-request-bytes" = "1572864",
    /// Maximum number of streams on a client connection
    "max-concurrent-streams" = "4294967295",
    /// Interval of progress notifications to idle watches
    "watch-progress-notify-interval" = "10m",
    /// Serve the JSON gateway
    "enable-grpc-gateway" = "true",
    /// Origins of the web pages that may call this member, such as https://app.example; * allows
    /// all [default: only the cluster's dashboard]
    "cors" = "",
    /// Host names allowed in plain HTTP requests
    "host-whitelist" = "*",

    ["Users"]
    /// Tokens of users: simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=DURATION;
    /// empty: no logins by password
    "auth-token" = "simple",
    /// Seconds until an unused simple token expires
    "auth-token-ttl" = "300",
    /// Cost of password hashes: 4 to 31; each step doubles the time
    "bcrypt-cost" = "10",
    /// Synod: serve no client until authentication is enabled. If it is disabled, enable it, and
    /// give the user root the password in this file
    "root-password-file" = "",
    /// Synod: as --root-password-file, with the password itself. Prefer ETCD_ROOT_PASSWORD: other
    /// users of the machine can see a command line
    "root-password" = "",

    ["TLS for clients"]
    /// TLS for clients: the server's certificate, with its intermediates (PEM)
    "cert-file" = "",
    /// TLS for clients: the key of --cert-file
    "key-file" = "",
    /// Clients must present a certificate from one of these CAs
    "trusted-ca-file" = "",
    /// The common name in a client's certificate is its user; needs --trusted-ca-file
    "client-cert-auth" = "false",
    /// Revocation list for clients' certificates
    "client-crl-file" = "",
    /// Hosts allowed in a client's certificate
    "client-cert-allowed-hostname" = "",
    /// Synod: common names allowed in a client's certificate (in etcd, only in the configuration
    /// file)
    "client-cert-allowed-cn" = "",
    /// TLS for clients with a certificate that the member generates
    "auto-tls" = "false",

    ["TLS between members"]
    /// TLS between members: this member's certificate
    "peer-cert-file" = "",
    /// TLS between members: the key of --peer-cert-file
    "peer-key-file" = "",
    /// The certificate to present when dialling members [--peer-cert-file]
    "peer-client-cert-file" = "",
    /// The key of --peer-client-cert-file
    "peer-client-key-file" = "",
    /// Members must present a certificate from one of these CAs
    "peer-trusted-ca-file" = "",
    /// Members must present a certificate when they dial; needs --peer-trusted-ca-file
    "peer-client-cert-auth" = "false",
    /// Revocation list for members' certificates
    "peer-crl-file" = "",
    /// Common names allowed in a member's certificate
    "peer-cert-allowed-cn" = "",
    /// Hosts allowed in a member's certificate
    "peer-cert-allowed-hostname" = "",
    /// Do not compare the hosts in a member's certificate with the address it dials from
    "peer-skip-client-san-verification" = "false",
    /// TLS between members with certificates that they generate
    "peer-auto-tls" = "false",

    ["TLS on all ports"]
    /// Years that a generated certificate is valid
    "self-signed-cert-validity" = "1",
    /// Cipher suites for TLS 1.2, by their IANA names [default: all secure ones]
    "cipher-suites" = "",
    /// TLS1.2 or TLS1.3
    "tls-min-version" = "TLS1.2",
    /// TLS1.2 or TLS1.3 [default: TLS1.3]
    "tls-max-version" = "",

    ["Backup and restore"]
    /// Synod: back up continuously to file:///DIRECTORY, s3://BUCKET/PREFIX, gs://, az:// or
    /// https://; the same on all members
    "backup-url" = "",
    /// Synod: minimum time between two uploads, 100ms to 1h. A longer interval costs less, but the
    /// backup then lacks more recent writes
    "backup-interval" = "400ms",
    /// Synod: how far back `synod backup restore` can go, such as 36h or 30d (0: delete nothing)
    "backup-retention" = "7d",
    /// Synod: encrypt the backup with the key in this file; create one with `openssl rand -hex 32`
    "backup-key-file" = "",
    /// Synod: start a new cluster from the continuous backup or the snapshot file at this URL; the
    /// same on all members; ignored by a member with data
    "restore-url" = "",
    /// Synod: restore this revision instead of the newest state
    "restore-revision" = "",
    /// Synod: restore the state at this time, such as 2026-03-01T14:30:00Z or '10m ago'
    "restore-time" = "",
    /// Synod: which cluster to restore, if `synod backup list` shows several
    "restore-cluster" = "",
    /// Synod: which branch to restore, if `synod backup list` shows several
    "restore-branch" = "",
    /// Synod: key file of the backup to restore, if it differs from --backup-key-file; `none` for
    /// an unencrypted backup
    "restore-key-file" = "",
    /// Synod: raise the restored revision by this much and compact there. 0 keeps the revision and
    /// the history for a drill, also with --force-new-cluster [default: skip all revisions that
    /// clients can have seen]
    "restore-bump-revision" = "",

    ["Witness"]
    /// Synod: let either of two members continue alone, with a witness in s3://BUCKET/PREFIX, gs://
    /// or az://, or at the URL of a `synod witness`
    "witness-url" = "",
    /// Synod: the client certificate for a `synod witness`
    "witness-cert-file" = "",
    /// Synod: the key of --witness-cert-file
    "witness-key-file" = "",
    /// Synod: the CAs for the certificate of a `synod witness` [default: those of the system]
    "witness-trusted-ca-file" = "",
    /// Synod: with a witness, how long a planned stop waits until the other member can continue
    /// alone
    "witness-stop-timeout" = "20s",
    /// Synod: let --force-new-cluster continue even if the other member still writes to the witness
    "witness-ignore-holder" = "false",

    ["Logs, metrics and traces"]
    /// debug, info, warn, error, panic or fatal
    "log-level" = "info",
    /// json or console
    "log-format" = "json",
    /// stderr, stdout or files, separated by commas
    "log-outputs" = "default",
    /// Rotate the log file when it grows large
    "enable-log-rotation" = "false",
    /// Rotation: file size in megabytes, and age in days and number of old files to keep (0: all)
    "log-rotation-config-json" = r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0}"#,
    /// Log a warning when applying takes longer than this
    "warning-apply-duration" = "100ms",
    /// A request that takes longer than this is logged
    "warning-unary-request-duration" = "300ms",
    /// basic or extensive
    "metrics" = "basic",
    /// Send a span for each call to an OpenTelemetry collector
    "enable-distributed-tracing" = "false",
    /// The collector, HOST:PORT: OTLP over gRPC in plain text
    "distributed-tracing-address" = "localhost:4317",
    /// The service's name in the traces
    "distributed-tracing-service-name" = "etcd",
    /// This member's name in the traces
    "distributed-tracing-instance-id" = "",
    /// Calls to sample per million; calls from traced clients follow the client's sampling decision
    "distributed-tracing-sampling-rate" = "0",

    ["Discovery"]
    /// Domain whose SRV records list the members of a new cluster
    "discovery-srv" = "",
    /// Suffix of the service name in the SRV records
    "discovery-srv-name" = "",
    /// Token under which a new cluster's members register at a discovery cluster, to find one
    /// another
    "discovery-token" = "",
    /// Endpoints of the discovery cluster
    "discovery-endpoints" = "",
    /// Timeout for connecting to the discovery cluster
    "discovery-dial-timeout" = "2s",
    /// Timeout of a request to the discovery cluster
    "discovery-request-timeout" = "5s",
    /// User at the discovery cluster, as NAME or NAME:PASSWORD
    "discovery-user" = "",
    /// Password of --discovery-user
    "discovery-password" = "",
    /// TLS with the discovery cluster: trusted CAs
    "discovery-cacert" = "",
    /// TLS with the discovery cluster: the certificate to present
    "discovery-cert" = "",
    /// TLS with the discovery cluster: the key of --discovery-cert
    "discovery-key" = "",
    /// Connect to the discovery cluster without TLS, unless its endpoints begin with https://
    "discovery-insecure-transport" = "true",
    /// TLS with the discovery cluster: do not check its certificate
    "discovery-insecure-skip-tls-verify" = "false",
};

const TWINS: &[Flag] = twins! {
    Kind::Value,
    "watch-progress-notify-interval"
    "warning-apply-duration"
    "max-learners"
    "warning-unary-request-duration"
    "corrupt-check-time"
    "compact-hash-check-time"
    "distributed-tracing-address"
    "distributed-tracing-service-name"
    "distributed-tracing-instance-id"
    "distributed-tracing-sampling-rate"
};

const TWIN_SWITCHES: &[Flag] = twins! {
    Kind::Switch,
    "peer-skip-client-san-verification"
    "initial-corrupt-check"
    "compact-hash-check-enabled"
    "enable-distributed-tracing"
};

/// The flags that a build for production lacks.
pub(super) const FOR_TESTS: &[Flag] = &[
    #[cfg(feature = "mutants")]
    crate::mutant::FLAG,
];

/// All flags with an effect, in the order of `--help`.
pub(crate) fn honoured() -> impl Iterator<Item = &'static Flag> {
    GROUPS.iter().flat_map(|(_, flags)| *flags).chain(FOR_TESTS)
}

/// The flag with this name.
#[must_use]
pub(crate) fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.name == name)
}

/// All flags but those of the protocols.
fn etcds() -> impl Iterator<Item = &'static Flag> {
    honoured().chain(TWINS).chain(TWIN_SWITCHES).chain(unsupported())
}

/// All flags; a flag that two protocols share occurs twice.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    etcds().chain(protocol::flags())
}

/// The environment variable for this flag.
#[must_use]
pub fn variable(name: &str) -> String {
    format!("ETCD_{}", name.to_uppercase().replace('-', "_"))
}

/// The known flag closest to a misspelt one, if any is close.
#[must_use]
pub(crate) fn nearest(misspelt: &str) -> Option<&'static str> {
    let (distance, name) = all().map(|flag| (edits(misspelt, flag.name), flag.name)).min()?;
    (distance <= 2 + misspelt.len() / 8).then_some(name)
}

/// The Levenshtein distance.
pub(super) fn edits(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let changed = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Flags are unique, except for those that protocols share, and every twin refers to an
    /// honoured flag.
    #[test]
    fn the_tables_are_consistent() {
        let mut own: Vec<_> = protocol::flags().map(|flag| flag.name).collect();
        own.sort_unstable();
        own.dedup();
        let mut names: Vec<_> = etcds().map(|flag| flag.name).collect();
        names.extend(own);
        names.sort_unstable();
        let total = names.len();
        names.dedup();
        assert_eq!(names.len(), total);
        for flag in all() {
            if let Support::Twin(of) = flag.support {
                assert!(
                    matches!(find(of).map(|f| f.support), Some(Support::Honoured)),
                    "{}",
                    flag.name
                );
            }
        }
    }

    /// A misspelt flag gets the closest name as a suggestion, an unrelated word none.
    #[test]
    fn suggestions_are_near() {
        assert_eq!(nearest("listen-client-url"), Some("listen-client-urls"));
        assert_eq!(nearest("hartbeat-interval"), Some("heartbeat-interval"));
        assert_eq!(nearest("frobnicate"), None);
    }
}
