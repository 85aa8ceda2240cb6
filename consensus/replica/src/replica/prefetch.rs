//! Holds a batch back while another thread reads what the machine needs to apply it.
//!
//! Later deliveries wait behind it; messages, votes and the log do not. A batch waits as a whole,
//! so that the machine's state always belongs to a position. If the data is damaged, the read is
//! repeated until the machine has repaired it, or the batch is [bypassed](super::bypass).

use std::time::Duration;

use synod_core::repair::BatchData;
use synod_core::{Delivery, Machine, Time, batch_bytes};

use super::Replica;
use super::bypass::Bypass;
use crate::fetch::Fetch;
use crate::halt::Halt;
use crate::world::{Io, World};

/// How long applying may wait for one read. After that the member ignores its peers until the read
/// ends, so that a leader with a hanging disk is replaced.
const PREFETCH_MAX: Duration = Duration::from_secs(10);
/// The reads of damaged data in one [`TransferLimits::patience`](crate::TransferLimits::patience).
const READS_IN_PATIENCE: u32 = 8;

/// The read for the first batch of the backlog.
pub(super) struct Prefetch {
    step: Step,
    /// The bytes of the batches that were delivered since the first read began.
    queued_bytes: usize,
    begun_at: Time,
    /// Whether the batch has waited for `PREFETCH_MAX` or longer.
    is_overdue: bool,
    /// Set once a read has met damage.
    pub(super) bypass: Option<Bypass>,
}

enum Step {
    Reading(Fetch<()>),
    /// The read has met damage, and is repeated at this time.
    RetryAt(Time),
}

impl Prefetch {
    /// Counts deliveries that join the backlog.
    pub(super) fn count(&mut self, deliveries: &[Delivery]) {
        for delivery in deliveries {
            if let Delivery::Batch { batch, .. } = delivery {
                self.queued_bytes += batch_bytes(batch);
            }
        }
    }

    /// When the read is repeated; `None` while one is in progress.
    pub(super) fn deadline(&self) -> Option<Time> {
        match self.step {
            Step::Reading(_) => None,
            Step::RetryAt(at) => Some(at),
        }
    }

    /// Whether the replica should accept no more entries, if its queues have `room` bytes left.
    pub(super) fn is_saturated(&self, room: usize) -> bool {
        // A bypass needs the log up to its snapshot. That is bounded by the entries that the leader
        // keeps in memory: beyond them, the leader sends a snapshot of its own.
        let needs_entries = self.bypass.as_ref().is_some_and(Bypass::has_snapshot);
        !needs_entries && (self.is_overdue || self.queued_bytes > room)
    }
}

impl<M: Machine> Replica<M> {
    /// Starts the disk read for the next delivery, if it needs one. Returns false while the
    /// delivery must wait. After true, the caller must apply it before it calls again.
    pub(super) fn prefetch_next<W: World<M>>(
        &mut self,
        now: Time,
        world: &mut W,
    ) -> Result<bool, Halt> {
        // The machine has one read at a time, so its state is replaced only between two reads.
        if self.prefetch.as_ref().is_some_and(|prefetch| prefetch.deadline().is_some()) {
            self.try_bypass(world)?;
        }
        let is_read_due = match &self.prefetch {
            Some(prefetch) => prefetch.deadline().is_some_and(|at| at <= now),
            None => true,
        };
        if is_read_due {
            self.begin_read(now, world);
        }
        let Some(prefetch) = &mut self.prefetch else { return Ok(true) };
        if now.since(prefetch.begun_at) >= PREFETCH_MAX && !prefetch.is_overdue {
            prefetch.is_overdue = true;
            let note = match prefetch.bypass {
                None => "a read from the disk has stalled; replication is paused until it ends",
                Some(_) => "damaged data is not repaired yet; replication is paused until it is",
            };
            world.io().note(note.to_owned());
        }
        let has_finished = matches!(&prefetch.step, Step::Reading(read) if read.take().is_some());
        Ok(has_finished && self.end_read(now, world))
    }

    /// Has the machine read what the next delivery needs. Ends the wait if that needs no disk.
    fn begin_read<W: World<M>>(&mut self, now: Time, world: &mut W) {
        let work = match (self.backlog.front(), self.machine.tuning()) {
            (Some(Delivery::Batch { at, batch }), Some(tuning)) if *at > self.repeats_upto => {
                tuning.prefetch(batch)
            }
            _ => None,
        };
        let Some(work) = work else {
            self.prefetch = None;
            return;
        };
        let (read, job) = Fetch::of(work);
        let step = Step::Reading(read);
        self.prefetch = Some(match self.prefetch.take() {
            Some(prefetch) => Prefetch { step, ..prefetch },
            None => {
                Prefetch { step, queued_bytes: 0, begun_at: now, is_overdue: false, bypass: None }
            }
        });
        world.io().fetch(job);
    }

    /// Acts on the result of a read. Returns whether the batch is applied now.
    fn end_read<W: World<M>>(&mut self, now: Time, world: &mut W) -> bool {
        let data = self.machine.tuning().map_or(BatchData::Ready, |tuning| tuning.batch_data());
        // Without a peer there is nothing left to wait for. The batch may not need the lost data
        // after all; if it does, the replica halts.
        let is_hopeless = data == BatchData::Lost && self.state_sources().is_empty();
        if data == BatchData::Ready || is_hopeless {
            self.prefetch = None;
            return true;
        }
        let prefetch = self.prefetch.as_mut().expect("a read has ended");
        prefetch.step = Step::RetryAt(now + self.limits.transfer.patience / READS_IN_PATIENCE);
        if prefetch.bypass.is_none() {
            prefetch.bypass = Some(Bypass::default());
            let at = self.applied.next();
            world.io().note(format!("entry {at} needs damaged data; waiting for its repair"));
        }
        if data == BatchData::Lost {
            self.ask_for_bypass(now, world);
        }
        false
    }

    /// How long decided commands have waited for the current read.
    pub fn read_wait(&self, now: Time) -> Duration {
        self.prefetch.as_ref().map_or(Duration::ZERO, |prefetch| now.since(prefetch.begun_at))
    }

    /// Whether decided commands wait for a read, so that other replicas may have applied more.
    pub fn awaits_read(&self) -> bool {
        self.prefetch.is_some()
    }

    /// Whether the next batch waits for the repair of damaged data, which may need the peers.
    pub fn awaits_repair(&self) -> bool {
        self.prefetch.as_ref().is_some_and(|prefetch| prefetch.bypass.is_some())
    }
}
