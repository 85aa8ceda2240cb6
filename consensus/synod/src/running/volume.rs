//! Keeps copies of the state from filling the volume of the data directory. The log needs that
//! volume, and usually the state machine does too.

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use synod_wal::{Disk, RealDisk};

/// The disk space that a copy of a library node's state leaves free, unless that is more than half
/// of the free space.
const RESERVE_BYTES_MAX: u64 = 256 << 20;

/// How long a library node that stops waits for its scrub to release the data directory.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The volume of the data directory. The reference is weak, because the disk holds the directory's
/// lock, and handles outlive a stopped node.
#[derive(Default)]
pub(crate) struct Volume(OnceLock<Weak<RealDisk>>);

impl Volume {
    pub(crate) fn attach(&self, disk: &Arc<RealDisk>) {
        self.0.get_or_init(|| Arc::downgrade(disk));
    }

    /// Keeps the directory locked for as long as the result exists.
    pub(crate) fn hold(&self) -> Option<Arc<RealDisk>> {
        self.0.get()?.upgrade()
    }

    /// Blocks until the directory is unlocked. The scrub's thread has a low priority, so on a busy
    /// machine it outlives the node, and a restart would find the directory in use.
    pub(crate) fn await_release(&self) {
        let Some(disk) = self.hold() else { return };
        let began = Instant::now();
        while Arc::strong_count(&disk) > 1 && began.elapsed() < RELEASE_WAIT_MAX {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// The reserve for a copy that begins now.
    pub(crate) fn reserve(&self) -> Reserve {
        let disk = self.0.get().cloned().unwrap_or_default();
        let bytes = free_bytes(&disk).map_or(0, |free| RESERVE_BYTES_MAX.min(free / 2));
        Reserve { disk, bytes }
    }
}

/// The free space, or `None` if the file system does not report it.
fn free_bytes(disk: &Weak<RealDisk>) -> Option<u64> {
    Some(disk.upgrade()?.space("")?.free)
}

/// The space that one copy must leave free. The default allows every write.
#[derive(Default)]
pub(crate) struct Reserve {
    disk: Weak<RealDisk>,
    bytes: u64,
}

impl Reserve {
    /// Fails if writing `bytes` more would use the reserve.
    pub(super) fn check_write(&self, bytes: u64) -> io::Result<()> {
        self.require(self.bytes.saturating_add(bytes))
    }

    /// Fails if other writers have used half of the reserve. The copy must then be dropped: its
    /// file takes space, and an open view keeps a database from reusing space.
    pub(super) fn check_keep(&self) -> io::Result<()> {
        self.require(self.bytes / 2)
    }

    fn require(&self, bytes: u64) -> io::Result<()> {
        if free_bytes(&self.disk).is_none_or(|free| free >= bytes) {
            return Ok(());
        }
        let why = format!(
            "not enough disk space for a copy of the state, which must leave {} kB free on the \
             volume of this node's data directory; free some space",
            self.bytes / 1000
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }
}
