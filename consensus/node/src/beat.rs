//! The beat: what a member tells each peer once in a heartbeat interval, and whenever its view of
//! the leader changes.

use std::time::Duration;

use bytes::BytesMut;
use synod_core::wire::{Reader, put_u64};
use synod_core::{NodeId, Wire, WireError};

/// A sign of life, with the sender's view of the cluster. Nothing in it is a promise, except for
/// `uses_leases`. If that is false in a leader's beat, its followers may replace it without waiting
/// for a lease to end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Beat {
    /// The sender's term.
    pub term: u64,
    /// The leader of `term`. `None` if the sender knows no leader, suspects it, or is an isolated
    /// leader itself.
    pub leader: Option<NodeId>,
    /// Whether the sender relies on a lease when it leads.
    pub uses_leases: bool,
    /// The last index of the sender's log.
    pub last: u64,
    /// The sender's priority for leadership; the higher value is preferred.
    pub priority: u64,
    /// How long the sender's disk takes for a sync, or how long a recent write has waited.
    pub sync_time: Duration,
    /// The peers that the sender cannot reach.
    pub unreachable: Vec<NodeId>,
}

impl Beat {
    /// Whether both beats name the same term, the same leader and the same unreachable peers.
    pub(crate) fn has_same_view(&self, other: &Beat) -> bool {
        (self.term, self.leader, &self.unreachable)
            == (other.term, other.leader, &other.unreachable)
    }
}

impl Wire for Beat {
    fn encode(&self, out: &mut BytesMut) {
        let micros = u64::try_from(self.sync_time.as_micros()).unwrap_or(u64::MAX);
        // Zero, which is no member's ID, stands for no leader.
        let leader = self.leader.unwrap_or_default().0;
        for number in [self.term, leader, self.last, self.priority, micros] {
            put_u64(out, number);
        }
        out.extend_from_slice(&[u8::from(self.uses_leases)]);
        self.unreachable.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Beat {
            term: from.u64("term")?,
            leader: Some(NodeId(from.u64("leader")?)).filter(|leader| leader.0 != 0),
            last: from.u64("end of the log")?,
            priority: from.u64("priority")?,
            sync_time: Duration::from_micros(from.u64("sync time")?),
            uses_leases: from.flag("leases")?,
            unreachable: Vec::decode(from)?,
        })
    }
}
