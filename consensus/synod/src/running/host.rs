//! The threads and files that the replicated state has on a real node.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use crc32c::Crc32cWriter;
use parking_lot::Mutex;
use synod_core::{Index, NodeId, SnapshotRef, SnapshotSource};

use super::long_file::{create_private, free_in_steps, write_long};
use super::message::Message;
use super::shared::Shared;
use crate::DiskStateMachine;
use crate::engine::entropy;
use crate::state::applier::Applier;
use crate::state::jobs::{Capture, Job, Purpose, Restore};
use crate::state::replicated::{Filler, StateHost};

pub(crate) struct RealHost<S> {
    pub(crate) shared: Arc<Shared>,
    /// The applier, until its thread takes it.
    pub(crate) starting: Arc<Mutex<Option<Applier<S>>>>,
}

impl<S: DiskStateMachine> StateHost for RealHost<S> {
    fn restore(&self, restore: Restore) -> io::Result<()> {
        match &mut *self.starting.lock() {
            Some(applier) => applier.restore(restore)?,
            None => self.shared.state.jobs.push(Job::Restore(Box::new(restore))),
        }
        Ok(())
    }

    fn spool(&self, at: Index, fill: Filler<'_>) -> io::Result<SnapshotRef> {
        // The file is unlinked at once. If a crash comes first, the log deletes it at the next
        // start, because of the name's prefix and suffix.
        let path =
            self.shared.config.data_dir.join(format!("snapshot-for-peer-{:x}.tmp", entropy()));
        let spool = Spool(create_private(&path)?);
        fs::remove_file(path)?;
        write_long(&spool.0, &self.shared.state.jobs, fill)?;
        Ok(SnapshotRef { at, bytes: spool.0.metadata()?.len(), source: Arc::new(spool) })
    }

    fn compare(&self, asker: NodeId, number: u64) {
        // Nobody waits for a comparison that this node replays from its log at startup.
        if self.shared.replay.get().is_none() {
            return;
        }
        let shared = self.shared.clone();
        let runtime = self.shared.runtime().clone();
        let answer = move |capture| async move {
            let digest = tokio::task::spawn_blocking(|| digest(capture)).await;
            let digest = digest.unwrap_or_else(|panic| Err(panic.to_string()));
            if asker.0 == shared.config.id {
                shared.on_digest(asker, number, digest);
            } else {
                shared.engine.send(asker, Message::Digest(number, digest).to_bytes());
            }
        };
        let then = move |capture| drop(runtime.spawn(answer(capture)));
        self.shared.state.jobs.push(Job::Capture(Purpose::Comparison, Box::new(then)));
    }
}

/// Computes the checksum by which the nodes compare their states.
fn digest(capture: Result<Capture, String>) -> Result<u32, String> {
    let mut sum = Crc32cWriter::new(io::sink());
    capture?
        .view
        .expect("a comparison has a view")
        .write_comparable(&mut sum)
        .map_err(|error| error.to_string())?;
    Ok(sum.crc32c())
}

/// An unlinked file that holds a snapshot while it is sent to a peer.
struct Spool(File);

impl SnapshotSource for Spool {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Freeing a large file at once would stall the disk, so a thread shrinks it in steps. If
        // that fails, closing the file still frees its space.
        if let Ok(file) = self.0.try_clone() {
            let _ = std::thread::Builder::new().spawn(move || free_in_steps(&file));
        }
    }
}
