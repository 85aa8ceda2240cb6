//! Keeps a member on the cluster's one history, whatever has happened to its data directory.
//!
//! Protocols assume that a member keeps its disk, and that committed entries are equal everywhere.
//! A wiped, copied or restored directory breaks both. So a peer's messages reach the protocol only
//! while both members accept each other's latest [`Claim`], and a starting member first waits a
//! moment for its peers: one of them may know more than its disk.
//!
//! | module | what |
//! |---|---|
//! | this one | the state, the wait at the start, sending claims |
//! | `admission` | a second process of one member |
//! | `reverts` | a machine that is reverted or cloned with its memory |
//! | `rivals` | members of other clusters |
//! | `exclusion` | stopping, and the next start |
//! | `verdict` | judging a claim: who stops, and who is repaired |
//! | `first_election` | letting the newest copy win after all volumes were put back |
//! | `marks` | the commands that [identify a history](synod_core::Lineage) |

mod admission;
mod exclusion;
mod first_election;
mod marks;
mod reverts;
mod rivals;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::outline::Layout;
use synod_core::{Head, Index, Lsn, Managed, NodeId, Rng, Time};
use synod_replica::Packet;

use self::marks::Marking;
use crate::claim::{Claim, Credentials, LastField, RevertCheck, Verdict};
use crate::exchanges::Exchanges;
use crate::mutants::Mutant;
use crate::run_files::{RunWrite, WriteKind};
use crate::runs::{Promise, Runs, Usability, Witnessed};
use crate::start::Run;
use crate::{Application, Envelope, Host, Node, Report, Stop};

/// A member with nothing new repeats its claims after this many heartbeats.
const IDLE_HEARTBEATS: u32 = 5;

/// A conflict that lasts is reported again after this time, because its alert looks only at the
/// last hour.
const REPORT_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// A peer's process that has connected in this run.
struct Contact {
    credentials: Credentials,
    claim: Option<Claim>,
    /// This member's verdict on that claim, and the peer's on this member's.
    own: Verdict,
    theirs: Verdict,
    /// When it last showed that this member's present connection reaches it.
    reached_at: Option<Time>,
    /// Whether its state has contradicted this member's.
    is_branch: bool,
    /// The sequence number of this member's last claim before the process was admitted.
    admitted_after: u64,
}

impl Contact {
    fn verdict(&self) -> Verdict {
        self.own.min(self.theirs)
    }

    /// Stores the peer's claim and its verdict.
    fn take_claim(&mut self, mut claim: Claim) {
        // A process that was reverted to an earlier run still has the verdict that it gave then.
        // That verdict must not count, or this member would replace its record of the later run,
        // which is the evidence of the revert.
        if claim.revert_check.0.is_some_and(|check| check.judged_sequence <= self.admitted_after) {
            claim.verdict = claim.verdict.min(Verdict::Pending);
        }
        self.theirs = claim.verdict;
        self.claim = Some(claim);
    }

    fn is_settled(&self) -> bool {
        self.verdict() == Verdict::Accepted && self.claim.is_some_and(|claim| !claim.is_waiting)
    }
}

/// How far a member has come since its start. The protocol runs only in the last phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// It applies its own log, and cannot say yet where it is.
    Replaying,
    /// An earlier run was stopped; it waits for peers that take it back.
    Probation,
    /// It waits for its peers' claims.
    Listening,
    /// Its repair begins once it has applied what was delivered.
    RolledBack,
    /// It is repaired after a rollback.
    Repairing,
    Running,
}

/// The state of the comparison.
pub(crate) struct HistoryGuard {
    runs: Runs,
    witnessed: BTreeMap<NodeId, Witnessed>,
    /// The write that `witnessed` needs.
    unsaved: Option<WriteKind>,
    phase: Phase,
    listen_until: Time,
    /// Until when this member may leave the first election to a peer, and whether it does so now.
    may_hold_back_until: Option<Time>,
    is_holding_back: bool,
    /// Whether `runs` has what this run has found on the disk.
    has_closed_runs: bool,
    contacts: BTreeMap<NodeId, Contact>,
    exchanges: Exchanges,
    /// The last process of each peer that the operator was told of.
    reported: BTreeMap<NodeId, u64>,
    /// When `reported` was last emptied.
    reported_since: Time,
    /// Peers of older releases, which cannot be compared.
    unchecked: BTreeSet<NodeId>,
    /// The peers that remember more of this member than its directory holds.
    accusers: BTreeSet<NodeId>,
    /// When each voter last connected as a member of a restored cluster with another ID.
    restored_elsewhere: BTreeMap<NodeId, Time>,
    /// The first and the last time that each peer refused this process as a second one.
    refusals: BTreeMap<NodeId, (Time, Time)>,
    /// What is durable, and what will be with this record.
    promise: Promise,
    next_promise: Option<(Lsn, Promise)>,
    sequence: u64,
    /// What all peers were told last, and when.
    told: (Option<Head>, Promise),
    told_at: Time,
    check_at: Time,
    marking: Marking,
    rng: Rng,
    stop: Option<Stop>,
}

impl HistoryGuard {
    pub(crate) fn new(Run { runs, witnessed }: Run, listen_until: Time) -> HistoryGuard {
        HistoryGuard {
            rng: Rng::new(runs.current().process),
            exchanges: Exchanges::new(runs.current().process),
            runs,
            witnessed,
            unsaved: None,
            phase: Phase::Replaying,
            listen_until,
            may_hold_back_until: None,
            is_holding_back: false,
            has_closed_runs: false,
            contacts: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            reported: BTreeMap::new(),
            reported_since: listen_until,
            accusers: BTreeSet::new(),
            restored_elsewhere: BTreeMap::new(),
            refusals: BTreeMap::new(),
            promise: Promise::default(),
            next_promise: None,
            sequence: 0,
            told: (None, Promise::default()),
            told_at: Time::ZERO,
            check_at: Time::ZERO,
            marking: Marking::default(),
            stop: None,
        }
    }

    pub(crate) fn deadline(&self) -> Time {
        self.check_at
    }

    /// The repair after a rollback begins when the last write is durable.
    pub(crate) fn awaits_disk(&self) -> bool {
        self.phase == Phase::RolledBack && !Mutant::RollbackForgetsDisk.is_on()
    }

    fn verdict(&self, peer: NodeId) -> Verdict {
        match self.contacts.get(&peer) {
            Some(contact) => contact.verdict(),
            None if self.unchecked.contains(&peer) => Verdict::Accepted,
            None => Verdict::Pending,
        }
    }

    /// Remembers that a peer has promised this much in its present run.
    fn witness(&mut self, peer: NodeId, promise: Promise) {
        let Some(contact) = self.contacts.get(&peer).filter(|it| it.verdict() == Verdict::Accepted)
        else {
            return;
        };
        let run = contact.claim.expect("a verdict is on a claim").run;
        let write = match self.witnessed.get(&peer) {
            Some(known) if known.run == run && known.promise >= promise => return,
            Some(known) if known.run == run => WriteKind::Peers,
            _ => WriteKind::PeersSynced,
        };
        self.witnessed
            .insert(peer, Witnessed { directory: contact.credentials.directory, run, promise });
        self.unsaved = self.unsaved.max(Some(write));
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Runs `work` with the guard, unless this node compares no histories.
    fn with_guard<R>(&mut self, work: impl FnOnce(&mut Self, &mut HistoryGuard) -> R) -> Option<R> {
        let mut guard = self.history.take()?;
        let result = work(self, &mut guard);
        self.history = Some(guard);
        Some(result)
    }

    /// Whether this message of a peer may have an effect.
    pub fn accepts(&self, from: NodeId, envelope: &Envelope) -> bool {
        let Some(guard) = &self.history else { return true };
        let verdict = guard.verdict(from);
        match envelope {
            _ if guard.stop.is_some() => false,
            Envelope::Claim(_) => true,
            Envelope::Packet(Packet::Repair(_)) => {
                verdict >= Verdict::SameHistory
                    && matches!(guard.phase, Phase::Repairing | Phase::Running)
            }
            Envelope::Packet(Packet::Chunk(_)) if self.replica.repair_status().is_some() => {
                verdict >= Verdict::SameHistory
            }
            Envelope::Service(_)
            | Envelope::Packet(
                Packet::Held { .. } | Packet::Arrived { .. } | Packet::Rejected { .. },
            ) => verdict >= Verdict::SameHistory,
            _ => verdict == Verdict::Accepted && guard.phase == Phase::Running,
        }
    }

    /// Where this member's state is in its history; `None` until that has an identity.
    pub fn head(&mut self) -> Option<Head> {
        self.with_state(|state| state.lineage()?.head())
    }

    /// The end of the log, in the terms in which peers remember it.
    pub fn log_end(&self) -> Promise {
        let status = self.replica.status();
        // The protocols that can be repaired are those whose term is a promise.
        Promise {
            term: if self.replica.properties().is_repairable { status.term } else { 0 },
            index: status.last,
        }
    }

    /// Records what the disk holds, once the log is replayed or repaired.
    fn close_earlier_runs(&mut self, guard: &mut HistoryGuard) {
        if guard.has_closed_runs
            || guard.phase == Phase::Replaying
            || self.replica.repair_status().is_some()
        {
            return;
        }
        (guard.has_closed_runs, guard.check_at) = (true, Time::ZERO);
        if guard.runs.close_earlier(self.log_end()) {
            self.outside.host.record(RunWrite::of_runs(&guard.runs));
        }
    }

    /// A leader knows what its followers have acknowledged, sooner than they say it themselves.
    pub(crate) fn witness_followers(&mut self) {
        // An acceptor of Multi-Paxos also reports decided slots that are not on its disk yet.
        let leads = self
            .replica
            .protocol_type()
            .repair
            .is_some_and(|it| !matches!(it.rules.layout, Layout::Slots))
            && self.leads();
        let Some(guard) = self.history.as_mut().filter(|_| leads) else { return };
        let (term, decided) = (self.seen.status.term, Index(self.seen.status.decided));
        for peer in self.seen.peers.iter().filter(|peer| peer.matched > Index::ZERO) {
            let known = guard.witnessed.get(&peer.id).map_or(0, |known| known.promise.term);
            // Only the peer can say that the term is on its disk.
            if known == term || known < term && !self.replica.protocol().may_lose_decisions() {
                guard.witness(peer.id, Promise { term: known, index: peer.matched.min(decided) });
            }
        }
    }

    /// Why this member must stop, if it must.
    pub(crate) fn history_stop(&mut self) -> Result<(), Stop> {
        self.history.as_mut().and_then(|guard| guard.stop.take()).map_or(Ok(()), Err)
    }

    /// The part of a flush that follows the replica's.
    pub(crate) fn settle_history(&mut self, now: Time) {
        self.with_guard(|node, guard| {
            node.advance_phase(guard, now);
            node.hold_back_if_behind(guard, now);
            node.close_earlier_runs(guard);
            if now >= guard.check_at {
                node.check_history(guard, now);
            }
        });
    }

    fn advance_phase(&mut self, guard: &mut HistoryGuard, now: Time) {
        let is_repairing = self.replica.repair_status().is_some();
        let phase = guard.phase;
        let next = match phase {
            Phase::Replaying if self.replica.has_applied_all() => {
                // Its peers could not get an answer so far.
                if !guard.contacts.is_empty() || !self.roster.latest().is_only_voter(self.id()) {
                    guard.listen_until = now + self.settings.listen_at_start;
                }
                match guard.runs.usability {
                    Usability::Usable => Phase::Listening,
                    Usability::RolledBack => {
                        // The run that has found the rollback has ended, and so have its metrics.
                        self.outside.host.report(Report::RolledBack);
                        Phase::RolledBack
                    }
                    Usability::Suspended(_) | Usability::Excluded(_) => Phase::Probation,
                }
            }
            Phase::Probation if self.passes_probation(guard, now) => Phase::Listening,
            Phase::Listening if is_repairing || self.has_listened(guard, now) => Phase::Running,
            Phase::RolledBack if self.replica.begin_repair(now, verdict::ROLLED_BACK) => {
                Phase::Repairing
            }
            Phase::Repairing if !is_repairing && guard.runs.usability == Usability::RolledBack => {
                guard.runs.usability = Usability::Usable;
                self.outside.host.record(RunWrite::of_runs(&guard.runs));
                self.report_accepted_loss();
                Phase::Running
            }
            _ => return,
        };
        // The protocols that can be repaired are those that elect a leader among honest members.
        if phase == Phase::Listening && !is_repairing && self.replica.properties().is_repairable {
            let limit = self.settings.election_timeout * first_election::HOLD_BACK_ELECTIONS;
            guard.may_hold_back_until = Some(now + limit);
        }
        if matches!(next, Phase::Repairing | Phase::Running) {
            self.replica.resume();
            self.replica.set_repair_peers(self.roster.known_peers());
        }
        (guard.phase, guard.check_at) = (next, Time::ZERO);
        (self.is_flush_due, self.outside.has_new_members) = (true, true);
    }

    /// Reports a repair that has continued from the newest copy, because the later writes were on
    /// no member.
    fn report_accepted_loss(&mut self) {
        let Some(last) = self.replica.take_accepted_loss() else { return };
        tracing::error!(
            last_index = last.0,
            "a majority of the members was started on older copies of their data directories; the cluster \
             continues from the newest copy, and acknowledged writes after it are lost"
        );
        self.outside.host.report(Report::LossAccepted);
    }

    fn has_listened(&self, guard: &HistoryGuard, now: Time) -> bool {
        if guard
            .refusals
            .values()
            .any(|(_, last)| now.since(*last) < self.settings.election_timeout * 2)
        {
            return false;
        }
        let is_heard =
            |id: NodeId| matches!(guard.verdict(id), Verdict::Accepted | Verdict::Conflict);
        // A peer that has connected is about to answer, however far away it is.
        let is_answer_due = guard.contacts.values().any(|it| it.verdict() == Verdict::Pending);
        if is_answer_due {
            return now >= guard.listen_until + self.settings.election_timeout;
        }
        let members = self.roster.latest();
        let has_heard_all = match members.is_only_voter(self.id()) {
            // The cluster may have grown since this directory was copied. A new one has listened
            // before its creation.
            true => guard.runs.is_first() && !guard.runs.is_restored,
            false => members
                .voters
                .iter()
                .chain(&members.outgoing)
                .all(|id| *id == self.id() || is_heard(*id)),
        };
        has_heard_all || now >= guard.listen_until
    }

    /// The regular work: judges again what is not settled, and tells the peers what is new.
    fn check_history(&mut self, guard: &mut HistoryGuard, now: Time) {
        guard.check_at = now + self.settings.heartbeat;
        if guard.phase == Phase::Replaying {
            return;
        }
        if now >= guard.reported_since + REPORT_AGAIN_AFTER {
            guard.reported.clear();
            guard.reported_since = now;
        }
        guard.contacts.retain(|id, _| self.roster.is_known(*id));
        guard.witnessed.retain(|id, _| !self.roster.is_removed(*id));
        self.update_promise(guard);
        let news = (self.head(), guard.promise);
        let is_due = news != guard.told
            || now.since(guard.told_at) >= self.settings.heartbeat * IDLE_HEARTBEATS;
        if is_due {
            (guard.told, guard.told_at) = (news, now);
        }
        let mut is_settled = guard.phase == Phase::Running;
        for id in guard.contacts.keys().copied().collect::<Vec<_>>() {
            let is_open = !guard.contacts[&id].is_settled();
            if is_open {
                self.judge_claim(guard, id);
            }
            if (is_due || is_open) && self.roster.is_connected(now, id) {
                is_settled &= !is_open;
                self.send_claim(guard, id);
            }
        }
        self.yield_to_majority(guard, now);
        self.propose_mark(guard, now);
        self.save_witnessed(guard);
        if is_settled {
            guard.check_at = now + self.settings.compare_interval;
        } else if guard.phase == Phase::Listening && now < guard.listen_until {
            guard.check_at = guard.check_at.min(guard.listen_until);
        }
    }

    fn update_promise(&mut self, guard: &mut HistoryGuard) {
        if guard.phase != Phase::Running || self.replica.repair_status().is_some() {
            return (guard.promise, guard.next_promise) = (Promise::default(), None);
        }
        let (written, durable) = self.replica.log_marks();
        let is_final = self.replica.properties().recovers_last
            && !self.replica.protocol().may_lose_decisions();
        let present = Promise {
            index: if is_final { self.replica.applied() } else { Index::ZERO },
            ..self.log_end()
        };
        if written == durable {
            return (guard.promise, guard.next_promise) = (present, None);
        }
        if let Some((_, promise)) = guard.next_promise.take_if(|(record, _)| *record <= durable) {
            guard.promise = promise;
        }
        guard.next_promise.get_or_insert((written, present));
    }

    fn send_claim(&mut self, guard: &mut HistoryGuard, to: NodeId) {
        let Some(contact) = guard.contacts.get(&to).filter(|_| guard.phase != Phase::Replaying)
        else {
            return;
        };
        guard.sequence += 1;
        let mut revert_check = None;
        if contact.credentials.exchanges.is_some() {
            revert_check = Some(RevertCheck {
                exchanges: guard.exchanges.for_peer(to),
                judged_sequence: contact.claim.map_or(0, |claim| claim.sequence),
            });
        }
        let claim = Claim {
            run: guard.runs.current(),
            sequence: guard.sequence,
            head: self.head(),
            is_final: !self.replica.protocol().may_lose_decisions(),
            has_quorum: guard.phase != Phase::Probation
                && self
                    .is_majority(|id| id == self.id() || guard.verdict(id) >= Verdict::SameHistory),
            promise: guard.promise,
            receiver: contact.credentials.process,
            verdict: contact.own,
            is_waiting: contact.theirs != Verdict::Accepted,
            witnessed: guard.witnessed.get(&to).copied(),
            has_started: self.roster.has_started(to),
            revert_check: LastField(revert_check),
        };
        self.outside.host.post(to, Envelope::Claim(Box::new(claim)));
    }

    fn is_majority(&self, test: impl Fn(NodeId) -> bool) -> bool {
        let voters = &self.roster.latest().voters;
        voters.iter().filter(|id| test(**id)).count() * 2 > voters.len()
    }

    fn save_witnessed(&mut self, guard: &mut HistoryGuard) {
        if let Some(kind) = guard.unsaved.take() {
            self.outside.host.record(RunWrite::of_peers(kind, &guard.witnessed));
        }
    }

    /// Makes what this member remembers of its peers durable.
    pub(crate) fn sync_witnessed(&mut self) {
        if let Some(guard) = self.history.as_mut().filter(|guard| !guard.witnessed.is_empty()) {
            guard.unsaved = None;
            self.outside.host.record(RunWrite::of_peers(WriteKind::PeersSynced, &guard.witnessed));
        }
    }
}
