//! Requests to the peer ports from a process that is not a member.

use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;
use synod_core::{NodeId, Wire};
use synod_net::http::{Connection, Request};
use synod_net::{Address, MEMBERSHIP_PATH, PeerSecurity};
use synod_node::{MemberReply, MemberRequest};

use super::page::{self, CLUSTER_PAGE, ListedMember, Page};
use super::question::{Outcome, QUESTION_STEP_MAX, fetch};

/// The page of a library node that says whether a node has run before. Nodes of other releases
/// request it with the query `cluster=C&id=N` and compare the body with `true`, so path, query and
/// body must never change.
pub const STARTED_PAGE: &str = "/synod/started";

/// How long the leader may take to answer a process that is not a member, which includes calling
/// that process back. The process then asks again.
const REPLY_MAX: Duration = Duration::from_secs(30);
/// How the leader refuses a request with another token. Other releases compare this text byte for
/// byte, and stop retrying when they receive it, so it must never change. Operators read
/// [`RequestError::WrongToken`] instead.
const WRONG_TOKEN_WIRE_TEXT: &str = "--initial-cluster-token is not the token of this cluster";

/// Why a request to join or to scale got no reply. The `Display` text is for operators, and may be
/// reworded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request has another token than the cluster, so a retry cannot succeed.
    #[error("--initial-cluster-token is not the token of this cluster")]
    WrongToken,
    /// Any other failure. The requester only shows this text, and retries.
    #[error("{0}")]
    Other(String),
}

/// What answers at a peer URL.
#[derive(Clone, Debug)]
pub enum Occupant {
    /// A running member.
    Member(Page),
    /// A process without data.
    Waiting {
        /// The ID that the process applies with.
        id: NodeId,
        /// The cluster that the process would create; `None` if it may only join.
        creates: Option<u64>,
    },
    /// A member of etcd, of this version.
    Etcd(String),
}

/// What a process without data serves in place of a description of its cluster: see
/// [`Occupant::Waiting`]. The leader verifies by the ID who holds the address.
pub fn waiting_page(id: NodeId, creates: Option<u64>) -> String {
    serde_json::json!({ "applicant": id.0, "creates": creates }).to_string()
}

/// Asks who is at a peer URL.
pub async fn ask(address: &Address, security: &PeerSecurity) -> Outcome<Occupant> {
    let outcome = fetch(address, CLUSTER_PAGE, security, QUESTION_STEP_MAX).await;
    if outcome == Outcome::Answer(None) {
        let version = fetch(address, "/version", security, QUESTION_STEP_MAX).await;
        if let Some(version) = version.answer().ok().flatten().as_deref().and_then(etcd_version) {
            return Outcome::Answer(Occupant::Etcd(version));
        }
    }
    outcome.and_then(|body| match body.as_deref().map(read_occupant) {
        Some(Some(occupant)) => Outcome::Answer(occupant),
        Some(None) => Outcome::Absent("its description of the cluster is invalid".to_owned()),
        None => Outcome::Absent("it is not a member of a Synod cluster".to_owned()),
    })
}

/// Asks a library node of `cluster` whether the member `id` has run, and returns a description with
/// only that member. Unlike [`ask`], it works with every release, and covers removed members.
pub async fn ask_started(
    address: &Address,
    cluster: u64,
    id: NodeId,
    security: &PeerSecurity,
) -> Outcome<Occupant> {
    let path = format!("{STARTED_PAGE}?cluster={cluster}&id={}", id.0);
    fetch(address, &path, security, QUESTION_STEP_MAX).await.and_then(|body| {
        let Some(body) = body else {
            return Outcome::Absent("it is not a node of this cluster".to_owned());
        };
        let members = vec![ListedMember { id, started: body == "true", ..ListedMember::default() }];
        Outcome::Answer(Occupant::Member(Page { cluster, members, ..Page::default() }))
    })
}

fn read_occupant(body: &str) -> Option<Occupant> {
    if let Some(page) = page::parse(body) {
        return Some(Occupant::Member(page));
    }
    let value: Value = serde_json::from_str(body).ok()?;
    let id = NodeId(value["applicant"].as_u64()?);
    Some(Occupant::Waiting { id, creates: value["creates"].as_u64() })
}

fn etcd_version(body: &str) -> Option<String> {
    let value: Value = serde_json::from_str(body).ok()?;
    Some(value["etcdserver"].as_str()?.to_owned())
}

/// Sends a request to the leader.
///
/// # Errors
/// If the leader cannot be reached, or refuses the request.
pub async fn post(
    leader: &Address,
    token: &str,
    request: &MemberRequest,
    security: &PeerSecurity,
) -> Result<MemberReply, RequestError> {
    let target =
        format!("{MEMBERSHIP_PATH}?{}&{}", hex::encode(token), hex::encode(request.to_bytes()));
    let request = Request::post(target)
        .body(Bytes::new())
        .map_err(|error| RequestError::Other(error.to_string()))?;
    let exchange =
        async { Connection::open(leader, security, REPLY_MAX).await?.send(request).await };
    let response =
        exchange.await.map_err(|error| RequestError::Other(format!("{leader}: {error}")))?;
    read_reply(response.body())
}

/// The outcome in a body that [`write_reply`] wrote.
fn read_reply(body: &[u8]) -> Result<MemberReply, RequestError> {
    let value: Value = serde_json::from_slice(body).unwrap_or_default();
    if let Some(Ok(bytes)) = value["reply"].as_str().map(hex::decode)
        && let Ok(reply) = MemberReply::decode_all(bytes.into())
    {
        return Ok(reply);
    }
    match value["error"].as_str() {
        Some(WRONG_TOKEN_WIRE_TEXT) => Err(RequestError::WrongToken),
        Some(text) => Err(RequestError::Other(text.to_owned())),
        None => Err(RequestError::Other("the leader's answer is invalid".to_owned())),
    }
}

/// The token and the request in the query of [`post`].
pub fn read_request(query: &str) -> Option<(String, MemberRequest)> {
    let (token, request) = query.split_once('&')?;
    Some((
        String::from_utf8(hex::decode(token).ok()?).ok()?,
        MemberRequest::decode_all(hex::decode(request).ok()?.into()).ok()?,
    ))
}

/// The body of the response to [`post`].
pub fn write_reply(outcome: Result<MemberReply, RequestError>) -> String {
    let body = match outcome {
        Ok(reply) => serde_json::json!({ "reply": hex::encode(reply.to_bytes()) }),
        Err(RequestError::WrongToken) => serde_json::json!({ "error": WRONG_TOKEN_WIRE_TEXT }),
        Err(RequestError::Other(text)) => serde_json::json!({ "error": text }),
    };
    format!("{body}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A wrong token is refused with the bytes that other members recognize. Never edit this body.
    #[test]
    fn the_refusal_of_a_wrong_token_never_changes() {
        let body = "{\"error\":\"--initial-cluster-token is not the token of this cluster\"}\n";
        assert_eq!(write_reply(Err(RequestError::WrongToken)), body);
        assert_eq!(read_reply(body.as_bytes()), Err(RequestError::WrongToken));
    }

    /// A reply and any other error reach the requester unchanged.
    #[test]
    fn other_outcomes_round_trip() {
        let reply = write_reply(Ok(MemberReply::Changed));
        assert_eq!(read_reply(reply.as_bytes()), Ok(MemberReply::Changed));

        let stopping = || RequestError::Other("the leader is stopping".to_owned());
        let error = write_reply(Err(stopping()));
        assert_eq!(read_reply(error.as_bytes()), Err(stopping()));
    }
}
