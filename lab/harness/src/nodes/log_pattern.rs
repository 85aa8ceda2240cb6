//! The regular expression of `fatal-log` in a server file.

use regex_automata::Input;
use regex_automata::dfa::{Automaton, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use serde::Deserialize;

/// How much memory the compiled `fatal-log` pattern of `synod test --server` may take.
const PATTERN_BYTES_MAX: usize = 8 << 20;

/// A compiled pattern. It matches bytes, so its classes, such as `\w`, are those of ASCII.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct LogPattern(dense::DFA<Vec<u32>>);

impl TryFrom<String> for LogPattern {
    type Error = String;

    fn try_from(pattern: String) -> Result<LogPattern, String> {
        let limit = Some(PATTERN_BYTES_MAX);
        let automaton = dense::Builder::new()
            .configure(dense::Config::new().dfa_size_limit(limit).determinize_size_limit(limit))
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            // A YAML block ends with a line break, which no line has.
            .build(pattern.trim_end_matches('\n'));
        let pattern = match automaton {
            Ok(automaton) => LogPattern(automaton),
            Err(error) => {
                let error = anyhow::Error::from(error);
                // The lines before the last one draw the pattern, and would be escaped in the
                // message of the YAML reader.
                let cause = error.root_cause().to_string();
                let reason = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
                return Err(format!(
                    "the field fatal-log is not a usable regular expression: {reason}"
                ));
            }
        };
        if pattern.matches("") {
            return Err("the field fatal-log matches even an empty line; look for a stray | or *"
                .to_owned());
        }
        Ok(pattern)
    }
}

impl LogPattern {
    /// Whether some part of a line matches.
    pub(super) fn matches(&self, line: &str) -> bool {
        matches!(self.0.try_search_fwd(&Input::new(line).earliest(true)), Ok(Some(_)))
    }
}
