//! The error for an input that cannot be read as a history.
//!
//! Every error has the same form, so that a user can find and fix the mistake in a large file:
//! `line 7, column 12: expected a process number`.

use super::options::OPERATIONS_MAX;

/// A position in the text of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The line, counted from 1.
    pub line: u32,
    /// The column, counted from 1, in bytes. In textbook notation, which people type, it is in
    /// characters.
    pub column: u32,
}

impl Place {
    pub(super) const START: Place = Place { line: 1, column: 1 };

    /// The first column of a line.
    pub(super) fn start_of(line: u32) -> Place {
        Place { line, column: 1 }
    }

    /// The place that is `offset` bytes after the start of a line.
    pub(super) fn in_line(line: u32, offset: usize) -> Place {
        Place { line, column: offset as u32 + 1 }
    }

    /// Moves past one byte of the text. The numbers saturate, since an input may have any length.
    pub(super) fn advance(&mut self, byte: u8) {
        if byte == b'\n' {
            self.line = self.line.saturating_add(1);
            self.column = 1;
        } else {
            self.column = self.column.saturating_add(1);
        }
    }

    /// The place after a text that begins here.
    pub(super) fn after(mut self, text: &[u8]) -> Place {
        for &byte in text {
            self.advance(byte);
        }
        self
    }
}

/// Why an input could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {}, column {}: expected {expected}{}", place.line, place.column, begun_note(begun))]
pub struct ImportError {
    /// The name of the format that the input was read as, or `unknown` if none was detected.
    pub format: &'static str,
    /// Where the mistake was found.
    pub place: Place,
    /// What should have been there, as a phrase that follows the word "expected".
    pub expected: String,
    /// If the input ends inside a value, where that value begins. `place` is then the end of the
    /// input, which does not help to find the bracket or quote that was never closed.
    pub begun: Option<Place>,
}

fn begun_note(begun: &Option<Place>) -> String {
    match begun {
        Some(place) => format!(" (begun at line {}, column {})", place.line, place.column),
        None => String::new(),
    }
}

impl ImportError {
    pub(super) fn new(
        format: &'static str,
        place: Place,
        expected: impl Into<String>,
    ) -> ImportError {
        ImportError { format, place, expected: expected.into(), begun: None }
    }

    pub(super) fn unreadable(
        format: &'static str,
        place: Place,
        error: &std::io::Error,
    ) -> ImportError {
        ImportError::new(format, place, format!("readable input ({error})"))
    }

    pub(super) fn too_many_operations(format: &'static str, place: Place) -> ImportError {
        ImportError::new(format, place, format!("at most {OPERATIONS_MAX} operations"))
    }
}

/// An error quotes this many characters: enough to find the text, and few enough for one line.
const QUOTED_CHARACTERS: usize = 40;

/// A suffix for an error's `expected` phrase. It quotes, on a line of its own, the beginning of
/// `unread`, the input from the mistake on:
///
/// ```text
/// line 1, column 1: expected a history,
/// but found "<html>"
/// ```
pub(super) fn found(unread: &str) -> String {
    format!(",\nbut found {}", quoted(unread))
}

/// The beginning of the first line of `unread`, in quotes.
pub(super) fn quoted(unread: &str) -> String {
    let line = unread.lines().next().unwrap_or_default().trim_end();
    if line.is_empty() {
        return "the end of the line".to_owned();
    }
    let mut quoted = String::new();
    for letter in line.chars().take(QUOTED_CHARACTERS) {
        // The error is printed to a terminal, which would obey control characters from the input.
        quoted.push(if letter.is_control() { ' ' } else { letter });
    }
    let more = if line.chars().count() > QUOTED_CHARACTERS { "…" } else { "" };
    format!("\"{quoted}{more}\"")
}

/// The error of a function that does not know its place in the input: a phrase that follows the
/// word "expected". The caller makes an [`ImportError`] of it.
pub(super) type Expected = String;
