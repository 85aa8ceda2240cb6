//! The backup with one rule left out; see [`synod_core::thread_mutants!`].

synod_core::thread_mutants! {
    /// Restore: the newest state is that of the run that began last, even if a deposed leader began
    /// it.
    NewestByRun,
    /// Uploader: what was uploaded counts as restorable, and is never listed again.
    NoAudit,
    /// Uploader: the contents of objects are never read again.
    NoScrub,
    /// Uploader: changes count as restorable before their base is complete.
    ReportsWithoutBase,
    /// Uploader: a cluster continues in a directory that a copy of it writes to.
    SharesDirectory,
    /// Uploader: a member without the key continues an encrypted backup in plain text.
    PlainWithoutKey,
    /// Uploader: a new leader counts the lag from its election.
    ForgetsLag,
    /// Uploader: the time at which a member replays a command counts as its commit time.
    ReplayTimes,
    /// Retention: wall clocks alone decide what has expired.
    TrustsClocks,
    /// Retention: history is cut at a base that lacks a part.
    CutsAtBrokenBase,
    /// Restore: changes that are not connected to a base are ignored.
    IgnoresStranded,
    /// Restore: of two copies of a cluster, the one with the longer log wins.
    IgnoresBranches,
    /// Restore: a slow clock is trusted once the states from before it have expired.
    ForgetsExpiredClock,
}
