//! The eight shapes of network partitions.
//!
//! Sources: Jepsen's nemeses (halves, bridge, ring of majorities, one alone), TigerBeetle's
//! asymmetric cuts, and the partial partitions of the Cloudflare incident of 2020-11-02 (a leader
//! that only some can reach, chained switches).

use synod_core::{NodeId, Rng};

/// Which links are cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One replica is isolated.
    OneAlone,
    /// Two groups of random sizes. If they are equal, neither has a majority.
    Halves,
    /// Two groups that both reach one replica in the middle.
    Bridge,
    /// Every replica reaches a majority, and no two the same one.
    MajoritiesRing,
    /// Messages from some replicas to the others are lost; the other direction works.
    OneWay,
    /// The leader can send but not receive, or receive but not send.
    LeaderOneWay,
    /// The links of one replica fail and recover repeatedly.
    Flapping,
    /// Each replica reaches only its neighbours in a line.
    Chained,
}

impl Shape {
    /// All of them.
    pub const ALL: [Shape; 8] = [
        Shape::OneAlone,
        Shape::Halves,
        Shape::Bridge,
        Shape::MajoritiesRing,
        Shape::OneWay,
        Shape::LeaderOneWay,
        Shape::Flapping,
        Shape::Chained,
    ];

    /// Its name in traces and reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Shape::OneAlone => "one alone",
            Shape::Halves => "halves",
            Shape::Bridge => "bridge",
            Shape::MajoritiesRing => "ring of majorities",
            Shape::OneWay => "one way",
            Shape::LeaderOneWay => "leader one way",
            Shape::Flapping => "flapping",
            Shape::Chained => "chained",
        }
    }

    /// The links that this shape cuts among `nodes` (from, to). `leader` is the present leader, if
    /// there is one.
    #[must_use]
    pub fn cuts(
        self,
        nodes: &[NodeId],
        leader: Option<NodeId>,
        rng: &mut Rng,
    ) -> Vec<(NodeId, NodeId)> {
        // The shapes are defined on positions in a random order. Position 0 is the special replica.
        let mut order = nodes.to_vec();
        for i in (1..order.len()).rev() {
            order.swap(i, rng.below(i as u64 + 1) as usize);
        }
        let n = order.len();
        if n < 2 {
            return Vec::new();
        }
        // In half of the cases the leader is moved to position 0. Depending on the shape it is then
        // isolated, in the smaller group, the bridge, or the end of the chain.
        if let Some(place) = leader.and_then(|leader| order.iter().position(|node| *node == leader))
            && rng.chance(0.5)
        {
            order.swap(0, place);
        }
        let place = |node: NodeId| order.iter().position(|other| *other == node).unwrap_or(0);
        let chosen = leader.filter(|leader| order.contains(leader)).unwrap_or(order[0]);
        let cuts_outgoing = rng.below(2) == 0;
        let minority = 1 + rng.below((n as u64 / 2).max(1)) as usize;
        let is_cut = |from: NodeId, to: NodeId| {
            let a = place(from);
            let b = place(to);
            match self {
                Shape::OneAlone | Shape::Flapping => a == 0 || b == 0,
                Shape::Halves => (a < minority) != (b < minority),
                Shape::Bridge => {
                    // With fewer than three replicas there is no bridge, only a cut.
                    let is_from_bridge = a == 0 && n >= 3;
                    let is_to_bridge = b == 0;
                    let crosses_groups = (a <= n / 2) != (b <= n / 2);
                    crosses_groups && !is_from_bridge && !is_to_bridge
                }
                // With three replicas, two neighbours are all others: the ring is then cut in one
                // direction.
                Shape::MajoritiesRing if n <= 3 => (b + n - a) % n == 1,
                Shape::MajoritiesRing => {
                    // A replica keeps just enough neighbours on each side to reach a majority.
                    let apart = (a + n - b) % n;
                    apart.min(n - apart) > (n / 2).div_ceil(2)
                }
                Shape::OneWay => a < minority && b >= minority,
                Shape::LeaderOneWay if cuts_outgoing => from == chosen,
                Shape::LeaderOneWay => to == chosen,
                Shape::Chained => a.abs_diff(b) > 1,
            }
        };
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
        pairs.filter(|(from, to)| from != to && is_cut(*from, *to)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every shape cuts some links among five replicas, never one from a replica to itself; the
    /// ring leaves every replica a majority.
    #[test]
    fn shapes_are_what_they_say() {
        let nodes: Vec<NodeId> = (1..=5).map(NodeId).collect();
        let mut rng = Rng::new(7);
        for shape in Shape::ALL {
            let cuts = shape.cuts(&nodes, Some(NodeId(3)), &mut rng);
            assert!(!cuts.is_empty(), "{shape:?} cuts nothing");
            assert!(cuts.iter().all(|(from, to)| from != to));
            if shape == Shape::MajoritiesRing {
                for node in &nodes {
                    let lost = cuts.iter().filter(|(from, _)| from == node).count();
                    assert_eq!(lost, 2, "{node:?} reaches itself and two others");
                }
            }
            if shape == Shape::LeaderOneWay {
                let about = |(from, to): &(NodeId, NodeId)| *from == NodeId(3) || *to == NodeId(3);
                assert!(cuts.iter().all(about) && cuts.len() == 4);
            }
        }
    }
}
