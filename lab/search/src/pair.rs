//! A search of two Raft voters with a witness, on the node's real [`WitnessRules`].
//!
//! It leaves out all of the node's timing: either member may read, claim, renew, drop the grant or
//! release in any state, and only the rules refuse. A swap may land at any later time, and so may
//! its answer. The search begins with a leader and a registration that both members have applied.

use std::collections::VecDeque;
use std::fmt;
use std::hash::BuildHasher as _;

use bytes::Bytes;
use foldhash::HashSet;
use foldhash::quality::FixedState;
use synod_core::{Change, Grant, NodeId, PairStatus, Protocol as _, Value};
use synod_node::{WitnessAnswer, WitnessOperation, WitnessRules};
use synod_protocols::raft::Raft;

use crate::bounds::{Bounds, Budget, Deliveries};
use crate::cluster::{Cluster, EXCHANGES_MAX, Link};
use crate::election::Election;
use crate::search::{CounterExample, Report};

const PAIR: [NodeId; 2] = [NodeId(1), NodeId(2)];
const SPARE: NodeId = NodeId(3);
const OBJECT_ID: u64 = 1;
/// The command that stands for the retirement of the registration.
const RETIREMENT: &[u8] = b"retirement";

/// How often each kind of step may occur in a schedule of a pair. Other steps are unlimited.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct PairBudget {
    /// Claims and releases.
    pub swaps: u8,
    /// Writes that do not change who may claim.
    pub renewals: u8,
    /// Swaps, answers of the witness, and acknowledgements of entries that arrive late.
    pub delays: u8,
    /// Expired election timers. A holder that knows no leader needs none.
    pub elections: u8,
    /// Writes of clients.
    pub writes: u8,
    /// Linearizable reads of clients.
    pub reads: u8,
    /// Crashes, each with a restart.
    pub restarts: u8,
    /// Periods in which a disk completes no write.
    pub stalls: u8,
    /// Retirements of the registration, and changes of the voters.
    pub changes: u8,
    /// Deletions of the object.
    pub deletions: u8,
}

impl fmt::Display for PairBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = [
            (self.swaps, "swap"),
            (self.renewals, "renewal"),
            (self.delays, "delay"),
            (self.elections, "election"),
            (self.writes, "write"),
            (self.reads, "read"),
            (self.restarts, "restart"),
            (self.stalls, "stalled disk"),
            (self.changes, "change"),
            (self.deletions, "deletion"),
        ];
        let mut words = Vec::new();
        for (count, name) in kinds {
            match count {
                0 => {}
                1 => words.push(format!("1 {name}")),
                _ => words.push(format!("{count} {name}s")),
            }
        }
        f.write_str(&words.join(", "))
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    ReadWitness(NodeId),
    Renew(NodeId, Arrival),
    Claim(NodeId, Arrival),
    Release(NodeId, Arrival),
    DropGrant(NodeId),
    /// The late swap at this place takes effect, or its answer arrives.
    Advance(usize),
    DeleteObject,
    /// The member campaigns, and at most one other member hears that.
    Elect(NodeId, Option<NodeId>),
    Replicate(Link, Acknowledgement),
    DeliverAcknowledgement,
    Write(NodeId),
    Read(NodeId),
    Restart(NodeId),
    ToggleDisk(NodeId),
    Retire(NodeId),
    Reconfigure(NodeId, Change),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arrival {
    AtOnce,
    Late,
}

/// What follows once the follower has the leader's last entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Acknowledgement {
    /// The acknowledgement is set aside.
    Late,
    /// The leader commits, but the follower does not hear of that.
    Delivered,
    /// The follower also learns the commit index.
    Answered,
}

#[derive(Clone, Hash)]
struct LateSwap {
    from: NodeId,
    number: u64,
    stage: SwapStage,
}

#[derive(Clone, Hash)]
enum SwapStage {
    Sent(WitnessOperation),
    Answered(WitnessAnswer),
}

#[derive(Clone)]
struct State {
    cluster: Cluster<Raft>,
    rules: [WitnessRules; 2],
    /// The object's content, which is also its version.
    object: Option<Bytes>,
    late: Vec<LateSwap>,
    budget: PairBudget,
    schedule: Vec<Step>,
}

/// Tries every schedule of a pair within `budget`, with these options of Raft. A counter-example
/// lists the steps; it is not a script, because scripts have no witness.
///
/// # Panics
/// If Raft has no such option, or an assertion of Raft fails.
#[must_use]
pub fn search_pair(options: &'static str, budget: PairBudget) -> Report {
    let mut queue = VecDeque::from([State::new(options, budget)]);
    let mut visited = HashSet::default();
    while let Some(state) = queue.pop_front() {
        for step in state.steps() {
            let mut next = state.clone();
            let applies = next.take(step).is_some();
            next.schedule.push(step);
            if let Some(violation) = next.cluster.oracle.violation {
                let lines: Vec<String> =
                    next.schedule.iter().map(|step| format!("{step:?}")).collect();
                let counter_example = Some(CounterExample { violation, script: lines.join("\n") });
                return Report { states: visited.len(), counter_example };
            }
            if applies && visited.insert(next.fingerprint()) {
                queue.push_back(next);
            }
        }
    }
    Report { states: visited.len(), counter_example: None }
}

/// Uses up one step of a kind. Returns `None` if none is left.
fn spend(left: &mut u8) -> Option<()> {
    *left = left.checked_sub(1)?;
    Some(())
}

impl State {
    fn new(options: &'static str, budget: PairBudget) -> State {
        let bounds = Bounds {
            voters: 2,
            has_spare: budget.changes > 0,
            options,
            deliveries: Deliveries::Bulk,
            budget: Budget::default(),
        };
        let mut state = State {
            cluster: Cluster::new(&bounds, None, None),
            rules: PAIR.map(|id| WitnessRules::new(id, OBJECT_ID)),
            object: None,
            late: Vec::new(),
            budget,
            schedule: Vec::new(),
        };
        let [from, to] = PAIR;
        Election { candidate: from, voters: vec![to] }.run_after_timeout(&mut state.cluster);
        state.cluster.exchange_until_quiet(Link { from, to });
        assert_eq!(state.cluster.oracle.committed().len(), 1, "the pair has a leader");
        state.apply(WitnessRules::creation(OBJECT_ID, Vec::new()));
        for id in PAIR {
            state.read_witness(id);
        }
        state
    }

    fn fingerprint(&self) -> u64 {
        let State { cluster, rules, object, late, budget, schedule: _ } = self;
        FixedState::default().hash_one((cluster.fingerprint(), rules, object, late, budget))
    }

    /// The steps to try. `take` rejects those that the budget or the rules forbid.
    fn steps(&self) -> Vec<Step> {
        let mut steps = vec![Step::DeleteObject, Step::DeliverAcknowledgement];
        steps.extend((0..self.late.len()).map(Step::Advance));
        for id in PAIR {
            steps.extend([Step::ReadWitness(id), Step::DropGrant(id)]);
            steps.extend([Step::Restart(id), Step::ToggleDisk(id)]);
            for arrival in [Arrival::AtOnce, Arrival::Late] {
                steps.extend([
                    Step::Claim(id, arrival),
                    Step::Release(id, arrival),
                    Step::Renew(id, arrival),
                ]);
            }
        }
        for id in self.cluster.ids() {
            let others = self.cluster.ids().filter(|other| *other != id);
            if !self.cluster.member(id).is_leader() {
                steps.push(Step::Elect(id, None));
                steps.extend(others.map(|voter| Step::Elect(id, Some(voter))));
                continue;
            }
            steps.extend([Step::Write(id), Step::Read(id), Step::Retire(id)]);
            steps.push(Step::Reconfigure(id, Change::AddVoter(SPARE)));
            steps.extend(PAIR.map(|voter| Step::Reconfigure(id, Change::Remove(voter))));
            for to in others {
                let ends =
                    [Acknowledgement::Late, Acknowledgement::Delivered, Acknowledgement::Answered];
                steps.extend(ends.map(|end| Step::Replicate(Link { from: id, to }, end)));
            }
        }
        steps
    }

    /// Takes a step, and loses the messages that it leaves. Returns `None` if it does not apply.
    fn take(&mut self, step: Step) -> Option<()> {
        match step {
            Step::ReadWitness(id) => self.read_witness(id),
            Step::Claim(id, arrival) => {
                spend(&mut self.budget.swaps)?;
                self.swap(id, arrival, |rules, number, pair| rules.claim(number, pair, &[]))?;
            }
            Step::Release(id, arrival) => {
                spend(&mut self.budget.swaps)?;
                self.swap(id, arrival, |rules, number, pair| rules.release(number, pair, &[]))?;
            }
            Step::Renew(id, arrival) => {
                spend(&mut self.budget.renewals)?;
                self.swap(id, arrival, WitnessRules::renew)?;
            }
            Step::DropGrant(id) => self.cluster.set_grant(id, Grant::Dropped),
            Step::Advance(place) => self.advance(place),
            Step::DeleteObject => {
                spend(&mut self.budget.deletions)?;
                self.object = None;
            }
            Step::Elect(candidate, voter) => {
                spend(&mut self.budget.elections)?;
                Election { candidate, voters: Vec::from_iter(voter) }
                    .run_after_timeout(&mut self.cluster);
            }
            Step::Replicate(link, end) => self.replicate(link, end)?,
            Step::DeliverAcknowledgement => {
                self.cluster.delayed_links().first()?;
                self.cluster.deliver_delayed(0);
            }
            Step::Write(id) => {
                spend(&mut self.budget.writes)?;
                self.cluster.write(id);
            }
            Step::Read(id) => {
                spend(&mut self.budget.reads)?;
                self.cluster.read(id);
            }
            Step::Restart(id) => {
                spend(&mut self.budget.restarts)?;
                self.cluster.restart(id);
                *self.rules_of(id) = WitnessRules::new(id, OBJECT_ID);
            }
            Step::ToggleDisk(id) if self.cluster.member(id).is_stalled => {
                self.cluster.resume_disk(id)
            }
            Step::ToggleDisk(id) => {
                spend(&mut self.budget.stalls)?;
                self.cluster.stall_disk(id);
            }
            Step::Retire(id) => {
                spend(&mut self.budget.changes)?;
                self.usable_pair(id).filter(WitnessRules::may_register_or_retire)?;
                self.cluster.propose(id, Bytes::from_static(RETIREMENT));
            }
            Step::Reconfigure(id, change) => {
                spend(&mut self.budget.changes)?;
                let members = self.cluster.status(id).members;
                let pair = self.cluster.member(id).replica().pair_status();
                if self.is_registered(id) && !WitnessRules::allows_change(&members, pair, change) {
                    return None;
                }
                self.cluster.reconfigure(id, vec![change]);
            }
        }
        self.cluster.lose_all();
        // Without leases no rule depends on time. Letting all timers expire merges many states.
        if !self.cluster.member(PAIR[0]).replica().uses_leases() {
            self.cluster.lapse();
        }
        Some(())
    }

    /// Sends a heartbeat, and brings the follower's log up to date.
    fn replicate(&mut self, link: Link, end: Acknowledgement) -> Option<()> {
        if end == Acknowledgement::Late {
            spend(&mut self.budget.delays)?;
        }
        let cluster = &mut self.cluster;
        cluster.time_out(link.from);
        for _ in 0..EXCHANGES_MAX {
            if cluster.count(link) == 0 {
                return (end == Acknowledgement::Answered).then_some(());
            }
            cluster.deliver_all(link);
            let is_complete = cluster.status(link.to).last == cluster.status(link.from).last;
            if is_complete && end == Acknowledgement::Late && cluster.count(link.reversed()) > 0 {
                cluster.delay(link.reversed());
                return Some(());
            }
            cluster.deliver_all(link.reversed());
            if is_complete && end == Acknowledgement::Delivered {
                return Some(());
            }
        }
        panic!("the messages on the link {link} never stop");
    }
}

/// The part of a node and of the carrier.
impl State {
    fn rules_of(&mut self, id: NodeId) -> &mut WitnessRules {
        &mut self.rules[id.0 as usize - 1]
    }

    /// Whether this member has applied no retirement.
    fn is_registered(&self, id: NodeId) -> bool {
        let applied = self.cluster.status(id).decided.0 as usize;
        !self.cluster.oracle.committed().iter().take(applied).any(|value| {
            matches!(value, Value::Batch(batch) if batch.iter().any(|command| command.payload == RETIREMENT))
        })
    }

    fn usable_pair(&self, id: NodeId) -> Option<PairStatus> {
        if !self.is_registered(id) {
            return None;
        }
        let raft = self.cluster.member(id).replica();
        WitnessRules::usable(raft.pair_status()?, raft.may_deliver_later(RETIREMENT))
    }

    fn read_witness(&mut self, id: NodeId) {
        // A read is answered at once, so all reads can share a number.
        let read = self.rules_of(id).read(u64::MAX);
        let answer = self.apply(read);
        self.answer(id, u64::MAX, answer);
    }

    fn swap(
        &mut self,
        from: NodeId,
        arrival: Arrival,
        ask: impl FnOnce(&mut WitnessRules, u64, &PairStatus) -> Option<WitnessOperation>,
    ) -> Option<()> {
        let number = u64::from(self.budget.swaps + self.budget.renewals);
        let pair = self.usable_pair(from)?;
        let swap = ask(self.rules_of(from), number, &pair)?;
        if arrival == Arrival::Late {
            spend(&mut self.budget.delays)?;
            self.late.push(LateSwap { from, number, stage: SwapStage::Sent(swap) });
        } else {
            let answer = self.apply(swap);
            self.answer(from, number, answer);
        }
        Some(())
    }

    fn advance(&mut self, place: usize) {
        let LateSwap { from, number, stage } = self.late.remove(place);
        match stage {
            SwapStage::Sent(swap) => {
                let stage = SwapStage::Answered(self.apply(swap));
                self.late.insert(place, LateSwap { from, number, stage });
            }
            SwapStage::Answered(answer) => self.answer(from, number, answer),
        }
    }

    fn answer(&mut self, id: NodeId, number: u64, answer: WitnessAnswer) {
        let Some(grant) = self.rules_of(id).on_answer(number, answer) else { return };
        if self.usable_pair(id).is_some_and(|pair| pair.has_grant != (grant == Grant::Held)) {
            self.cluster.set_grant(id, grant);
        }
    }

    fn apply(&mut self, operation: WitnessOperation) -> WitnessAnswer {
        match (operation, self.object.clone()) {
            (WitnessOperation::Read, Some(bytes)) => {
                WitnessAnswer::Found { version: bytes.clone(), bytes }
            }
            (WitnessOperation::Read, None) => WitnessAnswer::Missing,
            (WitnessOperation::Swap { expected, bytes }, stored) if expected == stored => {
                self.object = Some(bytes.clone());
                WitnessAnswer::Written { version: bytes }
            }
            (WitnessOperation::Swap { .. }, _) => WitnessAnswer::Conflict,
            (WitnessOperation::Verify { .. }, _) => unreachable!("the witness is registered"),
        }
    }
}
