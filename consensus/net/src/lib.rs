//! The network layer: connections between members, and the listeners, addresses and TLS ports below
//! them.
//!
//! | item | what |
//! |---|---|
//! | [`Transport`] | framed, checksummed connections to all peers; [`Inbound`] receives from them |
//! | [`PeerTls`], [`PeerSecurity`] | the TLS settings between members, and their opened certificates |
//! | [`Address`], [`Listener`], `TlsPort` | URLs, listening sockets, and TLS handshakes on them |
//! | [`Supplier`] | connections that an application supplies in place of sockets |
//! | [`connect`] | the one connector: lookups, racing addresses, and time limits |
//! | [`http`] | an HTTP/1.1 client |
//! | [`browser`] | requests from the pages of other sites |
//! | [`descriptors`] | how many connections each kind of port may have |
//! | [`threads`] | starting and joining threads without a panic or an endless wait |
//! | [`Histogram`], [`Throttle`], [`priority`] | latency metrics, rate-limited logging, and thread priority |

#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod address;
pub mod browser;
pub mod connect;
pub mod descriptors;
mod histogram;
pub mod http;
mod listener;
pub mod metrics_page;
pub mod priority;
pub mod threads;
mod throttle;
#[cfg(feature = "any-tls")]
mod tls_port;
#[cfg(feature = "any-tls")]
mod tls_settings;
mod transport;

pub use address::{Address, ConfigError, Place, Scheme};
pub use histogram::Histogram;
pub use listener::{Accepted, Listener, listen, listen_unix};
pub use throttle::Throttle;
#[cfg(feature = "any-tls")]
pub use tls_port::TlsPort;
#[cfg(feature = "any-tls")]
pub use tls_settings::{Certificate, PeerTls, PortTls};
#[cfg(not(feature = "any-tls"))]
pub use transport::PeerTls;
pub use transport::{
    ByteStream, Channel, DialFuture, FRAME_BYTES_MAX, Identity, Inbound, Introduction,
    MEMBERSHIP_PATH, PageFuture, PeerListener, PeerNumbers, PeerSecurity, PreparedMessage,
    SuppliedStream, Supplier, Transport, page_caller,
};

/// What a TLS port answers to plain text. Peers of other releases compare it, so it never changes.
const PLAIN_TEXT_REFUSAL: &str = "this port speaks TLS: use https://";
