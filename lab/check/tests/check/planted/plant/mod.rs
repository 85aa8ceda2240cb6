//! Generates histories of a correct store, each with one planted anomaly of a known kind.
//!
//! A history has three parts: random operations of a correct store, the few operations of the
//! anomaly, and more correct ones. This file has the [`Timeline`], which gives the operations their
//! times and processes. Each child module has the store and the anomalies of one model.
//!
//! A *barrier* waits for all replies, so that the operations after it follow those before it in
//! real time. An operation that is recorded *alone* has a barrier on both sides, and the interval
//! that `during` takes counts from the last barrier. An anomaly is returned as its name and the ID
//! of its culprit. The probabilities and the lengths of intervals are arbitrary: they make
//! neighbouring operations overlap, and most operations succeed.

mod queue;
mod register;
mod set;
mod transactions;

use crate::referees::generate::Random;
use synod_check::builder::Builder;
use synod_check::history::{
    Call, Datum, History, Key, ModelKind, NEVER, Operation, Outcome, Reply, Value,
};

/// A history and what is wrong with it.
pub(crate) struct Planted {
    pub(crate) history: History,
    pub(crate) anomaly: &'static str,
    /// The position of an operation that the sentence must blame.
    pub(crate) culprit: u32,
}

/// What surrounds the anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Setting {
    pub(crate) model: ModelKind,
    /// Whether the objects are loaded before the workload starts.
    pub(crate) preloaded: bool,
    /// Whether some operations time out, with or without effect.
    pub(crate) timeouts: bool,
}

const MODELS: [ModelKind; 5] = [
    ModelKind::Register,
    ModelKind::Set,
    ModelKind::Queue,
    ModelKind::TxnRegister,
    ModelKind::ListAppend,
];

impl Setting {
    /// Consecutive seeds go through all settings.
    pub(crate) fn of(seed: u64) -> Setting {
        Setting {
            model: MODELS[seed as usize % 5],
            preloaded: seed / 5 % 2 == 1,
            timeouts: seed / 10 % 2 == 1,
        }
    }
}

/// The history of a seed. Each setting goes through the anomalies of its model in turn.
pub(crate) fn history(seed: u64) -> Planted {
    let mut timeline = Timeline::new(seed);
    // There are 20 settings, so the next anomaly is due after 20 seeds.
    let turn = (seed / 20) as usize;
    let (anomaly, id) =
        record_workload(&mut timeline, Some(turn)).expect("an anomaly was asked for");
    let history = timeline.builder.finish();
    let culprit = history
        .operations
        .iter()
        .position(|operation| operation.id == id)
        .expect("it was recorded");
    Planted { history, anomaly, culprit: culprit as u32 }
}

/// The same workload without an anomaly.
pub(crate) fn correct(seed: u64) -> History {
    let mut timeline = Timeline::new(seed);
    record_workload(&mut timeline, None);
    timeline.builder.finish()
}

/// Records a history of the timeline's model. `turn` is the number of the anomaly to plant, or
/// `None` for a correct history.
fn record_workload(timeline: &mut Timeline, turn: Option<usize>) -> Option<Plant> {
    match timeline.setting.model {
        ModelKind::Register => register::plant(timeline, turn),
        ModelKind::Set => set::plant(timeline, turn),
        ModelKind::Queue => queue::plant(timeline, turn),
        _ => transactions::plant(timeline, turn),
    }
}

/// The name of an anomaly and the ID of its culprit.
type Plant = (&'static str, u64);

/// How an operation of the correct store ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Acknowledged,
    TimedOutWithEffect,
    TimedOutWithoutEffect,
    Failed,
}

impl End {
    fn has_effect(self) -> bool {
        matches!(self, End::Acknowledged | End::TimedOutWithEffect)
    }

    fn outcome(self, reply: Reply) -> Outcome {
        match self {
            End::Acknowledged => Outcome::Ok(reply),
            End::Failed => Outcome::Failed,
            _ => Outcome::Unknown,
        }
    }
}

/// Records operations that take effect one after another, in intervals that overlap.
struct Timeline {
    builder: Builder,
    random: Random,
    setting: Setting,
    /// Whether values are strings and not numbers. Sentences quote strings.
    strings: bool,
    /// When the latest operation took effect.
    now: i64,
    /// The time of the last barrier. No further operation is called before it.
    floor: i64,
    /// When each process gets its last reply. It is `NEVER` after a timeout: the operation may
    /// still be running, so its process is not used again.
    busy_until: Vec<i64>,
    /// How many fresh values were handed out.
    values: i64,
}

impl Timeline {
    fn new(seed: u64) -> Timeline {
        let setting = Setting::of(seed);
        let mut random = Random::new(seed);
        let builder = Builder::new("planted", "generated", setting.model);
        let strings = random.percent(20);
        Timeline {
            builder,
            random,
            setting,
            strings,
            now: 0,
            floor: 0,
            busy_until: Vec::new(),
            values: 0,
        }
    }

    fn key(&mut self, number: usize) -> Key {
        self.builder.key(Datum::text(["x", "y", "z", "u", "v"][number]))
    }

    /// A value that was not used before.
    fn fresh(&mut self) -> Value {
        self.values += 1;
        self.builder.value(if self.strings {
            Datum::text(self.values.to_string())
        } else {
            Datum::Int(self.values)
        })
    }

    /// Draws how the next operation of the correct store ends.
    fn end(&mut self) -> End {
        match self.random.below(20) {
            0 | 1 if self.setting.timeouts => End::TimedOutWithEffect,
            2 if self.setting.timeouts => End::TimedOutWithoutEffect,
            3 => End::Failed,
            _ => End::Acknowledged,
        }
    }

    /// How many operations of the correct store come before or after the anomaly.
    fn length(&mut self) -> usize {
        self.random.below(25)
    }

    /// An operation that takes effect next, and overlaps its neighbours.
    fn next(&mut self, key: Key, call: Call, outcome: Outcome) -> u64 {
        // Operations take effect 10 ticks apart, and extend up to 29 ticks to either side.
        self.now += 10;
        let invoked = self.floor.max(self.now - self.random.below(30) as i64);
        let completed = self.now + self.random.below(30) as i64;
        self.record(key, call, outcome, (invoked, completed))
    }

    /// Waits for all replies, so that later operations overlap no earlier answered one.
    fn barrier(&mut self) {
        let replies = self.busy_until.iter().copied().filter(|time| *time != NEVER);
        self.now = replies.fold(self.now, i64::max) + 1;
        self.floor = self.now;
    }

    /// An operation that overlaps no other answered one.
    fn alone(&mut self, key: Key, call: Call, reply: Reply) -> u64 {
        self.barrier();
        let id = self.next(key, call, Outcome::Ok(reply));
        self.barrier();
        id
    }

    /// An operation whose interval is given relative to the last barrier.
    fn during(&mut self, (from, to): (i64, i64), key: Key, call: Call, outcome: Outcome) -> u64 {
        self.record(key, call, outcome, (self.floor + from, self.floor + to))
    }

    /// The outcome of a slow operation that takes effect: a late reply, or a timeout.
    fn slow(&mut self) -> Outcome {
        if self.setting.timeouts { Outcome::Unknown } else { Outcome::Ok(Reply::Done) }
    }

    /// Gives an operation to an idle process, or to a new one if all are busy. Returns its ID.
    fn record(
        &mut self,
        key: Key,
        call: Call,
        outcome: Outcome,
        (invoked, completed): (i64, i64),
    ) -> u64 {
        let idle: Vec<usize> =
            (0..self.busy_until.len()).filter(|&i| self.busy_until[i] < invoked).collect();
        let number = if idle.is_empty() {
            self.busy_until.push(0);
            self.busy_until.len() - 1
        } else {
            idle[self.random.below(idle.len())]
        };
        self.busy_until[number] = if outcome == Outcome::Unknown { NEVER } else { completed };
        let process = self.builder.process(Datum::Int(number as i64));
        // `None` lets the builder choose the ID. `finish` sorts the operations, so only the ID
        // identifies one afterwards.
        let id = self.builder.id(None);
        self.builder.push(Operation {
            process,
            key,
            call,
            outcome,
            invoked,
            completed,
            id,
            line: 0,
        });
        id
    }
}
