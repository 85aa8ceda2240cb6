//! The fault `startup-power`: a power loss while a server starts for the first time and creates its
//! files. A correct server comes up afterwards without help, whatever part of the files is left.
//!
//! The moment is a count of writes and syncs instead of a time, so that a seed interrupts about the
//! same step on any machine. After that many calls the disk stalls, and the next tick of the event
//! loop cuts the power.

use synod_core::Rng;

use super::nemesis::StartupLoss;
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::schedule::{Aim, Fault, FaultKind};

/// The base-2 logarithm of the largest number of writes and syncs before the power fails: 2048.
const CALLS_EXPONENT: f64 = 11.0;

/// Draws the number of writes and syncs after which the power fails. Some servers make ten calls
/// during their first start and others thousands, so the exponent is drawn instead of the number.
/// Squaring favors small counts further, because a small count is reached by every server. About
/// half of all draws are 6 or less.
fn draw_call_count(rng: &mut Rng) -> u64 {
    let exponent = rng.unit().powi(2) * CALLS_EXPONENT;
    exponent.exp2() as u64
}

impl ProgramRun<'_> {
    /// Chooses the nodes and moments of the schedule's `startup-power` faults. Each node gets at
    /// most one. A node has only one first start, and its disk keeps only one count at which it
    /// stalls.
    pub(super) fn plan_startup_losses(&mut self) {
        let faults = &self.trial.schedule.0;
        for fault in faults.iter().filter(|fault| fault.kind == FaultKind::StartupPower) {
            let mut rng = fault.rng(self.trial.seed);
            let random_node = rng.below(self.nodes.len() as u64) as usize;
            for node in 0..self.nodes.len() {
                let name = &self.nodes[node].name;
                let is_target = match &fault.aim {
                    Aim::All => true,
                    Aim::Node(target) => target == name,
                    // The other aims choose by the traffic, and there is none before the start.
                    _ => node == random_node,
                };
                if !is_target || self.startup_losses.iter().any(|loss| loss.node == node) {
                    continue;
                }
                self.disk_of(node).stall_after(draw_call_count(&mut rng));
                // Once the disk has stalled, the fault is executed as an ordinary power loss of
                // this node.
                let aim = Aim::Node(name.clone());
                let fault = Fault { kind: FaultKind::Power, aim, ..fault.clone() };
                self.startup_losses.push(StartupLoss { node, fault });
            }
        }
    }

    /// Cuts the power of each planned node whose disk has stalled, or that has finished its start
    /// without a stall. A node that needs fewer calls than were drawn would otherwise never get its
    /// fault.
    pub(super) fn cut_power_at_startup(&mut self) -> Step {
        for loss in std::mem::take(&mut self.startup_losses) {
            // In both stages the node has answered `init`, so its first start is over.
            let is_ready = matches!(self.nodes[loss.node].stage, Stage::Initialized | Stage::Ready);
            if !is_ready && !self.disk_activity(loss.node).is_stalled {
                self.startup_losses.push(loss);
                continue;
            }
            // `start_fault` appends the fault to `started`. Its `None` says that the fault has not
            // waited for a node to choose as its target: the aim names the node.
            let fault_index = self.nemesis.started.len();
            self.start_fault(&loss.fault, None)?;
            // The fault was started as `power`, but the user has asked for `startup-power`.
            let report = &mut self.nemesis.started[fault_index].report;
            report.title = FaultKind::StartupPower.name().to_owned();
        }
        Ok(())
    }
}
