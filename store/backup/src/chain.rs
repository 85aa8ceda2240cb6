//! The objects that a restore of the newest state needs, as the leader knows them, and when a new
//! base is due.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::Base;
use crate::envelope::Links;
use crate::names::Object;
use crate::{Options, Position};

/// When a backup's base is this old, the next write causes a new base.
const BASE_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// A base of at least this age is replaced once the changes after it are larger than the base.
const BASE_AGE_MIN: Duration = Duration::from_secs(600);
/// The changes must also reach this size before they cause a new base.
const REPLAY_BYTES_MIN: u64 = 256 << 20;
/// The cost of one more request in a restore, as the equivalent number of bytes to replay.
const REQUEST_BYTES: u64 = 32 << 10;
/// A base that only shortens the replay waits this many upload intervals for each file of the last
/// base. So such bases add about one request per 60 uploads of changes.
const INTERVALS_PER_PART: u32 = 60;

/// A base, and the changes after it.
///
/// Invariant: the changes lead from the base to the tip without a break.
#[derive(Default)]
pub(crate) struct Chain {
    /// The number of the run (a sequence of objects without a gap); 0 if the bucket has no run.
    pub(crate) run: u64,
    /// The position up to which changes are uploaded.
    pub(crate) tip: Position,
    /// `None` while the tip cannot be restored.
    pub(crate) base: Option<Base>,
    /// The objects of changes, oldest first, each with its size in the bucket.
    pub(crate) changes: VecDeque<(Object, u64)>,
    /// The newest changes and base. The next object names them, so that their loss can be noticed.
    pub(crate) links: Links,
    /// The work of replaying the changes, in bytes.
    replay_bytes: u64,
}

impl Chain {
    /// A chain that waits for its base.
    pub(crate) fn new(run: u64, tip: Position) -> Chain {
        Chain { run, tip, ..Chain::default() }
    }

    /// Appends uploaded changes, with their sizes after and before compression.
    pub(crate) fn push(&mut self, changes: Object, stored_bytes: u64, body_bytes: u64) {
        assert_eq!(
            (changes.run, changes.start()),
            (self.run, self.tip),
            "changes continue the chain"
        );
        self.tip = changes.to;
        self.links.changes = Some(changes);
        self.changes.push_back((changes, stored_bytes));
        self.replay_bytes += body_bytes + REQUEST_BYTES;
    }

    /// Makes a complete base the start of the chain, and forgets the changes before it.
    pub(crate) fn set_base(&mut self, base: Base) {
        let Object { run, to, .. } = base.object;
        self.changes.retain(|(object, _)| object.to.index > to.index);
        let next = self.changes.front().map_or(self.tip, |(object, _)| object.start());
        assert_eq!((run, to), (self.run, next), "a base is on the chain");
        self.replay_bytes = self.changes.iter().map(|(_, bytes)| bytes + REQUEST_BYTES).sum();
        self.links.base = Some(base.object);
        self.base = Some(base);
    }

    /// Whether a new base should be uploaded. `cluster_age` is the time for which the cluster has
    /// had an uploader. Bases are dated by it, because it cannot jump as a wall clock can.
    pub(crate) fn is_base_due(&self, cluster_age: Duration, options: &Options) -> bool {
        let Some(base) = &self.base else { return true };
        let at = base.object.to;
        let base_bytes = base.object.base_bytes();
        let Some(created) = base.metadata.age() else {
            // The base is in format 1, whose reader does not list the changes that are uploaded now,
            // and would silently restore an old state. A base that it cannot read prevents that.
            return at != self.tip;
        };
        let age = cluster_age.saturating_sub(created);

        let has_writes = at.revision != self.tip.revision;
        let is_old = if has_writes {
            // The retention can only delete what precedes a base.
            age >= BASE_AGE_MAX.min(options.retention / 2)
        } else {
            // An idle cluster still commits checkpoints (see `tracker.rs`), which a restore
            // replays.
            age >= BASE_AGE_MAX && self.replay_bytes > base_bytes
        };
        let is_replay_slow = self.replay_bytes > base_bytes.max(REPLAY_BYTES_MIN);
        let affordable_age = options.interval * INTERVALS_PER_PART * base.files.len() as u32;
        let is_worthwhile = is_replay_slow && age >= BASE_AGE_MIN.max(affordable_age);
        is_old || is_worthwhile
    }
}
