//! Parses Jepsen's text log and its `history.txt`, which have one event in a line.
//!
//! An event has four *cells*: process, type, function and value. They are written in EDN. What
//! stands around the cells varies:
//!
//! | source | line |
//! |---|---|
//! | a log of 2014, as in Porcupine's tests | `INFO  jepsen.util - 3  :invoke  :cas  [3 0]` |
//! | a later log | the same, after a time, a thread and more |
//! | `history.txt`, with an error after the value | `3  :info  :cas  [3 0]  timed out` |
//! | a table that a spreadsheet saved | `3,:invoke,:cas,"[3 0]"` |
//!
//! So a line is searched for a type with a process before it and a function after it. All other
//! lines are log messages, and are skipped. But a line that looks like a damaged event is refused,
//! because losing an event could change the verdict. [`super::script`] collects the events, and
//! builds the history.

use std::io::{BufRead, Read};
use std::ops::Range;

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place, quoted};
use super::form::{Malformed, Notation, datum, parse, parse_first};
use super::function::{Function, Mapping};
use super::options::{Format, ReadPlan};
use super::raw::RawValue;
use super::replay::{Event, EventType};
use super::script::Script;
use crate::builder::Builder;
use crate::history::*;

const NAME: &str = "jepsen-log";

/// Bytes of a line in Jepsen's log. The limit keeps an input without line ends from filling the
/// memory. It is large because one event may hold a whole set.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The logger that writes the events.
const EVENT_LOGGER: &str = "jepsen.util";

/// The process that injects faults. It is not a client, so its events are skipped.
const NEMESIS: &str = ":nemesis";

/// The first characters of EDN's collections.
const COLLECTION_STARTS: [char; 4] = ['[', '{', '#', '('];

/// Reads a whole log as one history.
pub(super) fn read(
    mut input: impl BufRead,
    name: &str,
    plan: &ReadPlan<'_>,
) -> Result<History, ImportError> {
    debug_assert_eq!(NAME, Format::JepsenLog.name());
    // The model is a placeholder until `Script::finish` has chosen the real one.
    let mut script = Script::new(Builder::new(name, NAME, ModelKind::Register));
    let mut bytes = Vec::new();
    let mut line = 0u32;
    loop {
        bytes.clear();
        line = line.saturating_add(1);
        match Read::by_ref(&mut input).take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) => return Err(ImportError::unreadable(NAME, Place::start_of(line), &error)),
        }
        // The read has stopped at the limit, so the rest of the line would pass for another line.
        if bytes.len() as u64 == LINE_BYTES_MAX {
            return Err(error_at(line, 0, "lines of at most 64 MiB"));
        }
        let text = match std::str::from_utf8(&bytes) {
            Ok(text) => text,
            // What a program printed between the events may be in any encoding.
            Err(_) if !is_client_event(&String::from_utf8_lossy(&bytes)) => {
                script.builder.history_mut().skipped.notes += 1;
                continue;
            }
            Err(error) => return Err(error_at(line, error.valid_up_to(), NOT_UTF8)),
        };
        match Cells::find(text) {
            Some(cells) => {
                add_event(&mut script, plan.mapping, text, &cells, line)?;
                warn_of_cut_result(&mut script.builder, plan.mapping, text, &cells, line);
            }
            None => {
                refuse_damaged_event(text, line)?;
                script.builder.history_mut().skipped.notes += u64::from(!text.trim().is_empty());
            }
        }
        if script.is_too_long() {
            return Err(ImportError::too_many_operations(NAME, Place::start_of(line)));
        }
    }
    if script.is_empty() {
        let expected = "events such as '0  :invoke  :read  nil', but there are none";
        return Err(error_at(line, 0, expected));
    }
    script.finish(plan)
}

fn error_at(line: u32, offset: usize, expected: &str) -> ImportError {
    ImportError::new(NAME, Place::in_line(line, offset), expected)
}

pub(super) fn is_event(line: &str) -> bool {
    Cells::find(line).is_some()
}

/// Whether a line is an event without a prefix.
pub(super) fn begins_with_event(line: &str) -> bool {
    Cells::find(line).is_some_and(|cells| cells.process.start == 0)
}

fn is_client_event(line: &str) -> bool {
    Cells::find(line).is_some_and(|cells| line[cells.process] != *NEMESIS)
}

/// The cells of an event, with their byte offsets in its line.
struct Cells {
    process: Range<usize>,
    event_type: EventType,
    /// The function, including its colon.
    function: Range<usize>,
    /// Where the value begins. Only parsing it shows where it ends.
    value_start: usize,
    /// Whether a spreadsheet wrote the line, with commas, semicolons or quotes between the cells.
    is_from_spreadsheet: bool,
}

impl Cells {
    /// Finds the event in a line. Every colon is tried as the start of the type, because the first
    /// one may belong to the text before the event, such as the time `22:38:51`.
    fn find(line: &str) -> Option<Cells> {
        let mut colons = (0..line.len()).filter(|&at| line.as_bytes()[at] == b':');
        colons.find_map(|colon| Cells::with_type_at(line, colon))
    }

    fn with_type_at(line: &str, type_start: usize) -> Option<Cells> {
        let bytes = line.as_bytes();
        let type_end = end_of_cell(bytes, type_start);
        let event_type = EventType::by_name(&line[type_start + 1..type_end])?;
        let function_start = skip_separators(bytes, type_end);
        // The function is a keyword too. Without one, this is a message that mentions `:ok`.
        if bytes.get(function_start) != Some(&b':') {
            return None;
        }
        let function = function_start..end_of_cell(bytes, function_start);
        let process = process_before(line, type_start)?;

        // The *gap* is the run of separators between the function and the value. Quotes are
        // separators too, and need care. In `":cas","[3 0]"`, the quote after `:cas` closes the
        // function's cell, and is skipped. Any later quote opens the value, so the value starts
        // there and not at the end of the gap.
        let is_function_quoted =
            bytes[..function.start].ends_with(b"\"") && bytes.get(function.end) == Some(&b'"');
        let gap_start = function.end + usize::from(is_function_quoted);
        let gap = &bytes[gap_start..skip_separators(bytes, gap_start)];
        let value_start = gap_start + gap.iter().take_while(|byte| **byte != b'"').count();
        let is_from_spreadsheet =
            is_function_quoted || gap.iter().any(|byte| matches!(byte, b',' | b';'));
        Some(Cells { process, event_type, function, value_start, is_from_spreadsheet })
    }

    /// A text that starts with the value in EDN, without the quotes of a spreadsheet.
    fn value_text(&self, line: &str) -> String {
        let rest = line[self.value_start..].trim_end();
        // A quote belongs to the spreadsheet if the line is from one. A spreadsheet that separates
        // its cells with tabs looks like a log, so a quote before a collection, as in `"[3 0]"`,
        // counts too. Any other quote starts an EDN string, and is part of the value.
        if let Some(quoted) = rest.strip_prefix('"')
            && (self.is_from_spreadsheet || quoted.starts_with(COLLECTION_STARTS))
        {
            return unquote_cell(quoted);
        }
        // A scalar ends at the next cell. A collection may have commas of its own.
        if self.is_from_spreadsheet && !rest.starts_with(COLLECTION_STARTS) {
            return rest.split([',', ';']).next().unwrap_or_default().to_string();
        }
        rest.to_string()
    }
}

/// Whether a byte may stand between two cells, in a log, a spreadsheet or a table with bars.
fn is_separator(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b',' | b';' | b'"' | b'|')
}

/// The offset of the first byte from `start` on that is not a separator.
fn skip_separators(line: &[u8], start: usize) -> usize {
    start + line[start..].iter().take_while(|byte| is_separator(**byte)).count()
}

fn end_of_cell(line: &[u8], start: usize) -> usize {
    let is_in_cell = |byte: u8| !is_separator(byte) && !byte.is_ascii_whitespace();
    start + line[start..].iter().take_while(|byte| is_in_cell(**byte)).count()
}

/// The cell before an event's type, if it can be a process. Without this condition, a log message
/// that quotes `{:type :ok, :f :read}` would be taken for an event.
fn process_before(line: &str, type_start: usize) -> Option<Range<usize>> {
    let bytes = &line.as_bytes()[..type_start];
    let end = bytes.iter().rposition(|byte| !is_separator(*byte)).map_or(0, |last| last + 1);
    if let Some(start) = start_of_named_process(&line[..end]) {
        return Some(start..end);
    }
    let start =
        bytes[..end].iter().rposition(|byte| is_separator(*byte)).map_or(0, |last| last + 1);
    let process = &line[start..end];
    // After any other prefix, only a number or the nemesis tells an event from a message.
    let digits = process.strip_prefix('-').unwrap_or(process);
    if digits.starts_with(|first: char| first.is_ascii_digit()) || process == NEMESIS {
        return Some(start..end);
    }
    // In a table, a damaged process may be empty or any text, as in `n/a,:ok,:read,nil`. It is
    // returned too, so that `add_event` refuses the row instead of skipping it as a log message.
    let is_first_cell = bytes[..start].iter().all(|byte| is_separator(*byte));
    // The words of a log message have only spaces between them.
    let is_in_table = bytes[end..].iter().any(|byte| matches!(byte, b'\t' | b',' | b';'));
    // A line of EDN, such as `{:type, :ok, :f, :read}`, is no row. Unlike in `COLLECTION_STARTS`,
    // `#` is not listed, because a spreadsheet writes errors such as `#REF!` into damaged cells.
    let is_edn = process.starts_with([':', '{', '[', '(']);
    if is_first_cell && is_in_table && !is_edn { Some(start..end) } else { None }
}

/// Where the process begins in the text before an event's type, if that process is a name or a
/// collection. It must be all that stands in the line, or all after the name of the logger.
fn start_of_named_process(before: &str) -> Option<usize> {
    let after_logger =
        [EVENT_LOGGER, "jepsen.print"].iter().find_map(|logger| before.rsplit_once(logger));
    let after_logger = after_logger.map_or(before, |(_, rest)| rest);
    let process = after_logger.trim_start_matches([' ', '\t', ':', '"']);
    let process = process.strip_prefix("- ").unwrap_or(process).trim_start();
    let start = before.len() - process.len();
    // A keyword keeps its colon.
    let start = start - usize::from(before[..start].ends_with(':'));
    process_name(&before[start..]).map(|_| start)
}

/// The client that a cell names: a number, a name or a collection. `None` for a damaged cell.
fn process_name(cell: &str) -> Option<Datum> {
    let is_word = |letter: char| letter.is_alphanumeric() || "-+_.:@".contains(letter);
    // A data frame writes `NaN` for a missing cell.
    if matches!(cell, "" | "NaN") || !(cell.starts_with(['[', '{']) || cell.chars().all(is_word)) {
        return None;
    }
    Some(datum(&parse(cell, Notation::Edn).ok()?))
}

/// The content of a spreadsheet's cell, given the text after its opening quote. A quote inside the
/// cell is doubled, so those are hidden as NUL while the closing quote is searched for.
fn unquote_cell(quoted: &str) -> String {
    let masked = quoted.replace("\"\"", "\0");
    let content = masked.split('"').next().unwrap_or_default();
    content.replace('\0', "\"")
}

fn add_event(
    script: &mut Script,
    mapping: &Mapping,
    text: &str,
    cells: &Cells,
    line: u32,
) -> Result<(), ImportError> {
    let process = &text[cells.process.clone()];
    if process == NEMESIS || process == "nemesis" {
        script.builder.history_mut().skipped.nemesis += 1;
        return Ok(());
    }
    let Some(name) = process_name(process) else {
        let expected = format!("a process number or name instead of {}", quoted(process));
        return Err(error_at(line, cells.process.start, &expected));
    };
    let process = script.builder.process(name);
    let name = &text[cells.function.start + 1..cells.function.end];
    let function = mapping
        .function(name)
        .map_err(|expected| error_at(line, cells.function.start, &expected))?;
    // Some operations, such as the restart of a client, have no effect on the verdict.
    if function == Function::Ignore {
        script.builder.history_mut().skipped.ignored += 1;
        return Ok(());
    }
    let value = match cells.event_type {
        // An error message may stand in place of the value, and the invocation has the argument.
        EventType::Fail | EventType::Info if script.has_invocations() => RawValue::Nothing,
        // In a history of completions only, this value is the only record of the argument. It may
        // still be an error message, so a value that cannot be parsed is no mistake.
        EventType::Fail | EventType::Info => {
            parse_value(script, mapping, function, &cells.value_text(text))
                .unwrap_or(RawValue::Nothing)
        }
        EventType::Invoke | EventType::Ok => {
            let parsed = parse_value(script, mapping, function, &cells.value_text(text));
            parsed.map_err(|error| {
                error_at(line, cells.value_start + error.at as usize, &error.expected)
            })?
        }
    };
    // These lines have no cell for a key or an ID, and their order serves as their time.
    let event = Event {
        process: Some(process),
        event_type: cells.event_type,
        function,
        key: None,
        value,
        time: None,
        id: None,
        line,
        is_final_read: false,
        refusal: None,
    };
    script.push(event).map_err(|expected| error_at(line, 0, expected))
}

/// Warns of a result that may be cut off. If a test is killed while it writes `:ok :read 12`, the
/// rest `:ok :read 1` is still an event. A missing newline is the only sign of that. Some editors
/// also save complete files without a final newline, so the line is kept.
fn warn_of_cut_result(
    builder: &mut Builder,
    mapping: &Mapping,
    text: &str,
    cells: &Cells,
    line: u32,
) {
    if text.ends_with('\n') || cells.event_type != EventType::Ok {
        return;
    }
    let name = &text[cells.function.start + 1..cells.function.end];
    let has_result = mapping.function(name).is_ok_and(Function::is_read);
    // The parser notices a collection or a string without its end.
    let is_closed = text.trim_end().ends_with([']', '}', ')', '"']);
    if has_result && !is_closed {
        let message = "the last line has no newline; if the file was cut off, its result is wrong";
        builder.warn_separately(line, message);
    }
}

fn parse_value(
    script: &mut Script,
    mapping: &Mapping,
    function: Function,
    text: &str,
) -> Result<RawValue, Malformed> {
    if text.is_empty() {
        return Ok(RawValue::Nothing);
    }
    // Only the first form is the value. An error message or further cells may follow it.
    let form = parse_first(text, Notation::Edn)?;
    script.parse_value(mapping, function, &form, text)
}

/// Refuses a line that looks like an event with a damaged process or type. After the prefix
/// `INFO  jepsen.util - `, an event has a valid process and a valid type, and the logger's other
/// messages have neither. So a line with just one of them is refused.
fn refuse_damaged_event(text: &str, line: u32) -> Result<(), ImportError> {
    // Without the whole prefix, nothing shows where an event would begin, so the line is skipped.
    if !text.starts_with("INFO") {
        return Ok(());
    }
    let Some(logger_start) = text.find(EVENT_LOGGER) else { return Ok(()) };
    let (dash_start, dash) = next_word(text, logger_start + EVENT_LOGGER.len());
    if dash != "-" {
        return Ok(());
    }
    let (process_start, process) = next_word(text, dash_start + dash.len());
    let (type_start, type_name) = next_word(text, process_start + process.len());
    let has_process = process.parse::<i64>().is_ok();
    let has_type = EventType::by_name(type_name.trim_start_matches(':')).is_some();
    if has_type && !has_process {
        return Err(error_at(line, process_start, "a process number"));
    }
    // Only a keyword, such as `:invok`, counts as a damaged type. Otherwise any message that begins
    // with a number would be refused.
    if has_process && !has_type && type_name.starts_with(':') {
        return Err(error_at(line, type_start, ":invoke, :ok, :fail or :info"));
    }
    Ok(())
}

/// The first word from the offset `from` on, and the offset of that word.
fn next_word(text: &str, from: usize) -> (usize, &str) {
    let rest = text[from..].trim_start();
    let word = rest.split(char::is_whitespace).next().unwrap_or_default();
    (text.len() - rest.len(), word)
}

#[cfg(test)]
mod tests {
    use crate::formats::{self, Options, Reader};

    #[test]
    fn a_timed_out_write_without_an_invocation_keeps_its_value() {
        let text = "0 :info :write 1\n1 :ok :read 1\n";
        let options = Options { format: Some(formats::Format::JepsenLog), ..Options::default() };
        let histories = Reader::new(options.clone()).read_all(text.as_bytes(), "test").unwrap();
        let operations = &histories[0].operations;
        let written = operations.iter().find_map(|operation| operation.value_written());
        let read = operations.iter().find_map(|operation| operation.value_read());
        assert_eq!(written.unwrap(), read.unwrap());
    }

    #[test]
    fn a_result_that_may_be_cut_off_gets_a_warning() {
        let warned_lines = |result: &str| -> Vec<u32> {
            let text = format!("0 :invoke :read nil\n0 :ok :read {result}");
            let histories = Reader::default().read_all(text.as_bytes(), "test");
            histories.unwrap()[0].warnings.iter().map(|warning| warning.line).collect()
        };
        assert_eq!(warned_lines("1"), [2]);
        assert_eq!(warned_lines(""), [2]);
        assert_eq!(warned_lines("0").len(), 2, "the assumed initial value has a warning too");
        assert!(warned_lines("12\n").is_empty());
        assert!(warned_lines("[1 2]").is_empty());
    }
}
