//! The parts of a call over any transport: metadata, messages, streams, admission, and completions.

pub mod admission;
pub mod budget;
pub mod completions;
pub mod metadata;
pub mod payload;
pub mod session;
pub mod stream;
pub mod wakers;
