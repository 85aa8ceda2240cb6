//! The replica with one rule left out; see [`synod_core::thread_mutants!`].

synod_core::thread_mutants! {
    /// A snapshot says that it was taken one delivery earlier than it was: state and position do
    /// not belong together (etcd 13766).
    SnapshotBehindItself,
    /// Messages do not wait for the records that they promise.
    PromisesEarly,
    /// Reads are answered once their barrier is known, not once everything before it is applied.
    ReadsBeforeApplied,
    /// A restarted replica serves clients before it has reapplied the entries that it had served.
    OpensAtOnce,
    /// Members are added and removed without checking which are connected, and no quorum may be
    /// left (etcd without its strict check).
    ChangesUnhealthy,
    /// A checkpoint leaves out its last record: a vote, or the newest entry.
    CheckpointForgets,
    /// A committed command that this release does not know is skipped.
    SkipsUnknownCommands,
    /// The entries that follow a snapshot are dropped while a peer still receives it.
    DropsLogBehindTransfer,
    /// A member whose disk hangs accepts everything, and queues it in memory.
    QueuesForTheDisk,
    /// A lost entry is replaced by whatever a peer has at its index, of any term.
    RepairCopiesByIndex,
    /// A lost entry is dropped because any peer lacks it, not only a leader.
    RepairDropsOnAnyWord,
    /// A member that has lost the end of its log takes the shortest log of its peers.
    RepairTakesShortestLog,
    /// A member that has lost the end of its log does not wait for all voters.
    RepairTrustsOnePeer,
    /// A snapshot of the old state is taken while an adopted one waits for the disk, and replaces
    /// its file.
    SnapshotReplacesAdopted,
    /// A peer's snapshot replaces the file that the log depends on until its next checkpoint is
    /// durable.
    PeerReplacesOlderSnapshot,
    /// A liar's snapshot replaces the member's own file of the same index, before the protocol
    /// rejects it.
    LiarReplacesSnapshot,
    /// A peer that hears no answers repeats one chunk of its snapshot, and so keeps all other
    /// snapshots out.
    DeafSenderKeepsTransfer,
    /// Notes a peer's snapshot as applied before the checkpoint that makes it the start of the log
    /// is durable.
    NotesSnapshotEarly,
    /// A snapshot that is requested while another is being written is never taken. The replicas of
    /// PBFT end with different snapshots, and cannot prove any of them to a peer that lags.
    SkipsLastSnapshot,
    /// After all volumes were put back, the older copies wait for ever for writes that no member
    /// has.
    RepairWaitsForLostWrites,
    /// After all volumes were put back, each older copy continues from its own log, and not from
    /// the newest copy.
    RepairKeepsOwnCopy,
    /// The damaged primary of an asynchronous pair waits for a failover, which needs its own vote.
    RepairAwaitsFailover,
    /// A peer's snapshot that arrives after a newer own one keeps the room that the next one needs.
    KeepsLateSnapshot,
}
