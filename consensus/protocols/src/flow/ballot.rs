//! Ballots of protocols that agree in two phases.

use synod_core::wire::bounded;
use synod_core::{NodeId, wire_struct};

use crate::shown::shown;

/// The number of an attempt to decide. Ballots are totally ordered, and each belongs to the one
/// replica that may propose in it, so a ballot never has two proposers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ballot {
    /// The round, which is compared first.
    pub round: u64,
    /// The replica that owns the ballot. The default ballot has the unused ID zero, and is below
    /// all real ballots.
    pub node: NodeId,
}

shown!(Ballot = "b{}.{:?}", round, node);
wire_struct!(Ballot { round in bounded, node });
