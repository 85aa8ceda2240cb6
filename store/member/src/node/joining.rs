//! Determines a member's identity before the first start from an empty directory, by asking the
//! cluster.
//!
//! A member added to a running cluster (`--initial-cluster-state=existing`) gets its id, the
//! cluster's id and the initial members from the peer port of another member. An *initial* member
//! with an empty directory asks too: if it has run before, its votes and promises are lost. It must
//! not vote again under the same id, or two leaders could be elected in one term (Raft requires
//! `votedFor` on stable storage; every other protocol here but proof of work has such state). While
//! a cluster is being created, no member answers, which is fine.

use std::sync::Arc;

use futures_util::future::join_all;
use synod::engine::ArrivalPort;
use synod_core::NodeId;
use synod_front::values::Address;
use synod_net::{Identity, PeerSecurity};
use synod_node::{Arrival, LoneFounder, Past, PeerReport, name_digest};

use super::cluster_page::{self, ANSWER_MAX, ListedMember, Page, PageError, ask};
use super::founder;
use crate::config::{ClusterState, Settings};
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{LayoutLock, etcd_files, has_member};
use crate::listeners::listen_peers;
use crate::protocol::DiskLoss;
use crate::remedy;

/// How often a joining member asks all other members, before it gives up.
const ROUNDS: usize = 5;

/// The advice for a founder that a running cluster expects.
const AFTER_ADDITION: &str = "If it has been added again already, start it with --initial-cluster-state=existing and the \
    --initial-cluster that `member add` has printed. To create a new cluster on purpose, stop the old members first, or use \
    other peer URLs";

/// This member's identity, from its directory, or else from the flags and the cluster.
///
/// # Errors
/// One sentence with the fault and the remedy.
pub(crate) async fn find(
    settings: &Settings,
    security: &Arc<PeerSecurity>,
) -> Result<Membership, MemberError> {
    if has_member(&settings.data_dir) {
        let known = Membership::find(settings)?;
        let differs = known.differences(settings);
        if !differs.is_empty() {
            tracing::warn!(
                differs = differs.join("; "),
                "using the cluster configuration in the data directory; ignoring flags that differ"
            );
        }
        return Ok(known);
    }
    let others: Vec<&Address> = settings
        .founding
        .cluster
        .members
        .iter()
        .filter(|(name, _)| **name != settings.name)
        .flat_map(|(_, urls)| urls)
        .collect();
    match settings.founding.state {
        ClusterState::Existing => join(settings, &others, security).await,
        ClusterState::New if founder::must_join(settings, security).await => {
            join(settings, &others, security).await
        }
        ClusterState::New => {
            let membership = Membership::find(settings)?;
            if settings.protocol.disk_loss == DiskLoss::Forbidden {
                forbid_amnesia(settings, &membership, &others, security).await?;
            }
            Ok(membership)
        }
    }
}

/// Listens briefly on the peer port, if this member is about to create a cluster of one.
///
/// The only member of `--initial-cluster` has nobody to ask whether it has lost its data. But its
/// cluster may have grown, as with kubeadm, and the other members then dial it.
///
/// # Errors
/// If the directory is empty, and members of that cluster dial this one.
pub(crate) async fn listen_if_only_founder(
    settings: &Settings,
    security: &Arc<PeerSecurity>,
) -> Result<(), MemberError> {
    let founding = &settings.founding;
    let founds_alone = founding.state == ClusterState::New
        && founding.cluster.members.len() == 1
        && !settings.force_new_cluster;
    let has_data = has_member(&settings.data_dir) || etcd_files(&settings.data_dir).is_some();
    if !founds_alone || has_data || settings.protocol.disk_loss != DiskLoss::Forbidden {
        return Ok(());
    }
    let listeners = listen_peers(settings)?;
    // A directory that cannot be used is reported first.
    let _lock = LayoutLock::take(&settings.data_dir)?;
    let founder = Membership::from_flags(settings);
    let identity = Identity {
        me: founder.member,
        cluster: founder.cluster,
        protocol: settings.protocol.row.name,
        addresses: founder.own_addresses(&[]),
        security: security.clone(),
    };
    let name = name_digest(&founding.cluster.token, &settings.name);
    // The founders need no digest of their own, because the cluster ID depends on their URLs.
    let lone =
        LoneFounder { id: founder.member, cluster: founder.cluster, founders_digest: 0, name };
    let reports = ArrivalPort::listen(identity, listeners, lone).await;
    if may_found(&reports) {
        return Ok(());
    }
    Err(MemberError::Join(format!("{}. {AFTER_ADDITION}", lost(settings, founder.member))))
}

/// Whether this member may start as a founder: no peer reports that it has run before.
fn may_found(reports: &[PeerReport]) -> bool {
    Arrival::choose(Past::MustCreate, reports) != Arrival::Refuse
}

/// The error for a member that lost its data.
fn lost(settings: &Settings, id: NodeId) -> MemberError {
    MemberError::Join(format!(
        "{} is empty, but member {id} has run before, and its promises and votes were lost with \
         its data: it must not vote again under its old ID. If its volume is not mounted, mount \
         it. {}",
        settings.data_dir.display(),
        remedy::replacement(settings, &id.to_string())
    ))
}

/// Asks all other members at once whether this initial member has run before. Fails if it has, if
/// it was removed, or if it would create a second cluster.
async fn forbid_amnesia(
    settings: &Settings,
    membership: &Membership,
    others: &[&Address],
    security: &Arc<PeerSecurity>,
) -> Result<(), MemberError> {
    let mut asking = tokio::task::JoinSet::new();
    for address in others {
        let address = (*address).clone();
        let security = security.clone();
        asking.spawn(async move {
            let answer = ask(&address, &security).await;
            (address, answer)
        });
    }
    while let Some(answer) = asking.join_next().await {
        let (address, page) = match answer {
            Ok((address, Ok(page))) => (address, page),
            Ok((address, Err(PageError::Etcd(version)))) => {
                tracing::warn!("{}", runs_etcd(&address, &version));
                continue;
            }
            _ => continue,
        };
        if page.cluster != membership.cluster {
            check_other_cluster(settings, membership, &address, &page)?;
            continue;
        }
        // An initial member that is not listed has been removed.
        let listed = page.members.iter().find(|member| member.id == membership.member);
        let listed = listed.ok_or(MemberError::Removed)?;
        if !may_found(&[page.report_on(Some(listed))]) {
            return Err(lost(settings, membership.member));
        }
    }
    Ok(())
}

/// Whether this founder has a new token, which asks for a new cluster. As with etcd, an operator
/// can then replace an old cluster member by member, at the same addresses.
///
/// Two differences of tokens show no such intent. A restore often gets a new token, which the
/// members' flags lack. And a member that joined later may never have had the token in its flags.
fn is_replaced_on_purpose(settings: &Settings, membership: &Membership, page: &Page) -> bool {
    let ours = &settings.founding.cluster;
    let theirs = cluster_page::membership(page, settings, membership.member);
    let is_same_token = theirs.was_founded_with(&ours.token);
    ours.has_own_token() && !is_same_token && !page.is_restored
}

/// Judges a cluster with another ID that answers at the address of another founder.
///
/// A restore changes the ID, and so does a list that has grown. Empty founders would then create a
/// second cluster beside it.
fn check_other_cluster(
    settings: &Settings,
    membership: &Membership,
    address: &Address,
    page: &Page,
) -> Result<(), MemberError> {
    if is_replaced_on_purpose(settings, membership, page) {
        return Ok(());
    }
    let own_urls = membership.own_addresses(&[]);
    let is_here = |member: &&ListedMember| member.urls.iter().any(|url| own_urls.contains(url));
    let listed = page.members.iter().find(is_here);
    let report = page.report_on(listed);
    if let Some(member) = listed
        && report == PeerReport::HasRun
    {
        return Err(lost(settings, member.id));
    }
    // A cluster that was not restored and has not added this member is no sign of lost data. It is
    // unrelated, or was started with other flags.
    if !page.is_restored && report != PeerReport::AwaitsAdded {
        return Ok(());
    }
    let advice = if listed.is_some() {
        "That cluster lists this member: start it with --initial-cluster-state=existing"
    } else {
        "That cluster was restored without this member: add it (etcdctl member add), and start it \
         with the flags that the command prints"
    };
    Err(MemberError::Join(format!(
        "{} is empty, and the member at {address} already belongs to cluster {:x}, so this member \
         does not create a second cluster. {advice}. To create a new cluster on purpose, stop the \
         old members first",
        settings.data_dir.display(),
        page.cluster
    )))
}

/// Takes the identity that `member add` has created for this member's peer URLs, unless a member
/// has run under it already.
async fn join(
    settings: &Settings,
    others: &[&Address],
    security: &PeerSecurity,
) -> Result<Membership, MemberError> {
    let page = any_page(others, security).await?;
    cluster_page::check_protocol(&page, settings)?;
    let mut ours =
        settings.founding.cluster.members.get(&settings.name).cloned().unwrap_or_default();
    ours.sort();
    let known = page.members.iter().find(|member| member.urls == ours);
    let known = known
        .or_else(|| page.members.iter().find(|member| Address::resolve_alike(&member.urls, &ours)));
    let Some(known) = known else {
        let urls: Vec<String> = ours.iter().map(Address::to_string).collect();
        let urls = urls.join(",");
        return Err(MemberError::Join(format!(
            "the cluster does not know a member at {urls}: {}",
            remedy::addition(settings, &urls)
        )));
    };
    if has_run(known, &page, security).await {
        return Err(lost(settings, known.id));
    }
    tracing::info!(
        member_id = %known.id,
        cluster_id = format!("{:x}", page.cluster),
        "joining a running cluster"
    );
    Ok(cluster_page::membership(&page, settings, known.id))
}

/// Whether any member of the cluster knows that `member` has run.
///
/// A member votes before it has published its name. Only the peers that it has talked to know of
/// such a run, and the author of `page` need not be one of them.
async fn has_run(member: &ListedMember, page: &Page, security: &PeerSecurity) -> bool {
    if member.has_run() {
        return true;
    }
    let others = page.members.iter().filter(|other| other.id != member.id);
    let urls = others.flat_map(|other| &other.urls);
    let asking: Vec<_> = urls.map(|url| cluster_page::page_at(url, security)).collect();
    let answers = join_all(asking).await;
    let pages = answers.iter().flatten().filter(|theirs| theirs.cluster == page.cluster);
    pages
        .flat_map(|theirs| &theirs.members)
        .any(|listed| listed.id == member.id && listed.has_run())
}

/// The first description that any of the others returns.
async fn any_page(others: &[&Address], security: &PeerSecurity) -> Result<Page, MemberError> {
    if others.is_empty() {
        return Err(MemberError::Join(
            "--initial-cluster-state=existing: --initial-cluster lists no other member; it must \
             also list the running members"
                .to_owned(),
        ));
    }
    let mut troubles = Vec::new();
    for round in 0..ROUNDS {
        troubles.clear();
        let mut etcd = None;
        for address in others {
            match ask(address, security).await {
                Ok(page) => return Ok(page),
                Err(PageError::Etcd(version)) => etcd = Some(runs_etcd(address, &version)),
                Err(PageError::Failed(why)) => troubles.push(format!("{address}: {why}")),
            }
        }
        if let Some(why) = etcd {
            return Err(MemberError::Join(why));
        }
        tracing::warn!(
            round,
            troubles = troubles.join("; "),
            "no member of the cluster answers yet"
        );
        tokio::time::sleep(ANSWER_MAX).await;
    }
    Err(MemberError::Join(format!(
        "--initial-cluster-state=existing: no member of the cluster answers: {}",
        troubles.join("; ")
    )))
}

fn runs_etcd(address: &Address, version: &str) -> String {
    format!(
        "the member at {address} runs etcd {version}: etcd and Synod cannot be mixed in one \
         cluster, because their peer protocols differ. If this member was added to the etcd \
         cluster, remove it there (etcdctl member remove); then move the data to a new cluster \
         with `synod migrate`"
    )
}

#[cfg(test)]
mod tests {
    use synod::engine::Pages;
    use synod_net::{Listener, PeerListener};

    use super::*;
    use crate::config::{Invocation, parse};

    const JOINER: &str = "http://127.0.0.1:1";

    /// Joins as member 3, which has not published its name. `has_met` says which of the members 1
    /// and 2 has talked to it. Only member 1 is listed in the flags.
    async fn join_after(has_met: [bool; 2]) -> Result<Membership, MemberError> {
        let security = Arc::new(PeerSecurity::default());
        let sockets =
            has_met.map(|_| synod_net::listen(([127, 0, 0, 1], 0).into(), false).unwrap());
        let urls = sockets.each_ref().map(|socket| Address::from(socket.local_addr().unwrap()));
        let member = |id: u64, url: &Address, is_claimed| ListedMember {
            id: NodeId(id),
            name: format!("m{id}"),
            urls: vec![url.clone()],
            started: id != 3,
            is_claimed,
        };
        let mut ports = Vec::new();
        for (socket, has_met) in sockets.into_iter().zip(has_met) {
            let founders = vec![member(1, &urls[0], true), member(2, &urls[1], true)];
            let mut members = founders.clone();
            members.push(member(3, &JOINER.parse().unwrap(), has_met));
            let page = Page {
                cluster: 7,
                protocol: "raft".to_owned(),
                founders,
                members,
                leads: Some(false),
                is_replaying: false,
                is_restored: false,
                history: None,
            };
            let pages: Pages =
                Box::new(move |_, _| Some(Box::pin(std::future::ready(page.to_json()))));
            let identity = Identity {
                me: NodeId(1),
                cluster: 7,
                protocol: "raft",
                addresses: Vec::new(),
                security: security.clone(),
            };
            let listener = PeerListener { listener: Listener::Tcp(socket), is_tls: false };
            ports.push(ArrivalPort::open(identity, vec![listener], pages, Vec::new()));
        }
        let flags = [
            "--name=m3".to_owned(),
            "--initial-cluster-state=existing".to_owned(),
            format!("--initial-advertise-peer-urls={JOINER}"),
            format!("--initial-cluster=m1={},m3={JOINER}", urls[0]),
        ];
        let Ok(Invocation::Run(values)) = parse(&flags, std::iter::empty()) else {
            panic!("the flags are valid")
        };
        join(&Settings::from_values(&values, "etcd").unwrap(), &[&urls[0]], &security).await
    }

    /// An ID that any member has talked to may have voted, so an empty directory cannot take it.
    #[tokio::test]
    async fn an_id_is_used_up_before_its_name_is_published() {
        assert_eq!(join_after([false, false]).await.unwrap().member, NodeId(3));
        for has_met in [[true, false], [false, true]] {
            let error = join_after(has_met).await.map(drop).unwrap_err();
            assert!(error.to_string().contains("has run before"), "{error}");
        }
    }
}
