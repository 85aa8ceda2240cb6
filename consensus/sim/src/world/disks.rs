//! Runs each member's two disk workers, for the log and for snapshots, in simulated time: when
//! writes start, how long they take, and how the member is notified.
//!
//! The argument `life` identifies the process that scheduled an event. The event is ignored if that
//! process has ended.

use std::time::Duration;

use synod_core::{Lsn, NodeId};
use synod_node::DiskEvent;
use synod_node::workers::Step;

use super::node::Mount;
use super::{Event, Worker, World};
use crate::faults::Cue;
use crate::machine::mix;
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The idle time after which the log writes a mark.
const MARK_AFTER: Duration = Duration::from_millis(20);

impl<S: Subject> World<S> {
    /// Lets each free worker of a member begin its next job, and schedules the job's completion.
    pub(super) fn start_workers(&mut self, id: NodeId) {
        let (disk_min, disk_max) = self.plan.disk;
        let now = self.now;
        let latency = self.disk_rng.span(disk_min, disk_max);
        let node = &mut self.nodes[id.0 as usize - 1];
        let life = node.life;
        let Some(running) = &mut node.running else { return };
        if let Mount::OlderCopy { repaired_from, .. } = &mut node.mounted
            && running.replica().repair_status().is_some()
            && let Some(first) = running.storage.replacement_from()
        {
            *repaired_from = Some(first);
        }
        let slow = if node.slow_until > now { node.slow } else { Duration::ZERO };
        let done = (now + latency + slow).max(node.stuck_until);
        if running.storage.start_snapshot() {
            self.events.push(done + latency, Event::SnapshotDone { node: id, life });
        }
        if !running.storage.has_log_work() || running.waits_for_room {
            return;
        }
        let before = running.storage.kept();
        let step = running.storage.start_log();
        node.kept = running.storage.kept();
        match step {
            Ok(Step::Busy) => {
                running.mark_due = true;
                self.events.push(done, Event::LogDone { node: id, life });
            }
            // `NoRoom` needs a retry. `Idle` in spite of queued jobs means that the worker has just
            // found space again, and the retry passes that report to the node.
            Ok(Step::NoRoom | Step::Idle) => {
                running.waits_for_room = true;
                self.events.push(now + self.plan.election / 10, Event::LogRetry { node: id, life });
            }
            Err(error) => {
                node.kept.keep_replacement_of(before);
                self.disk_failed(id, &error);
            }
        }
    }

    /// Lets the log worker try again after it has found the disk full.
    pub(super) fn try_for_room(&mut self, id: NodeId, life: u64) {
        let node = self.node(id);
        if node.life != life {
            return;
        }
        let Some(running) = &mut node.running else { return };
        running.waits_for_room = false;
        self.report_late_events(id, life);
        self.start_workers(id);
    }

    /// Passes on reports of the log worker that belong to no completed job, such as a full disk. A
    /// paused member gets them when it resumes.
    fn report_late_events(&mut self, id: NodeId, life: u64) {
        if self.node(id).running.as_mut().is_none_or(|running| running.storage.events().is_empty())
        {
            return;
        }
        match self.paused(id) {
            Some(until) => {
                let resumed = super::turn_after_pause(until, super::Waits::Disk);
                self.events.push(resumed, Event::LogRetry { node: id, life });
            }
            None => self.report_events(id, life),
        }
    }

    /// Completes a worker's job, or postpones that while the process is paused or the disk is
    /// stuck.
    pub(super) fn disk_done(&mut self, id: NodeId, life: u64, worker: Worker) {
        let now = self.now;
        let paused = self.paused(id);
        let node = &mut self.nodes[id.0 as usize - 1];
        if node.life != life {
            return;
        }
        let Some(running) = &mut node.running else { return };
        let later = paused.or((node.stuck_until > now).then_some(node.stuck_until));
        if let Some(until) = later {
            let event = match worker {
                Worker::Log => Event::LogDone { node: id, life },
                Worker::Snapshot => Event::SnapshotDone { node: id, life },
            };
            self.events.push(super::turn_after_pause(until, super::Waits::Disk), event);
            return;
        }
        let result = match worker {
            Worker::Log => running.storage.finish_log(),
            Worker::Snapshot => running.storage.finish_snapshot(),
        };
        if let Err(error) = result {
            self.disk_failed(id, &error);
            return;
        }
        self.report_events(id, life);
    }

    /// Passes the workers' reports to the member, and flushes it.
    fn report_events(&mut self, id: NodeId, life: u64) {
        let now = self.now;
        let node = &mut self.nodes[id.0 as usize - 1];
        let Some(running) = &mut node.running else { return };
        let notices = std::mem::take(running.storage.events());
        node.kept = running.storage.kept();
        if node.disk.died_at().is_some() {
            self.disk_failed_with(id, "the power is off");
            return;
        }
        let own = node.clock.shows(now);
        // A member that says that it does not wait for its disk must not act on a sync. That can be
        // checked only if nothing else could cause an effect in the next flush.
        let is_due = running.member.deadline().is_some_and(|deadline| deadline <= own);
        let nothing_else = !notices.is_empty()
            && notices.iter().all(|notice| matches!(notice, DiskEvent::Durable(_)));
        // The steps of a membership change are polled in any flush.
        let polls = self.plan.changes_members();
        let expects_nothing = nothing_else && !is_due && !polls && !running.member.awaits_disk();
        let mut installed = false;
        let was_repairing = running.replica().repair_status().is_some();
        let has_checkpoint =
            notices.iter().any(|notice| matches!(notice, DiskEvent::Checkpointed(..)));
        for notice in notices {
            match &notice {
                DiskEvent::Durable(Lsn(number)) | DiskEvent::Checkpointed(_, Lsn(number)) => {
                    self.hash = mix(self.hash, *number);
                    self.recorder.note(now, Some(id), || TraceKind::Synced(*number));
                }
                DiskEvent::Saved(snapshot) => {
                    self.counts.saved += 1;
                    self.recorder
                        .note(now, Some(id), || TraceKind::Note(format!("saved {snapshot:?}")));
                }
                DiskEvent::Installed(.., snapshot) => {
                    self.counts.installed += 1;
                    self.recorder
                        .note(now, Some(id), || TraceKind::Note(format!("received {snapshot:?}")));
                    installed = true;
                }
                DiskEvent::LogFull
                | DiskEvent::LogHasRoom
                | DiskEvent::SaveFailed
                | DiskEvent::Staged(..)
                | DiskEvent::StageFailed(..) => {}
            }
            running.member.disk(own, notice);
        }
        if running.mark_due && running.storage.is_idle() {
            running.mark_due = false;
            self.events.push(now + MARK_AFTER, Event::Mark { node: id, life });
        }
        if has_checkpoint {
            self.judge_repair(id, was_repairing);
        }
        if installed {
            self.cue(Cue::Snapshot, id);
        }
        self.flush_and_judge(id, expects_nothing);
    }

    /// Writes a mark if the log is idle. The mark proves that the last batch was complete, so that
    /// later damage to it is not mistaken for a torn write.
    pub(super) fn mark(&mut self, id: NodeId, life: u64) {
        let node = self.node(id);
        if node.life != life {
            return;
        }
        let Some(running) = &mut node.running else { return };
        if !running.storage.is_idle() {
            return;
        }
        let marked = running.storage.mark();
        node.kept = running.storage.kept();
        match marked {
            Ok(()) => self.report_late_events(id, life),
            Err(error) => self.disk_failed(id, &error),
        }
    }
}
