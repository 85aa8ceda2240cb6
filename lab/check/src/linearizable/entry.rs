//! The input and the result of a [`search`](super::search), which names entries by their indexes.

use crate::history::Time;
use crate::model::Model;
use crate::verdict::Limit;

/// An operation that took effect, or may have. Leave out operations that are known to have failed:
/// an entry without a reply counts as one of unknown outcome, and the search may give it an effect.
pub(crate) struct Entry<'a, M: Model> {
    /// The client's request.
    pub(crate) call: &'a M::Call,
    /// The reply that the model must be able to give; `None` for an unknown outcome.
    pub(crate) reply: Option<&'a M::Reply>,
    /// The time of the request. The operation cannot take effect earlier.
    pub(crate) invoked: Time,
    /// The time of the reply. It is [`NEVER`](crate::history::NEVER) for an unknown outcome: such
    /// an operation may take effect at any later time, or not at all.
    pub(crate) completed: Time,
}

/// The result of a search for a linearization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// An order that respects real time and explains every reply. It has all entries that
    /// completed. It may lack entries of unknown outcome, because those need not have happened.
    Linearization(Vec<u32>),
    /// There is no linearization.
    None {
        /// An entry whose completion no order gets past, usually the first. Its own reply may be correct: for
        /// some models the search abandons an order as soon as a later read has become impossible.
        stuck: u32,
        /// The answered entries that are in progress at that completion, including `stuck`.
        open: Vec<u32>,
        /// An order that gets past all earlier completions.
        longest: Vec<u32>,
    },
    /// The search reached a limit before it could decide.
    Exhausted {
        /// The limit that was reached.
        limit: Limit,
        /// The greatest number of completions that any order got past.
        passed: usize,
        /// The number of entries that complete.
        all: usize,
    },
}
