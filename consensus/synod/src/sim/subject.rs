//! An application's state machine as the simulator's subject.
//!
//! The first replica that applies a command adds the resulting state and reply to the *reference*, where they are
//! checked against the invariants and the model. Every other replica, and every replay after a restart, must reach an
//! equal state and reply. States are compared with `==`, because equal states may have different snapshots.

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::marker::PhantomData;
use std::panic::Location;
use std::rc::Rc;

use bytes::Bytes;
use synod_core::{Audience, Command, Index, Machine, NodeId, Rng, SnapshotRef};
use synod_node::Application;
use synod_sim::client::Ended;
use synod_sim::family::{Consistency, Family};
use synod_sim::machine::Auditable;
use synod_sim::oracle::Judged;
use synod_sim::oracle::ledger::Broken;
use synod_sim::subject::{RecordOf, Route, Start, Subject};
use synod_sim::swarm::WORKLOADS;
use synod_sim::world::PlanOf;

use super::difference::{between, shorten};
use super::{FailureKind, Testable};
use crate::StateMachine;
use crate::replicated::{Applied, Replicated, Snapshot, State};

/// The share of reads in each of the simulator's request mixes.
const READ_SHARES: [f64; WORKLOADS] = [0.3, 0.3, 0.7, 0.1, 0.1];

/// The commands between two tests of `snapshot` and `restore`. Nodes restore one only after certain faults.
const SNAPSHOT_TEST_INTERVAL: u64 = 4;

type Generator<S> = Box<dyn FnMut(&mut Rng) -> <S as StateMachine>::Command>;
type Model<S> = Box<dyn FnMut(<S as StateMachine>::Command) -> <S as StateMachine>::Reply>;

/// What the test supplies. Each run gets its own generator and model.
pub(super) struct Setup<S: Testable> {
    pub(super) machine: Rc<dyn Fn() -> S>,
    pub(super) commands: Box<dyn Fn() -> Generator<S>>,
    pub(super) invariants: Vec<Invariant<S>>,
    pub(super) model: Option<Box<dyn Fn() -> Model<S>>>,
}

#[derive(Clone)]
pub(super) struct Invariant<S> {
    pub(super) holds: Rc<dyn Fn(&S) -> bool>,
    /// Where the test adds it.
    pub(super) location: &'static Location<'static>,
}

/// A client's request: a command's payload, or `None` for a read.
#[derive(Clone)]
pub(super) struct Request<S>(Option<Bytes>, PhantomData<S>);

impl<S: Testable> fmt::Debug for Request<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_ref().and_then(|payload| Replicated::<S>::command(payload)) {
            Some(command) => f.write_str(&shorten(&format!("{command:?}"))),
            None => f.write_str("a read"),
        }
    }
}

/// The answer to a request.
pub(super) struct Response<S: Testable> {
    /// The number of commands in the state that gave it.
    position: u64,
    /// `None` for a read, and for a command of the node itself.
    reply: Option<Rc<S::Reply>>,
}

impl<S: Testable> Clone for Response<S> {
    fn clone(&self) -> Self {
        Response { position: self.position, reply: self.reply.clone() }
    }
}

impl<S: Testable> fmt::Debug for Response<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.reply {
            Some(reply) => f.write_str(&shorten(&format!("{reply:?}"))),
            None => write!(f, "the state after command {}", self.position),
        }
    }
}

/// The result of a command at the first replica that applied it.
struct Step<S: Testable> {
    node: NodeId,
    /// The digest of the commands up to this one.
    chain: u64,
    state: S,
    reply: Option<Rc<S::Reply>>,
}

/// What all replicas of a run are compared with.
struct Reference<S: Testable> {
    steps: Vec<Step<S>>,
    machine: Rc<dyn Fn() -> S>,
    invariants: Vec<Invariant<S>>,
    model: Option<Model<S>>,
    violation: Option<Broken>,
}

impl<S: Testable> Reference<S> {
    fn fail(&mut self, kind: FailureKind, message: String) {
        self.violation.get_or_insert((kind.name(), message));
    }

    /// The step of a replica with these commands. If it has other commands, the protocol is at fault, which the
    /// simulator's ledger reports.
    fn step(&self, count: u64, chain: u64) -> Option<&Step<S>> {
        self.steps.get((count as usize).checked_sub(1)?).filter(|step| step.chain == chain)
    }

    /// Checks a replica that has applied its command number `count`.
    fn applied(&mut self, node: NodeId, (count, chain): (u64, u64), last: LastCommand<S>, state: &S) {
        let LastCommand { payload, reply } = last;
        let command = || match Replicated::<S>::command(&payload) {
            Some(command) => format!("command {count}, {}", shorten(&format!("{command:?}"))),
            None => format!("command {count}, an internal one"),
        };
        if let Some(first) = self.step(count, chain) {
            if first.reply == reply && first.state == *state {
                return;
            }
            let replay = if first.node == node { " after a restart" } else { "" };
            let (one, other) = (format!("{:?}", first.node), format!("{node:?}{replay}"));
            let (what, difference) = match (&first.reply, &reply) {
                (Some(left), Some(right)) if left != right => {
                    ("replies", between((&one, left), (&other, right)))
                }
                _ => ("states", between((&one, &first.state), (&other, state))),
            };
            self.fail(FailureKind::Divergence, format!("the {what} differ after {}:{difference}", command()));
        } else if count == self.steps.len() as u64 + 1 {
            if let (Some(model), Some(reply)) = (&mut self.model, &reply)
                && let Some(expected) = Replicated::<S>::command(&payload).map(model)
                && expected != **reply
            {
                let difference = between((&format!("{node:?}"), reply), ("model", &expected));
                let message = format!("the reply to {}, differs from the model's:{difference}", command());
                self.fail(FailureKind::NotLinearizable, message);
            }
            if let Some(Invariant { location, .. }) = self.invariants.iter().find(|it| !(it.holds)(state)) {
                let state = shorten(&format!("{state:?}"));
                let message =
                    format!("the invariant at {location} is false after {}:\n  {node:?}: {state}", command());
                self.fail(FailureKind::Invariant, message);
            }
            if count.is_multiple_of(SNAPSHOT_TEST_INTERVAL) {
                self.test_snapshot(count, state);
            }
            self.steps.push(Step { node, chain, state: state.clone(), reply });
        }
    }

    /// Restores a snapshot of a state into a new machine.
    fn test_snapshot(&mut self, count: u64, state: &S) {
        let mut copy = (self.machine)();
        match copy.restore(&state.snapshot()) {
            Ok(()) => self.restored(count, state, &copy),
            Err(error) => self.restore_failed(&error),
        }
    }

    /// Checks a state that was restored from a snapshot after `count` commands.
    fn restored(&mut self, count: u64, original: &S, restored: &S) {
        if original != restored {
            let difference = between(("original", original), ("restored", restored));
            let message =
                format!("the snapshot after command {count} restores a different state:{difference}");
            self.fail(FailureKind::SnapshotLosesState, message);
        }
    }

    fn restore_failed(&mut self, error: &dyn fmt::Display) {
        self.fail(FailureKind::SnapshotLosesState, format!("a snapshot cannot be restored: {error}"));
    }
}

/// A command that has been applied, and not yet checked.
struct LastCommand<S: Testable> {
    payload: Bytes,
    reply: Option<Rc<S::Reply>>,
}

/// The state machine of a real node, compared with the reference after every change.
pub(super) struct CheckedMachine<S: Testable> {
    node: NodeId,
    inner: Replicated<S>,
    count: u64,
    last: Option<LastCommand<S>>,
    reference: Rc<RefCell<Reference<S>>>,
}

impl<S: Testable> Machine for CheckedMachine<S> {
    type Reply = Response<S>;
    type Frozen = Snapshot;

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Response<S> {
        let reply = match self.inner.apply(at, command, audience) {
            Applied::Reply(reply) => Some(Rc::new(reply)),
            Applied::Done | Applied::Superseded => None,
            Applied::Unknown => panic!("{:?} cannot decode {:?}", self.node, command.id),
        };
        self.last = Some(LastCommand { payload: command.payload.clone(), reply: reply.clone() });
        Response { position: self.count + 1, reply }
    }

    fn freeze(&self) -> Snapshot {
        self.inner.freeze()
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        // Read first, so that a disk error is not blamed on the state machine.
        let source = SnapshotRef::in_memory(source.at, source.read(0, usize::MAX)?);
        self.inner.restore(&source).inspect_err(|error| self.reference.borrow_mut().restore_failed(error))
    }
}

impl<S: Testable> Application for CheckedMachine<S> {
    type State = State<S>;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut State<S>) -> R) -> R {
        self.inner.with_state(work)
    }
}

impl<S: Testable> Auditable for CheckedMachine<S> {
    /// Constant, so that the chain covers the commands alone.
    fn running_digest(&self) -> u64 {
        0
    }

    fn reached(&mut self, count: u64, chain: u64) {
        self.count = count;
        let (state, mut reference) = (self.inner.0.lock(), self.reference.borrow_mut());
        match self.last.take() {
            Some(last) => reference.applied(self.node, (count, chain), last, &state.machine),
            None => {
                if let Some(original) = reference.step(count, chain).map(|step| step.state.clone()) {
                    reference.restored(count, &original, &state.machine);
                }
            }
        }
    }
}

pub(super) struct MachineSubject<S: Testable> {
    commands: Generator<S>,
    read_share: f64,
    reference: Rc<RefCell<Reference<S>>>,
}

impl<S: Testable> Subject for MachineSubject<S> {
    type Config = Setup<S>;
    type Machine = CheckedMachine<S>;
    type Ask = Request<S>;

    fn new<F: Family>(setup: &Setup<S>, plan: &PlanOf<F>) -> Self {
        let reference = Reference {
            steps: Vec::new(),
            machine: setup.machine.clone(),
            invariants: setup.invariants.clone(),
            model: setup.model.as_ref().map(|model| model()),
            violation: None,
        };
        let reference = Rc::new(RefCell::new(reference));
        MachineSubject { commands: (setup.commands)(), read_share: READ_SHARES[plan.workload], reference }
    }

    fn machine(&self, start: Start) -> CheckedMachine<S> {
        let inner = Replicated::new((self.reference.borrow().machine)());
        CheckedMachine { node: start.node, inner, count: 0, last: None, reference: self.reference.clone() }
    }

    fn choose(&mut self, _: usize, _: i64, rng: &mut Rng) -> Request<S> {
        if rng.chance(self.read_share) { self.read(rng) } else { self.write(rng) }
    }

    fn write(&mut self, rng: &mut Rng) -> Request<S> {
        let command = (self.commands)(rng);
        let payload = Replicated::<S>::payload(None, &command);
        Request(
            Some(payload.unwrap_or_else(|error| panic!("cannot encode {command:?}: {error}"))),
            PhantomData,
        )
    }

    fn read(&mut self, _: &mut Rng) -> Request<S> {
        Request(None, PhantomData)
    }

    fn route(request: &Request<S>) -> Route {
        request.0.clone().map_or(Route::Read, Route::Command)
    }

    /// Every state equals the reference's at its position, so the position says all about a read.
    fn serve(machine: &CheckedMachine<S>, _: &Request<S>) -> Response<S> {
        Response { position: machine.count, reply: None }
    }

    fn position(response: &Response<S>) -> i64 {
        response.position as i64
    }

    fn completed(&mut self, _: usize, record: &RecordOf<Self>) {
        if let Ended::Said(Response { position, .. }) = record.ended
            && (position as i64) < record.floor
        {
            let (node, request, floor) = (record.node, &record.ask, record.floor);
            let message = format!(
                "{node:?} answers {request:?} from the state after command {position}, \
                 but a client had seen command {floor} before the request"
            );
            self.reference.borrow_mut().fail(FailureKind::NotLinearizable, message);
        }
    }

    fn violation(&mut self) -> Option<Broken> {
        self.reference.borrow_mut().violation.take()
    }

    /// Each reply has been checked: against the reference at its position, and its position against real time.
    fn judge(&self, _: &str, _: Consistency, _: &[RecordOf<Self>]) -> Result<Judged, Broken> {
        Ok(Judged::Holds)
    }
}
