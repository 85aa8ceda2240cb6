//! Schedules the subject's watchers: they connect to a replica, poll it, and move to another when
//! it fails.

use std::time::Duration;

use synod_core::NodeId;

use super::{Event, World};
use crate::subject::{Subject, Watchers};

/// The most timers that one watcher may have. Each cancelled watch adds a timer that then repeats,
/// so timers would multiply while an unreadable value cancels every watch.
const WATCHER_TIMERS: usize = 32;

/// Returns whether a watcher polls only at its timer, and not after every flush. Every second
/// watcher does, so that some watchers lag.
fn is_slow(watcher: usize) -> bool {
    watcher % 2 == 1
}

impl<S: Subject> World<S> {
    /// Calls `work` if the subject has watchers and the replica runs.
    fn with_watchers<R>(
        &mut self,
        id: NodeId,
        work: impl FnOnce(&mut dyn Watchers<S::Machine>, &mut S::Machine) -> R,
    ) -> Option<R> {
        let running = self.nodes[id.0 as usize - 1].running.as_mut()?;
        Some(work(self.subject.watchers()?, &mut running.member.machine_mut().inner))
    }

    /// After a flush, the fast watchers read their new responses.
    pub(super) fn wake_watchers(&mut self, id: NodeId) {
        let connection = Some((id, self.node(id).life));
        let ready = self.with_watchers(id, |watchers, machine| watchers.take_ready(machine));
        for watcher in ready.unwrap_or_default() {
            if !is_slow(watcher) && self.watchers[watcher] == connection {
                self.poll_watcher(id, watcher);
            }
        }
    }

    /// Lets a watcher read its responses. If its watch was cancelled, it soon connects again.
    fn poll_watcher(&mut self, id: NodeId, watcher: usize) {
        let now = self.now;
        let is_active =
            self.with_watchers(id, |watchers, machine| watchers.poll(watcher, now, machine));
        if is_active == Some(false) {
            self.watchers[watcher] = None;
            let timers = self
                .events
                .iter()
                .filter(|event| matches!(event, Event::Watch { watcher: of } if *of == watcher));
            if timers.count() < WATCHER_TIMERS {
                self.events.push(now + Duration::from_millis(5), Event::Watch { watcher });
            }
        }
    }

    /// A watcher reads its stream. As in the server, the member is then notified if watchers have
    /// to catch up.
    fn poll_and_notify(&mut self, id: NodeId, watcher: usize) {
        self.poll_watcher(id, watcher);
        let are_lagging = self.with_watchers(id, |watchers, machine| watchers.are_lagging(machine));
        if are_lagging == Some(true) && self.paused(id).is_none() {
            self.flush(id);
        }
    }

    /// Handles a watcher's timer, and sets it again. A disconnected watcher connects to a random
    /// replica. A connected watcher sometimes requests a progress notification, and a slow one
    /// polls.
    pub(super) fn watch(&mut self, watcher: usize) {
        let again = self.now + self.clients.think(self.plan.think * 4) + Duration::from_millis(20);
        self.events.push(again, Event::Watch { watcher });
        if let Some((id, life)) = self.watchers[watcher] {
            if self.node(id).running.is_some() && self.node(id).life == life {
                if self.clients.rng.below(4) == 0 {
                    self.with_watchers(id, |watchers, machine| {
                        watchers.request_progress(watcher, machine)
                    });
                    self.poll_and_notify(id, watcher);
                } else if is_slow(watcher) {
                    self.poll_and_notify(id, watcher);
                }
                return;
            }
            self.watchers[watcher] = None;
        }
        // In a long run, which has an operator, most machines are retired.
        let id = if self.operator.is_some() {
            let voters = self.voters();
            voters[self.clients.rng.below(voters.len() as u64) as usize]
        } else {
            NodeId(1 + self.clients.rng.below(self.nodes.len() as u64))
        };
        // The events of a liar, or of a member on another history, need not match the others'.
        if self.plan.liars.contains(&id) || !self.is_judged(id) {
            return;
        }
        let connected =
            self.with_watchers(id, |watchers, machine| watchers.connect(watcher, machine));
        if connected.is_some() {
            self.watchers[watcher] = Some((id, self.node(id).life));
            self.poll_and_notify(id, watcher);
        }
    }
}
