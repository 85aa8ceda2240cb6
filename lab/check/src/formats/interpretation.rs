//! Converts the raw values of a history to calls and replies.
//!
//! The same text means different things in different histories. `:add 5` puts an element into a
//! set, or increments a counter. `:read [7 1]` returns the value 1 of the key 7, the members of a
//! set, or a value with its version. An [`Interpretation`] fixes one meaning for a whole history:
//! its model, its workload, and whether its values are keyed. What the user has not chosen comes
//! from the [`Survey`].
//!
//! An operation that does not belong to the model is refused, because a verdict about it would be
//! meaningless.

use super::error::Expected;
use super::function::Function;
use super::options::{Keys, ReadPlan};
use super::raw::RawValue;
use super::replies::Answered;
use super::survey::{SetReads, Survey};
use super::values::EXPECTED_CAS;
use super::{accesses, initial, logs, replies};
use crate::builder::Builder;
use crate::doubts;
use crate::history::*;
use crate::workload::{Log, Workload};

/// The meaning of all values of one history.
#[derive(Clone, Debug)]
pub(super) struct Interpretation {
    pub(super) model: ModelKind,
    /// Whether the user or the input named the model, which is then never replaced.
    is_model_declared: bool,
    workload: Workload,
    is_keyed: bool,
    /// Whether a compare-and-set has a key in its value, although the other operations have none.
    has_misplaced_key: bool,
    /// Whether reads and writes have lists of accesses as their values, as transactions do.
    values_are_accesses: bool,
    set_reads: SetReads,
    /// A cache for keyed histories: the key with the same name as a value, by the value's number.
    key_by_value: Vec<Option<Key>>,
}

impl Interpretation {
    pub(super) fn new(
        survey: Survey,
        declared_model: Option<ModelKind>,
        keys: Keys,
    ) -> Interpretation {
        let model = declared_model.unwrap_or_else(|| survey.infer_model(keys));
        // Three workloads have no model of their own, and are stored as operations of another: a
        // log as transactions on lists, an echo as a write, and a unique ID as an add to a set. A
        // declared model rules these workloads out, unless it is the set that unique IDs use
        // anyway.
        let (workload, model) = match declared_model {
            None if survey.has_log_operations => {
                // If consumers `subscribe`, the server may move them to other offsets. The log is
                // told so, or its check would report such a jump as a violation.
                let log = Log::new(survey.has(Function::Subscribe));
                (Workload::Log(log), ModelKind::ListAppend)
            }
            None if survey.has(Function::Echo) => (Workload::Echo, ModelKind::Register),
            None | Some(ModelKind::Set) if survey.has_only(Function::Generate) => {
                (Workload::UniqueIds, model)
            }
            _ => (Workload::Model, model),
        };
        Interpretation {
            model,
            is_model_declared: declared_model.is_some(),
            workload,
            is_keyed: keys == Keys::Each,
            has_misplaced_key: survey.has_flat_cas && keys == Keys::One,
            // If a model without transactions is declared, `[[:r x 1]]` is a value like any other.
            values_are_accesses: survey.values_are_accesses(keys)
                && declared_model.is_none_or(has_accesses),
            set_reads: survey.set_reads,
            key_by_value: Vec::new(),
        }
    }

    /// Converts an invocation to its key and its call. `key_field` is the key if the input has a
    /// field for it.
    pub(super) fn call(
        &mut self,
        builder: &mut Builder,
        function: Function,
        key_field: Option<Key>,
        raw: RawValue,
    ) -> Result<(Key, Call), Expected> {
        self.check_function(function)?;
        match self.workload {
            // The keys of a log are in its accesses, so the operation's own key is a placeholder.
            // `default_key` would add the key "register" to the history, and the report would count
            // that key as another log.
            Workload::Log(_) => return Ok((Key(0), logs::call(builder, function, raw)?)),
            Workload::Echo => {
                return Ok((default_key(builder), Call::Write(raw.into_value(builder))));
            }
            _ => {}
        }
        let (key, mut argument) = self.split_key(builder, key_field, raw)?;
        if has_accesses(self.model) {
            // A transaction's own key means nothing: its accesses have the keys.
            let own_key = default_key(builder);
            let accesses = self.accesses_of(builder, function, key, argument)?;
            return Ok((own_key, Call::Txn(accesses)));
        }
        if self.model == ModelKind::Versioned {
            // The store chooses the version, so only the value belongs to the call.
            (_, argument) = argument.split_version();
        }
        Ok((key, self.single_key_call(builder, function, argument)?))
    }

    /// Refuses a function that the workload or the model does not have.
    fn check_function(&self, function: Function) -> Result<(), Expected> {
        let of_model = Function::of_model(self.model);
        match self.workload {
            Workload::Log(_) if Function::OF_LOG.contains(&function) => Ok(()),
            Workload::Log(_) => Err(format!(
                "an operation on a log (send, poll, assign, subscribe, txn) instead of {}",
                function.name()
            )),
            Workload::Echo if function == Function::Echo => Ok(()),
            Workload::Echo => Err(format!("only echo operations instead of {}", function.name())),
            _ if of_model.contains(&function) => Ok(()),
            _ => {
                let names: Vec<&str> = of_model.iter().map(|known| known.name()).collect();
                Err(format!(
                    "an operation of a {} ({}) instead of {}; --model chooses another",
                    self.model.name(),
                    names.join(", "),
                    function.name()
                ))
            }
        }
    }

    /// The key of an operation, and its value without the key.
    fn split_key(
        &mut self,
        builder: &mut Builder,
        key_field: Option<Key>,
        raw: RawValue,
    ) -> Result<(Key, RawValue), Expected> {
        if !self.is_keyed {
            let key = key_field.unwrap_or_else(|| default_key(builder));
            return Ok((key, raw));
        }
        match raw.split_key(builder) {
            Ok((name, value)) => Ok((self.key_named(builder, name), value)),
            // A call without a key gets here only if the user chose keyed values, or if it failed
            // before its client had chosen one.
            Err(raw) if raw.is_nil() => Ok((default_key(builder), RawValue::Nothing)),
            Err(_) => Err("a value [key value], as the others of this history are".into()),
        }
    }

    /// The key that the value of an event names, if any, and the value without it.
    ///
    /// A completion need not repeat the key of its invocation. If it is just nil, that is no
    /// result: a read of nil from the key 7 would be `[7 nil]`.
    pub(super) fn strip_key(
        &mut self,
        builder: &mut Builder,
        raw: RawValue,
    ) -> (Option<Key>, RawValue) {
        if !self.is_keyed {
            return (None, raw);
        }
        match raw.split_key(builder) {
            Ok((name, value)) => (Some(self.key_named(builder, name)), value),
            Err(raw) if raw.is_nil() => (None, RawValue::Nothing),
            Err(raw) => (None, raw),
        }
    }

    /// The key for the first member of a pair, which the parser has interned as a value.
    fn key_named(&mut self, builder: &mut Builder, name: Value) -> Key {
        let index = name.0 as usize;
        if self.key_by_value.len() <= index {
            self.key_by_value.resize(index + 1, None);
        }
        if let Some(key) = self.key_by_value[index] {
            return key;
        }
        let name = builder.history_mut().value(name).clone();
        let key = builder.key(name);
        self.key_by_value[index] = Some(key);
        key
    }

    /// The call for a function of a model without transactions.
    fn single_key_call(
        &self,
        builder: &mut Builder,
        function: Function,
        argument: RawValue,
    ) -> Result<Call, Expected> {
        let call = match function {
            Function::Read => Call::Read,
            Function::Write => Call::Write(argument.into_value(builder)),
            Function::Delete => Call::Delete,
            Function::Cas => {
                let values = argument.into_two_values(builder).filter(|_| !self.has_misplaced_key);
                let Some((expected, new)) = values else {
                    return Err(EXPECTED_CAS.into());
                };
                Call::Cas { expected, new }
            }
            Function::Append => Call::Append(argument.into_value(builder)),
            Function::Add => match self.model {
                ModelKind::Counter => Call::Increment(amount(builder, &argument)?),
                ModelKind::PriorityQueue => Call::Enqueue(argument.into_value(builder)),
                _ => Call::Add(argument.into_value(builder)),
            },
            Function::Remove => Call::Remove(argument.into_value(builder)),
            // Issuing an ID is stored as adding it to a set. The reply will supply the ID.
            Function::Generate => Call::Add(Value::NIL),
            Function::Increment => Call::Increment(amount(builder, &argument)?),
            Function::Decrement => Call::Increment(amount(builder, &argument)?.saturating_neg()),
            // Queues, stacks and priority queues share their calls; the model gives the order.
            Function::Enqueue | Function::Push | Function::Insert => {
                Call::Enqueue(argument.into_value(builder))
            }
            Function::Dequeue | Function::Drain | Function::Pop | Function::TakeMin => {
                Call::Dequeue
            }
            Function::Acquire => Call::Acquire,
            Function::Release => Call::Release,
            Function::Transfer => match argument {
                RawValue::Transfer(transfer) => Call::Transfer(transfer),
                _ => return Err("{from, to, amount} for transfer".into()),
            },
            // `check_function` has refused the remaining functions, or `call` has handled them.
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
        Ok(call)
    }

    /// The accesses of an operation in a model of transactions. A plain read, write or append of
    /// `key` becomes a transaction of one access.
    fn accesses_of(
        &mut self,
        builder: &mut Builder,
        function: Function,
        key: Key,
        raw: RawValue,
    ) -> Result<Box<[Access]>, Expected> {
        if let RawValue::Accesses(mut accesses) = raw {
            // The parser took `[:r x [1]]` for the read of a list. Here `[1]` is a register's
            // value.
            if self.model == ModelKind::TxnRegister {
                accesses::lists_to_values(builder, &mut accesses, &self.set_reads);
            }
            return Ok(accesses);
        }
        // The parser finds accesses only under the function `txn`. Some tests call their
        // transactions `read` and `write`, so those values are converted here. A `txn` gets here
        // only with a value that has no accesses, such as nil, and `from_raw` refuses it.
        if self.values_are_accesses || function == Function::Txn {
            return accesses::from_raw(builder, raw);
        }
        let has_lists = self.model == ModelKind::ListAppend;
        let kind = match (function, raw) {
            // `Nothing` is a read without a value field, so its result is unknown. A value of nil
            // is a result, and takes one of the next two arms.
            (Function::Read, RawValue::Nothing) if has_lists => AccessKind::ReadList(None),
            (Function::Read, RawValue::Nothing) => AccessKind::Read(None),
            (Function::Read, raw) if has_lists => {
                if let RawValue::Set(members) = &raw {
                    self.set_reads.insert((key, members.clone()));
                }
                let elements = raw.into_members(builder).ok_or("the elements of a list")?;
                AccessKind::ReadList(Some(elements))
            }
            (Function::Read, raw) => AccessKind::Read(Some(raw.into_value(builder))),
            (Function::Append, raw) => AccessKind::Append(raw.into_value(builder)),
            // `check_function` has left only the write.
            (_, raw) => AccessKind::Write(raw.into_value(builder)),
        };
        Ok(Box::new([Access { key, kind }]))
    }

    /// Converts the value of a successful completion, without its key, to the outcome of a call. If
    /// the completion has a value that the invocation lacked, a corrected call is returned as well.
    pub(super) fn outcome(
        &mut self,
        builder: &mut Builder,
        answered: Answered<'_>,
        returned: RawValue,
    ) -> Result<(Option<Call>, Outcome), Expected> {
        let (corrected_call, reply) = match (&mut self.workload, answered.call) {
            (Workload::Log(log), _) => logs::reply(builder, log, returned)?,
            (Workload::Echo, _) => (None, replies::to_echo(builder, returned)),
            (_, Call::Txn(called)) => {
                let function = answered.function;
                (None, Reply::Txn(self.completed_accesses(builder, function, called, returned)?))
            }
            _ => return replies::to_single_key_call(builder, self.model, answered, returned),
        };
        Ok((corrected_call, Outcome::Ok(reply)))
    }

    /// Whether a completion that repeats the argument of this call is an *echo*, and has no result.
    /// A read that returns its argument has read it, and a versioned register has a rule of its
    /// own.
    pub(super) fn may_echo(&self, function: Function, call: &Call) -> bool {
        !function.is_read()
            && !matches!(call, Call::Txn(_))
            && !matches!(self.workload, Workload::Echo)
            && self.model != ModelKind::Versioned
    }

    /// The accesses of a completed transaction, with the results of its reads.
    fn completed_accesses(
        &mut self,
        builder: &mut Builder,
        function: Function,
        called: &[Access],
        returned: RawValue,
    ) -> Result<Box<[Access]>, Expected> {
        // For a plain read, nil is a result. For a transaction, nil means that no results were
        // recorded. The accesses of the call then serve as the reply, with their reads unknown.
        let lacks_results =
            returned == RawValue::Nothing || (returned.is_nil() && function == Function::Txn);
        if lacks_results {
            return Ok(called.into());
        }
        // The key matters only for a plain read, write or append, which has exactly one access.
        let key = called.first().map_or(Key(0), |access| access.key);
        let mut accesses = self.accesses_of(builder, function, key, returned)?;
        // `[:r x nil]` was parsed as a read with an unknown result, which is right for an
        // invocation. In a completion, the nil is the result, and must be checked.
        accesses::resolve_nil_reads(&mut accesses, self.model);
        Ok(accesses)
    }

    /// The [stamped](super::stamped) value of a register's write or compare-and-set: the value in
    /// its completion, if that differs from the value in its call. `None` if there is no such
    /// value.
    pub(super) fn stamped_value(
        &self,
        builder: &mut Builder,
        call: &Call,
        raw: &RawValue,
    ) -> Option<Value> {
        let (Call::Write(called) | Call::Cas { new: called, .. }) = *call else { return None };
        // A versioned register needs no stamps, because its model checks the versions itself. If
        // the call has nil, the completion supplies the written value, and `outcome` handles that.
        let is_late = *call == Call::Write(Value::NIL);
        if self.model != ModelKind::Register || matches!(self.workload, Workload::Echo) || is_late {
            return None;
        }
        let returned = match (call, raw) {
            // A compare-and-set completes with `[expected new]`, or with the new value alone.
            (Call::Cas { .. }, RawValue::Pair(..) | RawValue::List(_)) => {
                let (_expected, new) = raw.clone().into_two_values(builder)?;
                new
            }
            _ => raw.clone().into_value(builder),
        };
        let datum = builder.history_mut().value(returned);
        let is_flag = matches!(datum, Datum::Bool(_)) || replies::is_acknowledgement(datum);
        (returned != called && returned != Value::NIL && !is_flag).then_some(returned)
    }

    /// The elements that a completed drain took from its queue.
    pub(super) fn drained_elements(
        &self,
        builder: &mut Builder,
        elements: RawValue,
    ) -> Result<Box<[Value]>, Expected> {
        let has_no_order = matches!(&elements, RawValue::Set(members) if members.len() > 1);
        if has_no_order && self.model == ModelKind::Queue {
            let message = format!(
                "a drain returned a set, whose elements count as taken in the order of the file; \
                 --model {} checks no order",
                ModelKind::Bag.name()
            );
            builder.warn_separately(0, &message);
        }
        elements.into_members(builder).ok_or_else(|| "a list of what was taken".into())
    }

    /// Builds the history, once the builder has all its operations. `declared_initial` is the
    /// initial value that the input names.
    pub(super) fn finish(
        mut self,
        mut builder: Builder,
        plan: &ReadPlan<'_>,
        declared_initial: Option<&Datum>,
    ) -> History {
        builder.close_open_calls();
        let history = builder.history_mut();
        history.model = self.model;
        // The checkers read only a transaction's reply, so a reply with other accesses than its
        // call needs a warning. Look for one before the conversion to registers, which would hide
        // the difference. The other workloads are exempt: the reply to a log's poll always has
        // accesses that its call lacks, and the rest have no transactions.
        let mismatch = match self.workload {
            Workload::Model => doubts::mismatched_replies(history),
            _ => None,
        };
        // If every transaction has just one access, the history is converted to reads and writes of
        // plain registers, which more checkers understand.
        let may_convert = !self.is_model_declared && self.model == ModelKind::TxnRegister;
        if may_convert && accesses::convert_to_registers(history) {
            self.workload = Workload::SingleAccess;
        }
        if self.model == ModelKind::KeyValue {
            replace_nil_with_empty_text(history);
        }
        // A history of lists may have registers too, whose reads were taken for reads of lists.
        if self.model == ModelKind::ListAppend {
            accesses::restore_registers(&mut builder, &self.set_reads);
        }
        match &mut self.workload {
            Workload::Log(log) => {
                let history = builder.history_mut();
                // `assign` and `subscribe` only choose the keys that a process polls. They were
                // stored as transactions for the time being, and must not be checked as such.
                logs::take_assignments(history, log);
                // Every operation on a log has the placeholder `Key(0)`, which must have a name
                // even if no operation named a log.
                if history.keys.is_empty() {
                    default_key(&mut builder);
                }
            }
            // An echo service has no state, and so no initial value.
            Workload::Echo => {}
            // Some histories start with 0 instead of nil and do not say so. `choose` detects them.
            _ => initial::choose(&mut builder, plan.options.initial.as_ref(), declared_initial),
        }

        let mut history = builder.finish();
        if matches!(self.workload, Workload::Echo) {
            // Echo requests are only stored as writes, so a repeated payload is harmless.
            history.warnings.retain(|warning| warning.kind != WarningKind::ValueNotUnique);
        }
        // The checkers would miss a write that the reply has dropped.
        if let Some(mismatch) = mismatch {
            let line = mismatch.line;
            let reason = format!(
                "the reply to the transaction in line {line} has other steps than its call"
            );
            history.doubts.push(Doubt { reason, withholds: Withholds::Passes });
            history.warnings.push(mismatch);
        }
        history.workload = self.workload;
        history.is_initial_assumed = plan.options.initial.is_none() && declared_initial.is_none();
        history
    }
}

/// The key of the operations that name none.
pub(super) fn default_key(builder: &mut Builder) -> Key {
    builder.key(Datum::text("register"))
}

/// Whether the operations of a model are transactions that consist of accesses.
fn has_accesses(model: ModelKind) -> bool {
    matches!(model, ModelKind::TxnRegister | ModelKind::ListAppend)
}

/// The amount of an increment or a decrement, which is 1 unless the call has another.
fn amount(builder: &mut Builder, argument: &RawValue) -> Result<i64, Expected> {
    if argument.is_nil() { Ok(1) } else { argument.whole_number(builder) }
}

/// In the key-value model, a missing key is the empty text, which an append extends. Clients record
/// it as either `""` or nil, and the two must not count as different states.
fn replace_nil_with_empty_text(history: &mut History) {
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
