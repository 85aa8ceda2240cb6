//! The network of a run with servers: its hosts, and the frames that are on their way among them.
//! [`super::packets`] decides what happens to each frame.
//!
//! A host's only network interface, the *cable*, ends in this process, which so acts as the
//! Ethernet switch.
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

use super::address::CLIENTS_ROW;
use super::channel::Channel;
use super::machines::Machines;
use super::network::Envelope;
use super::program::Program;
use super::variables::set_variables;

/// How many bytes of delayed packets `synod test --server` holds; further ones are dropped.
const DELAYED_BYTES_MAX: usize = 64 << 20;

/// One direction of a TCP connection.
///
/// TCP doubles its wait after each lost segment, so a connection would stay silent long after a
/// partition. To end that wait, the last dropped segment of each flow is kept, and is delivered
/// when the fault ends. Segments without data form a flow of their own, so that a bare
/// acknowledgement does not displace a kept segment with data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flow {
    /// The sending and the receiving node.
    pub(super) link: (usize, usize),
    /// The source and the destination port.
    pub(super) ports: (u16, u16),
    pub(super) has_data: bool,
}

/// The hosts of a run, and the frames that wait for delivery. In a run without servers, all its
/// lists are empty.
#[derive(Default)]
pub(super) struct Switch {
    /// The address of each node, and last that of the clients.
    pub(super) addresses: Vec<Ipv4Addr>,
    /// The hosts, in the order of `addresses`. The list is empty where namespaces are forbidden.
    hosts: Vec<Host>,
    /// The user and the private temporary directories of each host.
    pub(super) machines: Machines,
    /// For each host, whether its cable may hold unread frames. The event loop sets the flag, and
    /// `receive` clears it.
    pub(super) readable: Vec<bool>,
    /// The last frame of each TCP flow, if a fault has dropped it.
    pub(super) dropped_segments: BTreeMap<Flow, Vec<u8>>,
    /// The file that the hosts see as `/etc/hosts`, which makes the nodes' names host names.
    hosts_file: PathBuf,
    /// Room for reading one frame.
    buffer: Vec<u8>,
    /// The delayed frames, each with its *envelope*: its sender, receiver and time of sending. They
    /// are ordered by their time of delivery, and then by the envelope's ID, which counts up in the
    /// order of sending.
    delayed: BTreeMap<(Duration, u64), (Envelope, Vec<u8>)>,
    delayed_bytes: usize,
}

/// Tries whether this user can run a process on a host. The error says what is forbidden.
pub(super) fn probe_namespaces() -> Result<()> {
    // The name and the address do not matter: the probe sends no packet, and `:` does nothing.
    let host = Host::create("probe", Ipv4Addr::new(10, 0, 0, 1))?;
    let mut shell = host.shell(Path::new("/etc/hosts"), None, User::Unchanged)?;
    let process = Process::spawn(shell.args(["-c", ":"]).stdin(Stdio::null()));
    let status = process.context("cannot create a PID namespace")?.await_exit()?;
    ensure!(status.success(), "a shell in a namespace ended with {status}");
    Ok(())
}

/// Returns `count` addresses on loopback, for a run without namespaces in the directory `run`.
/// Concurrent runs use the same ports, so each takes a random part of 127.0.0.0/8.
fn loopback_addresses(count: usize, run: &Path) -> Vec<Ipv4Addr> {
    let [second, third, ..] = RandomState::new().hash_one(run).to_le_bytes();
    // The machine's own services are in 127.0.x.x, so that range is avoided.
    let second = second.max(1);
    // The limit on the number of servers keeps the last byte from overflowing.
    (1..).take(count).map(|last| Ipv4Addr::new(127, second, third, last)).collect()
}

impl Switch {
    /// Creates the hosts of a run in the directory `run`, and lets the event loop poll their
    /// cables.
    pub(super) fn new(program: &Program, run: &Path, registry: &Registry) -> Result<Switch> {
        let mut switch = Switch::default();
        // The nodes of `--bin` exchange their messages through pipes, and need no network.
        if program.server.is_none() {
            return Ok(switch);
        }
        switch.machines = Machines::new(program, run)?;
        // The system forbids namespaces. The one address beyond the nodes' is for the clients.
        if program.namespace_error.is_some() {
            switch.addresses = loopback_addresses(program.nodes.len() + 1, run);
            return Ok(switch);
        }

        // `CLIENTS_ROW` is the clients' name in the report, and serves as their host name too.
        let names = program.nodes.iter().map(String::as_str).chain([CLIENTS_ROW]);
        // This text replaces the machine's `/etc/hosts`, so it must define `localhost` itself.
        let mut hosts_text = "127.0.0.1 localhost\n".to_owned();
        for (number, name) in names.enumerate() {
            // The limit on the number of servers keeps the last byte from overflowing.
            let address = Ipv4Addr::new(10, 0, 0, number as u8 + 1);
            let host = Host::create(name, address)?;
            let cable = host.cable().as_raw_fd();
            let token = Channel::Cable.token(number);
            registry.register(&mut SourceFd(&cable), token, Interest::READABLE)?;
            hosts_text += &format!("{address} {name}\n");
            switch.addresses.push(address);
            switch.hosts.push(host);
            // Assuming that a frame is waiting costs one empty read at worst.
            switch.readable.push(true);
        }
        switch.buffer = vec![0; FRAME_BYTES_MAX];
        switch.hosts_file = std::path::absolute(run.join("hosts"))?;
        std::fs::write(&switch.hosts_file, hosts_text)
            .with_context(|| format!("cannot write in {}", run.display()))?;
        Ok(switch)
    }

    /// A shell on `host` that runs `script`, a command of the `--server` file, with the environment
    /// variables of `node`. The two numbers differ for a client: it runs on the clients' host, but
    /// gets the variables of the node that it talks to.
    pub(super) fn shell(
        &self,
        host: usize,
        script: &str,
        program: &Program,
        node: usize,
    ) -> Result<Command> {
        // Without namespaces there are no hosts, and the shell runs in the machine's own network.
        let shell = self.machines.shell(host, self.hosts.get(host), &self.hosts_file)?;
        self.with_script(shell, script, program, node)
    }

    /// Like [`Switch::shell`] on a node's host, but in the PID namespace of the node's server. An
    /// ordinary shell gets a PID namespace of its own, and so could not signal the server by the ID
    /// in its PID file. `server_pid` is `None` while the server is down.
    pub(super) fn shell_beside(
        &self,
        server_pid: Option<u32>,
        script: &str,
        program: &Program,
        node: usize,
    ) -> Result<Command> {
        // There is nothing to join without namespaces, or while the server is down. Joining also
        // fails if the server has exited a moment ago. In all three cases an ordinary shell is
        // used.
        if let Some(host) = self.hosts.get(node)
            && let Some(pid) = server_pid
            && let Ok(shell) = host.shell_beside(pid, self.machines.user(node))
        {
            return self.with_script(shell, script, program, node);
        }
        self.shell(node, script, program, node)
    }

    /// Gives a shell its script, the program's arguments, and the variables of a node.
    fn with_script(
        &self,
        mut command: Command,
        script: &str,
        program: &Program,
        node: usize,
    ) -> Result<Command> {
        let file = program.server.as_ref().context("the test has no server")?;
        // The word after the script is `$0`, so that `"$@"` is all the arguments.
        command.args(["-c", script, "sh"]).args(&program.arguments).current_dir(&file.directory);
        // The last address is that of the clients, which are no peers of the servers.
        set_variables(&mut command, program, file, &self.addresses[..program.nodes.len()], node)?;
        Ok(command)
    }

    /// The next frame that a host has sent; `None` if there is none now.
    pub(super) fn receive(&mut self, host: usize) -> Option<Vec<u8>> {
        if !self.readable[host] {
            return None;
        }
        match self.hosts[host].cable().read(&mut self.buffer) {
            Ok(length) => Some(self.buffer[..length].to_vec()),
            Err(error) => {
                // Only `WouldBlock` shows that the cable is empty. After any other error it must be
                // read again: events are edge-triggered, so none comes for frames that are waiting
                // already.
                let is_empty = error.kind() == std::io::ErrorKind::WouldBlock;
                self.readable[host] = !is_empty;
                None
            }
        }
    }

    /// Sends a frame to a host. A full queue drops the frame, as in any network.
    pub(super) fn transmit(&self, host: usize, frame: &[u8]) {
        _ = self.hosts[host].cable().write(frame);
    }

    /// Keeps a frame until `delay` after it was sent, or drops it if too much is waiting.
    pub(super) fn delay(&mut self, envelope: Envelope, frame: &[u8], delay: Duration) {
        if self.delayed_bytes < DELAYED_BYTES_MAX {
            self.delayed_bytes += frame.len();
            self.delayed.insert((envelope.sent + delay, envelope.id), (envelope, frame.to_vec()));
        }
    }

    /// When the next delayed frame must be delivered.
    pub(super) fn next_due(&self) -> Option<Duration> {
        self.delayed.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes the next delayed frame, if it is due.
    pub(super) fn pop_due(&mut self, now: Duration) -> Option<(Envelope, Vec<u8>)> {
        if self.next_due()? > now {
            return None;
        }
        let (_, (envelope, frame)) = self.delayed.pop_first()?;
        self.delayed_bytes -= frame.len();
        Some((envelope, frame))
    }
}
