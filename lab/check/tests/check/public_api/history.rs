//! The public items of the modules `history`, `builder` and `generate` in release 0.3.

use std::fmt::{Debug, Display};
use std::hash::Hash;

use synod_check::builder::{Builder, Invocation};
use synod_check::etcd::{Request, WatchStream};
use synod_check::generate::{Random, Script};
use synod_check::history::{
    Access, AccessKind, Call, Clock, Datum, History, Key, ModelKind, Operation, Outcome, Process,
    Reply, Table, Time, Transfer, Value, Warning, WarningKind,
};
use synod_check::{generate, history};

use super::AutoTraits;

const _: Time = history::NEVER;

fn history_functions() {
    let _: fn(ModelKind) -> bool = history::is_transactional;
    let _: fn(ModelKind) -> bool = history::is_local;
}

fn datum_variants(value: Datum) {
    match value {
        Datum::Nil | Datum::Bool(..) | Datum::Int(..) | Datum::Text(..) => {}
    }
    let _: fn(bool) -> Datum = Datum::Bool;
    let _: fn(i64) -> Datum = Datum::Int;
    let _: fn(Box<str>) -> Datum = Datum::Text;
}

fn datum_traits(
    value: Datum,
) -> impl Clone + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn datum_text(text: impl Into<Box<str>>) -> Datum {
    Datum::text(text)
}

fn key_fields() {
    let _: fn(u32) -> Key = Key;
}

fn key_traits(
    value: Key,
) -> impl Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn process_fields() {
    let _: fn(u32) -> Process = Process;
}

fn process_traits(
    value: Process,
) -> impl Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn table_traits(value: Table) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn table_methods() {
    let _: fn(&mut Table, Datum) -> u32 = Table::intern;
    let _: fn(&Table, &Datum) -> Option<u32> = Table::find;
    let _: fn(&Table, u32) -> &Datum = Table::get;
    let _: fn(&Table) -> usize = Table::len;
    let _: fn(&Table) -> bool = Table::is_empty;
}

fn time_alias(value: Time) -> i64 {
    value
}

fn value_fields() {
    let _: fn(u32) -> Value = Value;
}

fn value_traits(
    value: Value,
) -> impl Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn value_methods() {
    let _: Value = Value::NIL;
}

fn call_variants(value: Call) {
    match value {
        Call::Read
        | Call::Write(..)
        | Call::Cas { .. }
        | Call::Delete
        | Call::Append(..)
        | Call::Add(..)
        | Call::Remove(..)
        | Call::Increment(..)
        | Call::Enqueue(..)
        | Call::Dequeue
        | Call::Acquire
        | Call::Release
        | Call::Transfer(..)
        | Call::Txn(..)
        | Call::Etcd(..) => {}
    }
    let _: fn(Value) -> Call = Call::Write;
    let _ = |expected: Value, new: Value| Call::Cas { expected, new };
    let _: fn(Value) -> Call = Call::Append;
    let _: fn(Value) -> Call = Call::Add;
    let _: fn(Value) -> Call = Call::Remove;
    let _: fn(i64) -> Call = Call::Increment;
    let _: fn(Value) -> Call = Call::Enqueue;
    let _: fn(Box<Transfer>) -> Call = Call::Transfer;
    let _: fn(Box<[Access]>) -> Call = Call::Txn;
    let _: fn(Box<Request>) -> Call = Call::Etcd;
}

fn call_traits(value: Call) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn transfer_fields(from: Key, to: Key, amount: i64) -> Transfer {
    Transfer { from, to, amount }
}

fn transfer_traits(value: Transfer) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn access_fields(key: Key, kind: AccessKind) -> Access {
    Access { key, kind }
}

fn access_traits(value: Access) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn access_kind_variants(value: AccessKind) {
    match value {
        AccessKind::Read(..)
        | AccessKind::Write(..)
        | AccessKind::Append(..)
        | AccessKind::ReadList(..) => {}
    }
    let _: fn(Option<Value>) -> AccessKind = AccessKind::Read;
    let _: fn(Value) -> AccessKind = AccessKind::Write;
    let _: fn(Value) -> AccessKind = AccessKind::Append;
    let _: fn(Option<Box<[Value]>>) -> AccessKind = AccessKind::ReadList;
}

fn access_kind_traits(
    value: AccessKind,
) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn reply_variants(value: Reply) {
    match value {
        Reply::Done
        | Reply::Value(..)
        | Reply::Flag(..)
        | Reply::Number(..)
        | Reply::Values(..)
        | Reply::Balances(..)
        | Reply::Txn(..)
        | Reply::Etcd(..) => {}
    }
    let _: fn(Value) -> Reply = Reply::Value;
    let _: fn(bool) -> Reply = Reply::Flag;
    let _: fn(i64) -> Reply = Reply::Number;
    let _: fn(Box<[Value]>) -> Reply = Reply::Values;
    let _: fn(Box<[(Key, i64)]>) -> Reply = Reply::Balances;
    let _: fn(Box<[Access]>) -> Reply = Reply::Txn;
    let _: fn(Box<synod_check::etcd::Reply>) -> Reply = Reply::Etcd;
}

fn reply_traits(value: Reply) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn outcome_variants(value: Outcome) {
    match value {
        Outcome::Ok(..) | Outcome::Failed | Outcome::Unknown => {}
    }
    let _: fn(Reply) -> Outcome = Outcome::Ok;
}

fn outcome_traits(value: Outcome) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn operation_fields(
    process: Process,
    key: Key,
    call: Call,
    outcome: Outcome,
    invoked: Time,
    completed: Time,
    id: u64,
    line: u32,
) -> Operation {
    Operation { process, key, call, outcome, invoked, completed, id, line }
}

fn operation_traits(value: Operation) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn operation_methods() {
    let _: fn(&Operation) -> bool = Operation::is_ok;
    let _: fn(&Operation) -> bool = Operation::is_unknown;
    let _: fn(&Operation) -> Option<&Reply> = Operation::reply;
    let _: fn(&Operation) -> Option<Value> = Operation::value_read;
    let _: fn(&Operation) -> Option<Value> = Operation::value_written;
    let _: fn(&Operation, &Operation) -> bool = Operation::precedes;
}

fn clock_variants(value: Clock) {
    match value {
        Clock::Shared | Clock::PerProcess => {}
    }
}

fn clock_traits(value: Clock) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn model_kind_variants(value: ModelKind) {
    match value {
        ModelKind::Register
        | ModelKind::Versioned
        | ModelKind::KeyValue
        | ModelKind::Etcd
        | ModelKind::Set
        | ModelKind::Counter
        | ModelKind::Queue
        | ModelKind::Bag
        | ModelKind::Stack
        | ModelKind::PriorityQueue
        | ModelKind::Mutex
        | ModelKind::ListAppend
        | ModelKind::TxnRegister
        | ModelKind::Bank => {}
    }
}

fn model_kind_traits(
    value: ModelKind,
) -> impl Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn model_kind_methods() {
    let _: [(ModelKind, &'static str); 14] = ModelKind::ALL;
    let _: fn(ModelKind) -> &'static str = ModelKind::name;
    let _: fn(&str) -> Option<ModelKind> = ModelKind::by_name;
}

fn warning_fields(kind: WarningKind, line: u32, message: String, count: u64) -> Warning {
    Warning { kind, line, message, count }
}

fn warning_traits(value: Warning) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn warning_kind_variants(value: WarningKind) {
    match value {
        WarningKind::ValueNotUnique
        | WarningKind::ClockAnomaly
        | WarningKind::OverlappingProcess
        | WarningKind::DuplicateId
        | WarningKind::Ignored
        | WarningKind::Assumption => {}
    }
}

fn warning_kind_traits(
    value: WarningKind,
) -> impl Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + AutoTraits {
    value
}

fn warning_kind_methods() {
    let _: fn(WarningKind) -> &'static str = WarningKind::name;
}

fn history_fields(
    name: String,
    format: &'static str,
    operations: Vec<Operation>,
    clock: Clock,
    model: ModelKind,
    initial: Value,
    keys: Table,
    values: Table,
    processes: Table,
    warnings: Vec<Warning>,
    watches: Vec<WatchStream>,
) -> History {
    History {
        name,
        format,
        operations,
        clock,
        model,
        initial,
        keys,
        values,
        processes,
        warnings,
        watches,
    }
}

fn history_traits(value: History) -> impl Clone + Debug + AutoTraits {
    value
}

fn history_methods() {
    let _: fn(&History, Key) -> &Datum = History::key;
    let _: fn(&History, Value) -> &Datum = History::value;
    let _: fn(&History, Process) -> &Datum = History::process;
    let _: fn(&History, &[u32]) -> History = History::restricted;
    let _: fn(&History) -> Vec<Vec<u32>> = History::by_key;
    let _: fn(&History) -> Vec<Vec<u32>> = History::by_process;
}

fn history_empty(name: impl Into<String>, format: &'static str, model: ModelKind) -> History {
    History::empty(name, format, model)
}

fn builder_traits(value: Builder) -> impl AutoTraits {
    value
}

fn builder_methods() {
    let _: fn(&mut Builder, Datum) -> Key = Builder::key;
    let _: fn(&mut Builder, Datum) -> Value = Builder::value;
    let _: fn(&mut Builder, Datum) -> Process = Builder::process;
    let _: fn(&mut Builder) -> &mut History = Builder::history_mut;
    let _: fn(&mut Builder, Operation) = Builder::push;
    let _: fn(&mut Builder, Option<u64>) -> u64 = Builder::id;
    let _: fn(&mut Builder, Invocation) = Builder::invoke;
    let _: fn(&Builder, Process) -> Option<(Key, &Call)> = Builder::open_call;
    let _: fn(&mut Builder, Process, Option<Call>, Outcome, Time, u32) = Builder::complete;
    let _: fn(&Builder) -> Time = Builder::next_time;
    let _: fn(Builder) -> History = Builder::finish;
}

fn builder_new(name: impl Into<String>, format: &'static str, model: ModelKind) -> Builder {
    Builder::new(name, format, model)
}

fn builder_warn(
    this: &mut Builder,
    kind: WarningKind,
    line: u32,
    message: impl FnOnce() -> String,
) {
    Builder::warn(this, kind, line, message)
}

fn invocation_fields(
    process: Process,
    key: Key,
    call: Call,
    time: Time,
    id: Option<u64>,
    line: u32,
) -> Invocation {
    Invocation { process, key, call, time, id, line }
}

fn invocation_traits(value: Invocation) -> impl AutoTraits {
    value
}

fn generate_functions() {
    let _: fn(&mut Random) -> History = generate::tiny;
}

fn script_traits(value: Script) -> impl Default + AutoTraits {
    value
}

fn script_methods() {
    let _: fn() -> Script = Script::new;
    let _: fn(Script, &str, &str, i64) -> Script = Script::write;
    let _: fn(Script, &str, &str, i64) -> Script = Script::read;
    let _: fn(Script, &str, &str, i64, i64) -> Script = Script::cas;
    let _: fn(Script, i64, i64) -> Script = Script::at;
    let _: fn(Script) -> History = Script::history;
}

fn random_traits(value: Random) -> impl Clone + Debug + AutoTraits {
    value
}

fn random_methods() {
    let _: fn(u64) -> Random = Random::new;
    let _: fn(&mut Random) -> u64 = Random::bits;
    let _: fn(&mut Random, usize) -> usize = Random::below;
    let _: fn(&mut Random, usize) -> bool = Random::percent;
}
