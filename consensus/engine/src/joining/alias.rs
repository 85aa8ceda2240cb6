//! Finds a process's place in a cluster that spells its address differently. For example, the
//! operator has added the member by its host name, and starts it with its IP address.

use std::net::IpAddr;

use futures_util::stream::{FuturesUnordered, StreamExt};
use synod_core::NodeId;
use synod_net::{Address, connect};
use synod_node::start::Start;

use super::page::{ListedMember, Page};

/// The member whose URLs resolve like the sorted `urls` of the starting process, unless a member
/// has exactly those URLs.
pub(super) async fn find(page: &Page, start: &Start, urls: &[Address]) -> Option<NodeId> {
    if page.member_at(urls).is_some() {
        return None;
    }
    // The host name of a dead member may still resolve to an address that has been reused. An
    // applicant acts without an operator, so it takes two host names for two members.
    let may_be_this_process = |member: &&ListedMember| {
        !start.is_applicant() || urls.iter().chain(&member.urls).any(is_ip_address)
    };
    // The first match ends the search, because the lookup of a dead member's name may hang.
    let mut comparisons = FuturesUnordered::new();
    for member in page.members.iter().filter(may_be_this_process) {
        comparisons.push(async { (member.id, connect::resolve_alike(&member.urls, urls).await) });
    }
    while let Some((id, is_alike)) = comparisons.next().await {
        if is_alike {
            return Some(id);
        }
    }
    None
}

fn is_ip_address(url: &Address) -> bool {
    url.host.parse::<IpAddr>().is_ok()
}
