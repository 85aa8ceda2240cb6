//! The method for each mutant that random runs find late or never.

use synod_sim::mutants::Mutant;

use super::aims::{self, Aim};
use super::script::Script;
use crate::scenarios::{self, RunResult};

/// A way to find a mutant.
pub(super) enum Method {
    Random,
    Aimed(&'static Aim),
    // Mutants of the node are listed under Raft, but some of them matter only where peers may lie.
    AimedUnderPbft(&'static Aim),
    Scenario { module: &'static str, name: &'static str, run: fn(u64, Option<&str>) -> RunResult },
    Script(Script),
}

macro_rules! scenario {
    ($module:ident::$name:ident) => {
        Method::Scenario {
            module: stringify!($module),
            name: stringify!($name),
            run: scenarios::$module::$name,
        }
    };
}

macro_rules! embedded {
    ($protocol:literal, $($path:literal),+) => {
        Method::Script(Script {
            protocol: $protocol,
            path: concat!($($path,)+ ".trace"),
            text: include_str!(concat!("../../../../", $($path,)+ ".trace")),
        })
    };
}

macro_rules! golden {
    ($protocol:literal, $file:literal) => {
        embedded!($protocol, "consensus/protocols/tests/golden/", $file)
    };
}

macro_rules! script {
    ($protocol:literal, $name:literal) => {
        embedded!($protocol, "lab/simulate/src/hunt/scripts/", $protocol, "/", $name)
    };
}

pub(super) fn of(mutant: Mutant) -> Method {
    match (mutant.part, mutant.name) {
        ("log", "log-skips-last-mark") => scenario!(log::lost_sector),
        ("log", "log-misplaced-is-torn") => scenario!(log::misplaced_mark),
        ("log", "log-gap-is-torn") => scenario!(log::damaged_mark_and_batch),
        ("log", "direct-write-loses-page" | "direct-write-keeps-leftovers") => {
            scenario!(log::power_loss_in_direct_writes)
        }
        ("log", "restart-needs-room") => scenario!(log::restart_on_full_volume),
        ("replica", "repair-awaits-failover") => scenario!(repair::cut_log_in_asynchronous_pair),
        ("replica", "repair-copies-by-index") => scenario!(repair::damaged_entry_was_replaced),
        ("replica", "repair-trusts-one-peer") => scenario!(repair::lost_log_beside_lagging_peer),
        ("log", "salvage-ignores-lost-end") => scenario!(repair::lost_log_beside_lagging_peer),
        ("replica", "repair-takes-shortest-log") => {
            scenario!(repair::lost_log_between_unequal_peers)
        }
        ("replica", "repair-drops-on-any-word") => {
            scenario!(repair::damaged_entry_beside_lagging_peer)
        }
        ("primary-backup", "repair-awaits-writes") => {
            scenario!(repair::damaged_state_of_lost_history)
        }
        ("node", "refusals-multiply-retries") => scenario!(leases::duplicated_refusals),
        ("node", "renews-before-applying") => scenario!(leases::renewal_of_inherited_grant),
        ("store", "lease-renews-when-over") => scenario!(leases::renewal_during_revocation),
        ("node", "trusts-own-renewals") => scenario!(leases::missed_renewal),
        ("node", "renews-in-one-round") => scenario!(leases::renewal_after_survey),
        ("pbft", "revocation-outlives-view") => scenario!(leases::revocation_of_isolated_primary),
        ("node", "refuses-unknown-peers") => scenario!(members::unknown_leader),
        ("node", "hands-over-to-stopped") => scenario!(members::rolling_stop),
        ("node", "gate-ignores-barred") => scenario!(members::new_command_beside_barred),
        ("node", "peers-have-no-copy") => scenario!(members::late_mount_before_blackout),
        ("node", "stops-as-own-duplicate") => scenario!(members::unnoticed_restart),
        ("node", "timeout-forgets-address") => scenario!(members::addition_times_out),
        ("store", "repair-misses-compacted") => scenario!(values::compaction_during_repair),
        ("store", "repair-forgets-deferred") => scenario!(values::room_returns_during_repair),
        ("store", "repair-borrows-early") => scenario!(values::repair_within_the_reserve),
        ("store", "reuses-no-damaged-file") => scenario!(values::transfer_beside_damaged_files),
        ("store", "replaced-files-await-snapshot") => {
            scenario!(values::transfer_beside_replaced_files)
        }
        ("store", "empty-file-frees-space") => scenario!(values::failing_seals),
        ("replica", "notes-snapshot-early") => scenario!(protocols::kill_after_restore),
        ("replica", "skips-last-snapshot") => scenario!(protocols::burst_of_snapshots),
        ("replica", "keeps-late-snapshot") => scenario!(protocols::late_snapshot),
        ("node", "remembers-hung-disk") => scenario!(protocols::election_after_hang),
        ("node", "overlooks-early-view-change") => scenario!(protocols::early_view_change),
        ("node", "learns-from-accuser") => Method::AimedUnderPbft(&aims::REVERT_AMONG_FOUR),
        ("paxos", "takeovers-never-back-off") => scenario!(protocols::slow_rounds),
        ("replica", "snapshot-replaces-adopted") => scenario!(protocols::merge_under_load),
        ("pbft", "claims-unchecked") => scenario!(protocols::lies_in_view_change),
        ("pbft", "unsigned-requests") => scenario!(protocols::forged_requests),
        ("replica", "liar-replaces-snapshot") => scenario!(protocols::false_snapshot),

        ("raft", "commit-old-term") => script!("raft", "commit-old-term"),
        ("raft", "change-too-early") => script!("raft", "change-too-early"),
        ("raft", "read-across-terms") => golden!("raft", "raft/lease-read"),
        (
            "raft",
            "read-joins-sent-request" | "asks-every-member" | "request-confirms-all-reads",
        ) => golden!("raft", "raft/follower-read"),
        ("raft", "any-asker-is-quorum") => golden!("raft", "raft/read-five-voters"),
        ("raft", "read-ignores-outgoing") => golden!("raft", "raft/read-joint"),
        ("raft", "lease-by-old-clock") => golden!("raft", "raft/lease-read"),
        ("raft", "lease-survives-transfer") => golden!("raft", "raft/lease-transfer"),
        ("raft", "silent-to-old-terms") => golden!("raft", "raft/higher-term"),
        ("raft", "leaves-joint-early") => golden!("raft", "raft/joint"),
        ("raft", "hint-ends-lease") => script!("raft", "hint-ends-lease"),
        ("raft", "snapshot-forgets-joint") => script!("raft", "restart-in-joint"),
        ("raft", "sends-snapshot-without-members") => script!("raft", "snapshot-before-joining"),
        ("raft", "counts-old-writes") => script!("raft", "replaced-entries"),
        ("raft", "keeps-slow-timeout") => script!("raft", "recovered-disk"),
        ("raft", "gives-way-forever") => script!("raft", "deaf-rival"),
        ("raft", "deposes-distant-winner") => script!("raft", "distant-winner"),
        ("raft", "repeats-hopeless-election") => script!("raft", "lone-candidate"),
        ("multipaxos", "fills-gap-with-command") => golden!("multipaxos", "multipaxos/gap"),
        ("multipaxos", "accepts-below-promise") => script!("multipaxos", "accepts-below-promise"),
        ("multipaxos", "counts-itself-early") => script!("multipaxos", "counts-itself-early"),
        ("multipaxos", "learns-old-ballot") => golden!("multipaxos", "multipaxos/preempted"),
        ("multipaxos", "leads-unprepared") => script!("multipaxos", "unprepared-voters"),
        ("multipaxos", "no-barrier") => script!("multipaxos", "unprepared-voters"),
        ("multipaxos", "read-across-ballots") => golden!("multipaxos", "multipaxos/lease-read"),
        (
            "multipaxos",
            "read-joins-sent-request" | "asks-every-member" | "request-confirms-all-reads",
        ) => golden!("multipaxos", "multipaxos/follower-read"),
        ("multipaxos", "any-asker-is-quorum") => {
            golden!("multipaxos", "multipaxos/read-five-voters")
        }
        ("multipaxos", "lease-by-old-clock") => golden!("multipaxos", "multipaxos/lease-read"),
        ("multipaxos", "lease-survives-transfer") => {
            golden!("multipaxos", "multipaxos/lease-transfer")
        }
        ("multipaxos", "silent-to-old-ballots") => golden!("multipaxos", "multipaxos/promise-kept"),
        ("multipaxos", "forgets-snapshot-need") => script!("multipaxos", "awaited-snapshot"),
        ("multipaxos", "promises-despite-lease") => script!("multipaxos", "promises-despite-lease"),
        ("multipaxos", "counts-old-members") => script!("multipaxos", "old-majority"),
        ("multipaxos", "retention-fills-memory") => script!("multipaxos", "retaining-follower"),
        ("paxos", "counts-itself-early") => script!("paxos", "unsynced-acceptance"),
        ("paxos", "counts-old-answers") => script!("paxos", "old-promise"),
        ("paxos", "read-joins-late") => script!("paxos", "late-read"),
        ("paxos", "configuration-at-once") => script!("paxos", "two-configurations"),
        ("paxos", "forgets-dropped-choices") => script!("paxos", "dropped-choices"),
        ("paxos", "read-ignores-accepted") => script!("paxos", "read-behind"),
        ("paxos", "snapshot-forgets-pending") => script!("paxos", "pending-configuration"),
        ("pbft", "counts-old-views") => script!("pbft", "commits-of-two-views"),
        ("pbft", "commits-by-fewer") => script!("pbft", "two-commits"),
        ("pbft", "leads-after-snapshot") => script!("pbft", "primary-adopts-snapshot"),
        ("pbft", "replies-cause-requests") => script!("pbft", "fetched-proposals"),
        ("pbft", "forgets-digests") => script!("pbft", "dropped-digests"),
        ("pbft", "executes-twice") => script!("pbft", "ordered-twice"),
        ("pbft", "stays-in-old-view") => script!("pbft", "late-proposal"),
        ("pbft", "new-view-unchecked") => script!("pbft", "false-selection"),
        ("primary-backup", "counts-itself-early") => script!("primary-backup", "unsynced-primary"),
        ("primary-backup", "joins-early") => script!("primary-backup", "early-join"),
        ("primary-backup", "read-unfenced") => script!("primary-backup", "paused-primary"),
        ("primary-backup", "read-awaits-lost-entries") => script!("primary-backup", "lost-read"),
        ("primary-backup", "acks-old-views") => script!("primary-backup", "old-view"),
        ("primary-backup", "confirms-replaced-primary") => {
            script!("primary-backup", "replaced-primary")
        }
        ("primary-backup", "unheard-outbids") => script!("primary-backup", "unheard"),
        ("primary-backup", "primary-succeeds-itself") => {
            script!("primary-backup", "failed-primary")
        }
        ("primary-backup", "reinstates-for-ever") => {
            script!("primary-backup", "unreachable-primary")
        }
        ("primary-backup", "full-backup-takes-one") => script!("primary-backup", "full-backup"),
        ("primary-backup", "ignores-older-snapshot") => script!("primary-backup", "older-snapshot"),
        ("primary-backup", "promises-under-lease") => script!("primary-backup", "leased-backup"),
        ("primary-backup", "lease-by-old-clock") => script!("primary-backup", "paused-primary"),
        ("causal", "never-passes-on") => script!("causal", "lost-origin"),
        ("causal", "confirms-before-disk") => script!("causal", "unsynced-cast"),
        ("replica", "deaf-sender-keeps-transfer") => script!("paxos", "deaf-sender"),
        ("replica", "peer-replaces-older-snapshot") => script!("causal", "older-snapshot"),
        ("pow", "height-wins") => golden!("pow", "pow/most-work"),
        ("pow", "never-asks") => script!("pow", "lost-block"),

        _ => aims::of(mutant).map_or(Method::Random, Method::Aimed),
    }
}
