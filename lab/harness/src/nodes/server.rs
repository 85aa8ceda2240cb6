//! The server of one node: its process, its log, and the signs that it is ready.
//! [`super::supervision`] starts it and restarts it.
//!
//! The server is the shell that runs the server file's command `start`, with all its descendants.
//! It is *ready* when all signs that the file names are there: a text in the log (`ready-log`), a
//! listening port (`ready-port`), and the success of a command (`ready-command`).
//!
//! The server *serves* once its first client process has answered the handshake.

use std::fs;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use mio::{Registry, Token};
use synod_rig::disk::Disk;
use synod_rig::{Process, Signal};

use super::node::{describe_exit, spawn};
use super::output::{Lines, Log};
use super::server_file::ServerFile;

/// What a shell prints when its child dies of a signal that shows a bug, such as SIGSEGV. `Killed`
/// and `Terminated` are left out, because those signals come from outside the process.
const SIGNAL_REPORTS: [&str; 5] = [
    "Segmentation fault",
    "Aborted",
    "Bus error",
    "Illegal instruction",
    "Floating point exception",
];

/// In how many of the last log lines such a report is sought. Other stages of a pipeline may still
/// print after it.
const SIGNAL_REPORT_LINES: usize = 3;

/// What belongs to one start of a server.
struct Running {
    group: Process,
    /// Its standard output and standard error, in one pipe so that they stay in order.
    output: Lines,
    /// It has printed the text of `ready-log`.
    has_logged_ready: bool,
    /// The last run of `ready-command`; `None` before the first.
    probe: Option<Process>,
}

/// A server across its restarts.
pub(super) struct Server {
    pub(super) log: Log,
    /// The earliest time for the next step of its start: a restart, or a check whether it is ready.
    pub(super) next_attempt: Duration,
    /// The time from which its `--init-timeout` counts: the last time that it served, or that a
    /// fault was active, which may deny it a quorum. It is on the timeout clock, which leaves out
    /// waits for a CPU.
    pub(super) unready_since: Duration,
    /// Why it does not serve, as a sentence such as "it exited with status 1".
    pub(super) unready_reason: String,
    /// The exits that count towards abandoning it. An exit before or after the load counts, because
    /// the run then waits for the server. So does any exit after a fault has damaged its data,
    /// because it may then never start again.
    pub(super) counted_exits: u32,
    /// The run continues without it.
    pub(super) is_abandoned: bool,
    /// How often one of its client processes has exited.
    pub(super) client_exits: u64,
    /// The last log line of the client that exited last, or how it exited if its log is empty.
    pub(super) client_last_words: String,
    /// A client has completed `init` and the workload's setup since the server last started.
    pub(super) has_served: bool,
    /// When one of its clients last completed `init`. A recent time shows that a client that hangs
    /// could be replaced by a new one.
    pub(super) last_init: Duration,
    /// How many injected errors its disk had returned when the server last started. Only a further
    /// error excuses a fatal line in its log.
    pub(super) disk_errors_at_start: u64,
    /// `None` while the server is down.
    running: Option<Running>,
}

impl Server {
    /// Creates its log in `run`, the directory of a run. It does not start the server.
    pub(super) fn create(name: &str, run: &Path) -> Result<Server> {
        Ok(Server {
            log: Log::create(name, run)?,
            next_attempt: Duration::ZERO,
            unready_since: Duration::ZERO,
            unready_reason: String::new(),
            counted_exits: 0,
            is_abandoned: false,
            client_exits: 0,
            client_last_words: String::new(),
            has_served: false,
            last_init: Duration::ZERO,
            disk_errors_at_start: 0,
            running: None,
        })
    }

    /// Spawns the server. The event loop gets the events of its output under `token`. With a
    /// `disk`, the server is subject to disk faults.
    pub(super) fn start(
        &mut self,
        mut command: Command,
        disk: Option<&Disk>,
        registry: &Registry,
        token: Token,
    ) -> Result<()> {
        let (reader, writer) = std::io::pipe()?;
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let group = spawn(&mut command, disk).context("cannot start a server")?;
        let output = Lines::new(OwnedFd::from(reader).into(), registry, token)?;
        self.running = Some(Running { group, output, has_logged_ready: false, probe: None });
        Ok(())
    }

    /// Kills all its processes at what looks like one instant.
    pub(super) fn kill(&mut self) {
        // All processes are paused first, so that none gets the time to react to the death of
        // another.
        self.pause();
        self.has_served = false;
        // The signal reaches descendants that have left the process group. Dropping `running` kills
        // the group itself.
        if let Some(mut running) = self.running.take() {
            running.group.signal_descendants(Signal::KILL);
        }
    }

    /// Stops all its processes, including those that have left its process group.
    pub(super) fn pause(&mut self) {
        if let Some(running) = &mut self.running {
            running.group.pause();
            running.group.signal_descendants(Signal::STOP);
        }
    }

    pub(super) fn resume(&mut self) {
        if let Some(running) = &mut self.running {
            running.group.resume();
            running.group.signal_descendants(Signal::CONT);
        }
    }

    /// The process ID of its shell; `None` while it is down.
    pub(super) fn pid(&self) -> Option<u32> {
        self.running.as_ref().map(|running| running.group.id())
    }

    /// How it has ended, as in "exited with status 1"; `None` unless it has ended by itself.
    pub(super) fn poll_exit(&mut self) -> Option<String> {
        self.running.as_mut()?.group.exit_status().map(describe_exit)
    }

    /// The shell's report of a fatal signal at the end of the log. The exit status does not show
    /// the signal if `start` is a pipeline, such as `server | tee log`.
    pub(super) fn reported_signal(&self) -> Option<&'static str> {
        for line in self.log.tail.iter().rev().take(SIGNAL_REPORT_LINES) {
            // The report must be the whole line, or a server's own "Aborted transaction 7" would
            // count as a crash.
            let line = line.trim_end_matches(" (core dumped)");
            if let Some(report) = SIGNAL_REPORTS.into_iter().find(|report| *report == line) {
                return Some(report);
            }
        }
        None
    }

    /// Notes that it may have printed something.
    pub(super) fn mark_readable(&mut self) {
        if let Some(running) = &mut self.running {
            running.output.readable = true;
        }
    }

    /// Whether output may be left in the pipe. Events are edge-triggered, so none will announce it.
    pub(super) fn has_output(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.output.readable)
    }

    /// Copies new output to the log, as [`Log::read`] does, and watches it for `ready-log`. `each`
    /// gets every line, and an unfinished line too if it is longer than `limit` bytes.
    pub(super) fn read_log(
        &mut self,
        file: &ServerFile,
        limit: usize,
        mut each: impl FnMut(&str),
    ) -> Result<()> {
        let Some(running) = &mut self.running else { return Ok(()) };
        self.log.read(&mut running.output, limit, |line| {
            if file.announces_readiness(line) {
                running.has_logged_ready = true;
            }
            each(line);
        })
    }

    /// Describes the first sign of readiness that is missing; `None` if the server is ready.
    /// `probe` is `ready-command`, if the file has one. It is tried last, because it costs a
    /// process. Call this repeatedly, and only while the server runs.
    pub(super) fn missing_sign(
        &mut self,
        file: &ServerFile,
        address: Ipv4Addr,
        probe: Option<Command>,
    ) -> Result<Option<String>> {
        let running = self.running.as_mut().context("the server is down")?;
        if let Some(text) = &file.ready_log
            && !running.has_logged_ready
        {
            return Ok(Some(format!("it has not printed {text:?} (ready-log)")));
        }
        if let Some(port) = file.ready_port
            && !listens(running.group.id(), address, port.get())
        {
            return Ok(Some(format!(
                "it does not listen on $ADDRESS, {address}, at TCP port {port} (ready-port)"
            )));
        }
        let Some(mut probe) = probe else { return Ok(None) };
        let log = self.log.path.with_extension("ready.log");
        // The command runs in the background, because it must not block the event loop. So its
        // result is seen by a later call, which starts the command again if it has failed.
        let needs_new_probe = match &mut running.probe {
            None => true,
            Some(last) => match last.exit_status() {
                Some(status) if status.success() => return Ok(None),
                Some(_failure) => true,
                // It is still running.
                None => false,
            },
        };
        if needs_new_probe {
            running.probe = Some(Process::spawn_logged(&mut probe, &log)?);
        }
        Ok(Some(format!("ready-command has not succeeded (its output is in {})", log.display())))
    }
}

/// Whether a TCP socket listens at this address, or at all addresses, in the network of the process
/// `pid`. The test cannot connect into a server's network namespace, so it reads the kernel's
/// tables. A socket on 127.0.0.1 does not count, because the peers call the node's own address.
fn listens(pid: u32, address: Ipv4Addr, port: u16) -> bool {
    let endings = [address, Ipv4Addr::UNSPECIFIED].map(|address| table_entry(address, port));
    for table in ["tcp", "tcp6"] {
        // A table is missing on a system without IPv6, or if the process has just exited.
        let sockets = fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
        for local in sockets.lines().filter_map(listening_address) {
            // Only the end is compared, because an IPv6 socket may take IPv4 connections. Its
            // address is then `::` or such as `::ffff:10.0.0.1`, and ends with the same digits.
            if endings.iter().any(|ending| local.ends_with(ending)) {
                return true;
            }
        }
    }
    false
}

/// An address as `/proc/net/tcp` shows it: `0100007F:0050` for 127.0.0.1:80 on x86-64.
fn table_entry(address: Ipv4Addr, port: u16) -> String {
    let address = u32::from_ne_bytes(address.octets());
    format!("{address:08X}:{port:04X}")
}

/// The local address in a line of `/proc/net/tcp`, if that socket listens.
fn listening_address(line: &str) -> Option<&str> {
    // The fourth column is the socket's state, and this is the kernel's code for `TCP_LISTEN`.
    const LISTEN: &str = "0A";
    let columns: Vec<&str> = line.split_whitespace().collect();
    match columns[..] {
        [_slot, local, _remote, LISTEN, ..] => Some(local),
        _ => None,
    }
}
