//! The experiments, at small sizes.

mod tickets;
