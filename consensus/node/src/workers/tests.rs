//! The workers on a simulated disk, as examples.

use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_core::{Frozen, Index, Lsn, NodeId};
use synod_replica::Piece;
use synod_wal::sim_disk::SimDisk;
use synod_wal::{Identity, Log, LogOptions, Superseded};

use super::*;
use crate::DiskEvent;

/// The events and messages that have left the log worker, in order.
#[derive(Clone, Default)]
struct Trace(Arc<Mutex<Vec<String>>>);

impl Trace {
    fn push(&self, line: String) {
        self.0.lock().expect("no panic").push(line);
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().expect("no panic"))
    }

    fn message(&self, text: &'static str) -> LogJob<Bytes> {
        let trace = self.clone();
        LogJob::Then(Box::new(move || trace.push(text.to_owned())))
    }
}

impl LogHost for Trace {
    fn report(&mut self, event: DiskEvent) {
        match event {
            DiskEvent::Durable(upto) => self.push(format!("durable up to {}", upto.0)),
            other => self.push(format!("{other:?}")),
        }
    }
    fn remove(&mut self, _: Superseded) {}
    fn applied(&self) -> Index {
        Index::ZERO
    }
    fn durable(&mut self, _: Lsn, _: u64) {}
    fn progress(&mut self, _: LogProgress) {}
}

#[derive(Clone)]
struct EmptyState;

impl Frozen for EmptyState {
    fn write_to(self, _: &mut dyn io::Write) -> io::Result<()> {
        Ok(())
    }
}

fn open_log(disk: &SimDisk) -> Log {
    let identity = Identity { cluster: 1, node: NodeId(1) };
    let options = LogOptions { segment_bytes_first: 16 << 10, ..LogOptions::default() };
    Log::open(Arc::new(disk.clone()), identity, options).expect("an empty disk").0
}

fn record(number: u64, bytes: usize) -> LogJob<Bytes> {
    LogJob::Append(vec![vec![1; bytes].into()], Lsn(number))
}

#[test]
fn queued_records_share_one_sync_and_messages_wait_for_it() -> Result<(), synod_wal::LogError> {
    let mut worker = LogWorker::new(open_log(&SimDisk::new(1)).into());
    let mut trace = Trace::default();
    worker.queue(&mut vec![record(1, 10), trace.message("vote"), record(2, 10)]);
    assert_eq!(worker.start(&mut trace)?, Step::Busy);
    assert!(trace.take().is_empty());
    worker.finish(&mut trace)?;
    assert_eq!(trace.take(), ["durable up to 2", "vote"]);
    assert_eq!(worker.start(&mut trace)?, Step::Idle);
    Ok(())
}

#[test]
fn the_log_waits_on_a_full_disk() -> Result<(), synod_wal::LogError> {
    let disk = SimDisk::new(1);
    let mut worker = LogWorker::new(open_log(&disk).into());
    let mut trace = Trace::default();
    disk.set_capacity(32 << 10);
    worker.queue(&mut vec![record(1, 64 << 10), trace.message("acknowledgement")]);
    assert_eq!(worker.start(&mut trace)?, Step::NoRoom);
    assert_eq!(worker.start(&mut trace)?, Step::NoRoom);
    assert_eq!(trace.take(), ["LogFull"]);

    disk.set_capacity(1 << 30);
    assert_eq!(worker.start(&mut trace)?, Step::Busy);
    worker.finish(&mut trace)?;
    assert_eq!(trace.take(), ["LogHasRoom", "durable up to 1", "acknowledgement"]);
    Ok(())
}

#[test]
fn an_applied_index_is_noted_only_when_its_records_are_durable() {
    let mut tracker = AppliedTracker::new(AppliedNote::default(), 1);
    assert!(tracker.applied(Index(5), Lsn(1)).is_none());
    assert!(tracker.applied(Index(6), Lsn(2)).is_none());
    assert_eq!(tracker.durable(Lsn(1), 2).map(|note| note.at), Some(Index(5)));
}

#[test]
fn a_peers_snapshot_is_installed_only_with_the_right_checksum() {
    let mut worker = SnapshotWorker::new(open_log(&SimDisk::new(1)).snapshots());
    let mut stage = |transfer, offset, data: &'static str, sum| {
        let data = Bytes::from(data);
        let piece = Piece { from: NodeId(2), transfer, at: Index(9), total: 4, offset, data, sum };
        worker.run(SnapshotJob::<EmptyState>::Stage(piece)).expect("the disk works")
    };
    let sum = Some(crc32c::crc32c(b"abcd"));
    assert!(matches!(stage(1, 0, "ab", None), Some(DiskEvent::Staged(..))));
    assert!(matches!(stage(1, 2, "cX", sum), Some(DiskEvent::StageFailed(..))));
    assert!(matches!(stage(2, 0, "ab", None), Some(DiskEvent::Staged(..))));
    assert!(matches!(stage(2, 2, "cd", sum), Some(DiskEvent::Installed(..))));
}
