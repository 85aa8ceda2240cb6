//! Parses histories of events: the EDN of Jepsen, Knossos and Elle, and the same maps in JSON.
//!
//! An operation is two events of one process:
//!
//! ```text
//! {:process 0, :type :invoke, :f :read, :value nil}
//! {:process 0, :type :ok, :f :read, :value 3}
//! ```
//!
//! A completion of type `:fail` means that the operation did not happen, and `:info` that it may
//! have. The order of the events in the input says which came first. An event may also have a
//! `:time`, which is corrected later if it contradicts that order.
//!
//! This file parses single events. `super::script` collects them in a script, and builds the
//! history only after the last one, because the meaning of a value can depend on all events.

use std::io::BufRead;

use super::error::{ImportError, Place};
use super::fields::{self, FieldChecker};
use super::form::{Form, Malformed, Notation, datum};
use super::function::{Function, Mapping};
use super::options::{Format, ReadPlan};
use super::pipeline::for_each_form;
use super::raw::RawValue;
use super::replay::{Event, EventType, Refusal};
use super::script::Script;
use super::skipped;
use super::times::TimeScale;
use crate::builder::Builder;
use crate::history::{History, ModelKind, Time};

/// Reads a whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    notation: Notation,
    name: &str,
    plan: &ReadPlan<'_>,
) -> Result<History, ImportError> {
    let format = match notation {
        Notation::Edn => Format::Edn.name(),
        Notation::Json => Format::Events.name(),
    };
    let mut parser = EventParser {
        // The model is a placeholder until `Script::finish` has chosen the real one.
        script: Script::new(Builder::new(name, format, ModelKind::Register)),
        field_checker: FieldChecker::new(&fields::EVENT),
        mapping: plan.mapping,
        time_scale: TimeScale::default(),
        first_note: None,
    };
    for_each_form(input, notation, format, plan.threads, |piece, form| {
        let added = parser.add_event(form, piece.text, piece.place.line);
        added.map_err(|malformed| piece.error(format, malformed))?;
        if parser.script.is_too_long() {
            return Err(ImportError::too_many_operations(format, piece.place));
        }
        Ok(())
    })?;
    if parser.script.is_empty() {
        let expected = skipped::expected_operations(parser.first_note.as_deref());
        return Err(ImportError::new(format, Place::START, expected));
    }
    parser.script.finish(plan)
}

struct EventParser<'a> {
    script: Script,
    /// Refuses misspelt field names.
    field_checker: FieldChecker,
    /// The user's names for functions.
    mapping: &'a Mapping,
    time_scale: TimeScale,
    /// The field names of the first note, for the error if there is nothing else.
    first_note: Option<String>,
}

impl EventParser<'_> {
    /// Parses one event and adds it to the script. `text` is the text that `map` was parsed from.
    fn add_event(&mut self, map: &Form<'_>, text: &str, line: u32) -> Result<(), Malformed> {
        if map.map().is_none() {
            return Err(map.expected("an operation as a map"));
        }
        let counts = &mut self.script.builder.history_mut().skipped;
        if skipped::is_nemesis(map) {
            counts.nemesis += 1;
            return Ok(());
        }
        if skipped::is_note(map, &fields::EVENT, self.mapping) {
            counts.notes += 1;
            self.first_note.get_or_insert_with(|| skipped::field_names(map));
            return Ok(());
        }
        self.field_checker.check(&mut self.script.builder, map)?;
        // Some histories name no processes, and the script then assigns them.
        let process = map.get("process");
        let event_type = parse_type(map)?;
        let function = match map.get_some("f") {
            Some(f) => self.mapping.function_in(f)?,
            // Histories for Elle may leave `f` out, because they have only transactions.
            None => Function::Txn,
        };
        if function == Function::Ignore {
            self.script.builder.history_mut().skipped.ignored += 1;
            return Ok(());
        }
        if event_type == EventType::Ok {
            let builder = &mut self.script.builder;
            fields::doubt_misplaced_result(builder, &fields::EVENT, map, function.is_read(), line);
        }
        let value = self.parse_value(map, event_type, function, text)?;

        let builder = &mut self.script.builder;
        let key = map.get_some("key").map(|key| builder.key(datum(key)));
        let process = process.map(|process| builder.process(datum(process)));
        // A test marks the reads at its end, when the store should have converged, as final. The
        // checkers identify such a read by the time of its invocation, so the mark counts only on
        // that event.
        let is_final_read = event_type == EventType::Invoke
            && function == Function::Read
            && map.get("final?").and_then(Form::bool) == Some(true);
        let event = Event {
            process,
            event_type,
            function,
            key,
            value,
            time: self.parse_time(map),
            // The ID only names the operation in messages, so an unusable `index` is no error.
            id: map.get("index").and_then(Form::unsigned_number),
            line,
            is_final_read,
            refusal: if event_type == EventType::Fail { parse_refusal(map) } else { None },
        };
        self.script.push(event).map_err(|expected| map.expected(expected))
    }

    /// The event's value, or `RawValue::Nothing` if it has none that is needed.
    fn parse_value(
        &mut self,
        map: &Form<'_>,
        event_type: EventType,
        function: Function,
        text: &str,
    ) -> Result<RawValue, Malformed> {
        // Nil is a value here: a read may return it.
        let Some(value) = map.get("value") else {
            // With neither a function nor a value, nothing says what the operation did.
            if map.get_some("f").is_none() {
                return Err(map.expected("an operation with f or value"));
            }
            return Ok(RawValue::Nothing);
        };
        // The value of a `:fail` or an `:info` may be anything, such as an error message, so it is
        // skipped if the invocation has the argument. Some histories record only completions. There
        // this value is the only record of the argument, and must be parsed.
        let is_unsuccessful = matches!(event_type, EventType::Fail | EventType::Info);
        if is_unsuccessful && self.script.has_invocations() {
            return Ok(RawValue::Nothing);
        }
        self.script.parse_value(self.mapping, function, value, text)
    }

    /// The event's time in ticks. The order of the events is enough for a check, so a time in an
    /// unknown notation counts as missing, and is not an error.
    fn parse_time(&mut self, map: &Form<'_>) -> Option<Time> {
        let time = map.get("time")?;
        // Whole ticks cannot hold a time such as 1.5. So the first time with a fraction switches to
        // a finer unit, and the times of all earlier events are multiplied to match.
        if let Some(factor) = self.time_scale.adapt_to(time) {
            self.script.scale_times(factor);
        }
        self.time_scale.ticks(time, "time").ok()
    }
}

const EXPECTED_TYPE: &str = "an operation with a type, or with a start and an end \
    (docs/reference/history-format.md)";

fn parse_type(map: &Form<'_>) -> Result<EventType, Malformed> {
    let form = map.get("type").ok_or_else(|| map.expected(EXPECTED_TYPE))?;
    let event_type = form.name().and_then(EventType::by_name);
    event_type.ok_or_else(|| form.expected("invoke, ok, fail or info as the type"))
}

/// Why the store refused a compare-and-set: the key had another value, or none.
///
/// A plain `:fail` says nothing about the state. But a refusal has observed the register, perhaps
/// in a stale state, so `synod test` adds the field `refusal` to have that checked. Without the
/// field, or with an unknown reason, the result is `None`, and the event is a plain `:fail`.
fn parse_refusal(map: &Form<'_>) -> Option<Refusal> {
    match map.get("refusal")?.name()? {
        "mismatch" => Some(Refusal::Mismatch),
        "absent" => Some(Refusal::Absent),
        _ => None,
    }
}
