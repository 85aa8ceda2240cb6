//! Starts on a data directory that etcd's own tools have restored from a snapshot.
//!
//! `etcdctl snapshot restore` and `etcdutl snapshot restore` create a directory that no member has
//! used yet. It becomes a new member as [`crate::restore`] creates one. The restored data names the
//! members and says which one this is, so the `--initial-...` flags do not matter, as with etcd. A
//! directory on which etcd has run is refused: other members may have later entries, so
//! `synod migrate` reads it.

use synod_core::NodeId;
use synod_etcd_files::directory::Until;
use synod_front::flag_values::Address;

use crate::config::Settings;
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{self, LayoutLock};
use crate::restore;

/// Takes over a restored directory; does nothing with one that has no files of etcd.
///
/// # Errors
/// If etcd has run on the directory, it is damaged, or the disk fails.
pub(crate) fn restored(settings: &Settings, lock: &LayoutLock) -> Result<(), MemberError> {
    let refuse = |error: synod_etcd_files::Error| MemberError::Founding(error.to_string());
    let Some(mut found) = layout::etcd_files(&settings.data_dir) else { return Ok(()) };
    if let Some(wal_dir) = &settings.wal_dir
        && !found.has_log().map_err(refuse)?
    {
        found = found.with_wal(wal_dir);
    }
    if !found.is_just_restored().map_err(refuse)? {
        return Err(layout::belongs_to_etcd(&settings.data_dir).into());
    }
    restore::can_begin(settings)?;
    let mut founders = Vec::new();
    for member in found.restored_members().map_err(refuse)? {
        let urls =
            member.peer_urls.iter().map(|url| Address::parse_with_any_port("initial-cluster", url));
        let mut urls = urls.collect::<Result<Vec<_>, _>>().map_err(|wrong| {
            MemberError::Founding(format!(
                "{} was restored with {wrong}",
                settings.data_dir.display()
            ))
        })?;
        urls.sort();
        founders.push((NodeId(member.id), member.name, urls));
    }
    founders.sort();
    let holding = found.read(Until::Committed).map_err(refuse)?;
    let cluster = holding.cluster;
    let member = NodeId(holding.member);
    let revision = holding.store.revision();
    let membership = Membership { cluster, member, founders, ..Membership::from_flags(settings) };
    restore::lay_out(settings, lock, membership, |_| Ok(holding.store), restore::Revisions::KEEP)?;
    tracing::info!(
        data_dir = %settings.data_dir.display(),
        revision,
        "loaded a snapshot restored by etcd's tools"
    );
    Ok(())
}
