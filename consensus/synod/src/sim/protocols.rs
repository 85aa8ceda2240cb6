//! What the simulator needs to know about a protocol.

use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::time::Duration;

use synod_core::{Described, Order, Rng};
use synod_sim::any_family::erase;
use synod_sim::families::Simulated;
use synod_sim::family::{Consistency, Disruption, Family, Promise};
use synod_sim::faults::FaultKind;

use super::campaign::{self, Campaign};
use super::report::{Failure, Summary};
use crate::protocol::{MultiPaxos, Paxos, PrimaryBackup, Raft};

/// The faults that show a message which was sent before its record was durable. Among all other
/// kinds, they seldom meet the moment between the two.
const POWER_FAULTS: [FaultKind; 4] =
    [FaultKind::Power, FaultKind::Blackout, FaultKind::CrashPoint, FaultKind::SlowDisk];

/// A protocol that can be simulated. It must deliver in one order, never undo a decision, and serve
/// linearizable reads.
pub trait Simulate: Described + 'static {
    /// The cluster sizes that it supports.
    const NODES: RangeInclusive<u64> = 1..=9;

    /// The options of a run, which may be random.
    fn options(_rng: &mut Rng) -> Self::Options {
        Self::Options::default()
    }

    /// The longest time in which a healthy cluster replies; usually the longest election timeout.
    /// Faults and network delays are scaled to it, and a cluster must recover within 30 times this
    /// time.
    fn timeout(options: &Self::Options) -> Duration;

    /// What `sender` must remember across a crash once it has sent this message, such as a vote or
    /// an acknowledged entry. With this and [`forgot`](Self::forgot), the simulator reports a
    /// message that was sent before its record was durable at the sender's next start, and need not
    /// wait for a lost command.
    fn promise(_message: &Self::Message, _sender: &Self) -> Option<Promise> {
        None
    }

    /// Describes how `replica` has broken its promise; `None` if it has kept it. It is called after
    /// a restart, and whenever the replica makes another promise.
    fn forgot(_promised: &Promise, _replica: &Self) -> Option<String> {
        None
    }

    /// Our protocols override this, because the simulator also checks their logs.
    #[doc(hidden)]
    fn simulate(campaign: &Campaign) -> Result<Summary, Failure> {
        const { assert!(matches!(Self::ORDER, Order::Total), "a state machine needs a total order") };
        campaign::run(erase::<Custom<Self>>(), campaign, &[], &POWER_FAULTS)
    }
}

/// An application's own protocol.
struct Custom<P>(PhantomData<P>);

impl<P: Simulate> Family for Custom<P> {
    type Protocol = P;
    const LEVEL: Consistency = Consistency::Linearizable;

    fn nodes() -> RangeInclusive<u64> {
        P::NODES
    }

    fn options(rng: &mut Rng) -> P::Options {
        P::options(rng)
    }

    fn promise(message: &P::Message, sender: &P) -> Option<Promise> {
        P::promise(message, sender)
    }

    fn forgot(promised: &Promise, replica: &P) -> Option<String> {
        P::forgot(promised, replica)
    }

    fn election_timeout(options: &P::Options) -> Duration {
        P::timeout(options)
    }

    /// Progress in spite of half-connected nodes is more than most protocols promise.
    fn disruption(_: &P::Options) -> Disruption {
        Disruption::Harmful
    }
}

macro_rules! built_in {
    ($($protocol:ident $options:expr;)*) => { $(
        impl Simulate for $protocol {
            fn options(rng: &mut Rng) -> Self::Options {
                Simulated::<Self>::options(rng)
            }

            fn timeout(options: &Self::Options) -> Duration {
                Simulated::<Self>::answer_within(options)
            }

            fn simulate(campaign: &Campaign) -> Result<Summary, Failure> {
                campaign::run(erase::<Simulated<Self>>(), campaign, &$options, &[])
            }
        }
    )* };
}

built_in! {
    Raft [];
    MultiPaxos [];
    Paxos [];
    PrimaryBackup [("replication", "sync")];
}
