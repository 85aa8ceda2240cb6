//! The member's report for [`synod_front::diagnosis`], and what it learns from its peers.
//!
//! Members keep their connections open, so a certificate that is no longer accepted would show only
//! at the next restart. A member therefore asks each peer for its time at intervals, on a new
//! connection. That tests the certificates of both sides, and compares the clocks.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures_util::future::{join_all, select_ok};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_engine::joining::question::{Outcome, fetch};
use synod_front::backend::{Backend, MemberInfo};
use synod_front::diagnosis::{
    self, AlarmReport, Answer, CertificateExpiry, CertificateRefusal, FaultKind, MemberReport,
    Observation,
};
use synod_front::outcome::Failure;
use synod_kv::op::AlarmKind;
use synod_net::{Address, PeerSecurity};
use synod_tls::RefusedCertificate;
use tokio::time::timeout;

use super::Handle;

/// The page of the peer port with the member's report.
pub(super) const REPORT_PAGE: &str = "/synod/report";
/// The page of the peer port with the member's time, in milliseconds since 1970.
pub(super) const CLOCK_PAGE: &str = "/synod/clock";

/// A member that cannot complete a linearizable read in this time reports that it is behind.
const READ_MAX: Duration = Duration::from_secs(2);
/// A peer that has not sent its page in this time counts as silent.
const ANSWER_MAX: Duration = Duration::from_secs(4);
/// The pause between two checks of the peers' certificates and clocks.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// The interval at which a lasting fault is logged again.
const WARN_EVERY: Duration = Duration::from_secs(3600);

/// The body of a page, with its author: another process may have taken over a peer's address.
#[derive(Serialize, Deserialize)]
struct Authored<T> {
    cluster: u64,
    member: u64,
    content: T,
}

/// Why a peer has not sent a page.
enum NoPage {
    /// The peer runs a release without this page.
    Unknown,
    /// The TLS handshake has failed with this error.
    Refused(RefusedCertificate, String),
    /// Any other error.
    Silent(String),
}

impl Handle {
    /// This member's report. It tries a linearizable read, which takes up to [`READ_MAX`].
    pub(super) async fn own_report(&self) -> MemberReport {
        let is_behind = !self.lacks_leader() && !self.can_read().await;
        MemberReport { is_behind, ..self.local_report().await }
    }

    async fn can_read(&self) -> bool {
        let read = timeout(READ_MAX, self.read_barrier()).await;
        matches!(read, Ok(Ok(()) | Err(Failure::Unsupported(_))))
    }

    /// The parts of the report that need no message to a peer.
    async fn local_report(&self) -> MemberReport {
        let expiry = |(file, end): (std::path::PathBuf, i64)| CertificateExpiry {
            file: file.display().to_string(),
            seconds_left: end - now_millis() / 1000,
        };
        let certificates =
            synod_tls::certificate_expiries().await.into_iter().map(expiry).collect();
        let findings = self.0.peer_findings.lock().clone();
        let status = self.status();
        let backup = self.backup_status().unwrap_or_default();
        let witness = self.witness_status().unwrap_or_default();
        let store = self.0.store.read();
        let alarms = store.alarms().iter().map(|alarm| AlarmReport {
            member: format!("{:x}", alarm.member),
            kind: match alarm.kind {
                AlarmKind::NoSpace => "NOSPACE".to_owned(),
                AlarmKind::Corrupt => "CORRUPT".to_owned(),
            },
        });
        MemberReport {
            has_leader: !self.lacks_leader(),
            is_leader: status.leader == Some(self.identity().member),
            is_behind: false,
            term: status.term,
            applied: status.applied,
            revision: store.revision(),
            size: store.size(),
            quota: store.quota(),
            alarms: alarms.collect(),
            is_disk_full: self.is_disk_full(),
            is_disk_stalled: self.is_disk_stalled(),
            backup,
            witness,
            certificates,
            refusals: findings.refusals.into_values().collect(),
            clock_offset_millis: findings.clock_offset_millis,
        }
    }

    /// Asks all members for their reports at once.
    pub(super) async fn survey(&self) -> Vec<Observation> {
        let observe = async |member: MemberInfo| {
            let answer = if member.id == self.identity().member {
                Answer::Report(Box::new(self.own_report().await))
            } else {
                match self.ask_peer(&member, REPORT_PAGE).await {
                    Ok(report) => Answer::Report(report),
                    Err(NoPage::Unknown) => Answer::Connected,
                    Err(NoPage::Refused(..)) if self.is_connected(member.id) => Answer::Connected,
                    Err(NoPage::Refused(_, why) | NoPage::Silent(why)) => Answer::Silent(why),
                }
            };
            observation(member, answer)
        };
        join_all(self.members().into_iter().map(observe)).await
    }

    /// The body of [`REPORT_PAGE`].
    pub(super) async fn report_page(self) -> String {
        self.authored(self.own_report().await)
    }

    /// The body of [`CLOCK_PAGE`].
    pub(super) fn clock_page(&self) -> String {
        self.authored(now_millis())
    }

    fn authored(&self, content: impl Serialize) -> String {
        let page = Authored {
            cluster: self.identity().cluster,
            member: self.identity().member.0,
            content,
        };
        serde_json::to_string(&page).expect("a page has only text keys")
    }

    /// Fetches a page of a peer, from whichever of its URLs answers first.
    async fn ask_peer<T: DeserializeOwned + Send>(
        &self,
        peer: &MemberInfo,
        path: &str,
    ) -> Result<T, NoPage> {
        let addresses: Vec<Address> =
            peer.peer_urls.iter().filter_map(|url| Address::parse("peer-urls", url).ok()).collect();
        if addresses.is_empty() {
            return Err(NoPage::Silent("it has no peer URL".to_owned()));
        }
        let author = (self.identity().cluster, peer.id.0);
        let mut asking = Vec::new();
        for address in &addresses {
            asking.push(Box::pin(fetch_page(address, path, &self.0.peer_security, author)));
        }
        match timeout(ANSWER_MAX, select_ok(asking)).await {
            Ok(first) => first.map(|(content, _)| content),
            Err(_) => Err(NoPage::Silent(format!("no response within {ANSWER_MAX:?}"))),
        }
    }

    /// How far this member's clock is ahead of a peer's, in milliseconds. The peer has read its
    /// clock at some moment during the request, so this is the smallest difference that is certain.
    async fn offset_from(&self, peer: &MemberInfo) -> Result<i64, NoPage> {
        let before = now_millis();
        let theirs: i64 = self.ask_peer(peer, CLOCK_PAGE).await?;
        Ok(theirs.max(before).min(now_millis()).saturating_sub(theirs))
    }

    /// Connects to each peer, and updates the findings.
    async fn check_peers(&self, me: &MemberInfo, peers: &[MemberInfo]) {
        let outcomes = join_all(peers.iter().map(|peer| self.offset_from(peer))).await;
        let mut findings = self.0.peer_findings.lock();
        findings.refusals.retain(|id, _| peers.iter().any(|peer| peer.id == *id));
        let mut offsets = Vec::new();
        for (peer, outcome) in peers.iter().zip(outcomes) {
            match outcome {
                Ok(offset) => {
                    offsets.push(offset);
                    findings.refusals.remove(&peer.id);
                }
                Err(NoPage::Unknown) => drop(findings.refusals.remove(&peer.id)),
                Err(NoPage::Refused(side, reason)) => {
                    let [owner, refused_by] = match side {
                        RefusedCertificate::Own => [me, peer],
                        RefusedCertificate::Remote => [peer, me],
                    }
                    .map(|member| observation(member.clone(), Answer::Connected).name);
                    findings
                        .refusals
                        .insert(peer.id, CertificateRefusal { owner, refused_by, reason });
                }
                // A reset can overtake the alert of a refusal, so silence changes nothing.
                Err(NoPage::Silent(_)) => {}
            }
        }
        findings.clock_offset_millis = diagnosis::clock_offset(&offsets);
    }
}

/// Fetches a page. `author` has the IDs of the cluster and the member that are expected there.
async fn fetch_page<T: DeserializeOwned>(
    address: &Address,
    path: &str,
    security: &PeerSecurity,
    author: (u64, u64),
) -> Result<T, NoPage> {
    let body = match fetch(address, path, security, ANSWER_MAX).await {
        Outcome::Answer(body) => body.ok_or(NoPage::Unknown)?,
        Outcome::Absent(why) => {
            return Err(match synod_tls::refused_certificate(&why) {
                Some(side) => NoPage::Refused(side, why),
                None => NoPage::Silent(why),
            });
        }
        Outcome::Unknown(why) => return Err(NoPage::Silent(why)),
    };
    match serde_json::from_str::<Authored<T>>(&body) {
        Ok(page) if (page.cluster, page.member) == author => Ok(page.content),
        _ => Err(NoPage::Silent(format!("another process answers at {address}"))),
    }
}

fn observation(member: MemberInfo, answer: Answer) -> Observation {
    Observation::new(member.id.0, &member.name, member.client_urls, member.is_learner, answer)
}

fn now_millis() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Checks certificates and clocks for as long as the member runs, and logs their faults. The other
/// kinds of faults are logged where they happen.
pub(crate) async fn watch(node: Handle) {
    let mut warned_at = BTreeMap::new();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let mut peers = node.members();
        let Some(own) = peers.iter().position(|member| member.id == node.identity().member) else {
            continue;
        };
        let me = peers.remove(own);
        node.check_peers(&me, &peers).await;
        let report = Answer::Report(Box::new(node.local_report().await));
        let mut faults = diagnosis::diagnose(&[observation(me, report)]).faults;
        faults.retain(|fault| {
            use FaultKind::{CertificateExpiry, CertificateRefused, Clock};
            matches!(fault.kind, CertificateExpiry | CertificateRefused | Clock)
        });
        let earlier: BTreeMap<_, Instant> = std::mem::take(&mut warned_at);
        for fault in faults {
            let key = (fault.kind, fault.member);
            let recently = earlier.get(&key).copied().filter(|at| at.elapsed() < WARN_EVERY);
            if recently.is_none() {
                tracing::warn!("{}", fault.message);
            }
            warned_at.insert(key, recently.unwrap_or_else(Instant::now));
        }
    }
}
