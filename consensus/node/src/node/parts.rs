//! The border between the node and its parts: a [`View`] goes in, and [effects](Effect) come out.

use std::cell::{Ref, RefCell};
use std::time::Duration;

use synod_core::outline::Layout;
use synod_core::{Hint, Index, LineageHead, Lsn, Managed as _, PairStatus, Role, Time};
use synod_replica::{Opening, Replica};

use super::Node;
use crate::effects::{Effect, Effects, Origin};
use crate::history::HistoryGuard;
use crate::leases::Leases;
use crate::liveness::Liveness;
use crate::pace::PaceWatch;
use crate::placement::Placement;
use crate::succession::Succession;
use crate::view::{ReplicaView, View};
use crate::waiters::Reader;
use crate::witness::WitnessClient;
use crate::witness::registration::{RETIREMENT, Registration, WITNESS_KEY};
use crate::{Application, Envelope, Host, PromisedPosition};

/// The state machines that make a node's decisions.
#[derive(Default)]
pub(super) struct Parts {
    /// `None`, for the whole run, if this node compares no histories.
    pub(super) history: Option<Box<HistoryGuard>>,
    pub(super) liveness: Liveness,
    pub(super) pace: PaceWatch,
    pub(super) placement: Placement,
    pub(super) leases: Leases,
    pub(super) succession: Succession,
    pub(super) witness: WitnessClient,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Calls a part with a view of the node, and then performs the effects of that call.
    pub(super) fn drive<R>(
        &mut self,
        now: Time,
        call: impl FnOnce(&mut Parts, &View, &mut Effects) -> R,
    ) -> R {
        let view = View {
            now,
            me: self.replica.id(),
            settings: &self.settings,
            protocol: self.protocol,
            roster: &self.roster,
            status: self.observation.status(),
            followers: self.observation.followers(),
            last_index: self.observation.last_index(),
            disk: &self.disk,
            machines: &self.machines,
            replica: &ReplicaReader(RefCell::new(&mut self.replica)),
            is_reorganizing: !self.changes.is_empty() || self.handover.is_some(),
            is_leaving: self.leave_at.is_some(),
            has_proposed_attributes: self.publication.has_proposed(),
        };
        let result = call(&mut self.parts, &view, &mut self.effects);
        if !self.effects.is_empty() {
            self.perform_effects(now);
        }
        result
    }

    /// The earliest time at which any part needs a call.
    pub(super) fn parts_deadline(&mut self) -> Option<Time> {
        // No deadline depends on the present time.
        self.drive(Time::ZERO, |parts, view, _| {
            let deadlines = [
                parts.history.as_ref().map(|guard| guard.deadline()),
                parts.liveness.deadline(view),
                parts.leases.revocation_deadline(view),
                parts.leases.notice_deadline(view),
                parts.succession.deadline(),
                parts.witness.deadline(view),
            ];
            deadlines.into_iter().flatten().min()
        })
    }

    fn perform_effects(&mut self, now: Time) {
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            self.perform(now, effect);
        }
        self.effects = effects;
    }

    fn perform(&mut self, now: Time, effect: Effect) {
        let host = &mut self.outside.host;
        match effect {
            Effect::SendBeat(to, beat) => host.post(to, Envelope::Beat(beat)),
            Effect::SendClaim(to, claim) => host.post(to, Envelope::Claim(claim)),
            Effect::SendLeaseMessage(to, message) => {
                host.post(to, Envelope::Lease(Box::new(message)))
            }
            Effect::SendWitnessNote(to, note, proof) => {
                host.post(to, Envelope::Witness(note, proof))
            }
            Effect::AskWitness(request) => host.ask_witness(*request),
            Effect::StoreConsent(random) => {
                self.roster.store_consent(random);
                self.update_peers(now);
            }
            Effect::Respond(origin, reply) => self.respond(origin, reply),
            Effect::Record(write) => host.record(write),
            Effect::Report(report) => host.report(report),
            Effect::ReportAcceptedLoss => self.report_accepted_loss(),
            Effect::Hint(hint) => {
                if let Hint::Paused(paused) = hint {
                    self.disk.excuse_pause(now, paused);
                }
                self.replica.hint(now, hint);
            }
            Effect::SetGrant(grant) => {
                self.replica.set_grant(now, grant);
                self.is_flush_due = true;
            }
            Effect::PauseReplica => self.replica.pause(),
            Effect::ResumeReplica => self.replica.resume(),
            Effect::UpdateRepairPeers => self.replica.set_repair_peers(self.roster.known_peers()),
            Effect::Propose(command) => self.submit_anywhere(M::State::encode(command)),
            Effect::ProposeAsLeader(command) => {
                self.submit_own(now, M::State::encode(command), None);
            }
            Effect::AppendEntry(commands) => self.append_entry(now, commands),
            Effect::ProposeRenewal(lease) => {
                if let Some(payload) = self.with_timers(|timers| timers.renewal_command(&[lease])) {
                    self.submit_anywhere(payload);
                }
            }
            Effect::ReadBarrier(purpose) => self.readers.push(Reader::Own(purpose)),
            Effect::ChangeTimers(change) => {
                self.with_timers(|timers| change.apply(now, timers));
            }
            Effect::ChangeMembers(change) => self.queue_change(now, change, Origin::Leader),
            Effect::HandOver { to, fallbacks } => self.begin_handover(now, to, fallbacks, None),
            Effect::Flush => self.is_flush_due = true,
            Effect::RefreshStatus => self.outside.needs_status = true,
        }
    }
}

/// The end of a replica's log, in the form in which peers remember it.
pub(super) fn log_end<M: Application>(replica: &Replica<M>) -> PromisedPosition {
    let status = replica.status();
    // Only the repairable protocols keep their term on disk as a promise. The others report zero,
    // so that a lower term after a restart does not look like a rollback.
    let term = if replica.properties().is_repairable { status.term } else { 0 };
    PromisedPosition { term, index: status.last }
}

/// Answers a part's questions, and changes nothing. It has a cell only because
/// [`Application::with_state`] needs a mutable reference even to read.
struct ReplicaReader<'a, M: Application>(RefCell<&'a mut Replica<M>>);

impl<'a, M: Application> ReplicaReader<'a, M> {
    fn replica(&self) -> Ref<'_, &'a mut Replica<M>> {
        self.0.borrow()
    }

    fn read_state<R>(&self, read: impl FnOnce(&mut M::State) -> R) -> R {
        self.0.borrow_mut().machine_mut().with_state(read)
    }
}

impl<M: Application> ReplicaView for ReplicaReader<'_, M> {
    fn applied(&self) -> Index {
        self.replica().applied()
    }

    fn has_applied_all(&self) -> bool {
        self.replica().has_applied_all()
    }

    fn awaits_repair(&self) -> bool {
        self.replica().awaits_repair()
    }

    fn is_open(&self) -> bool {
        self.replica().opening() != Opening::Closed
    }

    fn is_repairing(&self) -> bool {
        self.replica().repair_status().is_some()
    }

    fn log_marks(&self) -> (Lsn, Lsn) {
        self.replica().log_marks()
    }

    fn read_wait(&self, now: Time) -> Duration {
        self.replica().read_wait(now)
    }

    fn may_lose_decisions(&self) -> bool {
        self.replica().protocol().may_lose_decisions()
    }

    fn decides_alone(&self) -> bool {
        self.replica().protocol().decides_alone()
    }

    fn uses_leases(&self) -> bool {
        self.replica().protocol().uses_leases()
    }

    fn has_durable_acknowledgements(&self) -> bool {
        // An acceptor of Multi-Paxos also reports decided slots that are not on its disk yet.
        let repair = self.replica().protocol_type().repair;
        repair.is_some_and(|repair| !matches!(repair.rules.layout, Layout::Slots))
    }

    fn pair_status(&self) -> Option<PairStatus> {
        self.replica().pair_status()
    }

    fn is_retiring(&self) -> bool {
        self.replica().may_apply_later(&M::State::encode(RETIREMENT))
    }

    fn registration(&self) -> Option<Registration> {
        self.read_state(|state| Registration::read(state.member_table().get(&WITNESS_KEY.0)?))
    }

    fn log_end(&self) -> PromisedPosition {
        log_end(&self.replica())
    }

    fn is_leader(&self) -> bool {
        matches!(self.replica().status().role, Role::Leader | Role::Primary)
    }

    fn knows_leader(&self) -> bool {
        self.replica().status().leader.is_some()
    }

    fn head(&self) -> Option<LineageHead> {
        self.read_state(|state| state.lineage()?.head())
    }

    fn contradicts(&self, other: &LineageHead) -> bool {
        self.read_state(|state| state.lineage().is_some_and(|own| own.contradicts(other)))
    }

    fn lacks_mark(&self, number: u64) -> bool {
        self.read_state(|state| state.lineage().is_some_and(|own| !own.has_mark(number)))
    }

    fn lease_deadline(&self) -> Option<Time> {
        self.read_state(|state| state.lease_keeper()?.deadline())
    }

    fn lease_time(&self, now: Time, lease: i64) -> Option<(Duration, i64)> {
        self.read_state(|state| state.lease_keeper()?.time_left(lease, now))
    }

    fn lease_times(&self, now: Time, count_max: usize) -> Vec<(i64, Duration)> {
        let times = self.read_state(|state| Some(state.lease_keeper()?.times_left(now, count_max)));
        times.unwrap_or_default()
    }
}
