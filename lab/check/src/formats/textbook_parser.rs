//! Reads the lines of a history in textbook notation: the names of processes, their operations, and
//! the initial value.

use super::textbook_cursor::{Cursor, is_compact_operation};
use super::textbook_operation::{Access, skip_acknowledgement};
use crate::formats::error::ImportError;
use crate::formats::function::{Function, Mapping};
use crate::history::{Datum, Time};

pub(super) const PROCESS: &str = "a process and its operations, as in P1: w(x,1) r(y,0)";
pub(super) const INITIAL: &str = "one value for all keys, as in initial: 0";
const OPERATION: &str = "write(KEY,VALUE) or read(KEY,VALUE), as in w(x,1)";
const TIMES: &str = "times in whole numbers, as in w(x,1)[0,10] or w(x,1)@5";

/// The words that may begin a process's name of two words anywhere in a line, as in `client A:`.
const PROCESS_WORDS: [&str; 7] =
    ["client", "process", "thread", "node", "session", "进程", "客户端"];

/// An operation with its process and its place.
pub(super) struct Entry<'a> {
    pub(super) at: Cursor<'a>,
    pub(super) process: String,
    pub(super) access: Access,
    pub(super) times: Option<(Time, Time)>,
}

/// A declaration of the initial value.
pub(super) struct Initial<'a> {
    pub(super) at: Cursor<'a>,
    pub(super) value: Datum,
    /// The keys that it names, as in `initially x = y = 0`. Without any, it is for all keys.
    pub(super) keys: Vec<Datum>,
}

/// What the lines so far have said.
pub(super) struct Parser<'a> {
    mapping: &'a Mapping,
    pub(super) entries: Vec<Entry<'a>>,
    pub(super) initial: Option<Initial<'a>>,
    /// A process whose name ended its line. Its operations follow on lines without a name.
    heading: Option<String>,
}

impl<'a> Parser<'a> {
    pub(super) fn new(mapping: &'a Mapping) -> Parser<'a> {
        Parser { mapping, entries: Vec::new(), initial: None, heading: None }
    }

    /// Reads a line. Every part of it is understood or refused.
    pub(super) fn line(&mut self, mut line: Cursor<'a>) -> Result<(), ImportError> {
        let is_table_row = line.rest.starts_with('|');
        let mut process = self.heading.clone();
        let mut has_label = false;
        let mut is_first = true;
        loop {
            let filler = line.skip_filler();
            if line.is_at_end() {
                return Ok(());
            }
            let at = line;
            if self.declaration(&mut line)? {
                process = None;
                self.heading = None;
            } else if let Some(access) = self.access(&mut line) {
                // Operations on both sides of `||` run in parallel, so they are not of one process.
                if filler.contains("||") && !is_table_row && access.index.is_none() {
                    return Err(at.expected(PROCESS));
                }
                if has_label {
                    self.heading = None;
                }
                self.add(at, process.as_deref(), access, &mut line)?;
            } else if let Some(label) = self.label(&mut line, is_first, filler) {
                process = Some(label);
                self.heading.clone_from(&process);
                has_label = true;
            } else {
                return Err(at.expected(if process.is_some() { OPERATION } else { PROCESS }));
            }
            is_first = false;
        }
    }

    /// The next operation, unless a colon shows that it is the name of a process, such as `Rx1:`.
    fn access(&self, line: &mut Cursor<'a>) -> Option<Access> {
        let mut ahead = *line;
        let word = ahead.advance(line.peek_word().len());
        if is_compact_operation(word) && eat_colon(&mut ahead) {
            return None;
        }
        Access::parse(line, self.mapping)
    }

    /// Reads the reply and the times after an operation, in either order, and adds the operation.
    fn add(
        &mut self,
        at: Cursor<'a>,
        process: Option<&str>,
        access: Access,
        line: &mut Cursor<'a>,
    ) -> Result<(), ImportError> {
        let is_acknowledged = skip_acknowledgement(line);
        let mut times = None;
        if line.is_at_times() {
            let at_times = *line;
            let Some((start, end)) = line.times() else { return Err(at_times.expected(TIMES)) };
            if end < start {
                return Err(at.expected("an end that is not before the start, as in w(x,1)[0,10]"));
            }
            times = Some((start, end));
        }
        if !is_acknowledged {
            skip_acknowledgement(line);
        }
        let process = match (process, &access.index) {
            (Some(process), _) => process.to_owned(),
            (None, Some(index)) => format!("P{index}"),
            (None, None) => return Err(at.expected(PROCESS)),
        };
        if access.function != Function::Ignore {
            self.entries.push(Entry { at, process, access, times });
        }
        Ok(())
    }

    /// The name of a process, with the colon after it. If there is none, the cursor does not move.
    fn label(&self, line: &mut Cursor<'a>, is_first: bool, filler: &str) -> Option<String> {
        if is_first
            && self.heading.is_none()
            && let Some(label) = self.label_without_colon(line)
        {
            return Some(label);
        }
        let mut ahead = *line;
        let words = label_words(&mut ahead)?;
        // A name of several words must not swallow a mistyped operation that stands before the real
        // name.
        if let [first, _, ..] = &words[..] {
            let starts_a_part =
                is_first || filler.contains([';', '|']) && !first.contains(char::is_numeric);
            let is_plausible =
                starts_a_part || PROCESS_WORDS.contains(&first.to_lowercase().as_str());
            if !is_plausible || words.iter().any(|word| is_compact_operation(word)) {
                return None;
            }
        }
        *line = ahead;
        Some(words.join(" "))
    }

    /// A name such as `P1` or `A`, or the first cell of a table's row, if an operation follows it.
    fn label_without_colon(&self, line: &mut Cursor<'a>) -> Option<String> {
        let mut ahead = *line;
        let name = ahead.name()?;
        let number = name.strip_prefix(|letter: char| letter.is_ascii_uppercase() || letter == 'p');
        let is_usual_name =
            number.is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()));
        let is_cell = ahead.rest.starts_with('|') && name.starts_with(char::is_alphabetic);
        if !is_usual_name && !is_cell {
            return None;
        }
        let after_name = ahead;
        ahead.skip_filler();
        Access::parse(&mut ahead, self.mapping)?;
        *line = after_name;
        Some(name)
    }

    /// Reads `initial: 0` or `initially x = 0, y = 0`, and returns whether it came next.
    fn declaration(&mut self, line: &mut Cursor<'a>) -> Result<bool, ImportError> {
        let at = *line;
        let mut ahead = *line;
        let keyword = ahead.advance(ahead.peek_word().len()).to_lowercase();
        if !["initial", "initially", "init", "初始", "初始值", "初值"].contains(&keyword.as_str())
        {
            return Ok(false);
        }
        ahead.eat(&["values", "value", "state"]);
        let has_colon = ahead.eat(&[":", "=", ","]);
        // A process may be called `init`, or have a longer name that begins like a keyword.
        let start = ahead;
        let mut probe = if has_colon { start } else { at };
        let is_process = if has_colon {
            keyword == "init" && Access::parse(&mut probe, self.mapping).is_some()
        } else {
            label_words(&mut probe).is_some()
        };
        if is_process {
            return Ok(false);
        }
        let Some((keys, value)) = initial_values(&mut ahead) else {
            return Err(start.expected(INITIAL));
        };
        match &mut self.initial {
            Some(earlier) if earlier.value != value => return Err(at.expected(INITIAL)),
            Some(earlier) if earlier.keys.is_empty() || keys.is_empty() => earlier.keys.clear(),
            Some(earlier) => earlier.keys.extend(keys),
            None => self.initial = Some(Initial { at, value, keys }),
        }
        *line = ahead;
        Ok(true)
    }
}

/// `0`, `x = y = 0` or `x = 0, y = 0`: the keys and their common value. `None` if the values
/// differ.
fn initial_values(line: &mut Cursor<'_>) -> Option<(Vec<Datum>, Datum)> {
    let mut keys = Vec::new();
    let mut common = None;
    loop {
        let datum = line.datum()?;
        if line.eat(&[":=", "="]) {
            keys.push(datum);
            continue;
        }
        if *common.get_or_insert_with(|| datum.clone()) != datum {
            return None;
        }
        if line.is_at_end() || line.rest.starts_with([';', '.']) {
            return Some((keys, datum));
        }
        line.eat(&[",", "、", "and "]);
    }
}

/// The words before a colon, and the colon. They may be in the markup of Markdown or LaTeX, as in
/// `$P_{1}$:`.
pub(super) fn label_words(line: &mut Cursor<'_>) -> Option<Vec<String>> {
    let mut words = Vec::new();
    while let Some(mut word) = line.name() {
        if line.eat(&["{"]) {
            word += &line.name()?;
            if !line.eat(&["}"]) {
                return None;
            }
        }
        words.push(word);
    }
    while line.eat(&["*", "`", "$"]) {}
    (!words.is_empty() && eat_colon(line)).then_some(words)
}

fn eat_colon(line: &mut Cursor<'_>) -> bool {
    !line.rest.starts_with(":=") && line.eat(&[":"])
}

/// Whether the line has no part of the history: it is a comment, the fence of a code block, or the
/// axis of time.
pub(super) fn is_decoration(mut line: Cursor<'_>) -> bool {
    // A Chinese keyboard gives this mark for the slashes of a comment.
    if line.rest.starts_with("、、") {
        return true;
    }
    let is_fence = line.rest.starts_with("```");
    line.skip_filler();
    let word = line.peek_word();
    let is_caption = ["time", "t", "时间"].contains(&word.to_lowercase().as_str());
    if is_caption || is_fence && !is_compact_operation(word) {
        line.advance(word.len());
        line.skip_filler();
    }
    line.is_at_end()
}
