//! The ways to agree on who sells a seat, right ones and wrong ones.

use serde::Serialize;

/// How sellers see to it that no seat is sold twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// Each cinema has one of two replicas, and every sale needs both.
    AskTheOther,
    /// Three replicas elsewhere; a sale compares what it takes down.
    ThirdParty,
    /// Own hours only, and each sale compares.
    Hours,
    /// A lock with an end, and each sale compares.
    FencedLock,
    /// Own hours only, by clocks that drift, and nothing else.
    HoursAlone,
    /// A lock with an end, and nothing else.
    LockAlone,
    /// What the nearest replica says is left, less one.
    WeakRead,
}

impl Way {
    /// All of them, the right ones first.
    pub const ALL: [Way; 7] = [
        Way::AskTheOther,
        Way::ThirdParty,
        Way::Hours,
        Way::FencedLock,
        Way::HoursAlone,
        Way::LockAlone,
        Way::WeakRead,
    ];

    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Way::AskTheOther => "ask-the-other",
            Way::ThirdParty => "third-party",
            Way::Hours => "hours",
            Way::FencedLock => "fenced-lock",
            Way::HoursAlone => "hours-alone",
            Way::LockAlone => "lock-alone",
            Way::WeakRead => "weak-read",
        }
    }

    /// One line for people.
    #[must_use]
    pub fn story(self) -> &'static str {
        match self {
            Way::AskTheOther => {
                "ask the other cinema before each sale: two replicas, and both must agree"
            }
            Way::ThirdParty => "a third party keeps the tickets: each sale is a compare-and-swap",
            Way::Hours => "take turns by odd and even hours, with compare-and-swap",
            Way::FencedLock => "a lock that expires, with compare-and-swap",
            Way::HoursAlone => {
                "take turns by drifting clocks, one seller each, without compare-and-swap"
            }
            Way::LockAlone => "a lock that expires, without compare-and-swap",
            Way::WeakRead => "read the nearest replica, then write the decremented count",
        }
    }

    /// Whether no seat may ever be sold twice.
    #[must_use]
    pub fn is_right(self) -> bool {
        matches!(self, Way::AskTheOther | Way::ThirdParty | Way::Hours | Way::FencedLock)
    }

    /// How many replicas hold the tickets.
    #[must_use]
    pub fn replicas(self) -> u64 {
        if self == Way::AskTheOther { 2 } else { 3 }
    }
}
