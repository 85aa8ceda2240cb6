//! The members of a demo: starting them, stopping them, and querying their status.
//!
//! A `member: usize` is an index from 0, so member 0 is `m1`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::Client;
use synod_ctl::demo_link::{DemoMember, Overview, PROXY_NAME};
use synod_front::call::session::NAME_HEADER;
use synod_front::contract::{Cell, Contract};
use synod_front::flag_values::{Address, ConfigError};
use synod_member::config::Settings;
use synod_member::protocol::{Coordinator, ServedProtocol};
use synod_member::{Member, MemberError, Stopper};
use synod_net::{PeerSecurity, http};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::erase;
use super::faults::{Condition, Faults, WitnessCondition, name};
use super::history::{History, OWN_SESSION};
use super::hook::Hook;
use super::options::Options;
use super::ports::{Ports, url};
use super::witness;

/// The timeout of the demo's own calls to a member.
pub(super) const CALL_MAX: Duration = Duration::from_secs(2);
/// The interval at which the demo asks its members while it waits for a change.
const POLL_EVERY: Duration = Duration::from_millis(25);
/// The time for the background threads of a stopped member to release its data directory.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// How long the demo tries to make m1 the leader at its start.
const FIRST_LEADER_MAX: Duration = Duration::from_secs(3);
/// How long the demo waits at its start until its witness is in use.
const FIRST_PROTECTION_MAX: Duration = Duration::from_secs(20);

/// The header with the consistency level of a read.
pub(super) const LEVEL_HEADER: &str = "synod-consistency";

/// What a member says about itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) id: u64,
    /// The id of the member that it takes for the leader; 0 for none.
    pub(super) leader: u64,
    /// The log index up to which it has applied entries.
    pub(super) applied: u64,
    /// The revision of its store.
    pub(super) revision: i64,
    /// Whether it believes that it can reach a quorum.
    pub(super) has_quorum: bool,
}

/// Whether a member runs. Members are threads of the demo's process.
enum Process {
    Running { stopper: Stopper, ended: JoinHandle<()> },
    Stopped { may_start_at: Instant },
}

/// A running proxy. It stops when `stop` is set or dropped.
struct Proxy {
    stop: watch::Sender<bool>,
    ended: JoinHandle<Result<(), ConfigError>>,
}

/// The members, with all that they share.
pub(super) struct Cluster {
    pub(super) protocol: &'static ServedProtocol,
    pub(super) contract: Contract,
    pub(super) directory: PathBuf,
    pub(super) ports: Ports,
    pub(super) faults: watch::Sender<Faults>,
    pub(super) history: Arc<Mutex<History>>,
    settings: Vec<Settings>,
    processes: Mutex<Vec<Process>>,
    proxy: Mutex<Option<Proxy>>,
    /// Carries the error of a member that has failed to `failed`, where `failure` waits for it.
    failures: mpsc::UnboundedSender<MemberError>,
    failed: tokio::sync::Mutex<mpsc::UnboundedReceiver<MemberError>>,
}

impl Cluster {
    /// Prepares the members, but does not start them.
    pub(super) fn new(
        options: &Options,
        protocol: &'static ServedProtocol,
        directory: &Path,
        ports: Ports,
    ) -> Result<Cluster> {
        let count = ports.clients.len();
        let settings =
            (0..count).map(|member| options.settings(protocol, directory, &ports, member));
        let mut settings: Vec<Settings> = settings.collect::<Result<_>>()?;
        let quorum = count - (protocol.row.losses_max)(count);
        let faults = watch::Sender::new(Faults::none(count, quorum));
        if options.witness {
            faults.send_modify(|faults| faults.witness = Some(WitnessCondition::default()));
            witness::attach(&mut settings, directory, &faults)?;
        }
        let (failures, failed) = mpsc::unbounded_channel();
        Ok(Cluster {
            protocol,
            contract: synod_member::contract::of(protocol, &settings[0].protocol_flags),
            directory: std::path::absolute(directory)?,
            ports,
            faults,
            history: Arc::default(),
            settings,
            processes: Mutex::new(
                (0..count).map(|_| Process::Stopped { may_start_at: Instant::now() }).collect(),
            ),
            proxy: Mutex::new(None),
            failures,
            failed: tokio::sync::Mutex::new(failed),
        })
    }

    pub(super) fn size(&self) -> usize {
        self.settings.len()
    }

    /// A copy of the faults that are in force.
    pub(super) fn current_faults(&self) -> Faults {
        self.faults.borrow().clone()
    }

    pub(super) fn has_leaders(&self) -> bool {
        self.protocol.row.coordinator == Coordinator::Leader
    }

    pub(super) fn has_witness(&self) -> bool {
        self.faults.borrow().witness.is_some()
    }

    /// Whether the members mine a chain of blocks.
    pub(super) fn has_chain(&self) -> bool {
        self.contract.offer.confirmations.is_some()
    }

    /// Whether a revision means the same state at every member, and always will.
    pub(super) fn has_one_order(&self) -> bool {
        self.contract.offer.revisions == Cell::Yes
    }

    /// Whether the members sign their answers, so that a proxy can compare them. Only PBFT does.
    pub(super) fn has_proxy(&self) -> bool {
        self.settings[0].protocol_flags.has("pbft-peers-keys")
    }

    /// The state that the demo sends to each command that connects to it.
    pub(super) fn overview(&self) -> Overview {
        let faults = self.current_faults();
        let describe = |member: usize| DemoMember {
            name: name(member),
            port: self.ports.clients[member],
            is_stopped: faults.members[member].is_stopped,
            is_cut: faults.is_cut(member),
            reaches: faults.reached_by(member).len(),
            lacks_quorum: faults.lacks_quorum(member),
        };
        Overview {
            protocol: self.protocol.row.name.to_owned(),
            members: (0..self.size()).map(describe).collect(),
            proxy_port: self.has_proxy().then_some(self.ports.proxy),
            sessions: self.directory.join(erase::SESSIONS),
        }
    }

    /// Starts all members and the proxy, and waits until they serve.
    pub(super) async fn start_all(&self) -> Result<()> {
        let mut starting = Vec::new();
        for member in 0..self.size() {
            starting.push(self.start(member).await);
        }
        for ready in starting {
            // An error means that the member has failed. Never return then: the caller must also
            // wait for `failure`, which has the reason.
            if ready.await.is_err() {
                return std::future::pending().await;
            }
        }
        if self.has_proxy() {
            self.start_proxy().await?;
        }
        // With a known leader, a user sees what the manual shows. Any other leader works as well.
        if self.has_leaders() && self.contract.offer.transfer == Cell::Yes {
            self.wait_until(FIRST_LEADER_MAX, async || self.hand_leadership_to_first().await).await;
        }
        if self.has_witness() {
            self.await_protection(FIRST_PROTECTION_MAX).await;
        }
        Ok(())
    }

    /// Starts a member that is stopped. The receiver resolves when the member has joined its
    /// cluster.
    pub(super) async fn start(&self, member: usize) -> oneshot::Receiver<()> {
        let may_start_at = match self.processes.lock()[member] {
            Process::Stopped { may_start_at } => may_start_at,
            Process::Running { .. } => unreachable!("only a stopped member is started"),
        };
        sleep_until(may_start_at).await;

        let mut settings = self.settings[member].clone();
        settings.serving.calls.interceptor = Some(self.hook(name(member), Some(member)));
        let mut running = Member::start(settings);
        let ready = running.take_ready().expect("the member is new");
        let stopper = running.stopper();
        let failures = self.failures.clone();
        let ended = tokio::spawn(async move {
            if let Err(error) = running.ended().await {
                // The demo may be exiting already.
                let _ = failures.send(error);
            }
        });
        self.processes.lock()[member] = Process::Running { stopper, ended };
        self.faults.send_modify(|faults| faults.members[member].is_stopped = false);
        ready
    }

    /// Stops a member without notifying its peers, and waits until it has exited. The member may be
    /// stopped already.
    pub(super) async fn stop(&self, member: usize) {
        let stopped = Process::Stopped { may_start_at: Instant::now() + RESTART_AFTER };
        let process = std::mem::replace(&mut self.processes.lock()[member], stopped);
        self.faults.send_modify(|faults| faults.members[member].is_stopped = true);
        if let Process::Running { stopper, ended } = process {
            stopper.stop();
            // The task only passes on the member's error.
            let _ = ended.await;
        }
    }

    pub(super) async fn stop_all(&self) {
        join_all((0..self.size()).map(|member| self.stop(member))).await;
    }

    /// Stops the members and the proxy, and deletes their data, their faults and the history.
    pub(super) async fn erase(&self) -> Result<()> {
        // The proxy remembers positions of the old cluster.
        let proxy = self.proxy.lock().take();
        if let Some(Proxy { stop, ended }) = proxy {
            stop.send_replace(true);
            // Its result no longer matters.
            let _ = ended.await;
        }
        self.stop_all().await;
        sleep(RESTART_AFTER).await;
        self.faults.send_modify(|faults| {
            faults.members.fill(Condition { is_stopped: true, ..Condition::default() });
            faults.witness = faults.witness.map(|_| WitnessCondition::default());
            faults.holder = None;
        });
        *self.history.lock() = History::default();
        erase::data(&self.directory, self.size())
    }

    /// Resolves when a member has ended with an error.
    pub(super) async fn failure(&self) -> MemberError {
        self.failed.lock().await.recv().await.expect("the cluster holds a sender")
    }

    /// Creates the hook that records calls under the name `server`. `member` is `None` for the
    /// proxy.
    fn hook(&self, server: String, member: Option<usize>) -> Arc<Hook> {
        let dashboard_url = format!("{}/dashboard", url(self.ports.dashboard));
        Arc::new(Hook {
            server,
            member,
            faults: self.faults.subscribe(),
            history: self.history.clone(),
            dashboard_url,
        })
    }

    /// Runs the proxy of `synod proxy` in this process.
    async fn start_proxy(&self) -> Result<()> {
        let endpoint = |port: &u16| synod_proxy::Endpoint {
            addresses: vec![socket(*port).into()],
            certified_host: None,
        };
        let settings = synod_proxy::Settings {
            endpoints: self.ports.clients.iter().map(endpoint).collect(),
            members_tls: None,
            keys: self.settings[0].protocol_flags.text("pbft-peers-keys").into(),
            listen: vec![Address::parse("proxy", &url(self.ports.proxy))?],
            clients_tls: None,
            access: self.settings[0].serving.access.clone(),
            patience: Duration::from_secs(8),
            retry: Duration::from_millis(500),
            interceptor: Some(self.hook(PROXY_NAME.to_owned(), None)),
        };
        let contract = self.contract;
        let (ready, is_ready) = oneshot::channel();
        let (stop, is_stopped) = watch::channel(false);
        let ended = tokio::spawn(async move {
            // The demo may have been interrupted meanwhile.
            let report_ready = || _ = ready.send(());
            synod_proxy::run(&settings, contract, is_stopped, report_ready).await
        });
        // A proxy does not get ready while authentication is enabled. It logs that, and the demo
        // continues without it.
        if let Ok(Err(_ended)) = timeout(CALL_MAX, is_ready).await {
            return ended.await?.map_err(|error| anyhow!("cannot start the proxy: {error}"));
        }
        *self.proxy.lock() = Some(Proxy { stop, ended });
        Ok(())
    }

    /// Returns whether all members agree that m1 is the leader. If they agree on another leader,
    /// asks that leader to transfer leadership to m1.
    async fn hand_leadership_to_first(&self) -> bool {
        let observations = self.observe_all().await;
        let everybody: Vec<usize> = (0..self.size()).collect();
        match (agreed_leader(&observations, &everybody), observations[0]) {
            (Some(0), _) => return true,
            (Some(leader), Some(first)) => {
                let request = pb::MoveLeaderRequest { target_id: first.id };
                self.call::<pb::MoveLeaderResponse>(leader, Method::MoveLeader, &request).await;
            }
            _ => {}
        }
        false
    }

    /// One call to a member; `None` if it fails for any reason.
    pub(super) async fn call<M: Message + Default>(
        &self,
        member: usize,
        method: Method,
        request: &impl Message,
    ) -> Option<M> {
        self.try_call(member, method, request).await.ok()
    }

    async fn try_call<M: Message + Default>(
        &self,
        member: usize,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        let calling = async { Ok(self.connect(member).await?.call(method, request).await?) };
        timeout(CALL_MAX, calling).await?
    }

    /// Connects to a member for the demo's own calls, which the history does not record.
    pub(super) async fn connect(&self, member: usize) -> Result<Client> {
        let metadata = vec![(NAME_HEADER.to_owned(), OWN_SESSION.to_owned())];
        Client::connect(&[socket(self.ports.clients[member])], metadata).await
    }

    /// The body of a member's HTTP page; `None` if the member does not answer.
    pub(super) async fn page(&self, member: usize, path: &str) -> Option<Vec<u8>> {
        let address = Address::from(socket(self.ports.clients[member]));
        let answer = timeout(CALL_MAX, http::get(&address, path, &PeerSecurity::default())).await;
        let (_, body) = answer.ok()?.ok()?;
        Some(body.to_vec())
    }

    /// Whether a user has enabled authentication. The demo has no login, so it cannot observe its
    /// members then.
    pub(super) async fn needs_login(&self) -> bool {
        let Some(member) = self.current_faults().select(|member| !member.is_stopped).pop() else {
            return false;
        };
        let status = self
            .try_call::<pb::StatusResponse>(member, Method::Status, &pb::StatusRequest {})
            .await;
        status.is_err_and(|error| synod_client::is_token_refusal(&error.to_string()))
    }

    /// Repeats `test` until it passes, and returns whether it did. Gives up after `patience`, or at
    /// once if authentication keeps the demo from observing its members.
    pub(super) async fn wait_until(
        &self,
        patience: Duration,
        mut test: impl AsyncFnMut() -> bool,
    ) -> bool {
        let deadline = Instant::now() + patience;
        while !test().await {
            if Instant::now() >= deadline || self.needs_login().await {
                return false;
            }
            sleep(POLL_EVERY).await;
        }
        true
    }

    /// What each member says about itself; `None` for a member that does not answer.
    pub(super) async fn observe_all(&self) -> Vec<Option<Observation>> {
        join_all((0..self.size()).map(|member| self.observe(member))).await
    }

    pub(super) async fn observe(&self, member: usize) -> Option<Observation> {
        let status: pb::StatusResponse =
            self.call(member, Method::Status, &pb::StatusRequest {}).await?;
        Some(Observation {
            id: status.header?.member_id,
            leader: status.leader,
            applied: status.raft_applied_index,
            revision: status.header?.revision,
            has_quorum: !status.errors.iter().any(|error| error.contains("no leader")),
        })
    }

    /// Whether a member answers, and all these metrics of it are 1.
    pub(super) async fn has_gauges(&self, member: usize, names: &[&str]) -> bool {
        let Some(page) = self.page(member, "/metrics").await else { return false };
        let page = String::from_utf8_lossy(&page);
        names.iter().all(|name| page.contains(&format!("\n{name} 1\n")))
    }

    /// Finds the member that leads with the witness's grant, and notes it in the faults.
    pub(super) async fn observe_holder(&self) -> Option<usize> {
        let mut holder = None;
        for member in 0..self.size() {
            if self
                .has_gauges(member, &["synod_witness_decides_alone", "etcd_server_is_leader"])
                .await
            {
                holder = Some(member);
            }
        }
        self.faults.send_modify(|faults| faults.holder = holder);
        holder
    }

    /// Waits until the witness would let either member continue alone; returns whether it does.
    pub(super) async fn await_protection(&self, patience: Duration) -> bool {
        let gauge = ["synod_witness_can_lose_member"];
        let both_agree =
            async || self.has_gauges(0, &gauge).await && self.has_gauges(1, &gauge).await;
        self.wait_until(patience, both_agree).await
    }

    /// The leader that the members on the largest side of the partition agree on, if any. The
    /// others are ignored, because a member that is cut off may still believe that it is the
    /// leader.
    pub(super) async fn leader(&self) -> Option<usize> {
        if self.has_witness() {
            self.observe_holder().await;
        }
        let faults = self.current_faults();
        let side = faults.running_on(faults.main_side());
        if !self.has_leaders() || !faults.has_quorum() {
            return None;
        }
        // A delayed member learns of a new leader late, so it is not asked unless all members are
        // delayed.
        let prompt: Vec<usize> =
            side.iter().copied().filter(|member| faults.members[*member].delay.is_zero()).collect();
        let asked = if prompt.is_empty() { &side } else { &prompt };
        let leader = agreed_leader(&self.observe_all().await, asked)?;
        side.contains(&leader).then_some(leader)
    }
}

/// The member that all of `asked` take for the leader.
fn agreed_leader(observations: &[Option<Observation>], asked: &[usize]) -> Option<usize> {
    let leader_id = observations[*asked.first()?]?.leader;
    let all_agree = asked
        .iter()
        .all(|member| observations[*member].is_some_and(|seen| seen.leader == leader_id));
    let leader =
        observations.iter().position(|seen| seen.is_some_and(|seen| seen.id == leader_id))?;
    all_agree.then_some(leader)
}

pub(super) fn socket(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}
