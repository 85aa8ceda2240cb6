//! Removes from etcdctl's output what differs from run to run: IDs, ports, terms and times.

use std::fmt::Write;

use prost::encoding::decode_varint;

/// Texts of this run, and the placeholders that stand for them.
#[derive(Default)]
pub(crate) struct Replacements(Vec<(String, String)>);

impl Replacements {
    pub(crate) fn add(&mut self, text: String, placeholder: String) {
        if !self.0.iter().any(|(known, _)| *known == text) {
            self.0.push((text, placeholder));
        }
    }

    /// The placeholders keep the decimal and the hexadecimal form apart.
    pub(crate) fn add_id(&mut self, id: u64, name: &str) {
        self.add(id.to_string(), format!("<{name}>"));
        for (form, before) in [
            (format!("Member {id:16x}"), "Member "),
            (format!("cluster {id:16x}"), "cluster "),
            (format!("{id:016x}"), ""),
            (format!("{id:x}"), ""),
        ] {
            self.add(form, format!("{before}<hex {name}>"));
        }
    }
}

/// The comparable form of a stream's bytes.
pub(crate) fn text(
    bytes: &[u8],
    is_protobuf: bool,
    figures_vary: bool,
    replacements: &Replacements,
) -> String {
    // Some commands print lines of text before the message.
    let mut starts =
        (0..bytes.len()).filter(|at| is_protobuf && (*at == 0 || bytes[at - 1] == b'\n'));
    // The header's tag is a line feed too, but its length never is: that tells it from an empty
    // line.
    let is_header = |rest: &[u8]| rest.starts_with(b"\n") && !rest.starts_with(b"\n\n");
    let decoded = starts.find_map(|at| {
        Some((at, protobuf(&bytes[at..], 0).filter(|_| at == 0 || is_header(&bytes[at..]))?))
    });
    let (at, message) = decoded.unwrap_or((bytes.len(), String::new()));
    let text = String::from_utf8_lossy(&bytes[..at]).into_owned() + &message;
    // The log of etcd's client library, and the help that follows a usage error.
    let lines = text.split_inclusive('\n').filter(|line| !line.starts_with("{\"level\":"));
    let mut text: String = lines.take_while(|line| !line.starts_with("Usage:")).collect();
    if text.contains(" p/s") {
        return "<progress bar>".to_owned();
    }
    for (from, to) in &replacements.0 {
        text = text.replace(from, to);
    }
    for label in ["\"raft_term\":", "\"RaftTerm\" : ", "term:"] {
        text = mask_after(&text, label);
    }
    if figures_vary {
        text = mask_figures(&text);
    }
    // A column is as wide as its ID or time.
    for filler in ["  ", "──"].into_iter().filter(|_| text.contains('│')).collect::<Vec<_>>()
    {
        while text.contains(filler) {
            text = text.replace(filler, &filler[filler.len() / 2..]);
        }
    }
    text
}

/// Replaces the number after each `label`.
fn mask_after(text: &str, label: &str) -> String {
    let mut parts = text.split(label);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |all, part| {
        all + label + "N" + part.trim_start_matches(|c: char| c.is_ascii_digit())
    })
}

/// Replaces every number, with its unit of time or size; not the digits in a word.
fn mask_figures(mut text: &str) -> String {
    let mut masked = String::new();
    while let Some(start) = text.find(|c: char| c.is_ascii_digit()) {
        masked.push_str(&text[..start]);
        let rest = text[start..].trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        if masked.ends_with(|c: char| c.is_ascii_alphabetic()) {
            masked.push_str(&text[start..text.len() - rest.len()]);
            text = rest;
            continue;
        }
        let unit = |units: &[&str]| units.iter().find_map(|unit| rest.strip_prefix(unit));
        let placeholder;
        (placeholder, text) =
            match (unit(&["ns", "µs", "ms", "s"]), unit(&[" B", " kB", " MB", " GB"])) {
                (Some(rest), _) => ("<time>", rest),
                (_, Some(rest)) => ("<size>", rest),
                _ => ("N", rest),
            };
        masked.push_str(placeholder);
    }
    masked + text
}

/// A protobuf message as text, without its schema; nothing if the bytes are not a message.
fn protobuf(mut bytes: &[u8], parent: u64) -> Option<String> {
    let mut text = String::new();
    while !bytes.is_empty() {
        let tag = decode_varint(&mut bytes).ok()?;
        let (field, value) = (tag >> 3, decode_varint(&mut bytes).ok()?);
        let written = match tag & 7 {
            _ if field == 0 => return None,
            // The header is the first field of every response.
            0 if (parent, field) == (1, 4) => write!(text, "term:{value} "),
            0 => write!(text, "{field}:{value} "),
            2 => {
                let inner;
                (inner, bytes) = bytes.split_at_checked(value.try_into().ok()?)?;
                let is_text = inner.iter().all(|byte| (b' '..=b'~').contains(byte));
                match protobuf(inner, field).filter(|_| !is_text) {
                    Some(message) => write!(text, "{field}:{{ {message}}} "),
                    None => write!(text, "{field}:'{}' ", inner.escape_ascii()),
                }
            }
            _ => return None,
        };
        written.ok()?;
    }
    Some(text)
}
