//! Puts operations and common violations into words. The checkers use it for their evidence.
//!
//! A *pattern* is a common way to be wrong that has a sentence of its own, such as a stale read. A
//! checker supplies *suspects*: a few operations that take part in a contradiction.
//!
//! - `sentence` finds the wrong operation in a violation of linearizability, with the patterns of
//!   `register` and `set`. For weaker levels, `causal` does.
//! - `words` puts operations, keys and values into words.

pub(crate) mod causal;
mod description;
mod register;
pub(crate) mod sentence;
mod set;
pub mod words;
