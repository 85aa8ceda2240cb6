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

/// What the event loop waits for, of each node.
#[derive(Clone, Copy)]
pub(super) enum Channel {
    Stdin,
    Stdout,
    Stderr,
    ServerLog,
    Cable,
}

impl Channel {
    const ALL: [Channel; 5] =
        [Channel::Stdin, Channel::Stdout, Channel::Stderr, Channel::ServerLog, Channel::Cable];

    pub(super) fn token(self, node: usize) -> mio::Token {
        mio::Token(node * Channel::ALL.len() + self as usize)
    }

    pub(super) fn of(token: mio::Token) -> (usize, Channel) {
        (token.0 / Channel::ALL.len(), Channel::ALL[token.0 % Channel::ALL.len()])
    }
}
