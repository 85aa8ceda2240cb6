//! The result of a command, as JSON and as a section of a Markdown page.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};

use crate::options::Options;

#[derive(Default)]
pub(crate) struct Report {
    /// The table's first two lines.
    header: &'static str,
    rows: Vec<String>,
    results: Vec<Value>,
    violations: Vec<String>,
    /// The lines below the table.
    pub(crate) notes: Vec<String>,
    /// The Markdown of a chart, which ends the section.
    pub(crate) image: Option<String>,
}

impl Report {
    pub(crate) fn new(header: &'static str) -> Report {
        Report { header, ..Report::default() }
    }

    /// Adds a row of the table. Its result in the JSON has the fields of all `parts`.
    pub(crate) fn add_row(&mut self, cells: &[&str], parts: &[Value]) {
        self.rows.push(format!("| {} |", cells.join(" | ")));
        self.results.push(parts.iter().filter_map(Value::as_object).flat_map(Map::clone).collect());
    }

    pub(crate) fn add_violations(&mut self, place: &str, violations: &[String]) {
        self.violations.extend(violations.iter().map(|violation| format!("{place}: {violation}")));
    }

    /// Adds the note on the violations so far.
    pub(crate) fn add_verdict(&mut self) {
        self.notes.push(match self.violations.len() {
            0 => "Every acknowledged write was applied exactly once, and a watch missed none.".to_owned(),
            count => format!("**The check of writes and watch events failed {count} times.**"),
        });
    }

    /// Prints the report and writes its files. Violations are an error, after all is written.
    pub(crate) fn publish(self, section: &str, setup: &str, options: &Options) -> Result<()> {
        let mut markdown =
            format!("{}\n{}\n\n{}\n{setup}\n", self.header, self.rows.join("\n"), self.notes.join("\n"));
        if let Some(image) = &self.image {
            markdown += &format!("\n{image}\n");
        }
        print!("{markdown}");
        if let Some(file) = &options.json {
            let mut all = json!({"setup": setup, "results": self.results});
            if !self.violations.is_empty() {
                all["violations"] = json!(self.violations);
            }
            write(file, &format!("{all:#}\n"))?;
        }
        if let Some(page) = &options.into {
            write(page, &with_section(page, section, &markdown)?)?;
        }
        ensure!(self.violations.is_empty(), "{}", self.violations.join("\n"));
        Ok(())
    }
}

pub(crate) fn write(file: &Path, text: &str) -> Result<()> {
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// The text of a Markdown file with new content between a section's markers.
pub(crate) fn with_section(page: &Path, section: &str, content: &str) -> Result<String> {
    let text = fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
    let begin = format!("<!-- failover {section} -->");
    let end = "<!-- end -->";
    let missing = || format!("{} has no section between the lines {begin} and {end}", page.display());
    let (before, rest) = text.split_once(&begin).with_context(missing)?;
    let (_, after) = rest.split_once(end).with_context(missing)?;
    Ok(format!("{before}{begin}\n{content}{end}{after}"))
}

/// A number with thousands separators.
pub(crate) fn count(number: u64) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", count(number / 1000), number % 1000) }
}

pub(crate) fn millis(value: f64) -> String {
    format!("{} ms", count(value.round() as u64))
}

pub(crate) fn seconds(duration: Duration) -> String {
    let seconds = duration.as_secs_f64();
    if seconds > 60.0 && seconds % 60.0 == 0.0 {
        format!("{} minutes", seconds / 60.0)
    } else {
        format!("{seconds} s")
    }
}
