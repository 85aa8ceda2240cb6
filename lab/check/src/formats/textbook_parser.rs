//! Reads the lines of a history in textbook notation; [`super::textbook`] builds the history.
//!
//! ```text
//! initial: 0
//! P1: w(x,1) -> r(y,0); P2: r(x,1)
//! P3:
//!   w(y,2)
//! ```
//!
//! A line is a series of three kinds of parts: a *declaration* of the initial value, a *label* that
//! names a process, and an operation of the last named process. A label at the end of its line is a
//! *heading*, and applies to the lines below it. Filler may stand between the parts. Any other text
//! is an error, since it may be a mistyped operation.
//!
//! An operation may have an index, which names its process if no label does. A *compact* operation
//! is a single word, such as `Wx1`.

use super::textbook_cursor::{Cursor, is_compact_operation};
use super::textbook_operation::{ReadOrWrite, skip_acknowledgement};
use crate::formats::error::ImportError;
use crate::formats::function::{Function, Mapping};
use crate::history::{Datum, Time};

// What an error says it expected.
pub(super) const EXPECTED_PROCESS: &str = "a process and its operations, as in P1: w(x,1) r(y,0)";
pub(super) const EXPECTED_INITIAL: &str = "one value for all keys, as in initial: 0";
const EXPECTED_OPERATION: &str = "write(KEY,VALUE) or read(KEY,VALUE), as in w(x,1)";
const EXPECTED_TIMES: &str = "times in whole numbers, as in w(x,1)[0,10] or w(x,1)@5";

/// The words that may begin a process's name of two words anywhere in a line, as in `client A:`.
const PROCESS_WORDS: [&str; 7] =
    ["client", "process", "thread", "node", "session", "进程", "客户端"];

/// The words that begin a declaration of the initial value, in English and Chinese.
const INITIAL_WORDS: [&str; 6] = ["initial", "initially", "init", "初始", "初始值", "初值"];

/// An operation with its process and its times.
pub(super) struct Entry<'a> {
    /// Where the operation begins, for errors.
    pub(super) at: Cursor<'a>,
    pub(super) process: String,
    pub(super) operation: ReadOrWrite,
    /// The start and the end, if the text has them.
    pub(super) times: Option<(Time, Time)>,
}

/// A declaration of the initial value.
pub(super) struct Initial<'a> {
    /// Where the declaration begins, for errors.
    pub(super) at: Cursor<'a>,
    pub(super) value: Datum,
    /// The keys that it names, as in `initially x = y = 0`. Without any, it is for all keys.
    pub(super) keys: Vec<Datum>,
}

/// Collects the operations and the declarations of one history, line by line.
pub(super) struct Parser<'a> {
    mapping: &'a Mapping,
    pub(super) entries: Vec<Entry<'a>>,
    pub(super) initial: Option<Initial<'a>>,
    /// The process of the last heading, to which the operations on lines without a label belong.
    heading: Option<String>,
}

impl<'a> Parser<'a> {
    pub(super) fn new(mapping: &'a Mapping) -> Parser<'a> {
        Parser { mapping, entries: Vec::new(), initial: None, heading: None }
    }

    /// Reads a line. Every part of it is understood or refused.
    pub(super) fn line(&mut self, mut line: Cursor<'a>) -> Result<(), ImportError> {
        let is_table_row = line.rest.starts_with('|');
        // The process of the next operation. A line starts with the process of the heading above.
        let mut process = self.heading.clone();
        let mut has_label = false;
        let mut is_first_part = true;
        loop {
            let filler = line.skip_filler();
            if line.is_at_end() {
                return Ok(());
            }
            let at = line;
            if self.declaration(&mut line)? {
                // A declaration ends the current process, so the next operation must name its own.
                process = None;
                self.heading = None;
            } else if let Some(operation) = self.operation(&mut line) {
                // Operations on both sides of `||` run in parallel, so they are not of one process.
                // The second therefore needs a label after the `||`, or an index that names another
                // process. In a table, `||` is only an empty cell.
                let is_parallel = filler.contains("||") && !is_table_row;
                if is_parallel && !self.names_another_process(process.as_deref(), &operation) {
                    return Err(at.expected(EXPECTED_PROCESS));
                }
                // A label with an operation after it is not a heading, and holds only for its own
                // line. A later line without a label is then refused instead of guessed.
                if has_label {
                    self.heading = None;
                }
                self.add(at, process.as_deref(), operation, &mut line)?;
            } else if let Some(label) = self.label(&mut line, is_first_part, filler) {
                process = Some(label);
                // The label is a heading unless an operation follows in this line.
                self.heading.clone_from(&process);
                has_label = true;
            } else {
                let what = if process.is_some() { EXPECTED_OPERATION } else { EXPECTED_PROCESS };
                return Err(at.expected(what));
            }
            is_first_part = false;
        }
    }

    /// Whether the index of `operation` gives it another process than the previous operation has.
    /// Under a `label`, an index names no process.
    fn names_another_process(&self, label: Option<&str>, operation: &ReadOrWrite) -> bool {
        if label.is_some() {
            return false;
        }
        let Some(index) = &operation.index else { return false };
        self.entries.last().is_none_or(|previous| previous.process != format!("P{index}"))
    }

    /// The next operation, unless a colon shows that it is the name of a process, such as `Rx1:`.
    fn operation(&self, line: &mut Cursor<'a>) -> Option<ReadOrWrite> {
        let mut ahead = *line;
        let word = ahead.advance(line.peek_word().len());
        if is_compact_operation(word) && eat_colon(&mut ahead) {
            return None;
        }
        ReadOrWrite::parse(line, self.mapping)
    }

    /// Reads the reply and the times after an operation, in either order, and adds the operation.
    fn add(
        &mut self,
        at: Cursor<'a>,
        process: Option<&str>,
        operation: ReadOrWrite,
        line: &mut Cursor<'a>,
    ) -> Result<(), ImportError> {
        let is_acknowledged = skip_acknowledgement(line);
        let mut times = None;
        if line.is_at_times() {
            let at_times = *line;
            let Some((start, end)) = line.times() else {
                return Err(at_times.expected(EXPECTED_TIMES));
            };
            if end < start {
                return Err(at.expected("an end that is not before the start, as in w(x,1)[0,10]"));
            }
            times = Some((start, end));
        }
        if !is_acknowledged {
            skip_acknowledgement(line);
        }
        // Without a label, the index names the process: `w1(x,1)` is an operation of P1.
        let process = match (process, &operation.index) {
            (Some(process), _) => process.to_owned(),
            (None, Some(index)) => format!("P{index}"),
            (None, None) => return Err(at.expected(EXPECTED_PROCESS)),
        };
        // An operation that the user has chosen to skip is still read to its end, so that its reply
        // and its times are not taken for the next part of the line.
        if operation.function != Function::Ignore {
            self.entries.push(Entry { at, process, operation, times });
        }
        Ok(())
    }

    /// Reads a label, and returns the name of its process. `filler` is the filler before it. If no
    /// label comes next, the cursor does not move.
    fn label(&self, line: &mut Cursor<'a>, is_first_part: bool, filler: &str) -> Option<String> {
        // Only at the start of a line, and not under a heading, may the colon be missing. Elsewhere
        // a mistyped operation could too easily pass for the name of a process.
        if is_first_part
            && self.heading.is_none()
            && let Some(label) = self.label_without_colon(line)
        {
            return Some(label);
        }
        let mut ahead = *line;
        let words = label_words(&mut ahead)?;
        if !is_plausible_label(&words, is_first_part, filler) {
            return None;
        }
        *line = ahead;
        Some(words.join(" "))
    }

    /// Reads a label that needs no colon: a name such as `P1` or `A`, or the first cell of a
    /// table's row. An operation must follow, or any stray word could pass for a label.
    fn label_without_colon(&self, line: &mut Cursor<'a>) -> Option<String> {
        let mut ahead = *line;
        let name = ahead.name()?;
        // A usual name is one capital or `p`, with or without a number: `A`, `P1`, `p2`.
        let number = name.strip_prefix(|letter: char| letter.is_ascii_uppercase() || letter == 'p');
        let is_usual_name =
            number.is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()));
        let is_cell = ahead.rest.starts_with('|') && name.starts_with(char::is_alphabetic);
        if !is_usual_name && !is_cell {
            return None;
        }
        // The operation is only probed here. The caller reads it as the next part of the line.
        let after_name = ahead;
        ahead.skip_filler();
        ReadOrWrite::parse(&mut ahead, self.mapping)?;
        *line = after_name;
        Some(name)
    }

    /// Reads `initial: 0` or `initially x = 0, y = 0`, and returns whether it came next.
    fn declaration(&mut self, line: &mut Cursor<'a>) -> Result<bool, ImportError> {
        let at = *line;
        let mut ahead = *line;
        let keyword = ahead.advance(ahead.peek_word().len()).to_lowercase();
        if !INITIAL_WORDS.contains(&keyword.as_str()) {
            return Ok(false);
        }
        // The keyword may have a second word, as in `initial value: 0`. An equals sign or a comma
        // may stand for the colon, as in `initially, x = 0`.
        ahead.eat(&["values", "value", "state"]);
        let has_colon = ahead.eat(&[":", "=", ","]);
        let at_values = ahead;
        // The keyword may also begin the name of a process.
        let is_process = if has_colon {
            // `init: w(x,0)` is a process, because an operation follows, while `init: 0` is a
            // declaration. The other keywords always declare, so `initial: w(x,0)` is an error.
            let mut probe = at_values;
            keyword == "init" && ReadOrWrite::parse(&mut probe, self.mapping).is_some()
        } else {
            // A colon after further words ends a label, as in `initial writer: w(x,0)`.
            let mut probe = at;
            label_words(&mut probe).is_some()
        };
        if is_process {
            return Ok(false);
        }
        let Some((keys, value)) = initial_values(&mut ahead) else {
            return Err(at_values.expected(EXPECTED_INITIAL));
        };
        match &mut self.initial {
            // A history has one initial value for all keys.
            Some(earlier) if earlier.value != value => return Err(at.expected(EXPECTED_INITIAL)),
            // If either declaration is for all keys, so are both together: the list stays empty.
            Some(earlier) if earlier.keys.is_empty() || keys.is_empty() => earlier.keys.clear(),
            Some(earlier) => earlier.keys.extend(keys),
            None => self.initial = Some(Initial { at, value, keys }),
        }
        *line = ahead;
        Ok(true)
    }
}

/// Whether the words before a colon are all the name of a process. `filler` is the filler before
/// them.
///
/// A label of several words could swallow a mistyped operation. In `P1: wx P2: r(x,0)`, the `wx`
/// must be an error, and not a part of the name `wx P2`. So such a label needs some sign that it
/// begins at its first word.
fn is_plausible_label(words: &[String], is_first_part: bool, filler: &str) -> bool {
    // A single word swallows nothing.
    let [first_word, _, ..] = words else { return true };
    // The write in `note Wx1 P2:` would silently be missing from the history.
    if words.iter().any(|word| is_compact_operation(word)) {
        return false;
    }
    if is_first_part || PROCESS_WORDS.contains(&first_word.to_lowercase().as_str()) {
        return true;
    }
    // A semicolon or a bar usually separates two processes. Even there, a first word with a digit,
    // such as `Qx2`, is more likely a mistyped operation.
    filler.contains([';', '|']) && !first_word.contains(char::is_numeric)
}

/// Reads `0`, `x = y = 0` or `x = 0, y = 0`, and returns the keys and their common value. `None` if
/// a value is missing, or if the values differ.
fn initial_values(line: &mut Cursor<'_>) -> Option<(Vec<Datum>, Datum)> {
    let mut keys = Vec::new();
    let mut first_value = None;
    loop {
        let datum = line.datum()?;
        // Whatever stands before an equals sign is a key. Anything else is a value.
        if line.eat(&[":=", "="]) {
            keys.push(datum);
            continue;
        }
        let first_value = first_value.get_or_insert_with(|| datum.clone());
        if *first_value != datum {
            return None;
        }
        // A semicolon or a full stop ends the declaration, so that operations can follow it in the
        // same line. After a comma comes another key.
        if line.is_at_end() || line.rest.starts_with([';', '.']) {
            return Some((keys, datum));
        }
        line.eat(&[",", "、", "and "]);
    }
}

/// Reads the words of a label and its colon. They may be in the markup of Markdown or LaTeX, as in
/// `$P_{1}$:`. After `None` the cursor may have moved.
pub(super) fn label_words(line: &mut Cursor<'_>) -> Option<Vec<String>> {
    let mut words = Vec::new();
    while let Some(mut word) = line.name() {
        // The subscript of `P_{1}` is joined to its name, which gives `P_1`.
        if line.eat(&["{"]) {
            word += &line.name()?;
            if !line.eat(&["}"]) {
                return None;
            }
        }
        words.push(word);
    }
    // This is the closing markup. The opening markup has been skipped as filler.
    while line.eat(&["*", "`", "$"]) {}
    if words.is_empty() || !eat_colon(line) {
        return None;
    }
    Some(words)
}

/// Skips a colon, unless it is part of an assignment.
fn eat_colon(line: &mut Cursor<'_>) -> bool {
    !line.rest.starts_with(":=") && line.eat(&[":"])
}

/// Whether the line has no part of the history: it is a comment, the fence of a code block, or the
/// axis of time, such as `time ------->`.
pub(super) fn is_decoration(mut line: Cursor<'_>) -> bool {
    // A Chinese keyboard gives this mark for the slashes of a comment.
    if line.rest.starts_with("、、") {
        return true;
    }
    let is_fence = line.rest.starts_with("```");
    line.skip_filler();
    let word = line.peek_word();
    let is_caption = ["time", "t", "时间"].contains(&word.to_lowercase().as_str());
    // The word after a fence usually names a language, such as `text`. If it is an operation, such
    // as `Wx1`, it must not be skipped.
    let is_language = is_fence && !is_compact_operation(word);
    if is_caption || is_language {
        line.advance(word.len());
        line.skip_filler();
    }
    line.is_at_end()
}

#[cfg(test)]
mod tests {
    use crate::formats::Reader;

    #[test]
    fn parallel_operations_never_share_a_process() {
        let read = |text: &str| Reader::default().read_all(text.as_bytes(), "test");
        assert!(read("P1: w(x,1) || r2(x,0)").is_err());
        assert!(read("w1(x,1) || r1(x,0)").is_err());
        for text in ["w1(x,1) || r2(x,0)", "P1: w(x,1) || P2: r2(x,0)"] {
            let histories = read(text).unwrap();
            let operations = &histories[0].operations;
            assert_ne!(operations[0].process.0, operations[1].process.0, "{text}");
        }
    }
}
