//! Parses dbcop's histories as text, `.hist`: `[x:=1 y:=2] [y==2 x:=3]`, transactions of a session
//! after one another.
//!
//! `x:=1` writes, `x==1` reads, `x==?` reads the initial value. `[..]!` was not committed. A line
//! of dashes ends a session, `//` begins a comment.

use std::io::BufRead;

use super::dbcop::Sessions;
use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::options::{Format, OPERATIONS_MAX, Options};
use crate::history::{Access, Datum};
use crate::recording::Recording;

/// Whether an input begins as such a text does.
pub(super) fn is(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&head[..head.len().min(4096)]);
    let first = text.lines().map(str::trim).find(|line| {
        !line.is_empty() && !line.starts_with("//") && !line.bytes().all(|byte| byte == b'-')
    });
    let inner = first.and_then(|line| line.strip_prefix('['));
    let event = inner.map(|inner| inner.trim_start().split([' ', ']']).next().unwrap_or_default());
    event.is_some_and(|event| split(event).is_some())
}

/// `x:=1` as a variable, whether it is a write, and a value.
fn split(event: &str) -> Option<(&str, bool, &str)> {
    let (at, write) = match (event.find(":="), event.find("==")) {
        (Some(at), _) => (at, true),
        (None, Some(at)) => (at, false),
        (None, None) => return None,
    };
    let (variable, value) = (&event[..at], &event[at + 2..]);
    let word = !variable.is_empty()
        && variable.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    (word && !value.is_empty()).then_some((variable, write, value))
}

/// Reads the whole input as one history.
pub(super) fn read(
    mut input: impl BufRead,
    name: &str,
    options: &Options,
) -> Result<Recording, ImportError> {
    let format = Format::Dbcop.name();
    let mut sessions = Sessions::new(name, format);
    let mut process = sessions.begin();
    let mut bytes = Vec::new();
    let mut number = 0;
    loop {
        bytes.clear();
        number += 1;
        let fail = |column: usize, expected: &str| {
            ImportError::new(format, Place { line: number, column: column as u32 + 1 }, expected)
        };
        let read = input.read_until(b'\n', &mut bytes);
        if read
            .map_err(|error| ImportError::read(format, Place { line: number, column: 1 }, &error))?
            == 0
        {
            break;
        }
        // A comment may be in any encoding.
        let comment = bytes.windows(2).position(|pair| pair == b"//").unwrap_or(bytes.len());
        let line = std::str::from_utf8(&bytes[..comment]);
        let text = line.map_err(|error| fail(error.valid_up_to(), NOT_UTF8))?.trim_end();
        if !text.trim().is_empty() && text.trim().bytes().all(|byte| byte == b'-') {
            process = sessions.begin();
            continue;
        }
        let mut at = 0;
        while let Some(begin) = text[at..].find(|letter: char| !letter.is_whitespace()) {
            let open = at + begin;
            if !text[open..].starts_with('[') {
                return Err(fail(open, "a transaction [x:=1 y==2], or --- between sessions"));
            }
            let close = text[open..].find(']').ok_or_else(|| fail(text.len(), "']'"))?;
            let mut accesses: Vec<Access> = Vec::new();
            for event in text[open + 1..open + close].split_whitespace() {
                let place = event.as_ptr() as usize - text.as_ptr() as usize;
                let (variable, write, value) = split(event)
                    .ok_or_else(|| fail(place, "x:=1 (a write), x==1 or x==? (a read)"))?;
                let value = match value {
                    "?" if !write => None,
                    value => {
                        let number = value
                            .parse()
                            .map_err(|_| fail(place, "a whole number as the value"))?;
                        Some(Datum::Int(number))
                    }
                };
                accesses.push(sessions.access(Datum::text(variable), write, value));
            }
            at = open + close + 1;
            let committed = !text[at..].starts_with('!');
            at += usize::from(!committed);
            sessions.transaction(process, accesses, committed, number);
            if sessions.len() as usize > OPERATIONS_MAX {
                return Err(fail(0, &format!("at most {OPERATIONS_MAX} operations")));
            }
        }
    }
    if sessions.len() == 0 {
        return Err(ImportError::new(
            format,
            Place { line: number, column: 1 },
            "transactions, but there are none",
        ));
    }
    Ok(sessions.finish(options))
}
