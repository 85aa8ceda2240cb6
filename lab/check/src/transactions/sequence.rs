//! A sequence of nodes in which some can be moved, and any two compared in constant time.
//!
//! It is a linked list whose nodes have ascending labels, their *places*. Moved nodes get places in
//! the gap where they arrive. If that gap is too narrow, some of the following nodes get new places
//! too (Dietz and Sleator 1987). So a move costs about the same over any distance.

/// The difference between the places of neighbours at the start.
pub(super) const GAP: u64 = 1 << 24;

/// Neighbours that get new places are at least this far apart, which leaves room for later moves.
const GAP_MIN: u64 = 1 << 12;

/// Invariant: places ascend along `next`, from the sentinel `head` to the sentinel after it.
pub(super) struct Sequence {
    places: Vec<u64>,
    next: Vec<u32>,
    previous: Vec<u32>,
    head: u32,
}

impl Sequence {
    /// `indexes` has the index of each node in the sequence.
    pub(super) fn new(indexes: &[u32]) -> Sequence {
        let count = indexes.len();
        let head = count as u32;
        let mut nodes = vec![head; count + 2];
        nodes[count + 1] = head + 1;
        for (node, &index) in (0..).zip(indexes) {
            nodes[index as usize + 1] = node;
        }
        let mut places: Vec<u64> = indexes.iter().map(|&at| (u64::from(at) + 1) * GAP).collect();
        places.extend([0, u64::MAX]);
        let mut sequence =
            Sequence { places, next: vec![head; count + 2], previous: vec![head; count + 2], head };
        for pair in nodes.windows(2) {
            sequence.link(pair[0], pair[1]);
        }
        sequence
    }

    pub(super) fn place(&self, node: u32) -> u64 {
        self.places[node as usize]
    }

    /// The node that follows `node`, or the first node for `None`. Returns `None` at the end.
    pub(super) fn after(&self, node: Option<u32>) -> Option<u32> {
        let next = self.next[node.unwrap_or(self.head) as usize];
        (next < self.head).then_some(next)
    }

    /// Moves `nodes` right before `anchor`, which is not one of them. They keep their order.
    pub(super) fn move_before(&mut self, nodes: &mut [u32], anchor: u32) {
        self.remove(nodes);
        self.insert_after(nodes, self.previous[anchor as usize]);
    }

    /// Moves `nodes` right after `anchor`, which is not one of them. They keep their order.
    pub(super) fn move_after(&mut self, nodes: &mut [u32], anchor: u32) {
        self.remove(nodes);
        self.insert_after(nodes, anchor);
    }

    fn link(&mut self, earlier: u32, later: u32) {
        self.next[earlier as usize] = later;
        self.previous[later as usize] = earlier;
    }

    /// Takes the nodes out of the list, and sorts them by the places that they had.
    fn remove(&mut self, nodes: &mut [u32]) {
        nodes.sort_unstable_by_key(|&node| self.place(node));
        for &node in &*nodes {
            self.link(self.previous[node as usize], self.next[node as usize]);
        }
    }

    fn insert_after(&mut self, nodes: &[u32], anchor: u32) {
        let mut end = self.next[anchor as usize];
        let mut last = anchor;
        for &node in nodes {
            self.link(last, node);
            last = node;
        }
        self.link(last, end);

        // The last sentinel is so far away that this loop ends there at the latest.
        let begin = self.place(anchor);
        let mut gaps = nodes.len() as u64 + 1;
        while (self.place(end) - begin) / gaps < GAP_MIN + gaps {
            end = self.next[end as usize];
            gaps += 1;
        }
        let gap = GAP.min((self.place(end) - begin) / gaps);
        let mut node = anchor;
        for count in 1..gaps {
            node = self.next[node as usize];
            self.places[node as usize] = begin + count * gap;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Places ascend even if so many nodes arrive in one gap that it is used up.
    #[test]
    fn places_ascend_after_many_moves_to_one_spot() {
        let mut expected: Vec<u32> = (0..200).collect();
        let mut sequence = Sequence::new(&expected);
        for _ in 0..1_000 {
            let last = expected.pop().expect("a node");
            sequence.move_after(&mut [last], expected[3]);
            expected.insert(4, last);
            let nodes = std::iter::successors(sequence.after(None), |&at| sequence.after(Some(at)));
            assert_eq!(nodes.collect::<Vec<u32>>(), expected);
            assert!(expected.is_sorted_by(|&a, &b| sequence.place(a) < sequence.place(b)));
        }
    }
}
