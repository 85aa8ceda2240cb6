//! Both formats of files, with the sizes that a member uses. `tests/data/README.md` describes the
//! fixtures.

use std::io;
use std::sync::Arc;

use synod_core::{Index, Rng};
use synod_values::{BlockIndex, Files, Options, Pace, Reader, Rev, Table, Values};
use synod_wal::sim_disk::{Loss, SimDisk};

const FIRST: &str = "values-0000000000000001";
const SECOND: &str = "values-0000000000000002";
/// The values of a run, and of a fixture.
const COUNT: i64 = 200;

/// A file of values, and the table of a snapshot that names it.
struct Fixture(&'static [u8], &'static [u8]);

const FORMAT_1: Fixture = Fixture(
    include_bytes!("../../../../tests/data/values/format-1/values"),
    include_bytes!("../../../../tests/data/values/format-1/table"),
);
const FORMAT_2: Fixture = Fixture(
    include_bytes!("../../../../tests/data/values/format-2/values"),
    include_bytes!("../../../../tests/data/values/format-2/table"),
);

impl Fixture {
    fn disk(&self) -> SimDisk {
        let disk = SimDisk::new(0);
        disk.edit(FIRST, |bytes| bytes.extend_from_slice(self.0));
        disk
    }

    fn open(&self, disk: &SimDisk) -> io::Result<Values> {
        Ok(Table(self.1.into()).open(&files(disk))?.0)
    }
}

fn rev(main: i64) -> Rev {
    Rev { main, sub: 0 }
}

/// A text of 700 bytes. The fixtures hold these values, so they must not change.
fn value(main: i64) -> Vec<u8> {
    let field = |number: i64| format!("\"field-{}\":\"{}\",", number * 7919, main * number % 7);
    let fields: String = (1..50).map(field).collect();
    format!("object-{main}:{fields}").as_bytes()[..700].to_vec()
}

fn files(disk: &SimDisk) -> Arc<Files> {
    let options = Options { run_bytes: COUNT as usize * 716, cache_bytes: 0, ..Options::default() };
    Files::open(Arc::new(disk.clone()), options).unwrap()
}

fn append(values: &mut Values, mains: impl Iterator<Item = i64>) {
    for main in mains {
        values.push(rev(main), &value(main));
    }
    values.seal().unwrap();
}

fn assert_holds(values: &Values, mains: impl Iterator<Item = i64>) {
    for main in mains {
        assert_eq!(Reader::default().read(&values.find(rev(main))).unwrap(), value(main), "{main}");
    }
}

fn format_of(disk: &SimDisk, name: &str) -> u8 {
    disk.contents(name).unwrap()[8]
}

/// The number of a fixture's values that a scan finds.
fn scanned(disk: &SimDisk) -> i64 {
    let mut index = BlockIndex::of(Arc::new(disk.clone())).unwrap();
    let is_found = |main: &i64| index.advance_to(rev(*main)).unwrap().any(|it| it == value(*main));
    (1..=COUNT).filter(is_found).count() as i64
}

/// Stored files are read, scrubbed and scanned, and reclaimed together with a new file.
#[test]
fn stored_files_stay_usable() {
    for (format, fixture) in [(1, FORMAT_1), (2, FORMAT_2)] {
        let disk = fixture.disk();
        let mut values = fixture.open(&disk).unwrap();
        assert_eq!(scanned(&disk), COUNT);
        append(&mut values, COUNT + 1..=2 * COUNT);
        assert_eq!([FIRST, SECOND].map(|name| format_of(&disk, name)), [format, 2]);
        assert_holds(&values, 1..=2 * COUNT);
        for after in [0, 1] {
            values.scrub(after, &mut |_| true).unwrap().1.unwrap();
        }
        let kept = || (1..=2 * COUNT).step_by(3);
        values.replace(&values.reclaim(Pace::default(), || kept().map(|main| (rev(main), 700))));
        assert_eq!(values.files().unwrap().sweep().unwrap(), 2);
        assert_holds(&values, kept());
    }
}

/// A dictionary that is larger than its file's values is no reason to rewrite the file.
#[test]
fn a_dictionary_is_not_dead_space() {
    let disk = FORMAT_2.disk();
    let values = FORMAT_2.open(&disk).unwrap();
    drop(values.reclaim(Pace::default(), || (1..=COUNT).map(|main| (rev(main), 700))));
    assert_eq!(disk.names(), [FIRST]);
}

/// Short values get a block each and a dictionary, also after long ones, and survive a power cut.
#[test]
fn each_value_is_compressed_alone() {
    let disk = SimDisk::new(0);
    let mut values = Values::new(Some(files(&disk)));
    values.push(rev(1), &vec![7; 200_000]);
    values.seal().unwrap();
    append(&mut values, 2..=COUNT + 1);
    assert_eq!([FIRST, SECOND].map(|name| format_of(&disk, name)), [1, 2]);
    let sizes: Vec<u64> = values.blocks().map(|(_, range, _)| range.end - range.start).collect();
    assert_eq!(sizes.len() as i64, COUNT + 1);
    // Without the dictionary, a value takes over 200 bytes.
    assert!(sizes.iter().sum::<u64>() < 120 * COUNT as u64, "{sizes:?}");
    let (table, _) = values.table_for(Index(1)).unwrap();
    disk.power_cut(Loss::Everything);
    assert_holds(&table.open(&files(&disk)).unwrap().0, 2..=COUNT + 1);
}

/// Values without any redundancy, and values of nothing else, are read back too.
#[test]
fn any_values_can_be_sampled() {
    for symbols in [1, 256] {
        let mut rng = Rng::new(symbols);
        let mut values = Values::new(Some(files(&SimDisk::new(0))));
        let mut written = Vec::new();
        for main in 1..=COUNT {
            let value: Vec<u8> =
                (0..rng.between(384, 6000)).map(|_| rng.below(symbols) as u8).collect();
            values.push(rev(main), &value);
            written.push((rev(main), value));
        }
        values.seal().unwrap();
        for (rev, value) in written {
            assert_eq!(Reader::default().read(&values.find(rev)).unwrap(), value);
        }
    }
}

/// A lost sector of the header loses no value, and the file is repaired without any other source.
#[test]
fn one_copy_of_the_dictionary_is_enough() {
    for sector in 0..9 {
        let disk = FORMAT_2.disk();
        disk.make_unreadable(FIRST, sector * 4096);
        assert_eq!(scanned(&disk), COUNT, "sector {sector}");
        let mut values = FORMAT_2.open(&disk).unwrap();
        assert!(values.scrub(0, &mut |_| true).unwrap().1.is_err());
        for (run, revs) in values.damaged_runs((1..=COUNT).map(|main| (rev(main), rev(main)))) {
            let read = |rev| (rev, Reader::salvaging().read(&values.find(rev)).ok());
            let found: Vec<_> = revs.into_iter().map(read).collect();
            values.swap(&values.rewrite_run(run, &found).unwrap());
        }
        assert_eq!(values.files().unwrap().sweep().unwrap(), 1);
        assert_holds(&values, 1..=COUNT);
    }
}

/// Without a copy of its dictionary a file is damaged, and gives no wrong value.
#[test]
fn a_lost_dictionary_is_damage() {
    let disk = FORMAT_2.disk();
    for byte in [1000, 30_000] {
        disk.flip(FIRST, byte * 8);
    }
    let error = FORMAT_2.open(&disk).unwrap_err();
    assert!(synod_core::repair::is_damage(&error) && error.to_string().contains(FIRST), "{error}");
    let mut found = 0;
    Values::new(Some(files(&disk))).scan_spare_files(|_, _| found += 1).unwrap();
    assert_eq!(found, 0);
}

/// A peer's state reuses the blocks of either format.
#[test]
fn a_received_state_reuses_both_formats() {
    for fixture in [FORMAT_1, FORMAT_2] {
        let disk = fixture.disk();
        let files = files(&disk);
        let mut reception = files.receive();
        let mut values = Values::new(Some(files.clone()));
        reception.plan_for(u64::MAX).unwrap();
        for main in 1..=COUNT {
            reception.push(&mut values, rev(main), &value(main)).unwrap();
        }
        reception.finish(&mut values).unwrap();
        assert_eq!((disk.names(), values.open_bytes()), (vec![FIRST.to_owned()], 0));
        assert_holds(&values, 1..=COUNT);
    }
}

/// One list caches few of its values, and a repeated one comes from the cache in the end.
#[test]
fn a_list_fills_the_cache_in_steps() {
    let files = Files::open(Arc::new(FORMAT_2.disk()), Options::default()).unwrap();
    let (values, _) = Table(FORMAT_2.1.into()).open(&files).unwrap();
    let blocks_of_a_list = |_| {
        let before = files.numbers().blocks_read;
        let mut reader = Reader::default();
        for main in 1..=40 {
            assert_eq!(reader.read(&values.find(rev(main))).unwrap(), value(main));
        }
        files.numbers().blocks_read - before
    };
    assert_eq!([(); 4].map(blocks_of_a_list), [40, 24, 8, 0]);
}
