//! Values on a disk in memory, with sizes so small that a test has many blocks, runs and segments.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{Index, Rng};
use synod_wal::Disk;
use synod_wal::sim_disk::{Call, Loss, SimDisk};

use crate::{Files, Options, Reader, Rev, Table, Values};

const SMALL: Options = Options {
    value_bytes_min: 1,
    block_bytes: 300,
    dictionary_bytes: 0,
    run_bytes: 1000,
    segment_bytes: 5000,
    unsealed_bytes_max: 4000,
    cache_bytes: 4000,
    cache_bytes_min: 4000,
    are_linked: true,
};

fn rev(main: i64) -> Rev {
    Rev { main, sub: main as u32 % 3 }
}

/// Random bytes, so that files are as large as their values.
fn value(main: i64) -> Vec<u8> {
    let mut rng = Rng::new(main as u64);
    (0..1 + rng.below(200)).map(|_| rng.below(256) as u8).collect()
}

fn open(disk: &SimDisk) -> Arc<Files> {
    Files::open(Arc::new(disk.clone()), SMALL).unwrap()
}

fn filled(files: &Arc<Files>, count: i64) -> Values {
    let mut values = Values::new(Some(files.clone()));
    (0..count).for_each(|main| values.push(rev(main + 1), &value(main + 1)));
    while files.seal().unwrap_or(false) {}
    values
}

fn read(values: &Values, main: i64) -> io::Result<Bytes> {
    Reader::default().read(&values.find(rev(main)))
}

fn assert_holds(values: &Values, mains: impl IntoIterator<Item = i64>) {
    mains
        .into_iter()
        .for_each(|main| assert_eq!(read(values, main).unwrap(), value(main), "{main}"));
}

fn reclaim(values: &mut Values, kept: impl Iterator<Item = i64> + Clone) {
    let reclaimed = values.reclaim(crate::Pace::default(), || {
        kept.clone().map(|main| (rev(main), value(main).len()))
    });
    values.replace(&reclaimed);
}

/// The table of a snapshot, whose file is empty here.
fn snapshot(disk: &SimDisk, values: &Values, at: u64) -> Option<(Table, Rev)> {
    disk.create(&format!("snapshot-{at:016x}")).ok()?;
    values.table_for(Index(at))
}

/// Otherwise the member would take one snapshot after another while its writes fail.
#[test]
fn the_files_of_failed_seals_free_nothing() {
    let disk = SimDisk::new(0);
    disk.on_call(
        |call, _| if call == Call::Write { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) },
    );
    let files = open(&disk);
    let _values = filled(&files, 20);
    assert!(files.sweep().unwrap() > 0);
    assert_eq!(files.space().files_deleted, 0);
}

/// Every value is read back from wherever it is, and neither the cache nor the unsealed runs
/// outgrow their bounds.
#[test]
fn memory_is_bounded() {
    let files = open(&SimDisk::new(0));
    let mut values = Values::new(Some(files.clone()));
    for main in 1..2000 {
        values.push(rev(main), &value(main));
        assert_holds(&values, [main, main / 2 + 1, 1]);
        let numbers = files.numbers();
        assert!(numbers.cached_bytes <= 4000 && numbers.unsealed_bytes <= 4000, "{numbers:?}");
    }
    assert!(read(&values, 2000).is_err());
}

/// Without waiting, a value comes from memory or not at all.
#[test]
fn a_reader_that_must_not_wait_leaves_the_disk_alone() {
    let disk = SimDisk::new(0);
    let values = filled(&open(&disk), 500);
    let before = disk.calls();
    assert_eq!(Reader::default().try_read(&values.find(rev(1))), None);
    assert_eq!(disk.calls(), before);
    assert_holds(&values, [1]);
    assert_eq!(Reader::default().try_read(&values.find(rev(1))).unwrap(), value(1));
}

/// A pass in the order of revisions takes few reads. If the long ones fail, as they do around a bad
/// sector, each value is read alone, and no file counts as damaged.
#[test]
fn a_pass_reads_ahead() {
    let disk = SimDisk::new(0);
    let options = Options { block_bytes: 1, segment_bytes: 1 << 20, cache_bytes: 0, ..SMALL };
    let files = Files::open(Arc::new(disk.clone()), options).unwrap();
    let values = filled(&files, 2000);
    let pass = |mut reader: Reader, mains: std::ops::Range<i64>| {
        let before = disk.calls();
        for main in mains {
            assert_eq!(reader.read(&values.find(rev(main))).unwrap(), value(main), "{main}");
        }
        disk.calls() - before
    };
    let calls = pass(Reader::passing(), 1..2000);
    assert!(calls < 20, "{calls}");

    // The first value is read alone. Each further one begins with a long read.
    let reads = std::sync::atomic::AtomicU64::new(0);
    disk.on_call(move |_, _| match reads.fetch_add(1, std::sync::atomic::Ordering::Relaxed) % 2 {
        0 => Ok(()),
        _ => Err(io::ErrorKind::InvalidData.into()),
    });
    pass(Reader::passing(), 1..100);
    assert!(files.damaged_segments().is_empty());
}

/// Files go when neither a copy nor a snapshot needs them, and then take about twice what is kept
/// at most.
#[test]
fn space_comes_back() {
    let disk = SimDisk::new(0);
    let files = open(&disk);
    let mut values = filled(&files, 2000);
    let (full, frozen) = (files.numbers().file_bytes, values.clone());
    snapshot(&disk, &values, 1).unwrap();
    let kept = (1..=2000).step_by(10);
    reclaim(&mut values, kept.clone());
    assert_eq!(files.sweep().unwrap(), 0);
    assert_holds(&frozen, 1..=2000);
    drop(frozen);
    assert_eq!(files.sweep().unwrap(), 0, "the snapshot needs them");
    disk.delete("snapshot-0000000000000001");
    assert!(files.sweep().unwrap() > 20);
    assert!(files.numbers().file_bytes < full / 5, "{:?} of {full}", files.numbers());
    assert_holds(&values, kept);
    reclaim(&mut values, 0..0);
    files.sweep().unwrap();
    assert_eq!(disk.names(), [""; 0]);
}

/// The disk dies at each operation of sealing, reclaiming and deleting, and loses some of what was
/// not synced. The values stay readable in memory, and the last snapshot has all of its own after a
/// restart.
#[test]
fn a_power_cut_at_any_point_loses_nothing() {
    cut_power_everywhere(SMALL);
    cut_power_everywhere(Options { block_bytes: 1, dictionary_bytes: 400, ..SMALL });
}

fn cut_power_everywhere(options: Options) {
    let kept = (1..=150).step_by(3);
    for cut in 0.. {
        let disk = SimDisk::new(cut);
        let files = Files::open(Arc::new(disk.clone()), options).unwrap();
        // Reads still work, so that the values can be checked before the restart.
        let mut calls = disk.calls();
        disk.on_call(move |call, _| {
            calls += 1;
            let is_dead = calls > cut && call != Call::Read;
            if is_dead { Err(io::Error::other("the power is off")) } else { Ok(()) }
        });
        let mut values = filled(&files, 150);
        let first = snapshot(&disk, &values, 1);
        reclaim(&mut values, kept.clone());
        let _ = files.sweep();
        let second = snapshot(&disk, &values, 2);
        if second.is_some() {
            let _ = disk.remove("snapshot-0000000000000001");
        }
        let is_complete = files.sweep().is_ok() && disk.calls() <= cut;
        assert_holds(&values, kept.clone());
        disk.disarm();
        disk.power_cut(Loss::Reordered);
        if let Some((table, last)) = second.or(first) {
            assert_holds(
                &table.open(&open(&disk)).unwrap().0,
                kept.clone().filter(|main| *main <= last.main),
            );
        }
        if is_complete {
            return assert!(cut > 40, "{cut} operations");
        }
    }
}

/// A flipped bit anywhere in a file is an error that names it, and never a wrong value.
#[test]
fn damage_is_found() {
    let disk = SimDisk::new(0);
    let (table, last) = snapshot(&disk, &filled(&open(&disk), 20), 1).unwrap();
    let name = "values-0000000000000001";
    let opened = |change: &dyn Fn(&mut Vec<u8>)| {
        let disk = disk.copy(0);
        disk.edit(name, change);
        table.open(&open(&disk)).map(|(values, _)| values)
    };
    for place in 0..disk.contents(name).unwrap().len() {
        let found = opened(&|bytes| bytes[place] ^= 1 << (place % 8)).and_then(|values| {
            (1..=last.main).for_each(|main| {
                assert!(read(&values, main).ok().is_none_or(|it| it == value(main)))
            });
            values.verify()?;
            // A damaged header keeps no value from being read, so only the scrub finds it.
            values.scrub(0, &mut |_| true).expect("there is a file").1
        });
        assert!(found.unwrap_err().to_string().contains(name), "byte {place}");
    }
    assert!(opened(&|bytes| bytes.truncate(100)).unwrap_err().to_string().contains("truncated"));
}

/// A table with any bytes is refused, or gives right values or errors.
#[test]
fn malformed_tables_do_no_harm() {
    let (disk, mut rng) = (SimDisk::new(0), Rng::new(1));
    let files = open(&disk);
    let (table, _) = snapshot(&disk, &filled(&files, 100), 1).unwrap();
    for _ in 0..3000 {
        let mut bytes = table.0.to_vec();
        bytes[rng.below(table.0.len() as u64) as usize] = rng.below(256) as u8;
        bytes.truncate(bytes.len() - rng.below(2) as usize);
        let Ok((values, _)) = Table(bytes.into()).open(&files) else { continue };
        let main = 1 + rng.below(100) as i64;
        assert!(read(&values, main).ok().is_none_or(|it| it == value(main)));
    }
}

/// A peer's state fits where a second copy would not. Damaged blocks and other bytes under the same
/// revision are not reused, and an attempt that does not fit leaves no file.
#[test]
fn a_received_state_reuses_intact_blocks() {
    let disk = SimDisk::new(0);
    drop(filled(&open(&disk), 1000));
    disk.edit("values-0000000000000002", |bytes| bytes[700] ^= 1);
    let (files, names) = (open(&disk), disk.names());
    let sent = |main: i64| value(if main % 50 == 0 { main + 5000 } else { main });
    let receive = |count: i64| -> io::Result<Values> {
        let mut reception = files.receive();
        let mut values = Values::new(Some(files.clone()));
        reception.plan_for(count as u64 * 100)?;
        (1..=count).try_for_each(|main| reception.push(&mut values, rev(main), &sent(main)))?;
        reception.finish(&mut values).map(|()| values)
    };
    disk.limit_data_volume(30_000);
    assert_eq!(receive(2000).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!((disk.names(), files.numbers().unsealed_bytes), (names, 0));
    let (table, last) = snapshot(&disk, &receive(1100).unwrap(), 1).unwrap();
    disk.power_cut(Loss::Everything);
    let values = table.open(&open(&disk)).unwrap().0;
    assert!(
        last.main > 1080 && (1..=last.main).all(|main| read(&values, main).unwrap() == sent(main))
    );
}
