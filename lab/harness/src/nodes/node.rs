//! One node: its process, its three non-blocking pipes, and its files. With `--server`, the process
//! is the client.

use std::collections::VecDeque;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, anyhow};
use mio::unix::pipe::Sender;
use mio::{Interest, Registry};
use synod_rig::Signal;
use synod_rig::disk::{Activity, Disk};

use super::address::Channel;
use super::output::{Lines, Log, READ_BYTES};

/// The longest line that a node of `synod test` may print.
pub(super) const LINE_BYTES_MAX: usize = 8 << 20;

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
    /// Its server runs, but is not ready, or its client has failed.
    Booting,
    /// It has been sent `init`.
    Starting,
    /// It has answered `init`, and may still need the workload's setup.
    Initialized,
    Ready,
}

/// A node's program, and what the run knows about it across its restarts.
pub(super) struct NodeProcess {
    pub(super) name: String,
    pub(super) stage: Stage,
    pub(super) paused: bool,
    pub(super) was_killed: bool,
    /// Messages from peers that wait while the node starts. Few programs expect one before they
    /// have handled `init`.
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
    /// How many of its messages to clients answered no pending request.
    pub(super) stray_count: u64,
    /// An excerpt of the last such message that was not merely late; empty if there is none.
    pub(super) last_stray: String,
    pub(super) down_since: Option<Duration>,
    pub(super) log: Log,
    pub(super) directory: PathBuf,
    /// The disk under `directory`, in a run with disk faults.
    pub(super) disk: Option<Disk>,
    /// The calls that have been counted for the faults.
    pub(super) disk_activity: Activity,
    pub(super) errors_at_boot: u64,
    /// When a power loss that has seen an acknowledgement of this node strikes.
    pub(super) power_due: Option<Duration>,
    process: Option<Process>,
}

impl NodeProcess {
    /// Creates the node's directory within the directory of a run.
    pub(super) fn create(name: &str, log: Log, run: &Path) -> anyhow::Result<NodeProcess> {
        let directory = std::path::absolute(run.join("data").join(name))?;
        fs::create_dir_all(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        Ok(NodeProcess {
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
            stray_count: 0,
            last_stray: String::new(),
            down_since: None,
            log,
            directory,
            disk: None,
            disk_activity: Activity::default(),
            errors_at_boot: 0,
            power_due: None,
            process: None,
        })
    }

    /// Spawns the process, and registers its pipes under the endpoint's `number`.
    pub(super) fn start(
        &mut self,
        mut command: Command,
        disk: Option<&Disk>,
        registry: &Registry,
        number: usize,
    ) -> anyhow::Result<()> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut group = spawn(&mut command, disk)
            .map_err(|error| cannot_start(command.get_program().as_ref(), &error))?;
        let child = &mut group.child;
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((stdin, stdout), stderr) = pipes.context("the node has no pipes")?;
        let mut stdin = Sender::from(stdin);
        stdin.set_nonblocking(true)?;
        registry.register(&mut stdin, Channel::Stdin.token(number), Interest::WRITABLE)?;
        let stdout = Lines::new(stdout.into(), registry, Channel::Stdout.token(number))?;
        let stderr = Lines::new(stderr.into(), registry, Channel::Stderr.token(number))?;
        self.process = Some(Process { group, stdin, writable: true, stdout, stderr });
        self.stage = Stage::Starting;
        self.held = Some(VecDeque::new());
        Ok(())
    }

    /// Kills the process. Its unread input and output are lost.
    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.group.signal_descendants(Signal::KILL);
        }
        self.stage = Stage::Down;
        self.paused = false;
        self.was_killed = true;
        self.unanswered = None;
        self.backlog = VecDeque::new();
        self.held = None;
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

    /// Notes that one of its pipes is ready.
    pub(super) fn wake(&mut self, pipe: Channel) {
        match (&mut self.process, pipe) {
            (Some(process), Channel::Stdin) => process.writable = true,
            (Some(process), Channel::Stdout) => process.stdout.readable = true,
            (Some(process), _) => process.stderr.readable = true,
            (None, _) => {}
        }
    }

    /// Whether there is output left for which no further event will come.
    pub(super) fn has_output(&self) -> bool {
        let Some(process) = &self.process else { return false };
        let has_messages = process.stdout.readable && !self.paused;
        has_messages || process.stderr.readable
    }

    /// Writes as much of the backlog as the pipe takes without blocking.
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
        if !self.paused
            && let Some(process) = &mut self.process
        {
            process.stdout.fill();
        }
    }

    /// The next line of standard output. A pause also holds back what the node has printed but not
    /// yet got through.
    pub(super) fn next_line(&mut self) -> Option<&[u8]> {
        if self.paused {
            return None;
        }
        self.process.as_mut()?.stdout.next(LINE_BYTES_MAX)
    }

    /// Output that lacks its newline so far.
    pub(super) fn partial_line(&self) -> &[u8] {
        self.process.as_ref().map_or(&[], |process| process.stdout.partial())
    }

    pub(super) fn read_log(&mut self, limit: usize, each: impl FnMut(&str)) -> anyhow::Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        self.log.read(&mut process.stderr, limit, each)
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.group.id())
    }

    /// How the process has ended, if it has.
    pub(super) fn exit(&mut self) -> Option<String> {
        self.process.as_mut()?.group.exit_status().map(describe_exit)
    }
}

pub(super) fn spawn(command: &mut Command, disk: Option<&Disk>) -> io::Result<synod_rig::Process> {
    match disk {
        Some(disk) => disk.spawn(command),
        None => synod_rig::Process::spawn(command),
    }
}

/// "exited with status 1".
pub(super) fn describe_exit(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with status {code}"),
        (None, signal) => match signal.and_then(signal_hook::low_level::signal_name) {
            Some(name) => format!("was killed by {name}"),
            None => format!("was killed by signal {}", signal.unwrap_or_default()),
        },
    }
}

/// Whether [`describe_exit`] has described a signal that a program gets for its own error, such as
/// SIGSEGV.
pub(super) fn is_fatal_signal(how: &str) -> bool {
    use signal_hook::consts::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV};
    [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV].into_iter().any(|signal| {
        // A shell reports the signal of its child as an exit status.
        let statuses = [ExitStatus::from_raw(signal), ExitStatus::from_raw((128 + signal) << 8)];
        statuses.into_iter().any(|status| describe_exit(status) == how)
    })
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

/// The disk for the directory of a node. The logs and the temporary files of the run are not the
/// node's data.
pub(super) fn create_disk(directory: &Path, run: &Path) -> std::io::Result<Disk> {
    let disk = Disk::new(directory)?;
    for name in ["node-logs", "temporary", "clocks"] {
        disk.ignore(run.canonicalize()?.join(name));
    }
    Ok(disk)
}
