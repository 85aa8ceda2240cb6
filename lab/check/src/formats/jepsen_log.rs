//! Parses Jepsen's text log and `history.txt`: one event a line; other lines are skipped.
//!
//! `INFO  jepsen.util - 3  :invoke  :cas  [3 0]` is how the log of 2014 has it. Later years put the
//! time, the thread and other marks before it, `history.txt` has the event alone, and what was
//! wrong stands after the value. Common to all is a process, what kind of event, the function and
//! the value, with space between. A spreadsheet that saved the table puts commas or semicolons
//! there, and quotes around values.
//!
//! The logs of etcd that Porcupine is measured with come in this form. A read that timed out
//! failed; a write that timed out is unknown.

use std::io::{BufRead, Read};

use super::accesses;
use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::form::{Notation, parse_first};
use super::function::{Function, Mapping};
use super::options::{Format, OPERATIONS_MAX, ReadPlan};
use super::raw::RawValue;
use super::script::{Event, Kind, Script};
use crate::builder::Builder;
use crate::history::*;
use crate::recording::Recording;

const NAME: &str = "jepsen-log";

/// Bytes of a line in Jepsen's log.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// Reads a whole log as one history.
pub(super) fn read(
    mut input: impl BufRead,
    name: &str,
    how: &ReadPlan<'_>,
) -> Result<Recording, ImportError> {
    debug_assert_eq!(NAME, Format::JepsenLog.name());
    let mut script = Script::new(Builder::new(name, NAME, ModelKind::Register));
    let mut line = Vec::new();
    let mut number = 0u32;
    loop {
        line.clear();
        number = number.saturating_add(1);
        let start = Place { line: number, column: 1 };
        let read = Read::by_ref(&mut input).take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        if read.map_err(|error| ImportError::read(NAME, start, &error))? == 0 {
            break;
        }
        if line.len() as u64 == LINE_BYTES_MAX {
            return Err(ImportError::new(NAME, start, "lines of at most 64 MiB"));
        }
        let text = match std::str::from_utf8(&line) {
            Ok(text) => text,
            // What a program printed between the events may be in any encoding.
            Err(_) if !is_event(&String::from_utf8_lossy(&line)) => continue,
            Err(error) => {
                let place = Place { line: number, column: error.valid_up_to() as u32 + 1 };
                return Err(ImportError::new(NAME, place, NOT_UTF8));
            }
        };
        if let Some(cells) = Cells::of(text) {
            event(&mut script, how.mapping, text, &cells, number)?;
        } else if let Some(at) = text.find("jepsen.util").filter(|_| text.starts_with("INFO")) {
            // The place of an event with something else in it.
            unlike(text, at + "jepsen.util".len(), number)?;
        }
        if script.len() > 2 * OPERATIONS_MAX {
            return Err(ImportError::new(
                NAME,
                start,
                format!("at most {OPERATIONS_MAX} operations"),
            ));
        }
    }
    if script.len() == 0 {
        return Err(ImportError::new(
            NAME,
            Place { line: number, column: 1 },
            "events such as '0  :invoke  :read  nil', but there are none",
        ));
    }
    script.finish(how)
}

/// Whether a line is an event.
pub(super) fn is_event(line: &str) -> bool {
    Cells::of(line).is_some()
}

/// The parts of an event, as ranges of its line.
struct Cells {
    process: std::ops::Range<usize>,
    kind: std::ops::Range<usize>,
    function: std::ops::Range<usize>,
    value: usize,
    /// The cells are those of a spreadsheet.
    table: bool,
}

fn is_between(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b',' | b';' | b'"' | b'|')
}

impl Cells {
    /// The parts of the event that a line holds, if it does.
    fn of(line: &str) -> Option<Cells> {
        let bytes = line.as_bytes();
        let mut from = 0;
        while let Some(found) = bytes[from..].iter().position(|byte| *byte == b':') {
            let at = from + found;
            from = at + 1;
            let word = |at: usize| {
                let end = bytes[at..]
                    .iter()
                    .position(|byte| is_between(*byte) || byte.is_ascii_whitespace());
                at..end.map_or(bytes.len(), |end| at + end)
            };
            let kind = word(at);
            if Kind::by_name(&line[at + 1..kind.end]).is_none() {
                continue;
            }
            let next =
                |at: usize| at + bytes[at..].iter().take_while(|byte| is_between(**byte)).count();
            let function = word(next(kind.end));
            if bytes.get(function.start) != Some(&b':') {
                continue;
            }
            let before = bytes[..at].iter().rposition(|byte| !is_between(*byte));
            let end = before.map_or(0, |last| last + 1);
            let start =
                bytes[..end].iter().rposition(|byte| is_between(*byte)).map_or(0, |last| last + 1);
            let process = &line[start..end];
            let client = process.bytes().next().is_some_and(|byte| byte.is_ascii_digit());
            // A row of a table whose first cell is no process is an event all the same, and is
            // complained of.
            let row = bytes[..start].iter().all(|byte| is_between(*byte))
                && bytes[end..at].iter().any(|byte| matches!(byte, b'\t' | b',' | b';'))
                && !process.starts_with([':', '{', '[', '(']);
            if !(client || process == ":nemesis" || row) {
                continue;
            }
            // After the quote that ends the function's cell.
            let quoted = bytes[..function.start].last() == Some(&b'"')
                && bytes.get(function.end) == Some(&b'"');
            let after = function.end + usize::from(quoted);
            let gap = &bytes[after..next(after)];
            let table = quoted || gap.iter().any(|byte| matches!(byte, b',' | b';'));
            // The first quote is the value's own.
            let value = after + gap.iter().take_while(|byte| **byte != b'"').count();
            return Some(Cells { process: start..end, kind, function, value, table });
        }
        None
    }

    /// The value's text, without the quotes of a spreadsheet.
    fn value(&self, line: &str) -> String {
        let rest = line[self.value..].trim_end();
        if let Some(quoted) = rest.strip_prefix('"')
            && (self.table || quoted.starts_with(['[', '{', '#', '(']))
        {
            return quoted
                .replace("\"\"", "\u{0}")
                .split('"')
                .next()
                .unwrap_or_default()
                .replace('\u{0}', "\"");
        }
        if self.table && !rest.starts_with(['[', '{', '#', '(']) {
            return rest.split([',', ';']).next().unwrap_or_default().to_string();
        }
        rest.to_string()
    }
}

fn event(
    script: &mut Script,
    mapping: &Mapping,
    text: &str,
    cells: &Cells,
    line: u32,
) -> Result<(), ImportError> {
    let fail = |at: usize, expected: &str| {
        ImportError::new(NAME, Place { line, column: at as u32 + 1 }, expected.to_string())
    };
    let process = &text[cells.process.clone()];
    if process == ":nemesis" {
        return Ok(());
    }
    let process = whole(process).ok_or_else(|| fail(cells.process.start, "a process number"))?;
    let process = script.builder.process(Datum::Int(process));
    let Some(kind) = Kind::by_name(&text[cells.kind.start + 1..cells.kind.end]) else {
        return Ok(());
    };
    let name = &text[cells.function.start + 1..cells.function.end];
    let function =
        mapping.function(name).map_err(|expected| fail(cells.function.start, &expected))?;
    if function == Function::Ignore {
        return Ok(());
    }
    let raw = match kind {
        // What was wrong stands where the value was.
        Kind::Fail | Kind::Info => RawValue::Nothing,
        Kind::Invoke | Kind::Ok => {
            let value = cells.value(text);
            if value.is_empty() {
                RawValue::Nothing
            } else {
                let wrong = |malformed: super::form::Malformed| {
                    fail(cells.value + malformed.at as usize, &malformed.expected)
                };
                let form = parse_first(&value, Notation::Edn).map_err(wrong)?;
                let (builder, survey) = (&mut script.builder, &mut script.survey);
                accesses::value_of(builder, survey, mapping, function, &form, &value)
                    .map_err(wrong)?
            }
        }
    };
    let process = Some(process);
    let event = Event {
        process,
        kind,
        function,
        key: None,
        raw,
        time: None,
        id: None,
        line,
        is_final: false,
        refusal: None,
    };
    script.push(event).map_err(|expected| fail(0, expected))
}

/// A process's number, also as a spreadsheet writes it: 3.0, 3E+00.
fn whole(process: &str) -> Option<i64> {
    process.parse().ok().or_else(|| {
        let number: f64 = process
            .parse()
            .ok()
            .filter(|_| process.starts_with(|first: char| first.is_ascii_digit()))?;
        (number.fract() == 0.0 && number < 1e15).then_some(number as i64)
    })
}

/// Says what is wrong with a line that should be an event, unless it is another message of the same
/// logger.
fn unlike(text: &str, after: usize, line: u32) -> Result<(), ImportError> {
    let fail = |at: usize, expected: &str| {
        Err(ImportError::new(NAME, Place { line, column: at as u32 + 1 }, expected.to_string()))
    };
    let word = |at: usize| {
        let rest = &text[at..];
        let begin = at + (rest.len() - rest.trim_start().len());
        let word = text[begin..].split(char::is_whitespace).next().unwrap_or_default();
        (begin, word)
    };
    let (dash_at, dash) = word(after);
    if dash != "-" {
        return Ok(());
    }
    let (process_at, process) = word(dash_at + 1);
    let (kind_at, kind) = word(process_at + process.len());
    match (Kind::by_name(kind.trim_start_matches(':')), process.parse::<i64>()) {
        (Some(_), Err(_)) => fail(process_at, "a process number"),
        (None, Ok(_)) if kind.starts_with(':') => fail(kind_at, ":invoke, :ok, :fail or :info"),
        _ => Ok(()),
    }
}
