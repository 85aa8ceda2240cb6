//! HTTP/2 frames and header compression, without a socket (RFC 9113, RFC 7541).
//!
//! Shared by the client port and the load generator: the encoding of frames ([`frame`]) and header
//! blocks ([`hpack`], [`huffman`]). Streams, flow control and the meaning of requests are left to
//! the users. The encoder covers what gRPC needs (fields as literals, or with the few table entries
//! that the caller tracks); the decoder covers the whole standard.
//!
//! Invalid input never causes a panic. Header blocks are validated here. The caller must check the
//! length and the stream ID of each frame.
//!
//! Read [`frame`] first. The payload of its HEADERS frames is the subject of [`hpack`], whose
//! strings may in turn use the code in [`huffman`].

pub mod frame;
pub mod hpack;
pub mod huffman;
