//! Decides what is done about damaged files of long values, while the store is in use.
//!
//! A reader that meets damage only marks the file. It may be a client, the next batch,
//! a transfer, the backup or the scrub. [`ValueRepair`] alone acts on the marks. The server and the
//! simulator give it time and messages, and run its jobs.
//!
//! 1. It looks for each value that a file has lost: in the cache, on the peers, in the other files
//!    of values, the key's other versions, the log and the snapshots. Until then
//!    [the store keeps](synod_core::Tuning::log_need) all those files.
//! 2. It writes the whole file again if there is room, and otherwise only the lost values.
//! 3. It asks for a snapshot, as long as the last one names a damaged file that the state does not
//!    need. That frees the file, and the next one follows.
//!
//! A batch that needs a damaged value waits meanwhile: see `store/read_ahead.rs`.

mod attempt;
mod message;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{NodeId, Time, Wire, WireError};

use self::attempt::Attempt;
pub use self::attempt::RepairReport;
use self::message::ValueId;
pub use self::message::ValueMessage;
use crate::store::Store;
use crate::view::View;

/// How many intervals (of 200 ms in the server) a peer may take to supply values for a repair.
const SUPPLY_INTERVALS_MAX: u32 = 10;
/// The pause between attempts that change nothing doubles up to so many intervals.
const PAUSE_INTERVALS_MAX: u32 = 50;
/// Peers' requests for values that are served at a time; further ones are dropped, and asked again.
const SUPPLIES_MAX: usize = 8;

/// Intervals until a repair asks again for a snapshot that has not replaced the last one.
const SNAPSHOT_INTERVALS: u32 = 25;

/// An ID below every revision: asking for the values after it asks for all.
const START: ValueId = (0, 0);

/// What the host of a [`ValueRepair`] must do.
#[derive(Debug)]
pub enum Effect {
    /// Send this to a peer; it may be lost.
    Send(NodeId, Bytes),
    /// Run this where it may wait for the disk, and pass the result to [`ValueRepair::finished`].
    Run(Job),
    /// Take a snapshot, because the last one names damaged files.
    RewriteFiles,
    /// Damage was found in a store that had none: count it in the metrics.
    DamageFound,
    /// Report the result of an attempt.
    Report(RepairReport),
}

/// Work that waits for the disk.
#[derive(Debug)]
pub struct Job(Work);

#[derive(Debug)]
enum Work {
    /// Reads what is left of the next group of damaged runs.
    Read(Box<Attempt>),
    /// Searches this member's other files, and writes the group to new ones.
    Write(Box<Attempt>),
    /// Reads values for a peer's repair.
    Supply(NodeId, Arc<View>, Vec<ValueId>),
}

/// The result of a [`Job`].
#[derive(Debug)]
pub struct JobResult(WorkResult);

#[derive(Debug)]
enum WorkResult {
    Read(Box<Attempt>),
    Write(Box<Attempt>),
    Supply(NodeId, Bytes),
}

impl Job {
    /// Does the work.
    #[must_use]
    pub fn run(self) -> JobResult {
        JobResult(match self.0 {
            Work::Read(mut attempt) => {
                attempt.read_group();
                WorkResult::Read(attempt)
            }
            Work::Write(mut attempt) => {
                attempt.finish_group();
                WorkResult::Write(attempt)
            }
            Work::Supply(to, view, wanted) => {
                WorkResult::Supply(to, view.supply(&wanted).to_bytes())
            }
        })
    }
}

/// A request that is in flight to a peer, for the missing values above `after` and up to `last`.
#[derive(Debug)]
struct PendingFetch {
    attempt: Box<Attempt>,
    /// The position in the list of peers.
    peer: usize,
    after: ValueId,
    last: ValueId,
    expires: Time,
}

/// One member's repair of its own values, and its answers to the repairs of others.
///
/// Invariant: at most one attempt is in progress, and it is either in a job or in `fetch`.
#[derive(Debug)]
pub struct ValueRepair {
    /// The time between two ticks, which is the unit of timeouts and pauses.
    interval: Duration,
    /// The earliest start of the next attempt; `None` during one.
    next_at: Option<Time>,
    /// Whether the last tick has seen damage.
    is_active: bool,
    /// The attempts since one has last written a value, or found another one missing.
    attempts: u64,
    /// The number of values of which the last attempt has found no copy.
    missing: usize,
    /// The earliest time to ask for a snapshot again.
    snapshot_at: Time,
    /// The last answer that came after its request had expired, for the next attempt. A peer that
    /// has to search its files may never answer in time.
    late_copies: Vec<(ValueId, Bytes)>,
    /// The peers that this attempt still asks.
    peers: Vec<NodeId>,
    fetch: Option<PendingFetch>,
    /// The number of running jobs that read values for peers.
    supplies: usize,
    effects: VecDeque<Effect>,
}

impl ValueRepair {
    /// A repair whose host calls [`ValueRepair::tick`] at this interval.
    #[must_use]
    pub fn new(interval: Duration) -> ValueRepair {
        ValueRepair {
            interval,
            next_at: Some(Time::ZERO),
            is_active: false,
            attempts: 0,
            missing: 0,
            snapshot_at: Time::ZERO,
            late_copies: Vec::new(),
            peers: Vec::new(),
            fetch: None,
            supplies: 0,
            effects: VecDeque::new(),
        }
    }

    /// The next thing to do. Call it after every input until it returns `None`.
    pub fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Whether damage was found and is not repaired yet.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    /// Looks for files that are marked as damaged, and gives up on a silent peer. `peers` are the
    /// members whose revisions mean the same as this one's.
    pub fn tick(&mut self, now: Time, store: &Store, peers: &[NodeId]) {
        let expired = self.fetch.take_if(|fetch| fetch.expires <= now);
        if let Some(PendingFetch { mut attempt, peer, .. }) = expired {
            // This attempt does not wait for that peer again. The next peer takes its position.
            let silent = self.peers.remove(peer);
            attempt.report.silent.push(silent);
            self.ask(now, attempt, peer, START);
            return;
        }
        let Some(next_at) = self.next_at else { return };
        let has_damage = store.values().has_damage();
        let awaits_snapshot = store.values().awaits_snapshot();
        if !has_damage && !awaits_snapshot {
            self.is_active = false;
            self.late_copies = Vec::new();
            self.snapshot_at = now;
        } else if !self.is_active {
            self.is_active = true;
            self.effects.push_back(Effect::DamageFound);
        }
        if !has_damage {
            // An attempt, a compaction or a peer's snapshot has removed the damage.
            self.attempts = 0;
            self.missing = 0;
            self.next_at = Some(now);
        }
        // While a value is missing, the log is kept in case the search has overlooked it.
        if awaits_snapshot && self.missing == 0 && self.snapshot_at <= now {
            self.ask_for_snapshot(now);
        }
        if has_damage && next_at <= now {
            self.begin_attempt(store, peers);
        }
    }

    fn ask_for_snapshot(&mut self, now: Time) {
        self.snapshot_at = now + self.interval * SNAPSHOT_INTERVALS;
        self.effects.push_back(Effect::RewriteFiles);
    }

    fn begin_attempt(&mut self, store: &Store, peers: &[NodeId]) {
        self.attempts += 1;
        self.next_at = None;
        self.peers = peers.to_vec();
        // Not a shared frozen view, which may have the runs from before the last attempt.
        let attempt = Attempt::new(store.view().clone(), self.attempts);
        self.run(Work::Read(Box::new(attempt)));
    }

    /// Takes a peer's message.
    ///
    /// # Errors
    /// If it cannot be decoded; nothing has changed then.
    pub fn receive(
        &mut self,
        now: Time,
        store: &mut Store,
        from: NodeId,
        bytes: Bytes,
    ) -> Result<(), WireError> {
        match ValueMessage::decode_all(bytes)? {
            ValueMessage::Fetch(_) if self.supplies >= SUPPLIES_MAX => {}
            ValueMessage::Fetch(wanted) => {
                self.supplies += 1;
                self.run(Work::Supply(from, store.freeze_view(), wanted));
            }
            ValueMessage::Copies(copies) => self.on_copies(now, from, copies),
        }
        Ok(())
    }

    /// Takes the copies of the peer that is being asked, or keeps a late answer.
    fn on_copies(&mut self, now: Time, from: NodeId, copies: Vec<(ValueId, Bytes)>) {
        let fetch = self.fetch.take_if(|fetch| self.peers[fetch.peer] == from);
        let Some(PendingFetch { mut attempt, peer, after, last, .. }) = fetch else {
            if self.is_active && !copies.is_empty() {
                self.late_copies = copies;
            }
            return;
        };
        let mut has_added = false;
        for (id, value) in &copies {
            has_added |= attempt.accept(*id, value);
        }
        // A response has a limited size, so the same range is requested until the peer adds
        // nothing.
        self.ask(now, attempt, peer, if has_added { after } else { last });
    }

    /// Takes the result of a job.
    pub fn finished(&mut self, now: Time, store: &mut Store, result: JobResult) {
        match result.0 {
            WorkResult::Read(mut attempt) => {
                self.late_copies.retain(|(id, value)| !attempt.accept(*id, value));
                attempt.skip_compacted(store.view());
                self.ask(now, attempt, 0, START);
            }
            WorkResult::Write(attempt) => self.on_written(now, store, attempt),
            WorkResult::Supply(to, copies) => {
                self.supplies = self.supplies.checked_sub(1).expect("each job finishes once");
                self.effects.push_back(Effect::Send(to, copies));
            }
        }
    }

    /// Asks the peer at position `peer` for the missing values above `after`. If there are none,
    /// starts again with the next peer. After the last peer, finishes the group.
    fn ask(&mut self, now: Time, attempt: Box<Attempt>, peer: usize, after: ValueId) {
        assert!(self.next_at.is_none() && self.fetch.is_none(), "one attempt is in progress");
        let Some(to) = self.peers.get(peer) else {
            self.run(Work::Write(attempt));
            return;
        };
        let wanted = attempt.wanted_after(after);
        let Some(&last) = wanted.last() else {
            self.ask(now, attempt, peer + 1, START);
            return;
        };
        self.effects.push_back(Effect::Send(*to, ValueMessage::Fetch(wanted).to_bytes()));
        let expires = now + self.interval * SUPPLY_INTERVALS_MAX;
        self.fetch = Some(PendingFetch { attempt, peer, after, last, expires });
    }

    /// Switches the store to a group's new files. Then begins the next group, or ends the attempt.
    fn on_written(&mut self, now: Time, store: &mut Store, mut attempt: Box<Attempt>) {
        assert!(self.next_at.is_none() && self.fetch.is_none(), "one attempt is in progress");
        for rewritten in attempt.rewritten.drain(..) {
            store.repaired(&rewritten);
        }
        for (rev, copy) in attempt.unrepaired.drain(..) {
            store.note_unrepaired(rev, copy);
        }
        attempt.repeat_if_room_has_returned(store.view());
        store.hold_log(attempt.needs_log());
        if !attempt.is_over() {
            attempt.prefer(store.awaited_values());
            self.run(Work::Read(attempt));
            return;
        }
        attempt.report.forget_compacted(store.view());
        let RepairReport { moved, missing, .. } = attempt.report;
        // A restart would lose a value that came from the cache, unless a snapshot names its new
        // file. Other copies can be found again, so their snapshot waits until nothing is missing.
        if moved > 0 && (missing == 0 || attempt.has_used_cache) {
            self.ask_for_snapshot(now);
        }
        if moved > 0 || missing > self.missing {
            self.attempts = 1;
        }
        self.missing = missing;
        let intervals = 2u32.saturating_pow(u32::try_from(self.attempts).unwrap_or(u32::MAX));
        self.next_at = Some(now + self.interval * intervals.min(PAUSE_INTERVALS_MAX));
        self.effects.push_back(Effect::Report(attempt.report));
    }

    fn run(&mut self, work: Work) {
        self.effects.push_back(Effect::Run(Job(work)));
    }
}
