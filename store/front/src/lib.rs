//! The client port: the etcd v3 API over gRPC and JSON, for any replica.
//!
//! This crate turns bytes from a socket into reads of the store and proposals to the replica. It
//! knows nothing of consensus. Existing etcd clients must work unchanged, so many rules exist only
//! because etcd has them; the comments say "as in etcd" there.
//!
//! All connections share one thread, the *event loop*, with the consensus protocol. That explains
//! most of the other rules: long work moves to [`background`] threads, and no client may hold
//! unlimited memory or time.
//!
//! # Reading order
//!
//! 1. `backend.rs`: what the port needs from a replica.
//! 2. `service/mod.rs`, then `kv.rs`, `levels.rs` and `watch.rs` beside it: what a call means.
//! 3. `listener.rs`, `http/mod.rs` and `grpc/mod.rs`: how a request reaches its handler. This is
//!    the *general path*, which can serve every request.
//! 4. `http2/mod.rs` and `service/short.rs`: the *fast path*, on which the most frequent calls get
//!    the same responses at a lower cost.
//! 5. `fairness/mod.rs` and `service/room.rs`: what happens under overload.
//!
//! # Modules
//!
//! A call passes through these modules from top to bottom.
//!
//! | module | what |
//! |---|---|
//! | [`listener`] | connections: HTTP/2 or HTTP/1.1, with their limits |
//! | [`tls`] | TLS for those connections |
//! | `websocket` | streams of the JSON gateway over WebSocket |
//! | `http2` | an HTTP/2 connection and its streams |
//! | [`http`] | routes: gRPC, the JSON gateway, health and metrics pages |
//! | [`grpc`] | gRPC's framing and metadata |
//! | [`body`] | response bodies, which also run the handlers of streams |
//! | [`service`] | the handler of each RPC |
//! | [`auth`] | password hashes and JSON Web Tokens |
//! | [`audit`] | the log's lines for changes of access and of much data; `deletions` limits their number |
//! | `convert` | conversion between etcd's messages and the store's operations |
//! | [`backend`] | the interface to the replica |
//! | [`call`] | the parts of a call, over any transport |
//! | [`fairness`] | sharing capacity under overload |
//! | [`contract`] | the guarantees of a protocol, and the errors for the rest |
//! | [`diagnosis`] | the rules for what is wrong with a cluster |
//! | [`intercept`] | the demo's hook for recording and forging responses |
//! | [`spans`] | distributed tracing |
//! | [`metrics`], [`status`], [`flag_values`], `background` | metrics, gRPC status, parsing of flags, background threads |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

pub mod audit;
pub mod auth;
pub mod backend;
pub mod background;
pub mod body;
pub mod call;
pub mod contract;
pub mod convert;
mod deletions;
pub mod diagnosis;
pub mod fairness;
pub mod flag_values;
pub mod fuzzing;
pub mod grpc;
pub mod http;
mod http2;
pub mod intercept;
pub mod listener;
pub mod metrics;
pub mod options;
pub mod outcome;
pub mod service;
pub mod spans;
mod stalled;
pub mod status;
pub mod tls;
mod websocket;
pub use synod_net::unlabelled;
