//! The entry point for fuzzing the files of values.

use std::sync::Arc;

use synod_core::Index;
use synod_wal::sim_disk::SimDisk;

use crate::dictionary::Dictionary;
use crate::{BlockIndex, Files, Options, Reader, Rev, Values, block, header, segment};

const VALUES: i64 = 40;

fn rev(main: i64) -> Rev {
    Rev { main, sub: 0 }
}

fn value(main: i64) -> Vec<u8> {
    format!(r#"{{"kind":"Lease","holder":"node-{main}","renewed":{}}}"#, main * 7919).into_bytes()
}

/// The bytes are changes to a healthy file of each format: each three are a place and what to put
/// there. Reading and scanning must give the right value or none, and the scrub must notice.
///
/// # Panics
/// Only on a bug.
pub fn edits(bytes: &[u8]) {
    for dictionary_bytes in [0, 512] {
        let options = Options { dictionary_bytes, run_bytes: 2000, ..Options::default() };
        let disk = SimDisk::new(0);
        let open = || Files::open(Arc::new(disk.clone()), options).expect("a disk in memory");
        let mut values = Values::new(Some(open()));
        for main in 1..=VALUES {
            values.push(rev(main), &value(main));
        }
        values.seal().expect("room in memory");
        let (table, _) = values.table_for(Index(1)).expect("a run is sealed");

        let name = segment::name(1);
        let healthy = disk.contents(&name).expect("the first segment");
        assert_eq!(healthy.starts_with(header::FORMAT_2), dictionary_bytes > 0);
        let edited = apply(bytes, &healthy);
        disk.edit(&name, |content| content.clone_from(&edited));
        let (_, scrubbed) = values.scrub(0, &mut |_| true).expect("a segment");
        assert_eq!(scrubbed.is_ok(), edited == healthy);

        let reopened = table.open(&open());
        let mut index = BlockIndex::of(Arc::new(disk.clone())).expect("damage is skipped");
        for main in 1..=VALUES {
            let mut copies = index.advance_to(rev(main)).expect("damage is skipped");
            assert!(copies.all(|copy| copy == value(main)));
            if let Ok((values, _)) = &reopened
                && let Ok(read) = Reader::salvaging().read(&values.find(rev(main)))
            {
                assert_eq!(read, value(main));
            }
        }

        // The checksum keeps a changed dictionary from its parser, so that is tried directly too.
        if let Some(dictionary) = header::find_dictionary(&healthy, 1) {
            let changed = Dictionary::load(&apply(bytes, &dictionary.bytes));
            for (_, range, _) in values.blocks() {
                block::recognise(
                    &healthy[range.start as usize..],
                    1,
                    range.start,
                    changed.as_ref(),
                );
            }
        }
    }
}

fn apply(edits: &[u8], original: &[u8]) -> Vec<u8> {
    let mut edited = original.to_vec();
    for edit in edits.as_chunks::<3>().0 {
        edited[usize::from(u16::from_le_bytes([edit[0], edit[1]])) % original.len()] = edit[2];
    }
    edited
}
