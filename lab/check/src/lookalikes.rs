//! Finds keys, and processes, that look alike: they differ in capitals, in white space, in a full
//! stop, in the width or the alphabet of letters, or in the encoding of an accent. A history with
//! both was probably edited by hand, and a verdict that takes them for two would be wrong.

use hashbrown::HashMap;

use crate::history::{Datum, History};

/// Histories with more keys, or more processes, were not typed by anyone.
const KEYS_MAX: usize = 1000;

/// Two such keys, if there are any.
pub(crate) fn keys(history: &History) -> Option<(String, String)> {
    if history.keys.len() > KEYS_MAX {
        return None;
    }
    let mut seen: HashMap<String, &str, foldhash::fast::FixedState> = HashMap::default();
    for key in 0..history.keys.len() as u32 {
        let Datum::Text(name) = history.keys.get(key) else { continue };
        if let Some(other) = seen.insert(plain(name), name) {
            return Some((other.to_string(), name.to_string()));
        }
    }
    None
}

/// Two processes whose names look alike, if there are any.
pub(crate) fn processes(history: &History) -> Option<(String, String)> {
    if history.processes.len() > KEYS_MAX {
        return None;
    }
    let mut seen: HashMap<String, &str, foldhash::fast::FixedState> = HashMap::default();
    for process in 0..history.processes.len() as u32 {
        let Datum::Text(name) = history.processes.get(process) else { continue };
        if let Some(other) = seen.insert(plain_process(name), name) {
            return Some((other.to_string(), name.to_string()));
        }
    }
    None
}

/// As [`plain`], so that `P 1`, `P_1`, `Pl` and `Process 1` are also `p1`.
fn plain_process(name: &str) -> String {
    let name = plain(name).replace("process", "p").replace([' ', '_', '-'], "");
    let mut letters = name.chars();
    let first = letters.next();
    let as_digit = |letter| match letter {
        'l' | 'i' => '1',
        'o' => '0',
        _ => letter,
    };
    first.into_iter().chain(letters.map(as_digit)).collect()
}

/// The Latin letter that a Cyrillic or Greek letter looks like.
fn latin(letter: char) -> char {
    const OTHERS: &str = "АВСЕНКМОРТХаеорсухΑΒΕΗΚΜΝΟΡΤΧο";
    const LATIN: &[u8] = b"ABCEHKMOPTXaeopcyxABEHKMNOPTXo";
    if letter.is_ascii() {
        return letter;
    }
    OTHERS
        .chars()
        .position(|other| other == letter)
        .map_or(letter, |place| char::from(LATIN[place]))
}

/// A value with a no-break space, which looks the same as one with a space.
pub(crate) fn spaced(history: &History) -> Option<&str> {
    (0..history.values.len() as u32).find_map(|value| match history.values.get(value) {
        Datum::Text(text) if text.contains('\u{a0}') => Some(&**text),
        _ => None,
    })
}

/// A name without what people overlook.
fn plain(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for letter in name.trim().trim_end_matches('.').chars() {
        let code = u32::from(letter);
        match code {
            // A mark that belongs to the letter before, which has both in one elsewhere.
            0x300..0x370 => {
                let letter = out.pop().unwrap_or_default();
                out.push(joined(letter, letter_mark(code)).unwrap_or(letter));
            }
            // Full-width letters.
            0xff01..0xff5f => {
                out.extend(char::from_u32(code - 0xfee0).into_iter().flat_map(char::to_lowercase))
            }
            _ => out.extend(latin(letter).to_lowercase()),
        }
    }
    out
}

/// The place of a combining mark in the rows of [`joined`].
fn letter_mark(code: u32) -> usize {
    [0x300, 0x301, 0x302, 0x303, 0x308, 0x30a, 0x327]
        .iter()
        .position(|mark| *mark == code)
        .unwrap_or(usize::MAX)
}

/// A letter and its mark as one: grave, acute, circumflex, tilde, two dots, ring, cedilla.
fn joined(letter: char, mark: usize) -> Option<char> {
    let row = match letter {
        'a' => "àáâãäå ",
        'c' => "  ĉ   ç",
        'e' => "èéêẽë ȩ",
        'i' => "ìíîĩï  ",
        'n' => "ǹń ñ  ņ",
        'o' => "òóôõö  ",
        'u' => "ùúûũüů ",
        'y' => "ỳýŷỹÿẙ ",
        _ => return None,
    };
    row.chars().nth(mark).filter(|joined| *joined != ' ')
}

#[cfg(test)]
mod tests {
    use super::plain;

    /// What looks the same is the same; what does not is not.
    #[test]
    fn names_are_compared_as_people_see_them() {
        for other in ["CART", " cart ", "cart.", "ｃａｒｔ"] {
            assert_eq!(plain(other), plain("cart"));
        }
        assert_eq!(plain("Mu\u{308}ller"), plain("müller"));
        assert_ne!(plain("Möller"), plain("Müller"));
        assert_ne!(plain("k1"), plain("k10"));
    }
}
