//! What a [`search`](super::search) is given, and what it finds.

use crate::history::Time;
use crate::model::Model;
use crate::verdict::Limit;

/// An operation, as the search needs it.
pub struct Entry<'a, M: Model> {
    /// What was asked.
    pub call: &'a M::Call,
    /// What was answered; `None` for an unknown outcome.
    pub reply: Option<&'a M::Reply>,
    /// When it was called.
    pub invoked: Time,
    /// When it was answered; [`NEVER`](crate::history::NEVER) for an unknown outcome, which need
    /// not take effect at all.
    pub completed: Time,
}

/// What the search found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    /// An order of entries (indexes) that explains the history.
    Linearization(Vec<u32>),
    /// There is none. `stuck`: the completion that no order gets past; `open`: the entries open
    /// then, `stuck` included.
    None {
        /// The entry whose completion could not be passed.
        stuck: u32,
        /// The entries open at that moment.
        open: Vec<u32>,
        /// The longest order found before it.
        longest: Vec<u32>,
    },
    /// The budget ran out, with at best this many completions passed.
    Exhausted {
        /// Which.
        limit: Limit,
        /// Completions passed at best.
        passed: usize,
        /// All completions.
        all: usize,
    },
}
