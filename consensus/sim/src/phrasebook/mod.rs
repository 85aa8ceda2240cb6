//! Events in words, for the page of a run.
//!
//! A recording holds each event as short debug text, such as
//! `Vote { term: t3, purpose: Election, granted: true }`. That form is fixed, because traces are
//! compared as text. The page translates it with a table of [`Phrase`]s, into
//! `Vote: grants its vote in term 3`. A message keeps its name in front, so that a reader finds it
//! in the papers.
//!
//! A text without a phrase, such as a message of a user's own protocol, is shown as it was
//! recorded.

mod messages;
mod notes;
mod styles;

use std::collections::BTreeMap;

use crate::trace::TraceKind;

/// A pattern of recorded text, and the words that replace it.
///
/// In the pattern, `<name>` stands for the shortest text with balanced brackets after which the
/// rest matches. In the words, `<name>` is that text, and `<name:style>` is that text in one of the
/// styles of the module `styles`.
pub type Phrase = (&'static str, &'static str);

/// The phrases of a page, by the first word of their patterns. The first phrase that matches is
/// used.
pub struct Phrasebook {
    by_first_word: BTreeMap<&'static str, Vec<Phrase>>,
}

impl Phrasebook {
    /// Creates a phrasebook for Synod's protocols and the simulator. `own` adds phrases for a state
    /// machine's operations, which take precedence.
    #[must_use]
    pub fn new(own: &[Phrase]) -> Phrasebook {
        let mut by_first_word: BTreeMap<&str, Vec<Phrase>> = BTreeMap::new();
        for table in [own, notes::NOTES].into_iter().chain(messages::TABLES) {
            for &(pattern, words) in table {
                by_first_word.entry(first_word(pattern)).or_default().push((pattern, words));
            }
        }
        Phrasebook { by_first_word }
    }

    /// A message in words, after its name.
    #[must_use]
    pub fn message(&self, text: &str) -> String {
        match self.translate(text) {
            Some(words) => format!("{}: {words}", first_word(text)),
            None => text.to_owned(),
        }
    }

    /// Returns the words for an event other than a message. `term_name` gives the protocol's name
    /// for a term, such as `view 3`.
    #[must_use]
    pub fn event(&self, what: &TraceKind, term_name: fn(u64) -> String) -> String {
        if let TraceKind::Stands { role, term } = what {
            return role_in_words(role, &term_name(*term));
        }
        let text = what.text();
        self.translate(&text).unwrap_or(text)
    }

    fn translate(&self, text: &str) -> Option<String> {
        let mut holes = Vec::new();
        for (pattern, words) in self.by_first_word.get(first_word(text))? {
            if matches(pattern, text, &mut holes) {
                return Some(self.fill(words, &holes));
            }
        }
        None
    }

    /// Replaces each *hole* in `words`, a `<name>` or `<name:style>`, by the text that `holes` has
    /// for that name.
    fn fill(&self, words: &str, holes: &[(&str, &str)]) -> String {
        let mut filled = String::new();
        let mut rest = words;
        while let Some((before, hole, after)) = next_hole(rest) {
            let (name, style) = hole.split_once(':').unwrap_or((hole, ""));
            let (_, text) =
                holes.iter().find(|(known, _)| *known == name).expect("the pattern has this hole");
            filled.push_str(before);
            filled.push_str(&styles::apply(style, text, self));
            rest = after;
        }
        filled + rest
    }
}

fn role_in_words(role: &str, term: &str) -> String {
    match role {
        "Leader" | "Primary" => format!("is the {} in {term}", role.to_lowercase()),
        "PreCandidate" => {
            format!("is a pre-candidate in {term}: it asks whether it could win an election")
        }
        // The protocols without a leader have no terms either.
        "Equal" => "is one of equal peers".to_owned(),
        "Proposer" | "Miner" => format!("is a {}", role.to_lowercase()),
        _ => format!("is a {} in {term}", role.to_lowercase()),
    }
}

/// The letters at the start of a text: `n` for a member's name such as `n2`, and nothing for a
/// number.
fn first_word(text: &str) -> &str {
    let end = text.find(|letter: char| !letter.is_ascii_alphabetic()).unwrap_or(text.len());
    &text[..end]
}

/// The text before the first `<hole>`, the hole's name, and the text after it.
fn next_hole(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('<')?;
    let (hole, after) = rest.split_once('>')?;
    Some((before, hole, after))
}

/// Whether the whole text matches the pattern. If so, `holes` gets the name and the text of each
/// hole.
fn matches<'a>(pattern: &'a str, text: &'a str, holes: &mut Vec<(&'a str, &'a str)>) -> bool {
    let Some((literal, name, pattern)) = next_hole(pattern) else { return pattern == text };
    let Some(text) = text.strip_prefix(literal) else { return false };
    let next_letter = pattern.chars().next();
    let mut depth = 0_u32;
    let letters = text.char_indices().map(|(place, letter)| (place, Some(letter)));
    for (place, letter) in letters.chain([(text.len(), None)]) {
        if depth == 0 && letter == next_letter && matches(pattern, &text[place..], holes) {
            holes.push((name, &text[..place]));
            return true;
        }
        match letter {
            Some('(' | '[' | '{') => depth += 1,
            Some(')' | ']' | '}') if depth == 0 => return false,
            Some(')' | ']' | '}') => depth -= 1,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hole takes whole brackets, so the commas of a list do not end it.
    #[test]
    fn messages_become_sentences() {
        let book = Phrasebook::new(&[]);
        assert_eq!(
            book.message(
                "Append { term: t2, previous: @4t1, entries: [t2[1#7=9B, 3#2=9B], t2[]], commit: @3 }"
            ),
            "Append: sends 2 entries (commands 1#7 and 3#2) after index 4 of term 1; \
             the leader of term 2 has committed up to 3"
        );
        let leap = TraceKind::Fault("its clock leaps ahead by 832.781821781s".to_owned());
        assert_eq!(book.event(&leap, |_| String::new()), "its clock leaps ahead by 832.8 s");
    }

    /// Text that no phrase matches is not changed, whatever brackets it has.
    #[test]
    fn unknown_text_stays() {
        let book = Phrasebook::new(&[]);
        for text in ["Ping { round: 3 }", "Vote { term: t1) }", "", "写 <b>", "Append {"] {
            assert_eq!(book.message(text), text);
        }
    }

    /// Every phrase can be filled: its words use only holes of its pattern, and styles that exist.
    #[test]
    fn every_phrase_is_well_formed() {
        let book = Phrasebook::new(&[]);
        for (pattern, words) in book.by_first_word.values().flatten() {
            let mut holes = Vec::new();
            let mut rest = *pattern;
            while let Some((_, name, after)) = next_hole(rest) {
                holes.push((name, "1"));
                rest = after;
            }
            assert!(!book.fill(words, &holes).contains(['<', '{']), "{pattern}");
        }
    }
}
