//! Identifies the file descriptors that the event loop polls.
//!
//! `mio` reports a ready descriptor by one integer, its token. A token encodes the descriptor's
//! *owner*, and which of the owner's channels it is. Each owner has five consecutive tokens, one
//! for each channel: the `Stdout` of owner 2 has the token 2 * 5 + 1 = 11.
//!
//! The owner is the number of a process, a server or a host, depending on the channel. Equal
//! numbers of different kinds of owners do not collide, because their channels differ.

#[derive(Clone, Copy)]
pub(super) enum Channel {
    /// This and the next two are the pipes of a process: a node's program, or a server's client.
    Stdin,
    Stdout,
    Stderr,
    /// The one pipe for a server's standard output and standard error.
    ServerLog,
    /// The virtual network interface of a host. The test reads the host's Ethernet frames from it,
    /// and acts as the switch.
    Cable,
}

impl Channel {
    /// All channels, in the order of their declaration: `from_token` uses a channel's discriminant
    /// as its index here.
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
