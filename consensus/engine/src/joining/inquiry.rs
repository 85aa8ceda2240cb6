//! The input and output of a [`Start`]: it asks the peers, listens for callers, applies to the
//! leader, and logs the waits. It translates each answer into the terms of the decision, such as
//! which listed member is at this process's address; the decision itself is the `Start`'s.

use std::sync::Arc;

use synod_core::NodeId;
use synod_net::{Address, PeerSecurity};
use synod_node::start::{
    Answer, ClusterView, Decision, Evidence, Listing, Obstacle, Peer, Refusal, Reply, Source,
    Start, Step,
};
use synod_node::timers::{BRIEF_SILENCE_MAX, REPORT_WAIT_AFTER};
use synod_node::{Applicant, Decline, MemberReply, MemberRequest, WitnessRecord};
use tokio::time::{Instant, sleep};

use super::alias;
use super::holder::HolderReader;
use super::page::{ListedMember, Page};
use super::question::{Outcome, REPORT, RETRY};
use super::remote::{self, Occupant, RequestError};
use super::survey::{Question, Survey, Surveyor, other_members};
use crate::ArrivalPort;
use crate::witness::Stores;

/// The starting process, as its host describes it.
pub struct Process<'a> {
    /// Its name, which must be that of a member that it replaces; empty in the library.
    pub name: &'a str,
    /// Its peer URLs, sorted.
    pub urls: Vec<Address>,
    /// The token that the leader requires.
    pub token: &'a str,
    /// The peer URLs of each other member that its configuration or its directory lists.
    pub listed: Vec<(Source, Vec<Address>)>,
    /// How to connect to the members.
    pub security: &'a Arc<PeerSecurity>,
    /// Its peer port, if that is open. It must serve [`remote::waiting_page`].
    pub port: Option<&'a ArrivalPort>,
    /// Which page it asks for.
    pub topic: Topic,
    /// Compares a cluster with the configuration.
    pub compare: &'a dyn Fn(&Page) -> Differences,
}

/// Which page a process asks its peers for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    /// The description of the cluster.
    Cluster,
    /// Only whether its own ID has run: see [`remote::ask_started`].
    OwnId,
}

/// How a cluster differs from a configuration: see the same fields of [`ClusterView`].
#[derive(Clone, Copy, Default)]
pub struct Differences {
    /// Whether the configuration rules the cluster out.
    pub is_incompatible: bool,
    /// Whether the configuration has a token with which the cluster was not founded.
    pub has_other_token: bool,
}

/// A start in progress.
pub struct Inquiry<'a> {
    start: Start,
    process: Process<'a>,
    surveyor: Surveyor,
    evidence: Evidence,
    /// The URLs and the outcome of each peer, in the order of the evidence.
    peers: Vec<Vec<Address>>,
    survey: Survey,
    /// The URLs with which the process applies, in the cluster's spelling once that is known.
    claimed_urls: Vec<Address>,
    began: Instant,
    report_at: Option<Instant>,
    /// The step that silent peers have delayed at the last decision.
    delayed_step: Option<&'static str>,
    holder: Option<HolderReader>,
}

impl<'a> Inquiry<'a> {
    /// Prepares the inquiry. Nothing is sent unless the decision needs an answer.
    #[must_use]
    pub fn new(start: Start, process: Process<'a>) -> Inquiry<'a> {
        Inquiry {
            surveyor: Surveyor::asking(question(&start, &process)),
            claimed_urls: process.urls.clone(),
            start,
            process,
            evidence: Evidence::default(),
            peers: Vec::new(),
            survey: Survey::default(),
            began: Instant::now(),
            report_at: None,
            delayed_step: None,
            holder: None,
        }
    }

    /// For a forced start: also reads the witness that the directory records, if there is one.
    pub fn watch_holder(&mut self, directory: &dyn synod_wal::Disk, stores: Stores) {
        let me = self.start.request().identity.id;
        let record = WitnessRecord::read(directory);
        self.holder = record.map(|record| HolderReader::start(me, &record, stores));
    }

    /// Runs until the host has something to do. That is never `Step::Apply`. A `Step::Wait` is
    /// returned every few seconds, for the host to log in its own words.
    ///
    /// # Errors
    /// Why the process must not start.
    pub async fn next_step(&mut self) -> Decision {
        loop {
            self.gather();
            let mut decision = self.start.decide(&self.evidence);
            if let Ok(Step::Apply(leader)) = decision {
                self.evidence.reply = Some(self.apply(leader).await);
                decision = self.start.decide(&self.evidence);
            }
            let has_applied = self.evidence.reply.take().is_some();
            self.log(&decision);
            let Ok(Step::Wait(obstacle)) = decision else { return decision };
            let is_for_host = !matches!(
                obstacle,
                Obstacle::Listening | Obstacle::SilentPeers(_) | Obstacle::Holder
            );
            // The next decision sees the time from before this wait. So after a stall of this
            // process, it first reads the answers and calls that have arrived meanwhile.
            self.evidence.waited = self.began.elapsed();
            if is_for_host && self.is_report_due() {
                // An application to a distant leader can take so long that a report is due after
                // each one. Without new answers, this process would apply to a dead leader forever.
                self.ask_peers();
                return Ok(Step::Wait(obstacle));
            }
            if has_applied {
                self.pause().await;
            } else {
                self.ask_peers();
                self.surveyor.await_outcome().await;
            }
        }
    }

    /// Records the bucket's answer to `Step::CheckBackup`.
    pub fn note_backup(&mut self, has_earlier_backup: bool) {
        self.evidence.has_earlier_backup = Some(has_earlier_backup);
        self.evidence.waited = self.began.elapsed();
    }

    /// Waits before a step is tried again, and asks the peers meanwhile.
    pub async fn pause(&mut self) {
        self.evidence.waited = self.began.elapsed();
        self.ask_peers();
        sleep(RETRY).await;
    }

    /// Whether it is time for another log line about the wait.
    pub fn is_report_due(&mut self) -> bool {
        let now = Instant::now();
        let is_due = now >= *self.report_at.get_or_insert(now + REPORT_WAIT_AFTER);
        if is_due {
            self.report_at = Some(now + REPORT);
        }
        is_due
    }

    /// The outcomes on which the last decision rests. A step or a refusal names one by its position.
    #[must_use]
    pub fn survey(&self) -> &Survey {
        &self.survey
    }

    /// The member that the caller at this position has met at this process's address, if any.
    #[must_use]
    pub fn member_met_by(&self, caller: usize) -> Option<NodeId> {
        let caller = &self.evidence.callers[caller];
        caller.greeting.credentials?.expected_directory.map(|_| caller.to)
    }

    /// The description that the peer at this position has given.
    ///
    /// # Panics
    /// If that peer is no member.
    #[must_use]
    pub fn page(&self, peer: usize) -> &Page {
        match &self.survey.0[peer].1 {
            Outcome::Answer(Occupant::Member(page)) => page,
            other => panic!("a decision names a peer that is no member: {other:?}"),
        }
    }

    fn ask_peers(&mut self) {
        for (peer, urls) in self.evidence.peers.iter().zip(&self.peers) {
            if self.start.asks(peer.source) {
                self.surveyor.ask(urls);
            }
        }
    }

    /// Brings the evidence up to date.
    fn gather(&mut self) {
        self.surveyor.collect();
        if let Some(port) = self.process.port {
            port.observe(&self.process.urls, &mut self.evidence);
        }
        self.evidence.holder =
            self.holder.as_ref().map(|reader| reader.findings.lock().watch.clone());
        self.evidence.peers.clear();
        self.peers.clear();
        self.survey.0.clear();

        for (source, urls) in self.process.listed.clone() {
            self.add_peer(source, urls);
        }
        let listed = self.peers.len();
        for caller in self.evidence.callers.clone() {
            let is_stranger = caller.is_stranger(self.start.request().identity.cluster);
            if self.start.asks(Source::Caller) && !is_stranger {
                let urls = caller.greeting.addresses.iter().filter_map(|url| url.parse().ok());
                self.add_peer(Source::Caller, urls.collect());
            }
        }
        let mut pages = Vec::new();
        for (position, peer) in self.evidence.peers.iter().enumerate() {
            // A stranger that has dialled this process must not lead it to the rest of its cluster.
            if let Answer::Member(view) = peer.answer
                && (position < listed || !view.has_only_foreign_urls)
            {
                pages.push(self.page(position).clone());
            }
        }
        for urls in other_members(pages.iter(), &self.peers) {
            let is_own = |page| self.place_in(page).is_some_and(|member| member.urls == urls);
            let source = if pages.iter().any(is_own) { Source::OwnAddress } else { Source::Named };
            self.add_peer(source, urls);
        }
    }

    fn add_peer(&mut self, source: Source, urls: Vec<Address>) {
        if self.peers.contains(&urls) {
            return;
        }
        let Some((address, outcome)) = self.surveyor.outcome_of(&urls) else { return };
        let answer = match &outcome {
            Outcome::Unknown(_) => Answer::Silent,
            Outcome::Absent(_) => Answer::Absent,
            Outcome::Answer(Occupant::Etcd(_)) => Answer::Etcd,
            Outcome::Answer(Occupant::Member(page)) => Answer::Member(self.view_of(page)),
            &Outcome::Answer(Occupant::Waiting { id, creates }) => Answer::Empty { id, creates },
        };
        self.evidence.peers.push(Peer { source, urls: texts(&urls), answer });
        self.peers.push(urls);
        self.survey.0.push((address, outcome));
    }

    /// The member that the page lists at this process's address.
    fn place_in<'p>(&self, page: &'p Page) -> Option<&'p ListedMember> {
        let own = &self.process.urls;
        if self.start.may_join() {
            let by_alias = || page.member_with(page.alias?);
            return page.member_at(own).or(page.member_at(&self.claimed_urls)).or_else(by_alias);
        }
        // A founder takes no place, and one URL in common is enough for a conflict.
        page.members.iter().find(|member| member.urls.iter().any(|url| own.contains(url)))
    }

    fn view_of(&self, page: &Page) -> ClusterView {
        let listing = |member: &ListedMember| Listing {
            id: member.id,
            has_run: member.has_run(),
            is_founder: page.founders.iter().any(|founder| founder.id == member.id),
        };
        let process = &self.process;
        let is_known = |url: &Address| {
            process.urls.contains(url) || process.listed.iter().any(|(_, urls)| urls.contains(url))
        };
        let mut urls = page.members.iter().chain(&page.founders).flat_map(|member| &member.urls);
        let differences = (process.compare)(page);
        ClusterView {
            cluster: page.cluster,
            at_address: self.place_in(page).map(listing),
            with_id: page.member_with(self.start.request().identity.id).map(listing),
            has_only_foreign_urls: !urls.any(is_known),
            is_incompatible: differences.is_incompatible,
            has_other_token: differences.has_other_token,
            is_leader: page.leads == Some(true),
            is_replaying: page.is_replaying,
            is_restored: page.is_restored,
            has_data: page.has_data(),
        }
    }

    async fn apply(&mut self, leader: usize) -> Reply {
        // The leader compares URLs as text. It removes the old member before it adds the new
        // member, so the spelling is remembered.
        if let Some(holder) = self.place_in(self.page(leader)) {
            self.claimed_urls = holder.urls.clone();
        }
        let request = MemberRequest::Join(Applicant {
            id: self.start.request().applicant,
            name: self.process.name.to_owned(),
            peer_urls: texts(&self.claimed_urls),
            is_verified: false,
        });
        let (address, _) = &self.survey.0[leader];
        match remote::post(address, self.process.token, &request, self.process.security).await {
            Ok(MemberReply::Changed) => Reply::Admitted,
            Ok(MemberReply::Declined(reason)) => Reply::Declined(reason),
            Ok(_) => Reply::Declined(Decline::Busy),
            Err(RequestError::WrongToken) => Reply::WrongToken,
            Err(RequestError::Other(reason)) => Reply::Failed(reason),
        }
    }

    /// Writes the log lines that are the same for every host.
    fn log(&mut self, decision: &Decision) {
        if let Ok(Step::Wait(Obstacle::SilentPeers(step))) = decision {
            self.delayed_step = Some(step);
            if self.is_report_due() {
                let peers = self.silent_peers();
                tracing::warn!(peers, "waiting for peers before {step}");
            }
        } else if let Some(step) = self.delayed_step.take() {
            let peers = self.silent_peers();
            if !peers.is_empty() && decision.is_ok() && self.evidence.waited >= BRIEF_SILENCE_MAX {
                tracing::warn!(
                    peers,
                    "peers have stayed silent; no longer waiting for them before {step}"
                );
            }
        }
        match decision {
            Ok(Step::Wait(Obstacle::Listening)) if self.is_report_due() => {
                tracing::info!(
                    "listening for members of an existing cluster, before starting without data"
                );
            }
            Ok(Step::Wait(Obstacle::Holder)) if self.is_report_due() => {
                self.warn_of_holder("watching whether the other member still writes to the witness, before continuing alone");
            }
            Ok(Step::Force)
                if self.evidence.holder.as_ref().is_some_and(|watch| !watch.has_seen_silence()) =>
            {
                self.warn_of_holder("cannot read the witness's object, so the other member may still serve; continuing alone");
            }
            Ok(Step::Enter { id, .. }) if *id == self.start.request().applicant => {
                let waited_ms = self.began.elapsed().as_millis() as u64;
                tracing::info!(member_id = %id, waited_ms, "admitted to the cluster under a new ID");
            }
            Ok(Step::Enter { peer, id }) => {
                let cluster_id = format!("{:x}", self.page(*peer).cluster);
                tracing::info!(member_id = %id, cluster_id, "joining a running cluster");
            }
            Err(Refusal::Expected(caller)) => {
                let caller = &self.evidence.callers[*caller];
                tracing::error!(
                    peer = %caller.greeting.from,
                    addresses = ?caller.greeting.addresses,
                    cluster_id = format!("{:x}", caller.cluster),
                    "a cluster with data expects a member at this address; not creating a new cluster"
                );
            }
            _ => {}
        }
    }

    fn warn_of_holder(&self, message: &str) {
        let Some(reader) = &self.holder else { return };
        let error = reader.findings.lock().last_error.clone();
        tracing::warn!(url = reader.location, error, "{message}");
    }

    /// The peers that have been asked in vain, each with the failed step.
    fn silent_peers(&self) -> String {
        let mut silent = Vec::new();
        for (peer, (address, outcome)) in self.evidence.peers.iter().zip(&self.survey.0) {
            if let Outcome::Unknown(why) = outcome
                && self.start.asks(peer.source)
            {
                silent.push(format!("{address} ({why})"));
            }
        }
        silent.join("; ")
    }
}

/// The question that this process puts to each URL.
fn question(start: &Start, process: &Process) -> Question {
    let identity = start.request().identity;
    let topic = process.topic;
    // Only the application knows what the addresses of its own transport mean.
    let needs_alias = start.may_join() && !process.security.is_supplied();
    let shared = Arc::new((process.security.clone(), start.clone(), process.urls.clone()));
    Box::new(move |url| {
        let shared = shared.clone();
        Box::pin(async move {
            let (security, start, own_urls) = &*shared;
            if topic == Topic::OwnId {
                return remote::ask_started(&url, identity.cluster, identity.id, security).await;
            }
            let mut outcome = remote::ask(&url, security).await;
            if needs_alias && let Outcome::Answer(Occupant::Member(page)) = &mut outcome {
                page.alias = alias::find(page, start, own_urls).await;
            }
            outcome
        })
    })
}

fn texts(urls: &[Address]) -> Vec<String> {
    urls.iter().map(Address::to_string).collect()
}
