//! Starts processes under the filter, and answers their calls as a disk in its present condition
//! would.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_core::Rng;

use super::cache::{Cache, Sync, SyncTarget, WARNINGS_MAX};
use super::calls::{self, Call, Scope};
use super::corruption;
use super::fault::{Activity, Condition, Failing, Loss};
use super::pages::{PAGE_BYTES, data_pages, pages_of};
use super::seccomp::{Answer, Listener, Notification};
use crate::process::Process;

/// How long a healthy sync takes. The real disk is not synced, so the machine's other work does not
/// matter.
const SYNC_TIME: Duration = Duration::from_millis(2);

const IDLE_TIME: Duration = Duration::from_secs(1);

/// How long a sync takes without a fault. An `msync` gets no added time: CPython holds its
/// interpreter lock during that call, so the wait would stall all threads of a Python server, and
/// then force a thread switch right after the call.
fn healthy_duration(call: &Notification) -> Duration {
    if libc::c_long::from(call.data.nr) == libc::SYS_msync { Duration::ZERO } else { SYNC_TIME }
}

/// A call that takes the time of a sync.
struct Waiting {
    since: Instant,
    listener: Arc<Listener>,
    stopped: Notification,
    work: Work,
}

enum Work {
    Sync(Sync),
    /// `sync` reports no errors.
    SyncAll(Sync),
    /// A write with `O_SYNC`. It is decoded again when it happens, because the end of its file may
    /// move meanwhile.
    Write,
}

struct State {
    scope: Scope,
    cache: Cache,
    condition: Condition,
    activity: Activity,
    waiting: VecDeque<Waiting>,
    /// Writes with `O_SYNC` that the kernel executes. Their pages become durable when the call has
    /// returned.
    executing: Vec<(Notification, SyncTarget)>,
    /// What is left of [`Condition::free_bytes`].
    free_bytes: u64,
    has_last_sync_failed: bool,
    /// The number of writes and syncs from which on syncs hang.
    stall_at: Option<u64>,
    /// The files that were synced under load, which are likely to hold data.
    data_inodes: BTreeSet<u64>,
}

/// A directory that can lose power, sync slowly, and fail. Unsynced changes outlive a process, as
/// in the page cache.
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

    /// A disk for a directory, whose present contents count as synced. Removed files are kept in
    /// its parent.
    ///
    /// # Errors
    /// If the directory does not exist, or its parent cannot be written.
    pub fn new(directory: &Path) -> io::Result<Disk> {
        let root = directory.canonicalize()?;
        Ok(Disk(Arc::new(Mutex::new(State {
            cache: Cache::new(&root)?,
            scope: Scope { root, ignored: Vec::new(), has_read_only_mapping: false },
            condition: Condition::default(),
            activity: Activity::default(),
            waiting: VecDeque::new(),
            executing: Vec::new(),
            free_bytes: 0,
            has_last_sync_failed: false,
            stall_at: None,
            data_inodes: BTreeSet::new(),
        }))))
    }

    /// Keeps the files below this canonical path, such as logs, out of [`Activity::outside`].
    pub fn ignore(&self, directory: PathBuf) {
        self.0.lock().scope.ignored.push(directory);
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
            let Ok(listener): Result<Arc<Listener>, _> = receiver.recv() else { return };
            let mut timeout = IDLE_TIME;
            while let Ok(call) = listener.receive(timeout) {
                let Some(state) = state.upgrade() else { return };
                let mut state = state.lock();
                if let Some(call) = call {
                    state.receive(&listener, call);
                }
                state.finish_waiting_calls();
                timeout = if state.waiting.is_empty() { IDLE_TIME } else { SYNC_TIME };
            }
        })?;
        on_new_thread(move || {
            _ = sender.send(Arc::new(Listener::install(&calls::rules())?));
            Process::spawn(command)
        })
    }

    /// Changes its condition, also for the syncs in progress.
    pub fn set_condition(&self, condition: Condition) {
        let mut state = self.0.lock();
        if condition.free_bytes != state.condition.free_bytes {
            state.free_bytes = condition.free_bytes.unwrap_or(0);
        }
        state.condition = condition;
    }

    /// Lets syncs hang until the next power loss, once the disk has seen this many writes and syncs
    /// in all.
    pub fn stall_after(&self, calls: u64) {
        self.0.lock().stall_at = Some(calls);
    }

    /// The calls so far.
    #[must_use]
    pub fn activity(&self) -> Activity {
        let state = self.0.lock();
        Activity {
            syncing: state
                .waiting
                .iter()
                .filter(|call| call.listener.is_waiting(&call.stopped))
                .count(),
            is_stalled: state.stalls() && !state.waiting.is_empty(),
            untracked: state.cache.untracked.clone(),
            ..state.activity.clone()
        }
    }

    /// Makes all changes so far durable.
    pub fn sync(&self) {
        let mut state = self.0.lock();
        state.cache.sync_all();
        state.cache.exceeded_limits.clear();
    }

    /// Rolls back unsynced changes. The disk's processes must have exited.
    ///
    /// # Errors
    /// If the files cannot be changed.
    pub fn lose_power(&self, rng: &mut Rng) -> io::Result<Loss> {
        let mut state = self.0.lock();
        for call in state.waiting.drain(..) {
            call.listener.answer(&call.stopped, Answer::Fail(libc::EIO));
        }
        state.stall_at = None;
        state.finish_synchronous_writes(|_| true);
        let earlier_stores = state.cache.stores;
        let mut loss = state.cache.lose_power(rng)?;
        if state.condition.is_under_load {
            state.activity.under_load.writes += state.cache.stores - earlier_stores;
        }
        loss.had_data = state.activity.under_load.writes + state.activity.under_load.syncs > 0;
        Ok(loss)
    }

    /// Damages one file, and says how; `None` if no file has data. The disk's processes must have
    /// exited.
    ///
    /// # Errors
    /// If the files cannot be read or changed.
    pub fn corrupt(&self, rng: &mut Rng) -> io::Result<Option<String>> {
        let mut state = self.0.lock();
        // A later power loss must not undo the damage.
        state.cache.sync_all();
        let damage = corruption::corrupt(&state.scope.root, &state.data_inodes, rng)?;
        state.cache.sync_all();
        Ok(damage)
    }
}

/// A filter cannot be removed, so it is installed on a thread that ends at once.
fn on_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl State {
    /// Answers a new call, or lets it wait if it is a sync.
    fn receive(&mut self, listener: &Arc<Listener>, stopped: Notification) {
        self.finish_synchronous_writes(|write| {
            write.pid == stopped.pid || calls::has_returned(write)
        });
        let work = match calls::decode(&stopped, &self.scope) {
            Ok(Some(Call::Sync(targets))) => {
                self.note_data(&targets);
                Work::Sync(self.cache.begin_sync(&targets))
            }
            Ok(Some(Call::SyncAll)) => Work::SyncAll(self.cache.begin_sync_of_all()),
            Ok(Some(Call::SynchronousWrite(..))) => Work::Write,
            call => return self.answer(listener, &stopped, call),
        };
        self.activity.syncs += 1;
        self.activity.under_load.syncs += u64::from(self.condition.is_under_load);
        self.waiting.push_back(Waiting {
            since: Instant::now(),
            listener: Arc::clone(listener),
            stopped,
            work,
        });
    }

    fn note_data(&mut self, targets: &[SyncTarget]) {
        if self.condition.is_under_load {
            self.data_inodes.extend(targets.iter().map(|target| target.inode));
        }
    }

    fn stalls(&self) -> bool {
        self.stall_at.is_some_and(|calls| self.activity.writes + self.activity.syncs >= calls)
    }

    fn finish_waiting_calls(&mut self) {
        let delay = self.condition.sync_delay;
        while !self.stalls()
            && let Some(call) = self.waiting.pop_front_if(|call| {
                call.since.elapsed() >= healthy_duration(&call.stopped) + delay
            })
        {
            let Waiting { listener, stopped, work, .. } = call;
            // The error of a process that was killed would reach nobody, and Linux would report it
            // to the next one.
            let is_alive = listener.is_waiting(&stopped);
            let fails = is_alive && !matches!(work, Work::SyncAll(_)) && self.next_sync_fails();
            match work {
                Work::Sync(sync) if fails => {
                    self.cache.fail_sync(&sync);
                    listener.answer(&stopped, self.fail(libc::EIO));
                }
                Work::Sync(sync) | Work::SyncAll(sync) => {
                    self.cache.complete_sync(&sync);
                    listener.answer(&stopped, Answer::Succeed);
                }
                Work::Write if fails => listener.answer(&stopped, self.fail(libc::EIO)),
                Work::Write if is_alive => {
                    self.answer(&listener, &stopped, calls::decode(&stopped, &self.scope))
                }
                Work::Write => {}
            }
        }
    }

    fn next_sync_fails(&mut self) -> bool {
        self.has_last_sync_failed = match self.condition.failing {
            Failing::Nothing => false,
            Failing::EveryOtherSync => !self.has_last_sync_failed,
            Failing::Syncs | Failing::SyncsAndWrites => true,
        };
        self.has_last_sync_failed
    }

    fn finish_synchronous_writes(&mut self, has_returned: impl Fn(&Notification) -> bool) {
        for (_, target) in self.executing.extract_if(.., |(write, _)| has_returned(write)) {
            let sync = self.cache.begin_sync(&[target]);
            self.cache.complete_sync(&sync);
        }
    }

    fn fail(&mut self, errno: i32) -> Answer {
        self.activity.errors += 1;
        Answer::Fail(errno)
    }

    fn answer(
        &mut self,
        listener: &Listener,
        stopped: &Notification,
        call: io::Result<Option<Call>>,
    ) {
        let answer = call
            .and_then(|call| call.map_or(Ok(Answer::Execute), |call| self.apply(call, stopped)));
        if let Err(error) = &answer
            && listener.is_waiting(stopped)
        {
            // It may have been a sync, and to miss one would accuse a correct program.
            self.cache.sync_all();
            self.cache.warn(format!("cannot inspect system call {}: {error}", stopped.data.nr));
        }
        listener.answer(stopped, answer.unwrap_or(Answer::Execute));
    }

    /// Fails a call, or records what it is about to change.
    fn apply(&mut self, call: Call, stopped: &Notification) -> io::Result<Answer> {
        let is_write = matches!(
            call,
            Call::Write(..)
                | Call::SynchronousWrite(..)
                | Call::Truncate(..)
                | Call::Allocate { .. }
        );
        if is_write && self.condition.failing == Failing::SyncsAndWrites {
            return Ok(self.fail(libc::EIO));
        }
        if self.condition.free_bytes.is_some() && !self.take_space(&call)? {
            return Ok(self.fail(libc::ENOSPC));
        }
        let under_load = u64::from(self.condition.is_under_load);
        if is_write || matches!(call, Call::Map(_)) {
            self.activity.writes += 1;
        }
        // Some programs store data in the names of empty files.
        if is_write || matches!(call, Call::Create(_) | Call::Rename(..) | Call::Exchange(..)) {
            self.activity.under_load.writes += under_load;
        }
        let now = self.cache.tick();
        match call {
            Call::Write(file, bytes) => self.cache.write(&file, &bytes)?,
            Call::SynchronousWrite(file, bytes, target) => {
                self.cache.write(&file, &bytes)?;
                self.note_data(std::slice::from_ref(&target));
                self.executing.push((*stopped, target));
            }
            Call::Truncate(file, size) => self.cache.truncate(&file, size)?,
            Call::Allocate { file, bytes, erases, grows, .. } => {
                if erases {
                    self.cache.erase(&file, &bytes)?;
                }
                if grows && bytes.end > fs::metadata(&file)?.len() {
                    self.cache.truncate(&file, bytes.end)?;
                }
            }
            Call::Map(files) => files.iter().try_for_each(|file| self.cache.map(file))?,
            Call::MapReadOnly => self.scope.has_read_only_mapping = true,
            Call::Create(path) => self.cache.names.create(path, now),
            Call::Remove(path) => self.cache.names.remove(path, now)?,
            Call::Rename(from, to) => self.cache.names.rename(from, to, now)?,
            Call::Exchange(first, second) => self.cache.names.exchange(first, second, now),
            Call::WriteOutside(path) => {
                self.activity.under_load.outside_writes += under_load;
                if self.activity.outside.len() < WARNINGS_MAX {
                    self.activity.outside.insert(path);
                }
            }
            Call::Irreversible(what) => {
                self.cache.sync_all();
                self.cache.warn(format!("{what}, which cannot be undone"));
            }
            Call::Unsupported => return Ok(Answer::Fail(libc::EOPNOTSUPP)),
            Call::Sync(_) | Call::SyncAll => unreachable!("syncs wait"),
        }
        self.cache.enforce_limits();
        Ok(Answer::Execute)
    }

    /// Accounts for the space that a call needs or frees on a full disk. Returns whether there is
    /// enough.
    fn take_space(&mut self, call: &Call) -> io::Result<bool> {
        let allocated =
            |path: &Path| fs::metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
        let needed = match call {
            Call::Write(file, bytes)
            | Call::SynchronousWrite(file, bytes, _)
            | Call::Allocate { file, bytes, reserves: true, .. } => space_needed(file, bytes)?,
            Call::Create(_) => PAGE_BYTES,
            // Some programs keep a file in reserve, and free it when the disk is full.
            Call::Remove(file) | Call::Rename(_, file) => {
                self.free_bytes += allocated(file);
                0
            }
            Call::Truncate(file, size) => {
                self.free_bytes +=
                    allocated(file).saturating_sub(size.next_multiple_of(PAGE_BYTES));
                0
            }
            _ => 0,
        };
        let Some(left) = self.free_bytes.checked_sub(needed) else { return Ok(false) };
        self.free_bytes = left;
        Ok(true)
    }
}

/// How many bytes of a range lie in a hole of the file or beyond its end, and are not preallocated.
fn space_needed(path: &Path, bytes: &Range<u64>) -> io::Result<u64> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let size = metadata.len();
    let allocated = metadata.blocks() * 512;
    let is_preallocated = allocated > size.next_multiple_of(PAGE_BYTES);
    let end = if is_preallocated { allocated } else { size };
    let growth = bytes.end.saturating_sub(end.max(bytes.start));
    // A preallocated range looks like a hole too, so holes count only in a file with fewer blocks
    // than its size needs.
    if allocated >= size {
        return Ok(growth);
    }
    let pages = pages_of(&(bytes.start..bytes.end.min(size)));
    let holes = pages.end - pages.start - data_pages(&file, &pages).len() as u64;
    Ok(growth + holes * PAGE_BYTES)
}
