//! The options for reading an input: its format, its model and what else it may not say itself.
//!
//! Every option can be left out, and is then inferred from the input.

use super::function::Mapping;
use crate::history::{Datum, ModelKind};

/// How many operations one input may hold. A history is kept in memory, so a longer input is
/// refused with an error.
pub const OPERATIONS_MAX: usize = 50_000_000;

/// A format of histories. The [table of formats](super) has an example of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Invocations and completions as EDN maps, as Jepsen, Knossos and Elle write them.
    Edn,
    /// The same invocations and completions as JSON objects.
    Events,
    /// Jepsen's text log or `history.txt`, with one invocation or completion in each line.
    JepsenLog,
    /// Synod's own JSON lines, with one whole operation in each line.
    Synod,
    /// JSON objects with a whole history each.
    Cases,
    /// The files `operations.json` and `watch.json` of etcd's robustness tests.
    Robustness,
    /// dbcop's sessions of transactions, as JSON or text. A session is one client's sequence of
    /// transactions, without times.
    Dbcop,
    /// The same in the text of PolySI, Plume and IsoVista.
    Plume,
    /// A line for each process, such as `P1: w(x,1)`.
    Textbook,
}

crate::names::named! {
    /// Every format with the name that `--format` uses.
    Format: Edn = "edn", Events = "events", JepsenLog = "jepsen-log", Synod = "synod",
        Cases = "cases", Robustness = "robustness", Dbcop = "dbcop", Plume = "plume",
        Textbook = "textbook",
}

/// What the user knows about an input that it does not contain itself.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The format. With `None` it is detected from the content.
    pub format: Option<Format>,
    /// The model. With `None` it is the one that the input names, or that fits its operations.
    pub model: Option<ModelKind>,
    /// The initial value of every key. With `None` it is the one that the input names. If the input
    /// names none, it is nil, or 0 for registers whose reads show that they start with 0.
    pub initial: Option<Datum>,
}

/// The meaning of a pair `[a b]` as the value of an operation. Jepsen has no field for the key, and
/// writes `[key value]` instead. So `:write [7 1]` may write 1 to the key 7, or the pair `[7 1]` to
/// the only register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// The value b of the key a: one object for each key.
    Each,
    /// A value by itself: all operations are about one object.
    One,
}

/// Everything that a format's parser needs besides the text.
pub(super) struct ReadPlan<'a> {
    /// The name of the format, for errors.
    pub(super) format: &'static str,
    pub(super) options: &'a Options,
    /// The user's choice of what a pair means. With `None` it is inferred.
    pub(super) keys: Option<Keys>,
    /// The user's names for operations, such as `store` for `write`.
    pub(super) mapping: &'a Mapping,
    /// See [`Reader::threads`](super::Reader::threads).
    pub(super) threads: Option<usize>,
}
