//! Generates histories of a first-in-first-out queue, and plants one anomaly in each.

use std::collections::VecDeque;

use synod_check::history::{Call, Key, Outcome, Reply, Value};

use super::{End, Plant, Timeline};

struct Queue<'a> {
    timeline: &'a mut Timeline,
    key: Key,
    /// Each element, and whether its enqueue was acknowledged.
    elements: VecDeque<(Value, bool)>,
}

/// Records a workload, with the anomaly number `turn` in its middle if there is one. The numbers
/// wrap around.
pub(super) fn plant(timeline: &mut Timeline, turn: Option<usize>) -> Option<Plant> {
    let key = timeline.key(0);
    let mut queue = Queue { timeline, key, elements: VecDeque::new() };
    if queue.timeline.setting.preloaded {
        for _ in 0..5 {
            let (value, _) = queue.enqueue_alone();
            queue.elements.push_back((value, true));
        }
    }
    queue.run();
    let plant = turn.map(|turn| queue.anomaly(turn));
    queue.run();
    plant
}

impl Queue<'_> {
    /// Records a random number of operations of the correct store.
    fn run(&mut self) {
        for _ in 0..self.timeline.length() {
            let mut end = self.timeline.end();
            if self.timeline.random.percent(50) {
                let value = self.timeline.fresh();
                if end.has_effect() {
                    self.elements.push_back((value, end == End::Acknowledged));
                }
                self.timeline.next(self.key, Call::Enqueue(value), end.outcome(Reply::Done));
                continue;
            }
            // A dequeue of unknown outcome may have removed any element, at any later time. It
            // could thus account for the element that the anomaly loses, and make the history
            // legal. So a dequeue may time out only if it removes an acknowledged element, whose
            // absence then needs that dequeue as its explanation.
            let (head, acknowledged) =
                self.elements.front().copied().unwrap_or((Value::NIL, false));
            let could_excuse = end == End::TimedOutWithoutEffect
                || (end == End::TimedOutWithEffect && !acknowledged);
            if could_excuse {
                end = End::Acknowledged;
            }
            if end.has_effect() {
                self.elements.pop_front();
            }
            self.timeline.next(self.key, Call::Dequeue, end.outcome(Reply::Value(head)));
        }
    }

    /// Enqueues a fresh value, and returns it with the ID of the operation.
    fn enqueue_alone(&mut self) -> (Value, u64) {
        let value = self.timeline.fresh();
        (value, self.timeline.alone(self.key, Call::Enqueue(value), Reply::Done))
    }

    fn dequeue_alone(&mut self, value: Value) -> u64 {
        self.timeline.alone(self.key, Call::Dequeue, Reply::Value(value))
    }

    /// Empties the queue, so that no other element interferes, and plants an anomaly.
    fn anomaly(&mut self, turn: usize) -> Plant {
        while let Some((value, _)) = self.elements.pop_front() {
            self.timeline.next(self.key, Call::Dequeue, Outcome::Ok(Reply::Value(value)));
        }
        let fresh = self.timeline.fresh();
        match turn % 8 {
            0 => {
                let (value, _) = self.enqueue_alone();
                self.dequeue_alone(value);
                ("duplicate", self.dequeue_alone(value))
            }
            1 => ("never written", self.dequeue_alone(fresh)),
            2 => {
                self.timeline.next(self.key, Call::Enqueue(fresh), Outcome::Failed);
                ("aborted read", self.dequeue_alone(fresh))
            }
            3 => {
                let early = self.dequeue_alone(fresh);
                self.timeline.alone(self.key, Call::Enqueue(fresh), Reply::Done);
                ("future read", early)
            }
            4 => {
                let (value, _) = self.enqueue_alone();
                let empty = self.dequeue_alone(Value::NIL);
                self.dequeue_alone(value);
                ("false empty", empty)
            }
            5 => {
                let (first, _) = self.enqueue_alone();
                let (second, _) = self.enqueue_alone();
                let early = self.dequeue_alone(second);
                self.dequeue_alone(first);
                ("reordering", early)
            }
            6 => {
                // The element never comes out, and the queue is found empty.
                let (_, lost) = self.enqueue_alone();
                self.dequeue_alone(Value::NIL);
                ("lost element", lost)
            }
            _ => {
                // The element never comes out, but the one behind it does.
                let (_, lost) = self.enqueue_alone();
                let (second, _) = self.enqueue_alone();
                self.dequeue_alone(second);
                ("lost element", lost)
            }
        }
    }
}
