//! Buffers the events of a history, and decides whether their values contain keys.
//!
//! A *script* is the list of all invocations and completions of an input. It is needed because the
//! meaning of a value such as `[7 1]` depends on the whole history (see [`super::survey`]). After
//! the last event, [`super::replay`] converts the script to operations.
//!
//! `[7 1]` is either the value 1 of the key 7 (`Keys::Each`), or a value by itself (`Keys::One`).
//! If the survey cannot tell which, and the history has no invocations, both histories are built
//! and checked. The input is accepted if their verdicts agree. Otherwise the user must choose,
//! because a guess could give the wrong verdict. The user must also choose if the input is too long
//! to be checked twice.

use std::collections::BTreeSet;

use super::chunked::Chunked;
use super::error::{ImportError, Place};
use super::form::{Form, Malformed};
use super::function::{Function, Mapping};
use super::interpretation::Interpretation;
use super::options::{Keys, OPERATIONS_MAX, ReadPlan};
use super::raw::RawValue;
use super::replay::{Event, EventType, Replay};
use super::survey::{Stage, Survey};
use super::{times, values};
use crate::budget::Budget;
use crate::builder::Builder;
use crate::check::{self, Wanted};
use crate::history::*;

/// The number of events up to which two interpretations are compared by their verdicts.
const COMPARED_EVENTS_MAX: usize = 5_000;

/// The number of search steps for checking each of two interpretations. More steps would decide
/// more consistency levels, but delay the real check.
const COMPARISON_STEPS: u64 = 1_000_000;

const EXPECTED_KEYS_OPTION: &str = "the meaning of a pair [a b], because the verdict depends on \
    it: with --keys each it is the value b of key a, with --keys one it is a value";

const KEYS_ONLY_IN_PART: &str = "some reads are invoked with [key nil], but other operations have \
    no [key value], so each pair was read as one value";

/// All events of a history so far.
pub(super) struct Script {
    /// Interns the events' keys, values and processes. It gets no operations before the replay.
    pub(super) builder: Builder,
    survey: Survey,
    events: Chunked<Event>,
    event_count: usize,
    /// Whether any event so far is an invocation. Some histories have completions only, and so do
    /// not show which operations overlapped in real time.
    has_invocations: bool,
    /// Whether the last *anonymous* event, which is one that names no process, was an invocation.
    has_open_anonymous_call: bool,
    /// The processes whose open call is a write of nil.
    writers_of_nil: BTreeSet<Option<Process>>,
}

impl Script {
    pub(super) fn new(builder: Builder) -> Script {
        Script {
            builder,
            survey: Survey::default(),
            events: Chunked::new(),
            event_count: 0,
            has_invocations: false,
            has_open_anonymous_call: false,
            writers_of_nil: BTreeSet::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.event_count == 0
    }

    /// Whether the script exceeds [`OPERATIONS_MAX`], at two events for each operation.
    pub(super) fn is_too_long(&self) -> bool {
        self.event_count > 2 * OPERATIONS_MAX
    }

    pub(super) fn has_invocations(&self) -> bool {
        self.has_invocations
    }

    /// Multiplies the times of all events so far, when the input turns out to need a finer unit.
    pub(super) fn scale_times(&mut self, factor: i64) {
        self.builder.history_mut().time_decimals = factor.ilog10();
        for time in self.events.iter_mut().filter_map(|event| event.time.as_mut()) {
            times::scale(time, factor);
        }
    }

    /// Parses the value of the next event. `text` is the text that `value` was parsed from.
    pub(super) fn parse_value(
        &mut self,
        mapping: &Mapping,
        function: Function,
        value: &Form<'_>,
        text: &str,
    ) -> Result<RawValue, Malformed> {
        values::parse(&mut self.builder, &mut self.survey, mapping, function, value, text)
    }

    /// Adds the next event. The error says what was expected instead.
    pub(super) fn push(&mut self, mut event: Event) -> Result<(), &'static str> {
        self.has_invocations |= event.event_type == EventType::Invoke;
        // Several clients may share the process nil, so its calls must not overlap either.
        let history = self.builder.history_mut();
        if event.process.is_none_or(|process| *history.process(process) == Datum::Nil) {
            let anonymous = self.anonymous_process(event.event_type, event.process)?;
            event.process = Some(anonymous);
        }
        self.survey.has_key_field |= event.key.is_some();
        self.survey_event(&event);
        self.events.push(event);
        self.event_count += 1;
        Ok(())
    }

    /// Shows an event to the survey.
    ///
    /// A client that fails before it has chosen a key and a value records a write of nil. That must
    /// not change the meaning of all other values. So such a call counts only once it has succeeded.
    fn survey_event(&mut self, event: &Event) {
        let history = self.builder.history_mut();
        if event.function == Function::Write {
            if event.event_type == EventType::Invoke && event.value.is_nil() {
                self.writers_of_nil.insert(event.process);
                self.survey.note_function(Function::Write);
                return;
            }
            if self.writers_of_nil.remove(&event.process) && event.event_type == EventType::Ok {
                self.survey.note(history, Stage::Invocation, Function::Write, &RawValue::Nothing);
            }
        }
        // The stage tells the survey whether the value is an argument, a result or both.
        let stage = match event.event_type {
            EventType::Invoke => Some(Stage::Invocation),
            // Without an invocation, even a failed operation has its function and its argument only
            // in this event.
            _ if !self.has_invocations => Some(Stage::CompletionOnly),
            EventType::Ok => Some(Stage::Completion),
            // These have no result, and the survey has seen the argument in their invocation.
            EventType::Fail | EventType::Info => None,
        };
        if let Some(stage) = stage {
            self.survey.note(history, stage, event.function, &event.value);
        }
    }

    /// Chooses a process for an event that names none. `nil` is its process if that is nil.
    fn anonymous_process(
        &mut self,
        event_type: EventType,
        nil: Option<Process>,
    ) -> Result<Process, &'static str> {
        let is_invocation = event_type == EventType::Invoke;
        // With two open calls, nothing would show which of them a completion belongs to.
        if is_invocation && self.has_open_anonymous_call {
            return Err("an operation with a process, since another one is not answered yet");
        }
        self.has_open_anonymous_call = is_invocation;
        // With invocations, the calls never overlap, so all can belong to process 0. Completions
        // alone do not show who made them. In one process they would get an order that the input
        // does not claim, so each gets a process of its own.
        let name = match (self.has_invocations, nil) {
            (true, Some(_)) => Datum::Nil,
            (true, None) => Datum::Int(0),
            (false, Some(_)) => Datum::text(format!("nil {}", self.event_count)),
            (false, None) => Datum::Int(self.event_count as i64),
        };
        Ok(self.builder.process(name))
    }

    /// Builds the history.
    pub(super) fn finish(mut self, plan: &ReadPlan<'_>) -> Result<History, ImportError> {
        if plan.keys.is_none() && self.survey.has_keys_only_in_part() {
            // The argument 0 means that the warning names no line of the input.
            self.builder.warn_separately(0, KEYS_ONLY_IN_PART);
        }
        // The user's choice takes precedence over the survey. `None` means that both meanings fit.
        let keys = match plan.keys.or_else(|| self.survey.keys()) {
            // If the key has a field of its own, it is not also in the value, whatever was chosen.
            _ if self.survey.has_key_field => Keys::One,
            Some(keys) => keys,
            // A read is invoked with `[key nil]` if pairs contain keys, and with nil if they do
            // not, so any read would have settled the question. This history therefore has no reads
            // whose results could differ between the two meanings. If it has a compare-and-set, its
            // value has the keyed form `[key [expected new]]`, or the survey would have ruled keys
            // out.
            None if self.has_invocations => Keys::Each,
            None => return self.replay_both_ways(plan),
        };
        self.replay(keys, plan)
    }

    /// Builds a history whose pairs may or may not contain keys, unless that changes a verdict.
    fn replay_both_ways(mut self, plan: &ReadPlan<'_>) -> Result<History, ImportError> {
        // No single event is at fault, so the error names the line of the first one.
        let first_line = self.events.first().map_or(1, |event| event.line);
        let ambiguous =
            ImportError::new(plan.format, Place::start_of(first_line), EXPECTED_KEYS_OPTION);
        // The comparison copies all events, and builds and checks two histories before the real
        // check begins. For a long input, the user is asked instead.
        if self.event_count > COMPARED_EVENTS_MAX {
            return Err(ambiguous);
        }
        let unkeyed = self.duplicate().replay(Keys::One, plan);
        let keyed = self.replay(Keys::Each, plan);
        match (unkeyed, keyed) {
            (Ok(unkeyed), Ok(keyed)) => {
                let verdicts_agree = verdicts(&unkeyed) == verdicts(&keyed);
                // If the verdicts agree, either history would do.
                if verdicts_agree { Ok(keyed) } else { Err(ambiguous) }
            }
            // An interpretation that does not fit some event is not the intended one. If neither
            // fits, the error of the unkeyed interpretation is reported.
            (unkeyed, Err(_)) => unkeyed,
            (Err(_), keyed) => keyed,
        }
    }

    /// A copy of the script. Its builder has the same interned names, which the events refer to.
    fn duplicate(&mut self) -> Script {
        let original = self.builder.history_mut();
        let mut builder = Builder::new(original.name.clone(), original.format, original.model);
        let copy = builder.history_mut();
        copy.keys = original.keys.clone();
        copy.values = original.values.clone();
        copy.processes = original.processes.clone();
        copy.skipped = original.skipped;
        copy.doubts = original.doubts.clone();
        let events = self.events.clone();
        let survey = self.survey.clone();
        Script { builder, events, survey, writers_of_nil: BTreeSet::new(), ..*self }
    }

    fn replay(mut self, keys: Keys, plan: &ReadPlan<'_>) -> Result<History, ImportError> {
        // The replay needs the initial value, because a counter's read of nil stands for it.
        if let Some(initial) = &plan.options.initial {
            let initial = self.builder.value(initial.clone());
            self.builder.history_mut().initial = initial;
        }
        if !self.has_invocations {
            // Completions alone give an order within each process, but none between processes.
            self.builder.history_mut().clock = Clock::PerProcess;
        }
        let interpretation = Interpretation::new(self.survey, plan.options.model, keys);
        let mut replay = Replay::new(self.builder, interpretation);
        for (position, event) in self.events.into_items().enumerate() {
            let place = Place::start_of(event.line);
            let added = if self.has_invocations {
                replay.add_event(event)
            } else {
                replay.add_lone_completion(event, position)
            };
            added.map_err(|expected| ImportError::new(plan.format, place, expected))?;
        }
        Ok(replay.finish(plan))
    }
}

/// Whether each consistency level holds, or `None` for a level that stays undecided. `check`
/// checks all levels, and lists them in a fixed order.
fn verdicts(history: &History) -> Vec<Option<bool>> {
    let budget = Budget { steps_max: COMPARISON_STEPS, ..Budget::default() };
    let report = check::check(history, Wanted::All, &budget);
    report.findings.iter().map(|finding| finding.verdict.decided()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::Reader;

    /// Writes `argument`, writes nil with the outcome `end`, and reads `result`.
    fn with_write_of_nil([argument, end, question, result]: [&str; 4]) -> History {
        let text = format!(
            "{{:process 0 :type :invoke :f :write :value {argument}}}
             {{:process 0 :type :ok :f :write :value {result}}}
             {{:process 1 :type :invoke :f :write :value nil}}
             {{:process 1 :type :{end} :f :write :value nil}}
             {{:process 0 :type :invoke :f :read :value {question}}}
             {{:process 0 :type :ok :f :read :value {result}}}"
        );
        Reader::default().read_all(text.as_bytes(), "test").unwrap().remove(0)
    }

    #[test]
    fn an_unsuccessful_write_of_nil_keeps_keys_and_versions() {
        for end in ["fail", "info"] {
            let keyed = with_write_of_nil(["[:x 1]", end, "[:x nil]", "[:x 1]"]);
            assert_eq!(keyed.key(keyed.operations[2].key).to_string(), "x");
            let versioned = with_write_of_nil(["[nil 7]", end, "[nil nil]", "[1 7]"]);
            assert_eq!(versioned.model, ModelKind::Versioned);
            assert_eq!(versioned.operations[1].call == Call::Write(Value::NIL), end == "fail");
        }
    }

    #[test]
    fn keys_that_some_operations_lack_get_a_warning() {
        let history = with_write_of_nil(["[:x 1]", "ok", "[:x nil]", "[:x 1]"]);
        assert!(history.warnings.iter().any(|warning| warning.message == KEYS_ONLY_IN_PART));
    }
}
