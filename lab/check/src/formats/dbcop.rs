//! Parses dbcop's histories: sessions of transactions of reads and writes, without times.
//!
//! `{"params": .., "data": [[{"events": [{"write": true, "variable": 0, "value": 1, "success":
//! true}], "success": true}]]}`, or with events as `{"Write": {"variable": 0, "version": 1}}` in
//! newer versions, which also write the sessions alone, and as text ([`super::dbcop_text`]). A
//! transaction of one event is a plain operation; if all are, the history is one of registers.

use std::io::BufRead;

use super::error::{ImportError, Place};
use super::form::{Form, Malformed, Notation, datum, parse};
use super::initial;
use super::options::{Format, Options};
use super::split::Splitter;
use crate::builder::Builder;
use crate::history::*;
use crate::recording::{Recording, Workload};

/// Reads the histories of an input one by one. Sessions alone, without the object around them, make
/// one history.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    options: &Options,
    sink: &mut dyn FnMut(Recording),
) -> Result<(), ImportError> {
    let format = Format::Dbcop.name();
    let mut splitter = Splitter::new(input, Notation::Json, format);
    let mut loose = Sessions::new(name, format);
    let mut found = false;
    while let Some(piece) = splitter.next_piece()? {
        found = true;
        let fail = |malformed| piece.error(format, malformed);
        let form = parse(piece.text, Notation::Json).map_err(fail)?;
        if form.seq().is_some() {
            loose.session(&form, piece.place.line).map_err(fail)?;
            continue;
        }
        let title = match form.get_some("params").and_then(|params| params.get_some("id")) {
            Some(id) => format!("{name}#{}", datum(id)),
            None => name.to_string(),
        };
        let mut sessions = Sessions::new(&title, format);
        let data = form.get("data").ok_or_else(|| fail(form.expected("\"data\": the sessions")))?;
        for session in data.seq().ok_or_else(|| fail(data.expected("an array of sessions")))? {
            sessions.session(session, piece.place.line).map_err(fail)?;
        }
        sink(sessions.finish(options));
    }
    if !found {
        return Err(ImportError::new(format, Place::START, "sessions, but there are none"));
    }
    if loose.len() > 0 {
        sink(loose.finish(options));
    }
    Ok(())
}

/// Collects sessions of transactions for a history.
pub(super) struct Sessions {
    builder: Builder,
    sessions: i64,
    count: i64,
    several: bool,
}

impl Sessions {
    /// None yet.
    pub(super) fn new(name: &str, format: &'static str) -> Sessions {
        let mut builder = Builder::new(name, format, ModelKind::TxnRegister);
        builder.history_mut().clock = Clock::PerProcess;
        Sessions { builder, sessions: 0, count: 0, several: false }
    }

    /// How many transactions there are.
    pub(super) fn len(&self) -> i64 {
        self.count
    }

    /// The next transactions are another session's.
    pub(super) fn begin(&mut self) -> Process {
        self.sessions += 1;
        self.numbered(self.sessions - 1)
    }

    /// The session with this number.
    pub(super) fn numbered(&mut self, session: i64) -> Process {
        self.builder.process(Datum::Int(session))
    }

    /// The next transaction of a session.
    pub(super) fn transaction(
        &mut self,
        process: Process,
        accesses: Vec<Access>,
        committed: bool,
        line: u32,
    ) {
        self.several |= accesses.len() != 1;
        let accesses: Box<[Access]> = accesses.into();
        let outcome =
            if committed { Outcome::Ok(Reply::Txn(accesses.clone())) } else { Outcome::Failed };
        let at = self.count;
        self.count += 1;
        let (call, id) = (Call::Txn(accesses), at as u64);
        let key = Key(0);
        self.builder.push(Operation {
            process,
            key,
            call,
            outcome,
            invoked: at,
            completed: at,
            id,
            line,
        });
    }

    /// An access to a variable; a read of `None` found it as it was at first.
    pub(super) fn access(&mut self, variable: Datum, write: bool, value: Option<Datum>) -> Access {
        let key = self.builder.key(variable);
        let value = self.builder.value(value.unwrap_or(Datum::Nil));
        Access {
            key,
            kind: if write { AccessKind::Write(value) } else { AccessKind::Read(Some(value)) },
        }
    }

    fn session(&mut self, form: &Form<'_>, line: u32) -> Result<(), Malformed> {
        let process = self.begin();
        for transaction in
            form.seq().ok_or_else(|| form.expected("a session: an array of transactions"))?
        {
            let events = transaction.get("events").unwrap_or(transaction);
            let events = events
                .seq()
                .ok_or_else(|| events.expected("a transaction with an array of \"events\""))?;
            let committed = transaction.get("success").or_else(|| transaction.get("committed"));
            let mut accesses = Vec::with_capacity(events.len());
            for event in events {
                accesses.push(self.event(event)?);
            }
            self.transaction(
                process,
                accesses,
                committed.and_then(Form::bool) != Some(false),
                line,
            );
        }
        Ok(())
    }

    fn event(&mut self, form: &Form<'_>) -> Result<Access, Malformed> {
        let what = "an event {\"write\": true or false, \"variable\": .., \"value\": ..}, or {\"Write\"|\"Read\": {\"variable\": .., \"version\": ..}}";
        let (write, inner) = match (form.get("Read"), form.get("Write"), form.get("write")) {
            (Some(read), _, _) => (false, read),
            (_, Some(write), _) => (true, write),
            (_, _, Some(write)) => {
                (write.bool().ok_or_else(|| write.expected("true or false"))?, form)
            }
            _ => return Err(form.expected(what)),
        };
        let variable = inner.get("variable").ok_or_else(|| form.expected(what))?;
        let value = inner.get("value").or_else(|| inner.get("version"));
        let value = value.map(datum).filter(|value| *value != Datum::Nil);
        if write && value.is_none() {
            return Err(form.expected(what));
        }
        if !write && form.get("success").and_then(Form::bool) == Some(false) {
            return Ok(Access {
                key: self.builder.key(datum(variable)),
                kind: AccessKind::Read(None),
            });
        }
        Ok(self.access(datum(variable), write, value))
    }

    /// The history.
    pub(super) fn finish(mut self, options: &Options) -> Recording {
        let declared = self.builder.value(options.initial.clone().unwrap_or(Datum::Nil));
        let history = self.builder.history_mut();
        history.initial = declared;
        let mut workload = Workload::Model;
        if !self.several && options.model.is_none_or(|model| model == ModelKind::Register) {
            history.operations.iter_mut().for_each(single);
            history.model = ModelKind::Register;
            workload = Workload::SingleAccess;
        }
        initial::choose(&mut self.builder, options.initial.as_ref(), None);
        Recording {
            workload,
            initial_declared: options.initial.is_some(),
            ..self.builder.finish().into()
        }
    }
}

/// A transaction of one access as a plain operation.
fn single(operation: &mut Operation) {
    let Call::Txn(accesses) = &operation.call else { return };
    let [access] = &accesses[..] else { return };
    operation.key = access.key;
    let (call, reply) = match access.kind {
        AccessKind::Write(value) => (Call::Write(value), Reply::Done),
        AccessKind::Read(Some(value)) => (Call::Read, Reply::Value(value)),
        _ => (Call::Read, Reply::Done),
    };
    operation.call = call;
    if operation.is_ok() {
        operation.outcome = Outcome::Ok(reply);
    }
}
