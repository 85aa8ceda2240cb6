//! A member's answers to processes that want to join or to scale the cluster.
//!
//! The peer port has checked their certificate. Here the cluster token is checked, and an applicant
//! is called back at the address that it claims. If the applicant answers there, the old member no
//! longer holds that address. So a member that is only cut off or paused is not replaced by a
//! process elsewhere.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use sha2::{Digest, Sha256};
use synod_core::NodeId;
use synod_front::backend::{Backend, spelled_as_known};
use synod_net::{Address, PeerSecurity};
use synod_node::{Applicant, Decline, MemberReply, MemberRequest};

use super::remote::{self, Answer, RequestError};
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
        let links = node.engine().peer_numbers();
        self.membership.levels.contains_key(&id)
            || links
                .iter()
                .any(|(peer, numbers)| *peer == id && numbers.received_bytes.load(Relaxed) > 0)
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
        let Some((token, mut request @ (MemberRequest::Join(_) | MemberRequest::Scale(_)))) =
            remote::read_request(query)
        else {
            return Err(RequestError::Other("expected a request to join or to scale".to_owned()));
        };
        // Comparing digests does not reveal the token by its timing.
        let is_own = self.token.as_ref().map(Sha256::digest) == Some(Sha256::digest(&token));
        if !is_own && !self.membership.was_founded_with(&token) {
            return Err(RequestError::WrongToken);
        }
        if let MemberRequest::Join(Applicant { peer_urls, .. }) = &mut request {
            let addresses: Result<Vec<_>, _> =
                peer_urls.iter().map(|url| Address::parse("peer-urls", url)).collect();
            let addresses = addresses.map_err(|wrong| RequestError::Other(wrong.to_string()))?;
            *peer_urls = spelled_as_known(&addresses, &node.members());
        }
        let stopping = |_| RequestError::Other("the leader is stopping".to_owned());
        match (node.engine().request(request.clone()).await.map_err(stopping)?, request) {
            // `NotReady` means that all checks have passed except for the call back.
            (MemberReply::Declined(Decline::NotReady), MemberRequest::Join(applicant)) => {
                self.call_back(&applicant).await.map_err(RequestError::Other)?;
                let verified = MemberRequest::Join(Applicant { is_verified: true, ..applicant });
                node.engine().request(verified).await.map_err(stopping)
            }
            (reply, _) => Ok(reply),
        }
    }

    /// Verifies that the applicant itself answers at each URL that it claims.
    async fn call_back(&self, applicant: &Applicant) -> Result<(), String> {
        for url in &applicant.peer_urls {
            let address = Address::parse("peer-urls", url).map_err(|wrong| wrong.to_string())?;
            match remote::ask(&address, &self.security).await {
                Answer::Waiting { id, .. } if id == applicant.id => {}
                Answer::Failed(why) => {
                    return Err(format!("the leader cannot reach this process at {url}: {why}"));
                }
                _ => return Err(format!("another process answers at {url}")),
            }
        }
        Ok(())
    }
}
