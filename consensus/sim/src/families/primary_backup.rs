//! Primary-backup in the simulator. One family covers synchronous and asynchronous replication, and
//! each seed draws one of them.

use std::time::Duration;

use synod_core::{Index, Rng, Role};
use synod_protocols::backup::{
    AfterLoss, Ballot, Message, Options, PrimaryBackup, Replication, ViewNumber,
};

use super::{Simulated, clocks_for_leases, log_entry, lower_limits, lower_memory_limits};
use crate::family::{Clocks, Consistency, Family, Finality, LogEntry, Promise};

impl Family for Simulated<PrimaryBackup> {
    type Protocol = PrimaryBackup;
    const LEVEL: Consistency = Consistency::Linearizable;

    /// Replicas choose the successor of each view by ballots, so they must remember what they
    /// promised and accepted there. A primary that sends messages in a view must remember that the
    /// view has begun.
    fn promise(message: &Message, _: &PrimaryBackup) -> Option<Promise> {
        let (view, ballot, accepts) = match message {
            Message::Replicate { view, .. } => {
                return Some(Promise { place: None, term: view.0, holds: None });
            }
            Message::Heartbeat { view, .. } => {
                return Some(Promise { place: None, term: view.number.0, holds: None });
            }
            Message::Prepare { view, ballot } => (view.number, *ballot, false),
            Message::Promise { view, ballot, .. } => (*view, *ballot, false),
            Message::Accepted { view, ballot } => (*view, *ballot, true),
            _ => return None,
        };
        let place = Index(view.0);
        let term = number(ballot);
        Some(Promise { place: Some(place), term, holds: accepts.then_some((place, term)) })
    }

    fn forgot(promised: &Promise, protocol: &PrimaryBackup) -> Option<String> {
        let now = protocol.view().number.0;
        // A promise about a ballot has its view in `place`. A primary's promise has it in `term`.
        let known = promised.place.map_or(promised.term, |view| view.0);
        if now < known {
            return Some(format!("it took part in view {known}, and knows of view {now} only"));
        }
        // Ballots about the successor of a view no longer matter once a later view is known.
        let view = promised.place.filter(|view| view.0 == now)?;
        let (ballot, accepted) = protocol.register();
        if number(ballot) < promised.term {
            let term = promised.term;
            return Some(format!(
                "it has promised ballot {term} about the view after {view:?}, and stands at {ballot:?}"
            ));
        }
        let (_, by) = promised.holds?;
        if accepted.is_some_and(|accepted| number(accepted) >= by) {
            return None;
        }
        Some(format!(
            "it has accepted ballot {by} about the view after {view:?}, and holds {accepted:?}"
        ))
    }

    fn level(options: &Options) -> Consistency {
        match options.replication {
            Replication::Sync => Consistency::Linearizable,
            // A failover may lose writes that were read before.
            Replication::Async => Consistency::Eventual,
        }
    }

    /// After a failover that may have lost writes, reads are refused unless the operator accepts
    /// the loss.
    fn serves_only_linearizable_reads(options: &Options) -> bool {
        options.replication == Replication::Sync || options.after_loss == AfterLoss::Refuse
    }

    fn finality(options: &Options) -> Finality {
        match options.replication {
            Replication::Sync => Finality::Certain,
            Replication::Async => Finality::Revocable,
        }
    }

    /// A cluster that has grown has fewer copies until its new members have caught up.
    fn copies_on_majority(protocol: &PrimaryBackup) -> bool {
        let view = protocol.view();
        (view.backups.len() + 1) * 2 > view.members.voters.len()
    }

    fn options(rng: &mut Rng) -> Options {
        let election =
            Duration::from_millis([150, 150, 300, 300, 500, 1000, 2000][rng.below(7) as usize]);
        let heartbeat = election / [3, 5, 10, 10][rng.below(4) as usize];
        let mut options = Options::timed(heartbeat, election);
        // The smaller the jitter, the more often two candidates compete.
        options.election_jitter = election / [1, 1, 2, 4][rng.below(4) as usize];
        options.backup_timeout = heartbeat * rng.between(2, 12) as u32;
        options.lease_reads = rng.chance(0.5);
        if rng.chance(0.4) {
            options.replication = Replication::Async;
        }
        if rng.chance(0.5) {
            options.after_loss = AfterLoss::Serve;
        }
        // Small limits, so that windows and messages often reach them.
        let small =
            [(&mut options.replicate_bytes_max, 1..=2_000), (&mut options.inflight_max, 1..=4)];
        lower_limits(rng, 0.3, small);
        lower_memory_limits(rng, 0.6, &mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options
    }

    fn timing(options: &Options) -> Option<(Duration, Duration)> {
        Some((options.heartbeat, options.election_timeout))
    }

    fn election_timeout(options: &Options) -> Duration {
        options.election_timeout + options.election_jitter
    }

    /// A `loss` of zero means that no failover may have lost writes.
    fn admits_loss(protocol: &PrimaryBackup) -> bool {
        protocol.view().loss > ViewNumber(0)
    }

    fn term(number: u64) -> String {
        format!("view {number}")
    }

    fn role_and_term(protocol: &PrimaryBackup) -> (Role, u64) {
        protocol.role_and_term()
    }

    fn log(protocol: &PrimaryBackup, entries: &mut Vec<LogEntry>) {
        // If a failover may lose decided entries, the checks of logs do not apply.
        if protocol.view().replication == Replication::Async || Self::admits_loss(protocol) {
            return;
        }
        entries
            .extend(protocol.entries().map(|(at, entry)| log_entry(at, entry.view.0, &entry.body)));
    }

    /// Asynchronous replication needs bounded drift even without lease reads, because a lease stops
    /// the old primary.
    fn clocks(options: &Options) -> Clocks {
        if !options.lease_reads && options.replication == Replication::Sync {
            return Clocks::Free;
        }
        clocks_for_leases(options.clock_drift_max, options.election_timeout)
    }
}

/// Packs a ballot into one number that sorts as ballots do. Simulated replica IDs fit into 16 bits.
fn number(ballot: Ballot) -> u64 {
    ballot.round << 16 | ballot.node.0
}
