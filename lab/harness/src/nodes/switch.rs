//! The hosts of a run with servers: one for each node, and last one for all clients.
//!
//! Where namespaces are forbidden, each node has only an address on loopback, and no packet passes
//! through here.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mio::unix::SourceFd;
use mio::{Interest, Registry};
use synod_rig::Process;
use synod_rig::host::{FRAME_BYTES_MAX, Host, User};

use super::address::{CLIENTS_ROW, Channel};
use super::machines::Machines;
use super::network::Envelope;
use super::program::Program;
use super::server_file::ServerFile;

/// How many bytes of delayed packets `synod test --server` holds; further ones are dropped.
const DELAYED_BYTES_MAX: usize = 64 << 20;

/// One direction of a TCP connection. Segments without data count apart, so that they do not
/// displace those with data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flow {
    pub(super) link: (usize, usize),
    pub(super) ports: (u16, u16),
    pub(super) has_data: bool,
}

#[derive(Default)]
pub(super) struct Switch {
    pub(super) addresses: Vec<Ipv4Addr>,
    hosts: Vec<Host>,
    pub(super) machines: Machines,
    /// For each host, whether it may have sent more frames.
    pub(super) readable: Vec<bool>,
    /// The last frame of each TCP flow, if a fault has dropped it.
    pub(super) dropped: BTreeMap<Flow, Vec<u8>>,
    hosts_file: PathBuf,
    buffer: Vec<u8>,
    delayed: BTreeMap<(Duration, u64), (Envelope, Vec<u8>)>,
    delayed_bytes: usize,
}

/// Tries whether this user can run a process on a host.
pub(super) fn probe() -> Result<()> {
    let host = Host::create("probe", Ipv4Addr::new(10, 0, 0, 1))?;
    let mut shell = host.shell(Path::new("/etc/hosts"), None, User::Unchanged)?;
    let process = Process::spawn(shell.args(["-c", ":"]).stdin(Stdio::null()));
    let status = process.context("cannot create a PID namespace")?.await_exit()?;
    ensure!(status.success(), "a shell in a namespace ended with {status}");
    Ok(())
}

impl Switch {
    pub(super) fn new(program: &Program, run: &Path, registry: &Registry) -> Result<Switch> {
        let mut switch = Switch::default();
        if program.server.is_none() {
            return Ok(switch);
        }
        switch.machines = Machines::new(program, run)?;
        let names = program.nodes.iter().map(String::as_str).chain([CLIENTS_ROW]);
        if program.without_namespaces.is_some() {
            // Runs at the same time use the same ports, so each takes its own part of 127.0.0.0/8.
            let [second, third, ..] = RandomState::new().hash_one(run).to_le_bytes();
            switch.addresses = (1..)
                .zip(names)
                .map(|(n, _)| Ipv4Addr::new(127, second.max(1), third, n))
                .collect();
            return Ok(switch);
        }
        let mut hosts = "127.0.0.1 localhost\n".to_owned();
        for (number, name) in names.enumerate() {
            let address = Ipv4Addr::new(10, 0, 0, number as u8 + 1);
            let host = Host::create(name, address)?;
            let cable = host.cable().as_raw_fd();
            registry.register(
                &mut SourceFd(&cable),
                Channel::Cable.token(number),
                Interest::READABLE,
            )?;
            hosts += &format!("{address} {name}\n");
            switch.addresses.push(address);
            switch.hosts.push(host);
            switch.readable.push(true);
        }
        switch.buffer = vec![0; FRAME_BYTES_MAX];
        switch.hosts_file = std::path::absolute(run.join("hosts"))?;
        std::fs::write(&switch.hosts_file, hosts)
            .with_context(|| format!("cannot write in {}", run.display()))?;
        Ok(switch)
    }

    /// A shell on a host that runs a command of the server's file, with the variables of a node.
    pub(super) fn shell(
        &self,
        host: usize,
        script: &str,
        program: &Program,
        node: usize,
    ) -> Result<Command> {
        let shell = self.machines.shell(host, self.hosts.get(host), &self.hosts_file)?;
        self.with_script(shell, script, program, node)
    }

    /// Like [`Switch::shell`] on a node, but among the processes of its server if that runs.
    pub(super) fn shell_beside(
        &self,
        server_pid: Option<u32>,
        script: &str,
        program: &Program,
        node: usize,
    ) -> Result<Command> {
        let user = self.machines.user(node);
        match self.hosts.get(node).zip(server_pid).map(|(host, pid)| host.shell_beside(pid, user)) {
            Some(Ok(shell)) => self.with_script(shell, script, program, node),
            // The server may have exited a moment ago.
            Some(Err(_)) | None => self.shell(node, script, program, node),
        }
    }

    fn with_script(
        &self,
        mut command: Command,
        script: &str,
        program: &Program,
        node: usize,
    ) -> Result<Command> {
        let file: &ServerFile = program.server.as_ref().context("the test has no server")?;
        let addresses: Vec<String> =
            self.addresses[..program.nodes.len()].iter().map(Ipv4Addr::to_string).collect();
        let peer = |number: usize| {
            let values = [
                ("NODE", &program.nodes[number]),
                ("ADDRESS", &addresses[number]),
                ("NUMBER", &(number + 1).to_string()),
            ];
            values.iter().fold(
                file.peer.as_deref().unwrap_or("$ADDRESS").trim().to_owned(),
                |text, (name, value)| {
                    text.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value)
                },
            )
        };
        command.args(["-c", script, "sh"]).args(&program.arguments).current_dir(&file.directory);
        command.envs([
            ("NODE", program.nodes[node].clone()),
            ("NUMBER", (node + 1).to_string()),
            ("ADDRESS", addresses[node].clone()),
            ("NODES", program.nodes.join(" ")),
            ("ADDRESSES", addresses.join(" ")),
            ("PEERS", (0..addresses.len()).map(peer).collect::<Vec<_>>().join(",")),
        ]);
        command.env("SYNOD_WORKLOAD", program.workload.name.to_string());
        command.env("HERE", &file.directory).env("SYNOD", std::env::current_exe()?);
        // No proxy can be reached from a host, and none must get the test's traffic.
        for name in ["http_proxy", "https_proxy", "all_proxy"] {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        Ok(command)
    }

    /// The next frame that a host has sent.
    pub(super) fn receive(&mut self, host: usize) -> Option<Vec<u8>> {
        let read = self.readable[host].then(|| self.hosts[host].cable().read(&mut self.buffer))?;
        self.readable[host] =
            !matches!(&read, Err(error) if error.kind() == std::io::ErrorKind::WouldBlock);
        Some(self.buffer[..read.ok()?].to_vec())
    }

    /// A full queue drops the frame, as in any network.
    pub(super) fn transmit(&self, host: usize, frame: &[u8]) {
        _ = self.hosts[host].cable().write(frame);
    }

    pub(super) fn delay(&mut self, envelope: Envelope, frame: &[u8], delay: Duration) {
        if self.delayed_bytes < DELAYED_BYTES_MAX {
            self.delayed_bytes += frame.len();
            self.delayed.insert((envelope.sent + delay, envelope.id), (envelope, frame.to_vec()));
        }
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.delayed.first_key_value().map(|((due, _), _)| *due)
    }

    pub(super) fn pop_due(&mut self, now: Duration) -> Option<(Envelope, Vec<u8>)> {
        let (envelope, frame) =
            self.delayed.first_entry().filter(|entry| entry.key().0 <= now)?.remove();
        self.delayed_bytes -= frame.len();
        Some((envelope, frame))
    }
}
