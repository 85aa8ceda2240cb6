//! What a claim's command has to say: a sentence, a verdict, tables and a picture; as text, Markdown and JSON.

use std::fmt::Write as _;

use comfy_table::{ContentArrangement, Table as Grid, presets};
use serde_json::{Value, json};

/// One experiment, told.
pub(super) struct Sheet {
    /// A few words.
    pub(super) title: String,
    /// What is claimed, in a sentence or two.
    pub(super) claim: String,
    /// What was found; an error when the claim does not hold.
    pub(super) verdict: Result<String, String>,
    /// What was measured.
    pub(super) tables: Vec<Table>,
    /// What one must know to read the tables.
    pub(super) notes: Vec<String>,
    /// The picture, as HTML whose words are escaped already.
    pub(super) picture: String,
    /// The command that measures it again.
    pub(super) command: String,
    /// Everything, for programs.
    pub(super) data: Value,
}

/// A table.
pub(super) struct Table {
    /// What it shows; may be empty where there is one only.
    pub(super) caption: String,
    /// The columns.
    pub(super) head: Vec<String>,
    /// The rows, each as long as the head.
    pub(super) rows: Vec<Vec<String>>,
}

impl Table {
    pub(super) fn new(caption: &str, head: &[&str]) -> Table {
        let head = head.iter().map(|name| (*name).to_owned()).collect();
        Table { caption: caption.to_owned(), head, rows: Vec::new() }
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

    /// For a terminal.
    pub(super) fn text(&self) -> String {
        let (word, found) = self.found();
        let mut out = format!("{}\n{}\n\n{word}: {found}\n", self.title, self.claim);
        for table in &self.tables {
            let mut grid = Grid::new();
            grid.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
            grid.set_header(&table.head);
            grid.add_rows(&table.rows);
            let lines: Vec<String> = grid.lines().map(|line| line.trim_end().to_owned()).collect();
            let caption =
                if table.caption.is_empty() { String::new() } else { format!("{}\n", table.caption) };
            let _ = write!(out, "\n{caption}{}\n", lines.join("\n"));
        }
        for note in &self.notes {
            let _ = write!(out, "\n{note}\n");
        }
        out
    }

    /// For the documentation.
    pub(super) fn markdown(&self) -> String {
        let (word, found) = self.found();
        let cell = |text: &String| text.replace('|', "\\|");
        let mut out = format!("# {}\n\n{}\n\n**The claim {word}:** {found}\n", self.title, self.claim);
        for table in &self.tables {
            if !table.caption.is_empty() {
                let _ = write!(out, "\n{}\n", table.caption);
            }
            let row = |cells: &[String]| {
                format!("| {} |\n", cells.iter().map(cell).collect::<Vec<_>>().join(" | "))
            };
            let _ = write!(out, "\n{}|{}\n", row(&table.head), "---|".repeat(table.head.len()));
            table.rows.iter().for_each(|cells| out.push_str(&row(cells)));
        }
        for note in &self.notes {
            let _ = write!(out, "\n{note}\n");
        }
        let _ = write!(out, "\nMade by `{}` (`just claims`).\n", self.command);
        out
    }

    /// For programs.
    pub(super) fn json(&self) -> Value {
        let (_, found) = self.found();
        json!({
            "claim": self.claim,
            "holds": self.verdict.is_ok(),
            "found": found,
            "command": self.command,
            "data": self.data,
        })
    }
}

/// Milliseconds and longer times, with as many digits as say something.
pub(super) fn time(ms: f64) -> String {
    match ms {
        ms if ms < 0.001 => "0".to_owned(),
        ms if ms < 1.0 => format!("{ms:.2} ms"),
        ms if ms < 10.0 => format!("{ms:.1} ms"),
        ms if ms < 1_000.0 => format!("{ms:.0} ms"),
        ms if ms < 10_000.0 => format!("{:.1} s", ms / 1e3),
        ms => format!("{:.0} s", ms / 1e3),
    }
}
