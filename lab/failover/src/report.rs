//! The result of a command, as a table for the terminal and as JSON.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use synod_chart::markdown;

#[derive(Default)]
pub(crate) struct Report {
    /// The table so far, in Markdown.
    table: String,
    results: Vec<Value>,
    violations: Vec<String>,
}

impl Report {
    /// Starts a table. The columns `labels` say what was measured, and the columns `figures`
    /// follow.
    pub(crate) fn new(labels: &[&str], figures: &[&str]) -> Report {
        Report { table: markdown::header(labels, figures), ..Report::default() }
    }

    /// Adds a row of the table. Its result in the JSON has the fields of all `parts`.
    pub(crate) fn add_row(&mut self, cells: &[&str], parts: &[Value]) {
        self.table += &markdown::row(cells);
        self.results.push(parts.iter().filter_map(Value::as_object).flat_map(Map::clone).collect());
    }

    pub(crate) fn add_violations(&mut self, place: &str, violations: &[String]) {
        self.violations.extend(violations.iter().map(|violation| format!("{place}: {violation}")));
    }

    /// Prints the report and writes its JSON. Violations are an error, after all is written.
    pub(crate) fn publish(self, setup: &str, json_file: Option<&Path>) -> Result<()> {
        println!("{}\n{setup}", self.table);
        if let Some(file) = json_file {
            let mut all = json!({"setup": setup, "results": self.results});
            if !self.violations.is_empty() {
                all["violations"] = json!(self.violations);
            }
            let text = format!("{all:#}\n");
            fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;
        }
        ensure!(self.violations.is_empty(), "{}", self.violations.join("\n"));
        Ok(())
    }
}

/// A number with thousands separators.
pub(crate) fn count(number: u64) -> String {
    if number < 1000 {
        number.to_string()
    } else {
        format!("{},{:03}", count(number / 1000), number % 1000)
    }
}

pub(crate) fn millis(value: f64) -> String {
    format!("{} ms", count(value.round() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_write_fails_the_measurement() {
        assert!(Report::default().publish("", None).is_ok());

        let mut report = Report::default();
        report.add_violations("Synod, kill", &["a write is lost".to_owned()]);
        let error = report.publish("", None).unwrap_err();
        assert_eq!(error.to_string(), "Synod, kill: a write is lost");
    }
}
