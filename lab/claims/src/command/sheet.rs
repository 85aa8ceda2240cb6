//! The result of an experiment (claim, verdict, tables and charts) as text, Markdown, HTML and
//! JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};
use synod_chart::text::{self, paragraph};
use synod_chart::{escape, markdown, page};

/// What is known before an experiment runs.
pub(super) struct Claim {
    /// The heading.
    pub(super) title: &'static str,
    /// What is claimed, in a sentence or two.
    pub(super) text: &'static str,
    /// Tables that are computed, not measured.
    pub(super) tables: &'static [fn() -> Table],
}

impl Claim {
    /// For a terminal, where it is printed before the experiment runs.
    pub(super) fn text(&self) -> String {
        let tables: String = self.tables.iter().map(|table| table().text()).collect();
        format!("{}\n{}{tables}", self.title, paragraph(self.text))
    }
}

/// The result of one experiment.
pub(super) struct Sheet {
    /// What was tested.
    pub(super) claim: Claim,
    /// What was found; an error when the claim does not hold.
    pub(super) verdict: Result<String, String>,
    /// What was measured.
    pub(super) tables: Vec<Table>,
    /// Notes on how to read the tables.
    pub(super) notes: Vec<String>,
    /// The charts, as HTML.
    pub(super) picture: String,
    /// The command that measures it again.
    pub(super) command: String,
    /// Everything, for programs.
    pub(super) data: Value,
}

/// A table.
#[derive(Clone)]
pub(super) struct Table {
    /// What it shows; may be empty where there is one only.
    pub(super) caption: String,
    /// The columns.
    pub(super) head: Vec<String>,
    /// The rows, each as long as the head.
    pub(super) rows: Vec<Vec<String>>,
    /// The number of leading columns that identify a row. A terminal repeats them if it must split
    /// the table.
    keys: usize,
}

impl Table {
    pub(super) fn new(caption: &str, head: &[&str]) -> Table {
        let head = head.iter().map(|name| (*name).to_owned()).collect();
        Table { caption: caption.to_owned(), head, rows: Vec::new(), keys: 1 }
    }

    /// Sets the number of leading columns that identify a row.
    pub(super) fn with_keys(self, keys: usize) -> Table {
        Table { keys, ..self }
    }

    fn text(&self) -> String {
        let caption =
            if self.caption.is_empty() { String::new() } else { paragraph(&self.caption) };
        format!("\n{caption}{}", text::table(&self.head, &self.rows, self.keys))
    }

    /// The rows for the manual. Adjacent rows that differ only in their last identifying column
    /// become one row, such as those of read levels that a protocol serves alike.
    fn merged_rows(&self) -> Vec<Vec<String>> {
        let label = self.keys - 1;
        let mut merged: Vec<Vec<String>> = Vec::new();
        for row in &self.rows {
            if let Some(previous) = merged.last_mut()
                && previous[..label] == row[..label]
                && previous[self.keys..] == row[self.keys..]
            {
                let _ = write!(previous[label], ", {}", row[label]);
            } else {
                merged.push(row.clone());
            }
        }
        merged
    }

    pub(super) fn row<const N: usize>(&mut self, cells: [String; N]) {
        debug_assert_eq!(N, self.head.len(), "a row has a cell for each column");
        self.rows.push(cells.into());
    }
}

impl Sheet {
    fn found(&self) -> (&str, &str) {
        match &self.verdict {
            Ok(found) => ("holds", found),
            Err(why) => ("DOES NOT HOLD", why),
        }
    }

    fn all_tables(&self) -> impl Iterator<Item = Table> {
        self.claim.tables.iter().map(|table| table()).chain(self.tables.iter().cloned())
    }

    /// For a terminal, after [`Claim::text`]. The finding comes last, so that it stays on the
    /// screen.
    pub(super) fn text(&self) -> String {
        let (word, found) = self.found();
        let mut out: String = self.tables.iter().map(Table::text).collect();
        for note in &self.notes {
            let _ = write!(out, "\n{}", paragraph(note));
        }
        format!("{out}\n{}", paragraph(&format!("The claim {word}: {found}")))
    }

    /// Renders the sheet as a page of the manual.
    pub(super) fn markdown(&self) -> String {
        let (word, found) = self.found();
        let mut out = format!(
            "# {}\n\n{}\n\n**The claim {word}:** {found}\n",
            self.claim.title, self.claim.text
        );
        for table in self.all_tables() {
            if !table.caption.is_empty() {
                let _ = write!(out, "\n{}\n", table.caption);
            }
            out.push('\n');
            out += &markdown::header(&table.head, &[]);
            let rows = table.merged_rows();
            out.extend(rows.iter().map(|cells| markdown::row(cells)));
            if rows.len() < table.rows.len() {
                let _ = write!(out, "\nEqual rows are merged, from {} in all.\n", table.rows.len());
            }
        }
        for note in &self.notes {
            let _ = write!(out, "\n{note}\n");
        }
        let _ = write!(out, "\nGenerated by `{}` (`just prove claims`).\n", self.command);
        out
    }

    /// For a browser.
    pub(super) fn html(&self) -> String {
        let (word, found) = self.found();
        let color = if self.verdict.is_ok() { "teal" } else { "red" };
        let mut body = format!(
            "<h1>{}</h1><p>{}</p><p><b><span class=\"{color}\">The claim {word}:</span> {}</b></p>{}",
            escape(self.claim.title),
            escape(self.claim.text),
            escape(found),
            self.picture
        );
        for table in self.all_tables() {
            let caption = if table.caption.is_empty() { "Results" } else { &table.caption };
            body.push_str(&page::table(caption, &table.head, &table.rows));
        }
        body.extend(self.notes.iter().map(|note| format!("<p>{}</p>", escape(note))));
        page::html(self.claim.title, &body, &self.command)
    }

    /// For programs.
    pub(super) fn json(&self) -> Value {
        let (_, found) = self.found();
        json!({
            "claim": self.claim.text,
            "holds": self.verdict.is_ok(),
            "found": found,
            "command": self.command,
            "data": self.data,
        })
    }
}

/// Formats milliseconds with two or three significant digits.
pub(crate) fn time(ms: f64) -> String {
    match ms {
        ms if ms < 0.001 => "0".to_owned(),
        ms if ms < 1.0 => format!("{ms:.2} ms"),
        ms if ms < 10.0 => format!("{ms:.1} ms"),
        ms if ms < 1_000.0 => format!("{ms:.0} ms"),
        ms if ms < 10_000.0 => format!("{:.1} s", ms / 1e3),
        ms => format!("{:.0} s", ms / 1e3),
    }
}
