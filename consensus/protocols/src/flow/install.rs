//! Snapshots for peers that need entries which are no longer kept.

use synod_core::{Index, NodeId, Output};

use super::{LeaderBased, Peer as _};

/// A replica that sends snapshots to its peers when it leads.
pub(crate) trait InstallsSnapshots: LeaderBased {
    /// The message that goes with a snapshot.
    fn installing(term: Self::Term, end: &Self::End) -> Self::Message;

    /// Returns a peer to normal replication after the transfer of its snapshot failed.
    fn snapshot_failed(&mut self, peer: NodeId) {
        if let Some((leadership, _)) = self.leadership_mut()
            && let Some(peer) = leadership.peers.get_mut(&peer)
            && peer.snapshot.is_some()
        {
            // The peer may be down, so it must respond before it is sent another snapshot.
            peer.presence.is_awake = false;
            peer.give_up_snapshot();
        }
    }

    /// Gives up snapshots that have had no effect for four election timeouts, so that they are sent
    /// again: the peer may have crashed right after the transfer. If the first transfer is still in
    /// progress, the second is dropped.
    fn resend_snapshots(&mut self) {
        let now = self.now();
        let patience = self.timing().election_timeout * 4;
        let Some((leadership, snapshots)) = self.leadership_mut() else { return };
        // If a requested snapshot was never saved, this lets the request be repeated.
        snapshots.is_wanted = false;
        for peer in leadership.peers.values_mut() {
            if peer.snapshot.is_some_and(|since| now.since(since) >= patience) {
                peer.give_up_snapshot();
            }
        }
    }

    /// Sends a snapshot to a peer whose own snapshot was lost or damaged. The peer's log begins
    /// after `reach`, so the snapshot must cover that position.
    fn on_need_snapshot(
        &mut self,
        from: NodeId,
        term: Self::Term,
        reach: Index,
        out: &mut Output<Self>,
    ) {
        let is_from_peer = self.heard_in(from, term).is_some();
        // A new leader may know of fewer decisions than the peer, which will ask again.
        if !is_from_peer || reach > self.decided() {
            return;
        }
        let now = self.now();
        let term = self.term();
        if let Some((leadership, snapshots)) = self.leadership_mut()
            && let Some(peer) = leadership.peers.get_mut(&from)
            && peer.snapshot.is_none()
        {
            snapshots.send((from, peer), reach, now, out, |end| Self::installing(term, end));
        }
    }
}
