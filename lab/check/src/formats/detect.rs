//! Detects the format of an input by its beginning.

use super::error::{ImportError, Place, found};
use super::options::Format;
use super::{dbcop_text, jepsen_log, plume, textbook};

/// How much of an input is looked at to tell its format.
pub(super) const HEAD_BYTES: usize = 64 << 10;

/// Tells the format by the beginning of an input.
pub fn detect(head: &[u8]) -> Result<Format, ImportError> {
    let start = Place::START;
    let fail = |place, expected: &str| Err(ImportError::new("unknown", place, expected));
    let mut place = start;
    let mut rest = head;
    if let Some(after) = rest.strip_prefix(b"\xef\xbb\xbf") {
        rest = after;
    }
    if let Some(at) = head.iter().position(|byte| *byte == 0) {
        head[..at].iter().for_each(|byte| place.pass(*byte));
        return fail(
            place,
            "a history as text or gzip, but the input is binary; unpack other archives first",
        );
    }
    if textbook::is(rest) && !is_log(rest) {
        return Ok(Format::Cases);
    }
    // Skip space and EDN comments.
    let mut commented = false;
    loop {
        match rest.first() {
            None if commented => return fail(place, "a history after the comments"),
            None => return fail(place, "a history, but the input is empty"),
            Some(byte) if byte.is_ascii_whitespace() => {
                place.pass(*byte);
                rest = &rest[1..];
            }
            Some(b';') => {
                commented = true;
                let end = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                rest[..end].iter().for_each(|byte| place.pass(*byte));
                rest = &rest[end..];
            }
            // What people put before a history that they copied.
            _ if rest.starts_with(b"//") || rest.starts_with(b"```") || rest.starts_with(b"# ") => {
                let end = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                rest[..end].iter().for_each(|byte| place.pass(*byte));
                rest = &rest[end..];
            }
            Some(_) => break,
        }
    }
    if commented {
        return Ok(Format::Edn);
    }
    let what = "a history: EDN or JSON operations ('{', '[', '('), or lines of a Jepsen log or history.txt (0  :invoke  :read  nil), or a line for each process (P1: write(x,1) -> read(y,0))";
    match rest[0] {
        b'(' | b'#' => Ok(Format::Edn),
        _ if dbcop_text::is(rest) || plume::is(rest) => Ok(Format::Dbcop),
        b'{' | b'[' => detect_in_brackets(rest),
        _ if is_log(rest) => Ok(Format::JepsenLog),
        _ => fail(place, &format!("{what}{}", found(&String::from_utf8_lossy(rest)))),
    }
}

/// Whether some line, of those that are here, is an event of a log.
fn is_log(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&head[..head.len().min(HEAD_BYTES)]);
    text.lines().take(1000).any(|line| jepsen_log::is_event(line) || line.contains("jepsen."))
}

/// EDN if the first map's first key is a keyword; else JSON, and the names of its keys tell.
fn detect_in_brackets(head: &[u8]) -> Result<Format, ImportError> {
    let inner = head.iter().position(|byte| !byte.is_ascii_whitespace() && !b"[{(,".contains(byte));
    match inner.map(|at| head[at]) {
        Some(b':' | b';' | b'#') => return Ok(Format::Edn),
        Some(b'}' | b']') | None => return Ok(Format::Edn),
        Some(b'"') => {}
        Some(_) => {
            let mut place = Place::START;
            head[..inner.unwrap_or(0)].iter().for_each(|byte| place.pass(*byte));
            return Err(ImportError::new(
                "unknown",
                place,
                "a key: a keyword (EDN) or a name in quotes (JSON)",
            ));
        }
    }
    // Sessions of transactions lie in an array of arrays.
    let mut brackets = head.iter().filter(|byte| !byte.is_ascii_whitespace());
    if brackets.next() == Some(&b'[') && brackets.next() == Some(&b'[') {
        return Ok(Format::Dbcop);
    }
    // The keys of the first object; the head may cut it short, so they are looked for as text.
    let text = String::from_utf8_lossy(head);
    let first = text
        .split_once('\n')
        .map_or(&*text, |(line, _)| if line.len() > 40 { line } else { &*text });
    let has = |name: &str| first.contains(&format!("\"{name}\""));
    Ok(if has("ClientId") || (has("Request") && has("Responses")) {
        Format::Robustness
    } else if has("params") || has("data") && has("events") {
        Format::Dbcop
    } else if has("ops") {
        Format::Cases
    } else if has("type") && (has("invoke") || !has("start")) && !has("synod") {
        Format::Events
    } else {
        Format::Synod
    })
}
