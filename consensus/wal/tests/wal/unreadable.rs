//! A sector that cannot be read is damage like any other.

use std::sync::Arc;

use synod_core::repair::Condition;
use synod_wal::sim_disk::{Call, SimDisk};
use synod_wal::{Disk, Log, LogError, LogOptions, OnDamage, ReadableLog, RealDisk};

use crate::support::{IDENTITY, Member, OPTIONS, number, open};

const RECORDS: u64 = 90;

fn written() -> SimDisk {
    let disk = SimDisk::new(0);
    let mut member = Member::open(&disk).unwrap();
    (0..RECORDS / 3).for_each(|_| member.append(3).and_then(|()| member.sync()).unwrap());
    disk
}

/// The log refuses to open, or opens for a repair that knows whether records are lost.
fn assert_damaged(disk: &SimDisk) {
    assert!(open(disk).err().and_then(|error| error.damage()).is_some());
    let options = LogOptions { on_damage: OnDamage::Salvage, ..OPTIONS };
    let (_, found) = Log::open(Arc::new(disk.clone()), IDENTITY, options).unwrap();
    let Condition::Damaged(salvage) = found.condition else { panic!("the damage was not found") };
    assert!(!salvage.is_complete || found.records.len() as u64 == RECORDS);
}

/// In any page of any segment. The records of other pages stay readable.
#[test]
fn any_page() {
    let whole = written();
    for (name, length) in whole.files() {
        for offset in (0..length).step_by(4096) {
            let disk = whole.copy(0);
            disk.make_unreadable(&name, offset);
            assert_damaged(&disk);
            let log = ReadableLog::read(&disk, IDENTITY, 0).unwrap();
            assert!(log.records.len() as u64 > RECORDS / 2, "{name} at {offset}");
            assert!(log.records[..log.consistent].iter().map(number).eq(1..=log.consistent as u64));
        }
    }
}

/// In an inode, and with the error number of a file system's own checksum.
#[test]
fn any_file_and_error() {
    use rustix::io::Errno;
    for name in written().names() {
        for (failing, errno) in [(Call::Open, Errno::IO), (Call::Read, Errno::BADMSG)] {
            let (disk, name) = (written(), name.clone());
            disk.on_call(
                move |call, file| {
                    if call == failing && file == name { Err(errno.into()) } else { Ok(()) }
                },
            );
            assert_damaged(&disk);
        }
    }
}

/// A directory that is opened for reading gets no lock file and no write, but a running member's is
/// refused.
#[test]
fn read_only() {
    let directory = tempfile::tempdir().unwrap();
    let running =
        Log::open(Arc::new(RealDisk::open(directory.path()).unwrap()), IDENTITY, OPTIONS).unwrap();
    assert!(matches!(RealDisk::read_only(directory.path()), Err(LogError::InUse { .. })));
    drop(running);
    std::fs::remove_file(directory.path().join("lock")).unwrap();
    std::fs::remove_file(directory.path().join(synod_wal::RESERVE)).unwrap();
    let disk = Arc::new(RealDisk::read_only(directory.path()).unwrap());
    assert!(!Log::examine(disk.clone(), IDENTITY).unwrap().0.fresh);
    let [segment] = &disk.list().unwrap()[..] else { panic!("a file was added") };
    assert!(
        disk.open(&segment.name).unwrap().write_at(0, b"x").is_err()
            && disk.remove(&segment.name).is_err()
    );
}
