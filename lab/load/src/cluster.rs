//! The clusters that benchmarks measure: the rig's, on a chosen disk, with the resources that they
//! use.
//!
//! Every wait is asynchronous, so that a signal can cancel a benchmark and delete its data.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;
use synod_rig::usage::{Usage, usage};
use synod_rig::{Environment, Program, Tls, WAIT_MAX};
use tempfile::TempDir;

use crate::connect::call;
use crate::plan::DEADLINE;

/// How the name of another build of Synod begins.
pub(crate) const OTHER_BUILD: &str = "other: ";
/// The lines of a log that an error message quotes.
pub(crate) const QUOTED_LINES: usize = 5;

/// The running executable, named with its version.
///
/// # Errors
/// If the system does not report its path.
pub fn this_synod() -> Result<Program> {
    let path = std::env::current_exe().context("cannot find this program's executable")?;
    Ok(Program { name: format!("synod {}", env!("CARGO_PKG_VERSION")), ..Program::synod(path) })
}

/// Another executable of Synod, named by its path.
#[must_use]
pub fn other_synod(path: &Path) -> Program {
    Program { name: format!("{OTHER_BUILD}{}", path.display()), ..Program::synod(path) }
}

/// A new directory below `parent` for the data of one cluster.
pub(crate) fn create_directory(parent: &Path) -> Result<TempDir> {
    fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
    // Flushes the writes of an earlier cluster, so that they do not slow down this one.
    rustix::fs::sync();
    Ok(tempfile::Builder::new().prefix("bench-").tempdir_in(parent)?)
}

/// A running cluster; dropping it stops its processes and deletes its directory.
pub struct Cluster {
    /// The members.
    pub(crate) rig: synod_rig::Cluster,
    _directory: TempDir,
}

impl Cluster {
    /// Starts `count` members with their data below `parent`, which should be on a real disk for
    /// realistic syncs, and waits until all serve.
    ///
    /// # Errors
    /// If they cannot be started, or do not serve within two minutes.
    pub async fn start(
        program: &Program,
        count: usize,
        parent: &Path,
        tls: Tls,
    ) -> Result<Cluster> {
        let directory = create_directory(parent)?;
        let mut program = program.clone();
        program.flags.insert(0, "--quota-backend-bytes=8589934592".to_owned());
        // The user's `ETCD_*` variables are a way to tune all servers alike.
        program.env = Environment::new();
        let rig = synod_rig::Cluster::builder(&program, count)
            .directory(directory.path())
            .tls(tls)
            .prepare()?;
        let cluster = Cluster { rig, _directory: directory };
        cluster.rig.start_all()?;
        cluster.wait_until_served().await?;
        Ok(cluster)
    }

    /// Stops all members with SIGSTOP, so that they take nothing from a cluster that is measured.
    pub(crate) fn pause(&self) {
        for member in self.rig.members() {
            member.pause();
        }
        // Their writes must not continue either.
        rustix::fs::sync();
    }

    /// Lets paused members continue, and waits until all serve; they may elect another leader.
    pub(crate) async fn resume(&self) -> Result<()> {
        for member in self.rig.members() {
            member.resume();
        }
        self.wait_until_served().await
    }

    /// The client endpoints of the members.
    pub(crate) fn endpoints(&self) -> Vec<ServerAddress> {
        self.tcp_endpoints().into_iter().map(ServerAddress::Tcp).collect()
    }

    /// The TCP addresses of the members' client endpoints.
    pub(crate) fn tcp_endpoints(&self) -> Vec<SocketAddr> {
        self.rig.endpoints()
    }

    /// The IDs of the running processes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.rig.members().iter().filter_map(|member| member.pid()).collect()
    }

    /// The resources used by the members; an error if one of them has exited.
    pub(crate) fn usage(&self) -> Result<Usage> {
        usage(&self.pids()).map_err(|why| anyhow!(why))
    }

    /// The leader; an error if no member responds, or there is none.
    pub(crate) async fn leader(&self) -> Result<usize> {
        self.rig.find_leader(DEADLINE).await
    }

    /// An error with the end of its log if a member has exited by itself.
    fn check_running(&self) -> Result<()> {
        for (at, member) in self.rig.members().iter().enumerate() {
            if let Some(status) = member.take_exit() {
                bail!(
                    "member {at} exited ({status}); its log ends:\n{}",
                    member.log_tail(QUOTED_LINES)
                );
            }
        }
        Ok(())
    }

    /// Waits until every running member has completed a put. After two minutes the error has the
    /// end of a member's log.
    pub(crate) async fn wait_until_served(&self) -> Result<()> {
        let deadline = Instant::now() + WAIT_MAX;
        let put = pb::PutRequest { key: "served".into(), ..pb::PutRequest::default() };
        for (at, member) in
            self.rig.members().iter().enumerate().filter(|(_, member)| member.is_running())
        {
            while let Err(error) =
                call::<pb::PutResponse>(member.client.into(), Method::Put, &put).await
            {
                self.check_running()?;
                if Instant::now() > deadline {
                    bail!(
                        "member {at} is not ready ({error:#}); its log ends:\n{}",
                        member.log_tail(QUOTED_LINES)
                    );
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        Ok(())
    }
}

/// Waits, with a limit, until the members are idle, so that work from the previous row (for example
/// a snapshot) does not count for the next.
pub(crate) async fn settle(cluster: &Cluster) -> Result<()> {
    const LOOK: Duration = Duration::from_millis(250);
    const LOOKS: usize = 60;
    let mut before = cluster.usage()?.cpu;
    for _ in 0..LOOKS {
        tokio::time::sleep(LOOK).await;
        let now = cluster.usage()?.cpu;
        if now.saturating_sub(before) < LOOK / 10 {
            break;
        }
        before = now;
    }
    Ok(())
}
