//! Describes the data directory and the flags in the terms of the start's decision.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::hash::{BuildHasher, RandomState};
use std::time::Instant;

use synod_core::NodeId;
use synod_engine as engine;
use synod_engine::joining::inquiry::Differences;
use synod_net::Address;
use synod_node::start::{Contents, Entry, Force, Request, Restore, Source, Start};
use synod_node::{ForcedRecovery, LoneFounder, name_digest};
use synod_wal::RealDisk;

use crate::config::{ClusterState, Settings};
use crate::error::{DataDirError, MemberError};
use crate::identity_file::Membership;
use crate::layout::{Paths, leftovers};
use crate::node::cluster_page::{self, Page};
use crate::protocol::DiskLoss;
use crate::second_cluster::nearby::{self, NearbyData};
use crate::second_cluster::record::{FoundRecord, RecordKeeper};

/// What the machine has of an earlier member, outside its data directory.
#[derive(Default)]
pub(super) struct Traces {
    pub(super) record: Option<FoundRecord>,
    pub(super) nearby: Option<NearbyData>,
}

impl Traces {
    pub(super) fn find(settings: &Settings) -> Traces {
        Traces { record: RecordKeeper::new(settings).find(), nearby: nearby::find(settings) }
    }
}

/// Returns what the directory holds, and its identity if it has one.
pub(super) fn examine(settings: &Settings) -> Result<(Contents, Option<Membership>), MemberError> {
    let paths = Paths::of(&settings.data_dir);
    let is_damaged = match Membership::read(&paths) {
        Ok(Some(stored)) => return Ok((examine_member(settings, &stored)?, Some(stored))),
        Ok(None) if !leftovers::exist(settings)? => return Ok((Contents::Empty, None)),
        Ok(None) => false,
        Err(DataDirError::Damaged { .. }) => true,
        // Other errors, such as a later release's format, must not lead to a repair.
        Err(error) => return Err(error.into()),
    };
    // A log without `member/` may mean that the data volume is not mounted.
    let owner = if paths.state.is_dir() { leftovers::owner(settings) } else { None };
    Ok((Contents::NoIdentity { is_damaged, owner }, None))
}

fn examine_member(settings: &Settings, stored: &Membership) -> Result<Contents, MemberError> {
    let paths = &stored.paths;
    if !matches!(Membership::read_file(&paths.identity, paths), Ok(Some(_))) {
        tracing::warn!(
            file = %paths.identity.display(),
            "the identity file is damaged or missing; restoring it from its copy"
        );
    }
    let was_forced = settings.force_new_cluster
        && ForcedRecovery::read(&RealDisk::read_only(&paths.state)?).is_requested;
    Ok(Contents::Member { is_restored: stored.is_restored(), was_forced })
}

/// What the flags ask of the member with this identity.
pub(super) fn request(settings: &Settings, membership: &Membership, traces: &Traces) -> Request {
    let founding = &settings.founding;
    let identity = LoneFounder {
        id: membership.member,
        cluster: membership.cluster,
        // The founders need no digest of their own, because the cluster ID depends on their URLs.
        founders_digest: 0,
        name: name_digest(&founding.cluster.token, &settings.name),
    };
    let applicant = NodeId(RandomState::new().hash_one(Instant::now()).max(1));
    let entry = match &founding.founder {
        _ if founding.state == ClusterState::Existing => Entry::Join,
        Some(founder) if *founder == settings.name => Entry::FoundFirst,
        Some(_) => Entry::FoundLater,
        None => Entry::Found,
    };
    let restore = settings.restore.as_ref().map_or(Restore::No, |options| Restore::Continuous {
        digest: options.digest,
        chooses: founding.cluster.members.keys().next() == Some(&settings.name),
    });
    let protocol = settings.protocol;
    let founders = membership.founding_members();
    Request {
        force: if settings.force_new_cluster { Force::IfMember } else { Force::No },
        restore,
        replaces_itself: settings.auto_replace,
        awaits_scaling: settings.auto_scale,
        has_backup: matches!(settings.backup, Some(Ok(_))),
        record: traces.record.as_ref().map(FoundRecord::evidence),
        nearby: traces.nearby.as_ref().map(|data| data.member),
        can_continue_alone: engine::can_continue_alone(protocol.consensus, identity.id, &founders),
        may_lose_disk: protocol.disk_loss != DiskLoss::Forbidden,
        ..Request::new(identity, applicant, entry)
    }
}

/// This member's peer URLs in `--initial-cluster`, sorted.
pub(super) fn own_urls(settings: &Settings) -> Vec<Address> {
    let mut urls =
        settings.founding.cluster.members.get(&settings.name).cloned().unwrap_or_default();
    urls.sort();
    urls
}

/// The other members that the flags or the directory list.
pub(super) fn listed_peers(
    settings: &Settings,
    start: &Start,
    stored: Option<&Membership>,
) -> Vec<(Source, Vec<Address>)> {
    let founding = &settings.founding;
    let mut listed = Vec::new();
    if let Some(stored) = stored {
        let others = stored.addresses().into_iter().filter(|(id, _)| *id != stored.member);
        listed.extend(others.map(|(_, urls)| (Source::Listed, urls)));
    }
    // A member with data ignores the `--initial-...` flags.
    if start.has_member() {
        return listed;
    }
    for (name, urls) in &founding.cluster.members {
        let is_first = founding.founder.as_ref() == Some(name);
        let source = if is_first { Source::FirstFounder } else { Source::Listed };
        if *name != settings.name {
            listed.push((source, urls.clone()));
        }
    }
    listed
}

/// Compares a cluster with the flags.
pub(super) fn compare(settings: &Settings, page: &Page) -> Differences {
    let ours = &settings.founding.cluster;
    let theirs = cluster_page::membership(page, settings, NodeId::default());
    Differences {
        is_incompatible: page.protocol != settings.protocol.row.name,
        // A member that joined later may never have had the cluster's token in its flags.
        has_other_token: ours.has_own_token() && !theirs.was_founded_with(&ours.token),
    }
}
