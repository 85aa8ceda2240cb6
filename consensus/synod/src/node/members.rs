//! Changes of the members and of the leader.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use synod_core::NodeId;
use synod_engine::{Edit, Guard, MemberChange};
use synod_net::Address;

use super::handle::Node;
use crate::{Cause, DiskStateMachine, Error, Refusal, Stop};

/// The pause before a membership change is requested again.
const CHANGE_PAUSE: Duration = Duration::from_millis(200);

/// Every membership call waits until its change is possible, for up to the request timeout, and
/// succeeds if the change was made already. So it can be repeated after any error.
impl<S: DiskStateMachine> Node<S> {
    /// Adds a node with a new ID at `host:port`, without a vote. Start it with
    /// [`Config::join`](crate::Config::join), then [promote](Node::promote) it.
    ///
    /// # Errors
    /// [`Error::Refused`] if the ID was removed, or the ID or the address belongs to another
    /// member.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.add_learner(4, "10.0.0.4:7001").await?;
    /// // On the new machine:
    /// let config = Config::join("data", "10.0.0.4:7001", ["10.0.0.1:7001"]);
    /// # Ok(()) }
    /// ```
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<(), Error> {
        let url = self.member_url(address)?;
        let is_taken = self.shared().engine.members().contains(NodeId(id))
            && self.shared().engine.addresses(NodeId(id)) != [url.clone()];
        if id == 0 || is_taken {
            return Err(Error::Refused(Refusal::IdTaken { id }));
        }
        // A learner does not change the quorum.
        self.change(
            Edit::Add { id: NodeId(id), peer_urls: vec![url.to_string()], is_learner: true },
            Guard::None,
        )
        .await
    }

    /// Gives a learner a vote, once its log and its state machine have caught up. The request timeout
    /// does not count while the learner is connected, because a large copy takes its time.
    ///
    /// # Errors
    /// [`Error::Refused`] if there is no such member, or the learner stays away.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.promote(4).await?;
    /// # Ok(()) }
    /// ```
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Promote(NodeId(id)), Guard::Quorum).await
    }

    /// Takes a voter's vote; it continues as a learner, and can be promoted again. A leader first
    /// hands over its leadership. Demoting a learner does nothing.
    ///
    /// # Errors
    /// [`Error::Refused`] as for [`Node::remove`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// // Move a vote from node 1 to the learner 4.
    /// node.promote(4).await?;
    /// node.demote(1).await?;
    /// # Ok(()) }
    /// ```
    pub async fn demote(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Demote(NodeId(id)), Guard::Quorum).await
    }

    /// Removes a member permanently; it stops when it learns of that.
    ///
    /// # Errors
    /// [`Error::Refused`] if the ID was never a member's, or no quorum would remain of connected
    /// voters whose state machines have caught up.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let members = node.status().members;
    /// if let Some(member) = members.iter().find(|member| member.address == "10.0.0.3:7001") {
    ///     node.remove(member.id).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        let shared = self.shared();
        match self.change(Edit::Remove(NodeId(id)), Guard::Quorum).await {
            Err(Error::Stopped(Stop::Removed) | Error::InDoubt { stop: Some(Stop::Removed) })
                if id == shared.config.id =>
            {
                Ok(())
            }
            Err(unknown @ Error::Refused(Refusal::NoSuchMember)) => {
                // A removed member stays in the table of members, unlike a mistyped ID.
                shared.barrier().await?;
                let is_founder = shared.config.founders.iter().any(|(founder, _)| *founder == id);
                let was_member = is_founder || shared.state.members.lock().contains_key(&id);
                if was_member { Ok(()) } else { Err(unknown) }
            }
            outcome => outcome,
        }
    }

    /// Announces a member's new `host:port` to all nodes. Start that member there with
    /// [`moved`](crate::Config::moved).
    ///
    /// # Errors
    /// [`Error::Refused`] if there is no such member, or another one has that address.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.set_address(3, "10.0.1.3:7001").await?;
    /// # Ok(()) }
    /// ```
    pub async fn set_address(&self, id: u64, address: &str) -> Result<(), Error> {
        let url = self.member_url(address)?;
        self.change(Edit::Update { id: NodeId(id), peer_urls: vec![url.to_string()] }, Guard::None)
            .await
    }

    /// Makes the voter `id` the leader.
    ///
    /// # Errors
    /// [`Error::Refused`] if this node is not the leader or `id` cannot become the leader, and
    /// [`Error::InDoubt`] if `id` does not take over.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.transfer_leadership(2).await?;
    /// # Ok(()) }
    /// ```
    pub async fn transfer_leadership(&self, id: u64) -> Result<(), Error> {
        self.shared().checked(self.shared().engine.move_leader(NodeId(id)).await).await
    }

    fn member_url(&self, address: &str) -> Result<Address, Error> {
        let config = &self.shared().config;
        let refused = |why| Error::Refused(Refusal::Address { cause: Cause::text(why) });
        let url = config.url(address).map_err(refused)?;
        if !url.is_local() && !config.may_leave_loopback() {
            return Err(refused(format!(
                "{address} is not a loopback address; start all nodes with `Config::tls`, or with \
                 `Config::insecure` if you trust the network"
            )));
        }
        Ok(url)
    }

    /// Requests a membership change until it is in force, impossible, or out of time. `guard`
    /// selects the check that protects the quorum.
    async fn change(&self, edit: Edit, guard: Guard) -> Result<(), Error> {
        let shared = self.shared();
        // As a repeat, the removal of a mistyped ID would succeed.
        let is_repeat = !matches!(edit, Edit::Remove(_));
        // The library has no separate limit for learners.
        let change = MemberChange { edit, guard, learners_max: usize::MAX, is_repeat };
        let mut deadline = shared.deadline();
        let mut is_in_doubt = false;
        let error = loop {
            let error = match shared.engine.change_members(change.clone()).await.map_err(Error::of)
            {
                Ok(()) => return Ok(()),
                Err(None) => return Err(shared.stop_in_flight().await),
                Err(Some(error)) if is_temporary(&error) => error,
                Err(Some(error)) => return Err(error),
            };
            is_in_doubt |= error.may_have_applied();
            if let (Edit::Promote(id), Error::Refused(Refusal::NotCaughtUp)) =
                (&change.edit, &error)
                && self.is_connected_to(*id)
            {
                deadline = shared.deadline();
            }
            if Instant::now() >= deadline {
                break error;
            }
            if shared.pause(CHANGE_PAUSE).await.is_err() {
                return Err(shared.stop_in_flight().await);
            }
        };
        Err(if is_in_doubt { Error::TIMED_OUT } else { error })
    }

    fn is_connected_to(&self, id: NodeId) -> bool {
        let peers = self.shared().engine.peer_numbers();
        id.0 == self.shared().config.id
            || peers.iter().any(|(peer, link)| *peer == id && link.connected.load(Relaxed))
    }
}

/// Whether a membership change that has failed like this may succeed by waiting.
fn is_temporary(error: &Error) -> bool {
    use Refusal::{NoQuorumLeft, NotCaughtUp, NotLeader};
    matches!(
        error,
        Error::Unavailable
            | Error::Busy
            | Error::InDoubt { .. }
            | Error::Refused(NotCaughtUp | NoQuorumLeft | NotLeader)
    )
}
