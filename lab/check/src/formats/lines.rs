//! Reads our own format: JSON lines with one operation each. `docs/reference/history-format.md`
//! describes it for users.
//!
//! ```text
//! {"synod":"history","name":"figure 1","model":"register","initial":0}
//! {"process":0,"f":"write","key":"x","value":4,"start":0,"end":10}
//! ```
//!
//! The first line is an optional *header*. An operation's `type` is its outcome: `ok`, `fail`, or
//! `info` if it is unknown. Operations on etcd's store have `request` and `reply` instead of `f`
//! and `value`, and a `watch` line is a recorded stream; [`super::etcd_lines`] parses both.
//!
//! What a value means depends on the model, which may have to be inferred from all lines, so
//! reading has two passes. The first parses each line into a [`PendingOperation`], and notes its
//! value in the [`Survey`]. The second converts the operations with the [`Interpretation`] that is
//! then chosen.

use std::io::BufRead;

use super::chunked::Chunked;
use super::error::{Expected, ImportError, Place};
use super::fields::{self, FieldChecker};
use super::form::{Form, Kind, Malformed, Notation, datum};
use super::function::{Function, Mapping};
use super::interpretation::{Interpretation, default_key};
use super::options::{Format, Keys, OPERATIONS_MAX, ReadPlan};
use super::pipeline::for_each_form;
use super::raw::RawValue;
use super::replies::Answered;
use super::survey::{Stage, Survey};
use super::times::{self, TimeScale};
use super::{drains, etcd_lines, skipped, values};
use crate::builder::Builder;
use crate::history::*;

/// Reads a whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    plan: &ReadPlan<'_>,
) -> Result<History, ImportError> {
    let format = Format::Synod.name();
    // The model is a placeholder until `finish` has chosen the real one.
    let mut buffer = LineBuffer::new(Builder::new(name, format, ModelKind::Register), plan.mapping);
    let mut count = 0usize;
    let mut first_note = None;
    for_each_form(input, Notation::Json, format, plan.threads, |piece, form| {
        let locate = |malformed| piece.error(format, malformed);
        // Only the header has the field `synod`.
        if form.get("synod").is_some() {
            return buffer.apply_header(form).map_err(locate);
        }
        if form.get("watch").is_none() && buffer.skips(form) {
            first_note.get_or_insert_with(|| skipped::field_names(form));
            return Ok(());
        }
        // Watches count as operations here: they need memory too, and an input may have nothing
        // else.
        count += 1;
        if count > OPERATIONS_MAX {
            return Err(ImportError::too_many_operations(format, piece.place));
        }
        if form.get("watch").is_some() {
            return buffer.add_watch(form, piece.place.line).map_err(locate);
        }
        buffer.add_operation(form, piece.text, piece.place.line).map_err(locate)
    })?;
    if count == 0 {
        let expected = skipped::expected_operations(first_note.as_deref());
        return Err(ImportError::new(format, Place::START, expected));
    }
    buffer.finish(plan)
}

/// Parses the name of a model.
pub(super) fn parse_model(form: &Form<'_>) -> Result<ModelKind, Malformed> {
    if let Some(model) = form.name().and_then(ModelKind::by_name) {
        return Ok(model);
    }
    let names: Vec<&str> = ModelKind::ALL.iter().map(|(_, name)| *name).collect();
    Err(form.expected(format!("a model: {}", names.join(", "))))
}

/// The `type` of an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    /// It took effect.
    Ok,
    /// It did not take effect, and never will.
    Fail,
    /// It may take effect at any time after its start, or never.
    Info,
}

/// The `result` of an operation: an answer of the store for which `value` has no room, because
/// `value` holds the argument. For example, a `cas` has the value `[1,2]` and the result `false`.
#[derive(Clone, Copy)]
enum ResultField {
    Absent,
    /// Whether the operation had an effect, such as a compare-and-set.
    Flag(bool),
    /// A counter's new value, or a lock's fencing token: a number that grows with each grant.
    Number(i64),
}

/// The fields that every operation has, whether it has a function or a request to etcd's store.
#[derive(Clone, Copy)]
struct CommonFields {
    process: Process,
    status: Status,
    invoked: Time,
    completed: Time,
    id: Option<u64>,
    line: u32,
}

impl CommonFields {
    /// The operation with these fields. Without an `id`, the builder numbers it by its position.
    fn operation(self, builder: &mut Builder, key: Key, call: Call, outcome: Outcome) -> Operation {
        let CommonFields { process, invoked, completed, line, .. } = self;
        let id = builder.id(self.id);
        Operation { process, key, call, outcome, invoked, completed, id, line }
    }
}

/// An operation that waits for the second pass.
struct PendingOperation {
    common: CommonFields,
    function: Function,
    key: Option<Key>,
    value: RawValue,
    result: ResultField,
}

/// Collects the lines of one history.
pub(super) struct LineBuffer<'a> {
    builder: Builder,
    mapping: &'a Mapping,
    field_checker: FieldChecker,
    /// Converts the input's times to ticks.
    time_scale: TimeScale,
    survey: Survey,
    pending: Chunked<PendingOperation>,
    /// Whether a line had a `request` or a `watch`. Those lines go to the builder at once, because
    /// their meaning does not depend on other lines.
    is_etcd: bool,
    /// The model that the input names. The user's option takes precedence.
    pub(super) declared_model: Option<ModelKind>,
    /// The initial value that the input names. The user's option takes precedence.
    pub(super) declared_initial: Option<Datum>,
}

impl<'a> LineBuffer<'a> {
    pub(super) fn new(builder: Builder, mapping: &'a Mapping) -> LineBuffer<'a> {
        LineBuffer {
            builder,
            mapping,
            field_checker: FieldChecker::new(&fields::OPERATION),
            time_scale: TimeScale::default(),
            survey: Survey::with_key_field(),
            pending: Chunked::new(),
            is_etcd: false,
            declared_model: None,
            declared_initial: None,
        }
    }

    /// Whether a line is skipped, which is then counted. A client may be called `nemesis` here.
    pub(super) fn skips(&mut self, object: &Form<'_>) -> bool {
        let counts = &mut self.builder.history_mut().skipped;
        let is_operation = object.map().is_none()
            || skipped::has_known_function(object, self.mapping)
            || object.get("request").is_some();
        if is_operation {
            false
        } else if skipped::is_nemesis(object) {
            counts.nemesis += 1;
            true
        } else {
            let is_note = skipped::is_note(object, &fields::OPERATION, self.mapping);
            counts.notes += u64::from(is_note);
            is_note
        }
    }

    fn apply_header(&mut self, header: &Form<'_>) -> Result<(), Malformed> {
        fields::check(&mut self.builder, &fields::HEADER, header)?;
        // Another version may give the fields another meaning, so it is refused.
        if let Some(version) = header.get("version")
            && version.whole_number() != Some(1)
        {
            return Err(version.expected("version 1"));
        }
        if let Some(name) = header.get_some("name") {
            self.builder.history_mut().name = datum(name).to_string();
        }
        if let Some(model) = header.get_some("model") {
            self.declared_model = Some(parse_model(model)?);
        }
        // `get_some` would treat `null` as missing, but here it declares nil as the initial value.
        if let Some(initial) = header.get("initial") {
            self.declared_initial = Some(datum(initial));
        }
        if let Some(clock) = header.get_some("clock") {
            match clock.name() {
                // A new history has a shared clock already.
                Some("shared") => {}
                Some("per-process") => self.builder.history_mut().clock = Clock::PerProcess,
                _ => return Err(clock.expected("\"shared\" or \"per-process\"")),
            }
        }
        Ok(())
    }

    fn add_watch(&mut self, watch: &Form<'_>, line: u32) -> Result<(), Malformed> {
        self.is_etcd = true;
        // Let all times of the watch set the scale before any is converted, so they have one unit.
        for response in watch.get("responses").and_then(Form::seq).unwrap_or_default() {
            self.adapt_time_scale(response.get("time"));
        }
        etcd_lines::add_watch(&mut self.builder, self.time_scale, watch, line)
    }

    /// Parses one operation. `text` is the text that `object` was parsed from.
    pub(super) fn add_operation(
        &mut self,
        object: &Form<'_>,
        text: &str,
        line: u32,
    ) -> Result<(), Malformed> {
        if object.map().is_none() {
            return Err(object.expected("an operation as an object"));
        }
        self.field_checker.check(&mut self.builder, object)?;
        let common = self.parse_common_fields(object, line)?;
        let request = object.get_some("request");
        if common.status == Status::Ok {
            fields::warn_of_uncompared(&mut self.builder, object, |name| match name {
                "value" | "result" => request.is_some(),
                "reply" => request.is_none(),
                _ => name == "error",
            });
        }
        if object.get_some("type").is_none() {
            self.doubt_implied_status(object, &common);
        }
        match request {
            Some(request) => self.add_etcd_operation(common, request, object.get_some("reply")),
            None => self.add_pending_operation(common, object, text),
        }
    }

    /// Withholds verdicts if other fields contradict the outcome that `end` alone implies.
    fn doubt_implied_status(&mut self, object: &Form<'_>, common: &CommonFields) {
        let has = |name| object.get_some(name).is_some();
        if common.status == Status::Info {
            let is_read = parse_function(object, self.mapping).is_ok_and(Function::is_read);
            if has("reply") || has("result") || (is_read && has("value")) {
                let message = "an operation has a result but no \"end\", so it was not compared";
                self.builder.doubt(Withholds::Passes, common.line, message);
            }
        } else if ["ok", "success"]
            .iter()
            .any(|name| object.get(name).and_then(Form::bool) == Some(false))
        {
            let message = "an operation did not succeed, but has no \"type\": \"fail\" or \"info\"";
            self.builder.doubt(Withholds::AllVerdicts, common.line, message);
        }
    }

    fn parse_common_fields(
        &mut self,
        object: &Form<'_>,
        line: u32,
    ) -> Result<CommonFields, Malformed> {
        let Some(process) = object.get("process") else {
            return Err(object.expected("an operation with a \"process\""));
        };
        let process = self.builder.process(datum(process));

        // Let both times set the scale before either is converted, so that they have one unit.
        let start = object.get_some("start");
        let end = object.get_some("end");
        self.adapt_time_scale(start);
        self.adapt_time_scale(end);
        let start = start.ok_or_else(|| object.expected("an operation with a \"start\""))?;
        let invoked = self.time_scale.ticks(start, "start")?;
        let completed = match end {
            Some(end) => self.time_scale.ticks(end, "end")?,
            // `parse_status` refuses an `ok` without an end. So the operation failed or has an
            // unknown outcome, and its invocation serves as a placeholder.
            None => invoked,
        };
        // `NEVER`, the greatest time, is reserved for the completion of unknown outcomes.
        let completed = completed.min(NEVER - 1);

        let status = parse_status(object, end)?;
        // The ID only names the operation in messages, so an unusable one is no error. The builder
        // then numbers the operation.
        let id = object.get_some("id").and_then(Form::unsigned_number);
        Ok(CommonFields { process, status, invoked, completed, id, line })
    }

    /// If `time` is the first one with a fraction, converts all earlier times to the finer unit, so
    /// that they stay comparable with later ones. They are in three places: the pending operations,
    /// the operations on etcd's store that the builder already has, and the watches.
    fn adapt_time_scale(&mut self, time: Option<&Form<'_>>) {
        let Some(time) = time else { return };
        let Some(factor) = self.time_scale.adapt_to(time) else { return };
        for operation in self.pending.iter_mut() {
            times::scale(&mut operation.common.invoked, factor);
            times::scale(&mut operation.common.completed, factor);
        }
        let history = self.builder.history_mut();
        for operation in &mut history.operations {
            times::scale(&mut operation.invoked, factor);
            times::scale(&mut operation.completed, factor);
        }
        for response in history.watches.iter_mut().flat_map(|watch| &mut watch.responses) {
            times::scale(&mut response.time, factor);
        }
    }

    fn add_etcd_operation(
        &mut self,
        common: CommonFields,
        request: &Form<'_>,
        reply: Option<&Form<'_>>,
    ) -> Result<(), Malformed> {
        self.is_etcd = true;
        let builder = &mut self.builder;
        let mut request = etcd_lines::request(builder, request)?;
        let outcome = match (common.status, reply) {
            (Status::Fail, _) => Outcome::Failed,
            // Without a recorded reply, nothing shows what the store did with the request.
            (Status::Info, _) | (Status::Ok, None) => Outcome::Unknown,
            (Status::Ok, Some(reply)) => {
                let reply = etcd_lines::reply(builder, reply, &mut request)?;
                Outcome::Ok(Reply::Etcd(Box::new(reply)))
            }
        };
        // The request names its own keys, so the key of the operation is a placeholder.
        let key = default_key(builder);
        let operation = common.operation(builder, key, Call::Etcd(Box::new(request)), outcome);
        builder.push(operation);
        Ok(())
    }

    fn add_pending_operation(
        &mut self,
        common: CommonFields,
        object: &Form<'_>,
        text: &str,
    ) -> Result<(), Malformed> {
        let function = parse_function(object, self.mapping)?;
        // Some operations, such as the restart of a client, have no effect on the verdict.
        if function == Function::Ignore {
            self.builder.history_mut().skipped.ignored += 1;
            return Ok(());
        }
        if common.status == Status::Ok {
            let (builder, is_read) = (&mut self.builder, function.is_read());
            fields::doubt_misplaced_result(
                builder,
                &fields::OPERATION,
                object,
                is_read,
                common.line,
            );
        }
        // `get_some` would treat `null` as missing, but a write may store nil, and a read return
        // it.
        let value = match object.get("value") {
            Some(value) => {
                let survey = &mut self.survey;
                values::parse(&mut self.builder, survey, self.mapping, function, value, text)?
            }
            None if function.requires_value() => {
                return Err(object.expected(format!("a value for {}", function.name())));
            }
            None => RawValue::Nothing,
        };
        let result = parse_result(object)?;
        let key = object.get_some("key").map(|key| self.builder.key(datum(key)));

        // Only the value of a successful operation is evidence for the model: a failed read, for
        // example, has returned nothing. `CompletionOnly` tells the survey that no separate
        // invocation has a value too. Any other operation is noted as an invocation without a
        // value, so that only its function counts.
        let history = self.builder.history_mut();
        if common.status == Status::Ok {
            self.survey.note(history, Stage::CompletionOnly, function, &value);
        } else {
            self.survey.note(history, Stage::Invocation, function, &RawValue::Nothing);
        }
        self.pending.push(PendingOperation { common, function, key, value, result });
        Ok(())
    }

    /// Runs the second pass, and builds the history.
    pub(super) fn finish(mut self, plan: &ReadPlan<'_>) -> Result<History, ImportError> {
        // The second pass needs the initial value, because a counter's read of nil stands for it.
        if let Some(initial) = plan.options.initial.as_ref().or(self.declared_initial.as_ref()) {
            let initial = self.builder.value(initial.clone());
            self.builder.history_mut().initial = initial;
        }
        if self.is_etcd {
            return self.finish_etcd(plan);
        }
        let model = plan.options.model.or(self.declared_model);
        // `Keys::One` means that a pair `[a b]` is a value like any other, and not `[key value]`.
        // In this format, the key has a field of its own.
        let mut interpretation = Interpretation::new(self.survey, model, Keys::One);
        let mut unanswered_drains = Vec::new();
        // In other models, an operation without a key may cover all keys.
        let has_keys = matches!(interpretation.model, ModelKind::Register | ModelKind::KeyValue)
            && self.pending.iter_mut().any(|operation| operation.key.is_some());
        for operation in self.pending.into_items() {
            let CommonFields { process, invoked, line, .. } = operation.common;
            if has_keys && operation.key.is_none() && operation.common.status != Status::Fail {
                let message = "an operation has no \"key\", but others have one";
                self.builder.doubt(Withholds::AllVerdicts, line, message);
            }
            // A drain takes all elements of a queue. If it got no reply, only the whole history
            // shows how many it may have taken, so `drains` expands it at the end.
            if operation.function == Function::Drain && operation.common.status == Status::Info {
                unanswered_drains.push((process, invoked, line));
            }
            convert(&mut self.builder, &mut interpretation, operation).map_err(|expected| {
                ImportError::new(plan.format, Place::start_of(line), expected)
            })?;
        }
        let declared_initial = self.declared_initial.as_ref();
        let mut history = interpretation.finish(self.builder, plan, declared_initial);
        drains::expand_unanswered(&mut history, &unanswered_drains);
        Ok(history)
    }

    fn finish_etcd(mut self, plan: &ReadPlan<'_>) -> Result<History, ImportError> {
        // No model has both kinds of operations, and leaving one out could change the verdict.
        if let Some(operation) = self.pending.first() {
            let place = Place::start_of(operation.common.line);
            let expected = "a \"request\", as the other operations have";
            return Err(ImportError::new(plan.format, place, expected));
        }
        // No other model has these requests, so a declared model does not apply.
        self.builder.history_mut().model = ModelKind::Etcd;
        Ok(self.builder.finish())
    }
}

/// Parses the `type`. Without one, an operation is `ok` if it has an `end`, and otherwise `info`.
fn parse_status(object: &Form<'_>, end: Option<&Form<'_>>) -> Result<Status, Malformed> {
    let Some(status) = object.get_some("type") else {
        return Ok(if end.is_some() { Status::Ok } else { Status::Info });
    };
    match status.name() {
        Some("ok") if end.is_some() => Ok(Status::Ok),
        Some("ok") => Err(object.expected("an \"end\" for an operation of type ok")),
        Some("fail") => Ok(Status::Fail),
        Some("info") => Ok(Status::Info),
        _ => Err(status.expected("\"ok\", \"fail\" or \"info\" as the type")),
    }
}

fn parse_function(object: &Form<'_>, mapping: &Mapping) -> Result<Function, Malformed> {
    let Some(f) = object.get_some("f") else {
        return Err(object.expected("an operation with an \"f\" or a \"request\""));
    };
    let function = mapping.function_in(f)?;
    // An echo is checked by comparing two values, and a line has only one.
    if function == Function::Echo {
        return Err(f.expected("invoke and ok events for echo, which has a value in each of them"));
    }
    Ok(function)
}

fn parse_result(object: &Form<'_>) -> Result<ResultField, Malformed> {
    let Some(result) = object.get_some("result") else { return Ok(ResultField::Absent) };
    match result.kind {
        Kind::Bool(flag) => Ok(ResultField::Flag(flag)),
        Kind::Int(number) => Ok(ResultField::Number(number)),
        _ => Err(result.expected("true, false or a whole number as \"result\"")),
    }
}

/// Converts a pending operation to a call and an outcome, and adds it to the history.
fn convert(
    builder: &mut Builder,
    interpretation: &mut Interpretation,
    pending: PendingOperation,
) -> Result<(), Expected> {
    let PendingOperation { common, function, key, value, result } = pending;
    let is_ok = common.status == Status::Ok;
    // The interpretation takes the argument and the result separately, but a line has one value.
    let (argument, returned) = match function {
        // The value has both: `[["w","x",1],["r","y",2]]` says what was asked and what was read.
        // Without success there are no results, and the last arm applies.
        Function::Txn | Function::Send if is_ok => (value.clone(), value),
        // A release may name the token that it gives back, which is no result.
        Function::Release => (value, RawValue::Nothing),
        // The value of a read or a dequeue, for example, is its result.
        _ if function.has_no_argument() => (RawValue::Nothing, value),
        // The value of a write, for example, is its argument.
        _ => (value, RawValue::Nothing),
    };
    let (key, mut call) = interpretation.call(builder, function, key, argument)?;

    if function == Function::Drain && is_ok {
        // The models have no drain, so it becomes one dequeue for each element.
        let elements = interpretation.drained_elements(builder, returned)?;
        let drain = common.operation(builder, key, call, Outcome::Unknown);
        builder.push_each(&drain, &elements);
        return Ok(());
    }
    let outcome =
        match (common.status, checked_result(interpretation.model, &call, function, result)?) {
            (Status::Fail, _) => Outcome::Failed,
            (Status::Info, _) => Outcome::Unknown,
            // An operation has one reply. If the line has a `result`, that is the reply, and `returned`
            // is not used.
            (Status::Ok, ResultField::Flag(flag)) => Outcome::Ok(Reply::Flag(flag)),
            (Status::Ok, ResultField::Number(number)) => Outcome::Ok(Reply::Number(number)),
            (Status::Ok, ResultField::Absent) => {
                // The reply may correct the call. A `generate`, for example, learns its ID from the
                // reply.
                let answered = Answered { function, call: &call, line: common.line };
                let (corrected_call, outcome) =
                    interpretation.outcome(builder, answered, returned)?;
                call = corrected_call.unwrap_or(call);
                outcome
            }
        };
    let operation = common.operation(builder, key, call, outcome);
    builder.push(operation);
    Ok(())
}

/// Refuses a `result` that the model would not compare. It would replace the `value` as the reply.
fn checked_result(
    model: ModelKind,
    call: &Call,
    function: Function,
    result: ResultField,
) -> Result<ResultField, Expected> {
    let has_flag = matches!(call, Call::Cas { .. } | Call::Acquire)
        || (matches!(call, Call::Add(_) | Call::Remove(_)) && function != Function::Generate);
    let has_number = match call {
        Call::Write(_) | Call::Cas { .. } => model == ModelKind::Versioned,
        Call::Read | Call::Increment(_) => model == ModelKind::Counter,
        _ => *call == Call::Acquire,
    };
    match result {
        ResultField::Absent => Ok(result),
        ResultField::Flag(_) if has_flag => Ok(result),
        ResultField::Number(_) if has_number => Ok(result),
        // This only repeats that the operation succeeded.
        ResultField::Flag(true) if !matches!(call, Call::Read | Call::Dequeue) => {
            Ok(ResultField::Absent)
        }
        ResultField::Flag(_) | ResultField::Number(_) => Err(format!(
            "no such \"result\" for {} in the model {}; what was read belongs in \"value\", and \
             an operation that had no effect has \"type\":\"fail\"",
            function.name(),
            model.name()
        )),
    }
}
