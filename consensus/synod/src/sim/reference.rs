//! What all replicas of a run are compared with.
//!
//! The first replica that applies a proposal adds the state and the replies, which are checked
//! against the invariants and the model. Every other replica, every replay, and every set of files
//! after a crash must have equal ones. States are compared with `==`, because equal states may have
//! different snapshots.

use std::collections::BTreeMap;
use std::fmt::Display;

use bytes::Bytes;
use synod_sim::oracle::ledger::Broken;

use super::difference::{between, shorten};
use super::program::{Instance, Program, Value};
use super::report::FailureKind;
use super::setup::{Model, Setup, call};
use crate::Error;
use crate::state::payload::Commands;
use crate::state::position::Position;

/// The number of proposals between two checks that a snapshot restores the state. Without them,
/// snapshots would be checked only after certain faults.
const SNAPSHOT_TEST_INTERVAL: usize = 4;

pub(super) type Results = Vec<Result<Value, Error>>;

/// The outcome of a proposal at the first replica that applied it.
struct Step {
    replica: String,
    /// The number of the proposal's last command; a run's commands are counted from 1.
    number: usize,
    payload: Bytes,
    state: Value,
    results: Results,
}

/// The expected state and replies after each proposal of a run.
pub(super) struct Reference {
    setup: Setup,
    /// The steps by their whole position, with its digest. A simulated operator's mistake with a
    /// data directory may create a second history, which has other proposals at the same indexes.
    steps: BTreeMap<Position, Step>,
    /// The last position of the history that the model follows.
    last: Position,
    model: Option<Model>,
    /// The sequence number and the reply of each client's last request.
    requests: BTreeMap<u64, (u64, Value)>,
    pub(super) violation: Option<Broken>,
}

/// The commands of a payload, for a report.
pub(super) fn describe(program: &Program, payload: &Bytes) -> String {
    let commands = Commands::of(payload).expect("clients send commands");
    let last = commands
        .iter()
        .last()
        .and_then(|(_, bytes)| (program.describe)(bytes).ok())
        .unwrap_or_default();
    if commands.count > 1 {
        format!("{last} (the last of {} at once)", commands.count)
    } else {
        last
    }
}

impl Reference {
    pub(super) fn new(setup: Setup) -> Reference {
        setup.commands.set(0);
        Reference {
            model: setup.model.as_ref().map(|model| model()),
            setup,
            steps: BTreeMap::new(),
            last: Position::default(),
            requests: BTreeMap::new(),
            violation: None,
        }
    }

    /// Gives the model a command whose effect is part of the cluster's initial state.
    pub(super) fn add_imported(&mut self, command: &[u8]) {
        if let Some(model) = &mut self.model {
            model(command);
        }
    }

    /// Records a violation, unless the run has one already.
    pub(super) fn fail(&mut self, kind: FailureKind, message: impl Display) {
        self.violation.get_or_insert_with(|| (kind.name(), message.to_string()));
    }

    fn step(&self, position: Position) -> Option<&Step> {
        self.steps.get(&position)
    }

    pub(super) fn has(&self, position: Position) -> bool {
        self.step(position).is_some()
    }

    /// Whether the reference ends at `position`, so that the next proposal extends it.
    pub(super) fn ends_at(&self, position: Position) -> bool {
        // Before the first command, the state machines need not agree on a position.
        self.last == position || self.steps.is_empty()
    }

    /// Names a step's last command, for a report.
    fn name(&self, step: &Step) -> String {
        format!("command {}, {}", step.number, describe(&self.setup.present, &step.payload))
    }

    /// Adds the next proposal. `machine` is of the present version, and has just applied it.
    pub(super) fn add(
        &mut self,
        replica: &str,
        position: Position,
        payload: Bytes,
        results: Results,
        machine: &dyn Instance,
    ) {
        self.check_replies(replica, &payload, &results);
        let state = call(&self.setup.contents, machine);
        let step = Step {
            replica: replica.to_owned(),
            number: self.setup.commands.get(),
            payload,
            state,
            results,
        };
        if let Some((_, location)) =
            self.setup.invariants.iter().find(|(holds, _)| !call(holds, machine))
        {
            let command = self.name(&step);
            let state = shorten(&format!("{:?}", step.state));
            self.fail(
                FailureKind::Invariant,
                format!(
                    "the invariant at {location} is false after {command}:\n  {replica}: {state}"
                ),
            );
        }
        self.steps.insert(position, step);
        self.last = position;
        if self.steps.len().is_multiple_of(SNAPSHOT_TEST_INTERVAL) {
            match self.setup.copy_of(machine) {
                Ok(copy) => self.check_state(FailureKind::SnapshotLosesState, "", position, &*copy),
                Err(error) => self.fail(
                    FailureKind::SnapshotLosesState,
                    format!("a snapshot cannot be restored: {error}"),
                ),
            }
        }
    }

    /// Checks the first replica's replies: a retry against its first attempt, and any other command
    /// against the model.
    fn check_replies(&mut self, replica: &str, payload: &Bytes, results: &Results) {
        for ((id, bytes), result) in
            Commands::of(payload).expect("clients send commands").iter().zip(results)
        {
            self.setup.commands.update(|count| count + 1);
            let earlier = id.and_then(|id| Some((id.sequence, self.requests.get(&id.client)?)));
            let (source, expected) = match earlier {
                // A request is rightly refused if its client has sent a later one.
                Some((sequence, (last, _))) if sequence < *last && result.is_err() => continue,
                Some((sequence, (last, reply))) if sequence <= *last => {
                    ("first attempt", Some(reply.clone()))
                }
                _ => ("model", self.model.as_mut().map(|model| model(bytes))),
            };
            let difference = match (result, expected) {
                (Err(error), _) => format!("is an error: {error}"),
                (Ok(reply), Some(expected)) if **reply != *expected => {
                    format!(
                        "differs from the {source}'s:{}",
                        between((replica, reply), (source, &expected))
                    )
                }
                (Ok(reply), _) => {
                    if let Some(id) = id {
                        self.requests.insert(id.client, (id.sequence, reply.clone()));
                    }
                    continue;
                }
            };
            let number = self.setup.commands.get();
            let command = (self.setup.present.describe)(bytes).unwrap_or_default();
            self.fail(
                FailureKind::NotLinearizable,
                format!("the reply to command {number}, {command}, {difference}"),
            );
        }
    }

    /// Checks the replies of a replica that is not the first.
    pub(super) fn check_results(&mut self, replica: &str, position: Position, results: &Results) {
        let Some(step) = self.step(position) else { return };
        let commands = Commands::of(&step.payload).expect("clients send commands");
        let numbered = (step.number + 1 - commands.count..).zip(commands.iter());
        let found =
            step.results.iter().zip(results).zip(numbered).find(|((first, own), _)| first != own);
        let Some(((first, own), (number, (_, bytes)))) = found else { return };
        let (kind, difference) = match (first, own) {
            (Ok(first), Ok(own)) => {
                (FailureKind::Divergence, between((&step.replica, first), (replica, own)))
            }
            _ => (FailureKind::NotLinearizable, between((&step.replica, first), (replica, own))),
        };
        let command = (self.setup.present.describe)(bytes).unwrap_or_default();
        self.fail(
            kind,
            format!("the replies differ after command {number}, {command}:{difference}"),
        );
    }

    /// Checks a state machine of the present version that says it is at `position`. A wrong state
    /// is reported as a failure of this `kind`.
    pub(super) fn check_state(
        &mut self,
        kind: FailureKind,
        replica: &str,
        position: Position,
        machine: &dyn Instance,
    ) {
        let Some(step) = self.step(position) else { return };
        let state = call(&self.setup.contents, machine);
        if *state == *step.state {
            return;
        }
        let difference = |first, own| between((first, &step.state), (own, &state));
        let message = match kind {
            FailureKind::SnapshotLosesState => {
                let difference = difference("original", "restored");
                format!(
                    "the snapshot after command {} restores a different state:{difference}",
                    step.number
                )
            }
            FailureKind::NotCrashSafe => format!(
                "after a crash, the files of {replica} have the position of {}, but another state:{}",
                self.name(step),
                difference("at that position", "in the files")
            ),
            _ => {
                format!(
                    "the states differ after {}:{}",
                    self.name(step),
                    difference(&step.replica, replica)
                )
            }
        };
        self.fail(kind, message);
    }
}
