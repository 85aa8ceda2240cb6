//! Prints the pairs of a range as JSON or fields, without the reflection that other responses use.
//! That would copy a long list several times, and build each field's name again for each pair.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use synod_api::Method;
use synod_api::etcdserverpb::RangeResponse;
use synod_api::mvccpb::KeyValue;

use super::response::{self, push_quoted};
use super::style::{Format, Style};

/// The text that is collected before it is passed on.
const PIECE_BYTES: usize = 64 << 10;

/// Passes the bytes of [`response::written`] to `put`, piece by piece.
pub(super) fn write(answer: &RangeResponse, mut put: impl FnMut(&[u8])) -> Result<()> {
    let Style { format, hex, .. } = Style::get();
    if format == Format::Protobuf || hex || answer.kvs.is_empty() {
        put(&response::written(Method::Range, answer)?);
        return Ok(());
    }
    let (push_pair, separator): (fn(&mut String, &KeyValue), _) =
        if format == Format::Fields { (push_fields, "") } else { (push_json, ",") };
    // What surrounds the pairs is taken from a response with a single pair.
    let marker = KeyValue { version: 1, ..KeyValue::default() };
    let mut text = String::new();
    push_pair(&mut text, &marker);
    let short = RangeResponse { kvs: vec![marker], header: answer.header, ..*answer };
    let whole = String::from_utf8(response::written(Method::Range, &short)?)?;
    let (head, tail) = whole.split_once(&text).context("the pair is in its response")?;

    let mut text = head.to_owned();
    for (number, pair) in answer.kvs.iter().enumerate() {
        if number > 0 {
            text.push_str(separator);
        }
        push_pair(&mut text, pair);
        if text.len() >= PIECE_BYTES {
            put(text.as_bytes());
            text.clear();
        }
    }
    put((text + tail).as_bytes());
    Ok(())
}

fn push_fields(text: &mut String, pair: &KeyValue) {
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = pair;
    text.push_str("\"Key\" : ");
    push_quoted(text, key);
    _ = write!(
        text,
        "\n\"CreateRevision\" : {create_revision}\n\"ModRevision\" : {mod_revision}\n\
         \"Version\" : {version}\n\"Value\" : "
    );
    push_quoted(text, value);
    _ = writeln!(text, "\n\"Lease\" : {lease}");
}

/// Fields that have their default value are left out.
fn push_json(text: &mut String, pair: &KeyValue) {
    let bytes = |text: &mut String, name: &str, bytes: &[u8]| {
        if !bytes.is_empty() {
            text.extend(["\"", name, "\":\""]);
            STANDARD.encode_string(bytes, text);
            text.push_str("\",");
        }
    };
    let number = |text: &mut String, name: &str, number: i64| {
        if number != 0 {
            _ = write!(text, "\"{name}\":{number},");
        }
    };
    text.push('{');
    bytes(text, "key", &pair.key);
    number(text, "create_revision", pair.create_revision);
    number(text, "mod_revision", pair.mod_revision);
    number(text, "version", pair.version);
    bytes(text, "value", &pair.value);
    number(text, "lease", pair.lease);
    if text.ends_with(',') {
        text.pop();
    }
    text.push('}');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdctl_json;

    /// Each pair is written as the general code writes it.
    #[test]
    fn pairs_are_written_as_in_other_responses() {
        let full = KeyValue {
            key: "k\"".into(),
            create_revision: 2,
            mod_revision: 3,
            version: 4,
            value: (&b"x\x01\xc3\xa9\xff"[..]).into(),
            lease: -5,
        };
        let bare = KeyValue { key: "a".into(), ..KeyValue::default() };
        let answer = RangeResponse { kvs: vec![full, bare], count: 2, ..RangeResponse::default() };
        let mut json = Vec::new();
        write(&answer, |piece| json.extend_from_slice(piece)).unwrap();
        assert_eq!(json, response::written(Method::Range, &answer).unwrap());
        let of_etcdctl = etcdctl_json::response(Method::Range, &answer).unwrap();
        assert_eq!(json, (of_etcdctl + "\n").into_bytes());
        let mut fields = String::new();
        answer.kvs.iter().for_each(|pair| push_fields(&mut fields, pair));
        assert!(response::fields(Method::Range, &answer).unwrap().contains(&fields));
    }
}
