//! Requests to the peer ports from a process that is not a member.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::Value;
use synod_core::{NodeId, Wire};
use synod_net::http::{Connection, Request};
use synod_net::{Address, MEMBERSHIP_PATH, PeerSecurity};
use synod_node::{MemberReply, MemberRequest};

use super::page::{self, ANSWER_MAX, CLUSTER_PAGE, Page};

/// The pause between two attempts.
pub const RETRY: Duration = Duration::from_millis(200);
/// How long the leader may take to answer a process that is not a member.
const REPLY_MAX: Duration = Duration::from_secs(5);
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
pub enum Answer {
    /// A running member.
    Member(Page),
    /// A process without data.
    Waiting {
        /// The ID that the process applies with.
        id: NodeId,
        /// The cluster that the process would create; `None` if it may only join.
        creates: Option<u64>,
    },
    /// Nothing usable, for this reason.
    Failed(String),
}

/// What a process without data serves in place of a description of its cluster: see
/// [`Answer::Waiting`]. The leader verifies by the ID who holds the address.
pub fn waiting_page(id: NodeId, creates: Option<u64>) -> String {
    serde_json::json!({ "applicant": id.0, "creates": creates }).to_string()
}

/// Asks one peer URL whether a member or a process without data is there.
pub async fn ask(address: &Address, security: &PeerSecurity) -> Answer {
    let waiting = |body: &str| {
        let value: Value = serde_json::from_str(body).ok()?;
        Some(Answer::Waiting {
            id: NodeId(value["applicant"].as_u64()?),
            creates: value["creates"].as_u64(),
        })
    };
    let body = match page::fetch(address, CLUSTER_PAGE, security, ANSWER_MAX).await {
        Ok(body) => body,
        Err(why) => return Answer::Failed(why),
    };
    if let Some(page) = page::parse(&body) {
        return Answer::Member(page);
    }
    waiting(&body)
        .unwrap_or_else(|| Answer::Failed("its description of the cluster is invalid".to_owned()))
}

/// One answer from each member.
pub struct Survey(pub Vec<(Address, Answer)>);

impl Survey {
    /// Asks the members with these peer URLs. If none is the leader, it also asks the members that
    /// they name: the leader may have joined later.
    pub async fn take(listed: &[Vec<Address>], security: &PeerSecurity) -> Survey {
        // Of a member's URLs, the first that answers counts.
        let ask_member = async |urls: &Vec<Address>| {
            let answers = join_all(urls.iter().map(|url| ask(url, security))).await;
            urls.iter()
                .cloned()
                .zip(answers)
                .min_by_key(|(_, answer)| matches!(answer, Answer::Failed(_)))
        };
        let mut survey =
            Survey(join_all(listed.iter().map(ask_member)).await.into_iter().flatten().collect());
        if survey.leaders().next().is_none() {
            let mut named: Vec<_> = survey
                .pages()
                .flat_map(|page| &page.members)
                .map(|member| member.urls.clone())
                .collect();
            named.retain(|urls| !listed.contains(urls));
            named.sort();
            named.dedup();
            named.truncate(synod_node::MEMBERS_MAX);
            survey.0.extend(join_all(named.iter().map(ask_member)).await.into_iter().flatten());
        }
        survey
    }

    fn members(&self) -> impl Iterator<Item = (&Address, &Page)> {
        self.0.iter().filter_map(|(address, answer)| match answer {
            Answer::Member(page) => Some((address, page)),
            Answer::Waiting { .. } | Answer::Failed(_) => None,
        })
    }

    /// The descriptions of all members that have answered.
    pub fn pages(&self) -> impl Iterator<Item = &Page> {
        self.members().map(|(_, page)| page)
    }

    /// The members that claim to be the leader.
    pub fn leaders(&self) -> impl Iterator<Item = (&Address, &Page)> {
        self.members().filter(|(_, page)| page.leads == Some(true))
    }

    /// Each member's state, for a message.
    pub fn summary(&self) -> String {
        let describe = |(address, answer): &(Address, Answer)| match answer {
            Answer::Member(page) if page.leads.is_none() => {
                format!(
                    "{address} runs an older release (if it is the leader, upgrade it or use \
                     `move-leader`)"
                )
            }
            Answer::Member(_) => format!("{address} has data"),
            Answer::Waiting { .. } => format!("{address} has no data"),
            Answer::Failed(why) => format!("{address} does not answer ({why})"),
        };
        self.0.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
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
        format!("{MEMBERSHIP_PATH}?{}&{}", to_hex(token.as_bytes()), to_hex(&request.to_bytes()));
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
    if let Some(bytes) = value["reply"].as_str().and_then(from_hex)
        && let Ok(reply) = MemberReply::decode_all(bytes)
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
        String::from_utf8(from_hex(token)?.into()).ok()?,
        MemberRequest::decode_all(from_hex(request)?).ok()?,
    ))
}

/// The body of the response to [`post`].
pub fn write_reply(outcome: Result<MemberReply, RequestError>) -> String {
    let body = match outcome {
        Ok(reply) => serde_json::json!({ "reply": to_hex(&reply.to_bytes()) }),
        Err(RequestError::WrongToken) => serde_json::json!({ "error": WRONG_TOKEN_WIRE_TEXT }),
        Err(RequestError::Other(text)) => serde_json::json!({ "error": text }),
    };
    format!("{body}\n")
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Option<Bytes> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A wrong token is refused with the bytes that release 0.3 sends and recognizes. Never edit
    /// this body.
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
