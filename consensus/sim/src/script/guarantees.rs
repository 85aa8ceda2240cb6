//! The safety properties that a protocol guarantees with a script's options. The
//! [oracle](super::oracle) checks only these.

use synod_core::{AnyOptions, AnyProtocol, Order, Role};

use crate::any_family::AnyFamily;
use crate::family::Finality;

/// What a protocol guarantees, and how the oracle inspects one of its replicas.
pub(super) struct Guarantees {
    /// All replicas apply the same entry at each position, and never undo it.
    pub(super) agreement: bool,
    /// A replica restarts with every command that it had applied. With a total order a replica may
    /// instead learn decisions again from its peers, and `agreement` detects a lost one.
    pub(super) local_durability: bool,
    /// A read sees every command that was applied before the read was requested.
    pub(super) linearizable_reads: bool,
    /// A primary decides alone, so it must stop before its successor starts.
    pub(super) fencing: bool,
    /// The number of replicas that may lie or lose their disk without voiding these guarantees.
    pub(super) faulty_max: usize,
    /// Describes how to inspect a replica. `None` if only the order of the protocol is known.
    family: Option<&'static dyn AnyFamily>,
}

impl Guarantees {
    /// The guarantees of a protocol of which only the order is known.
    pub(super) fn of_order(order: Order) -> Self {
        Guarantees {
            agreement: order == Order::Total,
            local_durability: false,
            linearizable_reads: order == Order::Total,
            fencing: false,
            faulty_max: 0,
            family: None,
        }
    }

    /// The guarantees of a protocol that the simulator knows, with these options and this number of
    /// voters.
    pub(super) fn of_family(
        family: &'static dyn AnyFamily,
        options: &AnyOptions,
        voters: usize,
    ) -> Self {
        let finality = family.finality(options);
        let is_final = finality == Finality::Certain;
        Guarantees {
            agreement: is_final && family.script_order() == Order::Total,
            local_durability: is_final && family.script_order() == Order::Causal,
            linearizable_reads: family.serves_only_linearizable_reads(options),
            fencing: finality == Finality::Revocable,
            faulty_max: family.protocol().properties.liars_max(voters),
            family: Some(family),
        }
    }

    /// Returns the term in which a replica is the leader; `None` if it is not the leader, or the
    /// protocol's family is unknown.
    pub(super) fn leader_term(&self, protocol: &dyn AnyProtocol) -> Option<u64> {
        // The status cannot replace the family here, because its term may have several leaders:
        // Multi-Paxos reports only a ballot's round.
        match self.family?.role_and_term(protocol) {
            (Role::Leader | Role::Primary, term) => Some(term),
            _ => None,
        }
    }

    /// Returns the protocol's name for a term, such as `view 3`.
    pub(super) fn term_name(&self, term: u64) -> String {
        match self.family {
            Some(family) => family.term_names()(term),
            None => format!("term {term}"),
        }
    }

    /// Checks the invariants that a replica can verify alone.
    pub(super) fn examine(&self, protocol: &dyn AnyProtocol) -> Result<(), String> {
        self.family.map_or(Ok(()), |family| family.examine(protocol))
    }
}
