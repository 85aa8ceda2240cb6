//! The store with one rule left out; see [`synod_core::thread_mutants!`]. Most are bugs that etcd
//! had, with their issue numbers there.

synod_core::thread_mutants! {
    /// A snapshot holds no leases (of etcd: no users, 14571).
    SnapshotForgetsLeases,
    /// A restored store takes its revision from the newest pair that is left, and forgets deletions
    /// (etcd 17780).
    RevisionOfPairs,
    /// Half of the checks of a transaction happen only where a client waits for the answer (etcd
    /// 18667).
    ChecksForClients,
    /// A restored store keeps the leases that it had.
    RestoreKeepsLeases,
    /// A snapshot holds what memory still has of compacted versions, though other replicas have
    /// removed it (etcd 20650).
    SnapshotHoldsCompacted,
    /// A damaged value that no peer supplies counts as lost, although the member's own log has it.
    RepairSkipsOwnFiles,
    /// A snapshot replaces the log while that has the last copy of a damaged value.
    RepairDropsLog,
    /// A repair reports a value as missing that a compaction has removed meanwhile.
    RepairMissesCompacted,
    /// The scrub leaves out what only a snapshot needs, so that damage there is found by no one
    /// until the snapshot must be sent.
    ScrubSkipsSnapshotFiles,
    /// A batch is applied although it needs a damaged value, which costs the member its state.
    BatchSkipsRepair,
    /// A repair copies all damaged files whatever the room, and keeps the log until it succeeds.
    RepairIgnoresRoom,
    /// A repair lets a snapshot replace the log, although the values that it had left for lack of
    /// room fit by now.
    RepairForgetsDeferred,
    /// A repair borrows the reserve for one file, although others need room before a snapshot can
    /// return it.
    RepairBorrowsEarly,
    /// Files that could not be rewritten right after a compaction stay as they are.
    ReclaimsOnce,
    /// The deletion of an empty file counts as freed space, so that failing snapshots follow each
    /// other without a pause.
    EmptyFileFreesSpace,
    /// All values of a peer's state are written again, beside the member's own copies.
    ReceivesSecondCopy,
    /// The intact blocks of a damaged file are written again when a peer's state arrives.
    ReusesNoDamagedFile,
    /// A member that waits for a peer's state keeps its replaced files until its next snapshot.
    ReplacedFilesAwaitSnapshot,
    /// Writes are accepted although the data volume is full, and their values stay in memory.
    IgnoresFullVolume,
    /// A watcher whose queue is full misses what did not fit (etcd 17529).
    WatchLosesWhenFull,
    /// A watcher that catches up is given the last revision of each pass twice (etcd 15271).
    WatchTellsTwice,
    /// A watcher that catches up misses the first revision of each further pass (etcd 17529).
    WatchSkips,
    /// A watcher from a future revision receives earlier events (etcd 20221).
    WatchHearsThePast,
    /// Progress is reported to watchers that still lag (etcd 15220).
    WatchProgressAhead,
    /// After a read, progress is reported to watchers that still lag.
    ReadReportsProgressAhead,
    /// A deletion at the compacted revision is not reported (etcd 19179).
    WatchLosesDeletion,
    /// A watcher misses the changes that a restored snapshot contains.
    WatchForgetsRestore,
    /// A pass of catching up ends within a revision, and the rest of the revision is not reported.
    WatchTearsRevisions,
    /// An expired lease can still be renewed (etcd 20615).
    LeaseRenewsWhenOver,
    /// A new leader halves the remaining time of leases.
    LeaseHalfOver,
    /// A revoked lease leaves its keys behind.
    LeaseLeavesKeys,
    /// A snapshot holds no quotas.
    SnapshotForgetsQuotas,
    /// A quota does not count the old versions of its keys.
    QuotaIgnoresHistory,
    /// Quotas do not apply to transactions.
    QuotaSkipsTransactions,
    /// A read with a limit returns the current revision instead of the one that it names.
    PageFromLaterRevision,
    /// The deletion of a key is also reported for a neighbouring key, which was never written.
    WatchInventsEvent,
    /// A read of the compacted revision itself is refused.
    RefusesAsCompacted,
}
