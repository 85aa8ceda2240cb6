//! The record that a member keeps outside its data directory.
//!
//! An empty directory does not show whether its volume is missing, or whether its cluster has
//! grown. So a member notes both in a small JSON file elsewhere on the machine, which is named after
//! the directory's path. It has that file only while the file could refuse a start, so ordinary
//! members and test servers leave nothing behind. The record is never needed: without it, or if it
//! cannot be read, a start has no evidence.

#![expect(clippy::disallowed_methods, reason = "the start and the snapshot thread use the file")]

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use synod_etcd_files::image::rename_durably;
use synod_front::flag_values::Address;
use synod_node::start::MachineRecord;

use super::volume::Volume;
use crate::config::{ClusterState, Settings};
use crate::identity_file::Membership;

/// The content of the file. These names are stored data.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// For the operator who finds the file.
    data_dir: String,
    /// A digest, because the token admits new members.
    token: String,
    /// See [`Settings::restore_digest`].
    restore: u32,
    /// The data directory's volume, if that can be absent.
    volume: Option<Volume>,
    /// The peer URLs of each other member.
    peers: Vec<Vec<String>>,
}

/// A record that has been found at a start without data.
pub(crate) struct FoundRecord {
    pub(crate) file: PathBuf,
    /// The mount point of the volume, if that is absent.
    pub(crate) absent_mount: Option<PathBuf>,
    /// One URL of each recorded peer that `--initial-cluster` lacks.
    pub(crate) unlisted_peers: Vec<String>,
    had_same_restore: bool,
}

impl FoundRecord {
    /// The record as the start's decision sees it.
    pub(crate) fn evidence(&self) -> MachineRecord {
        MachineRecord {
            is_volume_absent: self.absent_mount.is_some(),
            has_unlisted_peers: !self.unlisted_peers.is_empty(),
            had_same_restore: self.had_same_restore,
        }
    }
}

/// Reads and writes the record of one data directory.
#[derive(Clone)]
pub(crate) struct RecordKeeper {
    /// The absolute path, with its links: the target of a link may be the absent volume.
    data_dir: PathBuf,
    /// The files in which the record may be, the best place first.
    files: Vec<PathBuf>,
    token: String,
    restore: u32,
    /// All URLs of `--initial-cluster`.
    listed: BTreeSet<String>,
    /// Whether these flags would create a cluster on an empty directory.
    may_found: bool,
}

impl RecordKeeper {
    pub(crate) fn new(settings: &Settings) -> RecordKeeper {
        let data_dir = absolute(&settings.data_dir);
        let name = format!("synod-{}.json", digest(data_dir.as_os_str().as_encoded_bytes()));
        let places = settings.record_places.iter().map(|place| absolute(place));
        // The record must outlive the volume, but not a temporary directory.
        let is_suitable = |place: &PathBuf| {
            !place.starts_with(&data_dir) && (is_temporary(place) || !is_temporary(&data_dir))
        };
        let cluster = &settings.founding.cluster;
        RecordKeeper {
            files: places.filter(is_suitable).map(|place| place.join(&name)).collect(),
            token: digest(cluster.token.as_bytes()),
            restore: settings.restore_digest,
            listed: cluster.members.values().flatten().map(Address::to_string).collect(),
            may_found: settings.founding.state == ClusterState::New,
            data_dir,
        }
    }

    /// The record of an earlier member in this directory, with this token.
    pub(crate) fn find(&self) -> Option<FoundRecord> {
        self.files.iter().find_map(|file| {
            let record: Record = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
            if record.token != self.token {
                return None;
            }
            let is_absent = |volume: &Volume| {
                Volume::of(&self.data_dir).is_some_and(|now| volume.is_absent(&now))
            };
            Some(FoundRecord {
                file: file.clone(),
                unlisted_peers: self.unlisted(&record.peers),
                absent_mount: record.volume.filter(is_absent).map(|volume| volume.mount_point),
                had_same_restore: record.restore == self.restore,
            })
        })
    }

    /// Writes the record of a running member, or deletes it if it could refuse no start. A failure
    /// does not stop the member.
    pub(crate) fn update(&self, membership: &Membership) {
        let mut addresses = membership.addresses();
        addresses.remove(&membership.member);
        let texts = |urls: Vec<Address>| urls.iter().map(Address::to_string).collect();
        let record = Record {
            data_dir: self.data_dir.display().to_string(),
            token: self.token.clone(),
            restore: self.restore,
            volume: self.volume(),
            peers: addresses.into_values().map(texts).collect(),
        };
        let has_grown = !self.unlisted(&record.peers).is_empty();
        let is_needed = self.may_found && (has_grown || record.volume.is_some());

        let mut is_written = false;
        for file in &self.files {
            let is_on_volume = |volume: &Volume| shares_mount(volume, file);
            let is_wanted =
                is_needed && !is_written && !record.volume.as_ref().is_some_and(is_on_volume);
            if is_wanted && write(file, &record).is_ok() {
                is_written = true;
            } else {
                // An outdated record could refuse a start. Usually there is none to remove.
                let _ = fs::remove_file(file);
            }
        }
        let is_only_founder = membership.founders.len() == 1;
        if is_needed && has_grown && is_only_founder && !is_written && !is_temporary(&self.data_dir)
        {
            tracing::warn!(
                places = ?self.files,
                "cannot record outside the data directory that the cluster has grown; set \
                 XDG_STATE_HOME to a writable directory, or set --initial-cluster-state=existing"
            );
        }
    }

    /// The data directory's volume, if this program could start while that is absent.
    fn volume(&self) -> Option<Volume> {
        if self.files.is_empty() {
            return None;
        }
        let volume = Volume::of(&self.data_dir)?;
        let has_program = std::env::current_exe().is_ok_and(|path| shares_mount(&volume, &path));
        let is_scratch = temporary_directories().any(|path| path == volume.mount_point);
        let can_be_absent = volume.can_be_absent(&self.data_dir.canonicalize().ok()?);
        (can_be_absent && !has_program && !is_scratch).then_some(volume)
    }

    fn unlisted(&self, peers: &[Vec<String>]) -> Vec<String> {
        let is_unlisted = |urls: &&Vec<String>| !urls.iter().any(|url| self.listed.contains(url));
        peers.iter().filter(is_unlisted).filter_map(|urls| urls.first().cloned()).collect()
    }
}

/// Replaces the file durably, unless it has this content already.
fn write(file: &Path, record: &Record) -> io::Result<()> {
    let text = serde_json::to_string_pretty(record)? + "\n";
    if fs::read_to_string(file).is_ok_and(|stored| stored == text) {
        return Ok(());
    }
    let directory = file.parent().expect("the file is in one of the places");
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let fresh = file.with_extension("new");
    let _ = fs::remove_file(&fresh);
    let mut out = File::options().write(true).create_new(true).mode(0o600).open(&fresh)?;
    out.write_all(text.as_bytes())?;
    out.sync_all()?;
    rename_durably(&fresh, file)
}

fn shares_mount(volume: &Volume, path: &Path) -> bool {
    Volume::of(path).is_some_and(|other| other.mount_point == volume.mount_point)
}

fn temporary_directories() -> impl Iterator<Item = PathBuf> {
    let usual = ["/tmp", "/var/tmp", "/dev/shm", "/run"].map(PathBuf::from);
    usual.into_iter().chain([std::env::temp_dir()])
}

fn is_temporary(path: &Path) -> bool {
    temporary_directories().any(|directory| path.starts_with(directory))
}

/// The path from the root, in one spelling: without `.`, and without a slash at its end.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
}

fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    format!("{:016x}", u64::from_be_bytes(*hash.first_chunk().expect("32 bytes")))
}
