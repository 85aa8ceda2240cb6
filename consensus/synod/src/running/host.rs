//! The threads and files that the replicated state has on a real node.

use std::io;
use std::sync::Arc;

use crc32c::Crc32cWriter;
use parking_lot::Mutex;
use synod_core::{Index, NodeId, SnapshotRef};

use super::copies;
use super::message::Message;
use super::shared::Shared;
use crate::encoding::Format;
use crate::state::applier::Applier;
use crate::state::jobs::{Capture, Job, Purpose, Restore};
use crate::state::origin::{Origin, StartKind};
use crate::state::replicated::StateHost;
use crate::state::views::StateCopy;
use crate::{BoxError, Cause, DiskStateMachine};

pub(crate) struct RealHost<S> {
    pub(crate) shared: Arc<Shared>,
    /// The applier, until its thread takes it.
    pub(crate) starting: Arc<Mutex<Option<Applier<S>>>>,
}

impl<S: DiskStateMachine> StateHost for RealHost<S> {
    fn examine_files(&self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        let mut applier = self.starting.lock();
        let applier = applier.as_mut().expect("the node has not opened yet");
        applier.examine_files(start)
    }

    fn restore(&self, restore: Restore) -> io::Result<()> {
        match &mut *self.starting.lock() {
            Some(applier) => applier.restore(restore)?,
            None => self.shared.state.jobs.push(Job::Restore(Box::new(restore))),
        }
        Ok(())
    }

    fn offer(&self, at: Index, copy: StateCopy) -> io::Result<SnapshotRef> {
        copies::offer(&self.shared, at, copy)
    }

    fn compare(&self, asker: NodeId, number: u64) {
        // Nobody waits for a comparison that this node replays from its log at startup.
        if self.shared.replay.get().is_none() {
            return;
        }
        let shared = self.shared.clone();
        let runtime = self.shared.runtime().clone();
        let answer = move |capture| async move {
            let digest = tokio::task::spawn_blocking(move || digest(capture)).await;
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
fn digest(capture: Result<Capture, Cause>) -> Result<u32, String> {
    let mut sum = Crc32cWriter::new(io::sink());
    let capture = capture.map_err(|cause| cause.to_string())?;
    let mut view = capture.view.expect("a comparison has a view");
    // A view may call `encode` only now.
    Format::Sorted.scope(|| view.write_comparable(&mut sum)).map_err(|error| error.to_string())?;
    Ok(sum.crc32c())
}
