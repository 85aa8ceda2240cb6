//! Finds stops by the terms that readers know, in English and in Chinese, and suggests the nearest
//! term for a miss.
//!
//! Terms are compared by their *key*, which ignores letter case, punctuation, spaces, full-width
//! forms, traditional characters and plurals. `terms.txt` lists the terms that are not in a stop's
//! heading.

use std::cmp::Reverse;

use super::stops::{STOPS, Stop};

/// Words that can be added to a term without changing its topic, as in "the Raft protocol".
const ENGLISH_FILLERS: [&str; 8] =
    ["the", "algorithm", "protocol", "theorem", "principle", "problem", "rpc", "model"];
const CHINESE_FILLERS: [&str; 6] = ["算法", "协议", "定理", "原理", "问题", "模型"];

/// The traditional characters of the usual terms, each followed by its simplified form.
const SIMPLIFIED: &str = "線线順顺終终識识將将軍军問问題题複复復复製制誌志壓压縮缩證证區区塊块鏈链選选舉举領领導导\
    協协議议強强嚴严樂乐觀观異异從从錯错誤误實实鎖锁網网絡络幣币郵邮務务絕绝擊击標标幾几個个單单點点與与狀状態态機机時时間间";

/// A longer input is cut before the search for the nearest term, whose cost grows with the length.
const COMPARED_LETTERS: usize = 64;

/// Every term with its stop.
fn all_terms() -> Vec<(&'static str, &'static Stop)> {
    let mut terms = Vec::new();
    for stop in STOPS {
        let heading = [stop.topic, stop.title].into_iter().chain(stop.chinese.split('、'));
        let lines = include_str!("terms.txt").lines();
        let lists = lines.filter_map(|line| line.strip_prefix(stop.topic)?.strip_prefix(": "));
        terms.extend(
            heading.chain(lists.flat_map(|list| list.split(", "))).map(|term| (term, stop)),
        );
    }
    terms
}

/// Replaces full-width forms by ASCII, and traditional characters by simplified ones.
fn plain_letter(letter: char) -> char {
    const FULL_WIDTH_OFFSET: u32 = 0xfee0;
    if ('！'..='～').contains(&letter) {
        return char::from_u32(u32::from(letter) - FULL_WIDTH_OFFSET).unwrap_or(letter);
    }
    let mut pairs = SIMPLIFIED.chars();
    while let (Some(traditional), Some(simplified)) = (pairs.next(), pairs.next()) {
        if letter == traditional {
            return simplified;
        }
    }
    letter
}

/// The words of a text, in lower case and in the singular. A run of Chinese characters is one word.
fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut was_ascii = true;
    for letter in text.chars().map(plain_letter).flat_map(char::to_lowercase) {
        if matches!(letter, '\'' | '’') {
            continue;
        }
        if letter.is_ascii() != was_ascii {
            spaced.push(' ');
        }
        was_ascii = letter.is_ascii();
        spaced.push(if letter.is_alphanumeric() { letter } else { ' ' });
    }
    // "RequestVoteRPC" is two words, and only the first is the term.
    spaced.replace("rpc", " rpc").split_whitespace().map(singular).collect()
}

/// Strips a plural ending. It also shortens words such as "Paxos", which is harmless because both
/// sides are shortened.
fn singular(word: &str) -> String {
    if let Some(stem) = word.strip_suffix("ies") {
        return format!("{stem}y");
    }
    let ending = if word.ends_with("shes") || word.ends_with("xes") { "es" } else { "s" };
    word.strip_suffix(ending).unwrap_or(word).to_owned()
}

fn key(text: &str) -> String {
    words(text).concat()
}

fn key_without_fillers(text: &str) -> String {
    let mut words = words(text);
    words.retain(|word| !ENGLISH_FILLERS.contains(&word.as_str()));
    let mut key = words.concat();
    // Chinese has no spaces between its words.
    for filler in CHINESE_FILLERS {
        key = key.replace(filler, "");
    }
    key
}

/// The stops that have a matching term, in the tour's order.
fn stops_with(matches: impl Fn(&str) -> bool) -> Vec<&'static Stop> {
    let mut stops: Vec<&Stop> =
        all_terms().into_iter().filter(|(term, _)| matches(term)).map(|(_, stop)| stop).collect();
    stops.dedup_by_key(|stop| stop.topic);
    stops
}

/// The stops that have this term.
fn find_term(text: &str) -> Vec<&'static Stop> {
    for key_of in [key, key_without_fillers] {
        let wanted = key_of(text);
        let stops = stops_with(|term| key_of(term) == wanted);
        if !wanted.is_empty() && !stops.is_empty() {
            return stops;
        }
    }
    Vec::new()
}

/// The stops whose heading contains this text.
fn find_in_headings(text: &str) -> Vec<&'static Stop> {
    let wanted = key(text);
    if wanted.is_empty() {
        return Vec::new();
    }
    // An English text must begin with a word: "Zab" is a protocol, not a part of "linearizability".
    let has_text = |stop: &&Stop| {
        let title = words(stop.title);
        let is_in_title =
            (0..title.len()).any(|first| title[first..].concat().starts_with(&wanted));
        is_in_title || (!wanted.is_ascii() && key(stop.chinese).contains(&wanted))
    };
    STOPS.iter().filter(has_text).collect()
}

/// The stop with this number, or else the stops that have this term or a heading that contains it.
pub(super) fn find(text: &str) -> Vec<&'static Stop> {
    let plain: String = text.chars().map(plain_letter).collect();
    if plain.chars().all(|letter| letter.is_ascii_digit() || letter.is_whitespace()) {
        return STOPS.iter().filter(|stop| stop.number().to_string() == plain.trim()).collect();
    }
    let stops = find_term(text);
    if !stops.is_empty() {
        return stops;
    }
    // The survey gives terms in both languages at once, as in "最终一致性(Eventual Consistency)".
    if let Some((term, translation)) = plain.split_once('(') {
        let mut stops = find_term(term);
        if stops.is_empty() {
            stops = find_term(translation);
        }
        return stops;
    }
    find_in_headings(text)
}

/// The term that is most like any of these texts, with its stop.
pub(super) fn nearest(texts: &[&str]) -> (&'static str, &'static Stop) {
    let letters =
        |text: &str| key_without_fillers(text).chars().take(COMPARED_LETTERS).collect::<String>();
    let texts: Vec<String> = texts.iter().map(|text| letters(text)).collect();
    // A long match says more than a short one, so each letter of the longer side counts for the
    // term, and each edit counts twice against it.
    let likeness = |text: &str, term: &str| {
        let longer = text.chars().count().max(term.chars().count());
        longer as isize - 2 * strsim::osa_distance(text, term) as isize
    };
    let best_likeness = |(term, _): &(&str, &Stop)| {
        let term = letters(term);
        Reverse(texts.iter().map(|text| likeness(text, &term)).max())
    };
    all_terms().into_iter().min_by_key(best_likeness).expect("the tour has stops")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(text: &str) -> String {
        find(text).iter().map(|stop| stop.topic).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_term_is_found_however_it_is_typed() {
        for (text, expected) in [
            ("FLP", "flp"),
            ("1", "cinemas"),
            ("１２", "paxos"),
            ("BASIC-PAXOS", "paxos"),
            ("multi paxos", "multipaxos"),
            ("Ｒａｆｔ　协议", "raft"),
            ("Paxos算法", "paxos"),
            ("the Byzantine General's Problem", "generals"),
            ("log entries", "log"),
            ("Snapshots", "compaction"),
            ("RequestVoteRPC", "raft"),
            ("AppendEntriesRPC", "log"),
            ("append_entries", "log"),
            ("Proof-of-Work", "pow"),
            ("線性一致性", "linearizable"),
            ("弱一致性（Weak Consistency）", "eventual"),
            ("共识", "consensus"),
            ("共识算法", "properties"),
            ("几个 9", "nines"),
            ("拜占庭", "generals pbft"),
            ("可用性", "cap nines"),
            ("linear", "linearizable"),
            ("consistency levels", "linearizable sequential causal eventual"),
            ("1 2", ""),
            ("", ""),
            ("算法 ?", "paxos multipaxos raft"),
            ("zab", ""),
        ] {
            assert_eq!(topics(text), expected, "{text}");
        }
    }

    /// A line with a misspelled topic would be ignored, and a term of another stop could hide a
    /// stop's name.
    #[test]
    fn every_listed_term_leads_to_its_stop() {
        let lines = include_str!("terms.txt").lines();
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (topic, list) = line.split_once(": ").expect(line);
            for term in list.split(", ") {
                assert!(find(term).iter().any(|stop| stop.topic == topic), "{term}");
            }
        }
        for stop in STOPS {
            assert_eq!(topics(stop.topic), stop.topic);
        }
    }

    #[test]
    fn a_misspelled_term_is_nearest_to_the_right_one() {
        for (text, expected) in [
            ("rfat", "raft"),
            ("byzantin genrals", "generals"),
            ("linearisible", "linearizable"),
            ("最后一致性", "eventual"),
        ] {
            assert_eq!(nearest(&[text]).1.topic, expected, "{text}");
        }
    }
}
