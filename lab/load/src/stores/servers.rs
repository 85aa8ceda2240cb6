//! The processes of a store other than Synod and etcd.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use synod_rig::{Port, Process, log_tail};
use tempfile::TempDir;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cluster::{QUOTED_LINES, create_directory};

/// How long a store may take to serve.
const START_MAX: Duration = Duration::from_secs(60);
/// How long it may take to answer while it starts, before it is asked again.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Running members; dropping them stops the processes and deletes their directory.
pub(super) struct Servers {
    /// Where clients connect.
    pub(super) endpoints: Vec<SocketAddr>,
    children: Vec<Process>,
    ports: Vec<Port>,
    directory: TempDir,
}

impl Servers {
    /// None yet, with a new directory below `directory`.
    pub(super) fn new(directory: &Path) -> Result<Servers> {
        let directory = create_directory(directory)?;
        let directory_path = directory.path().canonicalize()?;
        (0..3).try_for_each(|member| {
            std::fs::create_dir(directory_path.join(format!("m{member}")))
        })?;
        Ok(Servers { endpoints: Vec::new(), children: Vec::new(), ports: Vec::new(), directory })
    }

    /// A member's own directory, as an absolute path.
    pub(super) fn own(&self, member: usize) -> Result<String> {
        let directory = self.directory.path().canonicalize()?.join(format!("m{member}"));
        Ok(directory.to_str().context("the directory's name is not UTF-8")?.to_owned())
    }

    /// Free ports on loopback, which stay reserved for the members.
    pub(super) fn reserve_ports<const N: usize>(&mut self) -> Result<[u16; N]> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            let port = Port::reserve()?;
            *number = port.number();
            self.ports.push(port);
        }
        Ok(numbers)
    }

    /// Starts a member, whose output goes into its directory.
    pub(super) fn start(&mut self, command: &mut Command) -> Result<()> {
        let log = self.directory.path().join(format!("{}.log", self.children.len()));
        self.children.push(Process::spawn_logged(command, &log)?);
        Ok(())
    }

    /// The process ids.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Process::id).collect()
    }

    /// Repeats `attempt` until it succeeds.
    pub(super) async fn until_served(
        &mut self,
        mut attempt: impl AsyncFnMut() -> Result<()>,
    ) -> Result<()> {
        let deadline = Instant::now() + START_MAX;
        let mut once = async || match timeout(ANSWER_MAX, attempt()).await {
            Ok(answered) => answered,
            Err(_) => bail!("no answer within {ANSWER_MAX:?}"),
        };
        while let Err(error) = once().await {
            let ended = self.children.iter_mut().position(|child| child.exit_status().is_some());
            if ended.is_some() || Instant::now() > deadline {
                let path = self.directory.path().join(format!("{}.log", ended.unwrap_or(0)));
                bail!(
                    "the server is not ready ({error:#}); its log ends:\n{}",
                    log_tail(&path, QUOTED_LINES)
                );
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }
}

/// A connection that sends every request at once.
pub(super) async fn connect(endpoint: SocketAddr) -> Result<BufReader<TcpStream>> {
    let socket = TcpStream::connect(endpoint).await?;
    socket.set_nodelay(true)?;
    Ok(BufReader::new(socket))
}

/// An endpoint on loopback.
pub(super) fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// What a program prints of its version.
pub(super) fn printed_version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
