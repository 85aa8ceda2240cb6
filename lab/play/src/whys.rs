//! The explanations beside each step: why something happens, and where a paper says so.
//!
//! The sentences are in `whys.txt`. They are found by the protocol and a *subject*, which is the
//! first word of a command, or is taken from an effect by [`subject`]. For example, the effect
//! `n1 records Vote { term: t1 }` of Raft is explained by the line that begins with
//! `raft records Vote`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Serialize;

/// The explanations of `whys.txt`.
pub(crate) static WHYS: LazyLock<Whys> = LazyLock::new(|| Whys::parse(include_str!("whys.txt")));

/// Stands in place of a protocol's name, in a line that holds for all protocols.
const ANY_PROTOCOL: &str = "*";

/// One explanation. The page depends on the serialized names of the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Why {
    #[serde(rename = "what")]
    subject: String,
    #[serde(rename = "because")]
    sentence: String,
    /// The paper and its section.
    #[serde(rename = "place")]
    source: String,
}

/// The explanations of all protocols, by the protocol's name and the subject.
#[derive(Debug, Default)]
pub(crate) struct Whys(BTreeMap<(String, String), Why>);

impl Whys {
    /// Reads lines of the form `PROTOCOL SUBJECT | SENTENCE | SOURCE`. It skips lines that begin
    /// with `#`, and lines of any other form, such as empty ones.
    fn parse(text: &str) -> Whys {
        let mut whys = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let columns: Vec<&str> = line.split(" | ").map(str::trim).collect();
            let [key, sentence, source] = columns[..] else { continue };
            let Some((protocol, subject)) = key.split_once(' ') else { continue };
            let why = Why {
                subject: subject.to_owned(),
                sentence: sentence.to_owned(),
                source: source.to_owned(),
            };
            whys.insert((protocol.to_owned(), subject.to_owned()), why);
        }
        Whys(whys)
    }

    /// Returns the protocol's own explanation of a subject, or else the one for all protocols.
    #[must_use]
    pub(crate) fn of(&self, protocol: &str, subject: &str) -> Option<&Why> {
        let find = |protocol: &str| self.0.get(&(protocol.to_owned(), subject.to_owned()));
        find(protocol).or_else(|| find(ANY_PROTOCOL))
    }

    /// Returns the explanations of a step: first for its `command`, then for its `effects`, which
    /// has one effect per line. The command is empty if the step is an event of a simulated run.
    ///
    /// A subject without a line in `whys.txt` is skipped, because not everything needs a reason.
    /// For example, some effects only report a replica's state.
    #[must_use]
    pub(crate) fn of_step(&self, protocol: &str, command: &str, effects: &str) -> Vec<Why> {
        let verb = command.split(' ').next().unwrap_or_default();
        let mut whys: Vec<Why> = Vec::new();
        if let Some(why) = self.of(protocol, verb) {
            whys.push(why.clone());
        }
        for subject in effects.lines().filter_map(subject) {
            // A broadcast has the same effect at every replica, and one explanation is enough.
            if let Some(why) = self.of(protocol, &subject)
                && !whys.contains(why)
            {
                whys.push(why.clone());
            }
        }
        whys
    }
}

/// Returns the subject under which an effect is explained, or `None` if the effect has none. A line
/// with too few words for any of these forms has no subject.
///
/// | effect | meaning | subject |
/// |---|---|---|
/// | `n1 => n2 Append { .. }` | a message arrived | `Append` |
/// | `n1 -> n2 Append { .. }` | a message was sent | none: it is explained when it arrives |
/// | `n1 -> n2 lost Append { .. }` | a message was lost | `lost` |
/// | `n1 records Vote { .. }` | a record was written | `records Vote` |
/// | `n1 notes: a reorganisation` | anything else | the verb, `notes` |
#[must_use]
pub(crate) fn subject(effect: &str) -> Option<String> {
    // A name may be followed directly by its fields, as in `Request(n2.1)`, so brackets end a word.
    let mut words = effect.split([' ', '(', '{']).filter(|word| !word.is_empty());
    let _replica = words.next()?;
    let verb = words.next()?;
    match verb {
        "=>" => {
            let _receiver = words.next()?;
            let message_kind = words.next()?;
            Some(message_kind.to_owned())
        }
        "->" => {
            let _receiver = words.next()?;
            let is_lost = words.next() == Some("lost");
            if is_lost { Some("lost".to_owned()) } else { None }
        }
        "records" => {
            let record_kind = words.next()?;
            Some(format!("records {record_kind}"))
        }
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
