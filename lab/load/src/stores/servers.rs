//! The processes of a store other than Synod and etcd.

use std::fs::File;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a store may take to serve.
const START_MAX: Duration = Duration::from_secs(60);
/// How long it may take to answer while it starts, before it is asked again.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Running members; dropping them stops the processes and deletes their directory.
pub(super) struct Servers {
    /// Where clients connect.
    pub(super) endpoints: Vec<SocketAddr>,
    children: Vec<Child>,
    directory: TempDir,
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Servers {
    /// None yet, with a new directory below `directory`.
    pub(super) fn new(directory: &Path) -> Result<Servers> {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        rustix::fs::sync();
        let directory = tempfile::Builder::new().prefix("bench-").tempdir_in(directory)?;
        let directory_path = directory.path().canonicalize()?;
        (0..3).try_for_each(|member| std::fs::create_dir(directory_path.join(format!("m{member}"))))?;
        Ok(Servers { endpoints: Vec::new(), children: Vec::new(), directory })
    }

    /// A member's own directory, as an absolute path.
    pub(super) fn own(&self, member: usize) -> Result<String> {
        let directory = self.directory.path().canonicalize()?.join(format!("m{member}"));
        Ok(directory.to_str().context("the directory's name is not UTF-8")?.to_owned())
    }

    /// Starts a member, whose output goes into its directory.
    pub(super) fn start(&mut self, command: &mut Command) -> Result<()> {
        let log = File::create(self.directory.path().join(format!("{}.log", self.children.len())))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        self.children.push(child.with_context(|| format!("cannot run {:?}", command.get_program()))?);
        Ok(())
    }

    /// The process ids.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// Repeats `attempt` until it succeeds.
    pub(super) async fn until_served(&mut self, mut attempt: impl AsyncFnMut() -> Result<()>) -> Result<()> {
        let deadline = Instant::now() + START_MAX;
        let mut once = async || match timeout(ANSWER_MAX, attempt()).await {
            Ok(answered) => answered,
            Err(_) => bail!("no answer within {ANSWER_MAX:?}"),
        };
        while let Err(error) = once().await {
            let ended = self.children.iter_mut().position(|child| !matches!(child.try_wait(), Ok(None)));
            if ended.is_some() || Instant::now() > deadline {
                let path = self.directory.path().join(format!("{}.log", ended.unwrap_or(0)));
                let log = std::fs::read_to_string(path).unwrap_or_default();
                let tail: Vec<&str> = log.lines().rev().take(5).collect();
                let tail: Vec<&str> = tail.into_iter().rev().collect();
                bail!("the server is not ready ({error:#}); its log ends:\n{}", tail.join("\n"));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }
}

/// Ports of loopback that are free now.
pub(super) fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let held: Vec<TcpListener> =
        (0..N).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    let mut ports = [0; N];
    for (port, listener) in ports.iter_mut().zip(&held) {
        *port = listener.local_addr()?.port();
    }
    Ok(ports)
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
