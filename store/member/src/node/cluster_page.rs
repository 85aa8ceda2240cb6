//! The pages of other members, and the identity that follows from one.

use synod_core::NodeId;
pub(crate) use synod_engine::joining::page::Page;

use crate::config::Settings;
use crate::identity_file::Membership;

/// The page that names the state of a backup that the cluster starts from (`--restore-url`).
pub(crate) const RESTORE_PAGE: &str = "/synod/restore";
/// The file in `member/` that keeps the text of that page across restarts.
pub(crate) const RESTORE_FILE: &str = "restored-from";

/// The identity of the member `id` of the described cluster, for a new data directory.
pub(crate) fn membership(page: &Page, settings: &Settings, id: NodeId) -> Membership {
    let founders = page
        .founders
        .iter()
        .map(|member| (member.id, member.name.clone(), member.urls.clone()))
        .collect();
    let peers = page.members.iter().map(|member| (member.id, member.urls.clone())).collect();
    Membership::of_joined(settings, page.cluster, id, founders, peers)
}
