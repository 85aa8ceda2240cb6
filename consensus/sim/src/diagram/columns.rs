//! A compact form of many events for a page: columns of numbers in base 64, and texts whose numbers
//! are taken out.
//!
//! Most texts of a run differ in their numbers only: `applies n1#7 at @9`. Such a text is split
//! into its numbers and a *form*, the text with a placeholder for each number. The page holds each
//! form once. Numbers are encoded as LEB128: seven bits in each byte, lowest first, and the eighth
//! bit says that more follow.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The placeholder for a number in a form. It is a control character, and is replaced if a text
/// contains it.
pub const HOLE: char = '\u{1}';

/// The most digits of a number that is taken out of a text. Longer numbers stay in the form,
/// because JavaScript's integers are exact only up to 53 bits.
const DIGITS_MAX: usize = 15;

/// A column of numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Column(Vec<u8>);

impl Column {
    /// Appends a number.
    pub fn push(&mut self, mut number: u64) {
        while number > 127 {
            self.0.push(number as u8 | 128);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    /// The column in base 64.
    #[must_use]
    pub fn encoded(&self) -> String {
        STANDARD.encode(&self.0)
    }
}

/// The texts of all events.
#[derive(Clone, Debug, Default)]
pub struct Texts {
    forms: BTreeMap<String, u64>,
    /// For each text, the index of its form, followed by the numbers for the form's placeholders.
    pub column: Column,
}

impl Texts {
    /// Appends a text.
    pub fn push(&mut self, text: &str) {
        let (form, numbers) = taken_apart(text);
        let next = self.forms.len() as u64;
        let form_number = *self.forms.entry(form).or_insert(next);
        self.column.push(form_number);
        for number in numbers {
            self.column.push(number);
        }
    }

    /// The forms, by number.
    #[must_use]
    pub fn forms(&self) -> Vec<&str> {
        let mut forms: Vec<(&str, u64)> =
            self.forms.iter().map(|(form, number)| (form.as_str(), *number)).collect();
        forms.sort_unstable_by_key(|(_, number)| *number);
        forms.into_iter().map(|(form, _)| form).collect()
    }
}

/// The form of a text, and its numbers. Leading zeros stay in the form.
fn taken_apart(text: &str) -> (String, Vec<u64>) {
    let mut form = String::with_capacity(text.len());
    let mut numbers = Vec::new();
    let mut rest = text;
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_digit()) {
        let (before, from) = rest.split_at(start);
        let zeros = from.len() - from.trim_start_matches('0').len();
        let length = from.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(from.len());
        // In a run of only zeros, the last zero is the number.
        let kept = if zeros == length { length - 1 } else { zeros };
        push_plain(&mut form, before);
        form.push_str(&from[..kept]);
        let digits = &from[kept..length];
        match digits.parse() {
            Ok(number) if digits.len() <= DIGITS_MAX => {
                form.push(HOLE);
                numbers.push(number);
            }
            _ => form.push_str(digits),
        }
        rest = &from[length..];
    }
    push_plain(&mut form, rest);
    (form, numbers)
}

/// Appends literal text. A [`HOLE`] in it is replaced, or the page would insert a number there.
fn push_plain(form: &mut String, text: &str) {
    form.extend(
        text.chars()
            .map(|letter| if letter == HOLE { char::REPLACEMENT_CHARACTER } else { letter }),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put_together(form: &str, numbers: &[u64]) -> String {
        let mut numbers = numbers.iter();
        form.split(HOLE).enumerate().fold(String::new(), |text, (place, part)| match place {
            0 => part.to_owned(),
            _ => format!("{text}{}{part}", numbers.next().expect("a number for each hole")),
        })
    }

    /// Every text can be put together again, with any numbers in it.
    #[test]
    fn texts_survive() {
        for text in [
            "applies n1#7 at @9",
            "",
            "7",
            "0",
            "000",
            "0.0070 s, 007",
            "123456789012345",
            "1234567890123456 is long",
            "99999999999999999999999",
            "ünïcode 5 ← ٣ 6",
        ] {
            let (form, numbers) = taken_apart(text);
            assert_eq!(put_together(&form, &numbers), text);
        }
        assert_eq!(taken_apart("a\u{1}5").0, "a\u{fffd}\u{1}");
    }

    /// Texts that differ in their numbers only share one form.
    #[test]
    fn forms_are_shared() {
        let mut texts = Texts::default();
        for text in ["synced up to lsn5", "synced up to lsn300", "starts"] {
            texts.push(text);
        }
        assert_eq!(texts.forms(), ["synced up to lsn\u{1}", "starts"]);
        assert_eq!(texts.column.0, [0, 5, 0, 172, 2, 1]);
        assert_eq!(texts.column.encoded(), "AAUArAIB");
    }
}
