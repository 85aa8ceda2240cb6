//! Metrics of protocol, disk and peers, under etcd's names.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use synod_core::{Lineage, Managed, NodeId, Role};
use synod_front::metrics::{Kind, Page};
use synod_front::unlabelled;
use synod_kv::op::AlarmKind;
use synod_net::PeerNumbers;

use super::shared::Shared;

/// Reads one metric of a peer.
type Read = fn(&PeerNumbers) -> u64;

/// Appends the member's protocol, disk and peer metrics to `page`.
pub(super) fn write(shared: &Shared, page: &mut Page) {
    let engine = &shared.engine;
    let status = engine.status();
    let counters = engine.counters();
    let disk = engine.disk_numbers();
    let flag = u8::from;
    let leads = status.leader == Some(shared.identity.member);
    let learner = engine.members().learners.contains(&shared.identity.member);
    let values = shared.store.read().files().map(|files| files.numbers()).unwrap_or_default();
    unlabelled! { page;
        /// Whether or not a leader exists. 1 is existence, 0 is not.
        gauge "etcd_server_has_leader" = flag(!status.lacks_leader);
        /// Whether or not this member is a leader. 1 if is, 0 otherwise.
        gauge "etcd_server_is_leader" = flag(leads);
        /// Whether or not this member is a learner. 1 if is, 0 otherwise.
        gauge "etcd_server_is_learner" = flag(learner);
        /// Whether this member is a miner of proof of work. 1 if so, 0 otherwise.
        gauge "synod_is_miner" = flag(status.role == Role::Miner);
        /// Whether the protocol has no leader by design: Paxos, causal broadcast, proof of work. 1
        /// if so, 0 otherwise.
        gauge "synod_is_leaderless" = flag(matches!(status.role, Role::Miner | Role::Proposer | Role::Equal));
        /// The number of leader changes seen.
        counter "etcd_server_leader_changes_seen_total" = counters.leader_changes.load(Relaxed);
        /// The total number of consensus proposals committed.
        gauge "etcd_server_proposals_committed_total" = status.decided;
        /// The total number of consensus proposals applied.
        gauge "etcd_server_proposals_applied_total" = status.applied;
        /// Proposals accepted and not answered yet.
        gauge "synod_proposals_in_flight" = shared.proposals.admission.lock().in_flight();
        /// Writes that wait for their fair share.
        gauge "synod_admission_waiting_writes" = shared.proposals.admission.lock().waiting();
        /// The work that may be in flight, in small puts.
        gauge "synod_admission_window" = shared.proposals.admission.lock().window();
        /// Writes refused because their client exceeded its share.
        counter "synod_admission_refused_writes_total" = shared.proposals.refused.load(Relaxed);
        /// Whether the disk has completed no write for two election timeouts. 1 if so, 0 otherwise.
        gauge "synod_disk_stalled" = flag(status.is_disk_stalled);
        /// Whether writes wait or are refused for lack of disk space. 1 if so, 0 otherwise.
        gauge "synod_disk_full" = flag(status.is_disk_full);
        /// Whether this member reaches neither a leader nor a quorum. 1 if so, 0 otherwise.
        gauge "synod_isolated" = flag(status.is_isolated);
        /// Processes of peers that were on another history, or had lost their data.
        counter "synod_history_conflicts_total" = counters.history_conflicts.load(Relaxed);
        /// How often this member's data directory was found to be an older copy.
        counter "synod_rollbacks_total" = counters.rollbacks.load(Relaxed);
        /// How often a majority was rolled back, and this member has continued from the newest copy
        /// without the later writes.
        counter "synod_rollback_losses_total" = counters.accepted_losses.load(Relaxed);
        /// How often this member has suspected its leader.
        counter "synod_leader_suspicions_total" = counters.leader_suspicions.load(Relaxed);
        /// How often a peer that was suspected for its silence was alive.
        counter "synod_false_suspicions_total" = counters.false_suspicions.load(Relaxed);
        /// The silence after which this member suspects its leader.
        gauge "synod_failure_timeout_seconds" = counters.failure_timeout_micros.load(Relaxed) as f64 / 1e6;
        /// How often this member has moved leadership to a better placed one.
        counter "synod_leader_handovers_total" = counters.handovers.load(Relaxed);
        /// The total number of expired leases.
        counter "etcd_debugging_server_lease_expired_total" = counters.leases_expired.load(Relaxed);
        /// The total number of slow apply requests (likely overloaded from slow disk).
        counter "etcd_server_slow_apply_total" = counters.slow_applies.load(Relaxed);
        /// The latency distributions of fsync called by WAL.
        histogram "etcd_disk_wal_fsync_duration_seconds" = &disk.log_sync;
        // There is no second store on disk to commit to: a write waits for the log only.
        /// The latency distributions of commit called by backend: here the log's.
        histogram "etcd_disk_backend_commit_duration_seconds" = &disk.log_sync;
        /// The latency distribution of backend snapshots.
        histogram "etcd_disk_backend_snapshot_duration_seconds" = &disk.snapshot_save;
        /// Total number of bytes written in WAL.
        counter "etcd_disk_wal_write_bytes_total" = disk.log_bytes.load(Relaxed);
        /// The size of the files of long values, after compression.
        gauge "synod_values_file_bytes" = values.file_bytes;
        /// The size of the long values in the cache.
        gauge "synod_values_cached_bytes" = values.cached_bytes;
        /// The size of the long values that wait in memory to be written to their file.
        gauge "synod_values_unsealed_bytes" = values.unsealed_bytes;
        /// Blocks of values that were read from a file.
        counter "synod_values_block_reads_total" = values.blocks_read;
        /// Blocks of values that could not be read, or were damaged.
        counter "synod_values_read_failures_total" = values.reads_failed;
    }

    page.family(
        "synod_alarm_active",
        Kind::Gauge,
        "Whether the alarm is active in the cluster. 1 if so, 0 otherwise.",
    );
    for (kind, name) in [(AlarmKind::NoSpace, "NOSPACE"), (AlarmKind::Corrupt, "CORRUPT")] {
        let is_active = shared.store.read().alarms().iter().any(|alarm| alarm.kind == kind);
        page.sample("synod_alarm_active", &[("alarm", name)], flag(is_active));
    }

    write_members(shared, page);

    let head = shared.store.read().lineage().and_then(Lineage::head);
    page.family(
        "synod_history_info",
        Kind::Gauge,
        "The identity of this member's history, once it has one.",
    );
    if let Some(head) = head {
        page.sample("synod_history_info", &[("history", &format!("{:016x}", head.identity))], 1);
    }
    let peers = engine.peer_numbers();
    let me = format!("{:x}", shared.identity.member.0);
    let names: Vec<String> = peers.iter().map(|(id, _)| format!("{:x}", id.0)).collect();
    // Each row has a metric's name, its kind, the label for the peer's ID, its help and its reader.
    let figures: [(&str, Kind, &str, &str, Read); 6] = [
        (
            "etcd_network_peer_sent_bytes_total",
            Kind::Counter,
            "To",
            "The total number of bytes sent to peers.",
            |peer| peer.sent_bytes.load(Relaxed),
        ),
        (
            "etcd_network_peer_received_bytes_total",
            Kind::Counter,
            "From",
            "The total number of bytes received from peers.",
            |peer| peer.received_bytes.load(Relaxed),
        ),
        (
            "etcd_network_peer_sent_failures_total",
            Kind::Counter,
            "To",
            "The total number of send failures from peers.",
            |peer| peer.send_failures.load(Relaxed),
        ),
        (
            "synod_peer_address_switches_total",
            Kind::Counter,
            "To",
            "How often this member has left an address of a peer that did not answer for another one.",
            |peer| peer.route_switches.load(Relaxed),
        ),
        (
            "synod_peer_unreachable_addresses",
            Kind::Gauge,
            "To",
            "The addresses of a peer that do not answer. Always 0 for a peer with one address.",
            |peer| peer.unreachable_routes.load(Relaxed),
        ),
        (
            "synod_peer_cannot_dial",
            Kind::Gauge,
            "From",
            "1 while a peer cannot dial this member, which has called it back.",
            |peer| peer.cannot_dial().into(),
        ),
    ];
    for (name, kind, label, help, read) in figures {
        page.family(name, kind, help);
        for ((_, peer), id) in peers.iter().zip(&names) {
            page.sample(name, &[(label, id)], read(peer));
        }
    }
    page.family(
        "etcd_network_active_peers",
        Kind::Gauge,
        "The current number of active peer connections.",
    );
    for ((_, peer), id) in peers.iter().zip(&names) {
        let active = flag(peer.connected.load(Relaxed));
        page.sample("etcd_network_active_peers", &[("Local", &me), ("Remote", id)], active);
    }
    let name = "etcd_network_peer_round_trip_time_seconds";
    page.family(name, Kind::Histogram, "Round-Trip-Time histogram between peers.");
    for ((_, peer), id) in peers.iter().zip(&names) {
        page.histogram_samples(name, &[("To", id)], &peer.round_trips);
    }
}

/// Writes the members by name, so that an alert can name a dead one even if Prometheus no longer
/// has it as a target.
fn write_members(shared: &Shared, page: &mut Page) {
    let me = shared.identity.member;
    let members = shared.engine.members();
    let links = shared.engine.peer_numbers();
    let is_connected =
        |id| links.iter().any(|(peer, link)| *peer == id && link.connected.load(Relaxed));
    let name_of = |id: NodeId| {
        let name = shared.describe(&shared.store.read(), id, false).name;
        if name.is_empty() { format!("{:x}", id.0) } else { name }
    };
    page.family("synod_member_info", Kind::Gauge, "The name of this member.");
    page.sample("synod_member_info", &[("member", &name_of(me))], 1);
    // A member and its replacement have one name, and a page may have a sample only once.
    let mut peers = BTreeMap::<String, bool>::new();
    for id in members.all().filter(|id| *id != me) {
        *peers.entry(name_of(id)).or_default() |= is_connected(id);
    }
    page.family("synod_peer_connected", Kind::Gauge, "Whether this member is connected to a peer.");
    for (name, is_connected) in peers {
        page.sample("synod_peer_connected", &[("member", &name)], u8::from(is_connected));
    }
    let voters = members.voters.len();
    let alive = members.voters.iter().filter(|id| **id == me || is_connected(**id)).count();
    let is_at_risk =
        shared.engine.status().coordinator == Some(me) && alive < voters && alive <= voters / 2 + 1;
    unlabelled! { page;
        /// 1 at the leader if a voter is down, and no further one may fail. 0 otherwise.
        gauge "synod_majority_at_risk" = u8::from(is_at_risk);
    }
}
