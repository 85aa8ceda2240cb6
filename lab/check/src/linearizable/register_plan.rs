//! Prepares the operations of one register for the [`register_search`](super::register_search).
//!
//! Values are numbered from 0, and so are the answered operations, in the order of completion. The
//! number of an operation is thus also the *stage* at which the search must have placed it.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::history::{Call, History, ModelKind, NEVER, Operation, Outcome, Reply, Value};
use crate::reads_from::canonical;

/// What an operation requires of the register's value, and what it does to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Action {
    Read(u32),
    /// A compare-and-set that found another value than this one.
    ReadOther(u32),
    /// A read whose result was not recorded.
    ReadAny,
    Write(u32),
    Swap {
        expected: u32,
        new: u32,
    },
}

impl Action {
    /// Whether this is a read that can return `value`.
    pub(super) fn reads(self, value: u32) -> bool {
        match self {
            Action::Read(read) => read == value,
            Action::ReadOther(other) => other != value,
            Action::ReadAny => true,
            Action::Write(_) | Action::Swap { .. } => false,
        }
    }

    /// The value after this action, if it is a change that is possible at `value`.
    pub(super) fn changes(self, value: u32) -> Option<u32> {
        match self {
            Action::Write(new) => Some(new),
            Action::Swap { expected, new } if expected == value => Some(new),
            _ => None,
        }
    }
}

pub(super) struct Answered {
    pub(super) position: u32,
    pub(super) action: Action,
}

/// The changes of unknown outcome that have the same action. Any of them can stand in for a later
/// one, so they are used in the order of invocation, and only their number matters.
pub(super) struct Timeouts {
    pub(super) action: Action,
    pub(super) positions: Vec<u32>,
    /// For each of them, the first stage at which it has been invoked.
    open_from: Vec<u32>,
}

impl Timeouts {
    /// The first stage at which one of them has been invoked.
    pub(super) fn first_stage(&self) -> u32 {
        self.open_from[0]
    }

    /// How many have been invoked at a stage.
    pub(super) fn supply(&self, stage: u32) -> u32 {
        self.open_from.partition_point(|&from| from <= stage) as u32
    }
}

pub(super) struct RegisterPlan {
    pub(super) initial: u32,
    pub(super) answered: Vec<Answered>,
    /// The answered operations in the order of invocation, each after the first stage at which it
    /// has been invoked.
    pub(super) invocations: Vec<(u32, u32)>,
    pub(super) timeouts: Vec<Timeouts>,
    /// For each value, the index in `timeouts` of its writes.
    pub(super) timed_out_writes: Vec<Option<u32>>,
    /// For each value, the indexes in `timeouts` of the compare-and-sets that expect it.
    pub(super) timed_out_swaps: Vec<Vec<u32>>,
    /// The values that a compare-and-set of unknown outcome expects.
    pub(super) swapped_values: Vec<u32>,
}

impl RegisterPlan {
    /// `part` has the positions of the operations of one key. Returns `None` unless they all treat
    /// it as a plain register.
    pub(super) fn new(history: &History, part: &[u32]) -> Option<RegisterPlan> {
        if !matches!(history.model, ModelKind::Register | ModelKind::KeyValue) {
            return None;
        }
        let mut numbers = ValueNumbers::default();
        let initial = numbers.of(history, history.initial);
        let operation = |position: u32| &history.operations[position as usize];
        let mut effective = Vec::with_capacity(part.len());
        let mut completions = Vec::with_capacity(part.len());
        for &position in part.iter().filter(|&&at| operation(at).outcome != Outcome::Failed) {
            let action = action_of(operation(position), &mut |value| numbers.of(history, value))?;
            if operation(position).completed != NEVER {
                completions.push((operation(position).completed, effective.len() as u32));
            }
            effective.push((position, action, None));
        }
        completions.sort_unstable();

        let values = numbers.by_text.len();
        let mut plan = RegisterPlan {
            initial,
            answered: Vec::with_capacity(completions.len()),
            invocations: Vec::with_capacity(completions.len()),
            timeouts: Vec::new(),
            timed_out_writes: vec![None; values],
            timed_out_swaps: vec![Vec::new(); values],
            swapped_values: Vec::new(),
        };
        for (number, &(_, index)) in (0u32..).zip(&completions) {
            let (position, action, own_number) = &mut effective[index as usize];
            *own_number = Some(number);
            plan.answered.push(Answered { position: *position, action: *action });
        }
        let mut stage = 0;
        for (position, action, number) in effective {
            // An operation that is invoked at the very time of a completion is concurrent with it.
            let invoked = operation(position).invoked;
            stage += completions[stage..].iter().take_while(|(time, _)| *time < invoked).count();
            match number {
                // An operation that ends before it begins has no place in any order.
                Some(number) if (number as usize) < stage => return None,
                Some(number) => plan.invocations.push((stage as u32, number)),
                None => plan.add_timeout(position, action, stage as u32),
            }
        }
        Some(plan)
    }

    /// Adds an operation of unknown outcome. One that changes nothing is never needed.
    fn add_timeout(&mut self, position: u32, action: Action, stage: u32) {
        let unused = self.timeouts.len() as u32;
        let index = match action {
            Action::Write(value) => *self.timed_out_writes[value as usize].get_or_insert(unused),
            Action::Swap { expected, new } if expected != new => {
                let known = &mut self.timed_out_swaps[expected as usize];
                if known.is_empty() {
                    self.swapped_values.push(expected);
                }
                let equal = known.iter().find(|&&at| self.timeouts[at as usize].action == action);
                equal.copied().unwrap_or_else(|| {
                    known.push(unused);
                    unused
                })
            }
            _ => return,
        };
        if index == unused {
            self.timeouts.push(Timeouts { action, positions: Vec::new(), open_from: Vec::new() });
        }
        self.timeouts[index as usize].positions.push(position);
        self.timeouts[index as usize].open_from.push(stage);
    }
}

/// Gives the same number to values that the model takes for equal.
#[derive(Default)]
struct ValueNumbers {
    by_value: HashMap<Value, u32, FixedState>,
    by_text: HashMap<Value, u32, FixedState>,
}

impl ValueNumbers {
    fn of(&mut self, history: &History, value: Value) -> u32 {
        *self.by_value.entry(value).or_insert_with(|| {
            let unused = self.by_text.len() as u32;
            *self.by_text.entry(canonical(history, value)).or_insert(unused)
        })
    }
}

fn action_of(operation: &Operation, number: &mut impl FnMut(Value) -> u32) -> Option<Action> {
    Some(match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Value(read))) => Action::Read(number(*read)),
        (Call::Read, _) => Action::ReadAny,
        (Call::Write(value), _) => Action::Write(number(*value)),
        (Call::Delete, _) => Action::Write(number(Value::NIL)),
        (Call::Cas { expected, .. }, Some(Reply::Flag(false))) => {
            Action::ReadOther(number(*expected))
        }
        (Call::Cas { expected, new }, _) => {
            Action::Swap { expected: number(*expected), new: number(*new) }
        }
        _ => return None,
    })
}
