//! The output of a process: the lines of a non-blocking pipe, and the log file that keeps them.
//!
//! A process under test may print without end, or never print a newline. So each read, each line
//! and the log file have a limit.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufRead, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use mio::unix::pipe::Receiver;
use mio::{Interest, Registry, Token};

use crate::events::excerpt;

/// How much of a node's standard error `synod test` keeps in its log file.
pub(super) const LOG_BYTES_MAX: u64 = 64 << 20;

/// How many of a node's last log lines a verdict quotes.
const TAIL_LINES: usize = 20;

/// How much is read from a pipe at a time. It is the default capacity of a pipe on Linux.
pub(super) const READ_BYTES: usize = 64 << 10;

/// The lines of an output pipe.
pub(super) struct Lines {
    pipe: Receiver,
    /// Whether the pipe may hold more output. Events are edge-triggered, so this stays set until a
    /// read has emptied the pipe.
    pub(super) readable: bool,
    buffer: Vec<u8>,
    /// Where the next line starts in `buffer`. The bytes before it have been returned.
    start: usize,
    /// There is no newline between `start` and here, so a long line is searched only once.
    scanned: usize,
}

impl Lines {
    pub(super) fn new(mut pipe: Receiver, registry: &Registry, token: Token) -> io::Result<Lines> {
        pipe.set_nonblocking(true)?;
        registry.register(&mut pipe, token, Interest::READABLE)?;
        Ok(Lines { pipe, readable: true, buffer: Vec::new(), start: 0, scanned: 0 })
    }

    /// Reads once, so that a node that never stops printing cannot starve the others. Returns the
    /// new bytes.
    pub(super) fn fill(&mut self) -> &[u8] {
        if !self.readable {
            return &[];
        }
        // The lines that have been returned are dropped, so that the buffer does not keep growing.
        self.buffer.drain(..self.start);
        self.scanned -= self.start;
        self.start = 0;

        let old_length = self.buffer.len();
        // `read_to_end` fails with `WouldBlock` once the pipe is empty, which is the normal case.
        // The bytes that it has read by then stay in the buffer.
        _ = (&self.pipe).take(READ_BYTES as u64).read_to_end(&mut self.buffer);
        // A shorter read has emptied the pipe, so a new event will announce any further output.
        let may_have_more = self.buffer.len() - old_length == READ_BYTES;
        self.readable = may_have_more;
        &self.buffer[old_length..]
    }

    /// Output that lacks its newline so far.
    pub(super) fn partial(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// The next line, with its newline; `None` if no complete line is in the buffer. An unfinished
    /// line that exceeds `limit` bytes is returned as it is, so that it cannot fill the memory.
    pub(super) fn next(&mut self, limit: usize) -> Option<&[u8]> {
        let mut unscanned = &self.buffer[self.scanned..];
        // `skip_until` returns the number of bytes up to and including the next newline, or of all
        // bytes if there is none. It cannot fail on a slice.
        self.scanned += unscanned.skip_until(b'\n').unwrap_or(0);
        let line = &self.buffer[self.start..self.scanned];
        if !line.ends_with(b"\n") && line.len() <= limit {
            return None;
        }
        self.start = self.scanned;
        Some(line)
    }
}

/// The log file of a node, a server or a client process. It continues across restarts.
pub(super) struct Log {
    pub(super) path: PathBuf,
    /// How much the process has printed, including what the file had no room for.
    pub(super) bytes: u64,
    pub(super) lines: u64,
    /// Excerpts of the last [`TAIL_LINES`] lines.
    pub(super) tail: VecDeque<String>,
    file: File,
}

impl Log {
    /// Creates `node-logs/NAME.log` in the directory of a run.
    pub(super) fn create(name: &str, run: &Path) -> anyhow::Result<Log> {
        let path = run.join(format!("node-logs/{name}.log"));
        let file = fs::create_dir_all(run.join("node-logs")).and_then(|()| File::create(&path));
        let file = file.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Log { path, bytes: 0, lines: 0, tail: VecDeque::new(), file })
    }

    /// Copies new output to the file, and calls `each` with each of its lines. A line of more than
    /// `limit` bytes is passed on even if it is incomplete.
    pub(super) fn read(
        &mut self,
        output: &mut Lines,
        limit: usize,
        mut each: impl FnMut(&str),
    ) -> anyhow::Result<()> {
        let new = output.fill();
        // The new bytes are written whole, so the file may exceed `LOG_BYTES_MAX` by one read. Once
        // the file is full, the lines are still read and passed on: a full pipe would block the
        // process, and a late line may be the one that the caller looks for.
        if self.bytes < LOG_BYTES_MAX && !new.is_empty() {
            self.file
                .write_all(new)
                .with_context(|| format!("cannot write {}", self.path.display()))?;
        }
        self.bytes += new.len() as u64;
        while let Some(line) = output.next(limit) {
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            if self.tail.len() == TAIL_LINES {
                self.tail.pop_front();
            }
            self.tail.push_back(excerpt(&line));
            self.lines += 1;
            each(&line);
        }
        Ok(())
    }

    /// Its last lines under a heading. The text is empty if the log is.
    pub(super) fn quote(&self) -> String {
        if self.tail.is_empty() {
            return String::new();
        }
        let mut text = format!("The end of its log ({}):", self.path.display());
        for line in &self.tail {
            text += "\n  ";
            text += line;
        }
        text
    }
}
