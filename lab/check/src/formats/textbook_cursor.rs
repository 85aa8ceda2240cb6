//! Reads the smallest parts of a line in textbook notation, such as `P1: --W(x)1[0,5]--> R(y)0`:
//! punctuation marks, names, values and times. [`super::textbook`] describes the notation.
//!
//! A [`Cursor`] is cheap to copy. To try a spelling, a parser reads from a copy, and keeps the copy
//! only if the spelling fits.
//!
//! *Filler* is what may stand between operations without any meaning: separators, markup, and the
//! dashes and arrows with which books draw a *time line*.
//!
//! The cursor reads a line whose punctuation has been made plain: `ｗ（ｘ）` has become `w(x)`. The
//! marks `——`, `……` and `、` of a Chinese keyboard remain, because each has two meanings.

use crate::formats::error::{ImportError, Place, found};
use crate::history::{Datum, NEVER, Time};

/// The name of the format, in errors and reports.
pub(super) const NAME: &str = "textbook";

/// The characters of filler. It has `]` but not `[`, because a `[` may also open the times of an
/// operation: see `skip_filler`.
const FILLER: &str = "-—_=>→~,、;.…|+*`$•]";

/// The words of filler: "then" in English and Chinese, and the arrows of LaTeX. A final space keeps
/// a word from matching the beginning of a longer one.
const FILLER_WORDS: [&str; 4] = ["then ", "然后", "\\rightarrow", "\\to "];

/// The marks between the start and the end of an operation. The first match is taken, so a longer
/// mark such as `...` must come before a shorter one such as `..`.
const TIME_SEPARATORS: [&str; 10] = [",", "、", "...", "..", "……", "…", "——", "--", "-", "~"];

/// This many characters are searched to see whether an operation comes next. Without a bound, a
/// long line could take quadratic time.
const LOOKAHEAD: usize = 64;

/// A position in a line. Every method skips the space after what it reads.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    /// The number of the line, from 1.
    pub(super) line: u32,
    /// The whole line as the user wrote it, for errors.
    original: &'a str,
    /// The whole line with plain punctuation. Its characters match `original` one to one.
    plain: &'a str,
    /// The unread end of `plain`, without leading space.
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

    /// Skips this many bytes, and returns them.
    pub(super) fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest.trim_start();
        taken
    }

    /// Skips the first of these marks that comes next, and returns whether there was one.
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
        // A `>` is an arrow only after a shaft, as in `->` and `=>`, while `→` has its own.
        let is_arrow = head.starts_with('→') || (has_shaft && head.starts_with('>'));
        if !is_arrow {
            return false;
        }
        self.rest = head;
        self.eat(&["→", ">"])
    }

    /// Skips all filler, and returns it.
    pub(super) fn skip_filler(&mut self) -> &'a str {
        let start = self.rest;
        while let Some(letter) = self.rest.chars().next() {
            // A bracket may also draw an operation's interval on a time line, as in `[--w(x,1)--]`.
            // Before a digit it opens the times instead, which must not be skipped.
            let is_drawn_bracket = letter == '[' && !self.is_at_times();
            if FILLER.contains(letter) || is_drawn_bracket {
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

    /// Reads a name or a number. A dash, a point or a slash belongs to it only before a letter or a
    /// digit, so `client-1` and `-5` are read whole, but `P1-->` ends before its time line. A
    /// Chinese keyboard gives `——` for an underscore.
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

    /// Reads a key or a value between brackets: a name, a number, or any text in quotes.
    pub(super) fn datum(&mut self) -> Option<Datum> {
        let closing_quote = match self.rest.chars().next()? {
            quote @ ('"' | '\'') => quote,
            _ => return Some(datum_of(&self.name()?)),
        };
        // Each of the two quotes takes one byte. Quoted text stays text, even `"1"` and `"nil"`.
        let length = self.rest[1..].find(closing_quote)?;
        let with_quotes = self.advance(length + 2);
        Some(Datum::text(&with_quotes[1..=length]))
    }

    /// Reads a value that no bracket closes, such as the `a` of `W(x)a`. Unlike a name, it must end
    /// where a time line or the next operation begins: in `W(x)a-R(y)0`, it is `a` and not `a-R`.
    pub(super) fn open_value(&mut self) -> Option<Datum> {
        if self.rest.starts_with(['"', '\'']) {
            return self.datum();
        }
        // A dash is a minus sign only directly before a digit.
        let mut unread = match self.rest.strip_prefix('-') {
            Some(digits) if digits.starts_with(|letter: char| letter.is_ascii_digit()) => digits,
            _ => self.rest,
        };
        // In `r(x) Ry0` the value is missing, and the next operation must not be taken for it.
        if !unread.starts_with(is_value_letter) || begins_another_part(unread) {
            return None;
        }
        let is_number = unread.starts_with(|letter: char| letter.is_ascii_digit());
        loop {
            unread = unread.trim_start_matches(is_value_letter);
            // These marks may join the parts of one value, as in `2.5` and `dark-red`. They may
            // also be filler, so the text after the mark decides.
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

    /// Reads the start and the end of an operation: `[0,10]`, `@0-10`, or `@5` for an instant.
    /// `None` if they are not whole numbers, or if their bracket is not closed.
    pub(super) fn times(&mut self) -> Option<(Time, Time)> {
        self.eat(&["@"]);
        let is_bracketed = self.eat(&["["]);
        let start = self.time()?;
        let mut end = start;
        let mut ahead = *self;
        // A separator without a time after it is left unread, because it is filler, as in `@5--`.
        if ahead.eat(&TIME_SEPARATORS)
            && let Some(time) = ahead.time()
        {
            end = time;
            *self = ahead;
        }
        // Times are whole numbers. `[1.5]` is refused because no `]` follows the 1. `@1.5` needs a
        // check of its own, or its point would be taken for filler.
        let has_fraction =
            self.rest.strip_prefix('.').is_some_and(|after| after.starts_with(char::is_numeric));
        let is_complete = if is_bracketed { self.eat(&["]"]) } else { !has_fraction };
        if is_complete { Some((start, end)) } else { None }
    }

    /// Reads one time. [`NEVER`] is refused, because it marks an unknown outcome.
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
/// and z. Its verb is the first letter: r, w, or the Chinese character for read or write.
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
    let is_letter_or_nil = value.len() == 1 || datum_of(value) == Datum::Nil;
    // Ordinary words have no digits, but many have three letters, such as `was` and `Red`. So if
    // the value is not a number, the verb must be a capital, and the key must be x, y or z.
    is_number || (is_letter_or_nil && verb.is_ascii_uppercase() && "xyz".contains(key))
}

/// Whether the text begins with an operation or with the name of a process, and so not with a
/// value.
fn begins_another_part(text: &str) -> bool {
    let near = text.char_indices().nth(LOOKAHEAD).map_or(text, |(end, _)| &text[..end]);
    let word = leading(near, char::is_alphanumeric);
    let after_word = without_index(&near[word.len()..]);
    // A `(` makes the word a verb, as in `R(y)`. A colon makes it a process, as in `P2:`.
    is_compact_operation(word) || after_word.trim_start().starts_with(['(', ':'])
}

/// The text without a leading index, such as the `_1` of `W_1(x)`. An underscore without digits
/// stays: in `a_R(x)` it is a time line.
fn without_index(text: &str) -> &str {
    let is_digit = |letter: char| letter.is_ascii_digit();
    match text.strip_prefix('_') {
        Some(index) if index.starts_with(is_digit) => index.trim_start_matches(is_digit),
        _ => text,
    }
}

/// Whether a character can be part of a value. Books write `⊥` and `∅` for nil.
fn is_value_letter(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '⊥' || letter == '∅'
}

fn datum_of(word: &str) -> Datum {
    if ["nil", "null", "none", "⊥", "∅"].iter().any(|nil| word.eq_ignore_ascii_case(nil)) {
        return Datum::Nil;
    }
    word.parse().map_or_else(|_| Datum::text(word), Datum::Int)
}
