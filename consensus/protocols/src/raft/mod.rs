//! Raft, after Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
//! and Ongaro's thesis (2014) for what the paper leaves open.
//!
//! A leader, elected for a term, appends all commands to its log and replicates that to the
//! followers. An entry of its own term that is durable at a majority is committed, with all entries
//! before it. A candidate can only win with every committed entry in its log, because voters refuse
//! candidates whose log is less up to date than their own. So a leader never changes its log: the
//! followers' logs are made to match it.
//!
//! The files, in the paper's order:
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `message`, `wire` | the messages and the records, and their encoding | figure 2 |
//! | `election` | terms, votes, pre-vote, check-quorum | 5.2, 5.4.1; thesis 4.2.3, 6.2, 9.6 |
//! | `crate::flow::hints` | early elections when the leader is suspected | |
//! | `replication`, `crate::flow` | appends, commitment, repair of logs | 5.3, 5.4.2; thesis 10.2.1 |
//! | `log`, `crate::flow` | the in-memory log, and its durability | 5.3 |
//! | `leader`, `crate::flow` | linearizable reads, proposals, leadership transfer | 8; thesis 6.4, 3.10 |
//! | `membership` | configuration changes, learners | 6; thesis 4.3 |
//! | `compaction` | snapshots, and the entries kept in memory | 7 |
//! | `recovery` | restart from records and a snapshot | 5.5 |
//! | `inspect` | read access for oracles | |
//! | `repair` | its part in the repair of damaged files | |
//! | `mutants` | the rules that tests leave out one at a time | |
//!
//! Choices that the paper leaves open:
//!
//! - *The disk is a member of the quorum.* A leader sends its entries before they are on its own
//!   disk, and counts itself when they are (thesis 10.2.1). A leader whose disk is stuck steps
//!   down, if the others are faster.
//! - *Proposals* of a follower are forwarded to its leader, and again after a timeout; duplicates
//!   are dropped. The log decides their outcome: the batch is delivered, or an entry of a later
//!   term is, and then it is refused (`crate::flow`). Without a known leader it is refused at once.
//! - *Reads* of a follower ask the leader for an index until they get one, for two election
//!   timeouts.
//! - *Configuration changes* take effect when appended, and are revoked when truncated. A change of
//!   one voter is made directly, a larger one with a joint configuration, which the leader leaves
//!   by itself.
//! - *Requests* (votes, appends) are accepted from any sender, because a lagging replica may not
//!   know its present members (paper, section 6); *replies* count only from members.
//!
//! Left out: client sessions (section 8; the state machine's business, if it wants them), and
//! Byzantine faults: messages are only checked for their form, so that a malformed one never
//! panics.

mod compaction;
mod election;
mod inspect;
mod leader;
mod log;
mod membership;
mod message;
mod mutants;
mod options;
#[cfg(test)]
mod proposals;
mod recovery;
mod repair;
mod replication;
mod wire;

use synod_core::{Index, Lsn, Members, NodeId, Output, Protocol, Rng, Status, Time};

use crate::flow::{
    Clients, Compacting as _, Disk, Heartbeat, InstallsSnapshots as _, LeaderBased as _,
    Leadership, Progress, Requests as _, Sent, Snapshots, Suspicions, TakesHints as _,
    TransfersLeadership as _, checkpoints_ahead,
};
use crate::opening::{opens, steps};
pub use crate::options::OptionsError;
use compaction::SnapshotBoundary;
use election::Tally;
use log::Log;
use message::NUMBER_MAX;
pub use message::{Body, Entry, Message, Position, Purpose, Record, Term};
pub use mutants::Mutant;
pub use options::Options;

/// A Raft replica.
///
/// Invariants:
/// - `commit <= log.last().index`, and never decreases; entries up to it are never truncated;
/// - `delivered <= commit`, except for a while after a restart: the state may be ahead of the log;
/// - `verified` never exceeds the log's end: up to there the log matches that of the leader of
///   `term`;
/// - everything that `send` promises is in an earlier record.
#[derive(Clone)]
pub struct Raft {
    id: NodeId,
    options: Options,
    rng: Rng,
    /// The latest time seen.
    now: Time,

    term: Term,
    voted_for: Option<NodeId>,
    /// The record with `term` and `voted_for`.
    vote_lsn: Lsn,
    part: Part,
    /// The leader of this term, if known; itself when it leads.
    leader: Option<NodeId>,
    /// The time of the last message from a leader, in any term.
    heard_leader: Option<Time>,
    election_due: Time,
    suspicions: Suspicions,
    /// Until then elections start at short intervals: see [`Options::eager_start`].
    eager_until: Time,

    log: Log,
    disk: Disk,
    commit: Index,
    delivered: Index,
    /// The log is known to match that of this term's leader up to here.
    verified: Index,
    /// Whether to send an Appended with the next flush.
    owes_appended: bool,
    contradictions: crate::flow::Contradictions,

    clients: Clients<Term, NodeId>,
    snapshots: Snapshots<SnapshotBoundary>,
}

/// The replica's role in its term, with that role's state.
#[derive(Clone, Hash)]
enum Part {
    Follower,
    PreCandidate(Tally),
    Candidate(Tally),
    Leader(LeaderState),
}

/// The state of a leader. It begins with an entry of its own term.
type LeaderState = Leadership<Progress>;

impl Protocol for Raft {
    opens!(Message);
    steps!(Message);
    checkpoints_ahead!();

    const REPAIR: Option<synod_core::repair::Repairable<Self>> = Some(repair::REPAIR);

    fn deadline(&self) -> Option<Time> {
        self.next_timeout()
    }

    fn awaits_disk(&self) -> bool {
        match &self.part {
            Part::Leader(leading) => self.leader_awaits_disk(leading),
            // Its own vote counts once it is durable.
            Part::Candidate(_) | Part::PreCandidate(_) => true,
            Part::Follower => false,
        }
    }

    fn members_in_force(&self) -> Members {
        self.members_at(self.commit).clone()
    }

    fn uses_leases(&self) -> bool {
        self.waits_out_leases()
    }

    fn status(&self) -> Status {
        let (role, term) = self.role_and_term();
        self.status_as(role, term.0)
    }
}

impl Raft {
    /// Sends what follows from all inputs since the last flush.
    fn flush_inputs(&mut self, out: &mut Output<Self>) {
        // Drop what earlier flushes delivered: a snapshot begins with no less than that.
        self.trim_memory();
        if matches!(self.part, Part::Leader(_)) {
            self.commit_what_a_quorum_holds();
            self.continue_change(out);
            self.request_read_barrier(out);
            self.replicate(out);
            self.continue_transfer(out);
            self.leave_if_removed(out);
        } else {
            self.answer_append(out);
            self.forward_reads(out);
        }
        self.deliver(out);
        self.disk.wrote(out.written(), self.log.last().index, self.now);
    }

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        if from == self.id
            || from == NodeId(0)
            || message.term().is_some_and(|term| term.0 > NUMBER_MAX)
        {
            return;
        }
        match message {
            Message::RequestVote { term, last, purpose } => {
                self.on_request_vote(from, term, last, purpose, out);
            }
            Message::Append { term, previous, entries, commit } => {
                self.on_append(from, term, Sent { previous, entries, decided: commit }, out);
            }
            Message::Heartbeat { term, commit, round, sent } => {
                self.on_heartbeat(from, term, Heartbeat { decided: commit, round, sent }, out);
            }
            Message::Committed { term, commit } => self.on_committed(from, term, commit, out),
            Message::TimeoutNow { term } if self.is_invited_by(from, term) => {
                self.campaign(Purpose::Transfer, out);
            }
            Message::ReadIndex { life, number, index } => {
                self.on_read_index(life, number, index, out)
            }
            // An old request is void, and a snapshot's message came without it.
            Message::TimeoutNow { .. } | Message::InstallSnapshot { .. } => {}
            // The rest are replies and requests, which only members may send.
            _ if !self.log.members().contains(from) => {}
            Message::Vote { term, purpose, granted } => {
                self.on_vote(from, term, purpose, granted, out)
            }
            Message::Appended { term, matched } => self.on_appended(from, term, matched, out),
            Message::Rejected { term, probe, hint } => {
                self.on_rejected(from, term, probe, hint, out)
            }
            Message::HeartbeatAck { term, round, sent, received, durable } => {
                self.on_heartbeat_ack(from, term, round, sent, received, durable, out);
            }
            Message::NeedSnapshot { term, from: index } => {
                self.see_term(term, out);
                self.on_need_snapshot(from, term, index, out);
            }
            Message::Forward { term, life, number, batch } => {
                self.on_forward(from, term, (life, number), batch, out);
            }
            Message::RequestIndex { life, number } => self.on_request_index(from, life, number),
        }
    }

    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.disk.synced(lsn, self.now);
        self.count_own_vote(out);
    }
}
