//! Splits a message that a tested node prints into its fields, without building a JSON tree. The
//! protocol is that of Maelstrom, Jepsen's workbench for distributed systems.
//!
//! A message is one line of JSON, such as `{"src":"n1","dest":"c7","body":{"type":"read_ok"}}`.
//! Routing needs only `src` and `dest`. The body stays text, which is fast and keeps integers of
//! any length exact. Only the punctuation of the outermost object is parsed here: `serde_json`
//! validates each name and value, and finds its end.

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde_json::Value;

/// How many bytes of a body [`label`] searches. It runs for every message, and a body can be large.
const LABEL_SEARCH_BYTES: usize = 400;

/// The fields of a JSON object in their order, each as its name and the JSON text of its value.
#[derive(Debug)]
pub(crate) struct Object<'a>(Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Object<'a> {
    /// Returns `None` unless the text is exactly one valid JSON object.
    pub(crate) fn parse(text: &'a str) -> Option<Object<'a>> {
        // A message has `src`, `dest`, `body` and perhaps `id`.
        let mut fields = Vec::with_capacity(4);
        let mut rest = skip_mark(skip_space(text), '{')?;
        let mut has_next_field = !rest.starts_with('}');
        // Each pass consumes `"name": value` and the comma after it. A comma demands another field,
        // so `{"a":1,}` is rejected.
        while has_next_field {
            let (name, after_name) = split_value(rest)?;
            let (value, after_value) = split_value(skip_mark(after_name, ':')?)?;
            fields.push((string(name)?, value));
            let after_comma = skip_mark(after_value, ',');
            has_next_field = after_comma.is_some();
            rest = after_comma.unwrap_or(after_value);
        }
        let after_object = skip_mark(rest, '}')?;
        if after_object.is_empty() { Some(Object(fields)) } else { None }
    }

    /// The JSON text of a field's value. If the name is repeated, the last field counts, as it does
    /// in `serde_json`.
    pub(crate) fn raw(&self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|(known, _)| known == name).map(|(_, value)| *value)
    }

    /// A field's value; `None` if the field is missing or not of this type.
    pub(crate) fn get<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.raw(name)?).ok()
    }

    /// Like [`Object::get`] for a string, but it copies the string only if it has escapes.
    pub(crate) fn text(&self, name: &str) -> Option<Cow<'a, str>> {
        string(self.raw(name)?)
    }
}

/// Skips JSON's white space. `trim_start` would also skip characters that JSON forbids.
fn skip_space(text: &str) -> &str {
    text.trim_start_matches([' ', '\t', '\r', '\n'])
}

/// Skips a punctuation mark and the space after it; `None` if the text starts with something else.
fn skip_mark(text: &str, mark: char) -> Option<&str> {
    Some(skip_space(text.strip_prefix(mark)?))
}

/// Splits a text into the JSON value at its start, and the rest without leading space.
fn split_value(text: &str) -> Option<(&str, &str)> {
    // Unlike `from_str`, the iterator allows more text after a value, and reports where the value
    // ends. `IgnoredAny` checks the syntax without building the value.
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = text.split_at_checked(values.byte_offset())?;
    Some((value, skip_space(rest)))
}

/// A text that is the same for equal JSON values, whatever their spacing and order of fields. Text
/// that cannot be parsed is returned as it is.
pub(crate) fn canonical(json: &str) -> String {
    let parsed = wrap_long_integers(json).map(|text| serde_json::from_str::<Value>(&text));
    match parsed {
        Some(Ok(value)) => value.to_string(),
        Some(Err(_)) | None => json.to_owned(),
    }
}

/// Replaces each integer of more than 64 bits with `{"long integer":"DIGITS"}`. Parsing would round
/// such an integer, and make different numbers equal. Returns `None` for a damaged string or number.
fn wrap_long_integers(json: &str) -> Option<String> {
    let mut wrapped = String::with_capacity(json.len());
    let mut rest = json;
    // Strings are taken whole, so that digits within them stay as they are.
    while let Some(start) = rest.find(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) {
        wrapped += &rest[..start];
        let (value, after_value) = split_value(&rest[start..])?;
        let is_integer = value.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit());
        if is_integer && value.parse::<i64>().is_err() && value.parse::<u64>().is_err() {
            wrapped += &format!(r#"{{"long integer":"{value}"}}"#);
        } else {
            wrapped += value;
        }
        rest = after_value;
    }
    Some(wrapped + rest)
}

/// Decodes a valid JSON value that is a string; `None` if it has another type.
fn string(value: &str) -> Option<Cow<'_, str>> {
    let between_quotes = value.strip_prefix('"')?.strip_suffix('"')?;
    if between_quotes.contains('\\') {
        serde_json::from_str(value).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(between_quotes))
    }
}

/// A message that a node has printed.
#[derive(Debug)]
pub(crate) struct Message<'a> {
    pub(crate) src: Cow<'a, str>,
    pub(crate) dest: Cow<'a, str>,
    /// Valid JSON, but not always an object: messages between nodes may have any body.
    pub(crate) body: &'a str,
}

impl<'a> Message<'a> {
    /// Parses a line of a node's output. The error continues the sentence "n1 printed ".
    pub(crate) fn parse(line: &'a str) -> Result<Message<'a>, String> {
        let object = Object::parse(line).ok_or_else(|| describe_bad_line(line))?;
        let address = |field| {
            object.text(field).ok_or_else(|| format!("a message without a string in \"{field}\""))
        };
        let src = address("src")?;
        let dest = address("dest")?;
        let body = object.raw("body").ok_or("a message without \"body\"")?;
        Ok(Message { src, dest, body })
    }
}

/// Says what is wrong with a line that is no JSON object, and names the usual cause.
fn describe_bad_line(line: &str) -> String {
    let Err(error) = serde_json::from_str::<IgnoredAny>(line) else {
        return "a line that is not a JSON object".to_owned();
    };
    // A line that starts like a message is usually either cut short by a line break, or mixed with
    // the output of another thread.
    if !line.starts_with('{') {
        "a line that is not JSON (logs belong on standard error)".to_owned()
    } else if error.is_eof() {
        "a line that is not complete JSON (print each message on one line, in one write)".to_owned()
    } else {
        format!(
            "a line that is not valid JSON at column {} (if threads print, they need a lock)",
            error.column()
        )
    }
}

/// The number in a client's name, such as 7 for `c7`; `None` for any other name.
pub(crate) fn client_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix('c')?;
    // `parse` alone would also accept `c+7`.
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

/// The `type` near the start of a body, or "message" if none is found. The body is not parsed, so
/// this may be the `type` of a nested object. A guess will do: it only labels arrows on the page of
/// the run, and helps to guess which node is the leader.
pub(crate) fn label(body: &str) -> &str {
    let start = &body[..body.floor_char_boundary(LABEL_SEARCH_BYTES)];
    let Some((_, after_name)) = start.split_once("\"type\"") else { return "message" };
    // `after_name` looks like `: "read_ok", ...`.
    let between_next_quotes = after_name.split('"').nth(1);
    between_next_quotes.unwrap_or("message")
}

#[cfg(test)]
mod tests {
    use serde_json::Map;
    use synod_core::Rng;

    use super::*;

    #[test]
    fn long_integers_stay_exact_at_any_depth() {
        let long = "100000000000000000000001";
        let next = "100000000000000000000002";
        let nested = |number: &str| canonical(&format!(r#"{{"b":[1,{number}],"a":"7 \" 8"}}"#));
        assert_ne!(canonical(long), canonical(next));
        assert_ne!(nested(long), nested(next));
        assert_ne!(nested(long), nested(&format!("\"{long}\"")));
        assert_eq!(
            nested(long),
            canonical(&format!(r#"{{ "a": "7 \" 8", "b": [ 1 , {long} ] }}"#))
        );
    }

    /// On mutated messages the splitter accepts what a full parser accepts, and finds the same
    /// fields.
    #[test]
    fn agrees_with_a_full_parser() {
        let original = r#" {"src" : "n\u0031", "dest":"é","n":-1.5,"e":{},"body":{"a":[1,"}\"",null]},"t":true } "#;
        let letters: Vec<char> = original.chars().collect();
        let (mut rng, mut accepted) = (Rng::new(1), 0);
        for _ in 0..20_000 {
            let mut text = letters.clone();
            for _ in 0..rng.below(4) {
                let at = rng.below(text.len() as u64) as usize;
                match rng.below(3) {
                    0 => text.insert(at, letters[rng.below(letters.len() as u64) as usize]),
                    1 => _ = text.drain(at..text.len().min(at + rng.below(12) as usize)),
                    _ => text.swap(at, rng.below(at as u64 + 1) as usize),
                }
            }
            let text: String = text.into_iter().collect();
            let expected = serde_json::from_str::<Map<String, Value>>(&text).ok();
            let fields = |object: Object<'_>| {
                object
                    .0
                    .iter()
                    .map(|(name, _)| Some((name.to_string(), object.get(name)?)))
                    .collect()
            };
            assert_eq!(Object::parse(&text).and_then(fields), expected, "{text}");
            accepted += usize::from(expected.is_some());
        }
        // The mutations must yield many valid and many invalid texts, or one half is untested.
        assert!((5_000..15_000).contains(&accepted), "{accepted}");
        assert!(Object::parse("{}").is_some() && Object::parse(r#"{"a":1,}"#).is_none());
    }

    /// Each kind of bad line has its own explanation.
    #[test]
    fn bad_lines_are_explained() {
        for (line, cause) in [
            ("starting up", "standard error"),
            ("[1]", "not a JSON object"),
            ("{", "on one line"),
            (r#"{"src":"n1"}{"src":"n1"}"#, "column 13"),
            (r#"{"src":null,"dest":"c1","body":{}}"#, "\"src\""),
            (r#"{"src":"n1","dest":"c1"}"#, "\"body\""),
        ] {
            let error = Message::parse(line).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
        }
    }
}
