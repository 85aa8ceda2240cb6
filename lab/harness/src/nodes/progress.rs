//! Judges the cluster between the faults. A cluster that is stuck may be cured by the next restart,
//! and a replica by the next write, so the end of the run would show nothing.
//!
//! A *quiet period* is a gap of at least `--recovery-time` in the schedule, and a *stage* is the
//! faults before one such gap. Each quiet period has two checks, for which the next stage waits:
//!
//! 1. At its start, the load pauses until the [replicas agree](super::convergence).
//! 2. At its end, the nodes must [serve](super::recovery). If they do not, they get another
//!    `--recovery-time`.
//!
//! No wait can tell a stuck server from a slow one, so a failed check makes the verdict unknown
//! instead of invalid. Later checks are then left out, because each would take its whole time.

use std::time::Duration;

use super::convergence::Comparison;
use super::recovery::ROUND_INTERVAL;
use super::run::{ProgramRun, Step};
use crate::events::Kind;
use crate::schedule::{Fault, FaultKind};

/// A success this close to the end of a quiet period is enough, so a healthy cluster does not delay
/// the next fault.
const RECENT: Duration = Duration::from_secs(1);

/// The faults between two quiet periods.
pub(super) struct FaultStage {
    pub(super) faults: Vec<Fault>,
    /// The end of the quiet period after the faults, from the start of the load. It is `None` if the
    /// load ends without one.
    pub(super) quiet_until: Option<Duration>,
}

/// Splits a schedule at its gaps of at least `quiet`. A gap before the first fault counts too.
pub(super) fn stages(faults: Vec<Fault>, quiet: Duration, time_limit: Duration) -> Vec<FaultStage> {
    let mut stages = Vec::new();
    let mut current = Vec::new();
    let mut faults_end = Duration::ZERO;
    // `startup-power` has happened before the load.
    for fault in faults.into_iter().filter(|fault| fault.kind != FaultKind::StartupPower) {
        if fault.at >= faults_end + quiet {
            let faults = std::mem::take(&mut current);
            stages.push(FaultStage { faults, quiet_until: Some(fault.at) });
        }
        faults_end = faults_end.max(fault.at + fault.duration);
        current.push(fault);
    }
    let quiet_until = (time_limit >= faults_end + quiet).then_some(time_limit);
    stages.push(FaultStage { faults: current, quiet_until });
    stages
}

impl ProgramRun<'_> {
    /// With `--rate 0` the user wants no requests, so nothing can be checked.
    fn checks_progress(&self) -> bool {
        self.stall.is_none() && self.program.rate > 0.0
    }

    /// Pauses the load after a stage's faults, until the replicas agree.
    pub(super) fn check_replicas(&mut self) -> Step {
        if !self.checks_progress() || !self.has_comparable_replicas() {
            return Ok(());
        }
        let paused = self.now();
        self.events.mark(Kind::Note, None, paused, "the load pauses until the replicas agree");
        // The time for a restart is limited by `--init-timeout` instead.
        self.settle()?;
        let start = self.now();
        let patience = self.program.recovery_time + self.convergence_time();
        let in_time = self.deadline_after(self.program.recovery_time);
        let comparison = self.compare_replicas(patience)?;
        let seconds = (self.now() - start).as_secs_f64();
        let when =
            format!("{seconds:.1} s after the faults that ended at {:.2} s", paused.as_secs_f64());
        match comparison {
            Comparison::Agreed { was_late } if was_late && self.has_passed(in_time) => {
                self.warnings.push(format!("a replica was late: the replicas agreed only {when}"));
            }
            Comparison::Agreed { .. } => {}
            Comparison::Differed { failing: Some(node), .. } => {
                let name = &self.nodes[node].name;
                self.report_stall(format!(
                    "stuck without a fault: {name} still answered no read {when}; if your nodes may need longer, raise --recovery-time"
                ));
            }
            Comparison::Differed { catching_up, difference, .. } => {
                let cause = match catching_up {
                    Some(node) => format!("{} was still catching up", self.nodes[node].name),
                    None => "replication seems stuck".to_owned(),
                };
                self.report_stall(format!(
                    "the replicas still differed {when}, without new writes ({difference}); {cause}; if yours may lag longer, raise --convergence-time"
                ));
            }
        }
        Ok(())
    }

    /// Delays the next stage until the nodes serve, or `--recovery-time` has passed once more.
    pub(super) fn check_service(&mut self) -> Step {
        self.recovery.judged_from =
            self.now().saturating_sub(RECENT).max(self.recovery.faults_ended);
        if !self.checks_progress() || (self.are_nodes_ready() && !self.recovery.may_be_stalled()) {
            return Ok(());
        }
        self.settle()?;
        self.recovery.judged_from = self.now();
        let deadline = self.deadline_after(self.program.recovery_time);
        loop {
            self.send_round(|_| true)?;
            if !self.recovery.may_be_stalled() {
                return Ok(());
            }
            if self.has_passed(deadline) {
                break;
            }
            self.wait(ROUND_INTERVAL)?;
        }
        if let Some(failure) = self.recovery.failing_parts(&self.program.nodes).objection {
            self.report_stall(format!(
                "stuck without a fault from {:.2} to {:.2} s: {failure}; if your nodes may need longer, raise --recovery-time",
                self.recovery.faults_ended.as_secs_f64(),
                self.now().as_secs_f64()
            ));
        }
        Ok(())
    }

    fn report_stall(&mut self, sentence: String) {
        self.events.mark(Kind::Note, None, self.now(), &sentence);
        self.stall = Some(sentence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::Schedule;

    /// A quiet period starts when the last of the overlapping faults has ended.
    #[test]
    fn stages_end_at_long_gaps() {
        for (schedule, expected) in [
            ("none", &[(0, Some(20))][..]),
            ("pause@1+9,kill@2+1,kill@12+1,kill@16+2", &[(3, Some(16)), (1, None)]),
            ("startup-power@0+1,kill@3+1", &[(0, Some(3)), (1, Some(20))]),
        ] {
            let Schedule(faults) = schedule.parse().unwrap();
            let found: Vec<_> = stages(faults, Duration::from_secs(3), Duration::from_secs(20))
                .iter()
                .map(|stage| (stage.faults.len(), stage.quiet_until.map(|end| end.as_secs())))
                .collect();
            assert_eq!(found, expected, "{schedule}");
        }
    }
}
