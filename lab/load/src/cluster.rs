//! Clusters of local processes: Synod, or etcd with the same flags.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::tls;
use synod_tls::client::ClientFiles;
use synod_tls::{Rules, made};
use tempfile::TempDir;

use crate::connect::call;
use crate::process::{Usage, usage};

/// How long a cluster may take to serve.
const START_MAX: Duration = Duration::from_secs(120);

/// How the name of another build of Synod begins.
pub(crate) const OTHER_BUILD: &str = "other: ";

/// The server to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    /// Its name in tables.
    pub name: String,
    /// The executable.
    pub program: PathBuf,
    /// The subcommand that serves.
    pub subcommand: Option<&'static str>,
    /// Additional flags.
    pub flags: Vec<String>,
    /// Whether its members need keys, which the program's `keygen` creates.
    pub needs_keys: bool,
    /// Whether clients and members speak TLS, with a certificate made for the cluster.
    pub has_tls: bool,
}

impl Contender {
    /// Synod: the running executable.
    ///
    /// # Errors
    /// If the system does not tell its path.
    pub fn synod() -> Result<Contender> {
        let program = std::env::current_exe().context("cannot find this program's executable")?;
        let version = env!("CARGO_PKG_VERSION");
        Ok(Contender {
            name: format!("synod {version}"),
            program,
            subcommand: Some("serve"),
            flags: Vec::new(),
            needs_keys: false,
            has_tls: false,
        })
    }

    /// Another executable of Synod.
    ///
    /// # Errors
    /// As [`Contender::synod`].
    pub fn other_synod(program: &Path) -> Result<Contender> {
        let name = format!("{OTHER_BUILD}{}", program.display());
        Ok(Contender { name, program: program.to_owned(), ..Contender::synod()? })
    }

    /// An etcd, with its version.
    ///
    /// # Errors
    /// If the program does not exist or is not etcd.
    pub fn etcd(program: &Path) -> Result<Contender> {
        let output = Command::new(program)
            .arg("--version")
            .output()
            .with_context(|| format!("cannot run {}", program.display()))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let Some(version) = version else {
            bail!("{} is not etcd, according to its --version", program.display())
        };
        Ok(Contender {
            name: format!("etcd {}", version.trim()),
            program: program.to_owned(),
            subcommand: None,
            flags: Vec::new(),
            needs_keys: false,
            has_tls: false,
        })
    }
}

/// A running cluster; dropping it stops its processes and deletes its directory.
pub struct Cluster {
    directory: TempDir,
    members: Vec<Member>,
}

struct Member {
    client: SocketAddr,
    command: Vec<String>,
    child: Option<Child>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.kill();
            tls::forget(member.client);
        }
    }
}

impl Member {
    fn start(&mut self, log: &Path) -> Result<()> {
        let log = File::options().create(true).append(true).open(log)?;
        let child = Command::new(&self.command[0])
            .args(&self.command[1..])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot run {}", self.command[0]))?;
        self.child = Some(child);
        Ok(())
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Creates each member's directory, with its secret key and all public keys.
///
/// # Errors
/// If the program's `keygen` fails, or the files cannot be written.
pub fn make_keys(contender: &Contender, names: &[String], directory: &Path) -> Result<()> {
    let made = directory.join("keys");
    let keygen = Command::new(&contender.program).arg("keygen").args(names).arg("--into").arg(&made).output();
    let keygen = keygen.with_context(|| format!("cannot run {}", contender.program.display()))?;
    if !keygen.status.success() {
        bail!("cannot generate keys: {}", String::from_utf8_lossy(&keygen.stderr));
    }
    for name in names {
        let own = directory.join(name);
        fs::DirBuilder::new().mode(0o700).create(&own)?;
        fs::copy(made.join(format!("{name}.key")), own.join("pbft.key"))?;
        fs::copy(made.join("pbft.keys"), own.join("pbft.keys"))?;
    }
    Ok(())
}

/// Makes a self-signed certificate; returns the members' flags and the clients' settings for it.
fn make_certificate(directory: &Path, is_mutual: bool) -> Result<(Vec<String>, ClientFiles)> {
    let (certificate, key) = made::certificate(&directory.join("tls"), &["127.0.0.1".to_owned()], 1)?;
    let identity = |side: &str| {
        vec![
            format!("--{side}cert-file={}", certificate.display()),
            format!("--{side}key-file={}", key.display()),
        ]
    };
    let mut flags = identity("");
    let mut rules = Rules { speaks: &["h2"], ..Rules::default() };
    if !is_mutual {
        flags.push("--peer-auto-tls".to_owned());
        return Ok((flags, ClientFiles { identity: None, trusts_everybody: true, rules }));
    }
    flags.extend(identity("peer-"));
    for side in ["", "peer-"] {
        flags.push(format!("--{side}trusted-ca-file={}", certificate.display()));
        flags.push(format!("--{side}client-cert-auth"));
    }
    rules.authorities = Some(certificate.clone());
    Ok((flags, ClientFiles { identity: Some((certificate, key)), trusts_everybody: false, rules }))
}

impl Cluster {
    /// Starts `count` members with their data below `directory`, which should be on a real disk for realistic syncs, and
    /// waits until all serve.
    ///
    /// # Errors
    /// If they cannot be started, or do not serve within two minutes.
    pub async fn start(contender: &Contender, count: usize, directory: &Path) -> Result<Cluster> {
        Cluster::start_with(contender, count, directory, false).await
    }

    /// As [`Cluster::start`]. If TLS `is_mutual`, all sides present the certificate and verify it.
    pub(crate) async fn start_with(
        contender: &Contender,
        count: usize,
        directory: &Path,
        is_mutual: bool,
    ) -> Result<Cluster> {
        fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
        // Flushes the writes of an earlier cluster, so that they do not slow down this one.
        rustix::fs::sync();
        let directory = tempfile::Builder::new().prefix("bench-").tempdir_in(directory)?;
        let held: Vec<TcpListener> =
            (0..2 * count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
        let ports: Vec<u16> = held
            .iter()
            .map(|listener| listener.local_addr().map(|at| at.port()))
            .collect::<Result<_, _>>()?;
        drop(held);
        let scheme = if contender.has_tls { "https" } else { "http" };
        let list: Vec<String> =
            (0..count).map(|i| format!("m{i}={scheme}://127.0.0.1:{}", ports[2 * i + 1])).collect();
        let (tls_flags, client_files) = match contender.has_tls {
            true => make_certificate(directory.path(), is_mutual)?,
            false => Default::default(),
        };
        let members = (0..count).map(|i| {
            let (client, peer) = (ports[2 * i], ports[2 * i + 1]);
            let mut command = vec![contender.program.to_string_lossy().into_owned()];
            command.extend(contender.subcommand.map(str::to_owned));
            command.extend([
                format!("--name=m{i}"),
                format!("--data-dir={}", directory.path().join(format!("m{i}")).display()),
                format!("--listen-client-urls={scheme}://127.0.0.1:{client}"),
                format!("--advertise-client-urls={scheme}://127.0.0.1:{client}"),
                format!("--listen-peer-urls={scheme}://127.0.0.1:{peer}"),
                format!("--initial-advertise-peer-urls={scheme}://127.0.0.1:{peer}"),
                format!("--initial-cluster={}", list.join(",")),
                "--quota-backend-bytes=8589934592".to_owned(),
            ]);
            command.extend(tls_flags.iter().chain(&contender.flags).cloned());
            Member { client: SocketAddr::from(([127, 0, 0, 1], client)), command, child: None }
        });
        let members: Vec<Member> = members.collect();
        if contender.has_tls {
            let addresses: Vec<SocketAddr> = members.iter().map(|member| member.client).collect();
            tls::register(&addresses, "127.0.0.1", &Arc::new(client_files.open()?));
        }
        if contender.needs_keys {
            let names: Vec<String> = (0..count).map(|i| format!("m{i}")).collect();
            make_keys(contender, &names, directory.path())?;
        }
        let mut cluster = Cluster { directory, members };
        for at in 0..count {
            cluster.start_member(at)?;
        }
        cluster.wait_until_served().await?;
        Ok(cluster)
    }

    /// Starts a stopped member.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start_member(&mut self, at: usize) -> Result<()> {
        let log = self.directory.path().join(format!("m{at}.log"));
        self.members[at].start(&log)
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, at: usize) {
        self.members[at].kill();
    }

    /// Kills all members with SIGKILL.
    pub fn kill_all(&mut self) {
        self.members.iter_mut().for_each(Member::kill);
    }

    /// Stops all members with SIGSTOP, so that they take nothing from a cluster that is measured.
    pub(crate) fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        // Their writes must not go on either.
        rustix::fs::sync();
        Ok(())
    }

    /// Lets paused members go on, and waits until all serve; they may elect another leader.
    pub(crate) async fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)?;
        self.wait_until_served().await
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let mut children = self.members.iter().filter_map(|member| member.child.as_ref());
        children
            .try_for_each(|child| kill_process(Pid::from_child(child), signal))
            .context("cannot signal a member")
    }

    /// The client endpoints of the members.
    #[must_use]
    pub fn endpoints(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.client).collect()
    }

    /// The directory with the members' data.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A member's data directory.
    pub(crate) fn data_directory(&self, at: usize) -> PathBuf {
        self.directory.path().join(format!("m{at}"))
    }

    /// Whether a member that was started has exited by itself.
    pub(crate) fn has_exited(&mut self, at: usize) -> bool {
        self.members[at].child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(Some(_))))
    }

    /// The last lines of a member's log.
    pub(crate) fn log_tail(&self, at: usize) -> String {
        let log = fs::read_to_string(self.directory.path().join(format!("m{at}.log"))).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(5)..].join("\n")
    }

    /// The ids of the running processes.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(|member| member.child.as_ref().map(Child::id)).collect()
    }

    /// The resources used by the members.
    ///
    /// # Errors
    /// If one of them has ended.
    pub fn usage(&self) -> Result<Usage> {
        usage(&self.pids()).map_err(|why| anyhow::anyhow!(why))
    }

    /// The member that all others consider the leader.
    ///
    /// # Errors
    /// If no member responds, or there is no leader.
    pub async fn leader(&self) -> Result<usize> {
        let mut last = None;
        for (at, member) in self.members.iter().enumerate().filter(|(_, member)| member.child.is_some()) {
            match call::<pb::StatusResponse>(member.client, Method::Status, &pb::StatusRequest {}).await {
                Ok(status) => {
                    let own = status.header.as_ref().map_or(0, |header| header.member_id);
                    if status.leader != 0 && status.leader == own {
                        return Ok(at);
                    }
                }
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("the cluster has no leader")))
    }

    /// Waits until every running member has completed a put.
    ///
    /// # Errors
    /// After two minutes; the error has the end of a member's log.
    pub async fn wait_until_served(&self) -> Result<()> {
        let deadline = Instant::now() + START_MAX;
        let put = pb::PutRequest { key: "served".into(), ..pb::PutRequest::default() };
        for (at, member) in self.members.iter().enumerate().filter(|(_, member)| member.child.is_some()) {
            while let Err(error) = call::<pb::PutResponse>(member.client, Method::Put, &put).await {
                if Instant::now() > deadline {
                    bail!("member {at} is not ready ({error:#}); its log ends:\n{}", self.log_tail(at));
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        Ok(())
    }
}
