//! A gRPC client for the etcd v3 API, built on `h2`.
//!
//! It never retries: after a lost connection it is unknown whether a write was executed, and only
//! the caller can decide what to do then.
//!
//! | file | what |
//! |---|---|
//! | `address` | [`ServerAddress`]: a TCP port or a Unix socket |
//! | `client` | [`Client`]: unary and streaming calls on one connection |
//! | `response` | reads the messages and the status of a response |
//! | `error` | [`CallError`], and the server errors that callers act on |
//! | `transport`, `tls` | opens sockets, with TLS for the registered endpoints |
//! | `keep_alive` | detects dead and frozen servers |
//! | `login` | the users of this process, and their tokens |

mod address;
mod client;
mod error;
mod keep_alive;
pub mod login;
mod response;
pub mod tls;
pub mod transport;

pub use address::ServerAddress;
pub use client::Client;
pub use error::{CallError, is_no_quorum, is_token_refusal};
pub use keep_alive::set_keep_alive;
