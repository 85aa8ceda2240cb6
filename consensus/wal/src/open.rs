//! Opens a log: turns the files that recovery has read into a log that can be written again.
//!
//! `recover.rs` and `salvage.rs` only read. This file completes what a crash has interrupted: it
//! deletes obsolete files, syncs the directory, and chooses the segment for the next batch.

use std::sync::Arc;

use crate::disk::Disk;
use crate::error::{LogError, is_media_error};
use crate::log::{Log, LogOptions, OnDamage};
use crate::names;
use crate::recover::{LastSegment, Recovery, recover};
use crate::reserve;
use crate::salvage::recover_or_salvage;
use crate::segment::Identity;
use crate::snapshot_file::SnapshotFile;

impl Log {
    /// Opens the log in `disk`, or creates one.
    ///
    /// Everything that was found is durable when this returns. Temporary and superseded files are
    /// deleted.
    ///
    /// # Errors
    /// See [`LogError`]: each names what is wrong with the directory. A log that is refused for its
    /// content is left unchanged.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: LogOptions,
    ) -> Result<(Log, Recovery), LogError> {
        Log::open_ahead(disk, identity, options, |_| ())
    }

    /// As [`Log::open`], but passes the snapshot that the log is based on to `ahead` before it
    /// reads the records, so that both can be loaded at the same time.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_ahead(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: LogOptions,
        ahead: impl FnOnce(&SnapshotFile),
    ) -> Result<(Log, Recovery), LogError> {
        let found = match options.on_damage {
            OnDamage::Refuse => recover(&disk, identity, options.synced_before, ahead)?,
            OnDamage::Salvage => recover_or_salvage(&disk, identity, options.synced_before, ahead)?,
        };
        remove_obsolete(&*disk, &found.obsolete)?;
        reserve::release_if_needed(&*disk, options.segment_bytes_first);
        let mut log =
            Log::new(disk, identity, options, &found.recovery, found.segments, found.next);
        // The previous process may have been killed between a rename and its sync of the directory.
        // The new name is then visible but not durable: a later power failure would take the
        // segment away, with the records that this process acknowledges.
        log.sync_dir()?;
        match found.last {
            Some(last) => log.continue_after(last)?,
            // The damaged files stay as they are until the repair writes its checkpoint.
            None if log.is_damaged() => {}
            None => log.start_segment(0)?,
        }
        // Only now: later, a volume that is nearly full needs its room to free more.
        reserve::replenish(&*log.disk, options.segment_bytes_first);
        Ok((log, found.recovery))
    }

    /// Reads a log without opening it for writing: the directory is not changed. Also returns the
    /// sequence number of the next record.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn examine(disk: Arc<dyn Disk>, identity: Identity) -> Result<(Recovery, u64), LogError> {
        let found = recover(&disk, identity, 0, |_| ())?;
        Ok((found.recovery, found.next))
    }

    /// Chooses the segment for the next batch: the last segment if nothing was appended to it,
    /// otherwise a new one.
    fn continue_after(&mut self, last: LastSegment) -> Result<(), LogError> {
        let header = last.header;
        if last.length > header.capacity {
            // Recovery tolerates zeros beyond the capacity only in the last segment. So they must
            // be gone before this segment gets a successor.
            self.shrink(last.file.as_ref(), header.number, header.capacity)?;
        }

        let has_batches = last.end != header.batches_at();
        let has_torn_tail = last.data_end > last.end;
        if has_batches || has_torn_tail {
            // A torn batch is never overwritten. If the new write were torn as well, its gaps would
            // hold old bytes instead of zeros, and recovery would report damage.
            self.start_segment(0)?;
            return self.shrink(last.file.as_ref(), header.number, last.end.max(last.data_end));
        }

        if last.length < header.capacity {
            // Recovery and the scrub recognize the last segment by its full length.
            let result = last.file.preallocate(header.capacity).and_then(|()| last.file.sync_all());
            self.fail_on_error("lengthening", header.number, result)?;
        }
        self.reuse_segment(last.file, header);
        Ok(())
    }

    fn sync_dir(&mut self) -> Result<(), LogError> {
        let result = self.disk.sync_dir();
        result.or_else(|error| self.fail(LogError::io("syncing", self.disk.path(""), error)))
    }
}

/// Deletes temporary files, and the files that a checkpoint has replaced.
fn remove_obsolete(disk: &dyn Disk, obsolete: &[String]) -> Result<(), LogError> {
    for name in obsolete {
        let Err(error) = disk.remove(name) else { continue };
        // A file with a damaged inode cannot be deleted, but does no harm once a repair has
        // replaced it. A temporary file must go, because its name may be needed again.
        let may_stay = is_media_error(&error) && !name.ends_with(names::TEMPORARY);
        if !may_stay {
            return Err(LogError::io("removing", disk.path(name), error));
        }
    }
    Ok(())
}
