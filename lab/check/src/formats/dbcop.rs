//! Parses the JSON histories of dbcop, a checker of transactional consistency.
//!
//! A history is an array of sessions. A session is an array of transactions, and a transaction has
//! `events`, which are its accesses. A key is a `variable`. There are no times.
//!
//! ```text
//! {"params": {"id": 7},
//!  "data": [[{"events": [{"write": true, "variable": 0, "value": 1, "success": true}],
//!             "success": true}]]}
//! ```
//!
//! Newer versions of dbcop write an event as `{"Write": {"variable": 0, "version": 1}}`, where
//! `version` is the value. They may also write *bare* sessions: the array without the object around
//! it. Their text format is read by [`super::dbcop_text`]. [`super::sessions`] builds the history.

use std::io::BufRead;

use super::error::{ImportError, Place};
use super::form::{Form, Malformed, Notation, datum, parse};
use super::options::{Format, Options};
use super::sessions::{Sessions, Transaction, Verb};
use super::split::Splitter;
use crate::history::{Access, Datum, History};

const EXPECTED_EVENT: &str = "an event {\"write\": true or false, \"variable\": .., \
    \"value\": ..}, or {\"Write\"|\"Read\": {\"variable\": .., \"version\": ..}}";

/// Passes the histories of an input to `sink` one by one. Each top-level object is a history.
/// All bare sessions together form one further history.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    options: &Options,
    sink: &mut dyn FnMut(History),
) -> Result<(), ImportError> {
    let format = Format::Dbcop.name();
    let mut splitter = Splitter::new(input, Notation::Json, format);
    let mut bare_sessions = Sessions::new(name, format);
    let mut is_empty = true;
    while let Some(piece) = splitter.next_piece()? {
        is_empty = false;
        let locate = |malformed| piece.error(format, malformed);
        let form = parse(piece.text, Notation::Json).map_err(locate)?;
        // The splitter does not return the outermost array of an input, but each of its members.
        // So an array here is one bare session, and not the array of all sessions.
        if form.seq().is_some() {
            add_session(&mut bare_sessions, &form, piece.place.line).map_err(locate)?;
        } else {
            let sessions = parse_history(&form, name, piece.place.line).map_err(locate)?;
            sink(sessions.finish(options));
        }
    }
    if is_empty {
        return Err(ImportError::new(format, Place::START, "sessions, but there are none"));
    }
    // An input that consists of objects must not get an additional, empty history.
    if bare_sessions.transaction_count() > 0 {
        sink(bare_sessions.finish(options));
    }
    Ok(())
}

/// Parses an object with `params` and `data`. A `Form` is a parsed JSON value, which does not know
/// its line. So all transactions are reported with `line`, where the object begins.
fn parse_history(object: &Form<'_>, input_name: &str, line: u32) -> Result<Sessions, Malformed> {
    // An input may hold several histories, and the ID tells them apart in reports.
    let name = match object.get_some("params").and_then(|params| params.get_some("id")) {
        Some(id) => format!("{input_name}#{}", datum(id)),
        None => input_name.to_string(),
    };
    let data = object.get("data").ok_or_else(|| object.expected("\"data\": the sessions"))?;
    let forms = data.seq().ok_or_else(|| data.expected("an array of sessions"))?;
    let mut sessions = Sessions::new(&name, Format::Dbcop.name());
    for session in forms {
        add_session(&mut sessions, session, line)?;
    }
    Ok(sessions)
}

fn add_session(sessions: &mut Sessions, session: &Form<'_>, line: u32) -> Result<(), Malformed> {
    let process = sessions.begin_session();
    let Some(forms) = session.seq() else {
        return Err(session.expected("a session: an array of transactions"));
    };
    for form in forms {
        let transaction = parse_transaction(sessions, form, line)?;
        sessions.add(process, transaction);
    }
    Ok(())
}

/// Parses an object with `events`, or a bare array of events. A transaction is committed unless it
/// says otherwise.
fn parse_transaction(
    sessions: &mut Sessions,
    transaction: &Form<'_>,
    line: u32,
) -> Result<Transaction, Malformed> {
    let array = transaction.get("events").unwrap_or(transaction);
    let Some(events) = array.seq() else {
        return Err(array.expected("a transaction with an array of \"events\""));
    };
    let mut accesses = Vec::with_capacity(events.len());
    for event in events {
        accesses.push(parse_event(sessions, event)?);
    }
    // The name of this field depends on the version of dbcop.
    let success = transaction.get("success").or_else(|| transaction.get("committed"));
    let is_committed = success.and_then(Form::bool) != Some(false);
    Ok(Transaction { accesses, is_committed, line })
}

fn parse_event(sessions: &mut Sessions, event: &Form<'_>) -> Result<Access, Malformed> {
    // `fields` is the object with the variable and the value. The newer notation nests it under
    // `Read` or `Write`. In the older one it is the event itself, whose flag `write` is the verb.
    let (verb, fields) = match (event.get("Read"), event.get("Write"), event.get("write")) {
        (Some(fields), _, _) => (Verb::Read, fields),
        (_, Some(fields), _) => (Verb::Write, fields),
        (_, _, Some(flag)) => match flag.bool() {
            Some(true) => (Verb::Write, event),
            Some(false) => (Verb::Read, event),
            None => return Err(flag.expected("true or false")),
        },
        _ => return Err(event.expected(EXPECTED_EVENT)),
    };
    let variable = fields.get("variable").ok_or_else(|| event.expected(EXPECTED_EVENT))?;
    let value = fields.get("value").or_else(|| fields.get("version")).map_or(Datum::Nil, datum);
    // A read without a value has found its variable unwritten, but a write must have one.
    if verb == Verb::Write && value == Datum::Nil {
        return Err(event.expected(EXPECTED_EVENT));
    }
    // The value of a failed read did not come from the database, so the read is stored without a
    // result. The `success` of a write is ignored: the write takes effect if and only if its
    // transaction commits.
    let has_failed = event.get("success").and_then(Form::bool) == Some(false);
    if verb == Verb::Read && has_failed {
        return Ok(sessions.failed_read(datum(variable)));
    }
    Ok(sessions.access(verb, datum(variable), value))
}
