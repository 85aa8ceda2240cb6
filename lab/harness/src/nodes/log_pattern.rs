//! The regular expressions of `fatal-log` in a server file. A line of a server's log that matches
//! one makes the run invalid.
//!
//! A pattern that can never match is worse than an error, because the run then passes. So every way
//! to write several patterns in YAML either works or is refused, and terminal colors in a line do
//! not keep it from matching.

use std::borrow::Cow;

use regex_automata::Input;
use regex_automata::dfa::{Automaton, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use serde::Deserialize;

/// How much memory the compiled `fatal-log` pattern of `synod test --server` may take.
const PATTERN_BYTES_MAX: usize = 8 << 20;

/// The value of `fatal-log`, as YAML reads it.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "the field fatal-log needs a pattern or a list of patterns; put a pattern with a colon in single quotes"
)]
enum Setting {
    Text(String),
    /// A pattern such as `500` without quotes.
    Number(u64),
    List(Vec<Setting>),
}

impl Setting {
    /// The separate patterns.
    fn patterns(&self) -> Vec<String> {
        match self {
            Setting::Text(text) => split_patterns(text),
            Setting::Number(number) => vec![number.to_string()],
            Setting::List(settings) => settings.iter().flat_map(Setting::patterns).collect(),
        }
    }
}

/// The patterns in a text. No log line has a line break, so a line break ends a pattern unless the
/// flag `x` ignores it. A blank line is skipped, because an empty pattern would match everything.
fn split_patterns(text: &str) -> Vec<String> {
    let mut patterns = Vec::new();
    let mut pattern = String::new();
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        pattern.push_str(line);
        if continues_on_next_line(&pattern) {
            pattern.push('\n');
        } else {
            patterns.push(std::mem::take(&mut pattern));
        }
    }
    if !pattern.is_empty() {
        patterns.push(pattern);
    }
    patterns
}

/// Whether the flag `x` is still in effect at the end of a pattern: true for `(?x)a` and `(?x:a`,
/// and false for `(?x:a)`. All lines after `(?x)a` thus belong to that pattern, because nothing
/// shows whether the user meant one of them as a new pattern.
fn continues_on_next_line(pattern: &str) -> bool {
    if !is_verbose(pattern) {
        return false;
    }
    let config = syntax_config();
    // A later line may close an open group. Any other mistake is reported by the compilation.
    let Ok(parsed) = syntax::parse_with(pattern, &config) else { return true };
    let with_line_break = format!("{pattern}\n");
    syntax::parse_with(&with_line_break, &config).is_ok_and(|other| other == parsed)
}

/// The syntax of the patterns, which match bytes instead of Unicode characters.
fn syntax_config() -> syntax::Config {
    syntax::Config::new().unicode(false).utf8(false)
}

/// Whether a pattern sets the flag `x`, as `(?x)` or `(?ix:...)` does. With that flag, white space
/// is ignored, so one pattern may span several lines.
fn is_verbose(pattern: &str) -> bool {
    for group in pattern.split("(?").skip(1) {
        let mut flags = group.chars().take_while(char::is_ascii_lowercase);
        if flags.any(|flag| flag == 'x') {
            return true;
        }
    }
    false
}

/// Whether the text of a server file has several lines under `fatal-log` that YAML joins into one.
/// The lines `PANIC` and `TRAP` would become the single pattern `PANIC TRAP`, which matches neither
/// word alone. The parsed value does not show that, so the raw text is examined.
pub(super) fn is_folded(file: &str) -> bool {
    let mut lines = file.lines().skip_while(|line| !line.starts_with("fatal-log:"));
    let Some((_, first)) = lines.next().and_then(|line| line.split_once(':')) else { return false };
    // The value continues until the next key, which starts in the first column.
    let below_key = lines.take_while(|line| line.is_empty() || line.starts_with([' ', '#']));
    let mut value = Vec::new();
    for line in std::iter::once(first).chain(below_key).map(str::trim) {
        // Only the lines with text of the value count. `#` starts a comment, and `>` only announces
        // a block whose lines are joined.
        if !line.is_empty() && !line.starts_with(['#', '>']) {
            value.push(line);
        }
    }
    if value.len() <= 1 {
        return false;
    }
    // A `|` block and a list keep their lines apart. A pattern with the flag `x` is meant to span
    // several lines.
    let is_block_or_list = value[0].starts_with(['|', '-', '[']);
    !is_block_or_list && !continues_on_next_line(value[0])
}

/// A line without the escape sequences that color it in a terminal (ECMA-48).
pub(super) fn without_colors(line: &str) -> Cow<'_, str> {
    let Some((start, rest)) = line.split_once('\x1b') else { return line.into() };
    let mut plain = start.to_owned();
    for piece in rest.split('\x1b') {
        plain.push_str(after_escape_sequence(piece));
    }
    plain.into()
}

/// The rest of a text that starts with an escape sequence without its ESC: `ok` for `[1;31mok`.
fn after_escape_sequence(text: &str) -> &str {
    // A sequence has intermediate bytes (space to `/`), and then one final byte, such as `m`. If it
    // starts with `[`, it may have parameter bytes (`0` to `?`) too. The two ranges are adjacent,
    // so space to `?` covers both.
    let from_final_byte = match text.strip_prefix('[') {
        Some(control) => control.trim_start_matches(|letter| matches!(letter, ' '..='?')),
        None => text.trim_start_matches(|letter| matches!(letter, ' '..='/')),
    };
    let mut letters = from_final_byte.chars();
    // The final byte belongs to the sequence too.
    letters.next();
    letters.as_str()
}

/// The compiled patterns. They match bytes, so their classes, such as `\w`, are those of ASCII.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Setting")]
pub(super) struct LogPattern(dense::DFA<Vec<u32>>);

impl TryFrom<Setting> for LogPattern {
    type Error = String;

    fn try_from(setting: Setting) -> Result<LogPattern, String> {
        let patterns = setting.patterns();
        // An empty list would never match, and so would let every run pass.
        if patterns.is_empty() {
            return Err("the field fatal-log has no pattern".to_owned());
        }
        // The automaton of a short pattern can be exponentially large, so each stage of its
        // construction gets a limit on memory.
        let limit = Some(PATTERN_BYTES_MAX);
        let automaton = dense::Builder::new()
            .configure(dense::Config::new().dfa_size_limit(limit).determinize_size_limit(limit))
            .syntax(syntax_config())
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            .build_many(&patterns);
        let pattern = match automaton {
            Ok(automaton) => LogPattern(automaton),
            Err(error) => {
                let error = anyhow::Error::from(error);
                // Only the last line of the library's error is kept. The lines before it draw the
                // pattern, and would be escaped in the message of the YAML reader.
                let cause = error.root_cause().to_string();
                let reason = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
                return Err(format!(
                    "the field fatal-log is not a usable regular expression: {reason}"
                ));
            }
        };
        // A pattern that matches the empty line would most likely match every line.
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
        // The line is tried as it is first, because a pattern may look for a color code itself.
        if self.is_found_in(line) {
            return true;
        }
        // Spaces before a final color code would keep a pattern that ends in `$` from matching.
        line.contains('\x1b') && self.is_found_in(without_colors(line).trim_end())
    }

    fn is_found_in(&self, text: &str) -> bool {
        // The position of the match does not matter, so the search stops at the first sign of one.
        let input = Input::new(text).earliest(true);
        // A search can fail only in an automaton that gives up at some bytes, as one with Unicode
        // word boundaries does. This one is built without Unicode.
        matches!(self.0.try_search_fwd(&input), Ok(Some(_)))
    }
}
