//! Our own format: JSON lines, one operation each, which stream. `docs/reference/history-format.md`
//! describes it for people.
//!
//! `{"process":0,"f":"write","key":"x","value":4,"start":0,"end":10}`: process, function, key,
//! value and times, and in `type` the outcome: `ok` (the default), `fail`, or `info` (unknown, as
//! is an operation without `end`). A first line with `"synod":"history"` may name the history, its
//! model and initial value. Operations on etcd's store carry `request` and `reply` instead of `f`
//! and `value`, and `watch` lines carry recorded streams ([`super::etcd_lines`]).
//!
//! A key has a field of its own here, so a pair is a value like any other. The model is detected
//! once all operations are known.

use std::io::BufRead;

use super::error::{Expected, ImportError, Place};
use super::fields::{self, Fields};
use super::form::{Form, Malformed, Notation, datum};
use super::function::{Function, Mapping};
use super::options::{Format, OPERATIONS_MAX, ReadPlan};
use super::pipeline::for_each_form;
use super::raw::RawValue;
use super::reading::{Reading, only_key};
use super::survey::{Stage, Survey};
use super::times::{self, Times};
use super::{accesses, drains, etcd_lines};
use crate::builder::Builder;
use crate::history::*;
use crate::recording::Recording;

/// Reads a whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    how: &ReadPlan<'_>,
) -> Result<Recording, ImportError> {
    let format = Format::Synod.name();
    let mut lines = Lines::new(Builder::new(name, format, ModelKind::Register), how.mapping);
    let mut count = 0usize;
    for_each_form(input, Notation::Json, format, |piece, form| {
        let fail = |malformed| piece.error(format, malformed);
        if form.get("synod").is_some() {
            return lines.header(form).map_err(fail);
        }
        count += 1;
        if count > OPERATIONS_MAX {
            let expected = format!("at most {OPERATIONS_MAX} operations");
            return Err(ImportError::new(format, piece.place, expected));
        }
        if form.get("watch").is_some() {
            return lines.watch(form, piece.place.line).map_err(fail);
        }
        lines.operation(form, piece.text, piece.place.line).map_err(fail)
    })?;
    if count == 0 {
        return Err(ImportError::new(format, Place::START, "operations, but there are none"));
    }
    lines.finish(how)
}

/// A model's name.
pub(super) fn model(form: &Form<'_>) -> Result<ModelKind, Malformed> {
    form.name().and_then(ModelKind::by_name).ok_or_else(|| {
        let names: Vec<&str> = ModelKind::ALL.iter().map(|(_, name)| *name).collect();
        form.expected(format!("a model: {}", names.join(", ")))
    })
}

/// An operation before the model is known.
struct OperationLine {
    process: Process,
    function: Function,
    key: Option<Key>,
    raw: RawValue,
    result: Answer,
    end: End,
    invoked: Time,
    completed: Time,
    id: Option<u64>,
    line: u32,
}

/// Parts of a reply other than the value: whether a comparison succeeded, a fencing token, a count.
#[derive(Clone, Copy)]
enum Answer {
    None,
    Flag(bool),
    Number(i64),
}

/// The outcome of an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Ok,
    Fail,
    Info,
}

/// How many operations a piece holds.
const PIECE_LINES: usize = 1 << 14;

/// Collects the lines of a history.
pub(super) struct Lines<'a> {
    pub(super) builder: Builder,
    survey: Survey,
    fields: Fields,
    pieces: Vec<Vec<OperationLine>>,
    pub(super) model: Option<ModelKind>,
    pub(super) initial: Option<Datum>,
    etcd: bool,
    mapping: &'a Mapping,
    times: Times,
}

impl<'a> Lines<'a> {
    /// No lines yet.
    pub(super) fn new(builder: Builder, mapping: &'a Mapping) -> Lines<'a> {
        Lines {
            builder,
            survey: Survey::with_named_keys(),
            fields: Fields::new(&fields::OPERATION),
            pieces: Vec::new(),
            model: None,
            initial: None,
            etcd: false,
            mapping,
            times: Times::default(),
        }
    }

    fn header(&mut self, form: &Form<'_>) -> Result<(), Malformed> {
        fields::check(&fields::HEADER, form)?;
        if let Some(version) = form.get("version")
            && version.whole() != Some(1)
        {
            return Err(version.expected("version 1"));
        }
        if let Some(name) = form.get_some("name") {
            self.builder.history_mut().name = datum(name).to_string();
        }
        if let Some(form) = form.get_some("model") {
            self.model = Some(model(form)?);
        }
        if let Some(form) = form.get("initial") {
            self.initial = Some(datum(form));
        }
        match form.get_some("clock").map(|clock| (clock, clock.name())) {
            None | Some((_, Some("shared"))) => {}
            Some((_, Some("per-process"))) => self.builder.history_mut().clock = Clock::PerProcess,
            Some((clock, _)) => return Err(clock.expected("\"shared\" or \"per-process\"")),
        }
        Ok(())
    }

    /// Multiplies all earlier times if this is the first one with a fraction.
    fn rescale(&mut self, time: Option<&Form<'_>>) {
        let Some(factor) = time.and_then(|time| self.times.rescale(time)) else { return };
        let history = self.builder.history_mut();
        let lines = self
            .pieces
            .iter_mut()
            .flatten()
            .flat_map(|line| [&mut line.invoked, &mut line.completed]);
        let requests =
            history.operations.iter_mut().flat_map(|op| [&mut op.invoked, &mut op.completed]);
        let responses = history.watches.iter_mut().flat_map(|watch| &mut watch.responses);
        let stored = lines.chain(requests).chain(responses.map(|response| &mut response.time));
        stored.for_each(|time| times::scale(time, factor));
    }

    fn watch(&mut self, form: &Form<'_>, line: u32) -> Result<(), Malformed> {
        self.etcd = true;
        for response in form.get("responses").and_then(Form::seq).unwrap_or_default() {
            self.rescale(response.get("time"));
        }
        etcd_lines::watch(&mut self.builder, self.times, form, line)
    }

    /// One operation, a form of `text`.
    pub(super) fn operation(
        &mut self,
        map: &Form<'_>,
        text: &str,
        line: u32,
    ) -> Result<(), Malformed> {
        if map.map().is_none() {
            return Err(map.expected("an operation as an object"));
        }
        self.fields.check(map)?;
        let process = map
            .get_some("process")
            .ok_or_else(|| map.expected("an operation with a \"process\""))?;
        let process = self.builder.process(datum(process));
        let (start, end) = (map.get_some("start"), map.get_some("end"));
        self.rescale(start);
        self.rescale(end);
        let start = start.ok_or_else(|| map.expected("an operation with a \"start\""))?;
        let invoked = self.times.ticks(start, "start")?;
        let ended = end.map(|end| self.times.ticks(end, "end")).transpose()?;
        let kind = map.get_some("type");
        let end = match (kind.and_then(Form::name), kind, ended) {
            (Some("fail"), _, _) => End::Fail,
            (Some("info"), _, _) | (None, None, None) => End::Info,
            (Some("ok"), _, None) => {
                return Err(map.expected("an \"end\" for an operation of type ok"));
            }
            (Some("ok"), _, Some(_)) | (None, None, Some(_)) => End::Ok,
            (_, kind, _) => {
                return Err(kind
                    .unwrap_or(map)
                    .expected("\"ok\", \"fail\" or \"info\" as the type"));
            }
        };
        // A failed operation did not happen, so the time of its failure does not matter.
        let completed = ended.unwrap_or(invoked).min(NEVER - 1);
        let id = map.get_some("id").and_then(Form::whole).and_then(|id| u64::try_from(id).ok());
        if let Some(request) = map.get_some("request") {
            self.etcd = true;
            let request = etcd_lines::request(&mut self.builder, request)?;
            let outcome = match (end, map.get_some("reply")) {
                (End::Fail, _) => Outcome::Failed,
                (End::Info, _) | (End::Ok, None) => Outcome::Unknown,
                (End::Ok, Some(reply)) => {
                    let reply = etcd_lines::reply(&mut self.builder, reply, &request)?;
                    Outcome::Ok(Reply::Etcd(Box::new(reply)))
                }
            };
            let key = only_key(&mut self.builder);
            let call = Call::Etcd(Box::new(request));
            let id = self.builder.id(id);
            self.builder.push(Operation {
                process,
                key,
                call,
                outcome,
                invoked,
                completed,
                id,
                line,
            });
            return Ok(());
        }
        let f = map
            .get_some("f")
            .ok_or_else(|| map.expected("an operation with an \"f\" or a \"request\""))?;
        let name =
            f.name().ok_or_else(|| f.expected("the name of a function (read, write, cas, ..)"))?;
        let function = match self.mapping.function(name).map_err(|expected| f.expected(expected))? {
            Function::Ignore => return Ok(()),
            Function::Echo => {
                return Err(
                    f.expected("invoke and ok events for echo, which has a value in each of them")
                );
            }
            function => function,
        };
        let raw = match map.get("value") {
            None => RawValue::Nothing,
            Some(value) => accesses::value_of(
                &mut self.builder,
                &mut self.survey,
                self.mapping,
                function,
                value,
                text,
            )?,
        };
        let needs = matches!(
            function,
            Function::Write
                | Function::Cas
                | Function::Append
                | Function::Add
                | Function::Remove
                | Function::Enqueue
                | Function::Push
                | Function::Insert
                | Function::Transfer
                | Function::Txn
                | Function::Send
        );
        if raw == RawValue::Nothing && needs {
            return Err(map.expected(format!("a value for {}", function.name())));
        }
        let result =
            match map.get_some("result").map(|result| (result, result.bool(), result.int())) {
                None => Answer::None,
                Some((_, Some(flag), _)) => Answer::Flag(flag),
                Some((_, _, Some(number))) => Answer::Number(number),
                Some((result, ..)) => {
                    return Err(result.expected("true, false or a whole number as \"result\""));
                }
            };
        let key = match map.get_some("key") {
            Some(key) => Some(self.builder.key(datum(key))),
            None => None,
        };
        if end == End::Ok {
            self.survey.see(self.builder.history_mut(), Stage::Alone, function, &raw);
        } else {
            self.survey.see(
                self.builder.history_mut(),
                Stage::Called,
                function,
                &RawValue::Nothing,
            );
        }
        if self.pieces.last().is_none_or(|piece| piece.len() == PIECE_LINES) {
            self.pieces.push(Vec::with_capacity(if self.pieces.is_empty() {
                16
            } else {
                PIECE_LINES
            }));
        }
        if let Some(piece) = self.pieces.last_mut() {
            piece.push(OperationLine {
                process,
                function,
                key,
                raw,
                result,
                end,
                invoked,
                completed,
                id,
                line,
            });
        }
        Ok(())
    }

    /// The history.
    pub(super) fn finish(mut self, how: &ReadPlan<'_>) -> Result<Recording, ImportError> {
        if let Some(initial) = how.options.initial.as_ref().or(self.initial.as_ref()) {
            let initial = self.builder.value(initial.clone());
            self.builder.history_mut().initial = initial;
        }
        let chosen = how.options.model.or(self.model);
        if self.etcd {
            self.builder.history_mut().model = ModelKind::Etcd;
            if let Some(line) = self.pieces.first().and_then(|piece| piece.first()) {
                let place = Place { line: line.line, column: 1 };
                return Err(ImportError::new(
                    how.format,
                    place,
                    "a \"request\", as the other operations have",
                ));
            }
            return Ok(self.builder.finish().into());
        }
        let mut reading = Reading::of(&self.survey, chosen, false);
        let mut open = Vec::new();
        for line in self.pieces.into_iter().flatten() {
            open.extend(
                (line.function == Function::Drain && line.end == End::Info).then_some(line.line),
            );
            let place = Place { line: line.line, column: 1 };
            play(&mut self.builder, &mut reading, line)
                .map_err(|expected| ImportError::new(how.format, place, expected))?;
        }
        let mut recording = reading.finish(self.builder, how, self.initial.as_ref());
        drains::spread(&mut recording.history, &open);
        Ok(recording)
    }
}

/// One operation in the reading that fits all.
fn play(builder: &mut Builder, reading: &mut Reading, line: OperationLine) -> Result<(), Expected> {
    let OperationLine { process, function, key, raw, result, end, invoked, completed, id, line } =
        line;
    let (asked, raw) = match (function.asks(), end) {
        (_, End::Ok) if matches!(function, Function::Txn | Function::Send) => (raw.clone(), raw),
        (true, End::Ok) => (RawValue::Nothing, raw),
        (true, _) => (RawValue::Nothing, RawValue::Nothing),
        _ => (raw, RawValue::Nothing),
    };
    let (key, mut call) = reading.call(builder, function, key, asked)?;
    if function == Function::Drain && end == End::Ok {
        let taken = reading.drained(builder, raw)?;
        let id = builder.id(id);
        for &value in taken.iter().chain([&Value::NIL]) {
            let (call, outcome) = (call.clone(), Outcome::Ok(Reply::Value(value)));
            builder.push(Operation { process, key, call, outcome, invoked, completed, id, line });
        }
        return Ok(());
    }
    let outcome = match end {
        End::Fail => Outcome::Failed,
        End::Info => Outcome::Unknown,
        End::Ok => Outcome::Ok(match result {
            Answer::None => {
                let (better, reply) = reading.reply(builder, function, &call, raw)?;
                call = better.unwrap_or(call);
                reply
            }
            Answer::Flag(flag) => Reply::Flag(flag),
            Answer::Number(number) => Reply::Number(number),
        }),
    };
    let id = builder.id(id);
    builder.push(Operation { process, key, call, outcome, invoked, completed, id, line });
    Ok(())
}
