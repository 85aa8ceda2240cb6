//! A line of a script: its words, what they name, and errors with their place.

use std::time::Duration;

use synod_core::NodeId;

use super::cluster::Cluster;
use super::oracle::PROPERTIES;

/// An error in a script, with its place.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{line}:{column}: {problem}")]
pub struct ScriptError {
    /// The line number, from 1.
    pub line: usize,
    /// The column in bytes, from 1.
    pub column: usize,
    /// What was found, and what is allowed.
    pub problem: String,
}

impl ScriptError {
    /// The property that the run has violated; `None` if the script itself is wrong.
    #[must_use]
    pub fn violated_property(&self) -> Option<&'static str> {
        let (name, _) = self.problem.split_once(" is violated: ")?;
        PROPERTIES.into_iter().find(|property| *property == name)
    }
}

/// A command line, split into words with their columns.
pub(super) struct CommandLine<'a> {
    number: usize,
    pub(super) words: Vec<(usize, &'a str)>,
}

impl<'a> CommandLine<'a> {
    pub(super) fn new(number: usize, text: &'a str) -> CommandLine<'a> {
        let column = |word: &str| word.as_ptr() as usize - text.as_ptr() as usize + 1;
        CommandLine {
            number,
            words: text.split_whitespace().map(|word| (column(word), word)).collect(),
        }
    }

    /// Returns an error that points at the word with this index, or at the last word of a shorter
    /// line.
    pub(super) fn error_at(&self, word: usize, problem: &str) -> ScriptError {
        let column = self.words.get(word).or(self.words.last()).map_or(1, |(column, _)| *column);
        ScriptError { line: self.number, column, problem: problem.to_owned() }
    }

    /// Returns the word with this index. `expected` describes it in the error if it is missing.
    pub(super) fn word(&self, word: usize, expected: &str) -> Result<&'a str, ScriptError> {
        self.words.get(word).map(|(_, text)| *text).ok_or_else(|| {
            self.error_at(word, &format!("the line ends early: {expected} expected"))
        })
    }

    /// Parses the name of a replica, which need not exist yet.
    pub(super) fn name(&self, word: usize) -> Result<NodeId, ScriptError> {
        let text = self.word(word, "a node")?;
        parse_node(text).ok_or_else(|| {
            self.error_at(word, &format!("`{text}` is not a node: n1, n2, ... expected"))
        })
    }

    /// Parses the name of a replica that the cluster has, running or not.
    pub(super) fn node(&self, word: usize, cluster: &Cluster) -> Result<NodeId, ScriptError> {
        let id = self.name(word)?;
        if cluster.nodes.contains_key(&id) {
            Ok(id)
        } else {
            Err(self.error_at(word, &format!("there is no node {id:?}")))
        }
    }

    /// The replicas named from `word` on; all of them for `all` or nothing.
    pub(super) fn nodes(&self, word: usize, cluster: &Cluster) -> Result<Vec<NodeId>, ScriptError> {
        if self.words.len() <= word || self.words[word].1 == "all" {
            return Ok(cluster.nodes.keys().copied().collect());
        }
        (word..self.words.len()).map(|word| self.node(word, cluster)).collect()
    }

    /// Parses a whole number with the unit `us`, `ms` or `s`.
    pub(super) fn duration(&self, word: usize) -> Result<Duration, ScriptError> {
        let text = self.word(word, "a duration")?;
        let number =
            |suffix: &str| text.strip_suffix(suffix).and_then(|number| number.parse::<u64>().ok());
        let duration = number("us")
            .map(Duration::from_micros)
            .or_else(|| number("ms").map(Duration::from_millis));
        let duration = duration.or_else(|| number("s").map(Duration::from_secs));
        duration.ok_or_else(|| {
            self.error_at(word, &format!("`{text}` is not a duration: 10ms, 2s or 50us expected"))
        })
    }
}

/// Parses a name such as `n1`. The number is hexadecimal, and must not be zero.
pub(super) fn parse_node(text: &str) -> Option<NodeId> {
    let id = u64::from_str_radix(text.strip_prefix('n')?, 16).ok()?;
    (id > 0).then_some(NodeId(id))
}
