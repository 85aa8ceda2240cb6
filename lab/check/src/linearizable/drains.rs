//! Keeps the order of a queue's drains in the [`search`](super::search).
//!
//! The history has one dequeue for each element of a drain, and a last one that found nothing. All
//! have the times of the whole call, so the search alone would place them in any order. After
//! enqueues of 1, 2 and 2, it would accept a drain that returned `[2 2 1]`.
//!
//! So each dequeue gets its *turn* in its drain, and the model's state says whose turn it is. The
//! method is our own. It adds a number to the state for each drain in progress.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::builder::are_one_call;
use crate::history::{Call, History, Process, Reply};
use crate::model::{Model, Queue};

/// The place of a take in its drain.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Turn {
    /// The position in the history of the take before this one, unless this is the first.
    previous: Option<u32>,
    /// This take's own position, unless it is the last.
    own_position: Option<u32>,
}

/// The turn of each operation at `positions`, which are ascending. Any operation outside a drain is
/// both the first and the last of its call. `None` if there is no drain with several takes.
pub(super) fn turns(history: &History, positions: &[u32]) -> Option<Vec<Turn>> {
    let operation = |index: usize| &history.operations[positions[index] as usize];
    let mut turns = vec![Turn { previous: None, own_position: None }; positions.len()];
    // Operations of other processes may lie between two takes of a drain.
    let mut last_by_process: HashMap<Process, usize, FixedState> = HashMap::default();
    let mut has_drain = false;
    for index in 0..positions.len() {
        let take = operation(index);
        // The takes of a drain without a reply are all alike, and need no order.
        if let Some(previous) = last_by_process.insert(take.process, index)
            && take.is_ok()
            && are_one_call(operation(previous), take)
        {
            turns[previous].own_position = Some(positions[previous]);
            turns[index].previous = Some(positions[previous]);
            has_drain = true;
        }
    }
    has_drain.then_some(turns)
}

/// A queue that accepts the takes of a drain only in their turn.
pub(super) struct DrainedQueue;

impl Model for DrainedQueue {
    type Call = (Call, Turn);
    type Reply = Reply;
    /// The queue, and the latest take of each drain in progress. The takes are ascending, so that
    /// equal states have one representation.
    type State = (<Queue as Model>::State, Vec<u32>);

    fn initial(&self) -> Self::State {
        (Queue.initial(), Vec::new())
    }

    fn step(
        &self,
        (elements, latest_takes): &Self::State,
        (call, turn): &Self::Call,
        reply: Option<&Reply>,
    ) -> Option<Self::State> {
        let mut latest_takes = latest_takes.clone();
        if let Some(previous) = turn.previous {
            let index = latest_takes.binary_search(&previous).ok()?;
            latest_takes.remove(index);
        }
        latest_takes.extend(turn.own_position);
        latest_takes.sort_unstable();
        Some((Queue.step(elements, call, reply)?, latest_takes))
    }

    fn held((elements, latest_takes): &Self::State) -> usize {
        Queue::held(elements) + latest_takes.capacity() * size_of::<u32>()
    }

    fn reads_only(&self, (call, _): &Self::Call, reply: Option<&Reply>) -> bool {
        Queue.reads_only(call, reply)
    }
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::formats::Reader;
    use crate::linearizable;

    /// Enqueues 1, 2 and 2 in turn, and then runs two drains at once. The repeated element rules
    /// out the shortcut for queues.
    fn is_linearizable(first: &str, second: &str) -> Option<bool> {
        let mut text = String::new();
        for element in [1, 2, 2] {
            text += &format!("{{:process 0 :type :invoke :f :enqueue :value {element}}}");
            text += "{:process 0 :type :ok :f :enqueue}";
        }
        text += &format!(
            "{{:process 1 :type :invoke :f :drain}} {{:process 2 :type :invoke :f :drain}}
             {{:process 1 :type :ok :f :drain :value {first}}}
             {{:process 2 :type :ok :f :drain :value {second}}}"
        );
        let histories = Reader::default().read_all(text.as_bytes(), "drains").unwrap();
        linearizable::check(&histories[0], &Budget::default()).0.decided()
    }

    #[test]
    fn the_search_keeps_the_order_of_each_drain() {
        assert_eq!(is_linearizable("[1 2 2]", "[]"), Some(true));
        assert_eq!(is_linearizable("[2]", "[1 2]"), Some(true));
        assert_eq!(is_linearizable("[2 2]", "[1]"), Some(true));
        assert_eq!(is_linearizable("[2 1 2]", "[]"), Some(false));
        assert_eq!(is_linearizable("[2]", "[2 1]"), Some(false));
        assert_eq!(is_linearizable("[1]", "[2]"), Some(false));
    }
}
