//! Keeps a member on the cluster's one history, whatever has happened to its data directory.
//!
//! A *history* is the sequence of a cluster's committed commands. Protocols assume that a member
//! keeps its disk, and that committed entries are equal everywhere. Accidents break both:
//!
//! | accident | what would follow | found in |
//! |---|---|---|
//! | a directory is wiped, or an older copy is put back | the member votes twice in a term, or for a leader that lacks acknowledged writes | `verdict` |
//! | a member has committed other commands than its peers | the protocol continues both logs alike, and the states differ permanently | `verdict`, `marks` |
//! | a copy of a directory runs beside the original | two processes vote as one member | `admission` |
//! | a machine is reverted or cloned with its memory | a leader fills the same log positions twice | `reverts` |
//! | a restore misses some members | two clusters serve the same clients | `rivals` |
//! | the old majority returns after a forced recovery | it acknowledges writes that the survivor never gets | `roll_call` |
//! | all volumes are put back | older copies outvote the newest copy | `first_election` |
//!
//! So members regularly send each other a [`Claim`]: where the sender is in its history, what its
//! disk holds, and what it remembers of the receiver. A peer's messages reach the protocol only
//! while both members accept each other's latest claim. A starting member first waits a moment for
//! its peers, because one of them may know more than its disk.
//!
//! Read this file first, then `phases` (from the start until the protocol runs), `promises` (what
//! peers remember), `verdict`, and `exclusion` (stopping, and the next start).

mod admission;
mod exclusion;
mod first_election;
mod marks;
mod phases;
mod promises;
mod reverts;
mod rivals;
mod roll_call;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use synod_core::link::Credentials;
use synod_core::{LineageHead, NodeId, Time};
use synod_replica::Packet;

use self::admission::RefusalPeriod;
use self::first_election::HoldBack;
use self::marks::Marker;
use self::phases::Phase;
use self::promises::{OwnPromise, PeerRecords};
use self::roll_call::RollCall;
use self::verdict::ConflictReports;
pub(crate) use self::verdict::ROLLED_BACK;
use crate::claim::{Claim, ClaimVerdict, LastField, RevertCheck};
use crate::effects::{Effect, Effects};
use crate::exchanges::Exchanges;
use crate::run_files::RunWrite;
use crate::runs::{PromisedPosition, Runs, Usability};
use crate::started_run::StartedRun;
use crate::view::View;
use crate::{Envelope, Settings, Stop};

/// A member with nothing new repeats its claims after this many heartbeats, which shows that its
/// process is alive.
const IDLE_HEARTBEATS: u32 = 5;

/// A peer's process that has connected in this run.
struct Contact {
    credentials: Credentials,
    /// The peer's latest claim.
    claim: Option<Claim>,
    /// This member's verdict on `claim`.
    own_verdict: ClaimVerdict,
    /// The peer's verdict on this member's claim.
    their_verdict: ClaimVerdict,
    /// When the process last showed that this member's present connection reaches it.
    reached_at: Option<Time>,
    /// Whether the peer's state has ever contradicted this member's state.
    is_branch: bool,
    /// The sequence number of this member's last claim before the process was admitted.
    admitted_after: u64,
}

impl Contact {
    /// The verdict that holds between the two members.
    fn verdict(&self) -> ClaimVerdict {
        self.own_verdict.min(self.their_verdict)
    }

    /// Stores the peer's claim and its verdict.
    fn take_claim(&mut self, mut claim: Claim) {
        // A process that was reverted to an earlier run still has the verdict that it gave then.
        // That verdict must not count, or this member would replace its record of the later run,
        // which is the evidence of the revert.
        if claim.revert_check.0.is_some_and(|check| check.judged_sequence <= self.admitted_after) {
            claim.verdict = claim.verdict.min(ClaimVerdict::Pending);
        }
        self.their_verdict = claim.verdict;
        self.claim = Some(claim);
    }

    /// Whether both members accept each other, and both know that.
    fn is_settled(&self) -> bool {
        self.verdict() == ClaimVerdict::Accepted
            && self.claim.is_some_and(|claim| !claim.is_waiting)
    }
}

/// What this member last claimed to all its peers at once, and when.
#[derive(Default)]
struct Announcement {
    head: Option<LineageHead>,
    promise: PromisedPosition,
    at: Time,
}

/// The comparison of this member's history with its peers' histories.
///
/// A peer that is not in `contacts` is not trusted.
pub(crate) struct HistoryGuard {
    /// The content of the file `runs`.
    runs: Runs,
    /// Whether `runs` has recorded the end of the log that this run found on the disk. Only then
    /// can `runs` show a rollback.
    has_closed_runs: bool,
    /// The content of the file `peers`.
    records: PeerRecords,
    promise: OwnPromise,
    /// The members that a forced recovery has dropped.
    dropped: Vec<NodeId>,

    phase: Phase,
    /// Until when a starting member waits for peers that have not connected.
    listen_until: Time,
    roll_call: RollCall,
    hold_back: HoldBack,
    marker: Marker,

    contacts: BTreeMap<NodeId, Contact>,
    exchanges: Exchanges,
    /// The sequence number of this member's last claim, to any peer.
    sequence: u64,
    announced: Announcement,
    /// When the regular comparison is due; [`Time::ZERO`] for the next flush.
    check_at: Time,

    /// The peers whose claims this process has ever accepted. It had all that they remembered of
    /// it then, so a later accusation by one of them shows a revert.
    ever_accepted: BTreeSet<NodeId>,
    /// The peers that remember more of this member than its directory holds.
    accusers: BTreeSet<NodeId>,
    /// When each member last connected as a member of a restored cluster with another ID.
    restored_elsewhere: BTreeMap<NodeId, Time>,
    /// The peers that refuse this process as a duplicate.
    refusals: BTreeMap<NodeId, RefusalPeriod>,
    /// The peers that have been slow to connect, and have not been found absent since. Each has the
    /// time at which its last silence began.
    slow_peers: BTreeMap<NodeId, Time>,
    conflicts: ConflictReports,
    /// Why the member stops at its next flush. Until then no message is accepted.
    stop: Option<Stop>,
}

impl HistoryGuard {
    /// Creates the guard of a run. The replica must be paused until the guard resumes it.
    pub(crate) fn new(
        StartedRun { runs, remembered, dropped }: StartedRun,
        now: Time,
        settings: &Settings,
    ) -> HistoryGuard {
        let process = runs.current().process;
        HistoryGuard {
            runs,
            has_closed_runs: false,
            records: PeerRecords::new(remembered),
            promise: OwnPromise::default(),
            dropped,
            roll_call: RollCall::new(now),
            phase: Phase::Replaying,
            listen_until: now + settings.listen_at_start,
            hold_back: HoldBack::default(),
            marker: Marker::new(process),
            contacts: BTreeMap::new(),
            exchanges: Exchanges::new(process),
            sequence: 0,
            announced: Announcement::default(),
            check_at: Time::ZERO,
            ever_accepted: BTreeSet::new(),
            accusers: BTreeSet::new(),
            restored_elsewhere: BTreeMap::new(),
            refusals: BTreeMap::new(),
            slow_peers: BTreeMap::new(),
            conflicts: ConflictReports::new(now),
            stop: None,
        }
    }

    /// Whether this message of a peer may have an effect. `is_repairing` says whether this member's
    /// replica is being repaired.
    pub(crate) fn accepts(&self, from: NodeId, envelope: &Envelope, is_repairing: bool) -> bool {
        if self.stop.is_some() {
            return false;
        }
        let verdict = self.verdict(from);
        // A rolled-back member is accepted only after its repair. So the messages of a repair,
        // which include snapshots and their acknowledgements, need only the same history.
        let has_same_history = verdict >= ClaimVerdict::SameHistory;
        match envelope {
            Envelope::Claim(_) => true,
            Envelope::Packet(Packet::Repair(_)) => {
                has_same_history && matches!(self.phase, Phase::Repairing | Phase::Running)
            }
            Envelope::Packet(Packet::Chunk(_)) if is_repairing => has_same_history,
            Envelope::Service(_)
            | Envelope::Packet(
                Packet::Held { .. } | Packet::Arrived { .. } | Packet::Rejected { .. },
            ) => has_same_history,
            _ => verdict == ClaimVerdict::Accepted && self.phase == Phase::Running,
        }
    }

    /// Whether this member takes part in the protocol, and nothing casts doubt on its data or its
    /// process. A member that is starting, in repair or on probation does not.
    pub(crate) fn is_in_good_standing(&self, view: &View) -> bool {
        self.phase == Phase::Running
            && self.has_closed_runs
            && self.stop.is_none()
            && !view.is_leaving
            && !view.replica.is_repairing()
            && !self.is_refused_as_duplicate(view)
    }

    /// Returns why this member must stop, if it must.
    pub(crate) fn take_stop(&mut self) -> Option<Stop> {
        self.stop.take()
    }

    /// When [`HistoryGuard::settle`] must be called at the latest.
    pub(crate) fn deadline(&self) -> Time {
        self.check_at
    }

    /// Does what is due. Called in every flush, after the phase was advanced.
    pub(crate) fn settle(&mut self, view: &View, out: &mut Effects) {
        self.hold_back_if_behind(view, out);
        self.close_earlier_runs(view, out);
        if view.now >= self.check_at {
            self.compare(view, out);
        }
    }

    /// Records what the earlier runs have left on the disk, once the log is replayed or repaired.
    /// Otherwise an older copy could hide its loss by growing past what it had promised.
    fn close_earlier_runs(&mut self, view: &View, out: &mut Effects) {
        if self.has_closed_runs || !self.knows_own_state(view) {
            return;
        }
        self.has_closed_runs = true;
        self.check_at = Time::ZERO;
        let has_changed = self.runs.close_earlier(view.replica.log_end());
        if has_changed {
            out.push(Effect::Record(RunWrite::of_runs(&self.runs)));
        }
    }

    /// Runs the periodic comparison: updates this member's promise, exchanges claims, saves what
    /// the peers have promised, and schedules the next comparison.
    fn compare(&mut self, view: &View, out: &mut Effects) {
        self.check_at = view.now + view.settings.heartbeat;
        if self.phase == Phase::Replaying {
            return;
        }
        self.conflicts.forget_old(view.now);
        self.contacts.retain(|id, _| view.roster.is_known(*id));
        self.records.forget_removed(view.roster);
        self.promise.update(view, self.phase);

        let is_settled = self.exchange_claims(view, out);
        self.note_quorum(view);
        self.yield_to_majority(view, out);
        self.propose_mark(view, out);
        self.records.save(out);

        if is_settled {
            self.check_at = view.now + view.settings.compare_interval;
        } else if self.phase == Phase::Listening && view.now < self.listen_until {
            self.check_at = self.check_at.min(self.listen_until);
        } else if self.is_in_roll_call(view.now) {
            self.check_at = self.check_at.min(self.roll_call.ends_at());
        }
    }

    /// Judges the unsettled claims again, because this member's state may have changed, and sends
    /// the claims that are due. Returns whether the member runs, and is settled with every
    /// connected peer.
    fn exchange_claims(&mut self, view: &View, out: &mut Effects) -> bool {
        let head = view.replica.head();
        let promise = self.promise.synced();
        let has_news = head != self.announced.head || promise != self.announced.promise;
        let idle_time = view.now.since(self.announced.at);
        let is_due_to_all = has_news || idle_time >= view.settings.heartbeat * IDLE_HEARTBEATS;
        if is_due_to_all {
            self.announced = Announcement { head, promise, at: view.now };
        }

        let mut are_all_settled = self.phase == Phase::Running && self.roll_call.is_over();
        let peers: Vec<NodeId> = self.contacts.keys().copied().collect();
        for peer in peers {
            let is_settled = self.contacts[&peer].is_settled();
            if !is_settled {
                self.judge_claim(view, peer, out);
            }
            let needs_claim = is_due_to_all || !is_settled;
            if needs_claim && view.is_connected(peer) {
                are_all_settled &= is_settled;
                self.send_claim(view, peer, out);
            }
        }
        are_all_settled
    }

    /// Sends a peer this member's position, and its verdict on that peer.
    fn send_claim(&mut self, view: &View, to: NodeId, out: &mut Effects) {
        if self.phase == Phase::Replaying {
            return;
        }
        let Some(contact) = self.contacts.get(&to) else { return };
        self.sequence += 1;
        // A release that does not count exchanges cannot decode a claim with this field.
        let mut revert_check = None;
        if contact.credentials.exchanges.is_some() {
            revert_check = Some(RevertCheck {
                exchanges: self.exchanges.for_peer(to),
                judged_sequence: contact.claim.map_or(0, |claim| claim.sequence),
            });
        }
        // Claims with a quorum can stop the receiver, which members on probation must not do.
        let agrees = |id| id == view.me || self.verdict(id) >= ClaimVerdict::SameHistory;
        let has_quorum = self.phase != Phase::Probation && view.majority().is_met_by(agrees);
        let claim = Claim {
            run: self.runs.current(),
            sequence: self.sequence,
            head: view.replica.head(),
            is_final: !view.replica.may_lose_decisions(),
            has_quorum,
            promise: self.promise.synced(),
            receiver: contact.credentials.process,
            verdict: contact.own_verdict,
            is_waiting: contact.their_verdict != ClaimVerdict::Accepted,
            remembered: self.records.get(to),
            has_started: view.roster.has_started(to),
            revert_check: LastField(revert_check),
        };
        out.push(Effect::SendClaim(to, Box::new(claim)));
    }

    /// The verdict that holds between this member and a peer.
    fn verdict(&self, peer: NodeId) -> ClaimVerdict {
        self.contacts.get(&peer).map_or(ClaimVerdict::Pending, Contact::verdict)
    }

    /// Whether this member takes part in the protocol, and is connected to a majority that does.
    fn has_quorum(&self, view: &View) -> bool {
        let takes_part = |id| self.verdict(id) == ClaimVerdict::Accepted && view.is_connected(id);
        self.phase == Phase::Running
            && view.majority().is_met_by(|id| id == view.me || takes_part(id))
    }

    /// Whether the replica shows all that the disk holds, including the configuration.
    fn knows_own_state(&self, view: &View) -> bool {
        self.phase != Phase::Replaying && !view.replica.is_repairing()
    }

    /// Whether this member is a cluster of one, and no operator has made it so by a restore. That
    /// is what the only founder of a larger cluster becomes when it loses its disk.
    fn is_lone(&self, view: &View) -> bool {
        self.knows_own_state(view) && !self.runs.is_restored && view.is_only_voter()
    }

    /// Brings the next comparison forward to at most a heartbeat interval from now.
    fn compare_soon(&mut self, view: &View) {
        self.check_at = self.check_at.min(view.now + view.settings.heartbeat);
    }

    /// Stores for the next start whether the data directory may be used.
    fn store_usability(&mut self, usability: Usability, out: &mut Effects) {
        self.runs.usability = usability;
        out.push(Effect::Record(RunWrite::of_runs(&self.runs)));
    }
}

/// Whether so many peers include an honest peer. Under PBFT, liars alone must not stop a member.
fn includes_honest_peer(view: &View, peers: usize) -> bool {
    peers > view.protocol.liars_max(view.roster.latest().voters.len())
}
