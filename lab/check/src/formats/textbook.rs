//! Reads histories as textbooks write them, a line for each process: `P1: write(x,4) -> read(y,0)`.
//!
//! Times are optional: `write(x,4)[0,10]`, or `write(x,4)@5` for an instant. `initial: 7` sets the
//! initial value. People type these histories, so many spellings are accepted. Any other text is an
//! error that quotes it, because an operation that is skipped or guessed would change the verdict.
//!
//! `textbook_marks` makes the punctuation *plain*, which mostly means ASCII. `textbook_cursor`
//! reads words, and `textbook_operation` reads one operation. `textbook_parser` reads lines, and
//! yields an `Entry` for each operation. This file detects the notation, and builds the history.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Read};

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::function::{Function, Mapping};
use super::interpretation::default_key;
use super::options::ReadPlan;
use super::textbook_cursor::{Cursor, NAME};
use super::textbook_marks::normalized;
use super::textbook_operation::ReadOrWrite;
use super::textbook_parser::{
    EXPECTED_INITIAL, EXPECTED_PROCESS, Entry, Parser, is_decoration, label_words,
};
use crate::builder::Builder;
use crate::history::{
    Call, Clock, Datum, History, ModelKind, Operation, Outcome, Reply, Time, Warning, WarningKind,
};

/// The most bytes that a history in this notation may have. It is read into memory as a whole.
const TEXTBOOK_BYTES_MAX: u64 = 16 << 20;

/// The notation is looked for in this many lines, apart from comments. That allows for a title,
/// while a chance match far down in another format does not count.
const LINES_TO_DETECT: usize = 5;

/// Whether one of the first lines has an operation, or something close to one. A mistake or a title
/// in the text then gets this notation's error, which helps more than one about an unknown format.
pub(super) fn recognizes(head: &[u8]) -> bool {
    let text = text_of(head);
    // An EDN file may begin with a `;` comment or a list. The text of such a comment could pass for
    // an operation, because this notation skips a semicolon as a separator.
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

/// Whether the line starts like `P1: fetch(`. The name `fetch` may be a mistake, or the user may
/// have declared it with `--map`, which is not available during detection.
fn has_unknown_call(mut line: Cursor<'_>) -> bool {
    line.skip_filler();
    if label_words(&mut line).is_none() {
        return false;
    }
    line.skip_filler();
    line.name().is_some() && line.eat(&["("])
}

/// Whether the line starts like `w(x,1)`, an operation whose process was forgotten. The key must be
/// a name. With a number for the key, the line is more likely in the format of the checker Plume,
/// which has lines like `w(1,5,0,2)`.
fn lacks_process(mut line: Cursor<'_>, mapping: &Mapping) -> bool {
    ReadOrWrite::parse(&mut line, mapping)
        .is_some_and(|operation| matches!(operation.key, Some(Datum::Text(_))))
}

/// Whether the first line that is not a comment opens a bracket, as JSON does.
fn is_json(head: &[u8]) -> bool {
    let is_comment = |line: &str| ["#", "//", "```"].iter().any(|mark| line.starts_with(mark));
    let text = text_of(head);
    let mut content = text.lines().map(str::trim_start).filter(|line| !line.is_empty());
    // An empty input is left to the JSON parser to report.
    if content.clone().next().is_none() {
        return true;
    }
    content.find(|line| !is_comment(line)).is_some_and(|line| line.starts_with(['{', '[']))
}

/// The bytes as text whose lines end with a line feed. Bytes that are not UTF-8 become the
/// replacement character, so that `read` can report them with their line.
fn text_of(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace("\r\n", "\n")
}

/// A cursor for each line, except for comments, code fences and drawings of the time axis. `plain`
/// is `text` with plain punctuation. The parser reads `plain`, while errors quote `text`.
fn lines<'a>(text: &'a str, plain: &'a str) -> impl Iterator<Item = Cursor<'a>> {
    let numbered = (1..).zip(text.lines().zip(plain.lines()));
    let all = numbered.map(|(number, (original, plain))| Cursor::new(number, original, plain));
    all.filter(|line| !is_decoration(*line))
}

/// Reads the whole input as one history.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    plan: &ReadPlan<'_>,
) -> Result<History, ImportError> {
    if plan.options.model.is_some_and(|model| model != ModelKind::Register) {
        return Err(error_at_start("the model register, the only one of this notation"));
    }
    let text = read_text(input)?;
    let plain = normalized(&text);
    let mut parser = Parser::new(plan.mapping);
    for line in lines(&text, &plain) {
        // Invalid bytes have become this character. The test is made for each line, and not for the
        // whole text, so that a line of comment may be in another encoding.
        if line.rest.contains(char::REPLACEMENT_CHARACTER) {
            return Err(line.expected(NOT_UTF8));
        }
        parser.line(line)?;
    }
    if parser.entries.is_empty() {
        return Err(error_at_start(EXPECTED_PROCESS));
    }

    let assumed = assumed_initial(&parser.entries);
    // An initial value in the options overrides a declaration in the text.
    let declared = match &plan.options.initial {
        Some(initial) => Some(initial.clone()),
        None => declared_initial(&parser, &assumed)?,
    };
    let initial_declared = declared.is_some();
    let mut builder = Builder::new(name, NAME, ModelKind::Register);
    let initial = builder.value(declared.unwrap_or(assumed));
    builder.history_mut().initial = initial;
    builder.history_mut().warnings.extend(mixed_indexes(&parser.entries));
    add_operations(&mut builder, parser.entries)?;
    Ok(History { is_initial_assumed: !initial_declared, ..builder.finish() })
}

fn error_at_start(expected: &str) -> ImportError {
    ImportError::new(NAME, Place::START, expected)
}

fn read_text(input: impl BufRead) -> Result<String, ImportError> {
    let mut bytes = Vec::new();
    // One byte more than the limit shows whether the input exceeds it.
    if let Err(error) = input.take(TEXTBOOK_BYTES_MAX + 1).read_to_end(&mut bytes) {
        return Err(ImportError::unreadable(NAME, Place::START, &error));
    }
    if bytes.len() as u64 > TEXTBOOK_BYTES_MAX {
        let limit = TEXTBOOK_BYTES_MAX >> 20;
        let expected = format!("at most {limit} MiB in this notation; use JSON lines");
        return Err(error_at_start(&expected));
    }
    Ok(text_of(&bytes))
}

/// Most books start their registers with 0. A read of nil shows that this one does not.
fn assumed_initial(entries: &[Entry<'_>]) -> Datum {
    let mut reads = entries.iter().filter(|entry| entry.operation.function == Function::Read);
    let reads_nil = reads.any(|read| read.operation.value == Datum::Nil);
    if reads_nil { Datum::Nil } else { Datum::Int(0) }
}

/// The initial value that the text declares, if it declares one.
fn declared_initial(parser: &Parser<'_>, assumed: &Datum) -> Result<Option<Datum>, ImportError> {
    let Some(initial) = &parser.initial else { return Ok(None) };
    // The keys that the declaration names, such as `x` in `initially x = 5`. `initial: 5` names
    // none, and is for all keys.
    let named: BTreeSet<String> = initial.keys.iter().map(Datum::to_string).collect();
    let is_named = |entry: &Entry<'_>| {
        entry.operation.key.as_ref().is_some_and(|key| named.contains(&key.to_string()))
    };
    // A history has one initial value for all keys. `initially x = 5` must not silently change the
    // value that is assumed for `y`.
    let covers_all_keys = named.is_empty() || parser.entries.iter().all(is_named);
    if !covers_all_keys && initial.value != *assumed {
        return Err(initial.at.expected(EXPECTED_INITIAL));
    }
    Ok(Some(initial.value.clone()))
}

/// A warning for a line such as `H: w1(x,1) r2(x,0)`, whose operations have the indexes 1 and 2.
/// They are taken to number the operations of the process `H`. But the author may have meant two
/// processes in a history called `H`, and the verdict can depend on that.
fn mixed_indexes(entries: &[Entry<'_>]) -> Option<Warning> {
    let mut first_indexes: BTreeMap<&str, &str> = BTreeMap::new();
    for Entry { at, process, operation, .. } in entries {
        let Some(index) = operation.index.as_deref() else { continue };
        let first = *first_indexes.entry(process).or_insert(index);
        if first != index {
            let message = format!(
                "the operations with the indexes {first} and {index} are both taken for \
                 operations of process {process}; if the indexes name the processes, \
                 remove \"{process}:\""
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
    let all_times = entries.iter().filter_map(|entry| entry.times);
    let starts: BTreeSet<Time> = all_times.map(|(start, _)| start).collect();
    // `starts` is empty if the text has no times. It then shows only the order within each process,
    // not which of two lines came first.
    builder.history_mut().clock = if starts.is_empty() { Clock::PerProcess } else { Clock::Shared };
    let has_keys = entries.iter().any(|entry| entry.operation.key.is_some());
    let mut last_end_by_process = BTreeMap::new();
    for (id, entry) in (0..).zip(entries) {
        let (invoked, completed) = interval(&entry, id, &starts)?;
        let Entry { at, process, operation, .. } = entry;
        let process = builder.process(Datum::text(process));
        // A process runs one operation at a time, so an overlap is a mistake in the times. Equal
        // times overlap too, but `interval` has already separated `[0,1]` from `[1,2]`.
        let previous_end = last_end_by_process.insert(process.0, completed);
        if previous_end.is_some_and(|end| end >= invoked) {
            return Err(at.expected("a start after the previous operation of this process"));
        }
        let key = match operation.key {
            Some(key) => builder.key(key),
            // The key was probably forgotten. A register of its own could hide a violation.
            None if has_keys => {
                let what = "a key and a value as in the other operations, such as w(x,1)";
                return Err(at.expected(what));
            }
            None => default_key(builder),
        };
        let value = builder.value(operation.value);
        let (call, reply) = match operation.function {
            Function::Read => (Call::Read, Reply::Value(value)),
            // The parser keeps only reads and writes.
            _ => (Call::Write(value), Reply::Done),
        };
        let outcome = Outcome::Ok(reply);
        let line = at.line;
        builder.push(Operation { process, key, call, outcome, invoked, completed, id, line });
    }
    Ok(())
}

/// When an operation was invoked and completed. `starts` has the start times of all operations. In
/// a history without times, the operation's position serves as both.
fn interval(
    entry: &Entry<'_>,
    position: u64,
    starts: &BTreeSet<Time>,
) -> Result<(Time, Time), ImportError> {
    match entry.times {
        // On paper [0,1] comes before [1,2], but the checker takes equal times for an overlap. So
        // an operation ends one unit earlier if another starts at its end. An instant cannot be
        // shortened.
        Some((start, end)) if start < end && starts.contains(&end) => Ok((start, end - 1)),
        Some(times) => Ok(times),
        None if starts.is_empty() => Ok((position as Time, position as Time)),
        None => {
            Err(entry.at.expected("times for every operation, as in w(x,1)[0,10], or for none"))
        }
    }
}
