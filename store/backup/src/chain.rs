//! The objects that a restore of the newest state needs, as the leader knows them, and when a new
//! base is due.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::Base;
use crate::envelope::Links;
use crate::names::Object;
use crate::{Options, Position};

/// The age of a backup's base at which any write causes a new one.
const BASE_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// From this age on, a base is replaced when the changes outweigh both it and `REPLAY_BYTES_MIN`.
const BASE_AGE_MIN: Duration = Duration::from_secs(600);
/// Fewer changes never outweigh a base.
const REPLAY_BYTES_MIN: u64 = 256 << 20;
/// What one more request costs a restore, in bytes.
const REQUEST_BYTES: u64 = 32 << 10;
/// Such bases add one request to so many uploads of changes.
const INTERVALS_PER_PART: u32 = 60;

/// A base, and the changes after it.
///
/// Invariant: the changes lead from the base to the tip without a break.
#[derive(Default)]
pub(crate) struct Chain {
    pub(crate) run: u64,
    pub(crate) tip: Position,
    /// `None` while the tip cannot be restored.
    pub(crate) base: Option<Base>,
    /// Each with its size in the bucket.
    pub(crate) changes: VecDeque<(Object, u64)>,
    pub(crate) links: Links,
    /// The work of replaying the changes, in bytes.
    replay_bytes: u64,
}

impl Chain {
    /// A chain that waits for its base.
    pub(crate) fn new(run: u64, tip: Position) -> Chain {
        Chain { run, tip, ..Chain::default() }
    }

    pub(crate) fn push(&mut self, changes: Object, stored_bytes: u64, body_bytes: u64) {
        assert_eq!(
            (changes.run, changes.start()),
            (self.run, self.tip),
            "changes continue the chain"
        );
        (self.tip, self.links.changes) = (changes.to, Some(changes));
        self.changes.push_back((changes, stored_bytes));
        self.replay_bytes += body_bytes + REQUEST_BYTES;
    }

    pub(crate) fn set_base(&mut self, base: Base) {
        let Object { run, to, .. } = base.object;
        self.changes.retain(|(it, _)| it.to.index > to.index);
        let next = self.changes.front().map_or(self.tip, |(it, _)| it.start());
        assert_eq!((run, to), (self.run, next), "a base is on the chain");
        self.replay_bytes = self.changes.iter().map(|(_, bytes)| bytes + REQUEST_BYTES).sum();
        (self.links.base, self.base) = (Some(base.object), Some(base));
    }

    /// `age` is the cluster's.
    pub(crate) fn is_base_due(&self, age: Duration, options: &Options) -> bool {
        let Some(base) = &self.base else { return true };
        let (at, bytes) = (base.object.to, base.object.base_bytes());
        // Release 0.2 does not list later changes. A base that it cannot read keeps it from
        // restoring an old state.
        let Some(born) = base.metadata.age() else { return at != self.tip };
        let age = age.saturating_sub(born);
        let is_old = match at.revision == self.tip.revision {
            true => age >= BASE_AGE_MAX && self.replay_bytes > bytes,
            false => age >= BASE_AGE_MAX.min(options.retention / 2),
        };
        let affordable = options.interval * INTERVALS_PER_PART * base.files.len() as u32;
        is_old
            || (self.replay_bytes > bytes.max(REPLAY_BYTES_MIN)
                && age >= BASE_AGE_MIN.max(affordable))
    }
}
