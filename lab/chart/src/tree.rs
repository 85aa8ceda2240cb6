//! A tree of boxes that grows downward, with a column for each branch: the blocks of a chain and
//! its forks.
//!
//! The same tree is rendered as SVG for a page, and as text for a terminal.

use crate::Color;
use crate::canvas::{Canvas, LINE_HEIGHT, WIDTH};
use crate::text;

/// The vertical distance between a box and its children.
const LINK_HEIGHT: f64 = 14.0;

#[derive(Clone, Debug)]
struct TreeNode {
    parent: Option<usize>,
    depth: usize,
    column: usize,
    color: Color,
    lines: Vec<String>,
}

/// A tree. A node is identified by the number that [`Tree::add`] returned, and the root by 0. All
/// text is escaped.
#[derive(Clone, Debug)]
pub struct Tree {
    nodes: Vec<TreeNode>,
    columns: usize,
}

impl Tree {
    /// A tree that has only its root.
    #[must_use]
    pub fn new(root: &str) -> Tree {
        let root = TreeNode {
            parent: None,
            depth: 0,
            column: 0,
            color: Color::Gray,
            lines: vec![root.to_owned()],
        };
        Tree { nodes: vec![root], columns: 1 }
    }

    /// Adds a node with some short lines of text. A first child continues its parent's column;
    /// others start a new one.
    pub fn add(&mut self, parent: usize, color: Color, lines: Vec<String>) -> usize {
        let mut column = self.nodes[parent].column;
        if self.nodes.iter().any(|node| node.parent == Some(parent)) {
            column = self.columns;
            self.columns += 1;
        }
        let depth = self.nodes[parent].depth + 1;
        self.nodes.push(TreeNode { parent: Some(parent), depth, column, color, lines });
        self.nodes.len() - 1
    }

    /// The nodes of each depth, from the root down.
    fn levels(&self) -> Vec<Vec<&TreeNode>> {
        let mut levels: Vec<Vec<&TreeNode>> = Vec::new();
        for node in &self.nodes {
            levels.resize(levels.len().max(node.depth + 1), Vec::new());
            levels[node.depth].push(node);
        }
        levels
    }

    /// The tree for a terminal, with a line for each depth. `+-` begins a branch, and `|` continues
    /// one.
    #[must_use]
    pub fn text(&self) -> String {
        let label = |node: &TreeNode| {
            let link = match node.parent.map(|parent| &self.nodes[parent]) {
                None => "",
                Some(parent) if parent.column == node.column && parent.parent.is_some() => "|  ",
                Some(_) => "+- ",
            };
            format!("{link}{}", node.lines.join(", "))
        };
        let width = self.nodes.iter().map(|node| text::width(&label(node))).max().unwrap_or(0) + 2;
        let mut out = String::new();
        for level in self.levels() {
            let mut cells = vec![String::new(); self.columns];
            for node in level {
                cells[node.column] = label(node);
            }
            let line: String = cells.iter().map(|cell| format!("{cell:width$}")).collect();
            out += line.trim_end();
            out.push('\n');
        }
        out
    }

    /// The tree as an element of a [`page`](crate::page), which supplies the styles.
    #[must_use]
    pub fn svg(&self) -> String {
        let column_width = WIDTH / self.columns as f64;
        let x = |node: &TreeNode| match node.parent {
            None => WIDTH / 2.0,
            Some(_) => (node.column as f64 + 0.5) * column_width,
        };
        let mut canvas = Canvas::default();
        let mut top = 2.0;
        for level in self.levels() {
            // Boxes of one depth have the same height, so that each link reaches its parent.
            let line_count = level.iter().map(|node| node.lines.len()).max().unwrap_or(0);
            let mut height = LINE_HEIGHT;
            for node in level {
                if let Some(parent) = node.parent {
                    let link = format!(
                        "M{:.1} {top}L{:.1} {}",
                        x(node),
                        x(&self.nodes[parent]),
                        top - LINK_HEIGHT
                    );
                    canvas.path(&format!("line {}", node.color.class()), &link);
                }
                let mut lines = node.lines.clone();
                lines.resize(line_count, String::new());
                height =
                    canvas.text_box(node.color.class(), x(node), top, column_width - 10.0, &lines);
            }
            top += height + LINK_HEIGHT;
        }
        let description: Vec<String> =
            self.nodes.iter().map(|node| node.lines.join(", ")).collect();
        canvas.svg(&description.join(". "), top - LINK_HEIGHT + 2.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fork_starts_a_column_of_its_own() {
        let mut tree = Tree::new("root");
        tree.add(0, Color::Gray, vec!["a1".to_owned()]);
        let rival = tree.add(0, Color::Teal, vec!["b1".to_owned()]);
        tree.add(rival, Color::Teal, vec!["<b2>".to_owned()]);
        assert_eq!(tree.text(), "root\n+- a1    +- b1\n         |  <b2>\n");
        assert_eq!(tree.svg().matches("<rect").count(), 4);
        assert!(!tree.svg().contains("<b2>"));
    }
}
