//! The applied position is stored with the next regular write.

use std::sync::Arc;

use synod_core::{Index, NodeId};
use synod_wal::sim_disk::SimDisk;
use synod_wal::{Identity, Log, LogOptions, Recovery};

const IDENTITY: Identity = Identity { cluster: 3, node: NodeId(1) };

fn open(disk: &Arc<SimDisk>) -> (Log, Recovery) {
    Log::open(disk.clone(), IDENTITY, LogOptions::default()).expect("a sound folder")
}

/// Noting a position writes nothing; the next batch, mark or checkpoint stores it, and it never
/// decreases.
#[test]
fn the_next_write_carries_the_position() {
    let disk = Arc::new(SimDisk::new(0));
    let (mut log, found) = open(&disk);
    assert_eq!(found.applied, Index::ZERO);
    log.append(&1u64).and_then(|()| log.sync()).expect("written");
    log.note_applied(Index(7));
    assert_eq!(open(&disk).1.applied, Index::ZERO, "nothing was written since");
    log.mark().expect("marked");
    assert_eq!(open(&disk).1.applied, Index(7));

    let (mut log, _) = open(&disk);
    log.note_applied(Index(9));
    log.append(&2u64).and_then(|()| log.sync()).expect("written");
    log.note_applied(Index(8));
    drop(log.checkpoint(Index::ZERO, &[3u64]).expect("a checkpoint"));
    let (_, found) = open(&disk);
    assert_eq!((found.applied, found.records.len()), (Index(9), 1));
}
