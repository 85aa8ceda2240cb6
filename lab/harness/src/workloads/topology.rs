//! The neighbors that the broadcast workload suggests to each node (`--topology`).
//!
//! They are only advice: the network lets every node reach every other. Links are symmetric.

use serde_json::Value;

// The names are those of Maelstrom, the test tool whose workloads these are, and so is the default.
// The variants have plain comments, because doc comments would become part of `--help`.
#[derive(clap::ValueEnum, Clone, Copy, Debug, Default)]
pub(crate) enum Topology {
    // The nodes fill a square row by row, and each is linked to those beside, above and below it.
    #[default]
    Grid,
    Line,
    // Every node is linked to every other.
    Total,
    // Trees in which a node has up to 2, 3 or 4 children. The first node is the root.
    #[value(alias = "tree")]
    Tree2,
    Tree3,
    Tree4,
}

impl Topology {
    /// An object with the names of each node's neighbors, such as `{"n1": ["n2"], "n2": ["n1"]}`.
    pub(super) fn of(self, nodes: &[String]) -> Value {
        // The grid is the smallest square that holds all nodes, so 5 nodes get 3 columns.
        let grid_columns = (nodes.len() as f64).sqrt().ceil() as usize;
        let mut topology = serde_json::Map::new();
        for (node, name) in nodes.iter().enumerate() {
            let mut neighbors = Vec::new();
            for (other, other_name) in nodes.iter().enumerate() {
                if other != node && self.links(node.min(other), node.max(other), grid_columns) {
                    neighbors.push(other_name.as_str());
                }
            }
            topology.insert(name.clone(), neighbors.into());
        }
        topology.into()
    }

    /// Whether the nodes at these positions are neighbors. `low` is less than `high`.
    fn links(self, low: usize, high: usize, grid_columns: usize) -> bool {
        match self {
            Topology::Grid => {
                let is_below = high == low + grid_columns;
                // The last node of a row and the first of the next have consecutive positions, but
                // are at opposite edges of the grid.
                let starts_row = high.is_multiple_of(grid_columns);
                let is_beside = high == low + 1 && !starts_row;
                is_below || is_beside
            }
            Topology::Line => high == low + 1,
            Topology::Total => true,
            Topology::Tree2 => low == parent(high, 2),
            Topology::Tree3 => low == parent(high, 3),
            Topology::Tree4 => low == parent(high, 4),
        }
    }
}

/// The parent of a node in a tree that is numbered level by level, as a heap is. `node` is the
/// higher of two positions, so it is never the root, 0.
fn parent(node: usize, children_per_node: usize) -> usize {
    (node - 1) / children_per_node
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
