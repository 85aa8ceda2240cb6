//! The styles in which a phrase can show a part of the recorded text.

use super::Phrasebook;

/// The most commands that a list names. Further commands are only counted.
const COMMANDS_NAMED: usize = 3;

/// Formats `text` in a style. `phrase` translates it with `book`. A pair of nouns, such as
/// `entry/entries`, counts the items of a list. Panics on an unknown style.
pub(super) fn apply(style: &str, text: &str, book: &Phrasebook) -> String {
    match style {
        "" => text.to_owned(),
        "phrase" => book.translate(text).unwrap_or_else(|| spaced(text)),
        "spaced" => spaced(text),
        "position" => position(text),
        "duration" => duration(text),
        "members" => members(text),
        "commands" => commands(text),
        "view" => view(text),
        _ => {
            let (one, many) =
                style.split_once('/').expect("any other style is a noun, such as entry/entries");
            counted(items(text).len(), one, many)
        }
    }
}

/// `NotEnoughStarted` as `not enough started`.
fn spaced(name: &str) -> String {
    let mut words = String::new();
    let mut previous = ' ';
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && previous.is_ascii_lowercase() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    words
}

/// `4t1` as `index 4 of term 1`, and `4v1` as `index 4 of view 1`.
fn position(text: &str) -> String {
    if let Some((index, term)) = text.split_once('t') {
        return format!("index {index} of term {term}");
    }
    match text.split_once('v') {
        Some((index, view)) => format!("index {index} of view {view}"),
        None => format!("index {text}"),
    }
}

/// `249.510274ms` as `249.5 ms`.
fn duration(text: &str) -> String {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    match text[..text.len() - unit.len()].parse::<f64>() {
        Ok(number) => format!("{number:.1} {unit}"),
        Err(_) => text.to_owned(),
    }
}

/// The names of members anywhere in the text, as `n1, n2 and n3`.
fn members(text: &str) -> String {
    let is_member = |word: &&str| word.strip_prefix('n').is_some_and(is_number);
    let names: Vec<&str> =
        text.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(is_member).collect();
    if names.is_empty() { "none".to_owned() } else { listed(&names) }
}

/// The IDs of commands anywhere in the text, without their payloads.
fn commands(text: &str) -> String {
    let is_id = |word: &&str| {
        word.split_once('#').is_some_and(|(origin, id)| is_number(origin) && is_number(id))
    };
    let ids: Vec<&str> = text
        .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '#')
        .filter(is_id)
        .collect();
    match ids.len() {
        0 => "no command".to_owned(),
        1 => format!("command {}", ids[0]),
        2..=COMMANDS_NAMED => format!("commands {}", listed(&ids)),
        count => format!(
            "commands {} and {} more",
            ids[..COMMANDS_NAMED].join(", "),
            count - COMMANDS_NAMED
        ),
    }
}

/// A view of primary-backup, `2(n1; n2 n3; async)`, as `view 2 (primary: n1; backups: n2 and n3)`.
fn view(text: &str) -> String {
    let Some((number, rest)) = text.split_once('(') else { return format!("view {text}") };
    let mut parts = rest.split(';');
    let primary = members(parts.next().unwrap_or_default());
    let backups = members(parts.next().unwrap_or_default());
    format!("view {number} (primary: {primary}; backups: {backups})")
}

/// The items of a list that is written without its brackets. An item may have brackets with commas
/// of its own.
fn items(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    for (place, letter) in list.char_indices() {
        match letter {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            ',' if depth == 0 => {
                items.push(&list[start..place]);
                start = place + 1;
            }
            _ => {}
        }
    }
    if !list.is_empty() {
        items.push(&list[start..]);
    }
    items
}

fn counted(count: usize, one: &str, many: &str) -> String {
    match count {
        0 => format!("no {many}"),
        1 => format!("1 {one}"),
        _ => format!("{count} {many}"),
    }
}

/// Joins words as `a, b and c`.
fn listed(words: &[&str]) -> String {
    match words.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => words.concat(),
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
