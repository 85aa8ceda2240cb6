//! A simulated disk that guarantees only what real disks guarantee.
//!
//! It implements [`Disk`] in memory and tracks, for every file and for the directory, what was
//! synced and what was only written. On a power failure ([`SimDisk::power_cut`]) unsynced data may
//! be lost in any of the ways of real disks and file systems: all of it, a suffix (torn at any
//! byte), any set of 512-byte sectors, directory entries without their files or files without their
//! names ([`Loss`]). When only the process is killed ([`SimDisk::process_ended`]) nothing is lost,
//! because the page cache survives.
//!
//! Every call passes a *gate* (`gate`), which counts it by crash point, and can cut the power
//! there, fail once or permanently, or tear the write. So every write, sync, rename and removal is
//! a crash point, and coverage is counted.
//!
//! `damage` corrupts durable data (bit rot, misdirected and lost writes, a wiped disk). For tests,
//! `edit` changes chosen bytes, and [`SimDisk::on_call`] fails chosen calls. Left out: permissions;
//! anything but one flat directory.

mod content;
mod damage;
mod edit;
mod gate;
mod volume;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use synod_core::Rng;

use crate::disk::{Access, Disk, DiskFile, Entry, EntryKind};
use content::Content;
pub use damage::Damage;
use gate::Gate;
pub use gate::{Call, Coverage, Effect, Moment, Site, Trap};

/// The atomic unit of a disk: a sector is written as a whole or not at all.
pub const SECTOR: usize = 512;

/// The unit of the page cache.
const PAGE: usize = 4096;

/// The unsynced data that a power failure destroys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Nothing: everything had reached the disk.
    Nothing,
    /// Everything.
    Everything,
    /// Writes reached the disk in order up to some byte; the one in flight is torn there.
    Suffix,
    /// Any set of sectors, and any set of directory changes, reached the disk.
    Sectors,
    /// Whole writes and directory changes survive or are lost independently of one another.
    Reordered,
    /// File contents survive, but the directory's changes are lost.
    Names,
}

impl Loss {
    /// All of them.
    pub const ALL: [Loss; 6] = [
        Loss::Nothing,
        Loss::Everything,
        Loss::Suffix,
        Loss::Sectors,
        Loss::Reordered,
        Loss::Names,
    ];
}

/// A simulated disk; clones share it.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

struct State {
    /// The files by inode.
    files: BTreeMap<u64, File>,
    /// The inode of each name, as a running process sees the directory.
    names: BTreeMap<String, u64>,
    /// The inode of each name that survives every power failure.
    names_durable: BTreeMap<String, u64>,
    /// The changes of the directory since its last sync, in order.
    name_changes: Vec<NameChange>,
    next_inode: u64,
    /// The capacity in bytes; writes beyond it fail with "no space".
    capacity: u64,
    /// Whether the log has a volume of its own, without a limit.
    is_log_apart: bool,
    /// Whether files accept [`Access::Direct`].
    has_direct_io: bool,
    rng: Rng,
    gate: Gate,
}

#[derive(Default)]
struct File {
    /// What survives a power failure.
    durable: Content,
    /// What a running process reads.
    now: Content,
    /// What was written since the last sync, in order.
    writes: Vec<Write>,
    /// The number of open handles: a removed file stays readable until the last one is closed.
    open: usize,
    /// Reads that touch one of these offsets fail.
    unreadable: Vec<usize>,
}

#[derive(Clone)]
enum Write {
    Bytes { offset: usize, bytes: Vec<u8> },
    Length(usize),
}

enum NameChange {
    Create { name: String, inode: u64 },
    Rename { from: String, to: String, inode: u64 },
    Remove { name: String },
}

impl Write {
    fn apply(&self, to: &mut Content) {
        match self {
            Write::Bytes { offset, bytes } => to.put(*offset, bytes),
            Write::Length(length) => to.set_len(*length),
        }
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            NameChange::Create { name, inode } => {
                names.insert(name.clone(), *inode);
            }
            NameChange::Rename { from, to, inode } => {
                names.remove(from);
                names.insert(to.clone(), *inode);
            }
            NameChange::Remove { name } => {
                names.remove(name);
            }
        }
    }
}

impl SimDisk {
    /// An empty disk; `seed` determines what its power failures destroy.
    #[must_use]
    pub fn new(seed: u64) -> SimDisk {
        SimDisk {
            state: Arc::new(Mutex::new(State {
                files: BTreeMap::new(),
                names: BTreeMap::new(),
                names_durable: BTreeMap::new(),
                name_changes: Vec::new(),
                next_inode: 1,
                capacity: u64::MAX,
                is_log_apart: false,
                has_direct_io: false,
                rng: Rng::new(seed),
                gate: Gate::default(),
            })),
        }
    }

    /// Lets files accept [`Access::Direct`], so that the log writes small batches as whole pages.
    /// Until their sync, such writes are lost and torn like any others.
    pub fn allow_direct_io(&self) {
        self.state().has_direct_io = true;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A simulation runs on one thread: a poisoned lock only follows a panic that is already
        // unwinding.
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// The power fails: unsynced data is lost as `loss` says, and the disk works again.
    pub fn power_cut(&self, loss: Loss) {
        let mut state = self.state();
        let State { files, names, names_durable, name_changes, rng, gate, .. } = &mut *state;
        for file in files.values_mut() {
            let writes = std::mem::take(&mut file.writes);
            survive(&mut file.durable, &writes, loss, rng);
            file.now.clone_from(&file.durable);
        }
        let changes = std::mem::take(name_changes);
        let kept = match loss {
            Loss::Nothing => changes.len(),
            Loss::Everything | Loss::Names => 0,
            Loss::Suffix => rng.below(changes.len() as u64 + 1) as usize,
            Loss::Sectors | Loss::Reordered => changes.len(),
        };
        let is_in_order = !matches!(loss, Loss::Sectors | Loss::Reordered);
        for change in &changes[..kept] {
            let survives = is_in_order || rng.chance(0.5);
            if survives {
                change.apply(names_durable);
            }
        }
        names.clone_from(names_durable);
        let live: Vec<u64> = names.values().copied().collect();
        files.retain(|inode, _| live.contains(inode));
        gate.restore_power();
    }

    /// The process ended without a power failure: everything written is still there, synced or not.
    pub fn process_ended(&self) {
        self.state().gate.restore_power();
    }

    /// Sets the trap, and replaces an earlier one.
    pub fn arm(&self, trap: Trap) {
        self.state().gate.arm(trap);
    }

    /// Asks `check` before every call, reads included, with the name under which the file was
    /// opened. If it returns an error, the call fails with that. It must not use this disk itself.
    pub fn on_call(&self, check: impl FnMut(Call, &str) -> io::Result<()> + Send + 'static) {
        self.state().gate.check = Some(Box::new(check));
    }

    /// The number of calls so far, reads included.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.state().gate.calls
    }

    /// Removes all traps and the check of [`SimDisk::on_call`], and repairs a failing disk.
    pub fn disarm(&self) {
        self.state().gate.disarm();
    }

    /// Whether some kind of call fails permanently, until `disarm` is called.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.state().gate.is_failing()
    }

    /// Whether some call fails permanently now, or will once the present trap triggers.
    #[must_use]
    pub fn is_to_fail(&self) -> bool {
        self.state().gate.is_to_fail()
    }

    /// The crash point at which a trap cut the power, if one did: the process is dead from there
    /// on.
    #[must_use]
    pub fn died_at(&self) -> Option<Site> {
        self.state().gate.died_at()
    }

    /// The number of passes and of power failures at each crash point.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        self.state().gate.coverage.clone()
    }

    /// The bytes of all files.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// The size of all files without the preallocated zeros at their ends.
    #[must_use]
    pub fn written(&self) -> usize {
        let state = self.state();
        state.names.values().map(|inode| state.files[inode].durable.used()).sum()
    }

    /// Corrupts durable data, and returns a description of what was hit, if anything could be.
    pub fn harm(&self, damage: Damage) -> Option<String> {
        self.state().harm(damage)
    }

    /// A copy of the files, with their unsynced writes, for experiments. Traps and the capacity are
    /// not copied. Unsynced changes of the directory are visible in the copy, but no sync makes
    /// them durable there.
    #[must_use]
    pub fn copy(&self, seed: u64) -> SimDisk {
        let copy = SimDisk::new(seed);
        {
            let state = self.state();
            let mut target = copy.state();
            target.names.clone_from(&state.names);
            target.names_durable.clone_from(&state.names_durable);
            target.next_inode = state.next_inode;
            for (inode, file) in &state.files {
                let same = File {
                    durable: file.durable.clone(),
                    now: file.now.clone(),
                    writes: file.writes.clone(),
                    open: 0,
                    unreadable: file.unreadable.clone(),
                };
                target.files.insert(*inode, same);
            }
        }
        copy
    }

    /// The names and durable lengths of all files.
    #[must_use]
    pub fn files(&self) -> Vec<(String, usize)> {
        let state = self.state();
        state
            .names
            .iter()
            .map(|(name, inode)| (name.clone(), state.files[inode].durable.len()))
            .collect()
    }

    /// The number of unsynced bytes of a file.
    #[must_use]
    pub fn unsynced(&self, name: &str) -> usize {
        let state = self.state();
        let file = state.names.get(name).and_then(|inode| state.files.get(inode));
        file.map_or(0, |file| file.writes.iter().map(Write::length).sum())
    }

    /// Flips one durable bit of a file.
    pub fn flip(&self, name: &str, bit: usize) {
        let mut state = self.state();
        let Some(&inode) = state.names.get(name) else { return };
        if let Some(file) = state.files.get_mut(&inode) {
            for copy in [&mut file.durable, &mut file.now] {
                copy.flip(bit);
            }
        }
    }

    /// Keeps only the first `keep` bytes of a file's unsynced writes: for tearing a record at every
    /// byte.
    pub fn tear(&self, name: &str, keep: usize) {
        let mut state = self.state();
        let Some(&inode) = state.names.get(name) else { return };
        let Some(file) = state.files.get_mut(&inode) else { return };
        let writes = std::mem::take(&mut file.writes);
        keep_prefix(&mut file.durable, &writes, keep);
        file.now.clone_from(&file.durable);
    }
}

impl Write {
    fn length(&self) -> usize {
        match self {
            Write::Bytes { bytes, .. } => bytes.len(),
            Write::Length(_) => 0,
        }
    }
}

/// Applies the first `keep` bytes of the writes, and every change of length among them.
fn keep_prefix(durable: &mut Content, writes: &[Write], mut keep: usize) {
    for write in writes {
        match write {
            Write::Bytes { offset, bytes } => {
                let kept = keep.min(bytes.len());
                durable.put(*offset, &bytes[..kept]);
                keep -= kept;
                if kept < bytes.len() {
                    return;
                }
            }
            Write::Length(length) => durable.set_len(*length),
        }
    }
}

/// Applies to `durable` the parts of a file's unsynced writes that survive this kind of loss.
fn survive(durable: &mut Content, writes: &[Write], loss: Loss, rng: &mut Rng) {
    match loss {
        Loss::Nothing | Loss::Names => writes.iter().for_each(|write| write.apply(durable)),
        Loss::Everything => {}
        Loss::Suffix => {
            let total: usize = writes.iter().map(Write::length).sum();
            keep_prefix(durable, writes, rng.below(total as u64 + 1) as usize);
        }
        Loss::Sectors => {
            for write in writes {
                match write {
                    Write::Bytes { offset, bytes } => {
                        let mut from = 0;
                        while from < bytes.len() {
                            // Up to the end of the sector that contains this byte.
                            let to = bytes
                                .len()
                                .min((offset + from) / SECTOR * SECTOR + SECTOR - offset);
                            if rng.chance(0.5) {
                                durable.put(offset + from, &bytes[from..to]);
                            }
                            from = to;
                        }
                    }
                    Write::Length(_) if rng.chance(0.5) => write.apply(durable),
                    Write::Length(_) => {}
                }
            }
        }
        Loss::Reordered => {
            for write in writes {
                if rng.chance(0.5) {
                    write.apply(durable);
                }
            }
        }
    }
}

impl State {
    fn used(&self) -> u64 {
        self.files.values().map(|file| file.now.len() as u64).sum()
    }

    /// Drops files that have no name and no open handle. It does nothing while the directory has
    /// unsynced changes, because a power failure could bring a name back.
    fn drop_unlinked_files(&mut self) {
        let State { files, names, names_durable, name_changes, .. } = self;
        if files.len() > names.len() && name_changes.is_empty() {
            let named = |inode: &u64| {
                names.values().chain(names_durable.values()).any(|known| known == inode)
            };
            files.retain(|inode, file| file.open > 0 || named(inode));
        }
    }

    fn opened(&mut self, inode: u64) {
        if let Some(file) = self.files.get_mut(&inode) {
            file.open += 1;
        }
    }

    fn missing(name: &str) -> io::Error {
        io::Error::new(io::ErrorKind::NotFound, format!("{name}: no such file"))
    }
}

impl Disk for SimDisk {
    fn path(&self, name: &str) -> String {
        format!("disk/{name}")
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        let mut state = self.state();
        state.gate.pass(Call::List, "")?;
        let entry = |(name, inode): (&String, &u64)| Entry {
            name: name.clone(),
            kind: EntryKind::File,
            length: state.files[inode].now.len() as u64,
        };
        Ok(state.names.iter().map(entry).collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state();
        state.gate.pass(Call::Create, name)?;
        if state.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let inode = state.next_inode;
        state.next_inode += 1;
        state.files.insert(inode, File { open: 1, ..File::default() });
        state.names.insert(name.to_owned(), inode);
        state.name_changes.push(NameChange::Create { name: name.to_owned(), inode });
        state.gate.leave()?;
        Ok(Box::new(SimFile { disk: self.clone(), inode, name: name.to_owned() }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state();
        state.gate.pass(Call::Open, name)?;
        let inode = *state.names.get(name).ok_or_else(|| State::missing(name))?;
        state.opened(inode);
        Ok(Box::new(SimFile { disk: self.clone(), inode, name: name.to_owned() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        state.gate.pass(Call::Rename, to)?;
        let inode = state.names.remove(from).ok_or_else(|| State::missing(from))?;
        state.names.insert(to.to_owned(), inode);
        state.name_changes.push(NameChange::Rename {
            from: from.to_owned(),
            to: to.to_owned(),
            inode,
        });
        state.gate.leave()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        state.gate.pass(Call::Remove, name)?;
        state.names.remove(name).ok_or_else(|| State::missing(name))?;
        state.name_changes.push(NameChange::Remove { name: name.to_owned() });
        state.gate.leave()
    }

    fn space(&self, name: &str) -> Option<crate::Space> {
        self.state().space(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.state();
        let State { gate, name_changes, names_durable, rng, .. } = &mut *state;
        let passed = gate.pass(Call::SyncDir, "");
        let fails = passed.is_err();
        if gate.died_at().is_some() {
            return passed;
        }
        for change in std::mem::take(name_changes) {
            // A failed sync keeps some changes. The others are forgotten, so no retry saves them.
            let survives = !fails || rng.chance(0.5);
            if survives {
                change.apply(names_durable);
            }
        }
        passed?;
        state.drop_unlinked_files();
        state.gate.leave()
    }
}

struct SimFile {
    disk: SimDisk,
    inode: u64,
    name: String,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        if let Some(file) = self.disk.state().files.get_mut(&self.inode) {
            file.open -= 1;
        }
    }
}

impl SimFile {
    fn sync(&self, call: Call) -> io::Result<()> {
        let mut state = self.disk.state();
        let passed = state.gate.pass(call, &self.name);
        if state.gate.died_at().is_some() {
            return passed;
        }
        let State { files, rng, gate, .. } = &mut *state;
        let Some(file) = files.get_mut(&self.inode) else { return passed };
        let writes = std::mem::take(&mut file.writes);
        match passed {
            Ok(()) => writes.iter().for_each(|write| write.apply(&mut file.durable)),
            // The pages are marked clean all the same: data that did not reach the disk never will.
            Err(_) => survive(&mut file.durable, &writes, Loss::Sectors, rng),
        }
        passed?;
        gate.leave()
    }
}

impl DiskFile for SimFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.state().files.get(&self.inode).map_or(0, |file| file.now.len() as u64))
    }

    fn preallocate(&self, length: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.gate.pass(Call::Preallocate, &self.name)?;
        let (used, capacity) = state.room(&self.name);
        let Some(file) = state.files.get_mut(&self.inode) else { return Ok(()) };
        let length = length as usize;
        if length > file.now.len() {
            if used.saturating_add((length - file.now.len()) as u64) > capacity {
                return Err(io::ErrorKind::StorageFull.into());
            }
            file.now.set_len(length);
            file.writes.push(Write::Length(length));
        }
        state.gate.leave()
    }

    fn shrink(&self, length: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.gate.pass(Call::Shrink, &self.name)?;
        if let Some(file) = state.files.get_mut(&self.inode) {
            let length = file.now.len().min(length as usize);
            file.now.set_len(length);
            file.writes.push(Write::Length(length));
        }
        state.gate.leave()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        state.gate.pass(Call::Read, &self.name)?;
        let file = state.files.get(&self.inode).ok_or(io::ErrorKind::NotFound)?;
        file.check_readable(offset as usize, buffer.len())?;
        if file.now.read(offset as usize, buffer) {
            Ok(())
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        let passed = state.gate.pass(Call::Write, &self.name);
        let (used, capacity) = state.room(&self.name);
        let State { files, rng, gate, .. } = &mut *state;
        let Some(file) = files.get_mut(&self.inode) else { return passed };
        let offset = offset as usize;
        // A write that fails, or during which the power fails, is done in part.
        let kept =
            if passed.is_ok() { bytes.len() } else { rng.below(bytes.len() as u64 + 1) as usize };
        let grows = (offset + kept).saturating_sub(file.now.len()) as u64;
        if used.saturating_add(grows) > capacity {
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.now.put(offset, &bytes[..kept]);
        file.writes.push(Write::Bytes { offset, bytes: bytes[..kept].to_vec() });
        passed?;
        gate.leave()
    }

    fn set_access(&self, access: Access) -> io::Result<()> {
        if access == Access::Direct && !self.disk.state().has_direct_io {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(Call::SyncData)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync(Call::SyncAll)
    }

    fn settle(&self, from: u64) -> io::Result<()> {
        self.sync(Call::Settle)?;
        let mut state = self.disk.state();
        if let Some(file) = state.files.get_mut(&self.inode) {
            file.now.take_from(&file.durable, from as usize / PAGE * PAGE);
        }
        Ok(())
    }
}
