//! A first-in-first-out queue, and its anomalies.

use std::collections::VecDeque;

use synod_check::history::{Call, Key, Outcome, Reply, Value};

use super::{End, Plant, Timeline};

struct Queue<'a> {
    timeline: &'a mut Timeline,
    key: Key,
    /// Each element, and whether its enqueue was acknowledged.
    elements: VecDeque<(Value, bool)>,
}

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
    fn run(&mut self) {
        for _ in 0..self.timeline.length() {
            let mut end = self.timeline.end();
            if self.timeline.random.percent(50) {
                let value = self.timeline.fresh();
                self.elements.extend(end.has_effect().then_some((value, end == End::Acknowledged)));
                self.timeline.next(self.key, Call::Enqueue(value), end.outcome(Reply::Done));
                continue;
            }
            // A dequeue of unknown outcome that explains no acknowledged element could excuse the
            // anomaly.
            let (head, acknowledged) =
                self.elements.front().copied().unwrap_or((Value::NIL, false));
            if end == End::TimedOutWithoutEffect
                || (end == End::TimedOutWithEffect && !acknowledged)
            {
                end = End::Acknowledged;
            }
            if end.has_effect() {
                self.elements.pop_front();
            }
            self.timeline.next(self.key, Call::Dequeue, end.outcome(Reply::Value(head)));
        }
    }

    fn enqueue_alone(&mut self) -> (Value, u64) {
        let value = self.timeline.fresh();
        (value, self.timeline.alone(self.key, Call::Enqueue(value), Reply::Done))
    }

    fn dequeue_alone(&mut self, value: Value) -> u64 {
        self.timeline.alone(self.key, Call::Dequeue, Reply::Value(value))
    }

    fn anomaly(&mut self, turn: usize) -> Plant {
        while let Some((value, _)) = self.elements.pop_front() {
            self.timeline.next(self.key, Call::Dequeue, Outcome::Ok(Reply::Value(value)));
        }
        let unknown = self.timeline.fresh();
        match turn % 8 {
            0 => {
                let (value, _) = self.enqueue_alone();
                self.dequeue_alone(value);
                ("duplicate", self.dequeue_alone(value))
            }
            1 => ("never written", self.dequeue_alone(unknown)),
            2 => {
                self.timeline.next(self.key, Call::Enqueue(unknown), Outcome::Failed);
                ("aborted read", self.dequeue_alone(unknown))
            }
            3 => {
                let early = self.dequeue_alone(unknown);
                self.timeline.alone(self.key, Call::Enqueue(unknown), Reply::Done);
                ("future read", early)
            }
            4 => {
                let (value, _) = self.enqueue_alone();
                let empty = self.dequeue_alone(Value::NIL);
                self.dequeue_alone(value);
                ("false empty", empty)
            }
            5 => {
                let ((first, _), (second, _)) = (self.enqueue_alone(), self.enqueue_alone());
                let early = self.dequeue_alone(second);
                self.dequeue_alone(first);
                ("reordering", early)
            }
            6 => {
                let (_, lost) = self.enqueue_alone();
                self.dequeue_alone(Value::NIL);
                ("lost element", lost)
            }
            _ => {
                let ((_, lost), (second, _)) = (self.enqueue_alone(), self.enqueue_alone());
                self.dequeue_alone(second);
                ("lost element", lost)
            }
        }
    }
}
