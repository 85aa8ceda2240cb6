//! The files `runs` and `peers` of a data directory. `runs` lists the member's own
//! [runs](crate::runs), and `peers` holds the last run and promise of each peer.
//!
//! ```text
//! magic and version "SYNODRN1" · CRC-32C of the body u32 · its length u32 · the body, in the wire encoding
//! ```
//!
//! `runs` is replaced in one durable step. `peers` is overwritten, and synced when this member
//! stops or a peer is new, has restarted or is gone, but not each time a peer's promise rises: an
//! outdated file detects fewer rollbacks, and accuses nobody falsely. A loss of power may tear a
//! write, so synced writes also put a copy at offset 4096, unless the content is longer than that.
//! A damaged file counts as missing.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use synod_core::{NodeId, Wire, mutant};
use synod_wal::{Disk, DiskFile};

use crate::mutants::Mutant;
use crate::runs::{PeerRecord, Runs, Usability};

const RUNS: &str = "runs";
const PEERS: &str = "peers";
pub(crate) const WITNESS: &str = "witness";
const MAGIC: &[u8; 8] = b"SYNODRN1";
const HEADER_BYTES: usize = 16;
const COPY_OFFSET: usize = 4096;
/// Zeros at the end of `runs`, so that an exclusion fits into the file on a full disk.
const RESERVE_BYTES: usize = 64;

/// A write that a node asks of its host. Writes are made in order.
#[derive(Debug)]
pub struct RunWrite {
    kind: WriteKind,
    body: Bytes,
}

/// Which file is written, and how. `PeersSynced` sorts after `Peers`, because it covers that write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteKind {
    Peers,
    PeersSynced,
    Runs,
    /// The file `runs`, with the reason why the member stops.
    Exclusion,
    Witness,
}

impl RunWrite {
    pub(crate) fn of_runs(runs: &Runs) -> RunWrite {
        let kind = match runs.usability {
            Usability::Usable | Usability::RolledBack => WriteKind::Runs,
            Usability::Excluded(_) | Usability::Suspended(_) => WriteKind::Exclusion,
        };
        RunWrite { kind, body: runs.to_bytes() }
    }

    /// A write of the file `peers`. `kind` must be `Peers` or `PeersSynced`.
    pub(crate) fn of_peers(kind: WriteKind, peers: &BTreeMap<NodeId, PeerRecord>) -> RunWrite {
        RunWrite { kind, body: Vec::from_iter(peers.clone()).to_bytes() }
    }

    pub(crate) fn of_witness(record: &impl Wire) -> RunWrite {
        RunWrite { kind: WriteKind::Witness, body: record.to_bytes() }
    }

    /// Makes the write, and tolerates a failure. No data is lost by that, but the member may detect
    /// fewer rollbacks.
    ///
    /// # Errors
    /// If an exclusion was not recorded. The next run would serve again, so the host must repeat
    /// the write before it lets the process exit.
    pub fn apply_or_log(&self, disk: &dyn Disk) -> io::Result<()> {
        let Err(error) = self.apply(disk) else { return Ok(()) };
        match self.kind {
            // A directory that was deleted has no next run.
            WriteKind::Exclusion if error.kind() != io::ErrorKind::NotFound => {
                mutant!(ExclusionNeedsFreeSpace => return Ok(()));
                // Overwriting needs neither a new inode nor a new block on most file systems.
                let file = disk.open(RUNS)?;
                file.write_at(0, &frame(&self.body))?;
                file.sync_all()?;
            }
            // The frequent write would flood the log.
            WriteKind::Peers => {}
            WriteKind::Witness => tracing::warn!(%error, "cannot record the witness's location"),
            _ => tracing::warn!(%error, "cannot record the members' runs"),
        }
        Ok(())
    }

    pub(crate) fn apply(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut content = frame(&self.body);
        let length = content.len();
        match self.kind {
            WriteKind::Peers => open_or_create(disk, PEERS)?.write_at(0, &content),
            WriteKind::PeersSynced => {
                // The copy survives if a later write without a sync is torn.
                let has_copy = length <= COPY_OFFSET;
                mutant!(PeersHaveNoCopy => let has_copy = false);
                if has_copy {
                    content.resize(COPY_OFFSET, 0);
                    content.extend_from_within(..length);
                }
                write_synced(disk, PEERS, &content)?;
                disk.sync_dir()
            }
            WriteKind::Runs | WriteKind::Exclusion => {
                content.resize(length + RESERVE_BYTES, 0);
                replace(disk, RUNS, &content)
            }
            WriteKind::Witness => replace(disk, WITNESS, &content),
        }
    }
}

/// Puts the header before a body.
pub(crate) fn frame(body: &[u8]) -> Vec<u8> {
    let sum = crc32c::crc32c(body);
    let length = body.len() as u32;
    [&MAGIC[..], &sum.to_le_bytes(), &length.to_le_bytes(), body].concat()
}

/// Writes a file under another name and then renames it, so that a crash leaves either the old or
/// the new file.
pub(crate) fn replace(disk: &dyn Disk, name: &str, content: &[u8]) -> io::Result<()> {
    let new = format!("{name}.new");
    write_synced(disk, &new, content)?;
    disk.rename(&new, name)?;
    disk.sync_dir()
}

fn write_synced(disk: &dyn Disk, name: &str, content: &[u8]) -> io::Result<()> {
    let file = open_or_create(disk, name)?;
    file.write_at(0, content)?;
    file.sync_all()
}

fn open_or_create(disk: &dyn Disk, name: &str) -> io::Result<Box<dyn DiskFile>> {
    match disk.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(name),
        opened => opened,
    }
}

/// Decodes the content at `offset` of a file; `None` if it is missing or damaged.
pub(crate) fn read<T: Wire>(disk: &dyn Disk, name: &str, offset: usize) -> Option<T> {
    let file = disk.open(name).ok()?;
    let mut header = [0; HEADER_BYTES];
    file.read_at(offset as u64, &mut header).ok()?;
    let (sum, length) = header.strip_prefix(MAGIC)?.split_first_chunk()?;
    let length = u64::from(u32::from_le_bytes(length.try_into().ok()?));
    // A damaged length must not allocate more than the file has.
    let mut body = vec![0; length.min(file.length().ok()?) as usize];
    file.read_at((offset + HEADER_BYTES) as u64, &mut body).ok()?;
    if crc32c::crc32c(&body) != u32::from_le_bytes(*sum) {
        return None;
    }
    T::decode_all(body.into()).ok()
}

/// Reads the file `runs`. If it is missing or damaged, the result has no runs and no directory ID.
pub(crate) fn read_runs(disk: &dyn Disk) -> Runs {
    read(disk, RUNS, 0).unwrap_or_default()
}

/// What the member on this disk remembers of its peers.
#[must_use]
pub fn read_peer_records(disk: &dyn Disk) -> BTreeMap<NodeId, PeerRecord> {
    let peers: Option<Vec<_>> = read(disk, PEERS, 0).or_else(|| read(disk, PEERS, COPY_OFFSET));
    peers.unwrap_or_default().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use synod_core::Index;
    use synod_wal::sim_disk::{Loss, SimDisk};

    use super::*;
    use crate::runs::{PromisedPosition, RunId};

    #[test]
    fn a_torn_write_keeps_what_was_synced() {
        let peers = |term| {
            let promise = PromisedPosition { term, index: Index(term) };
            BTreeMap::from([(
                NodeId(2),
                PeerRecord { directory: 7, run: RunId { number: 1, process: 9 }, promise },
            )])
        };
        for seed in 0..50 {
            let disk = SimDisk::new(seed);
            RunWrite::of_peers(WriteKind::PeersSynced, &peers(1)).apply(&disk).expect("written");
            RunWrite::of_peers(WriteKind::Peers, &peers(2)).apply(&disk).expect("written");
            disk.power_cut(Loss::Suffix);
            assert!([peers(1), peers(2)].contains(&read_peer_records(&disk)), "seed {seed}");
        }
    }
}
