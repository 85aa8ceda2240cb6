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

use synod_core::{Index, Lsn, Members, NodeId, Output};

use super::log::Log;
use super::message::{Body, Entry, Position, Term};
use super::{Part, Raft, Record};
use crate::flow::{Clients, Compacting as _, Disk, Snapshots};
use crate::opening::{Life, Start};

/// The state restored from the records.
struct RecoveredState {
    term: Term,
    voted_for: Option<NodeId>,
    log: Log,
    life: u64,
}

impl RecoveredState {
    /// The initial state.
    fn new(members: Members) -> RecoveredState {
        let log = Log::new(Position::default(), Arc::new(members));
        RecoveredState { term: Term::default(), voted_for: None, log, life: 0 }
    }

    fn replay(&mut self, record: Record) {
        match record {
            Record::Vote { term, voted_for } => {
                (self.term, self.voted_for) = (term, voted_for);
            }
            Record::Entry { at, entry } => {
                if self.log.wants_record(at) {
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
    /// The log of a new cluster's member when the cluster begins with a snapshot at `at`: the same
    /// for all members, as if they had agreed on it in the first term.
    #[must_use]
    pub fn founding(at: Index, members: Members) -> Vec<Record> {
        let term = Term(1);
        let last = Position { index: at, term };
        vec![
            Record::Vote { term, voted_for: None },
            Record::SnapshotBase { last, members: Arc::new(members) },
        ]
    }

    /// The additional records with which a member can continue alone after the loss of the others:
    /// a configuration without them, in an unused term. Everything in its log is then decided.
    /// Empty if it is the only member already.
    #[must_use]
    pub fn alone(me: NodeId, founders: &Members, records: &[Record]) -> Vec<Record> {
        let mut found = RecoveredState::new(founders.clone());
        records.iter().for_each(|record| found.replay(record.clone()));
        let members = Members::of([me]);
        if **found.log.members() == members {
            return Vec::new();
        }
        let (term, at) = (found.term.next(), found.log.last().index.next());
        let entry = Entry { term, body: Body::Members(Arc::new(members)) };
        vec![Record::Vote { term, voted_for: Some(me) }, Record::Entry { at, entry }]
    }

    pub(super) fn recover(start: Start<Raft>, out: &mut Output<Self>) -> Raft {
        let Start { config, now, state, .. } = start;
        let mut found = RecoveredState::new(config.members.clone());
        start.records.into_iter().for_each(|record| found.replay(record));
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
            // A lease may depend on what this replica promised before its restart.
            heard_leader: (start.is_restart && config.options.lease_reads).then_some(now),
            election_due: now,
            suspicions: Default::default(),
            eager_until: now,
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
        raft.snapshots.sends_incomplete = raft.sends_incomplete_snapshots();
        raft.wait_for_leader();
        // With leases it must not even vote for itself before its earlier promises have expired.
        if raft.options.eager_start && raft.options.pre_vote && !raft.options.lease_reads {
            raft.eager_until = now + raft.options.election_timeout;
            let soon = raft.rng.span(std::time::Duration::ZERO, raft.options.heartbeat);
            raft.election_due = raft.election_due.min(now + soon);
        }
        if raft.log.members().is_only_voter(raft.id) && raft.heard_leader.is_none() {
            raft.election_due = raft.election_due.min(now + raft.options.heartbeat);
        }
        raft.settle_snapshot();
        raft
    }
}
