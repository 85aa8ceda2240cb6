//! The parts of a call over any transport: metadata, messages, streams, its client, and
//! completions.

pub mod budget;
pub(crate) mod clients;
pub mod completions;
pub mod metadata;
pub(crate) mod origin;
pub mod payload;
pub(crate) mod record;
pub mod session;
pub mod stream;
pub mod wakers;
