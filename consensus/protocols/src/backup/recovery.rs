//! Recovery: restart from log records and a snapshot.
//!
//! Records restore the log, the snapshot restores the state. A replica always restarts as a backup
//! without a primary: a former primary must not continue in its view, because it has forgotten what
//! it decided and whom it had asked. It may become primary again in a new view, and attempts that
//! at once.
//!
//! A lease may depend on what this replica confirmed before the restart, so it supports no other
//! proposer for an election timeout.

use std::sync::Arc;

use synod_core::{Index, Lsn, Output, mutant};

use super::agreement::Register;
use super::message::{Entry, Position, Record, View};
use super::{Mutant, Part, PrimaryBackup};
use crate::flow::{Clients, Compacting as _, Disk, Log, Snapshots};
use crate::opening::{Life, Start};

/// The state restored from the records.
struct RecoveredState {
    view: Arc<View>,
    register: Register,
    log: Log<Entry>,
    life: u64,
}

impl RecoveredState {
    /// Repeats the change that a record was written for.
    fn replay(&mut self, record: Record) {
        match record {
            Record::Life(life) => self.life = life,
            Record::View(view) => {
                self.view = view;
                self.register = Register::default();
            }
            Record::Promised(ballot) => self.register.promised = ballot,
            Record::Accepted { ballot, next } => {
                self.register.promised = ballot;
                self.register.accepted = Some((ballot, next));
            }
            Record::Base(last) => self.log.rebase(last),
            Record::Entry { at, entry } => {
                if self.log.wants_record(at) {
                    // A second record for an index means that a primary overwrote the log there.
                    self.log.truncate(at);
                    self.log.append(entry);
                }
            }
        }
    }
}

impl PrimaryBackup {
    /// Opens a replica as a backup, from what its disk holds.
    pub(super) fn recover(start: Start<Self>, out: &mut Output<Self>) -> PrimaryBackup {
        let Start { config, now, state, .. } = start;
        let mut found = RecoveredState {
            view: Arc::new(View::initial(&config.members)),
            register: Register::default(),
            log: Log::new(Position::default()),
            life: 0,
        };
        for record in start.records {
            found.replay(record);
        }
        // Applied entries were decided.
        let decided = found.log.base().index.max(start.applied.min(found.log.last().index));
        let (life, rng) = Life::begin(found.life, config, out, Record::Life);
        let mut replica = PrimaryBackup {
            id: config.id,
            options: config.options.clone(),
            rng,
            now,
            view: found.view,
            view_lsn: Lsn::ZERO,
            register: found.register,
            proposal: None,
            seen_round: 0,
            part: Part::Backup,
            leader: None,
            // The replica may have renewed a lease just before it crashed.
            heard: start.is_restart.then_some(now),
            election_due: now,
            succeeded_in: Default::default(),
            reinstated: Default::default(),
            suspicions: Default::default(),
            disk: Disk::new(found.log.last().index),
            decided,
            delivered: state,
            verified: decided,
            owes_replicated: false,
            contradictions: Default::default(),
            diverged_at: None,
            lost: 0,
            snapshots: Snapshots::new(state),
            clients: Clients::new(life),
            log: found.log,
        };
        // After a loss, even decided entries may differ from the primary's.
        if replica.may_diverge() {
            replica.verified = Index::ZERO;
        }
        replica.reset_election_timer();
        if replica.campaigns_at_once() {
            replica.election_due = now + replica.options.heartbeat;
        }
        replica.settle_snapshot();
        mutant!(replica, LeadsAfterRestart => replica.lead_in_old_view());
        replica
    }

    /// Whether to start an election after one heartbeat instead of a whole timeout, because there
    /// is no other primary to wait for. Either this replica was the primary, or there never was a
    /// primary and this replica is the voter with the lowest ID.
    fn campaigns_at_once(&self) -> bool {
        match self.view.primary {
            Some(primary) => primary == self.id,
            None => self.view.members.voters.first() == Some(&self.id),
        }
    }
}
