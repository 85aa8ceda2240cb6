//! The senders and receivers of messages, and the names that a node cannot have.

/// The services that nodes can call.
pub(super) const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// All clients share one row of the page.
pub(super) const CLIENTS_ROW: &str = "clients";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Address {
    Node(usize),
    Client(u64),
    /// A position in [`SERVICES`].
    Service(usize),
}
