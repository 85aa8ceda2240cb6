//! The oracles: safety properties that hold under any faults, and liveness once enough replicas are
//! healthy.
//!
//! The oracles have a global view, unlike any replica: the submitted commands, the commands applied
//! by every replica at each position, all leaders, and every log. They check:
//!
//! | property | here |
//! |---|---|
//! | agreement | no two replicas apply different commands at one position: the *ledger* ([`Ledger`]) |
//! | validity, integrity | only commands that a client submitted, unchanged, at most once, and never a refused one |
//! | state-machine safety | the chain of digests is the same after the same number of commands, on every replica, also after a snapshot |
//! | durability | the ledger survives every crash: a command that was applied anywhere keeps its position for ever |
//! | promises are kept | a replica's promises still hold after a crash, and whenever it makes another one: [`Family::forgot`](crate::family::Family::forgot) |
//! | one leader per term, log matching, leader completeness | [`leaders`] (Raft, figure 3) |
//! | the promised consistency level | the clients' records: [`Subject::judge`](crate::subject::Subject::judge) |
//! | membership | a removed member never returns, and is told; every member has an address of its own |
//! | bounded memory | a member queues only so much for its disk |
//! | a member catches up; a leader outlasts a short pause | the trials of [`world`](crate::world) |
//! | the grant is exclusive; one member of a pair continues | the witness and its trials in [`world`](crate::world) |
//! | termination | the liveness phase of [`world`](crate::world) |

pub mod leaders;
pub mod ledger;

use synod_core::Time;

pub use leaders::Leaders;
pub use ledger::Ledger;

/// The result for a history that shows no violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judged {
    /// The consistency level holds.
    Holds,
    /// The checker's budget was exhausted.
    Unknown,
}

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The property.
    pub property: &'static str,
    /// The evidence.
    pub what: String,
    /// The time.
    pub at: Time,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} is violated at {:?}: {}", self.property, self.at, self.what)
    }
}
