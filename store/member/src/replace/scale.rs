//! The client of `synod scale`: repeats its request to the leader until the cluster has no member
//! outside the list.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod::joining::question::RETRY;
use synod::joining::remote::{self, RequestError};
use synod::joining::survey::Surveyor;
use synod_net::{Address, PeerSecurity, PeerTls};
use synod_node::{Decline, MemberReply, MemberRequest};
use synod_tls::client::ClientFiles;

use crate::config::InitialCluster;

/// How long `synod scale` waits for a leader while it knows of no member to remove. It then
/// reports that the list is unconfirmed.
const IDLE_MAX: Duration = Duration::from_secs(15);

/// How scaling has ended without an error.
#[derive(Debug)]
pub enum Scaled {
    /// The cluster has the list, and no member outside it.
    Done,
    /// No leader took the list, for this reason; but no member outside it is known either.
    Unconfirmed(String),
}

/// Scales a cluster to the `wanted` members. `also_asked` has further peer URLs at which to look
/// for the leader. `progress` gets a line whenever the members to remove change.
///
/// # Errors
/// One sentence: why the cluster refuses, or what was left to do after `timeout`.
pub async fn scale(
    wanted: &InitialCluster,
    also_asked: &[Address],
    tls: ClientFiles,
    timeout: Duration,
    mut progress: impl FnMut(&str),
) -> Result<Scaled, String> {
    let security = PeerSecurity::dialling(&PeerTls { dialled: tls, ..PeerTls::default() });
    let security = Arc::new(security);
    let mut surveyor = Surveyor::new(security.clone());
    let mut listed: Vec<_> = wanted.members.values().cloned().collect();
    let urls = listed.concat();
    listed.extend(also_asked.iter().map(|url| vec![url.clone()]));
    let request = MemberRequest::Scale(urls.iter().map(Address::to_string).collect());
    let since = Instant::now();
    // The members that remain to be removed, as text for the user.
    let mut surplus = String::new();
    loop {
        let survey = surveyor.take(&listed).await;
        let leader = survey.leaders().next();
        if let Some(page) = leader.map(|(_, page)| page).or(survey.pages().next()) {
            let outside = page
                .members
                .iter()
                .filter(|member| !member.urls.iter().any(|url| urls.contains(url)));
            let names: BTreeSet<_> =
                outside.map(|member| format!("{} ({})", member.name, member.id)).collect();
            let before = std::mem::replace(&mut surplus, Vec::from_iter(names).join(", "));
            if before != surplus && !surplus.is_empty() {
                progress(&format!("to remove: {surplus}"));
            }
        }
        let reply = match leader {
            Some((leader, _)) => remote::post(leader, &wanted.token, &request, &security).await,
            None => Err(RequestError::Other(format!("no leader answers: {}", survey.summary()))),
        };
        let reason = match reply {
            Ok(MemberReply::Changed) => return Ok(Scaled::Done),
            Ok(MemberReply::Declined(Decline::Unsupported)) => {
                let why =
                    "the leader runs without --auto-scale: set it on all members first".to_owned();
                return if surplus.is_empty() { Ok(Scaled::Unconfirmed(why)) } else { Err(why) };
            }
            Ok(MemberReply::Declined(Decline::NotEnoughStarted)) => {
                "no voter is in the list".to_owned()
            }
            Ok(MemberReply::Declined(Decline::Unhealthy)) => {
                format!("the remaining voters would have no quorum: {}", survey.summary())
            }
            Ok(_) => "the leader is still changing the members".to_owned(),
            Err(error @ RequestError::WrongToken) => return Err(error.to_string()),
            Err(RequestError::Other(reason)) => reason,
        };
        let is_in_progress = leader.is_some() || !surplus.is_empty();
        if !is_in_progress && since.elapsed() >= timeout.min(IDLE_MAX) {
            return Ok(Scaled::Unconfirmed(reason));
        }
        if since.elapsed() >= timeout {
            return Err(format!("not finished after {timeout:?}: {reason}"));
        }
        tokio::time::sleep(RETRY).await;
    }
}
