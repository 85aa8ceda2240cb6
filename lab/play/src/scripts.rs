//! The stories, which the playground opens by name, as in `synod play raft/figure-8`. They are
//! embedded, so the program needs no files beside it. The directory in a story's name selects the
//! protocol that runs it.
//!
//! Most stories are the protocols' golden traces. `include_str!` cannot list a directory, so every
//! file is named below, in any order. Each story also needs a line in `lessons.txt`, with its title
//! and its question. A test in `lessons` fails if a golden trace is missing from this file or from
//! `lessons.txt`.

/// Embeds golden traces, from lists of the form `"DIRECTORY": "FILE" "FILE";`.
macro_rules! golden_traces {
    ($($directory:literal: $($name:literal)*;)*) => {
        &[$($((
            concat!($directory, "/", $name),
            include_str!(concat!(
                "../../../consensus/protocols/tests/golden/", $directory, "/", $name, ".trace"
            )),
        )),*),*]
    };
}

/// Embeds files of `stories/`, from a list of their names.
macro_rules! own_stories {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("stories/", $name, ".trace")))),*]
    };
}

/// The name (`DIRECTORY/FILE`) and the text of each golden trace.
pub(crate) const GOLDEN_TRACES: &[(&str, &str)] = golden_traces! {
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
        "early-election" "hint-under-lease" "read-new-leader" "restart-all" "slow-follower"
        "snapshot" "stuck-disk" "transfer";
};

/// The name and the text of each story that was written for the playground.
pub(crate) const OWN_STORIES: &[(&str, &str)] = own_stories! {
    "causal/available" "causal/two-cinemas" "pbft/four-generals" "raft/consistent"
    "raft/sequential" "causal/not-sequential" "raft/three-offices"
};
