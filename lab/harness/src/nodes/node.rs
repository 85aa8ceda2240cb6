//! One node: its process, its three non-blocking pipes, and its log file.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, anyhow};
use mio::unix::pipe::{Receiver, Sender};
use mio::{Interest, Registry, Token};

use super::program::Program;
use crate::events::excerpt;

/// The longest line that a node of `synod test` may print.
pub(super) const LINE_BYTES_MAX: usize = 8 << 20;

/// How much of a node's standard error `synod test` keeps in its log file.
pub(super) const LOG_BYTES_MAX: u64 = 64 << 20;

/// How many of a node's last log lines a verdict quotes.
const TAIL_LINES: usize = 20;

/// One read takes a full pipe.
const READ_BYTES: usize = 64 << 10;

/// The lines of an output pipe.
struct Lines {
    pipe: Receiver,
    /// Events are edge-triggered, so this stays set until a read has emptied the pipe.
    readable: bool,
    buffer: Vec<u8>,
    start: usize,
    /// There is no newline between `start` and here.
    scanned: usize,
}

impl Lines {
    fn new(mut pipe: Receiver, registry: &Registry, token: Token) -> io::Result<Lines> {
        pipe.set_nonblocking(true)?;
        registry.register(&mut pipe, token, Interest::READABLE)?;
        Ok(Lines { pipe, readable: true, buffer: Vec::new(), start: 0, scanned: 0 })
    }

    /// Reads once, so that a node that never stops printing cannot starve the others. Returns the new bytes.
    fn fill(&mut self) -> &[u8] {
        if !self.readable {
            return &[];
        }
        self.buffer.drain(..self.start);
        self.scanned -= std::mem::take(&mut self.start);
        let old = self.buffer.len();
        // It keeps what it has read when the pipe runs empty.
        _ = (&self.pipe).take(READ_BYTES as u64).read_to_end(&mut self.buffer);
        self.readable = self.buffer.len() - old == READ_BYTES;
        &self.buffer[old..]
    }

    /// The next line. One that exceeds `limit` is returned without waiting for its end.
    fn next(&mut self, limit: usize) -> Option<&[u8]> {
        self.scanned += (&self.buffer[self.scanned..]).skip_until(b'\n').unwrap_or(0);
        let line = &self.buffer[self.start..self.scanned];
        (line.ends_with(b"\n") || line.len() > limit).then(|| {
            self.start = self.scanned;
            line
        })
    }
}

struct Process {
    group: synod_rig::Process,
    stdin: Sender,
    writable: bool,
    stdout: Lines,
    stderr: Lines,
}

/// How far a node is from serving clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Down,
    /// It has been sent `init`.
    Starting,
    /// It has answered `init`, and may still need the workload's setup.
    Initialized,
    Ready,
}

pub(super) struct Node {
    pub(super) name: String,
    pub(super) stage: Stage,
    pub(super) paused: bool,
    pub(super) was_killed: bool,
    /// Messages from peers that wait while the node starts. Few programs expect one before they have handled `init`.
    pub(super) held: Option<VecDeque<u8>>,
    /// Input that the process has not taken yet.
    pub(super) backlog: VecDeque<u8>,
    /// When it last took input or had none to take.
    pub(super) last_input: Duration,
    pub(super) last_output: Duration,
    pub(super) last_line: Vec<u8>,
    pub(super) sent: u64,
    pub(super) sent_bytes: u64,
    /// Messages to nodes and services, halved every second.
    pub(super) activity: u64,
    /// The time and body of the first request that has timed out since its last reply.
    pub(super) unanswered: Option<(Duration, String)>,
    /// How many of its messages to clients answered no pending request, and the last of them.
    pub(super) strays: (u64, String),
    pub(super) log_bytes: u64,
    pub(super) log_lines: u64,
    pub(super) log_tail: VecDeque<String>,
    log: File,
    directory: PathBuf,
    process: Option<Process>,
}

impl Node {
    /// Creates the node's directory and log file within the directory of a run.
    pub(super) fn create(name: &str, run: &Path) -> anyhow::Result<Node> {
        let (directory, logs) = (std::path::absolute(run.join("data").join(name))?, run.join("node-logs"));
        let log = fs::create_dir_all(&directory)
            .and_then(|()| fs::create_dir_all(&logs))
            .and_then(|()| File::create(logs.join(format!("{name}.log"))))
            .with_context(|| format!("cannot create the files of {name} in {}", run.display()))?;
        Ok(Node {
            name: name.to_owned(),
            stage: Stage::Down,
            paused: false,
            was_killed: false,
            held: None,
            backlog: VecDeque::new(),
            last_input: Duration::ZERO,
            last_output: Duration::ZERO,
            last_line: Vec::new(),
            sent: 0,
            sent_bytes: 0,
            activity: 0,
            unanswered: None,
            strays: (0, String::new()),
            log_bytes: 0,
            log_lines: 0,
            log_tail: VecDeque::new(),
            log,
            directory,
            process: None,
        })
    }

    /// Starts the process. Its pipes get the tokens `3 * number` and the next two.
    pub(super) fn start(
        &mut self,
        program: &Program,
        registry: &Registry,
        number: usize,
    ) -> anyhow::Result<()> {
        let mut command = Command::new(&program.path);
        command.args(&program.arguments).current_dir(&self.directory);
        command.env("PWD", &self.directory).env("SYNOD_DATA_DIR", &self.directory);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut group =
            synod_rig::Process::spawn(&mut command).map_err(|error| cannot_start(&program.path, &error))?;
        let child = &mut group.child;
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((stdin, stdout), stderr) = pipes.context("the node has no pipes")?;
        let mut stdin = Sender::from(stdin);
        stdin.set_nonblocking(true)?;
        registry.register(&mut stdin, Token(3 * number), Interest::WRITABLE)?;
        let stdout = Lines::new(stdout.into(), registry, Token(3 * number + 1))?;
        let stderr = Lines::new(stderr.into(), registry, Token(3 * number + 2))?;
        self.process = Some(Process { group, stdin, writable: true, stdout, stderr });
        (self.stage, self.held) = (Stage::Starting, Some(VecDeque::new()));
        Ok(())
    }

    /// Kills the process. Its unread input and output are lost.
    pub(super) fn kill(&mut self) {
        self.process = None;
        (self.stage, self.paused, self.was_killed, self.unanswered) = (Stage::Down, false, true, None);
        (self.backlog, self.held) = (VecDeque::new(), None);
    }

    /// Passes on the held messages, and holds no more.
    pub(super) fn admit_peers(&mut self) {
        if let Some(mut held) = self.held.take() {
            self.backlog.append(&mut held);
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.backlog.len() + self.held.as_ref().map_or(0, VecDeque::len)
    }

    pub(super) fn pause(&mut self) {
        if let Some(process) = &self.process {
            process.group.pause();
            self.paused = true;
        }
    }

    pub(super) fn resume(&mut self) {
        if let Some(process) = &self.process {
            process.group.resume();
            self.paused = false;
        }
    }

    /// Notes that standard input (0), output (1) or error (2) is ready.
    pub(super) fn wake(&mut self, pipe: usize) {
        match (&mut self.process, pipe) {
            (Some(process), 0) => process.writable = true,
            (Some(process), 1) => process.stdout.readable = true,
            (Some(process), _) => process.stderr.readable = true,
            (None, _) => {}
        }
    }

    /// Whether there is output left for which no further event will come.
    pub(super) fn has_output(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.stderr.readable || (it.stdout.readable && !self.paused))
    }

    pub(super) fn write_input(&mut self, now: Duration) {
        let Some(process) = &mut self.process else { return };
        while process.writable && !self.backlog.is_empty() {
            match process.stdin.write(self.backlog.as_slices().0) {
                Ok(written) => {
                    self.backlog.drain(..written);
                    self.last_input = now;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => process.writable = false,
                // It has closed its input, and will be reported as crashed or hanging.
                Err(_) => self.backlog.clear(),
            }
        }
        if self.backlog.is_empty() {
            self.last_input = now;
            self.backlog.shrink_to(4 * READ_BYTES);
        }
    }

    pub(super) fn read_output(&mut self) {
        if let Some(process) = self.process.as_mut().filter(|_| !self.paused) {
            process.stdout.fill();
        }
    }

    /// The next line of standard output. A pause also holds back what the node has printed but not yet got through.
    pub(super) fn next_line(&mut self) -> Option<&[u8]> {
        self.process.as_mut().filter(|_| !self.paused)?.stdout.next(LINE_BYTES_MAX)
    }

    /// Output that lacks its newline so far.
    pub(super) fn partial_line(&self) -> &[u8] {
        self.process.as_ref().map_or(&[], |it| &it.stdout.buffer[it.stdout.start..])
    }

    /// Copies standard error to the log file, and passes on its lines; one longer than `limit` even if it is incomplete.
    pub(super) fn read_log(&mut self, limit: usize, mut each: impl FnMut(&str)) -> anyhow::Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let new = process.stderr.fill();
        if self.log_bytes < LOG_BYTES_MAX && !new.is_empty() {
            let written = self.log.write_all(new);
            written.with_context(|| format!("cannot write the log of {}", self.name))?;
        }
        self.log_bytes += new.len() as u64;
        while let Some(line) = process.stderr.next(limit) {
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            if self.log_tail.len() == TAIL_LINES {
                self.log_tail.pop_front();
            }
            self.log_tail.push_back(excerpt(&line));
            self.log_lines += 1;
            each(&line);
        }
        Ok(())
    }

    /// How long the process has been ready to run but had no CPU. Only Linux reports that.
    pub(super) fn time_starved(&self) -> Duration {
        let stat = self
            .process
            .as_ref()
            .and_then(|it| fs::read_to_string(format!("/proc/{}/schedstat", it.group.child.id())).ok());
        stat.and_then(|stat| stat.split(' ').nth(1)?.parse().ok())
            .map_or(Duration::ZERO, Duration::from_nanos)
    }

    /// How the process has ended, if it has: "exited with status 1".
    pub(super) fn exit(&mut self) -> Option<String> {
        let status = self.process.as_mut()?.group.child.try_wait().ok()??;
        Some(match (status.code(), status.signal()) {
            (Some(code), _) => format!("exited with status {code}"),
            (None, signal) => match signal.and_then(signal_hook::low_level::signal_name) {
                Some(name) => format!("was killed by {name}"),
                None => format!("was killed by signal {}", signal.unwrap_or_default()),
            },
        })
    }
}

fn cannot_start(path: &Path, error: &io::Error) -> anyhow::Error {
    let advice = match error.kind() {
        ErrorKind::PermissionDenied => "it is not executable; run chmod +x on it".to_owned(),
        ErrorKind::NotFound => {
            "its interpreter was not found; check its #! line, which must not end in a carriage return"
                .to_owned()
        }
        _ if error.raw_os_error() == Some(rustix::io::Errno::NOEXEC.raw_os_error()) => {
            "it is not a program for this machine; a script must start with #!, with no byte order mark"
                .to_owned()
        }
        _ => error.to_string(),
    };
    anyhow!("cannot start {}: {advice}", path.display())
}
