//! The client port: the etcd v3 API over gRPC and JSON, for any replica.
//!
//! [`backend::Backend`] is the interface to the replica. A call passes through these modules from
//! top to bottom; each one uses only those below it.
//!
//! | module | what |
//! |---|---|
//! | [`listener`] | connections: HTTP/2 or HTTP/1.1, with their limits |
//! | [`tls`] | TLS for those connections |
//! | `websocket` | streams of the JSON gateway over WebSocket |
//! | `http2` | an HTTP/2 connection and its streams |
//! | [`http`] | routes: gRPC, the JSON gateway, health and metrics pages |
//! | [`grpc`] | gRPC's framing and metadata |
//! | [`service`] | the handler of each RPC |
//! | `convert` | conversion between etcd's messages and the store's operations |
//! | [`backend`] | the interface to the replica |
//! | [`call`] | the parts of a call, over any transport |
//! | [`fairness`] | sharing capacity under overload |
//! | [`contract`] | the guarantees of a protocol, and the errors for the rest |
//! | [`intercept`] | the demo's hook for recording and forging responses |
//! | [`spans`] | distributed tracing |
//! | [`metrics`], [`status`], [`values`], `background` | metrics, gRPC status, parsing of flags, background threads |

pub mod auth;
pub mod backend;
pub mod background;
pub mod body;
pub mod call;
pub mod contract;
pub mod convert;
pub mod fairness;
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
pub mod status;
pub mod tls;
pub mod values;
mod websocket;
pub use synod_net::unlabelled;
