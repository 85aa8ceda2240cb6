//! The fault `startup-power`: a power loss while a server starts for the first time and creates its
//! files.

use super::nemesis::StartupLoss;
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::schedule::{Aim, Fault, FaultKind};

/// The power fails after at most 2 to this power of writes and syncs. Few are more likely than
/// many, because some servers make ten calls during their first start and others thousands.
const CALLS_EXPONENT: f64 = 11.0;

impl ProgramRun<'_> {
    /// Chooses the nodes and moments of the schedule's `startup-power` faults. Each node gets at
    /// most one.
    pub(super) fn plan_startup_losses(&mut self) {
        for fault in
            self.trial.schedule.0.iter().filter(|fault| fault.kind == FaultKind::StartupPower)
        {
            let mut rng = fault.rng(self.trial.seed);
            let random = rng.below(self.nodes.len() as u64) as usize;
            for (number, node) in self.nodes.iter().enumerate() {
                let is_target = match &fault.aim {
                    Aim::All => true,
                    Aim::Node(name) => *name == node.name,
                    _ => number == random,
                };
                if !is_target || self.startup_losses.iter().any(|loss| loss.node == number) {
                    continue;
                }
                let calls = (rng.unit().powi(2) * CALLS_EXPONENT).exp2() as u64;
                node.disk.as_ref().expect("a run with disk faults has disks").stall_after(calls);
                let fault = Fault {
                    kind: FaultKind::Power,
                    aim: Aim::Node(node.name.clone()),
                    ..fault.clone()
                };
                self.startup_losses.push(StartupLoss { node: number, fault });
            }
        }
    }

    /// Cuts the power of the nodes that have reached their moment, or that have become ready before
    /// it.
    pub(super) fn cut_power_at_startup(&mut self) -> Step {
        for loss in std::mem::take(&mut self.startup_losses) {
            let is_ready = matches!(self.nodes[loss.node].stage, Stage::Initialized | Stage::Ready);
            if !is_ready && !self.disk_activity(loss.node).is_stalled {
                self.startup_losses.push(loss);
                continue;
            }
            let number = self.nemesis.started.len();
            self.start_fault(&loss.fault, None)?;
            self.nemesis.started[number].report.title = FaultKind::StartupPower.name().to_owned();
        }
        Ok(())
    }
}
