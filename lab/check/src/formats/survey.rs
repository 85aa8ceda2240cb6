//! Surveys a whole history, to find out what its values mean.
//!
//! Jepsen writes an operation on one of many independent objects as `[key value]`, and its etcd
//! tests write a value as `[version value]`. A single value does not show whether it is such a pair
//! or a plain pair. The whole history does: if keys are written that way, every call has one, even
//! those without any other value (`:read [7 nil]`).

use super::function::Function;
use super::raw::RawValue;
use crate::history::{Datum, History, Value};

/// The kinds of values, as a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Kinds(u8);

impl Kinds {
    pub(super) const NIL: Kinds = Kinds(1);
    pub(super) const NUMBER: Kinds = Kinds(2);
    pub(super) const TEXT: Kinds = Kinds(4);
    pub(super) const LIST: Kinds = Kinds(8);
    pub(super) const SET: Kinds = Kinds(16);
    pub(super) const MAP: Kinds = Kinds(32);

    pub(super) fn any(self, of: Kinds) -> bool {
        self.0 & of.0 != 0
    }

    fn add(&mut self, other: Kinds) {
        self.0 |= other.0;
    }

    pub(super) const fn or(self, other: Kinds) -> Kinds {
        Kinds(self.0 | other.0)
    }
}

/// A value, or the value inside a pair.
#[derive(Clone, Copy)]
enum View<'a> {
    One(Value),
    Raw(&'a RawValue),
}

impl<'a> View<'a> {
    fn split(self) -> Option<(Value, View<'a>)> {
        match self {
            View::Raw(RawValue::Pair(first, second)) => Some((*first, View::One(*second))),
            View::Raw(RawValue::List(list)) => match &list[..] {
                [RawValue::One(first), second] => Some((*first, View::Raw(second))),
                _ => None,
            },
            _ => None,
        }
    }

    fn kind(self, history: &History) -> Kinds {
        let one = |value| match history.value(value) {
            Datum::Nil => Kinds::NIL,
            Datum::Int(_) => Kinds::NUMBER,
            Datum::Bool(_) | Datum::Text(_) => Kinds::TEXT,
        };
        match self {
            View::One(value) => one(value),
            View::Raw(RawValue::One(value)) => one(*value),
            View::Raw(RawValue::Nothing) => Kinds::NIL,
            View::Raw(
                RawValue::Pair(..)
                | RawValue::Values(_)
                | RawValue::List(_)
                | RawValue::Accesses(_)
                | RawValue::Steps(_),
            ) => Kinds::LIST,
            View::Raw(RawValue::Set(_)) => Kinds::SET,
            View::Raw(RawValue::Map(_) | RawValue::Transfer(_)) => Kinds::MAP,
        }
    }

    fn is_nil(self) -> bool {
        matches!(
            self,
            View::One(Value::NIL) | View::Raw(RawValue::Nothing | RawValue::One(Value::NIL))
        )
    }

    /// Whether it is a list of `[r key value]` and the like.
    fn is_accesses(self, history: &History) -> bool {
        let known = |value: Value| matches!(history.value(value), Datum::Text(f) if matches!(&**f, "r" | "w" | "append" | "read" | "write"));
        let access = |raw: &RawValue| match raw {
            RawValue::Values(parts) => parts.len() == 3 && known(parts[0]),
            RawValue::List(parts) => match &parts[..] {
                [RawValue::One(f), RawValue::One(_), _] => known(*f),
                _ => false,
            },
            _ => false,
        };
        match self {
            View::Raw(RawValue::Accesses(_)) => true,
            View::Raw(RawValue::List(list)) => list.iter().all(access),
            _ => false,
        }
    }
}

/// The properties of all values in one interpretation.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shapes {
    /// What reads were answered.
    pub(super) reads: Kinds,
    /// Some answer is `[version value]`.
    versions: bool,
    /// Some value of a register cannot be `[version value]`.
    unversioned: bool,
    accesses: bool,
    /// Some value of a read or write is no list of accesses.
    plain: bool,
}

impl Shapes {
    fn see(&mut self, history: &History, stage: Stage, function: Function, value: View<'_>) {
        if stage == Stage::Answered && function == Function::Read {
            self.reads.add(value.kind(history));
        }
        if !matches!(function, Function::Read | Function::Write | Function::Cas | Function::Delete)
        {
            return;
        }
        match value.split() {
            _ if self.unversioned => {}
            Some((version, _)) if version == Value::NIL => {}
            Some((version, _)) if stage == Stage::Answered => {
                let number = matches!(history.value(version), Datum::Int(_));
                self.versions |= number;
                self.unversioned |= !number;
            }
            None if stage == Stage::Answered && value.is_nil() => {}
            _ => self.unversioned = true,
        }
        if !self.plain && !value.is_nil() {
            let accesses = value.is_accesses(history);
            self.accesses |= accesses;
            self.plain |= !accesses;
        }
    }

    /// Whether values of registers come with the number of the write that made them.
    pub(super) fn is_versioned(&self) -> bool {
        self.versions && !self.unversioned
    }

    /// Whether reads and writes are transactions, as in the tests for long forks.
    pub(super) fn is_accesses(&self) -> bool {
        self.accesses && !self.plain
    }
}

/// Where a value occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// With the call.
    Called,
    /// With an answer that it is done.
    Answered,
    /// With the answer, in a history that has no calls.
    Alone,
}

/// Whether values are `[key value]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keyed {
    /// They are.
    Yes,
    /// They are not.
    No,
    /// Both can be.
    Perhaps,
}

/// The result of the survey.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Survey {
    functions: u32,
    /// Values as they are.
    whole: Shapes,
    /// The values in `[key value]`.
    inner: Shapes,
    /// Some value cannot be `[key value]`.
    unkeyed: bool,
    /// A call that has nothing to say but a key said something.
    asked_of_key: bool,
    /// Keys are words, or otherwise of another kind than the values.
    unlike: bool,
    alike: bool,
    pairs: bool,
    /// Operations have a field for the key.
    pub(super) named_keys: bool,
    /// Transactions append to lists.
    pub(super) appends: bool,
    /// Transactions read lists.
    pub(super) list_reads: bool,
    /// Transactions write registers.
    pub(super) writes: bool,
    /// Some operation sends to or polls a log.
    pub(super) log: bool,
}

impl Survey {
    /// Of a history whose operations have a field for the key.
    pub(super) fn with_named_keys() -> Survey {
        Survey { named_keys: true, ..Survey::default() }
    }

    /// Notes one value.
    pub(super) fn see(
        &mut self,
        history: &History,
        stage: Stage,
        function: Function,
        raw: &RawValue,
    ) {
        self.functions |= 1 << function as u32;
        if self.log || matches!(function, Function::Txn | Function::Transfer | Function::Echo) {
            self.unkeyed = true;
            return;
        }
        let value = View::Raw(raw);
        let shown = if stage == Stage::Alone { Stage::Answered } else { stage };
        if stage == Stage::Alone {
            // Only calls can show that a version is not part of what was written.
            (self.whole.unversioned, self.inner.unversioned) = (true, true);
        }
        self.whole.see(history, shown, function, value);
        if self.unkeyed || self.named_keys {
            return;
        }
        match value.split() {
            Some((key, inner)) if key != Value::NIL => {
                let pair = matches!(inner, View::Raw(RawValue::Pair(..) | RawValue::List(_)));
                if function == Function::Cas && !pair {
                    self.unkeyed = true;
                    return;
                }
                self.pairs = true;
                self.asked_of_key |= stage == Stage::Called && function.asks();
                let key = View::One(key).kind(history);
                if inner.kind(history) == key {
                    self.alike = true;
                } else if !inner.is_nil() {
                    self.unlike = true;
                }
                self.inner.see(history, shown, function, inner);
            }
            _ if stage == Stage::Answered && value.is_nil() => {}
            _ => self.unkeyed = true,
        }
    }

    /// Whether a function was called.
    pub(super) fn has(&self, function: Function) -> bool {
        self.functions & 1 << function as u32 != 0
    }

    /// Whether this is the only function that was called.
    pub(super) fn has_only(&self, function: Function) -> bool {
        self.functions == 1 << function as u32
    }

    /// Whether values are `[key value]`.
    pub(super) fn keyed(&self) -> Keyed {
        if self.unkeyed || self.named_keys || !self.pairs {
            Keyed::No
        } else if self.asked_of_key || (self.unlike && !self.alike) {
            Keyed::Yes
        } else {
            Keyed::Perhaps
        }
    }

    /// What the values look like in that reading.
    pub(super) fn shapes(&self, keyed: bool) -> &Shapes {
        if keyed { &self.inner } else { &self.whole }
    }
}
