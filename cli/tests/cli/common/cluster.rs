//! The rig's clusters and members, with methods that panic on errors.

use std::ops::Deref;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::Arc;

use serde_json::{Value, json};
use synod_rig::{Builder, Program};

use super::client::Client;
use super::log::complete_log;
use super::process::{SYNOD, ended};
use super::wait::{eventually, until};

/// For tests that an unplanned election would fail. The default failure detector stays in use, but
/// allows a silence of at least 600 ms instead of 300 ms, which a busy machine may need.
pub(crate) const SLOW_HEARTBEAT: &str = "--heartbeat-interval=200";

/// The lines of each member's log that a failed test prints.
const LOG_LINES: usize = 40;

/// Ports that nobody else gets. Connections to them are refused until a server listens there.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    synod_rig::free_ports(count).expect("free ports")
}

/// The network of a cluster.
#[derive(Clone, Copy)]
pub(crate) enum Profile {
    Loopback,
    /// Loopback, with links that can be cut.
    Relayed,
    /// See [`synod_rig::slow`].
    Slow,
}

impl Profile {
    /// The profile of tests that name none: loopback, unless `SYNOD_SLOW` is set.
    fn from_environment() -> Profile {
        if std::env::var_os("SYNOD_SLOW").is_some() { Profile::Slow } else { Profile::Loopback }
    }
}

/// A cluster of processes, in a temporary directory.
pub(crate) struct Cluster {
    rig: synod_rig::Cluster,
    pub(crate) members: Vec<Member>,
}

impl Cluster {
    /// Starts `count` members and waits until all serve.
    #[track_caller]
    pub(crate) fn start(count: usize, flags: &[&str]) -> Cluster {
        Cluster::start_in(Profile::from_environment(), count, flags)
    }

    /// [`Cluster::start`] in this profile.
    #[track_caller]
    pub(crate) fn start_in(profile: Profile, count: usize, flags: &[&str]) -> Cluster {
        let cluster = Cluster::prepare_in(profile, count, flags);
        cluster.start_all();
        cluster.await_ready();
        cluster
    }

    /// Prepares a cluster without starting it.
    pub(crate) fn prepare(count: usize, flags: &[&str]) -> Cluster {
        Cluster::prepare_in(Profile::from_environment(), count, flags)
    }

    /// [`Cluster::prepare`] in this profile.
    pub(crate) fn prepare_in(profile: Profile, count: usize, flags: &[&str]) -> Cluster {
        Cluster::create(profile, Program::synod(SYNOD).with_flags(flags), count)
    }

    /// Prepares a cluster of any program.
    pub(crate) fn of(program: Program, count: usize) -> Cluster {
        Cluster::create(Profile::from_environment(), program, count)
    }

    /// Prepares a cluster on loopback, with settings of the rig that no profile has.
    pub(crate) fn prepare_with(
        count: usize,
        flags: &[&str],
        settings: impl FnOnce(Builder) -> Builder,
    ) -> Cluster {
        Cluster::build(Program::synod(SYNOD).with_flags(flags), count, settings)
    }

    fn create(profile: Profile, program: Program, count: usize) -> Cluster {
        Cluster::build(program, count, |builder| match profile {
            Profile::Loopback => builder,
            Profile::Relayed => builder.relayed(Default::default()),
            Profile::Slow => builder.slow(),
        })
    }

    fn build(program: Program, count: usize, settings: impl FnOnce(Builder) -> Builder) -> Cluster {
        // The tests of one process share this limit, and some open thousands of connections.
        synod_server::descriptors::reserve();

        let program = program.without_env("SYNOD_LOG");
        let builder = settings(synod_rig::Cluster::builder(&program, count));
        let rig = builder.prepare().expect("a cluster");
        let members = rig.members().into_iter().map(Member::new).collect();
        Cluster { rig, members }
    }

    pub(crate) fn rig(&self) -> &synod_rig::Cluster {
        &self.rig
    }

    /// Runs `synod` as a client of a member; returns whether it succeeded, and its output.
    #[track_caller]
    pub(crate) fn try_client(&self, member: usize, words: &[&str]) -> (bool, String) {
        let mut command = self.rig.client_command(SYNOD);
        command.args(["--endpoints", &self.members[member].client_url]);
        if let Some(certificate) = self.rig.certificate() {
            command.args(certificate.client_flags());
        }
        let (status, output) = ended(command.args(words));
        (status.success(), output)
    }

    /// [`Cluster::try_client`] for a command that must succeed; returns its output.
    #[track_caller]
    pub(crate) fn run_client(&self, member: usize, words: &[&str]) -> String {
        let (has_succeeded, output) = self.try_client(member, words);
        assert!(has_succeeded, "{words:?}: {output}");
        output
    }

    /// Saves a snapshot of the first member, and returns its path.
    #[track_caller]
    pub(crate) fn save_snapshot(&self) -> String {
        let file = self.directory().join("backup.db").display().to_string();
        self.run_client(0, &["snapshot", "save", &file]);
        file
    }

    /// Prepares one more member with the cluster's flags; returns its number. The cluster is not
    /// told of it.
    pub(crate) fn prepare_member(&mut self) -> usize {
        self.members.push(Member::new(self.rig.add_member().expect("a member")));
        self.members.len() - 1
    }

    /// The directory with the members' data and logs; tests may put their own files there.
    pub(crate) fn directory(&self) -> &Path {
        self.rig.directory()
    }

    /// `host:port` of every member, separated by commas.
    pub(crate) fn endpoints(&self) -> String {
        self.members.iter().map(Member::endpoint).collect::<Vec<_>>().join(",")
    }

    /// Starts the members that are not running, without waiting for them.
    #[track_caller]
    pub(crate) fn start_all(&self) {
        self.rig.start_all().expect("the members start");
    }

    pub(crate) fn kill_all(&self) {
        self.rig.kill_all();
    }

    /// Waits until every running member answers a linearizable read.
    #[track_caller]
    pub(crate) fn await_ready(&self) {
        self.rig.await_ready().expect("the members serve");
    }

    /// Starts a stopped member, and waits until all running ones serve.
    #[track_caller]
    pub(crate) fn revive(&self, member: usize) {
        self.members[member].start();
        self.await_ready();
    }

    /// The running member that says that it is the leader.
    pub(crate) fn leader(&self) -> Option<usize> {
        self.rig.leader()
    }

    #[track_caller]
    pub(crate) fn await_leader(&self) -> usize {
        self.rig.await_leader().expect("a leader")
    }

    /// The HashKV at a revision, once all members have reached it. They must agree.
    #[track_caller]
    pub(crate) fn hash(&self, revision: i64) -> Value {
        let request = json!({ "revision": revision });
        let hash_of = |member: &Member| {
            let call = || member.client().call("/v3/maintenance/hashkv", &request).ok();
            eventually("a member has caught up", call)["hash"].take()
        };
        let mut hashes: Vec<Value> = self.members.iter().map(hash_of).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "the members disagree: {hashes:?}");
        hashes.remove(0)
    }
}

impl Drop for Cluster {
    /// The directory is deleted with the cluster, so a failed test prints what its members logged.
    fn drop(&mut self) {
        if std::thread::panicking() {
            for member in &self.members {
                let log = member.log_tail(LOG_LINES);
                eprintln!("the log of {} ends with:\n{log}", member.name);
            }
        }
    }
}

/// A member of a [`Cluster`]. Its name, data directory and flags are those of the rig's member.
pub(crate) struct Member {
    rig: Arc<synod_rig::Member>,
    /// The client port.
    pub(crate) client: u16,
    /// The peer port.
    pub(crate) peer: u16,
}

impl Deref for Member {
    type Target = synod_rig::Member;

    fn deref(&self) -> &synod_rig::Member {
        &self.rig
    }
}

impl Member {
    fn new(rig: Arc<synod_rig::Member>) -> Member {
        Member { client: rig.client.port(), peer: rig.peer.port(), rig }
    }

    /// `host:port` of the client port.
    pub(crate) fn endpoint(&self) -> String {
        self.rig.client.to_string()
    }

    pub(crate) fn client(&self) -> Client {
        Client::patient(self.rig.http())
    }

    /// A sample of the metrics page, by its name with labels.
    pub(crate) fn metric(&self, name: &str) -> Option<u64> {
        self.client().metric(name).ok()?.map(|value| value as u64)
    }

    /// Starts the process, without waiting for it; its output is appended to its log.
    #[track_caller]
    pub(crate) fn start(&self) {
        self.rig.start().expect("the member starts");
    }

    /// Starts the process with an additional flag, which also applies to later starts.
    #[track_caller]
    pub(crate) fn start_with(&self, flag: &str) {
        self.rig.add_flags([flag]);
        self.start();
    }

    /// Runs the process with an additional flag until it exits; returns its status and output.
    #[track_caller]
    pub(crate) fn run_to_the_end(&self, flag: &str) -> (ExitStatus, String) {
        ended(self.rig.command().arg(flag))
    }

    /// Runs a command of `synod` that must succeed, on the member's machine.
    #[track_caller]
    pub(crate) fn run(&self, words: &[&str]) {
        let (status, output) = ended(self.rig.local_command(SYNOD).args(words));
        assert!(status.success(), "{words:?}: {output}");
    }

    pub(crate) fn kill(&self) {
        self.rig.kill();
    }

    /// Suspends the process, like a machine that hangs; returns once the signal has taken effect.
    #[track_caller]
    pub(crate) fn pause(&self) {
        self.rig.pause();
        let path = format!("/proc/{}/stat", self.id());
        until("the member is suspended", || {
            std::fs::read_to_string(&path).ok().is_none_or(|state| state.contains(") T "))
        });
    }

    /// Stops the process gracefully; returns its exit status.
    #[track_caller]
    pub(crate) fn terminate(&self) -> ExitStatus {
        self.rig.terminate().expect("the member stops")
    }

    /// Waits until the process exits by itself.
    #[track_caller]
    pub(crate) fn await_exit(&self) -> ExitStatus {
        self.rig.await_exit().expect("the member exits")
    }

    /// All that the member has logged before this call. It must serve clients, or have exited.
    #[track_caller]
    pub(crate) fn log(&self) -> String {
        complete_log(self.rig.pid(), || self.rig.http(), || self.rig.log())
    }

    /// The lines that are written by now; the latest may be missing. It is for polling.
    pub(crate) fn log_so_far(&self) -> String {
        self.rig.log()
    }

    /// Waits until the log contains a text.
    #[track_caller]
    pub(crate) fn await_log(&self, text: &str) {
        until(&format!("{} logs '{text}'", self.name), || self.log_so_far().contains(text));
    }

    /// The process ID.
    #[track_caller]
    pub(crate) fn id(&self) -> u32 {
        self.rig.pid().expect("the member runs")
    }
}
