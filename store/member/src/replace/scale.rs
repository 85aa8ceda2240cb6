//! The client of `synod scale`: repeats its request to the leader until the cluster has no member
//! outside the list.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_engine::joining::page::Page;
use synod_engine::joining::question::{Outcome, QUESTION_STEP_MAX, RETRY};
use synod_engine::joining::remote::{self, RequestError};
use synod_engine::joining::survey::{Survey, Surveyor};
use synod_net::{Address, PeerSecurity, PeerTls, connect};
use synod_node::{Decline, MemberReply, MemberRequest};
use synod_tls::client::ClientFiles;

use crate::config::InitialCluster;

/// How long `synod scale` waits for a leader while it knows of no member to remove. It then
/// reports that the list is unconfirmed.
const IDLE_MAX: Duration = Duration::from_secs(15);

/// What `synod scale` is asked to do.
pub struct ScaleRequest<'a> {
    /// The members that the cluster should have.
    pub wanted: &'a InitialCluster,
    /// Further peer URLs at which to look for the cluster.
    pub also_asked: &'a [Address],
    /// The protocol that the cluster must run.
    pub protocol: Option<&'a str>,
    /// Whether the members stay as they are. None of `also_asked` may then be a member.
    pub is_check_only: bool,
    /// When to give up.
    pub timeout: Duration,
}

/// How scaling has ended without an error.
#[derive(Debug)]
pub enum Scaled {
    /// The cluster has the list, and no member outside it.
    Done,
    /// A member has answered a request that only checks.
    Checked,
    /// No leader took the list, for this reason; but no member outside it is known either.
    Unconfirmed(String),
}

/// Scales a cluster. `progress` gets a line whenever the members to remove change.
///
/// # Errors
/// One sentence: why the cluster refuses, or what was left to do after `timeout`.
pub async fn scale(
    scaling: &ScaleRequest<'_>,
    tls: ClientFiles,
    mut progress: impl FnMut(&str),
) -> Result<Scaled, String> {
    let ScaleRequest { wanted, also_asked, timeout, .. } = *scaling;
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
        if let Some(page) = survey.pages().max_by_key(|page| page.applied) {
            check(scaling, page)?;
            if scaling.is_check_only {
                return Ok(Scaled::Checked);
            }
        }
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
            check_nothing_runs(&survey).await?;
            return Ok(Scaled::Unconfirmed(reason));
        }
        if since.elapsed() >= timeout {
            return Err(format!("not finished after {timeout:?}: {reason}"));
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Refuses a request that does not fit the cluster which `page` describes.
fn check(scaling: &ScaleRequest<'_>, page: &Page) -> Result<(), String> {
    if let Some(protocol) = scaling.protocol
        && protocol != page.protocol
    {
        return Err(format!(
            "the cluster runs {}, not {protocol}. The protocol is stored in the data, and cannot \
             be changed",
            page.protocol
        ));
    }
    let is_unlisted = |url| scaling.also_asked.contains(url);
    let mut started = page.members.iter().filter(|member| member.started);
    match started.find(|member| member.urls.iter().any(is_unlisted)) {
        Some(member) if scaling.is_check_only => Err(format!(
            "{} is not listed, but is still a member: first run `synod member remove {:x}`",
            member.name, member.id.0
        )),
        _ => Ok(()),
    }
}

/// Fails if no member has answered, and an open peer port has rejected the question. Such a cluster
/// may be serving with other TLS settings than this command's, so it must not count as stopped.
///
/// A port that is only silent is no such evidence. Neither is one that completes the handshake and
/// then closes: members that check the SANs of their peers do that to any other host.
async fn check_nothing_runs(survey: &Survey) -> Result<(), String> {
    if survey.pages().next().is_some() {
        return Ok(());
    }
    let rejected = survey.0.iter().filter(|(_, outcome)| matches!(outcome, Outcome::Absent(_)));
    let attempts = rejected.map(|(url, _)| connect::open(url, None, QUESTION_STEP_MAX));
    if !futures_util::future::join_all(attempts).await.iter().any(Result::is_ok) {
        return Ok(());
    }
    Err(format!(
        "a peer port is open, but no member answers this command: {}. Check that the URLs' scheme \
         (http or https) and the CA are those of the running members. Their peer URLs are stored \
         in the data, so a restart with another scheme would lose the quorum",
        survey.summary()
    ))
}
