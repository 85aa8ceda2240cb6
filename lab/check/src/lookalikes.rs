//! Finds names that look alike to a person, but that the checker takes for different ones.
//!
//! A history with the keys `cart` and `Cart` was probably typed by hand, with a slip. The checker
//! sees two registers, and its verdict is about another history than the author meant. The code
//! that builds a history warns about such pairs, but does not merge them. One example is enough for
//! a warning, so each function here stops at the first.
//!
//! Each name is reduced to a *plain* form, without capitals, surrounding white space or a final
//! full stop, and with one spelling for letters that look the same. Two names look alike if their
//! plain forms are equal. These rules are our own heuristics, and take one pass over the names.

use hashbrown::HashMap;

use crate::history::{Datum, History, Table};

/// A history with more keys, or more processes, was not typed by anyone, so its names are not
/// compared. The number is a rough guess, and affects only the warnings.
const KEYS_MAX: usize = 1000;

/// The combining marks that [`precomposed`] knows, in the order of its columns: grave, acute,
/// circumflex, tilde, diaeresis, ring and cedilla.
const COMBINING_MARKS: [char; 7] =
    ['\u{300}', '\u{301}', '\u{302}', '\u{303}', '\u{308}', '\u{30a}', '\u{327}'];

/// The distance in Unicode from an ASCII character to its full-width form.
const FULL_WIDTH_OFFSET: u32 = 0xfee0;

/// The first two keys whose names look alike, if there are any.
pub(crate) fn keys(history: &History) -> Option<(String, String)> {
    first_alike_pair(&history.keys, plain)
}

/// The first two processes whose names look alike, if there are any.
pub(crate) fn processes(history: &History) -> Option<(String, String)> {
    first_alike_pair(&history.processes, plain_process)
}

/// The first value with a no-break space, which looks the same as the value with a space.
pub(crate) fn value_with_no_break_space(history: &History) -> Option<&str> {
    for value in 0..history.values.len() as u32 {
        if let Datum::Text(text) = history.values.get(value)
            && text.contains('\u{a0}')
        {
            return Some(text);
        }
    }
    None
}

/// The first two names with the same plain form. The table holds each name only once, so the two
/// are spelled differently.
fn first_alike_pair(names: &Table, to_plain: fn(&str) -> String) -> Option<(String, String)> {
    if names.len() > KEYS_MAX {
        return None;
    }
    let mut by_plain_form: HashMap<String, &str, foldhash::fast::FixedState> = HashMap::default();
    for id in 0..names.len() as u32 {
        // Only a text can be spelled in two ways. Other names, such as numbers, are skipped.
        let Datum::Text(name) = names.get(id) else { continue };
        if let Some(earlier) = by_plain_form.insert(to_plain(name), name) {
            return Some((earlier.to_string(), name.to_string()));
        }
    }
    None
}

/// The plain form of a process's name. It goes further than [`plain`], because such a name is
/// usually a letter and a number: `P 1`, `P_1`, `Pl` and `Process 1` all become `p1`.
fn plain_process(name: &str) -> String {
    let name = plain(name).replace("process", "p").replace([' ', '_', '-'], "");
    let mut letters = name.chars();
    // The first character is the name's letter. Only the rest can be a mistyped number.
    let first = letters.next();
    // The name is in small letters by now, so `i` and `o` also stand for `I` and `O`.
    let as_digit = |letter| match letter {
        'l' | 'i' => '1',
        'o' => '0',
        _ => letter,
    };
    first.into_iter().chain(letters.map(as_digit)).collect()
}

/// The plain form of a name: without the differences that people overlook.
fn plain(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for letter in name.trim().trim_end_matches('.').chars() {
        match letter {
            // A combining mark: "u" followed by U+0308 looks like the single character "ü". If
            // `precomposed` does not know the pair, the mark is dropped. At worst, that causes a
            // needless warning.
            '\u{300}'..='\u{36f}' => {
                // A mark at the very start has no letter before it, and becomes the character NUL.
                let base = out.pop().unwrap_or_default();
                out.push(precomposed(base, letter).unwrap_or(base));
            }
            // The full-width forms of ASCII, which East Asian keyboards produce.
            '\u{ff01}'..='\u{ff5e}' => {
                if let Some(ascii) = char::from_u32(u32::from(letter) - FULL_WIDTH_OFFSET) {
                    out.extend(ascii.to_lowercase());
                }
            }
            // `latin` must come before the change of case: the Cyrillic `Н` looks like `H`, but its
            // small form `н` does not look like `h`.
            _ => out.extend(latin(letter).to_lowercase()),
        }
    }
    out
}

/// The Latin letter that a Cyrillic or Greek letter looks like. Other letters stay as they are.
fn latin(letter: char) -> char {
    // Each letter of the first table looks like the letter at the same position in the second.
    const CYRILLIC_AND_GREEK: &str = "АВСЕНКМОРТХаеорсухΑΒΕΗΚΜΝΟΡΤΧο";
    const LATIN: &[u8] = b"ABCEHKMOPTXaeopcyxABEHKMNOPTXo";
    // Most letters are ASCII, and need no scan of the table.
    if letter.is_ascii() {
        return letter;
    }
    match CYRILLIC_AND_GREEK.chars().position(|other| other == letter) {
        Some(index) => char::from(LATIN[index]),
        None => letter,
    }
}

/// The single character for a letter with a combining mark, if the table has one. The table has
/// only small letters, because `plain` has already converted the letter.
fn precomposed(letter: char, mark: char) -> Option<char> {
    let column = COMBINING_MARKS.iter().position(|known| *known == mark)?;
    // A row has one column for each of the `COMBINING_MARKS`. A space means that the table has no
    // character for that mark.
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
    row.chars().nth(column).filter(|combined| *combined != ' ')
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
