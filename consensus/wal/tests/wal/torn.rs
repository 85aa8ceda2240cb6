//! The last write before a power failure, cut off at every byte and in every pattern of sectors.

use std::ops::Range;

use synod_core::Rng;
use synod_wal::sim_disk::{Loss, SimDisk};

use crate::support::{Member, open, prefix, row};

/// Appends `first` records, syncs, then writes `count` more without a sync; `parts` decides what
/// survives of these.
fn torn(first: u64, count: u64, parts: impl FnMut(usize, &[u8]) -> Vec<Range<usize>>) -> SimDisk {
    let disk = SimDisk::new(0);
    let mut member = Member::open(&disk).expect("an empty folder");
    member.append(first).and_then(|()| member.sync()).expect("works");
    member.append(count).and_then(|()| member.log.write()).expect("works");
    disk.power_cut_keeping(parts);
    disk
}

/// Opens a folder with a torn write: everything synced is there, the torn batch is there as a whole
/// or not at all, and the log continues from there and opens once more.
fn check(disk: &SimDisk, first: u64, count: u64, whole: bool) {
    let (_, found) = open(disk).expect("a torn write is no damage");
    assert_eq!(row(&found), if whole { first + count } else { first });
    let mut member = Member::open(disk).expect("it opens a second time");
    member.append(3).and_then(|()| member.sync()).expect("it goes on");
    disk.power_cut(Loss::Everything);
    let (_, found) = open(disk).expect("the torn batch stays dropped");
    assert_eq!(row(&found), member.last);
}

/// A write of one record, and one of several with a long run of zeros inside, cut off after every
/// byte: dropped, or kept if nothing is missing.
#[test]
fn a_write_cut_off_at_every_byte() {
    for (first, count) in [(1, 1), (13, 4), (6, 1)] {
        let mut length = 0;
        torn(first, count, |_, bytes| {
            length = bytes.len();
            prefix(length)
        });
        for cut in 0..=length {
            let disk = torn(first, count, |_, _| prefix(cut));
            check(&disk, first, count, cut == length);
        }
    }
}

/// Any number of zeros after the last segment's batches is the end of the log, after a torn write,
/// too; it opens, continues, and opens again. Other data there is damage, and so are zeros after a
/// segment that has a successor, and more zeros than its capacity.
#[test]
fn zeros_behind_the_log_are_its_end() {
    let last =
        |disk: &SimDisk| disk.names().into_iter().filter(|name| name.starts_with("log-")).max();
    for (first, cut) in [(1, None), (13, None), (13, Some(60)), (6, Some(7)), (40, Some(500))] {
        for zeros in [1, 511, 512, 4095, 4096, 4097, 1 << 20] {
            let disk = torn(first, 9, |_, _| prefix(cut.unwrap_or(0)));
            let name = last(&disk).expect("there is a log");
            disk.edit(&name, |bytes| bytes.resize(bytes.len() + zeros, 0));
            let other = disk.copy(0);
            check(&disk, first, 9, false);
            other.edit(&name, |bytes| *bytes.last_mut().expect("it is long") = 1);
            let made = other.contents(&name).expect("it is there").len() - zeros;
            let error = open(&other).err().expect("this is no end").to_string();
            assert!(error.contains(&name) && error.contains(&format!("offset {made}")), "{error}");
        }
    }
    let disk = torn(80, 1, |_, _| Vec::new());
    let names: Vec<_> = disk.names().into_iter().filter(|name| name.starts_with("log-")).collect();
    assert!(names.len() > 1, "{names:?}");
    disk.edit(&names[0], |bytes| bytes.resize(1 << 20, 0));
    let error = open(&disk).err().expect("it was whole once").to_string();
    assert!(error.contains(&names[0]) && error.contains("offset"), "{error}");
}

/// A truncated file still holds a whole log if a page of zeros is left after it.
#[test]
fn a_page_of_zeros_is_enough() {
    let disk = SimDisk::new(0);
    Member::open(&disk)
        .and_then(|mut member| member.append(3).and_then(|()| member.sync()))
        .expect("works");
    disk.power_cut(Loss::Everything);
    let name =
        disk.names().into_iter().find(|name| name.starts_with("log-")).expect("there is a log");
    disk.edit(&name, |bytes| {
        let end = bytes.iter().rposition(|byte| *byte != 0).expect("not all is zero") + 1;
        // As if the capacity were larger than the file.
        bytes.truncate(end);
    });
    assert!(open(&disk.copy(0)).is_err(), "what followed may be gone");
    disk.edit(&name, |bytes| bytes.resize(bytes.len() + 4096, 0));
    check(&disk, 3, 0, true);
}

/// Any set of a write's sectors may be missing, even the first one with its header.
#[test]
fn a_write_with_any_sectors_missing() {
    for seed in 0..2000 {
        let mut rng = Rng::new(seed);
        let (first, count) = (rng.between(1, 20), rng.between(1, 9));
        let mut whole = true;
        let disk = torn(first, count, |offset, bytes| {
            let mut parts = Vec::new();
            let mut from = 0;
            while from < bytes.len() {
                let to = (from + 512 - (offset + from) % 512).min(bytes.len());
                if rng.chance(0.7) {
                    parts.push(from..to);
                } else if bytes[from..to].iter().any(|byte| *byte != 0) {
                    whole = false;
                }
                from = to;
            }
            parts
        });
        check(&disk, first, count, whole);
    }
}

/// A record that contains a copy of a batch, stored by accident or by an attacker: when the write
/// of that record is torn, the copy is not taken for a batch of the log.
#[test]
fn a_batch_inside_a_record_is_not_one() {
    let twin = SimDisk::new(0);
    let mut member = Member::open(&twin).expect("an empty folder");
    member.append(1).and_then(|()| member.sync()).expect("works");
    member.append(1).and_then(|()| member.sync()).expect("works");
    // A valid copy: the same cluster, member, segment and sequence number.
    let segment = twin.contents("log-0000000000000001").expect("there is a log");
    let disk = SimDisk::new(0);
    let mut member = Member::open(&disk).expect("an empty folder");
    member.append(1).and_then(|()| member.sync()).expect("works");
    let mut record = vec![1; 900];
    record.extend_from_slice(&segment);
    member.log.append_bytes(&record[..2000]).and_then(|()| member.log.write()).expect("works");
    // The first sectors are lost, the copy is not.
    disk.power_cut_keeping(|_, bytes| std::iter::once(600..bytes.len()).collect());
    let (_, found) = open(&disk).expect("a torn write is no damage");
    assert_eq!(row(&found), 1);
    assert!(found.torn.is_some());
}
