//! An application as the simulator's subject: its clients, which also repeat requests.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use synod_core::Rng;
use synod_sim::client::Ended;
use synod_sim::family::Consistency;
use synod_sim::oracle::Judged;
use synod_sim::oracle::ledger::Broken;
use synod_sim::subject::{RecordOf, Route, Start, Subject};
use synod_sim::swarm::{Changes, WORKLOADS};
use synod_sim::world::Plan;

use super::process::SharedRunState;
use super::program::{Generator, Program};
use super::reference::{Reference, describe};
use super::replica::{CheckedMachine, Response};
use super::report::FailureKind;
use super::setup::Setup;
use super::slowness::InstallFaults;
use crate::RequestId;
use crate::state::payload::GroupBuilder;

/// The share of reads in each of the simulator's request mixes.
const READ_SHARES: [f64; WORKLOADS] = [0.3, 0.3, 0.7, 0.1, 0.1];

/// The most commands in one group of a long run.
const LONG_GROUP: u64 = 200;
/// The number of applied commands after which the clients choose only reads.
const LONG_RUN: usize = 5000;

/// The number of clients that send request IDs, as with `propose_once`.
const CLIENTS: u64 = 16;

/// The number of commands that create the existing data of a run with an import.
const IMPORTED_COMMANDS: usize = 12;

/// A client's request: a payload, or `None` for a read.
#[derive(Clone)]
pub(super) struct Request(Option<(Bytes, Rc<Program>)>);

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some((payload, program)) => f.write_str(&describe(program, payload)),
            None => f.write_str("a read"),
        }
    }
}

pub(super) struct MachineSubject {
    run: Rc<SharedRunState>,
    /// How many members must have published their versions before a run with two versions sends
    /// commands of the present one.
    founders: usize,
    commands: Generator,
    older_commands: Option<Generator>,
    read_share: f64,
    /// The commands with a request ID so far, each with its feature level.
    requests: Vec<(RequestId, Vec<u8>, u64)>,
}

impl MachineSubject {
    /// Generates a command of either version. Returns its encoding and its feature level.
    fn command(&mut self, rng: &mut Rng) -> (Vec<u8>, u64) {
        let Some(older) = &mut self.older_commands else { return (self.commands)(rng) };
        // The cluster cannot protect a member whose version it does not know yet.
        if *self.run.published.borrow() >= self.founders && rng.chance(0.5) {
            return (self.commands)(rng);
        }
        let (bytes, level) = older(rng);
        if let Err(error) = (self.run.setup.present.describe)(&bytes) {
            let message =
                format!("the present version cannot read a command of the older one: {error}");
            self.run.reference.borrow_mut().fail(FailureKind::Upgrade, message);
            return (self.commands)(rng);
        }
        (bytes, level)
    }

    /// Adds a new command to `group`, or sometimes a retry of a recent request.
    fn add_command(&mut self, group: &mut GroupBuilder, rng: &mut Rng) {
        let recent = self.requests.iter().nth_back(rng.below(CLIENTS) as usize);
        let is_retry = recent.is_some() && rng.chance(0.1);
        let (id, bytes, level) = match recent {
            Some((id, bytes, level)) if is_retry => (Some(*id), bytes.clone(), *level),
            _ => {
                let (bytes, level) = self.command(rng);
                let id = RequestId {
                    client: rng.below(CLIENTS),
                    sequence: self.requests.len() as u64,
                    issued: 0,
                };
                let id = rng.chance(0.3).then_some(id);
                if let Some(id) = id {
                    self.requests.push((id, bytes.clone(), level));
                }
                (id, bytes, level)
            }
        };
        group.level = group.level.max(level);
        group.push(id, &bytes);
    }

    fn has_had_enough(&self) -> bool {
        self.run.setup.commands.get() >= LONG_RUN
    }
}

impl Subject for MachineSubject {
    type Config = Setup;
    type Machine = CheckedMachine;
    type Ask = Request;

    // Every machine is compared with one reference, which cannot begin again.
    const ALLOWS_SECOND_HISTORY: bool = false;

    fn new(setup: &Setup, plan: &Plan) -> Self {
        let reference = RefCell::new(Reference::new(setup.clone()));
        let mut commands = (setup.present.commands)();
        // Changes that go directly to the protocol bypass the node, which prepares the copy.
        let uses_node = plan.changes == Changes::Requested || !plan.changes_members();
        let mut imported = Vec::new();
        // A protocol without membership may lack the read barrier that precedes a publication.
        let varies_initial_state =
            setup.varies_initial_state() && plan.properties().changes_members;
        let imports_files = setup.can_import() && plan.nodes == 1 && uses_node;
        if imports_files || varies_initial_state {
            let mut rng = Rng::new(setup.seed);
            imported.resize_with(IMPORTED_COMMANDS, || commands(&mut rng).0);
        }
        MachineSubject {
            run: Rc::new(SharedRunState {
                setup: setup.clone(),
                reference,
                stopped: RefCell::default(),
                published: RefCell::new(0),
                imported: RefCell::new(imported),
                notices: RefCell::default(),
                varies_initial_state,
                is_founded: Cell::new(false),
                awaits_creator: Cell::new(varies_initial_state),
                install_faults: InstallFaults::of(plan),
            }),
            founders: if setup.present.level > 0 { plan.nodes as usize } else { 0 },
            commands,
            older_commands: setup.older.as_ref().map(|older| (older.commands)()),
            read_share: READ_SHARES[plan.workload],
            requests: Vec::new(),
        }
    }

    fn machine(&self, start: Start) -> CheckedMachine {
        CheckedMachine::start(self.run.clone(), start)
    }

    fn choose(&mut self, _: usize, _: i64, rng: &mut Rng) -> Request {
        if rng.chance(self.read_share) || self.has_had_enough() {
            self.read(rng)
        } else {
            self.write(rng)
        }
    }

    fn write(&mut self, rng: &mut Rng) -> Request {
        let count = if self.run.setup.is_long && !self.has_had_enough() {
            rng.between(1, LONG_GROUP)
        } else {
            1
        };
        let mut group = GroupBuilder::default();
        for _ in 0..count {
            self.add_command(&mut group, rng);
        }
        Request(Some((group.payload(), self.run.setup.present.clone())))
    }

    fn read(&mut self, _: &mut Rng) -> Request {
        Request(None)
    }

    fn route(request: &Request) -> Route {
        request.0.as_ref().map_or(Route::Read, |(payload, _)| Route::Command(payload.clone()))
    }

    fn serve(machine: &CheckedMachine, _: &Request) -> Response {
        machine.read()
    }

    fn position(response: &Response) -> i64 {
        response.count as i64
    }

    /// Checks that a response is no older than any state that a client had seen before the request.
    fn completed(&mut self, _: usize, record: &RecordOf<Self>) {
        if let Ended::Said(Response { count, .. }) = record.ended
            && (count as i64) < record.floor
        {
            let node = record.node;
            let request = &record.ask;
            let floor = record.floor;
            let message = format!(
                "{node:?} answers {request:?} from the state after proposal {count}, \
                 but a client had seen proposal {floor} before the request"
            );
            self.run.reference.borrow_mut().fail(FailureKind::NotLinearizable, message);
        }
    }

    fn violation(&mut self) -> Option<Broken> {
        self.run.reference.borrow_mut().violation.take()
    }

    /// Nothing is left to check at the end of a run: the reference has checked each reply, and
    /// `completed` has checked that none was stale.
    fn judge(&self, _: &str, _: Consistency, _: &[RecordOf<Self>]) -> Result<Judged, Broken> {
        Ok(Judged::Holds)
    }
}
