//! Starts processes under the filter, and answers their calls as a disk in its present condition would.

use std::collections::VecDeque;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_core::Rng;

use super::cache::{Access, Cache};
use super::calls::{self, Call};
use super::fault::{Activity, Condition, Failing, Loss};
use super::seccomp::{Answer, Listener, Notification};
use crate::process::Process;

/// How long a healthy sync takes. The real disk is not synced, so the machine's other work does not matter.
const SYNC_TIME: Duration = Duration::from_millis(2);

const IDLE_TIME: Duration = Duration::from_secs(1);

struct State {
    root: PathBuf,
    cache: Cache,
    condition: Condition,
    activity: Activity,
}

/// A directory that can lose power, sync slowly, and fail. Unsynced changes outlive a process, as in the page cache.
#[derive(Clone)]
pub struct Disk(Arc<Mutex<State>>);

impl Disk {
    /// Tries whether this system has what a disk needs.
    ///
    /// # Errors
    /// If it does not.
    pub fn probe() -> io::Result<()> {
        on_new_thread(|| Listener::install(&[]).map(drop))
    }

    /// A disk for a directory, whose present contents count as synced. Removed files are kept in its parent.
    ///
    /// # Errors
    /// If the directory does not exist, or its parent cannot be written.
    pub fn new(directory: &Path) -> io::Result<Disk> {
        let root = directory.canonicalize()?;
        let (condition, activity) = Default::default();
        Ok(Disk(Arc::new(Mutex::new(State { cache: Cache::new(&root)?, root, condition, activity }))))
    }

    /// Starts a process that uses this disk, as do all its descendants.
    ///
    /// # Errors
    /// If the filter cannot be installed, or the command cannot be started.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Process> {
        let (sender, receiver) = mpsc::channel();
        let state = Arc::downgrade(&self.0);
        // Threads inherit a filter too, so the one that answers is started first.
        std::thread::Builder::new().name("disk".into()).spawn(move || {
            let Ok(listener): Result<Listener, _> = receiver.recv() else { return };
            let mut syncs = VecDeque::new();
            while let Ok(call) = listener.receive(if syncs.is_empty() { IDLE_TIME } else { SYNC_TIME }) {
                let Some(state) = state.upgrade() else { return };
                state.lock().serve(&listener, call, &mut syncs);
            }
        })?;
        on_new_thread(move || {
            _ = sender.send(Listener::install(&calls::rules())?);
            Process::spawn(command)
        })
    }

    /// Changes its condition, also for the syncs in progress.
    pub fn set_condition(&self, condition: Condition) {
        self.0.lock().condition = condition;
    }

    /// The calls so far.
    #[must_use]
    pub fn activity(&self) -> Activity {
        self.0.lock().activity.clone()
    }

    /// Makes all changes so far durable.
    pub fn sync(&self) {
        self.0.lock().cache.sync_all();
    }

    /// Rolls back unsynced changes. The disk's processes must have exited.
    ///
    /// # Errors
    /// If the files cannot be changed.
    pub fn lose_power(&self, rng: &mut Rng) -> io::Result<Loss> {
        let mut state = self.0.lock();
        state.activity.syncing = 0;
        state.cache.lose_power(rng)
    }
}

/// A filter cannot be removed, so it is installed on a thread that ends at once.
fn on_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl State {
    /// Handles a new call, and the syncs whose time has passed.
    fn serve(
        &mut self,
        listener: &Listener,
        new: Option<Notification>,
        syncs: &mut VecDeque<(Instant, Notification)>,
    ) {
        if let Some(new) = new {
            match calls::decode(&new, &self.root) {
                Ok(Some(
                    Call::Sync(..) | Call::SyncMapped(..) | Call::SyncAll | Call::SynchronousWrite(..),
                )) => {
                    self.activity.syncs += 1;
                    syncs.push_back((Instant::now(), new));
                }
                call => self.complete(listener, &new, call),
            }
        }
        let duration = SYNC_TIME + self.condition.sync_delay;
        while let Some((_, sync)) = syncs.pop_front_if(|(start, _)| start.elapsed() >= duration) {
            // The file may have been renamed in the meantime.
            self.complete(listener, &sync, calls::decode(&sync, &self.root));
        }
        self.activity.syncing = syncs.len();
    }

    fn complete(&mut self, listener: &Listener, stopped: &Notification, call: io::Result<Option<Call>>) {
        let answer = call.and_then(|call| call.map_or(Ok(Answer::Execute), |call| self.apply(call)));
        if let Err(error) = &answer
            && listener.is_waiting(stopped)
        {
            // It may have been a sync, and to miss one would accuse a correct program.
            self.cache.sync_all();
            self.activity.untracked =
                Some(format!("cannot inspect system call {}: {error}", stopped.data.nr));
        }
        if std::mem::take(&mut self.cache.overflowed) {
            self.activity.untracked = Some("too much data was unsynced at one time".to_owned());
        }
        listener.answer(stopped, answer.unwrap_or(Answer::Execute));
    }

    fn apply(&mut self, call: Call) -> io::Result<Answer> {
        let fails = match call {
            Call::Sync(..) | Call::SyncMapped(..) | Call::SynchronousWrite(..) => {
                self.condition.failing != Failing::Nothing
            }
            Call::Write(..) => self.condition.failing == Failing::SyncsAndWrites,
            _ => false,
        };
        if fails {
            self.activity.errors += 1;
            return Ok(Answer::Fail(libc::EIO));
        }
        self.activity.writes +=
            u64::from(matches!(call, Call::Write(..) | Call::SynchronousWrite(..) | Call::Map(_)));
        let answer = if matches!(call, Call::Sync(..) | Call::SyncMapped(..) | Call::SyncAll) {
            Answer::Succeed
        } else {
            Answer::Execute
        };
        match call {
            Call::Write(file, range) => self.cache.write(&file, range, Access::Buffered)?,
            Call::Map(file) => self.cache.write(&file, 0..u64::MAX, Access::Mapped)?,
            Call::SynchronousWrite(file, range) => {
                self.cache.write(&file, range, Access::Synchronous)?;
                self.cache.sync_name(&file.read_link()?, file.metadata()?.ino());
            }
            Call::Sync(path, inode) => self.cache.sync(&path, inode),
            Call::SyncAll | Call::IrreversibleRename => self.cache.sync_all(),
            Call::SyncMapped(path, range) => self.cache.sync_mapped(&path, range)?,
            Call::WriteOutside(path) => self.activity.outside = Some(path),
            Call::Create(path) => self.cache.create(path),
            Call::Remove(path) => self.cache.remove(path)?,
            Call::Rename(from, to) => self.cache.rename(from, to)?,
        }
        Ok(answer)
    }
}
