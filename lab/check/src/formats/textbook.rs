//! Reads histories as textbooks write them, a line for each process: `P1: write(x,4) -> read(y,0)`.
//!
//! Times are optional: `write(x,4)[0,10]`, or `write(x,4)@5` for an instant. `initial: 7` sets the
//! initial value. People type these histories, so many spellings are accepted. Any other text is an
//! error that quotes it, because an operation that is skipped or guessed would change the verdict.
//!
//! `textbook_marks` makes the punctuation plain, `textbook_cursor` reads words,
//! `textbook_operation` reads one operation, and `textbook_parser` reads lines. This file builds
//! the history.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Read};

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::function::{Function, Mapping};
use super::options::ReadPlan;
use super::textbook_cursor::{Cursor, NAME};
use super::textbook_marks::normalized;
use super::textbook_operation::Access;
use super::textbook_parser::{Entry, INITIAL, PROCESS, Parser, is_decoration, label_words};
use crate::builder::Builder;
use crate::history::{
    Call, Clock, Datum, ModelKind, Operation, Outcome, Reply, Time, Warning, WarningKind,
};
use crate::recording::Recording;

/// Bytes of a history in textbook notation, which is read as a whole.
const TEXTBOOK_BYTES_MAX: u64 = 16 << 20;

/// The lines, other than comments, in which the notation is looked for.
const LINES_TO_DETECT: usize = 5;

/// Whether one of the first lines has an operation of a process. A title before it then gets this
/// format's error.
pub(super) fn is(head: &[u8]) -> bool {
    let text = text_of(head);
    // EDN begins with these, and its comments may say anything.
    if is_json(head) || text.trim_start().starts_with([';', '(']) {
        return false;
    }
    let plain = normalized(&text);
    let mapping = Mapping::default();
    let mut parser = Parser::new(&mapping);
    for line in lines(&text, &plain).take(LINES_TO_DETECT) {
        // An error is reported when the history is read. Here only the operations before it count.
        _ = parser.line(line);
        if !parser.entries.is_empty() || has_unknown_call(line) || lacks_process(line, &mapping) {
            return true;
        }
    }
    false
}

/// Whether the line starts like `P1: fetch(`. The name may be a mistake, or one that `--map`
/// declares.
fn has_unknown_call(mut line: Cursor<'_>) -> bool {
    line.skip_filler();
    if label_words(&mut line).is_none() {
        return false;
    }
    line.skip_filler();
    line.name().is_some() && line.eat(&["("])
}

/// Whether the line starts like `w(x,1)`. With a number for the key it would more likely be in
/// Plume's format.
fn lacks_process(mut line: Cursor<'_>, mapping: &Mapping) -> bool {
    Access::parse(&mut line, mapping)
        .is_some_and(|access| matches!(access.key, Some(Datum::Text(_))))
}

/// Whether the first line that is not a comment opens a bracket.
pub(super) fn is_json(head: &[u8]) -> bool {
    let is_comment = |line: &str| ["#", "//", "```"].iter().any(|mark| line.starts_with(mark));
    let text = text_of(head);
    let mut content = text.lines().map(str::trim_start).filter(|line| !line.is_empty());
    let Some(first) = content.clone().next() else { return true };
    content.find(|line| !is_comment(line)).unwrap_or(first).starts_with(['{', '['])
}

/// The bytes as text whose lines end with a line feed.
fn text_of(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace("\r\n", "\n").replace('\r', "\n")
}

/// The lines that have a part of the history.
fn lines<'a>(text: &'a str, plain: &'a str) -> impl Iterator<Item = Cursor<'a>> {
    let numbered = (1..).zip(text.lines().zip(plain.lines()));
    let all = numbered.map(|(number, (original, plain))| Cursor::new(number, original, plain));
    all.filter(|line| !is_decoration(*line))
}

/// Reads the whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    how: &ReadPlan<'_>,
) -> Result<Recording, ImportError> {
    let refuse = |expected: &str| ImportError::new(NAME, Place::START, expected);
    if how.options.model.is_some_and(|model| model != ModelKind::Register) {
        return Err(refuse("the model register, the only one of this notation"));
    }
    let mut bytes = Vec::new();
    let length = input.take(TEXTBOOK_BYTES_MAX + 1).read_to_end(&mut bytes);
    if length.map_err(|error| ImportError::read(NAME, Place::START, &error))? as u64
        > TEXTBOOK_BYTES_MAX
    {
        return Err(refuse(&format!(
            "at most {} MiB in this notation; use JSON lines",
            TEXTBOOK_BYTES_MAX >> 20
        )));
    }
    let text = text_of(&bytes);
    let plain = normalized(&text);
    let mut parser = Parser::new(how.mapping);
    for line in lines(&text, &plain) {
        if line.rest.contains(char::REPLACEMENT_CHARACTER) {
            return Err(line.expected(NOT_UTF8));
        }
        parser.line(line)?;
    }
    if parser.entries.is_empty() {
        return Err(refuse(PROCESS));
    }
    let reads_nil = |entry: &Entry<'_>| {
        entry.access.function == Function::Read && entry.access.value == Datum::Nil
    };
    let assumed = if parser.entries.iter().any(reads_nil) { Datum::Nil } else { Datum::Int(0) };
    let declared = match &how.options.initial {
        Some(initial) => Some(initial.clone()),
        None => declared_initial(&parser, &assumed)?,
    };
    let initial_declared = declared.is_some();
    let mut builder = Builder::new(name, NAME, ModelKind::Register);
    let initial = builder.value(declared.unwrap_or(assumed));
    builder.history_mut().initial = initial;
    builder.history_mut().warnings.extend(mixed_indexes(&parser.entries));
    add_operations(&mut builder, parser.entries)?;
    Ok(Recording { initial_declared, ..builder.finish().into() })
}

/// The initial value that the text declares. A history has one for all keys, so it must also fit
/// the keys not named.
fn declared_initial(parser: &Parser<'_>, assumed: &Datum) -> Result<Option<Datum>, ImportError> {
    let Some(initial) = &parser.initial else { return Ok(None) };
    let named: BTreeSet<String> = initial.keys.iter().map(Datum::to_string).collect();
    let is_named = |entry: &Entry<'_>| {
        entry.access.key.as_ref().is_some_and(|key| named.contains(&key.to_string()))
    };
    if !named.is_empty() && initial.value != *assumed && !parser.entries.iter().all(is_named) {
        return Err(initial.at.expected(INITIAL));
    }
    Ok(Some(initial.value.clone()))
}

/// A warning for a line such as `H: w1(x,1) r2(x,0)`, whose indexes may number the operations or
/// name processes.
fn mixed_indexes(entries: &[Entry<'_>]) -> Option<Warning> {
    let mut first_indexes: BTreeMap<&str, &str> = BTreeMap::new();
    for Entry { at, process, access, .. } in entries {
        let Some(index) = access.index.as_deref() else { continue };
        let first = *first_indexes.entry(process).or_insert(index);
        if first != index {
            let message = format!(
                "the operations with the indexes {first} and {index} are both taken for operations of process \
                 {process}; if the indexes name the processes, remove \"{process}:\""
            );
            return Some(Warning {
                kind: WarningKind::Assumption,
                line: at.line,
                message,
                count: 1,
            });
        }
    }
    None
}

fn add_operations(builder: &mut Builder, entries: Vec<Entry<'_>>) -> Result<(), ImportError> {
    let starts: BTreeSet<Time> = entries.iter().filter_map(|entry| Some(entry.times?.0)).collect();
    builder.history_mut().clock = if starts.is_empty() { Clock::PerProcess } else { Clock::Shared };
    let has_keys = entries.iter().any(|entry| entry.access.key.is_some());
    let mut last_ends = BTreeMap::new();
    for (id, Entry { at, process, access, times }) in (0..).zip(entries) {
        let (invoked, completed) = match times {
            // On paper [0,1] comes before [1,2]; the checker would take equal times for an overlap.
            Some((start, end)) if start < end && starts.contains(&end) => (start, end - 1),
            Some(times) => times,
            None if starts.is_empty() => (id as Time, id as Time),
            None => {
                return Err(
                    at.expected("times for every operation, as in w(x,1)[0,10], or for none")
                );
            }
        };
        let process = builder.process(Datum::text(process));
        if last_ends.insert(process.0, completed).is_some_and(|end| end >= invoked) {
            return Err(at.expected("a start after the previous operation of this process"));
        }
        let key = match access.key {
            Some(key) => builder.key(key),
            None if has_keys => {
                return Err(
                    at.expected("a key and a value as in the other operations, such as w(x,1)")
                );
            }
            None => builder.key(Datum::text("register")),
        };
        let value = builder.value(access.value);
        let (call, reply) = match access.function {
            Function::Read => (Call::Read, Reply::Value(value)),
            _ => (Call::Write(value), Reply::Done),
        };
        let outcome = Outcome::Ok(reply);
        builder.push(Operation {
            process,
            key,
            call,
            outcome,
            invoked,
            completed,
            id,
            line: at.line,
        });
    }
    Ok(())
}
