//! The node with one rule left out; see [`synod_core::thread_mutants!`].

use synod_core::{AnyOptions, Config, ProtocolType};

use crate::Settings;

synod_core::thread_mutants! {
    /// A cluster that began with one member keeps electing after two heartbeats, ignoring the
    /// election timeout.
    FounderShortensTimeout,
    /// A peer that this member's own log does not name yet is refused.
    RefusesUnknownPeers,
    /// A command is proposed although some members do not know it.
    IgnoresOlderMembers,
    /// A membership change is checked when it is requested, and not where changes are ordered.
    ChecksChangesEarly,
    /// A member add that times out deletes the address, although the member may still be added.
    TimeoutForgetsAddress,
    /// Removed members are remembered only in memory, so they are not notified after a restart.
    ForgetsRemovedMembers,
    /// A lease renewal is acknowledged although only the leader knows of it.
    RenewsWithoutLog,
    /// A new leader does not ask whether it has missed a renewal.
    TrustsOwnRenewals,
    /// An election gets one election timeout, however slow disks and links are.
    ElectionsIgnoreSlowness,
    /// A leader with a slow disk steps down, although no other member could do better.
    SlowLeaderStepsDown,
    /// A closed connection counts as a dead peer, without another attempt to connect.
    TrustsClosedConnections,
    /// Members do not compare their histories, and assume that committed entries match.
    MergesHistories,
    /// A member whose data directory is an older copy takes part as if nothing had happened.
    RolledBackVotes,
    /// Command numbers follow from the data directory, so an older copy of it uses them again.
    ReusesCommandNumbers,
    /// A second process of a member is admitted while the first one runs.
    AdmitsClones,
    /// A founder without data asks only the other founders whether it has run before.
    AsksOnlyFounders,
    /// A start takes a peer that has not answered yet for absent.
    SilenceMeansAbsence,
    /// The only founder creates its cluster while a caller has yet to introduce itself.
    IgnoresUnknownCaller,
    /// A founder creates a cluster although the volume in the machine's record is not mounted.
    IgnoresAbsentVolume,
    /// The only founder creates a cluster although the machine's record shows that it has grown.
    IgnoresRecordedPeers,
    /// A founder creates a cluster beside its own data in another directory.
    IgnoresNearbyData,
    /// A founder of the library creates a cluster without the request to do so.
    FoundsUnasked,
    /// A founder creates a cluster before its bucket has answered.
    FoundsWithoutBucket,
    /// A request to restore that was left in the configuration hides a newer backup.
    RestoresOverBackup,
    /// A restarted majority waits 30 s for a dead machine.
    WaitsLongForSilence,
    /// An added member waits for a dead machine as long as a founder does.
    JoinerWaitsLong,
    /// The turns and retries of candidates are as short as on one machine, at any distance.
    ElectionsIgnoreRoundTrip,
    /// A single call of an unrelated cluster raises the critical alert.
    AlertsAtEveryStranger,
    /// A cluster that dials a reused address counts as this member's earlier cluster.
    BelievesStrangers,
    /// A restarted majority serves before it has heard from a member that was forced to continue
    /// alone.
    ServesBeforeRollCall,
    /// A member skips that wait if a peer has started earlier, while the forced member was down.
    EarlyStarterVouches,
    /// A member on a full disk does not record that a peer has stopped it.
    ExclusionNeedsFreeSpace,
    /// A request to force a new cluster that was left in the configuration forces again.
    ForcesAgain,
    /// A repair waits for a dead peer for ever, although the member could be replaced.
    RepairWaitsForEver,
    /// A member that was restored as a cluster of one serves beside the old members.
    RestoreIgnoresOldMembers,
    /// A member forgets that a peer has stopped it, and continues its history when that peer is
    /// down.
    ForgetsExclusion,
    /// A member that a peer on a wrong volume has stopped never starts again.
    ExcludesForEver,
    /// Every refusal of a request causes a retry, so duplicated packets multiply the retries.
    RefusalsMultiplyRetries,
    /// A new leader answers lease renewals before it has applied the grants and revocations that it
    /// inherited.
    RenewsBeforeApplying,
    /// A deposed leader refuses its waiting lease renewals only with its next input.
    DeposedKeepsRenewals,
    /// A leader acknowledges a lease renewal after one round: as soon as a quorum has noted it.
    RenewsInOneRound,
    /// A rolled-back member does not wait for the sync that its repair needs, and begins that only
    /// with its next input.
    RollbackForgetsDisk,
    /// A stopping leader hands over to a member that has just stopped, and writes wait for a
    /// timeout.
    HandsOverToStopped,
    /// A member forgets all runs of its peers when a loss of power tears their file.
    PeersHaveNoCopy,
    /// A restarted member stops as a duplicate while its peers still take its last run for alive.
    StopsAsOwnDuplicate,
    /// Proposes a new kind of command although a barred member does not know it.
    GateIgnoresBarred,
    /// A disk that has hung once delays elections for four times as long as it hung.
    RemembersHungDisk,
    /// A founder without data creates a cluster while a restored cluster, which has added it again,
    /// dials it.
    FoundsBesideRestoredCluster,
    /// A member that another cluster dials raises no alert, unless that cluster has met it before.
    ReportsOnlyKnownRivals,
    /// A reply goes to the client that waits under the command's number, even if a reverted process
    /// has used it twice.
    RepliesByNumberAlone,
    /// A process that was reverted or cloned with its memory is admitted, although it has forgotten
    /// messages.
    IgnoresExchangeCounts,
    /// A reverted process takes part, although a restarted peer remembers promises that it has
    /// forgotten.
    IgnoresForgottenPromises,
    /// A process that was reverted to before a restart repairs its files, and keeps its old memory.
    RepairsRevertedProcess,
    /// A reverted member of PBFT catches up from its first accuser, so that no second accuser finds
    /// a forgotten promise.
    LearnsFromAccuser,
    /// After all volumes were put back, an older copy campaigns although a peer has applied more
    /// than its log holds.
    CampaignsBesideNewerCopy,
    /// A PBFT member that has already asked for the next view no longer counts as having lost the
    /// primary.
    OverlooksEarlyViewChange,
    /// A member takes the grant when it reads its own name in the witness.
    WitnessGrantsOnRead,
    /// A holder writes `Both` before it has dropped the grant.
    WitnessReleasesWithGrant,
    /// A holder writes `Both` before its peer has caught up.
    WitnessReleasesEarly,
    /// The late answer to an abandoned write counts as a grant.
    WitnessTakesLateAnswer,
    /// The witness's object has no counter, so an old swap can match again.
    WitnessRepeatsBytes,
    /// A leader removes its peer without the grant.
    WitnessAllowsAnyRemoval,
    /// A third voter is added while the witness is registered.
    WitnessAllowsThirdVoter,
    /// A member claims although its log has the witness's retirement.
    WitnessIgnoresRetirement,
    /// A member claims although the witness knows a run that its data directory lacks.
    WitnessIgnoresRuns,
    /// A holder that has lost the end of its log is repaired from a peer that lags.
    RepairIgnoresWitness,
    /// A member claims without knowing that it can hear the witness.
    WitnessClaimsUnheard,
    /// A member does not check that the witness has its peer's writes.
    WitnessTrustsCopy,
    /// A holder does not write regularly, so it seems lost.
    WitnessHolderIsSilent,
    /// A member is forced to continue alone while the holder writes.
    ForcesBesideHolder,
    /// A forced member leaves the object open after one error.
    WitnessStaysOpen,
    /// A pair gives up its witness before the next witness is tested.
    WitnessRetiresUntested,
}

/// The effect of [`Mutant::FounderShortensTimeout`].
pub(crate) fn shorten_timeout(
    protocol: &ProtocolType,
    config: &mut Config<AnyOptions>,
    settings: &Settings,
) {
    if config.members.voters.len() == 1 {
        let two_heartbeats = format!("{}us", 2 * settings.heartbeat.as_micros() + 2);
        protocol.set_option(&mut config.options, "election_timeout", &two_heartbeats);
        protocol.set_option(&mut config.options, "election_jitter", "0s");
    }
}
