//! Parses invocation and completion events: Jepsen's, Knossos' and Elle's EDN, and the same in
//! JSON.
//!
//! `{:process 0, :type :invoke, :f :read, :value nil}` ...
//! `{:process 0, :type :ok, :f :read, :value 3}`. The order of the events is the truth about time;
//! `:time` is used where it agrees. `:fail` did not happen, `:info` may have. Events of processes
//! that are not clients (`:nemesis`) are skipped. Without `:process` one operation is answered
//! before the next is called. A history of `:ok` events alone, such as the POPL'17 examples, has no
//! invocations and so no real time: only the order inside each process is kept. The meaning of the
//! values is decided once all events are known ([`super::reading`]).

use std::io::BufRead;

use super::accesses;
use super::error::{ImportError, Place};
use super::fields::{EVENT, Fields};
use super::form::{Form, Malformed, Notation, datum};
use super::function::{Function, Mapping};
use super::options::{Format, OPERATIONS_MAX, ReadPlan};
use super::pipeline::for_each_form;
use super::raw::RawValue;
use super::script::{Event, Kind, Refusal, Script};
use super::times::Times;
use crate::builder::Builder;
use crate::history::*;
use crate::recording::Recording;

/// Reads a whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    notation: Notation,
    name: &str,
    how: &ReadPlan<'_>,
) -> Result<Recording, ImportError> {
    let format = match notation {
        Notation::Edn => Format::Edn.name(),
        Notation::Json => Format::Events.name(),
    };
    let mut events = Events::new(Builder::new(name, format, ModelKind::Register), how.mapping);
    for_each_form(input, notation, format, |piece, form| {
        events
            .event(form, piece.text, piece.place.line)
            .map_err(|malformed| piece.error(format, malformed))?;
        if events.script.len() > 2 * OPERATIONS_MAX {
            let expected = format!("at most {OPERATIONS_MAX} operations");
            return Err(ImportError::new(format, piece.place, expected));
        }
        Ok(())
    })?;
    if events.script.len() == 0 {
        let place = Place::START;
        return Err(ImportError::new(format, place, "operations, but there are none"));
    }
    events.script.finish(how)
}

/// Takes events one by one.
struct Events<'a> {
    script: Script,
    fields: Fields,
    mapping: &'a Mapping,
    times: Times,
}

impl<'a> Events<'a> {
    fn new(builder: Builder, mapping: &'a Mapping) -> Events<'a> {
        Events {
            script: Script::new(builder),
            fields: Fields::new(&EVENT),
            mapping,
            times: Times::default(),
        }
    }

    /// One event, a form of `text`.
    fn event(&mut self, map: &Form<'_>, text: &str, line: u32) -> Result<(), Malformed> {
        if map.map().is_none() {
            return Err(map.expected("an operation as a map"));
        }
        self.fields.check(map)?;
        let process = map.get("process");
        if let Some(process) = process
            && process.int().is_none()
            && process.name().is_none_or(|name| name == "nemesis")
        {
            return Ok(());
        }
        let kind = map.get("type").ok_or_else(|| map.expected("an operation with a type"))?;
        let kind = kind
            .name()
            .and_then(Kind::by_name)
            .ok_or_else(|| kind.expected("invoke, ok, fail or info as the type"))?;
        let function = match map.get_some("f") {
            None => Function::Txn,
            Some(f) => {
                let name = f
                    .name()
                    .ok_or_else(|| f.expected("the name of a function (read, write, cas, ..)"))?;
                self.mapping.function(name).map_err(|expected| f.expected(expected))?
            }
        };
        if function == Function::Ignore {
            return Ok(());
        }
        let value = map.get("value");
        if value.is_none() && map.get_some("f").is_none() {
            return Err(map.expected("an operation with f or value"));
        }
        let raw = match value {
            // What became of the others says the type alone; their values may be anything, also an
            // error.
            _ if matches!(kind, Kind::Fail | Kind::Info) && self.script.has_calls() => {
                RawValue::Nothing
            }
            None => RawValue::Nothing,
            Some(value) => accesses::value_of(
                &mut self.script.builder,
                &mut self.script.survey,
                self.mapping,
                function,
                value,
                text,
            )?,
        };
        let builder = &mut self.script.builder;
        let key = map.get_some("key").map(|key| builder.key(datum(key)));
        let process = process.map(|process| builder.process(datum(process)));
        let id = map.get("index").and_then(Form::whole).and_then(|index| u64::try_from(index).ok());
        let time = map.get("time");
        if let Some(factor) = time.and_then(|time| self.times.rescale(time)) {
            self.script.scale_times(factor);
        }
        // The order of the events is enough, so a time in another notation is not an error.
        let time = time.and_then(|time| self.times.ticks(time, "time").ok());
        let is_final = kind == Kind::Invoke
            && function == Function::Read
            && map.get("final?").and_then(Form::bool) == Some(true);
        let refusal = match (kind == Kind::Fail).then(|| map.get("refusal")?.name()).flatten() {
            Some("mismatch") => Some(Refusal::Mismatch),
            Some("absent") => Some(Refusal::Absent),
            _ => None,
        };
        let event = Event { process, kind, function, key, raw, time, id, line, is_final, refusal };
        self.script.push(event).map_err(|expected| map.expected(expected))
    }
}
