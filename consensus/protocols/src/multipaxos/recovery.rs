//! Recovery: restart from log records and a snapshot.
//!
//! Records restore the acceptor, the snapshot restores the state. A crash can leave them apart, in
//! two ways, and neither is repaired here: the acceptor takes part with what is on disk, because
//! that is what it promised.
//!
//! - The state is ahead of the slots known to be decided, if the crash came right after a snapshot.
//!   Deliveries continue once these slots are known to be decided again. A leader need not wait for
//!   that: its phase 1 finds the same values.
//! - The state is behind the base, because its snapshot was damaged or lost. Deliveries wait for a
//!   snapshot from the leader, and until then this replica does not campaign.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{Index, Lsn, Output, mutant};

use super::message::{Ballot, Pvalue, Record};
use super::slots::Slots;
use super::{MultiPaxos, Mutant, Part};
use crate::flow::{Clients, Compacting as _, Disk, Snapshots};
use crate::opening::{Life, Start};

/// The state restored from the records.
struct RecoveredState {
    promised: Ballot,
    slots: Slots,
    decided: Index,
    /// The number of the last incarnation; zero at the first start.
    life: u64,
}

impl RecoveredState {
    /// Marks the slots up to `applied` as decided, as far as their values are here, and returns the
    /// last decided slot. The record of a decision is written late, and may be missing.
    fn decide_applied(&mut self, applied: Index) -> Index {
        let mut decided = self.decided;
        while decided < applied && self.slots.value(decided.next()).is_some() {
            decided = decided.next();
            self.slots.decide(decided);
        }
        decided
    }

    /// Applies the next record, in the order in which they were written.
    fn replay(&mut self, record: Record) {
        match record {
            Record::Promised(ballot) => self.promised = self.promised.max(ballot),
            Record::Accepted(Pvalue { at, ballot, value }) => {
                self.promised = self.promised.max(ballot);
                // A snapshot covers the slots up to the base.
                if at > self.slots.base() {
                    self.slots.accept(at, ballot, value);
                }
            }
            Record::Decided(upto) => {
                while self.decided < upto {
                    let at = self.decided.next();
                    assert!(
                        self.slots.value(at).is_some(),
                        "{at:?} is recorded as decided and has no value: records must come back in order and complete"
                    );
                    self.slots.decide(at);
                    self.decided = at;
                }
            }
            Record::Base { at, members } => {
                if at >= self.slots.base() {
                    self.slots.rebase(at, members);
                    self.decided = self.decided.max(at);
                }
            }
            Record::Life(life) => self.life = life,
        }
    }
}

impl MultiPaxos {
    /// Rebuilds a replica from its disk. It starts as a follower, and needs a new ballot to lead: a
    /// value that it proposed before the crash may have reached its peers but not its disk.
    pub(super) fn recover(start: Start<Self>, out: &mut Output<Self>) -> MultiPaxos {
        let Start { config, now, state, .. } = start;
        let mut found = RecoveredState {
            promised: Ballot::default(),
            slots: Slots::new(Index::ZERO, Arc::new(config.members.clone())),
            decided: Index::ZERO,
            life: 0,
        };
        for record in start.records {
            found.replay(record);
        }
        let decided = found.decide_applied(start.applied);
        let RecoveredState { promised, slots, decided: recorded, life } = found;
        mutant!(config.options, ForgetsPromise => let promised = Ballot::default());
        let (life, rng) = Life::begin(life, config, out, Record::Life);
        let mut paxos = MultiPaxos {
            id: config.id,
            options: config.options.clone(),
            rng,
            now,
            promised,
            promised_lsn: Lsn::ZERO,
            round_seen: promised.round,
            part: Part::Follower,
            leader: None,
            // A leader's lease may rely on a heartbeat that this replica answered just before its
            // restart, whatever its own options are. So act as if that heartbeat had arrived now.
            heard_leader: start.is_restart.then_some(now),
            election_due: now,
            seal: Default::default(),
            suspicions: Default::default(),
            disk: Disk::new(decided),
            slots,
            decided,
            delivered: state,
            prefix: decided,
            leader_decided: Index::ZERO,
            owes_accepted: false,
            recorded,
            recording: VecDeque::new(),
            durably_decided: recorded,
            snapshots: Snapshots::new(state),
            clients: Clients::new(life),
        };
        paxos.extend_prefix();
        // Everything that was recovered is durable.
        paxos.disk = Disk::new(paxos.prefix);
        paxos.restart_election_timer();
        // The only voter need not wait for a leader, unless a removed leader may still hold a lease
        // that this replica confirmed before the restart.
        let may_back_a_lease = start.is_restart && paxos.options.lease_reads;
        if paxos.slots.members().is_only_voter(paxos.id) && !may_back_a_lease {
            paxos.election_due = now + paxos.options.heartbeat;
        }
        paxos.settle_snapshot();
        paxos
    }
}
