//! Direct writes of small batches: they leave the same files as writes through the page cache, and
//! survive the same faults.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use synod_core::Rng;
use synod_wal::sim_disk::{Call, Effect, Loss, SimDisk, Trap};
use synod_wal::{Disk, Log, LogError, LogOptions, RealDisk};

use crate::support::{IDENTITY, Numbered, open, row};

fn direct_disk(seed: u64) -> SimDisk {
    let disk = SimDisk::new(seed);
    disk.allow_direct_io();
    disk
}

fn open_with_segments(disk: Arc<dyn Disk>, bytes: u64) -> Result<Log, LogError> {
    let options = LogOptions {
        segment_bytes_first: bytes,
        segment_bytes_max: bytes,
        ..LogOptions::default()
    };
    Log::open(disk, IDENTITY, options).map(|(log, _)| log)
}

/// The contents of all segments.
fn segments(disk: &dyn Disk) -> Vec<Vec<u8>> {
    let mut contents = Vec::new();
    for entry in disk.list().unwrap().iter().filter(|entry| entry.name.starts_with("log-")) {
        let mut bytes = vec![0; entry.length as usize];
        disk.open(&entry.name).unwrap().read_at(0, &mut bytes).unwrap();
        contents.push(bytes);
    }
    contents
}

/// Writes series of small batches, with marks and large batches between them, and returns the
/// segments.
fn write_mixed(disk: Arc<dyn Disk>, seed: u64) -> Vec<Vec<u8>> {
    let mut rng = Rng::new(seed);
    let mut log = open_with_segments(disk.clone(), 400_000).unwrap();
    for batch in 1..=200 {
        let length = match batch % 70 {
            0 => 70_000,
            // With their header and trailer, these batches are about the largest direct ones.
            45 => rng.between(65_480, 65_490),
            // These follow a mark, and end within a few bytes of the end of its page.
            31 => rng.between(3_990, 4_020),
            _ => rng.below(5_000),
        };
        log.append_bytes(&vec![batch; length as usize]).unwrap();
        log.sync().unwrap();
        if batch % 70 == 30 {
            log.mark().unwrap();
        }
    }
    log.scrubber().check(&mut |_| true).unwrap();
    segments(&*disk)
}

/// Writes one record in each batch, through two segments, until a call fails.
fn write_singly(disk: &SimDisk, acknowledged: &mut u64) -> Result<(), LogError> {
    let mut log = open_with_segments(Arc::new(disk.clone()), 20_000)?;
    for number in 1..=100 {
        log.append(&Numbered(number))?;
        log.sync()?;
        *acknowledged = number;
        if number == 30 {
            log.mark()?;
        }
    }
    Ok(())
}

/// The files are the same byte for byte, so recovery and older releases see no difference.
#[test]
fn direct_writes_leave_the_same_files() {
    let cached = |seed| write_mixed(Arc::new(SimDisk::new(0)), seed);
    for seed in 0..40 {
        assert!(write_mixed(Arc::new(direct_disk(0)), seed) == cached(seed), "seed {seed}");
    }
    let directory = tempfile::tempdir().unwrap();
    let real = RealDisk::open(directory.path()).unwrap();
    assert!(write_mixed(Arc::new(real), 0) == cached(0));
}

/// A series of small batches is written as whole pages, and only its first has zeros ahead of it.
#[test]
fn small_batches_are_written_as_pages() {
    for (batches, expected_bytes) in [(16, 46), (17, 256 << 10), (18, 4096)] {
        let disk = direct_disk(0);
        let mut log = open_with_segments(Arc::new(disk.clone()), 1 << 20).unwrap();
        for _ in 0..batches {
            log.sync_written().unwrap();
            log.append_bytes(b"x").unwrap();
            log.write().unwrap();
        }
        let mut unsynced = Vec::new();
        disk.power_cut_keeping(|_, bytes| {
            unsynced.push(bytes.len());
            Vec::new()
        });
        assert_eq!(unsynced, [expected_bytes]);
    }
}

/// A direct write covers acknowledged batches in its first page. However a power failure tears it,
/// they stay, and the log is not taken for damaged.
#[test]
fn a_torn_direct_write_loses_nothing_acknowledged() {
    for skip in 0.. {
        for loss in Loss::ALL {
            let disk = direct_disk(skip);
            disk.arm(Trap { skip, only: None, effect: Effect::CutBefore });
            let mut acknowledged = 0;
            if write_singly(&disk, &mut acknowledged).is_ok() {
                assert!(skip > 200, "the power has failed at each write and each sync");
                return;
            }
            disk.power_cut(loss);
            let (_, found) =
                open(&disk).unwrap_or_else(|error| panic!("{skip}, {loss:?}: {error}"));
            assert!((acknowledged..=acknowledged + 1).contains(&row(&found)), "{skip}, {loss:?}");
        }
    }
}

/// A write that is refused for its alignment goes through the page cache. Any other failure ends
/// the log.
#[test]
fn only_a_refused_direct_write_is_repeated() {
    use io::ErrorKind::{InvalidInput, Other, StorageFull};
    for (kind, expected) in [(InvalidInput, 100), (Other, 19), (StorageFull, 19)] {
        let disk = direct_disk(0);
        let writes = AtomicUsize::new(0);
        disk.on_call(move |call, _| {
            // The segment's header is write 0.
            if call == Call::Write && writes.fetch_add(1, Relaxed) == 20 {
                return Err(kind.into());
            }
            Ok(())
        });
        let mut acknowledged = 0;
        let result = write_singly(&disk, &mut acknowledged);
        assert_eq!(result.is_err_and(|error| error.is_fatal()), kind != InvalidInput);
        assert_eq!(acknowledged, expected);
        disk.power_cut(Loss::Everything);
        assert_eq!(row(&open(&disk).unwrap().1), expected);
    }
}
