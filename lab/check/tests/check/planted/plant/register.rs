//! Generates histories of two registers with reads, writes and compare-and-sets, and plants one
//! anomaly in each.

use synod_check::history::{Call, Key, Outcome, Reply, Value};

use super::{End, Plant, Timeline};

struct Registers<'a> {
    timeline: &'a mut Timeline,
    keys: [Key; 2],
    /// The current value of each register.
    values: [Value; 2],
    /// The few values that all correct writes choose from, or empty if every write has a fresh
    /// value. If values repeat, a read does not show which write it saw, so the checker must use
    /// its search.
    repeated: Vec<Value>,
}

/// Records a workload, with the anomaly number `turn` in its middle if there is one. The numbers
/// wrap around.
pub(super) fn plant(timeline: &mut Timeline, turn: Option<usize>) -> Option<Plant> {
    let count = if timeline.random.percent(25) { 3 } else { 0 };
    let repeated = (0..count).map(|_| timeline.fresh()).collect();
    let keys = [timeline.key(0), timeline.key(1)];
    let mut registers = Registers { timeline, keys, values: [Value::NIL; 2], repeated };
    if registers.timeline.setting.preloaded {
        for at in 0..2 {
            registers.write_alone(at);
        }
    }
    registers.run();
    let plant = turn.map(|turn| registers.anomaly(turn));
    registers.run();
    plant
}

impl Registers<'_> {
    /// Records a random number of operations of the correct store.
    fn run(&mut self) {
        for _ in 0..self.timeline.length() {
            let at = self.timeline.random.below(2);
            let end = self.timeline.end();
            let new = match self.repeated.len() {
                0 => self.timeline.fresh(),
                count => self.repeated[self.timeline.random.below(count)],
            };
            let (call, reply) = match self.timeline.random.below(10) {
                0..3 => (Call::Write(new), Reply::Done),
                3 => (Call::Cas { expected: self.values[at], new }, Reply::Flag(true)),
                _ => (Call::Read, Reply::Value(self.values[at])),
            };
            if end.has_effect() && call != Call::Read {
                self.values[at] = new;
            }
            self.timeline.next(self.keys[at], call, end.outcome(reply));
        }
    }

    fn write_alone(&mut self, at: usize) {
        self.values[at] = self.timeline.fresh();
        self.timeline.alone(self.keys[at], Call::Write(self.values[at]), Reply::Done);
    }

    /// A read of the first register that overlaps its neighbours.
    fn read(&mut self, value: Value) -> u64 {
        self.timeline.next(self.keys[0], Call::Read, Outcome::Ok(Reply::Value(value)))
    }

    /// Plants an anomaly on the first register.
    fn anomaly(&mut self, turn: usize) -> Plant {
        // If values repeat, an earlier write that timed out could take effect late and bring the
        // old value back, which would make a stale read legal. So start from a fresh value.
        if !self.repeated.is_empty() {
            self.write_alone(0);
        }
        let key = self.keys[0];
        let old = self.values[0];
        let new = self.timeline.fresh();
        // If the write of the old value timed out, it too could take effect after the new one. A
        // read proves that it has taken effect already.
        if self.timeline.setting.timeouts {
            self.timeline.alone(key, Call::Read, Reply::Value(old));
        }
        self.timeline.barrier();
        let read = |value| Outcome::Ok(Reply::Value(value));
        match turn % 6 {
            // The old value is read after the new write has completed.
            0 => {
                self.timeline.alone(key, Call::Write(new), Reply::Done);
                self.values[0] = new;
                for _ in 0..self.timeline.random.below(3) {
                    self.read(new);
                }
                let stale = self.read(old);
                for _ in 0..self.timeline.random.below(4) {
                    self.read(new);
                }
                ("stale read", stale)
            }
            // The old value is read between two reads of a write that is still in flight.
            1 => {
                let outcome = self.timeline.slow();
                self.timeline.during((0, 100), key, Call::Write(new), outcome);
                self.timeline.during((10, 20), key, Call::Read, read(new));
                let stale = self.timeline.during((30, 40), key, Call::Read, read(old));
                self.timeline.during((50, 60), key, Call::Read, read(new));
                self.timeline.barrier();
                self.values[0] = new;
                ("stale read", stale)
            }
            2 => {
                // The new value is read before its write is called.
                let early = self.timeline.alone(key, Call::Read, Reply::Value(new));
                self.timeline.alone(key, Call::Write(new), Reply::Done);
                self.values[0] = new;
                ("future read", early)
            }
            3 => {
                self.timeline.next(key, Call::Write(new), End::Failed.outcome(Reply::Done));
                ("aborted read", self.read(new))
            }
            4 => ("never written", self.read(new)),
            _ => {
                // Two compare-and-sets of the same old value both succeed.
                let other = self.timeline.fresh();
                let done = Outcome::Ok(Reply::Flag(true));
                self.timeline.during((0, 20), key, Call::Cas { expected: old, new }, done.clone());
                let rival = Call::Cas { expected: old, new: other };
                let second = self.timeline.during((10, 30), key, rival, done);
                self.timeline.barrier();
                self.values[0] = other;
                ("lost update", second)
            }
        }
    }
}
