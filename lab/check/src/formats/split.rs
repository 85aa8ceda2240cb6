//! Splits a JSON or EDN stream into its top-level values, so that an input of any length needs
//! memory for one value only.
//!
//! A history is a series of maps. They may simply follow one another, or all be inside one
//! *enclosing* vector or list. A [`Splitter`] steps into that, and returns the text of each map as
//! a [`Piece`]. It finds the end of a piece by counting the brackets outside of strings and
//! comments, and checks nothing else. [`super::form`] parses the content.

use std::io::BufRead;

use super::encoding::NOT_UTF8;
use super::error::{ImportError, Place, quoted};
use super::form::{Malformed, Notation};

/// Bytes of one top-level JSON or EDN value. Without a limit, one missing bracket would load the
/// rest of the input into memory.
pub(crate) const FORM_BYTES_MAX: usize = 256 << 20;

/// Cuts a stream into the texts of its top-level values.
pub(crate) struct Splitter<R> {
    input: R,
    notation: Notation,
    format: &'static str,
    /// The place of the next unread byte.
    place: Place,
    /// The bracket that closes the enclosing vector or list, while the splitter is inside one.
    enclosing_bracket: Option<u8>,
    /// Whether the enclosing vector or list, or a piece, has begun. After that, a `[` begins a
    /// piece, because only the first bracket of the input can enclose the whole history.
    has_started: bool,
    /// The text of the current piece.
    buffer: Vec<u8>,
}

/// The text of one top-level value.
pub(crate) struct Piece<'a> {
    /// The text up to and including the closing bracket.
    pub(crate) text: &'a str,
    /// Where the text begins in the input.
    pub(crate) place: Place,
}

impl Piece<'_> {
    /// Converts an error at an offset in this piece to one with a line and column of the input.
    pub(super) fn error(&self, format: &'static str, malformed: Malformed) -> ImportError {
        // An offset lies inside the piece or at its end. The `min` only guards against a panic.
        let offset = self.text.len().min(malformed.at as usize);
        let place = self.place.after(&self.text.as_bytes()[..offset]);
        let mut expected = malformed.expected.into_owned();
        // A message that says "instead of" has named the form already.
        if let Some(rest) = self.text.get(offset..).filter(|rest| !rest.is_empty())
            && !expected.contains("instead of")
        {
            expected += &format!("; found {}", quoted(rest));
        }
        ImportError::new(format, place, expected)
    }
}

impl<R: BufRead> Splitter<R> {
    /// A splitter at the start of `input`. `format` is the name of the format, for errors.
    pub(crate) fn new(input: R, notation: Notation, format: &'static str) -> Splitter<R> {
        Splitter {
            input,
            notation,
            format,
            place: Place::START,
            enclosing_bracket: None,
            has_started: false,
            buffer: Vec::new(),
        }
    }

    /// The next top-level value, or `None` at the end of the input.
    pub(crate) fn next_piece(&mut self) -> Result<Option<Piece<'_>>, ImportError> {
        let is_edn = self.notation == Notation::Edn;
        while let Some(byte) = self.peek()? {
            match byte {
                // A comma is space in EDN, and separates the members of an enclosing array in JSON.
                b' ' | b'\t' | b'\r' | b'\n' | b'\x0c' | b',' => self.consume(byte),
                // Editors and web pages put a no-break space for a space. Only one byte is peeked
                // at a time, so each of its two bytes is skipped by itself.
                0xc2 | 0xa0 => self.consume(byte),
                // A semicolon starts a comment in EDN.
                b';' if is_edn => self.skip_line()?,
                // People paste histories with `//` comments and with the code fences of Markdown.
                // No piece starts with a slash or a backtick, so the first byte is enough.
                b'/' | b'`' => self.skip_line()?,
                // People also put `#` comments into JSON. In EDN, `#` starts a form instead.
                b'#' if !is_edn => self.skip_line()?,
                b'[' if !self.has_started => self.enter_sequence(byte, b']'),
                // Only EDN has lists in parentheses.
                b'(' if !self.has_started && is_edn => self.enter_sequence(byte, b')'),
                _ if Some(byte) == self.enclosing_bracket => {
                    self.enclosing_bracket = None;
                    self.consume(byte);
                }
                // In EDN a tag may precede the map, as in `#jepsen.history.Op{..}`. A vector or
                // list is a piece too: the checker dbcop writes an array for each session. The
                // parser or the importer refuses a piece that does not belong.
                b'{' | b'#' | b'[' | b'(' => {
                    self.has_started = true;
                    return self.read_piece().map(Some);
                }
                _ => return Err(self.error(self.place, "'{': an operation or history as a map")),
            }
        }
        // A truncated file must not pass for a shorter history.
        if let Some(bracket) = self.enclosing_bracket {
            let bracket = bracket as char;
            let expected = format!("'{bracket}' to close the history: the input ends early");
            return Err(self.error(self.place, &expected));
        }
        Ok(None)
    }

    fn enter_sequence(&mut self, opening: u8, closing: u8) {
        self.has_started = true;
        self.enclosing_bracket = Some(closing);
        self.consume(opening);
    }

    /// Reads up to the bracket that closes the next opening bracket.
    fn read_piece(&mut self) -> Result<Piece<'_>, ImportError> {
        let start = self.place;
        self.buffer.clear();
        let mut scanner = Scanner::new(self.notation, start);
        while !scanner.is_done {
            let available = self
                .input
                .fill_buf()
                .map_err(|error| ImportError::unreadable(self.format, self.place, &error))?;
            if available.is_empty() {
                let expected = "the form begun here to be closed: the input ends early";
                return Err(ImportError { begun: Some(start), ..self.error(self.place, expected) });
            }
            let used = scanner.scan(available);
            self.buffer.extend_from_slice(&available[..used]);
            self.input.consume(used);
            self.place = scanner.place;
            if self.buffer.len() > FORM_BYTES_MAX {
                let expected = format!("forms of at most {} MiB", FORM_BYTES_MAX >> 20);
                return Err(self.error(start, &expected));
            }
        }
        match std::str::from_utf8(&self.buffer) {
            Ok(text) => Ok(Piece { text, place: start }),
            Err(error) => {
                let place = start.after(&self.buffer[..error.valid_up_to()]);
                Err(self.error(place, NOT_UTF8))
            }
        }
    }

    fn peek(&mut self) -> Result<Option<u8>, ImportError> {
        match self.input.fill_buf() {
            Ok(available) => Ok(available.first().copied()),
            Err(error) => Err(ImportError::unreadable(self.format, self.place, &error)),
        }
    }

    /// Moves past `byte`, which `peek` has just returned.
    fn consume(&mut self, byte: u8) {
        self.input.consume(1);
        self.place.advance(byte);
    }

    fn skip_line(&mut self) -> Result<(), ImportError> {
        while let Some(byte) = self.peek()?
            && byte != b'\n'
        {
            self.consume(byte);
        }
        Ok(())
    }

    fn error(&self, place: Place, expected: &str) -> ImportError {
        ImportError::new(self.format, place, expected)
    }
}

/// For each byte, whether it needs a closer look, unless it follows a backslash: it may open or
/// close a bracket, begin or end a string, a comment or an EDN character, or end a line. All other bytes
/// are *plain*, and only move the column.
const IS_SIGNIFICANT: [bool; 256] = {
    let significant = b"{}[]()\";\\\n";
    let mut table = [false; 256];
    let mut i = 0;
    while i < significant.len() {
        table[significant[i] as usize] = true;
        i += 1;
    }
    table
};

/// What the next byte is a part of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    /// The text outside of strings, comments and characters. Only here do brackets count.
    Data,
    String,
    /// The byte after a backslash in a string.
    Escape,
    /// An EDN comment, from a semicolon to the end of the line.
    Comment,
    /// The byte after the backslash of an EDN character, such as `\]`.
    Character,
}

/// Finds the end of one piece, whose bytes may arrive in several buffers.
struct Scanner {
    notation: Notation,
    context: Context,
    /// The number of open brackets. Their kinds are not compared; the parser does that.
    depth: usize,
    /// The place of the next byte.
    place: Place,
    /// Whether the piece's closing bracket has been scanned.
    is_done: bool,
}

impl Scanner {
    fn new(notation: Notation, place: Place) -> Scanner {
        Scanner { notation, context: Context::Data, depth: 0, place, is_done: false }
    }

    /// Scans the next bytes of the input, and returns how many of them belong to the piece.
    #[inline]
    fn scan(&mut self, bytes: &[u8]) -> usize {
        let mut used = 0;
        while !self.is_done {
            // Most bytes are plain, so runs of them are skipped without the state machine.
            if !matches!(self.context, Context::Escape | Context::Character) {
                let rest = &bytes[used..];
                let significant = rest.iter().position(|&byte| IS_SIGNIFICANT[byte as usize]);
                let run = significant.unwrap_or(rest.len());
                used += run;
                self.place.column = self.place.column.saturating_add(run as u32);
            }
            let Some(&byte) = bytes.get(used) else { break };
            used += 1;
            self.place.advance(byte);
            self.step(byte);
        }
        used
    }

    /// Updates the depth and the context. The byte after a backslash is passed over, so that `\"`
    /// does not end a string, and EDN's character `\]` does not close a bracket.
    #[inline]
    fn step(&mut self, byte: u8) {
        let is_edn = self.notation == Notation::Edn;
        match (self.context, byte) {
            (Context::Data, b'{' | b'[' | b'(') => self.depth += 1,
            (Context::Data, b'}' | b']' | b')') => {
                // A piece that starts with a tag can meet a closing bracket first, as in `#tag]`.
                // It ends there, and the parser reports the mistake.
                self.depth = self.depth.saturating_sub(1);
                self.is_done = self.depth == 0;
            }
            (Context::Data, b'"') | (Context::Escape, _) => self.context = Context::String,
            (Context::Data, b';') if is_edn => self.context = Context::Comment,
            (Context::Data, b'\\') if is_edn => self.context = Context::Character,
            (Context::String, b'\\') => self.context = Context::Escape,
            (Context::String, b'"') | (Context::Comment, b'\n') | (Context::Character, _) => {
                self.context = Context::Data;
            }
            _ => {}
        }
    }
}
