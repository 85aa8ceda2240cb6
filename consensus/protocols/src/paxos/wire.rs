//! The encoding of Paxos' messages and records.

use synod_core::wire::{self, Reader, bounded};
use synod_core::{WireError, wire_enum, wire_struct};

use super::message::{Ballot, Configurations, Message, Proposal, Record, Value};

/// The longest list of configurations that is decoded. A correct list is much shorter: the
/// configuration in force, and at most one for each slot of the window of `ALPHA` slots.
const CONFIGURATIONS_MAX: u64 = 256;

fn configurations(from: &mut Reader) -> Result<Configurations, WireError> {
    wire::list(from, "configurations", CONFIGURATIONS_MAX)
}

wire_struct!(Ballot { round in bounded, node, life in bounded });
wire_enum!(Value { 0 Batch(batch), 1 Members { after, members } });
wire_struct!(Proposal { ballot, value });

wire_enum!(Message {
    1 Prepare { slot, ballot },
    2 Promise { slot, ballot, accepted },
    3 Accept { slot, ballot, value },
    4 Accepted { slot, ballot },
    5 Refused { slot, ballot, promised },
    6 Chosen { slot, ballot },
    7 Have { decided },
    8 Learn { after },
    9 Known { first, values, decided },
    10 InstallSnapshot { at, configurations in configurations },
});

wire_enum!(Record {
    1 Life(life in bounded),
    2 Promised { slot, ballot },
    3 Accepted { slot, ballot, value },
    4 Chosen { slot },
    5 Learned { slot, value },
    6 Base { at, floor, configurations in configurations },
});
