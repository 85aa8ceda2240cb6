//! A cluster of real members on loopback, which can be killed, paused and partitioned.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use synod_api::{Method, etcdserverpb as pb};
use tempfile::TempDir;

use super::client::Client;
use super::network::{Link, Network};
use super::program::{self, Program};
use crate::events::excerpt;
use crate::process::ProcessGroup;

/// The pause before a new member that could not join is started again.
const JOIN_RETRY: Duration = Duration::from_millis(300);
/// How long a member may take to say whether it is the leader.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// Members are numbered from 0. Dropping the cluster kills them and deletes their data.
pub struct Cluster {
    members: Mutex<Vec<Member>>,
    network: Network,
    program: Program,
    logs: PathBuf,
    data: TempDir,
}

struct Member {
    name: String,
    client_port: SocketAddr,
    peer_port: SocketAddr,
    /// The URL of its proxy.
    peer_url: String,
    role: Role,
    /// How many members had this number before.
    predecessors: usize,
    process: Option<ProcessGroup>,
    /// Its log, from the first line that [`Cluster::new_log_lines`] has not returned.
    unread_log: Option<BufReader<File>>,
    is_paused: bool,
    /// When to start it, if it is joining and does not run.
    start_at: Option<Instant>,
}

/// A member's part in a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// None: if it exits, it has crashed.
    Voter,
    /// It is being removed, and exits when it learns of that.
    Leaving,
    /// The cluster does not know it yet, so it must not start.
    Unannounced,
    /// It was added, and exits if it cannot reach a member that knows of that.
    Joining,
}

/// A member exited by itself.
#[derive(Debug, thiserror::Error)]
#[error("member {name} exited ({status}); its log ends:\n{log}")]
pub(super) struct Crash {
    name: String,
    status: std::process::ExitStatus,
    log: String,
}

impl Member {
    fn new(network: &Network, number: usize, predecessors: usize) -> Result<Member> {
        let (client_port, peer_port) = (network.reserve_port()?, network.reserve_port()?);
        let name = super::node_name(number);
        Ok(Member {
            name: if predecessors == 0 { name } else { format!("{name}-{predecessors}") },
            client_port,
            peer_port,
            peer_url: format!("http://{}", network.add_proxy(number, peer_port)?),
            role: if predecessors == 0 { Role::Voter } else { Role::Unannounced },
            predecessors,
            process: None,
            unread_log: None,
            is_paused: false,
            start_at: None,
        })
    }
}

impl Cluster {
    /// Starts `count` members, without waiting for them. Their logs are kept in `logs`, if it is given.
    ///
    /// # Errors
    /// If ports, directories or processes cannot be created.
    pub fn start(program: &Program, count: usize, logs: Option<&Path>) -> Result<Cluster> {
        let network = Network::new()?;
        let data = tempfile::Builder::new().prefix("synod-cluster-").tempdir();
        let data = data.context("cannot create a temporary directory for the members' data; check TMPDIR")?;
        let members: Result<Vec<Member>> =
            (0..count).map(|number| Member::new(&network, number, 0)).collect();
        let members = members.context("cannot open ports for the members")?;
        if program.needs_keys {
            let names: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
            synod_load::cluster::make_keys(program, &names, data.path())?;
        }
        let logs = logs.unwrap_or(data.path()).to_owned();
        let cluster = Cluster { members: Mutex::new(members), network, program: program.clone(), logs, data };
        (0..count).try_for_each(|number| cluster.restart(number))?;
        Ok(cluster)
    }

    /// The number of members, running or not.
    #[must_use]
    pub fn size(&self) -> usize {
        self.members.lock().len()
    }

    /// The client port of a member.
    #[must_use]
    pub fn endpoint(&self, number: usize) -> SocketAddr {
        self.members.lock()[number].client_port
    }

    /// Starts a member on its data directory, unless it is running.
    ///
    /// # Errors
    /// If the program cannot be run.
    pub fn restart(&self, number: usize) -> Result<()> {
        let mut members = self.members.lock();
        let all: Vec<String> =
            members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
        let member = &mut members[number];
        if member.process.is_some() || member.role == Role::Unannounced {
            return Ok(());
        }
        let path = self.log(&member.name);
        let log = File::options().create(true).append(true).open(&path);
        let log = log.with_context(|| format!("cannot write {}", path.display()))?;
        if member.unread_log.is_none() {
            member.unread_log = Some(BufReader::new(File::open(&path)?));
        }
        let mut command = program::command(&self.program);
        command
            .arg(format!("--name={}", member.name))
            .arg(format!("--data-dir={}", self.data.path().join(&member.name).display()))
            .arg(format!("--listen-client-urls=http://{}", member.client_port))
            .arg(format!("--advertise-client-urls=http://{}", member.client_port))
            .arg(format!("--listen-peer-urls=http://{}", member.peer_port))
            .arg(format!("--initial-advertise-peer-urls={}", member.peer_url))
            .arg(format!("--initial-cluster={}", all.join(",")))
            .args((member.predecessors > 0).then_some("--initial-cluster-state=existing"))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let process = ProcessGroup::spawn(&mut command);
        let process = process.with_context(|| format!("cannot run {}", self.program.program.display()))?;
        self.network.set_process(number, process.child.id());
        (member.process, member.is_paused, member.start_at) = (Some(process), false, None);
        Ok(())
    }

    /// Kills a member with SIGKILL; returns whether it was running.
    pub fn kill(&self, number: usize) -> bool {
        self.members.lock()[number].process.take().is_some()
    }

    /// Stops a member with SIGSTOP; returns whether it was running.
    pub fn pause(&self, number: usize) -> bool {
        let member = &mut self.members.lock()[number];
        let Some(process) = &member.process else { return false };
        process.pause();
        !std::mem::replace(&mut member.is_paused, true)
    }

    /// Lets a paused member continue.
    pub fn resume(&self, number: usize) {
        let member = &mut self.members.lock()[number];
        member.process.iter().for_each(ProcessGroup::resume);
        member.is_paused = false;
    }

    /// Cuts these links between members, and heals all others. Clients reach every member regardless.
    pub fn set_cuts(&self, links: impl IntoIterator<Item = Link>) {
        self.network.set_cuts(BTreeSet::from_iter(links));
    }

    /// Cuts all links between members whose sides differ, and heals all others.
    pub fn partition<Side: PartialEq>(&self, side: impl Fn(usize) -> Side) {
        let size = self.size();
        let links = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
        self.set_cuts(links.filter(|(from, to)| side(*from) != side(*to)));
    }

    /// Heals all links.
    pub fn heal(&self) {
        self.set_cuts([]);
    }

    /// The member that says that it is the leader; of several, the one with the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let mut client = Client::new().ok()?;
        let claims = self.running().into_iter().filter_map(|number| {
            let status: pb::StatusResponse = client
                .call(self.endpoint(number), Method::Status, &pb::StatusRequest {}, STATUS_TIMEOUT)
                .ok()?;
            (status.leader != 0 && status.leader == status.header?.member_id)
                .then_some((status.raft_term, number))
        });
        claims.max().map(|(_, number)| number)
    }

    /// Starts members that wait to join, and checks that none has crashed.
    ///
    /// # Errors
    /// If one has exited by itself, or cannot be started.
    pub fn supervise(&self) -> Result<()> {
        for number in 0..self.size() {
            let mut members = self.members.lock();
            let member = &mut members[number];
            if let Some(status) = member.process.as_mut().and_then(|process| process.child.try_wait().ok()?) {
                member.process = None;
                match member.role {
                    Role::Voter => {
                        return Err(Crash {
                            name: member.name.clone(),
                            status,
                            log: self.log_tail(&member.name),
                        }
                        .into());
                    }
                    Role::Joining => member.start_at = Some(Instant::now() + JOIN_RETRY),
                    Role::Leaving | Role::Unannounced => {}
                }
            }
            if member.start_at.is_some_and(|at| at <= Instant::now()) {
                drop(members);
                self.restart(number)?;
            }
        }
        Ok(())
    }

    /// The members that are neither down nor paused.
    fn running(&self) -> Vec<usize> {
        let members = self.members.lock();
        (0..members.len())
            .filter(|number| members[*number].process.is_some() && !members[*number].is_paused)
            .collect()
    }

    pub(super) fn name(&self, number: usize) -> String {
        self.members.lock()[number].name.clone()
    }

    pub(super) fn peer_url(&self, number: usize) -> String {
        self.members.lock()[number].peer_url.clone()
    }

    /// How often a connection was stalled by a cut so far.
    pub(super) fn stalls(&self) -> u64 {
        self.network.stalls()
    }

    /// The name of the member that is leaving or joining.
    pub(super) fn changing(&self) -> Option<String> {
        self.members.lock().iter().find(|member| member.role != Role::Voter).map(|member| member.name.clone())
    }

    pub(super) fn set_role(&self, number: usize, role: Role) {
        let member = &mut self.members.lock()[number];
        member.role = role;
        member.start_at = (role == Role::Joining && member.process.is_none()).then(Instant::now);
    }

    /// Kills a removed member, and gives its number to a new one with a new name, new ports and no data.
    pub(super) fn create_successor(&self, number: usize) -> Result<()> {
        let member = &mut self.members.lock()[number];
        *member = Member::new(&self.network, number, member.predecessors + 1)?;
        Ok(())
    }

    /// The file with a member's standard output and error.
    fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }

    /// The lines that a member has logged since the last call; of a flood, only the next part.
    pub(super) fn new_log_lines(&self, number: usize) -> Vec<String> {
        let mut members = self.members.lock();
        let Some(log) = &mut members[number].unread_log else { return Vec::new() };
        let lines = log.take(1 << 20).split(b'\n').map_while(Result::ok);
        lines.map(|line| String::from_utf8_lossy(&line).into_owned()).collect()
    }

    /// The last lines of a member's log.
    pub(super) fn log_tail(&self, name: &str) -> String {
        const BYTES: u64 = 8 << 10;
        let mut tail = Vec::new();
        // An unreadable log leaves the message without its details.
        let _ = File::open(self.log(name)).and_then(|mut file| {
            file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(BYTES)))?;
            file.take(BYTES).read_to_end(&mut tail)
        });
        let tail = String::from_utf8_lossy(&tail);
        let lines: Vec<String> = tail.lines().map(excerpt).collect();
        lines[lines.len().saturating_sub(4)..].join("\n")
    }
}
