//! The senders and receivers of messages in a test: nodes, clients and services.
//!
//! Messages are routed by name alone, so no node may take the name of a client or a service.

/// The names of the [services](super::services) that nodes can call: a linearizable, a sequentially
/// consistent and a last-write-wins key-value store, and a source of increasing timestamps.
pub(super) const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// The name of the row that all clients share in the diagram of a run's page, `run.html`.
pub(super) const CLIENTS_ROW: &str = "clients";

/// The `src` or `dest` of a message, resolved from its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Address {
    /// A position in the list of nodes.
    Node(usize),
    /// The number in a client's name: 7 for `c7`.
    Client(u64),
    /// A position in [`SERVICES`].
    Service(usize),
}
