//! Reads the smallest parts of a line in textbook notation: marks, names, values and times.

use crate::formats::error::{ImportError, Place, found};
use crate::history::{Datum, NEVER, Time};

/// The name of the format, in errors and reports.
pub(super) const NAME: &str = "textbook";

/// The marks that may stand between operations, as separators, as a time line, or as markup.
const FILLER: &str = "-—_=>→~,、;.…|+*`$•]";

/// The same, as words.
const FILLER_WORDS: [&str; 4] = ["then ", "然后", "\\rightarrow", "\\to "];

/// To see whether an operation comes next, this many characters are enough. It keeps the time for a
/// line linear.
const LOOKAHEAD: usize = 64;

/// The unread part of a line, without leading space.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) line: u32,
    /// The whole line as the user wrote it, for errors.
    original: &'a str,
    /// The whole line with plain marks.
    plain: &'a str,
    pub(super) rest: &'a str,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(line: u32, original: &'a str, plain: &'a str) -> Cursor<'a> {
        Cursor { line, original, plain, rest: plain.trim_start() }
    }

    /// An error at this place, which quotes the user's own text.
    pub(super) fn expected(&self, what: &str) -> ImportError {
        let column = self.plain[..self.plain.len() - self.rest.len()].chars().count();
        let unread: String = self.original.chars().skip(column).collect();
        let place = Place { line: self.line, column: column as u32 + 1 };
        ImportError::new(NAME, place, format!("{what}{}", found(&unread)))
    }

    /// Whether nothing but a comment is left.
    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty() || self.rest.starts_with('#') || self.rest.starts_with("//")
    }

    pub(super) fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest.trim_start();
        taken
    }

    /// Skips one of these marks, if it comes next.
    pub(super) fn eat(&mut self, marks: &[&str]) -> bool {
        let Some(mark) = marks.iter().find(|mark| self.rest.starts_with(**mark)) else {
            return false;
        };
        self.advance(mark.len());
        true
    }

    /// Skips an arrow to the right, of any length, if it comes next.
    pub(super) fn eat_arrow(&mut self) -> bool {
        let head = self.rest.trim_start_matches(['-', '—', '=', '~']);
        let has_shaft = head.len() < self.rest.len();
        if !(head.starts_with('→') || has_shaft && head.starts_with('>')) {
            return false;
        }
        self.rest = head;
        self.eat(&["→", ">"])
    }

    /// Skips what stands between operations, and returns it.
    pub(super) fn skip_filler(&mut self) -> &'a str {
        let start = self.rest;
        while let Some(letter) = self.rest.chars().next() {
            // A bracket may also draw an operation's interval on a time line.
            if FILLER.contains(letter) || letter == '[' && !self.is_at_times() {
                self.advance(letter.len_utf8());
            } else if !self.eat(&FILLER_WORDS) {
                break;
            }
        }
        &start[..start.len() - self.rest.len()]
    }

    /// The letters and digits that come next. They are not skipped.
    pub(super) fn peek_word(&self) -> &'a str {
        leading(self.rest, char::is_alphanumeric)
    }

    /// A name or a number. A dash, a point or a slash belongs to it only before a letter or a
    /// digit.
    pub(super) fn name(&mut self) -> Option<String> {
        let is_letter = |letter: char| is_value_letter(letter) || letter == '_';
        let mut unread = self.rest;
        loop {
            unread = unread.trim_start_matches(is_letter);
            match unread.strip_prefix(['-', '.', '/']).or_else(|| unread.strip_prefix("——")) {
                Some(after) if after.starts_with(is_letter) => unread = after,
                _ => break,
            }
        }
        let name = self.advance(self.rest.len() - unread.len());
        if name.is_empty() { None } else { Some(name.replace("——", "_")) }
    }

    /// A key or a value between brackets.
    pub(super) fn datum(&mut self) -> Option<Datum> {
        let closing_quote = match self.rest.chars().next()? {
            quote @ ('"' | '\'') => quote,
            _ => return Some(datum_of(&self.name()?)),
        };
        let length = self.rest[1..].find(closing_quote)?;
        Some(Datum::text(&self.advance(length + 2)[1..=length]))
    }

    /// A value that no bracket closes, as the `a` of `W(x)a`. It ends where a time line or the next
    /// operation begins.
    pub(super) fn open_value(&mut self) -> Option<Datum> {
        if self.rest.starts_with(['"', '\'']) {
            return self.datum();
        }
        let mut unread = match self.rest.strip_prefix('-') {
            Some(digits) if digits.starts_with(|letter: char| letter.is_ascii_digit()) => digits,
            _ => self.rest,
        };
        if !unread.starts_with(is_value_letter) || begins_another_part(unread) {
            return None;
        }
        let is_number = unread.starts_with(|letter: char| letter.is_ascii_digit());
        loop {
            unread = unread.trim_start_matches(is_value_letter);
            let Some(after) = unread.strip_prefix(['-', '.', '/', '_']) else { break };
            // Only digits continue a number, so that `1-read x 1` is a value, a dash and an
            // operation.
            let continues =
                after.starts_with(if is_number { char::is_numeric } else { is_value_letter });
            if !continues || begins_another_part(after) {
                break;
            }
            unread = after;
        }
        Some(datum_of(self.advance(self.rest.len() - unread.len())))
    }

    /// Whether the times of an operation come next.
    pub(super) fn is_at_times(&self) -> bool {
        match self.rest.strip_prefix('[') {
            Some(inside) => inside.trim_start().starts_with(|letter: char| letter.is_ascii_digit()),
            None => self.rest.starts_with('@'),
        }
    }

    /// `[0,10]`, `@0-10` or `@5`.
    pub(super) fn times(&mut self) -> Option<(Time, Time)> {
        self.eat(&["@"]);
        let is_bracketed = self.eat(&["["]);
        let start = self.time()?;
        let mut end = start;
        let mut ahead = *self;
        if ahead.eat(&[",", "、", "...", "..", "……", "…", "——", "--", "-", "~"])
            && let Some(time) = ahead.time()
        {
            end = time;
            *self = ahead;
        }
        let has_fraction =
            self.rest.strip_prefix('.').is_some_and(|after| after.starts_with(char::is_numeric));
        let is_complete = if is_bracketed { self.eat(&["]"]) } else { !has_fraction };
        is_complete.then_some((start, end))
    }

    fn time(&mut self) -> Option<Time> {
        let digits = leading(self.rest, |letter| letter.is_ascii_digit());
        self.advance(digits.len()).parse().ok().filter(|time| *time < NEVER)
    }
}

/// The longest beginning of the text whose characters are all wanted.
pub(super) fn leading(text: &str, is_wanted: impl Fn(char) -> bool) -> &str {
    &text[..text.len() - text.trim_start_matches(is_wanted).len()]
}

/// Whether a word is a whole operation without brackets: `Wx1`, or `Rxa` for the usual keys x, y
/// and z.
///
/// The key is one letter, so that words such as `Read1` or `Wait5` are not taken for operations.
pub(super) fn is_compact_operation(word: &str) -> bool {
    let mut letters = word.chars();
    let (Some(verb), Some(key)) = (letters.next(), letters.next()) else { return false };
    let value = letters.as_str();
    if value.is_empty() || !"rwRW读写".contains(verb) || !key.is_ascii_alphabetic() {
        return false;
    }
    let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
    let is_letter = value.len() == 1 || datum_of(value) == Datum::Nil;
    is_number || is_letter && verb.is_ascii_uppercase() && "xyz".contains(key)
}

/// Whether the text begins with an operation or with the name of a process, and so not with a
/// value.
fn begins_another_part(text: &str) -> bool {
    let near = text.char_indices().nth(LOOKAHEAD).map_or(text, |(end, _)| &text[..end]);
    let word = leading(near, char::is_alphanumeric);
    // In `a_R(x)` the underscore is a time line; in `W_1(x)` it marks an index.
    let after_word = &near[word.len()..];
    let index = after_word
        .strip_prefix('_')
        .map_or("", |after| leading(after, |letter| letter.is_ascii_digit()));
    let after = if index.is_empty() { after_word } else { &after_word[1 + index.len()..] };
    is_compact_operation(word) || after.trim_start().starts_with(['(', ':'])
}

fn is_value_letter(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '⊥' || letter == '∅'
}

fn datum_of(word: &str) -> Datum {
    if ["nil", "null", "none", "⊥", "∅"].iter().any(|nil| word.eq_ignore_ascii_case(nil)) {
        return Datum::Nil;
    }
    word.parse().map_or_else(|_| Datum::text(word), Datum::Int)
}
