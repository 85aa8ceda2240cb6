//! Reads one operation of textbook notation, in any of the *spellings* of courses and books:
//! `w(x,1)`, `write x 1`, `Wx1`, `x.write(1)` or `x := 1`. [`super::textbook`] describes the rest
//! of the notation.
//!
//! The *verb* is the word for read or write, and an *index* may follow it, as in `W1(x)a`.
//! `Mapping` has the verbs that the user has declared with `--map`.
//!
//! Each spelling has a function that returns `None` if the text is not in that spelling. None of
//! them guesses, because a misread operation would change the verdict. A read without its value, or
//! a word that only resembles an operation, is in no spelling, and the caller reports it.

use super::textbook_cursor::{Cursor, is_compact_operation, leading};
use crate::formats::function::{Function, Mapping};
use crate::history::Datum;

/// The replies that say no more than that an operation has succeeded.
const ACKNOWLEDGEMENTS: [&str; 6] = ["ok", "ack", "done", "void", "success", "成功"];

/// A read or a write, as it is written.
pub(super) struct ReadOrWrite {
    /// `Read`, `Write`, or `Ignore` for an operation that the user has chosen to skip.
    pub(super) function: Function,
    /// The `1` of `W1(x)a`, which names the process in most books.
    pub(super) index: Option<String>,
    /// `None` in a history of one register that has no name, as in `write(1)`.
    pub(super) key: Option<Datum>,
    /// The value that is written, or that the read returned.
    pub(super) value: Datum,
}

/// The parser of one spelling. It may leave the cursor anywhere if it returns `None`.
type Spelling = fn(&mut Cursor<'_>, &Mapping) -> Option<ReadOrWrite>;

impl ReadOrWrite {
    /// Reads the operation that comes next. If there is none, the cursor does not move.
    pub(super) fn parse(line: &mut Cursor<'_>, mapping: &Mapping) -> Option<ReadOrWrite> {
        // The first spelling that fits wins. `compact` must precede the two spellings that begin
        // with a key. Otherwise the two operations `Wx1-y.read(0)` would be one read of the key
        // `Wx1-y`.
        let spellings: [Spelling; 5] =
            [with_brackets, with_spaces, compact, as_method, as_assignment];
        for spelling in spellings {
            let mut ahead = *line;
            if let Some(operation) = spelling(&mut ahead, mapping) {
                *line = ahead;
                return Some(operation);
            }
        }
        None
    }

    fn new(function: Function, key: Datum, value: Datum) -> ReadOrWrite {
        ReadOrWrite { function, index: None, key: Some(key), value }
    }
}

fn is_acknowledgement(word: &str) -> bool {
    ACKNOWLEDGEMENTS.iter().any(|known| word.eq_ignore_ascii_case(known))
}

/// Skips a reply such as `=> ok`, and returns whether one came next.
pub(super) fn skip_acknowledgement(line: &mut Cursor<'_>) -> bool {
    let mut ahead = *line;
    // The mark before the reply is optional. An arrow is tried first, since `=>` begins with `=`.
    // These marks differ from those in `result`: `/` is known only here, and `returned` only there.
    // Both lists just hold customary spellings, and neither is complete. A missing mark costs an
    // error about the unread text, and no value is guessed.
    if !ahead.eat_arrow() {
        ahead.eat(&["=", ":", "/", "returns ", "返回"]);
    }
    let word = ahead.peek_word();
    if !is_acknowledgement(word) {
        return false;
    }
    ahead.advance(word.len());
    // The reply may have empty brackets, as in `Ok()`.
    ahead.eat(&["()"]);
    // With a colon or a bracket, the word names a process or an operation.
    if ahead.rest.starts_with([':', '(']) {
        return false;
    }
    *line = ahead;
    true
}

/// `w(x,1)`, `w(x=1)`, `W(x)a`, `read(x) -> 1`, `w1[x=1]`, `Wx(1)`, or without a key `write(1)` and
/// `read() -> 1`.
fn with_brackets(line: &mut Cursor<'_>, mapping: &Mapping) -> Option<ReadOrWrite> {
    let (function, index) = verb_and_index(line, mapping)?;
    let close = if line.rest.starts_with('[') { "]" } else { ")" };
    if !line.eat(&["(", "["]) {
        return None;
    }
    if function == Function::Ignore {
        // The arguments of a skipped operation may be anything, and its result is optional.
        line.advance(line.rest.find(close)? + close.len());
        _ = result(line, function);
        return Some(ReadOrWrite { function, index, key: None, value: Datum::Nil });
    }
    // Without an argument there is no key, and the value must follow, as in `read() -> 1`.
    if line.eat(&[close]) {
        return Some(ReadOrWrite { function, index, key: None, value: result(line, function)? });
    }
    let first = line.datum()?;
    if line.eat(&[close]) {
        return with_one_argument(line, function, index, first);
    }
    // Two arguments are the key and the value.
    if !line.eat_arrow() {
        // The separator is optional, because a space may take its place, as in `w(x 1)`.
        line.eat(&[",", "、", ";", ":=", "==", "=", ":", "←", "<-"]);
    }
    let value = line.datum()?;
    if !line.eat(&[close]) {
        return None;
    }
    Some(ReadOrWrite { function, index, key: Some(first), value })
}

/// Completes an operation whose brackets held one argument, which may be the key or the value:
///
/// ```text
/// W(x)a, W(7)a     a value follows, so the argument is the key
/// Wx(1), Wx(a)     the index is the key, and the argument is the value
/// write(1), W1(5)  there is no key, and the argument is the value
/// W(x)             refused: the value was forgotten
/// ```
fn with_one_argument(
    line: &mut Cursor<'_>,
    function: Function,
    index: Option<String>,
    argument: Datum,
) -> Option<ReadOrWrite> {
    let is_name = matches!(argument, Datum::Text(_));
    // In `Wx(1)`, the `x` was parsed as an index. Books usually call their keys x, y and z.
    let index_is_usual_key = matches!(index.as_deref(), Some("x" | "y" | "z"));
    // `Wx(1)` has its key and its value, so a word after it belongs to the next operation. `Wx(a)`
    // is less clear: it counts as complete only if no value follows.
    let is_complete = index_is_usual_key && !is_name;
    if !is_complete && let Some(value) = result(line, function) {
        return Some(ReadOrWrite { function, index, key: Some(argument), value });
    }
    // No value follows. A name in the brackets is then more likely a key whose value was forgotten,
    // as in `W(x)`, unless the index already supplies the key.
    if is_name && !index_is_usual_key {
        return None;
    }
    // The argument is the value. An index that starts with a letter is the key, as in `Wx(1)`.
    // Otherwise the operation has no key, as in `W1(5)`.
    match index.as_deref() {
        Some(key) if key.starts_with(char::is_alphabetic) => {
            Some(ReadOrWrite::new(function, Datum::text(key), argument))
        }
        _ => Some(ReadOrWrite { function, index, key: None, value: argument }),
    }
}

/// `x.write(1)`, `x.read(1)` or `x.read() -> 1`.
fn as_method(line: &mut Cursor<'_>, mapping: &Mapping) -> Option<ReadOrWrite> {
    // A point may be part of a name, so this reads all of `x.write`.
    let name = line.name()?;
    let (key, verb) = name.rsplit_once('.')?;
    let function = function_named(verb, mapping)?;
    // A name may begin with a point, so `.write(1)` gets here without a key.
    if key.is_empty() || !line.eat(&["("]) {
        return None;
    }
    if line.eat(&[")"]) {
        return Some(ReadOrWrite::new(function, Datum::text(key), result(line, function)?));
    }
    let value = line.datum()?;
    if !line.eat(&[")"]) {
        return None;
    }
    Some(ReadOrWrite::new(function, Datum::text(key), value))
}

/// `write x 1`, `W x=1`, `ST x,1` or `read x -> 1`.
fn with_spaces(line: &mut Cursor<'_>, mapping: &Mapping) -> Option<ReadOrWrite> {
    let function = function_named(&line.name()?, mapping)?;
    // A number here is more likely a value without a key, as in `write 1`.
    let key @ Datum::Text(_) = line.datum()? else { return None };
    if line.eat(&[","]) {
        // A comma also separates operations, so only a number counts as the value. In
        // `read x, write y 1`, the read has no value, and must not return the word `write`.
        let value @ Datum::Int(_) = line.open_value()? else { return None };
        return Some(ReadOrWrite::new(function, key, value));
    }
    Some(ReadOrWrite::new(function, key, result(line, function)?))
}

/// `Wx1`, `Rxa`, `Wx=1`, `Rx -> 1`, or `Wx1=2` for the key `x1`.
fn compact(line: &mut Cursor<'_>, mapping: &Mapping) -> Option<ReadOrWrite> {
    let word = line.peek_word();
    let (verb, key_and_value) = word.split_at(word.chars().next()?.len_utf8());
    let function = function_named(verb, mapping)?;
    // A key begins with a letter. A digit after the verb is an index, as in `W1`.
    if !key_and_value.starts_with(|letter: char| letter.is_ascii_alphabetic()) {
        return None;
    }
    let (key, value) = key_and_value.split_at(1);
    // A word that merely begins with a verb's letter is no operation. Without this check, `Wait5`
    // would write `it5` to the key `a`. A word of two letters, such as `Rx`, is checked below.
    if !value.is_empty() && !is_compact_operation(word) {
        return None;
    }
    let mut after_word = *line;
    after_word.advance(word.len());
    // A single `=` makes all of `x1` the key in `Wx1=2`. `==` and `=>` do not, because after a
    // complete operation such as `Wx1` they may be a time line or an arrow. After `Rx` the value is
    // still missing, so there `result` does accept them, as in `Rx==1`.
    let has_equals_sign =
        after_word.rest.strip_prefix('=').is_some_and(|after| !after.starts_with(['=', '>']));
    if value.is_empty() || has_equals_sign {
        // The value follows the word, so all of the word after the verb is the key.
        *line = after_word;
        let value = result(line, function)?;
        // Without an equals sign, two letters and a word, such as `we know`, are more likely prose
        // than an operation.
        let is_certain = has_equals_sign || !matches!(value, Datum::Text(_));
        if !is_certain {
            return None;
        }
        return Some(ReadOrWrite::new(function, Datum::text(key_and_value), value));
    }
    // The value begins inside the word, as in `Wx1`. It is read from the line, because it may
    // continue after the word, as in `Wx1.5`.
    line.advance(verb.len() + key.len());
    Some(ReadOrWrite::new(function, Datum::text(key), line.open_value()?))
}

/// `x := 1` or `x ← 1`. A plain `x = 1` could be a read or a write.
fn as_assignment(line: &mut Cursor<'_>, _: &Mapping) -> Option<ReadOrWrite> {
    let key = line.datum()?;
    if !line.eat(&[":=", "←", "<-"]) {
        return None;
    }
    Some(ReadOrWrite::new(Function::Write, key, line.open_value()?))
}

/// The value after an operation's key: `a`, `= a` or `-> a`. If there is none, the cursor does not
/// move. After an arrow or `returns`, the word is the operation's *reply*.
fn result(line: &mut Cursor<'_>, function: Function) -> Option<Datum> {
    let mut ahead = *line;
    let is_reply = ahead.eat_arrow() || ahead.eat(&["returns ", "returned ", "返回"]);
    if function == Function::Read && ahead.rest.starts_with(":=") {
        // An assignment is never a read: `rx := 1` writes the key `rx`, and does not read `x`.
        return None;
    }
    if !is_reply {
        ahead.eat(&[":=", "==", "=", ":"]);
    } else if function == Function::Write && is_acknowledgement(ahead.peek_word()) {
        // In `write(x) => ok` the value is missing, while `W(x)ok` writes a word.
        return None;
    }
    let value = ahead.open_value()?;
    *line = ahead;
    Some(value)
}

/// Reads a verb and its index, if it has one: `write`, `W1`, `W_1`, `W_{1}`, `W^1` or `Wx`.
fn verb_and_index(line: &mut Cursor<'_>, mapping: &Mapping) -> Option<(Function, Option<String>)> {
    // A verb from `--map` may have digits or underscores, such as `put_2`. So the whole name before
    // the bracket is tried first, before its end could be taken for an index.
    let mut ahead = *line;
    if let Some(function) = function_named(&ahead.name()?, mapping)
        && ahead.rest.starts_with(['(', '['])
    {
        *line = ahead;
        return Some((function, None));
    }
    // Otherwise the verb is the leading letters, and what follows them is its index.
    let letters = leading(line.rest, char::is_alphabetic);
    // After a space comes no index, but a key or the next operation.
    if line.rest[letters.len()..].starts_with(char::is_whitespace) {
        return None;
    }
    line.advance(letters.len());
    let Some(function) = function_named(letters, mapping) else {
        // The letters may be a verb of one letter and an index of one letter, as in `Wx`.
        let (verb, index) = letters.split_at(letters.chars().next()?.len_utf8());
        let function = function_named(verb, mapping)?;
        // With more letters it is an ordinary word, such as the `Wait` of `Wait(5)`.
        if index.len() != 1 {
            return None;
        }
        return Some((function, Some(index.to_owned())));
    };
    // The index may be a subscript or a superscript of LaTeX, with or without braces. A Chinese
    // keyboard gives `——` for `_`, and `……` for `^`.
    line.eat(&["_", "——", "^", "……"]);
    let has_braces = line.eat(&["{"]);
    let index = line.advance(line.peek_word().len());
    if has_braces && !line.eat(&["}"]) {
        return None;
    }
    let index = if index.is_empty() { None } else { Some(index.to_owned()) };
    Some((function, index))
}

/// The function of a verb. The notation has only registers, so names such as `cas` are no verbs.
///
/// `mapping` has the user's names and the names that all formats share. It is asked first, so that
/// the user can redefine a verb of the books, such as `load`.
fn function_named(name: &str, mapping: &Mapping) -> Option<Function> {
    if let Some(known @ (Function::Read | Function::Write | Function::Ignore)) =
        mapping.lookup(name)
    {
        return Some(known);
    }
    match name.to_lowercase().as_str() {
        "r" | "rd" | "read" | "reads" | "get" | "load" | "ld" | "读" | "读取" | "讀" => {
            Some(Function::Read)
        }
        "w" | "wr" | "write" | "writes" | "put" | "set" | "store" | "st" | "写" | "写入" | "寫" => {
            Some(Function::Write)
        }
        _ => None,
    }
}
