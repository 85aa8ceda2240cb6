//! A member's answers to processes that want to join or to scale the cluster.
//!
//! The peer port has checked their certificate. Here the cluster token is checked.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use synod_core::NodeId;
use synod_engine::joining::admission;
use synod_engine::joining::remote::{self, RequestError};
use synod_front::audit::AuditLine;
use synod_net::PeerSecurity;
use synod_node::{MemberReply, MemberRequest};

use crate::config::Settings;
use crate::identity_file::Membership;
use crate::node::Handle;
use crate::node::cluster_page::RESTORE_FILE;

/// Checks requests to join or to scale, and passes them to the engine.
pub(crate) struct JoinHandler {
    /// The identity as of this start.
    membership: Membership,
    /// `--initial-cluster-token`, if it is set. A restored cluster may have been created with
    /// another.
    token: Option<String>,
    security: Arc<PeerSecurity>,
    /// The name of the state that `--restore-url` has restored, for peers that must restore the
    /// same state.
    pub(crate) restored_from: Option<String>,
}

impl JoinHandler {
    #[expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]
    pub(crate) fn new(
        settings: &Settings,
        membership: &Membership,
        security: &Arc<PeerSecurity>,
    ) -> JoinHandler {
        let token =
            settings.founding.is_token_given.then(|| settings.founding.cluster.token.clone());
        let restored_from = std::fs::read_to_string(membership.paths.state.join(RESTORE_FILE)).ok();
        JoinHandler {
            membership: membership.clone(),
            token,
            security: security.clone(),
            restored_from,
        }
    }

    /// Whether the member `id` has ever talked to this one: in this run, or in an earlier run that
    /// has stored its feature level. It may have voted then, even if it never published its name.
    pub(crate) fn has_met(&self, node: &Handle, id: NodeId) -> bool {
        self.membership.levels.contains_key(&id) || node.engine().has_heard_from(id)
    }

    /// Returns whether this member is still catching up after a restart, so that its list of
    /// members may be outdated.
    pub(crate) fn is_replaying(&self, node: &Handle) -> bool {
        self.membership.was_known && !node.engine().signals().borrow().is_open
    }

    pub(crate) fn is_restored(&self) -> bool {
        self.membership.is_restored()
    }

    /// The body of the response to a request with this query.
    pub(crate) async fn answer(self: Arc<Self>, node: Handle, query: String) -> String {
        remote::write_reply(self.decide(&node, &query).await)
    }

    async fn decide(&self, node: &Handle, query: &str) -> Result<MemberReply, RequestError> {
        let Some((token, request @ (MemberRequest::Join(_) | MemberRequest::Scale(_)))) =
            remote::read_request(query)
        else {
            return Err(RequestError::Other("expected a request to join or to scale".to_owned()));
        };
        // Comparing digests does not reveal the token by its timing.
        let is_own = self.token.as_ref().map(Sha256::digest) == Some(Sha256::digest(&token));
        if !is_own && !self.membership.was_founded_with(&token) {
            return Err(RequestError::WrongToken);
        }
        let reply = admission::decide(node.engine(), request.clone(), &self.security).await?;
        // The request is repeated until it gets this reply.
        if let (MemberRequest::Scale(urls), MemberReply::Changed) = (&request, &reply) {
            AuditLine::new("members scaled").with_peer_urls(urls).by_peer().log();
        }
        Ok(reply)
    }
}
