//! Recognizes a process whose machine was reverted or cloned together with its memory.
//!
//! Such a process continues from an earlier moment, with the same process ID as before. It has
//! forgotten votes, entries and command numbers. As a leader it would fill the same log positions
//! again with other commands, and its followers would acknowledge them.
//!
//! So each member counts its *exchanges* with each peer. It sends its count with every
//! [claim](crate::Claim), the peer echoes the highest count that it has heard, and the echo raises
//! the count by one. A reverted process cannot catch up by itself, because only the peer's echo
//! raises its count.
//!
//! | a process finds | it concludes |
//! |---|---|
//! | an echo above its own count | it has been reverted or cloned |
//! | a peer's count below what it has heard from the same process | the peer has been reverted or cloned |
//!
//! A revert breaks the TCP connections, and both sides compare the counts in the handshake of each
//! new connection. Therefore no message passes between a reverted process and a peer that has seen
//! its later life.

use std::collections::BTreeMap;

use synod_core::NodeId;
use synod_core::link::ExchangeCounts;

/// The counts of one process with all its peers.
///
/// Invariant: a count never decreases while the process lives, or an earlier echo would look like a
/// revert. So a peer is never deleted, not even after its removal from the cluster.
pub(crate) struct Exchanges {
    process: u64,
    peers: BTreeMap<NodeId, PeerCounts>,
}

#[derive(Clone, Copy, Default)]
struct PeerCounts {
    /// The number of exchanges that this process has completed with the peer.
    count: u64,
    /// The ID of the peer's process that was heard last; zero if none was heard.
    heard_process: u64,
    /// The highest count that `heard_process` has sent.
    heard: u64,
}

impl Exchanges {
    /// Creates the counts of the process with this ID.
    pub(crate) fn new(process: u64) -> Exchanges {
        Exchanges { process, peers: BTreeMap::new() }
    }

    fn with_peer(&self, peer: NodeId) -> PeerCounts {
        self.peers.get(&peer).copied().unwrap_or_default()
    }

    /// The counts to send to a peer.
    pub(crate) fn for_peer(&self, peer: NodeId) -> ExchangeCounts {
        let counts = self.with_peer(peer);
        ExchangeCounts {
            count: counts.count,
            echoed_process: counts.heard_process,
            echo: counts.heard,
        }
    }

    /// Whether the peer has heard this process last, and not another process of this member.
    pub(crate) fn is_echoed(&self, theirs: &ExchangeCounts) -> bool {
        theirs.echoed_process == self.process
    }

    /// Whether the peer remembers exchanges that this process has forgotten.
    pub(crate) fn is_behind(&self, peer: NodeId, theirs: &ExchangeCounts) -> bool {
        self.is_echoed(theirs) && theirs.echo > self.with_peer(peer).count
    }

    /// Whether this process of the peer has forgotten exchanges. A delayed message looks the same,
    /// so this is a reason to refuse a connection, but no proof.
    pub(crate) fn is_peer_behind(
        &self,
        peer: NodeId,
        process: u64,
        theirs: &ExchangeCounts,
    ) -> bool {
        let counts = self.with_peer(peer);
        counts.heard_process == process && theirs.count < counts.heard
    }

    /// Remembers the count of a peer's process, in order to echo it.
    pub(crate) fn hear(&mut self, peer: NodeId, process: u64, theirs: &ExchangeCounts) {
        let counts = self.peers.entry(peer).or_default();
        if counts.heard_process == process {
            counts.heard = counts.heard.max(theirs.count);
        } else {
            counts.heard_process = process;
            counts.heard = theirs.count;
        }
    }

    /// Completes an exchange if the peer has echoed the present count.
    pub(crate) fn complete(&mut self, peer: NodeId, theirs: &ExchangeCounts) {
        let is_echoed = self.is_echoed(theirs);
        let counts = self.peers.entry(peer).or_default();
        if is_echoed && theirs.echo == counts.count {
            counts.count += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn send(from: (NodeId, &Exchanges), to: (NodeId, &mut Exchanges)) {
        let counts = from.1.for_peer(to.0);
        assert!(!to.1.is_behind(from.0, &counts));
        to.1.hear(from.0, from.1.process, &counts);
        to.1.complete(from.0, &counts);
    }

    fn talk(a: &mut Exchanges, b: &mut Exchanges, rounds: usize) {
        for _ in 0..rounds {
            send((A, a), (B, b));
            send((B, b), (A, a));
        }
    }

    fn snapshot(exchanges: &Exchanges) -> Exchanges {
        Exchanges { process: exchanges.process, peers: exchanges.peers.clone() }
    }

    /// After a revert both sides see the gap, and the process that lives on does not look reverted.
    #[test]
    fn both_sides_recognize_a_revert() {
        let mut a = Exchanges::new(11);
        let mut b = Exchanges::new(22);
        talk(&mut a, &mut b, 3);
        let reverted = snapshot(&a);
        talk(&mut a, &mut b, 2);

        assert!(reverted.is_behind(B, &b.for_peer(A)));
        assert!(b.is_peer_behind(A, 11, &reverted.for_peer(B)));
        assert!(!a.is_behind(B, &b.for_peer(A)));
        assert!(!b.is_peer_behind(A, 11, &a.for_peer(B)));
    }

    /// A process that restarts begins at zero, and that is no revert for either side.
    #[test]
    fn a_restart_is_no_revert() {
        let mut a = Exchanges::new(11);
        let mut b = Exchanges::new(22);
        talk(&mut a, &mut b, 5);
        let mut restarted = Exchanges::new(12);

        assert!(!restarted.is_behind(B, &b.for_peer(A)));
        assert!(!b.is_peer_behind(A, 12, &restarted.for_peer(B)));
        talk(&mut restarted, &mut b, 3);
    }

    /// An echo that is repeated completes one exchange only, so old messages cannot help a process
    /// to catch up.
    #[test]
    fn a_repeated_echo_counts_once() {
        let mut a = Exchanges::new(11);
        let mut b = Exchanges::new(22);
        send((A, &a), (B, &mut b));
        for _ in 0..5 {
            send((B, &b), (A, &mut a));
        }
        assert_eq!(a.for_peer(B).count, 1);
    }
}
