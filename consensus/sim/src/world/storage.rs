//! The storage of a replica: the production log and snapshots, on a simulated disk with latency.
//!
//! There are two workers, as in the server: one writes the log (everything queued becomes one batch and one
//! sync), one writes snapshots, this replica's and those of peers. A worker starts a write when it is free, and
//! completes it (the sync) when the simulated time is over. So a crash in between finds bytes that are written
//! and not synced.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{Awaiting, Frozen, Index, Lsn, NodeId, Protocol, Recovered, SnapshotRef};
use synod_node::DiskEvent;
use synod_replica::{Piece, TransferId};
use synod_wal::{Identity, Incoming, Log, LogError, LogOptions, OnDamage, OutlinedLog, Scrubber};

use crate::disk::SimDisk;
use crate::machine::FrozenAudited;

/// A job of the log's worker.
pub(crate) enum LogJob<P: Protocol> {
    Records(Vec<P::Record>, Lsn),
    Checkpoint(SnapshotRef, Vec<P::Record>, Lsn),
    BeginCheckpoint,
    FinishCheckpoint(SnapshotRef, Vec<P::Record>),
}

/// A job of the snapshots' worker.
pub(crate) enum SnapshotJob<Z> {
    Save(Index, FrozenAudited<Z>),
    Stage(Piece),
}

/// What the server stores in the file `applied`, which survives the process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Noted {
    /// The last applied position whose records are durable.
    pub(crate) at: Index,
    /// The log's next sequence number at its last sync before that.
    pub(crate) sequence: u64,
}

/// The state of a worker after it was asked to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Started {
    /// It has no job, or still works on one.
    Idle,
    /// It started a job.
    Busy,
    /// The disk is full: retry later.
    NoRoom,
}

/// The log and snapshots of one running replica.
pub(crate) struct Storage<P: Protocol, Z> {
    log: OutlinedLog<P::Record>,
    pub(crate) log_jobs: VecDeque<LogJob<P>>,
    pub(crate) snapshot_jobs: VecDeque<SnapshotJob<Z>>,
    /// The last record of the batch that is being synced.
    syncing: Option<Lsn>,
    records_syncing: usize,
    log_busy: bool,
    snapshot_busy: bool,
    kept: DurableLog,
    /// The number of records that were durable before the last checkpoint began.
    before_checkpoint: usize,
    confirmed: Lsn,
    /// Applied positions whose records are not durable yet.
    applied: Awaiting<Index>,
    noted: Noted,
    /// The log's next sequence number at its last sync.
    pub(crate) sequence: u64,
    receiving: Option<(NodeId, TransferId, Incoming)>,
}

/// The durable part of a log: the number of records above a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurableLog {
    pub(crate) snapshot: Index,
    pub(crate) records: usize,
    /// The number of these after the last mark.
    pub(crate) unmarked: usize,
    /// The number of these in the last batch, which no later data proves to have been whole.
    pub(crate) last: usize,
}

/// The contents of a disk.
pub(crate) struct DiskContents<P: Protocol, Z> {
    pub(crate) storage: Storage<P, Z>,
    pub(crate) recovered: Recovered<P::Record>,
    pub(crate) fresh: bool,
    pub(crate) torn: bool,
}

/// The cluster ID in every simulated file.
pub const CLUSTER: u64 = 0x5170;

impl<P: Protocol, Z: synod_core::Frozen> Storage<P, Z> {
    /// Opens the disk. `noted` is the position that the previous process had noted, unless its machine lost
    /// power since.
    pub(crate) fn open(
        disk: &SimDisk,
        node: NodeId,
        segment_bytes: u64,
        noted: Noted,
        on_damage: OnDamage,
    ) -> Result<DiskContents<P, Z>, LogError> {
        let identity = Identity { cluster: CLUSTER, node };
        let options = LogOptions {
            segment_bytes_first: segment_bytes,
            segment_bytes_max: segment_bytes * 4,
            on_damage,
            synced_before: noted.sequence,
        };
        let (log, recovery) = Log::open(Arc::new(disk.clone()), identity, options)?;
        let (fresh, torn) = (recovery.fresh, recovery.torn.is_some());
        let recovered = recovery
            .decode(noted.at)
            .expect("the log's checksums hold, so what it gives back is what it was given");
        let log = OutlinedLog::new::<P>(log, &recovered.records);
        let is_whole = !matches!(recovered.condition, synod_core::repair::Condition::Damaged(_));
        let kept = DurableLog {
            snapshot: recovered.snapshot.as_ref().map_or(Index::ZERO, |snapshot: &SnapshotRef| snapshot.at),
            records: if is_whole { recovered.records.len() } else { 0 },
            ..DurableLog::default()
        };
        let storage = Storage {
            sequence: log.next_sequence(),
            log,
            kept,
            before_checkpoint: 0,
            confirmed: Lsn::ZERO,
            applied: Awaiting::default(),
            noted,
            log_jobs: VecDeque::new(),
            snapshot_jobs: VecDeque::new(),
            syncing: None,
            records_syncing: 0,
            log_busy: false,
            snapshot_busy: false,
            receiving: None,
        };
        Ok(DiskContents { storage, recovered, fresh, torn })
    }

    /// Starts the next log jobs, if the worker is free.
    pub(crate) fn start_log(&mut self) -> Result<Started, LogError> {
        if self.log_busy {
            return Ok(Started::Idle);
        }
        while let Some(LogJob::Records(..)) = self.log_jobs.front() {
            let Some(LogJob::Records(records, upto)) = self.log_jobs.pop_front() else { break };
            for record in &records {
                self.log.append(record)?;
            }
            self.records_syncing += records.len();
            self.syncing = Some(upto);
        }
        if self.syncing.is_some() {
            match self.log.write() {
                Err(LogError::NoSpace { .. }) => return Ok(Started::NoRoom),
                other => other?,
            }
        } else if self.log_jobs.is_empty() {
            return Ok(Started::Idle);
        }
        self.log_busy = true;
        Ok(Started::Busy)
    }

    /// Completes the log worker's job.
    pub(crate) fn finish_log(&mut self, notices: &mut Vec<DiskEvent>) -> Result<(), LogError> {
        self.log_busy = false;
        if let Some(upto) = self.syncing.take() {
            self.log.sync_written()?;
            self.sequence = self.log.next_sequence();
            self.kept.last = std::mem::take(&mut self.records_syncing);
            self.kept.unmarked += self.kept.last;
            self.kept.records += self.kept.last;
            self.confirm(upto);
            notices.push(DiskEvent::Durable(upto));
            return Ok(());
        }
        match self.log_jobs.front() {
            Some(LogJob::Checkpoint(snapshot, records, upto)) => {
                match self.log.checkpoint(snapshot.at, records) {
                    // The log is unchanged: the worker retries when it is asked to start.
                    Err(LogError::NoSpace { .. }) => return Ok(()),
                    Err(error) => return Err(error),
                    Ok(superseded) => {
                        // Files that cannot be removed are harmless, and the next start removes them.
                        let _ = superseded.remove();
                    }
                }
                self.kept =
                    DurableLog { snapshot: snapshot.at, records: records.len(), ..DurableLog::default() };
                let (at, upto) = (snapshot.at, *upto);
                self.confirm(upto);
                notices.push(DiskEvent::Checkpointed(at, upto));
            }
            // On a full disk the log continues unchanged, and the next snapshot tries again.
            Some(LogJob::BeginCheckpoint) => match self.log.begin_checkpoint() {
                Err(LogError::NoSpace { .. }) => {}
                other => {
                    other?;
                    (self.kept.unmarked, self.kept.last) = (0, 0);
                    self.before_checkpoint = self.kept.records;
                }
            },
            Some(LogJob::FinishCheckpoint(snapshot, records)) => {
                match self.log.finish_checkpoint(snapshot.at, records) {
                    Err(LogError::NoSpace { .. }) | Ok(None) => {}
                    Err(error) => return Err(error),
                    Ok(Some(superseded)) => {
                        let _ = superseded.remove();
                        self.kept.snapshot = snapshot.at;
                        self.kept.records += records.len();
                        self.kept.records -= self.before_checkpoint;
                        self.before_checkpoint = 0;
                        notices.push(DiskEvent::Checkpointed(snapshot.at, self.confirmed));
                    }
                }
            }
            Some(LogJob::Records(..)) | None => return Ok(()),
        }
        self.log_jobs.pop_front();
        Ok(())
    }

    /// The machine has applied everything up to `at`, which depends on records up to `written`.
    pub(crate) fn note_applied(&mut self, at: Index, written: Lsn) {
        self.applied.push(written, at);
        self.confirm(self.confirmed);
    }

    fn confirm(&mut self, upto: Lsn) {
        self.confirmed = upto;
        while let Some(at) = self.applied.pop(upto) {
            self.noted = Noted { at, sequence: self.sequence };
            self.log.note_applied(at);
        }
    }

    /// The applied position that survives a crash of the process.
    pub(crate) fn noted(&self) -> Noted {
        self.noted
    }

    pub(crate) fn scrubber(&self) -> Scrubber {
        self.log.scrubber()
    }

    /// The durable part of the log.
    pub(crate) fn kept(&self) -> DurableLog {
        self.kept
    }

    /// The records that the log has not been given yet.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &P::Record> {
        self.log_jobs.iter().flat_map(|job| match job {
            LogJob::Records(records, _) | LogJob::Checkpoint(_, records, _) => records.as_slice(),
            LogJob::BeginCheckpoint | LogJob::FinishCheckpoint(..) => &[],
        })
    }

    /// Whether the log's worker is free and has a job.
    pub(crate) fn has_log_work(&self) -> bool {
        !self.log_busy && (self.syncing.is_some() || !self.log_jobs.is_empty())
    }

    /// Writes a mark, which proves that the last batch is durable: for idle moments.
    pub(crate) fn mark(&mut self) -> Result<(), LogError> {
        match self.log.mark() {
            Err(LogError::NoSpace { .. }) => Ok(()),
            Ok(()) => {
                (self.kept.unmarked, self.kept.last) = (0, 0);
                Ok(())
            }
            other => other,
        }
    }

    /// Whether the log's worker has no job.
    pub(crate) fn is_idle(&self) -> bool {
        !self.log_busy && self.log_jobs.is_empty() && self.syncing.is_none()
    }

    /// Starts the next snapshot job, if the worker is free.
    pub(crate) fn start_snapshot(&mut self) -> Started {
        if self.snapshot_busy || self.snapshot_jobs.is_empty() {
            return Started::Idle;
        }
        self.snapshot_busy = true;
        Started::Busy
    }

    /// Completes the snapshot worker's job.
    pub(crate) fn finish_snapshot(&mut self, notices: &mut Vec<DiskEvent>) -> Result<(), LogError> {
        self.snapshot_busy = false;
        match self.snapshot_jobs.pop_front() {
            Some(SnapshotJob::Save(at, frozen)) => match self.save(at, frozen) {
                Ok(snapshot) => notices.push(DiskEvent::Saved(snapshot)),
                Err(LogError::NoSpace { .. }) => notices.push(DiskEvent::SaveFailed),
                Err(error) => return Err(error),
            },
            Some(SnapshotJob::Stage(piece)) => {
                let (from, transfer) = (piece.from, piece.transfer);
                match self.stage(piece) {
                    Ok(notice) => notices.push(notice),
                    Err(
                        LogError::NoSpace { .. } | LogError::NotAsSent { .. } | LogError::TooLarge { .. },
                    ) => {
                        self.receiving = None;
                        notices.push(DiskEvent::StageFailed(from, transfer));
                    }
                    Err(error) => return Err(error),
                }
            }
            None => {}
        }
        Ok(())
    }

    fn save(&mut self, at: Index, frozen: FrozenAudited<Z>) -> Result<SnapshotRef, LogError> {
        let mut writer = self.log.snapshots().create(at)?;
        // The writer stores its own error, and `append` returns it; any other is one of the state machine's files.
        if let Err(error) = frozen.save(at, &mut writer) {
            writer.append(&[])?;
            return Err(LogError::NotAsSent { at, what: error.to_string() });
        }
        Ok(writer.finish()?.to_ref())
    }

    fn stage(&mut self, piece: Piece) -> Result<DiskEvent, LogError> {
        let Piece { from, transfer, at, total, offset, data, sum } = piece;
        if offset == 0 {
            self.receiving = None;
            self.receiving = Some((from, transfer, self.log.snapshots().receive(at, total)?));
        }
        match &mut self.receiving {
            Some((sender, name, incoming)) if (*sender, *name) == (from, transfer) => {
                incoming.append(offset, &data)?;
            }
            _ => return Ok(DiskEvent::StageFailed(from, transfer)),
        }
        let Some(sum) = sum else {
            return Ok(DiskEvent::Staged(from, transfer, offset + data.len() as u64));
        };
        match self.receiving.take() {
            Some((.., incoming)) => Ok(DiskEvent::Installed(from, transfer, incoming.finish(sum)?.to_ref())),
            None => Ok(DiskEvent::StageFailed(from, transfer)),
        }
    }
}
