//! A priority queue: insert ([`Call::Enqueue`]) and take the least element ([`Call::Dequeue`], nil
//! from an empty one).
//!
//! Numbers come before texts, each in their own order.

use super::Model;
use crate::history::{Call, History, Reply, Value};

/// One priority queue, empty at first. The state has the least last.
pub struct PriorityQueue {
    /// For each value its place among all.
    pub rank: Box<[u32]>,
}

impl PriorityQueue {
    /// With the order that the history's values have.
    pub fn new(history: &History) -> PriorityQueue {
        let mut order: Vec<u32> = (0..history.values.len() as u32).collect();
        order.sort_by(|one, other| history.values.get(*one).cmp(history.values.get(*other)));
        let mut rank = vec![0; order.len()];
        for (place, value) in order.into_iter().enumerate() {
            rank[value as usize] = place as u32;
        }
        PriorityQueue { rank: rank.into() }
    }

    fn rank(&self, value: Value) -> u32 {
        self.rank.get(value.0 as usize).copied().unwrap_or(value.0)
    }
}

impl Model for PriorityQueue {
    super::of_elements!();

    fn step(
        &self,
        state: &Box<[Value]>,
        call: &Call,
        reply: Option<&Reply>,
    ) -> Option<Box<[Value]>> {
        match (call, reply) {
            (Call::Enqueue(value), _) => {
                let at = state.partition_point(|&other| self.rank(other) > self.rank(*value));
                Some([&state[..at], &[*value], &state[at..]].concat().into())
            }
            _ => super::step_at_end(state, call, reply),
        }
    }
}
