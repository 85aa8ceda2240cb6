//! Whether the holder lives, as seen by a member that cannot reach it.
//!
//! The holder renews the object every few seconds. The other member watches the counter by its own
//! clock, so the clocks need not agree. Silence is no proof: the holder also continues without its
//! witness.

use std::time::Duration;

use synod_core::{NodeId, Time};

use super::carrier::WitnessAnswer;
use super::object::{Claimants, WitnessObject};

/// The holder of a witness counts as silent once it has not written for this long. That leaves it
/// the time to repeat a write that has timed out.
const SILENT_AFTER: Duration = Duration::from_secs(12);

/// What the object shows of its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderActivity {
    /// The object has not been watched for long enough, or the holder's release does not renew it.
    Unknown,
    /// The holder still writes. Its last write was noticed this many seconds ago.
    Writing(u64),
    /// The holder has not written for at least this many seconds.
    Silent(u64),
}

/// Watches the object for writes of the other member.
#[derive(Clone, Debug)]
pub struct HolderWatch {
    me: NodeId,
    id: u64,
    seen: Option<SeenCounter>,
    /// Whether the counter has grown between two reads.
    has_seen_write: bool,
    /// Whether the object keeps the other member from claiming.
    is_peer_locked_out: bool,
}

/// The highest counter, with the first and the last time at which it was read.
#[derive(Clone, Copy, Debug)]
struct SeenCounter {
    counter: u64,
    first_at: Time,
    last_at: Time,
}

impl HolderWatch {
    /// The watch of the member `me` over the object `id`.
    #[must_use]
    pub fn new(me: NodeId, id: u64) -> HolderWatch {
        HolderWatch { me, id, seen: None, has_seen_write: false, is_peer_locked_out: false }
    }

    /// Processes an answer of the carrier.
    pub fn on_answer(&mut self, now: Time, answer: &WitnessAnswer) {
        let WitnessAnswer::Found { bytes, .. } = answer else { return };
        let Some(object) = WitnessObject::open(bytes).filter(|object| object.id == self.id) else {
            return;
        };
        match &mut self.seen {
            Some(seen) if object.counter < seen.counter => return,
            Some(seen) if object.counter == seen.counter => seen.last_at = now,
            earlier => {
                self.has_seen_write = earlier.is_some();
                *earlier =
                    Some(SeenCounter { counter: object.counter, first_at: now, last_at: now });
            }
        }
        self.is_peer_locked_out =
            [Claimants::Alone(self.me), Claimants::Nobody].contains(&object.claimants);
    }

    /// Whether the object was written since the watch began.
    pub(crate) fn has_seen_write(&self) -> bool {
        self.has_seen_write
    }

    /// Whether the reads show that the other member does not write.
    #[must_use]
    pub fn has_seen_silence(&self) -> bool {
        self.is_peer_locked_out || self.silence() >= SILENT_AFTER
    }

    /// The time after the last read does not count, because the holder may have written since.
    fn silence(&self) -> Duration {
        self.seen.map_or(Duration::ZERO, |seen| seen.last_at.since(seen.first_at))
    }

    pub(super) fn activity(&self, now: Time) -> HolderActivity {
        match self.seen {
            // The witness no longer answers, and the holder may have stopped or returned since.
            Some(seen) if now.since(seen.last_at) >= SILENT_AFTER => HolderActivity::Unknown,
            _ if self.silence() >= SILENT_AFTER => HolderActivity::Silent(self.silence().as_secs()),
            Some(seen) if self.has_seen_write => {
                HolderActivity::Writing(now.since(seen.first_at).as_secs())
            }
            _ => HolderActivity::Unknown,
        }
    }
}
