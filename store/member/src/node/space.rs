//! Keeps memory and disk small: moves long values from memory to files (*sealing*), and releases
//! the space that compactions have freed.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use synod_core::Index;
use synod_front::backend::Backend;
use synod_front::background::{run_long, run_upkeep};
use synod_kv::store::Reclaim;
use synod_kv::values::Files;
use synod_net::threads;

use super::Handle;
use super::decoding::Decoding;
use crate::memory;

/// How often the member looks for space to give back.
const EVERY: Duration = Duration::from_millis(500);
/// How often it trims the system's heap. A busy member takes the same pages again at once, with a
/// page fault for each.
const TRIM_EVERY: Duration = Duration::from_secs(5);

/// How long a stopping member waits for the thread that writes long values; then it stops without
/// that thread, whose values are still in the log.
const SEALER_JOIN_MAX: Duration = Duration::from_secs(30);

/// The thread that writes long values to their files. Dropping this ends it.
pub(crate) struct Sealer {
    files: Arc<Files>,
    thread: Option<JoinHandle<()>>,
}

impl Sealer {
    /// Starts the thread. It has the event loop's priority, because the loop takes over its work if
    /// it falls behind.
    pub(crate) fn start(name: &str, files: &Arc<Files>) -> std::io::Result<Sealer> {
        let builder = std::thread::Builder::new().name(format!("seal-{name}"));
        let to_seal = files.clone();
        let thread = builder.spawn(move || to_seal.keep_sealing())?;
        Ok(Sealer { thread: Some(thread), files: files.clone() })
    }
}

impl Drop for Sealer {
    fn drop(&mut self) {
        self.files.close();
        // Wait for the thread, because its files keep the data directory locked.
        if let Some(thread) = self.thread.take()
            && !threads::join_by(thread, Instant::now() + SEALER_JOIN_MAX)
        {
            tracing::error!(
                "the thread that writes values has not stopped in time; check the disk"
            );
        }
    }
}

/// Reclaims the space of compacted values, deletes the files that no snapshot needs any more, and
/// returns free memory.
pub(crate) async fn give_back(node: Handle, files: Arc<Files>, decoding: Decoding) {
    // Nothing is deleted before the node is open: until a damaged snapshot is replaced, it is
    // unknown which files that snapshot refers to.
    if !node.opened().await {
        return;
    }
    let mut space = files.space();
    let mut trimmed_at = Instant::now();
    loop {
        tokio::time::sleep(EVERY).await;
        if trimmed_at.elapsed() >= TRIM_EVERY {
            memory::trim_heap();
            trimmed_at = Instant::now();
        }
        let reclaim = node.store().write().take_reclaim();
        let reclaimed = match reclaim {
            Some(reclaim) => run_upkeep(|| Reclaim::run(reclaim)).await.ok(),
            None => None,
        };
        if let Some(reclaimed) = &reclaimed {
            node.store().write().reclaimed(reclaimed);
            // The store may want a snapshot now.
            node.nudge();
        }
        let swept = files.clone();
        let decoding = decoding.clone();
        let applied = Index(node.status().applied);
        let may_sweep = node.store().read().may_sweep();
        // Freeing memory and deleting files can take long, so both happen on another thread.
        let sweeping = run_long(move || {
            decoding.forget_before(applied);
            drop(reclaimed);
            swept.shrink_cache();
            memory::give_back();
            swept.refresh_space();
            if may_sweep { swept.sweep() } else { Ok(0) }
        });
        if let Ok(Err(error)) = sweeping.await {
            tracing::warn!(
                %error,
                "cannot delete old files of values; they remain until the next start"
            );
        }
        let new_space = files.space();
        if new_space != space {
            space = new_space;
            node.nudge();
        }
    }
}
