//! The file in which clients record their operations for `synod check`, one line of JSON each.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use serde_json::Value;

/// A history that is being written. It keeps the first error, so that clients need not handle any.
pub struct HistoryFile {
    out: BufWriter<File>,
    error: Option<io::Error>,
}

impl HistoryFile {
    /// Creates an empty file.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn create(path: &Path) -> io::Result<HistoryFile> {
        Ok(HistoryFile { out: BufWriter::new(File::create(path)?), error: None })
    }

    /// Writes the first line of a history in Synod's own format. `fields` is an object that names
    /// the model.
    pub fn write_header(&mut self, fields: &Value) {
        let mut header = serde_json::json!({ "synod": "history", "version": 1 });
        for (name, value) in fields.as_object().into_iter().flatten() {
            header[name] = value.clone();
        }
        self.write(&header);
    }

    /// Appends a line.
    pub fn write(&mut self, line: &impl Display) {
        if let Err(error) = writeln!(self.out, "{line}") {
            self.error.get_or_insert(error);
        }
    }

    /// Reports whether all lines so far were accepted.
    ///
    /// # Errors
    /// The first error since the last call.
    pub fn check(&mut self) -> io::Result<()> {
        self.error.take().map_or(Ok(()), Err)
    }

    /// Writes the buffered lines to the file.
    ///
    /// # Errors
    /// As [`HistoryFile::check`], or if that fails.
    pub fn flush(&mut self) -> io::Result<()> {
        self.check()?;
        self.out.flush()
    }
}
