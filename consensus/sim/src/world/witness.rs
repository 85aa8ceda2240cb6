//! The carrier of a pair's witness, its faults, and the check that it names every holder.
//!
//! The carrier itself is correct: a swap is atomic. As in most buckets, a version follows from the
//! content. The ways to it are slow or cut, lose answers, and hold requests and answers back until
//! long after the member has given up.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{NodeId, Time};
use synod_node::{
    WitnessAnswer, WitnessOperation, WitnessPurpose, WitnessRequest, WitnessRules, WitnessState,
    WitnessStatus,
};

use super::{Event, World};
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::trace::{FaultDuration, TraceKind};

/// The settings through which an operator moves: two carriers, and no witness.
pub(super) const LOCATIONS: [Option<&str>; 3] = [Some("east"), Some("west"), None];

/// All carriers of a run.
#[derive(Default)]
pub(super) struct Carriers {
    objects: BTreeMap<u64, StoredObject>,
    /// A member that reaches a clone of the carriers, and the objects of that clone.
    clone: Option<(NodeId, BTreeMap<u64, StoredObject>)>,
    /// A location at which nothing answers.
    pub(super) mistyped: Option<&'static str>,
    /// A member whose reads arrive, and whose writes are lost on the way.
    pub(super) loses_writes_of: Option<NodeId>,
    /// Whether the next test wrongly finds the carrier unsafe.
    pub(super) refuses_once: bool,
    /// Where the first member has tested under each ID: the location, and whether at its clone.
    tests: BTreeMap<u64, (String, bool)>,
    /// The object that each member has last read or swapped.
    pub(super) used: BTreeMap<NodeId, u64>,
    /// When each fault of a member's way to the carriers ends.
    faults: BTreeMap<(NodeId, FaultKind), Time>,
    /// How often the setting of each member has changed.
    pub(super) moves: BTreeMap<NodeId, usize>,
}

#[derive(Clone, Default)]
struct StoredObject {
    content: Option<Bytes>,
    /// All contents that were written, oldest first.
    copies: Vec<Bytes>,
}

/// A request or an answer in flight, with the member's process that has asked.
pub(super) enum Step {
    Request { node: NodeId, life: u64, request: WitnessRequest },
    Answer { node: NodeId, life: u64, number: u64, answer: WitnessAnswer },
}

impl Carriers {
    pub(super) fn heal(&mut self) {
        self.faults.clear();
        self.clone = None;
        self.mistyped = None;
        self.loses_writes_of = None;
    }

    /// From now on, this member's requests go to a clone of the carriers.
    pub(super) fn clone_for(&mut self, id: NodeId) {
        self.clone = Some((id, self.objects.clone()));
    }

    fn apply(&mut self, from: NodeId, request: WitnessRequest) -> WitnessAnswer {
        let (objects, is_clone) = match &mut self.clone {
            Some((user, objects)) if *user == from => (objects, true),
            _ => (&mut self.objects, false),
        };
        let object = objects.entry(request.id).or_default();
        match request.operation {
            WitnessOperation::Read => match object.content.clone() {
                Some(bytes) => WitnessAnswer::Found { version: bytes.clone(), bytes },
                None => WitnessAnswer::Missing,
            },
            WitnessOperation::Swap { expected, bytes } if expected == object.content => {
                object.content = Some(bytes.clone());
                object.copies.push(bytes.clone());
                WitnessAnswer::Written { version: bytes }
            }
            WitnessOperation::Swap { .. } => WitnessAnswer::Conflict,
            WitnessOperation::Verify { .. } if self.refuses_once => {
                self.refuses_once = false;
                WitnessAnswer::Refused
            }
            WitnessOperation::Verify { .. } => {
                let place = (request.location, is_clone);
                if *self.tests.entry(request.id).or_insert(place.clone()) == place {
                    WitnessAnswer::Verified
                } else {
                    WitnessAnswer::Failed
                }
            }
        }
    }

    fn object_of(&mut self, id: NodeId) -> Option<&mut StoredObject> {
        self.objects.get_mut(self.used.get(&id)?)
    }

    /// Puts back the first content of the object that this member uses.
    pub(super) fn put_first_copy_back(&mut self, id: NodeId) {
        if let Some(object) = self.object_of(id) {
            object.content = object.copies.first().cloned();
        }
    }
}

impl<S: Subject> World<S> {
    /// A member's view of the witness; that of a member without a witness if it is down.
    #[must_use]
    pub fn witness_status(&self, id: NodeId) -> WitnessStatus {
        let running = self.nodes[id.0 as usize - 1].running.as_ref();
        running.map(|running| running.member.status().witness).unwrap_or_default()
    }

    /// The location with which a member starts.
    pub(super) fn witness_setting(&self, id: NodeId) -> Option<String> {
        self.plan.witness_delay?;
        let moves = self.carriers.moves.get(&id).copied().unwrap_or(0);
        LOCATIONS[moves % LOCATIONS.len()].map(str::to_owned)
    }

    pub(super) fn send_to_witness(&mut self, node: NodeId, request: WitnessRequest) {
        let life = self.node(node).life;
        if request.purpose == WitnessPurpose::Use {
            self.carriers.used.insert(node, request.id);
        }
        let is_lost_write = self.carriers.loses_writes_of == Some(node)
            && request.operation != WitnessOperation::Read;
        let is_cut = is_lost_write || self.has_witness_fault(node, FaultKind::WitnessCut);
        let delay = self.draw_witness_delay(node, &request.operation);
        // A proxy may report a failure, and pass the request on all the same.
        let is_test = matches!(request.operation, WitnessOperation::Verify { .. });
        if (is_cut || delay > self.plan.election) && (is_test || self.rng.chance(0.5)) {
            let failure =
                Step::Answer { node, life, number: request.number, answer: WitnessAnswer::Failed };
            self.schedule_witness(self.plan.election / 20, failure);
        }
        if !is_cut {
            self.schedule_witness(delay, Step::Request { node, life, request });
        }
    }

    fn schedule_witness(&mut self, after: Duration, step: Step) {
        self.events.push(self.now + after, Event::Witness(Box::new(step)));
    }

    fn has_witness_fault(&self, id: NodeId, kind: FaultKind) -> bool {
        self.carriers.faults.get(&(id, kind)).is_some_and(|until| self.now < *until)
    }

    /// Draws the time of one way between a member and the carrier.
    fn draw_witness_delay(&mut self, id: NodeId, operation: &WitnessOperation) -> Duration {
        let election = self.plan.election;
        let usual = self.plan.witness_delay.expect("only a run with a witness asks one");
        // Late swaps are the dangerous ones, and a member whose reads are late rarely swaps.
        let share = if *operation == WitnessOperation::Read { 0.05 } else { 0.4 };
        if self.has_witness_fault(id, FaultKind::WitnessLate) && self.rng.chance(share) {
            self.rng.span(election, election * 10)
        } else if self.has_witness_fault(id, FaultKind::WitnessSlow) {
            usual + self.rng.span(Duration::ZERO, election)
        } else {
            usual
        }
    }

    /// Performs a request that has arrived, unless something in front of the carrier answers it.
    pub(super) fn answer_of_carrier(
        &mut self,
        from: NodeId,
        request: WitnessRequest,
    ) -> WitnessAnswer {
        let is_hidden = self.has_witness_fault(from, FaultKind::WitnessNotFound);
        let is_read_only = self.has_witness_fault(from, FaultKind::WitnessReadOnly);
        match request.operation {
            _ if self.carriers.mistyped == Some(&request.location) => WitnessAnswer::Failed,
            WitnessOperation::Read if is_hidden => WitnessAnswer::Missing,
            // S3's clients take a missing object for a failed condition.
            WitnessOperation::Swap { .. } if is_hidden => WitnessAnswer::Conflict,
            WitnessOperation::Swap { .. } | WitnessOperation::Verify { .. }
                if is_hidden || is_read_only =>
            {
                WitnessAnswer::Failed
            }
            _ => self.carriers.apply(from, request),
        }
    }

    /// In half of the runs, breaks one direction between a member and the witness for the whole
    /// liveness phase. Two connected members must not need their witness, except for a repair.
    pub(super) fn break_way_to_witness(&mut self, core: &[NodeId]) {
        let is_damaged = self.nodes.iter().any(|node| node.is_decayed);
        if self.plan.witness_delay.is_none() || is_damaged || self.rng.chance(0.5) {
            return;
        }
        let id = core[self.rng.below(core.len() as u64) as usize];
        let kind =
            if self.rng.chance(0.5) { FaultKind::WitnessDeaf } else { FaultKind::WitnessCut };
        self.break_witness(id, kind);
    }

    /// Begins a fault of a member's way to the witness, which lasts until the carriers are healed.
    pub fn break_witness(&mut self, id: NodeId, kind: FaultKind) {
        self.carriers.faults.insert((id, kind), Time(u64::MAX));
        self.recorder.note(self.now, Some(id), || TraceKind::Fault(kind.story().to_owned()));
    }

    pub(super) fn step_witness(&mut self, step: Step) {
        match step {
            Step::Request { node, life, request } => {
                let number = request.number;
                let object = request.id;
                let is_test = matches!(request.operation, WitnessOperation::Verify { .. });
                let delay = self.draw_witness_delay(node, &request.operation);
                // A renewal releases nothing, even if it renews an older copy that was put back.
                let was_open = matches!(
                    &request.operation,
                    WitnessOperation::Swap { expected: Some(before), .. }
                        if WitnessRules::state_in(before) == WitnessState::Both
                );
                let mut answer = self.answer_of_carrier(node, request);
                if let WitnessAnswer::Written { version } = &answer {
                    self.recorder.note(self.now, Some(node), || {
                        let state = WitnessRules::state_in(version);
                        TraceKind::Note(format!(
                            "its request {number} sets the witness to {state:?}"
                        ))
                    });
                    for id in self.voters() {
                        self.judge_grant(id);
                    }
                    if WitnessRules::state_in(version) == WitnessState::Both && !was_open {
                        self.judge_release(object);
                    }
                }
                let is_lost =
                    self.has_witness_fault(node, FaultKind::WitnessLoss) && self.rng.chance(0.5);
                if is_lost || self.has_witness_fault(node, FaultKind::WitnessDeaf) {
                    // A test consists of many requests, and the host times each of them out.
                    if !is_test {
                        return;
                    }
                    answer = WitnessAnswer::Failed;
                }
                self.schedule_witness(delay, Step::Answer { node, life, number, answer });
            }
            Step::Answer { node, life, number, answer } => {
                if self.node(node).life != life {
                    return;
                }
                if let Some(until) = self.paused(node) {
                    let again = Step::Answer { node, life, number, answer };
                    self.schedule_witness(until.since(self.now), again);
                    return;
                }
                self.with_member(node, |member, now| member.witness_answer(now, number, answer));
                self.judge_grant(node);
            }
        }
    }

    /// Checks that the last write to the witness lets nobody else claim while this member has the
    /// grant. Two leaders would take one more fault.
    fn judge_grant(&mut self, id: NodeId) {
        if !self.witness_status(id).decides_alone {
            return;
        }
        let last_write = self.carriers.object_of(id).and_then(|object| object.copies.last());
        let Some(state) = last_write.map(WitnessRules::state_in) else { return };
        let is_open_to_peer = match state {
            WitnessState::Alone(holder) => holder != id,
            state => state == WitnessState::Both,
        };
        if is_open_to_peer {
            let what = format!("{id:?} decides alone, and the witness says {state:?}");
            self.report_violation(("the grant is exclusive", what));
        }
    }

    /// Checks that both users of an object that now says `Both` have every committed entry, because
    /// either could elect itself.
    fn judge_release(&mut self, object: u64) {
        let voters = self.voters();
        if voters.len() != 2 || voters.iter().any(|id| self.carriers.used.get(id) != Some(&object))
        {
            return;
        }
        let shown = self.nodes.iter().map(|node| node.shown_upto).max().unwrap_or_default();
        for id in voters {
            let node = self.node(id);
            if let Some(running) = &node.running
                && node.has_own_volume()
                && running.replica().repair_status().is_none()
                && running.member.log_end().index < shown
            {
                let what = format!("the witness lets {id:?} decide alone without {shown:?}");
                self.report_violation(("leader completeness", what));
            }
        }
    }

    /// Begins a fault of the witness that this member uses, or of the member's way to it.
    pub(super) fn hit_witness(&mut self, id: NodeId, kind: FaultKind, lasts: Duration, draw: u64) {
        let mut duration = FaultDuration::AMoment;
        match kind {
            FaultKind::WitnessDeleted => {
                let Some(object) = self.carriers.object_of(id) else { return };
                object.content = None;
            }
            FaultKind::WitnessPutBack => {
                let Some(object) = self.carriers.object_of(id) else { return };
                // While there is a holder, its peer may have no way to notice. A trial covers the
                // case in which it has.
                let state = object.content.as_ref().map(WitnessRules::state_in);
                if state != Some(WitnessState::Both) {
                    return;
                }
                object.content =
                    Some(object.copies[(draw % object.copies.len() as u64) as usize].clone());
            }
            FaultKind::WitnessMoved => {
                // The operator finishes one change on all voters before the next.
                let moves = |id: &NodeId| self.carriers.moves.get(id).copied().unwrap_or(0);
                let Some(next) = self.voters().into_iter().min_by_key(moves) else { return };
                *self.carriers.moves.entry(next).or_default() += 1;
                self.crash(next, None, lasts / 8);
            }
            _ => {
                // The ways to a witness matter only during another fault, so these last longer.
                let until = self.now + lasts * 3;
                self.carriers.faults.insert((id, kind), until);
                duration = FaultDuration::Until(until);
            }
        }
        self.record_fault(Some(id), kind, duration, || kind.story().to_owned());
    }
}
