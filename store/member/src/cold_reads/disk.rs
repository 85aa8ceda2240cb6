//! A real disk whose reads block while a test wants them to, and are never in the system's cache.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use synod_wal::{Disk, DiskFile, Entry};

/// The gates of the data directories under test.
static GATES: Mutex<Vec<(PathBuf, Arc<Gate>)>> = Mutex::new(Vec::new());

/// Holds back the reads of one member's values.
#[derive(Default)]
pub(super) struct Gate {
    /// The number of reads that wait; `None` while it is open.
    blocked: Mutex<Option<usize>>,
    opened: Condvar,
}

impl Gate {
    /// An open gate for the member that will use this directory.
    pub(super) fn of(directory: &Path) -> Arc<Gate> {
        let gate = Arc::<Gate>::default();
        GATES.lock().push((directory.to_owned(), gate.clone()));
        gate
    }

    pub(super) fn close(&self) {
        *self.blocked.lock() = Some(0);
    }

    pub(super) fn open(&self) {
        *self.blocked.lock() = None;
        self.opened.notify_all();
    }

    pub(super) fn blocks_a_read(&self) -> bool {
        *self.blocked.lock() > Some(0)
    }

    fn pass(&self) {
        let mut blocked = self.blocked.lock();
        if let Some(count) = &mut *blocked {
            *count += 1;
            self.opened.wait(&mut blocked);
        }
    }
}

/// The disk of a member, behind its gate if it has one.
pub(crate) fn gated(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    match GATES
        .lock()
        .iter()
        .find(|(directory, _)| Path::new(&disk.path("")).starts_with(directory))
    {
        Some((_, gate)) => Arc::new(Gated(disk, gate.clone())),
        None => disk,
    }
}

struct Gated<T>(T, Arc<Gate>);

impl Gated<Arc<dyn Disk>> {
    fn wrap(&self, name: &str, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        if name.starts_with("values-") { Box::new(Gated(file, self.1.clone())) } else { file }
    }
}

impl Disk for Gated<Arc<dyn Disk>> {
    fn path(&self, name: &str) -> String {
        self.0.path(name)
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap(name, self.0.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap(name, self.0.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.0.sync_dir()
    }
}

impl DiskFile for Gated<Box<dyn DiskFile>> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.1.pass();
        self.0.read_at(offset, buffer)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn preallocate(&self, length: u64) -> io::Result<()> {
        self.0.preallocate(length)
    }

    fn shrink(&self, length: u64) -> io::Result<()> {
        self.0.shrink(length)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn settle(&self, from: u64) -> io::Result<()> {
        self.0.settle(from)
    }
}
