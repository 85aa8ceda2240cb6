//! The messages and log records of Ben-Or's protocol.

use synod_core::wire::bounded;
use synod_core::{Wire, wire_enum};

/// The messages of Ben-Or's protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Phase 1: the sender's value in this round.
    Report {
        /// The round.
        round: u64,
        /// Its value.
        value: bool,
    },
    /// Phase 2: the value that more than half reported to the sender, if there was one.
    Propose {
        /// The round.
        round: u64,
        /// The value, or `None` if there was no such majority.
        value: Option<bool>,
    },
    /// The sender knows the decision, and has stopped voting.
    Decided {
        /// The decided value.
        value: bool,
    },
    /// The sender waits in this round, and asks for the receiver's votes in it.
    Missing {
        /// The round.
        round: u64,
    },
}

/// A log record. Each vote is recorded before it is sent, so that a crash cannot change it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// This replica's vote in phase 1.
    Reported {
        /// The round.
        round: u64,
        /// The reported value.
        value: bool,
    },
    /// This replica's vote in phase 2.
    Proposed {
        /// The round.
        round: u64,
        /// The proposed value, if there was one.
        value: Option<bool>,
    },
    /// This replica knows the decision.
    Decided {
        /// The decided value.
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

// Checks at compile time that messages have an encoding.
const _: () = {
    const fn is_wire<T: Wire>() {}
    is_wire::<Message>();
};
