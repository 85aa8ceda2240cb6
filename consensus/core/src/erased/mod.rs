//! A protocol behind an interface that does not name its type.
//!
//! A protocol is written against [`Protocol`](crate::Protocol), with its own types of messages,
//! records and options. Code that is generic over that trait is compiled again for every protocol.
//! The replica, the node and the simulator therefore use this module, and are compiled once:
//!
//! | typed | erased |
//! |---|---|
//! | the type `P`, with its constants and associated functions | [`ProtocolType`] |
//! | a value of `P`, with its [`Output`](crate::Output) | [`AnyProtocol`] |
//! | `P::Message`, `P::Record`, `P::Options` | [`AnyMessage`], [`AnyRecord`], [`AnyOptions`] |
//!
//! The price is one allocation for each message and record. Both carry whole batches, so the price
//! for each command falls as the load grows.
//!
//! Invariant: a value is only given to the protocol that created or decoded it. A value of another
//! protocol is a bug, and causes a panic. No peer or file can cause that panic, because their bytes
//! are decoded by the receiver's own [`ProtocolType`].

mod instance;
mod protocol_type;
mod values;

pub use self::instance::{AnyProtocol, Lanes};
pub use self::protocol_type::{AnyRepairable, ProtocolType};
pub use self::values::{AnyMessage, AnyOptions, AnyRecord, MessageDecoder};
