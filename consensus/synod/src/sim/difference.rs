//! Describes how two values differ, by their `Debug` output.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};

/// The lines that are shown for each value.
const LINES_MAX: usize = 5;
/// The characters of a line.
const WIDTH_MAX: usize = 160;

/// The fields in which two named values differ, one on each line.
pub(super) fn between(one: (&str, &dyn Debug), other: (&str, &dyn Debug)) -> String {
    let left = leaves(one.1);
    let right = leaves(other.1);
    // The order is ignored first, because equal hash maps print in different orders.
    let mut surplus = [surplus(&left, &right), surplus(&right, &left)];
    if surplus.iter().all(Vec::is_empty) {
        let Some((left, right)) = left.iter().zip(&right).find(|(left, right)| left != right)
        else {
            return "\n  they are not equal, although their Debug output is".to_owned();
        };
        surplus = [vec![left], vec![right]];
    }
    let mut text = String::new();
    for (name, lines) in [one.0, other.0].into_iter().zip(surplus) {
        for line in lines.iter().take(LINES_MAX) {
            let _ = write!(text, "\n  {name}: {}", shorten(line));
        }
        if lines.len() > LINES_MAX {
            let _ = write!(text, "\n  {name}: and {} more", lines.len() - LINES_MAX);
        }
    }
    text
}

/// Cuts a text to the width of a line.
pub(super) fn shorten(text: &str) -> String {
    match text.char_indices().nth(WIDTH_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// The innermost lines of a value's pretty output, each after the fields and keys that lead to it.
fn leaves(value: &dyn Debug) -> Vec<String> {
    let text = format!("{value:#?}");
    let mut path = Vec::new();
    let mut leaves = Vec::new();
    for line in text.lines().map(|line| line.trim().trim_end_matches(',')) {
        let closes = line.starts_with(['}', ']', ')']);
        if closes {
            path.pop();
        }
        if let Some(opening) = line.strip_suffix(['{', '[', '(']) {
            path.push(opening.trim_end_matches([' ', ':']));
        } else if !closes {
            let parts: Vec<&str> =
                path.iter().copied().filter(|part| !part.is_empty()).chain([line]).collect();
            leaves.push(parts.join(" > "));
        }
    }
    leaves
}

/// The lines that `lines` has more often than `other`, sorted.
fn surplus<'a>(lines: &'a [String], other: &'a [String]) -> Vec<&'a String> {
    let mut counts: BTreeMap<&String, i64> = BTreeMap::new();
    lines.iter().for_each(|line| *counts.entry(line).or_default() += 1);
    other.iter().for_each(|line| *counts.entry(line).or_default() -= 1);
    counts.into_iter().filter(|(_, count)| *count > 0).map(|(line, _)| line).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn only_the_differing_entry_of_a_hash_map_is_shown() {
        let map = |odd| (0..50).map(|key| (key, Some(if key == 7 { odd } else { key }))).collect();
        let (one, other): (HashMap<u32, _>, HashMap<u32, _>) = (map(1), map(2));
        assert_eq!(between(("n1", &one), ("n2", &other)), "\n  n1: 7: Some > 1\n  n2: 7: Some > 2");
    }

    #[test]
    fn a_different_order_is_shown_by_its_first_element() {
        assert_eq!(between(("n1", &[1, 2, 3]), ("n2", &[1, 3, 2])), "\n  n1: 2\n  n2: 3");
    }
}
