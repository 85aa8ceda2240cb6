//! The replica with one rule left out; see [`synod_core::thread_mutants!`].

synod_core::thread_mutants! {
    /// A snapshot says that it was taken one delivery earlier than it was: state and position do not belong together (etcd 13766).
    SnapshotBehindItself,
    /// Messages do not wait for the records that they promise.
    PromisesEarly,
    /// Reads are answered when they are fenced, not when everything before the fence is applied.
    ReadsBeforeApplied,
    /// A replica is shown to clients as soon as it has started, and not when it has applied again what it had shown before.
    OpensAtOnce,
    /// Members are added and removed without a look at who is connected, and no quorum may be left (etcd without its strict check).
    ChangesUnhealthy,
    /// A checkpoint leaves out its last record: a vote, or the newest entry.
    CheckpointForgets,
    /// A committed command that this release does not know is skipped.
    SkipsUnknownCommands,
    /// The entries that follow a snapshot are dropped while a peer still receives it.
    DropsLogBehindTransfer,
    /// A member whose disk hangs accepts everything, and queues it in memory.
    QueuesForTheDisk,
}
