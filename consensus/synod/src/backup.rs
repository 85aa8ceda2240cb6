//! Backup files: [`MAGIC`], an index, a [snapshot](crate::state::snapshot) for a new cluster that
//! begins at that index, and the CRC-32C of all that. Numbers are little-endian.

#![expect(
    clippy::disallowed_methods,
    reason = "backups are written by a blocking thread, and read at the start"
)]

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use crc32c::{Crc32cReader, Crc32cWriter};
use synod_core::{Index, Lineage, Members, ProtocolType, Wire};
use synod_wal::{Disk, Identity, Log, LogOptions};

use crate::BoxError;
use crate::running::long_file::{create_private, write_long};
use crate::running::shared::Shared;
use crate::running::volume::Reserve;
use crate::state::jobs::Capture;
use crate::state::snapshot::{ClusterPart, SnapshotHead};
use crate::state::views::StateCopy;
use synod_engine::entropy;

const MAGIC: &[u8; 15] = b"synod-backup 1\n";
const SUM_BYTES: u64 = 4;

/// Writes the content of a backup. `mark` is a random number.
pub(crate) fn encode(
    Capture { applied, view }: Capture,
    mark: u64,
    out: &mut dyn Write,
) -> io::Result<()> {
    let at = Index(applied.position.index + 1);
    // The random mark gives each backup a history of its own, so founders that restore different
    // backups refuse each other. The 0 means that the mark has no digest of the state.
    let mut lineage = Lineage::default();
    lineage.add_mark(at, mark, 0);
    let lineage = lineage.saved().map(|saved| saved.to_bytes().to_vec());
    let head = SnapshotHead {
        cluster: ClusterPart { lineage, is_named: true, ..ClusterPart::default() },
        applied,
        has_state: true,
    };
    let copy = StateCopy { head: head.to_bytes(), view: view.expect("a copy has a view") };
    let mut out = Crc32cWriter::new(out);
    out.write_all(&[&MAGIC[..], &at.0.to_le_bytes()].concat())?;
    copy.write_to(&mut out)?;
    out.write_all(&out.crc32c().to_le_bytes())
}

/// Reads a backup of `bytes` bytes. `create` gets its index, and returns the writer for its
/// snapshot. Both are returned only if the backup is intact.
pub(crate) fn decode<W: Write>(
    mut backup: impl Read,
    bytes: u64,
    create: impl FnOnce(Index) -> Result<W, BoxError>,
) -> Result<(Index, W), BoxError> {
    let mut content = Crc32cReader::new((&mut backup).take(bytes.saturating_sub(SUM_BYTES)));
    let mut start = Vec::new();
    (&mut content).take(MAGIC.len() as u64 + 8).read_to_end(&mut start)?;
    let at = start.strip_prefix(MAGIC).and_then(|index| index.try_into().ok());
    let at = Index(u64::from_le_bytes(
        at.ok_or("it is not a file of `Node::backup`, or a later release wrote it")?,
    ));
    let mut snapshot = create(at)?;
    io::copy(&mut content, &mut snapshot)?;
    let computed = content.crc32c();
    let mut stored = [0; SUM_BYTES as usize];
    backup.read_exact(&mut stored)?;
    if computed.to_le_bytes() != stored {
        return Err("it does not match its checksum: it is damaged or incomplete".into());
    }
    Ok((at, snapshot))
}

/// Writes a backup. It gets its name only when it is complete and synced, so that a crash cannot
/// destroy an earlier backup at `path`.
pub(crate) fn write(path: &Path, capture: Capture, shared: &Shared) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let directory = path.parent().unwrap_or(&path);
    let shares_volume = directory.metadata()?.dev() == shared.config.data_dir.metadata()?.dev();
    let reserve = if shares_volume { shared.volume.reserve() } else { Reserve::default() };
    let unfinished = path.with_added_extension(format!("{:x}.part", entropy()));
    let file = create_private(&unfinished)?;
    let written =
        write_long(&file, &shared.state.jobs, &reserve, |out| encode(capture, entropy(), out));
    let named =
        written.and_then(|()| file.sync_all()).and_then(|()| fs::rename(&unfinished, &path));
    if let Err(error) = named {
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }
    // The rename is durable only after a sync of the directory.
    File::open(directory)?.sync_all()
}

/// Fills a founder's new data directory from the backup at `path`: its state becomes the snapshot,
/// and the log gets the records that found a cluster of `founders`.
pub(crate) fn restore(
    protocol: &'static ProtocolType,
    path: &Path,
    disk: Arc<dyn Disk>,
    identity: Identity,
    founders: &Members,
) -> Result<(), BoxError> {
    let file = File::open(path)?;
    let mut opened = None;
    let (at, snapshot) = decode(&file, file.metadata()?.len(), |at| {
        let records = protocol
            .founding(at, founders.clone())
            .ok_or("only Raft can found a cluster from a backup")?;
        let (log, found) = Log::open(disk, identity, LogOptions::default())?;
        // An interrupted restore may have left the founding records. Any further record is data
        // that must not be overwritten.
        if found.records.len() > records.len() {
            return Err("the data directory has a log, and must be empty".into());
        }
        let snapshot = log.snapshots().create(at)?;
        opened = Some((log, records));
        Ok(snapshot)
    })?;
    let (mut log, records) = opened.expect("the snapshot was created");
    snapshot.finish()?;
    log.checkpoint(at, &records)?.remove()?;
    log.mark()?;
    Ok(())
}
