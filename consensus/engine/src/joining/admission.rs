//! A member's answer to a process that wants to join or to scale the cluster.
//!
//! An applicant is called back at the address that it claims. If the applicant answers there, the
//! old member no longer holds that address. So a member that is only cut off or paused is not
//! replaced by a process elsewhere.

use synod_net::{Address, PeerSecurity};
use synod_node::{Applicant, Decline, MemberReply, MemberRequest};

use super::question::Outcome;
use super::remote::{self, Occupant, RequestError};
use crate::Engine;

/// Passes a request to the engine. The caller has checked its token.
///
/// # Errors
/// If an applicant does not answer at its address, or this member stops.
pub async fn decide<W: Send + 'static>(
    engine: &Engine<W>,
    mut request: MemberRequest,
    security: &PeerSecurity,
) -> Result<MemberReply, RequestError> {
    if let MemberRequest::Join(applicant) = &mut request {
        spell_as_known(engine, &mut applicant.peer_urls).map_err(RequestError::Other)?;
    }
    let stopping = |_| RequestError::Other("the leader is stopping".to_owned());
    match (engine.request(request.clone()).await.map_err(stopping)?, request) {
        // `NotReady` means that all checks have passed except for the call back.
        (MemberReply::Declined(Decline::NotReady), MemberRequest::Join(applicant)) => {
            call_back(&applicant, security).await.map_err(RequestError::Other)?;
            let verified =
                MemberRequest::Join(Applicant { is_verified: true, ..applicant.clone() });
            let reply = engine.request(verified).await.map_err(stopping)?;
            // The leader has begun to add the applicant. Its further requests do not get here.
            if reply == MemberReply::Declined(Decline::Busy) {
                let remote = synod_net::page_caller();
                let peer_urls = applicant.peer_urls.join(",");
                tracing::info!(remote, member = %applicant.id, peer_urls, "audit: member admitted");
            }
            Ok(reply)
        }
        (reply, _) => Ok(reply),
    }
}

/// Gives each URL the spelling that a member has for it, because the leader compares URLs as text.
fn spell_as_known<W: Send + 'static>(
    engine: &Engine<W>,
    urls: &mut [String],
) -> Result<(), String> {
    let known: Vec<Address> = engine.members().all().flat_map(|id| engine.addresses(id)).collect();
    for url in urls {
        let address = Address::parse("peer-urls", url).map_err(|wrong| wrong.to_string())?;
        *url = known.iter().find(|known| **known == address).unwrap_or(&address).to_string();
    }
    Ok(())
}

/// Verifies that the applicant itself answers at each URL that it claims.
async fn call_back(applicant: &Applicant, security: &PeerSecurity) -> Result<(), String> {
    for url in &applicant.peer_urls {
        let address = Address::parse("peer-urls", url).map_err(|wrong| wrong.to_string())?;
        match remote::ask(&address, security).await {
            Outcome::Answer(Occupant::Waiting { id, .. }) if id == applicant.id => {}
            Outcome::Absent(why) | Outcome::Unknown(why) => {
                return Err(format!("the leader cannot reach this process at {url}: {why}"));
            }
            Outcome::Answer(_) => return Err(format!("another process answers at {url}")),
        }
    }
    Ok(())
}
