//! Recovery: restart from log records and a snapshot (Raft 5.5 and 7).
//!
//! Records restore the log, the snapshot restores the state. A crash can leave them apart, in two
//! ways, and neither is repaired here: the log takes part with what is on disk, because that is
//! what it promised.
//!
//! - The state is ahead of the log's known commit index, if the crash came right after a snapshot.
//!   Deliveries continue once the commit index has passed the state.
//! - The state is behind the log's base, because its snapshot was damaged or lost. Deliveries wait
//!   for a snapshot from the leader, and until then this replica does not start elections.
//!
//! The commit index is not recorded. Applied entries were committed, so it starts there.

use std::sync::Arc;

use synod_core::{Index, Lsn, Members, NodeId, Output, mutant};

use super::log::Log;
use super::message::{Body, Entry, Position, Term};
use super::{Mutant, Part, Raft, Record};
use crate::flow::{Clients, Compacting as _, Disk, Snapshots};
use crate::opening::{Life, Start};

/// The state restored from the records.
struct RecoveredState {
    term: Term,
    voted_for: Option<NodeId>,
    log: Log,
    /// The number of the last incarnation; zero at the first start.
    life: u64,
}

impl RecoveredState {
    /// The state before the first record, in a cluster that was founded with `members`.
    fn new(members: Members) -> RecoveredState {
        let log = Log::new(Position::default(), Arc::new(members));
        RecoveredState { term: Term::default(), voted_for: None, log, life: 0 }
    }

    /// Applies the next record, in the order in which they were written.
    fn replay(&mut self, record: Record) {
        match record {
            Record::Vote { term, voted_for } => {
                self.term = term;
                self.voted_for = voted_for;
            }
            Record::Entry { at, entry } => {
                if self.log.wants_record(at) {
                    // A second record for an index means that a leader overwrote the log there.
                    self.log.truncate(at);
                    self.log.append(entry);
                }
            }
            Record::SnapshotBase { last, members } => {
                self.log.rebase(last, members);
            }
            Record::Life(life) => self.life = life,
        }
    }
}

impl Raft {
    /// The first records of a new cluster that begins with a snapshot at `at`. All members get the
    /// same records, as if they had agreed on the snapshot in the first term.
    #[must_use]
    pub fn founding(at: Index, members: Members) -> Vec<Record> {
        let term = Term(1);
        let last = Position { index: at, term };
        vec![
            Record::Vote { term, voted_for: None },
            Record::SnapshotBase { last, members: Arc::new(members) },
        ]
    }

    /// The records to append to `records`, so that member `me` can continue alone after the loss of
    /// the others: a configuration without the others, in the next term. The member will then
    /// commit its whole log. `founders` is the cluster's initial configuration. Returns no records
    /// if `me` is the only member already.
    #[must_use]
    pub fn alone(me: NodeId, founders: &Members, records: &[Record]) -> Vec<Record> {
        let mut found = RecoveredState::new(founders.clone());
        for record in records {
            found.replay(record.clone());
        }
        let members = Members::of([me]);
        if **found.log.members() == members {
            return Vec::new();
        }
        let term = found.term.next();
        let at = found.log.last().index.next();
        let entry = Entry { term, body: Body::Members(Arc::new(members)) };
        vec![Record::Vote { term, voted_for: Some(me) }, Record::Entry { at, entry }]
    }

    /// Rebuilds a replica from its disk. It starts as a follower, even if it was the leader.
    pub(super) fn recover(start: Start<Raft>, out: &mut Output<Self>) -> Raft {
        let Start { config, now, state, .. } = start;
        let mut found = RecoveredState::new(config.members.clone());
        for record in start.records {
            found.replay(record);
        }
        // Whatever was compacted or applied was committed. A leader reports the rest.
        let commit = found.log.base().index.max(start.applied.min(found.log.last().index));
        let (life, rng) = Life::begin(found.life, config, out, Record::Life);
        let mut raft = Raft {
            id: config.id,
            options: config.options.clone(),
            rng,
            now,
            term: found.term,
            voted_for: found.voted_for,
            vote_lsn: Lsn::ZERO,
            part: Part::Follower,
            leader: None,
            // A leader's lease may rely on a heartbeat that this replica answered just before its
            // restart. So refuse votes as if that heartbeat had arrived now.
            heard_leader: (start.is_restart && config.options.lease_reads).then_some(now),
            election_due: now,
            suspicions: Default::default(),
            is_eager: false,
            gave_way_to: Default::default(),
            granted: None,
            disk: Disk::new(found.log.last().index),
            commit,
            delivered: state,
            verified: commit,
            owes_appended: false,
            contradictions: Default::default(),
            snapshots: Snapshots::new(state),
            clients: Clients::new(life),
            log: found.log,
        };
        mutant!(raft, SendsSnapshotWithoutMembers => raft.snapshots.sends_incomplete = true);
        raft.schedule_first_election();
        raft.settle_snapshot();
        raft
    }

    /// Starts the election timer, and shortens it where an early attempt disturbs no leader.
    fn schedule_first_election(&mut self) {
        self.restart_election_timer();
        // With leases, a replica must not even vote for itself until any lease that it confirmed
        // before the restart has expired.
        if self.options.eager_start && self.options.pre_vote && !self.options.lease_reads {
            self.is_eager = true;
            let delay = self.rng.span(std::time::Duration::ZERO, self.options.heartbeat);
            self.election_due = self.election_due.min(self.now + delay);
        }
        // The only voter has no other leader to wait for.
        if self.log.members().is_only_voter(self.id) && self.heard_leader.is_none() {
            self.election_due = self.election_due.min(self.now + self.options.heartbeat);
        }
    }
}
