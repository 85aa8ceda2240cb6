//! The members of one run, and the test's own calls to them, which bypass the relay.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use prost::Message;
use synod_api::{Method, etcdserverpb as pb};
use synod_client::{CallError, Client};
use synod_rig::{Cluster, Latency, Program, WAIT_MAX};

use crate::event::LeaseId;

/// The only key that the test writes. It lies outside the usual prefixes, because the program could
/// not parse its value.
const OWN_KEY: &str = "~synod-test-client";

/// The writes that advance the revision. A compaction at the last one must remove a revision that
/// the program has not seen, which takes at least two.
const OWN_WRITES: usize = 3;

/// The name and the password of the user as which the test calls, if `--setup` enables authentication.
const OWN_USER: &str = "synod-test-client";

const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Store {
    pub(crate) cluster: Cluster,
    /// The member that the program reaches first. If there are several, it is a follower.
    pub(crate) program_member: usize,
    /// The member that the test calls.
    pub(crate) healthy_member: usize,
    /// The header with the test's token. It is kept, because a cut-off member allows no login.
    credentials: Mutex<Vec<(String, String)>>,
}

impl Store {
    /// Starts a member for each address, and blocks until all serve. The addresses are the relay's,
    /// because a client that discovers the members must not find a way around the relay.
    pub(crate) fn start(advertised: &[SocketAddr], logs: &Path) -> Result<Store> {
        let executable = std::env::current_exe().context("cannot find the synod executable")?;
        let program = Program::synod(executable);
        let size = advertised.len();
        let mut builder = Cluster::builder(&program, size).logs(logs);
        if size > 1 {
            builder = builder.relayed(Latency::default());
        }
        let cluster = builder.prepare()?;
        for (member, address) in cluster.members().iter().zip(advertised) {
            // The passwords protect nothing, and a slow hash would delay every login.
            let cheap_hashes = "--bcrypt-cost=4".to_owned();
            member.add_flags([format!("--advertise-client-urls=http://{address}"), cheap_hashes]);
        }
        cluster.start_all()?;
        cluster.await_ready()?;
        let leader = cluster.await_leader()?;
        Ok(Store {
            cluster,
            program_member: (leader + 1) % size,
            healthy_member: leader,
            credentials: Mutex::default(),
        })
    }

    /// Waits until every member lists the client URLs of all. A member is healthy before it has
    /// published them, and a program that discovers the members would miss it.
    pub(crate) async fn await_client_urls(&self) -> Result<()> {
        let request = pb::MemberListRequest { linearizable: false };
        let deadline = Instant::now() + WAIT_MAX;
        for member in 0..self.cluster.size() {
            loop {
                let list: pb::MemberListResponse =
                    self.call(member, Method::MemberList, &request).await?;
                if list.members.iter().all(|listed| !listed.client_urls.is_empty()) {
                    break;
                }
                ensure!(!synod_rig::interrupted(), "interrupted");
                ensure!(Instant::now() < deadline, "a member has not published its client URLs");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Adds the test's user, while that needs no permission.
    pub(crate) async fn add_own_user(&self) -> Result<()> {
        let (name, password) = (OWN_USER.into(), OWN_USER.into());
        let user = pb::AuthUserAddRequest { name, password, ..Default::default() };
        match self.call(self.healthy_member, Method::UserAdd, &user).await {
            // An attempt that timed out may have been applied.
            Err(error) if format!("{error:#}").contains("already exists") => {}
            result => result?,
        }
        let grant = pb::AuthUserGrantRoleRequest { user: OWN_USER.into(), role: "root".into() };
        self.call(self.healthy_member, Method::UserGrantRole, &grant).await
    }

    /// Makes the store forget all tokens, as if their TTL had passed. No client may be connected,
    /// because authentication is disabled for a moment.
    pub(crate) async fn expire_tokens(&self) -> Result<()> {
        let member = self.healthy_member;
        self.call::<()>(member, Method::AuthDisable, &pb::AuthDisableRequest {}).await?;
        self.call(member, Method::AuthEnable, &pb::AuthEnableRequest {}).await
    }

    /// Cuts a member off from the others.
    pub(crate) fn cut_off(&mut self, member: usize) {
        self.cluster.isolate(member);
        if self.healthy_member == member {
            self.healthy_member = (member + 1) % self.cluster.size();
        }
    }

    /// Fails if a member has exited: the program must not be blamed for that.
    pub(crate) fn check_members(&self) -> Result<()> {
        for member in self.cluster.members() {
            if let Some(status) = member.take_exit() {
                bail!("the store has exited ({status}); see {}", member.log_file.display());
            }
        }
        Ok(())
    }

    /// Writes the test's own key a few times, and returns the last revision.
    pub(crate) async fn advance_revision(&self) -> Result<i64> {
        let request = pb::PutRequest { key: OWN_KEY.into(), ..Default::default() };
        let mut response = pb::PutResponse::default();
        for _ in 0..OWN_WRITES {
            response = self.call(self.healthy_member, Method::Put, &request).await?;
        }
        Ok(response.header.unwrap_or_default().revision)
    }

    pub(crate) async fn compact(&self, revision: i64) -> Result<()> {
        let request = pb::CompactionRequest { revision, physical: true };
        self.call(self.healthy_member, Method::Compact, &request).await
    }

    /// The TTLs and keys of a lease. Its `granted_ttl` is 0 once the lease has ended.
    pub(crate) async fn lease(&self, lease: LeaseId) -> Result<pb::LeaseTimeToLiveResponse> {
        let request = pb::LeaseTimeToLiveRequest { id: lease.0, keys: true };
        self.call(self.healthy_member, Method::LeaseTimeToLive, &request).await
    }

    /// Revokes a lease, unless it has just ended.
    pub(crate) async fn revoke(&self, lease: LeaseId) -> Result<()> {
        let request = pb::LeaseRevokeRequest { id: lease.0 };
        let result = self.call(self.healthy_member, Method::LeaseRevoke, &request).await;
        if self.lease(lease).await?.granted_ttl == 0 { Ok(()) } else { result }
    }

    pub(crate) async fn has_leader(&self, member: usize) -> Result<bool> {
        let request = pb::StatusRequest {};
        let status: pb::StatusResponse = self.call(member, Method::Status, &request).await?;
        Ok(status.leader != 0)
    }

    /// Calls a member, and retries while it is unavailable, as during an election. It logs in if the
    /// member asks for that.
    async fn call<Response: Message + Default>(
        &self,
        member: usize,
        method: Method,
        request: &impl Message,
    ) -> Result<Response> {
        let attempts = async {
            let address = self.cluster.member(member).client;
            let credentials = self.credentials.lock().clone();
            let mut client = Client::connect(&[address], credentials).await?;
            loop {
                match client.call(method, request).await {
                    Err(error) if is_unavailable(&error) => {}
                    Err(CallError::Refused(text)) if synod_client::is_token_refusal(&text) => {
                        match self.log_in(&mut client).await {
                            Ok(()) => continue,
                            Err(error) if is_unavailable(&error) => {}
                            Err(error) => return Err(error.into()),
                        }
                    }
                    result => return Ok(result?),
                }
                ensure!(!synod_rig::interrupted(), "interrupted");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        let result = tokio::time::timeout(WAIT_MAX, attempts).await.context("timed out").flatten();
        result.with_context(|| format!("the test's own {} request failed", method.name()))
    }

    async fn log_in(&self, client: &mut Client) -> Result<(), CallError> {
        let login = pb::AuthenticateRequest { name: OWN_USER.into(), password: OWN_USER.into() };
        let response: pb::AuthenticateResponse = client.call(Method::Authenticate, &login).await?;
        let credentials = vec![("token".to_owned(), response.token)];
        client.set_metadata(credentials.clone());
        *self.credentials.lock() = credentials;
        Ok(())
    }
}

fn is_unavailable(error: &CallError) -> bool {
    matches!(error, CallError::Refused(text) if text.ends_with("(gRPC code 14)"))
}
