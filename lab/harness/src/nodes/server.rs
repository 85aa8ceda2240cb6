//! The server of one node: its process, its log, and the signs that it is ready.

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

use super::log_pattern::without_colors;
use super::node::{describe_exit, spawn};
use super::output::{Lines, Log};
use super::server_file::ServerFile;

/// What a shell prints when its child dies of an error of its own.
const SIGNAL_REPORTS: [&str; 5] = [
    "Segmentation fault",
    "Aborted",
    "Bus error",
    "Illegal instruction",
    "Floating point exception",
];

struct Running {
    group: Process,
    output: Lines,
    has_logged_ready: bool,
    /// The last run of `ready-command`.
    probe: Option<Process>,
}

pub(super) struct Server {
    pub(super) log: Log,
    /// The earliest time for the next step of its start.
    pub(super) next_attempt: Duration,
    /// When it last served or had an excuse, on the clock of timeouts.
    pub(super) excused: Duration,
    /// Why it does not serve, as a sentence.
    pub(super) obstacle: String,
    /// Its exits since the load ended.
    pub(super) final_exits: u32,
    /// The run continues without it.
    pub(super) is_abandoned: bool,
    /// How often its client has exited, and the last words of that.
    pub(super) client_exits: (u64, String),
    /// A client has completed `init` and the workload's setup since the server last started.
    pub(super) has_served: bool,
    /// When one of its clients last completed `init`.
    pub(super) last_init: Duration,
    /// How many errors its disk had returned when the server last started.
    pub(super) disk_errors_at_start: u64,
    running: Option<Running>,
}

impl Server {
    pub(super) fn create(name: &str, run: &Path) -> Result<Server> {
        Ok(Server {
            log: Log::create(name, run)?,
            next_attempt: Duration::ZERO,
            excused: Duration::ZERO,
            obstacle: String::new(),
            final_exits: 0,
            is_abandoned: false,
            client_exits: (0, String::new()),
            has_served: false,
            last_init: Duration::ZERO,
            disk_errors_at_start: 0,
            running: None,
        })
    }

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

    pub(super) fn kill(&mut self) {
        // No process must get the time to react to the death of another.
        self.pause();
        self.has_served = false;
        if let Some(mut running) = self.running.take() {
            running.group.signal_descendants(Signal::KILL);
        }
    }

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

    pub(super) fn pid(&self) -> Option<u32> {
        self.running.as_ref().map(|running| running.group.id())
    }

    pub(super) fn exit(&mut self) -> Option<String> {
        self.running.as_mut()?.group.exit_status().map(describe_exit)
    }

    /// The shell's report of a fatal signal at the end of the log. The exit status does not show
    /// the signal if `start` is a pipeline, such as `server | tee log`.
    pub(super) fn reported_signal(&self) -> Option<&'static str> {
        let mut last_lines = self.log.tail.iter().rev().take(3);
        last_lines.find_map(|line| {
            let line = line.trim_end_matches(" (core dumped)");
            SIGNAL_REPORTS.into_iter().find(|report| *report == line)
        })
    }

    pub(super) fn wake(&mut self) {
        self.running.iter_mut().for_each(|running| running.output.readable = true);
    }

    pub(super) fn has_output(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.output.readable)
    }

    pub(super) fn read_log(
        &mut self,
        file: &ServerFile,
        limit: usize,
        mut each: impl FnMut(&str),
    ) -> Result<()> {
        let Some(running) = &mut self.running else { return Ok(()) };
        self.log.read(&mut running.output, limit, |line| {
            running.has_logged_ready |= file.ready_log.as_ref().is_some_and(|text| {
                line.contains(text.trim()) || without_colors(line).contains(text.trim())
            });
            each(line);
        })
    }

    /// The first sign of readiness that is missing. `probe` is `ready-command`, which is repeated
    /// until it succeeds.
    pub(super) fn missing_sign(
        &mut self,
        file: &ServerFile,
        address: Ipv4Addr,
        probe: Option<Command>,
    ) -> Result<Option<String>> {
        let running = self.running.as_mut().context("the server is down")?;
        if let Some(text) = file.ready_log.as_ref().filter(|_| !running.has_logged_ready) {
            return Ok(Some(format!("it has not printed {text:?} (ready-log)")));
        }
        if let Some(port) =
            file.ready_port.filter(|port| !listens(running.group.id(), address, port.get()))
        {
            return Ok(Some(format!(
                "it does not listen on $ADDRESS, {address}, at TCP port {port} (ready-port)"
            )));
        }
        let Some(mut probe) = probe else { return Ok(None) };
        let log = self.log.path.with_extension("ready.log");
        match running.probe.as_mut().map(Process::exit_status) {
            Some(Some(status)) if status.success() => return Ok(None),
            Some(None) => {}
            _ => running.probe = Some(Process::spawn_logged(&mut probe, &log)?),
        }
        Ok(Some(format!("ready-command has not succeeded (its output is in {})", log.display())))
    }
}

/// Whether a socket listens at an address in the network of a process. This process cannot connect
/// to it.
fn listens(pid: u32, address: Ipv4Addr, port: u16) -> bool {
    const LISTEN: &str = "0A";
    let ends = [u32::from_ne_bytes(address.octets()), 0]
        .map(|address| format!("{address:08X}:{port:04X}"));
    ["tcp", "tcp6"].iter().any(|table| {
        let sockets = fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
        sockets.lines().any(|line| {
            matches!(line.split_whitespace().collect::<Vec<_>>()[..], [_, local, _, LISTEN, ..] if ends.iter().any(|end| local.ends_with(end)))
        })
    })
}
