//! Builds a [`History`] with valid invariants from the events or intervals of an input.
//!
//! An input records operations in one of two ways. It may have two events for each, in the order in
//! which they happened: pass them to [`Builder::invoke`] and [`Builder::complete`]. Between the
//! two, the call is *open*. Or it has one *interval* with both times, for [`Builder::push`].
//!
//! Every importer, generator and user of the library uses the builder, so that anomalies of an
//! input are found in one place and reported in the same way: a completion before its invocation, a
//! process with two open calls, a duplicate ID, one value written twice to one key. A repair can
//! change a verdict, so a warning names it.
//!
//! The completion time of a call without a reply is `NEVER`, the largest time, so that it precedes
//! no other operation.

use std::hash::BuildHasher;

use hashbrown::{HashMap, HashTable};

use crate::history::*;
use crate::{lookalikes, sort};

/// The number of warnings after which unknown fields get no further one.
const UNKNOWN_FIELDS_LISTED: usize = 8;

/// The end of the warning about an unknown field.
pub(crate) const UNKNOWN_FIELD: &str = "is unknown, and was not checked";

/// Collects operations and builds a [`History`].
pub struct Builder {
    history: History,
    /// The call that each process is waiting for, by the process's number.
    open_calls: HashMap<u32, OpenCall, foldhash::fast::FixedState>,
    /// The corrected time of the last event; `Time::MIN` before the first.
    last_event: Time,
    /// The number of operations that were added to the history. With the open calls, it gives the
    /// ID of an operation that has none in the input.
    pushed: u64,
    /// Whether the input gave an ID to some operation. Only then are duplicate IDs looked for,
    /// because the builder's own numbers are distinct.
    has_given_ids: bool,
    /// The warnings of [`Builder::warn_separately`].
    separate_warnings: Vec<Warning>,
}

/// A call that was invoked and has not completed yet. The fields are those of an [`Operation`].
struct OpenCall {
    key: Key,
    call: Call,
    invoked: Time,
    id: u64,
    line: u32,
}

/// The event with which an operation begins.
pub struct Invocation {
    /// The client that makes the call, from [`Builder::process`].
    pub process: Process,
    /// The object that the call is about, from [`Builder::key`].
    pub key: Key,
    /// The request, with its arguments.
    pub call: Call,
    /// The time at which the request was sent. Without a clock, use [`Builder::next_time`].
    pub time: Time,
    /// The input's own ID for the operation; `None` to have it numbered.
    pub id: Option<u64>,
    /// The line of the input, from 1; 0 if the input has no lines.
    pub line: u32,
}

impl Builder {
    /// A builder for a history of that name, format and model.
    pub fn new(name: impl Into<String>, format: &'static str, model: ModelKind) -> Builder {
        Builder {
            history: History::empty(name, format, model),
            open_calls: HashMap::default(),
            last_event: Time::MIN,
            pushed: 0,
            has_given_ids: false,
            separate_warnings: Vec::new(),
        }
    }

    /// Interns the name of a key. Equal names give the same [`Key`].
    pub fn key(&mut self, name: Datum) -> Key {
        Key(self.history.keys.intern(name))
    }

    /// Interns a value. Equal data give the same [`Value`].
    pub fn value(&mut self, value: Datum) -> Value {
        Value(self.history.values.intern(value))
    }

    /// Interns the name of a process. Equal names give the same [`Process`].
    pub fn process(&mut self, name: Datum) -> Process {
        Process(self.history.processes.intern(name))
    }

    /// The history so far, to set its model, clock, initial value or watches. Its operations are
    /// not sorted yet.
    pub fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    /// Adds a warning; the first of each kind is kept, the others are counted.
    pub fn warn(&mut self, kind: WarningKind, line: u32, message: impl FnOnce() -> String) {
        warn(&mut self.history.warnings, kind, line, message);
    }

    /// Adds a whole operation. Operations may come in any order. `completed` is ignored if the
    /// outcome is unknown.
    pub fn push(&mut self, mut operation: Operation) {
        let Operation { invoked, completed, .. } = operation;
        // An operation of unknown outcome may take effect even after its client gave up, so it must
        // not precede any later operation.
        if operation.is_unknown() {
            operation.completed = NEVER;
        } else if completed < invoked {
            // Such an operation would precede itself, and no order could contain it.
            self.warn(WarningKind::ClockAnomaly, operation.line, || {
                format!(
                    "completed at {completed}, before it was invoked at {invoked}; taken as completed at {invoked}"
                )
            });
            self.withhold(Withholds::Passes, "an operation completes before its invocation");
            operation.completed = invoked;
        }
        self.history.operations.push(operation);
        self.pushed += 1;
    }

    /// The ID for the next operation: the one that the input gives, or else the number of
    /// operations that began before it.
    pub fn id(&mut self, given: Option<u64>) -> u64 {
        match given {
            Some(id) => {
                self.has_given_ids = true;
                id
            }
            None => self.pushed + self.open_calls.len() as u64,
        }
    }

    /// Starts a call. If the process still has an open call, the earlier call gets an unknown
    /// outcome, and a warning says so.
    pub fn invoke(&mut self, invocation: Invocation) {
        let Invocation { process, key, call, time, id, line } = invocation;
        let time = self.event_time(time, line);
        let id = self.id(id);
        // A completion names only its process, so from now on it belongs to the new call. The
        // earlier call can get no reply, but may still have taken effect.
        if let Some(earlier) = self.open_calls.remove(&process.0) {
            let name = self.history.process(process).clone();
            self.warn(WarningKind::OverlappingProcess, line, || {
                format!(
                    "process {name} calls again while its call of line {} is open; that one's outcome is taken as unknown",
                    earlier.line
                )
            });
            self.close(process, earlier, Outcome::Unknown, NEVER);
        }
        self.open_calls.insert(process.0, OpenCall { key, call, invoked: time, id, line });
    }

    /// The key and request of the call that a process is waiting for, if any.
    pub fn open_call(&self, process: Process) -> Option<(Key, &Call)> {
        self.open_calls.get(&process.0).map(|open| (open.key, &open.call))
    }

    /// Completes the open call of a process. Pass a `call` to replace the request, if the
    /// completion describes it more precisely than the invocation did.
    pub fn complete(
        &mut self,
        process: Process,
        call: Option<Call>,
        outcome: Outcome,
        time: Time,
        line: u32,
    ) {
        let time = self.event_time(time, line);
        let Some(mut open) = self.open_calls.remove(&process.0) else {
            let name = self.history.process(process).clone();
            self.warn(WarningKind::Ignored, line, || {
                format!("process {name} completes a call that it never made; left out")
            });
            // Such a read may be stale, and such a write may explain what others have read.
            if matches!(outcome, Outcome::Ok(_)) {
                let reason = format!("the reply in line {line} has no call");
                self.withhold(Withholds::AllVerdicts, &reason);
            }
            return;
        };
        if let Some(call) = call {
            open.call = call;
        }
        let completed = if outcome == Outcome::Unknown { NEVER } else { time };
        self.close(process, open, outcome, completed);
    }

    /// Completes a drain. The models have no such call, so each take becomes an operation of its
    /// own, with the same times. The last one returns nil.
    pub(crate) fn complete_each(
        &mut self,
        process: Process,
        taken: &[Value],
        time: Time,
        line: u32,
    ) {
        let time = self.event_time(time, line);
        // Unlike `complete`, this needs no warning: the caller passes a completion without an open
        // call to `complete` instead.
        let Some(drain) = self.open_calls.remove(&process.0) else { return };
        let OpenCall { key, call, invoked, id, line } = drain;
        let outcome = Outcome::Unknown;
        let drain = Operation { process, key, call, outcome, invoked, completed: time, id, line };
        self.push_each(&drain, taken);
    }

    /// Adds the takes of a completed drain, as [`Builder::complete_each`] describes them. `drain`
    /// is only their template, so its outcome is unused.
    pub(crate) fn push_each(&mut self, drain: &Operation, taken: &[Value]) {
        for &value in taken.iter().chain([&Value::NIL]) {
            self.push(Operation { outcome: Outcome::Ok(Reply::Value(value)), ..drain.clone() });
        }
    }

    /// Warns of an assumption that may cause a false violation. [`Builder::warn`] shows only the
    /// first warning of a kind, so this one could hide another, or be hidden.
    pub(crate) fn warn_separately(&mut self, line: u32, message: &str) {
        match self.separate_warnings.iter_mut().find(|known| known.message == message) {
            Some(known) => known.count += 1,
            None => {
                let kind = WarningKind::Assumption;
                let message = message.to_owned();
                self.separate_warnings.push(Warning { kind, line, message, count: 1 });
            }
        }
    }

    /// Warns of something that was not compared, and withholds the verdicts that depend on it.
    /// `message` should not vary with the operation, because repetitions are counted.
    pub(crate) fn doubt(&mut self, withholds: Withholds, line: u32, message: &str) {
        self.warn_separately(line, message);
        match line {
            0 => self.withhold(withholds, message),
            _ => self.withhold(withholds, &format!("{message} (line {line})")),
        }
    }

    /// Keeps the first reason for each kind of doubt.
    fn withhold(&mut self, withholds: Withholds, reason: &str) {
        let doubts = &mut self.history.doubts;
        if doubts.iter().all(|doubt| doubt.withholds != withholds) {
            doubts.push(Doubt { reason: reason.to_owned(), withholds });
        }
    }

    /// Warns of a field that the format does not have. Only the first few names are listed, because
    /// an input may have a new one in every line.
    pub(crate) fn warn_of_unknown_field(&mut self, name: &str) {
        let message = format!("the field {name:?} {UNKNOWN_FIELD}");
        let is_new = self.separate_warnings.iter().all(|known| known.message != message);
        if is_new && self.separate_warnings.len() < UNKNOWN_FIELDS_LISTED {
            let kind = WarningKind::Ignored;
            self.separate_warnings.push(Warning { kind, line: 0, message, count: 1 });
        }
    }

    fn close(&mut self, process: Process, open: OpenCall, outcome: Outcome, completed: Time) {
        let OpenCall { key, call, invoked, id, line } = open;
        self.push(Operation { process, key, call, outcome, invoked, completed, id, line });
    }

    /// A time for an event that has none in the input: just after the last event. It is never
    /// negative, so the first event gets 0.
    pub fn next_time(&self) -> Time {
        self.last_event.saturating_add(1).max(0)
    }

    /// Corrects the time of an event so that it is later than the event before it.
    ///
    /// The order of events in the input counts, not their timestamps. A coarse clock may give a
    /// completion and the next invocation the same time, which would make the two operations
    /// concurrent and could hide a violation.
    fn event_time(&mut self, time: Time, line: u32) -> Time {
        let last = self.last_event;
        if time < last {
            self.warn(WarningKind::ClockAnomaly, line, || {
                format!(
                    "time runs backwards, from {last} to {time}; the order of the events is used"
                )
            });
        }
        // The first event has no predecessor, and keeps its time.
        let is_first = last == Time::MIN;
        let corrected = if is_first { time } else { time.max(last.saturating_add(1)) };
        // `NEVER` is reserved for unknown outcomes.
        self.last_event = corrected.min(NEVER - 1);
        self.last_event
    }

    /// The time of the last event, after corrections.
    pub(crate) fn last_time(&self) -> Time {
        self.last_event
    }

    /// Adds the calls that are still open as operations of unknown outcome. `finish` does this too,
    /// but an importer that revises the operations before then must see all of them.
    pub(crate) fn close_open_calls(&mut self) {
        let mut open_calls: Vec<(u32, OpenCall)> =
            std::mem::take(&mut self.open_calls).into_iter().collect();
        // The history must not depend on the order of a hash map.
        open_calls.sort_by_key(|(_, open)| (open.invoked, open.line));
        for (process, open) in open_calls {
            self.close(Process(process), open, Outcome::Unknown, NEVER);
        }
    }

    /// Returns the history: open calls become unknown, operations are sorted, and anomalies are
    /// reported.
    pub fn finish(mut self) -> History {
        self.close_open_calls();
        let mut history = self.history;
        // The sort must be stable: the takes of a drain have the same times, and only their
        // positions record the order in which the drain returned the elements.
        if !history.operations.is_sorted_by_key(|operation| operation.invoked) {
            history.operations.sort_by_key(|operation| operation.invoked);
        }
        warn_of_overlaps(&mut history);
        if self.has_given_ids {
            warn_of_duplicate_ids(&mut history);
        }
        warn_of_repeated_values(&mut history);
        warn_of_lookalikes(&mut history);
        history.warnings.extend(self.separate_warnings);
        // List the warnings in the order of `WarningKind`, not in the order of their discovery.
        sort::by_key(&mut history.warnings, |warning| warning.kind as i64);
        history
    }
}

/// Adds the first warning of a kind, and only counts later ones. An anomaly may occur in each of a
/// million operations, so `message` is called only for the first.
fn warn(
    warnings: &mut Vec<Warning>,
    kind: WarningKind,
    line: u32,
    message: impl FnOnce() -> String,
) {
    match warnings.iter_mut().find(|warning| warning.kind == kind) {
        Some(known) => known.count += 1,
        None => warnings.push(Warning { kind, line, message: message(), count: 1 }),
    }
}

/// Warns of names and values that are probably typing errors, such as the keys `cart` and `Cart`.
/// They are not merged, because they may be meant to differ. These warnings have line 0, because
/// the tables of names do not record lines.
fn warn_of_lookalikes(history: &mut History) {
    let kind = WarningKind::Assumption;
    if let Some(value) = lookalikes::value_with_no_break_space(history) {
        let value = value.to_string();
        warn(&mut history.warnings, kind, 0, || {
            format!(
                "the value {value:?} has a no-break space in it, and is another one than with a space"
            )
        });
    }
    if let Some((one, other)) = lookalikes::keys(history) {
        warn(&mut history.warnings, kind, 0, || {
            format!(
                "the keys {one:?} and {other:?} differ only in how they are written; they are taken for two"
            )
        });
    }
    // This warning is always shown, instead of being counted with others of its kind. A misspelt
    // process splits a session in two, which can turn a violation into a pass.
    if let Some((one, other)) = lookalikes::processes(history) {
        let message = format!(
            "the processes {one:?} and {other:?} differ only in how they are written; they are taken for two"
        );
        history.warnings.push(Warning { kind, line: 0, message, count: 1 });
    }
}

/// Warns of two operations of one process that overlap. A process makes one call at a time, so one
/// of the times is wrong. The operations must be sorted by invocation.
fn warn_of_overlaps(history: &mut History) {
    let mut last_of_process: Vec<Option<&Operation>> = vec![None; history.processes.len()];
    for operation in &history.operations {
        let last = &mut last_of_process[operation.process.0 as usize];
        let Some(earlier) = last.replace(operation) else { continue };
        // A process may give up on a call and continue, so an unknown outcome overlaps nothing.
        // Equal times are no overlap either: the next call may begin within the same clock tick.
        let overlaps = earlier.completed > operation.invoked && earlier.completed != NEVER;
        if overlaps && !are_one_call(earlier, operation) {
            let name = history.processes.get(operation.process.0);
            warn(&mut history.warnings, WarningKind::OverlappingProcess, operation.line, || {
                format!(
                    "process {name} has two operations at once (ids {} and {}); its session order is taken by invocation",
                    earlier.id, operation.id
                )
            });
        }
    }
}

/// Whether two operations are takes of the same drain (see [`Builder::complete_each`]). Such takes
/// share their times and their ID on purpose, so they are no anomaly.
pub(crate) fn are_one_call(one: &Operation, other: &Operation) -> bool {
    one.process == other.process
        && one.call == Call::Dequeue
        && other.call == Call::Dequeue
        && (one.invoked, one.completed, one.line, one.id)
            == (other.invoked, other.completed, other.line, other.id)
}

/// Warns of IDs that occur twice. Explanations name operations by ID, and would be ambiguous.
fn warn_of_duplicate_ids(history: &mut History) {
    let hasher = foldhash::fast::FixedState::default();
    let operations = &history.operations;
    let id_at = |position: u32| operations[position as usize].id;
    // The position of the first operation with each ID. To save memory the table stores no IDs,
    // and so hashes and compares an entry by the ID at its position.
    let mut firsts: HashTable<u32> = HashTable::with_capacity(operations.len());
    for (position, operation) in operations.iter().enumerate() {
        let hash = hasher.hash_one(operation.id);
        let Some(&first) = firsts.find(hash, |&known| id_at(known) == operation.id) else {
            firsts.insert_unique(hash, position as u32, |&known| hasher.hash_one(id_at(known)));
            continue;
        };
        if !are_one_call(&operations[first as usize], operation) {
            warn(&mut history.warnings, WarningKind::DuplicateId, operation.line, || {
                format!("id {} occurs twice; operations are identified by position", operation.id)
            });
        }
    }
}

/// Warns of a value that is written twice to one key. The initial value counts as written once
/// already. A read of such a value does not say which write it saw, and the fast algorithms need to
/// know that.
fn warn_of_repeated_values(history: &mut History) {
    let hasher = foldhash::fast::FixedState::default();
    let writes = history.operations.iter().filter(|operation| operation.value_written().is_some());
    // With unique values, each write has one of its own.
    let distinct = writes.count().min(history.values.len());
    let mut written: HashTable<(Key, Value)> = HashTable::with_capacity(distinct);
    for operation in &history.operations {
        let Some(value) = operation.value_written() else { continue };
        // Every delete writes nil, so the test's author cannot make those values unique.
        if matches!(operation.call, Call::Delete) {
            continue;
        }
        let write = (operation.key, value);
        let hash = hasher.hash_one(write);
        let is_initial = value == history.initial;
        if is_initial || written.find(hash, |known| *known == write).is_some() {
            let key = history.keys.get(operation.key.0);
            let value = history.values.get(value.0);
            warn(&mut history.warnings, WarningKind::ValueNotUnique, operation.line, || {
                let how =
                    if is_initial { "although it is the initial value" } else { "more than once" };
                format!(
                    "{value} is written to {key} {how}, so a read of it does not say which write it saw"
                )
            });
        } else {
            written.insert_unique(hash, write, |known| hasher.hash_one(known));
        }
    }
}
