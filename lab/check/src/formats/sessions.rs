//! Builds a history from sessions of transactions without times, for the formats of dbcop and
//! Plume.
//!
//! Each session becomes a process. Nothing is known about the order of different sessions. So a
//! transaction's position in the input serves as its time, and [`Clock::PerProcess`] keeps the
//! checkers from comparing times across sessions.

use super::options::Options;
use super::{accesses, initial};
use crate::builder::Builder;
use crate::history::*;
use crate::workload::Workload;

/// Whether an access reads or writes its variable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Read,
    Write,
}

/// A transaction as its parser found it.
pub(super) struct Transaction {
    pub(super) accesses: Vec<Access>,
    /// False if the transaction aborted, so that none of its writes took effect.
    pub(super) is_committed: bool,
    pub(super) line: u32,
}

/// Collects the transactions of one history.
pub(super) struct Sessions {
    builder: Builder,
    /// The number that `begin_session` gives to the next session.
    next_session: i64,
    transaction_count: usize,
    /// Whether every transaction so far has exactly one access.
    all_are_single: bool,
}

impl Sessions {
    pub(super) fn new(name: &str, format: &'static str) -> Sessions {
        let mut builder = Builder::new(name, format, ModelKind::TxnRegister);
        builder.history_mut().clock = Clock::PerProcess;
        Sessions { builder, next_session: 0, transaction_count: 0, all_are_single: true }
    }

    pub(super) fn transaction_count(&self) -> usize {
        self.transaction_count
    }

    /// The process of a new session, for a format that does not number its sessions.
    pub(super) fn begin_session(&mut self) -> Process {
        let process = self.process_of(self.next_session);
        self.next_session += 1;
        process
    }

    /// The process of the session with this number.
    pub(super) fn process_of(&mut self, session: i64) -> Process {
        self.builder.process(Datum::Int(session))
    }

    /// An access to a variable. A read of nil has found the variable unwritten.
    pub(super) fn access(&mut self, verb: Verb, variable: Datum, value: Datum) -> Access {
        let key = self.builder.key(variable);
        let value = self.builder.value(value);
        let kind = match verb {
            Verb::Read => AccessKind::Read(Some(value)),
            Verb::Write => AccessKind::Write(value),
        };
        Access { key, kind }
    }

    /// A read that returned no result, and so agrees with every state.
    pub(super) fn failed_read(&mut self, variable: Datum) -> Access {
        Access { key: self.builder.key(variable), kind: AccessKind::Read(None) }
    }

    /// Adds the next transaction of the session `process`.
    pub(super) fn add(&mut self, process: Process, transaction: Transaction) {
        let accesses: Box<[Access]> = transaction.accesses.into();
        self.all_are_single &= accesses.len() == 1;
        // The input has one list of accesses, with the results of its reads. So that list serves as
        // both the call and the reply. An aborted transaction gets no reply, so its reads are not
        // checked.
        let outcome = if transaction.is_committed {
            Outcome::Ok(Reply::Txn(accesses.clone()))
        } else {
            Outcome::Failed
        };
        let position = self.transaction_count;
        self.transaction_count += 1;
        self.builder.push(Operation {
            process,
            // A transaction's own key means nothing: its accesses have the keys.
            key: Key(0),
            call: Call::Txn(accesses),
            outcome,
            invoked: position as Time,
            completed: position as Time,
            id: position as u64,
            line: transaction.line,
        });
    }

    /// Builds the history. If every transaction has one access, and the user has chosen no other
    /// model, it is a history of plain registers, which more checkers understand.
    pub(super) fn finish(mut self, options: &Options) -> History {
        // Every variable starts with the user's `--initial`, or with nil. `initial::choose` below
        // may revise a nil, but does not store the user's value, so that is done here.
        let initial = self.builder.value(options.initial.clone().unwrap_or(Datum::Nil));
        let history = self.builder.history_mut();
        history.initial = initial;
        let mut workload = Workload::Model;
        // These formats can express only reads and writes of registers. So a user's choice of any
        // other model is not applied: it only keeps the operations as transactions.
        let allows_registers = options.model.is_none_or(|model| model == ModelKind::Register);
        if self.all_are_single && allows_registers {
            for operation in &mut history.operations {
                convert_to_register_operation(operation);
            }
            history.model = ModelKind::Register;
            // This records that the operations were transactions, so that the isolation levels are
            // still checked.
            workload = Workload::SingleAccess;
        }
        // Histories in these formats often start with 0 and do not say so. A correct read of that 0
        // would be reported as a value that nobody wrote. So 0 replaces nil if the user gave no
        // value, no read returned nil, and some read returned a 0 that no committed transaction
        // wrote to its variable. `None` says that the file declares no initial value: these formats
        // cannot.
        initial::choose(&mut self.builder, options.initial.as_ref(), None);
        let is_initial_assumed = options.initial.is_none();
        History { workload, is_initial_assumed, ..self.builder.finish() }
    }
}

/// Replaces a transaction of one access with a plain read or write.
fn convert_to_register_operation(operation: &mut Operation) {
    // The caller has checked that every transaction has exactly one access.
    let Some(access) = accesses::single_access(&operation.call) else { return };
    operation.key = access.key;
    let (call, reply) = match access.kind {
        AccessKind::Write(value) => (Call::Write(value), Reply::Done),
        AccessKind::Read(Some(value)) => (Call::Read, Reply::Value(value)),
        // Only a read without a result is left (see `failed_read`). `Done` agrees with every state.
        _ => (Call::Read, Reply::Done),
    };
    operation.call = call;
    // An aborted transaction stays failed, and gets no reply.
    if operation.is_ok() {
        operation.outcome = Outcome::Ok(reply);
    }
}
