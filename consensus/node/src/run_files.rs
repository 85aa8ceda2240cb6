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
//! A damaged file counts as missing. Older releases ignore both files.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use synod_core::{NodeId, Wire, mutant};
use synod_wal::Disk;

use crate::mutants::Mutant;
use crate::runs::{PeerRecord, Runs};

const RUNS: &str = "runs";
const RUNS_NEW: &str = "runs.new";
const PEERS: &str = "peers";
const MAGIC: &[u8; 8] = b"SYNODRN1";
const HEADER_BYTES: usize = 16;
const COPY_OFFSET: usize = 4096;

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
}

impl RunWrite {
    pub(crate) fn of_runs(runs: &Runs) -> RunWrite {
        RunWrite { kind: WriteKind::Runs, body: runs.to_bytes() }
    }

    /// A write of the file `peers`. `kind` must be `Peers` or `PeersSynced`.
    pub(crate) fn of_peers(kind: WriteKind, peers: &BTreeMap<NodeId, PeerRecord>) -> RunWrite {
        RunWrite { kind, body: Vec::from_iter(peers.clone()).to_bytes() }
    }

    /// Makes the write, and tolerates a failure. No data is lost by that, but the member may detect
    /// fewer rollbacks, and its next start may not know why it was stopped.
    pub fn apply_or_log(&self, disk: &dyn Disk) {
        match self.apply(disk) {
            // The frequent write would flood the log.
            Err(error) if self.kind != WriteKind::Peers => {
                tracing::warn!(%error, "cannot record the members' runs")
            }
            _ => {}
        }
    }

    /// The bytes to write at the beginning of the file.
    fn content(&self) -> Vec<u8> {
        let sum = crc32c::crc32c(&self.body);
        let length = self.body.len() as u32;
        let mut content =
            [&MAGIC[..], &sum.to_le_bytes(), &length.to_le_bytes(), &self.body].concat();
        mutant!(PeersHaveNoCopy => return content);
        // The copy survives if a later write without a sync is torn.
        if self.kind == WriteKind::PeersSynced && content.len() <= COPY_OFFSET {
            let length = content.len();
            content.resize(COPY_OFFSET, 0);
            content.extend_from_within(..length);
        }
        content
    }

    /// Makes the write. `runs` is written under another name and then renamed, so that a crash
    /// leaves either the old or the new file.
    pub(crate) fn apply(&self, disk: &dyn Disk) -> io::Result<()> {
        let name = if self.kind == WriteKind::Runs { RUNS_NEW } else { PEERS };
        let file = match disk.open(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(name)?,
            opened => opened?,
        };
        file.write_at(0, &self.content())?;
        if self.kind == WriteKind::Peers {
            return Ok(());
        }
        file.sync_all()?;
        if self.kind == WriteKind::Runs {
            disk.rename(RUNS_NEW, RUNS)?;
        }
        disk.sync_dir()
    }
}

/// Decodes the content at `offset` of a file; `None` if it is missing or damaged.
fn read<T: Wire>(disk: &dyn Disk, name: &str, offset: usize) -> Option<T> {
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
