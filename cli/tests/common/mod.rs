//! Members as real processes, and a client of the JSON gateway, for the tests in this folder.

#![allow(dead_code, unreachable_pub)] // Each test file uses its part.

pub mod authority;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

/// The program under test.
pub const SYNOD: &str = env!("CARGO_BIN_EXE_synod");
/// The timeout of every wait, far longer than usual.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Returns free ports, each only once, because a restarted member needs its own port again. They lie below the range
/// that the system uses for outgoing connections.
pub fn free_ports(count: usize) -> Vec<u16> {
    const LOWEST: u16 = 10_000;
    const PORTS: u32 = 22_000;
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let begin = std::process::id().wrapping_mul(97);
    let next = || LOWEST + (begin.wrapping_add(GIVEN.fetch_add(1, Relaxed)) % PORTS) as u16;
    std::iter::repeat_with(next).filter(|port| SilentPort::bind(*port).is_ok()).take(count).collect()
}

/// A port of this process on which nothing listens, so that connections are refused. It does not keep a server from
/// listening there, as a listening socket would that another test's process inherits while it starts.
pub struct SilentPort {
    _socket: Socket,
    pub address: SocketAddr,
}

impl SilentPort {
    /// Takes a port, or any one for 0; fails if something listens on it.
    pub fn bind(port: u16) -> std::io::Result<SilentPort> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into())?;
        let address = socket.local_addr()?.as_socket().expect("an IP socket");
        Ok(SilentPort { _socket: socket, address })
    }
}

/// Polls until `happened` returns true; panics with `what` after a timeout.
pub fn until(what: &str, mut happened: impl FnMut() -> bool) {
    let started = Instant::now();
    while !happened() {
        assert!(started.elapsed() < PATIENCE, "in vain: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A cluster of processes on loopback, in a temporary folder.
pub struct Cluster {
    pub folder: tempfile::TempDir,
    pub members: Vec<MemberProcess>,
}

/// The process of one member.
pub struct MemberProcess {
    pub name: String,
    pub client: u16,
    pub peer: u16,
    pub data: PathBuf,
    log: PathBuf,
    flags: Vec<String>,
    child: Option<Child>,
}

/// The flags of a member on loopback; `list` has every member as the cluster's flag does.
fn member_flags(name: &str, data: &Path, client: u16, peer: u16, list: &[String]) -> Vec<String> {
    vec![
        format!("--name={name}"),
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls=http://127.0.0.1:{client}"),
        format!("--advertise-client-urls=http://127.0.0.1:{client}"),
        format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-cluster={}", list.join(",")),
    ]
}

impl Cluster {
    /// Starts `count` members and waits until all serve.
    pub fn start(count: usize, extra: &[&str]) -> Cluster {
        let mut cluster = Cluster::prepare(count, extra);
        for member in &mut cluster.members {
            member.start();
        }
        cluster.await_ready();
        cluster
    }

    /// Prepares a cluster without starting it.
    pub fn prepare(count: usize, extra: &[&str]) -> Cluster {
        let folder = tempfile::tempdir().expect("a folder");
        let ports = free_ports(2 * count);
        let name = |i: usize| format!("m{i}");
        let list: Vec<String> =
            (0..count).map(|i| format!("{}=http://127.0.0.1:{}", name(i), ports[2 * i + 1])).collect();
        let members = (0..count).map(|i| {
            let (client, peer) = (ports[2 * i], ports[2 * i + 1]);
            let data = folder.path().join(name(i));
            let mut flags = member_flags(&name(i), &data, client, peer, &list);
            flags.extend(extra.iter().map(|flag| (*flag).to_owned()));
            let log = folder.path().join(format!("{}.log", name(i)));
            MemberProcess { name: name(i), client, peer, data, log, flags, child: None }
        });
        let members = members.collect();
        Cluster { folder, members }
    }

    /// Prepares an additional member for the running cluster: its flags list all members, including itself.
    pub fn lay_out_one_more(&mut self, extra: &[&str]) -> usize {
        let ports = free_ports(2);
        let (client, peer, name) = (ports[0], ports[1], format!("m{}", self.members.len()));
        let mut list: Vec<String> = self
            .members
            .iter()
            .map(|member| format!("{}=http://127.0.0.1:{}", member.name, member.peer))
            .collect();
        list.push(format!("{name}=http://127.0.0.1:{peer}"));
        let data = self.folder.path().join(&name);
        let mut flags = member_flags(&name, &data, client, peer, &list);
        flags.push("--initial-cluster-state=existing".to_owned());
        flags.extend(extra.iter().map(|flag| (*flag).to_owned()));
        let log = self.folder.path().join(format!("{name}.log"));
        self.members.push(MemberProcess { name, client, peer, data, log, flags, child: None });
        self.members.len() - 1
    }

    /// Waits until every running member answers a linearizable read.
    pub fn await_ready(&mut self) {
        for i in 0..self.members.len() {
            if self.members[i].child.is_none() {
                continue;
            }
            let started = Instant::now();
            while !self.members[i].is_healthy() {
                let member = &mut self.members[i];
                let ended = member.child.as_mut().and_then(|child| child.try_wait().expect("a child"));
                assert!(
                    ended.is_none() && started.elapsed() < PATIENCE,
                    "{} does not serve: {}",
                    member.name,
                    member.log()
                );
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }

    /// `host:port` of every member.
    pub fn endpoints(&self) -> String {
        let all: Vec<_> = self.members.iter().map(|member| format!("127.0.0.1:{}", member.client)).collect();
        all.join(",")
    }

    /// The leader, as seen by a running member.
    pub fn leader(&self) -> Option<usize> {
        self.members.iter().filter(|member| member.child.is_some()).find_map(|member| {
            let status = member.client().call("/v3/maintenance/status", &json!({})).ok()?;
            if status["leader"].as_str()? != status["header"]["member_id"].as_str()? {
                return None;
            }
            self.members.iter().position(|other| other.name == member.name)
        })
    }

    /// The leader, once there is one.
    pub fn await_leader(&self) -> usize {
        let mut leader = None;
        until("somebody leads", || {
            leader = self.leader();
            leader.is_some()
        });
        leader.expect("it was there")
    }

    /// Starts a stopped member again, and waits until it serves.
    pub fn revive(&mut self, member: usize) {
        self.members[member].start();
        self.await_ready();
    }

    /// The members' HashKV at a revision.
    pub fn hashes(&self, revision: i64) -> Vec<Value> {
        self.members
            .iter()
            .map(|member| {
                let mut hash = Value::Null;
                until("a member has caught up", || {
                    match member.client().call("/v3/maintenance/hashkv", &json!({ "revision": revision })) {
                        Ok(reply) => {
                            hash = reply["hash"].clone();
                            true
                        }
                        Err(_) => false,
                    }
                });
                hash
            })
            .collect()
    }
}

impl MemberProcess {
    /// Starts the process; its output is appended to its log.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "{} runs already", self.name);
        self.child = Some(self.spawn());
    }

    fn spawn(&self) -> Child {
        let log = File::options().create(true).append(true).open(&self.log).expect("a log");
        let mut command = Command::new(SYNOD);
        command.arg("serve").args(&self.flags).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        quiet(&mut command).spawn().expect("the program starts")
    }

    /// Starts the process with an additional flag, which also applies to later starts.
    pub fn start_with(&mut self, flag: &str) {
        self.flags.push(flag.to_owned());
        self.start();
    }

    /// The member's flags.
    pub fn flags(&self) -> &[String] {
        &self.flags
    }

    /// Adds flags for later starts.
    pub fn add_flags(&mut self, flags: &[String]) {
        self.flags.extend_from_slice(flags);
    }

    /// Runs the process with an additional flag until it ends; returns its status and output.
    pub fn run_to_the_end(&self, flag: &str) -> (ExitStatus, String) {
        let mut command = Command::new(SYNOD);
        command.arg("serve").args(&self.flags).arg(flag).stdin(Stdio::null());
        ended(&mut command)
    }

    /// Kills the process.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("killed");
            child.wait().expect("gone");
        }
    }

    /// Sends a signal, for example to suspend the process like a machine that hangs.
    pub fn signal(&self, name: &str) {
        let id = self.child.as_ref().expect("it runs").id().to_string();
        assert!(Command::new("kill").args([&format!("-{name}"), &id]).status().expect("kill").success());
    }

    /// Stops the process gracefully; returns its exit status.
    pub fn terminate(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("it runs");
        let id = child.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &id]).status().expect("kill").success());
        let mut status = None;
        until("the member ends", || {
            status = child.try_wait().expect("a child");
            status.is_some()
        });
        status.expect("it has ended")
    }

    /// Waits until the process ends by itself; returns its exit status.
    pub fn ended_by_itself(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("it runs");
        let mut status = None;
        until("the member ends", || {
            status = child.try_wait().expect("a child");
            status.is_some()
        });
        status.expect("it has ended")
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub fn client(&self) -> Client {
        Client::at(self.client, Duration::from_secs(3))
    }

    pub fn is_healthy(&self) -> bool {
        self.client().get("/health").is_ok_and(|page| page.contains("\"true\""))
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Removes the `ETCD_*` variables of the environment.
pub fn quiet(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("ETCD") || name == "SYNOD_LOG") {
        command.env_remove(name);
    }
    command
}

/// Runs a program to its end; returns its status and output.
pub fn ended(command: &mut Command) -> (ExitStatus, String) {
    let mut child = quiet(command).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut status = None;
    until("the program ends", || {
        status = child.try_wait().expect("a child");
        status.is_some()
    });
    let mut said = String::new();
    child.stdout.take().expect("piped").read_to_string(&mut said).expect("text");
    child.stderr.take().expect("piped").read_to_string(&mut said).expect("text");
    (status.expect("it has ended"), said)
}

/// A client of the JSON gateway, with one connection.
pub struct Client {
    port: u16,
    stream: Option<BufReader<TcpStream>>,
    pub timeout: Duration,
    /// Headers of every request.
    pub headers: Vec<(String, String)>,
    /// `synod-session` of the last response.
    pub token: Option<String>,
    /// `synod-confirmations` of the last response.
    pub confirmations: Option<String>,
}

/// Why a call failed.
#[derive(Debug)]
pub enum CallError {
    /// The outcome is unknown.
    Lost(String),
    /// The server returned an error.
    Refused(Value),
}

impl Client {
    /// A client of the member at this port.
    pub fn at(port: u16, timeout: Duration) -> Client {
        Client { port, stream: None, timeout, headers: Vec::new(), token: None, confirmations: None }
    }

    /// Calls a method.
    pub fn call(&mut self, path: &str, request: &Value) -> Result<Value, CallError> {
        let body = request.to_string();
        let lost = |why: std::io::Error| CallError::Lost(why.to_string());
        let (status, text) = self.exchange("POST", path, &body).map_err(lost)?;
        let reply: Value = serde_json::from_str(&text).map_err(|why| CallError::Lost(why.to_string()))?;
        if status == 200 { Ok(reply) } else { Err(CallError::Refused(reply)) }
    }

    /// Fetches a page.
    pub fn get(&mut self, path: &str) -> std::io::Result<String> {
        self.exchange("GET", path, "").map(|(_, text)| text)
    }

    /// Puts a key; returns its revision.
    pub fn put(&mut self, key: &str, value: &str) -> Result<i64, CallError> {
        let reply = self.call("/v3/kv/put", &json!({ "key": base64(key), "value": base64(value) }))?;
        Ok(number(&reply["header"]["revision"]))
    }

    /// Reads a key.
    pub fn read(&mut self, key: &str) -> Result<Option<String>, CallError> {
        let reply = self.call("/v3/kv/range", &json!({ "key": base64(key) }))?;
        Ok(reply["kvs"][0]["value"].as_str().map(str::to_owned))
    }

    fn exchange(&mut self, method: &str, path: &str, body: &str) -> std::io::Result<(u16, String)> {
        let outcome = self.try_exchange(method, path, body);
        if outcome.is_err() {
            self.stream = None;
        }
        outcome
    }

    fn try_exchange(&mut self, method: &str, path: &str, body: &str) -> std::io::Result<(u16, String)> {
        if self.stream.is_none() {
            let stream = TcpStream::connect(("127.0.0.1", self.port))?;
            stream.set_read_timeout(Some(self.timeout))?;
            stream.set_write_timeout(Some(self.timeout))?;
            stream.set_nodelay(true)?;
            self.stream = Some(BufReader::new(stream));
        }
        let stream = self.stream.as_mut().expect("it was just made");
        let headers: String =
            self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n{headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        (self.token, self.confirmations) = (None, None);
        stream.get_mut().write_all(request.as_bytes())?;
        let broken = |what: &str| std::io::Error::other(what.to_owned());
        let mut line = String::new();
        if stream.read_line(&mut line)? == 0 {
            return Err(broken("the connection was closed"));
        }
        let status = line.split(' ').nth(1).and_then(|word| word.parse().ok());
        let status: u16 = status.ok_or_else(|| broken("no status"))?;
        let mut length = None;
        let mut chunked = false;
        loop {
            line.clear();
            stream.read_line(&mut line)?;
            let header = line.trim().to_lowercase();
            if header.is_empty() {
                break;
            }
            if let Some(value) = header.strip_prefix("content-length:") {
                length = value.trim().parse::<usize>().ok();
            }
            if let Some(value) = header.strip_prefix("synod-session:") {
                self.token = Some(value.trim().to_owned());
            }
            if let Some(value) = header.strip_prefix("synod-confirmations:") {
                self.confirmations = Some(value.trim().to_owned());
            }
            chunked |= header == "transfer-encoding: chunked";
        }
        let mut body = Vec::new();
        if chunked {
            loop {
                line.clear();
                stream.read_line(&mut line)?;
                let size = usize::from_str_radix(line.trim(), 16).map_err(|_| broken("no chunk"))?;
                let start = body.len();
                body.resize(start + size, 0);
                stream.read_exact(&mut body[start..])?;
                line.clear();
                stream.read_line(&mut line)?;
                if size == 0 {
                    // The body may be followed by trailers.
                    while !line.trim().is_empty() {
                        line.clear();
                        stream.read_line(&mut line)?;
                    }
                    break;
                }
            }
        } else {
            body.resize(length.ok_or_else(|| broken("no length"))?, 0);
            stream.read_exact(&mut body)?;
        }
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}

/// A watch through the JSON gateway.
pub struct Watch(BufReader<TcpStream>);

impl Watch {
    /// Asks the member at this port.
    pub fn begin(port: u16, create: &Value) -> Watch {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let body = json!({ "create_request": create }).to_string();
        let request = format!(
            "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).expect("asked");
        Watch(BufReader::new(stream))
    }

    /// The next line that contains `what`.
    pub fn next_with(&mut self, what: &str) -> String {
        loop {
            let mut line = String::new();
            assert!(
                self.0.read_line(&mut line).expect("a line in time") > 0,
                "the watch ended before {what}"
            );
            if line.contains(what) {
                return line;
            }
        }
    }
}

/// Writes keys of its own, each once, at one member after the other, until it is stopped; tells of those that were
/// acknowledged, with their revisions.
pub fn write(number: usize, ports: &[u16], stop: &AtomicBool, mut tell: impl FnMut(String, String, i64)) {
    let mut place = number;
    let mut client = Client::at(ports[place % ports.len()], Duration::from_secs(2));
    for turn in 0u64.. {
        if stop.load(Relaxed) {
            return;
        }
        let (key, value) = (format!("w{number}-{turn:08}"), format!("value {turn}"));
        match client.put(&key, &value) {
            Ok(revision) => tell(key, value, revision),
            // The outcome is unknown, or an error: the write was not acknowledged, and its key is not used again.
            Err(CallError::Lost(_) | CallError::Refused(_)) => {
                std::thread::sleep(Duration::from_millis(5));
                place += 1;
                client = Client::at(ports[place % ports.len()], Duration::from_secs(2));
            }
        }
    }
}

/// Parses a number that the gateway wrote as a string; 0 if it was omitted.
pub fn number(value: &Value) -> i64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Encodes bytes in base64, as the gateway expects them.
pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut out = String::new();
    for three in bytes.as_ref().chunks(3) {
        let bits =
            three.iter().fold(0u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - three.len()));
        for i in 0..4 {
            let letter = LETTERS[(bits >> (18 - 6 * i)) as usize & 63];
            out.push(if i <= three.len() { char::from(letter) } else { '=' });
        }
    }
    out
}

/// Compares what a command printed with the page that is committed in `docs/papers`. SYNOD_UPDATE=1 updates it.
pub fn is_the_page(name: &str, printed: &[u8]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/papers").join(name);
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        fs::write(&path, printed).expect("the page can be written");
    }
    let committed = fs::read(&path).unwrap_or_default();
    assert!(printed == committed, "{} is not what its command prints", path.display());
}

/// Reports that a test cannot run on this machine. CI sets `SYNOD_NO_SKIP`, which makes that a failure.
#[track_caller]
pub fn skip(reason: &str) {
    assert!(std::env::var_os("SYNOD_NO_SKIP").is_none(), "SYNOD_NO_SKIP is set, but {reason}");
    // `eprintln!` would be captured, and hidden because the test passes.
    let line = format!("skipped {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).expect("standard error");
}

/// Whether a program can be started. If not, the test is reported as [skipped](skip).
#[track_caller]
pub fn installed_or_skip(program: &str, argument: &str) -> bool {
    let status = Command::new(program).arg(argument).stdout(Stdio::null()).stderr(Stdio::null()).status();
    if status.is_err() {
        skip(&format!("{program} is not installed"));
    }
    status.is_ok()
}
