//! The regular expressions of `fatal-log` in a server file.

use std::borrow::Cow;

use regex_automata::Input;
use regex_automata::dfa::{Automaton, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use serde::Deserialize;

/// How much memory the compiled `fatal-log` pattern of `synod test --server` may take.
const PATTERN_BYTES_MAX: usize = 8 << 20;

/// The value of `fatal-log`.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "the field fatal-log needs a pattern or a list of patterns; put a pattern with a colon in single quotes"
)]
enum Setting {
    Text(String),
    Number(u64),
    List(Vec<Setting>),
}

impl Setting {
    /// No log line has a line break, so each line of a text is a pattern of its own.
    fn patterns(&self) -> Vec<String> {
        match self {
            Setting::Text(text) if is_verbose(text) => vec![text.clone()],
            Setting::Text(text) => {
                text.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect()
            }
            Setting::Number(number) => vec![number.to_string()],
            Setting::List(settings) => settings.iter().flat_map(Setting::patterns).collect(),
        }
    }
}

/// Whether a pattern sets the flag `x`, with which it may span several lines.
fn is_verbose(pattern: &str) -> bool {
    pattern
        .split("(?")
        .skip(1)
        .any(|rest| rest.chars().take_while(char::is_ascii_lowercase).any(|flag| flag == 'x'))
}

/// Whether a server file has several lines under `fatal-log` that YAML joins into one. The parsed
/// value does not show that.
pub(super) fn is_folded(file: &str) -> bool {
    let mut lines = file.lines().skip_while(|line| !line.starts_with("fatal-log:"));
    let Some((_, first)) = lines.next().and_then(|line| line.split_once(':')) else { return false };
    let rest = lines.take_while(|line| line.is_empty() || line.starts_with([' ', '#']));
    let value = std::iter::once(first).chain(rest).map(str::trim);
    let value: Vec<&str> =
        value.filter(|line| !line.is_empty() && !line.starts_with(['#', '>'])).collect();
    value.len() > 1 && !value[0].starts_with(['|', '-', '[']) && !is_verbose(value[0])
}

/// A line without the escape sequences that color it in a terminal (ECMA-48).
pub(super) fn without_colors(line: &str) -> Cow<'_, str> {
    let Some((start, rest)) = line.split_once('\x1b') else { return line.into() };
    let mut plain = start.to_owned();
    for piece in rest.split('\x1b') {
        // A sequence ends with its first character that is not a parameter.
        let mut text = match piece.strip_prefix('[') {
            Some(control) => {
                control.trim_start_matches(|letter| matches!(letter, ' '..='?')).chars()
            }
            None => piece.trim_start_matches(|letter| matches!(letter, ' '..='/')).chars(),
        };
        text.next();
        plain.extend(text);
    }
    plain.into()
}

/// The compiled patterns. They match bytes, so their classes, such as `\w`, are those of ASCII.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Setting")]
pub(super) struct LogPattern(dense::DFA<Vec<u32>>);

impl TryFrom<Setting> for LogPattern {
    type Error = String;

    fn try_from(setting: Setting) -> Result<LogPattern, String> {
        let patterns = setting.patterns();
        if patterns.is_empty() {
            return Err("the field fatal-log has no pattern".to_owned());
        }
        let limit = Some(PATTERN_BYTES_MAX);
        let automaton = dense::Builder::new()
            .configure(dense::Config::new().dfa_size_limit(limit).determinize_size_limit(limit))
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            .build_many(&patterns);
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
    /// Whether some part of a line matches, with or without its colors.
    pub(super) fn matches(&self, line: &str) -> bool {
        let is_found = |text: &str| {
            matches!(self.0.try_search_fwd(&Input::new(text).earliest(true)), Ok(Some(_)))
        };
        is_found(line) || (line.contains('\x1b') && is_found(without_colors(line).trim_end()))
    }
}
