//! The client port on a real loopback listener, with a single store behind it.
//!
//! These tests cover framing, conversion, errors, streams and abuse; replication has its own tests.

#![allow(clippy::disallowed_methods, reason = "tests may block")]

mod abuse;
mod calls;
mod client;
mod deadlines;
mod fake;
mod gateway;
mod gzip;
mod levels;
mod lines;
mod metrics;
mod paths;
mod users;
mod waiting;
mod watching;
mod websocket;
