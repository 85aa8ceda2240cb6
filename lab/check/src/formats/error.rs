//! Why an input cannot be read, and where.

/// A place in a text, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Line.
    pub line: u32,
    /// Column, in bytes. In textbook notation, which people type, it is in characters.
    pub column: u32,
}

impl Place {
    /// Where every text begins.
    pub(super) const START: Place = Place { line: 1, column: 1 };

    pub(super) fn pass(&mut self, byte: u8) {
        if byte == b'\n' {
            self.line = self.line.saturating_add(1);
            self.column = 1;
        } else {
            self.column = self.column.saturating_add(1);
        }
    }

    /// The place `offset` bytes into a text that begins here.
    pub(super) fn after(mut self, text: &str, offset: u32) -> Place {
        text.as_bytes().iter().take(offset as usize).for_each(|byte| self.pass(*byte));
        self
    }
}

/// Why an input could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {}, column {}: expected {expected}{}", place.line, place.column, shown_begin(begun))]
pub struct ImportError {
    /// The format it was read as.
    pub format: &'static str,
    /// Where.
    pub place: Place,
    /// What would have been right.
    pub expected: String,
    /// Where the form began that is not closed, if that is the trouble.
    pub begun: Option<Place>,
}

fn shown_begin(begun: &Option<Place>) -> String {
    begun
        .map(|at| format!(" (begun at line {}, column {})", at.line, at.column))
        .unwrap_or_default()
}

impl ImportError {
    pub(super) fn new(
        format: &'static str,
        place: Place,
        expected: impl Into<String>,
    ) -> ImportError {
        ImportError { format, place, expected: expected.into(), begun: None }
    }

    pub(super) fn read(format: &'static str, place: Place, error: &std::io::Error) -> ImportError {
        ImportError::new(format, place, format!("readable input ({error})"))
    }

    pub(super) fn begun(mut self, place: Place) -> ImportError {
        self.begun = Some(place);
        self
    }
}

/// An error quotes this many characters of the text that was not understood.
const QUOTED_CHARACTERS: usize = 40;

/// The end of an error: a line of its own that quotes the beginning of the text that was not
/// understood.
pub(super) fn found(unread: &str) -> String {
    let line = unread.lines().next().unwrap_or_default().trim_end();
    if line.is_empty() {
        return ",\nbut found the end of the line".to_owned();
    }
    let mut quoted = String::new();
    for letter in line.chars().take(QUOTED_CHARACTERS) {
        // A control character could command the terminal.
        quoted.push(if letter.is_control() { ' ' } else { letter });
    }
    let more = if line.chars().count() > QUOTED_CHARACTERS { "…" } else { "" };
    format!(",\nbut found \"{quoted}{more}\"")
}

/// What an operation expected to find, for an [`ImportError`].
pub(super) type Expected = String;
