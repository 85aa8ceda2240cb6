//! The gRPC client against a server on loopback.

mod calls;
