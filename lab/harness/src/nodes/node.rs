//! One node: its process, its three pipes, and its files. With `--server`, the process is a client
//! program, and [`super::server`] holds the node's server.
//!
//! The pipes never block, so that a node that hangs cannot stall the test. Input that the process
//! does not take waits in a *backlog*.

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

use super::channel::Channel;
use super::output::{Lines, Log, READ_BYTES};

// A line is kept in memory until its newline arrives, so without a limit a node that never prints a
// newline would exhaust the memory. A longer line is reported as a flood. The exact size is
// arbitrary: it only has to be far above the size of a real message.
/// The longest line that a node of `synod test` may print.
pub(super) const LINE_BYTES_MAX: usize = 8 << 20;

/// A running program with its pipes.
struct Process {
    /// The process and its descendants. Dropping it kills its process group.
    group: synod_rig::Process,
    stdin: Sender,
    /// Whether `stdin` may take more input. Events are edge-triggered, so this stays set until a
    /// write has found `stdin` full.
    writable: bool,
    stdout: Lines,
    stderr: Lines,
}

/// How far a node is from serving clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It has not been started, or was killed.
    Down,
    /// Only with `--server`: its server runs, but is not ready, or its client has failed.
    Booting,
    /// It has been sent `init`.
    Starting,
    /// It has answered `init`, and may still need the workload's setup.
    Initialized,
    /// It gets the workload's requests.
    Ready,
}

/// A request that has timed out, kept for the message about a node that hangs.
#[derive(Clone, Default)]
pub(super) struct UnansweredRequest {
    pub(super) sent: Duration,
    /// An excerpt of its body.
    pub(super) body: String,
}

/// A node's program, and what the run knows about it across its restarts.
pub(super) struct NodeProcess {
    pub(super) name: String,
    pub(super) stage: Stage,
    pub(super) paused: bool,
    /// It was killed at least once, so any later start is a restart.
    pub(super) was_killed: bool,
    /// When it went down; `None` while it runs, and before its first start.
    pub(super) down_since: Option<Duration>,

    /// Messages from peers that wait while the node starts. Few programs expect one before they
    /// have handled `init`. It is `None` once such messages go straight to the backlog.
    pub(super) held_from_peers: Option<VecDeque<u8>>,
    /// Input that the process has not taken yet.
    pub(super) backlog: VecDeque<u8>,
    /// When it last took input or had none to take. It shows for how long a node with a backlog has
    /// not been reading.
    pub(super) last_input: Duration,
    /// When it last printed a message.
    pub(super) last_output: Duration,
    /// The last complete line that it has printed.
    pub(super) last_line: Vec<u8>,

    pub(super) sent_messages: u64,
    pub(super) sent_bytes: u64,
    /// Its messages to nodes and services, or its server's packets with data. The count is halved
    /// every second, so that it shows which node is the busiest now.
    pub(super) activity: u64,
    /// The first request that has timed out since its last reply.
    pub(super) unanswered: Option<UnansweredRequest>,
    /// How many of its messages to clients answered no pending request. Too many such strays end
    /// the run as a flood.
    pub(super) stray_count: u64,
    /// An excerpt of its last message that matched no request, not counting late replies to
    /// requests that have timed out; empty if there is none.
    pub(super) last_stray: String,

    /// Its standard error.
    pub(super) log: Log,
    pub(super) directory: PathBuf,
    /// The disk under `directory`, in a run with disk faults.
    pub(super) disk: Option<Disk>,
    /// The disk's counts of calls when the run last looked at them. The report says how many calls
    /// each disk fault has delayed or failed. The disk has only totals, so the run adds their
    /// growth since this copy to the faults that are active on the node.
    pub(super) counted_activity: Activity,
    /// How many errors the disk had returned when the node last lost power; 0 if it never has. A
    /// program may rightly exit after an I/O error. But a power loss reboots the machine, so only
    /// the errors beyond this count excuse an exit.
    pub(super) errors_at_boot: u64,
    /// When the node will lose power; `None` unless a power loss is being delayed.
    ///
    /// A power loss can wait until a node acknowledges a client's write, to catch a node that
    /// answers before it has synced. If a server has more writes in flight then, the loss is
    /// delayed until this time, so that the server can acknowledge those too. The later writes of a
    /// group commit are the ones most likely to be unsynced. `disks.rs` has an example.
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
            down_since: None,
            held_from_peers: None,
            backlog: VecDeque::new(),
            last_input: Duration::ZERO,
            last_output: Duration::ZERO,
            last_line: Vec::new(),
            sent_messages: 0,
            sent_bytes: 0,
            activity: 0,
            unanswered: None,
            stray_count: 0,
            last_stray: String::new(),
            log,
            directory,
            disk: None,
            counted_activity: Activity::default(),
            errors_at_boot: 0,
            power_due: None,
            process: None,
        })
    }

    /// Spawns the process. The event loop gets the events of its pipes under `endpoint`, the number
    /// of this process in the run. With a `disk`, the process is subject to disk faults.
    pub(super) fn start(
        &mut self,
        mut command: Command,
        disk: Option<&Disk>,
        registry: &Registry,
        endpoint: usize,
    ) -> anyhow::Result<()> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut group = spawn(&mut command, disk)
            .map_err(|error| cannot_start(command.get_program().as_ref(), &error))?;
        let child = &mut group.child;
        let (Some(stdin), Some(stdout), Some(stderr)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            anyhow::bail!("the node has no pipes");
        };
        let mut stdin = Sender::from(stdin);
        stdin.set_nonblocking(true)?;
        registry.register(&mut stdin, Channel::Stdin.token(endpoint), Interest::WRITABLE)?;
        let stdout = Lines::new(stdout.into(), registry, Channel::Stdout.token(endpoint))?;
        let stderr = Lines::new(stderr.into(), registry, Channel::Stderr.token(endpoint))?;
        self.process = Some(Process { group, stdin, writable: true, stdout, stderr });
        self.stage = Stage::Starting;
        self.held_from_peers = Some(VecDeque::new());
        Ok(())
    }

    /// Kills the process. Its unread input and output are lost.
    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // The signal reaches descendants that have left the process group. Dropping `process`
            // kills the group itself.
            process.group.signal_descendants(Signal::KILL);
        }
        self.stage = Stage::Down;
        self.paused = false;
        self.was_killed = true;
        // The next process must not be accused of the silence of this one.
        self.unanswered = None;
        // With `--server`, a client process that has a `last_stray` is restarted at its next
        // timeout. The next process must not inherit that mark.
        self.last_stray.clear();
        self.backlog = VecDeque::new();
        self.held_from_peers = None;
    }

    /// Passes on the messages from peers that were held during the start, and holds no more.
    pub(super) fn release_peer_messages(&mut self) {
        if let Some(mut held) = self.held_from_peers.take() {
            self.backlog.append(&mut held);
        }
    }

    /// The size of all input that waits for the process.
    pub(super) fn queued_bytes(&self) -> usize {
        self.backlog.len() + self.held_from_peers.as_ref().map_or(0, VecDeque::len)
    }

    /// Stops the process group. Unlike a kill, it does not reach descendants that have left the
    /// group. The run also stops reading its output, so the node is silent in any case.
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

    /// Notes that one of its pipes can be read or written.
    pub(super) fn mark_ready(&mut self, pipe: Channel) {
        let Some(process) = &mut self.process else { return };
        match pipe {
            Channel::Stdin => process.writable = true,
            Channel::Stdout => process.stdout.readable = true,
            // This is `Stderr`. The other channels belong to servers and hosts, and never come
            // here.
            _ => process.stderr.readable = true,
        }
    }

    /// Whether output may be left in a pipe. Events are edge-triggered, so none will announce that
    /// output, and the event loop must not sleep.
    pub(super) fn has_output(&self) -> bool {
        let Some(process) = &self.process else { return false };
        // The messages of a paused node are not read. If they counted here, the event loop would
        // spin until the pause ends.
        let has_messages = process.stdout.readable && !self.paused;
        has_messages || process.stderr.readable
    }

    /// Writes as much of the backlog as the pipe takes without blocking.
    pub(super) fn write_input(&mut self, now: Duration) {
        let Some(process) = &mut self.process else { return };
        while process.writable && !self.backlog.is_empty() {
            // The backlog is a ring in two parts. The loop comes back for the second part.
            match process.stdin.write(self.backlog.as_slices().0) {
                Ok(written) => {
                    self.backlog.drain(..written);
                    self.last_input = now;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => process.writable = false,
                // The process has closed its input, so the backlog can never be written. The node
                // will be reported as crashed or hanging.
                Err(_) => self.backlog.clear(),
            }
        }
        if self.backlog.is_empty() {
            self.last_input = now;
            // Give back the memory of a burst, but keep enough for ordinary traffic.
            self.backlog.shrink_to(4 * READ_BYTES);
        }
    }

    /// Reads some standard output, for [`NodeProcess::next_line`].
    pub(super) fn read_output(&mut self) {
        if !self.paused
            && let Some(process) = &mut self.process
        {
            process.stdout.fill();
        }
    }

    /// The next line of standard output. A pause also holds back the lines that the node printed
    /// before it, if they have not been routed yet.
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

    /// Copies new standard error to the log, as [`Log::read`] does.
    pub(super) fn read_log(&mut self, limit: usize, each: impl FnMut(&str)) -> anyhow::Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        self.log.read(&mut process.stderr, limit, each)
    }

    /// The process ID; `None` before the start and after a kill.
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.group.id())
    }

    /// How the process has ended, as in "exited with status 1"; `None` unless it has ended by
    /// itself.
    pub(super) fn poll_exit(&mut self) -> Option<String> {
        self.process.as_mut()?.group.exit_status().map(describe_exit)
    }
}

/// Spawns a process. With a disk, its calls to files are subject to that disk's faults.
pub(super) fn spawn(command: &mut Command, disk: Option<&Disk>) -> io::Result<synod_rig::Process> {
    match disk {
        Some(disk) => disk.spawn(command),
        None => synod_rig::Process::spawn(command),
    }
}

/// The rest of a sentence about a process: "exited with status 1", or "was killed by SIGSEGV".
pub(super) fn describe_exit(status: ExitStatus) -> String {
    if let Some(code) = status.code() {
        return format!("exited with status {code}");
    }
    let signal = status.signal();
    match signal.and_then(signal_hook::low_level::signal_name) {
        Some(name) => format!("was killed by {name}"),
        None => format!("was killed by signal {}", signal.unwrap_or_default()),
    }
}

/// Whether [`describe_exit`] has described a signal that a program gets for its own error, such as
/// SIGSEGV.
pub(super) fn is_fatal_signal(how: &str) -> bool {
    use signal_hook::consts::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV};
    [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV].into_iter().any(|signal| {
        let by_signal = ExitStatus::from_raw(signal);
        // A shell reports the signal of its child as the exit status 128 + signal. A raw status has
        // the exit status in its second byte.
        let by_shell = ExitStatus::from_raw((128 + signal) << 8);
        describe_exit(by_signal) == how || describe_exit(by_shell) == how
    })
}

/// Explains why a program could not be spawned. Its file is known to exist, so "not found" is about
/// its interpreter.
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

/// Creates the simulated disk for the directory of a node. Disk faults cannot reach files outside
/// that directory, so the report names such files if a node writes them. The logs, temporary files
/// and clocks in the directory `run` are not the node's data, and are exempt.
pub(super) fn create_disk(directory: &Path, run: &Path) -> std::io::Result<Disk> {
    let disk = Disk::new(directory)?;
    for name in ["node-logs", "temporary", "clocks"] {
        disk.ignore(run.canonicalize()?.join(name));
    }
    Ok(disk)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process is not blamed for a stray reply of the process that it replaces.
    #[test]
    fn a_kill_forgets_the_stray_reply() {
        let run = tempfile::tempdir().unwrap();
        let log = Log::create("n1", run.path()).unwrap();
        let mut node = NodeProcess::create("n1", log, run.path()).unwrap();
        node.last_stray = r#"{"type":"read_ok"}"#.to_owned();
        node.kill();
        assert_eq!(node.last_stray, "");
    }
}
