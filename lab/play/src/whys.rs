//! Why something happened, in a sentence, with the place in the paper.

use std::collections::BTreeMap;

use serde::Serialize;

/// An explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Why {
    /// What it explains: a message, a record, a command.
    pub(crate) what: String,
    /// The sentence.
    pub(crate) because: String,
    /// The paper and its section.
    pub(crate) place: String,
}

/// The explanations of all protocols.
#[derive(Debug, Default)]
pub(crate) struct Whys(BTreeMap<(String, String), Why>);

impl Whys {
    /// Reads lines of the form `protocol what | sentence | place`; `*` stands for every protocol.
    /// Empty lines and those that begin with `#` are skipped, and so is what has another form.
    #[must_use]
    pub(crate) fn parse(text: &str) -> Whys {
        let mut whys = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let parts: Vec<&str> = line.split(" | ").map(str::trim).collect();
            let [head, because, place] = parts[..] else { continue };
            let Some((protocol, what)) = head.split_once(' ') else { continue };
            let why =
                Why { what: what.to_owned(), because: because.to_owned(), place: place.to_owned() };
            whys.insert((protocol.to_owned(), what.to_owned()), why);
        }
        Whys(whys)
    }

    /// The explanation of something that happened with this protocol.
    #[must_use]
    pub(crate) fn of(&self, protocol: &str, what: &str) -> Option<&Why> {
        let find = |protocol: &str| self.0.get(&(protocol.to_owned(), what.to_owned()));
        find(protocol).or_else(|| find("*"))
    }

    /// The explanations of a command and its effects, each once, in their order.
    #[must_use]
    pub(crate) fn of_step(&self, protocol: &str, command: &str, effects: &str) -> Vec<Why> {
        let mut found: Vec<Why> = Vec::new();
        let effects = effects.lines().filter_map(subject);
        for what in
            std::iter::once(command.split(' ').next().unwrap_or_default().to_owned()).chain(effects)
        {
            if let Some(why) = self.of(protocol, &what).filter(|why| !found.contains(why)) {
                found.push(why.clone());
            }
        }
        found
    }
}

/// What an effect is about: the kind of a message that arrived, `records` and the kind of a record,
/// or the verb.
#[must_use]
pub(crate) fn subject(effect: &str) -> Option<String> {
    let mut words = effect.split([' ', '(', '{']).filter(|word| !word.is_empty());
    let (_, verb) = (words.next()?, words.next()?);
    match verb {
        "=>" => words.nth(1).map(str::to_owned),
        "->" => words.nth(1).filter(|word| *word == "lost").map(str::to_owned),
        "records" => words.next().map(|record| format!("records {record}")),
        _ => Some(verb.trim_end_matches(':').to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every form of an effect is explained by its kind.
    #[test]
    fn effects_have_subjects() {
        let of = |effect| subject(effect).unwrap_or_default();
        assert_eq!(of("n1 => n2 Append { term: t1 }"), "Append");
        assert_eq!(of("n2 => n1 Request(n2.1[2#1=x])"), "Request");
        assert_eq!(of("n1 -> n2 lost Append { term: t1 }"), "lost");
        assert_eq!(of("n1 -> n2 Append { term: t1 }"), "");
        assert_eq!(of("n1 records Vote { term: t1 }"), "records Vote");
        assert_eq!(of("n1 notes: a reorganisation"), "notes");
        assert_eq!(of("n1"), "");
    }
}
