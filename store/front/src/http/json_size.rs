//! Counts the parts of a JSON request before it is parsed. Parsing builds a tree, in which three
//! bytes of text can take hundreds of bytes of memory.

use crate::convert::request::txn_parts_max;
use crate::status::{self, Code, Status};

/// Values in a JSON request, for each operation that a whole transaction may have; a request with
/// more is refused.
const VALUES_PER_PART_MAX: usize = 8;

/// The nesting of a JSON request, as in serde_json, which refuses a deeper one with its position.
const DEPTH_MAX: usize = 128;

/// Refuses a text that is too expensive to parse. `txn_ops_max` is `--max-txn-ops`. Like
/// `ObjectSplitter`, it only counts the signs outside of strings, and leaves validation to the
/// parser.
pub(super) fn check(text: &[u8], txn_ops_max: usize) -> Result<(), Status> {
    let parts_max = txn_parts_max(txn_ops_max);
    let values_max = parts_max * VALUES_PER_PART_MAX;
    // An operation is an object within another.
    let objects_max = 2 * parts_max + 1;
    let mut values = 0;
    let mut objects = 0;
    // For each open bracket or brace: its elements so far, if it is a list of a transaction.
    let mut open: Vec<Option<usize>> = Vec::new();
    let mut last_string: &[u8] = &[];
    let mut rest = text;
    while let Some(&sign) = rest.split_off_first() {
        match sign {
            b'"' => last_string = take_string(&mut rest),
            b'{' | b'[' if open.len() > DEPTH_MAX => return Ok(()),
            b'{' => {
                objects += 1;
                open.push(None);
            }
            b'[' => {
                values += 1;
                let is_of_txn = matches!(last_string, b"compare" | b"success" | b"failure");
                open.push(is_of_txn.then_some(1));
            }
            b'}' | b']' => _ = open.pop(),
            b',' => {
                values += 1;
                if let Some(Some(length)) = open.last_mut() {
                    *length += 1;
                    if *length > txn_ops_max {
                        return Err(status::too_many_ops());
                    }
                }
            }
            _ => continue,
        }
        if objects > objects_max || values > values_max {
            if open.iter().any(Option::is_some) {
                return Err(status::too_many_ops());
            }
            let why = format!(
                "synod: the request has more than {objects_max} JSON objects or {values_max} values"
            );
            return Err(Status::new(Code::InvalidArgument, why));
        }
    }
    Ok(())
}

/// Takes a string whose opening quote has been taken, and returns its content without decoding it.
fn take_string<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let text = *rest;
    let mut end = 0;
    while end < text.len() && text[end] != b'"' {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    *rest = text.get(end + 1..).unwrap_or_default();
    text.get(..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(name: &str, element: &str, length: usize) -> String {
        format!(r#"{{"{name}":[{}]}}"#, vec![element; length].join(","))
    }

    /// Each list of a transaction may be as long as the limit, and signs in strings do not count.
    #[test]
    fn lists_of_transactions_are_counted() {
        let element = r#"{"key":"\",,[{\\","range_end":"x"}"#;
        for name in ["compare", "success", "failure"] {
            assert_eq!(check(list(name, element, 4).as_bytes(), 4), Ok(()));
            assert_eq!(check(list(name, element, 5).as_bytes(), 4), Err(status::too_many_ops()));
        }
        assert_eq!(check(list("unknown", element, 5).as_bytes(), 4), Ok(()));
    }

    /// Objects and values are limited in any field.
    #[test]
    fn all_values_are_counted() {
        for (element, length) in [("{}", 100_000), ("0", 300_000), ("[]", 300_000)] {
            let refusal = check(list("unknown", element, length).as_bytes(), 128).unwrap_err();
            assert!(refusal.message.contains("JSON objects"), "{element}");
        }
    }
}
