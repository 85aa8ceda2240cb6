//! One measurement: starts three members, loads the leader, and checks the counter of each.

use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::library::Library;

/// How long an election, or a member's answer after the load, may take.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub struct Settings {
    pub library: Library,
    /// Threads of each member's tokio runtime.
    pub threads: usize,
    pub in_flight: usize,
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}, {} in flight, runtime threads {}",
            self.library.name(),
            self.in_flight,
            self.threads
        )
    }
}

/// A member's process, killed on drop. See [`crate::member`] for the requests.
struct Process {
    child: Child,
    answers: mpsc::Receiver<String>,
}

impl Process {
    fn start(settings: Settings, id: usize, ports: &str, dir: &Path) -> Result<Process> {
        let mut child = Command::new(std::env::current_exe()?)
            .args([
                "member",
                settings.library.name(),
                &id.to_string(),
                &settings.threads.to_string(),
            ])
            .arg(dir.join(id.to_string()))
            .arg(ports)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no pipe")?);
        let (sender, answers) = mpsc::channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Process { child, answers })
    }

    fn ask(&mut self, request: &str, timeout: Duration) -> Result<Vec<u64>> {
        writeln!(self.child.stdin.as_mut().context("no pipe")?, "{request}")?;
        let answer = self
            .answers
            .recv_timeout(timeout)
            .with_context(|| format!("no answer to `{request}`"))?;
        Ok(answer.split(' ').map(str::parse).collect::<Result<_, _>>()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The commands per second that a new cluster commits and answers.
pub fn measure(settings: Settings, duration: Duration, dir: &Path) -> Result<f64> {
    let dir = tempfile::tempdir_in(dir)?;
    let ports = free_ports()?;
    let members = (1..=3).map(|id| Process::start(settings, id, &ports, dir.path()));
    let mut members = members.collect::<Result<Vec<_>>>()?;
    let leader = wait_for_leader(&mut members)?;

    let request = format!("load {} {}", settings.in_flight, duration.as_millis());
    let answer = members[leader].ask(&request, duration + TIMEOUT)?;
    let [count, checksum, measured, nanos] = answer[..].try_into()?;
    let deadline = Instant::now() + TIMEOUT;
    for (id, member) in (1..).zip(&mut members) {
        loop {
            let counter = member.ask("counter", TIMEOUT)?;
            if counter == [count, checksum] {
                break;
            }
            ensure!(
                Instant::now() < deadline,
                "member {id} has {counter:?}, expected [{count}, {checksum}]"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(measured as f64 / Duration::from_nanos(nanos).as_secs_f64())
}

fn wait_for_leader(members: &mut [Process]) -> Result<usize> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let leaders = members.iter_mut().map(|member| Ok(member.ask("leader", TIMEOUT)?[0]));
        let leaders = leaders.collect::<Result<Vec<_>>>()?;
        if leaders[0] != 0 && leaders.iter().all(|leader| *leader == leaders[0]) {
            return Ok(leaders[0] as usize - 1);
        }
        ensure!(Instant::now() < deadline, "no leader within {TIMEOUT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Three ports, separated by commas.
fn free_ports() -> Result<String> {
    let listeners =
        (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let ports = listeners.iter().map(|listener| Ok(listener.local_addr()?.port().to_string()));
    Ok(ports.collect::<Result<Vec<_>>>()?.join(","))
}
