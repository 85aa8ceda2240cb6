//! Parses histories as textbooks write them, a line for each process: `P1: write(x,4) -> read(y,0)`.
//!
//! The value may also follow the key, as in `W(x)a` and `r(x)=1`. Times are optional: `write(x,4)[0,10]`, or
//! `write(x,4)@5` for an instant. `initial: 7` sets the initial value.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Read};

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::function::{Function, Mapping};
use super::options::ReadPlan;
use crate::builder::Builder;
use crate::history::{Call, Clock, Datum, ModelKind, NEVER, Operation, Outcome, Process, Reply, Time};
use crate::recording::Recording;

const NAME: &str = "textbook";

/// Bytes of a history in textbook notation, which is read as a whole.
const TEXTBOOK_BYTES_MAX: u64 = 16 << 20;

const ARROWS: [&str; 7] = ["-->", "->", "–>", "=>", "→", "⟶", "⇒"];
const COMMENTS: [&str; 3] = ["#", "//", "```"];
const PROCESS: &str =
    "a process and its operations, as in P1: write(x,1) -> read(y,0); a comment starts with #";
const OPERATION: &str = "write(KEY,VALUE) or read(KEY,VALUE)";
const TIMES: &str = "times in whole numbers, as in write(x,1)[0,10] or write(x,1)@5";

/// Whether one of the first lines starts like `P1: write(`. A title before it then gets this format's error.
pub(super) fn is(head: &[u8]) -> bool {
    let starts_well =
        |mut line: Cursor<'_>| line.label().is_some() && line.word().is_some() && line.eat(&["("]);
    !is_json(head) && lines(&normalized(&String::from_utf8_lossy(head))).take(5).any(starts_well)
}

/// Whether the first line opens a bracket.
pub(super) fn is_json(head: &[u8]) -> bool {
    lines(&String::from_utf8_lossy(head)).next().is_none_or(|mut line| line.eat(&["{", "["]))
}

/// Replaces the full-width forms of East Asian keyboards and the marks of word processors; ends lines with a line feed.
fn normalized(text: &str) -> String {
    let plain = |letter| match letter {
        '！'..='～' => char::from_u32(u32::from(letter) - 0xfee0).unwrap_or(letter),
        '、' => ',',
        '−' => '-',
        '“' | '”' => '"',
        '‘' | '’' => '\'',
        '\u{feff}' | '\u{200b}' => ' ',
        '\r' => '\n',
        _ => letter,
    };
    text.replace("\r\n", "\n").chars().map(plain).collect()
}

/// The lines that are neither empty nor comments.
fn lines(text: &str) -> impl Iterator<Item = Cursor<'_>> {
    let all = (1..).zip(text.lines()).map(|(line, text)| Cursor {
        line,
        length: text.len(),
        rest: text.trim_start(),
    });
    all.filter(|line| !line.is_at_end())
}

/// The unread part of a line, without leading space.
#[derive(Clone, Copy)]
struct Cursor<'a> {
    line: u32,
    length: usize,
    rest: &'a str,
}

impl<'a> Cursor<'a> {
    fn expected(&self, what: &str) -> ImportError {
        ImportError::new(
            NAME,
            Place { line: self.line, column: (self.length - self.rest.len()) as u32 + 1 },
            what,
        )
    }

    fn is_at_end(&self) -> bool {
        self.rest.is_empty() || COMMENTS.iter().any(|mark| self.rest.starts_with(mark))
    }

    fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest.trim_start();
        taken
    }

    /// Skips one of these marks, if it comes next.
    fn eat(&mut self, marks: &[&str]) -> bool {
        let found = marks.iter().find(|mark| self.rest.starts_with(**mark));
        found.map(|mark| self.advance(mark.len())).is_some()
    }

    /// A name or a number. A dash, a point or a slash belongs to it only before a letter or a digit.
    fn word(&mut self) -> Option<&'a str> {
        let is_letter = |letter: char| letter.is_alphanumeric() || "_⊥∅".contains(letter);
        let ends = |(at, letter): &(usize, char)| match letter {
            '-' | '.' | '/' => !self.rest[at + 1..].starts_with(is_letter),
            _ => !is_letter(*letter),
        };
        let end = self.rest.char_indices().find(ends).map_or(self.rest.len(), |(at, _)| at);
        (end > 0).then(|| self.advance(end))
    }

    /// The words before a colon, perhaps after a list's bullet.
    fn label(&mut self) -> Option<String> {
        self.eat(&["- ", "* ", "•"]);
        let words: Vec<&str> = std::iter::from_fn(|| self.word()).collect();
        (!words.is_empty() && self.eat(&[":"])).then(|| words.join(" "))
    }

    fn datum(&mut self) -> Option<Datum> {
        if let Some(quote) = self.rest.chars().next().filter(|first| matches!(first, '"' | '\'')) {
            let length = self.rest[1..].find(quote)?;
            return Some(Datum::text(&self.advance(length + 2)[1..=length]));
        }
        let word = self.word()?;
        if ["nil", "null", "none", "⊥", "∅"].iter().any(|nil| word.eq_ignore_ascii_case(nil)) {
            return Some(Datum::Nil);
        }
        Some(word.parse().map_or_else(|_| Datum::text(word), Datum::Int))
    }

    /// `(x,1)`, `(x=1)`, `(x)1`, `(x)=1` or `(x) -> 1`.
    fn key_and_value(&mut self) -> Option<(Datum, Datum)> {
        self.eat(&["("]).then_some(())?;
        let key = self.datum()?;
        if self.eat(&[",", ":=", "="]) {
            let value = self.datum()?;
            return self.eat(&[")"]).then_some((key, value));
        }
        self.eat(&[")"]).then_some(())?;
        let _ = self.eat(&ARROWS) || self.eat(&["=", ":"]);
        let value = self.datum()?;
        // Otherwise it is the name of the next operation.
        (!self.rest.starts_with('(')).then_some((key, value))
    }

    fn time(&mut self) -> Option<Time> {
        let digits = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        self.advance(digits).parse().ok().filter(|time| *time < NEVER)
    }

    /// `[0,10]`, `@0-10` or `@5`.
    fn interval(&mut self) -> Option<(Time, Time)> {
        self.eat(&["@"]);
        let is_bracketed = self.eat(&["["]);
        let start = self.time()?;
        let mut ahead = *self;
        let end = ahead.eat(&[",", "..", "-", "–"]).then(|| ahead.time()).flatten();
        if end.is_some() {
            *self = ahead;
        }
        let is_closed = if is_bracketed { self.eat(&["]"]) } else { !self.rest.starts_with('.') };
        is_closed.then_some((start, end.unwrap_or(start)))
    }
}

/// An operation as it is written.
struct Access<'a> {
    at: Cursor<'a>,
    function: Function,
    key: Datum,
    value: Datum,
    times: Option<(Time, Time)>,
}

impl<'a> Access<'a> {
    fn parse(line: &mut Cursor<'a>, mapping: &Mapping) -> Result<Access<'a>, ImportError> {
        let at = *line;
        let name = line.word().unwrap_or_default();
        // Some books repeat the process as an index: W1(x)a.
        let plain = name.trim_end_matches(|letter: char| letter.is_numeric() || letter == '_').to_lowercase();
        let function = match (mapping.function(name), plain.as_str()) {
            (Ok(known @ (Function::Read | Function::Write | Function::Ignore)), _) => known,
            (_, "r" | "read" | "get" | "读") => Function::Read,
            (_, "w" | "write" | "put" | "set" | "写") => Function::Write,
            _ => return Err(at.expected(OPERATION)),
        };
        let (key, value) = line.key_and_value().ok_or_else(|| at.expected(OPERATION))?;
        let has_times = line.rest.starts_with(['[', '@']);
        let times = has_times.then(|| line.interval().ok_or_else(|| line.expected(TIMES))).transpose()?;
        if times.is_some_and(|(start, end)| end < start) {
            return Err(at.expected("an end that is not before the start"));
        }
        while line.eat(&ARROWS) || line.eat(&[",", ";", ".", "|", "-"]) {}
        Ok(Access { at, function, key, value, times })
    }
}

/// Reads the whole input as one history.
pub(super) fn read(input: impl BufRead, name: &str, how: &ReadPlan<'_>) -> Result<Recording, ImportError> {
    let refuse = |expected: &str| ImportError::new(NAME, Place::START, expected);
    if how.options.model.is_some_and(|model| model != ModelKind::Register) {
        return Err(refuse("the model register, the only one of this notation"));
    }
    let mut bytes = Vec::new();
    let length = input.take(TEXTBOOK_BYTES_MAX + 1).read_to_end(&mut bytes);
    if length.map_err(|error| ImportError::read(NAME, Place::START, &error))? as u64 > TEXTBOOK_BYTES_MAX {
        return Err(refuse(&format!(
            "at most {} MiB in this notation; use JSON lines",
            TEXTBOOK_BYTES_MAX >> 20
        )));
    }
    let text = normalized(&String::from_utf8_lossy(&bytes));
    let mut builder = Builder::new(name, NAME, ModelKind::Register);
    let mut accesses = Vec::new();
    let mut declared = None;
    for mut line in lines(&text) {
        let start = line;
        if line.rest.contains(char::REPLACEMENT_CHARACTER) {
            return Err(line.expected(NOT_UTF8));
        }
        let label = line.label().ok_or_else(|| start.expected(PROCESS))?;
        if ["initial", "initially"].contains(&label.to_lowercase().as_str()) {
            let value = line.datum().filter(|_| line.is_at_end());
            declared = Some(value.ok_or_else(|| line.expected("one value for all keys, as in initial: 0"))?);
            continue;
        }
        let mut process = builder.process(Datum::text(label));
        while !line.is_at_end() {
            // On a command line, all processes share one line.
            let mut ahead = line;
            if let Some(label) = ahead.label() {
                process = builder.process(Datum::text(label));
                line = ahead;
            }
            accesses.push((process, Access::parse(&mut line, how.mapping)?));
        }
    }
    accesses.retain(|(_, access)| access.function != Function::Ignore);
    if accesses.is_empty() {
        return Err(refuse(PROCESS));
    }
    let declared = how.options.initial.clone().or(declared);
    let reads_nil = accesses.iter().any(|(_, it)| it.function == Function::Read && it.value == Datum::Nil);
    let initial_declared = declared.is_some();
    let initial = builder.value(declared.unwrap_or(if reads_nil { Datum::Nil } else { Datum::Int(0) }));
    builder.history_mut().initial = initial;
    add_operations(&mut builder, accesses)?;
    Ok(Recording { initial_declared, ..builder.finish().into() })
}

fn add_operations(builder: &mut Builder, accesses: Vec<(Process, Access<'_>)>) -> Result<(), ImportError> {
    let starts: BTreeSet<Time> = accesses.iter().filter_map(|(_, access)| Some(access.times?.0)).collect();
    builder.history_mut().clock = if starts.is_empty() { Clock::PerProcess } else { Clock::Shared };
    let mut last_ends = BTreeMap::new();
    for (id, (process, access)) in (0..).zip(accesses) {
        let (invoked, completed) = match access.times {
            // On paper [0,1] comes before [1,2]; the checker would take equal times for an overlap.
            Some((start, end)) if start < end && starts.contains(&end) => (start, end - 1),
            Some(times) => times,
            None if starts.is_empty() => (id as Time, id as Time),
            None => return Err(access.at.expected("times for every operation, or for none")),
        };
        if last_ends.insert(process.0, completed).is_some_and(|end| end >= invoked) {
            return Err(access.at.expected("a start after the previous operation of this process"));
        }
        let key = builder.key(access.key);
        let value = builder.value(access.value);
        let (call, reply) = match access.function {
            Function::Read => (Call::Read, Reply::Value(value)),
            _ => (Call::Write(value), Reply::Done),
        };
        builder.push(Operation {
            process,
            key,
            call,
            outcome: Outcome::Ok(reply),
            invoked,
            completed,
            id,
            line: access.at.line,
        });
    }
    Ok(())
}
