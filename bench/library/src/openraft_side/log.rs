//! A durable log with group commit: a thread writes all waiting records and calls `fdatasync` once
//! for them.
//!
//! Reads come from memory. Members never restart here, so the file is neither read nor compacted,
//! which favours openraft.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::{Arc, mpsc};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{LogState, RaftLogReader};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::oneshot;

use super::Types;

/// Space is reserved ahead, as in Synod's log, so that a sync need not record a new file length.
const PREALLOCATED_BYTES: u64 = 64 << 20;

#[derive(Serialize)]
enum Record<'a> {
    Entries(&'a [EntryOf<Types>]),
    Vote(&'a VoteOf<Types>),
    TruncateAfter(Option<LogIdOf<Types>>),
}

struct PendingWrite {
    record: Vec<u8>,
    on_synced: Box<dyn FnOnce(io::Result<()>) + Send>,
}

#[derive(Default)]
struct Memory {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: VecDeque<EntryOf<Types>>,
}

impl Memory {
    /// The number of entries below `index`.
    fn position(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |entry| entry.log_id.index);
        self.entries.len().min(index.saturating_sub(first) as usize)
    }
}

#[derive(Clone)]
pub struct FileLog {
    memory: Arc<Mutex<Memory>>,
    writer: mpsc::Sender<PendingWrite>,
}

impl FileLog {
    pub fn create(dir: &Path) -> io::Result<FileLog> {
        std::fs::create_dir_all(dir)?;
        let file = File::create_new(dir.join("log"))?;
        File::open(dir)?.sync_all()?;
        let (writer, pending) = mpsc::channel();
        std::thread::spawn(move || write_groups(file, &pending));
        Ok(FileLog { memory: Arc::default(), writer })
    }

    fn write(
        &self,
        record: &Record,
        on_synced: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
        let record = postcard::to_vec(record).map_err(io::Error::other)?;
        let write = PendingWrite { record, on_synced: Box::new(on_synced) };
        self.writer.send(write).map_err(|_| io::Error::other("the log's thread has exited"))
    }

    async fn write_and_wait(&self, record: &Record<'_>) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        self.write(record, |result| drop(sender.send(result)))?;
        synced.await.map_err(io::Error::other)?
    }
}

fn write_groups(mut file: File, pending: &mpsc::Receiver<PendingWrite>) {
    let mut bytes = Vec::new();
    let (mut written, mut allocated) = (0, 0);
    while let Ok(first) = pending.recv() {
        let group: Vec<_> = [first].into_iter().chain(pending.try_iter()).collect();
        bytes.clear();
        for PendingWrite { record, .. } in &group {
            bytes.extend_from_slice(&(record.len() as u32).to_le_bytes());
            bytes.extend_from_slice(&crc32c::crc32c(record).to_le_bytes());
            bytes.extend_from_slice(record);
        }
        written += bytes.len() as u64;
        if written > allocated {
            allocated = written + PREALLOCATED_BYTES;
            // Only an optimization, which some file systems lack.
            let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, allocated);
        }
        let result =
            file.write_all(&bytes).and_then(|()| file.sync_data()).map_err(|error| error.kind());
        group.into_iter().for_each(|write| (write.on_synced)(result.map_err(io::Error::from)));
    }
}

impl RaftLogReader<Types> for FileLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let memory = self.memory.lock();
        let start = match range.start_bound() {
            Bound::Included(index) => memory.position(*index),
            Bound::Excluded(index) => memory.position(index + 1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => memory.position(index + 1),
            Bound::Excluded(index) => memory.position(*index),
            Bound::Unbounded => memory.entries.len(),
        };
        Ok(memory.entries.range(start..end.max(start)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.memory.lock().vote)
    }
}

impl RaftLogStorage<Types> for FileLog {
    type LogReader = FileLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let memory = self.memory.lock();
        let last_log_id = memory.entries.back().map(|entry| entry.log_id).or(memory.purged);
        Ok(LogState { last_purged_log_id: memory.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> FileLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.write_and_wait(&Record::Vote(vote)).await?;
        self.memory.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        // Locked first: the entries must be readable by the time the callback runs.
        let mut memory = self.memory.lock();
        self.write(&Record::Entries(&entries), |result| callback.io_completed(result))?;
        memory.entries.extend(entries);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.write_and_wait(&Record::TruncateAfter(last)).await?;
        let mut memory = self.memory.lock();
        let kept = last.map_or(0, |last| memory.position(last.index + 1));
        memory.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        let mut memory = self.memory.lock();
        let count = memory.position(last.index + 1);
        memory.entries.drain(..count);
        memory.purged = Some(last);
        Ok(())
    }
}
