//! Parses histories of events: the EDN of Jepsen, Knossos and Elle, and the same maps in JSON.
//!
//! An operation is two *events* of one process, its invocation and its completion:
//!
//! ```text
//! {:process 0, :type :invoke, :f :read, :value nil}
//! {:process 0, :type :ok, :f :read, :value 3}
//! ```
//!
//! A completion of type `:fail` means that the operation did not happen, and `:info` that it may
//! have. The order of the events defines real time; `:time` is used only where it agrees.
//!
//! This file parses single events. `super::script` collects them in a *script*, and builds the
//! history once the last one is known. Times are converted to integers, called *ticks*.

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
use super::times::TimeScale;
use crate::builder::Builder;
use crate::history::{ModelKind, Time};
use crate::recording::Recording;

/// Reads a whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    notation: Notation,
    name: &str,
    plan: &ReadPlan<'_>,
) -> Result<Recording, ImportError> {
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
    };
    for_each_form(input, notation, format, |piece, form| {
        let added = parser.add_event(form, piece.text, piece.place.line);
        added.map_err(|malformed| piece.error(format, malformed))?;
        if parser.script.is_too_long() {
            return Err(ImportError::too_many_operations(format, piece.place));
        }
        Ok(())
    })?;
    if parser.script.is_empty() {
        return Err(ImportError::new(format, Place::START, "operations, but there are none"));
    }
    parser.script.finish(plan)
}

struct EventParser<'a> {
    script: Script,
    field_checker: FieldChecker,
    mapping: &'a Mapping,
    time_scale: TimeScale,
}

impl EventParser<'_> {
    /// Parses one event and adds it to the script. `text` is the text that `map` was parsed from.
    fn add_event(&mut self, map: &Form<'_>, text: &str, line: u32) -> Result<(), Malformed> {
        if map.map().is_none() {
            return Err(map.expected("an operation as a map"));
        }
        self.field_checker.check(map)?;
        // Only an event that names a process other than a client is skipped. An event without the
        // field is kept: some histories name no processes, and the script then assigns them.
        let process = map.get("process");
        if process.is_some_and(|process| !is_client(process)) {
            return Ok(());
        }
        let event_type = parse_type(map)?;
        let function = match map.get_some("f") {
            Some(f) => self.mapping.function_in(f)?,
            // Histories for Elle may leave it out, because they have only transactions.
            None => Function::Txn,
        };
        if function == Function::Ignore {
            return Ok(());
        }
        let value = map.get("value");
        // Without both fields, nothing says what the operation did.
        if value.is_none() && map.get_some("f").is_none() {
            return Err(map.expected("an operation with f or value"));
        }
        // The value of a `:fail` or an `:info` may be anything, such as an error message. It is not
        // needed if the invocation has the argument. In a history without invocations, it is the
        // only record of the argument, and must be parsed.
        let is_unsuccessful = matches!(event_type, EventType::Fail | EventType::Info);
        let is_value_unneeded = is_unsuccessful && self.script.has_invocations();
        let value = match value {
            Some(value) if !is_value_unneeded => {
                self.script.parse_value(self.mapping, function, value, text)?
            }
            _ => RawValue::Nothing,
        };

        let builder = &mut self.script.builder;
        let key = map.get_some("key").map(|key| builder.key(datum(key)));
        let process = process.map(|process| builder.process(datum(process)));
        // A test marks the reads at its end, when the store should have converged, as final. The
        // checkers identify such a read by the time of its invocation.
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

    /// The event's time in ticks. The order of the events is enough for a check, so a time in an
    /// unknown notation counts as missing, and is not an error.
    fn parse_time(&mut self, map: &Form<'_>) -> Option<Time> {
        let time = map.get("time")?;
        // The first time with a fraction makes the ticks finer, also for the earlier events.
        if let Some(factor) = self.time_scale.adapt_to(time) {
            self.script.scale_times(factor);
        }
        self.time_scale.ticks(time, "time").ok()
    }
}

/// Whether a process is a client of the store. Jepsen also records the actions of its *nemesis*,
/// the process that injects faults. A client is named by a whole number or by any other name.
fn is_client(process: &Form<'_>) -> bool {
    process.int().is_some() || process.name().is_some_and(|name| name != "nemesis")
}

fn parse_type(map: &Form<'_>) -> Result<EventType, Malformed> {
    let form = map.get("type").ok_or_else(|| map.expected("an operation with a type"))?;
    let event_type = form.name().and_then(EventType::by_name);
    event_type.ok_or_else(|| form.expected("invoke, ok, fail or info as the type"))
}

/// Why the store refused a compare-and-set. `synod test` adds this field to a `:fail` if the
/// refusal is to be checked as an observation of the register. With any other value in the field,
/// the operation simply did not happen.
fn parse_refusal(map: &Form<'_>) -> Option<Refusal> {
    match map.get("refusal")?.name()? {
        "mismatch" => Some(Refusal::Mismatch),
        "absent" => Some(Refusal::Absent),
        _ => None,
    }
}
