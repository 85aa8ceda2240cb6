//! Copies the memory of a running process, as the snapshot of a virtual machine does.
//!
//! A member cannot be cloned: its state machine and its files are of any type. But a run is
//! deterministic. So the simulator only notes the moment of the snapshot. When it needs the copy,
//! it repeats the run in a second world up to that moment, and takes the process from there.

use synod_core::NodeId;

use super::World;
use super::node::Process;
use crate::disk::SimDisk;
use crate::faults::FaultKind;
use crate::plan::Plan;
use crate::subject::Subject;
use crate::trace::Recorder;

/// What is needed to repeat a run.
pub(super) struct Copier<S: Subject> {
    config: S::Config,
    seed: u64,
    plan: Plan,
    /// The number of moments that were noted so far.
    moments: u64,
    /// In the second world: the moment at which that world ends.
    wanted: Option<Moment>,
    /// In the second world: the process that was taken at the `wanted` moment.
    taken: Option<ProcessCopy<S>>,
}

/// The moment of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    number: u64,
    /// The digest over all events before it, which shows that the second world is the same.
    trace_hash: u64,
}

/// A process, and the disk on which it has its files open.
pub(super) struct ProcessCopy<S: Subject> {
    pub(super) running: Process<S>,
    pub(super) disk: SimDisk,
}

impl<S: Subject> Copier<S> {
    /// Returns a copier if the run may revert a machine.
    pub(super) fn for_run(config: &S::Config, seed: u64, plan: &Plan) -> Option<Self> {
        if !plan.faults.has(FaultKind::Revert) {
            return None;
        }
        Some(Copier {
            config: config.clone(),
            seed,
            plan: plan.clone(),
            moments: 0,
            wanted: None,
            taken: None,
        })
    }
}

impl<S: Subject> World<S> {
    /// Notes this moment, so that the process of a running member can be copied later.
    ///
    /// Returns `None` in a run without reverts, and in a second world that has reached its end.
    pub(super) fn note_moment(&mut self, id: NodeId) -> Option<Moment> {
        let copier = self.copier.as_mut()?;
        copier.moments += 1;
        let moment = Moment { number: copier.moments, trace_hash: self.hash };
        if copier.wanted != Some(moment) {
            return Some(moment);
        }
        let node = &mut self.nodes[id.0 as usize - 1];
        let running = node.running.take()?;
        // The second world must not touch the disk again.
        let disk = std::mem::replace(&mut node.disk, SimDisk::new(0));
        copier.taken = Some(ProcessCopy { running, disk });
        // A violation is what ends every phase and trial of a run.
        self.report_violation(("the end of a repeated run", String::new()));
        None
    }

    /// Returns a copy of the process as it was at this moment.
    ///
    /// Panics if the repeated run does not reach the moment. So this world must be driven by
    /// `World::run` alone: manual controls are not repeated.
    pub(super) fn copy_process(&self, moment: Moment) -> ProcessCopy<S> {
        let copier = self.copier.as_ref().expect("a moment was noted");
        let mut second = World::<S>::with_config(
            &copier.config,
            copier.seed,
            copier.plan.clone(),
            Recorder::default(),
        );
        second.copier.as_mut().expect("it has the same plan").wanted = Some(moment);
        second.run_safety_phase();
        if second.violation.is_none() {
            second.run_last_phases();
        }
        let taken = second.copier.and_then(|copier| copier.taken);
        taken.expect("a repeated run reaches the same moment")
    }
}
