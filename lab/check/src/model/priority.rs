//! A priority queue: insert ([`Call::Enqueue`]) and take the least element ([`Call::Dequeue`], nil
//! from an empty queue). A read returns the least element, or all elements in any order.
//!
//! Numbers come before texts, each in their own order. A [`Value`] is only an index into the
//! history's table, and says nothing about that order. So all values are ranked once, in advance.

use super::Model;
use super::stack::pop_or_peek;
use crate::history::{Call, Datum, History, Reply, Value};

/// Sorts like an element of a priority queue. The integer sorts like the nearest `f64` of a number,
/// and is `i64::MAX` for anything else. The datum orders the elements that have the same integer.
pub(crate) type Priority<'a> = (i64, &'a Datum);

pub(crate) fn priority_of(element: &Datum) -> Priority<'_> {
    let number = match element {
        Datum::Int(number) => Some(*number as f64),
        // A ratio or a decimal is stored as its text. A text that spells an integer was in quotes.
        Datum::Text(text) if let Some((numerator, denominator)) = text.split_once('/') => {
            let parts = numerator.parse::<f64>().ok().zip(denominator.parse::<f64>().ok());
            parts.map(|(numerator, denominator)| numerator / denominator)
        }
        Datum::Text(text) if text.parse::<i64>().is_err() => text.parse().ok(),
        _ => None,
    };
    let Some(number) = number.filter(|number: &f64| number.is_finite()) else {
        return (i64::MAX, element);
    };
    let magnitude = number.abs().to_bits().cast_signed();
    (if number < 0.0 { -magnitude } else { magnitude }, element)
}

/// One priority queue, empty at first.
pub(crate) struct PriorityQueue {
    /// For each [`Value`], its position among all values in ascending order.
    pub(crate) rank: Box<[u32]>,
}

impl PriorityQueue {
    /// A queue that ranks the values of this history.
    pub(crate) fn new(history: &History) -> PriorityQueue {
        let mut ascending: Vec<u32> = (0..history.values.len() as u32).collect();
        ascending.sort_by_cached_key(|&value| priority_of(history.values.get(value)));
        let mut rank = vec![0; ascending.len()];
        for (position, value) in ascending.into_iter().enumerate() {
            rank[value as usize] = position as u32;
        }
        PriorityQueue { rank: rank.into() }
    }

    /// The table of `new` has every value of the history. But the field is public, so a caller may
    /// have built a shorter table. A value beyond its end is ranked by its own number, instead of
    /// causing a panic.
    fn rank(&self, value: Value) -> u32 {
        self.rank.get(value.0 as usize).copied().unwrap_or(value.0)
    }
}

impl Model for PriorityQueue {
    type Call = Call;
    type Reply = Reply;
    /// The elements in descending order, so that the least is taken from the end, as from a stack.
    type State = Box<[Value]>;

    fn initial(&self) -> Self::State {
        Box::default()
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        match call {
            Call::Enqueue(value) => {
                let at = state.partition_point(|&other| self.rank(other) > self.rank(*value));
                Some([&state[..at], &[*value], &state[at..]].concat().into())
            }
            // The least element is last, so a dequeue or a read works as on a stack.
            _ => pop_or_peek(state, call, reply),
        }
    }

    fn held(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}
