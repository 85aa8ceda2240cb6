//! The log with one rule left out; see [`synod_core::thread_mutants!`]. Other stores have shipped
//! many of these bugs.

synod_core::thread_mutants! {
    /// The outline of the log leaves out votes, so a repaired member forgets them.
    OutlineOmitsVotes,
    /// A log whose end is lost counts as complete up to the damage.
    SalvageIgnoresLostEnd,
    /// A sector that cannot be read stops the member, instead of being repaired.
    ReadErrorIsFatal,
    /// Confirms a batch without having synced it (etcd's --unsafe-no-fsync, NATS 2.12.1).
    LogConfirmsUnsynced,
    /// Tries a failed sync again and believes the second answer (fsyncgate).
    LogRetriesSync,
    /// Creates and renames files without syncing the directory (RocksDB 10573).
    LogForgetsFolder,
    /// Gives a segment its name before its checkpoint is synced.
    LogRenamesUnsynced,
    /// Mistakes damage in the middle of the log for a torn end, and drops what follows.
    LogDamageIsTorn,
    /// Mistakes zeros over the synced end of the log for its end, although the file `applied`
    /// proves otherwise.
    LogTrustsZeroedEnd,
    /// Mistakes a torn end for damage, and refuses to open.
    LogTornIsDamage,
    /// Believes a batch whose checksum does not match.
    LogChecksNoSums,
    /// A checkpoint removes the older segments before the new one has its name (etcd 18055).
    LogRemovesFirst,
    /// A checkpoint overwrites records written while its snapshot was being saved.
    LogCutsTooFar,
    /// A checkpoint removes the snapshot that it depends on.
    LogRemovesItsSnapshot,
    /// Writes no mark at the end of a full segment, so damage to the last batch looks like a torn
    /// write.
    LogSkipsLastMark,
    /// Mistakes a sector that was written to the wrong place for a torn end.
    LogMisplacedIsTorn,
    /// Mistakes the zeros before a damaged mark for a torn end, and drops the damaged batch after
    /// it.
    LogGapIsTorn,
    /// A start on a full volume fails, because it frees no room for its segment.
    RestartNeedsRoom,
    /// A direct write overwrites the earlier batches in its first page with the wrong bytes.
    DirectWriteLosesPage,
    /// A direct write fills its last page with leftovers of its buffer, instead of zeros.
    DirectWriteKeepsLeftovers,
}
