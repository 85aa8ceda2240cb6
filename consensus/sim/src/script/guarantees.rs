//! The safety properties that a protocol guarantees with a script's options. The
//! [oracle](super::oracle) checks only these.

use synod_core::{Described, Order, Protocol, Role};

use crate::family::{Family, Finality};

/// What a protocol guarantees, and how the oracle inspects one of its replicas.
pub(super) struct Guarantees<P: Protocol> {
    /// All replicas apply the same at each position, and never undo it.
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
    /// The term in which a replica is the leader, if it is one.
    pub(super) leader_term: fn(&P) -> Option<u64>,
    /// The protocol's name for a term, such as `view 3`.
    pub(super) term_name: fn(u64) -> String,
    /// Checks the invariants that a replica can verify alone.
    pub(super) examine: fn(&P) -> Result<(), String>,
}

impl<P: Protocol> Guarantees<P> {
    /// The guarantees of a protocol of which only the order is known.
    pub(super) fn of_order(order: Order) -> Self {
        Guarantees {
            agreement: order == Order::Total,
            local_durability: false,
            linearizable_reads: order == Order::Total,
            fencing: false,
            faulty_max: 0,
            // The term in a protocol's status may have several leaders: Multi-Paxos reports only a
            // ballot's round.
            leader_term: |_| None,
            term_name: |term| format!("term {term}"),
            examine: |_| Ok(()),
        }
    }

    /// The guarantees of a protocol that the simulator knows, with these options and this number of
    /// voters.
    pub(super) fn of_family<F: Family<Protocol = P>>(options: &P::Options, voters: usize) -> Self
    where
        P: Described,
    {
        let finality = F::finality(options);
        let is_final = finality == Finality::Certain;
        Guarantees {
            agreement: is_final && F::SCRIPTS == Order::Total,
            local_durability: is_final && F::SCRIPTS == Order::Causal,
            linearizable_reads: F::serves_only_linearizable_reads(options),
            fencing: finality == Finality::Revocable,
            faulty_max: P::liars_max(voters),
            leader_term: |protocol| match F::role_and_term(protocol) {
                (Role::Leader | Role::Primary, term) => Some(term),
                _ => None,
            },
            term_name: F::term,
            examine: F::examine,
        }
    }
}
