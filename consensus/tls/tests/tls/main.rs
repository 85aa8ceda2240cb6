//! TLS between a client and a server on loopback.

mod handshakes;
