//! Parses the text format (`.hist`) of dbcop, a checker of transactional consistency.
//!
//! ```text
//! [x:=1 y:=2] [y==2 x:=3]!   // The first session. Its second transaction was aborted.
//! ---
//! [x==1 z==?]                // The second session.
//! ```
//!
//! Brackets enclose a transaction, with its accesses. `x:=1` writes, `x==1` reads, and `x==?` reads
//! the initial value. A transaction must end on the line where it begins, but a session continues
//! until a line of dashes. [`super::sessions`] builds the history.

use std::io::BufRead;

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::options::{Format, OPERATIONS_MAX, Options};
use super::sessions::{Sessions, Transaction, Verb};
use crate::history::{Access, Datum, History, Process};

/// The first transaction is looked for in this many bytes, which leaves room for a few comments.
const BYTES_TO_DETECT: usize = 4096;

/// Whether the first line with content starts like `[x:=1`. A bracket alone could be JSON or EDN.
/// `head` is the beginning of the input, and may end inside a character.
pub(super) fn recognizes(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&head[..head.len().min(BYTES_TO_DETECT)]);
    let has_content =
        |line: &&str| !line.is_empty() && !line.starts_with("//") && !is_session_separator(line);
    let Some(line) = text.lines().map(str::trim).find(has_content) else { return false };
    let Some(events) = line.strip_prefix('[') else { return false };
    let first_event = events.trim_start().split([' ', ']']).next().unwrap_or_default();
    split_event(first_event).is_some()
}

fn is_session_separator(line: &str) -> bool {
    !line.is_empty() && line.bytes().all(|byte| byte == b'-')
}

/// Splits `x:=1` or `x==1` into the variable, the verb and the value.
fn split_event(event: &str) -> Option<(&str, Verb, &str)> {
    let (verb, (variable, value)) = match event.split_once(":=") {
        Some(sides) => (Verb::Write, sides),
        None => (Verb::Read, event.split_once("==")?),
    };
    // `recognizes` relies on this test: JSON such as `["a==b"]` has the operator too.
    let is_identifier = !variable.is_empty()
        && variable.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    if !is_identifier || value.is_empty() {
        return None;
    }
    Some((variable, verb, value))
}

/// Reads the whole input as one history.
pub(super) fn read(
    mut input: impl BufRead,
    name: &str,
    options: &Options,
) -> Result<History, ImportError> {
    let format = Format::Dbcop.name();
    let mut sessions = Sessions::new(name, format);
    // No line of dashes is needed before the first session. Each session is a process.
    let mut process = sessions.begin_session();
    let mut bytes = Vec::new();
    let mut line_number = 0;
    loop {
        bytes.clear();
        line_number += 1;
        match input.read_until(b'\n', &mut bytes) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) => {
                return Err(ImportError::unreadable(format, Place::start_of(line_number), &error));
            }
        }
        let line = Line::without_comment(&bytes, line_number)?;
        if is_session_separator(line.text.trim()) {
            process = sessions.begin_session();
        } else {
            line.add_transactions(&mut sessions, process)?;
        }
    }
    if sessions.transaction_count() == 0 {
        return Err(error_at(line_number, 0, "transactions, but there are none"));
    }
    Ok(sessions.finish(options))
}

/// An error at `offset` bytes from the start of a line.
fn error_at(line: u32, offset: usize, expected: &str) -> ImportError {
    ImportError::new(Format::Dbcop.name(), Place::in_line(line, offset), expected)
}

/// A line of the input, without its comment and trailing space. Leading space is kept, so that an
/// offset in `text` gives the column for an error.
struct Line<'a> {
    text: &'a str,
    number: u32,
}

impl<'a> Line<'a> {
    fn without_comment(bytes: &'a [u8], number: u32) -> Result<Line<'a>, ImportError> {
        // Cut the comment off before decoding, so that it may be in any encoding.
        let end = bytes.windows(2).position(|pair| pair == b"//").unwrap_or(bytes.len());
        match std::str::from_utf8(&bytes[..end]) {
            Ok(text) => Ok(Line { text: text.trim_end(), number }),
            Err(error) => Err(error_at(number, error.valid_up_to(), NOT_UTF8)),
        }
    }

    /// An error at the start of `part`, which must be a slice of this line's text.
    fn expected(&self, part: &str, what: &str) -> ImportError {
        let offset = part.as_ptr() as usize - self.text.as_ptr() as usize;
        error_at(self.number, offset, what)
    }

    /// Adds the transactions of this line, if any, to the session of `process`.
    fn add_transactions(
        &self,
        sessions: &mut Sessions,
        process: Process,
    ) -> Result<(), ImportError> {
        let mut rest = self.text.trim_start();
        while !rest.is_empty() {
            let Some(opened) = rest.strip_prefix('[') else {
                let what = "a transaction [x:=1 y==2], or --- between sessions";
                return Err(self.expected(rest, what));
            };
            let Some((events, after)) = opened.split_once(']') else {
                return Err(error_at(self.number, self.text.len(), "']'"));
            };
            let mut accesses = Vec::new();
            for event in events.split_whitespace() {
                accesses.push(self.parse_event(sessions, event)?);
            }
            // A `!` directly after the closing bracket marks an aborted transaction.
            let is_committed = !after.starts_with('!');
            sessions.add(process, Transaction { accesses, is_committed, line: self.number });
            if sessions.transaction_count() > OPERATIONS_MAX {
                let place = Place::start_of(self.number);
                return Err(ImportError::too_many_operations(Format::Dbcop.name(), place));
            }
            rest = after.strip_prefix('!').unwrap_or(after).trim_start();
        }
        Ok(())
    }

    fn parse_event(&self, sessions: &mut Sessions, event: &str) -> Result<Access, ImportError> {
        let Some((variable, verb, value)) = split_event(event) else {
            return Err(self.expected(event, "x:=1 (a write), x==1 or x==? (a read)"));
        };
        let value = match value.parse() {
            Ok(number) => Datum::Int(number),
            // `?` is the initial value, which can be read but not written. It is stored as nil, the
            // value of an unwritten variable.
            Err(_) if verb == Verb::Read && value == "?" => Datum::Nil,
            Err(_) => return Err(self.expected(event, "a whole number as the value")),
        };
        Ok(sessions.access(verb, Datum::text(variable), value))
    }
}
