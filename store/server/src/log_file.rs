//! A log file that is rotated when it is large.
//!
//! The old file is renamed to `NAME-TIME.EXTENSION`, as etcd names them.

#![expect(clippy::disallowed_methods, reason = "only the thread of the log's queue uses the file")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use synod_member::config::Rotation;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime as Now};

/// The length of the timestamp in a rotated file's name.
const TIMESTAMP_LENGTH: usize = "2006-01-02T15-04-05.000".len();

/// An open log file.
pub(crate) struct LogFile {
    path: PathBuf,
    file: File,
    /// The size of the current file, in bytes.
    length: u64,
    rotation: Option<Rotation>,
}

impl LogFile {
    /// Opens a log file for appending.
    ///
    /// # Errors
    /// If the file cannot be opened or created.
    pub(crate) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<LogFile> {
        synod_output::check(path, synod_output::Kind::Log, &[])?;
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        let length = file.metadata()?.len();
        Ok(LogFile { path: path.to_owned(), file, length, rotation })
    }

    /// Returns what precedes and follows the timestamp in a rotated file's name: `synod-` and
    /// `.log` for `synod.log`.
    fn parts(&self) -> (String, String) {
        let text = |part: Option<&std::ffi::OsStr>| {
            part.unwrap_or_default().to_string_lossy().into_owned()
        };
        let extension = match text(self.path.extension()) {
            none if none.is_empty() => none,
            some => format!(".{some}"),
        };
        (format!("{}-", text(self.path.file_stem())), extension)
    }

    /// Renames the file, begins another, and deletes old ones.
    fn rotate(&mut self, rotation: &Rotation) -> io::Result<()> {
        let mut now = String::new();
        let _ = Now.format_time(&mut Writer::new(&mut now));
        let (stem, extension) = self.parts();
        // Milliseconds suffice, and some file systems do not allow colons in names.
        let now: String = now.replace(':', "-").chars().take(TIMESTAMP_LENGTH).collect();
        fs::rename(&self.path, self.path.with_file_name(format!("{stem}{now}{extension}")))?;
        *self = LogFile::open(&self.path, self.rotation)?;
        self.delete_old_files(rotation)
    }

    /// Deletes the rotated files that exceed the limit on their number or age.
    fn delete_old_files(&self, rotation: &Rotation) -> io::Result<()> {
        let (stem, extension) = self.parts();
        // Other files can have the same stem, such as `synod-audit.log` beside `synod.log`.
        let is_timestamp = |text: &str| {
            text.len() == TIMESTAMP_LENGTH && text.starts_with(|c: char| c.is_ascii_digit())
        };
        let directory = self.path.parent().filter(|directory| !directory.as_os_str().is_empty());
        let mut old = Vec::new();
        for entry in fs::read_dir(directory.unwrap_or(Path::new(".")))?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let time = name.strip_prefix(&stem).and_then(|rest| rest.strip_suffix(&extension));
            if time.is_some_and(is_timestamp) {
                old.push((name, entry));
            }
        }
        // Names sort as their times do, so this puts the newest file first.
        old.sort_by(|(a, _), (b, _)| b.cmp(a));
        for (place, (_, entry)) in old.into_iter().enumerate() {
            let written =
                entry.metadata().and_then(|found| found.modified()).unwrap_or(SystemTime::now());
            let age = written.elapsed().unwrap_or_default();
            let is_surplus = rotation.files_max.is_some_and(|max| place >= max);
            let is_expired = rotation.age_max.is_some_and(|max| age > max);
            if is_surplus || is_expired {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(rotation) = self.rotation
            && self.length > 0
            && self.length + line.len() as u64 > rotation.bytes_max
        {
            // If rotation fails, keep writing to the open file rather than lose the line.
            let _ = self.rotate(&rotation);
        }
        self.file.write_all(line)?;
        self.length += line.len() as u64;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A full file is renamed, and of the old ones the newest stay.
    #[test]
    fn files_are_rotated() {
        let directory = std::env::temp_dir().join(format!("synod-log-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let rotation = Rotation { bytes_max: 10, age_max: None, files_max: Some(2) };
        let mut log = LogFile::open(&directory.join("a.log"), Some(rotation)).expect("a file");
        for line in ["one 567\n", "two 567\n", "three 7\n", "four 67\n"] {
            log.write_all(line.as_bytes()).expect("written");
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        let mut names: Vec<_> =
            fs::read_dir(&directory).expect("listed").flatten().map(|e| e.path()).collect();
        names.sort();
        let texts: Vec<_> =
            names.iter().map(|path| fs::read_to_string(path).expect("read")).collect();
        assert_eq!(texts, ["two 567\n", "three 7\n", "four 67\n"], "{names:?}");
        fs::remove_dir_all(directory).expect("removed");
    }
}
