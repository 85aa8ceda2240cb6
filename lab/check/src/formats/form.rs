//! Parses EDN and JSON, the notations of histories, into one kind of tree.
//!
//! `{:f :write, :value [1 nil]}` is `{"f": "write", "value": [1, null]}` in JSON. The two differ
//! little, so one recursive-descent parser reads both, in one pass.
//!
//! A value with everything inside it is a [`Form`], as Clojure calls it. Forms borrow from the
//! text, and know their offset in it, so that an importer can say "line 7, column 12: expected a
//! process number".
//!
//! The parser keeps only what a checker needs. It drops EDN's tags, and keeps characters and all
//! numbers other than 64-bit integers as text. It also accepts what editors and programs leave in a
//! file: no-break spaces, trailing commas, `NaN`, and Clojure's patterns such as `#"\d+"`.

use std::borrow::Cow;
use std::ops::Range;

use super::numbers;
use crate::history::Datum;

/// Levels of nesting in a history in JSON or EDN; this bounds the stack of the recursive parser.
pub(crate) const DEPTH_MAX: u32 = 64;

/// Values inside one top-level JSON or EDN value; this bounds the memory of the parser.
pub(crate) const FORMS_MAX: u32 = 20_000_000;

/// Any number of up to this many digits fits into an `i64`.
const SAFE_DIGITS: usize = 18;

/// The UTF-16 units that are the first half of a character.
const HIGH_SURROGATES: Range<u32> = 0xd800..0xdc00;

/// The syntax of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notation {
    /// Clojure's extensible data notation.
    Edn,
    /// JSON, as in RFC 8259.
    Json,
}

/// A parsed value, with all values inside it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Form<'a> {
    /// The offset in bytes at which the value begins in the parsed text.
    pub(crate) at: u32,
    /// The type and the content of the value.
    pub(crate) kind: Kind<'a>,
}

/// The type and the content of a [`Form`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind<'a> {
    /// EDN's `nil` or JSON's `null`.
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// A whole number that fits into 64 bits.
    Int(i64),
    /// Any other number, an EDN character such as `\a`, or a pattern, exactly as it is written.
    Other(&'a str),
    /// A string, with its escapes resolved.
    Text(Cow<'a, str>),
    /// An EDN keyword without its colon, or an EDN symbol.
    Word(&'a str),
    /// An array, vector, list or set. The offset of a set is that of the brace in its `#{`, so an
    /// importer can tell a set from a list by the byte at that offset.
    Seq(Vec<Form<'a>>),
    /// The keys and values of a map or an object, in the order of the text.
    Map(Vec<(Form<'a>, Form<'a>)>),
}

/// A mistake in a text, found by the parser or by an importer that reads its forms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Malformed {
    /// The offset of the mistake in the parsed text, in bytes.
    pub(crate) at: u32,
    /// What should have been there, as a phrase that follows the word "expected".
    pub(crate) expected: Cow<'static, str>,
}

impl Malformed {
    /// An error that says what was expected at the byte offset `at`.
    pub(crate) fn new(at: u32, expected: impl Into<Cow<'static, str>>) -> Malformed {
        Malformed { at, expected: expected.into() }
    }
}

impl<'a> Form<'a> {
    /// The value of a map's first key with this name. `None` if this is not a map.
    ///
    /// An importer looks up some twenty names in each operation. Inlined, each comparison with a
    /// constant name takes a few instructions instead of a call.
    #[inline(always)]
    pub(crate) fn get(&self, name: &str) -> Option<&Form<'a>> {
        for (key, value) in self.map()? {
            if key.name() == Some(name) {
                return Some(value);
            }
        }
        None
    }

    /// Like [`Form::get`], but a value of nil counts as missing.
    #[inline(always)]
    pub(crate) fn get_some(&self, name: &str) -> Option<&Form<'a>> {
        self.get(name).filter(|form| !matches!(form.kind, Kind::Nil))
    }

    /// The text of a keyword, a symbol or a string, so that `:read` and `"read"` are the same.
    pub(crate) fn name(&self) -> Option<&str> {
        match &self.kind {
            Kind::Word(word) => Some(word),
            Kind::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The value of a whole number that fits into 64 bits.
    pub(crate) fn int(&self) -> Option<i64> {
        match self.kind {
            Kind::Int(int) => Some(int),
            _ => None,
        }
    }

    /// Like [`Form::int`], but also accepts the quotes that a spreadsheet or a script may add.
    pub(super) fn whole_number(&self) -> Option<i64> {
        self.int().or_else(|| self.name()?.trim().parse().ok())
    }

    /// Like [`Form::whole_number`], but `None` for a negative number.
    pub(super) fn unsigned_number(&self) -> Option<u64> {
        u64::try_from(self.whole_number()?).ok()
    }

    /// The value of `true` or `false`.
    pub(crate) fn bool(&self) -> Option<bool> {
        match self.kind {
            Kind::Bool(bool) => Some(bool),
            _ => None,
        }
    }

    /// The members of a vector, list or set.
    pub(crate) fn seq(&self) -> Option<&[Form<'a>]> {
        match &self.kind {
            Kind::Seq(forms) => Some(forms),
            _ => None,
        }
    }

    /// The keys and values of a map, in the order of the text.
    pub(crate) fn map(&self) -> Option<&[(Form<'a>, Form<'a>)]> {
        match &self.kind {
            Kind::Map(pairs) => Some(pairs),
            _ => None,
        }
    }

    /// An error at this form, which says what was expected instead.
    pub(crate) fn expected(&self, what: impl Into<Cow<'static, str>>) -> Malformed {
        Malformed::new(self.at, what)
    }
}

/// Parses a text that holds exactly one form.
pub(crate) fn parse(text: &str, notation: Notation) -> Result<Form<'_>, Malformed> {
    let mut parser = Parser::new(text, notation);
    let form = parser.form(0)?;
    parser.skip_space(0)?;
    if parser.peek().is_some() {
        return Err(parser.expected("nothing more after the form"));
    }
    Ok(form)
}

/// Parses the form at the beginning of `text`, and ignores the rest.
pub(super) fn parse_first(text: &str, notation: Notation) -> Result<Form<'_>, Malformed> {
    Parser::new(text, notation).form(0)
}

/// The state of parsing one text. A method with the name of a construct, such as `map` or `string`,
/// starts at that construct's first byte, and stops after its last. Its parameter `depth` is the
/// number of forms around the construct.
struct Parser<'a> {
    text: &'a str,
    /// The offset of the next unread byte.
    at: usize,
    notation: Notation,
    /// The number of forms so far, which `FORMS_MAX` limits.
    form_count: u32,
    /// A stack with the members of all open sequences, so that each sequence is allocated once,
    /// when its length is known.
    members: Vec<Form<'a>>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, notation: Notation) -> Parser<'a> {
        Parser { text, at: 0, notation, form_count: 0, members: Vec::new() }
    }

    fn expected(&self, what: impl Into<Cow<'static, str>>) -> Malformed {
        Malformed::new(self.at as u32, what)
    }

    fn is_json(&self) -> bool {
        self.notation == Notation::Json
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn peek_second(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at + 1).copied()
    }

    /// Skips `byte` if it comes next, and returns whether it did.
    fn eat(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        if is_next {
            self.at += 1;
        }
        is_next
    }

    /// Skips `byte`, which must come next. `what` describes it for the error.
    fn require(&mut self, byte: u8, what: &'static str) -> Result<(), Malformed> {
        if self.eat(byte) { Ok(()) } else { Err(self.expected(what)) }
    }

    /// Skips space and, in EDN, commas, comments and the forms that `#_` discards.
    #[inline(always)]
    fn skip_space(&mut self, depth: u32) -> Result<(), Malformed> {
        // Programs write one space at most.
        self.eat(b' ');
        match self.peek() {
            Some(b'"' | b'0'..=b':' | b'A'..=b'~') => Ok(()),
            Some(b',') if self.is_json() => Ok(()),
            _ => self.skip_any_space(depth),
        }
    }

    fn skip_any_space(&mut self, depth: u32) -> Result<(), Malformed> {
        while let Some(byte) = self.peek() {
            match (byte, self.notation) {
                // 0x0c is a form feed.
                (b' ' | b'\t' | b'\n' | b'\r', _) | (b',' | b'\x0c', Notation::Edn) => self.at += 1,
                // The two bytes of a no-break space in UTF-8.
                (0xc2, _) if self.peek_second() == Some(0xa0) => self.at += 2,
                (b';', Notation::Edn) => {
                    while self.peek().is_some_and(|byte| byte != b'\n') {
                        self.at += 1;
                    }
                }
                (b'#', Notation::Edn) if self.peek_second() == Some(b'_') => {
                    self.at += 2;
                    // The discarded form must be parsed to find its end. It counts as nested, so
                    // that a long chain of `#_` cannot overflow the stack.
                    self.form(depth + 1)?;
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// The form inside a collection that begins at the next byte. Most are short integers or
    /// strings without escapes, which are parsed here without a call.
    #[inline(always)]
    fn member(&mut self, depth: u32) -> Result<Form<'a>, Malformed> {
        let start = self.at;
        if depth <= DEPTH_MAX && self.form_count < FORMS_MAX {
            let kind = if self.eat(b'"') {
                let text = self.unescaped_run();
                self.eat(b'"').then_some(Kind::Text(Cow::Borrowed(text)))
            } else {
                self.short_integer().map(Kind::Int)
            };
            if let Some(kind) = kind {
                self.form_count += 1;
                return Ok(Form { at: start as u32, kind });
            }
            self.at = start;
        }
        self.form(depth)
    }

    /// Any form, after optional space.
    fn form(&mut self, depth: u32) -> Result<Form<'a>, Malformed> {
        // All recursion passes through here, so no input can overflow the stack.
        if depth > DEPTH_MAX {
            return Err(self.expected(format!("at most {DEPTH_MAX} levels of nesting")));
        }
        self.form_count += 1;
        if self.form_count > FORMS_MAX {
            return Err(self.expected(format!("at most {FORMS_MAX} values in one form")));
        }
        self.skip_space(depth)?;
        let at = self.at as u32;
        let kind = match self.peek() {
            None => return Err(self.expected("a value, not the end of the input")),
            Some(b'{') => self.map(depth)?,
            Some(b'[') => self.sequence(b']', depth)?,
            Some(b'"') => Kind::Text(self.string()?),
            Some(b'(') if !self.is_json() => self.sequence(b')', depth)?,
            Some(b'#') if !self.is_json() => return self.set_or_tagged(depth),
            Some(b'\\') if !self.is_json() => self.character(),
            Some(_) => self.atom()?,
        };
        Ok(Form { at, kind })
    }

    /// A form that starts with `#`: a set, a pattern, a constant, or the form after a tag.
    fn set_or_tagged(&mut self, depth: u32) -> Result<Form<'a>, Malformed> {
        let start = self.at;
        self.at += 1;
        match self.peek() {
            Some(b'{') => {
                let at = self.at as u32;
                return Ok(Form { at, kind: self.sequence(b'}', depth)? });
            }
            Some(b'"') => self.skip_pattern()?,
            // `##NaN`, `##Inf`, or a variable such as `#'name`.
            Some(b'#' | b'\'') => self.skip_to_delimiter(),
            _ => return self.tagged(depth),
        }
        Ok(Form { at: start as u32, kind: Kind::Other(&self.text[start..self.at]) })
    }

    /// The quoted part of a pattern, whose escapes are those of regular expressions.
    fn skip_pattern(&mut self) -> Result<(), Malformed> {
        self.at += 1;
        self.unescaped_run();
        while self.eat(b'\\') {
            self.at += self.text[self.at..].chars().next().map_or(0, char::len_utf8);
            self.unescaped_run();
        }
        self.require(b'"', "a closing '\"'")
    }

    fn tagged(&mut self, depth: u32) -> Result<Form<'a>, Malformed> {
        // Skip the tag's name. A tag counts as a level of nesting, so that a long chain of tags
        // cannot overflow the stack.
        self.skip_to_delimiter();
        self.form(depth + 1)
    }

    /// EDN's `\a` or `\newline`.
    fn character(&mut self) -> Kind<'a> {
        let start = self.at;
        self.at += 1;
        // The first character after the backslash is taken even if it is a delimiter, as in `\(`.
        // At the end of the text there is none to skip.
        self.at += self.text[self.at..].chars().next().map_or(0, char::len_utf8);
        self.skip_to_delimiter();
        Kind::Other(&self.text[start..self.at])
    }

    /// An array, vector, list or set that ends with the bracket `close`.
    fn sequence(&mut self, close: u8, depth: u32) -> Result<Kind<'a>, Malformed> {
        self.at += 1;
        // The members below this position belong to the sequences around this one.
        let first = self.members.len();
        loop {
            self.skip_space(depth)?;
            if self.eat(close) {
                break;
            }
            if self.peek().is_none() {
                return Err(self.expected(format!("'{}'", close as char)));
            }
            // JSON needs a comma between members. In EDN, commas were skipped as space.
            let follows_member = self.members.len() > first;
            if self.is_json() && follows_member {
                self.require(b',', "',' or ']'")?;
                self.skip_space(depth)?;
                // Accept a trailing comma.
                if self.eat(close) {
                    break;
                }
            }
            let member = self.member(depth + 1)?;
            self.members.push(member);
        }
        Ok(Kind::Seq(self.members.drain(first..).collect()))
    }

    fn map(&mut self, depth: u32) -> Result<Kind<'a>, Malformed> {
        self.at += 1;
        // A top-level map is usually an operation, and most operations have at most 8 fields. Room
        // for those avoids a reallocation. Nothing is known about the size of a nested map.
        let mut entries = Vec::with_capacity(if depth == 0 { 8 } else { 0 });
        loop {
            self.skip_space(depth)?;
            if self.eat(b'}') {
                break;
            }
            if self.peek().is_none() {
                return Err(self.expected("'}'"));
            }
            if self.is_json() && !entries.is_empty() {
                self.require(b',', "',' or '}'")?;
                self.skip_space(depth)?;
                // Accept a trailing comma.
                if self.eat(b'}') {
                    break;
                }
            }
            if self.is_json() && self.peek() != Some(b'"') {
                return Err(self.expected("a name in quotes"));
            }
            let key = self.member(depth + 1)?;
            self.skip_space(depth)?;
            if self.is_json() {
                self.require(b':', "':'")?;
            }
            self.skip_space(depth)?;
            // `form` would refuse the brace too, but without saying that a key lacks its value.
            if self.peek() == Some(b'}') {
                return Err(self.expected("a value for the key before"));
            }
            let value = self.member(depth + 1)?;
            entries.push((key, value));
        }
        Ok(Kind::Map(entries))
    }

    /// A string in quotes. It is copied only if it has an escape.
    fn string(&mut self) -> Result<Cow<'a, str>, Malformed> {
        self.at += 1;
        let start = self.unescaped_run();
        if self.eat(b'"') {
            return Ok(Cow::Borrowed(start));
        }
        let mut string = start.to_string();
        while self.eat(b'\\') {
            string.push(self.escape()?);
            string.push_str(self.unescaped_run());
        }
        self.require(b'"', "a closing '\"'")?;
        Ok(Cow::Owned(string))
    }

    /// The part of a string up to the next quote or backslash.
    #[inline(always)]
    fn unescaped_run(&mut self) -> &'a str {
        let rest = &self.text[self.at..];
        let length = rest.bytes().position(|byte| byte == b'"' || byte == b'\\');
        let run = &rest[..length.unwrap_or(rest.len())];
        self.at += run.len();
        run
    }

    /// The part of an escape after its backslash.
    fn escape(&mut self) -> Result<char, Malformed> {
        let character = match self.peek() {
            Some(b'n') => '\n',
            Some(b't') => '\t',
            Some(b'r') => '\r',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(byte @ (b'"' | b'\\' | b'/')) => byte as char,
            Some(b'u') => return self.unicode_escape(),
            Some(_) => return Err(self.expected("an escape: one of n t r b f u \" \\ /")),
            None => return Err(self.expected("an escape")),
        };
        self.at += 1;
        Ok(character)
    }

    /// `u` and a UTF-16 unit in hexadecimal, such as `u00e9` for é.
    fn unicode_escape(&mut self) -> Result<char, Malformed> {
        self.at += 1;
        let mut code = self.hex_unit()?;
        // A character beyond U+FFFF is written as two escapes, its *halves*. Each holds ten bits of
        // the character's distance from U+10000. The second half is not validated, because any ten
        // bits give a valid character.
        let has_second_escape = self.peek() == Some(b'\\') && self.peek_second() == Some(b'u');
        if HIGH_SURROGATES.contains(&code) && has_second_escape {
            self.at += 2;
            let high_bits = code & 0x3ff;
            let low_bits = self.hex_unit()? & 0x3ff;
            code = 0x10000 + (high_bits << 10) + low_bits;
        }
        // A lone half is not a character, so a Rust string cannot hold it.
        Ok(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn hex_unit(&mut self) -> Result<u32, Malformed> {
        // If the text ends early, the empty digits fail to parse below.
        let digits = self.text.get(self.at..self.at + 4).unwrap_or_default();
        let Ok(unit) = u32::from_str_radix(digits, 16) else {
            return Err(self.expected("four hexadecimal digits"));
        };
        self.at += 4;
        Ok(unit)
    }

    /// A fast path for the most common form in a history: a few digits before a usual delimiter.
    /// For anything else it returns `None` without moving, and `atom` parses the number.
    #[inline(always)]
    fn short_integer(&mut self) -> Option<i64> {
        let (number, rest) = leading_integer(&self.text.as_bytes()[self.at..])?;
        // The number must end after these digits. That leaves `1.5` to `atom`, and also a number
        // with more than `SAFE_DIGITS` digits.
        if !matches!(rest.first(), Some(b',' | b' ' | b']' | b'}' | b'\n')) {
            return None;
        }
        self.at = self.text.len() - rest.len();
        Some(number)
    }

    /// A form without brackets or quotes: a constant, a number, a keyword or a symbol.
    fn atom(&mut self) -> Result<Kind<'a>, Malformed> {
        let start = self.at;
        self.skip_to_delimiter();
        let atom = &self.text[start..self.at];
        match (atom, self.notation) {
            ("true", _) => Ok(Kind::Bool(true)),
            ("false", _) => Ok(Kind::Bool(false)),
            // JSON's `null` is accepted in EDN too. As a symbol it would be an ordinary value, and
            // a read of it would be reported as returning a value that nobody wrote.
            ("nil", Notation::Edn) | ("null", _) => Ok(Kind::Nil),
            _ if is_number(atom) => Ok(number(atom)),
            // Python writes these into JSON.
            ("NaN" | "Infinity" | "-Infinity", Notation::Json) => Ok(Kind::Other(atom)),
            // The first byte was a delimiter, such as a stray closing bracket.
            ("", _) => Err(self.expected("a value")),
            (_, Notation::Edn) => Ok(Kind::Word(atom.strip_prefix(':').unwrap_or(atom))),
            (_, Notation::Json) => {
                let what = "a value: a string, number, true, false, null, array or object";
                Err(Malformed::new(start as u32, what))
            }
        }
    }

    fn skip_to_delimiter(&mut self) {
        while let Some(byte) = self.peek() {
            let is_delimiter = match byte {
                // The range is the space and the control characters below it, such as a line feed.
                ..=b' ' | b',' | b';' | b'(' | b')' | b'[' | b']' | b'{' | b'}' | b'"' => true,
                // A no-break space.
                0xc2 => self.peek_second() == Some(0xa0),
                // In JSON a colon separates a name from its value. In EDN it is part of a keyword.
                b':' => self.is_json(),
                _ => false,
            };
            if is_delimiter {
                break;
            }
            self.at += 1;
        }
    }
}

/// The number that the first digits spell, up to [`SAFE_DIGITS`] of them, and the bytes after those.
/// `None` if there is no digit.
#[inline(always)]
pub(super) fn leading_integer(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (mut number, mut length) = (0, 0);
    while length < SAFE_DIGITS
        && let Some(digit @ b'0'..=b'9') = bytes.get(length)
    {
        number = number * 10 + i64::from(digit - b'0');
        length += 1;
    }
    (length > 0).then(|| (number, &bytes[length..]))
}

/// Whether an atom starts like a number. The rest is not checked, because `number` keeps anything
/// other than a 64-bit integer as text: `1.5`, `1/2` or `0x1F`.
fn is_number(atom: &str) -> bool {
    matches!(atom.as_bytes(), [b'0'..=b'9', ..] | [b'-' | b'+', b'0'..=b'9', ..])
}

fn number(atom: &str) -> Kind<'_> {
    let whole = atom.parse().ok().or_else(|| numbers::canonical(atom)?.parse().ok());
    whole.map_or(Kind::Other(atom), Kind::Int)
}

/// Converts a form to a key, a value or a process's name. A `Datum` is only nil, a boolean, an
/// integer or a text, so everything else becomes a text.
pub(super) fn datum(form: &Form<'_>) -> Datum {
    match &form.kind {
        Kind::Nil => Datum::Nil,
        Kind::Bool(bool) => Datum::Bool(*bool),
        Kind::Int(int) => Datum::Int(*int),
        Kind::Other(text) if let Some(number) = numbers::canonical(text) => Datum::text(number),
        Kind::Other(text) | Kind::Word(text) => Datum::text(*text),
        Kind::Text(text) => Datum::text(&**text),
        Kind::Seq(_) | Kind::Map(_) => Datum::text(normalized_text(form)),
    }
}

/// A form as a text that does not depend on spaces, commas or the order of fields, so that `[1,2]`
/// and `[1 2]` are the same key or value.
fn normalized_text(form: &Form<'_>) -> String {
    match &form.kind {
        Kind::Seq(members) => {
            let texts: Vec<String> = members.iter().map(normalized_text).collect();
            format!("[{}]", texts.join(" "))
        }
        Kind::Map(entries) => {
            let mut texts: Vec<String> = entries
                .iter()
                .map(|(key, value)| format!("{} {}", normalized_text(key), normalized_text(value)))
                .collect();
            texts.sort_unstable();
            format!("{{{}}}", texts.join(" "))
        }
        // Without its quotes, `["1"]` would equal `[1]`.
        Kind::Text(text) => format!("{text:?}"),
        _ => datum(form).to_string(),
    }
}
