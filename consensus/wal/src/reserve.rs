//! The files that keep room for the next start.
//!
//! A start needs a new segment, and a few small files. Without that room, a member on a full volume
//! could not start, and so would not even serve reads. The files hold only zeros, and may be deleted
//! at any time. So their failures are ignored: a broken disk also fails the log's own writes.

use synod_core::mutant;

use crate::disk::{Disk, Space};
use crate::mutants::Mutant;
use crate::names::{DATA_RESERVE, RESERVE};

/// The name and the full size of each volume's file, with the space of that volume. `segment_bytes`
/// is the size of the log's first segment.
fn reserves(
    disk: &dyn Disk,
    segment_bytes: u64,
) -> impl Iterator<Item = (&'static str, u64, Space)> {
    let of_log = disk.space(RESERVE).map(|space| (RESERVE, segment_bytes / 4, space));
    let data_volume = disk.space(DATA_RESERVE).filter(|space| !space.holds_log);
    of_log.into_iter().chain(data_volume.map(|space| (DATA_RESERVE, segment_bytes / 64, space)))
}

/// Deletes each file whose volume has less free space than the file should have.
pub(crate) fn release_if_needed(disk: &dyn Disk, segment_bytes: u64) {
    mutant!(RestartNeedsRoom => return);
    for (name, bytes, space) in reserves(disk, segment_bytes) {
        if space.free < bytes {
            _ = disk.remove(name);
        }
    }
}

/// Creates the files, or lets them grow to their sizes. Each takes at most half of the free space.
pub(crate) fn replenish(disk: &dyn Disk, segment_bytes: u64) {
    for (name, bytes, space) in reserves(disk, segment_bytes) {
        let held = disk.open(name).and_then(|file| file.length()).unwrap_or(0);
        let wanted = bytes.min((space.free + held) / 2);
        if wanted > held {
            _ = disk.remove(name);
            _ = disk.create(name).and_then(|file| file.preallocate(wanted));
        }
    }
}
