//! Scenarios of a log by itself. In a cluster, the outline and the file `applied` hide most of such
//! damage.

use std::sync::Arc;

use synod_core::{NodeId, Rng};
use synod_wal::sim_disk::{Loss, SimDisk};
use synod_wal::{Disk as _, Identity, Log, LogError, LogOptions, Recovery};

use super::RunResult;

const IDENTITY: Identity = Identity { cluster: 1, node: NodeId(1) };
const SECTOR_BYTES: usize = 512;
const BATCH_HEADER_BITS: u64 = 40 * 8;
const SEGMENT_BYTES: u64 = 16 << 10;
const HEALTHY: &str = "the disk has no faults yet";

/// The last batch nearly fills its segment, and a sector of it reads as zeros.
pub(crate) fn lost_sector(seed: u64, _: Option<&str>) -> RunResult {
    damage_last_batch(seed, SEGMENT_BYTES, |segment, sector| {
        segment[sector..].iter_mut().take(SECTOR_BYTES).for_each(|byte| *byte = 0)
    })
}

/// The sector with the mark lands in the last batch.
pub(crate) fn misplaced_mark(seed: u64, _: Option<&str>) -> RunResult {
    damage_last_batch(seed, SEGMENT_BYTES / 2, |segment, sector| {
        let last =
            segment.iter().rposition(|byte| *byte != 0).unwrap_or(0) / SECTOR_BYTES * SECTOR_BYTES;
        segment.copy_within(last..last + SECTOR_BYTES, sector);
        segment[last..].fill(0);
    })
}

/// A bit flips in the header of a mark, and one in that of the only batch after it.
pub(crate) fn damaged_mark_and_batch(seed: u64, _: Option<&str>) -> RunResult {
    let (disk, mut rng) = (SimDisk::new(seed), Rng::new(seed));
    let (mut log, _) = open(&disk).expect(HEALTHY);
    log.append_bytes(b"first").and_then(|()| log.sync()).and_then(|()| log.mark()).expect(HEALTHY);
    log.append_bytes(b"second").and_then(|()| log.sync()).expect(HEALTHY);
    drop(log);
    disk.process_ended();
    for (file, batches) in synod_wal::batches_on(&disk, IDENTITY).expect(HEALTHY) {
        for batch in batches.iter().skip(1) {
            disk.flip(&file, batch.range.start * 8 + rng.below(BATCH_HEADER_BITS) as usize);
        }
    }
    if matches!(open(&disk), Err(LogError::Damaged(_))) { Ok(()) } else { Err("durability") }
}

/// The power fails during a series of small batches, which the log writes with direct I/O.
pub(crate) fn power_loss_in_direct_writes(seed: u64, _: Option<&str>) -> RunResult {
    let mut rng = Rng::new(seed);
    let disk = SimDisk::new(seed);
    disk.allow_direct_io();
    let (mut log, _) = open(&disk).expect(HEALTHY);
    let mut records = Vec::new();
    for number in 1..=rng.between(20, 200) {
        log.sync_written().expect(HEALTHY);
        let record = vec![number as u8; rng.between(1, 300) as usize];
        log.append_bytes(&record).expect(HEALTHY);
        log.write().expect(HEALTHY);
        records.push(record);
    }
    disk.power_cut(Loss::ALL[rng.below(Loss::ALL.len() as u64) as usize]);
    drop(log);

    // Only the last record was not synced.
    let synced = &records[..records.len() - 1];
    match open(&disk) {
        Ok((_, found)) if found.records == records || found.records == synced => Ok(()),
        _ => Err("durability"),
    }
}

/// Another program fills the volume, and the process is restarted.
pub(crate) fn restart_on_full_volume(seed: u64, _: Option<&str>) -> RunResult {
    let disk = SimDisk::new(seed);
    disk.set_capacity(8 << 20);
    let open = || Log::open(Arc::new(disk.clone()), IDENTITY, LogOptions::default());
    let (mut log, _) = open().expect(HEALTHY);
    log.append_bytes(b"first").and_then(|()| log.sync()).expect(HEALTHY);
    let free = disk.space("other").expect("the volume has a limit").free;
    disk.create("other").and_then(|file| file.preallocate(free)).expect(HEALTHY);
    drop(log);
    disk.process_ended();
    match open() {
        Ok((_, found)) if found.records == [&b"first"[..]] => Ok(()),
        _ => Err("a member restarts on a full volume"),
    }
}

fn open(disk: &SimDisk) -> Result<(Log, Recovery), LogError> {
    let options = LogOptions {
        segment_bytes_first: SEGMENT_BYTES,
        segment_bytes_max: SEGMENT_BYTES,
        ..LogOptions::default()
    };
    Log::open(Arc::new(disk.clone()), IDENTITY, options)
}

/// Writes a batch and its mark, and damages the batch's last sector. The log must not drop the
/// batch silently.
fn damage_last_batch(seed: u64, bytes: u64, damage: impl FnOnce(&mut [u8], usize)) -> RunResult {
    let disk = SimDisk::new(seed);
    let (mut log, _) = open(&disk).expect(HEALTHY);
    let record = vec![1; Rng::new(seed).between(bytes - SECTOR_BYTES as u64, bytes) as usize];
    log.append_bytes(&record).and_then(|()| log.sync()).and_then(|()| log.mark()).expect(HEALTHY);
    drop(log);
    disk.process_ended();
    for (file, batches) in synod_wal::batches_on(&disk, IDENTITY).expect(HEALTHY) {
        if let Some(batch) = batches.iter().find(|batch| !batch.records.is_empty()) {
            disk.edit(&file, |segment| {
                damage(segment, (batch.range.end - 1) / SECTOR_BYTES * SECTOR_BYTES)
            });
            break;
        }
    }
    match open(&disk) {
        Ok((_, found)) if found.records == [record] => Ok(()),
        Err(LogError::Damaged(_)) => Ok(()),
        _ => Err("durability"),
    }
}
