//! Generates histories of a set with additions, reads and sometimes removals, and plants one
//! anomaly in each.

use synod_check::history::{Call, Key, Outcome, Reply, Value};

use super::{Plant, Timeline};

struct Set<'a> {
    timeline: &'a mut Timeline,
    key: Key,
    members: Vec<Value>,
    /// Whether the correct operations include removals.
    removes: bool,
}

/// Records a workload, with the anomaly number `turn` in its middle if there is one. The numbers
/// wrap around.
pub(super) fn plant(timeline: &mut Timeline, turn: Option<usize>) -> Option<Plant> {
    let key = timeline.key(0);
    let removes = timeline.random.percent(30);
    let mut set = Set { timeline, key, members: Vec::new(), removes };
    if set.timeline.setting.preloaded {
        for _ in 0..5 {
            set.add_alone();
        }
    }
    set.run();
    let plant = turn.map(|turn| set.anomaly(turn));
    set.timeline.barrier();
    set.run();
    plant
}

impl Set<'_> {
    /// Records a random number of operations of the correct store.
    fn run(&mut self) {
        for _ in 0..self.timeline.length() {
            let end = self.timeline.end();
            let mut after = self.members.clone();
            let (call, reply) = match self.timeline.random.below(10) {
                0..4 => {
                    let value = self.timeline.fresh();
                    after.push(value);
                    (Call::Add(value), Reply::Done)
                }
                4 if self.removes && !after.is_empty() => {
                    (Call::Remove(after.remove(0)), Reply::Done)
                }
                _ => (Call::Read, self.members_and(&[])),
            };
            self.timeline.next(self.key, call, end.outcome(reply));
            if end.has_effect() {
                self.members = after;
            }
        }
    }

    /// A read's reply: the current members, and `more`.
    fn members_and(&self, more: &[Value]) -> Reply {
        Reply::Values([&self.members[..], more].concat().into())
    }

    fn add_alone(&mut self) -> Value {
        let value = self.timeline.fresh();
        self.timeline.alone(self.key, Call::Add(value), Reply::Done);
        self.members.push(value);
        value
    }

    fn read_alone(&mut self, more: &[Value]) -> u64 {
        self.timeline.alone(self.key, Call::Read, self.members_and(more))
    }

    fn read_during(&mut self, interval: (i64, i64), more: &[Value]) -> u64 {
        self.timeline.during(interval, self.key, Call::Read, Outcome::Ok(self.members_and(more)))
    }

    /// An add that is in flight during the reads of an anomaly.
    fn add_slowly(&mut self, value: Value) {
        let outcome = self.timeline.slow();
        self.timeline.during((0, 100), self.key, Call::Add(value), outcome);
    }

    /// Plants an anomaly. The elements that it really adds become members afterwards, so that the
    /// later reads are correct.
    fn anomaly(&mut self, turn: usize) -> Plant {
        let key = self.key;
        let one = self.timeline.fresh();
        let other = self.timeline.fresh();
        self.timeline.barrier();
        let (anomaly, culprit, added): (_, _, &[Value]) = match turn % 9 {
            0 => {
                // A read lacks an element whose add has completed. The operations in between vary
                // what the explanation has to choose from.
                self.timeline.alone(key, Call::Add(one), Reply::Done);
                for _ in 0..self.timeline.random.below(2) {
                    self.read_alone(&[one]);
                }
                for _ in 0..self.timeline.random.below(2) {
                    self.add_alone();
                }
                ("lost element", self.read_alone(&[]), &[one])
            }
            1 => {
                // An element is read while its add is in flight, and a later read lacks it.
                self.add_slowly(one);
                self.read_during((10, 20), &[one]);
                ("vanished element", self.read_during((30, 40), &[]), &[one])
            }
            2 => ("never written", self.read_alone(&[one]), &[]),
            3 => {
                self.timeline.next(key, Call::Add(one), Outcome::Failed);
                ("aborted read", self.read_alone(&[one]), &[])
            }
            4 => {
                let early = self.read_alone(&[one]);
                for _ in 0..self.timeline.random.below(2) {
                    self.read_alone(&[]);
                }
                self.timeline.alone(key, Call::Add(one), Reply::Done);
                ("future read", early, &[one])
            }
            5 => {
                // The element is a member already, so the read has it twice.
                let value = self.add_alone();
                ("duplicate", self.read_alone(&[value]), &[])
            }
            6 => {
                self.timeline.alone(key, Call::Add(one), Reply::Done);
                self.timeline.alone(key, Call::Remove(one), Reply::Done);
                ("stale read", self.read_alone(&[one]), &[])
            }
            // A read that overlaps two consecutive adds sees only the second.
            7 => {
                self.timeline.during((10, 20), key, Call::Add(one), Outcome::Ok(Reply::Done));
                self.timeline.during((30, 40), key, Call::Add(other), Outcome::Ok(Reply::Done));
                ("reordering", self.read_during((0, 50), &[other]), &[one, other])
            }
            // Of two concurrent adds, one read sees only the first, and another only the second.
            _ => {
                self.add_slowly(one);
                self.add_slowly(other);
                self.read_during((10, 30), &[one]);
                ("fork", self.read_during((20, 40), &[other]), &[one, other])
            }
        };
        self.members.extend(added);
        (anomaly, culprit)
    }
}
