//! The scenarios and their triggers. `faults` has their steps.

use crate::rules::{Activity, Rule};

/// What happens to the program in one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Scenario {
    /// Nothing fails; shows which requests the program sends
    NoFault,
    /// The connection breaks, and breaks again before the resumed watch gets its missed events
    Reconnect,
    /// The connection breaks, and the history is compacted meanwhile
    Compaction,
    /// Keep-alives are held until the lease ends
    LeaseExpiry,
    /// A write is applied, and its client gets a timeout
    WriteTimeout,
    /// The client's member is cut off from the other two, and its watch falls silent
    Partition,
    /// The login's token expires, and the connection breaks; --setup must enable authentication
    TokenExpiry,
}

impl Scenario {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Scenario::NoFault => "no-fault",
            Scenario::Reconnect => "reconnect",
            Scenario::Compaction => "compaction",
            Scenario::LeaseExpiry => "lease-expiry",
            Scenario::WriteTimeout => "write-timeout",
            Scenario::Partition => "partition",
            Scenario::TokenExpiry => "token-expiry",
        }
    }

    /// The scenario that is meant to show a breach of the rule.
    pub(crate) fn testing(rule: Rule) -> Scenario {
        match rule {
            Rule::DeadWatch => Scenario::Compaction,
            Rule::WatchGap => Scenario::Reconnect,
            Rule::DeadLease | Rule::LostKey => Scenario::LeaseExpiry,
            Rule::DeadToken => Scenario::TokenExpiry,
            Rule::DoubleWrite => Scenario::WriteTimeout,
            Rule::SilentWatch => Scenario::Partition,
        }
    }

    /// What the scenario waits for, as a noun.
    pub(crate) fn trigger(self) -> &'static str {
        match self {
            Scenario::NoFault => "request",
            Scenario::Reconnect | Scenario::Compaction | Scenario::Partition => "open watch",
            Scenario::LeaseExpiry => "renewed lease",
            Scenario::WriteTimeout => "write",
            Scenario::TokenExpiry => "successful login",
        }
    }

    /// Whether a program with this activity may send the trigger.
    pub(crate) fn applies_to(self, activity: &Activity) -> bool {
        match self {
            Scenario::NoFault => activity.has_called,
            Scenario::Reconnect | Scenario::Compaction | Scenario::Partition => {
                activity.created_watches > 0
            }
            Scenario::LeaseExpiry => activity.longest_ttl.is_some(),
            Scenario::WriteTimeout => activity.riskiest_write.is_some(),
            Scenario::TokenExpiry => activity.has_logged_in,
        }
    }
}
