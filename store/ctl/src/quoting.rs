//! Splits the lines that `txn` and `watch --interactive` read into words, as etcdctl does.
//!
//! A quote counts only at the start of a word, so that `put key {"a":1}` stores the JSON. Between
//! double quotes, Go's escapes apply.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use anyhow::{Context, Result};

/// The words of a line.
pub(super) fn words(line: &str) -> Result<Vec<OsString>> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let (word, after) = word(rest, char::is_whitespace)?;
        words.push(OsString::from_vec(word));
        rest = after.trim_start();
    }
    Ok(words)
}

/// Returns the unquoted word at the start of `text`, and the text after it. A word without quotes
/// ends before the first character for which `is_end` is true.
pub(super) fn word(text: &str, is_end: fn(char) -> bool) -> Result<(Vec<u8>, &str)> {
    const UNCLOSED: &str = "a quote is not closed";
    if let Some(inner) = text.strip_prefix('\'') {
        return inner.split_once('\'').map(|(word, rest)| (word.into(), rest)).context(UNCLOSED);
    }
    let Some(mut rest) = text.strip_prefix('"') else {
        let (word, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
        // The value of a flag may be quoted.
        let word =
            if word.starts_with("--") { word.replace(['"', '\''], "") } else { word.to_owned() };
        return Ok((word.into(), rest));
    };
    let mut word = Vec::new();
    loop {
        let at = rest.find(['"', '\\']).context(UNCLOSED)?;
        word.extend(&rest.as_bytes()[..at]);
        if rest[at..].starts_with('"') {
            return Ok((word, &rest[at + 1..]));
        }
        rest = unescape(&rest[at + 1..], &mut word)
            .context("an escape after a backslash is incomplete")?;
    }
}

/// Appends what the escape at the start of `text` stands for, and returns the text after it.
fn unescape<'a>(text: &'a str, word: &mut Vec<u8>) -> Option<&'a str> {
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    let number = |text: &'a str, digits: usize, radix: u32| {
        let (digits, rest) = text.split_at_checked(digits)?;
        Some((u32::from_str_radix(digits, radix).ok()?, rest))
    };
    let (code, rest) = match first {
        'x' => number(rest, 2, 16)?,
        '0'..='7' => number(text, 3, 8)?,
        'u' => number(rest, 4, 16)?,
        'U' => number(rest, 8, 16)?,
        // `\a` to `\r` in this list are the control characters 7 to 13. Any other character stands
        // for itself.
        _ => ("abtnvfr".find(first).map_or(first.into(), |at| 7 + at as u32), rest),
    };
    // As in Go, hexadecimal and octal escapes give one byte, and the others a character in UTF-8.
    match first {
        'x' | '0'..='7' => word.push(code.try_into().ok()?),
        _ => word.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).as_bytes()),
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::super::response::quoted;
    use super::*;

    /// Quotes group words, and only at their start.
    #[test]
    fn words_and_quotes() {
        let line = r#" put "a b\n\x41\101\u00e9\"" 'c\n' {"d":1} "" --lease="1f""#;
        assert_eq!(
            words(line).unwrap(),
            ["put", "a b\nAAé\"", "c\\n", "{\"d\":1}", "", "--lease=1f"]
        );
        for wrong in ["\"a", "'a", "\"a\\", "\"\\xé\"", "\"\\777\"", "\"\\ud800\""] {
            assert!(words(wrong).is_err(), "{wrong}");
        }
    }

    /// What `-w fields` prints can be read back, for any two bytes.
    #[test]
    fn quoted_bytes_come_back() {
        for bytes in (0..=u16::MAX).map(u16::to_be_bytes) {
            assert_eq!(words(&quoted(&bytes)).unwrap(), [OsString::from_vec(bytes.into())]);
        }
    }
}
