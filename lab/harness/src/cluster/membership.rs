//! Replaces a member, as an operator would: removes it, adds a new one, and starts that. If the new
//! member was added as a learner, it is then promoted to a voter. A read replica joins in the same
//! way, but is not promoted.
//!
//! Other faults continue meanwhile, so any call can fail or time out, and may still take effect.
//! So no step trusts a response. It reads the member list, and repeats its request until the list
//! shows the result.
//!
//! The test supervises the members on another thread, and takes an exit for a crash. But a removed
//! member exits, and so does a new one that cannot reach its peers. So each step sets the member's
//! `Stage`, which tells the supervision what to expect and when to start the new member.

use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use prost::Message;
use synod_api::{Method, etcdserverpb as pb};

use super::client::{Client, Failure};
use super::members::{Cluster, Stage};
use super::requests::get;

/// The timeout for reading the member list or a key. It is short, so that a member that is cut off
/// does not hold up the change.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a request that changes the members. It is longer than the servers' own timeout,
/// so that a slow change is not requested twice.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two attempts at a step. A member that is down refuses at once, and without a
/// pause the step would spin.
const PAUSE_BETWEEN_ATTEMPTS: Duration = Duration::from_millis(50);

/// The role in which a new member is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinAs {
    /// It counts towards the quorum at once, even before it has started.
    Voter,
    /// It has no vote at first, and is promoted when it has caught up.
    Learner,
    /// It stays a learner, and serves clients.
    ReadReplica,
}

impl JoinAs {
    pub(super) fn name(self) -> &'static str {
        match self {
            JoinAs::Voter => "voter",
            JoinAs::Learner => "learner",
            JoinAs::ReadReplica => "read replica",
        }
    }
}

/// The result of one attempt at a step.
enum Progress {
    Done,
    /// A request was accepted, and the next attempt will look for its result.
    Requested,
}

/// The replacement or addition of one member. Another thread must [supervise](Cluster::supervise)
/// the cluster meanwhile, because that starts the new member.
pub(super) struct MembershipChange<'a> {
    pub(super) cluster: &'a Cluster,
    /// The number of the new member. A successor takes over the number of the member that it
    /// replaces, so until the removal is done this is the old member.
    pub(super) number: usize,
    pub(super) join_as: JoinAs,
    /// The current step with its last error, for the report if it never completes.
    pub(super) status: &'a Mutex<String>,
    /// Asked before each attempt. A step has no time limit of its own.
    pub(super) is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

impl MembershipChange<'_> {
    /// Removes the old member and adds its successor. Returns when that serves reads.
    ///
    /// # Errors
    /// If it is cancelled, or there are no ports for the new member.
    pub(super) fn replace(&self) -> Result<()> {
        let client = &mut Client::new()?;
        // The stage comes before the request, because the member may exit before any response.
        self.cluster.set_stage(self.number, Stage::Leaving);
        self.request_until_listed(client, "removing", Method::MemberRemove, |listed| {
            // The removal is done once the list no longer has the member.
            listed.map(|member| pb::MemberRemoveRequest { id: member.id })
        })?;
        self.cluster.create_successor(self.number)?;
        self.join(client)
    }

    /// Adds the new member. Returns when it has its final role and serves reads.
    ///
    /// # Errors
    /// If it is cancelled.
    pub(super) fn join(&self, client: &mut Client) -> Result<()> {
        let MembershipChange { cluster, number, .. } = *self;
        let add = pb::MemberAddRequest {
            peer_urls: vec![cluster.peer_url(number)],
            is_learner: self.join_as != JoinAs::Voter,
        };
        self.request_until_listed(client, "adding", Method::MemberAdd, |listed| match listed {
            Some(_) => None,
            None => Some(add.clone()),
        })?;
        // The cluster now knows the new member, so the supervision may start it.
        cluster.set_stage(number, Stage::Joining);

        // The cluster refuses a promotion until the learner has caught up, so the request is
        // repeated. A member that was added as a voter is not listed as a learner, and passes this
        // step at once.
        if self.join_as != JoinAs::ReadReplica {
            self.request_until_listed(client, "promoting", Method::MemberPromote, |listed| {
                let learner = listed.filter(|member| member.is_learner)?;
                Some(pb::MemberPromoteRequest { id: learner.id })
            })?;
        }

        // A listed member may still be failing to join, and exit. It has joined once it serves a
        // read of any key, so this step asks the new member itself.
        self.repeat("reading from", |_other_member| {
            let timeout = READ_TIMEOUT * cluster.timeout_factor;
            let endpoint = cluster.endpoint(number);
            client.call::<pb::RangeResponse>(endpoint, Method::Range, &get("ready"), timeout)?;
            Ok(Progress::Done)
        })?;
        // From now on, an exit of the member counts as a crash.
        cluster.set_stage(number, Stage::Established);
        Ok(())
    }

    /// Repeats a request until the member list shows its result.
    ///
    /// `needed_request` gets this member's entry in the list, if there is one. It returns the
    /// request to send, or `None` if the list is as it should be.
    fn request_until_listed<R: Message>(
        &self,
        client: &mut Client,
        step: &str,
        method: Method,
        needed_request: impl Fn(Option<&pb::Member>) -> Option<R>,
    ) -> Result<()> {
        // A member has no name in the list before it has started, so its URL identifies it.
        let url = self.cluster.peer_url(self.number);
        self.repeat(step, |other| {
            let members = list(client, self.cluster, other)?;
            let entry = members.iter().find(|member| member.peer_urls.contains(&url));
            let Some(request) = needed_request(entry) else { return Ok(Progress::Done) };
            let timeout = CHANGE_TIMEOUT * self.cluster.timeout_factor;
            // `()` ignores the content of the response, because only the next list counts.
            client.call::<()>(self.cluster.endpoint(other), method, &request, timeout)?;
            Ok(Progress::Requested)
        })
    }

    /// Calls `attempt` until it is done. It gets the numbers of the other members in turn, because
    /// any of them may be down or cut off. The changing member is left out: it is being removed, or
    /// may not have started yet.
    fn repeat(
        &self,
        step: &str,
        mut attempt: impl FnMut(usize) -> Result<Progress, Failure>,
    ) -> Result<()> {
        let step = format!("{step} {}", self.cluster.name(self.number));
        self.status.lock().clone_from(&step);
        let others = (0..self.cluster.size()).filter(|other| *other != self.number);
        // There is always another member, so this loop ends only by success or cancellation.
        for other in others.cycle() {
            anyhow::ensure!(!(self.is_cancelled)(), "the run has ended");
            match attempt(other) {
                Ok(Progress::Done) => break,
                Ok(Progress::Requested) => {}
                Err(failure) => *self.status.lock() = format!("{step}: {failure}"),
            }
            std::thread::sleep(PAUSE_BETWEEN_ATTEMPTS);
        }
        Ok(())
    }
}

/// Asks `member` for the member list. The read is linearizable, because a stale list could make a
/// step end too early or repeat its request.
pub(super) fn list(
    client: &mut Client,
    cluster: &Cluster,
    member: usize,
) -> Result<Vec<pb::Member>, Failure> {
    let request = pb::MemberListRequest { linearizable: true };
    let timeout = READ_TIMEOUT * cluster.timeout_factor;
    let response: pb::MemberListResponse =
        client.call(cluster.endpoint(member), Method::MemberList, &request, timeout)?;
    Ok(response.members)
}
