//! The last check before a founder's first run: has its cluster existed before?
//!
//! No wait for peers can answer that while they are down, or if there are none. An empty cluster
//! would then acknowledge writes, which vanish when the real data returns. So the founder also
//! looks at what outlives its data directory: the machine's record, the directories next to its
//! own, and the backup. A new token asks for a new cluster, and overrides all three.

use std::time::Duration;

use synod_core::mutant;

use super::Start;
use super::evidence::{Evidence, Panel};
use super::inputs::Restore;
use super::steps::{Decision, Obstacle, Refusal, Step, wait_before};
use crate::mutants::Mutant;
use crate::timers::LONG_SILENCE_MAX;

/// How long a founder that has found a backup waits for the other founders to show that it is theirs.
const CLAIM_OF_BACKUP: Duration = Duration::from_millis(2500);

impl Start {
    /// Returns `founding`, the step that creates or restores the cluster, unless there is evidence
    /// against it.
    pub(super) fn unless_cluster_has_existed(
        &mut self,
        founding: Step,
        evidence: &Evidence,
    ) -> Decision {
        self.check_machine()?;
        let checks_backup = self.request.has_backup;
        mutant!(RestoresOverBackup => let checks_backup = checks_backup && founding == Step::Create);
        if !checks_backup {
            return Ok(founding);
        }
        // This founder may only be late. The backup is then that of its running cluster.
        let founders = Panel::listed(evidence, LONG_SILENCE_MAX);
        if founders.find(|view| self.is_own_cluster(view) && view.has_data).is_some() {
            return Ok(founding);
        }
        // Unlike a dead machine, a bucket is expected to answer, so this wait has no end.
        let Some(has_earlier_backup) = evidence.has_earlier_backup else {
            mutant!(FoundsWithoutBucket => return Ok(founding));
            return Ok(Step::CheckBackup);
        };
        if !has_earlier_backup {
            return Ok(founding);
        }
        let found_after = *self.backup_found_after.get_or_insert(evidence.waited);
        if !founders.is_empty() && evidence.waited < found_after + CLAIM_OF_BACKUP {
            return Ok(Step::Wait(Obstacle::NoMemberAnswers));
        }
        if founders.awaits_answer() {
            return wait_before("refusing to start");
        }
        Err(Refusal::EarlierBackup)
    }

    /// Fails if this machine shows that the member has data elsewhere, or that its cluster has.
    pub(super) fn check_machine(&self) -> Result<(), Refusal> {
        let restores = self.request.restore != Restore::No;
        if let Some(record) = self.request.record {
            let is_volume_absent = record.is_volume_absent;
            mutant!(IgnoresAbsentVolume => let is_volume_absent = false);
            if is_volume_absent {
                return Err(Refusal::VolumeAbsent);
            }
            // An operator who adds a restore to the configuration means to replace the cluster. A
            // restore that the last run had too was only left there.
            let replaces_cluster = restores && !record.had_same_restore;
            let has_unlisted_peers = record.has_unlisted_peers;
            mutant!(IgnoresRecordedPeers => let has_unlisted_peers = false);
            if has_unlisted_peers && !replaces_cluster {
                return Err(Refusal::UnlistedPeers);
            }
        }
        let nearby = self.request.nearby;
        mutant!(IgnoresNearbyData => let nearby = nearby.and(None::<super::NearbyMember>));
        match nearby {
            // A restore often goes to a new directory beside the old data. But data that was
            // itself restored suggests that the request is left over.
            Some(member) if !restores || member.is_restored => Err(Refusal::DataNearby),
            _ => Ok(()),
        }
    }
}
