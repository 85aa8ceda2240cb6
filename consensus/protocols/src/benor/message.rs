//! What replicas say to one another, and what their disks hold.

use synod_core::wire::bounded;
use synod_core::{Wire, wire_enum};

/// What replicas say; the names are those of the two phases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Phase 1: the sender's value in this round.
    Report {
        /// Which round.
        round: u64,
        /// Its value.
        value: bool,
    },
    /// Phase 2: the value that more than half reported to the sender, if there was one.
    Propose {
        /// Which round.
        round: u64,
        /// The value; none: there was no such majority.
        value: Option<bool>,
    },
    /// It is over.
    Decided {
        /// What was decided.
        value: bool,
    },
    /// The sender waits in this round: what did you say there?
    Missing {
        /// Which round.
        round: u64,
    },
}

/// What must survive a crash: all that was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// It reported.
    Reported {
        /// In which round.
        round: u64,
        /// What.
        value: bool,
    },
    /// It proposed.
    Proposed {
        /// In which round.
        round: u64,
        /// What, if anything.
        value: Option<bool>,
    },
    /// It knows the decision.
    Decided {
        /// Which.
        value: bool,
    },
}

wire_enum!(Message {
    1 Report { round in bounded, value },
    2 Propose { round in bounded, value },
    3 Decided { value },
    4 Missing { round in bounded },
});

wire_enum!(Record {
    1 Reported { round in bounded, value },
    2 Proposed { round in bounded, value },
    3 Decided { value },
});

const _: () = {
    const fn is_wire<T: Wire>() {}
    is_wire::<Message>();
};
