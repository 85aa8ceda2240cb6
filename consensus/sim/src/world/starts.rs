//! Runs the server's [decision of a start](synod_node::start) for a simulated machine.
//!
//! The questions do not travel as packets. A peer answers once its own random delay has passed, and
//! stays silent while it is paused or cut off. Runs are short, so the decision gets a faster clock,
//! on which its longest wait for silent peers ends after [`SILENT_ELECTIONS`] election timeouts.
//! Only the [trial of dead machines](super::dead_machines) measures these waits, on the true clock.

use std::ops::ControlFlow;
use std::time::Duration;

use synod_core::{Level, Managed, NodeId, Time};
use synod_node::start::{
    Answer, ClusterView, Contents, Decision, Entry, Evidence, Force, Listing, Peer, Reach, Refusal,
    Request, Restore, Source, Start, StateFiles, Step,
};
use synod_node::timers::{HOLDER_SILENCE_MAX, LONG_SILENCE_MAX};
use synod_node::{
    Application, Caller, Credentials, DialledUrl, DirectoryState, ForcedRecovery, Greeting,
    HolderWatch, LoneFounder, WitnessRecord,
};

use super::node::{JoinMethod, NextStart, PendingStart};
use super::{CLUSTER, Event, World};
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The election timeouts after which a founder stops waiting for silent peers. A late answer takes
/// at most a quarter of that time, and so arrives within the brief wait of other starts too.
const SILENT_ELECTIONS: u32 = 2;

/// The request of a machine without any option.
pub(super) fn plain_request(id: NodeId) -> Request {
    let identity = LoneFounder { id, cluster: CLUSTER, founders_digest: 0, name: 0 };
    Request::new(identity, id, Entry::Found)
}

/// The call of an unrelated cluster with the same member IDs, which dials a reused address.
pub(super) fn stranger(to: NodeId, has_quorum: bool) -> Caller {
    let credentials = Credentials {
        process: 1,
        directory: 1,
        has_history: true,
        is_restored: false,
        founders_digest: 0,
        expected_directory: Some(1),
        expected_name: 0,
        has_quorum,
        exchanges: None,
        is_out_of_touch: false,
    };
    let greeting = Greeting {
        from: NodeId(u64::MAX),
        addresses: vec!["elsewhere".to_owned()],
        level: Level::CURRENT,
        credentials: Some(credentials),
    };
    Caller { cluster: !CLUSTER, to, greeting, dialled: DialledUrl::Foreign }
}

/// Names the kind of a decision, without its fields.
fn describe(decision: &Decision) -> String {
    let (verb, text) = match decision {
        Ok(step) => ("decides its start", format!("{step:?}")),
        Err(refusal) => ("refuses to start", format!("{refusal:?}")),
    };
    let kind = text.split(['(', ' ']).next().unwrap_or_default();
    format!("{verb}: {kind}")
}

impl<S: Subject> World<S> {
    /// Returns how the machine's directory is opened, or `None` if its process waits or is refused.
    pub(super) fn decide_start(&mut self, id: NodeId) -> Option<DirectoryState> {
        let mut pending = match self.node(id).starting.take() {
            Some(pending) => pending,
            None => match self.describe_start(id) {
                ControlFlow::Continue(start) => self.begin_start(start),
                ControlFlow::Break(state) => return Some(state),
            },
        };
        let evidence = self.gather_evidence(id, &mut pending);
        let decision = pending.start.decide(&evidence);
        // A founder that waits for all other founders would ask until the end of the run.
        if matches!(decision, Ok(Step::Wait(_))) && evidence.waited < HOLDER_SILENCE_MAX * 2 {
            self.node(id).starting = Some(pending);
            self.events.push(self.now + self.plan.election / 8, Event::Start { node: id });
            return None;
        }
        self.recorder.note(self.now, Some(id), || TraceKind::Note(describe(&decision)));
        self.judge_start(id, &decision, &evidence);
        self.node(id).next_start = NextStart::Usual;
        match decision {
            Ok(Step::Create) => Some(DirectoryState::New),
            Ok(Step::Enter { id: added, .. }) if added == id => Some(DirectoryState::New),
            Ok(Step::Resume | Step::RebuildIdentity(_)) => Some(DirectoryState::Used),
            Ok(Step::Force) => Some(DirectoryState::Forced),
            Ok(Step::Restore(_)) => Some(DirectoryState::Restored),
            _ if pending.start.request().entry == Entry::Join => {
                self.retry_join(id);
                None
            }
            // An applicant is another machine, which only the fault `wipe` creates.
            _ => None,
        }
    }

    /// The decision that the machine's process must make; or how its directory is opened, if it has
    /// nothing to ask. Applicants have asked already.
    fn describe_start(&mut self, id: NodeId) -> ControlFlow<DirectoryState, Start> {
        let is_judged = self.is_judged(id);
        let mut request = Request { replaces_itself: self.plan.is_automatic, ..plain_request(id) };
        let node = self.node(id);
        let contents = match (node.has_run, node.next_start) {
            (true, _) if node.is_forced => {
                request.force = Force::Member;
                let was_forced = ForcedRecovery::read(&node.disk).is_requested;
                Contents::Member { is_restored: false, was_forced }
            }
            (true, NextStart::WithoutIdentity) => {
                let owner = Some(synod_wal::Identity { cluster: CLUSTER, node: id });
                Contents::NoIdentity { is_damaged: true, owner }
            }
            (true, _) => return ControlFlow::Break(DirectoryState::Used),
            (false, NextStart::FromBackup) => {
                request = Request { restore: Restore::File, ..plain_request(id) };
                Contents::Empty
            }
            // A command has restored the directory beforehand.
            (false, _) if node.is_restored => return ControlFlow::Break(DirectoryState::Restored),
            (false, _) if node.joined == JoinMethod::Requested && is_judged => {
                request = Request { entry: Entry::Join, ..plain_request(id) };
                Contents::Empty
            }
            (false, _) if node.joined == JoinMethod::AtFirst && !is_judged => Contents::Empty,
            (false, _) => return ControlFlow::Break(DirectoryState::New),
        };
        ControlFlow::Continue(Start::new(contents, StateFiles::New, request))
    }

    /// Starts an added machine again after its join has failed, as its supervisor would. If its
    /// addition has not succeeded, it stays down until a configuration names it again.
    fn retry_join(&mut self, id: NodeId) {
        let mut running = self.nodes.iter().filter_map(|node| node.running.as_ref());
        if running.any(|running| running.replica().status().members.contains(id)) {
            self.events.push(self.now + self.plan.election / 2, Event::Start { node: id });
        } else {
            self.node(id).known.addresses.clear();
            self.node(id).held_down = true;
        }
    }

    fn begin_start(&mut self, start: Start) -> PendingStart {
        let latest = (self.plan.election * SILENT_ELECTIONS / 4).min(LONG_SILENCE_MAX / 4);
        let slowest = if self.rng.chance(0.5) { latest } else { Duration::ZERO };
        let answers_at =
            (0..self.nodes.len()).map(|_| self.now + self.rng.span(slowest / 2, slowest));
        PendingStart {
            start,
            began: self.now,
            answers_at: answers_at.collect(),
            has_stranger: self.rng.chance(0.5),
            holder: None,
        }
    }

    /// Whether a peer runs, and could answer this machine now.
    fn can_answer(&mut self, peer: NodeId, id: NodeId) -> bool {
        self.node(peer).running.is_some()
            && !self.is_parted(peer, id)
            && self.paused(peer).is_none()
    }

    pub(super) fn gather_evidence(&mut self, id: NodeId, pending: &mut PendingStart) -> Evidence {
        let witness =
            pending.start.forces().then(|| WitnessRecord::read(&self.node(id).disk)).flatten();
        let mut waited = self.now.since(pending.began);
        if !self.nodes.iter().any(|node| node.is_silent) {
            // A holder writes at the pace of its election timeout, which on a server is a second.
            let per_election = match witness {
                Some(_) => Duration::from_secs(1),
                None => LONG_SILENCE_MAX / SILENT_ELECTIONS,
            };
            let millis =
                waited.as_nanos() * per_election.as_millis() / self.plan.election.as_nanos();
            waited = Duration::from_millis(millis as u64);
        }
        // A simulated caller's first packet has no delay, as on one machine.
        let mut evidence = Evidence { waited, reach: Some(Reach::Machine), ..Evidence::default() };
        if let Some(request) = witness.map(|record| record.request()) {
            let watch = pending.holder.get_or_insert(HolderWatch::new(id, request.id));
            watch.on_answer(Time::ZERO + waited, &self.answer_of_carrier(id, request));
            evidence.holder = Some(watch.clone());
        }
        if pending.has_stranger {
            evidence.callers.push(stranger(id, true));
        }
        for peer in (1..=self.nodes.len() as u64).map(NodeId).filter(|peer| *peer != id) {
            let answers_at = pending.answers_at.get(peer.0 as usize - 1).unwrap_or(&Time::ZERO);
            let is_late = self.now < *answers_at;
            let can_answer = self.can_answer(peer, id);
            let dials = can_answer && self.has_peer(peer, id);
            // A caller's first packet arrives at once, and the process waits for its introduction.
            if dials && is_late {
                evidence.has_unknown_caller = true;
            } else if dials {
                let greeting = self.greeting(peer, id);
                let dialled = DialledUrl::Own;
                evidence.callers.push(Caller { cluster: CLUSTER, to: id, greeting, dialled });
            }
            let source = if self.node(id).known.addresses.contains_key(&peer) {
                Source::Listed
            } else if dials && !is_late {
                Source::Caller
            } else {
                continue;
            };
            let answer = match self.describe_cluster(peer, id) {
                None if self.node(peer).is_silent => Answer::Silent,
                None => Answer::Absent,
                Some(view) if can_answer && !is_late => Answer::Member(view),
                Some(_) => Answer::Silent,
            };
            evidence.peers.push(Peer { source, urls: self.node(peer).urls(), answer });
        }
        evidence
    }

    /// What a running peer says about its cluster to the machine `id`.
    pub(super) fn describe_cluster(&mut self, peer: NodeId, id: NodeId) -> Option<ClusterView> {
        let replica = self.node(peer).running.as_ref()?.replica();
        // The list includes the members that are being added, which the change itself may need.
        let mut members = replica.protocol().members_in_force();
        let joining =
            Vec::from_iter(replica.status().members.all().filter(|id| !members.contains(*id)));
        members.learners.extend(joining);
        let address = self.node(id).address;
        let holder = members.all().find(|member| self.node(*member).address == address);
        let founders = self.plan.nodes;
        let node = self.node(peer);
        let member = &mut node.running.as_mut()?.member;
        let table = member.machine_mut().with_state(|state| state.shared_member_table());
        let listing = |id: NodeId| Listing {
            id,
            has_run: table.get(&id.0).is_some_and(|stored| stored.has_started())
                || node.known.levels.contains_key(&id),
            is_founder: id.0 <= founders,
        };
        let with_id = members.contains(id).then(|| listing(id));
        Some(ClusterView {
            cluster: CLUSTER,
            at_address: with_id.or(holder.map(listing)),
            with_id,
            is_leader: member.status().leader == Some(peer),
            is_replaying: !member.is_open(),
            has_data: member.head().is_some(),
            ..ClusterView::default()
        })
    }

    /// Checks that no second cluster begins beside a member that can be reached, however late that
    /// member answers; and that no stranger keeps a founder from starting.
    fn judge_start(&mut self, id: NodeId, decision: &Decision, evidence: &Evidence) {
        let mut machines = (1..=self.nodes.len() as u64).map(NodeId);
        let informant =
            machines.find(|peer| self.has_peer(*peer, id) && self.can_answer(*peer, id));
        match (decision, informant) {
            (Ok(Step::Create | Step::Force), Some(peer)) => self.report_violation((
                "one history",
                format!("{id:?} founds a second cluster while {peer:?} dials it"),
            )),
            (Err(Refusal::Expected(caller)), _) if evidence.callers[*caller].cluster != CLUSTER => {
                self.report_violation((
                    "no stop without a cause",
                    format!("{id:?} does not start, because a stranger dials it"),
                ));
            }
            _ => {}
        }
    }

    /// Checks that a stranger's first calls raise no alert, and that neither side stops.
    pub(super) fn call_as_stranger(&mut self, id: NodeId) {
        // An older release compares no histories.
        if self.greeting(id, id).credentials.is_none() {
            return;
        }
        for has_quorum in [false, true] {
            let caller = stranger(id, has_quorum);
            let mut is_told_to_stop = false;
            let mut is_reported = false;
            self.with_member(id, |member, now| {
                is_told_to_stop = member.greeted_by_other_cluster(now, &caller).is_err();
                is_reported = member.has_reported_conflict(caller.greeting.from);
            });
            if is_reported {
                let what = format!("{id:?} raises an alert at a stranger's first call");
                self.report_violation(("no alert without a risk", what));
            }
            if is_told_to_stop || self.stopped(id).is_some() {
                self.report_violation((
                    "no stop without a cause",
                    format!("a stranger dials {id:?}, and one of the two stops"),
                ));
            }
        }
    }
}
