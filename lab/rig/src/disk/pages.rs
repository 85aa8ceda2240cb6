//! The unsynced pages of one file.
//!
//! The kernel writes a dirty page to the disk whenever it likes. So after a power loss each page
//! has one of the versions that it has had since its last sync, whatever happened to the other
//! pages.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::PathBuf;

use rustix::fs::{SeekFrom, seek};
use synod_core::Rng;

pub(super) const PAGE_BYTES: u64 = 4096;

/// A disk writes a sector completely or not at all.
pub(super) const SECTOR_BYTES: u64 = 512;

/// How many bytes of overwritten and mapped data `synod test` keeps for the power loss of one node.
pub(super) const UNDO_BYTES_MAX: usize = 64 << 20;

pub(super) const ALL_PAGES: Range<u64> = 0..u64::MAX;

/// The position of a call among the calls of one disk.
pub(super) type Time = u64;

/// The contents of a page, without the zeros at its end.
type Image = Vec<u8>;

/// One change of one page.
struct Change {
    time: Time,
    before: Image,
    /// The file is at least this long if the change reaches the disk.
    end: u64,
    /// Whether the change needs a new block or a larger file, which the file system records in its
    /// journal.
    is_journaled: bool,
}

#[derive(Default)]
struct Page {
    changes: Vec<Change>,
    /// Linux marks a page as clean when its sync fails. No later sync writes it, unless it is
    /// changed again.
    is_dropped: bool,
}

/// A truncation, an extension or a punched hole. It reaches the disk as a whole, through the
/// journal.
struct Resize {
    time: Time,
    pages: Range<u64>,
    old_size: u64,
    new_size: Option<u64>,
}

/// What a power loss has done to a file.
#[derive(Default)]
pub(super) struct FileLoss {
    pub(super) unsynced_bytes: u64,
    pub(super) lost_writes: BTreeSet<Time>,
    pub(super) lost_pages: Vec<u64>,
    pub(super) torn_pages: u64,
}

pub(super) struct DirtyFile {
    /// The open file also keeps its inode's number from being reused.
    pub(super) file: File,
    pub(super) name: PathBuf,
    /// The memory that the old contents take.
    pub(super) undo_bytes: usize,
    pages: BTreeMap<u64, Page>,
    resizes: Vec<Resize>,
    durable_size: u64,
    /// A sync that began before this time knows only an older size.
    size_time: Time,
    /// Stores to a mapped file make no call. They are found by comparing the file with this copy.
    mapped_copy: Option<BTreeMap<u64, Image>>,
}

/// The pages that a range of bytes touches.
pub(super) fn pages_of(bytes: &Range<u64>) -> Range<u64> {
    if bytes.is_empty() { 0..0 } else { bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES) }
}

/// The pages of a range that are not holes. Preallocated logs are large, and mostly a hole.
pub(super) fn data_pages(file: &File, pages: &Range<u64>) -> Vec<u64> {
    let mut found = Vec::new();
    let mut next = pages.start;
    while next < pages.end
        && let Ok(start) = seek(file, SeekFrom::Data(next * PAGE_BYTES))
        && let Ok(end) = seek(file, SeekFrom::Hole(start))
    {
        next = end.div_ceil(PAGE_BYTES).min(pages.end);
        found.extend(start / PAGE_BYTES..next);
    }
    found
}

pub(super) fn read_page(file: &File, page: u64) -> io::Result<Image> {
    let mut bytes = [0; PAGE_BYTES as usize];
    let read = file.read_at(&mut bytes, page * PAGE_BYTES)?;
    let length = bytes[..read].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    Ok(bytes[..length].to_vec())
}

/// Opens a file for writing, even if it has been made read-only or removed.
pub(super) fn reopen(file: &File) -> io::Result<File> {
    let mode = file.metadata()?.permissions();
    file.set_permissions(Permissions::from_mode(0o600))?;
    let writable = File::options().write(true).open(format!("/proc/self/fd/{}", file.as_raw_fd()));
    file.set_permissions(mode).and(writable)
}

fn whole_page(image: &[u8]) -> Vec<u8> {
    let mut page = image.to_vec();
    page.resize(PAGE_BYTES as usize, 0);
    page
}

fn too_large(what: &str) -> io::Error {
    io::Error::other(format!("more than {} MiB of it are {what}", UNDO_BYTES_MAX >> 20))
}

impl DirtyFile {
    /// Starts to track a file whose present contents are durable.
    pub(super) fn new(file: File, name: PathBuf, now: Time) -> io::Result<DirtyFile> {
        Ok(DirtyFile {
            durable_size: file.metadata()?.len(),
            size_time: now,
            file,
            name,
            undo_bytes: 0,
            pages: BTreeMap::new(),
            resizes: Vec::new(),
            mapped_copy: None,
        })
    }

    /// Whether there is nothing left to track.
    pub(super) fn is_clean(&self) -> bool {
        self.pages.is_empty() && self.resizes.is_empty() && self.mapped_copy.is_none()
    }

    pub(super) fn is_mapped(&self) -> bool {
        self.mapped_copy.is_some()
    }

    /// Whether the file has no name, not even by a removal that can be undone.
    pub(super) fn is_nameless(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    /// Records a write that is about to happen.
    pub(super) fn write(&mut self, bytes: &Range<u64>, now: Time) -> io::Result<()> {
        let size = self.file.metadata()?.len();
        let durable_size = self.durable_size;
        let pages = pages_of(bytes);
        let allocated = data_pages(&self.file, &pages);
        self.find_stores(&pages, now)?;
        self.record(pages, |page, before| {
            let end = size.max(bytes.end).min((page + 1) * PAGE_BYTES);
            let is_journaled = end > durable_size || allocated.binary_search(&page).is_err();
            Change { time: now, before, end, is_journaled }
        })
    }

    /// Records that a range of bytes is about to become zeros, and perhaps that the size changes.
    pub(super) fn resize(
        &mut self,
        erased: &Range<u64>,
        new_size: Option<u64>,
        now: Time,
    ) -> io::Result<()> {
        let old_size = self.file.metadata()?.len();
        let pages = pages_of(erased);
        self.find_stores(&pages, now - 1)?;
        let erased_pages = data_pages(&self.file, &pages);
        self.record(erased_pages, |_, before| Change {
            time: now,
            before,
            end: 0,
            is_journaled: true,
        })?;
        self.resizes.push(Resize { time: now, pages, old_size, new_size });
        Ok(())
    }

    fn record(
        &mut self,
        pages: impl IntoIterator<Item = u64>,
        change: impl Fn(u64, Image) -> Change,
    ) -> io::Result<()> {
        let limit = self.undo_bytes + UNDO_BYTES_MAX;
        for page in pages {
            self.push(page, change(page, read_page(&self.file, page)?));
            if self.undo_bytes > limit {
                return Err(too_large("changed by one call"));
            }
        }
        Ok(())
    }

    fn push(&mut self, page: u64, change: Change) {
        self.undo_bytes += size_of::<Change>() + change.before.len();
        let page = self.pages.entry(page).or_default();
        assert!(
            page.changes.last().is_none_or(|last| last.time <= change.time),
            "changes are in order"
        );
        page.changes.push(change);
        page.is_dropped = false;
    }

    /// Records that a program can change the file through memory from now on.
    pub(super) fn map(&mut self) -> io::Result<()> {
        if self.mapped_copy.is_none() {
            self.mapped_copy = Some(self.read_mapped(&ALL_PAGES)?);
            // A store can dirty a page again without changing it, which cannot be seen.
            self.pages.values_mut().for_each(|page| page.is_dropped = false);
            self.tidy();
        }
        Ok(())
    }

    fn read_mapped(&self, pages: &Range<u64>) -> io::Result<BTreeMap<u64, Image>> {
        let pages = data_pages(&self.file, pages);
        if pages.len() > UNDO_BYTES_MAX / PAGE_BYTES as usize {
            return Err(too_large("mapped"));
        }
        pages.into_iter().map(|page| Ok((page, read_page(&self.file, page)?))).collect()
    }

    /// Records the stores to these pages since the last search, and returns how many pages they
    /// have changed.
    pub(super) fn find_stores(&mut self, pages: &Range<u64>, now: Time) -> io::Result<u64> {
        let Some(mut copy) = self.mapped_copy.take() else { return Ok(0) };
        let mut present = self.read_mapped(pages)?;
        for (&page, _) in copy.range(pages.clone()) {
            present.entry(page).or_default();
        }
        let mut changed = 0;
        for (page, image) in present {
            let before = copy.get(&page).cloned().unwrap_or_default();
            if image == before {
                continue;
            }
            self.undo_bytes = self.undo_bytes + image.len() - before.len();
            copy.insert(page, image);
            // The difference may be the effect of a call that is recorded already.
            let last = self.pages.get(&page).and_then(|page| page.changes.last());
            if last.is_none_or(|last| last.before != before) {
                self.push(
                    page,
                    Change { time: now, is_journaled: before.is_empty(), before, end: 0 },
                );
                changed += 1;
            }
        }
        self.mapped_copy = Some(copy);
        Ok(changed)
    }

    /// Up to which time a sync of these pages that begins `now` must commit the journal.
    pub(super) fn journal_needed(&self, pages: &Range<u64>, with_times: bool, now: Time) -> Time {
        let mut needed = self.resizes.last().map_or(0, |resize| resize.time);
        for change in self.pages.range(pages.clone()).flat_map(|(_, page)| &page.changes) {
            // Blocks are allocated when the page is written, not when it is changed.
            if change.is_journaled {
                return now;
            }
            if with_times {
                needed = needed.max(change.time);
            }
        }
        needed
    }

    pub(super) fn resize_times(&self) -> impl Iterator<Item = Time> {
        self.resizes.iter().map(|resize| resize.time)
    }

    /// Makes the resizes up to this time durable.
    pub(super) fn commit(&mut self, until: Time) {
        while self.resizes.first().is_some_and(|resize| resize.time <= until) {
            let resize = self.resizes.remove(0);
            for (&number, page) in self.pages.range_mut(resize.pages) {
                page.changes.retain(|change| change.time > resize.time);
                // Otherwise the erasure would later be mistaken for a store.
                if page.changes.is_empty()
                    && let Some(copy) = &mut self.mapped_copy
                {
                    copy.insert(number, read_page(&self.file, number).unwrap_or_default());
                }
            }
            if let Some(size) = resize.new_size {
                self.durable_size = size;
                self.size_time = resize.time;
            }
            self.tidy();
        }
    }

    /// Completes a sync that began at the time `began`, when the file had this size.
    pub(super) fn sync(&mut self, pages: &Range<u64>, began: Time, size: u64) {
        assert!(self.resize_times().all(|time| time > began), "the journal is committed first");
        for (_, page) in self.pages.range_mut(pages.clone()).filter(|(_, page)| !page.is_dropped) {
            page.changes.retain(|change| change.time > began);
        }
        if began > self.size_time {
            self.durable_size =
                self.durable_size.max(size.min(pages.end.saturating_mul(PAGE_BYTES)));
        }
        self.tidy();
    }

    /// Fails a sync that began at the time `began`.
    pub(super) fn fail_sync(&mut self, pages: &Range<u64>, began: Time) {
        for (_, page) in self.pages.range_mut(pages.clone()) {
            let is_dirty_again = page.changes.iter().any(|change| change.time > began);
            page.is_dropped = !is_dirty_again && self.mapped_copy.is_none();
        }
    }

    /// Saves memory: each page keeps only its durable and its present version.
    pub(super) fn merge_changes(&mut self) {
        // A change before a resize may survive while the resize does not.
        if !self.resizes.is_empty() {
            return;
        }
        for page in self.pages.values_mut() {
            for later in page.changes.split_off(1) {
                page.changes[0].end = page.changes[0].end.max(later.end);
                page.changes[0].is_journaled |= later.is_journaled;
            }
        }
        self.tidy();
    }

    /// Forgets the pages without changes, and counts the memory again.
    fn tidy(&mut self) {
        self.pages.retain(|_, page| !page.changes.is_empty());
        let changes = self.pages.values().flat_map(|page| &page.changes);
        let copies = self.mapped_copy.iter().flat_map(BTreeMap::values);
        self.undo_bytes = changes.map(|change| size_of::<Change>() + change.before.len()).sum();
        self.undo_bytes += copies.map(Vec::len).sum::<usize>();
    }

    /// Rolls the file back. The journal is lost from the time `journal_end` on, and is committed
    /// before it. Without `rng`, no unsynced page survives.
    pub(super) fn lose_power(
        self,
        journal_end: Time,
        mut rng: Option<&mut Rng>,
    ) -> io::Result<FileLoss> {
        let mut loss = FileLoss::default();
        if self.pages.is_empty() && self.resizes.is_empty() {
            return Ok(loss);
        }
        let lost_resize = self.resizes.first();
        let is_impossible = |change: &Change| {
            let follows_resize = lost_resize.is_some_and(|resize| change.time >= resize.time);
            follows_resize || (change.is_journaled && change.time >= journal_end)
        };
        // A write may have been shorter than its call announced.
        let largest_size =
            lost_resize.map_or(self.file.metadata()?.len(), |resize| resize.old_size);
        let mut size = self.durable_size;
        let writable = reopen(&self.file)?;
        for (&number, Page { changes, .. }) in &self.pages {
            let present = whole_page(&read_page(&self.file, number)?);
            let version = |kept: usize| {
                changes.get(kept).map_or(present.clone(), |lost| whole_page(&lost.before))
            };
            loss.unsynced_bytes +=
                version(0).iter().zip(&present).filter(|(old, new)| old != new).count() as u64;
            let possible = changes.iter().position(is_impossible).unwrap_or(changes.len());
            let (kept, tear) =
                rng.as_deref_mut().map_or((0, None), |rng| draw_survivors(possible, rng));
            for change in &changes[..kept] {
                size = size.max(change.end.min(largest_size));
            }
            if kept == changes.len() {
                continue;
            }
            let mut contents = version(kept);
            if let Some(tear) = tear {
                contents[..tear].copy_from_slice(&version(kept + 1)[..tear]);
                loss.torn_pages +=
                    u64::from(contents != version(kept) && contents != version(kept + 1));
            }
            writable.write_all_at(&contents, number * PAGE_BYTES)?;
            loss.lost_pages.push(number);
            loss.lost_writes.extend(changes[kept..].iter().map(|change| change.time));
        }
        loss.lost_writes.extend(self.resize_times());
        writable.set_len(size)?;
        Ok(loss)
    }
}

/// How many of the first `possible` changes of a page survive, and perhaps how many bytes of the
/// next version do.
fn draw_survivors(possible: usize, rng: &mut Rng) -> (usize, Option<usize>) {
    let kept = match rng.below(3) {
        0 => 0,
        1 => possible,
        _ => rng.between(0, possible as u64) as usize,
    };
    let is_torn = kept < possible && rng.chance(0.25);
    let tear = SECTOR_BYTES * rng.between(1, PAGE_BYTES / SECTOR_BYTES - 1);
    (kept, is_torn.then_some(tear as usize))
}
