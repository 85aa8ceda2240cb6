//! The storage of a replica: the production log and snapshots, on a simulated disk with latency.
//!
//! It drives the server's [workers](synod_node::workers). A worker starts a write when it is free,
//! and completes it (the sync) when the simulated time is over. So a crash in between finds bytes
//! that are written and not synced.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{AnyRecord, Index, Lsn, NodeId, ProtocolType, Recovered, SnapshotRef};
use synod_node::DiskEvent;
pub(crate) use synod_node::workers::AppliedNote;
use synod_node::workers::{
    AppliedTracker, LogHost, LogJob, LogProgress, LogWorker, SnapshotJob, SnapshotWorker, Step,
};
use synod_wal::{Identity, Log, LogError, LogOptions, OnDamage, OutlinedLog, Scrubber, Superseded};

use crate::disk::SimDisk;
use crate::machine::{Auditable, BufferedIntake, FrozenAudited};

/// The log and snapshots of one running replica. `Z` is the frozen state that a snapshot saves.
pub(crate) struct Storage<Z> {
    pub(crate) log: LogWorker<AnyRecord>,
    host: SimulatedLogHost,
    snapshots: SnapshotWorker,
    snapshot_jobs: VecDeque<SnapshotJob<FrozenAudited<Z>>>,
    snapshot_busy: bool,
    /// The log's next sequence number when it was opened.
    pub(crate) sequence: u64,
}

/// Collects what the workers report, for the node and for the oracles.
struct SimulatedLogHost {
    events: Vec<DiskEvent>,
    applied: AppliedTracker,
    kept: DurableLog,
    /// The number of records that were durable before the last checkpoint began.
    before_checkpoint: usize,
}

impl LogHost for SimulatedLogHost {
    fn report(&mut self, event: DiskEvent) {
        self.events.push(event);
    }

    fn remove(&mut self, files: Superseded) {
        // Files that cannot be removed are harmless, and the next start removes them.
        let _ = files.remove();
    }

    fn applied(&self) -> Index {
        self.applied.note().at
    }

    fn durable(&mut self, upto: Lsn, sequence: u64) {
        self.applied.durable(upto, sequence);
    }

    /// Counts the durable records, so that the next start can check that recovery finds them all.
    fn progress(&mut self, progress: LogProgress) {
        let kept = &mut self.kept;
        match progress {
            LogProgress::Batch(records) => {
                kept.last = records;
                kept.unmarked += records;
                kept.records += records;
            }
            LogProgress::Mark => {
                kept.unmarked = 0;
                kept.last = 0;
            }
            LogProgress::Rotation => {
                kept.unmarked = 0;
                kept.last = 0;
                self.before_checkpoint = kept.records;
            }
            LogProgress::Truncation(snapshot, records) => {
                kept.snapshot = snapshot;
                // The checkpoint's records replace those from before it began. Records that were
                // appended meanwhile stay.
                kept.records = kept.records + records - std::mem::take(&mut self.before_checkpoint);
            }
            LogProgress::Replacement(snapshot, records) => {
                *kept = DurableLog { snapshot, records, ..DurableLog::default() };
            }
        }
    }
}

/// The durable part of a log: the number of records above a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurableLog {
    pub(crate) snapshot: Index,
    pub(crate) records: usize,
    /// How many of `records` follow the last mark, which proves that all batches before it were
    /// complete.
    pub(crate) unmarked: usize,
    /// How many of `records` are in the last batch, unless a mark follows it. Damage to that batch
    /// looks like a torn write.
    pub(crate) last: usize,
    /// The checkpoint that is about to replace this log. A crash leaves either of the two.
    replacement: Option<Replacement>,
}

impl DurableLog {
    /// The log that a start must find, if the log on the disk has `records` records, and its next
    /// record gets the number `sequence`.
    ///
    /// The power can fail after a checkpoint has replaced the log, but before the worker reports
    /// that. A checkpoint may have fewer records than the old log, even above the same snapshot.
    pub(crate) fn expected(self, sequence: u64, records: usize) -> DurableLog {
        let first = sequence - records as u64;
        match self.replacement {
            Some(new) if records > 0 && first >= new.first => {
                DurableLog { snapshot: new.snapshot, records: new.records, ..DurableLog::default() }
            }
            _ => self,
        }
    }

    /// For a step that has failed. It may have written the checkpoint already, so only the state
    /// `before` it still shows the sequence number at which the new log begins.
    pub(crate) fn keep_replacement_of(&mut self, before: DurableLog) {
        self.replacement = before.replacement;
    }
}

/// A queued checkpoint that replaces the whole log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Replacement {
    /// Its records get sequence numbers from this one on, or later ones.
    first: u64,
    snapshot: Index,
    records: usize,
}

/// The result of recovering a disk.
pub(crate) struct DiskContents<Z> {
    pub(crate) storage: Storage<Z>,
    pub(crate) recovered: Recovered<AnyRecord>,
    /// Whether the disk had no log.
    pub(crate) fresh: bool,
    /// Whether recovery has dropped an incomplete batch at the end of the log.
    pub(crate) torn: bool,
}

/// The cluster ID in every simulated file.
pub const CLUSTER: u64 = 0x5170;

impl<Z: synod_core::Frozen> Storage<Z> {
    /// Recovers the log and the snapshot from a disk. `noted` is the applied position that the
    /// previous process had noted, or the default if a power failure has lost that note.
    pub(crate) fn open(
        protocol: &ProtocolType,
        disk: &SimDisk,
        node: NodeId,
        segment_bytes: u64,
        noted: AppliedNote,
        on_damage: OnDamage,
    ) -> Result<DiskContents<Z>, LogError> {
        let identity = Identity { cluster: CLUSTER, node };
        let options = LogOptions {
            segment_bytes_first: segment_bytes,
            segment_bytes_max: segment_bytes * 4,
            on_damage,
            synced_before: noted.sequence,
        };
        let (log, recovery) = Log::open(Arc::new(disk.clone()), identity, options)?;
        let fresh = recovery.fresh;
        let torn = recovery.torn.is_some();
        let recovered = recovery
            .decode(protocol, noted.at)
            .expect("the log's checksums hold, so what it gives back is what it was given");
        let log = OutlinedLog::new(protocol, log, &recovered.records);
        let is_whole = !matches!(recovered.condition, synod_core::repair::Condition::Damaged(_));
        let kept = DurableLog {
            snapshot: recovered
                .snapshot
                .as_ref()
                .map_or(Index::ZERO, |snapshot: &SnapshotRef| snapshot.at),
            records: if is_whole { recovered.records.len() } else { 0 },
            ..DurableLog::default()
        };
        let sequence = log.next_sequence();
        let applied = AppliedTracker::new(noted, sequence);
        let storage = Storage {
            sequence,
            snapshots: SnapshotWorker::new(log.snapshots()),
            log: LogWorker::new(log),
            host: SimulatedLogHost { events: Vec::new(), applied, kept, before_checkpoint: 0 },
            snapshot_jobs: VecDeque::new(),
            snapshot_busy: false,
        };
        Ok(DiskContents { storage, recovered, fresh, torn })
    }

    /// Starts the log worker's next step.
    pub(crate) fn start_log(&mut self) -> Result<Step, LogError> {
        self.log.start(&mut self.host)
    }

    /// Completes the step for which `start_log` has returned `Step::Busy`.
    pub(crate) fn finish_log(&mut self) -> Result<(), LogError> {
        self.log.finish(&mut self.host)
    }

    /// The workers' reports that the node has not got yet.
    pub(crate) fn events(&mut self) -> &mut Vec<DiskEvent> {
        &mut self.host.events
    }

    /// Notes that the state machine has applied everything up to `at`, which depends on the records
    /// up to `written`.
    pub(crate) fn note_applied(&mut self, at: Index, written: Lsn) {
        self.host.applied.applied(at, written);
    }

    /// The applied position that survives a crash of the process.
    pub(crate) fn noted(&self) -> AppliedNote {
        self.host.applied.note()
    }

    pub(crate) fn scrubber(&self) -> Scrubber {
        self.log.log().scrubber()
    }

    /// The durable part of the log.
    pub(crate) fn kept(&self) -> DurableLog {
        DurableLog { replacement: self.replacement(), ..self.host.kept }
    }

    /// The records that the log has not been given yet.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &AnyRecord> {
        self.log.queued().iter().flat_map(|job| match job {
            LogJob::Append(records, _) | LogJob::Checkpoint(_, records, _) => records.as_slice(),
            LogJob::BeginCheckpoint | LogJob::FinishCheckpoint(..) | LogJob::Then(_) => &[],
        })
    }

    /// If a checkpoint is queued that replaces the whole log, returns the sequence number that the
    /// new log begins at.
    pub(crate) fn replacement_from(&self) -> Option<u64> {
        self.replacement().map(|replacement| replacement.first)
    }

    fn replacement(&self) -> Option<Replacement> {
        let first = self.log.log().next_sequence();
        self.log.queued().iter().find_map(|job| match job {
            LogJob::Checkpoint(snapshot, records, _) => {
                Some(Replacement { first, snapshot: *snapshot, records: records.len() })
            }
            _ => None,
        })
    }

    /// Whether the log's worker is free and has a job.
    pub(crate) fn has_log_work(&self) -> bool {
        !self.log.is_busy() && !self.log.is_idle()
    }

    /// Writes a mark, which proves that the last batch is durable. Call it only while the log is
    /// idle.
    pub(crate) fn mark(&mut self) -> Result<(), LogError> {
        self.log.mark(&mut self.host)
    }

    /// Whether the log's worker has no job.
    pub(crate) fn is_idle(&self) -> bool {
        self.log.is_idle()
    }

    /// Queues all of `jobs`. If the state machine converts received snapshots, the first piece of
    /// one begins a conversion.
    pub(crate) fn queue_snapshots(
        &mut self,
        jobs: &mut Vec<SnapshotJob<FrozenAudited<Z>>>,
        machine: &impl Auditable,
    ) {
        self.snapshot_jobs.extend(jobs.drain(..).map(|job| match (job, machine.converter()) {
            (SnapshotJob::Stage(piece), Some(convert)) if piece.offset == 0 => {
                let intake = BufferedIntake { at: piece.at, bytes: Vec::new(), convert };
                SnapshotJob::Convert(piece, Box::new(intake))
            }
            (job, _) => job,
        }));
    }

    /// Starts the next snapshot job; false if there is none, or the worker is not free.
    pub(crate) fn start_snapshot(&mut self) -> bool {
        if self.snapshot_jobs.is_empty() || self.snapshot_busy {
            return false;
        }
        self.snapshot_busy = true;
        true
    }

    /// Runs the whole job for which `start_snapshot` has returned true.
    pub(crate) fn finish_snapshot(&mut self) -> Result<(), LogError> {
        self.snapshot_busy = false;
        let job = self.snapshot_jobs.pop_front().expect("a job was started");
        let event = self.snapshots.run(job)?;
        self.host.events.extend(event);
        Ok(())
    }
}
