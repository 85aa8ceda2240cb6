//! The beat: what a member tells each peer once in a heartbeat interval, and whenever its view of
//! the leader changes.

use std::time::Duration;

use bytes::BytesMut;
use synod_core::wire::{Reader, put_u64};
use synod_core::{NodeId, Wire, WireError};

/// A sign of life, with the sender's view of the cluster. Nothing in it is a promise, except for
/// `uses_leases`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Beat {
    /// The sender's term.
    pub term: u64,
    /// The leader of that term, unless the sender suspects it or knows none.
    pub leader: Option<NodeId>,
    /// Whether the sender relies on a lease when it leads.
    pub uses_leases: bool,
    /// The end of its log.
    pub last: u64,
    /// Its priority for leadership.
    pub priority: u64,
    /// How long its disk takes for a sync.
    pub sync_time: Duration,
    /// The peers that it cannot reach.
    pub unreachable: Vec<NodeId>,
}

impl Beat {
    /// Whether both say the same of the leader and of the peers.
    pub(crate) fn has_same_view(&self, other: &Beat) -> bool {
        (self.term, self.leader, &self.unreachable)
            == (other.term, other.leader, &other.unreachable)
    }
}

impl Wire for Beat {
    fn encode(&self, out: &mut BytesMut) {
        let micros = u64::try_from(self.sync_time.as_micros()).unwrap_or(u64::MAX);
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
