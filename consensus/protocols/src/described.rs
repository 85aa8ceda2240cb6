//! The descriptions of all protocols of this crate, for server, simulator and tests.

use synod_core::{Coordinator, Described, Index, Members, NodeId, Order};

use crate::backup::PrimaryBackup;
use crate::causal::Causal;
use crate::multipaxos::MultiPaxos;
use crate::paxos::Paxos;
use crate::pbft::Pbft;
use crate::pow::Pow;
use crate::raft::Raft;

/// Calls another macro with the module and the type of every protocol; the first is the default.
#[macro_export]
macro_rules! each_protocol {
    ($then:ident) => {
        $then! {
            raft: Raft,
            multipaxos: MultiPaxos,
            paxos: Paxos,
            pbft: Pbft,
            backup: PrimaryBackup,
            causal: Causal,
            pow: Pow,
        }
    };
}

/// Describes protocols: module, type, name and summary, and what differs from the trait's defaults.
macro_rules! describe {
    ($($module:ident::$protocol:ident = $name:literal, $about:literal { $($different:tt)* })+) => {$(
        impl Described for $protocol {
            const NAME: &'static str = $name;
            const ABOUT: &'static str = $about;

            $($different)*

            fn set_option(options: &mut Self::Options, name: &str, value: &str) -> bool {
                options.set(name, value)
            }

            fn conflict_of(options: &Self::Options) -> Option<String> {
                options.check().err().map(|error| error.to_string())
            }

            fn mutants() -> Vec<(&'static str, &'static str)> {
                use $crate::$module::Mutant;
                Mutant::ALL.iter().map(|mutant| (mutant.name(), mutant.story().trim())).collect()
            }
        }
    )+};
}

describe! {
    raft::Raft = "raft", "Raft: an elected leader orders everything; the default" {
        fn founding(at: Index, members: Members) -> Option<Vec<Self::Record>> {
            Some(Raft::founding(at, members))
        }

        fn alone(me: NodeId, founders: &Members, records: &[Self::Record]) -> Option<Vec<Self::Record>> {
            Some(Raft::alone(me, founders, records))
        }
    }

    multipaxos::MultiPaxos = "multipaxos",
    "Multi-Paxos: phase 1 once, then a stable leader orders slot by slot" {}

    paxos::Paxos = "paxos",
    "Basic Paxos: no leader, every member proposes; two round trips for each decision" {
        const COORDINATOR: Coordinator = Coordinator::Majority;
        const RECOVERS_LAST: bool = true;
    }

    pbft::Pbft = "pbft",
    "PBFT: tolerates Byzantine faults in fewer than a third of the members; a client still trusts the member it talks to" {
        const CHANGES_MEMBERS: bool = false;
        const RECOVERS_LAST: bool = true;

        /// All replicas beyond a quorum may fail: f of 3f + 1, but for example 2 of 6, where f
        /// is 1.
        fn losses_max(members: usize) -> usize {
            members.saturating_sub((members + Pbft::liars_max(members)) / 2 + 1)
        }

        /// The paper's f: the largest number with 3f + 1 <= `members`.
        fn liars_max(members: usize) -> usize {
            members.saturating_sub(1) / 3
        }
    }

    backup::PrimaryBackup = "primary-backup",
    "primary-backup: the primary orders writes; a write waits for every backup (sync) or for none (async)" {}

    causal::Causal = "causal",
    "causal broadcast: every member accepts writes alone, and all converge once they have received every write" {
        const ORDER: Order = Order::Causal;
        const RECOVERS_LAST: bool = true;
        const COORDINATOR: Coordinator = Coordinator::Anyone;

        /// Each replica accepts writes alone, so all but one may fail.
        fn losses_max(members: usize) -> usize {
            members.saturating_sub(1)
        }
    }

    pow::Pow = "pow",
    "proof of work: no voting; every member mines, and the chain with the most work wins; finality is probabilistic" {
        const COORDINATOR: Coordinator = Coordinator::Anyone;
        const CHANGES_MEMBERS: bool = false;

        /// Each replica mines alone, so all but one may fail.
        fn losses_max(members: usize) -> usize {
            members.saturating_sub(1)
        }

        /// Invalid blocks are detected, with any number of liars. But liars mine, too, so they must
        /// have less than half of the hash rate.
        fn liars_max(members: usize) -> usize {
            members.saturating_sub(1) / 2
        }
    }
}
