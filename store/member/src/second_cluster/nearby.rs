//! Looks for a member's data where a small change of its configuration would have left it: under
//! the program's other default name, and one level above or below the data directory.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::path::PathBuf;

use synod_node::start::NearbyMember;

use crate::config::Settings;
use crate::identity_file::Membership;
use crate::layout::{self, Paths};

/// Entries of an empty member's data directory that are searched for its data.
const CHILDREN_MAX: usize = 1000;

/// A directory with the data of the starting member.
pub(crate) struct NearbyData {
    pub(crate) directory: PathBuf,
    pub(crate) is_etcds: bool,
    pub(crate) member: NearbyMember,
}

pub(crate) fn find(settings: &Settings) -> Option<NearbyData> {
    let data_dir = std::path::absolute(&settings.data_dir).ok()?;
    let entries = std::fs::read_dir(&data_dir).into_iter().flatten().flatten().take(CHILDREN_MAX);
    let mut candidates = Vec::from_iter(settings.other_default_dir.clone());
    candidates.extend(data_dir.parent().map(PathBuf::from));
    candidates.extend(entries.map(|entry| entry.path()));
    candidates.into_iter().find_map(|directory| examine(settings, directory))
}

/// Returns the directory's data, unless that belongs to another member or has another token.
fn examine(settings: &Settings, directory: PathBuf) -> Option<NearbyData> {
    if !layout::has_member(&directory) {
        return None;
    }
    let mut is_restored = false;
    // etcd's data, or a damaged identity, is taken for this member's.
    if let Ok(Some(stored)) = Membership::read(&Paths::of(&directory)) {
        let cluster = &settings.founding.cluster;
        let urls = stored.own_addresses(&[]);
        let has_own_url = cluster.members.get(&settings.name)?.iter().any(|url| urls.contains(url));
        let has_own_name = settings.other_default_dir.as_ref() == Some(&directory);
        if !(has_own_url || has_own_name) || !stored.was_founded_with(&cluster.token) {
            return None;
        }
        is_restored = stored.is_restored();
    }
    let is_etcds = layout::etcd_files(&directory).is_some();
    Some(NearbyData { directory, is_etcds, member: NearbyMember { is_restored } })
}
