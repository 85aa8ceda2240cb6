//! Surveys the functions and values of a whole history, to infer what the input does not declare:
//! the model, and the meaning of pairs.
//!
//! Jepsen writes an operation on one of many independent objects as `[key value]`. Its etcd tests
//! write a value as `[version value]`. A pair may also be a plain value. A single `:write [7 1]`
//! does not show which is meant, but the whole history does. If it is keyed, every call has a key,
//! even a call that has no argument: `:read [7 nil]`.
//!
//! The survey sees each value once, and keeps only flags: what speaks for an interpretation, and
//! what rules it out. It keeps these flags twice, for the whole values and for the second members
//! of pairs, because it learns only at the end which of them are the real values. The rules are our
//! own. `super::interpretation` applies the result.

use foldhash::fast::FixedState;
use hashbrown::HashSet;

use super::function::Function;
use super::options::Keys;
use super::raw::RawValue;
use crate::history::{Datum, History, Key, ModelKind, Value};

/// The key and the members of each read of a set. An access can hold the members only as a list.
/// If the key turns out to be a register, the read of `#{2 1}` must match the write of `#{1 2}`.
pub(super) type SetReads = HashSet<(Key, Box<[Value]>), FixedState>;

/// The type of a value, as far as it helps to tell keys from values and one model from another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueType {
    Nil,
    Number,
    /// A string, a keyword or a boolean.
    Text,
    List,
    Set,
    Map,
}

/// A whole value or a member of a pair, borrowed so that no value has to be copied.
#[derive(Clone, Copy)]
enum View<'a> {
    Scalar(Value),
    Raw(&'a RawValue),
}

impl<'a> View<'a> {
    /// The members of a pair whose first member is a scalar, as a key or a version is. Two scalars
    /// are stored as a `Pair`. A nested pair, such as `[7 [1 2]]`, is stored as a `List`.
    fn split_pair(self) -> Option<(Value, View<'a>)> {
        match self {
            View::Raw(RawValue::Pair(first, second)) => Some((*first, View::Scalar(*second))),
            View::Raw(RawValue::List(list)) => match &list[..] {
                [RawValue::One(first), second] => Some((*first, View::Raw(second))),
                _ => None,
            },
            _ => None,
        }
    }

    /// The members of `[key value]`. A key may be a collection, but a list of two accesses is no
    /// such pair.
    fn split_key(self, history: &History) -> Option<(View<'a>, View<'a>)> {
        match self {
            _ if let Some((key, value)) = self.split_pair() => Some((View::Scalar(key), value)),
            View::Raw(RawValue::List(list))
                if let [key, value] = &list[..]
                    && !self.is_accesses(history) =>
            {
                Some((View::Raw(key), View::Raw(value)))
            }
            _ => None,
        }
    }

    fn value_type(self, history: &History) -> ValueType {
        match self {
            View::Scalar(value) | View::Raw(&RawValue::One(value)) => match history.value(value) {
                Datum::Nil => ValueType::Nil,
                Datum::Int(_) => ValueType::Number,
                Datum::Bool(_) | Datum::Text(_) => ValueType::Text,
            },
            View::Raw(RawValue::Nothing) => ValueType::Nil,
            View::Raw(
                RawValue::Pair(..)
                | RawValue::Values(_)
                | RawValue::List(_)
                | RawValue::Accesses(_)
                | RawValue::Steps(_),
            ) => ValueType::List,
            View::Raw(RawValue::Set(_)) => ValueType::Set,
            View::Raw(RawValue::Map(_) | RawValue::Transfer(_)) => ValueType::Map,
        }
    }

    fn is_nil(self) -> bool {
        match self {
            View::Scalar(value) => value == Value::NIL,
            View::Raw(raw) => raw.is_nil(),
        }
    }

    fn is_flag(self, history: &History) -> bool {
        let (View::Scalar(value) | View::Raw(&RawValue::One(value))) = self else { return false };
        matches!(history.value(value), Datum::Bool(_))
    }

    /// Whether this is a list of accesses, as the value of a transaction is.
    fn is_accesses(self, history: &History) -> bool {
        match self {
            View::Raw(RawValue::Accesses(_)) => true,
            View::Raw(RawValue::List(list)) => list.iter().all(|member| is_access(history, member)),
            _ => false,
        }
    }
}

/// Whether a value is `[r key value]`, `[w key value]` or `[append key value]`.
fn is_access(history: &History, raw: &RawValue) -> bool {
    let function = match raw {
        // Three scalars are stored as `Values`. An access whose value is nested, such as
        // `[:r x [1 2]]`, is stored as a `List`.
        RawValue::Values(parts) if let [function, _, _] = &parts[..] => function,
        RawValue::List(parts) if let [RawValue::One(f), _, _] = &parts[..] => f,
        _ => return false,
    };
    let Datum::Text(name) = history.value(*function) else { return false };
    matches!(&**name, "r" | "w" | "append" | "read" | "write")
}

/// The event in which a value occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Invocation,
    /// A successful completion, whose invocation has a value of its own.
    Completion,
    /// A completion in a history that records no invocations, or a successful operation in a format
    /// that has a single line for each operation.
    CompletionOnly,
}

/// What the values of a history look like, either as a whole or without their keys.
#[derive(Clone, Copy, Debug, Default)]
struct Shapes {
    reads_numbers: bool,
    /// Some read returned a list or a set.
    reads_collections: bool,
    reads_maps: bool,
    /// Some completion of an operation on a register has a value that fits `[version value]`.
    has_versions: bool,
    /// Some operation on a register has a value that does not fit `[version value]`.
    rules_out_versions: bool,
    /// Some operation on a register has a list of accesses as its value.
    has_accesses: bool,
    /// Some operation on a register has a value that is neither nil nor a list of accesses.
    rules_out_accesses: bool,
}

impl Shapes {
    fn note(&mut self, history: &History, stage: Stage, function: Function, value: View<'_>) {
        // What reads return tells a counter from a set or a bank. An invocation has no result yet.
        if stage != Stage::Invocation && function == Function::Read {
            match value.value_type(history) {
                ValueType::Number => self.reads_numbers = true,
                ValueType::List | ValueType::Set => self.reads_collections = true,
                ValueType::Map => self.reads_maps = true,
                // No rule of `infer_model` depends on these.
                ValueType::Nil | ValueType::Text => {}
            }
        }
        // Versions and lists of accesses occur only under the functions of a register. The value of
        // another function, such as an `add`, must not rule them out.
        let is_on_register =
            matches!(function, Function::Read | Function::Write | Function::Cas | Function::Delete);
        if !is_on_register {
            return;
        }
        // What is ruled out stays so. Testing the `rules_out` flags only saves work.
        if !self.rules_out_versions {
            self.note_version(history, stage, value);
        }
        // Nil shows nothing about accesses, because any event may leave its value out.
        if !self.rules_out_accesses && !value.is_nil() {
            if value.is_accesses(history) {
                self.has_accesses = true;
            } else {
                self.rules_out_accesses = true;
            }
        }
    }

    /// The store chooses the version. So a versioned register is invoked with `[nil value]`, and
    /// completes with a number in place of the nil.
    fn note_version(&mut self, history: &History, stage: Stage, value: View<'_>) {
        let is_completion = stage != Stage::Invocation;
        let is_number = |version| matches!(history.value(version), Datum::Int(_));
        match value.split_pair() {
            // A pair whose version is not yet known fits, but does not show that versions exist.
            Some((Value::NIL, _)) => {}
            Some((version, _)) if is_completion && is_number(version) => self.has_versions = true,
            // A key that was never written has no version.
            None if is_completion && value.is_nil() => {}
            // Nor has a refused compare-and-set.
            None if stage == Stage::Completion && value.is_flag(history) => {}
            _ => self.rules_out_versions = true,
        }
    }

    fn is_versioned(&self) -> bool {
        self.has_versions && !self.rules_out_versions
    }

    fn is_accesses(&self) -> bool {
        self.has_accesses && !self.rules_out_accesses
    }
}

/// What the operations so far show about their history.
#[derive(Clone, Debug, Default)]
pub(super) struct Survey {
    /// The functions that occur, with one bit for each.
    functions: u32,
    /// The values as they are written.
    whole_values: Shapes,
    /// The second members of the pairs, which are the values if the history is keyed.
    keyed_values: Shapes,
    /// Some value fits `[key value]`.
    has_pairs: bool,
    /// Some value does not fit `[key value]`.
    rules_out_keys: bool,
    /// A function without an argument, such as a read, was invoked with a pair.
    has_pair_without_argument: bool,
    /// A read was invoked with `[key nil]`, even if other values rule keys out.
    has_keyed_read: bool,
    /// Some pair has members of different types, as in `[:x 1]`. A nil does not count.
    has_mixed_pair: bool,
    /// Some pair has members of the same type, as in `[7 1]`.
    has_uniform_pair: bool,
    /// Some pair has a collection as its first member, as in `[[:users 1] 5]`.
    has_composite_key: bool,
    /// Some compare-and-set has three members: `[key expected new]`.
    pub(super) has_flat_cas: bool,
    /// Operations have a field for the key, so it is not in their values.
    pub(super) has_key_field: bool,
    /// Some transaction appends to a list.
    pub(super) has_txn_appends: bool,
    /// Some transaction reads a list.
    pub(super) has_txn_list_reads: bool,
    /// Those of the lists that were sets in the input.
    pub(super) set_reads: SetReads,
    /// Some transaction writes a register.
    pub(super) has_txn_writes: bool,
    /// Some operation sends to or polls a Kafka-style log.
    pub(super) has_log_operations: bool,
}

impl Survey {
    /// An empty survey for a format whose operations have a field for the key.
    pub(super) fn with_key_field() -> Survey {
        Survey { has_key_field: true, ..Survey::default() }
    }

    /// Notes the function and the value of one event.
    pub(super) fn note(
        &mut self,
        history: &History,
        stage: Stage,
        function: Function,
        raw: &RawValue,
    ) {
        self.note_function(function);
        self.has_keyed_read |= stage == Stage::Invocation
            && function == Function::Read
            && (View::Raw(raw).split_key(history))
                .is_some_and(|(key, value)| !key.is_nil() && value.is_nil());
        // Transactions, transfers and operations on a log name their keys inside their values, and
        // an echo has no key. None of their values is `[key value]`.
        let is_never_keyed = self.has_log_operations
            || matches!(function, Function::Txn | Function::Transfer | Function::Echo);
        if is_never_keyed {
            self.rules_out_keys = true;
            return;
        }
        if stage == Stage::CompletionOnly {
            // A version shows as a nil in the invocation that becomes a number in the completion.
            // Without the invocation, `[3 5]` may just as well be the value that was written.
            self.whole_values.rules_out_versions = true;
            self.keyed_values.rules_out_versions = true;
        }
        let value = View::Raw(raw);
        self.whole_values.note(history, stage, function, value);
        // If the key has a field of its own, it is not also in the value.
        let may_be_keyed = !self.rules_out_keys && !self.has_key_field;
        if may_be_keyed {
            self.note_as_keyed(history, stage, function, value);
        }
    }

    /// Notes the function of an event whose value shows nothing.
    pub(super) fn note_function(&mut self, function: Function) {
        self.functions |= bit_of(function);
    }

    /// Notes whether a value fits `[key value]`, and what its value then is.
    fn note_as_keyed(
        &mut self,
        history: &History,
        stage: Stage,
        function: Function,
        pair: View<'_>,
    ) {
        let (key, value) = match pair.split_key(history) {
            // Nil names no object. `[nil 5]` is how a versioned register is invoked.
            Some((key, value)) if !key.is_nil() => (key, value),
            // A completion need not repeat the key of its invocation.
            _ if stage == Stage::Completion && pair.is_nil() => return,
            None if stage == Stage::Completion => {
                return self.keyed_values.note(history, stage, function, pair);
            }
            _ => {
                self.rules_out_keys = true;
                return;
            }
        };
        // A keyed compare-and-set is called with `[key [expected new]]`. A flat pair is
        // `[expected new]`, or in a completion `[key result]`.
        let is_nested = matches!(value, View::Raw(RawValue::Pair(..) | RawValue::List(_)));
        if function == Function::Cas && !is_nested && stage != Stage::Completion {
            self.rules_out_keys = true;
            return;
        }
        self.has_pairs = true;
        self.has_composite_key |= matches!(key, View::Raw(_));
        self.has_pair_without_argument |= stage == Stage::Invocation && function.has_no_argument();
        // The types are evidence for the guess in `keys`. The nil of `[7 nil]` is only a missing
        // value, and must not make a history of numbers look mixed.
        if value.value_type(history) == key.value_type(history) {
            self.has_uniform_pair = true;
        } else if !value.is_nil() {
            self.has_mixed_pair = true;
        }
        self.keyed_values.note(history, stage, function, value);
    }

    /// Whether the function occurs in the history.
    pub(super) fn has(&self, function: Function) -> bool {
        self.functions & bit_of(function) != 0
    }

    /// Whether the function occurs in the history, and no other does.
    pub(super) fn has_only(&self, function: Function) -> bool {
        self.functions == bit_of(function)
    }

    /// The meaning of pairs: `Each` if they are `[key value]`, with one object for each key, and
    /// `One` if the values contain no keys. `None` if the history fits both meanings.
    pub(super) fn keys(&self) -> Option<Keys> {
        if self.rules_out_keys || self.has_key_field || !self.has_pairs {
            return Some(Keys::One);
        }
        // A read has no argument, so a pair in its invocation must contain its key. The second rule
        // is a guess: members that always differ in their type, as in `[:x 1]`, are more likely a
        // key and a value than two halves of a value.
        let members_always_differ =
            self.has_mixed_pair && !self.has_uniform_pair && !self.has_composite_key;
        if self.has_pair_without_argument || self.has_flat_cas || members_always_differ {
            return Some(Keys::Each);
        }
        // Without a keyed read, `[[1 2] [3 4]]` is a compare-and-set of two lists.
        if self.has_composite_key && self.has(Function::Cas) {
            return Some(Keys::One);
        }
        None
    }

    /// Whether the reads suggest keys in the values, while other operations rule them out.
    pub(super) fn has_keys_only_in_part(&self) -> bool {
        self.has_keyed_read && self.rules_out_keys && !self.has_key_field
    }

    /// Whether the operations called read and write are really transactions, as in Jepsen's
    /// long-fork test: `:read [[:r x 1] [:r y nil]]`.
    pub(super) fn values_are_accesses(&self, keys: Keys) -> bool {
        self.shapes(keys).is_accesses()
    }

    fn shapes(&self, keys: Keys) -> &Shapes {
        match keys {
            Keys::Each => &self.keyed_values,
            Keys::One => &self.whole_values,
        }
    }

    /// The model that the functions and values suggest. Many functions belong to several models,
    /// so the rules that need a rarer function come first.
    pub(super) fn infer_model(&self, keys: Keys) -> ModelKind {
        use Function::*;
        let shapes = self.shapes(keys);
        let has_any = |functions: &[Function]| functions.iter().any(|function| self.has(*function));
        // An append proves that the transactions work on lists. A list that was read does so only
        // if nothing is written, because it could otherwise be the value of a register.
        let has_txn_lists =
            self.has_txn_appends || (self.has_txn_list_reads && !self.has_txn_writes);
        let is_read_only = !has_any(&[Write, Cas, Delete]);

        if self.has(Transfer) {
            ModelKind::Bank
        } else if has_txn_lists {
            ModelKind::ListAppend
        } else if self.has(Txn) || shapes.is_accesses() {
            ModelKind::TxnRegister
        } else if self.has(TakeMin) || (self.has(Insert) && has_any(&[Dequeue, Pop, Drain])) {
            // A priority queue's history may call its removals `pop` or `dequeue`, so this rule
            // must come before the rules for stacks and queues. A history that inserts but never
            // removes is not recognized, and needs `--model`.
            ModelKind::PriorityQueue
        } else if has_any(&[Push, Pop]) {
            ModelKind::Stack
        } else if has_any(&[Enqueue, Dequeue, Drain]) {
            ModelKind::Queue
        } else if has_any(&[Acquire, Release]) {
            ModelKind::Mutex
        } else if has_any(&[Increment, Decrement]) {
            ModelKind::Counter
        } else if has_any(&[Remove, Generate]) {
            // Generating a unique ID is stored as adding that ID to a set.
            ModelKind::Set
        } else if self.has(Add) {
            // Jepsen has `add` for both counters and sets. The reads tell them apart. If they
            // return neither numbers nor collections, or both, the history is taken for a set.
            let is_counter = shapes.reads_numbers && !shapes.reads_collections;
            if is_counter { ModelKind::Counter } else { ModelKind::Set }
        } else if self.has(Append) {
            // An `append` extends either a list or a text. Only a read of a list shows which.
            if shapes.reads_collections { ModelKind::ListAppend } else { ModelKind::KeyValue }
        } else if shapes.is_versioned() {
            ModelKind::Versioned
        } else if is_read_only && shapes.reads_maps {
            // The maps are balances, in a history whose transfers were all left out.
            ModelKind::Bank
        } else if is_read_only && shapes.reads_collections {
            // No write stored these collections in a register, so each is taken for the members
            // of a set.
            ModelKind::Set
        } else {
            ModelKind::Register
        }
    }
}

fn bit_of(function: Function) -> u32 {
    1 << function as u32
}
