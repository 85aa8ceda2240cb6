//! Identifies the file descriptors that the event loop polls.
//!
//! `mio` reports a ready descriptor by one integer, its token. A token encodes the descriptor's
//! *owner*, which is the number of a process or host, and which of the owner's channels it is.

#[derive(Clone, Copy)]
pub(super) enum Channel {
    /// The standard input of a node's program or of a client process.
    Stdin,
    Stdout,
    Stderr,
    /// The one pipe for a server's standard output and standard error.
    ServerLog,
    /// The network interface through which a host exchanges frames with the switch.
    Cable,
}

impl Channel {
    /// In the order of the declaration, because a token holds the discriminant.
    const ALL: [Channel; 5] =
        [Channel::Stdin, Channel::Stdout, Channel::Stderr, Channel::ServerLog, Channel::Cable];

    pub(super) fn token(self, owner: usize) -> mio::Token {
        mio::Token(owner * Channel::ALL.len() + self as usize)
    }

    /// The owner and the channel that [`Channel::token`] has encoded.
    pub(super) fn from_token(token: mio::Token) -> (usize, Channel) {
        let owner = token.0 / Channel::ALL.len();
        let channel = Channel::ALL[token.0 % Channel::ALL.len()];
        (owner, channel)
    }
}
