//! The runs in which mutants show early.

use std::fmt;

use synod_sim::mutants::Mutant;
use synod_sim::swarm::{Changes, Detection};

use super::search::Condition;

/// Runs, and the mutants that they are aimed at.
pub(super) struct Aim {
    /// Flags of `synod simulate`.
    pub(super) flags: &'static str,
    pub(super) conditions: &'static [Condition],
    /// Each part with the names of its mutants, separated by spaces.
    mutants: &'static [(&'static str, &'static str)],
}

impl fmt::Display for Aim {
    /// Writes the flags and the conditions, in Markdown.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "`{}`", self.flags)?;
        self.conditions.iter().try_for_each(|condition| write!(formatter, ", {}", condition.0))
    }
}

pub(super) fn of(mutant: Mutant) -> Option<&'static Aim> {
    let lists = |(part, names): &(&str, &str)| {
        *part == mutant.part && names.split(' ').any(|name| name == mutant.name)
    };
    AIMS.iter().find(|aim| aim.mutants.iter().any(lists))
}

const SOME_FAULTS: Condition = Condition("at least 4 faults", |plan| plan.planned.len() >= 4);
const MANY_FAULTS: Condition = Condition("at least 8 faults", |plan| plan.planned.len() >= 8);
const DENSE_FAULTS: Condition = Condition("at least 16 faults", |plan| plan.planned.len() >= 16);
/// Its beats take much of the CPU time of a run.
const NO_DETECTOR: Condition =
    Condition("no failure detector", |plan| plan.detection == Detection::Off);
const DETECTOR: Condition =
    Condition("a failure detector", |plan| plan.detection != Detection::Off);
const SLOW_SYNCS: Condition = Condition("slow syncs", |plan| plan.disk.1.as_micros() > 4000);
const FREQUENT_SNAPSHOTS: Condition =
    Condition("frequent snapshots", |plan| plan.snapshot_every <= 6);
const WATCHERS: Condition = Condition("watchers", |plan| plan.watchers > 0);
// The numbers of the store's request mixes.
const QUOTAS: Condition = Condition("quotas", |plan| plan.workload == 1);
const LEASES: Condition = Condition("many leases", |plan| plan.workload == 3);
const COMPACTIONS: Condition = Condition("many compactions", |plan| plan.workload == 4);
const BUSY: Condition =
    Condition("busy clients", |plan| plan.clients as u128 * 1000 > plan.think.as_millis() * 60);
const CLIENTS: Condition = Condition("several clients", |plan| plan.clients > 1);
const DIRECT_CHANGES: Condition =
    Condition("changes at the protocol", |plan| plan.changes == Changes::Direct);
const REQUESTED_CHANGES: Condition =
    Condition("changes by request", |plan| plan.changes == Changes::Requested);
const SMALL_QUEUE: Condition =
    Condition("a small disk queue", |plan| plan.unsynced_bytes_max < 1 << 20);
const NO_PREFERENCE: Condition = Condition("no preferred leader", |plan| plan.preferred.is_empty());
const LONG_TIMEOUT: Condition = Condition("a long timeout", |plan| plan.election.as_millis() > 900);
const SHORT_TIMEOUT: Condition =
    Condition("a short timeout", |plan| plan.election.as_millis() < 700);
const AUTOMATIC: Condition = Condition("automatic replacement", |plan| plan.is_automatic);
const LIARS: Condition = Condition("liars", |plan| !plan.liars.is_empty());

/// The runs in which a reverted member meets its peers one by one.
pub(super) const REVERT_AMONG_FOUR: Aim =
    Aim { flags: "--faults revert --nodes 4 --seconds 1", conditions: &[], mutants: &[] };

const AIMS: &[Aim] = &[
    Aim {
        flags: "--witness --faults none --seconds 1",
        conditions: &[DETECTOR],
        mutants: &[
            (
                "node",
                "witness-allows-any-removal witness-allows-third-voter witness-ignores-retirement",
            ),
            ("node", "witness-ignores-runs repair-ignores-witness"),
            ("node", "witness-grants-on-read witness-takes-late-answer"),
            ("node", "witness-claims-unheard witness-trusts-copy witness-retires-untested"),
            ("node", "witness-holder-is-silent forces-beside-holder witness-stays-open"),
        ],
    },
    Aim {
        flags: "--witness --faults partition,witness-late --seconds 20",
        conditions: &[DETECTOR, DENSE_FAULTS],
        mutants: &[
            ("node", "witness-repeats-bytes"),
            ("node", "witness-releases-with-grant witness-releases-early"),
        ],
    },
    Aim {
        flags: "--faults bandwidth,snapshots --seconds 1 --nodes 4 \
                --option log_bytes_max=200 --option backlog_bytes_max=10000",
        conditions: &[NO_DETECTOR],
        mutants: &[("replica", "drops-log-behind-transfer")],
    },
    Aim {
        flags: "--faults byzantine --seconds 5",
        conditions: &[LIARS],
        mutants: &[("pow", "no-median-time no-two-hours any-bits no-work no-merkle mined-twice")],
    },
    Aim {
        flags: "--faults byzantine,loss --nodes 4 --seconds 3",
        conditions: &[LIARS, NO_DETECTOR],
        mutants: &[("pbft", "believes-few")],
    },
    Aim {
        flags: "--faults byzantine,partition --nodes 4 --seconds 5",
        conditions: &[LIARS, NO_DETECTOR, SOME_FAULTS],
        mutants: &[("pbft", "equivocation-unchecked unproven-snapshot drops-prepared")],
    },
    Aim {
        flags: "--faults byzantine,transfer --nodes 4 --seconds 3",
        conditions: &[LIARS, NO_DETECTOR, MANY_FAULTS],
        mutants: &[("pbft", "repeated-signer prepared-by-fewer")],
    },
    Aim {
        flags: "--faults clone --nodes 3 --seconds 1",
        conditions: &[],
        mutants: &[("node", "admits-clones")],
    },
    Aim {
        flags: "--faults combined-damage --nodes 3 --seconds 1",
        conditions: &[NO_DETECTOR],
        mutants: &[("store", "scrub-skips-snapshot-files batch-skips-repair repair-ignores-room")],
    },
    Aim {
        flags: "--faults crash-point,snapshots --nodes 1 --seconds 5",
        conditions: &[DENSE_FAULTS, FREQUENT_SNAPSHOTS],
        mutants: &[("log", "log-removes-first")],
    },
    Aim {
        flags: "--faults decay,partition --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR],
        mutants: &[("log", "outline-omits-votes")],
    },
    Aim {
        flags: "--faults disk-error,power --nodes 1 --seconds 5",
        conditions: &[DENSE_FAULTS],
        mutants: &[("log", "log-retries-sync")],
    },
    Aim {
        flags: "--faults false-hint,partition,pause --nodes 3 --seconds 5 --option lease_reads=on",
        conditions: &[MANY_FAULTS, DETECTOR, CLIENTS],
        mutants: &[("primary-backup", "hint-ends-lease"), ("multipaxos", "hint-ends-lease")],
    },
    Aim {
        flags: "--faults growth --nodes 1 --seconds 5",
        conditions: &[NO_DETECTOR, NO_PREFERENCE, MANY_FAULTS],
        mutants: &[("node", "founder-shortens-timeout")],
    },
    Aim {
        flags: "--faults growth,late-mount --nodes 1 --seconds 5",
        conditions: &[NO_DETECTOR, SHORT_TIMEOUT],
        mutants: &[
            ("node", "asks-only-founders believes-strangers"),
            ("node", "ignores-unknown-caller alerts-at-every-stranger"),
            ("node", "ignores-absent-volume ignores-recorded-peers ignores-nearby-data"),
            ("node", "founds-without-bucket restores-over-backup founds-unasked"),
        ],
    },
    Aim {
        flags: "--faults growth,missed-restore --nodes 1 --seconds 5",
        conditions: &[NO_DETECTOR, SHORT_TIMEOUT],
        mutants: &[
            ("node", "restore-ignores-old-members forgets-exclusion excludes-for-ever"),
            ("node", "founds-beside-restored-cluster reports-only-known-rivals"),
        ],
    },
    Aim {
        flags: "--faults kill --nodes 3 --seconds 1 --option lease_reads=off",
        conditions: &[DETECTOR, NO_PREFERENCE, LONG_TIMEOUT],
        mutants: &[("raft", "longer-log-waits")],
    },
    Aim {
        flags: "--faults kill,partition,delay --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, WATCHERS, NO_DETECTOR],
        mutants: &[("store", "watch-hears-the-past")],
    },
    Aim {
        flags: "--faults kill,snapshots --nodes 1 --seconds 5",
        conditions: &[MANY_FAULTS, COMPACTIONS, BUSY, FREQUENT_SNAPSHOTS],
        mutants: &[("store", "snapshot-holds-compacted")],
    },
    Aim {
        flags: "--faults kill,snapshots --nodes 3 --seconds 5",
        conditions: &[SOME_FAULTS, NO_DETECTOR, WATCHERS, COMPACTIONS, BUSY],
        mutants: &[
            ("store", "checks-for-clients watch-loses-deletion watch-tears-revisions"),
            ("store", "watch-loses-when-full watch-tells-twice watch-skips watch-progress-ahead"),
            ("store", "read-reports-progress-ahead"),
            ("store", "page-from-later-revision watch-invents-event refuses-as-compacted"),
        ],
    },
    Aim {
        flags: "--faults kill,snapshots --nodes 3 --seconds 5",
        conditions: &[SOME_FAULTS, NO_DETECTOR, QUOTAS, BUSY],
        mutants: &[(
            "store",
            "snapshot-forgets-quotas quota-ignores-history quota-skips-transactions",
        )],
    },
    Aim {
        flags: "--faults members,kill,blackout,snapshots --nodes 5 --seconds 5",
        conditions: &[DENSE_FAULTS, NO_DETECTOR, REQUESTED_CHANGES, FREQUENT_SNAPSHOTS],
        mutants: &[("node", "forgets-removed-members")],
    },
    Aim {
        flags: "--faults members,partition,kill --nodes 3 --seconds 5",
        conditions: &[DENSE_FAULTS, NO_DETECTOR, REQUESTED_CHANGES],
        mutants: &[("node", "checks-changes-early")],
    },
    Aim {
        flags: "--faults members,partition,kill --nodes 3 --seconds 5",
        conditions: &[DENSE_FAULTS, NO_DETECTOR, DIRECT_CHANGES],
        mutants: &[("replica", "changes-unhealthy")],
    },
    Aim {
        flags: "--faults members,partition,kill,snapshots --nodes 3 --seconds 5",
        conditions: &[DENSE_FAULTS, NO_DETECTOR, DIRECT_CHANGES],
        mutants: &[("raft", "members-when-committed"), ("multipaxos", "snapshot-forgets-members")],
    },
    Aim {
        flags: "--faults missed-restore --nodes 3 --seconds 1",
        conditions: &[NO_DETECTOR],
        mutants: &[
            ("node", "silence-means-absence serves-before-roll-call"),
            ("node", "exclusion-needs-free-space forces-again early-starter-vouches"),
        ],
    },
    Aim {
        flags: "--faults nearly-full --nodes 3 --seconds 1 \
                --option log_bytes_max=2000 --option backlog_bytes_max=1000000",
        conditions: &[NO_DETECTOR],
        mutants: &[("store", "reclaims-once receives-second-copy ignores-full-volume")],
    },
    Aim {
        flags: "--faults none --nodes 3 --seconds 1",
        conditions: &[SHORT_TIMEOUT],
        mutants: &[("node", "waits-long-for-silence")],
    },
    Aim {
        flags: "--faults none --nodes 5 --seconds 1 --option lease_reads=off",
        conditions: &[DETECTOR, NO_PREFERENCE, LONG_TIMEOUT],
        mutants: &[("node", "elections-ignore-round-trip")],
    },
    Aim {
        flags: "--faults members --nodes 3 --seconds 1",
        conditions: &[NO_DETECTOR, SHORT_TIMEOUT, REQUESTED_CHANGES],
        mutants: &[("node", "joiner-waits-long")],
    },
    Aim {
        flags: "--faults older-release --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR],
        mutants: &[("replica", "skips-unknown-commands"), ("node", "ignores-older-members")],
    },
    Aim {
        flags: "--faults partition --nodes 3 --seconds 10",
        conditions: &[SOME_FAULTS],
        mutants: &[("pow", "no-rewind forgets-losers")],
    },
    Aim {
        flags: "--faults partition,loss,delay,reorder --nodes 3 --seconds 5",
        conditions: &[SOME_FAULTS, NO_DETECTOR],
        mutants: &[
            ("raft", "commit-unverified"),
            ("multipaxos", "counts-old-writes acks-over-gaps"),
            ("paxos", "learns-older"),
        ],
    },
    Aim {
        flags: "--faults partition,pause --nodes 3 --seconds 5 --option replication=async",
        conditions: &[MANY_FAULTS, NO_DETECTOR],
        mutants: &[("primary-backup", "no-fencing keeps-lost-writes hides-loss")],
    },
    Aim {
        flags: "--faults partition,snapshots --nodes 3 --seconds 5 \
                --option log_bytes_max=200 --option backlog_bytes_max=10000",
        conditions: &[SOME_FAULTS, NO_DETECTOR, WATCHERS],
        mutants: &[
            ("store", "restore-keeps-leases watch-forgets-restore"),
            ("paxos", "answers-for-compacted"),
        ],
    },
    Aim {
        flags: "--faults partition,snapshots --nodes 3 --seconds 5 --option retain_bytes_max=200",
        conditions: &[SOME_FAULTS, NO_DETECTOR],
        mutants: &[
            ("causal", "overwrites-instead-of-merging floor-forgets-what-comes-again"),
            ("causal", "snapshot-forgets-own"),
        ],
    },
    Aim {
        flags: "--faults partition,transfer --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR, LEASES, BUSY],
        mutants: &[
            ("node", "renews-without-log deposed-keeps-renewals"),
            ("store", "lease-half-over lease-leaves-keys"),
        ],
    },
    Aim {
        flags: "--faults partition,transfer,delay --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR, BUSY],
        mutants: &[
            ("paxos", "ignores-accepted minority-chooses minority-promises picks-lowest-ballot"),
            ("paxos", "promise-hides-accepted"),
            ("raft", "vote-ignores-log"),
            ("multipaxos", "takes-any-ballot"),
            ("primary-backup", "primary-from-outside"),
        ],
    },
    Aim {
        flags: "--faults power,crash-point,blackout --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR, SLOW_SYNCS],
        mutants: &[
            ("raft", "vote-before-disk ack-before-disk counts-itself-early forgets-its-disk"),
            ("raft", "read-too-early"),
            ("log", "log-confirms-unsynced log-forgets-folder"),
            ("replica", "promises-early opens-at-once"),
            (
                "multipaxos",
                "forgets-promise promise-before-disk ballot-before-disk ack-before-disk",
            ),
            ("multipaxos", "leaves-gaps read-too-early promise-leaves-out"),
            ("primary-backup", "promise-before-disk view-before-disk leads-after-restart"),
            ("primary-backup", "ack-before-backup read-too-early ignores-accepted ack-before-disk"),
            ("paxos", "promise-before-disk ack-before-disk reuses-ballots"),
            ("causal", "clock-not-durable answers-before-disk casts-before-disk"),
        ],
    },
    Aim {
        flags: "--faults power,crash-point,blackout --nodes 4 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR, SLOW_SYNCS],
        mutants: &[("pbft", "prepare-before-disk commit-before-disk")],
    },
    Aim {
        flags: "--faults power,crash-point,snapshots --nodes 1 --seconds 5",
        conditions: &[DENSE_FAULTS, BUSY],
        mutants: &[("log", "log-torn-is-damage")],
    },
    Aim {
        flags: "--faults read-error --nodes 1 --seconds 5",
        conditions: &[SOME_FAULTS, BUSY],
        mutants: &[("store", "repair-skips-own-files repair-drops-log")],
    },
    Aim {
        flags: "--faults read-error --nodes 3 --seconds 3",
        conditions: &[SOME_FAULTS, NO_DETECTOR],
        mutants: &[("log", "read-error-is-fatal")],
    },
    Aim {
        flags: "--faults reset --nodes 3 --seconds 1",
        conditions: &[DETECTOR, NO_PREFERENCE],
        mutants: &[("node", "trusts-closed-connections")],
    },
    Aim {
        flags: "--faults revert --nodes 3 --seconds 1",
        conditions: &[NO_DETECTOR],
        mutants: &[(
            "node",
            "replies-by-number-alone ignores-exchange-counts ignores-forgotten-promises",
        )],
    },
    Aim {
        flags: "--faults revert --nodes 3 --seconds 5",
        conditions: &[NO_DETECTOR, SHORT_TIMEOUT],
        mutants: &[("node", "repairs-reverted-process")],
    },
    Aim {
        flags: "--faults rollback --nodes 3 --seconds 5",
        conditions: &[NO_DETECTOR, SHORT_TIMEOUT],
        mutants: &[("node", "merges-histories rolled-back-votes reuses-command-numbers")],
    },
    Aim {
        flags: "--faults rollback --nodes 5 --seconds 1",
        conditions: &[NO_DETECTOR, AUTOMATIC],
        mutants: &[("node", "repair-waits-for-ever")],
    },
    Aim {
        flags: "--faults rot --nodes 3 --seconds 3",
        conditions: &[MANY_FAULTS, NO_DETECTOR],
        mutants: &[
            ("log", "log-damage-is-torn log-checks-no-sums"),
            ("node", "rollback-forgets-disk"),
        ],
    },
    Aim {
        flags: "--faults slow-disk --nodes 3 --seconds 1",
        conditions: &[DETECTOR, NO_PREFERENCE],
        mutants: &[("node", "elections-ignore-slowness slow-leader-steps-down")],
    },
    Aim {
        flags: "--faults snapshots,power,crash-point --nodes 3 --seconds 5",
        conditions: &[MANY_FAULTS, NO_DETECTOR, FREQUENT_SNAPSHOTS],
        mutants: &[
            ("log", "log-renames-unsynced log-cuts-too-far log-removes-its-snapshot"),
            ("replica", "snapshot-behind-itself checkpoint-forgets"),
            ("store", "snapshot-forgets-leases revision-of-pairs"),
            ("multipaxos", "checkpoint-forgets"),
        ],
    },
    Aim {
        flags: "--faults stuck-disk --nodes 3 --seconds 10",
        conditions: &[SOME_FAULTS, NO_DETECTOR, SMALL_QUEUE, BUSY],
        mutants: &[("replica", "queues-for-the-disk")],
    },
    Aim {
        flags: "--faults volume-snapshots --nodes 3 --seconds 1",
        conditions: &[NO_DETECTOR],
        mutants: &[
            ("replica", "repair-waits-for-lost-writes repair-keeps-own-copy"),
            ("node", "campaigns-beside-newer-copy"),
        ],
    },
    Aim {
        flags: "--faults zeroed-end --nodes 3 --seconds 3",
        conditions: &[SOME_FAULTS, NO_DETECTOR],
        mutants: &[("log", "log-trusts-zeroed-end")],
    },
];
