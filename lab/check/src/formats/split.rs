//! Splits a stream into top-level forms, so that an input of any length needs memory for one form
//! only.
//!
//! A history in EDN or JSON is a sequence of maps, or one vector or list of them. [`Splitter`]
//! finds where each begins and ends by its brackets and quotes, and returns it with its line and
//! column. [`super::form`] parses the content.

use std::io::BufRead;

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place};
use super::form::{Malformed, Notation};

/// Bytes of one top-level JSON or EDN value.
pub const FORM_BYTES_MAX: usize = 256 << 20;

/// Cuts a stream into top-level forms.
pub struct Splitter<R> {
    input: R,
    notation: Notation,
    format: &'static str,
    place: Place,
    /// The bracket that closes the sequence that all forms are in, if they are in one.
    sequence: Option<u8>,
    started: bool,
    buffer: Vec<u8>,
}

/// A form's text and where it begins.
pub struct Piece<'a> {
    /// The text.
    pub text: &'a str,
    /// Where it begins.
    pub place: Place,
}

impl Piece<'_> {
    /// The error for a form of this piece that is not as it should be.
    pub(super) fn error(&self, format: &'static str, malformed: Malformed) -> ImportError {
        ImportError::new(format, self.place.after(self.text, malformed.at), malformed.expected)
    }
}

/// The bytes outside of strings that mean something for where a form ends, and line ends.
const MARKS: [bool; 256] = {
    let marks = b"{}[]()\";\\\n";
    let mut table = [false; 256];
    let mut at = 0;
    while at < marks.len() {
        table[marks[at] as usize] = true;
        at += 1;
    }
    table
};

enum LexerState {
    /// Brackets.
    Data,
    /// A string.
    Quotes,
    /// A string, just after a backslash.
    Escape,
    /// An EDN comment.
    Comment,
    /// Just after the backslash of an EDN character.
    Character,
}

impl<R: BufRead> Splitter<R> {
    /// Over `input`, in `notation`; `format` is for messages.
    pub fn new(input: R, notation: Notation, format: &'static str) -> Splitter<R> {
        let place = Place::START;
        Splitter {
            input,
            notation,
            format,
            place,
            sequence: None,
            started: false,
            buffer: Vec::new(),
        }
    }

    fn error(&self, place: Place, expected: &str) -> ImportError {
        ImportError::new(self.format, place, expected)
    }

    fn next_byte(&mut self) -> Result<Option<u8>, ImportError> {
        let available = self
            .input
            .fill_buf()
            .map_err(|error| ImportError::read(self.format, self.place, &error))?;
        Ok(available.first().copied())
    }

    fn consume(&mut self, byte: u8) {
        self.input.consume(1);
        self.place.pass(byte);
    }

    fn rest_of_line(&mut self) -> Result<(), ImportError> {
        while let Some(byte) = self.next_byte()?.filter(|byte| *byte != b'\n') {
            self.consume(byte);
        }
        Ok(())
    }

    /// The next form, or `None` at the end.
    pub fn next_piece(&mut self) -> Result<Option<Piece<'_>>, ImportError> {
        loop {
            let Some(byte) = self.next_byte()? else {
                if let Some(close) = self.sequence {
                    return Err(self.error(
                        self.place,
                        &format!("'{}' to close the history: the input ends early", close as char),
                    ));
                }
                return Ok(None);
            };
            match byte {
                b' ' | b'\t' | b'\r' | b'\n' | b',' | 0x0c => self.consume(byte),
                0xef | 0xbb | 0xbf if !self.started => self.consume(byte),
                0xc2 | 0xa0 => self.consume(byte),
                b';' if self.notation == Notation::Edn => self.rest_of_line()?,
                // Comments that people put into JSON, and the fences of Markdown.
                b'/' | b'`' => self.rest_of_line()?,
                b'#' if self.notation == Notation::Json => self.rest_of_line()?,
                b'[' | b'('
                    if !self.started && (byte == b'[' || self.notation == Notation::Edn) =>
                {
                    self.started = true;
                    self.sequence = Some(if byte == b'[' { b']' } else { b')' });
                    self.consume(byte);
                }
                _ if Some(byte) == self.sequence => {
                    self.sequence = None;
                    self.consume(byte);
                }
                b'{' | b'#' | b'[' | b'(' => {
                    self.started = true;
                    return self.piece().map(Some);
                }
                _ => return Err(self.error(self.place, "'{': an operation or history as a map")),
            }
        }
    }

    /// From an opening bracket to the one that closes it.
    fn piece(&mut self) -> Result<Piece<'_>, ImportError> {
        let begin = self.place;
        self.buffer.clear();
        let mut inside = LexerState::Data;
        let mut depth = 0usize;
        loop {
            let available = self
                .input
                .fill_buf()
                .map_err(|error| ImportError::read(self.format, self.place, &error))?;
            if available.is_empty() {
                return Err(self
                    .error(self.place, "the form begun here to be closed: the input ends early")
                    .begun(begin));
            }
            let mut used = 0;
            let mut done = false;
            let mut place = self.place;
            while let Some(&byte) = available.get(used) {
                if matches!(inside, LexerState::Data) && !MARKS[byte as usize] {
                    let plain =
                        available[used..].iter().take_while(|byte| !MARKS[**byte as usize]).count();
                    used += plain;
                    place.column = place.column.saturating_add(plain as u32);
                    continue;
                }
                used += 1;
                place.pass(byte);
                match inside {
                    LexerState::Data => match byte {
                        b'{' | b'[' | b'(' => depth += 1,
                        b'}' | b']' | b')' => {
                            depth = depth.saturating_sub(1);
                            if depth == 0 {
                                done = true;
                                break;
                            }
                        }
                        b'"' => inside = LexerState::Quotes,
                        b';' if self.notation == Notation::Edn => inside = LexerState::Comment,
                        b'\\' if self.notation == Notation::Edn => inside = LexerState::Character,
                        _ => {}
                    },
                    LexerState::Quotes => match byte {
                        b'"' => inside = LexerState::Data,
                        b'\\' => inside = LexerState::Escape,
                        _ => {}
                    },
                    LexerState::Escape => inside = LexerState::Quotes,
                    LexerState::Comment if byte == b'\n' => inside = LexerState::Data,
                    LexerState::Comment => {}
                    LexerState::Character => inside = LexerState::Data,
                }
            }
            self.place = place;
            self.buffer.extend_from_slice(&available[..used]);
            self.input.consume(used);
            if self.buffer.len() > FORM_BYTES_MAX {
                let expected = format!("forms of at most {} MiB", FORM_BYTES_MAX >> 20);
                return Err(self.error(begin, &expected));
            }
            if done {
                break;
            }
        }
        match std::str::from_utf8(&self.buffer) {
            Ok(text) => Ok(Piece { text, place: begin }),
            Err(error) => {
                let mut at = begin;
                self.buffer[..error.valid_up_to()].iter().for_each(|byte| at.pass(*byte));
                Err(ImportError::new(self.format, at, NOT_UTF8))
            }
        }
    }
}
