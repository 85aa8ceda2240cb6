//! A trial in which the first founder boots first after a power cut, with an empty data directory.
//!
//! No peer runs, so only its machine and its bucket can show that the cluster has existed. In each
//! such situation the founder must not create a cluster. Without any evidence it must, because an
//! operator who deletes all data expects a new cluster. A founder of the library needs a request.

use std::time::Duration;

use synod_core::NodeId;
use synod_node::start::{
    Contents, Entry, Force, MachineRecord, NearbyMember, Request, Restore, Start, StateFiles, Step,
};
use synod_node::timers::LONG_SILENCE_MAX;

use super::World;
use super::node::PendingStart;
use super::starts::plain_request;
use crate::subject::Subject;

impl<S: Subject> World<S> {
    /// Runs the trial. All machines must be down, and the founder's directory must be empty.
    /// `voters` are the members before the power cut.
    pub(super) fn start_empty_founder(&mut self, id: NodeId, voters: &[NodeId]) {
        let plain = plain_request(id);
        let has_grown = voters.iter().any(|voter| voter.0 > self.plan.nodes);
        let record = MachineRecord { has_unlisted_peers: has_grown, ..MachineRecord::default() };
        let on_new_disk = Request { record: Some(record), ..plain };
        if self.founds(on_new_disk, None) == has_grown {
            self.report_violation(match has_grown {
                true => ("one history", format!("{id:?} founds its grown cluster again")),
                false => ("no stop without a cause", format!("{id:?} cannot found a new cluster")),
            });
        }

        if !self.founds(Request { entry: Entry::Create, ..plain }, None) {
            let what = format!("{id:?} cannot create a cluster on request");
            self.report_violation(("no stop without a cause", what));
        }

        let unmounted = MachineRecord { is_volume_absent: true, ..MachineRecord::default() };
        let nearby = NearbyMember { is_restored: false };
        let backed_up = Request { has_backup: true, ..plain };
        let situations = [
            ("below its absent volume", Request { record: Some(unmounted), ..plain }, None),
            ("beside its data", Request { nearby: Some(nearby), ..plain }, None),
            ("without being asked", Request { entry: Entry::AwaitCreator, ..plain }, None),
            ("before its bucket has answered", backed_up, None),
            ("beside its backup", backed_up, Some(true)),
            ("with a leftover force", Request { force: Force::IfMember, ..backed_up }, Some(true)),
            ("from a leftover file", Request { restore: Restore::File, ..backed_up }, Some(true)),
        ];
        for (situation, request, has_earlier_backup) in situations {
            if self.founds(request, has_earlier_backup) {
                let what = format!("{id:?} founds a second cluster {situation}");
                self.report_violation(("one history", what));
            }
        }
    }

    /// Whether an empty founder creates or restores a cluster, at once or after all its waits.
    fn founds(&mut self, request: Request, has_earlier_backup: Option<bool>) -> bool {
        let mut pending = PendingStart {
            start: Start::new(Contents::Empty, StateFiles::New, request),
            began: self.now,
            answers_at: Vec::new(),
            has_stranger: false,
            holder: None,
        };
        let mut evidence = self.gather_evidence(request.identity.id, &mut pending);
        evidence.has_earlier_backup = has_earlier_backup;
        [Duration::ZERO, LONG_SILENCE_MAX, LONG_SILENCE_MAX * 2].into_iter().any(|waited| {
            evidence.waited = waited;
            matches!(pending.start.decide(&evidence), Ok(Step::Create | Step::Restore(_)))
        })
    }
}
