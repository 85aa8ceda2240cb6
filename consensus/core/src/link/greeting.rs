//! What a member says when it opens a connection.

use crate::{Level, NodeId, wire_struct};

/// What a peer of the same cluster says when it connects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// The peer.
    pub from: NodeId,
    /// The peer's URLs.
    pub addresses: Vec<String>,
    /// The feature level of the peer's release.
    pub level: Level,
    /// The peer's process and data directory; `None` if it compares no histories, as under
    /// proof of work.
    pub credentials: Option<Credentials>,
}

/// What a process says of itself when it connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The ID of the process, which is random for each run.
    pub process: u64,
    /// The random ID of the sender's data directory; zero if the directory has none.
    pub directory: u64,
    /// Whether the sender has applied a first mark, which gives its history an identity.
    pub has_history: bool,
    /// Whether an operator began the sender's history, by a restore or by forcing a new cluster.
    pub is_restored: bool,
    /// A digest of the addresses at which the cluster was founded: `founders_digest` of the node's
    /// settings.
    pub founders_digest: u64,
    /// The ID of the receiver's data directory, as the sender remembers it; `None` if the sender
    /// has no record of the receiver.
    pub expected_directory: Option<u64>,
    /// The `name_digest` of the receiver; zero if the sender knows no name for it.
    pub expected_name: u64,
    /// Whether the sender takes part in the protocol, and is connected to a majority that does.
    pub has_quorum: bool,
    /// The sender's exchanges with the receiver; `None` if it does not count them.
    pub exchanges: Option<ExchangeCounts>,
    /// Whether the sender may have missed a forced recovery, so that it cannot vouch for the
    /// cluster.
    pub is_out_of_touch: bool,
}

wire_struct!(Credentials {
    process,
    directory,
    has_history,
    is_restored,
    founders_digest,
    expected_directory,
    expected_name,
    has_quorum,
    exchanges,
    is_out_of_touch
});

/// What a process tells a peer about their exchanges, by which the node recognizes a machine that
/// was reverted together with its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExchangeCounts {
    /// The sender's count for the receiver.
    pub count: u64,
    /// The receiver's process that the sender has heard last; zero if it has heard none.
    pub echoed_process: u64,
    /// The highest count that the sender has heard from that process.
    pub echo: u64,
}

wire_struct!(ExchangeCounts { count, echoed_process, echo });

/// A connection from a process that has not been admitted, and may belong to another cluster.
#[derive(Clone, Debug)]
pub struct Call {
    /// The caller's cluster ID.
    pub cluster: u64,
    /// The member that the caller expects at this address.
    pub to: NodeId,
    /// What the caller says of itself.
    pub greeting: Greeting,
    /// Whether the caller means a member at this process's peer URL.
    pub dialled: DialledUrl,
}

/// Compares the peer URLs that a caller has for the member that it dials with this process's URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialledUrl {
    /// One of the URLs is this process's.
    Own,
    /// The URLs only resolve to this process's address.
    Foreign,
    /// The caller does not say what it dials, or this process has no URL to compare.
    Unstated,
}
