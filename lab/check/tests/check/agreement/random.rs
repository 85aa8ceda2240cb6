//! The parts that the generators of random histories share.
//!
//! Each operation gets an interval, and a *moment* inside it at which it takes effect. Answering
//! the operations in the order of their moments gives a linearizable history. A generator then
//! *spoils* some of its histories by one change, which may or may not be a violation.

use synod_check::builder::Builder;
use synod_check::history::{Datum, Operation, Outcome, Reply, Value};

use super::dice::Dice;

/// The longest tiny history. Brute force takes factorial time in this number.
pub(super) const OPERATIONS_MAX: u64 = 6;

impl Dice {
    /// Spreads a small seed over all 64 bits, by multiplying it with 2^64 divided by the golden
    /// ratio. The lowest bit is set to avoid the state 0, which the dice never leave.
    pub(super) fn seeded(seed: u64) -> Dice {
        Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(super) fn choose<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    /// True in one of `count` cases.
    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }
}

/// Draws the times of operations, so that those of one process do not overlap.
pub(super) struct Times {
    /// The earliest time of each process's next call.
    clocks: Vec<i64>,
}

impl Times {
    /// One to three processes.
    pub(super) fn new(dice: &mut Dice) -> Times {
        Times { clocks: vec![0; 1 + dice.below(3) as usize] }
    }

    /// Returns the process of the next operation, and when it was invoked, took effect and
    /// completed. `pause` draws how long the process is idle afterwards.
    pub(super) fn next(&mut self, dice: &mut Dice, pause: fn(&mut Dice) -> i64) -> (i64, [i64; 3]) {
        let process = dice.below(self.clocks.len() as u64);
        let clock = &mut self.clocks[process as usize];
        // The ranges are arbitrary but small, so that operations of different processes often
        // overlap or have equal times.
        let invoked = *clock + dice.below(6) as i64;
        let completed = invoked + dice.below(8) as i64;
        *clock = completed + 1 + pause(dice);
        let moment = invoked + dice.below((completed - invoked + 1) as u64) as i64;
        (process as i64, [invoked, moment, completed])
    }
}

/// How an operation ends: whether its client got no reply, and whether it changed the store. An
/// answered operation always takes effect.
pub(super) struct Ending {
    pub(super) is_unknown: bool,
    pub(super) has_effect: bool,
}

impl Ending {
    /// One operation in `count` has an unknown outcome, and half of those take effect.
    pub(super) fn draw(dice: &mut Dice, count: u64) -> Ending {
        let is_unknown = dice.one_in(count);
        Ending { is_unknown, has_effect: !is_unknown || dice.one_in(2) }
    }

    pub(super) fn outcome(&self, reply: Reply) -> Outcome {
        if self.is_unknown { Outcome::Unknown } else { Outcome::Ok(reply) }
    }
}

/// Moves an operation to a later time, and keeps its reply.
pub(super) fn delay(operation: &mut Operation, by: i64) {
    operation.invoked += by;
    operation.completed += by;
}

pub(super) fn int(builder: &mut Builder, value: i64) -> Value {
    builder.value(Datum::Int(value))
}
