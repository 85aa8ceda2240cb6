//! Which entries peers still need after the snapshots that they were sent.
//!
//! Clients keep writing while a snapshot travels. If those entries were dropped, the peer would
//! need another snapshot, and might never catch up. So they are kept during the transfer, and after
//! it for as long as the peer is behind and makes progress.
//!
//! Under a memory limit they may not fit. Many peers still catch up at the second attempt, because
//! the burst of writes is over. So only the second transfer is *paced*: the leader takes writes as
//! fast as the transfer advances, and its entries are sure to fit.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Index, NodeId, Retention, Status, Time};

use crate::transfer::{Progress, TransferLimits};

/// The number of checks in a row without progress after which a peer's entries are dropped. It
/// loads the snapshot in that time.
const IDLE_CHECKS_MAX: u32 = 30;

/// The peers that catch up from a snapshot.
#[derive(Debug)]
pub(crate) struct LaggingPeers {
    peers: BTreeMap<NodeId, LaggingPeer>,
    interval: Duration,
    /// See [`TransferLimits::retained_bytes_max`].
    bytes_max: usize,
    check_at: Time,
    /// The decided position at the last check.
    decided: Index,
}

#[derive(Debug)]
struct LaggingPeer {
    /// The last known state of its transfer.
    transfer: Progress,
    /// The peer needs the entries after this position.
    after: Index,
    /// Whether the snapshot is still on its way to the peer.
    is_receiving: bool,
    /// Whether the peer has installed an earlier snapshot, and the entries after that were gone.
    is_repeated: bool,
    /// The bytes that the peer had confirmed at the last check.
    held_at_check: u64,
    /// The checks in a row at which the peer had made no progress.
    idle_checks: u32,
    /// All checks at which the peer had made no progress.
    stalls: u32,
}

impl LaggingPeer {
    /// Whether the peer has confirmed a part of its snapshot, or has installed it.
    fn has_begun(&self) -> bool {
        self.transfer.held > 0 || self.after > self.transfer.at
    }

    fn needs(&self, bytes_max: usize) -> Retention {
        // The log after the snapshot may already be as large as the snapshot, and may grow by as
        // much during the transfer.
        let wanted = usize::try_from(self.transfer.bytes).unwrap_or(usize::MAX).saturating_mul(2);
        let first_max = bytes_max / 2;
        if wanted <= first_max || !self.is_repeated {
            return Retention { after: self.after, bytes: wanted.min(first_max), pace_bytes: None };
        }
        // Memory may hold `first_max` when the transfer begins. Writes get a quarter of the limit
        // for the transfer, and an eighth for the time in which the peer loads it or is stuck.
        let Progress { held, bytes, .. } = self.transfer;
        let sent_percent = if self.is_receiving { (held * 100 / bytes) as usize } else { 100 };
        let for_transfer = bytes_max / 4 / 100 * sent_percent;
        let for_stalls = bytes_max / 8 / IDLE_CHECKS_MAX as usize * self.stalls as usize;
        let pace_bytes =
            (self.stalls < IDLE_CHECKS_MAX).then(|| first_max + for_transfer + for_stalls);
        Retention { after: self.after, bytes: bytes_max, pace_bytes }
    }
}

impl LaggingPeers {
    /// Creates an empty set, which checks the peers' progress once in the transfers' patience.
    pub(crate) fn new(limits: TransferLimits) -> LaggingPeers {
        LaggingPeers {
            peers: BTreeMap::new(),
            interval: limits.patience,
            bytes_max: limits.retained_bytes_max,
            check_at: Time::ZERO,
            decided: Index::ZERO,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Takes the transfers in progress, and returns the entries to keep for all peers together;
    /// `None` if no peer is catching up.
    pub(crate) fn update(
        &mut self,
        now: Time,
        transfers: impl Iterator<Item = Progress>,
        status: impl Fn() -> Status,
    ) -> Option<Retention> {
        for peer in self.peers.values_mut() {
            peer.is_receiving = false;
        }
        for transfer in transfers {
            self.note(transfer, &status);
        }
        if now >= self.check_at {
            self.check_at = now + self.interval;
            self.check(&status());
        }
        let needs = self.peers.values().map(|peer| peer.needs(self.bytes_max));
        needs.reduce(|one, other| Retention {
            after: one.after.min(other.after),
            bytes: one.bytes.max(other.bytes),
            pace_bytes: one.pace_bytes.into_iter().chain(other.pace_bytes).min(),
        })
    }

    fn note(&mut self, transfer: Progress, status: impl Fn() -> Status) {
        let Progress { to, at, .. } = transfer;
        let is_repeated = match self.peers.get_mut(&to) {
            // Until a transfer gets under way, the entries since the first attempt stay. If this
            // replica's state is damaged, only they can bring another member up to date, which can
            // then lead and send its own state.
            Some(peer) if peer.transfer.at == at || !peer.has_begun() => {
                peer.transfer = transfer;
                if transfer.held > 0 {
                    peer.after = at;
                }
                peer.is_receiving = true;
                peer.idle_checks = 0;
                return;
            }
            // A peer that could not take the last snapshot, for example on a full disk, must not
            // slow the writes down.
            Some(peer) => {
                status().peers.iter().any(|seen| seen.id == to && seen.matched >= peer.transfer.at)
            }
            None => false,
        };
        let peer = LaggingPeer {
            transfer,
            after: at,
            is_receiving: true,
            is_repeated,
            held_at_check: 0,
            idle_checks: 0,
            stalls: 0,
        };
        self.peers.insert(to, peer);
    }

    /// Forgets the peers that have caught up, have stalled, or are no longer tracked by the
    /// protocol.
    fn check(&mut self, status: &Status) {
        // Under load a peer always trails the present, so its target is the previous check's
        // position.
        let target = std::mem::replace(&mut self.decided, status.decided);
        self.peers.retain(|id, peer| {
            if peer.is_receiving {
                peer.stalls += u32::from(peer.transfer.held <= peer.held_at_check);
                peer.held_at_check = peer.transfer.held;
                return true;
            }
            let Some(seen) = status.peers.iter().find(|seen| seen.id == *id) else { return false };
            let is_idle = seen.matched <= peer.after;
            peer.idle_checks = if is_idle { peer.idle_checks + 1 } else { 0 };
            peer.stalls += u32::from(is_idle);
            let has_caught_up = seen.matched >= target.max(peer.after);
            peer.after = peer.after.max(seen.matched);
            !has_caught_up && peer.idle_checks < IDLE_CHECKS_MAX
        });
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Members, Peer, Role};

    use super::*;

    const PEER: NodeId = NodeId(2);

    /// What is kept at this second, while ten entries a second are decided.
    fn needs(
        lagging_peers: &mut LaggingPeers,
        second: u64,
        transfer: Option<Progress>,
        matched: u64,
    ) -> Option<Retention> {
        let decided = Index(100 + 10 * second);
        let status = || Status {
            role: Role::Leader,
            leader: Some(NodeId(1)),
            term: 1,
            decided,
            last: decided,
            members: Members::default(),
            peers: vec![Peer {
                id: PEER,
                matched: Index(matched),
                silent: None,
                snapshotting: transfer.is_some(),
            }],
        };
        lagging_peers.update(Time::ZERO + Duration::from_secs(second), transfer.into_iter(), status)
    }

    /// The position after which entries are kept for a small snapshot at position 100.
    fn kept(
        lagging_peers: &mut LaggingPeers,
        second: u64,
        is_receiving: bool,
        matched: u64,
    ) -> Option<u64> {
        let transfer = Progress { to: PEER, at: Index(100), bytes: 5, held: 0 };
        let needs = needs(lagging_peers, second, is_receiving.then_some(transfer), matched);
        needs.map(|needs| needs.after.0)
    }

    /// Under a limit, only a transfer after an installed snapshot slows writes down. They follow its
    /// progress, and are freed if it stalls.
    #[test]
    fn a_second_transfer_paces_the_writes() {
        let limits = TransferLimits { retained_bytes_max: 24_000, ..TransferLimits::default() };
        let lagging_peers = &mut LaggingPeers::new(limits);
        let mut limits_at = |second, at, held, matched| {
            let transfer = Progress { to: PEER, at: Index(at), bytes: 100_000, held };
            let needs = needs(lagging_peers, second, Some(transfer), matched).unwrap();
            (needs.bytes, needs.pace_bytes)
        };
        assert_eq!(limits_at(0, 100, 50_000, 0), (12_000, None));
        assert_eq!(limits_at(1, 110, 50_000, 0), (12_000, None), "the first one has failed");
        assert_eq!(limits_at(2, 120, 1, 110), (24_000, Some(12_000)));
        assert_eq!(limits_at(3, 120, 50_000, 110), (24_000, Some(15_000)));
        assert_eq!(limits_at(4, 120, 50_000, 110), (24_000, Some(15_100)));
        let stalled = (5..40).map(|second| limits_at(second, 120, 50_000, 110));
        assert_eq!(stalled.collect::<Vec<_>>().last(), Some(&(24_000, None)));
    }

    /// Entries stay during a long transfer, follow the peer's progress, and are released when it
    /// has caught up.
    #[test]
    fn entries_stay_until_the_peer_has_caught_up() {
        let lagging_peers = &mut LaggingPeers::new(TransferLimits::default());
        (0..100).for_each(|second| assert_eq!(kept(lagging_peers, second, true, 0), Some(100)));
        assert_eq!(kept(lagging_peers, 100, false, 0), Some(100));
        assert_eq!(kept(lagging_peers, 101, false, 600), Some(600));
        assert_eq!(kept(lagging_peers, 102, false, 1115), None);
    }

    /// A peer that makes no progress does not hold memory for ever.
    #[test]
    fn a_stalled_peer_is_given_up() {
        let lagging_peers = &mut LaggingPeers::new(TransferLimits::default());
        kept(lagging_peers, 0, true, 0);
        let last =
            (1..100).take_while(|second| kept(lagging_peers, *second, false, 0).is_some()).last();
        assert_eq!(last, Some(u64::from(IDLE_CHECKS_MAX) - 1));
    }
}
