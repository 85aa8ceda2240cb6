//! Watches the members that `--initial-cluster` lists, and that the cluster does not have.
//!
//! A snapshot that is restored without `--initial-cluster` gives a cluster of one. If that is done
//! on each of three machines, three clusters serve behind the same endpoints, and none dials
//! another. The same happens if each member is started with `--force-new-cluster`.
//!
//! A correct recovery begins the same way: one member continues alone with its old flags, and the
//! others are added later. The difference is whether the others serve too. So the member asks them.
//! A recovered cluster of one does not serve beside another cluster: it asks before it admits
//! clients, and stops if it finds one later. Any other cluster may merely have outdated flags, so it
//! only raises the alert on `synod_history_conflicts_total`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt as _, TryStreamExt as _};
use synod_engine::joining::remote::{self, Occupant};
use synod_front::backend::{Backend, MemberInfo};
use synod_net::{Address, PeerSecurity};

use crate::config::Settings;
use crate::identity_file::Membership;
use crate::node::Handle;
use crate::node::cluster_page::Page;

/// The pause before the listed members are asked for the first time. It doubles after each round.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause between two requests to a member that `--initial-cluster` lists, and that the
/// cluster does not have.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The pause between two requests of a recovered cluster of one, which acknowledges writes meanwhile.
const PAUSE_ALONE: Duration = Duration::from_secs(1);
/// A conflict that lasts is counted again after this time, because the alert looks only at the last
/// hour.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// Another member of `--initial-cluster`.
struct ListedPeer {
    name: String,
    urls: Vec<Address>,
}

/// Asks the listed members whether they serve another cluster.
pub(crate) struct ListedPeers {
    peers: Vec<ListedPeer>,
    security: Arc<PeerSecurity>,
    /// How to get one cluster, for the log.
    remedy: String,
    /// Whether this member was restored as a cluster of one, or forced to continue alone.
    is_recovered_alone: bool,
}

impl ListedPeers {
    pub(crate) fn new(
        settings: &Settings,
        security: &Arc<PeerSecurity>,
        is_recovered_alone: bool,
    ) -> ListedPeers {
        let mut peers = Vec::new();
        for (name, urls) in &settings.founding.cluster.members {
            if *name != settings.name {
                peers.push(ListedPeer { name: name.clone(), urls: urls.clone() });
            }
        }
        let remedy = format!(
            "compare their data with `synod recover`. Then keep one of the clusters, and add the other members to \
             it with empty data directories; or {}. If the clusters are separate on purpose, \
             remove the peer from --initial-cluster",
            restore_everywhere(settings)
        );
        ListedPeers { peers, security: security.clone(), remedy, is_recovered_alone }
    }

    /// Whether this member must not serve beside another cluster.
    fn yields(&self, node: &Handle) -> bool {
        let voters = || node.members().iter().filter(|member| !member.is_learner).count();
        self.is_recovered_alone && voters() == 1
    }

    fn refusal(&self, peer: &ListedPeer) -> String {
        format!(
            "this member was recovered as a cluster of one, but {} of --initial-cluster serves \
             another cluster at {}, and clients would write to both. To get one cluster, {}",
            peer.name,
            join(&peer.urls),
            self.remedy
        )
    }

    /// Asks the listed members once, at the start. Of two members that start together, at least one
    /// finds the other, because each answers before it asks.
    ///
    /// # Errors
    /// If this member must not serve.
    pub(crate) async fn check_first(&self, node: &Handle) -> Result<(), String> {
        if !self.yields(node) {
            return Ok(());
        }
        let check = async |peer: &ListedPeer| {
            let is_rival = peer.serves_another_cluster(node, &self.security).await;
            if is_rival && self.yields(node) { Err(self.refusal(peer)) } else { Ok(()) }
        };
        FuturesUnordered::from_iter(self.peers.iter().map(check)).try_collect().await
    }

    /// Returns only with the reason why this member must stop. It sends nothing while the cluster
    /// has all listed members.
    pub(crate) async fn watch(&self, node: &Handle) -> String {
        // Each peer has its own pace, so a silent one does not delay the questions to the others.
        let watches = self.peers.iter().map(|peer| self.watch_peer(peer, node));
        match FuturesUnordered::from_iter(watches).next().await {
            Some(why) => why,
            None => std::future::pending().await,
        }
    }

    async fn watch_peer(&self, peer: &ListedPeer, node: &Handle) -> String {
        let mut pause = FIRST_PAUSE;
        let mut was_rival = false;
        let mut reported_at: Option<Instant> = None;
        loop {
            tokio::time::sleep(pause).await;
            let yields = self.yields(node);
            pause = if yields { PAUSE_ALONE } else { PAUSE_MAX.min(pause * 2) };
            let is_rival = peer.serves_another_cluster(node, &self.security).await;
            // A member that is about to refuse its own start answers for a moment too.
            if is_rival && was_rival && yields {
                return self.refusal(peer);
            }
            was_rival = is_rival;
            if is_rival && reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
                reported_at = Some(Instant::now());
                node.count_history_conflict();
                tracing::error!(
                    peer = peer.name,
                    addresses = join(&peer.urls),
                    remedy = self.remedy,
                    "a peer is on another history: --initial-cluster lists it, but it serves a \
                     cluster of its own"
                );
            }
        }
    }
}

impl ListedPeer {
    async fn serves_another_cluster(&self, node: &Handle, security: &PeerSecurity) -> bool {
        let members = node.members();
        // A member of the cluster is dialled, and the node compares histories with it.
        if members.iter().any(|member| self.is_at(member)) {
            return false;
        }
        // After a move to TLS, the flag often keeps its http:// URLs. Anybody may answer there.
        let mut cluster_urls = members.iter().flat_map(|member| &member.peer_urls);
        let allows_plain_text =
            cluster_urls.any(|url| url.parse().is_ok_and(|url: Address| !url.scheme.is_tls()));
        for address in self.urls.iter().filter(|url| url.scheme.is_tls() || allows_plain_text) {
            if let Ok(Occupant::Member(page)) = remote::ask(address, security).await.answer() {
                // Under another name, the address of a former member has been given to an unrelated
                // cluster.
                let has_listed_name = page.members.iter().any(|member| member.name == self.name);
                return has_listed_name && is_another_cluster(&page, node.history(), &members);
            }
        }
        false
    }

    fn is_at(&self, member: &MemberInfo) -> bool {
        self.urls.iter().any(|url| member.peer_urls.contains(&url.to_string()))
    }
}

/// Whether the page describes another cluster than the one with this history and these members.
fn is_another_cluster(page: &Page, history: Option<u64>, members: &[MemberInfo]) -> bool {
    // Old members without a quorum serve no writes. A cluster of one is about to have a leader.
    if page.leads != Some(true) && page.members.len() > 1 {
        return false;
    }
    // Restores of one snapshot may have the same cluster ID and member ID, but each begins a
    // history of its own.
    if let (Some(own), Some(theirs)) = (history, page.history)
        && own != theirs
    {
        return true;
    }
    // Members that were forced to continue alone keep their history. A removed member that still
    // runs has no member in common with the cluster either, once all others were replaced; but it
    // is not a leader.
    let has_common_member =
        page.members.iter().any(|theirs| members.iter().any(|own| own.id == theirs.id));
    page.leads == Some(true) && !has_common_member
}

/// Logs what to do if the data was restored as a cluster of one, and the flags list more members.
pub(crate) fn warn_if_restored_alone(settings: &Settings, membership: &Membership) {
    let listed = &settings.founding.cluster.members;
    let addresses = membership.addresses();
    if !membership.is_restored_alone() || addresses.len() > 1 || listed.len() == 1 {
        return;
    }

    let mut commands = Vec::new();
    if let Some(own) = listed.get(&settings.name)
        && addresses.get(&membership.member) != Some(own)
    {
        commands.push(format!(
            "`synod member update {} --peer-urls={}`",
            membership.member,
            join(own)
        ));
    }
    for (name, urls) in listed {
        if *name != settings.name {
            commands.push(format!("`synod member add {name} --peer-urls={}`", join(urls)));
        }
    }
    tracing::warn!(
        "--initial-cluster lists {} members, but the restored data lists only this one, so it \
         serves as a cluster of one. Do not start the others from restores of their own. To grow \
         this cluster, run {}; after each `member add`, start that member on an empty data \
         directory with the flags that the command prints. Or {}",
        listed.len(),
        commands.join(", then "),
        restore_everywhere(settings)
    );
}

/// The advice to restore all listed members as one cluster, with the command for this member.
fn restore_everywhere(settings: &Settings) -> String {
    let Settings { name, founding, data_dir, .. } = settings;
    let mut entries = Vec::new();
    for (member, urls) in &founding.cluster.members {
        entries.extend(urls.iter().map(|url| format!("{member}={url}")));
    }
    let own_urls = founding.cluster.members.get(name).map(|urls| join(urls)).unwrap_or_default();
    // The token admits new members, so it stays out of the log.
    let token = if founding.is_token_given { " --initial-cluster-token TOKEN" } else { "" };
    format!(
        "stop all members, move their data directories away, and restore one snapshot on each with \
         its own name and URLs, here `synod snapshot restore FILE --name {name} --data-dir {} \
         --initial-cluster {} --initial-advertise-peer-urls {own_urls}{token}`",
        data_dir.display(),
        entries.join(","),
    )
}

fn join(urls: &[Address]) -> String {
    urls.iter().map(Address::to_string).collect::<Vec<_>>().join(",")
}
