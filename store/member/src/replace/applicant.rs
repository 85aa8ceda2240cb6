//! A process without data asks the others until it may create the cluster, or is admitted to it.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use synod::engine::{ArrivalPort, Pages};
use synod_core::NodeId;
use synod_net::{Address, Identity, PageFuture, PeerSecurity};
use synod_node::{
    Applicant, Arrival, Caller, Decline, MEMBERS_MAX, MemberReply, MemberRequest, Past, PeerReport,
};

use super::remote::{self, Answer, RETRY, RequestError, Survey};
use crate::config::Settings;
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::Paths;
use crate::listeners::listen_peers;
use crate::node::cluster_page::{ListedMember, Page, RESTORE_PAGE};

/// How long a process without data listens before it decides. Running members dial a lost one at
/// least every second, so by then they have made themselves known.
pub(super) const LISTEN_FIRST: Duration = Duration::from_millis(1500);
/// The interval of the log line while the process waits.
pub(super) const REPORT: Duration = Duration::from_secs(5);

/// The peer URLs of the other members of `--initial-cluster`.
pub(super) fn others(settings: &Settings) -> Vec<Vec<Address>> {
    let listed = settings.founding.cluster.members.iter();
    listed.filter(|(name, _)| **name != settings.name).map(|(_, urls)| urls.clone()).collect()
}

/// This process, while it is not a member yet.
struct Process<'a> {
    settings: &'a Settings,
    security: &'a PeerSecurity,
    past: Past,
    /// The ID that the process applies with. It is new at each start, so it has never voted or
    /// acknowledged anything.
    id: NodeId,
    urls: Vec<Address>,
    /// The cluster that the flags describe.
    cluster: u64,
    since: Instant,
}

/// The outcome of one round of asking the other members.
enum Progress {
    /// The process may start with this identity.
    Member(Box<Membership>),
    /// The process must ask again, for this reason.
    Waiting(String),
}

/// Waits until this process has an identity.
///
/// # Errors
/// If the cluster refuses it permanently.
pub(super) async fn arrive(
    settings: &Settings,
    security: &Arc<PeerSecurity>,
    past: Past,
) -> Result<Membership, MemberError> {
    let founding = &settings.founding;
    if let Some(wrong) = &founding.trouble {
        return Err(MemberError::Options(wrong.to_string()));
    }
    let since = Instant::now();
    let id = NodeId(RandomState::new().hash_one(since).max(1));
    let urls = founding.cluster.members[&settings.name].clone();
    let cluster = founding.cluster.cluster_id();
    let process = Process { settings, security, past, id, urls, cluster, since };
    let mut known: BTreeSet<_> = others(settings).into_iter().collect();
    if let Ok(Some(old)) = Membership::read(&Paths::of(&settings.data_dir)) {
        known.extend(old.addresses().into_values().filter(|urls| *urls != process.urls));
    }
    let port = open_port(
        settings,
        security,
        id,
        (past == Past::MayCreate).then_some(cluster),
        Arc::default(),
    )?;
    let mut report_at = since + LISTEN_FIRST + RETRY * 3;
    loop {
        let has_listened = since.elapsed() >= LISTEN_FIRST;
        let survey = survey(&known, &port, &process.urls, security).await;
        let reports: Vec<_> = survey.0.iter().map(|(_, answer)| process.report(answer)).collect();
        // Deciding early could create a second cluster beside members that the flags do not list.
        // Once a peer knows of an earlier run, that is ruled out.
        if has_listened || reports.contains(&PeerReport::HasRun) {
            match process.advance(&survey, &reports).await? {
                Progress::Member(membership) => {
                    port.close().await;
                    return Ok(*membership);
                }
                Progress::Waiting(reason) if Instant::now() >= report_at => {
                    tracing::warn!(
                        reason,
                        members = survey.summary(),
                        "this member has no data, and is waiting"
                    );
                    report_at = Instant::now() + REPORT;
                }
                Progress::Waiting(_) => {}
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Asks the known members, and those that have dialled the process at `urls`.
pub(super) async fn survey(
    known: &BTreeSet<Vec<Address>>,
    port: &ArrivalPort,
    urls: &[Address],
    security: &PeerSecurity,
) -> Survey {
    let urls_of = |caller: &Caller| {
        caller
            .greeting
            .addresses
            .iter()
            .filter_map(|url| Address::parse("peer", url).ok())
            .collect()
    };
    let asked: Vec<_> =
        known.union(&port.callers().iter().map(urls_of).collect()).cloned().collect();
    let mut survey = Survey::take(&asked, security).await;
    // A member at this process's own address counts: it may be the leader.
    survey.0.retain(|(at, answer)| !urls.contains(at) || matches!(answer, Answer::Member(_)));
    survey
}

/// Opens the peer port of a process without data. The port reports `creates`, the cluster that the
/// process would create, if it may. It also reports the ID `me`, by which the leader verifies who
/// holds the address. Once `restores` is set, it reports which state of a backup is being restored.
pub(super) fn open_port(
    settings: &Settings,
    security: &Arc<PeerSecurity>,
    me: NodeId,
    creates: Option<u64>,
    restores: Arc<OnceLock<String>>,
) -> Result<ArrivalPort, MemberError> {
    let page = serde_json::json!({ "applicant": me.0, "creates": creates }).to_string();
    let pages: Pages = Box::new(move |path, _| {
        let body = match path {
            "/synod/cluster" => &page,
            RESTORE_PAGE => restores.get()?,
            _ => return None,
        };
        Some(Box::pin(std::future::ready(body.clone())) as PageFuture)
    });
    let hosts =
        settings.founding.cluster.members.values().flatten().map(|url| url.host.clone()).collect();
    let identity = Identity {
        me,
        // The process belongs to no cluster yet.
        cluster: 0,
        protocol: settings.protocol.row.name,
        addresses: Vec::new(),
        security: security.clone(),
    };
    Ok(ArrivalPort::open(identity, listen_peers(settings)?, pages, hosts))
}

impl Process<'_> {
    /// The member that the page lists with this process's peer URLs.
    fn holder<'p>(&self, page: &'p Page) -> Option<&'p ListedMember> {
        page.members.iter().find(|member| member.urls == self.urls)
    }

    /// Classifies a peer's answer. A waiting peer counts as empty only if it would create the same
    /// cluster.
    fn report(&self, answer: &Answer) -> PeerReport {
        match answer {
            Answer::Waiting { creates, .. } if *creates == Some(self.cluster) => PeerReport::Empty,
            Answer::Member(page) => self.report_of(page),
            Answer::Waiting { .. } | Answer::Failed(_) => PeerReport::Unknown,
        }
    }

    fn report_of(&self, page: &Page) -> PeerReport {
        match page.report_on(self.holder(page)) {
            // Flags that describe another cluster, as with a wrong token, are for the leader to
            // judge.
            PeerReport::AwaitsFounder
                if self.past == Past::MayCreate && page.cluster != self.cluster =>
            {
                PeerReport::NotListed
            }
            report => report,
        }
    }

    /// Acts on one round of answers: creates the cluster, takes a place that awaits this process,
    /// or applies for a new ID.
    async fn advance(
        &self,
        survey: &Survey,
        reports: &[PeerReport],
    ) -> Result<Progress, MemberError> {
        survey.pages().try_for_each(|page| page.check_protocol(self.settings))?;
        let awaiting = |report| survey.pages().find(|page| self.report_of(page) == report);
        let membership =
            match (Arrival::choose(self.past, reports), awaiting(PeerReport::AwaitsAdded)) {
                (Arrival::Apply | Arrival::Refuse, _) => return self.apply(survey).await,
                (Arrival::Create | Arrival::Enter, None) if self.past == Past::MayCreate => {
                    Membership::find(self.settings)?
                }
                (Arrival::Create | Arrival::Enter, added) => {
                    let page = added
                        .or(awaiting(PeerReport::AwaitsFounder))
                        .expect("a member awaits this one");
                    page.membership(self.settings, self.holder(page).expect("it is listed").id)
                }
            };
        Ok(Progress::Member(Box::new(membership)))
    }

    /// Asks the leader to admit this process. It is admitted only once the leader's page lists its
    /// ID.
    async fn apply(&self, survey: &Survey) -> Result<Progress, MemberError> {
        let Some((leader, page)) = survey.leaders().next() else {
            return self.without_leader(survey);
        };
        let name = &self.settings.name;
        let token = &self.settings.founding.cluster.token;
        let peer_urls: Vec<_> = self.urls.iter().map(Address::to_string).collect();
        let urls = peer_urls.join(",");
        let applicant =
            Applicant { id: self.id, name: name.clone(), peer_urls, is_verified: false };
        let request = MemberRequest::Join(applicant);
        let reason = match remote::post(leader, token, &request, self.security).await {
            Ok(MemberReply::Changed) if page.members.iter().any(|member| member.id == self.id) => {
                let waited_ms = self.since.elapsed().as_millis() as u64;
                tracing::info!(
                    member_id = %self.id,
                    waited_ms,
                    "admitted to the cluster under a new ID"
                );
                return Ok(Progress::Member(Box::new(page.membership(self.settings, self.id))));
            }
            Ok(MemberReply::Declined(Decline::UrlTaken)) => {
                format!("the member at {urls} is still alive, and is not replaced")
            }
            Ok(MemberReply::Declined(Decline::NoMember)) if self.settings.auto_scale => format!(
                "the cluster does not want a member {name} at {urls}: list it in `synod scale`, \
                 and set --auto-scale on all members"
            ),
            Ok(MemberReply::Declined(Decline::NoMember)) => {
                return Err(MemberError::Join(format!(
                    "--auto-replace: the cluster has no member {name} at {urls} to replace: add it \
                     first (etcdctl member add {name} --peer-urls={urls})"
                )));
            }
            Ok(MemberReply::Declined(Decline::TooManyMembers)) => {
                format!("the cluster has {MEMBERS_MAX} members, which is the limit")
            }
            Ok(_) => "the leader is changing the members".to_owned(),
            Err(error @ RequestError::WrongToken) => {
                return Err(MemberError::Join(format!("--auto-replace: {error}")));
            }
            Err(RequestError::Other(reason)) => reason,
        };
        Ok(Progress::Waiting(reason))
    }

    /// Explains why the process waits while no leader answers. Fails if there is nobody to wait
    /// for.
    fn without_leader(&self, survey: &Survey) -> Result<Progress, MemberError> {
        if survey.0.is_empty() {
            return Err(MemberError::Join(format!(
                "--auto-replace: {} has no usable data, and --initial-cluster lists no other \
                 member to copy it from: list the running members, or restore a backup",
                self.settings.data_dir.display()
            )));
        }
        let reason = if self.past == Past::MayCreate && survey.pages().next().is_none() {
            "with --auto-replace, a new cluster is created only when all members of \
             --initial-cluster run with the same list and token and an empty data directory, \
             because any other one may have the data: start the missing members"
        } else if survey.pages().next().is_none() {
            "no member with data answers: start them, and check --initial-cluster and the peer \
             certificates. If all have lost their data, restore a backup"
        } else {
            "no leader can admit it: start the members that have data. If a majority has lost its \
             data, there is no quorum: use `synod recover` or --force-new-cluster on a remaining \
             member, or restore a backup"
        };
        Ok(Progress::Waiting(reason.to_owned()))
    }
}
