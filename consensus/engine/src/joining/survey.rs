//! Asks peer URLs again and again, and keeps the latest outcome of each.
//!
//! The questions are independent, so that one dead member delays no other member's answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use synod_net::{Address, PeerSecurity};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::page::Page;
use super::question::{Outcome, RETRY};
use super::remote::{self, Occupant};
use crate::POLL_EVERY;

/// How long [`Surveyor::take`] waits for its answers. Later answers count in a later call.
const ROUND: Duration = Duration::from_secs(1);

/// Asks one URL.
pub(super) type Question = Box<dyn Fn(Address) -> BoxFuture<'static, Outcome<Occupant>> + Send>;

/// The latest outcome for each member, with the URL that gave it.
#[derive(Default)]
pub struct Survey(pub Vec<(Address, Outcome<Occupant>)>);

/// The questions in flight, and the outcomes so far.
pub struct Surveyor {
    question: Question,
    in_flight: JoinSet<(Address, Outcome<Occupant>)>,
    urls: BTreeMap<Address, UrlState>,
}

struct UrlState {
    latest: Outcome<Occupant>,
    /// When the next question may begin; `None` while a question is in flight.
    ask_at: Option<Instant>,
}

impl Surveyor {
    /// A surveyor that asks for the descriptions of clusters.
    #[must_use]
    pub fn new(security: Arc<PeerSecurity>) -> Surveyor {
        Surveyor::asking(Box::new(move |url| {
            let security = security.clone();
            async move { remote::ask(&url, &security).await }.boxed()
        }))
    }

    pub(super) fn asking(question: Question) -> Surveyor {
        Surveyor { question, in_flight: JoinSet::new(), urls: BTreeMap::new() }
    }

    /// Asks the members with these peer URLs once. If none is the leader, it also asks the members
    /// that they name: the leader may have joined later.
    pub async fn take(&mut self, listed: &[Vec<Address>]) -> Survey {
        let mut survey = self.round(listed).await;
        if survey.leaders().next().is_none() {
            let named = other_members(survey.pages(), listed);
            survey.0.extend(self.round(&named).await.0);
        }
        survey
    }

    async fn round(&mut self, members: &[Vec<Address>]) -> Survey {
        let urls = members.concat();
        self.collect();
        self.ask(&urls);
        let deadline = Instant::now() + ROUND;
        while urls.iter().any(|url| self.urls[url].ask_at.is_none()) && Instant::now() < deadline {
            self.await_outcome().await;
        }
        Survey(members.iter().filter_map(|urls| self.outcome_of(urls)).collect())
    }

    /// Asks those of the URLs that have no question in flight.
    pub(super) fn ask(&mut self, urls: &[Address]) {
        let now = Instant::now();
        for url in urls {
            let unasked = || UrlState { latest: unanswered(), ask_at: Some(now) };
            let state = self.urls.entry(url.clone()).or_insert_with(unasked);
            let Some(ask_at) = state.ask_at.take() else { continue };
            let question = (self.question)(url.clone());
            let url = url.clone();
            self.in_flight.spawn(async move {
                if ask_at > now {
                    sleep_until(ask_at).await;
                }
                (url, question.await)
            });
        }
    }

    /// Waits until a question has ended, but at most for [`POLL_EVERY`].
    pub(super) async fn await_outcome(&mut self) {
        tokio::select! {
            Some(ended) = self.in_flight.join_next() => {
                self.record(ended.expect("a question does not panic"));
            }
            () = sleep(POLL_EVERY) => {}
        }
    }

    /// Takes the outcomes of all questions that have ended.
    pub(super) fn collect(&mut self) {
        while let Some(ended) = self.in_flight.try_join_next() {
            self.record(ended.expect("a question does not panic"));
        }
    }

    fn record(&mut self, (url, outcome): (Address, Outcome<Occupant>)) {
        let state = self.urls.get_mut(&url).expect("it was asked");
        state.latest = outcome;
        state.ask_at = Some(Instant::now() + RETRY);
    }

    /// The outcome for a member: its first answer, or else silence if any of its URLs is silent.
    pub(super) fn outcome_of(&self, urls: &[Address]) -> Option<(Address, Outcome<Occupant>)> {
        let latest = |url: &Address| {
            (url.clone(), self.urls.get(url).map_or_else(unanswered, |state| state.latest.clone()))
        };
        urls.iter().map(latest).min_by_key(|(_, outcome)| match outcome {
            Outcome::Answer(_) => 0,
            Outcome::Unknown(_) => 1,
            Outcome::Absent(_) => 2,
        })
    }
}

fn unanswered() -> Outcome<Occupant> {
    Outcome::Unknown("no answer yet".to_owned())
}

/// The peer URLs of each member that the pages name, and that is not `known`.
pub(super) fn other_members<'a>(
    pages: impl Iterator<Item = &'a Page>,
    known: &[Vec<Address>],
) -> Vec<Vec<Address>> {
    let members = pages.flat_map(|page| &page.members);
    let mut named: Vec<_> = members.map(|member| member.urls.clone()).collect();
    named.retain(|urls| !known.contains(urls));
    named.sort();
    named.dedup();
    named.truncate(synod_node::MEMBERS_MAX);
    named
}

impl Survey {
    fn members(&self) -> impl Iterator<Item = (&Address, &Page)> {
        self.0.iter().filter_map(|(address, outcome)| match outcome {
            Outcome::Answer(Occupant::Member(page)) => Some((address, page)),
            _ => None,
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

    /// Whether each member has answered, or is certainly absent.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.0.iter().any(|(_, outcome)| matches!(outcome, Outcome::Unknown(_)))
    }

    /// Each member's state, for a message.
    pub fn summary(&self) -> String {
        let describe = |(address, outcome): &(Address, Outcome<Occupant>)| match outcome {
            Outcome::Answer(Occupant::Member(page)) if page.leads.is_none() => {
                format!("{address} runs a release that is too old to be a peer (upgrade it first)")
            }
            Outcome::Answer(Occupant::Member(_)) => format!("{address} has data"),
            Outcome::Answer(Occupant::Waiting { .. }) => format!("{address} has no data"),
            Outcome::Answer(Occupant::Etcd(version)) => format!("{address} runs etcd {version}"),
            Outcome::Absent(why) | Outcome::Unknown(why) => {
                format!("{address} does not answer ({why})")
            }
        };
        self.0.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// An absent URL is asked again while another stays silent. The member counts as silent until
    /// one of its URLs answers.
    #[tokio::test]
    async fn a_peer_that_starts_late_is_heard() {
        let urls = ["http://a:1", "http://a:2"].map(|url| url.parse::<Address>().unwrap());
        let attempts = AtomicU32::new(0);
        let mut surveyor = Surveyor::asking(Box::new(move |url| match url.port {
            2 => std::future::pending().boxed(),
            _ if attempts.fetch_add(1, Ordering::Relaxed) < 2 => {
                async { Outcome::Absent("refused".to_owned()) }.boxed()
            }
            _ => async { Outcome::Answer(Occupant::Etcd(String::new())) }.boxed(),
        }));
        while let Some((_, Outcome::Unknown(_))) = surveyor.outcome_of(&urls) {
            surveyor.ask(&urls);
            surveyor.await_outcome().await;
        }
        assert!(matches!(surveyor.outcome_of(&urls), Some((_, Outcome::Answer(_)))));
    }
}
