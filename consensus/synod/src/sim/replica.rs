//! The state of a simulated node as the simulator sees it: the production code, whose jobs a
//! [process](super::process) does and checks.

use std::cell::RefCell;
use std::rc::Rc;
use std::{fmt, io};

use bytes::Bytes;
use synod_core::{
    Audience, Command, Index, Machine, MemberAttributes, NodeId, SnapshotRef, Status, Time, Tuning,
};
use synod_node::{Application, FoundingStep, MachineBacklog, MachineProgress};
use synod_sim::machine::Auditable;
use synod_sim::subject::Start;

use super::difference::shorten;
use super::process::{Process, QueuedProposal, SharedRunState};
use super::reference::Results;
use super::report::FailureKind;
use crate::state::origin::Origin;
use crate::state::payload::Commands;
use crate::state::pending::PendingSnapshot;
use crate::state::replicated::{Receipt, Replicated};
use crate::state::replies::Replies;
use crate::state::version::Version;

/// The answer to a request.
#[derive(Clone)]
pub(super) struct Response {
    /// The number of proposals in the state that gave it.
    pub(super) count: u64,
    /// Empty for a read, and for a command of the node itself.
    results: Results,
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.results.last() {
            Some(Ok(reply)) => f.write_str(&shorten(&format!("{reply:?}"))),
            Some(Err(error)) => write!(f, "{error}"),
            None => write!(f, "the state after proposal {}", self.count),
        }
    }
}

/// The state machine that a simulated node runs: [`Replicated`], with checks around each call.
pub(super) struct CheckedMachine {
    inner: Replicated,
    process: RefCell<Process>,
    /// The number of proposals in the state.
    count: u64,
}

impl CheckedMachine {
    pub(super) fn start(run: Rc<SharedRunState>, start: Start) -> CheckedMachine {
        let process = Process::start(run, start);
        let inner = process.replicated();
        CheckedMachine { inner, process: RefCell::new(process), count: 0 }
    }

    /// Every state equals the reference's, so its place in the log says all about a read.
    pub(super) fn read(&self) -> Response {
        Response { count: self.count, results: Vec::new() }
    }

    /// Calls the production code, which queues a capture, and does that job.
    fn capture<R>(&self, queue: impl FnOnce(&Replicated) -> R) -> R {
        let mut process = self.process.borrow_mut();
        process.drain(FailureKind::Divergence);
        let captured = queue(&self.inner);
        process.drain(FailureKind::SnapshotLosesState);
        captured
    }
}

impl Machine for CheckedMachine {
    type Reply = Response;
    type Frozen = PendingSnapshot;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        self.inner.tuning()
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Response {
        let process = self.process.get_mut();
        process.has_had_state |= process.install.is_none();
        let results = match self.inner.apply(at, command, audience) {
            Receipt::Queued => {
                let replies = Replies::new();
                let position = self.inner.position();
                let count = Commands::of(&command.payload).map_or(0, |commands| commands.count);
                let tickets = (0..count).map(|number| replies.ticket(number)).collect();
                process.shared.jobs.attach(replies);
                process.queued.push(QueuedProposal {
                    position,
                    payload: command.payload.clone(),
                    tickets,
                });
                // Some proposals wait for later ones, so that nodes divide the log into different
                // batches. A proposal cannot wait if its reply is needed, or if the reference still
                // lacks the state after it.
                let waits = audience == Audience::None
                    && process.run.reference.borrow().has(position)
                    && process.postpones_batch();
                if waits { Vec::new() } else { process.drain(FailureKind::Divergence) }
            }
            Receipt::Refused(error) => vec![Err(error)],
            Receipt::Done => {
                let published =
                    process.shared.members.lock().values().filter_map(Version::of).count();
                process.run.published.replace_with(|most| published.max(*most));
                process.note_initial_state();
                Vec::new()
            }
            Receipt::Unknown => panic!("{} cannot decode {:?}", process.name, command.id),
        };
        Response { count: self.count + 1, results }
    }

    fn is_saturated(&self) -> bool {
        self.inner.is_saturated()
    }

    fn freeze(&self) -> PendingSnapshot {
        self.capture(Replicated::freeze)
    }

    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        self.capture(|inner| inner.for_peer_job(snapshot))()
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        // Read first, so that a disk error is not blamed on the state machine.
        let source = SnapshotRef::in_memory(source.at, source.read(0, usize::MAX)?);
        self.process.get_mut().restore(&mut self.inner, &source)
    }
}

impl Application for CheckedMachine {
    type State = Replicated;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Replicated) -> R) -> R {
        work(&mut self.inner)
    }

    fn progress(&self, delivered: Index) -> Option<MachineProgress> {
        let process = self.process.borrow();
        if !process.publishes_version() {
            return None;
        }
        if process.install.is_some() || process.slowness.is_stalled() {
            return self.inner.progress(delivered);
        }
        // Other jobs wait only to vary the batches. A real applier would have done them.
        Some(MachineProgress { applied: delivered.0, is_installing: false })
    }

    fn backlog(&self) -> MachineBacklog {
        self.inner.backlog()
    }

    fn founding_step(&self, founder: Option<NodeId>) -> FoundingStep {
        self.inner.founding_step(founder)
    }

    fn publication(&self, me: NodeId, attributes: MemberAttributes) -> Bytes {
        self.inner.publication(me, attributes)
    }
}

impl Auditable for CheckedMachine {
    /// Returns a constant, so that the simulator's own audit compares only the commands. The
    /// reference compares the states.
    fn running_digest(&self) -> u64 {
        0
    }

    fn reached(&mut self, count: u64, _: u64) {
        self.count = count;
    }

    fn member_name(&self) -> Option<String> {
        let process = self.process.borrow();
        let name = Version { level: process.program.level, build: 0 }.name();
        process.publishes_version().then(|| Origin::append(process.origin, name))
    }

    fn pass_time(&mut self, now: Time, faults_end: Time) {
        let process = self.process.get_mut();
        process.pass_time(now, faults_end);
        if now >= faults_end {
            process.run.awaits_creator.set(false);
            self.inner.forget_creator();
        }
    }

    fn has_failed(&self) -> bool {
        self.process.borrow().has_failed
    }

    fn lacks_state(&self) -> bool {
        let process = self.process.borrow();
        process.install.is_some() && !process.has_had_state
    }

    fn holds_commands(&self, status: impl FnOnce() -> Status) -> bool {
        let process = self.process.borrow();
        // A simulated reply cannot wait for the state machine, so the command waits instead.
        if process.install.is_some() || process.awaits_initial_state() {
            return true;
        }
        let Process { slowness, shared, run, .. } = &*process;
        let holds = slowness.congestion.holds_commands(&shared.jobs, || status().members, |_| true);
        run.setup.counts.holds.update(|count| count + u64::from(holds));
        holds
    }
}
