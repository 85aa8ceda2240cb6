//! Which entries peers still need after the snapshots that they were sent.
//!
//! Clients keep writing while a snapshot travels. If those entries were dropped, the peer would
//! need another snapshot, and might never catch up. So they are kept during the transfer, and after
//! it for as long as the peer is behind and makes progress.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Index, NodeId, Retention, Status, Time};

/// The number of checks in a row without progress after which a peer's entries are dropped. It
/// loads the snapshot in that time.
const IDLE_CHECKS_MAX: u32 = 30;

/// The peers that catch up from a snapshot.
#[derive(Debug)]
pub(crate) struct LaggingPeers {
    peers: BTreeMap<NodeId, LaggingPeer>,
    interval: Duration,
    check_at: Time,
    /// The decided position at the last check.
    decided: Index,
}

#[derive(Debug)]
struct LaggingPeer {
    needs: Retention,
    /// Whether the snapshot is still on its way to the peer.
    is_receiving: bool,
    /// The checks in a row at which the peer had made no progress.
    idle_checks: u32,
}

impl LaggingPeers {
    /// Creates an empty set, which checks the peers' progress once in `interval`.
    pub(crate) fn new(interval: Duration) -> LaggingPeers {
        LaggingPeers {
            peers: BTreeMap::new(),
            interval,
            check_at: Time::ZERO,
            decided: Index::ZERO,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Takes the transfers in progress (receiver, position, size in bytes), and returns the entries
    /// to keep for all peers together; `None` if no peer is catching up.
    pub(crate) fn update(
        &mut self,
        now: Time,
        transfers: impl Iterator<Item = (NodeId, Index, u64)>,
        status: impl FnOnce() -> Status,
    ) -> Option<Retention> {
        for peer in self.peers.values_mut() {
            peer.is_receiving = false;
        }
        for (to, after, bytes) in transfers {
            // The log after the snapshot may already be as large as the snapshot, and may grow by
            // as much during the transfer.
            let needs = Retention {
                after,
                bytes: usize::try_from(bytes).unwrap_or(usize::MAX).saturating_mul(2),
            };
            self.peers.insert(to, LaggingPeer { needs, is_receiving: true, idle_checks: 0 });
        }
        if now >= self.check_at {
            self.check_at = now + self.interval;
            self.check(&status());
        }
        let needs = self.peers.values().map(|peer| peer.needs);
        needs.reduce(|one, other| Retention {
            after: one.after.min(other.after),
            bytes: one.bytes.max(other.bytes),
        })
    }

    /// Forgets the peers that have caught up, have stalled, or are no longer tracked by the
    /// protocol.
    fn check(&mut self, status: &Status) {
        // Under load a peer always trails the present, so its target is the previous check's
        // position.
        let target = std::mem::replace(&mut self.decided, status.decided);
        self.peers.retain(|id, peer| {
            if peer.is_receiving {
                return true;
            }
            let Some(seen) = status.peers.iter().find(|seen| seen.id == *id) else { return false };
            peer.idle_checks =
                if seen.matched > peer.needs.after { 0 } else { peer.idle_checks + 1 };
            let has_caught_up = seen.matched >= target.max(peer.needs.after);
            peer.needs.after = peer.needs.after.max(seen.matched);
            !has_caught_up && peer.idle_checks < IDLE_CHECKS_MAX
        });
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Members, Peer, Role};

    use super::*;

    /// The position after which entries are kept at this second, while ten entries a second are
    /// decided.
    fn kept(
        lagging_peers: &mut LaggingPeers,
        second: u64,
        is_receiving: bool,
        matched: u64,
    ) -> Option<u64> {
        let (id, decided) = (NodeId(2), Index(100 + 10 * second));
        let status = || Status {
            role: Role::Leader,
            leader: Some(NodeId(1)),
            term: 1,
            decided,
            last: decided,
            members: Members::default(),
            peers: vec![Peer {
                id,
                matched: Index(matched),
                silent: None,
                snapshotting: is_receiving,
            }],
        };
        let transfers = is_receiving.then_some((id, Index(100), 5)).into_iter();
        let needs =
            lagging_peers.update(Time::ZERO + Duration::from_secs(second), transfers, status);
        needs.map(|needs| needs.after.0)
    }

    /// Entries stay during a long transfer, follow the peer's progress, and are released when it
    /// has caught up.
    #[test]
    fn entries_stay_until_the_peer_has_caught_up() {
        let lagging_peers = &mut LaggingPeers::new(Duration::from_secs(1));
        (0..100).for_each(|second| assert_eq!(kept(lagging_peers, second, true, 0), Some(100)));
        assert_eq!(kept(lagging_peers, 100, false, 0), Some(100));
        assert_eq!(kept(lagging_peers, 101, false, 600), Some(600));
        assert_eq!(kept(lagging_peers, 102, false, 1115), None);
    }

    /// A peer that makes no progress does not hold memory for ever.
    #[test]
    fn a_stalled_peer_is_given_up() {
        let lagging_peers = &mut LaggingPeers::new(Duration::from_secs(1));
        kept(lagging_peers, 0, true, 0);
        let last =
            (1..100).take_while(|second| kept(lagging_peers, *second, false, 0).is_some()).last();
        assert_eq!(last, Some(u64::from(IDLE_CHECKS_MAX) - 1));
    }
}
