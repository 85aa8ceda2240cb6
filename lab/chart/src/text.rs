//! Text for a terminal: paragraphs and tables that fit its width.

use textwrap::{Options, WordSplitter};

/// The width that the output of the laboratory's commands must fit.
pub const COLUMNS: usize = 100;

/// A table's column of sentences is not made narrower than this. The table is split instead.
const PROSE_COLUMN_MIN: usize = 21;

/// The spaces before each column of a table.
const GAP: usize = 2;

const NO_BREAK_SPACE: char = '\u{a0}';

/// The columns that a text takes in a terminal. A Chinese or full-width character takes two.
#[must_use]
pub fn width(text: &str) -> usize {
    textwrap::core::display_width(text)
}

/// Breaks a text at spaces into lines of at most `columns`. A longer word gets a line of its own.
#[must_use]
pub fn lines(text: &str, columns: usize) -> Vec<String> {
    // A no-break space keeps a number on one line with its unit.
    let mut joined = String::new();
    for word in text.split_whitespace() {
        let is_unit = matches!(word.trim_end_matches(['.', ',', ';']), "%" | "ms" | "s");
        if !joined.is_empty() {
            joined.push(if is_unit { NO_BREAK_SPACE } else { ' ' });
        }
        joined.push_str(word);
    }
    let options =
        Options::new(columns).break_words(false).word_splitter(WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(&joined, options).into_iter().filter(|line| !line.is_empty());
    lines.map(|line| line.replace(NO_BREAK_SPACE, " ")).collect()
}

/// A paragraph that begins with `prefix`. Its other lines are indented by the width of the prefix.
#[must_use]
pub fn hanging(prefix: &str, text: &str, columns: usize) -> String {
    let indent = " ".repeat(width(prefix));
    let lines = lines(text, columns.saturating_sub(indent.len()));
    format!("{prefix}{}\n", lines.join(&format!("\n{indent}")))
}

/// A paragraph of at most [`COLUMNS`], with a final line break.
#[must_use]
pub fn paragraph(text: &str) -> String {
    hanging("", text, COLUMNS)
}

/// A table of at most [`COLUMNS`]. Headings and sentences take several lines where necessary.
///
/// If that is not enough, the table is split into several tables, and each repeats the first `keys`
/// columns.
#[must_use]
pub fn table(head: &[String], rows: &[Vec<String>], keys: usize) -> String {
    let table = Table { head, rows };
    let columns: Vec<usize> = (0..head.len()).collect();
    let (keys, values) = columns.split_at(keys.min(head.len()));
    table.render(keys, values)
}

struct Table<'a> {
    head: &'a [String],
    rows: &'a [Vec<String>],
}

impl Table<'_> {
    fn render(&self, keys: &[usize], values: &[usize]) -> String {
        let columns = [keys, values].concat();
        let widths = self.fit(&columns);
        if total(&widths) > COLUMNS && values.len() > 1 {
            let (left, right) = values.split_at(values.len().div_ceil(2));
            return format!("{}\n{}", self.render(keys, left), self.render(keys, right));
        }
        let rule: Vec<String> = widths.iter().map(|width| "-".repeat(*width)).collect();
        let pick =
            |row: &[String]| columns.iter().map(|column| row[*column].clone()).collect::<Vec<_>>();
        let mut out = render_row(&pick(self.head), &widths);
        out += &render_row(&rule, &widths);
        for row in self.rows {
            out += &render_row(&pick(row), &widths);
        }
        out
    }

    /// The widths of these columns. They are narrowed only as far as necessary: headings first,
    /// then sentences.
    fn fit(&self, columns: &[usize]) -> Vec<usize> {
        let mut widths = Vec::new();
        let mut with_broken_heading = Vec::new();
        for &column in columns {
            let cells = self.rows.iter().map(|row| width(&row[column])).max().unwrap_or(0);
            let heading = &self.head[column];
            let longest_word = lines(heading, 0).iter().map(|word| width(word)).max().unwrap_or(0);
            widths.push(cells.max(width(heading)));
            with_broken_heading.push(cells.max(longest_word));
        }
        narrow(&mut widths, &with_broken_heading);
        narrow(&mut widths, &vec![PROSE_COLUMN_MIN; columns.len()]);
        widths
    }
}

fn total(widths: &[usize]) -> usize {
    widths.iter().map(|width| GAP + width).sum()
}

/// Narrows the columns with the most room to spare, until the table fits or each column has its
/// least width.
fn narrow(widths: &mut [usize], least: &[usize]) {
    while total(widths) > COLUMNS {
        let spare = |column: &usize| widths[*column].saturating_sub(least[*column]);
        match (0..widths.len()).max_by_key(spare) {
            Some(column) if spare(&column) > 0 => widths[column] -= 1,
            _ => return,
        }
    }
}

fn render_row(cells: &[String], widths: &[usize]) -> String {
    let cells: Vec<Vec<String>> =
        cells.iter().zip(widths).map(|(cell, width)| lines(cell, *width)).collect();
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    let mut out = String::new();
    for number in 0..height {
        let mut line = String::new();
        for (cell, column_width) in cells.iter().zip(widths) {
            let text = cell.get(number).map_or("", String::as_str);
            line += &" ".repeat(GAP);
            line += text;
            line += &" ".repeat(column_width.saturating_sub(width(text)));
        }
        out += line.trim_end();
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(cells: &[&str]) -> Vec<String> {
        cells.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_paragraph_keeps_units_with_their_numbers() {
        assert_eq!(
            hanging("A: ", "it took 12 ms, or 5 %.", 14),
            "A: it took\n   12 ms, or\n   5 %.\n"
        );
        assert_eq!(width("CAP 定理"), 8);
    }

    #[test]
    fn a_long_sentence_takes_several_lines_of_its_column() {
        let text =
            table(&strings(&["name", "reason"]), &[strings(&["raft", &"word ".repeat(30)])], 1);
        assert!(text.lines().all(|line| width(line) <= COLUMNS), "{text}");
        assert_eq!((text.matches("word").count(), text.matches("raft").count()), (30, 1));
    }

    #[test]
    fn a_table_with_too_many_columns_is_split_and_repeats_its_key() {
        let head: Vec<String> = (0..12).map(|column| format!("heading{column}")).collect();
        let row: Vec<String> = (0..12).map(|column| format!("<{column}>")).collect();
        let text = table(&head, std::slice::from_ref(&row), 1);
        assert!(text.lines().all(|line| width(line) <= COLUMNS), "{text}");
        assert_eq!(text.matches("<0>").count(), 2);
        assert!(row[1..].iter().all(|cell| text.matches(cell).count() == 1), "{text}");
    }
}
