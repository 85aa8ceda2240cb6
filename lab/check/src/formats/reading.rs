//! Interprets a whole history: its model, and the meaning of its values.
//!
//! [`Survey`] collects all names and values. From it follows one [`Reading`], which converts each
//! operation to a [`Call`] and a [`Reply`]. Operations that do not belong to the model are refused
//! by name, because a verdict about them would be meaningless.

use super::error::Expected;
use super::function::Function;
use super::options::ReadPlan;
use super::raw::{RawValue, key_name};
use super::survey::{Keyed, Kinds, Survey};
use super::{accesses, initial, logs};
use crate::builder::Builder;
use crate::doubts;
use crate::guarantees::log::Log;
use crate::history::*;
use crate::recording::{Recording, Workload};

/// The interpretation of a history's values.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    /// The model of the operations.
    pub(super) model: ModelKind,
    /// Values are `[key value]`.
    pub(super) keyed: bool,
    /// Reads and writes carry accesses, as transactions do.
    accesses: bool,
    /// Whether the user has chosen the model.
    chosen: bool,
    /// The keys that values named, by value.
    keys: Vec<Option<Key>>,
    workload: Workload,
}

impl Reading {
    /// The reading of a history, with `model` if a person said it.
    pub(super) fn of(survey: &Survey, model: Option<ModelKind>, keyed: bool) -> Reading {
        let shapes = survey.shapes(keyed);
        let told = told(survey, keyed);
        let accesses = shapes.is_accesses() && model.is_none_or(is_of_transactions);
        let (workload, told) = match model {
            None if survey.log => {
                (Workload::Log(Log::new(survey.has(Function::Subscribe))), ModelKind::ListAppend)
            }
            None if survey.has(Function::Echo) => (Workload::Echo, ModelKind::Register),
            None | Some(ModelKind::Set) if survey.has_only(Function::Generate) => {
                (Workload::UniqueIds, told)
            }
            _ => (Workload::Model, told),
        };
        Reading {
            model: model.unwrap_or(told),
            keyed,
            accesses,
            chosen: model.is_some(),
            keys: Vec::new(),
            workload,
        }
    }

    fn key(
        &mut self,
        builder: &mut Builder,
        key: Option<Key>,
        raw: RawValue,
    ) -> Result<(Key, RawValue), Expected> {
        if !self.keyed {
            return Ok((key.unwrap_or_else(|| only_key(builder)), raw));
        }
        match raw.split() {
            Ok((key, inner)) => {
                let place = key.0 as usize;
                if self.keys.len() <= place {
                    self.keys.resize(place + 1, None);
                }
                let key = *self.keys[place].get_or_insert_with(|| {
                    let name = builder.history_mut().value(key).clone();
                    builder.key(name)
                });
                Ok((key, inner))
            }
            Err(RawValue::Nothing | RawValue::One(Value::NIL)) => {
                Ok((only_key(builder), RawValue::Nothing))
            }
            Err(_) => Err("a value [key value], as the others of this history are".into()),
        }
    }

    /// What an operation asks, of which key.
    pub(super) fn call(
        &mut self,
        builder: &mut Builder,
        function: Function,
        key: Option<Key>,
        raw: RawValue,
    ) -> Result<(Key, Call), Expected> {
        match self.workload {
            Workload::Log(_) if Function::OF_LOG.contains(&function) => {
                // No dummy key: a log's keys are all named, and are counted in the report.
                return Ok((Key(0), logs::call(builder, function, raw)?));
            }
            Workload::Log(_) => {
                return Err(format!(
                    "an operation on a log (send, poll, assign, subscribe, txn) instead of {}",
                    function.name()
                ));
            }
            Workload::Echo if function == Function::Echo => {
                return Ok((only_key(builder), Call::Write(raw.into_value(builder))));
            }
            Workload::Echo => {
                return Err(format!("only echo operations instead of {}", function.name()));
            }
            _ => {}
        }
        if !Function::of(self.model).contains(&function) {
            let known: Vec<&str> = Function::of(self.model).iter().map(|one| one.name()).collect();
            return Err(format!(
                "an operation of a {} ({}) instead of {}; --model chooses another",
                self.model.name(),
                known.join(", "),
                function.name()
            ));
        }
        let (key, raw) = self.key(builder, key, raw)?;
        if is_of_transactions(self.model) {
            return Ok((
                only_key(builder),
                Call::Txn(self.accesses_of(builder, function, key, raw)?),
            ));
        }
        let raw = if self.model == ModelKind::Versioned { unversioned(raw).1 } else { raw };
        let call = match function {
            Function::Read => Call::Read,
            Function::Write => Call::Write(raw.into_value(builder)),
            Function::Delete => Call::Delete,
            Function::Cas => {
                let (expected, new) =
                    pair(builder, raw).ok_or("two values [expected new] for cas")?;
                Call::Cas { expected, new }
            }
            Function::Append => Call::Append(raw.into_value(builder)),
            Function::Add if self.model == ModelKind::Counter => {
                Call::Increment(number(builder, &raw)?)
            }
            Function::Add if self.model == ModelKind::PriorityQueue => {
                Call::Enqueue(raw.into_value(builder))
            }
            Function::Add => Call::Add(raw.into_value(builder)),
            Function::Remove => Call::Remove(raw.into_value(builder)),
            // An identity that was given out is an element that was new.
            Function::Generate => Call::Add(Value::NIL),
            Function::Increment => Call::Increment(number(builder, &raw)?),
            Function::Decrement => Call::Increment(number(builder, &raw)?.saturating_neg()),
            Function::Enqueue | Function::Push | Function::Insert => {
                Call::Enqueue(raw.into_value(builder))
            }
            Function::Dequeue | Function::Drain | Function::Pop | Function::TakeMin => {
                Call::Dequeue
            }
            Function::Acquire => Call::Acquire,
            Function::Release => Call::Release,
            Function::Transfer => match raw {
                RawValue::Transfer(transfer) => Call::Transfer(transfer),
                _ => return Err("{from, to, amount} for transfer".into()),
            },
            Function::Txn => {
                return Err("transactions to be judged as txn-register or list-append".into());
            }
            Function::Etcd => return Err("a request for etcd's store".into()),
            Function::Echo
            | Function::Send
            | Function::Assign
            | Function::Subscribe
            | Function::Ignore => {
                return Err(format!("an operation of a {}", self.model.name()));
            }
        };
        Ok((key, call))
    }

    /// The answer to a call, and the call again where only the answer says all of it.
    pub(super) fn reply(
        &mut self,
        builder: &mut Builder,
        function: Function,
        call: &Call,
        raw: RawValue,
    ) -> Result<(Option<Call>, Reply), Expected> {
        match &mut self.workload {
            Workload::Log(log) => return logs::reply(builder, log, raw),
            Workload::Echo => return Ok((None, Reply::Value(echoed(builder, raw)))),
            _ => {}
        }
        let (_, raw) = self.key(builder, Some(Key(0)), raw)?;
        if let Call::Txn(asked) = call {
            if raw == RawValue::Nothing || (raw.is_nil() && function == Function::Txn) {
                return Ok((None, Reply::Txn(asked.clone())));
            }
            let key = asked.first().map_or(Key(0), |access| access.key);
            let mut accesses = self.accesses_of(builder, function, key, raw)?;
            accesses::answered(&mut accesses, self.model);
            return Ok((None, Reply::Txn(accesses)));
        }
        if self.model == ModelKind::Versioned {
            return Ok(versioned(builder, call, raw));
        }
        let reply = match call {
            Call::Read => self.read(builder, raw)?,
            Call::Dequeue => Reply::Value(raw.into_value(builder)),
            Call::Acquire => match raw {
                RawValue::One(value) => match builder.history_mut().value(value) {
                    Datum::Int(token) => Reply::Number(*token),
                    Datum::Bool(taken) => Reply::Flag(*taken),
                    _ => Reply::Done,
                },
                _ => Reply::Done,
            },
            Call::Add(_) if function == Function::Generate => {
                return Ok((Some(Call::Add(raw.into_value(builder))), Reply::Flag(true)));
            }
            // A value that the call had left out counts when it comes with the answer.
            Call::Write(Value::NIL) | Call::Add(Value::NIL) | Call::Enqueue(Value::NIL)
                if !raw.is_nil() =>
            {
                let value = raw.into_value(builder);
                let call = match call {
                    Call::Write(_) => Call::Write(value),
                    Call::Add(_) => Call::Add(value),
                    _ => Call::Enqueue(value),
                };
                return Ok((Some(call), Reply::Done));
            }
            _ => Reply::Done,
        };
        Ok((None, reply))
    }

    /// The value in the reply to a register's write or compare-and-set, if the call has another.
    pub(super) fn stamped_value(
        &self,
        builder: &mut Builder,
        call: &Call,
        raw: &RawValue,
    ) -> Option<Value> {
        let (Call::Write(called) | Call::Cas { new: called, .. }) = *call else { return None };
        if self.model != ModelKind::Register || called == Value::NIL {
            return None;
        }
        let raw = if self.keyed { raw.clone().split().ok()?.1 } else { raw.clone() };
        let answered = match (call, &raw) {
            (Call::Cas { .. }, RawValue::Pair(..) | RawValue::List(_)) => pair(builder, raw)?.1,
            _ => raw.into_value(builder),
        };
        (answered != called && answered != Value::NIL).then_some(answered)
    }

    /// What a drain took.
    pub(super) fn drained(
        &mut self,
        builder: &mut Builder,
        raw: RawValue,
    ) -> Result<Box<[Value]>, Expected> {
        let (_, raw) = self.key(builder, Some(Key(0)), raw)?;
        raw.into_members(builder).ok_or_else(|| "a list of what was taken".into())
    }

    /// What a read saw.
    fn read(&self, builder: &mut Builder, raw: RawValue) -> Result<Reply, Expected> {
        Ok(match self.model {
            ModelKind::Set => {
                Reply::Values(raw.into_members(builder).ok_or("the members of a set")?)
            }
            ModelKind::Counter => match raw {
                RawValue::Nothing | RawValue::One(Value::NIL) => {
                    let history = builder.history_mut();
                    let initial = history.value(history.initial);
                    Reply::Number(if let Datum::Int(number) = initial { *number } else { 0 })
                }
                raw => Reply::Number(number(builder, &raw)?),
            },
            ModelKind::Bank => match raw {
                RawValue::Map(accounts) => Reply::Balances(balances(builder, accounts.into_vec())?),
                RawValue::Nothing | RawValue::One(Value::NIL) => Reply::Done,
                // Older banks list the balances, one account after another.
                raw => {
                    let listed = raw.into_members(builder).ok_or("the balances of all accounts")?;
                    let numbered = listed.iter().enumerate().map(|(account, balance)| {
                        let account = builder.value(Datum::Int(account as i64));
                        (RawValue::One(account), RawValue::One(*balance))
                    });
                    let numbered: Vec<(RawValue, RawValue)> = numbered.collect();
                    Reply::Balances(balances(builder, numbered)?)
                }
            },
            ModelKind::Queue | ModelKind::Bag | ModelKind::Stack | ModelKind::PriorityQueue => {
                match raw {
                    RawValue::One(value) => Reply::Value(value),
                    RawValue::Nothing => Reply::Value(Value::NIL),
                    raw => Reply::Values(raw.into_members(builder).ok_or("what is there")?),
                }
            }
            _ => Reply::Value(raw.into_value(builder)),
        })
    }

    /// What an operation does as accesses of a transaction.
    fn accesses_of(
        &self,
        builder: &mut Builder,
        function: Function,
        key: Key,
        raw: RawValue,
    ) -> Result<Box<[Access]>, Expected> {
        if let RawValue::Accesses(mut accesses) = raw {
            if self.model == ModelKind::TxnRegister {
                accesses::as_values(builder, &mut accesses);
            }
            return Ok(accesses);
        }
        if self.accesses || function == Function::Txn {
            return accesses::of_raw(builder, raw);
        }
        let lists = self.model == ModelKind::ListAppend;
        let kind = match function {
            Function::Read if lists => AccessKind::ReadList(match raw {
                RawValue::Nothing => None,
                raw => Some(raw.into_members(builder).ok_or("the elements of a list")?),
            }),
            Function::Read => AccessKind::Read(match raw {
                RawValue::Nothing => None,
                raw => Some(raw.into_value(builder)),
            }),
            Function::Append => AccessKind::Append(raw.into_value(builder)),
            _ => AccessKind::Write(raw.into_value(builder)),
        };
        Ok(Box::new([Access { key, kind }]))
    }

    /// Builds the history, once all its operations are there. `header` is the initial value that
    /// the file declares.
    pub(super) fn finish(
        mut self,
        mut builder: Builder,
        how: &ReadPlan<'_>,
        header: Option<&Datum>,
    ) -> Recording {
        builder.close_open_calls();
        let history = builder.history_mut();
        history.model = self.model;
        let mismatched = matches!(self.workload, Workload::Model)
            .then(|| doubts::mismatched_replies(history))
            .flatten();
        if !self.chosen && self.model == ModelKind::TxnRegister && accesses::as_registers(history) {
            self.workload = Workload::SingleAccess;
        }
        if self.model == ModelKind::KeyValue {
            as_texts(history);
        }
        match &mut self.workload {
            Workload::Log(log) => {
                logs::take_assignments(history, log);
                if history.keys.is_empty() {
                    only_key(&mut builder);
                }
            }
            Workload::Echo => {}
            _ => initial::choose(&mut builder, how.options.initial.as_ref(), header),
        }
        let mut recording = Recording::from(builder.finish());
        if matches!(self.workload, Workload::Echo) {
            recording
                .history
                .warnings
                .retain(|warning| warning.kind != WarningKind::ValueNotUnique);
        }
        recording.workload = self.workload;
        recording.mismatched_reply = mismatched.as_ref().map(|warning| warning.line);
        recording.history.warnings.extend(mismatched);
        recording.initial_declared = how.options.initial.is_some() || header.is_some();
        recording
    }
}

/// The payload of a reply to echo. Maelstrom records the whole message body, with the payload under
/// `echo`.
fn echoed(builder: &mut Builder, raw: RawValue) -> Value {
    let field = RawValue::One(builder.value(Datum::text("echo")));
    let payload = match &raw {
        RawValue::Map(pairs) => {
            pairs.iter().find(|(name, _)| *name == field).map(|(_, payload)| payload.clone())
        }
        _ => None,
    };
    payload.unwrap_or(raw).into_value(builder)
}

fn is_of_transactions(model: ModelKind) -> bool {
    matches!(model, ModelKind::TxnRegister | ModelKind::ListAppend)
}

/// The model that the names and values tell.
fn told(survey: &Survey, keyed: bool) -> ModelKind {
    let shapes = survey.shapes(keyed);
    let has = |function| survey.has(function);
    let lists = Kinds::LIST.or(Kinds::SET);
    let takes = has(Function::Dequeue) || has(Function::Pop) || has(Function::Drain);
    let changes = has(Function::Write) || has(Function::Cas) || has(Function::Delete);
    match () {
        () if has(Function::Etcd) => ModelKind::Etcd,
        () if has(Function::Transfer) => ModelKind::Bank,
        () if survey.appends || (survey.list_reads && !survey.writes) => ModelKind::ListAppend,
        () if has(Function::Txn) || shapes.is_accesses() => ModelKind::TxnRegister,
        () if has(Function::TakeMin) || (has(Function::Insert) && takes) => {
            ModelKind::PriorityQueue
        }
        () if has(Function::Push) || has(Function::Pop) => ModelKind::Stack,
        () if has(Function::Enqueue) || has(Function::Dequeue) || has(Function::Drain) => {
            ModelKind::Queue
        }
        () if has(Function::Acquire) || has(Function::Release) => ModelKind::Mutex,
        () if has(Function::Increment) || has(Function::Decrement) => ModelKind::Counter,
        () if has(Function::Remove) || has(Function::Generate) => ModelKind::Set,
        () if has(Function::Add) && !shapes.reads.any(lists) && shapes.reads.any(Kinds::NUMBER) => {
            ModelKind::Counter
        }
        () if has(Function::Add) => ModelKind::Set,
        () if has(Function::Append) && shapes.reads.any(lists) => ModelKind::ListAppend,
        () if has(Function::Append) => ModelKind::KeyValue,
        () if shapes.is_versioned() => ModelKind::Versioned,
        // Nothing but reads of maps: the bank whose transfers were all left out.
        () if !changes && shapes.reads.any(Kinds::MAP) => ModelKind::Bank,
        () if !changes && shapes.reads.any(lists) => ModelKind::Set,
        () => ModelKind::Register,
    }
}

/// Whether values are `[key value]`: by what was seen; `None` where that does not tell.
pub(super) fn keyed(survey: &Survey, alone: bool) -> Option<bool> {
    match survey.keyed() {
        Keyed::Yes => Some(true),
        Keyed::No => Some(false),
        // Where nothing was read, both readings have the same verdict.
        Keyed::Perhaps if !alone => Some(true),
        Keyed::Perhaps => None,
    }
}

/// A key that operations without one are about.
pub(super) fn only_key(builder: &mut Builder) -> Key {
    builder.key(Datum::text("register"))
}

fn pair(builder: &mut Builder, raw: RawValue) -> Option<(Value, Value)> {
    let members = match raw {
        RawValue::Pair(one, other) => return Some((one, other)),
        RawValue::List(members) => members.into_vec(),
        _ => return None,
    };
    let [one, other] = <[RawValue; 2]>::try_from(members).ok()?;
    Some((one.into_value(builder), other.into_value(builder)))
}

fn number(builder: &mut Builder, raw: &RawValue) -> Result<i64, Expected> {
    match raw {
        RawValue::Nothing | RawValue::One(Value::NIL) => Ok(1),
        RawValue::One(value) => match builder.history_mut().value(*value) {
            Datum::Int(number) => Ok(*number),
            other => Err(format!("a whole number instead of {other}")),
        },
        _ => Err("a whole number".into()),
    }
}

fn balances(
    builder: &mut Builder,
    accounts: Vec<(RawValue, RawValue)>,
) -> Result<Box<[(Key, i64)]>, Expected> {
    let mut balances = Vec::with_capacity(accounts.len());
    for (account, balance) in accounts {
        let account = account.into_value(builder);
        let name = key_name(builder.history_mut().value(account).clone());
        match balance {
            RawValue::One(Value::NIL) => builder.warn(WarningKind::Assumption, 0, || {
                format!("a read returned nil as the balance of account {name}; it is counted as 0")
            }),
            RawValue::One(_) => balances.push((builder.key(name), number(builder, &balance)?)),
            _ => return Err("a balance as a whole number".into()),
        }
    }
    Ok(balances.into())
}

/// `[version value]` taken apart; what has no version has none.
fn unversioned(raw: RawValue) -> (Value, RawValue) {
    match raw.split() {
        Ok(both) => both,
        Err(raw) => (Value::NIL, raw),
    }
}

/// The answer of a register that counts its writes.
fn versioned(builder: &mut Builder, call: &Call, raw: RawValue) -> (Option<Call>, Reply) {
    let (version, value) = unversioned(raw);
    let number = match builder.history_mut().value(version) {
        Datum::Int(number) => Some(*number),
        _ => None,
    };
    if *call == Call::Read {
        let value = value.into_value(builder);
        // Nothing there: no write has happened.
        let version = match (number, value) {
            (None, Value::NIL) => builder.value(Datum::Int(0)),
            _ => version,
        };
        return (None, Reply::Values(Box::new([version, value])));
    }
    let late = match call {
        Call::Write(Value::NIL) if !value.is_nil() => Some(Call::Write(value.into_value(builder))),
        _ => None,
    };
    (late, number.map_or(Reply::Done, Reply::Number))
}

/// A key that is not there reads as the empty text.
fn as_texts(history: &mut History) {
    let empty = Value(history.values.intern(Datum::text("")));
    if history.initial == Value::NIL {
        history.initial = empty;
    }
    for operation in &mut history.operations {
        if operation.outcome == Outcome::Ok(Reply::Value(Value::NIL)) {
            operation.outcome = Outcome::Ok(Reply::Value(empty));
        }
    }
}
