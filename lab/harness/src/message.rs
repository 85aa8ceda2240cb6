//! Splits a message of Maelstrom's protocol into its fields without building a tree.
//!
//! Routing needs only `src` and `dest`. The body stays text, which is fast and keeps integers of
//! any length exact.

use std::borrow::Cow;

use serde::de::IgnoredAny;

/// A JSON object whose values are still text.
#[derive(Debug)]
pub(crate) struct Object<'a>(Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Object<'a> {
    /// `None` unless the text is exactly one valid JSON object.
    pub(crate) fn parse(text: &'a str) -> Option<Object<'a>> {
        let mut fields = Vec::with_capacity(4);
        let mut rest = skip_space(skip_space(text).strip_prefix('{')?);
        while !(fields.is_empty() && rest.starts_with('}')) {
            let (name, after) = split_value(rest)?;
            let (value, after) = split_value(skip_space(after.strip_prefix(':')?))?;
            fields.push((string(name)?, value));
            let Some(more) = after.strip_prefix(',') else {
                rest = after;
                break;
            };
            rest = skip_space(more);
        }
        skip_space(rest.strip_prefix('}')?).is_empty().then_some(Object(fields))
    }

    /// The text of a field's value.
    pub(crate) fn raw(&self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|(known, _)| known == name).map(|(_, value)| *value)
    }

    /// A field's value, if it is there and of this type.
    pub(crate) fn get<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.raw(name)?).ok()
    }

    pub(crate) fn text(&self, name: &str) -> Option<Cow<'a, str>> {
        string(self.raw(name)?)
    }
}

fn skip_space(text: &str) -> &str {
    text.trim_start_matches([' ', '\t', '\r', '\n'])
}

/// The JSON value at the start of a text, and the rest without leading space.
fn split_value(text: &str) -> Option<(&str, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = text.split_at_checked(values.byte_offset())?;
    Some((value, skip_space(rest)))
}

/// The string that a valid JSON value stands for.
fn string(value: &str) -> Option<Cow<'_, str>> {
    match value.strip_prefix('"')?.strip_suffix('"')? {
        escaped if escaped.contains('\\') => serde_json::from_str(value).ok().map(Cow::Owned),
        plain => Some(Cow::Borrowed(plain)),
    }
}

/// A line that a node has printed.
#[derive(Debug)]
pub(crate) struct Message<'a> {
    pub(crate) src: Cow<'a, str>,
    pub(crate) dest: Cow<'a, str>,
    pub(crate) body: &'a str,
}

impl<'a> Message<'a> {
    /// The error continues the sentence "n1 printed ".
    pub(crate) fn parse(line: &'a str) -> Result<Message<'a>, String> {
        let Some(object) = Object::parse(line) else {
            return Err(match serde_json::from_str::<IgnoredAny>(line) {
                Ok(_) => "a line that is not a JSON object".to_owned(),
                Err(error) if error.is_eof() && line.starts_with('{') => {
                    "a line that is not complete JSON (print each message on one line, in one write)"
                        .to_owned()
                }
                Err(error) if line.starts_with('{') => {
                    format!(
                        "a line that is not valid JSON at column {} (if threads print, they need a lock)",
                        error.column()
                    )
                }
                Err(_) => "a line that is not JSON (logs belong on standard error)".to_owned(),
            });
        };
        let name = |field| {
            object.text(field).ok_or_else(|| format!("a message without a string in \"{field}\""))
        };
        let (src, dest) = (name("src")?, name("dest")?);
        Ok(Message { src, dest, body: object.raw("body").ok_or("a message without \"body\"")? })
    }
}

/// The 7 of `c7`.
pub(crate) fn client_number(name: &str) -> Option<u64> {
    name.strip_prefix('c')
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?
        .parse()
        .ok()
}

/// The `type` near the start of a body. It only labels arrows on the page, so a guess will do.
pub(crate) fn label(body: &str) -> &str {
    let start = &body[..body.floor_char_boundary(400)];
    start.split_once("\"type\"").and_then(|(_, rest)| rest.split('"').nth(1)).unwrap_or("message")
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value};
    use synod_core::Rng;

    use super::*;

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
