//! Detects the format of an input from its first [`HEAD_BYTES`] bytes.
//!
//! The head may end in the middle of a value, so it is searched as text and not parsed. A wrong
//! guess can be overridden with `--format`. The formats are listed in [`super`].

use super::error::{ImportError, Place, found};
use super::options::Format;
use super::{dbcop_text, jepsen_log, plume, textbook};

/// The length of the head. It must reach past the comments or log messages before a history.
pub(super) const HEAD_BYTES: usize = 64 << 10;

/// Jepsen's log begins with messages about the setup, so this many lines are searched for its
/// traces.
const LOG_LINES_TO_DETECT: usize = 1000;

/// A first line of up to this many bytes is taken for the start of a pretty-printed object, whose
/// field names are on the following lines. The number is a judgement: `{` or `[{` is far shorter,
/// and a whole operation is usually longer.
const SHORT_LINE_BYTES: usize = 40;

const EXPECTED: &str = "a history: EDN or JSON operations ('{', '[', '('), or lines of a Jepsen \
    log or history.txt (0  :invoke  :read  nil), or a line for each process \
    (P1: write(x,1) -> read(y,0))";

/// Detects the format of an input from its first bytes, which must not be compressed.
pub fn detect(text: &[u8]) -> Result<Format, ImportError> {
    // Text has no zero bytes. The reader converts UTF-16 first, if it has a byte-order mark.
    if let Some(zero) = text.iter().position(|byte| *byte == 0) {
        let expected = "a history as text or gzip, but the input is binary, or UTF-16 without a \
            byte-order mark; unpack other archives first, and save text as UTF-8";
        return Err(error_after(&text[..zero], expected));
    }
    // A line in textbook notation starts with the name of a process, and the prefix of a log
    // message can be mistaken for one. So a text that fits both is a Jepsen log.
    if textbook::recognizes(text) && !is_jepsen_log(text) {
        return Ok(Format::Textbook);
    }

    let preamble = Preamble::of(text);
    let (skipped, content) = text.split_at(preamble.length);
    match content.first() {
        None if preamble.has_edn_comment => {
            Err(error_after(skipped, "a history after the comments"))
        }
        None => Err(error_after(skipped, "a history, but the input is empty")),
        // Only EDN has comments after a semicolon, lists in parentheses, and tags.
        _ if preamble.has_edn_comment => Ok(Format::Edn),
        Some(b'(' | b'#') => Ok(Format::Edn),
        // The process of a log's first event may be a collection.
        _ if begins_with_log_event(content) => Ok(Format::JepsenLog),
        // dbcop's text starts with a bracket too (`[x:=1]`), so it must be tried before JSON and
        // EDN.
        _ if dbcop_text::recognizes(content) => Ok(Format::Dbcop),
        _ if plume::recognizes(content) => Ok(Format::Plume),
        Some(b'{' | b'[') => detect_in_brackets(text, preamble.length),
        _ if is_jepsen_log(content) => Ok(Format::JepsenLog),
        _ => {
            let quoted = found(&String::from_utf8_lossy(content));
            Err(error_after(skipped, &format!("{EXPECTED}{quoted}")))
        }
    }
}

/// An error at the end of `before`, which is the text before the mistake. It names the format as
/// `unknown`, since none was detected.
fn error_after(before: &[u8], expected: &str) -> ImportError {
    ImportError::new("unknown", Place::START.after(before), expected)
}

/// The space and the comments before a history.
struct Preamble {
    /// The length in bytes.
    length: usize,
    /// Whether some comment starts with a semicolon.
    has_edn_comment: bool,
}

impl Preamble {
    fn of(text: &[u8]) -> Preamble {
        let mut rest = text.trim_ascii_start();
        let mut has_edn_comment = false;
        loop {
            let is_edn_comment = rest.starts_with(b";");
            // People paste a history with a note, a Markdown fence or a heading before it. A
            // heading needs its space, because `#` without one starts an EDN tag or set.
            let is_note =
                rest.starts_with(b"//") || rest.starts_with(b"```") || rest.starts_with(b"# ");
            if !is_edn_comment && !is_note {
                return Preamble { length: text.len() - rest.len(), has_edn_comment };
            }
            has_edn_comment |= is_edn_comment;
            let line_end = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
            rest = rest[line_end..].trim_ascii_start();
        }
    }
}

/// Whether one of the first lines is an event (`0 :invoke :read nil`), or names one of Jepsen's
/// loggers, such as `jepsen.util`. The messages about the setup may fill the whole head.
fn is_jepsen_log(head: &[u8]) -> bool {
    // `detect` is public, so its caller may pass a whole file instead of a head.
    let text = String::from_utf8_lossy(&head[..head.len().min(HEAD_BYTES)]);
    let mut lines = text.lines().take(LOG_LINES_TO_DETECT);
    lines.any(|line| jepsen_log::is_event(line) || line.contains("jepsen."))
}

fn begins_with_log_event(content: &[u8]) -> bool {
    let line = content.split(|byte| *byte == b'\n').next().unwrap_or_default();
    jepsen_log::begins_with_event(&String::from_utf8_lossy(line))
}

/// Tells EDN from JSON by the first key inside the brackets: `:process` or `"process"`. The
/// brackets begin at the offset `start` of `text`.
fn detect_in_brackets(text: &[u8], start: usize) -> Result<Format, ImportError> {
    let content = &text[start..];
    let is_opening = |byte: &u8| byte.is_ascii_whitespace() || b"[{(,".contains(byte);
    let first_key = content.iter().take_while(|byte| is_opening(byte)).count();
    match content.get(first_key) {
        // These start a keyword, a comment and a tag, none of which JSON has.
        Some(b':' | b';' | b'#') => Ok(Format::Edn),
        // Empty or unclosed brackets fit both notations. Either parser would say what is missing.
        Some(b'}' | b']') | None => Ok(Format::Edn),
        Some(b'"') => Ok(detect_json(content)),
        Some(_) => {
            let expected = "a key: a keyword (EDN) or a name in quotes (JSON)";
            Err(error_after(&text[..start + first_key], expected))
        }
    }
}

/// Tells the JSON formats apart by the field names of the first object. A name is searched for as
/// text, so a field of a nested object matches too.
fn detect_json(content: &[u8]) -> Format {
    // Only dbcop starts with an array of arrays: its sessions of transactions.
    let visible = content.iter().filter(|byte| !byte.is_ascii_whitespace());
    if visible.take(2).eq(b"[[") {
        return Format::Dbcop;
    }
    let text = String::from_utf8_lossy(content);
    let text = without_leading_notes(&text);
    // If the first line is long, it is taken for a whole object, and only that line is searched.
    // Then a field inside the value of a later operation cannot suggest the wrong format. A short
    // line, such as `{`, starts an object whose end is not known, so the whole head is searched.
    let first_object = match text.split_once('\n') {
        Some((line, _)) if line.len() > SHORT_LINE_BYTES => line,
        _ => text,
    };
    let has = |name: &str| !values_of(first_object, name).is_empty();
    // etcd's robustness tests write two kinds of files. An operation in `operations.json` has a
    // `ClientId`, and a watch in `watch.json` has a `Request` and its `Responses`.
    if has("ClientId") || (has("Request") && has("Responses")) {
        return Format::Robustness;
    }
    // dbcop writes the parameters of its run as `params`. A file without them still has its
    // sessions in `data`, and the reads and writes of each transaction in `events`.
    if has("params") || (has("data") && has("events")) {
        return Format::Dbcop;
    }
    // A case is an object with a whole history, whose operations are in `ops`.
    if has("ops") {
        return Format::Cases;
    }
    // What remains is Jepsen's events or our own lines. Only our optional header line has the field
    // `synod`, and every event has a `type`.
    let types = values_of(first_object, "type");
    if has("synod") || types.is_empty() {
        return Format::Synod;
    }
    // In a watch line, the types are those of its changes.
    let is_change = ["\"put\"", "\"delete\""].iter().any(|name| types[0].starts_with(name));
    if is_change && has("responses") {
        return Format::Synod;
    }
    // Our operations may have a `type` too, but it is never `invoke`, and they always have a
    // `start`. So `invoke` proves an event, even if its value happens to have a field `start`.
    let is_invoke = types.iter().any(|value| value.starts_with("\"invoke\""));
    if is_invoke || !has("start") { Format::Events } else { Format::Synod }
}

/// Removes the first lines if each is a whole object that the importers skip: a note, or an event
/// of the nemesis. Its fields say nothing about the format.
fn without_leading_notes(json: &str) -> &str {
    const FIELDS_OF_FORMATS: [&str; 10] = [
        "process", "f", "synod", "watch", "ops", "params", "events", "ClientId", "Request", "start",
    ];
    let mut rest = json;
    while let Some((line, after)) = rest.split_once('\n') {
        let object = line.trim().trim_start_matches('[').trim_end_matches(',');
        let is_nemesis = values_of(line, "process").iter().any(|it| it.starts_with("\"nemesis\""));
        let is_note = FIELDS_OF_FORMATS.iter().all(|name| values_of(line, name).is_empty())
            && !line.contains("\"invoke\"");
        let is_skipped =
            object.starts_with('{') && object.ends_with('}') && (is_nemesis || is_note);
        if !is_skipped || after.trim().is_empty() {
            break;
        }
        rest = after;
    }
    rest
}

/// For each field with this name, the rest of `json` from the field's value on. The colon tells a
/// field from a value with the same text, as in `"key":"ops"`.
fn values_of<'a>(json: &'a str, name: &str) -> Vec<&'a str> {
    let quoted = format!("\"{name}\"");
    let mut values = Vec::new();
    for (at, _) in json.match_indices(&quoted) {
        if let Some(value) = json[at + quoted.len()..].trim_start().strip_prefix(':') {
            values.push(value.trim_start());
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::detect;

    #[test]
    fn the_place_of_a_bad_key_counts_the_lines_before_it() {
        let error = detect(b"\n\n{foo").unwrap_err();
        assert_eq!((error.place.line, error.place.column), (3, 2));
    }
}
