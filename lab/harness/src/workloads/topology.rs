//! The neighbors that the broadcast workload suggests to each node.

use serde_json::Value;

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default)]
pub(crate) enum Topology {
    #[default]
    Grid,
    Line,
    Total,
    #[value(alias = "tree")]
    Tree2,
    Tree3,
    Tree4,
}

impl Topology {
    /// An object with each node's neighbors.
    pub(super) fn of(self, nodes: &[String]) -> Value {
        let side = (nodes.len() as f64).sqrt().ceil() as usize;
        let linked = |low: usize, high: usize| match self {
            Topology::Grid => high == low + side || (high == low + 1 && !high.is_multiple_of(side)),
            Topology::Line => high == low + 1,
            Topology::Total => true,
            Topology::Tree2 => (high - 1) / 2 == low,
            Topology::Tree3 => (high - 1) / 3 == low,
            Topology::Tree4 => (high - 1) / 4 == low,
        };
        let neighbors = |node: usize| -> Value {
            let others = (0..nodes.len())
                .filter(|&other| other != node && linked(node.min(other), node.max(other)));
            others.map(|other| nodes[other].as_str()).collect()
        };
        nodes.iter().enumerate().map(|(node, name)| (name.as_str(), neighbors(node))).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Five nodes form a grid of three columns, a line and trees.
    #[test]
    fn neighbors_are_as_named() {
        let nodes = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let grid = json!({"a": ["b", "d"], "b": ["a", "c", "e"], "c": ["b"], "d": ["a", "e"], "e": ["b", "d"]});
        assert_eq!(Topology::Grid.of(&nodes), grid);
        assert_eq!(Topology::Line.of(&nodes)["c"], json!(["b", "d"]));
        assert_eq!(Topology::Tree2.of(&nodes)["b"], json!(["a", "d", "e"]));
        assert_eq!(Topology::Tree4.of(&nodes)["a"], Topology::Total.of(&nodes)["a"]);
        assert_eq!(Topology::Grid.of(&nodes[..1]), json!({"a": []}));
    }
}
