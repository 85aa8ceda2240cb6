//! How the network and the name server treat the machines at present.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;

use super::{LOOKUP, ROUND_TRIP};

/// The state of the network between machines. The default is a fast network without faults.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Conditions {
    /// The round trip between any two machines, in milliseconds.
    pub round_trip_ms: u32,
    /// How long the name server takes for each answer, in milliseconds.
    pub lookup_ms: u32,
    /// Whether the first address of each name drops all packets.
    pub has_dead_addresses: bool,
    /// The members whose machines drop all packets of other machines, as a dead one in a cloud does.
    pub silent: BTreeSet<usize>,
    /// The members whose machines do not even answer ARP, as a dead one on the same LAN.
    pub unplugged: BTreeSet<usize>,
    /// Whether the name server ignores all queries.
    pub is_name_server_down: bool,
    /// The host names that do not lead to their own machines.
    pub names: BTreeMap<String, NameFault>,
}

/// What the name server answers for a name, in place of its machine's address.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NameFault {
    /// The name does not exist (NXDOMAIN).
    Missing,
    /// The server has failed (SERVFAIL).
    Failing,
    /// The address of the machine with this other name.
    LeadsTo(String),
}

impl Conditions {
    /// The conditions of the slow profile.
    #[must_use]
    pub fn slow() -> Conditions {
        Conditions {
            round_trip_ms: ROUND_TRIP.as_millis() as u32,
            lookup_ms: LOOKUP.as_millis() as u32,
            has_dead_addresses: true,
            ..Conditions::default()
        }
    }

    pub(super) fn one_way(&self) -> Duration {
        Duration::from_millis(self.round_trip_ms.into()) / 2
    }
}
