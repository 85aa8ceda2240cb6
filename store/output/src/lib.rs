//! The files that commands write.
//!
//! A mistyped command line easily names the wrong file as an output: in `synod check --html
//! *.jsonl` it is the first history. So every command asks [`check`], which lets an output replace
//! only an empty file, or a file of the output's own kind.

#![expect(clippy::disallowed_methods, reason = "commands serve no clients")]

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Bytes at the start of a file by which its kind is recognized.
const HEAD_BYTES: u64 = 4096;

/// What a command writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A saved snapshot.
    Snapshot,
    /// An HTML page.
    Page,
    /// An SVG figure.
    Figure,
    /// A report in Markdown.
    Report,
    /// A benchmark's results in JSON.
    Results,
    /// A test report in JUnit's XML.
    JUnit,
    /// A history in Synod's own format.
    History,
    /// The events of a simulated run, as text.
    Trace,
    /// A member's log, to which it appends.
    Log,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Snapshot => "a snapshot",
            Kind::Page => "an HTML page",
            Kind::Figure => "an SVG figure",
            Kind::Report => "a Markdown report",
            Kind::Results => "a file of results",
            Kind::JUnit => "a JUnit report",
            Kind::History => "a history of Synod",
            Kind::Trace => "a trace",
            Kind::Log => "a log",
        }
    }

    /// Whether a file of `length` bytes that begins with `head` is of this kind.
    fn describes(self, path: &Path, head: &str, length: u64) -> bool {
        let first_line = head.lines().next().unwrap_or_default();
        match self {
            // A snapshot is whole sectors and a SHA-256. The storage file of an etcd has no hash.
            Kind::Snapshot => length % 512 == 32 && head.contains('\0'),
            Kind::Page => first_line.to_ascii_lowercase().starts_with("<!doctype html"),
            Kind::Figure => first_line.starts_with("<svg"),
            Kind::Report => {
                path.extension().is_some_and(|end| end == "md") || head.contains("\n|-")
            }
            Kind::Results => first_line == "{" && !head.contains("\"synod\": \"history\""),
            Kind::JUnit => first_line.starts_with("<?xml") && head.contains("<testsuite"),
            Kind::History => first_line.contains("\"synod\":\"history\""),
            // Other programs may write any text to a log, so only a snapshot is certainly none.
            Kind::Log => head.starts_with('{') || !Kind::Snapshot.describes(path, head, length),
            Kind::Trace => {
                let time = first_line.split(' ').next().unwrap_or_default();
                let has_nanoseconds = time.split_once('.').is_some_and(|(_, rest)| rest.len() == 9);
                (has_nanoseconds && time.parse::<f64>().is_ok())
                    || first_line.starts_with("(?<host>")
            }
        }
    }
}

/// Checks that an output of this kind may be written to `path`. A command that works for long calls
/// it before it begins. `inputs` are the files that the command reads.
///
/// # Errors
/// If the path names an input, or a file of another kind. The message does not repeat the path.
pub fn check(path: &Path, kind: Kind, inputs: &[&Path]) -> io::Result<()> {
    // Any other problem with the path shows when the output is written.
    let Ok(found) = fs::metadata(path) else { return Ok(()) };
    let refuse = |why: String| Err(io::Error::new(io::ErrorKind::AlreadyExists, why));
    if !found.is_file() {
        // A snapshot gets its name by a rename, which would replace a device or a pipe.
        if kind == Kind::Snapshot {
            return refuse("expected the name of a regular file".to_owned());
        }
        return Ok(());
    }
    let is_same = |input: fs::Metadata| input.dev() == found.dev() && input.ino() == found.ino();
    if inputs.iter().any(|input| fs::metadata(input).is_ok_and(is_same)) {
        return refuse("the file is an input of this command; name another file".to_owned());
    }
    let mut head = Vec::new();
    let file = match File::open(path) {
        // A log may be writable without being readable.
        Err(_) if kind == Kind::Log => return Ok(()),
        opened => opened?,
    };
    file.take(HEAD_BYTES).read_to_end(&mut head)?;
    if head.is_empty() || kind.describes(path, &String::from_utf8_lossy(&head), found.len()) {
        return Ok(());
    }
    refuse(format!(
        "the file exists, and is not {}; name another file, or delete this one first",
        kind.name()
    ))
}

/// Writes an output, if [`check`] allows that.
///
/// # Errors
/// As [`check`], and if the file cannot be written.
pub fn write(path: &Path, kind: Kind, content: impl AsRef<[u8]>) -> io::Result<()> {
    check(path, kind, &[])?;
    fs::write(path, content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_not_appended_to_a_snapshot() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (content, is_log) in [("a line\n".repeat(9), true), ("\0".repeat(544), false)] {
            fs::write(file.path(), content).expect("written");
            assert_eq!(check(file.path(), Kind::Log, &[]).is_ok(), is_log);
        }
    }

    /// Each kind replaces its own files and empty files, and no other.
    #[test]
    fn an_output_replaces_only_its_own_kind() {
        let snapshot = "\0".repeat(4096 + 32);
        let storage_file = "\0".repeat(4096);
        let files = [
            (Some(Kind::Snapshot), snapshot.as_str()),
            (Some(Kind::Page), "<!DOCTYPE html>\n<html>"),
            (Some(Kind::Figure), "<svg xmlns=\"\">"),
            (Some(Kind::Report), "2 cores\n\n| a |\n|---|\n"),
            (Some(Kind::Results), "{\n  \"rounds\": 3\n}\n"),
            (Some(Kind::JUnit), "<?xml version=\"1.0\"?>\n<testsuites>"),
            (Some(Kind::History), "{\"model\":\"etcd\",\"synod\":\"history\"}\n"),
            (Some(Kind::Trace), "0.000000000 n1 starts\n"),
            (None, storage_file.as_str()),
            (None, "{\"process\":0,\"type\":\"invoke\"}\n"),
            (None, "# A comment\n\nname: m1\n"),
        ];
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("file");
        for kind in files.iter().filter_map(|(kind, _)| *kind) {
            for (own_kind, content) in files {
                fs::write(&path, content).expect("written");
                let is_replaced = write(&path, kind, "").is_ok();
                assert_eq!(is_replaced, own_kind == Some(kind), "{kind:?} over {own_kind:?}");
                assert_eq!(fs::read(&path).expect("read").is_empty(), is_replaced);
            }
            fs::write(&path, "").expect("written");
            assert!(check(&path, kind, &[]).is_ok());
            assert!(check(&path, kind, &[&directory.path().join("./file")]).is_err());
        }
    }
}
