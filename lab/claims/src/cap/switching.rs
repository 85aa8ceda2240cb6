//! Two networks between simulated members, of which the first is partitioned.
//!
//! The simulator has one link for each direction between two members. Here that link stays cut
//! until the sender's [`RouteTable`], the one that real members use, moves it to the second
//! network. The probes and the new connection are modelled; `synod experiment cap --real` runs them
//! on sockets.

use std::time::Duration;

use synod_core::{NodeId, Time};
use synod_node::RouteTable;

use crate::lab::World;

/// The round trip of a probe, as in the laboratory's calm network.
const ROUND_TRIP: Duration = Duration::from_millis(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Network {
    Partitioned,
    Intact,
}

/// One direction between two members that still uses the partitioned network.
struct CutLink {
    from: NodeId,
    to: NodeId,
    routes: RouteTable<Network>,
    /// Whether the sender is connecting over the other network, which takes until the next round of
    /// probes.
    is_connecting: bool,
}

/// The members' probes, from the start of the partition.
pub(super) struct Switching {
    links: Vec<CutLink>,
    next_round: Time,
    /// The number of links that have moved to the second network.
    pub(super) switches: u64,
}

impl Switching {
    /// Begins to probe these links, which have just been cut.
    pub(super) fn new(cuts: &[(NodeId, NodeId)], heartbeat: Duration, now: Time) -> Switching {
        let link = |&(from, to): &(NodeId, NodeId)| {
            let mut routes = RouteTable::new(heartbeat);
            routes.set_routes(&[Network::Partitioned, Network::Intact]);
            routes.on_answer(&Network::Partitioned, now - ROUND_TRIP, now);
            CutLink { from, to, routes, is_connecting: false }
        };
        Switching { links: cuts.iter().map(link).collect(), next_round: now, switches: 0 }
    }

    /// When the next round of probes is due; `None` once all links have moved.
    pub(super) fn next_round(&self) -> Option<Time> {
        (!self.links.is_empty()).then_some(self.next_round)
    }

    /// Probes both networks of every link that is still cut, and moves those whose sender has
    /// noticed the loss.
    pub(super) fn run_round(&mut self, world: &mut World) {
        let now = world.now();
        for link in self.links.extract_if(.., |link| link.is_connecting) {
            world.heal_one_way(link.from, link.to);
            self.switches += 1;
        }
        let answered = now + ROUND_TRIP;
        for link in &mut self.links {
            link.routes.on_ping(&Network::Partitioned, now);
            link.routes.on_ping(&Network::Intact, now);
            link.routes.on_answer(&Network::Intact, now, answered);
            link.is_connecting =
                link.routes.overtaker(&Network::Partitioned, Time::ZERO, answered).is_some();
            self.next_round = answered + link.routes.probe_interval();
        }
    }
}
