//! Conversion between protobuf messages and the store's types.

pub mod reply;
pub mod request;
