//! The scripts of all lessons: the protocols' golden traces, and stories of the playground's own.

macro_rules! golden {
    ($($folder:literal: $($name:literal)*;)*) => {
        &[$($((
            concat!($folder, "/", $name),
            include_str!(concat!("../../../consensus/protocols/tests/golden/", $folder, "/", $name, ".trace")),
        )),*),*]
    };
}

macro_rules! own {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("stories/", $name, ".trace")))),*]
    };
}

/// The golden traces by directory and file.
pub(super) const GOLDEN: &[(&str, &str)] = golden! {
    "causal":
        "concurrent" "crash-restart" "dependencies" "doubled" "durable" "fifo" "foreign-durable"
        "join-snapshot" "join" "partition" "pass-on" "refusals" "remove" "snapshot-own" "snapshot"
        "stability";
    "multipaxos":
        "ballot-durable" "change-refused" "checkpoint" "forward" "gap" "highest" "leader-removed"
        "learner" "lease-read" "lease-transfer" "members-unprepared" "members" "own-disk" "parallel"
        "phases" "preempted" "probe" "promise-kept" "quorum-lost" "read-new-leader" "read-round"
        "follower-read" "read-five-voters"
        "hint-under-lease" "restart" "seal" "snapshot" "transfer";
    "paxos":
        "accept-promises" "adopted" "ballots-of-a-life" "compacted" "crash-all" "duel-jitter" "duel"
        "gap" "grow" "highest-ballot" "large-batches" "learner-asks" "moves-on" "never-twice"
        "one-replica" "promise-kept" "read-must-wait" "read-open-slot" "read" "replace" "snapshot"
        "two-changes" "two-phases" "unsynced-promise";
    "pbft":
        "all-restart" "alone" "catch-up" "checkpoint" "disk" "figure-1" "left" "messages" "null-request"
        "once" "read" "snapshot" "transfer" "view-change" "watermarks";
    "pow":
        "away" "confirmations" "disk" "double-spend" "gossip" "median-time" "most-work" "once" "orphan"
        "recovery" "refusals" "reorganisation" "retarget-slow" "retarget" "settled" "snapshot-join"
        "stale" "tie" "two-hours" "unsynced";
    "primary-backup":
        "blocked" "fenced" "first-view" "forward" "grow" "leaves" "outbid" "read" "replace" "restart"
        "snapshot" "takeover" "transfer" "two-copies" "write";
    "primary-backup-async":
        "fenced" "lost-read-index" "lost-window" "restart" "served-again" "write";
    "raft":
        "change-too-early" "check-quorum" "commit-unverified" "crash-restart" "election" "figure-7"
        "figure-8" "figure-8e" "forward" "higher-term" "joint-snapshot" "joint" "leader-removed"
        "learner" "lease-read" "lease-transfer" "lost-disk" "pipelining" "pre-vote" "read-index"
        "follower-read" "read-five-voters" "read-joint" "read-slow-link"
        "early-election" "hint-under-lease" "read-new-leader" "restart-all" "slow-follower" "snapshot" "stuck-disk" "transfer";
};

/// The playground's own.
pub(super) const OWN: &[(&str, &str)] = own! { "causal/available" "causal/two-cinemas" "pbft/four-generals" "raft/consistent" "raft/sequential" "causal/not-sequential" "raft/three-offices" };
