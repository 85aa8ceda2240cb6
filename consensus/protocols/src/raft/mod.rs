//! Raft, after Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
//! and Ongaro's thesis (2014). A bare section number, such as 5.4.1, refers to the paper.
//!
//! # The problem
//!
//! Several replicas must deliver the same commands in the same order, although replicas crash and
//! restart, and messages are lost, delayed or duplicated. They should make progress whenever a
//! majority of the voters, a *quorum*, can communicate.
//!
//! Raft divides time into numbered *terms*, and elects at most one leader in each. The leader
//! appends commands to its log and copies the log to the followers. An entry of the leader's own
//! term that is durable at a quorum is *committed*, with all entries before it, and can be
//! delivered to the state machine.
//!
//! The hard part is a change of leader. Any two quorums share a replica, so each committed entry is
//! in the log of at least one of the winner's voters. And voters refuse a candidate whose log is
//! less up to date than their own. A new leader therefore has every committed entry. It only
//! appends to its own log, and makes the followers' logs match.
//!
//! # The messages
//!
//! | request | reply | purpose |
//! |---|---|---|
//! | `RequestVote` | `Vote` | elects a leader; as a pre-vote, asks whether that would succeed |
//! | `Append` | `Appended`, `Rejected` | copies entries, if the logs match just before them |
//! | `Committed` | | announces the commit index when there are no entries to send |
//! | `Heartbeat` | `HeartbeatAck`, `NeedSnapshot` | prevents elections, and confirms reads |
//! | `InstallSnapshot` | `Appended` | replaces entries that the leader no longer keeps |
//! | `Forward` | | passes a follower's proposal to the leader |
//! | `RequestIndex` | `ReadIndex` | asks which index a follower's reads must wait for |
//! | `TimeoutNow` | | transfers leadership |
//!
//! # The invariants
//!
//! These are the five properties of the paper's figure 3, each with the code that upholds it.
//!
//! 1. *Election Safety.* A term has at most one leader, because a replica votes once in a term, and
//!    its vote is durable before it counts (`on_request_vote`).
//! 2. *Leader Append-Only.* A leader never removes or replaces its entries (`append_own`).
//! 3. *Log Matching.* Two logs with the same term at an index are equal up to that index, because a
//!    follower checks the entry before the new ones (`on_append`).
//! 4. *Leader Completeness.* A committed entry is in the log of every later leader. This needs both
//!    the election restriction (`on_request_vote`) and the commit rule (`advance_commit`).
//! 5. *State Machine Safety.* No two replicas deliver different entries at an index, because a
//!    follower commits only entries that it has compared with the leader's (`commit_up_to`).
//!
//! # Reading order
//!
//! A replica does no I/O. It handles some inputs (`on_message` below), and is then *flushed*
//! (`flush_inputs`), so that one message can serve many inputs. `out.record` writes to the disk,
//! `out.send` waits until all earlier records are durable, and `out.send_early` does not wait. Skip
//! the `mutant!` lines: they plant bugs for tests to find.
//!
//! The first three rows are the core of the algorithm. `flow` is shared with other protocols.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `message` | the messages and the records | figure 2 |
//! | `election` | terms, votes, pre-vote, check-quorum | 5.2, 5.4.1; thesis 4.2.3, 6.2, 9.6 |
//! | `replication` | appends, commitment, repair of logs | 5.3, 5.4.2; thesis 10.2.1 |
//! | `log`, `flow::log`, `flow::disk` | the in-memory log, and its durability | 5.3 |
//! | `recovery` | restart from records and a snapshot | 5.5 |
//! | `membership` | configuration changes, learners | 6; thesis 4.3 |
//! | `compaction` | snapshots | 7 |
//! | `leader`, `flow::clients` | proposals and linearizable reads | 8; thesis 6.4 |
//! | `flow::transfer`, `flow::hints` | leadership transfer, early elections | thesis 3.10 |
//! | `grant` | one of two voters decides alone, if a witness allows it | |
//! | `repair` | Raft's part in the repair of damaged files | |
//! | `options`, `wire`, `inspect`, `mutants` | settings, encoding, support for tests | |
//!
//! # Departures from the paper, and choices that it leaves open
//!
//! - *Messages replace calls.* Appends are pipelined, and heartbeats are messages of their own, so
//!   that their replies need not wait for the disk.
//! - *Elections* begin with a pre-vote, and a leader without a quorum steps down. Both come from
//!   the thesis, and can be switched off in the [`Options`].
//! - *The disk is a member of the quorum.* A leader sends its entries before they are on its own
//!   disk, and counts itself when they are (thesis 10.2.1). A leader whose disk is stuck steps
//!   down, if the others are faster.
//! - *Proposals* of a follower are forwarded to its leader, and again after a timeout; duplicates
//!   are dropped. The log decides their outcome: the batch is delivered, or an entry of a later
//!   term is, and then it is refused (`crate::flow`). Without a known leader it is refused at once.
//! - *Reads* of a follower ask the leader for an index until they get one, for two election
//!   timeouts. The asker counts towards the quorum that confirms its reads (`flow::clients`).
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
mod grant;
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

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_core::{
    Grant, Index, Lsn, Members, NodeId, Output, PairStatus, Protocol, Rng, Status, Time,
};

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
/// - whatever a message promises is recorded before the message is passed to `send`.
#[derive(Clone)]
pub struct Raft {
    id: NodeId,
    options: Options,
    rng: Rng,
    /// The latest time seen.
    now: Time,

    /// The latest term that this replica has entered. It never decreases, even across a restart.
    term: Term,
    /// The candidate that has this replica's one vote in `term`.
    voted_for: Option<NodeId>,
    /// The record that stores `term` and `voted_for`; zero if that record was recovered, and so is
    /// durable.
    vote_lsn: Lsn,
    part: Part,
    /// The leader of this term, if known; itself when it leads. Reads rely on it never being the
    /// leader of an earlier term.
    leader: Option<NodeId>,
    /// The time of the last message from a leader, in any term. With leases, a restart counts as
    /// such a message.
    heard_leader: Option<Time>,
    /// When the election timeout expires. Slow disks add to it: see `campaign_due`.
    election_due: Time,
    suspicions: Suspicions,
    /// Whether pre-votes start at short intervals: see [`Options::eager_start`].
    is_eager: bool,
    /// The rivals for which this replica has postponed its own campaign in `term`.
    gave_way_to: BTreeSet<NodeId>,
    /// While this replica has the grant of a witness: a configuration with only itself.
    granted: Option<Arc<Members>>,

    log: Log,
    disk: Disk,
    /// The commit index: the last entry that this replica knows to be committed.
    commit: Index,
    /// The last entry that the state machine has received (the paper's `lastApplied`).
    delivered: Index,
    /// The log is known to match the log of this term's leader up to here. Later entries may be
    /// left over from an earlier leader.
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
    /// Answers leaders and candidates. A learner, which has no vote, is a follower too.
    Follower,
    /// Asks whether it could win the next term, without entering that term.
    PreCandidate(Tally),
    /// Has voted for itself in this term, and collects votes.
    Candidate(Tally),
    /// Has won this term's election.
    Leader(LeaderState),
}

/// The state of a leader. Its `begins_at` is the index of the first entry of its term.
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
            // A candidate's own vote counts once it is durable.
            Part::Candidate(_) | Part::PreCandidate(_) => true,
            Part::Follower => false,
        }
    }

    fn members_in_force(&self) -> Members {
        self.members_at(self.commit).clone()
    }

    fn pair_status(&self) -> Option<PairStatus> {
        self.describe_pair()
    }

    fn set_grant(&mut self, now: Time, grant: Grant, out: &mut Output<Self>) {
        self.now = self.now.max(now);
        self.on_grant(grant, out);
    }

    fn may_deliver_later(&self, payload: &[u8]) -> bool {
        self.has_undelivered(payload)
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
        // Trim before delivering: a snapshot may yet begin at the last entry of the previous flush,
        // and needs the entries after it.
        self.trim_memory();
        if matches!(self.part, Part::Leader(_)) {
            // Commit first, so that the messages below carry the new commit index.
            self.advance_commit();
            self.continue_change(out);
            self.request_read_barrier(out);
            self.replicate(out);
            self.continue_transfer(out);
            // Step down last, after `replicate` has announced that the removal is committed.
            self.leave_if_removed(out);
        } else {
            self.answer_append(out);
            self.forward_reads(out);
        }
        self.deliver(out);
        self.disk.wrote(out.written(), self.log.last().index, self.now);
    }

    fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        // No correct peer sends these: zero is not a valid ID. The bound on the term keeps the next
        // term from overflowing.
        let is_from_peer = from != self.id && from != NodeId(0);
        if !is_from_peer || message.term().is_some_and(|term| term.0 > NUMBER_MAX) {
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
            // Only the current leader may transfer leadership. A valid InstallSnapshot arrives with
            // its snapshot, in `on_installed`.
            Message::TimeoutNow { .. } | Message::InstallSnapshot { .. } => {}
            // The messages above may come from a new member that this replica does not know yet.
            // The rest count only from members, so a removed replica's reply deposes nobody.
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

    /// Notes that the records up to `lsn` are durable.
    fn on_durable(&mut self, lsn: Lsn, out: &mut Output<Self>) {
        self.disk.synced(lsn, self.now);
        self.count_own_vote(out);
    }
}
