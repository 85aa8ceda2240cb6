//! Reads JSON numbers such as `30.0` and `3e1` exactly.
//!
//! etcd takes any number that is whole for an integer. serde_json would read such a number as a
//! float, which rounds it above 2^53: a request would then name another lease or member.

use std::borrow::Cow;

/// The digits of the largest 64-bit number.
const DIGITS_MAX: usize = 20;

/// Returns a JSON number as a plain integer. `None` if it is not whole, or does not fit 64 bits.
pub(super) fn exact(number: &str) -> Option<String> {
    let (sign, unsigned) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) {
        return None;
    }
    let exponent: i32 = exponent.parse().ok()?;
    let digits = format!("{whole}{fraction}");
    let without_last_zeros = digits.trim_end_matches('0');
    let significant = without_last_zeros.trim_start_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    // The zeros between the last significant digit and the decimal point.
    let zeros = whole.len() as i64 + i64::from(exponent) - without_last_zeros.len() as i64;
    let zeros =
        usize::try_from(zeros).ok().filter(|zeros| significant.len() + zeros <= DIGITS_MAX)?;
    let integer = format!("{sign}{significant}{}", "0".repeat(zeros));
    is_integer(&integer).then_some(integer)
}

fn is_integer(text: &str) -> bool {
    text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok()
}

/// Rewrites the numbers of a JSON text that would be rounded. A whole number becomes an integer. Any
/// other that would be rounded to a whole one becomes a fraction, which no integer field takes.
pub(super) fn without_rounding(text: &[u8]) -> Cow<'_, [u8]> {
    let mut out = Vec::new();
    let mut copied = 0;
    let mut at = 0;
    while let Some(byte) = text.get(at) {
        let rest = &text[at..];
        let length = match byte {
            b'"' => string_length(rest),
            b'-' | b'0'..=b'9' => {
                let is_part = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                let length = rest.iter().take_while(is_part).count();
                if let Some(number) = replacement(&String::from_utf8_lossy(&rest[..length])) {
                    out.extend_from_slice(&text[copied..at]);
                    out.extend_from_slice(number.as_bytes());
                    copied = at + length;
                }
                length
            }
            _ => 1,
        };
        at += length;
    }
    if copied == 0 {
        return Cow::Borrowed(text);
    }
    out.extend_from_slice(&text[copied..]);
    Cow::Owned(out)
}

fn replacement(number: &str) -> Option<String> {
    if is_integer(number) {
        return None;
    }
    let float: f64 = number.parse().ok()?;
    exact(number).or_else(|| (float.trunc() == float).then(|| "0.5".to_owned()))
}

/// The length of the string at the start of `text`, with its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut at = 1;
    while let Some(found) =
        text.get(at..).and_then(|rest| rest.iter().position(|byte| matches!(byte, b'"' | b'\\')))
    {
        if text[at + found] == b'"' {
            return at + found + 1;
        }
        // Skips the backslash and the character that it escapes.
        at += found + 2;
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whole numbers keep every digit, and no other number becomes an integer.
    #[test]
    fn only_whole_numbers_are_integers() {
        for (number, integer) in [
            ("30.0", "30"),
            ("3e1", "30"),
            ("300E-1", "30"),
            ("-0.0", "0"),
            ("-0.05e+2", "-5"),
            ("9007199254740993.0", "9007199254740993"),
            ("1.8446744073709551615e19", "18446744073709551615"),
        ] {
            assert_eq!(exact(number).as_deref(), Some(integer), "{number}");
        }
        for number in ["", "30.5", "3.", ".3", "1e", "0x1e", " 3", "2e19", "1e2000000000", "-1e19"]
        {
            assert_eq!(exact(number), None, "{number}");
        }
    }

    /// Strings stay as they are, also after an escaped quote.
    #[test]
    fn only_numbers_are_rewritten() {
        let text = br#"{"a\"1.0":"2.0\\","b":[3.0,4,5.5,9007199254740993.5,true]}"#;
        assert_eq!(*without_rounding(text), *br#"{"a\"1.0":"2.0\\","b":[3,4,5.5,0.5,true]}"#);
    }
}
