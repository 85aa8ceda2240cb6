//! What is known of an input besides its text: its format, its model and the like.

use super::function::Mapping;
use crate::history::{Datum, ModelKind};

/// How many operations one input may hold.
pub const OPERATIONS_MAX: usize = 50_000_000;

/// A format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Event maps in EDN.
    Edn,
    /// Event objects in JSON.
    Events,
    /// Jepsen's text log.
    JepsenLog,
    /// Our JSON lines.
    Synod,
    /// Small whole histories: as JSON objects, or as textbooks write them.
    Cases,
    /// etcd robustness' reports.
    Robustness,
    /// Sessions of transactions without times: dbcop's JSON and text, and the text of PolySI and
    /// Plume.
    Dbcop,
}

crate::names::named! {
    /// Every format with the name that `--format` uses.
    Format: Edn = "edn", Events = "events", JepsenLog = "jepsen-log", Synod = "synod", Cases = "cases",
        Robustness = "robustness", Dbcop = "dbcop",
}

/// What the user knows about an input that it does not contain itself.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The format, instead of telling it by content.
    pub format: Option<Format>,
    /// The model, instead of telling it by the operations.
    pub model: Option<ModelKind>,
    /// The initial value, instead of assuming one.
    pub initial: Option<Datum>,
}

/// The meaning of a pair `[a b]`, if the history does not show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// The value b of the key a: one object for each key.
    Each,
    /// A value by itself: all operations are about one object.
    One,
}

/// How an input is to be read.
pub(super) struct ReadPlan<'a> {
    pub(super) format: &'static str,
    pub(super) options: &'a Options,
    pub(super) keys: Option<Keys>,
    pub(super) mapping: &'a Mapping,
}
